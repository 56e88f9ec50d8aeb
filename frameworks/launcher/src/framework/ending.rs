//! The ways in which a task leaves the queue: it ends, or is forgotten, stopped or refused.

use durable::tasks::exchange::key;
use durable::tasks::{Exit, Started, Verdict};
use jobs::ids::{JobId, RunId};
use jobs::queue::Origin as _;
use sdk::Calls;

use super::record::{self, Cause};
use super::steering::Steering;
use super::{Launcher, Place, Stage, is_launched};

impl Launcher {
    /// Stores the cause of the end of a task. A stop takes precedence. Returns false if nothing has changed.
    pub(super) fn set_cause(&mut self, id: JobId, cause: Cause, calls: &mut Calls) -> bool {
        let Some(origin) = self.queue.origin_mut(id).filter(|it| it.cause != Some(Cause::Stopped))
        else {
            return false;
        };
        origin.cause = Some(cause);
        if let Some(job) = self.queue.job(id) {
            job.origin.store(RunId { job: id, place: 0 }, &job.runs[0], calls);
        }
        true
    }

    fn kill(&mut self, job: JobId, calls: &mut Calls) {
        for place in 0..self.queue.job(job).map_or(0, |job| job.spec.runs()) {
            self.queue.kill(RunId { job, place }, calls);
        }
    }

    /// Ends a task whose entity still expects its exit. The host sends that for a task that is on no machine.
    pub(super) fn stop(&mut self, id: &str, calls: &mut Calls) {
        let Some(&Stage::Open(job)) = self.tasks.get(key(id)).map(|known| &known.stage) else {
            return;
        };
        if !self.queue.job(job).is_some_and(is_launched) {
            self.forget(id, calls);
        } else if self.set_cause(job, Cause::Stopped, calls) {
            self.kill(job, calls);
        }
    }

    /// Ends a task without an exit.
    pub(super) fn forget(&mut self, id: &str, calls: &mut Calls) {
        let Some(known) = self.tasks.get(key(id)) else { return };
        let (is_active, is_stored) =
            (self.job_of(known).is_some_and(is_launched), !self.is_unlaunched(known));
        let Some(known) = self.tasks.get_mut(key(id)) else { return };
        match known.stage {
            Stage::Stopping(_) => return,
            Stage::Open(job) if is_active => {
                known.stage = Stage::Stopping(job);
                return self.kill(job, calls);
            }
            Stage::Open(job) => drop(self.queue.withdraw(job, calls)),
            Stage::Ended(..) => {}
        }
        self.remove(id, is_stored, calls);
    }

    /// Ends a waiting task as invalid.
    pub(super) fn refuse(&mut self, key: &str, reason: String, calls: &mut Calls) {
        if let Some(&Stage::Open(job)) = self.tasks.get(key).map(|known| &known.stage) {
            self.queue.withdraw(job, calls);
            self.end(key, (None, Exit::new(Verdict::Invalid, reason)), None, calls);
        }
    }

    fn end(
        &mut self,
        key: &str,
        replies: (Option<Started>, Exit),
        place: Option<Place>,
        calls: &mut Calls,
    ) {
        let Some(known) = self.tasks.get_mut(key) else { return };
        known.stage = Stage::Ended(Box::new(replies), place);
        (known.silent_until_ms, known.steering) = (0, Steering::default());
        let added = known.added.clone();
        self.line_up(&added, false, calls);
        self.news.notify_one();
    }

    fn remove(&mut self, id: &str, is_stored: bool, calls: &mut Calls) {
        let Some(known) = self.tasks.remove(key(id)) else { return };
        self.bytes -= known.added.bytes();
        self.claims.remove(key(id));
        self.line_up(&known.added, false, calls);
        if is_stored {
            record::expunge(id, known.copies, calls);
        }
    }

    /// Takes the tasks that have ended out of the queue.
    pub(super) fn collect(&mut self, calls: &mut Calls) {
        while let Some(job) = self.queue.take_ended(calls) {
            let id = &job.origin.added.id;
            if self.tasks.get(key(id)).is_some_and(|known| matches!(known.stage, Stage::Open(_))) {
                let (exit, place) = record::end(&job);
                self.end(key(id), (record::started(&job.runs[0]), exit), place, calls);
            } else {
                self.remove(id, true, calls);
                self.news.notify_one();
            }
        }
    }
}
