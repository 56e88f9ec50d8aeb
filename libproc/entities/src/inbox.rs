//! The receiver's side of posted messages: reads the letters of an entity page by page, and handles them.
//!
//! A round visits the senders in turn, with at most one page for each. The next page is read when the removal
//! of the last one is stored, so that no letter is read twice.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures_util::future::try_join_all;
use libproc::Soon;
use libproc::prelude::*;
use serde::Serialize;
use state::{Entry, Page};
use tokio::time::Instant;

use crate::attempts::{Attempt, Attempts};
use crate::check::Messages;
use crate::entity::Entity;
use crate::mail::{self, Posted};
use crate::open_letters::{OpenLetter, OpenLetters, WorkToken};
use crate::origin::Origin;

use crate::reminding::Order;
use crate::shell::{Inner, Shell};

/// Maximum number of letters that are read at once.
const PAGE: usize = 64;
/// An entity is restarted if its round makes no progress between this many notifications, which are at least `STALL`
/// apart. Counting them, and not the time, excuses a handler that has kept the entity busy.
const STALLS_MAX: u32 = 7;
const STALL: Duration = Duration::from_secs(4);

/// Pause before the letters that timers wait for are read again after a failure.
const RETRY: Duration = Duration::from_millis(250);

/// The letters of an entity to itself that it has not handled. Its timers wait for them.
#[derive(Default, PartialEq, Eq)]
pub(crate) enum OwnPosts {
    /// An earlier instance may have left some.
    #[default]
    Unknown,
    /// The last one has this name.
    Through(String),
    Handled,
}

/// Progress of an entity with its mail.
#[derive(Default)]
pub(crate) struct Inbox {
    /// True during a round.
    is_reading: bool,
    /// True if another round must follow.
    is_due: bool,
    /// The rest of the current page.
    pub(crate) letters: VecDeque<Entry>,
    /// Where the next page begins. `None`: the round ends with this page.
    next: Option<String>,
    /// True while a letter waits for its `async` handler.
    pub(crate) is_handling: bool,
    pub(crate) open: OpenLetters,
    /// True while the round waits for open letters.
    is_held_up: bool,
    /// The work of the letter or reminder whose handler or continuation is running. `None`: other code is, or none.
    pub(crate) work: Option<WorkToken>,
    /// Names of the letters that this version of the entity cannot decode, by sender. Later letters of these senders
    /// wait too.
    pub(crate) blocked: BTreeMap<String, String>,
    pub(crate) attempts: Attempts,
    pub(crate) own: OwnPosts,
    /// Timers wait for the entity's letters to itself that sort before this name. `None`: no timers wait.
    awaited: Option<String>,
    /// Set if the current page has these letters. True if it has the last of them.
    own_page: Option<bool>,
    /// Number of notifications since the round has made progress, and the time of the last one. `None`: there were
    /// none.
    stalls: Option<(u32, Instant)>,
}

impl Inbox {
    pub(crate) fn is_reading(&self) -> bool {
        self.is_reading
    }

    /// Counts a notification during a round. Returns true if the round has stopped without a reason.
    fn is_stalled(&mut self, now: Instant) -> bool {
        let waits = self.is_handling || self.is_held_up || self.attempts.awaits_turn;
        self.stalls = match self.stalls {
            _ if waits => None,
            Some((count, last)) if now < last + STALL => Some((count, last)),
            earlier => Some((earlier.map_or(1, |(count, _)| count + 1), now)),
        };
        self.stalls.is_some_and(|(count, _)| count >= STALLS_MAX)
    }

    /// Unblocks the senders whose letter an operator has discarded. A page begins with the first letter of a sender.
    fn unblock(&mut self, page: &[Entry]) {
        self.blocked.retain(|sender, blocked| {
            let mut own = page.iter().filter(|entry| mail::sender_of(&entry.name) == sender);
            own.find(|entry| entry.name >= *blocked).is_none_or(|entry| entry.name == *blocked)
        });
    }
}

