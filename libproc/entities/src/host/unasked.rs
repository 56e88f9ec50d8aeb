//! Starts entities without a message: those that must always run, and those with a reminder that is
//! due.

use std::time::Duration;

use libproc::prelude::*;
use tokio::time::Instant;

use super::Host;
use crate::reminders;
use crate::rendezvous;

/// Interval at which a host looks for entities with a reminder that is due.
pub(super) const REMINDERS: Duration = Duration::from_secs(5);
/// Timeout for starting an entity that may belong to another host.
const START: Duration = Duration::from_secs(5);

impl Host {
    /// Starts entities that must always run and belong to this node. Those that this node cannot run
    /// are started on another host.
    pub(super) fn start_always(&mut self, ctx: &mut Context<Self>) {
        let own = ctx.node().address();
        let is_home = |key: &str| self.placement.home_of(key, &[]).is_none_or(|home| home == own);
        let missing = |key: &&String| !self.entities.contains_key(*key) && is_home(key);
        let missing: Vec<String> = self.always.iter().filter(missing).cloned().collect();
        for key in missing {
            if !self.pauses.has_failed(&key) {
                self.start(key, Vec::new(), Vec::new(), ctx);
                continue;
            }
            self.start_anywhere(key, ctx);
        }
    }

    /// Starts an entity on the host where it belongs, or on another one that can run it.
    pub(super) fn start_anywhere(&self, key: String, ctx: &mut Context<Self>) {
        let router = self.entity_store.router(ctx.node(), self.kind.name);
        let started = async move { router.find(&key, Instant::now() + START).await };
        ctx.defer(started, |_, started, _| {
            if let Err(error) = started {
                tracing::warn!(%error, "cannot start an entity, trying again later");
            }
        });
    }

    /// Starts entities with a reminder that is due. Each host looks for a part of them.
    pub(super) fn start_reminded(&mut self, ctx: &mut Context<Self>) {
        let (entity_store, kind) = (self.entity_store.clone(), self.kind.name);
        let (hosts, own) = (self.placement.hosts().clone(), ctx.node().address());
        let due = async move {
            let is_own = |shard: &str| {
                let order = rendezvous::order(shard, hosts.iter().copied());
                order.first().is_none_or(|host| *host == own)
            };
            let now_ms = entity_store.now_ms();
            reminders::due(&*entity_store.storage, kind, now_ms, is_own).await
        };
        ctx.defer(due, |host, due, ctx| {
            match due {
                Ok(keys) => {
                    for key in keys {
                        // An entity that is running here has its own timer.
                        if !host.entities.contains_key(&key) {
                            host.start_anywhere(key, ctx);
                        }
                    }
                }
                Err(error) => tracing::debug!(%error, "cannot read reminders, retrying"),
            }
            ctx.after(REMINDERS, Self::start_reminded);
        });
    }
}
