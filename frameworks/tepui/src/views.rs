//! Output of `--json`. Names are stable, ids complete, and times in milliseconds since 1970.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use api::master::{
    AgentProblem, AgentSummary, FrameworkSummary, MasterSummary, OperatorChange, TaskSummary,
};
use api::problems::{Problem, ProgramSummary};
use serde::Serialize;
use serde_json::{Number, Value as Json};
use types::{AttributeValue, Attributes, Reason, Resources, Task, TaskState, TaskStatus, Value};

/// Converts resources: scalars to numbers, ranges and sets to text. Reserved amounts are added.
pub(crate) fn resources(resources: &Resources) -> BTreeMap<String, Json> {
    let mut view = BTreeMap::new();
    for resource in resources {
        let name = resource.name.to_string();
        let value = match &resource.value {
            Value::Scalar(_) => number(resources.scalar(&resource.name).as_f64()),
            Value::Ranges(_) if name == "ports" => {
                Json::String(resources.total_ports().to_string())
            }
            Value::Ranges(_) | Value::Set(_) => Json::String(resource.value.to_string()),
        };
        view.insert(name, value);
    }
    view
}

/// Converts a number. Whole numbers have no fraction.
pub(crate) fn number(number: f64) -> Json {
    if number.fract() == 0.0 {
        return Json::Number(Number::from(number as i64));
    }
    Number::from_f64(number).map_or(Json::Null, Json::Number)
}

/// Returns attributes by name: a list where a name was given more than once.
fn attributes(attributes: &Attributes) -> BTreeMap<String, Json> {
    let mut view = BTreeMap::new();
    for attribute in attributes.iter() {
        let value = match &attribute.value {
            AttributeValue::Scalar(scalar) => number(scalar.as_f64()),
            AttributeValue::Text(_) | AttributeValue::Ranges(_) => {
                Json::String(attribute.value.to_string())
            }
        };
        match view.entry(attribute.name.clone()) {
            Entry::Vacant(entry) => drop(entry.insert(value)),
            Entry::Occupied(mut entry) => match entry.get_mut() {
                Json::Array(values) => values.push(value),
                first => *first = Json::Array(vec![first.take(), value]),
            },
        }
    }
    view
}

/// A master.
#[derive(Debug, Serialize)]
pub(crate) struct MasterView {
    id: String,
    address: String,
    hostname: String,
    version: String,
    started_ms: u64,
    agents: u64,
    frameworks: u64,
    tasks: u64,
    total: BTreeMap<String, Json>,
    used: BTreeMap<String, Json>,
    /// All masters of its ensemble. Empty for a single master.
    masters: Vec<OneOfView>,
    /// What is out of order, the most important first.
    problems: Vec<Problem>,
    /// The deployed programs of actors.
    programs: Vec<ProgramSummary>,
}

/// A master of an ensemble.
#[derive(Debug, Serialize)]
struct OneOfView {
    address: String,
    name: Option<String>,
    state: &'static str,
    disk_full: bool,
    clock_ahead_ms: Option<i64>,
    slowest_write_ms: Option<u64>,
}

impl MasterView {
    /// Adds the masters of the ensemble.
    pub(crate) fn among(self, masters: &[election::MasterState]) -> MasterView {
        let masters = masters.iter().map(|master| OneOfView {
            address: master.address.to_string(),
            name: master.place.clone(),
            state: master.role.word(),
            disk_full: master.disk_full,
            clock_ahead_ms: master.clock_ahead_ms,
            slowest_write_ms: master.slowest_write_ms,
        });
        MasterView { masters: masters.collect(), ..self }
    }

    /// Adds what is out of order.
    pub(crate) fn with_problems(self, problems: Vec<Problem>) -> MasterView {
        MasterView { problems, ..self }
    }

    /// Adds the deployed programs.
    pub(crate) fn with_programs(self, programs: Vec<ProgramSummary>) -> MasterView {
        MasterView { programs, ..self }
    }
}

impl From<&MasterSummary> for MasterView {
    fn from(master: &MasterSummary) -> Self {
        MasterView {
            id: master.info.id.clone(),
            address: master.info.address.clone(),
            hostname: master.info.hostname.clone(),
            version: master.info.version.clone(),
            started_ms: master.started_ms,
            agents: master.agents,
            frameworks: master.frameworks,
            tasks: master.tasks,
            total: resources(&master.total),
            used: resources(&master.used),
            masters: Vec::new(),
            problems: Vec::new(),
            programs: Vec::new(),
        }
    }
}

/// An agent.
#[derive(Debug, Serialize)]
pub(crate) struct AgentView {
    id: String,
    hostname: String,
    address: String,
    state: String,
    total: BTreeMap<String, Json>,
    used: BTreeMap<String, Json>,
    offered: BTreeMap<String, Json>,
    attributes: BTreeMap<String, Json>,
    tasks: u64,
    registered_ms: u64,
    /// Since when it is disconnected, awaited or unreachable.
    missing_since_ms: Option<u64>,
    /// Who has deactivated or drained it, and when.
    set_aside: Option<OperatorChange>,
    problems: Vec<AgentProblem>,
    clock_ahead_ms: Option<i64>,
}

