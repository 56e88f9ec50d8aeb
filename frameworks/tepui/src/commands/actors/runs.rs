//! Programs with actors while their `main` runs.

use actors::fleet::{ActorView, HostView, ProgramView};
use actors::protocol::{ACTORS, GetProgram, LABEL, Operating};
use anyhow::{Context as _, Result, bail};
use api::master::{FrameworkState, FrameworkSummary};
use libproc::{Accepts, AskError, Pid, Wire};
use serde::Serialize;
use types::ResourceName;

use crate::client::{Client, pid_at};
use crate::format;
use crate::table::{self, StatusColor};

/// A running program.
pub(super) struct Program {
    id: String,
    name: String,
    pid: Pid<Operating>,
}

/// A program with its description of itself, as JSON.
#[derive(Serialize)]
pub(super) struct Shown {
    framework_id: String,
    name: String,
    #[serde(flatten)]
    program: ProgramView,
}

impl Program {
    fn of(framework: &FrameworkSummary) -> Option<Program> {
        let runs = framework.state == FrameworkState::Active;
        framework.info.labels.get(LABEL).filter(|_| runs)?;
        let address = framework.pid.as_ref()?.upid().address();
        Some(Program {
            id: framework.info.id.as_ref()?.to_string(),
            name: framework.info.name.clone(),
            pid: pid_at(ACTORS, address),
        })
    }

    async fn all(client: &Client) -> Result<Vec<Program>> {
        let frameworks = client.frameworks().await?;
        Ok(frameworks.iter().filter_map(Program::of).collect())
    }

    /// Finds a program by its name or the id of its framework. `None`: none runs.
    pub(super) async fn find(client: &Client, name: &str) -> Result<Option<Program>> {
        let mut programs = Program::all(client).await?;
        programs.retain(|program| program.name == name || program.id == name);
        match programs.len() {
            0 | 1 => Ok(programs.pop()),
            count => bail!("{count} programs have the name {name}: use the id of its framework"),
        }
    }

    pub(super) async fn ask<M: Wire>(&self, client: &Client, message: M) -> Result<M::Result>
    where
        Operating: Accepts<M>,
    {
        let asked = client.node.ask(&self.pid, message).await;
        let advice = match asked {
            Err(AskError::Denied(_)) => {
                ", probably because it or this command uses an access token (--deployed selects a deployed program of this name)"
            }
            _ => "",
        };
        asked.with_context(|| format!("the program {} did not reply{advice}", self.name))
    }
}

/// Asks all programs for their hosts.
pub(super) async fn all(client: &Client) -> Result<Vec<Shown>> {
    let mut shown = Vec::new();
    for program in Program::all(client).await? {
        // A program that has just ended does not answer.
        if let Ok(view) = program.ask(client, GetProgram {}).await {
            shown.push(Shown { framework_id: program.id, name: program.name, program: view });
        }
    }
    Ok(shown)
}

pub(super) fn listed(programs: &[Shown]) -> String {
    let headings = ["PROGRAM", "HOST", "STATE", "AGENT", "MACHINE", "ACTORS", "CPUS", "MEM MB"];
    let mut table = table::new(&headings);
    for Shown { name, program, .. } in programs {
        for host in &program.hosts {
            let amount = |name| format::amount(host.total.scalar(name)).into();
            table.add_row(vec![
                name.as_str().into(),
                host.number.into(),
                state(host),
                host.agent_id.as_str().into(),
                host.hostname.as_str().into(),
                host.actors.into(),
                amount(&ResourceName::CPUS),
                amount(&ResourceName::MEM),
            ]);
        }
    }
    let summary = |shown: &Shown| {
        let program = &shown.program;
        let running: u64 = program.running.values().sum();
        let waiting: u64 = program.waiting.values().sum();
        format!(
            "{}: {running} actors running, {waiting} waiting, {} restarted; {} hosts, minimum {}",
            shown.name,
            program.restarts,
            program.hosts.len(),
            program.least_hosts
        )
    };
    let waits = |shown: &Shown| {
        let waits = shown.program.waits_for.iter();
        let waits = waits.map(|(kind, why)| format!("\n  {kind} waits: {why}"));
        waits.collect::<String>()
    };
    let summary = |shown: &Shown| summary(shown) + &waits(shown);
    let summaries: Vec<String> = programs.iter().map(summary).collect();
    format!("{}\n\n{}", summaries.join("\n"), table::text(&table))
}

fn state(host: &HostView) -> comfy_table::Cell {
    let color = match host.state.as_str() {
        "up" => StatusColor::Good,
        "starting" => StatusColor::Waiting,
        "silent" => StatusColor::Bad,
        _ => StatusColor::Over,
    };
    table::state(host.state.as_str(), color)
}

pub(super) fn actors_listed(actors: &[ActorView]) -> String {
    let mut table = table::new(&["ACTOR", "STATE", "HOST", "RESTARTS", "WAITS FOR"]);
    for actor in actors {
        let host = actor.host.map(|host| host.to_string());
        table.add_row(vec![
            format!("{}-{}", actor.kind, actor.number),
            actor.state.clone(),
            host.unwrap_or_else(|| format::NOTHING.to_owned()),
            actor.restarts.to_string(),
            actor.waits_for.clone().unwrap_or_default(),
        ]);
    }
    table::text(&table)
}
