//! What `tepui top` reads: one node, or all hosts of a program as if they were one.

use anyhow::{Context as _, Result, anyhow, bail};
use api::problems::ProgramSummary;
use client::{ErrorKind, NodePages};
use serde::Deserialize;

use super::feed::{NodeState, Wanted};
use super::run::Run;
use crate::client::{Client, MasterFlag};

pub(crate) struct Source {
    pages: NodePages,
    /// `None`: the pages are those of one node.
    program: Option<Program>,
}

enum Program {
    Deployed(Hosts),
    Run(Box<Run>),
}

/// Hosts of a program, whose pages the master forwards.
struct Hosts {
    /// Path of the program's page, without the last slash.
    root: String,
    /// Address of the only host to show. `None`: all.
    only: Option<String>,
}

/// The master's description of a program.
#[derive(Deserialize)]
struct Described {
    name: String,
    summary: Option<ProgramSummary>,
    hosts: Vec<Host>,
}

#[derive(Deserialize)]
struct Host {
    address: String,
}

impl Source {
    /// Finds the node with this address, or else the program with this name or with a host at this address.
    ///
    /// # Errors
    /// Fails if there is neither, or it does not answer.
    pub(crate) async fn find(master: &MasterFlag, name: Option<&str>) -> Result<Source> {
        let node = async {
            let mut pages = NodePages::named(master.into(), name).await?;
            pages.page("/metrics/snapshot?prefix=libproc/uptime").await?;
            Ok::<_, client::Error>(pages)
        };
        let (error, name) = match (node.await, name) {
            (Ok(pages), _) => return Ok(Source { pages, program: None }),
            (Err(error), None) => return Err(error.into()),
            (Err(error), Some(name)) => (error, name),
        };
        // A host refuses the credentials of the cluster. Other errors at an address would only be repeated by the
        // master.
        if name.contains(':') && *error.kind() == ErrorKind::Unreachable {
            return Err(error.into());
        }
        let Ok((programs, mut pages)) = programs(master).await else { return Err(error.into()) };
        match select(&programs, name)? {
            Some(program) => {
                Ok(Source { pages, program: Some(Program::Deployed(Hosts::of(program, None))) })
            }
            None if name.contains(':') => {
                for hosts in programs.iter().map(|it| Hosts::of(it, Some(name))) {
                    if hosts.describe(&mut pages).await.is_ok_and(|it| !it.hosts.is_empty()) {
                        return Ok(Source { pages, program: Some(Program::Deployed(hosts)) });
                    }
                }
                Err(error.into())
            }
            None => match Box::pin(Run::find(master, name)).await? {
                Some(run) => Ok(Source { pages, program: Some(Program::Run(Box::new(run))) }),
                None => Err(anyhow!(
                    "{error:#}. No deployed program has this name either, and no run: see `tepui actors list`"
                )),
            },
        }
    }

    /// Fetches the current state.
    ///
    /// # Errors
    /// Fails if the node does not answer, or no host of the program.
    pub(crate) async fn fetch(&mut self, wanted: &Wanted) -> Result<NodeState> {
        let hosts = match &self.program {
            None => return wanted.fetch(&mut self.pages, "").await,
            Some(Program::Run(run)) => return Box::pin(run.fetch(wanted)).await,
            Some(Program::Deployed(hosts)) => hosts,
        };
        let Described { name, summary, hosts: all } = hosts.describe(&mut self.pages).await?;
        let (mut states, mut failure) = (Vec::new(), None);
        for Host { address } in &all {
            match wanted.fetch(&mut self.pages, &format!("{}/hosts/{address}", hosts.root)).await {
                Ok(state) => states.push((address.as_str(), state)),
                Err(error) => failure = Some(error),
            }
        }
        let mut remarks: Vec<String> = summary.iter().map(ProgramSummary::described).collect();
        remarks.extend(hosts.only.iter().map(|address| format!("only the host at {address}")));
        if states.len() < all.len() {
            remarks.push(format!("without {} that did not answer", all.len() - states.len()));
        }
        let name =
            if remarks.is_empty() { name } else { format!("{name} ({})", remarks.join("; ")) };
        let none = || failure.unwrap_or_else(|| anyhow!("no host of {name} is running"));
        let mut state = combined(states).ok_or_else(none)?;
        state.name = name;
        Ok(state)
    }
}

