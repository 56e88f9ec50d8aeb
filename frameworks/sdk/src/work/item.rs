//! A work item: what to do, and how far it is.

use std::cmp::Reverse;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::{AgentId, Attributes};

use super::Rank;
use crate::attempt::{Attempts, Launched, Rules, Verdict};
use crate::retry::Retries;

/// When an item is started again.
///
/// ```
/// use std::time::Duration;
/// use sdk::retry::Retries;
/// use sdk::work::Policy;
///
/// let retries = Retries { most: 5, first: Duration::from_secs(10), ..Retries::default() };
/// let policy = Policy { retries, ..Policy::default() };
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// Retries after failures of the task, and the pauses before them. A task fails if its command exits with an
    /// error, exceeds its time limit, or is killed because of its health checks.
    pub retries: Retries,
    /// Maximum number of attempts that are lost with their machines: the agent is lost or drained, or an operator
    /// kills the task. The next attempt starts without a pause.
    pub losses_max: u32,
    /// True if the item must not run twice. An attempt that is lost is then the last one, because it may have
    /// completed.
    pub at_most_once: bool,
    /// Time an agent may be unreachable before its items start elsewhere.
    pub unreachable_timeout: Duration,
}

impl Default for Policy {
    /// Three retries with pauses from 1 s, ten lost attempts, and five minutes for unreachable agents.
    fn default() -> Policy {
        Policy {
            retries: Retries { most: 3, ..Retries::default() },
            losses_max: 10,
            at_most_once: false,
            unreachable_timeout: Duration::from_secs(300),
        }
    }
}

impl Policy {
    pub(super) fn rules(&self) -> Rules {
        Rules {
            retries: self.retries,
            at_most_once: self.at_most_once,
            losses_max: self.losses_max,
        }
    }
}

/// An item of a [`WorkQueue`](super::WorkQueue).
#[derive(Debug, Clone)]
pub struct WorkItem<T> {
    /// Unique id, any text.
    pub id: String,
    /// What to do.
    pub work: T,
    /// Policy of this item. `None`: that of the queue.
    pub(super) policy: Option<Policy>,
    /// Numbers of the items that have to succeed before this one starts. Removed items have no effect.
    pub(super) after: Vec<u64>,
    /// An item in `after` that has not succeeded, while this one waits for it.
    pub(super) held_by: Option<u64>,
    pub(super) priority: i32,
    /// Time since which the item waits for an offer, by the steady clock.
    pub(super) since_ms: u64,
    pub(super) progress: Progress,
}

/// How far an item is.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) attempt: u32,
    pub(super) failures: u32,
    pub(super) losses: u32,
    pub(super) state: WorkState,
}

/// State of an item.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum WorkState {
    /// The item waits for an offer.
    #[default]
    Waiting,
    /// The last attempt failed. The next one may begin at this time, by the [steady clock](crate::Calls::steady_ms).
    Retrying(u64),
    /// A task has been launched.
    Launched(Box<Launch>),
    /// The item has ended.
    Ended(Box<Ended>),
}

/// A launched task.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Launch {
    /// Its agent.
    pub agent_id: AgentId,
    /// Hostname of the agent.
    pub hostname: String,
    /// Attributes of the agent.
    pub attributes: Attributes,
    /// Time of the launch, in milliseconds since 1970.
    pub launched_ms: u64,
    /// Start of the task, in milliseconds since 1970. `None`: not reported yet.
    pub started_ms: Option<u64>,
    /// True if the task has a health check.
    pub is_checked: bool,
    /// Result of the last health check. `None`: there was none yet.
    pub healthy: Option<bool>,
    /// Time since which the agent is unreachable, by the steady clock. `None`: it is reachable.
    #[serde(skip)]
    pub unseen_ms: Option<u64>,
    /// Set if the item was killed.
    pub(super) kill: Option<Kill>,
}

/// A request to kill a task.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Kill {
    /// Time between SIGTERM and SIGKILL. `None`: as the task says.
    pub(super) grace: Option<Duration>,
}

