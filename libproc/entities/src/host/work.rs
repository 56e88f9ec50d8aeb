//! Finds the work in the store that no running entity is responsible for: posts, unfinished entities, failed starts,
//! and replies and events that have expired.

use std::time::Duration;

use libproc::prelude::*;
use state::StorageError;

use super::searches::Series;
use super::timers::AHEAD_MS;
use super::{Entity, Host};
use crate::forms::post;
use crate::routing::protocol::Wake;
use crate::routing::{rendezvous, router};
use crate::storage::stuck::{STUCK, Work};
use crate::storage::sweeping::{self, Swept};
use crate::storage::{outcomes, published};

/// Number of names that are listed at once, and the pause before the next ones. Bounds the load on the store.
const PAGE: usize = 1000;
const NEXT_PAGE: Duration = Duration::from_millis(500);
/// Number of hosts that look for the work of each entity. The first one may be lost without being noticed yet.
const SEARCHERS: usize = 2;
/// Interval at which a host reviews notes about failed work, and their number. Bounds the rate of failing starts.
/// There is no pause after a page that has removed notes and started no entity.
const REVIEW: Duration = Duration::from_secs(10);
const REVIEWED: usize = 100;
/// Pause after a host has looked at all stored replies, and after a page of which few had expired.
pub(super) const SWEEP: Duration = Duration::from_secs(60);
const NEXT_SWEPT: Duration = Duration::from_secs(1);
/// Pause after a host has looked at all records. Longer, because it reads their values.
const SWEEP_RECORDS: Duration = Duration::from_secs(600);

/// The variables from which a sweep removes expired replies, shared outcomes, or the remains of deleted entities.
#[derive(Clone, Copy)]
pub(super) enum Sweep {
    Batches,
    Records,
    Events,
    Outcomes,
}

