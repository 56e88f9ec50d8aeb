//! Requests for the runs that wait: what each needs, the most urgent first.

use sdk::merge_requests;
use types::{MAX_REQUESTS, TaskRequest};

use super::{Origin, Queue};
use crate::ids::{JobId, RunId};

/// Maximum number of jobs to list that wait for others.
const BLOCKED_MAX: usize = 20;

impl<O: Origin> Queue<O> {
    /// Returns the waiting runs as requests, in turns of the users: those with the lowest share come first.
    pub fn requests(&self) -> Vec<TaskRequest> {
        let alike = self.listed().into_iter();
        let waiting = alike.filter_map(|(first, count)| self.request(first, count));
        waiting.chain(self.blocked()).collect()
    }

    /// Returns the oldest run and the size of each group for which there is a request, in their order.
    pub(super) fn listed(&self) -> Vec<(RunId, usize)> {
        let total = self.agents.total();
        let users = self.pending.users();
        let users = users.map(|user| (self.shares.share_ppm(user, total), user));
        let mut users: Vec<(u64, &str)> = users.collect();
        users.sort_unstable();
        let users = users.into_iter().map(|(_, user)| user);
        self.pending.in_turns(users, MAX_REQUESTS)
    }

    /// Returns the request for a group of equal runs.
    fn request(&self, first: RunId, count: usize) -> Option<TaskRequest> {
        let job = self.jobs.get(&first.job)?;
        let spec = &job.spec;
        if spec.nodes > 0 {
            return self.request_together(job, count);
        }
        let limit = match spec.at_once {
            0 => u32::MAX,
            most => most.saturating_sub(job.active),
        };
        let count = u32::try_from(count).unwrap_or(u32::MAX).min(limit);
        Some(TaskRequest {
            since_ms: Some(job.submitted_ms),
            ..spec.task.request(job.origin.request(first.job), count)
        })
    }

    /// Returns jobs that wait for others to end.
    fn blocked(&self) -> impl Iterator<Item = TaskRequest> {
        let first = |(before, dependents): (&JobId, &Vec<JobId>)| {
            let job = self.jobs.get(dependents.first()?)?;
            let name = job.origin.request(job.id);
            Some(TaskRequest {
                waits_for: Some(format!("job {before} to end")),
                since_ms: Some(job.submitted_ms),
                ..job.spec.task.request(name, job.open)
            })
        };
        self.dependents.iter().take(BLOCKED_MAX).filter_map(first)
    }

    /// Returns the name under which the master knows the request for a waiting run. Equal runs of several jobs share one.
    pub fn request_of(&self, id: RunId) -> Option<String> {
        let job = self.jobs.get(&id.job)?;
        let count = if job.spec.nodes > 0 { job.open } else { 1 };
        let own = self.request(id, count as usize)?;
        let all = merge_requests(self.requests()).into_iter();
        let alike = all.filter(|request| request.is_like(&own));
        let alike = alike.max_by_key(|request| request.name == own.name);
        alike.map(|request| request.name)
    }
}
