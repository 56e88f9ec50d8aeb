//! Status updates of tasks, and what follows for their runs.

use std::sync::Arc;
use std::time::Duration;

use sdk::attempt::{Next, Observed, Rules, Verdict};
use sdk::{Calls, FailedTask, TaskUpdate};

use super::leftovers::NEXT_PART;
use super::requests::NEXT_PAGE;
use super::{Origin, Queue};
use crate::ids::RunId;
use crate::job::{Others, Run, RunState};

impl<O: Origin> Queue<O> {
    /// Handles an update of the task of an attempt.
    pub fn updated(&mut self, (id, attempt): (RunId, u32), update: &TaskUpdate, calls: &mut Calls) {
        let (rules, now_ms) = (self.rules(id), calls.steady_ms());
        let is_stable = self.is_stable(id, calls.now_ms());
        let current = self.run_mut(id).filter(|run| run.attempt == attempt);
        let Some((attempts, launched)) = current.and_then(Run::parts) else {
            // An attempt that was given up, or has ended, is reachable again.
            if !update.state.is_terminal() {
                calls.kill(&update.task_id);
            }
            return;
        };
        if is_stable {
            *attempts.failures = 0;
        }
        match attempts.observe(launched, update, &rules, now_ms) {
            Observed::Unchanged => {}
            Observed::Started => {
                let now_ms = calls.now_ms();
                if let Some(run) = self.run_mut(id) {
                    run.adjust_start(now_ms);
                }
                self.store(id, calls);
            }
            Observed::Unreachable => calls.after(self.limits.patience, id.token()),
            Observed::Ended(next) => {
                if let Some(Run { state: RunState::Active(active), .. }) = self.run_mut(id) {
                    active.usage = update.usage;
                }
                let next = self.with_others(id, next);
                self.follow(id, next, calls);
            }
        }
    }

    /// Returns true if the launched attempt of a run has reached the age of [`Origin::stable_after`].
    fn is_stable(&self, id: RunId, now_ms: u64) -> bool {
        let least = self.jobs.get(&id.job).and_then(|job| job.origin.stable_after());
        least.zip(self.run(id).and_then(Run::active)).is_some_and(|(least, active)| {
            Duration::from_millis(now_ms.saturating_sub(active.launched_ms)) >= least
        })
    }

    fn rules(&self, id: RunId) -> Rules {
        let is_endless =
            self.jobs.get(&id.job).is_some_and(|it| it.origin.stable_after().is_some());
        let spec = self.jobs.get(&id.job).map(|job| &job.spec);
        Rules {
            retries: spec.map(|spec| spec.retries).unwrap_or_default(),
            at_most_once: spec.is_some_and(|spec| spec.at_most_once),
            losses_max: if is_endless { u32::MAX } else { self.limits.losses_max },
        }
    }

    /// Does what follows from the end of an attempt.
    fn follow(&mut self, id: RunId, next: Next, calls: &mut Calls) {
        self.record_usage(id, calls);
        let (wait, reason) = match next {
            Next::Over { verdict, code, reason } => {
                self.over(id, verdict.into(), code, reason, calls);
                if verdict != Verdict::Succeeded {
                    self.end_others(id, Others::HaveFailed, calls);
                }
                return;
            }
            Next::After { wait, reason } => (Some(wait), reason),
            Next::AtOnce => (None, None),
        };
        self.remember_attempt(id, reason.clone());
        self.failures.extend(reason.map(|reason| (id, reason)));
        self.release(id);
        let until_ms = wait.map(|wait| calls.steady_ms() + wait.as_millis() as u64);
        if let Some(run) = self.run_mut(id) {
            run.state = until_ms.map_or(RunState::Queued, RunState::Retrying);
        }
        self.store(id, calls);
        match wait {
            Some(wait) => calls.after(wait, id.token()),
            None => self.queue(id),
        }
        self.end_others(id, Others::StartAgain, calls);
    }

    /// Handles a timer: a retry is due, an agent has been unreachable for too long, further records can be deleted, or
    /// other requests are due.
    pub fn woken(&mut self, token: u64, calls: &mut Calls) {
        match token {
            NEXT_PART => return self.delete_part(calls),
            NEXT_PAGE => return self.turn_page(calls),
            _ => {}
        }
        let id = RunId::of_token(token);
        let (now_ms, patience) = (calls.steady_ms(), self.limits.patience);
        let (rules, task_id) = (self.rules(id), self.task_id(id));
        let Some((run, task_id)) = self.run_mut(id).zip(task_id) else {
            return;
        };
        let state = &mut run.state;
        match state {
            RunState::Retrying(until_ms) if *until_ms <= now_ms => {
                *state = RunState::Queued;
                self.store(id, calls);
                self.queue(id);
            }
            RunState::Retrying(until_ms) => {
                calls.after(Duration::from_millis(*until_ms - now_ms), id.token());
            }
            RunState::Active(active) => {
                let Some(unseen_ms) = active.unseen_ms else {
                    return;
                };
                let due_ms = unseen_ms + patience.as_millis() as u64;
                if now_ms < due_ms {
                    return calls.after(Duration::from_millis(due_ms - now_ms), id.token());
                }
                calls.kill(&task_id); // in case the agent comes back
                if let Some((attempts, launched)) = run.parts() {
                    let next = attempts.given_up(launched.killing, &rules);
                    let next = self.with_others(id, next);
                    self.follow(id, next, calls);
                }
            }
            RunState::Queued | RunState::Over(_) => {}
        }
    }

    /// Adds the standard error of a failed attempt to its run.
    pub fn explained(
        &mut self,
        (id, attempt): (RunId, u32),
        failed: FailedTask,
        calls: &mut Calls,
    ) {
        if self.run(id).is_some_and(|run| run.attempt == attempt + 1)
            && let Some(reason) = self.failures.get_mut(&id)
        {
            *reason = failed.explanation(); // it will be retried
        }
        let Some(run) = self.run_mut(id).filter(|run| run.attempt == attempt) else {
            return;
        };
        if let (RunState::Over(over), Some(stderr)) = (&mut run.state, failed.stderr)
            && !stderr.is_empty()
        {
            Arc::make_mut(over).stderr = Some(stderr);
            self.store(id, calls);
        }
    }

    pub(super) fn queue(&mut self, id: RunId) {
        if let Some(job) = self.jobs.get(&id.job).filter(|job| job.may_start()) {
            self.pending.add(&job.spec, [id]);
        }
    }

    pub(super) fn run_mut(&mut self, id: RunId) -> Option<&mut crate::job::Run> {
        self.jobs.get_mut(&id.job)?.runs.get_mut(id.place as usize)
    }
}
