//! Finds waiting tasks by their entities and names, for `tepui explain` and `tepui admin drain`.

use durable::tasks::Exit;
use durable::tasks::exchange::key;
use jobs::ids::RunId;
use jobs::job::RunState;
use services::launchers::{Awaited, WaitingTask};

use super::record::title;
use super::{Known, Launcher, Stage};

/// Maximum number of tasks in an answer.
const FOUND_MAX: usize = 20;
/// Maximum number of remembered tasks whose files were not kept.
const NOT_KEPT_MAX: usize = 100;

impl Launcher {
    /// Returns the waiting tasks of `PROGRAM/KIND/KEY`, or those with the name `PROGRAM/KIND/KEY/NAME`. For
    /// `PROGRAM`, returns [`Launcher::handing_over`].
    pub(crate) fn find(&self, name: &str) -> Vec<WaitingTask> {
        if name == self.program {
            return self.handing_over();
        }
        let found = self.tasks.values().filter_map(|known| {
            let own = title(&self.program, &known.added.path());
            (own == name || title(&self.program, &known.added.entity) == name).then_some(())?;
            self.describe(known, self.awaited(known)?)
        });
        let not_kept = self.not_kept.iter().filter(|task| task.name.starts_with(name));
        found.take(FOUND_MAX).chain(not_kept.cloned()).collect()
    }

    /// Returns the ended tasks with kept files. Until the program has stored an exit, a new launcher would read its
    /// files again.
    fn handing_over(&self) -> Vec<WaitingTask> {
        let found = self.tasks.values().filter_map(|known| match &known.stage {
            Stage::Ended(_, Some(place)) if !place.kept.is_empty() => {
                self.describe(known, Awaited::Results(place.agent.hostname.clone()))
            }
            _ => None,
        });
        found.collect()
    }

    /// Remembers a reported failure of a task that the master lists as a success.
    pub(super) fn note_exit(&mut self, id: &str, exit: &Exit) {
        if let Some(known @ Known { stage: Stage::Ended(end, Some(place)), .. }) =
            self.tasks.get(key(id))
            && end.1.verdict != exit.verdict
            && let Some(task) =
                self.describe(known, Awaited::NotKept(place.task_id.clone(), exit.reason.clone()))
            && !self.not_kept.contains(&task)
        {
            self.not_kept.push_front(task);
            self.not_kept.truncate(NOT_KEPT_MAX);
        }
    }

    fn describe(&self, known: &Known, awaited: Awaited) -> Option<WaitingTask> {
        let name = title(&self.program, &known.added.path());
        let mut task = WaitingTask::new(name, self.framework_id()?, awaited);
        task.volume =
            self.first_volume(known).map(|it| (it.name().to_owned(), it.hostname.clone()));
        Some(task)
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
