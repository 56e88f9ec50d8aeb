//! Ports that services cannot publish: tells schedulers about them, so that they refuse an app before they store it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use api::master::WatchPorts;
use api::services::{PortOfMachines, TakenPorts, Terms};
use libproc::Answer;
use libproc::env::{Instant, unix_ms};
use libproc::prelude::*;
use small_code::{Collect as _, SortedMap};
use types::{FrameworkId, Role};

use super::daemons::Daemons;
use super::{Report, role_of};
use crate::cluster::PortClaim;
use crate::process::MasterProcess;
use crate::registry::Presence;

/// Maximum time for which [`WatchPorts`] waits for a change. Schedulers wait longer for the answer.
const WAIT: Duration = Duration::from_secs(30);
/// For each this many agents, the ports of daemons are reused for one second. Collecting them visits all agents.
const AGENTS_PER_SECOND: u64 = 5_000;

/// Ports that are in use, and the schedulers that wait for a change.
#[derive(Debug, Default)]
pub(super) struct Ports {
    daemons: Daemons,
    /// Time at which `daemons` are collected again, by the steady clock.
    collect_ms: u64,
    claims: Vec<PortClaim>,
    /// Incremented when `claims` change.
    version: u64,
    /// Published TCP ports that a daemon needs, too. The service had the port first, or from an earlier version.
    contested: BTreeSet<u16>,
    watchers: SortedMap<FrameworkId, Watcher>,
}

struct Watcher {
    /// Version that the scheduler has. `None`: it has just subscribed.
    version: Option<u64>,
    since: Instant,
    answer: Answer<Option<TakenPorts>>,
}

impl std::fmt::Debug for Watcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watcher").finish_non_exhaustive()
    }
}

impl Ports {
    /// Returns whether a scheduler waits for a change.
    pub(super) fn is_watched(&self) -> bool {
        !self.watchers.is_empty()
    }

    /// Returns whether a service and a daemon have the same port.
    pub(super) fn has_conflict(&self) -> bool {
        !self.contested.is_empty()
    }

    /// Sets the ports that an agent must not open. An open port is never closed: the daemon does not listen there, and
    /// any framework can name an address as that of its web page.
    pub(super) fn withhold(&self, terms: &mut Terms, agent: SocketAddr, report: &Report) {
        let is_needed =
            |port: &u16| self.daemons.need(*port, agent.ip()) && !report.has_open(*port);
        terms.withheld = self.contested.iter().copied().filter(is_needed).collect_set();
    }
}

impl Handler<WatchPorts> for MasterProcess {
    type Result = Later<Option<TakenPorts>>;
    fn handle(&mut self, message: WatchPorts, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let (id, caller) = (message.framework_id, ctx.sender().cloned());
        let known = self.authorize_framework(&id, "WatchPorts", caller.as_ref(), ctx);
        if known.is_none() {
            answer.send(None);
            return later;
        }
        let watcher = Watcher { version: message.version, since: Instant::now(), answer };
        self.routing.ports.watchers.insert(id, watcher);
        self.begin_routing(ctx);
        self.answer_watchers();
        later
    }
}

impl MasterProcess {
    fn collect_daemons(&mut self, ctx: &Context<Self>) {
        let masters = self.options.masters.keys().copied();
        let masters: Vec<SocketAddr> = masters.chain([ctx.upid().address()]).collect();
        let agents = self.registrar.registry().agents();
        let agents = agents.filter(|(_, it)| !matches!(it.presence, Presence::Gone { .. }));
        let agents: Vec<SocketAddr> = agents.map(|(_, it)| it.upid.address()).collect();
        let forwarders = self.routing.reports.values().filter_map(|it| it.forwarder);
        let frameworks = self.cluster.frameworks();
        let pages = frameworks.filter_map(|it| it.info.webui_url.as_deref());
        let daemons = Daemons::new(&masters, &agents, forwarders, pages);
        self.routing.ports.daemons = daemons;
        let pause_ms = agents.len() as u64 / AGENTS_PER_SECOND * 1_000;
        self.routing.ports.collect_ms = self.steady_ms() + pause_ms;
    }

    /// Updates the ports of daemons, and frees those that roles have kept for long enough.
    pub(crate) fn review_ports(&mut self, ctx: &Context<Self>) {
        if self.steady_ms() >= self.routing.ports.collect_ms {
            self.collect_daemons(ctx);
        }
        let users = self.routing.ports.daemons.users();
        let changes = self.routing.services.advance(unix_ms(), users);
        if changes.is_empty() {
            return self.update_claims();
        }
        drop(self.store_services(changes, ctx));
    }

    /// Returns the ports that are in use.
    pub(crate) fn taken_ports(&self) -> &[PortClaim] {
        &self.routing.ports.claims
    }

    /// Keeps free ports for a framework until it publishes them.
    pub(crate) fn claim_ports(&mut self, owner: (&FrameworkId, &Role), ports: &[PortOfMachines]) {
        if !ports.is_empty() {
            self.routing.services.claim(owner, ports);
            self.update_claims();
        }
    }

    /// Tells schedulers if the ports in use have changed.
    pub(super) fn update_claims(&mut self) {
        let claims = self.routing.services.claims();
        let ports = &mut self.routing.ports;
        if claims != ports.claims {
            ports.claims = claims;
            ports.version += 1;
            ports.contested = self.routing.services.contested();
        }
        self.answer_watchers();
    }

    fn answer_watchers(&mut self) {
        let ports = &mut self.routing.ports;
        for (id, watcher) in std::mem::take(&mut ports.watchers) {
            if watcher.version == Some(ports.version) && watcher.since.elapsed() < WAIT {
                ports.watchers.insert(id, watcher);
                continue;
            }
            let taken = self.cluster.framework(&id).map(|framework| {
                let role = role_of(&framework.info);
                let claims = ports.claims.iter().filter(|it| it.excludes(&id, &role));
                TakenPorts::new(ports.version, claims.map(|it| (it.port, it.user)).collect())
            });
            watcher.answer.send(taken);
        }
    }
}
