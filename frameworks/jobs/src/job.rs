//! A job and its runs, in memory and in the state store.

use std::sync::Arc;

use sdk::Author;
use sdk::attempt::{Attempts, Launched, Verdict};
use serde::{Deserialize, Serialize};
use types::{AgentId, Resources, TaskUsage};

use crate::ids::{JobId, QueueName, RunId};
use crate::queue::Submitted;
use crate::spec::Spec;

/// A job with its runs.
#[derive(Debug, Clone)]
pub struct Job<O = Submitted> {
    /// Unique number.
    pub id: JobId,
    /// The specification of the job.
    pub spec: Arc<Spec>,
    /// Where the job comes from.
    pub origin: O,
    /// Time of the submission, in milliseconds since 1970.
    pub submitted_ms: u64,
    /// The runs, by their place in the array.
    pub runs: Vec<Run>,
    /// Number of dependencies that have not ended.
    pub(crate) blocked: u32,
    /// Why its submitter may no longer run it. Not stored. `None`: it may.
    pub(crate) refusal: Option<Arc<str>>,
    /// The rule of its role because of which the queue has held it. Not stored. `None`: there is none.
    pub(crate) broken_rule: Option<Arc<str>>,
    /// True if only an operator may release it.
    pub(crate) is_held_by_operator: bool,
    /// Number of runs that have not ended.
    pub(crate) open: u32,
    /// Number of runs that ended without success.
    pub(crate) failed: u32,
    /// Number of launched runs.
    pub(crate) active: u32,
}

/// A run of a job.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Run {
    /// Number of the current attempt, from 0.
    pub attempt: u32,
    /// Number of failed attempts. They count as retries.
    pub failures: u32,
    /// Number of attempts that were lost with their agents. They do not count as retries.
    pub losses: u32,
    /// Whether the run waits, runs or has ended.
    pub state: RunState,
}

/// The state of a run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub enum RunState {
    /// The run waits for dependencies or resources.
    #[default]
    Queued,
    /// The last attempt failed. The next one may begin at this time, by the [steady clock](sdk::Calls::steady_ms).
    Retrying(u64),
    /// An attempt has been launched.
    Active(Box<Active>),
    /// The run has ended. Runs that end in the same way, such as those of a killed array, share the details.
    Over(Arc<Over>),
}

/// A launched attempt.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Active {
    /// The agent that it runs on.
    pub place: AgentAddress,
    /// Its resources, with ports.
    pub used: Resources,
    /// Time of the launch, in milliseconds since 1970.
    pub launched_ms: u64,
    /// Start, in milliseconds since 1970. `None`: not reported yet.
    pub started_ms: Option<u64>,
    /// True if the run is being killed, by a user or because of another run of its job.
    pub killing: bool,
    /// Why another run of its job, which runs on several machines, caused the kill. `None`: it did not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub others: Option<Others>,
    /// Since when its agent is unreachable, by the steady clock. `None`: it is not.
    #[serde(skip)]
    pub unseen_ms: Option<u64>,
    /// CPU time and peak memory of the attempt, while its end is being handled.
    #[serde(skip)]
    pub usage: Option<TaskUsage>,
}

/// Why a run of a job on several machines is killed because of another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Others {
    /// One of them has to start again, so all do.
    StartAgain,
    /// One of them has not succeeded, so the job has failed.
    HaveFailed,
}

/// An agent and its address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentAddress {
    /// The agent.
    pub agent_id: AgentId,
    /// Its hostname.
    pub hostname: String,
    /// Its address, `ip:port`.
    pub address: String,
}

/// How a run ended, and why.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Over {
    /// How it ended.
    pub outcome: Outcome,
    /// Exit code of the command, or 128 plus the number of the signal that ended it. `None`: it
    /// never started, or its end is unknown.
    pub code: Option<i32>,
    /// Reason of a failure. `None`: the run has succeeded.
    pub reason: Option<String>,
    /// The end of its standard error. `None`: it has not failed, or its agent did not answer.
    pub stderr: Option<String>,
    /// The agent of its last attempt.
    pub place: Option<AgentAddress>,
    /// Start of its last attempt, in milliseconds since 1970.
    pub started_ms: Option<u64>,
    /// Time at which it ended, in milliseconds since 1970.
    pub ended_ms: u64,
    /// CPU time and peak memory of its last attempt. `None`: its agent has not reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<TaskUsage>,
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
    /// A dependency did not end as required.
    Skipped,
}

impl From<Verdict> for Outcome {
    fn from(verdict: Verdict) -> Outcome {
        match verdict {
            Verdict::Succeeded => Outcome::Succeeded,
            Verdict::Failed => Outcome::Failed,
            Verdict::TimedOut => Outcome::TimedOut,
            Verdict::Killed => Outcome::Killed,
            Verdict::Lost => Outcome::Lost,
        }
    }
}

impl Run {
    /// Returns the counters and the launched attempt, for the decisions of the SDK. `None`: no attempt is launched.
    pub(crate) fn parts(&mut self) -> Option<(Attempts<'_>, Launched<'_>)> {
        let RunState::Active(active) = &mut self.state else {
            return None;
        };
        let attempts = Attempts {
            current: &mut self.attempt,
            failures: &mut self.failures,
            losses: &mut self.losses,
        };
        let launched = Launched {
            killing: active.killing,
            started_ms: &mut active.started_ms,
            unseen_ms: &mut active.unseen_ms,
        };
        Some((attempts, launched))
    }

