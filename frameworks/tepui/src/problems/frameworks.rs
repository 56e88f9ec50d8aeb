//! Problems of services, schedulers and other frameworks.

use std::collections::BTreeMap;

use api::master::{FrameworkState, FrameworkSummary};
use api::services::{PortState, PublishedSummary};
use services::scheduler::{AppVolume, Unused};

use super::{Facts, Problem, Service, Severity, Unlisted, desk, new};

/// Time in which schedulers reconnect to a new leading master, in milliseconds.
const RECONNECTION_MS: u64 = 60_000;

impl Facts<'_> {
    pub(super) fn of_services(&self) -> Vec<Problem> {
        let mut services: Vec<&Service> = self.services.iter().collect();
        // The instances of the previous version stay ready while an update fails.
        services.retain(|it| it.ready < it.instances || it.deploying && it.failure.is_some());
        services.sort_by_key(|service| (service.ready > 0, &service.id));
        let problem = |service: &Service| {
            let Service {
                id,
                ready,
                instances,
                deploying,
                failure,
                published: _,
            } = service;
            let ready = format!("{ready} of {instances} instances are ready");
            let (severity, text) = match (deploying, failure) {
                (true, Some(failure)) => (
                    Severity::Problem,
                    format!(
                        "service {id} fails while it is being deployed: {ready}. Last failure: {failure}. \
                         `tepui services logs {id}` shows its output"
                    ),
                ),
                (true, None) if service.ready == 0 => (
                    Severity::Problem,
                    format!(
                        "service {id} serves no clients while it is being deployed: {ready}. `tepui services show \
                         {id}` says what it waits for"
                    ),
                ),
                (true, None) => (
                    Severity::Notice,
                    format!("service {id} is being deployed: {ready}"),
                ),
                (false, _) => (
                    Severity::Problem,
                    format!("service {id}: {ready}. `tepui services show {id}` says why"),
                ),
            };
            new("service-below-instances", severity, id, text)
        };
        services.into_iter().map(problem).collect()
    }

    /// Returns the published ports at which clients do not reach their service.
    pub(super) fn of_published_ports(&self) -> Vec<Problem> {
        let mut found = Vec::new();
        for Service { id, published, .. } in self.services {
            for port in published {
                let Some(why) = why_closed(port) else {
                    continue;
                };
                let text = format!(
                    "service {id}: port {} {why}. `tepui services show {id}` lists its ports",
                    port.port
                );
                found.push(new("service-port-closed", Severity::Problem, id, text));
            }
        }
        found
    }

    /// Returns the volumes for which a person has to choose. Their instance does not start again until then.
    pub(super) fn of_volumes(&self) -> Vec<Problem> {
        let problem = |volume: &AppVolume| {
            let AppVolume {
                id, app, hostname, ..
            } = volume;
            let (severity, text) = match volume.unused {
                Some(Unused::Removed) => (
                    Severity::Notice,
                    format!(
                        "the volume {id} on {hostname} has data of {app}, which does not exist. `tepui volumes` \
                         says how to use or delete it"
                    ),
                ),
                _ => (
                    Severity::Problem,
                    format!(
                        "service {app} may have other data in the volume {id} on {hostname}, and does not start \
                         again until you choose. `tepui services show {app}` prints the commands"
                    ),
                ),
            };
            new("volume-undecided", severity, id, text)
        };
        self.undecided.iter().map(problem).collect()
    }

    /// Returns problems of this program's schedulers. While one is disconnected, its tasks are not
    /// replaced.
    pub(super) fn of_schedulers(&self) -> Vec<Problem> {
        let away = self.frameworks.iter().filter(|framework| {
            let away = [FrameworkState::Disconnected, FrameworkState::Recovered];
            away.contains(&framework.state) && desk(framework).is_some()
        });
        let is_new = self.now_ms.saturating_sub(self.master_started_ms) < RECONNECTION_MS;
        let problem = |framework: &FrameworkSummary| {
            let id = framework.info.id.as_ref().map(ToString::to_string);
            let (id, name) = (id.unwrap_or_default(), &framework.info.name);
            let start = match desk(framework).unwrap_or_default() {
                desk @ ("services" | "jobs" | "cron") => format!("with `tepui {desk} start`"),
                _ => "again".to_owned(),
            };
            let has_successor = self.frameworks.iter().any(|other| {
                other.state == FrameworkState::Active
                    && other.info.name == *name
                    && desk(other) == desk(framework)
            });
            let remedy = if is_new {
                "The master has just started: give the scheduler a minute to reconnect".to_owned()
            } else if has_successor {
                format!(
                    "Another one of this name is connected: end this one with `tepui teardown {id}`"
                )
            } else {
                format!("Start it {start}, or end it with `tepui teardown {id}`")
            };
            let text = format!(
                "scheduler {name} is not connected: its tasks continue, but nothing replaces them. {remedy}"
            );
            new("scheduler-missing", Severity::Problem, &id, text)
        };
        let unlisted = self.unlisted.iter().map(|(name, why)| {
            let unknown = "so the state of its services is unknown. See its log messages";
            let (code, severity, text) = match why {
                Unlisted::Late => (
                    "scheduler-silent",
                    Severity::Problem,
                    format!("scheduler {name} does not answer, {unknown}"),
                ),
                Unlisted::Failed(error) => (
                    "scheduler-error",
                    Severity::Problem,
                    format!("scheduler {name} answers with an error ({error}), {unknown}"),
                ),
                Unlisted::Forbidden => (
                    "scheduler-unchecked",
                    Severity::Notice,
                    format!(
                        "the services of scheduler {name} were not checked, because you may not see them"
                    ),
                ),
            };
            new(code, severity, name, text)
        });
        away.map(problem).chain(unlisted).collect()
    }

    /// Returns the frameworks that hold offers without answering, while others could use the resources.
    pub(super) fn of_holders(&self) -> Vec<Problem> {
        let mut holders: BTreeMap<&str, usize> = BTreeMap::new();
        for name in self
            .agents
            .iter()
            .flat_map(|agent| &agent.condition.held_by)
        {
            *holders.entry(name).or_default() += 1;
        }
        let problem = |(name, agents): (&str, usize)| {
            let named = |framework: &&FrameworkSummary| {
                framework.info.name == name && !framework.offered.is_empty()
            };
            let holder = self.frameworks.iter().find(named);
            let id = holder.and_then(|holder| holder.info.id.as_ref());
            let id = id.map_or_else(|| "ID".to_owned(), ToString::to_string);
            let offered = holder.map_or_else(String::new, |it| format!(" of {}", it.offered));
            let on = if agents == 1 { "agent" } else { "agents" };
            let text = format!(
                "framework {name} holds offers{offered} on {agents} {on} and does not answer them, so others \
                 wait. See why, or end it with `tepui teardown {id}`"
            );
            new("framework-holds-offers", Severity::Problem, name, text)
        };
        holders.into_iter().map(problem).collect()
    }
}

/// Describes where and why a published port is closed. `None`: no machine reports that it is.
fn why_closed(port: &PublishedSummary) -> Option<String> {
    if port.taken_by.is_some() {
        return Some("is published by another scheduler".to_owned());
    }
    let mut closed = port.machines.iter().filter_map(|it| match &it.state {
        Some(PortState::Closed(why)) => Some((&it.hostname, why)),
        _ => None,
    });
    let unlisted = port.others.closed as usize;
    let Some((hostname, why)) = closed.next() else {
        return (unlisted > 0).then(|| format!("is closed on {unlisted} machines"));
    };
    Some(match closed.count() + unlisted {
        0 => format!("is closed on {hostname}: {why}"),
        more => format!("is closed on {hostname} and {more} more: {why}"),
    })
}
