//! Restores a queue from the state store.

use std::time::Duration;

use sdk::{Calls, Kept};
use small_code::SortedMap;

use super::share::Amounts;
use super::usage::Ledger;
use super::{Job, JobId, JobRecord, Origin, Queue, Run, RunId, RunState, Submitted};
use crate::job::{App, Outcome};
use crate::spec::JobRef;

impl Queue {
    pub(super) fn recover(
        &mut self,
        mut kept: Kept,
        calls: &mut Calls,
    ) -> Result<(), state::Error> {
        for (_, app) in kept.take_all::<App>("app/")? {
            self.apps.insert(app.id.clone(), app);
        }
        self.usage = Some(Ledger::restore(&mut kept)?);
        self.next = kept.take("next")?.unwrap_or(0);
        let mut jobs = SortedMap::new();
        for (name, record) in kept.take_all_up_to::<JobRecord, { JobRecord::FORMAT }>("job/")? {
            let Some(id) = number(&name).map(JobId) else {
                continue;
            };
            let origin = Submitted { queue: record.queue, author: record.author };
            let mut job = Job::new(id, record.spec, origin, record.submitted_ms);
            job.is_held_by_operator = record.is_held_by_operator;
            jobs.insert(id, (job, record.rest));
        }
        let mut leftovers = Vec::new();
        for (name, mut run) in kept.take_all::<Run>("run/")? {
            let Some(id) = run_id(&name) else { continue };
            self.last_end = run.share_end(&self.last_end);
            let job = jobs.get_mut(&id.job);
            match job.and_then(|(job, _)| job.runs.get_mut(id.place as usize)) {
                Some(slot) => *slot = run,
                None => leftovers.push(id), // the queue ended while it deleted the runs of a job
            }
        }
        self.delete_later(leftovers, calls);
        for (mut job, rest) in jobs.into_values() {
            if let Some(over) = rest {
                for run in &mut job.runs {
                    run.end_with_rest(&over);
                }
            }
            self.recovered(job, calls);
        }
        Ok(())
    }
}

impl<O: Origin> Queue<O> {
    /// Adds a job with runs in any state.
    pub(super) fn recovered(&mut self, mut job: Job<O>, calls: &mut Calls) {
        let id = job.id;
        let (now_ms, retries) = (calls.steady_ms(), job.spec.retries);
        for run in &mut job.runs {
            if let RunState::Retrying(until_ms) = &mut run.state {
                *until_ms = retries.restored(*until_ms, now_ms);
            }
        }
        job.open = 0;
        job.active = job.runs.iter().filter(|run| run.active().is_some()).count() as u32;
        self.active += u64::from(job.active);
        for (place, run) in job.runs.iter().enumerate() {
            let run_id = RunId { job: id, place: place as u32 };
            match &run.state {
                RunState::Over(over) => {
                    job.failed += u32::from(over.outcome != Outcome::Succeeded);
                    continue;
                }
                RunState::Active(active) => {
                    self.shares.add(&job.spec.user, Amounts::of(&active.used));
                    self.fleets.add((&job, run_id.place), &active.place, None);
                }
                RunState::Retrying(until_ms) => {
                    let wait = until_ms.saturating_sub(now_ms);
                    calls.after(Duration::from_millis(wait), run_id.token());
                }
                RunState::Queued => {}
            }
            job.open += 1;
        }
        self.next = self.next.max(id.0);
        if job.open == 0 {
            self.runs_of_ended += job.runs.len() as u64;
            self.ended.push_back(id);
        }
        let before = job.spec.after.iter().filter_map(|after| match &after.job {
            JobRef::Id(id) => Some(*id),
            JobRef::Key(key) => self.keys.get(key).copied(),
        });
        let mut before: Vec<JobId> = before.collect();
        before.sort_unstable();
        before.dedup();
        self.insert(job, before.into_iter());
    }
}

fn number(name: &str) -> Option<u64> {
    name.split('/').nth(1)?.parse().ok()
}

fn run_id(name: &str) -> Option<RunId> {
    let place = name.split('/').nth(2)?.parse().ok()?;
    let job = JobId(number(name)?);
    Some(RunId { job, place })
}