    /// Applies the end of the job's other runs: a waiting run has ended in this way, and a launched one is being
    /// killed. Returns false if that changes nothing.
    pub(crate) fn end_with_rest(&mut self, over: &Arc<Over>) -> bool {
        match &mut self.state {
            RunState::Queued | RunState::Retrying(_) => self.state = RunState::Over(over.clone()),
            RunState::Active(active) if !active.killing || active.others.is_some() => {
                (active.killing, active.others) = (true, None);
            }
            RunState::Active(_) | RunState::Over(_) => return false,
        }
        true
    }

    /// Shares the details of its end with another run if they are equal.
    pub(crate) fn share_end(&mut self, other: &Option<Arc<Over>>) -> Option<Arc<Over>> {
        let RunState::Over(over) = &mut self.state else {
            return None;
        };
        if let Some(other) = other.as_ref().filter(|other| *other == over) {
            *over = other.clone();
        }
        Some(over.clone())
    }

    /// Moves the start between the launch and now: an agent has reported it by its own clock, which may differ.
    pub(crate) fn adjust_start(&mut self, now_ms: u64) {
        if let RunState::Active(active) = &mut self.state {
            let launched_ms = active.launched_ms;
            let started_ms = active.started_ms;
            active.started_ms = started_ms.map(|at| at.min(now_ms).max(launched_ms));
        }
    }

    /// True if the run has ended.
    pub fn is_over(&self) -> bool {
        matches!(self.state, RunState::Over(_))
    }

    /// Returns how the run ended, if it has.
    pub fn over(&self) -> Option<&Over> {
        match &self.state {
            RunState::Over(over) => Some(over),
            RunState::Queued | RunState::Retrying(_) | RunState::Active(_) => None,
        }
    }

    /// Returns the launched attempt, if there is one.
    pub fn active(&self) -> Option<&Active> {
        match &self.state {
            RunState::Active(active) => Some(active),
            RunState::Queued | RunState::Retrying(_) | RunState::Over(_) => None,
        }
    }
}

impl<O> Job<O> {
    pub(crate) fn new(id: JobId, spec: Arc<Spec>, origin: O, submitted_ms: u64) -> Job<O> {
        let count = spec.runs();
        Job {
            id,
            spec,
            origin,
            submitted_ms,
            runs: vec![Run::default(); count as usize],
            blocked: 0,
            refusal: None,
            broken_rule: None,
            is_held_by_operator: false,
            open: count,
            failed: 0,
            active: 0,
        }
    }

    /// Returns whether the job waits for no other job, is not held, and is still allowed.
    pub(crate) fn may_start(&self) -> bool {
        self.blocked == 0 && !self.spec.held && self.refusal.is_none()
    }

    /// Returns the runs that wait, and are not in the pause before a retry.
    pub(crate) fn queued(&self) -> impl Iterator<Item = RunId> {
        let runs = (0..).zip(&self.runs);
        let queued = runs.filter(|(_, run)| matches!(run.state, RunState::Queued));
        let job = self.id;
        queued.map(move |(place, _)| RunId { job, place })
    }

    /// True if all runs have ended.
    pub fn is_over(&self) -> bool {
        self.open == 0
    }

    /// True if all runs have succeeded.
    pub fn has_succeeded(&self) -> bool {
        self.open == 0 && self.failed == 0
    }
}

/// The stored part of a job. Its runs are stored when they change.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct JobRecord {
    pub(crate) spec: Arc<Spec>,
    pub(crate) submitted_ms: u64,
    /// Name that the ids of its tasks begin with. `None`: they begin with `job`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) queue: Option<QueueName>,
    /// The client that has submitted it. `None`: it needed no grant, or an earlier release has stored the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) author: Option<Arc<Author>>,
    /// True if only an operator may release it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_held_by_operator: bool,
    /// How all runs have ended whose own records do not say that they were launched or have ended. Launched ones are
    /// being killed. `None`: they wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rest: Option<Arc<Over>>,
}

impl JobRecord {
    /// The latest format, which this release supports.
    pub(crate) const FORMAT: u32 = 3;

    /// Returns the earliest [format](Spec::format) that can hold the record.
    pub(crate) fn format(&self) -> u32 {
        let of_name = if self.queue.is_some() { 2 } else { 1 };
        let of_hold = if self.is_held_by_operator { 3 } else { 1 };
        self.spec.format().max(of_name).max(of_hold)
    }
}

/// An application: files and variables that several jobs share.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct App {
    /// Unique name.
    #[serde(rename = "appid")]
    pub id: String,
    /// Owner of the application.
    #[serde(default)]
    pub owner: String,
    /// Files that are downloaded before each job starts.
    #[serde(default)]
    pub files: Vec<String>,
    /// Variables of each job. Those of the job itself take precedence.
    #[serde(default)]
    pub env: std::collections::BTreeMap<String, String>,
    /// The user that runs its jobs, unless a job names one.
    #[serde(default)]
    pub run_as: Option<String>,
}
