//! Finds the work in the store that no running entity is responsible for: mail, unfinished entities, and replies
//! that have expired.

use std::time::Duration;

use libproc::prelude::*;

use super::{Entity, Host};
use crate::protocol::Wake;
use crate::{mail, posting, rendezvous, replies};

/// Interval at which a host looks for work.
const SEARCH: Duration = Duration::from_secs(5);
/// Number of names that are listed at once, and the pause before the next ones. Bounds the load on the store.
const PAGE: usize = 1000;
const NEXT_PAGE: Duration = Duration::from_millis(500);
/// Number of hosts that look for the work of each entity. The first one may be lost without being noticed yet.
const SEARCHERS: usize = 2;
/// Interval at which a host removes expired replies.
pub(super) const SWEEP: Duration = Duration::from_secs(60);

impl Host {
    /// Starts the entities that have mail or are unfinished, from the position `after`.
    pub(super) fn find_work(&mut self, after: &str, ctx: &mut Context<Self>) {
        if self.closing.has_begun() || !self.kind.is_stored {
            return;
        }
        let prefix = mail::work_of(self.kind.name);
        let names = self.entity_store.storage.names_after(&prefix, after, PAGE);
        ctx.defer(names, |host, names, ctx| {
            let names = names.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot list the work of entities, retrying");
                Vec::new()
            });
            for (key, has_mail) in mail::keys_with_work(&names) {
                host.resume(key, has_mail, ctx);
            }
            let (pause, after) = match names.get(PAGE - 1) {
                Some(last) => (NEXT_PAGE, mail::after_key(host.kind.name, mail::key_of(last))),
                None => (SEARCH, String::new()),
            };
            ctx.after(pause, move |host, ctx| host.find_work(&after, ctx));
        });
    }

    fn resume(&self, key: &str, has_mail: bool, ctx: &mut Context<Self>) {
        let order = rendezvous::order(key, self.placement.hosts().iter().copied());
        let own = ctx.node().address();
        if !order.iter().take(SEARCHERS).any(|host| *host == own) {
            return;
        }
        if has_mail {
            let router = self.entity_store.router(ctx.node(), self.kind.name);
            ctx.defer(posting::wake(router, key.to_owned()), |_, (), _| {});
        } else if !self.entities.contains_key(key) {
            self.start_anywhere(key.to_owned(), ctx);
        }
    }

    /// Starts an entity again that has ended, if it has left letters behind.
    pub(super) fn wake_for_remaining_mail(&self, key: String, ctx: &mut Context<Self>) {
        if self.closing.has_begun() {
            return;
        }
        let prefix = mail::letters_to(self.kind.name, &key);
        let letters = self.entity_store.storage.names_after(&prefix, "", 1);
        let router = self.entity_store.router(ctx.node(), self.kind.name);
        let woken = async move {
            if letters.await.is_ok_and(|letters| !letters.is_empty()) {
                posting::wake(router, key).await;
            }
        };
        ctx.defer(woken, |_, (), _| {});
    }

    /// Removes the expired replies of the entities that belong to this host.
    pub(super) fn sweep_replies(&mut self, ctx: &mut Context<Self>) {
        let (entity_store, kind) = (self.entity_store.clone(), self.kind.name);
        let (hosts, own) = (self.placement.hosts().clone(), ctx.node().address());
        let is_shared = self.kind.is_stored;
        let swept = async move {
            let is_own = |key: &str| {
                !is_shared || rendezvous::order(key, hosts.iter().copied()).first() == Some(&own)
            };
            replies::sweep(&*entity_store.storage, kind, entity_store.now_ms(), is_own).await
        };
        ctx.defer(swept, |_, swept, ctx| {
            if let Err(error) = swept {
                tracing::debug!(%error, "cannot remove expired replies, retrying");
            }
            ctx.after(SWEEP, Self::sweep_replies);
        });
    }
}

impl Handler<Wake> for Host {
    type Result = bool;
    fn handle(&mut self, Wake { key }: Wake, _: &mut Context<Self>) -> bool {
        let Some(Entity::Running(running)) = self.entities.get_mut(&key) else {
            return false;
        };
        running.was_woken = true;
        (running.controls.wake)();
        true
    }
}
