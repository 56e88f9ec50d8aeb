//! The reasons why a run waits, as far as the queue decides. The master explains why there is no room.

use std::fmt;

use serde::{Deserialize, Serialize};
use types::Role;

use super::{Origin, Queue};
use crate::ids::{JobId, RunId};
use crate::job::{Job, RunState};
use crate::spec::{JobRef, On};

/// Maximum number of runs ahead of another that are counted.
const BEFORE_MAX: usize = 10_000;

/// The reason why a run waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Why {
    /// A user has held its job, which has this id.
    Held(JobId),
    /// The client that has submitted its job may no longer run it, for this reason.
    Revoked(String),
    /// The queue was restarted without the role of its job.
    Role(Role),
    /// These jobs have to end first, in any way.
    Jobs(Vec<JobId>),
    /// An attempt failed. The next one begins at this time, in milliseconds since 1970.
    Retry(u64),
    /// An attempt failed for this reason, and the next one is due later.
    Failed(String),
    /// As many runs of its array run as may run at a time.
    Limit(u32),
    /// The other runs of its job have to end first: all of them start again together, on several machines.
    Others,
    /// It waits for an offer with room. See [`Framework::requests`](sdk::Framework::requests).
    Resources {
        /// Number of runs of the same user ahead of it, counted up to 10,000.
        before: usize,
        /// True if runs of other users wait, too.
        has_others: bool,
    },
    /// These jobs have to end first, at least one of them in a particular way.
    After(Vec<(JobId, On)>),
    /// An operator has held its job, which has this id.
    HeldByOperator(JobId),
    /// The queue has held its job, which has this id, because it breaks this rule of its role.
    BrokenRule(JobId, String),
}

/// Returns what a dependency has to do: `succeed`.
pub(super) fn verb(on: On) -> &'static str {
    match on {
        On::Success => "succeed",
        On::Failure => "fail",
        On::Any => "end",
    }
}

/// Returns `job 1 to succeed`, or `the jobs 1, 2 to end`.
fn dependencies(jobs: &[JobId], on: On) -> String {
    let numbers: Vec<String> = jobs.iter().map(ToString::to_string).collect();
    let noun = if jobs.len() == 1 { "job" } else { "the jobs" };
    format!("{noun} {} to {}", numbers.join(", "), verb(on))
}

impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Why::Held(job) => write!(f, "is held until `tepui jobs release {job}`"),
            Why::Revoked(refusal) => write!(f, "is held until its grant is restored: {refusal}"),
            Why::Role(role) => {
                write!(f, "waits until the queue is started with --roles={role} again")
            }
            Why::HeldByOperator(job) => {
                write!(f, "is held until an operator runs `tepui jobs release {job}`")
            }
            Why::BrokenRule(job, rule) => write!(
                f,
                "is held, because {rule}. After `tepui jobs update {job}` or a change of the rule, run `tepui jobs \
                 release {job}`"
            ),
            Why::Jobs(jobs) => write!(f, "waits for {}", dependencies(jobs, On::Any)),
            Why::After(all) => {
                let parts = [On::Success, On::Failure, On::Any].into_iter().filter_map(|on| {
                    let jobs = all.iter().filter(|it| it.1 == on).map(|(job, _)| *job);
                    let jobs: Vec<JobId> = jobs.collect();
                    (!jobs.is_empty()).then(|| dependencies(&jobs, on))
                });
                write!(f, "waits for {}", parts.collect::<Vec<_>>().join(", and for "))
            }
            Why::Retry(_) => f.write_str("failed, and waits for its retry"),
            Why::Failed(reason) => write!(f, "failed ({reason}), and waits for its retry"),
            Why::Others => {
                f.write_str("waits for the other runs of its job to end, to start with them again")
            }
            Why::Limit(1) => f.write_str("waits for the limit of 1 run at a time"),
            Why::Limit(most) => write!(f, "waits for the limit of {most} runs at a time"),
            Why::Resources { before, has_others } => {
                f.write_str("waits for resources")?;
                let of_user = if *has_others { " of the same user" } else { "" };
                match before {
                    0 => Ok(()),
                    1 => write!(f, " after 1 other run{of_user}"),
                    &BEFORE_MAX => write!(f, " after more than {before} other runs{of_user}"),
                    before => write!(f, " after {before} other runs{of_user}"),
                }
            }
        }
    }
}

impl<O: Origin> Queue<O> {
    /// Returns the reason why a run waits, or `None` if it does not.
    pub fn why(&self, id: RunId) -> Option<Why> {
        let job = self.jobs.get(&id.job)?;
        if let Some(obstacle) = self.obstacle(id) {
            return Some(obstacle);
        }
        matches!(self.run(id)?.state, RunState::Queued).then(|| Why::Resources {
            before: self.pending.before(&job.spec, id, BEFORE_MAX),
            has_others: self.pending.users().nth(1).is_some(),
        })
    }

    /// Returns the dependencies of a job that have not ended.
    pub(super) fn open_dependencies(&self, job: &Job<O>) -> impl Iterator<Item = (JobId, On)> {
        job.spec.after.iter().filter_map(|after| {
            let id = match &after.job {
                JobRef::Id(id) => *id,
                JobRef::Key(key) => self.by_key(key)?,
            };
            (!self.jobs.get(&id)?.is_over()).then_some((id, after.on))
        })
    }

    /// Returns why a run could not start even if there were room. `None`: it could, or it does not wait.
    pub(super) fn obstacle(&self, id: RunId) -> Option<Why> {
        let job = self.jobs.get(&id.job)?;
        match &job.runs.get(id.place as usize)?.state {
            RunState::Active(_) | RunState::Over(_) => return None,
            _ if job.refusal.is_some() => {
                return job.refusal.as_deref().map(|it| Why::Revoked(it.to_owned()));
            }
            _ if job.is_held_by_operator => return Some(Why::HeldByOperator(job.id)),
            _ if job.spec.held => {
                let broken =
                    job.broken_rule.as_deref().map(|it| Why::BrokenRule(job.id, it.into()));
                return broken.or(Some(Why::Held(job.id)));
            }
            _ if !self.settings.serves(&job.spec) => return job.spec.role.clone().map(Why::Role),
            RunState::Retrying(until_ms) => {
                let failure = self.failures.get(&id).cloned();
                return Some(failure.map_or(Why::Retry(*until_ms), Why::Failed));
            }
            RunState::Queued => {}
        }
        if job.blocked > 0 {
            let open: Vec<(JobId, On)> = self.open_dependencies(job).collect();
            return Some(match open.iter().all(|(_, on)| *on == On::Any) {
                true => Why::Jobs(open.into_iter().map(|(id, _)| id).collect()),
                false => Why::After(open),
            });
        }
        let limit = job.spec.at_once;
        if limit > 0 && job.active >= limit {
            return Some(Why::Limit(limit));
        }
        (job.spec.nodes > 0 && job.active > 0).then_some(Why::Others)
    }
}