impl<A: Entity> Inner<A> {
    /// Called when the entity may have new mail.
    pub(crate) fn wake(&mut self, ctx: &mut Context<Shell<A>>) {
        self.inbox.is_due = true;
        if !self.inbox.is_reading {
            self.read_mail(ctx);
        } else if self.inbox.is_stalled(Instant::now()) {
            ctx.fail("it has stopped reading its mail");
        }
    }

    /// Returns true if the remaining letters are left to the next instance.
    pub(crate) fn is_ending(&self) -> bool {
        let is_finishing = self.finishing.is_some() && self.inbox.own_page.is_none();
        self.is_over() || self.is_closing || is_finishing || !self.lease.is_valid()
    }

    /// Handles the letters that the entity has posted to itself so far, ahead of others. Then runs the due timers.
    pub(crate) fn handle_own_posts(&mut self, ctx: &mut Context<Shell<A>>) {
        let end = self.next_own_name();
        self.hold(ctx, |inner, ctx| {
            inner.inbox.awaited = Some(end);
            if !inner.inbox.is_reading {
                inner.read_mail(ctx);
            }
        });
    }

    /// Reads a page of the entity's letters to itself that sort before `end`.
    fn read_own_posts(&mut self, end: String, ctx: &mut Context<Shell<A>>) {
        (self.inbox.is_reading, self.inbox.stalls) = (true, None);
        self.inbox.open.begin_page();
        // An operator may have dropped a timer while the entity was not running.
        let orders = (self.inbox.own == OwnPosts::Unknown)
            .then(|| mail::name_of(mail::OPERATOR, (A::KIND, &self.key), 0, 0));
        let senders: Vec<String> =
            orders.iter().chain([&end]).map(|name| mail::sender_of(name).to_owned()).collect();
        let storage = self.entity_store.storage.clone();
        let pages =
            async move { try_join_all(senders.iter().map(|it| storage.page(it, "", PAGE))).await };
        ctx.defer_movable(pages, move |shell, pages, ctx| {
            let Ok(mut pages) = pages else {
                ctx.after(RETRY, |shell, ctx| shell.inner.read_mail(ctx));
                return;
            };
            let Page { entries, next, .. } = pages.pop().unwrap_or_default();
            let own = entries.into_iter().filter(|entry| entry.name < end);
            let letters: Vec<Entry> =
                pages.into_iter().flat_map(|page| page.entries).chain(own).collect();
            shell.inner.inbox.own_page = Some(next.is_none_or(|last| last >= end));
            shell.inner.inbox.unblock(&letters);
            shell.handle_page(letters, ctx);
        });
    }

