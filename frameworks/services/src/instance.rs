//! An instance of an app: one task, from the decision to launch it until its end.

use serde::{Deserialize, Serialize};
use types::{AgentId, Attributes, Readiness, TaskId};

use crate::path::PathId;
use crate::version::Version;

/// Unique number of an instance. Later instances have greater numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct InstanceId(pub u64);

/// An instance, as it is stored.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Instance {
    /// App that it belongs to.
    pub app: PathId,
    /// Version of the configuration that it runs.
    pub config: Version,
    /// Agent that it runs on.
    pub place: AgentDetails,
    /// Ports on the agent, in the order of the app's port definitions.
    pub ports: Vec<u16>,
    /// Launch time, in milliseconds since 1970.
    pub launched_ms: u64,
    /// Time from which it has run, in milliseconds since 1970; `None` until its agent has reported
    /// that.
    pub started_ms: Option<u64>,
    /// Result of the last health check; `None` until one has counted.
    pub healthy: Option<bool>,
    /// History of its health checks.
    #[serde(default)]
    pub health: Health,
    /// True if the app has a health check: the instance is ready only while it is healthy.
    pub is_checked: bool,
    /// HTTP status codes that a readiness check accepts. If there are any, the instance is ready
    /// only after one of them was received.
    pub ready_codes: Vec<u32>,
    /// True once a readiness check has received one of these codes.
    pub was_ready: bool,
    /// True once the instance has been told to end.
    pub killing: bool,
    /// Time since which its agent has been unreachable, by the [steady clock](sdk::Calls::steady_ms).
    pub unseen_ms: Option<u64>,
    /// True if its agent is being drained, so that it must be replaced on another one.
    #[serde(default)]
    pub leaving: bool,
    /// True if it has exited with 0 and is not started again. It counts, but has no task any more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub complete: bool,
    /// True if it may be stopped to make room for other tasks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preemptible: bool,
    /// Number of the slot whose volumes it uses. `None`: it has no persistent volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slot: Option<u32>,
}

/// Results of the health checks of an instance. Times are in milliseconds since 1970.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Health {
    /// Failures since the last success, as far as they count.
    pub consecutive_failures: u32,
    /// Time of the first success.
    pub first_success_ms: Option<u64>,
    /// Time of the last success that the agent has reported: the first one, and the first after a
    /// failure.
    pub last_success_ms: Option<u64>,
    /// Time of the last failure.
    pub last_failure_ms: Option<u64>,
    /// Reason for the last failure.
    pub last_failure_cause: Option<String>,
}

/// An agent: its address, and the properties that constraints compare.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AgentDetails {
    /// ID of the agent.
    pub agent_id: AgentId,
    /// Host name of the agent.
    pub hostname: String,
    /// Address of the agent, `ip:port`.
    pub address: String,
    /// Attributes of the agent.
    pub attributes: Attributes,
}

impl InstanceId {
    /// Returns the ID of the instance's task.
    pub fn task_id(self, app: &PathId) -> TaskId {
        let text = format!("{}.{}", app.joined("_"), self.0);
        TaskId::new(text).expect("a path is short, and has no slashes any more")
    }

    /// Returns the app that a task ID names.
    pub fn app_of(task_id: &str) -> Option<PathId> {
        let (app, _) = task_id.rsplit_once('.')?;
        format!("/{}", app.replace('_', "/")).parse().ok()
    }

    /// Returns the instance that a task ID names.
    pub fn of_task(task_id: &str) -> Option<InstanceId> {
        let (_, number) = task_id.rsplit_once('.')?;
        number.parse().ok().map(InstanceId)
    }
}

impl Instance {
    /// True if it can serve requests.
    pub fn is_ready(&self) -> bool {
        let runs = self.started_ms.is_some() && self.unseen_ms.is_none() && !self.killing;
        let runs = runs && !self.complete;
        let readiness = Readiness {
            is_checked: self.is_checked,
            healthy: self.healthy,
            awaits_readiness: !self.ready_codes.is_empty() && !self.was_ready,
        };
        runs && readiness.is_ready()
    }
}

impl Health {
    /// Adds the result of a check.
    pub(crate) fn add(&mut self, healthy: bool, at_ms: u64, cause: Option<&str>) {
        if healthy {
            self.consecutive_failures = 0;
            self.first_success_ms.get_or_insert(at_ms);
            self.last_success_ms = Some(at_ms);
        } else {
            self.consecutive_failures = self.consecutive_failures.saturating_add(1);
            self.last_failure_ms = Some(at_ms);
            self.last_failure_cause = cause.map(str::to_owned);
        }
    }

    /// Returns the time of the last result.
    pub(crate) fn last_ms(&self) -> Option<u64> {
        self.last_success_ms.max(self.last_failure_ms)
    }
}

impl AgentDetails {
    /// Returns the IP address of the agent, if it is known.
    pub fn ip(&self) -> Option<std::net::IpAddr> {
        let address: std::net::SocketAddr = self.address.parse().ok()?;
        Some(address.ip())
    }
}
