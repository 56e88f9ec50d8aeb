//! Which host an entity belongs to, as far as this host knows.

use std::net::SocketAddr;
use std::time::Duration;

use libproc::prelude::*;
use small_code::{SortedMap, SortedSet};
use tokio::time::Instant;

use super::{Entity, Host, REMEMBERED_MAX, Running};
use crate::instance::site::CloseReason;
use crate::routing::protocol::{Hosting, host_id};
use crate::routing::{lost, rendezvous};

/// Time without changes to the set of hosts before entities move.
const SETTLED: Duration = Duration::from_secs(2);
/// Maximum number of entities that a host moves away per check.
const MOVES_MAX: usize = 256;

/// The hosts of a kind of entities.
pub(super) struct Placement {
    hosts: SortedSet<SocketAddr>,
    /// Time of the last change of `hosts`.
    changed: Instant,
    /// Entities that were moved away, and their new hosts.
    moved: SortedMap<String, SocketAddr>,
    /// True if an entity on this host may belong to another one.
    pub(super) may_be_wrong: bool,
}

impl Placement {
    pub(super) fn new() -> Placement {
        Placement {
            hosts: SortedSet::new(),
            changed: Instant::now(),
            moved: SortedMap::new(),
            may_be_wrong: false,
        }
    }

    pub(super) fn hosts(&self) -> &SortedSet<SocketAddr> {
        &self.hosts
    }

    /// Returns true if no other host than that at `own` is known.
    pub(super) fn is_alone(&self, own: SocketAddr) -> bool {
        self.hosts.iter().all(|host| *host == own)
    }

    /// Returns the host to which an entity belongs. `refused` are hosts that cannot run it.
    pub(super) fn home_of(&self, key: &str, refused: &[SocketAddr]) -> Option<SocketAddr> {
        let hosts = self.hosts.iter().filter(|host| !refused.contains(host));
        rendezvous::order(key, hosts.copied()).first().copied()
    }

    /// Returns a function that tells whether a key belongs to the host at `own`. All do while no host is known.
    pub(super) fn owned_by(&self, own: SocketAddr) -> impl Fn(&str) -> bool + use<> {
        let hosts = self.hosts.clone();
        move |key| {
            rendezvous::order(key, hosts.iter().copied()).first().is_none_or(|host| *host == own)
        }
    }

    /// Returns true if the set of hosts has not changed for a while.
    pub(super) fn is_settled(&self) -> bool {
        self.changed.elapsed() >= SETTLED
    }

    /// Called when a host has joined or left.
    pub(super) fn changed(&mut self, address: SocketAddr, is_host: bool) {
        (self.changed, self.may_be_wrong) = (Instant::now(), true);
        match is_host {
            true => self.hosts.insert(address),
            false => self.hosts.remove(&address),
        };
        // After a restart, it may run another version.
        self.moved.retain(|_, home| *home != address);
    }

    /// Remembers which entities were moved away, and to which hosts.
    pub(super) fn moved(&mut self, moves: Vec<(String, SocketAddr)>) {
        if self.moved.len() >= REMEMBERED_MAX {
            self.moved.clear();
        }
        self.moved.extend(moves);
    }

    /// Called when an entity is started here. Returns the host to which it was moved before, which could
    /// not run it.
    pub(super) fn returned(&mut self, key: &str) -> Option<SocketAddr> {
        self.moved.remove(key)
    }
}

impl Host {
    /// Called when a host has joined or left.
    pub(super) fn host_changed(
        &mut self,
        address: SocketAddr,
        is_host: bool,
        ctx: &mut Context<Self>,
    ) {
        self.placement.changed(address, is_host);
        self.search_again(ctx);
        if !is_host {
            self.corrections.request_search(); // its clock may have been ahead
        }
        for entity in self.entities.values_mut() {
            if let Entity::Running(Running { refused, .. }) | Entity::Starting { refused, .. } =
                entity
            {
                refused.retain(|host| *host != address);
            }
        }
    }

    /// Treats other hosts as if they had left while they are announced as [`lost`].
    pub(super) fn skip_lost_hosts(&mut self, ctx: &mut Context<Self>) {
        for host in ctx.node().group::<Hosting>(&host_id(self.kind.name)) {
            let address = host.upid().address();
            let is_host = address == ctx.node().address() || !lost::is_lost(ctx.node(), address);
            if self.kind.is_stored && is_host != self.placement.hosts.contains(&address) {
                self.host_changed(address, is_host, ctx);
            }
        }
    }

    /// Asks entities that belong to other hosts to stop, once the set of hosts is stable.
    pub(super) fn move_away(&mut self, ctx: &Context<Self>) {
        if !self.placement.may_be_wrong || !self.placement.is_settled() {
            return;
        }
        let own = ctx.node().address();
        let (mut moves, mut may_be_wrong) = (Vec::new(), false);
        for (key, entity) in &self.entities {
            let refused = match entity {
                Entity::Running(Running { refused, .. }) | Entity::Starting { refused, .. } => {
                    refused
                }
                Entity::Leaving { .. } => continue,
            };
            let Some(home) = self.placement.home_of(key, refused).filter(|home| *home != own)
            else {
                continue;
            };
            may_be_wrong = true;
            if let Entity::Running(running) = entity {
                (running.controls.close)(CloseReason::Moves);
                moves.push((key.clone(), home));
                if moves.len() == MOVES_MAX {
                    break;
                }
            }
        }
        self.placement.may_be_wrong = may_be_wrong;
        self.placement.moved(moves);
    }
}
