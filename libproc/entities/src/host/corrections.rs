//! Finds the timers that a corrected clock affects. Their entities then [adapt them](crate::forms::timing).

use std::time::Duration;

use libproc::prelude::*;

use super::{Entity, Host, LOOK};
use crate::forms::timing::CORRECTION_MS;
use crate::node::clock::Reading;
use crate::node::joining::join_all;
use crate::storage::timer_index;

/// Pause between two pages of the index. Bounds the load on the store.
const NEXT_PAGE: Duration = Duration::from_millis(100);

pub(super) struct Corrections {
    last: Reading,
    /// True if the index may have timers that were set by another clock.
    needs_search: bool,
}

impl Corrections {
    pub(super) fn new(now_ms: u64) -> Corrections {
        Corrections { last: Reading::new(now_ms), needs_search: true }
    }

    pub(super) fn request_search(&mut self) {
        self.needs_search = true;
    }
}

impl Host {
    /// Notifies the running entities if the clock was corrected since the last call.
    pub(super) fn check_clock(&mut self, ctx: &mut Context<Self>) {
        let now_ms = self.entity_store.now_ms();
        let last = std::mem::replace(&mut self.corrections.last, Reading::new(now_ms));
        if last.uncorrected_ms().abs_diff(now_ms) <= CORRECTION_MS {
            return;
        }
        self.corrections.request_search();
        self.search_again(ctx);
        for entity in self.entities.values() {
            if let Entity::Running(running) = entity {
                (running.controls.follow_clock)();
            }
        }
    }

    /// Starts the entities of this host whose timers were set in the future, whenever a search is requested.
    pub(super) fn await_search(ctx: &mut Context<Self>) {
        ctx.after(LOOK, |host, ctx| match std::mem::take(&mut host.corrections.needs_search) {
            true => host.search_timers(String::new(), ctx),
            false => Self::await_search(ctx),
        });
    }

    fn search_timers(&mut self, after: String, ctx: &mut Context<Self>) {
        let (store, kind) = (self.entity_store.clone(), self.kind.name);
        let page = async move {
            timer_index::set_in_future(&*store.storage, (kind, &after), store.now_ms()).await
        };
        ctx.defer_movable(page, |host, page, ctx| {
            let (mut keys, next) = page.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot read timers, retrying");
                host.corrections.request_search();
                Default::default()
            });
            let is_own = host.placement.owned_by(ctx.node().address());
            keys.retain(|key| is_own(key));
            let started = join_all(keys.into_iter().map(|key| host.starting(key, ctx)));
            ctx.defer_movable(started, |host, started, ctx| {
                host.corrections.needs_search |= started.contains(&false);
                let Some(next) = next else { return Self::await_search(ctx) };
                ctx.after(NEXT_PAGE, |host, ctx| host.search_timers(next, ctx));
            });
        });
    }
}
