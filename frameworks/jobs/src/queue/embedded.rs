//! Queues that are part of another scheduler. That scheduler decides which jobs exist and when they
//! may start, and stores them: see [`Origin`].

use std::sync::Arc;

use api::master::AgentSummary;
use sdk::Calls;
use types::AgentId;

use super::{Impossible, Limits, Origin, Queue, RECORDS_MAX};
use crate::ids::{JobId, RunId};
use crate::job::{Job, Run, RunState};
use crate::spec::Spec;

impl<O: Origin> Queue<O> {
    /// Creates an empty queue for the jobs of a scheduler. Ended jobs remain until
    /// [`take_ended`](Queue::take_ended) removes them.
    pub fn embedded(limits: Limits) -> Queue<O> {
        Queue {
            limits: Limits { ended_max: usize::MAX, ..limits },
            usage: None,
            ..Queue::default()
        }
    }

    /// Adds a job with one run: a new one, or one that an earlier scheduler has stored. Nothing is
    /// checked or stored.
    pub fn add(&mut self, spec: Arc<Spec>, origin: O, run: Run, calls: &mut Calls) -> JobId {
        self.add_runs(spec, origin, vec![run], calls)
    }

    /// Like [`add`](Queue::add), for a job with any number of runs. Missing runs wait for their first attempt.
    pub fn add_runs(
        &mut self,
        spec: Arc<Spec>,
        origin: O,
        mut runs: Vec<Run>,
        calls: &mut Calls,
    ) -> JobId {
        runs.resize(spec.runs() as usize, Run::default());
        let id = JobId(self.next + 1);
        let mut job = Job::new(id, spec, origin, calls.now_ms());
        job.runs = runs;
        self.recovered(job, calls);
        id
    }

    /// Returns the origin of a job, to change it. Its [group](Origin::group) must stay the same.
    pub fn origin_mut(&mut self, id: JobId) -> Option<&mut O> {
        Some(&mut self.jobs.get_mut(&id)?.origin)
    }

    /// Changes the specification of a job. A launched attempt continues as it is.
    pub fn change(&mut self, id: JobId, spec: Arc<Spec>) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        let old = std::mem::replace(&mut job.spec, spec);
        for place in 0..job.runs.len() as u32 {
            let run = RunId { job: id, place };
            if self.pending.remove(&old, run) {
                self.pending.add(&job.spec, [run]);
            }
        }
    }

    /// Decides whether the waiting runs of a job may start.
    pub fn set_held(&mut self, id: JobId, held: bool) {
        let Some(job) = self.jobs.get_mut(&id) else {
            return;
        };
        let was_held = std::mem::replace(&mut job.blocked, held.into()) > 0;
        if was_held == held {
            return;
        }
        for (place, run) in job.runs.iter().enumerate() {
            let place = place as u32;
            let id = RunId { job: id, place };
            if held {
                self.pending.remove(&job.spec, id);
            } else if matches!(run.state, RunState::Queued) {
                self.pending.add(&job.spec, [id]);
            }
        }
    }

    /// Returns whether a job exists and is not held.
    pub fn may_start(&self, id: JobId) -> bool {
        self.jobs.get(&id).is_some_and(Job::may_start)
    }

    /// Removes the job that ended first, and returns it.
    pub fn take_ended(&mut self, calls: &mut Calls) -> Option<Job<O>> {
        let id = self.ended.pop_front()?;
        let runs = self.jobs.get(&id).map_or(0, |job| job.runs.len() as u64);
        self.runs_of_ended = self.runs_of_ended.saturating_sub(runs);
        self.remove(id, calls)
    }

    /// Removes a job that has not ended, and returns it. A launched attempt is killed.
    pub fn withdraw(&mut self, id: JobId, calls: &mut Calls) -> Option<Job<O>> {
        self.jobs.get(&id).filter(|job| !job.is_over())?;
        let job = self.remove(id, calls)?;
        for (place, run) in job.runs.iter().enumerate() {
            let place = place as u32;
            if run.active().is_some() {
                let id = RunId { job: id, place };
                calls.kill(&job.origin.task_id(id, run.attempt));
            }
        }
        Some(job)
    }

    fn remove(&mut self, id: JobId, calls: &mut Calls) -> Option<Job<O>> {
        let job = self.jobs.get(&id)?;
        let (runs, is_over) = (job.runs.len() as u32, job.is_over());
        if !is_over {
            for run in (0..runs).map(|place| RunId { job: id, place }) {
                self.release(run);
                self.failures.remove(&run);
            }
        }
        let job = self.jobs.remove(&id)?;
        self.pending.remove_job(&job.spec, id);
        self.open -= u64::from(job.open);
        if let Some(key) = &job.spec.key {
            self.keys.remove(key);
        }
        job.origin.expunge(id, runs.min(RECORDS_MAX), calls);
        let others = (RECORDS_MAX..runs).map(|place| RunId { job: id, place });
        self.delete_later(others, calls);
        Some(job)
    }

    /// Updates the list of agents. If the master cannot know all waiting runs, others are requested from now on.
    pub fn set_agents(&mut self, agents: Vec<AgentSummary>) {
        self.paging.page += 1;
        self.restore_attributes(&agents);
        self.agents.told(agents);
    }

    /// Checks that some agent could run a job if it did nothing else.
    ///
    /// # Errors
    /// Fails if no agent could run the job, with the reason.
    pub fn check_agents(&self, spec: &Spec) -> Result<(), Impossible> {
        self.agents.check(spec)
    }

    /// Returns the address of an agent, `ip:port`. `None`: it is not connected.
    pub fn agent_address(&self, id: &AgentId) -> Option<&str> {
        self.agents.address_of(id)
    }
}
