//! Ended runs: the history and counters of their jobs.

use std::sync::Arc;

use jobs::job::RunState;
use sdk::{Calls, FailedTask};

use super::{Timetable, past_name};
use crate::due::Due;
use crate::ids::{Name, Try};
use crate::job::{Cause, Outcome, Past};

/// Maximum length of the standard error that is stored, in bytes. Its beginning is dropped.
const STDERR_MAX: usize = 1_024;

impl Due {
    /// Returns the record of a run that never started.
    pub(super) fn past(&self, outcome: Outcome, reason: Option<String>, ended_ms: u64) -> Past {
        Past {
            due_ms: self.due_ms,
            cause: self.cause,
            count: 1,
            task_id: None,
            outcome,
            code: None,
            reason,
            stderr: None,
            agent_id: None,
            host: None,
            started_ms: None,
            ended_ms,
        }
    }
}

impl Timetable {
    /// Records a run that has ended in the queue.
    pub(super) fn ended(&mut self, job: jobs::job::Job<Due>, calls: &mut Calls) {
        let due = job.origin;
        let Some(run) = job.runs.into_iter().next() else {
            return;
        };
        let RunState::Over(over) = run.state else {
            return;
        };
        let over = Arc::unwrap_or_clone(over);
        let tried = over.place.is_some() || run.attempt > 0;
        let (agent_id, host) = match over.place {
            Some(place) => (Some(place.agent_id), Some(place.hostname)),
            None => (None, None),
        };
        let past = Past {
            task_id: tried.then(|| due.task_id(run.attempt)),
            code: over.code,
            agent_id,
            host,
            started_ms: over.started_ms,
            ..due.past(over.outcome.into(), over.reason, over.ended_ms)
        };
        self.record(&due, past, calls);
    }

    /// Records the end of a run, which may start other jobs.
    pub(super) fn record(&mut self, due: &Due, past: Past, calls: &mut Calls) {
        let name = &due.name;
        let Some(job) = self.jobs.get_mut(name) else {
            return;
        };
        job.runs.remove(&due.stamp);
        let (outcome, soft_error) = (past.outcome, job.spec.soft_error);
        self.remember(name, due.stamp, past, calls);
        self.count(name, outcome, 1, calls);
        self.line_up(name);
        match outcome {
            Outcome::Succeeded => self.has_run(name, calls),
            Outcome::Failed | Outcome::TimedOut | Outcome::Lost if soft_error => {
                self.has_run(name, calls);
            }
            Outcome::Failed
            | Outcome::TimedOut
            | Outcome::Lost
            | Outcome::Killed
            | Outcome::Missed => {}
        }
    }

    /// Skips `count` times of a schedule that had no run. `next` is the index of the next time.
    pub(super) fn passed_over(&mut self, name: &Name, next: u64, count: u64, calls: &mut Calls) {
        let Some(job) = self.jobs.get_mut(name) else {
            return;
        };
        let due_ms = job.next_ms().unwrap_or_default();
        job.progress.next = next;
        if count == 0 {
            return;
        }
        let stamp = due_ms.max(job.progress.stamp + 1);
        job.progress.stamp = stamp;
        let due = Due {
            name: name.clone(),
            stamp,
            due_ms,
            cause: Cause::Schedule,
            arguments: None,
            shown: String::new(),
        };
        let reason = Some("the scheduler was not running".to_owned());
        let past = Past { count, ..due.past(Outcome::Missed, reason, calls.now_ms()) };
        self.remember(name, stamp, past, calls);
        self.count(name, Outcome::Missed, count, calls);
    }

    fn remember(&mut self, name: &str, stamp: u64, past: Past, calls: &mut Calls) {
        let most = self.limits.remembered;
        let Some(job) = self.jobs.get_mut(name) else {
            return;
        };
        if most > 0 {
            calls.store(past_name(name, stamp), &past);
            job.past.push_back((stamp, past));
        }
        while job.past.len() > most {
            if let Some((old, _)) = job.past.pop_front() {
                calls.expunge(past_name(name, old));
            }
        }
    }

    pub(super) fn count(&mut self, name: &str, outcome: Outcome, count: u64, calls: &mut Calls) {
        let disable_after = self.limits.disable_after;
        let Some(job) = self.jobs.get_mut(name) else {
            return;
        };
        let (progress, now_ms) = (&mut job.progress, Some(calls.now_ms()));
        match outcome {
            Outcome::Succeeded => {
                progress.successes += 1;
                progress.errors_in_row = 0;
                progress.last_success_ms = now_ms;
                // No times are left: the job is done.
                if let Some(Ok(schedule)) = &job.schedule
                    && job.runs.is_empty()
                    && schedule.at(progress.next).is_none()
                {
                    progress.disabled = true;
                }
            }
            Outcome::Failed | Outcome::TimedOut | Outcome::Lost => {
                progress.errors += 1;
                progress.errors_in_row += 1;
                progress.last_error_ms = now_ms;
                if disable_after > 0 && progress.errors_in_row >= disable_after {
                    progress.disabled = true;
                }
            }
            Outcome::Missed => progress.missed += count,
            Outcome::Killed => {}
        }
        self.store_progress(name, calls);
    }

    /// Adds the standard error of the last attempt to an ended run.
    pub(super) fn explain_past(&mut self, this: &Try, failed: FailedTask, calls: &mut Calls) {
        let Some(job) = self.jobs.get_mut(&this.name) else {
            return;
        };
        let task_id = Some(&failed.update.task_id);
        let mut past = job.past.iter_mut().rev();
        let past = past.find(|(_, past)| past.task_id.as_ref() == task_id);
        let stderr = failed.stderr.filter(|text| !text.is_empty());
        if let Some(((_, past), stderr)) = past.zip(stderr) {
            let begin = stderr.len().saturating_sub(STDERR_MAX);
            let begin = (begin..=stderr.len()).find(|at| stderr.is_char_boundary(*at));
            past.stderr = Some(stderr[begin.unwrap_or_default()..].to_owned());
            calls.store(past_name(&this.name, this.stamp), past);
        }
    }
}
