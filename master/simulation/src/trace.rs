//! Traces: the agents, tasks and quotas of a cluster over time, as one JSON object per line.

use std::collections::{BTreeSet, HashMap};

use anyhow::{Context as _, Result, anyhow};
use api::master::{AgentState, AgentSummary, TaskSummary};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::{ACCOUNT_LABEL, GANG_LABEL, WAITED_LABEL};
use types::{Attributes, Constraint, Priority, ResourceQuantities, Resources, Role, TaskState};

/// A line of a trace.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Record {
    /// An agent joins or leaves.
    Agent(AgentRecord),
    /// Tasks are submitted.
    Tasks(TasksRecord),
    /// The weight or quota of a role changes.
    Role(RoleRecord),
}

/// An agent joins or leaves.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgentRecord {
    /// Time in seconds.
    #[serde(default)]
    pub at: f64,
    /// Name of the agent, which is unique.
    pub agent: String,
    /// Hostname of its machine. `None`: the name of the agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// Its resources, such as `cpus:16;mem:65536`. `None`: it leaves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<String>,
    /// Its attributes, such as `rack:r1;gpu:a100`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub attributes: String,
}

impl AgentRecord {
    /// Returns the hostname of the machine.
    pub fn hostname(&self) -> &str {
        self.hostname.as_ref().unwrap_or(&self.agent)
    }
}

/// Tasks are submitted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TasksRecord {
    /// Time in seconds.
    #[serde(default)]
    pub at: f64,
    /// Number of tasks.
    pub tasks: u32,
    /// Resources of each, such as `cpus:1;mem:512`.
    pub need: String,
    /// Time that each runs, in seconds.
    pub runs: f64,
    /// Name of their framework.
    #[serde(default = "default_framework")]
    pub framework: String,
    /// Role whose share they use.
    #[serde(default)]
    pub role: Role,
    /// User for whom they run. The accounts of a framework get equal shares. `None`: the default account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// Priority of each task.
    #[serde(default, skip_serializing_if = "Priority::is_normal")]
    pub priority: Priority,
    /// Constraints on the agents.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub constraints: Vec<Constraint>,
    /// True if they start together.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gang: bool,
    /// Time in seconds after which each is ended. `None`: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_limit: Option<f64>,
}

/// The weight or quota of a role changes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleRecord {
    /// Time in seconds.
    #[serde(default)]
    pub at: f64,
    /// Name of the role.
    pub role: Role,
    /// `None`: no weight is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<f64>,
    /// Guaranteed amounts, such as `cpus:40`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guarantee: Option<String>,
    /// Maximum amounts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<String>,
}

impl TasksRecord {
    /// Creates independent tasks without a time limit in the role `*`. Times are in seconds.
    pub fn new(at: f64, tasks: u32, need: String, runs: f64) -> TasksRecord {
        TasksRecord {
            at,
            tasks,
            need,
            runs,
            framework: default_framework(),
            role: Role::any(),
            account: None,
            priority: Priority::Normal,
            constraints: Vec::new(),
            gang: false,
            time_limit: None,
        }
    }
}

fn default_framework() -> String {
    "jobs".to_owned()
}

/// Checks a time in seconds, and returns it in milliseconds.
pub(crate) fn milliseconds(seconds: f64) -> Result<u64> {
    /// A hundred years.
    const MAX: f64 = 3.2e9;
    if (0.0..=MAX).contains(&seconds) {
        Ok((seconds * 1e3).round() as u64)
    } else {
        Err(anyhow!("{seconds} is not a time in seconds"))
    }
}

impl Record {
    /// Returns the time in seconds.
    pub fn at(&self) -> f64 {
        match self {
            Record::Agent(record) => record.at,
            Record::Tasks(record) => record.at,
            Record::Role(record) => record.at,
        }
    }

    fn read(line: &str) -> Result<Record> {
        let json: Value = serde_json::from_str(line)?;
        let has = |name: &str| json.get(name).is_some();
        let record = if has("agent") {
            Record::Agent(serde_json::from_value(json)?)
        } else if has("tasks") {
            Record::Tasks(serde_json::from_value(json)?)
        } else if has("role") {
            Record::Role(serde_json::from_value(json)?)
        } else {
            return Err(anyhow!("expected an object with the field agent, tasks or role"));
        };
        record.check()?;
        Ok(record)
    }

    /// Checks the texts in a record.
    fn check(&self) -> Result<()> {
        milliseconds(self.at())?;
        match self {
            Record::Agent(record) => {
                if let Some(resources) = &record.resources {
                    resources.parse::<Resources>().context("resources")?;
                }
                record.attributes.parse::<Attributes>().context("attributes")?;
            }
            Record::Tasks(record) => {
                let need: Resources = record.need.parse().context("need")?;
                if need.is_empty() {
                    return Err(anyhow!("need: the tasks need no resources"));
                }
                milliseconds(record.runs).context("runs")?;
                let limit = record.time_limit.map(milliseconds).transpose();
                limit.context("time_limit")?;
                let mut constraints = record.constraints.iter();
                if let Some(other) = constraints.find(|it| it.other_task().is_some()) {
                    return Err(anyhow!("{other}: WITH and WITHOUT are not simulated"));
                }
            }
            Record::Role(record) => {
                for amounts in [&record.guarantee, &record.limit].into_iter().flatten() {
                    amounts.parse::<ResourceQuantities>().context("quota")?;
                }
            }
        }
        Ok(())
    }
}

