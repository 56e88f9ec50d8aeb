//! Attempts that were followed by another one: where their output is, and why they have ended.

use super::{Origin, Queue};
use crate::ids::RunId;
use crate::job::AgentAddress;
use crate::view::RunView;

/// Maximum number of earlier attempts that a queue remembers, of all runs together. Clients that follow a job read them
/// within seconds.
const EARLIER_MAX: usize = 10_000;

/// An attempt that was followed by another one.
#[derive(Debug, Clone)]
pub(super) struct Earlier {
    run: RunId,
    attempt: u32,
    place: AgentAddress,
    /// Why it has failed. `None`: it was stopped or lost, or repeated because of another run.
    reason: Option<String>,
}

impl<O: Origin> Queue<O> {
    /// Remembers the attempt that has just ended. Call it after the next one was counted, and before the state of the
    /// run changes.
    pub(super) fn remember_attempt(&mut self, id: RunId, reason: Option<String>) {
        let Some(run) = self.run(id) else { return };
        let place = run.active().map(|it| &it.place).or_else(|| run.over()?.place.as_ref());
        if let Some((place, attempt)) = place.cloned().zip(run.attempt.checked_sub(1)) {
            self.earlier.truncate(EARLIER_MAX - 1);
            self.earlier.push_front(Earlier { run: id, attempt, place, reason });
        }
    }
}

impl Queue {
    /// Returns a view of a run with the task, the agent and the reason of one of its attempts. `None`: the attempt is
    /// unknown.
    pub(crate) fn at_attempt(&self, run: RunView, attempt: u32) -> Option<RunView> {
        if run.attempt == attempt {
            return Some(run);
        }
        let id = *self.runs_of(run.id).first()?;
        let earlier = self.earlier.iter().find(|it| (it.run, it.attempt) == (id, attempt))?;
        Some(RunView {
            attempt,
            task_id: Some(self.jobs.get(&id.job)?.origin.task_id(id, attempt).to_string()),
            agent: Some(self.address(&earlier.place)),
            reason: earlier.reason.clone(),
            ..run
        })
    }
}
