//! A job and its runs, in memory and in the state store.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use api::work::{Failure, WorkStatus, kind, state};
use jobs::ids::JobId;
use serde::{Deserialize, Serialize};
use types::{AgentId, TaskId};

use crate::ids::Name;
use crate::schedule::{BadSchedule, Schedule};
use crate::spec::{Spec, When};

/// A job with its runs.
#[derive(Debug, Clone)]
pub struct Job {
    /// Unique name.
    pub name: Name,
    /// The specification, in which an empty start has been replaced by the time at which the job
    /// was added.
    pub spec: Arc<Spec>,
    /// The job that each run submits to the queue.
    work: Arc<jobs::spec::Spec>,
    /// The parsed schedule. `None`: the job runs after others.
    pub schedule: Option<Result<Schedule, BadSchedule>>,
    /// Counters and dates of its runs.
    pub progress: Progress,
    /// Runs that wait or run: their jobs in the queue, by their stamps.
    pub runs: BTreeMap<u64, JobId>,
    /// The last ended runs with their stamps, in the order in which they ended.
    pub past: VecDeque<(u64, Past)>,
}

/// Counters and dates of the runs of a job.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Index of the next time of its schedule.
    pub next: u64,
    /// Scheduled time of the last run, in milliseconds since 1970.
    pub due_ms: Option<u64>,
    /// Stamp of the last run.
    pub(crate) stamp: u64,
    /// True if the schedule starts no runs.
    pub disabled: bool,
    /// Number of successful runs.
    pub successes: u64,
    /// Number of failed runs.
    pub errors: u64,
    /// Number of failed runs since the last success.
    pub errors_in_row: u64,
    /// Number of runs that could not start in time.
    pub missed: u64,
    /// End of the last successful run, in milliseconds since 1970.
    pub last_success_ms: Option<u64>,
    /// End of the last failed run, in milliseconds since 1970.
    pub last_error_ms: Option<u64>,
    /// For each parent, the number of its runs that have not yet started a run of this job.
    pub parents: BTreeMap<String, u64>,
}

/// What started a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The schedule.
    Schedule,
    /// The jobs that it runs after.
    Parents,
    /// A user.
    Hand,
}

/// An ended run, or several consecutive ones that never started.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Past {
    /// Scheduled time, in milliseconds since 1970; of several runs, that of the first.
    pub due_ms: u64,
    /// What started the run.
    pub cause: Cause,
    /// Number of runs: 1, or the number of consecutive missed ones.
    pub count: u64,
    /// The task of its last attempt. `None`: it never started.
    pub task_id: Option<TaskId>,
    /// How it ended.
    pub outcome: Outcome,
    /// Exit code of the command, or 128 plus the number of the signal that ended it.
    pub code: Option<i32>,
    /// Reason of a failure. `None`: the run has succeeded.
    pub reason: Option<String>,
    /// The end of its standard error. `None`: it has not failed, or its agent did not answer.
    pub stderr: Option<String>,
    /// The agent of its last attempt.
    pub agent_id: Option<AgentId>,
    /// Hostname of that agent.
    pub host: Option<String>,
    /// Start of its last attempt, in milliseconds since 1970, by the clock of the agent.
    pub started_ms: Option<u64>,
    /// Time at which it ended, in milliseconds since 1970.
    pub ended_ms: u64,
}

/// How a run ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The command exited with 0.
    Succeeded,
    /// The command failed, and no retries are left.
    Failed,
    /// The command exceeded its time limit.
    TimedOut,
    /// A user killed the run.
    Killed,
    /// The run was lost with its agent, and is not retried.
    Lost,
    /// The run could not start in time.
    Missed,
}

impl Job {
    /// Next time of its schedule, in milliseconds since 1970. `None`: the job is disabled, or has
    /// no more times.
    pub fn next_ms(&self) -> Option<u64> {
        match &self.schedule {
            Some(Ok(schedule)) if !self.progress.disabled => schedule.at(self.progress.next),
            Some(_) | None => None,
        }
    }

    /// Describes a job whose last run has failed. `None`: it has succeeded, or the job is disabled.
    pub(crate) fn failing(&self) -> Option<WorkStatus> {
        let progress = &self.progress;
        if progress.errors_in_row == 0 || progress.disabled {
            return None;
        }
        let mut past = self.past.iter().rev().map(|(_, past)| past);
        let last = past.find(|it| ![Outcome::Killed, Outcome::Succeeded].contains(&it.outcome));
        let text = last.map(|it| (it.reason.as_deref(), it.stderr.as_deref())).unwrap_or_default();
        let text = sdk::with_last_line(text.0, text.1);
        let mut status = WorkStatus::new(kind::CRON, &*self.spec.name, state::FAILING);
        status.since_ms = progress.last_error_ms.unwrap_or(0);
        status.failure = Some(Failure::new(text, status.since_ms, progress.errors_in_row));
        Some(status)
    }

    pub(crate) fn new(spec: Arc<Spec>, progress: Progress, now_ms: u64) -> Job {
        let schedule = match &spec.when {
            When::Schedule { repeating, zone } => {
                Some(Schedule::parse(repeating, zone.as_deref(), now_ms))
            }
            When::After(_) => None,
        };
        Job {
            name: spec.name.as_str().into(),
            work: Arc::new(spec.work(None)),
            schedule,
            spec,
            progress,
            runs: BTreeMap::new(),
            past: VecDeque::new(),
        }
    }

    /// Returns the job that a run submits to the queue. `arguments` replace those of this job.
    pub(crate) fn work(&self, arguments: Option<&str>) -> Arc<jobs::spec::Spec> {
        match arguments {
            None => self.work.clone(),
            Some(arguments) => Arc::new(self.spec.work(Some(arguments))),
        }
    }
}

impl From<jobs::job::Outcome> for Outcome {
    fn from(outcome: jobs::job::Outcome) -> Outcome {
        match outcome {
            jobs::job::Outcome::Succeeded => Outcome::Succeeded,
            jobs::job::Outcome::Failed => Outcome::Failed,
            jobs::job::Outcome::TimedOut => Outcome::TimedOut,
            jobs::job::Outcome::Killed => Outcome::Killed,
            jobs::job::Outcome::Lost => Outcome::Lost,
            // The queue skips jobs for their dependencies, which the jobs of a timetable do not have.
            jobs::job::Outcome::Skipped => Outcome::Missed,
        }
    }
}