/// Reads a trace. Empty lines are skipped.
///
/// # Errors
/// Fails on an invalid line, and names it.
pub fn parse(text: &str) -> Result<Vec<Record>> {
    let lines = text.lines().enumerate();
    let lines = lines.filter(|(_, line)| !line.trim().is_empty());
    let records =
        lines.map(|(at, line)| Record::read(line).with_context(|| format!("line {}", at + 1)));
    records.collect()
}

/// Writes a trace.
///
/// # Errors
/// Fails if a number cannot be written.
pub fn text(records: &[Record]) -> Result<String> {
    let lines = records.iter().map(serde_json::to_string);
    let lines: Vec<String> = lines.collect::<Result<_, _>>()?;
    Ok(lines.join("\n") + "\n")
}

/// Creates a trace of the tasks that a master remembers. Each is submitted when it began to wait, if its
/// [label](WAITED_LABEL) tells that, or else when it started. Tasks that still run end now.
pub fn recorded(agents: &[AgentSummary], tasks: &[TaskSummary], now_ms: u64) -> Vec<Record> {
    let amounts = |resources: &Resources| {
        let amounts = ResourceQuantities::from(&resources.unreserved().non_revocable());
        amounts.to_string().replace("; ", ";")
    };
    let open = agents.iter().filter(|agent| agent.state == AgentState::Active);
    let mut hostnames = BTreeSet::new();
    let agents = open.map(|agent| {
        // Several agents can run on one machine.
        let is_first = hostnames.insert(&agent.hostname);
        let (name, hostname) = if is_first {
            (agent.hostname.clone(), None)
        } else {
            (agent.agent_id.to_string(), Some(agent.hostname.clone()))
        };
        Record::Agent(AgentRecord {
            at: 0.0,
            agent: name,
            hostname,
            resources: Some(amounts(&agent.total)),
            attributes: agent.attributes.to_string(),
        })
    });
    let ran = tasks.iter().filter_map(|summary| {
        let task = &summary.task;
        let start_ms = task.started_ms()?;
        let last_ms = task.statuses.last()?.timestamp_ms;
        let ends = task.state.is_terminal() && task.state != TaskState::Error;
        let end_ms = if ends { last_ms } else { now_ms };
        let waited_ms = task.labels.get(WAITED_LABEL).and_then(|ms| ms.parse().ok());
        let at_ms = start_ms.saturating_sub(waited_ms.unwrap_or(0));
        Some((at_ms, end_ms.saturating_sub(start_ms), summary))
    });
    let mut ran: Vec<(u64, u64, &TaskSummary)> = ran.collect();
    ran.sort_by_key(|(at_ms, ..)| *at_ms);
    let first_ms = ran.first().map_or(0, |(at_ms, ..)| *at_ms);
    let (mut tasks, mut gangs) = (Vec::<TasksRecord>::new(), HashMap::new());
    for (at_ms, runs_ms, TaskSummary { task, framework, .. }) in ran {
        let (at, runs) = ((at_ms - first_ms) as f64 / 1e3, runs_ms as f64 / 1e3);
        let gang = task.labels.get(GANG_LABEL);
        let place =
            gang.map(|name| *gangs.entry((&task.framework_id, name)).or_insert(tasks.len()));
        match place.and_then(|place| tasks.get_mut(place)) {
            Some(gang) => (gang.tasks, gang.runs) = (gang.tasks + 1, gang.runs.max(runs)),
            None => tasks.push(TasksRecord {
                framework: framework.clone(),
                role: task.role.clone(),
                account: task.labels.get(ACCOUNT_LABEL).map(str::to_owned),
                priority: Priority::of(&task.labels),
                gang: gang.is_some(),
                time_limit: task.max_completion_time.map(|it| it.as_secs_f64()),
                ..TasksRecord::new(at, 1, amounts(&task.resources), runs)
            }),
        }
    }
    let tasks = tasks.into_iter().map(Record::Tasks);
    agents.chain(tasks.filter(|record| record.check().is_ok())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trace_is_read_and_written() {
        let lines = r#"{"at":0.0,"agent":"n1","resources":"cpus:4","attributes":"rack:r1"}
{"at":5.0,"tasks":3,"need":"cpus:1","runs":60.0,"framework":"jobs","role":"batch","priority":"low"}
{"at":0.0,"role":"batch","weight":2.0}
"#;
        let records = parse(lines).unwrap();
        assert_eq!(text(&records).unwrap(), lines);
    }

    #[test]
    fn invalid_line_is_named() {
        for (line, expected) in [
            (r#"{"at": 1}"#, "expected an object with the field agent, tasks or role"),
            (r#"{"tasks": 1, "need": "{}", "runs": 1}"#, "need no resources"),
            (r#"{"tasks": 1, "need": "cpus:1", "runs": -1}"#, "not a time"),
            (r#"{"agent": "n1", "cpus": 4}"#, "unknown field `cpus`"),
        ] {
            let error = format!("{:#}", parse(&format!("\n{line}")).unwrap_err());
            assert!(error.starts_with("line 2: ") && error.contains(expected), "{error}");
        }
    }
}
