//! Programs with actors while their `main` runs.

use actors::fleet::{ActorView, HostView, ProgramView};
use actors::protocol::{ACTORS, GetProgram, LABEL, ListActors, Operating, SetHosts};
use anyhow::{Context as _, Result, bail};
use api::master::{FrameworkState, FrameworkSummary, ReadRun, ScaleRun};
use api::runs::{RELAY_LABEL, RunQuery, RunRefusal, TIMEOUT};
use futures_util::future::join_all;
use libproc::{Accepts, AskError, Pid, Wire};
use serde::Serialize;
use serde::de::DeserializeOwned;
use types::{FrameworkId, ResourceName};

use crate::client::{Client, pid_at};
use crate::table::{self, StatusColor};
use crate::{format, output};

/// A running program.
pub(crate) struct Program {
    id: FrameworkId,
    pub(crate) name: String,
    /// `None`: the master does not know its address.
    pid: Option<Pid<Operating>>,
    /// True if it fetches requests from the master. Programs of earlier versions are asked directly.
    is_relayed: bool,
}

/// A program with its description of itself, as JSON.
#[derive(Serialize)]
pub(crate) struct Shown {
    framework_id: String,
    name: String,
    #[serde(flatten)]
    program: ProgramView,
}

impl Program {
    fn of(framework: &FrameworkSummary) -> Option<Program> {
        let runs = framework.state == FrameworkState::Active;
        framework.info.labels.get(LABEL).filter(|_| runs)?;
        Some(Program {
            id: framework.info.id.clone()?,
            name: framework.info.name.clone(),
            pid: framework.pid.as_ref().map(|pid| pid_at(ACTORS, pid.upid().address())),
            is_relayed: framework.info.labels.get(RELAY_LABEL).is_some(),
        })
    }

    async fn all(client: &Client) -> Result<Vec<Program>> {
        let frameworks = client.frameworks().await?;
        Ok(frameworks.iter().filter_map(Program::of).collect())
    }

    /// Finds a program by its name or the id of its framework. `None`: none runs in the roles of the client.
    pub(crate) async fn find(client: &Client, name: &str) -> Result<Option<Program>> {
        let mut programs = Program::all(client).await?;
        programs.retain(|program| program.name == name || program.id.as_str() == name);
        let views = programs.iter().map(|it| it.read::<ProgramView>(client, RunQuery::Program));
        let mut views = join_all(views).await.into_iter();
        programs.retain(|_| !matches!(views.next(), Some(Err(error)) if is_hidden(&error)));
        match programs.len() {
            0 | 1 => Ok(programs.pop()),
            count => {
                let ids: Vec<&str> = programs.iter().map(|it| it.id.as_str()).collect();
                bail!(
                    "{count} programs have the name {name}: use the id of its framework, one of {}",
                    ids.join(", ")
                )
            }
        }
    }

    /// Asks the program through the master. `None`: one of them has an earlier version.
    pub(crate) async fn read<T: DeserializeOwned>(
        &self,
        client: &Client,
        query: RunQuery,
    ) -> Result<Option<T>> {
        if !self.is_relayed {
            return Ok(None);
        }
        match client.ask_within(ReadRun { framework_id: self.id.clone(), query }, TIMEOUT).await {
            Err(error) if error.is_unsupported() => Ok(None),
            answer => serde_json::from_str(&answer??).context("the answer of the run is invalid"),
        }
    }

    async fn view(&self, client: &Client) -> Result<ProgramView> {
        match self.read(client, RunQuery::Program).await? {
            Some(view) => Ok(view),
            None => self.ask(client, GetProgram {}).await,
        }
    }

    /// Returns up to `most` actors, starting with number `from`.
    pub(crate) async fn actors(
        &self,
        client: &Client,
        from: u64,
        most: u32,
    ) -> Result<Vec<ActorView>> {
        match self.read(client, RunQuery::Actors { from, most }).await? {
            Some(actors) => Ok(actors),
            None => self.ask(client, ListActors { from, most }).await,
        }
    }

    /// Sets the minimum number of hosts.
    pub(crate) async fn scale(&self, client: &Client, least: u32) -> Result<()> {
        if self.is_relayed {
            match client
                .ask_within(ScaleRun { framework_id: self.id.clone(), least }, TIMEOUT)
                .await
            {
                Err(error) if error.is_unsupported() => {}
                answer => return Ok(answer??),
            }
        }
        self.ask(client, SetHosts { least }).await
    }

    /// Asks the program directly, with the credentials of the cluster.
    async fn ask<M: Wire>(&self, client: &Client, message: M) -> Result<M::Result>
    where
        Operating: Accepts<M>,
    {
        let asked = match &self.pid {
            Some(pid) => client.node.ask(pid, message).await,
            None => Err(AskError::Unreachable),
        };
        let advice = match asked {
            Err(AskError::Denied(_)) => {
                ", probably because it or this command uses an access token: upgrade the masters, and build the \
                 program again (--deployed selects a deployed program of this name)"
            }
            _ => "",
        };
        asked.with_context(|| format!("the program {} did not reply{advice}", self.name))
    }
}

/// Returns true if a program belongs to another team, or has just ended.
fn is_hidden(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(RunRefusal::NotFound))
}

/// Asks all programs for their hosts.
pub(crate) async fn all(client: &Client) -> Result<Vec<Shown>> {
    let mut shown = Vec::new();
    let programs = Program::all(client).await?;
    let views = join_all(programs.iter().map(|program| program.view(client))).await;
    for (Program { id, name, .. }, view) in programs.into_iter().zip(views) {
        match view {
            Ok(program) => shown.push(Shown { framework_id: id.to_string(), name, program }),
            Err(error) if is_hidden(&error) => {}
            Err(error) => output::note(&format!("tepui: {name} is not listed: {error:#}")),
        }
    }
    Ok(shown)
}

pub(crate) fn listed(programs: &[Shown]) -> String {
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

pub(crate) fn actors_listed(actors: &[ActorView]) -> String {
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