impl Host {
    /// Starts the entities that have posts or are unfinished, from the position `after`.
    pub(super) fn find_work(&mut self, series: Series, after: &str, ctx: &mut Context<Self>) {
        if !self.is_searching(series) || !self.kind.is_stored {
            return;
        }
        let prefix = post::work_of(self.kind.name);
        let names = self.entity_store.storage.names_after(&prefix, after, PAGE);
        ctx.defer_movable(names, move |host, names, ctx| {
            let names = names.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot list the work of entities, retrying");
                Vec::new()
            });
            for (key, has_posts) in post::keys_with_work(&names) {
                host.resume(key, has_posts, ctx);
            }
            let (pause, after) = match names.get(PAGE - 1) {
                Some(last) => (NEXT_PAGE, post::after_key(host.kind.name, post::key_of(last))),
                None => (series.interval(), String::new()),
            };
            ctx.after(pause, move |host, ctx| host.find_work(series, &after, ctx));
        });
    }

    fn resume(&self, key: &str, has_posts: bool, ctx: &mut Context<Self>) {
        let order = rendezvous::order(key, self.placement.hosts().iter().copied());
        let own = ctx.node().address();
        if !order.iter().take(SEARCHERS).any(|host| *host == own) {
            return;
        }
        if has_posts {
            let router = self.entity_store.router(ctx.node(), self.kind.name);
            ctx.defer_movable(router::wake(router, key.to_owned()), |_, (), _| {});
        } else if !self.entities.contains_key(key) {
            self.start_anywhere(key.to_owned(), ctx);
        }
    }

    /// Notifies an entity of this host's kind that it has posts, wherever it runs. One that runs here needs no ask.
    pub(crate) fn notify(host: &Local<Host>, key: String) {
        host.run(move |host, ctx| {
            if !host.wake(&key) {
                let router = host.entity_store.router(ctx.node(), host.kind.name);
                ctx.defer_movable(router::wake(router, key), |_, (), _| {});
            }
        });
    }

    /// Notifies an entity that it has posts. Returns false if this host does not run it.
    fn wake(&mut self, key: &str) -> bool {
        let Some(Entity::Running(running)) = self.entities.get_mut(key) else {
            return false;
        };
        running.was_woken = true;
        (running.controls.wake)();
        true
    }

    /// Continues the work of an entity that has stopped and was released. `due_ms` is the time of its next timer, if it
    /// has one. If it `was_woken`, it may have left posts.
    pub(super) fn continue_work(
        &mut self,
        key: &str,
        (due_ms, was_woken): (Option<u64>, bool),
        ctx: &mut Context<Self>,
    ) {
        if self.closing.has_begun() && self.placement.is_alone(ctx.node().address()) {
            return;
        }
        if was_woken {
            self.wake_for_remaining_posts(key.to_owned(), ctx);
        }
        match due_ms.filter(|due_ms| *due_ms <= self.entity_store.now_ms() + AHEAD_MS) {
            // This host cannot wait for the time, so the next one starts the entity now.
            Some(_) if self.closing.has_begun() => self.start_anywhere(key.to_owned(), ctx),
            Some(due_ms) => self.plan_restart(key.to_owned(), due_ms, ctx),
            None => {}
        }
    }

    /// Starts an entity again that has ended, if it has left posts behind.
    fn wake_for_remaining_posts(&self, key: String, ctx: &mut Context<Self>) {
        let prefix = post::posts_to(self.kind.name, &key);
        let posts = self.entity_store.storage.names_after(&prefix, "", 1);
        let router = self.entity_store.router(ctx.node(), self.kind.name);
        let woken = async move {
            if posts.await.is_ok_and(|posts| !posts.is_empty()) {
                router::wake(router, key).await;
            }
        };
        ctx.defer_movable(woken, |_, (), _| {});
    }

    /// Removes outdated notes about failed work, from the position `after`. Starts the entities again that could not
    /// start, so that their notes end after an upgrade.
    pub(super) fn review_stuck(&mut self, after: String, ctx: &mut Context<Self>) {
        if self.closing.has_begun() {
            return;
        }
        let (store, prefix) = (self.entity_store.clone(), format!("{STUCK}{}/", self.kind.name));
        let (hosts, own) = (self.placement.hosts().clone(), ctx.node().address());
        let reviewed = async move {
            let names = store.storage.names_after(&prefix, &after, REVIEWED).await?;
            let (mut keys, mut has_removed) = (Vec::new(), false);
            for name in &names {
                let key = post::key_of(name);
                if rendezvous::order(key, hosts.iter().copied()).first() != Some(&own) {
                    continue;
                }
                match store.stuck(name).await? {
                    Some(noted) if !noted.is_current => {
                        has_removed |= store.storage.commit(vec![noted.removal]).await?;
                    }
                    Some(noted) if noted.stuck.what == Work::Start && !noted.is_blank => {
                        keys.push(key.to_owned());
                    }
                    Some(_) | None => {}
                }
            }
            let next = names.get(REVIEWED - 1).cloned();
            let skips_pause = has_removed && next.is_some() && keys.is_empty();
            Ok::<_, StorageError>((keys, next.unwrap_or_default(), skips_pause))
        };
        ctx.defer_movable(reviewed, |host, reviewed, ctx| {
            let (keys, after, skips_pause) = reviewed.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot review the failed work of entities, retrying");
                Default::default()
            });
            keys.into_iter().for_each(|key| host.start_anywhere(key, ctx));
            let pause = if skips_pause { Duration::ZERO } else { REVIEW };
            ctx.after(pause, |host, ctx| host.review_stuck(after, ctx));
        });
    }

    /// Records the types of this host for the checks of later versions, and prepares the store for its kind.
    pub(super) fn note_served(&mut self, ctx: &mut Context<Self>) {
        let (store, kind) = (self.entity_store.clone(), self.kind.name);
        let readable = self.kind.readable.clone();
        let noted = async move {
            Ok::<_, StorageError>(
                store.note_served(kind, &readable).await? && store.create_removed(kind).await?,
            )
        };
        ctx.defer_movable(noted, |_, noted, ctx| {
            if !matches!(noted, Ok(true)) {
                ctx.after(super::LOOK, Self::note_served);
            }
        });
    }

    /// Removes expired data of the entities that belong to this host, from the position `after`.
    pub(super) fn sweep(&mut self, sweep: Sweep, after: String, ctx: &mut Context<Self>) {
        let (entity_store, kind) = (self.entity_store.clone(), self.kind.name);
        let (is_own, is_shared) =
            (self.placement.owned_by(ctx.node().address()), self.kind.is_stored);
        let (position, readable) = (after.clone(), self.kind.readable.clone());
        let pause_at_end = match sweep {
            Sweep::Batches | Sweep::Events | Sweep::Outcomes => SWEEP,
            Sweep::Records => SWEEP_RECORDS,
        };
        let swept = async move {
            let is_own = |key: &str| !is_shared || is_own(key);
            let (storage, from) = (&*entity_store.storage, (kind, position.as_str()));
            let now_ms = entity_store.now_ms();
            match sweep {
                Sweep::Batches => sweeping::sweep(storage, from, now_ms, is_own).await,
                Sweep::Events => published::sweep(storage, from, is_own).await,
                Sweep::Outcomes => outcomes::sweep(storage, from, is_own).await,
                Sweep::Records => {
                    sweeping::sweep_records(storage, from, now_ms, is_own, &readable).await
                }
            }
        };
        ctx.defer_movable(swept, move |_, swept, ctx| {
            let (pause, after) = match swept {
                Ok(Swept { next: Some(next), was_worthwhile: true }) => (Duration::ZERO, next),
                Ok(Swept { next: Some(next), was_worthwhile: false }) => (NEXT_SWEPT, next),
                Ok(Swept { next: None, .. }) => (pause_at_end, String::new()),
                Err(error) => {
                    tracing::debug!(%error, "cannot remove expired replies or events, retrying");
                    (SWEEP, after)
                }
            };
            ctx.after(pause, move |host, ctx| host.sweep(sweep, after, ctx));
        });
    }
}

impl Handler<Wake> for Host {
    type Result = bool;
    fn handle(&mut self, Wake { key }: Wake, _: &mut Context<Self>) -> bool {
        self.wake(&key)
    }
}
