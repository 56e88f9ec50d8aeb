//! Finds waiting tasks by their entities and names, for `tepui explain`.

use jobs::ids::RunId;
use jobs::job::RunState;
use services::launchers::{Awaited, WaitingTask};

use super::record::title;
use super::{Known, Launcher, Stage};

/// Maximum number of tasks in an answer.
const FOUND_MAX: usize = 20;

impl Launcher {
    /// Returns the waiting tasks of `PROGRAM/KIND/KEY`, or those with the name `PROGRAM/KIND/KEY/NAME`.
    pub(crate) fn find(&self, name: &str) -> Vec<WaitingTask> {
        let found = self.tasks.values().filter_map(|known| {
            let own = title(&self.program, &known.added.path());
            (own == name || title(&self.program, &known.added.entity) == name).then_some(())?;
            Some(WaitingTask::new(own, self.framework_id()?, self.awaited(known)?))
        });
        found.take(FOUND_MAX).collect()
    }

    /// `None`: the task does not wait.
    fn awaited(&self, known: &Known) -> Option<Awaited> {
        let job = match &known.stage {
            Stage::Open(job) => *job,
            Stage::Ended(_, Some(place)) if self.being_read.contains(&known.added.id) => {
                return Some(Awaited::Results(place.agent.hostname.clone()));
            }
            Stage::Ended(..) | Stage::Stopping(_) => return None,
        };
        if let Some((choice, _)) = self.choices().find(|(_, it)| it.id == job) {
            return Some(Awaited::Machine(choice.hostname.clone()));
        }
        let queued = self.queue.job(job)?;
        match queued.runs.first()?.state {
            RunState::Active(_) | RunState::Over(_) => None,
            RunState::Retrying(_) => Some(Awaited::Retry),
            RunState::Queued if !self.queue.may_start(job) => {
                Some(known.steering.waits_for.clone().map_or(Awaited::Predecessor, Awaited::Other))
            }
            RunState::Queued => {
                let request = self.queue.request_of(RunId { job, place: 0 });
                let need = queued.spec.task.request("", 1).amounts();
                Some(request.map_or(Awaited::EarlierTasks, |name| Awaited::Request(name, need)))
            }
        }
    }
}
