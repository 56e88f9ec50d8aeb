//! Simulations of apps from their creation to their removal.

mod changes;
mod conditions;
mod disks;
mod endings;
mod failures;
mod fixed_ports;
mod images;
mod leaving;
mod mounts;
mod notes;
mod peers;
mod projects;
mod removals;
mod sequences;
mod upgrades;
mod volumes;

use std::time::Duration;

use api::master::{AgentState, AgentSummary};
use sdk::testing::{Played, Stage, update};
use serde_json::{Value, json};
use types::{AgentId, Attributes, Resources, TaskState};

use super::*;
use crate::app::read_app;
use crate::group::read_any;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);

fn stage(seed: u64, agents: u32, cpus: f64) -> Stage<ServiceScheduler> {
    let mut stage = Stage::new(seed, || ServiceScheduler::new(Role::any()));
    for number in 1..=agents {
        let all = Resources::new().cpus(cpus).mem_mib(1 << 20).ports(31_000..=32_000);
        stage = stage.agent(&format!("agent-{number}"), all);
    }
    stage.script(|task, _| {
        let line = task.command.as_ref().map_or("", |command| &command.value);
        match line {
            "fail" => Played { after: Duration::from_millis(10), end: TaskState::Failed },
            "finish" => Played { after: Duration::from_millis(10), end: TaskState::Finished },
            _ => Played { after: Duration::from_secs(1 << 30), end: TaskState::Finished },
        }
    })
}

fn app(id: &str, instances: u32) -> Value {
    json!({"id": id, "cmd": "serve", "cpus": 0.1, "mem": 32, "instances": instances})
}

fn with(mut json: Value, more: Value) -> Value {
    crate::view::extend(&mut json, more);
    json
}

fn apply(stage: &mut Stage<ServiceScheduler>, json: Value) -> Result<Deployed, Refused> {
    stage.visit(|scheduler, calls| {
        let change = read_any(scheduler, &json.to_string())?;
        scheduler.change(Change { force: true, ..change }, calls)
    })
}

fn path(text: &str) -> PathId {
    text.parse().unwrap()
}

fn ready(scheduler: &ServiceScheduler, app: &str) -> u32 {
    let members = scheduler.services.get(app).map(|service| &service.members);
    let members = members.into_iter().flatten().filter_map(|id| scheduler.instance(*id));
    members.filter(|instance| instance.is_ready()).count() as u32
}

fn members(scheduler: &ServiceScheduler, app: &str) -> u32 {
    scheduler.services.get(app).map_or(0, |service| service.members.len() as u32)
}

fn is_calm(scheduler: &ServiceScheduler) -> bool {
    scheduler.deployments().is_empty()
}

/// Reports all instances as healthy until no deployment is in progress.
fn heal(stage: &mut Stage<ServiceScheduler>) -> bool {
    (0..20).any(|_| {
        stage.run(Duration::from_secs(1));
        let running: Vec<_> = stage.framework().task_ids().map(|(id, _)| id).collect();
        for task_id in running {
            let mut news = update(&task_id, TaskState::Running);
            news.healthy = Some(true);
            stage.visit(|scheduler, calls| scheduler.on_update(news, calls));
        }
        is_calm(stage.framework())
    })
}

fn summary(agent: &str, state: AgentState, total: Resources) -> AgentSummary {
    AgentSummary {
        agent_id: AgentId::new(agent).unwrap(),
        hostname: "host".to_owned(),
        pid: "agent@127.0.0.1:5051".parse().unwrap(),
        state,
        total,
        used: Resources::new(),
        offered: Resources::new(),
        attributes: Attributes::default(),
        tasks: 0,
        registered_ms: 0,
        condition: Default::default(),
    }
}

/// Returns the number of instances on an agent.
fn on_agent(scheduler: &ServiceScheduler, agent: &str) -> usize {
    let all = scheduler.instances.values();
    all.filter(|instance| instance.place.agent_id.as_str() == agent).count()
}