    /// Removes a letter whose handler has returned `reply`, unless it has only begun to wait for something.
    pub(crate) fn handled_letter<R: Serialize + serde::de::DeserializeOwned + Send + 'static>(
        &mut self,
        posted: Box<Posted>,
        reply: Soon<R>,
        runs_async: bool,
        ctx: &mut Context<Shell<A>>,
    ) -> Soon<R> {
        let letter = OpenLetter {
            posted,
            work: self.inbox.work.take().unwrap_or_default(),
            owes_reply: matches!(reply, Soon::Later(_)),
            runs_async,
        };
        let is_open = letter.has_work() && !self.journal.has_changed() && !self.is_closing;
        let then = letter.posted.letter.then.clone();
        let open_name = is_open.then(|| letter.posted.name.clone());
        match is_open {
            true => self.inbox.open.open(letter),
            false => self.journal.add(letter.posted.removal()),
        }
        let Soon::Later(later) = reply else {
            return reply;
        };
        // Counts as a promised answer, so that a closing host waits for it.
        let promised = self.changes.clone();
        ctx.defer_movable(later, move |shell, reply, ctx| {
            drop(promised);
            // Only after a conversion back to `entity!`: methods reply at once.
            if let Some((then, reply)) = then.zip(reply) {
                let _ = shell.enter(ctx, |_, scope| {
                    scope.inner.send_reply(&then, &scope.inner.reply_to_store(&reply))
                });
            }
            if let Some(name) = open_name {
                // An error means that the entity stops.
                let _ = shell.enter(ctx, |_, scope| scope.inner.inbox.open.replied(&name));
            }
        });
        Soon::Later(Later::failed(AskError::Lost)) // nobody waits for the reply to a letter
    }

    /// Called after each handler and continuation. Removes its letter or reminder if it `has_acted`, and all others
    /// whose work is over.
    pub(crate) fn close_letters(&mut self, has_acted: bool, ctx: &mut Context<Shell<A>>) {
        let own = self.inbox.work.take().filter(|_| has_acted);
        self.reminders.close(own.as_ref(), &mut self.journal);
        let mut own = own.and_then(|work| self.inbox.open.close(&work));
        while let Some(posted) = own.take().or_else(|| self.inbox.open.close_completed()) {
            self.journal.add(posted.removal());
            self.closed_letter(posted.name, ctx);
        }
        self.continue_round(ctx);
    }

    /// Returns the open letter that `work` belongs to. The caller removes it, and then calls
    /// [`closed_letter`](Inner::closed_letter).
    pub(crate) fn take_letter(&mut self, work: Option<WorkToken>) -> Option<Box<Posted>> {
        self.inbox.open.close(&work?)
    }

    /// Keeps the letter of an `async` handler open if that has only begun to wait for something else. Returns the
    /// letter if it must be removed instead.
    pub(crate) fn keep_open(
        &mut self,
        letter: OpenLetter,
        ctx: &mut Context<Shell<A>>,
    ) -> Option<Box<Posted>> {
        if self.has_acted() || !letter.has_work() {
            return Some(letter.posted);
        }
        self.inbox.open.open(letter);
        self.continue_round(ctx);
        None
    }

    /// Called when the removal of a letter that was open is in the journal.
    pub(crate) fn closed_letter(&mut self, name: String, ctx: &mut Context<Shell<A>>) {
        self.hold(ctx, |inner, _| inner.inbox.open.removed(name));
        self.end_turn(ctx);
        self.continue_round(ctx);
    }

    fn continue_round(&mut self, ctx: &mut Context<Shell<A>>) {
        if self.inbox.is_held_up && !self.inbox.open.blocks_mail() {
            self.inbox.is_held_up = false;
            ctx.local().run(Shell::handle_mail);
        }
    }

    /// Reads the next page of this round, or the first of the next one.
    fn read_mail(&mut self, ctx: &mut Context<Shell<A>>) {
        if let Some(end) = self.inbox.awaited.clone() {
            return self.read_own_posts(end, ctx);
        }
        if self.is_ending() {
            self.inbox.is_reading = false;
            return;
        }
        let inbox = &mut self.inbox;
        let next = inbox.next.take();
        let next = next.or_else(|| std::mem::take(&mut inbox.is_due).then(String::new));
        (inbox.is_reading, inbox.stalls) = (next.is_some(), None);
        let Some(after) = next else { return };
        inbox.open.begin_page();
        let prefix = mail::letters_to(A::KIND, &self.key);
        let storage = self.entity_store.storage.clone();
        let page = async move { storage.page(&prefix, &after, PAGE).await };
        ctx.defer_movable(page, |shell, page, ctx| {
            let Page { entries: letters, next: last, .. } = page.unwrap_or_else(|error| {
                tracing::debug!(upid = %ctx.upid(), %error, "cannot read mail, trying again later");
                Page::default()
            });
            let inbox = &mut shell.inner.inbox;
            inbox.unblock(&letters);
            let is_open = |last: &String| !inbox.blocked.contains_key(mail::sender_of(last));
            inbox.is_due |= last.as_ref().is_some_and(is_open);
            inbox.next = last.as_deref().map(mail::after_sender);
            shell.handle_page(letters, ctx);
        });
    }
}

impl<A: Entity> Shell<A> {
    fn handle_page(&mut self, mut letters: Vec<Entry>, ctx: &mut Context<Self>) {
        let is_counted = !self.inner.is_ending() && self.inner.count_page(&mut letters);
        self.inner.inbox.letters = letters.into();
        match is_counted {
            true => self.handle_mail_when_stored(ctx),
            false => self.handle_mail(ctx),
        }
    }

    pub(crate) fn handle_mail_when_stored(&mut self, ctx: &mut Context<Self>) {
        self.inner.hold(ctx, |_, ctx| ctx.local().run(Shell::handle_mail));
        self.write(ctx);
    }

