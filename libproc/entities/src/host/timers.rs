//! Starts entities shortly before their timers are due. The index only names candidates: an entity runs the timers of
//! its record, at their time.

use std::time::Duration;

use libproc::prelude::*;
use tokio::time::Instant;

use super::agenda::Agenda;
use super::searches::{INTERVAL, Series};
use super::{Entity, Host};
use crate::storage::timer_index::{self, LEAD_MS};

/// Time for which a search looks ahead, in milliseconds. Leaves the next search time to complete.
pub(super) const AHEAD_MS: u64 = INTERVAL.as_millis() as u64 + 2000;
/// Interval at which a search checks whether a full agenda has room. Also the minimum pause between two searches.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Timers {
    /// The starts for future timers, and those for overdue ones. Entities that cannot start delay only the latter.
    agendas: [Agenda; 2],
    /// `None`: no start waits for its time.
    alarm: Option<Timer>,
}

impl Timers {
    /// Makes room for a new search, which finds the dropped starts again.
    pub(super) fn make_room(&mut self) {
        self.agendas.iter_mut().for_each(Agenda::make_room);
    }

    /// Plans a start at `start_ms` for a timer that is due at `due_ms`.
    fn plan(&mut self, key: String, (start_ms, due_ms): (u64, u64), now_ms: u64) {
        let at = Instant::now() + Duration::from_millis(start_ms.saturating_sub(now_ms));
        self.agendas[usize::from(due_ms < now_ms)].add(key, at);
    }
}

/// One pass over the index.
#[derive(Clone, Copy)]
struct Search {
    series: Series,
    /// Time of the last timer to list, in milliseconds since 1970.
    until_ms: u64,
    /// Time of the next search.
    next: Instant,
}

impl Host {
    /// Plans the starts of this host's entities whose timers are due before the next search has completed.
    pub(super) fn find_timers(&mut self, series: Series, ctx: &mut Context<Self>) {
        let until_ms = self.entity_store.now_ms() + AHEAD_MS;
        let search = Search { series, until_ms, next: Instant::now() + series.interval() };
        self.list_timers(search, String::new(), ctx);
    }

    fn list_timers(&mut self, search: Search, after: String, ctx: &mut Context<Self>) {
        if !self.is_searching(search.series) {
            return;
        }
        if self.timers.agendas.iter().any(Agenda::is_full) {
            ctx.after(PAUSE, move |host, ctx| host.list_timers(search, after, ctx));
            return;
        }
        let (store, kind) = (self.entity_store.clone(), self.kind.name);
        let is_own = self.placement.owned_by(ctx.node().address());
        let page = async move {
            let times = (store.now_ms(), search.until_ms);
            timer_index::due(&*store.storage, (kind, &after), times, is_own).await
        };
        ctx.defer_movable(page, move |host, page, ctx| {
            let (entries, next) = page.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot read timers, retrying");
                Default::default()
            });
            let now_ms = host.entity_store.now_ms();
            for (due_ms, key) in entries {
                // A running entity has its own alarm, and reports its next timer when it stops.
                let entity = host.entities.get(&key);
                if !matches!(entity, Some(Entity::Running(_))) && due_ms <= now_ms + AHEAD_MS {
                    host.timers.plan(key, (due_ms.saturating_sub(LEAD_MS), due_ms), now_ms);
                }
            }
            host.start_planned(ctx);
            if let Some(next) = next {
                return host.list_timers(search, next, ctx);
            }
            let pause = search.next.saturating_duration_since(Instant::now()).max(PAUSE);
            ctx.after(pause, move |host, ctx| host.find_timers(search.series, ctx));
        });
    }

    /// Plans the next start of an entity that has stopped, and whose timer the searches may have passed.
    pub(super) fn plan_restart(&mut self, key: String, due_ms: u64, ctx: &mut Context<Self>) {
        let (now_ms, early_ms) = (self.entity_store.now_ms(), due_ms.saturating_sub(LEAD_MS));
        let moves = !self.placement.owned_by(ctx.node().address())(&key);
        // An entity that has stopped to save memory would otherwise start and stop until its timer is due.
        let start_ms = if moves || early_ms > now_ms { early_ms } else { due_ms };
        self.timers.plan(key, (start_ms, due_ms), now_ms);
        self.start_planned(ctx);
    }

    /// Begins the starts whose time has come, and sets the alarm for the next one.
    fn start_planned(&mut self, ctx: &mut Context<Self>) {
        if let Some(alarm) = self.timers.alarm.take() {
            ctx.cancel(alarm);
        }
        if self.closing.has_begun() {
            return;
        }
        let now = Instant::now();
        for agenda in 0..self.timers.agendas.len() {
            while let Some(key) = self.timers.agendas[agenda].begin(now) {
                let (store, kind) = (self.entity_store.clone(), self.kind.name);
                let starting = self.starting(key.clone(), ctx);
                let started = async move {
                    // The entity may have been deleted since, and must then not start anew.
                    if timer_index::may_have_timer(&*store.storage, kind, &key).await {
                        starting.await;
                    }
                    key
                };
                ctx.defer_movable(started, move |host, key, ctx| {
                    host.timers.agendas[agenda].finish(key, Instant::now());
                    host.start_planned(ctx);
                });
            }
        }
        let next = self.timers.agendas.iter().filter_map(Agenda::next_time).min();
        self.timers.alarm = next.map(|at| ctx.after(at - now, Self::start_planned));
    }
}
