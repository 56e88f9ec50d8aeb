//! Answers of agents to schedulers that check a change before they store it.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::services::PortOfMachines;

/// The image that a name refers to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ImageFacts {
    /// Digest of its index or manifest in a registry, or of its config in an archive. Empty: unknown, because an agent
    /// of an earlier version has pulled it.
    pub digest: String,
    /// Directories that it declares as volumes.
    pub volumes: Vec<String>,
    /// User of its programs. `None`: root.
    pub user: Option<String>,
    /// Ports that it exposes, such as `80/tcp`.
    pub ports: Vec<String>,
    /// True if it is known to have no health check.
    pub lacks_health_check: bool,
}

/// The reason why an agent could not look up an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ImageProblem {
    /// True if the source has answered that it lacks or denies the image. Otherwise a later attempt may succeed.
    pub is_final: bool,
    /// The reason, for people.
    pub text: String,
    /// The image that the agent has pulled under this name. `None`: it has none.
    pub pulled: Option<Box<ImageFacts>>,
}

impl ImageProblem {
    /// Creates a problem that may pass, such as a registry that does not answer.
    pub fn passing(text: impl Into<String>) -> ImageProblem {
        ImageProblem { is_final: false, text: text.into(), pulled: None }
    }
}

/// How an agent would treat a task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Verdict {
    /// Why it would refuse the task. `None`: it would start it.
    pub refusal: Option<String>,
    /// Settings of the task that would have no effect.
    pub warnings: Vec<String>,
}

/// A task that a scheduler is about to define.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlannedTask {
    /// The task.
    pub task: types::TaskInfo,
    /// Ports at which all machines would publish it.
    pub published: Vec<u16>,
    /// Ports that must be free on the machine of the task, each with its IP address (`None`: all addresses). Ports of
    /// the tasks that are being replaced are not listed.
    #[serde(default)]
    pub fixed: Vec<(Option<Ipv4Addr>, PortOfMachines)>,
}

impl PlannedTask {
    /// Combines a task with its published ports.
    pub fn new(task: types::TaskInfo, published: Vec<u16>) -> PlannedTask {
        PlannedTask { task, published, fixed: Vec::new() }
    }
}
