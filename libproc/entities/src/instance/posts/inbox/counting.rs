//! Stores the [attempts](crate::instance::posts::attempts) of the posts of a page.

use std::collections::BTreeSet;

use libproc::prelude::*;
use state::Entry;

use super::round::{Event, Wait};
use crate::forms::post::{self, StoredPost};
use crate::instance::entity::Entity;
use crate::instance::posts::attempts::{Attempt, Turn};
use crate::instance::shell::{Inner, Shell};

/// The counted posts of one instance of an entity.
#[derive(Default)]
pub(super) struct Attempts {
    /// Names of the posts of this page whose next attempt is stored.
    counted: BTreeSet<String>,
    /// Name of the post that runs alone, with its turn. `None`: no post does.
    turn: Option<(String, Turn)>,
}

impl<A: Entity> Inner<A> {
    /// Adds the first attempt of the posts of a new page to the journal, if they may have ended the previous host.
    /// Returns true if there are any.
    pub(super) fn count_page(&mut self, page: &mut [Entry]) -> bool {
        self.inbox.attempts.counted.clear();
        if self.site.taken_over_ms().is_none() {
            return false;
        }
        for entry in page {
            let is_suspect = |StoredPost { name, post, .. }: &StoredPost| {
                let is_new = post.attempts == 0 && !post.is_begun && post.error.is_none();
                let is_blocked = self.inbox.blocked.contains_key(post::sender_of(name));
                is_new
                    && self.is_suspect(post.posted_ms)
                    && !is_blocked
                    && !self.inbox.open.knows(name)
            };
            if let Some(stored) = StoredPost::of(entry).filter(is_suspect) {
                *entry = self.count(&stored);
            }
        }
        !self.inbox.attempts.counted.is_empty()
    }

    /// Adds an attempt to the journal, and returns the post with it.
    fn count(&mut self, stored: &StoredPost) -> Entry {
        let (change, entry) = stored.attempted();
        self.journal.add(change);
        self.inbox.attempts.counted.insert(entry.name.clone());
        entry
    }

    pub(super) fn attempt(&mut self, stored: &StoredPost) -> Attempt {
        let attempts = stored.post.attempts;
        let is_counted = attempts > 0 && self.inbox.attempts.counted.remove(&stored.name);
        Attempt::after(attempts, is_counted, self.site.taken_over_ms().is_some())
    }

    /// Waits for the turn of a post, stores its attempt, and then continues with the posts.
    pub(super) fn count_alone(&mut self, stored: StoredPost, ctx: &mut Context<Shell<A>>) {
        self.advance_round(Event::Wait(Wait::Turn), ctx);
        ctx.defer_movable(self.request_turn(ctx), |shell, turn, ctx| {
            let inner = &mut shell.inner;
            inner.advance_round(Event::Resume(Wait::Turn), ctx);
            let Some(turn) = turn.ok().filter(|_| !inner.is_ending()) else {
                return shell.handle_posts(ctx);
            };
            let entry = inner.count(&stored);
            inner.inbox.posts.push_front(entry);
            inner.inbox.attempts.turn = Some((stored.name, turn));
            shell.handle_posts_when_stored(ctx);
        });
    }

    /// Ends the turn of a post that was handled, once its removal is stored.
    pub(super) fn end_turn(&mut self, ctx: &mut Context<Shell<A>>) {
        let (awaits_handler, inbox) = (self.inbox.awaits_handler(), &mut self.inbox);
        let is_handled = |(name, _): &mut (String, Turn)| {
            !inbox.attempts.counted.contains(name) && !awaits_handler && !inbox.open.has(name)
        };
        if let Some(turn) = inbox.attempts.turn.take_if(is_handled) {
            self.hold(ctx, |_, _| drop(turn));
        }
    }
}