    /// Handles the rest of the page. Called again after a letter that later ones wait for.
    pub(crate) fn handle_mail(&mut self, ctx: &mut Context<Self>) {
        self.inner.inbox.stalls = None;
        self.inner.end_turn(ctx);
        while let Some(entry) = self.inner.inbox.letters.pop_front() {
            if self.inner.is_ending() {
                // The next instance reads the letters again.
                if self.inner.inbox.own_page.is_some() {
                    return;
                }
                continue;
            }
            let (inbox, sender) = (&self.inner.inbox, mail::sender_of(&entry.name));
            if inbox.blocked.contains_key(sender) || inbox.open.knows(&entry.name) {
                continue;
            }
            if let Err(error) = self.handle_letter(&entry, ctx) {
                tracing::warn!(
                    upid = %ctx.upid(), letter = entry.name, error,
                    "a posted message waits, with the later ones of its sender: upgrade this node"
                );
                self.inner.inbox.blocked.insert(sender.to_owned(), entry.name.clone());
                if let Some(change) = Posted::of(&entry).and_then(|posted| posted.refused(&error)) {
                    self.inner.journal.add(change);
                    self.write(ctx);
                }
            }
            self.inner.end_turn(ctx);
            let inbox = &mut self.inner.inbox;
            if inbox.attempts.awaits_turn {
                return;
            }
            if matches!(&inbox.own, OwnPosts::Through(last) if *last == entry.name) {
                inbox.own = OwnPosts::Handled;
            }
            inbox.is_held_up = !inbox.is_handling && inbox.open.blocks_mail();
            if inbox.is_handling || inbox.is_held_up {
                return;
            }
        }
        let inbox = &mut self.inner.inbox;
        if let Some(is_last) = inbox.own_page.take()
            && let Some(end) = inbox
                .awaited
                .take_if(|end| is_last || inbox.blocked.contains_key(mail::sender_of(end)))
        {
            if !matches!(&inbox.own, OwnPosts::Through(last) if *last >= end) {
                inbox.own = OwnPosts::Handled;
            }
            self.run_batch(ctx);
        }
        self.inner.hold(ctx, |inner, ctx| inner.read_mail(ctx));
    }

    /// Passes a stored message to its handler. Returns the reason if this version cannot decode it.
    pub(crate) fn handle_stored(
        &mut self,
        name: &str,
        body: &[u8],
        ctx: &mut Context<Self>,
    ) -> Result<(), String> {
        ctx.handle_encoded(self, name, body).map_err(|error| {
            let why = Messages::of::<A>().decode(name, body).err();
            why.unwrap_or_else(|| error.to_string())
        })
    }

    /// Begins to handle a letter. Returns the reason if this version cannot decode it.
    fn handle_letter(&mut self, entry: &Entry, ctx: &mut Context<Self>) -> Result<(), String> {
        let posted = Posted::of(entry).ok_or(mail::LATER_FORMAT)?;
        self.inner.entity_store.level.note_format(posted.letter.format);
        if let Some((order, reminder)) = Order::of(&posted.letter) {
            self.inner.journal.add(posted.removal());
            self.carry_out(order, &reminder, ctx);
            return Ok(());
        }
        let (name, body) = (posted.letter.message.clone(), posted.letter.body.clone());
        let attempt = match posted.letter.is_begun {
            true => Attempt::Fail("its entity ended after the handler had stored something".into()),
            false => self.inner.attempt(&posted),
        };
        match attempt {
            Attempt::Run => {
                self.inner.origin = Some(Origin::Letter(Box::new(posted)));
                self.inner.inbox.work = Some(WorkToken::default());
                let handled = self.handle_stored(&name, &body, ctx);
                (self.inner.origin, self.inner.inbox.work) = (None, None);
                handled
            }
            Attempt::CountAlone => {
                self.inner.count_alone(posted, ctx);
                Ok(())
            }
            Attempt::Fail(error) => {
                self.inner.origin = Some(Origin::Letter(Box::new(posted)));
                self.inner.record_failure(&error, ctx);
                self.write(ctx);
                Ok(())
            }
        }
    }
}