impl Hosts {
    fn of(program: &ProgramSummary, only: Option<&str>) -> Hosts {
        let root = program.page().trim_end_matches('/').to_owned();
        Hosts { root, only: only.map(str::to_owned) }
    }

    async fn describe(&self, pages: &mut NodePages) -> Result<Described> {
        let page = pages.page(&format!("{}/program", self.root)).await?;
        let mut described: Described =
            serde_json::from_slice(&page).context("the master's answer is invalid")?;
        described.hosts.retain(|host| self.only.as_ref().is_none_or(|only| *only == host.address));
        Ok(described)
    }
}

/// Returns the deployed programs, and the pages of the master.
async fn programs(master: &MasterFlag) -> Result<(Vec<ProgramSummary>, NodePages)> {
    let programs = Client::new(master).await?.problems().await?.programs;
    Ok((programs, NodePages::named(master.into(), None).await?))
}

/// Returns the program that `NAME` or `ROLE/NAME` refers to.
fn select<'a>(programs: &'a [ProgramSummary], name: &str) -> Result<Option<&'a ProgramSummary>> {
    let full = |it: &ProgramSummary| format!("{}/{}", it.role, it.name);
    let found: Vec<_> = programs.iter().filter(|it| it.name == name || full(it) == name).collect();
    if found.len() > 1 {
        let names: Vec<String> = found.into_iter().map(full).collect();
        bail!("several roles have a program {name}: use one of {}", names.join(", "));
    }
    Ok(found.first().copied())
}

/// Adds up the states of hosts, each with its address. `None`: there is none.
pub(super) fn combined(states: Vec<(&str, NodeState)>) -> Option<NodeState> {
    let at = states.last()?.1.at;
    let mut sum =
        NodeState { name: String::new(), at, numbers: Default::default(), processes: Vec::new() };
    for (address, state) in states {
        for (name, number) in state.numbers {
            match name.as_str() {
                "libproc/uptime_seconds" => {
                    let youngest = sum.numbers.entry(name).or_insert(number);
                    *youngest = youngest.min(number);
                }
                // Workers are counted by their names.
                _ if name.starts_with("libproc/workers/") => {
                    sum.numbers.insert(format!("{name}@{address}"), number);
                }
                _ => *sum.numbers.entry(name).or_default() += number,
            }
        }
        for mut process in state.processes {
            process.id = format!("{}@{address}", process.id);
            sum.processes.push(process);
        }
    }
    Some(sum)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::{Sort, measured};
    use super::*;

    #[test]
    fn hosts_are_added_up() {
        let start = tokio::time::Instant::now();
        let host = |seconds: u32, uptime: f64| {
            let numbers = [
                ("libproc/uptime_seconds", uptime),
                ("libproc/processes", 5.0),
                ("libproc/letters_handled", 10.0 * f64::from(seconds)),
                ("libproc/workers/queue/0", 0.0),
            ];
            NodeState {
                name: String::new(),
                at: start + Duration::from_secs(seconds.into()),
                numbers: numbers.map(|(name, number)| (name.to_owned(), number)).into(),
                processes: Vec::new(),
            }
        };
        let both = |seconds| {
            combined(vec![("a", host(seconds, 90.0)), ("b", host(seconds, 30.0))]).unwrap()
        };
        let node = measured(&both(0), &both(2), Sort::Busy).node;
        assert_eq!((node.uptime_s, node.processes, node.workers), (30.0, 10, 2));
        assert_eq!(node.letters_per_s, Some(20.0));
    }
}
