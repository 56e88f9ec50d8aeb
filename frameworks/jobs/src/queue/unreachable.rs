//! Launched runs whose agents are unreachable, and what becomes of them.

use std::fmt;

use serde::{Deserialize, Serialize};
use types::AgentId;

use super::Queue;
use crate::ids::{RunId, Target};
use crate::job::{Others, Outcome};

/// Runs of a job on an unreachable agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Unreachable {
    /// The agent.
    pub agent_id: AgentId,
    /// Its hostname.
    pub hostname: String,
    /// The first of the runs.
    pub first: Target,
    /// Number of runs.
    pub runs: u32,
    /// Time until the queue gives them up, in milliseconds.
    pub within_ms: u64,
    /// How they end then. `None`: they are repeated.
    pub outcome: Option<Outcome>,
}

impl Unreachable {
    /// Adds the runs to the entry with the same agent and outcome, or else as a new entry.
    pub(super) fn add_to(self, all: &mut Vec<Unreachable>) {
        let is_same =
            |it: &&mut Unreachable| (&it.agent_id, it.outcome) == (&self.agent_id, self.outcome);
        match all.iter_mut().rev().find(is_same) {
            Some(same) => {
                same.runs += self.runs;
                same.within_ms = same.within_ms.max(self.within_ms);
            }
            None => all.push(self),
        }
    }
}

impl fmt::Display for Unreachable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Unreachable { agent_id, hostname, first, .. } = self;
        write!(f, "{hostname} is unreachable: unless it returns, ")?;
        match self.runs {
            1 if first.index.is_none() => f.write_str("the run is")?,
            1 => write!(f, "run {first} is")?,
            runs => write!(f, "run {first} and {} more are", runs - 1)?,
        }
        let then = match self.outcome {
            None => "repeated",
            Some(Outcome::Killed) => "recorded as killed",
            Some(_) => "recorded as lost, and not repeated,",
        };
        let time = match self.within_ms.div_ceil(1_000).max(1) {
            1 => "1 second".to_owned(),
            seconds @ ..=120 => format!("{seconds} seconds"),
            seconds => format!("{} minutes", seconds.div_ceil(60)),
        };
        // A hostname could also name the agent that has replaced this one.
        write!(f, " {then} within {time}, or when an operator runs `tepui admin gone {agent_id}`")
    }
}

impl Queue {
    /// Describes a run on an unreachable agent. `None`: the run is not launched, or its agent is reachable.
    pub(crate) fn unreachable(&self, id: RunId, steady_ms: u64) -> Option<Unreachable> {
        let (job, run) = (self.jobs.get(&id.job)?, self.run(id)?);
        let active = run.active()?;
        let due_ms = active.unseen_ms? + self.limits.patience.as_millis() as u64;
        let is_last = job.spec.at_most_once || run.losses >= self.limits.losses_max;
        Some(Unreachable {
            agent_id: active.place.agent_id.clone(),
            hostname: active.place.hostname.clone(),
            first: Target { job: job.id, index: job.spec.index(id.place) },
            runs: 1,
            within_ms: due_ms.saturating_sub(steady_ms),
            outcome: match active.others {
                Some(Others::StartAgain) => None,
                _ if active.killing => Some(Outcome::Killed),
                _ => is_last.then_some(Outcome::Lost),
            },
        })
    }
}
