//! Reports the jobs that have failed recently.

use api::authority::without_arguments;
use api::work::{Failure, WorkStatus, kind, state};
use small_code::SortedSet;

use super::Queue;
use crate::ids::JobId;
use crate::job::{Job, Outcome};

/// Number of the newest jobs that are looked at, the same as in a list of jobs.
const RECENT: usize = 100;
/// Time for which a failed job is reported, in milliseconds.
const REPORTED_MS: u64 = 24 * 3_600_000;

impl Queue {
    /// Returns the recent jobs that have failed, unless a later one of the same name and role has succeeded.
    pub(super) fn failed_jobs(&self, now_ms: u64) -> Vec<WorkStatus> {
        let (mut failed, mut succeeded) = (Vec::new(), SortedSet::new());
        let recent = self.jobs_before(JobId(u64::MAX)).take(RECENT);
        // The master shows the report to all who see the default role. Those who see `*` see all roles.
        let is_public = |job: &Job| job.spec.role.is_none() || self.settings.role.is_any();
        for job in recent.filter(|job| job.is_over() && is_public(job)) {
            let name = job.spec.name.as_ref().map(|name| (name, job.spec.role.as_ref()));
            if job.failed == 0 {
                succeeded.extend(name);
            } else if name.is_none_or(|name| !succeeded.contains(&name)) {
                failed.extend(status(job).filter(|it| now_ms < it.since_ms + REPORTED_MS));
            }
        }
        failed
    }
}

/// Describes a job by its last failed run. `None`: a user has killed all that have not succeeded.
fn status(job: &Job) -> Option<WorkStatus> {
    let ends = job.runs.iter().filter_map(|run| run.over());
    let ends = ends.filter(|it| ![Outcome::Succeeded, Outcome::Killed].contains(&it.outcome));
    let last = ends.max_by_key(|it| it.ended_ms)?;
    let state = match last.outcome {
        Outcome::Skipped => state::CANCELLED,
        _ => state::FAILED,
    };
    let text = sdk::with_last_line(last.reason.as_deref(), last.stderr.as_deref());
    let mut status = WorkStatus::new(kind::JOB, job.id.to_string(), state);
    // The master shows the report to all clients of the role. Earlier releases have named some jobs after their
    // commands.
    status.name = job.spec.name.as_ref().map(|name| {
        let is_command = job.spec.command.line().contains(name.as_str());
        without_arguments(name).filter(|_| is_command).unwrap_or_else(|| name.clone())
    });
    status.role.clone_from(&job.spec.role);
    status.wanted = job.runs.len() as u64;
    status.ready = status.wanted - u64::from(job.failed);
    status.since_ms = last.ended_ms;
    status.failure = Some(Failure::new(text, last.ended_ms, job.failed.into()));
    Some(status)
}