/// How an item ended, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Ended {
    /// Result.
    pub verdict: Verdict,
    /// Exit code of the last attempt, or 128 plus the signal. `None`: unknown.
    pub code: Option<i32>,
    /// Reason to show. `None` for success.
    pub reason: Option<String>,
    /// Time at which it ended, in milliseconds since 1970.
    pub at_ms: u64,
    /// Result of the executor: `data` of the last update. Items in the queue have it only with
    /// [`keep_results`](super::WorkQueue::keep_results).
    #[serde(default, with = "serde_bytes", skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<u8>,
    /// Agent of the task with which the item ended. `None`: it ended while no task was running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_id: Option<AgentId>,
    /// Hostname of that agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
}

impl Ended {
    /// Creates the end of an item without a result.
    pub(super) fn new(verdict: Verdict, reason: Option<String>, at_ms: u64) -> Ended {
        Ended {
            verdict,
            code: None,
            reason,
            at_ms,
            data: Vec::new(),
            agent_id: None,
            hostname: None,
        }
    }

    /// Returns whether the item has succeeded.
    pub fn is_success(&self) -> bool {
        self.verdict == Verdict::Succeeded
    }
}

impl Launch {
    /// Returns whether the task runs, is healthy if it has a health check, and is not being killed.
    pub fn is_ready(&self) -> bool {
        let runs = self.started_ms.is_some() && self.unseen_ms.is_none() && self.kill.is_none();
        runs && self.healthy.unwrap_or(!self.is_checked)
    }

    /// Returns whether the item was killed, and its task has not ended.
    pub fn is_ending(&self) -> bool {
        self.kill.is_some()
    }
}

impl<T> WorkItem<T> {
    pub(super) fn rank(&self, number: u64) -> Rank {
        (Reverse(self.priority), number)
    }

    /// Returns whether the item waits for an offer or for other items.
    pub(super) fn is_waiting(&self) -> bool {
        self.progress.state == WorkState::Waiting
    }

    /// Returns whether the item has neither a task nor an end.
    pub(super) fn is_idle(&self) -> bool {
        match self.progress.state {
            WorkState::Waiting | WorkState::Retrying(_) => true,
            WorkState::Launched(_) | WorkState::Ended(_) => false,
        }
    }

    /// Returns the state.
    pub fn state(&self) -> &WorkState {
        &self.progress.state
    }

    /// Returns the number of the current attempt, from 0.
    pub fn attempt(&self) -> u32 {
        self.progress.attempt
    }

    /// Returns the launched task, if there is one.
    pub fn launch(&self) -> Option<&Launch> {
        match &self.progress.state {
            WorkState::Launched(launch) => Some(launch),
            WorkState::Waiting | WorkState::Retrying(_) | WorkState::Ended(_) => None,
        }
    }

    /// Returns how the item ended. `None`: it has not.
    pub fn ended(&self) -> Option<&Ended> {
        match &self.progress.state {
            WorkState::Ended(ended) => Some(ended),
            WorkState::Waiting | WorkState::Retrying(_) | WorkState::Launched(_) => None,
        }
    }
}

impl Progress {
    pub(super) fn launch_mut(&mut self) -> Option<&mut Launch> {
        match &mut self.state {
            WorkState::Launched(launch) => Some(launch),
            WorkState::Waiting | WorkState::Retrying(_) | WorkState::Ended(_) => None,
        }
    }

    /// Returns the counters and the launched task, for the decisions of [`Attempts`].
    pub(super) fn parts(&mut self) -> Option<(Attempts<'_>, Launched<'_>)> {
        let WorkState::Launched(launch) = &mut self.state else {
            return None;
        };
        let attempts = Attempts {
            current: &mut self.attempt,
            failures: &mut self.failures,
            losses: &mut self.losses,
        };
        let launched = Launched {
            killing: launch.kill.is_some(),
            started_ms: &mut launch.started_ms,
            unseen_ms: &mut launch.unseen_ms,
        };
        Some((attempts, launched))
    }
}
