//! `tepui agents`: lists the machines of the cluster.

use std::process::ExitCode;

use anyhow::Result;
use api::master::{AgentState, AgentSummary};
use api::problems::{self, Facts};
use libproc::env::unix_ms;
use serde::Serialize;
use types::ResourceName;

use crate::client::{Client, MasterFlag};
use crate::table::{self, StatusColor};
use crate::views::{AgentView, agent_state};
use crate::{format, output};

/// Attribute with the model of an agent's GPUs.
const MODEL: &str = "gpu";

/// Lists agents with their resources and how much of them is used.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui agents
  tepui agents --json | jq '.[] | select(.state == \"active\") | .hostname'
  tepui agents --gpus

States: active; deactivated, draining, drained (`tepui admin`); disconnected; awaited (not yet back
since another master leads); unreachable (its tasks are replaced).
")]
pub(crate) struct Args {
    /// List only agents with GPUs: their model, their number, and how many are free
    #[arg(long)]
    gpus: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

/// Prints the agents.
///
/// # Errors
/// Fails if the master does not answer, or stdout is closed.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let agents = client.agents().await?;
        if args.gpus {
            let gpus: Vec<GpuView> = agents.iter().filter_map(GpuView::of).collect();
            if args.json {
                output::json(&gpus)?;
            } else {
                output::line(&gpu_table(&gpus))?;
            }
        } else if args.json {
            output::json(&agents.iter().map(AgentView::from).collect::<Vec<_>>())?;
        } else {
            let now_ms = unix_ms();
            let mut facts = Facts::default();
            (facts.agents, facts.now_ms) = (agents.clone(), now_ms);
            // On stderr, so that scripts only read the table.
            let problems = problems::lines(&facts.problems());
            problems.iter().for_each(|line| output::note(line));
            output::line(&listed(&agents, now_ms))?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// The GPUs of an agent.
#[derive(Debug, Serialize)]
struct GpuView {
    hostname: String,
    /// Model. `None`: unknown, or there are several.
    model: Option<String>,
    gpus: u64,
    free: u64,
}

impl GpuView {
    /// Returns `None` for an agent without GPUs.
    fn of(agent: &AgentSummary) -> Option<GpuView> {
        let gpus = agent.total.total_gpus();
        let used = agent.used.total_gpus();
        (!gpus.is_zero()).then(|| GpuView {
            hostname: agent.hostname.clone(),
            model: agent.attributes.get(MODEL).map(ToString::to_string),
            gpus: gpus.units(),
            free: gpus.units().saturating_sub(used.units()),
        })
    }
}

fn gpu_table(gpus: &[GpuView]) -> String {
    let mut table = table::new(&["HOST", "MODEL", "GPUS", "FREE"]);
    for one in gpus {
        table.add_row(vec![
            one.hostname.clone(),
            one.model.as_deref().unwrap_or(format::NOTHING).to_owned(),
            one.gpus.to_string(),
            one.free.to_string(),
        ]);
    }
    table::text(&table)
}

fn listed(agents: &[AgentSummary], now_ms: u64) -> String {
    let headings =
        ["AGENT", "HOST", "ADDRESS", "STATE", "TASKS", "CPUS", "MEM MB", "DISK MB", "REGISTERED"];
    let mut table = table::new(&headings);
    for agent in agents {
        let share = |name| format::share(&agent.used, &agent.total, name).into();
        let color = match agent.state {
            AgentState::Active => StatusColor::Good,
            AgentState::Deactivated
            | AgentState::Draining
            | AgentState::Drained
            | AgentState::Disconnected => StatusColor::Waiting,
            AgentState::Unreachable => StatusColor::Bad,
        };
        let registered = match agent.registered_ms {
            0 => format::NOTHING.to_owned(), // a previous master registered it
            at_ms => format::ago(now_ms, at_ms),
        };
        table.add_row(vec![
            agent.agent_id.as_str().into(),
            agent.hostname.as_str().into(),
            agent.pid.upid().address().into(),
            table::state(agent_state(agent), color),
            agent.tasks.into(),
            share(&ResourceName::CPUS),
            share(&ResourceName::MEM),
            share(&ResourceName::DISK),
            registered.into(),
        ]);
    }
    table::text(&table)
}

#[cfg(test)]
mod tests {
    use types::{AgentId, Resources};

    use super::*;

    #[test]
    fn gpus_are_listed_with_their_model_and_how_many_are_free() {
        let agent = |hostname: &str, total: &str, used: &str, attributes: &str| AgentSummary {
            agent_id: AgentId::new(hostname).unwrap(),
            hostname: hostname.to_owned(),
            pid: "agent@127.0.0.1:1".parse().unwrap(),
            state: AgentState::Active,
            total: total.parse().unwrap(),
            used: used.parse().unwrap(),
            offered: Resources::new(),
            attributes: attributes.parse().unwrap(),
            tasks: 0,
            registered_ms: 0,
            condition: Default::default(),
        };
        let agents = [
            agent("n3", "cpus:4", "cpus:1", "gpu:none"),
            agent("n4", "cpus:4;gpus:8", "gpus:5", "gpu:H200"),
            agent("n5", "gpus:4", "cpus:1", ""),
        ];
        let gpus: Vec<GpuView> = agents.iter().filter_map(GpuView::of).collect();
        let table = gpu_table(&gpus);
        let rows = table.lines().map(|line| line.split_whitespace());
        let rows: Vec<Vec<&str>> = rows.map(Iterator::collect).collect();
        let expected =
            [["HOST", "MODEL", "GPUS", "FREE"], ["n4", "H200", "8", "3"], ["n5", "-", "4", "4"]];
        assert_eq!(rows, expected);
        let json = serde_json::to_value(&gpus).unwrap();
        let expected = serde_json::json!({"hostname": "n4", "model": "H200", "gpus": 8, "free": 3});
        assert_eq!(json[0], expected);
    }
}
