//! Explanations: why tasks wait, and what would help.

use std::fmt;

use serde::{Deserialize, Serialize};
use types::{FrameworkId, ResourceQuantities, Role, TaskId};

/// Selects what a master explains. Without a field, that is everything that waits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExplainQuery {
    /// Name of a request such as `job 42`, without its first word if that is unique, or name of a framework or task.
    #[serde(default)]
    pub name: Option<String>,
    /// Only this framework.
    #[serde(default)]
    pub framework_id: Option<FrameworkId>,
    /// Only this task.
    #[serde(default)]
    pub task_id: Option<TaskId>,
}

/// Why tasks wait, or how a task has ended.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    /// What is explained, such as `job 42`.
    pub name: String,
    /// Id of the framework.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub framework_id: Option<FrameworkId>,
    /// Name of the framework.
    #[serde(default)]
    pub framework: String,
    /// Role of the tasks. `None`: the framework has not requested any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// Number of tasks that run.
    #[serde(default)]
    pub running: u64,
    /// Number of tasks that wait.
    #[serde(default)]
    pub waiting: u64,
    /// Time since which they wait, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_since_ms: Option<u64>,
    /// Place in the line of all requests that wait for the same agents, from 1. `None`: the tasks are not in line, or
    /// the master has an earlier version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<u64>,
    /// Number of agents that are booked for the tasks.
    #[serde(default)]
    pub booked_agents: u64,
    /// Latest time at which the booked agents have room, in milliseconds since 1970. `None`: nothing is booked, or
    /// tasks without a time limit are in the way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starts_by_ms: Option<u64>,
    /// Amounts that one task needs, with the number of its ports.
    #[serde(default, with = "amounts")]
    pub need: ResourceQuantities,
    /// Rules for the agents.
    #[serde(default)]
    pub constraints: Vec<String>,
    /// Number of agents.
    #[serde(default)]
    pub agents: u64,
    /// Number of agents with room for a task.
    #[serde(default)]
    pub agents_with_room: u64,
    /// True if no agent could run a task even if nothing else ran.
    #[serde(default)]
    pub impossible: bool,
    /// State in one sentence: `7 of 10 tasks are running, 3 have been waiting for 14 minutes.`
    #[serde(default)]
    pub state: String,
    /// The most important reason, to be shown in one line. Empty if nothing waits.
    #[serde(default)]
    pub summary: String,
    /// Sentences that introduce the reasons.
    #[serde(default)]
    pub introduction: String,
    /// Reasons, with the number of agents that each excludes.
    #[serde(default)]
    pub reasons: Vec<Reason>,
    /// Changes that would give a task room.
    #[serde(default)]
    pub remedies: Vec<Remedy>,
}

/// A reason why tasks wait.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Reason {
    /// Stable name for programs, such as `FULL`.
    pub code: String,
    /// Number of agents that it excludes. 0: it concerns the whole request.
    #[serde(default)]
    pub agents: u64,
    /// The reason as a predicate of the agents: `are full; the closest, n17, needs 2 more free cpus`.
    pub text: String,
    /// The constraint that is not met.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub constraint: Option<String>,
    /// The agent that lacks least.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closest: Option<Closest>,
    /// Amounts of the largest of the agents.
    #[serde(default, skip_serializing_if = "ResourceQuantities::is_empty", with = "amounts")]
    pub largest: ResourceQuantities,
    /// Frameworks that have been offered the resources.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub frameworks: Vec<String>,
    /// Time at which it ends, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
}

/// The agent that lacks least.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Closest {
    /// Host name of the agent.
    pub hostname: String,
    /// Amounts that it lacks for one task.
    #[serde(default, with = "amounts")]
    pub lacks: ResourceQuantities,
}

/// A change that would give a task room.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Remedy {
    /// Stable name for programs, such as `SMALLER_TASKS`.
    pub code: String,
    /// The change in one sentence.
    pub text: String,
}

impl Explanation {
    /// Code of the remedy for a host or a replica that will have room after tasks of its own program have ended.
    pub const WAIT_FOR_OWN_TASKS: &str = "WAIT_FOR_OWN_TASKS";