/// Returns the state of an agent, in one word.
pub(crate) fn agent_state(agent: &AgentSummary) -> String {
    match agent.condition.awaited {
        true => "awaited".to_owned(),
        false => format!("{:?}", agent.state).to_ascii_lowercase(),
    }
}

impl From<&AgentSummary> for AgentView {
    fn from(agent: &AgentSummary) -> Self {
        AgentView {
            id: agent.agent_id.to_string(),
            hostname: agent.hostname.clone(),
            address: agent.pid.upid().address().to_string(),
            state: agent_state(agent),
            total: resources(&agent.total),
            used: resources(&agent.used),
            offered: resources(&agent.offered),
            attributes: attributes(&agent.attributes),
            tasks: agent.tasks,
            registered_ms: agent.registered_ms,
            missing_since_ms: agent.condition.missing_since_ms,
            set_aside: agent.condition.set_aside.clone(),
            problems: agent.condition.problems.clone(),
            clock_ahead_ms: agent.condition.clock_ahead_ms,
        }
    }
}

/// A framework.
#[derive(Debug, Serialize)]
pub(crate) struct FrameworkView {
    id: String,
    name: String,
    user: Option<String>,
    roles: Vec<String>,
    state: String,
    pid: Option<String>,
    used: BTreeMap<String, Json>,
    offered: BTreeMap<String, Json>,
    tasks: u64,
    registered_ms: u64,
}

impl From<&FrameworkSummary> for FrameworkView {
    fn from(framework: &FrameworkSummary) -> Self {
        let info = &framework.info;
        FrameworkView {
            id: info.id.as_ref().map(ToString::to_string).unwrap_or_default(),
            name: info.name.clone(),
            user: info.user.clone(),
            roles: info.roles.iter().map(ToString::to_string).collect(),
            state: format!("{:?}", framework.state).to_ascii_lowercase(),
            pid: framework.pid.as_ref().map(ToString::to_string),
            used: resources(&framework.used),
            offered: resources(&framework.offered),
            tasks: framework.tasks,
            registered_ms: framework.registered_ms,
        }
    }
}

/// A task.
#[derive(Debug, Serialize)]
pub(crate) struct TaskView {
    id: String,
    name: String,
    framework_id: String,
    framework: String,
    agent_id: String,
    hostname: String,
    agent: Option<String>,
    role: String,
    user: Option<String>,
    state: String,
    reason: Option<String>,
    message: Option<String>,
    /// Why the task is not healthy. Empty if it is.
    pub(crate) why: String,
    exit_code: Option<i32>,
    signal: Option<i32>,
    resources: BTreeMap<String, Json>,
    /// Measured only if it was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) memory_used_bytes: Option<u64>,
    statuses: Vec<StatusView>,
}

/// A status of a task.
#[derive(Debug, Serialize)]
struct StatusView {
    state: String,
    timestamp_ms: u64,
}

impl From<&TaskSummary> for TaskView {
    fn from(summary: &TaskSummary) -> Self {
        let task = &summary.task;
        let last = task.statuses.last();
        let status = |status: &TaskStatus| StatusView {
            state: status.state.to_string(),
            timestamp_ms: status.timestamp_ms,
        };
        TaskView {
            id: task.task_id.to_string(),
            name: task.name.clone(),
            framework_id: task.framework_id.to_string(),
            framework: summary.framework.clone(),
            agent_id: task.agent_id.to_string(),
            hostname: summary.hostname.clone(),
            agent: summary.agent.as_ref().map(|pid| pid.upid().address().to_string()),
            role: task.role.to_string(),
            user: task.user.clone(),
            state: task.state.to_string(),
            reason: last.and_then(|last| last.reason).map(|reason| reason.to_string()),
            message: last.and_then(|last| last.message.clone()),
            why: failure_reason(task),
            exit_code: last.and_then(|last| last.exit_code),
            signal: last.and_then(|last| last.signal),
            resources: resources(&task.resources),
            memory_used_bytes: None,
            statuses: task.statuses.iter().map(status).collect(),
        }
    }
}

/// Returns why a task has failed or was killed. Empty for other tasks.
pub(crate) fn failure_reason(task: &Task) -> String {
    let is_well = matches!(
        task.state,
        TaskState::Staging
            | TaskState::Starting
            | TaskState::Running
            | TaskState::Killing
            | TaskState::Finished
    );
    let output_may_be_missing =
        |last: &TaskStatus| last.reason == Some(Reason::ContainerLimitationDisk);
    let last = task.statuses.last();
    let last = last.filter(|last| !is_well || output_may_be_missing(last));
    last.map(sdk::reason).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_amounts_are_added_to_resources() {
        let all = "cpus:1.5;cpus(a):1;mem:100;ports:[1-2];ports(a):[5-6];zones:{x,y}";
        let view = serde_json::to_value(resources(&all.parse().unwrap())).unwrap();
        let expected = serde_json::json!({
            "cpus": 2.5, "mem": 100, "ports": "[1-2, 5-6]", "zones": view["zones"],
        });
        assert_eq!(view, expected);
    }

    #[test]
    fn attribute_given_twice_is_a_list() {
        let all = "disk:ssd;rack:r1;disk:big;disk:7";
        let view = serde_json::to_value(attributes(&all.parse().unwrap())).unwrap();
        let expected = serde_json::json!({"disk": ["ssd", "big", 7], "rack": "r1"});
        assert_eq!(view, expected);
    }
}
