//! The queue of the commands that entities want to run as tasks. It needs a store of level 3.
//!
//! A task is an item of stored work, with the command as its body. Its entity also writes `tasks/ID`, with the
//! [`Starter`], and removes that with the item. An id is `CLASS/RANK/KEY`: tasks of one class have equal needs, and
//! their ids sort by priority and then by age.
//!
//! From level 4 on, an entity can stop a task. Its id then gets the prefix [`STOPPED`], in the item and in the queue,
//! so one read finds all such tasks. Launchers keep using the original id.

use serde::{Deserialize, Serialize};

use crate::forms::key::{Kind, decode_kind};
use crate::forms::post::Continuation;

pub(crate) const TASKS: &str = "tasks/";
/// Variable with the lease of the host that runs the tasks of a program without a cluster.
pub(crate) const RUNNER: &str = "task-runner";
/// Stands for a kind in the reports about changes of the queue. No kind can have this name.
pub(crate) const QUEUE: &str = "tepui:tasks";
/// Prefix of the ids of stopped tasks. It sorts after all classes.
#[doc(hidden)]
pub const STOPPED: &str = "stopped/";
/// Maximum delay of a report, in milliseconds. One that seems older comes from a clock that was set back.
const LATE_MAX_MS: u64 = 300_000;

/// The receiver of the statuses of a task. It needs a store of level 4.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Watch {
    pub(crate) receiver: Continuation,
    /// Hash of the last status. `None`: no status was reported.
    digest: Option<u64>,
    /// Time of its report by the launcher's clock, in milliseconds since 1970.
    time_ms: u64,
}

impl Watch {
    pub(crate) fn new(receiver: Continuation) -> Watch {
        Watch { receiver, digest: None, time_ms: 0 }
    }

    /// Returns true if a report with this time was overtaken by a newer one.
    pub(crate) fn is_late(&self, time_ms: u64) -> bool {
        (1..=LATE_MAX_MS).contains(&self.time_ms.saturating_sub(time_ms))
    }

    /// Records an encoded status. Returns true if it differs from the previous one.
    pub(crate) fn record(&mut self, status: &[u8], time_ms: u64) -> bool {
        let digest = hmac_sha256::Hash::hash(status).first_chunk().copied().map(u64::from_be_bytes);
        self.time_ms = time_ms;
        std::mem::replace(&mut self.digest, digest) != digest
    }
}

/// The kind and the escaped key of the entity that has started a task.
#[derive(Deserialize)]
pub(crate) struct Starter(
    #[serde(deserialize_with = "decode_kind")] pub(crate) Kind,
    pub(crate) String,
    /// Name of the task in the [overflow](crate::forms::overflow). `None`: the task is in the record.
    #[serde(default)]
    pub(crate) Option<String>,
);

/// Returns a new id. `sequence` orders the tasks that one entity starts in the same millisecond.
pub(crate) fn new_id(class: u32, rank: u8, time_ms: u64, sequence: u64) -> String {
    let (sequence, random) = (sequence & 0xff_ffff, libproc::env::random() as u64 >> 8);
    format!("{class:08x}/{rank:02x}/{time_ms:012x}{sequence:06x}{random:014x}")
}

/// Returns the id that a task has once it is stopped.
pub(crate) fn stopped_id(id: &str) -> String {
    [STOPPED, id].concat()
}

pub(crate) fn entry_name(id: &str) -> String {
    [TASKS, id].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_of_a_class_sort_by_rank_and_then_by_age() {
        let ids = [(0, 9, 9), (1, 1, 15), (1, 1, 16), (1, 2, 0), (16, 0, 0)];
        assert!(
            ids.map(|(rank, time_ms, sequence)| new_id(7, rank, time_ms, sequence)).is_sorted()
        );
    }
}
