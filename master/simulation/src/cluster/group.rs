//! The tasks of a simulated framework, in groups that each have one request.

use std::collections::{BTreeMap, VecDeque};

use allocator::RequestEntry;
use types::{AgentId, TaskRequest};

use crate::outcome::JobClass;

/// Equal tasks of a framework.
#[derive(Debug)]
pub(super) struct Group {
    /// One task.
    pub(super) request: TaskRequest,
    /// Submissions with waiting tasks, the oldest first.
    pub(super) waiting: VecDeque<Submission>,
    pub(super) running: BTreeMap<AgentId, u32>,
}

#[derive(Debug, Clone)]
pub(super) struct Submission {
    /// Position among all submissions.
    pub(super) number: u64,
    pub(super) submitted_ms: u64,
    /// Time of the last stop, in milliseconds. `None`: the tasks have not started yet.
    pub(super) stopped_ms: Option<u64>,
    pub(super) runs_ms: u64,
    pub(super) count: u32,
    pub(super) class: JobClass,
    /// The part of a job that each task is: less than 1 in a gang.
    pub(super) part: f64,
}

impl Group {
    pub(super) fn waits(&self) -> u32 {
        self.waiting.iter().map(|submission| submission.count).sum()
    }

    /// Returns the request for the waiting tasks.
    pub(super) fn entry(&self, now_ms: u64) -> RequestEntry {
        let since_ms = self.waiting.front().map(|first| first.submitted_ms);
        RequestEntry {
            running: self.running.clone(),
            waited_ms: now_ms - since_ms.unwrap_or(now_ms),
            ..TaskRequest { count: self.waits(), since_ms, ..self.request.clone() }.into()
        }
    }

    /// Takes the task that has waited longest.
    pub(super) fn take(&mut self) -> Option<Submission> {
        let first = self.waiting.front_mut()?;
        let one = Submission { count: 1, ..first.clone() };
        first.count -= 1;
        if first.count == 0 {
            self.waiting.pop_front();
        }
        Some(one)
    }
}
