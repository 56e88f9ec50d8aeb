//! `hadoop jar`: runs a job of Hadoop Streaming as a framework. Maps and reduces are its tasks.

mod committing;
mod file_thread;
mod ids;
mod options;
mod scheduling;
mod settings;
mod spec;
mod splits;
mod steps;
mod submission;

use serde::{Deserialize, Serialize};

pub(crate) use self::ids::JobId;
pub(crate) use self::options::{FORMER, HELP};
pub(crate) use self::spec::{InputFormat, MapInput, Shipment, Spec};
pub(crate) use self::splits::Split;
pub(crate) use self::submission::run;

/// Where reduces read the output of maps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Shuffle {
    /// In the sandboxes of the maps, through the file API of their agents.
    Agents,
    /// On the file system of the job. Needed if agents require a secret for file access, because
    /// tasks do not have it.
    Shared,
}

/// A job, as stored in its staging directory for all tasks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(crate) id: JobId,
    pub(crate) spec: Spec,
    pub(crate) shipments: Vec<Shipment>,
    /// Number of maps.
    pub(crate) maps: usize,
    pub(crate) inputs: Vec<String>,
    pub(crate) output: String,
    pub(crate) shuffle: Shuffle,
}

/// Names in the staging directory.
impl Plan {
    /// File with this plan.
    pub(crate) const FILE: &'static str = "job.json";
    /// Directory with the output of attempts, by attempt id.
    pub(crate) const ATTEMPTS: &'static str = "attempts";
    /// Directory with the output of maps for reduces, by attempt id.
    pub(crate) const SHUFFLE: &'static str = "shuffle";
    /// Directory with files of the submitting machine that tasks need.
    pub(crate) const FILES: &'static str = "files";
}
