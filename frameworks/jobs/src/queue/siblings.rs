//! The places of launched runs, for constraints that compare them: within a job, or within a [group](Origin::group).

use std::collections::HashMap;

use api::master::AgentSummary;
use sdk::placement::Fleet;
use types::Attributes;

use super::{Origin, Queue};
use crate::ids::{JobId, RunId};
use crate::job::{AgentAddress, Job};

#[derive(Debug, Default)]
pub(super) struct Fleets {
    /// Only of jobs whose constraints compare runs.
    of_jobs: HashMap<JobId, Fleet>,
    of_groups: HashMap<String, Fleet>,
    /// Restored runs. Attributes of agents are not stored, so constraints see only their hostnames.
    without_attributes: Vec<RunId>,
}

fn member(job: JobId, place: u32) -> String {
    format!("{job}/{place}")
}

impl Fleets {
    /// Adds a launched run. `attributes`: those of its agent, or `None` if they are unknown.
    pub(super) fn add<O: Origin>(
        &mut self,
        (job, place): (&Job<O>, u32),
        agent: &AgentAddress,
        attributes: Option<&Attributes>,
    ) {
        let own = job.spec.task.has_siblings().then(|| self.of_jobs.entry(job.id).or_default());
        let group = job.origin.group().map(|name| self.of_groups.entry(name).or_default());
        if attributes.is_none() && (own.is_some() || group.is_some()) {
            self.without_attributes.push(RunId { job: job.id, place });
        }
        let unknown = Attributes::default();
        let attributes = attributes.unwrap_or(&unknown);
        for fleet in own.into_iter().chain(group) {
            fleet.restore(member(job.id, place), &agent.agent_id, &agent.hostname, attributes);
        }
    }

    pub(super) fn remove<O: Origin>(&mut self, job: &Job<O>, place: u32) {
        let was_last = |fleet: &mut Fleet| {
            fleet.remove(&member(job.id, place));
            fleet.is_empty()
        };
        if self.of_jobs.get_mut(&job.id).is_some_and(was_last) {
            self.of_jobs.remove(&job.id);
        }
        if let Some(name) = job.origin.group()
            && self.of_groups.get_mut(&name).is_some_and(was_last)
        {
            self.of_groups.remove(&name);
        }
    }
}

impl<O: Origin> Queue<O> {
    /// Returns the launched runs that the constraints of a job compare. `None`: there are none.
    pub fn siblings(&self, id: JobId) -> Option<&Fleet> {
        let origin = &self.jobs.get(&id)?.origin;
        match origin.compares_group() {
            true => self.fleets.of_groups.get(&origin.group()?),
            false => self.fleets.of_jobs.get(&id),
        }
    }

    /// Adds the attributes of their agents to restored runs.
    pub(super) fn restore_attributes(&mut self, agents: &[AgentSummary]) {
        if self.fleets.without_attributes.is_empty() {
            return;
        }
        let known: HashMap<_, _> = agents.iter().map(|it| (&it.agent_id, &it.attributes)).collect();
        for id in std::mem::take(&mut self.fleets.without_attributes) {
            if let Some(job) = self.jobs.get(&id.job)
                && let Some(active) = job.runs[id.place as usize].active()
            {
                let attributes = known.get(&active.place.agent_id).copied();
                self.fleets.add((job, id.place), &active.place, attributes);
            }
        }
    }
}
