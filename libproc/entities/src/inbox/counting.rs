//! Stores the [attempts](crate::attempts) of the posts of a page.

use std::collections::BTreeSet;

use libproc::prelude::*;
use state::Entry;

use super::round::{Event, Wait};
use crate::attempts::{Attempt, Turn};
use crate::entity::Entity;
use crate::mail::{self, Posted};
use crate::shell::{Inner, Shell};

/// The counted letters of one instance of an entity.
#[derive(Default)]
pub(super) struct Attempts {
    /// Names of the letters of this page whose next attempt is stored.
    counted: BTreeSet<String>,
    /// Name of the letter that runs alone, with its turn. `None`: no letter does.
    turn: Option<(String, Turn)>,
}

impl<A: Entity> Inner<A> {
    /// Adds the first attempt of the letters of a new page to the journal, if they may have ended the previous host.
    /// Returns true if there are any.
    pub(super) fn count_page(&mut self, page: &mut [Entry]) -> bool {
        self.inbox.attempts.counted.clear();
        if self.site.taken_over_ms().is_none() {
            return false;
        }
        for entry in page {
            let is_suspect = |Posted { name, letter, .. }: &Posted| {
                let is_new = letter.attempts == 0 && !letter.is_begun && letter.error.is_none();
                let is_blocked = self.inbox.blocked.contains_key(mail::sender_of(name));
                is_new
                    && self.is_suspect(letter.posted_ms)
                    && !is_blocked
                    && !self.inbox.open.knows(name)
            };
            if let Some(posted) = Posted::of(entry).filter(is_suspect) {
                *entry = self.count(&posted);
            }
        }
        !self.inbox.attempts.counted.is_empty()
    }

    /// Adds an attempt to the journal, and returns the letter with it.
    fn count(&mut self, posted: &Posted) -> Entry {
        let (change, entry) = posted.attempted();
        self.journal.add(change);
        self.inbox.attempts.counted.insert(entry.name.clone());
        entry
    }

    pub(super) fn attempt(&mut self, posted: &Posted) -> Attempt {
        let attempts = posted.letter.attempts;
        let is_counted = attempts > 0 && self.inbox.attempts.counted.remove(&posted.name);
        Attempt::after(attempts, is_counted, self.site.taken_over_ms().is_some())
    }

    /// Waits for the turn of a letter, stores its attempt, and then continues with the mail.
    pub(super) fn count_alone(&mut self, posted: Posted, ctx: &mut Context<Shell<A>>) {
        self.advance_round(Event::Wait(Wait::Turn), ctx);
        ctx.defer_movable(self.request_turn(ctx), |shell, turn, ctx| {
            let inner = &mut shell.inner;
            inner.advance_round(Event::Resume(Wait::Turn), ctx);
            let Some(turn) = turn.ok().filter(|_| !inner.is_ending()) else {
                return shell.handle_mail(ctx);
            };
            let entry = inner.count(&posted);
            inner.inbox.letters.push_front(entry);
            inner.inbox.attempts.turn = Some((posted.name, turn));
            shell.handle_mail_when_stored(ctx);
        });
    }

    /// Ends the turn of a letter that was handled, once its removal is stored.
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
