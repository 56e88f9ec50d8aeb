//! Starts entities without a message: those that must always run, and those with a timer that is
//! due.

use std::time::Duration;

use futures_util::future::join_all;
use libproc::prelude::*;
use tokio::time::Instant;

use super::Host;
use crate::storage::timer_index;

/// Interval at which a host looks for entities with a timer that is due.
pub(super) const DUE_SEARCH: Duration = Duration::from_secs(5);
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
        ctx.defer_movable(self.starting(key, ctx), |_, _, _| {});
    }

    /// Returns a future that starts an entity, and yields true if it runs.
    pub(super) fn starting(
        &self,
        key: String,
        ctx: &Context<Self>,
    ) -> impl Future<Output = bool> + use<> {
        let router = self.entity_store.router(ctx.node(), self.kind.name);
        async move {
            let found = router.find(&key, Instant::now() + START).await;
            found
                .inspect_err(
                    |error| tracing::warn!(%error, "cannot start an entity, trying again later"),
                )
                .is_ok()
        }
    }

    /// Starts the entities of this host with a timer that is due, from the position `after` in the index.
    pub(super) fn start_due(&mut self, after: String, ctx: &mut Context<Self>) {
        let (entity_store, kind) = (self.entity_store.clone(), self.kind.name);
        let is_own = self.placement.owned_by(ctx.node().address());
        let due = async move {
            let now_ms = entity_store.now_ms();
            timer_index::due(&*entity_store.storage, (kind, &after), now_ms, is_own).await
        };
        ctx.defer_movable(due, |host, due, ctx| {
            let (mut keys, next) = due.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot read timers, retrying");
                Default::default()
            });
            // An entity that is running here has its own timer.
            keys.retain(|key| !host.entities.contains_key(key));
            let started = join_all(keys.into_iter().map(|key| host.starting(key, ctx)));
            match next {
                Some(next) => ctx.defer_movable(started, |host, _, ctx| host.start_due(next, ctx)),
                None => {
                    ctx.defer_movable(started, |_, _, _| {});
                    ctx.after(DUE_SEARCH, |host, ctx| host.start_due(String::new(), ctx));
                }
            }
        });
    }
}