    /// Returns true if it has the remedy [`WAIT_FOR_OWN_TASKS`](Self::WAIT_FOR_OWN_TASKS).
    pub fn waits_for_own_tasks(&self) -> bool {
        self.remedies.iter().any(|it| it.code == Self::WAIT_FOR_OWN_TASKS)
    }

    /// Returns the name with a capital letter, to begin a sentence.
    pub fn title(&self) -> String {
        let mut rest = self.name.chars();
        let first = rest.next().map(|first| first.to_uppercase().to_string());
        first.unwrap_or_default() + rest.as_str()
    }
}

/// The whole explanation, for a terminal.
impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.title())?;
        if let Some(role) = self.role.as_ref().filter(|role| !role.is_any()) {
            write!(f, " in the role {role}")?;
        }
        write!(f, ": {}", self.state)?;
        if !self.introduction.is_empty() {
            write!(f, "\n\n{}", self.introduction)?;
        }
        let width = self.reasons.iter().map(|reason| reason.agents);
        let width = width.max().unwrap_or_default().to_string().len() + 4;
        for reason in &self.reasons {
            match reason.agents {
                0 => write!(f, "\n  - {}", reason.text)?,
                agents => write!(f, "\n{agents:>width$}  {}", reason.text)?,
            }
        }
        if !self.remedies.is_empty() {
            f.write_str("\n\nWhat would help:")?;
        }
        let mut remedies = self.remedies.iter();
        remedies.try_for_each(|remedy| write!(f, "\n  - {}", remedy.text))
    }
}

/// Amounts as numbers in JSON, and in thousandths in messages.
mod amounts {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use types::{ResourceName, ResourceQuantities, Scalar};

    struct Amount(Scalar);

    impl Serialize for Amount {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            if self.0.is_whole() {
                serializer.serialize_u64(self.0.units())
            } else {
                serializer.serialize_f64(self.0.as_f64())
            }
        }
    }

    pub(super) fn serialize<S: Serializer>(
        amounts: &ResourceQuantities,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() {
            return amounts.serialize(serializer);
        }
        serializer.collect_map(amounts.iter().map(|(name, it)| (name.as_str(), Amount(it))))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<ResourceQuantities, D::Error> {
        if !deserializer.is_human_readable() {
            return ResourceQuantities::deserialize(deserializer);
        }
        let amounts = BTreeMap::<ResourceName, f64>::deserialize(deserializer)?.into_iter();
        let amounts = amounts.map(|(name, amount)| (name, Scalar::from_f64_clamped(amount)));
        Ok(amounts.collect::<BTreeMap<_, _>>().into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn explanation() -> Explanation {
        let reason = |agents, text: &str| Reason {
            code: "FULL".into(),
            agents,
            text: text.into(),
            ..Reason::default()
        };
        Explanation {
            name: "job 42".into(),
            state: "3 tasks have been waiting for 14 minutes.".into(),
            introduction: "None of the 111 agents has room:".into(),
            need: "cpus:0.5;mem:32".parse().unwrap(),
            reasons: vec![reason(80, "do not have gpu = a100"), reason(4, "are full")],
            remedies: vec![Remedy { code: "WAIT".into(), text: "Waiting.".into() }],
            ..Explanation::default()
        }
    }

    #[test]
    fn explanation_is_a_short_text() {
        let text = "Job 42: 3 tasks have been waiting for 14 minutes.\n\nNone of the 111 agents has room:\n    \
                    80  do not have gpu = a100\n     4  are full\n\nWhat would help:\n  - Waiting.";
        assert_eq!(explanation().to_string(), text);
        let role = Some("shop".parse().unwrap());
        let of_role = Explanation { role, ..explanation() };
        assert!(of_role.to_string().starts_with("Job 42 in the role shop: 3 tasks"));
    }

    #[test]
    fn amounts_are_numbers_in_json_and_exact_in_messages() {
        let shown = serde_json::to_value(explanation()).unwrap();
        assert_eq!(shown["need"], json!({"cpus": 0.5, "mem": 32}));
        let read: Explanation = serde_json::from_value(shown).unwrap();
        assert_eq!(read, explanation());
        let sent = rmp_serde::to_vec_named(&explanation()).unwrap();
        let received: Explanation = rmp_serde::from_slice(&sent).unwrap();
        assert_eq!(received, explanation());
    }
}
