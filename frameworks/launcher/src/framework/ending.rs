//! The ways in which a task leaves the queue: it ends, or is forgotten, stopped or refused.

use durable::tasks::exchange::{Event, key};
use durable::tasks::{Exit, Started, Verdict};
use jobs::ids::{JobId, RunId};
use jobs::queue::Origin as _;
use sdk::Calls;

use super::record::{self, Cause, Record};
use super::steering::Steering;
use super::{Launcher, Place, Stage, is_launched};

/// Returns true if an event reports its task as lost.
pub(crate) fn is_loss(event: &Event) -> bool {
    event.exit.as_ref().is_some_and(|exit| exit.verdict == Verdict::Lost)
}

impl Launcher {
    /// Queues the tasks again whose kept files were lost, and returns the events without their exits.
    ///
    /// Only the next launch is stored. Until then, a new launcher tries to read the files again.
    pub(crate) fn repeat_lost(&mut self, mut events: Vec<Event>, calls: &mut Calls) -> Vec<Event> {
        for event in events.iter_mut().filter(|event| is_loss(event)) {
            let Some(known) = self.tasks.get_mut(key(&event.id)) else { continue };
            let next = known.after_loss.take().filter(|_| !self.stopped.contains(&event.id));
            if let Some(record) = next {
                self.remove(&event.id, false, calls);
                self.submit(*record, calls);
                self.news.notify_one();
                event.exit = None;
            }
        }
        events.retain(|it| it.exit.is_some() || it.started.is_some() || it.status.is_some());
        events
    }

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
            let known = self.tasks.get_mut(key(id));
            if let Some(known) = known.filter(|known| matches!(known.stage, Stage::Open(_))) {
                let (exit, place) = record::end(&job);
                if exit.is_success() && !known.added.task.options.kept.is_empty() {
                    known.after_loss = Record::after_loss(&job).map(Box::new);
                }
                self.end(key(id), (record::started(&job.runs[0]), exit), place, calls);
            } else {
                self.remove(id, true, calls);
                self.news.notify_one();
            }
        }
    }
}
