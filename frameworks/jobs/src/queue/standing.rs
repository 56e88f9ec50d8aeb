//! Where a job stands in the queue. The master only knows requests, each of which can stand for the runs of many jobs.

use std::cmp::Reverse;

use sdk::Calls;
use serde::{Deserialize, Serialize};
use types::Role;

use super::{Queue, Unreachable, Why};
use crate::ids::{JobId, RunId, Target};
use crate::job::{Job, RunState};
use crate::spec::PRIORITIES;

/// Maximum number of jobs ahead of a run that are named.
const NAMED_MAX: usize = 3;
/// Maximum number of jobs in [`Stalled`].
const STALLED_MAX: usize = 100;

/// The runs of a job that have not ended, or one of them, and what they wait for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Standing {
    /// The job or run.
    pub target: Target,
    /// Role of the job.
    pub role: Role,
    /// Time of the submission, in milliseconds since 1970.
    pub submitted_ms: u64,
    /// True if the runs start together, on several machines.
    pub is_together: bool,
    /// Number of launched runs on agents that are reachable.
    pub running: u32,
    /// Number of runs that wait.
    pub waiting: u32,
    /// Why the next run waits. `None`: no run waits.
    pub why: Option<Why>,
    /// Name of the request for the next run. `None`: the run does not wait for resources, or has no request yet.
    pub request: Option<String>,
    /// The runs ahead of the next run. `None`: there are none, or it does not wait for resources.
    pub ahead: Option<Ahead>,
    /// The launched runs on unreachable agents.
    pub unreachable: Vec<Unreachable>,
}

/// The waiting runs of the same user and role that come before a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Ahead {
    /// Number of runs.
    pub runs: u64,
    /// The first three of their jobs.
    pub jobs: Vec<JobId>,
    /// True if there are further jobs.
    pub has_more_jobs: bool,
    /// True if the master does not know this order, so that room which it finds for the request can go to these runs.
    pub take_its_room: bool,
    /// The priority that passes the most runs, and their number. `None`: no priority passes any.
    pub overtaking: Option<(i8, u64)>,
}

/// The jobs that wait for something other than resources, or have runs on unreachable agents.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Stalled {
    /// The oldest 100 jobs.
    pub jobs: Vec<Standing>,
    /// Number of further jobs.
    pub more: u64,
}

impl Queue {
    /// Returns where a job or a run stands. `None`: it does not exist for the present client.
    pub fn standing(&self, target: Target, calls: &Calls) -> Option<Standing> {
        let job = self.jobs.get(&target.job).filter(|job| self.is_seen(job.id, calls))?;
        if self.places_of(target).is_empty() {
            return None;
        }
        let (mut standing, next) = self.count_runs(job, target, calls.steady_ms());
        if let Some(next) = next.filter(|_| standing.why.is_none()) {
            standing.why = self.why(next);
            standing.request = self.request_of(next);
            standing.ahead = self.ahead(job, next);
        }
        Some(standing)
    }

    /// Returns the stalled jobs that the present client may see.
    pub fn stalled(&self, calls: &Calls) -> Stalled {
        let open = self.jobs.values().filter(|job| !job.is_over());
        let whole = |job: &Job| Target { job: job.id, index: None };
        let all = open.map(|job| self.count_runs(job, whole(job), calls.steady_ms()).0);
        let stalled = all.filter(|it| it.why.is_some() || !it.unreachable.is_empty());
        let mut seen = stalled.filter(|it| self.is_seen(it.target.job, calls));
        let jobs = seen.by_ref().take(STALLED_MAX).collect();
        Stalled { jobs, more: seen.count() as u64 }
    }

    /// Returns the standing without anything about a wait for resources, and the next run that waits.
    fn count_runs(&self, job: &Job, target: Target, steady_ms: u64) -> (Standing, Option<RunId>) {
        let (mut running, mut waiting, mut queued, mut retrying) = (0, 0, None, None);
        let mut unreachable: Vec<Unreachable> = Vec::new();
        for place in self.places_of(target) {
            let id = RunId { job: job.id, place };
            let first = match job.runs.get(place as usize).map(|run| &run.state) {
                Some(RunState::Queued) => &mut queued,
                Some(RunState::Retrying(_)) => &mut retrying,
                Some(RunState::Active(_)) => {
                    match self.unreachable(id, steady_ms) {
                        Some(run) => run.add_to(&mut unreachable),
                        None => running += 1,
                    }
                    continue;
                }
                Some(RunState::Over(_)) | None => continue,
            };
            first.get_or_insert(id);
            waiting += 1;
        }
        let next = queued.or(retrying);
        let standing = Standing {
            target,
            role: self.settings.role_of(&job.spec).clone(),
            submitted_ms: job.submitted_ms,
            is_together: job.spec.nodes > 0,
            running,
            waiting,
            why: next.and_then(|next| self.obstacle(next)),
            request: None,
            ahead: None,
            unreachable,
        };
        (standing, next)
    }

    fn ahead(&self, job: &Job, run: RunId) -> Option<Ahead> {
        let spec = &job.spec;
        let own = job.queued().take_while(|other| spec.nodes == 0 && *other < run).count();
        let (mut others, mut take_its_room) = (0, own > 0);
        let (request, mut jobs, mut best) = (job.request(1), Vec::new(), spec.priority);
        for (runs, count) in self.pending.ahead(spec, spec.priority, job.id) {
            let Some(first) = runs.first().and_then(|first| self.jobs.get(&first.job)) else {
                continue;
            };
            let (other, urgency) = (&first.spec, first.spec.task.urgency);
            others += count;
            // The runs of an array at its limit have no request, and get the room of each run of it that ends.
            take_its_room = take_its_room
                || other.at_once > 0
                || (other.nodes, spec.nodes) == (0, 0) && first.request(1).is_like(&request);
            if urgency == spec.task.urgency {
                best = best.min(other.priority - 1).max(*PRIORITIES.start());
            }
            let rank = (Reverse(urgency), other.priority);
            let is_first = rank < (Reverse(spec.task.urgency), spec.priority);
            let ids = runs.jobs().take_while(|id| is_first || *id < job.id);
            jobs.extend(ids.take(NAMED_MAX + 1).map(|id| (rank, id)));
        }
        jobs.sort_unstable();
        let jobs = jobs.into_iter().map(|(_, id)| id).chain((own > 0).then_some(job.id));
        let mut jobs: Vec<JobId> = jobs.take(NAMED_MAX + 1).collect();
        let has_more_jobs = jobs.len() > NAMED_MAX;
        jobs.truncate(NAMED_MAX);
        let left: usize = self.pending.ahead(spec, best, job.id).map(|(_, count)| count).sum();
        (own + others > 0).then(|| Ahead {
            runs: (own + others) as u64,
            jobs,
            has_more_jobs,
            take_its_room,
            overtaking: (left < others).then(|| (best, (others - left) as u64)),
        })
    }
}
