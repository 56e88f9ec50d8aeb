//! The receiver's side of posted messages: reads the letters of an entity page by page, and handles them.
//!
//! A round visits the senders in turn, with at most one page for each. The next page is read when the removal
//! of the last one is stored, so that no letter is read twice.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use futures_util::future::try_join_all;
use libproc::Soon;
use libproc::prelude::*;
use state::{Entry, Storage, StorageError};

use crate::entity::Entity;
use crate::mail::{self, Posted};
use crate::open_letters::{OpenLetter, OpenLetters, WorkToken};
use crate::origin::Origin;
use crate::shell::{Inner, Shell};

/// Maximum number of letters that are read at once.
const PAGE: usize = 64;

/// Progress of an entity with its mail.
#[derive(Default)]
pub(crate) struct Inbox {
    /// True during a round.
    is_reading: bool,
    /// True if another round must follow.
    is_due: bool,
    /// The rest of the current page.
    letters: VecDeque<Entry>,
    /// Where the next page begins. `None`: the round ends with this page.
    next: Option<String>,
    /// True while a letter waits for its `async` handler.
    pub(crate) is_handling: bool,
    pub(crate) open: OpenLetters,
    /// True while the round waits for open letters.
    is_held_up: bool,
    /// The work of the letter or reminder whose handler or continuation is running. `None`: other code is, or none.
    pub(crate) work: Option<WorkToken>,
    /// Senders with a letter that this version of the entity cannot decode. Their later letters wait too.
    blocked: BTreeSet<String>,
}

/// Reads a page of letters. Returns them, and the last name if the page is full.
async fn read_page(
    storage: Arc<dyn Storage>,
    prefix: String,
    after: String,
) -> Result<(Vec<Entry>, Option<String>), StorageError> {
    let names = storage.names_after(&prefix, &after, PAGE).await?;
    let entries = try_join_all(names.iter().map(|name| storage.get(name))).await?;
    let last = names.into_iter().nth(PAGE - 1);
    Ok((entries.into_iter().flatten().collect(), last))
}

impl<A: Entity> Inner<A> {
    /// Called when the entity may have new mail.
    pub(crate) fn wake(&mut self, ctx: &mut Context<Shell<A>>) {
        self.inbox.is_due = true;
        if !self.inbox.is_reading {
            self.read_mail(ctx);
        }
    }

    /// Removes a letter whose handler has returned `reply`, unless it has only begun to wait for something.
    pub(crate) fn handled_letter<R: Send + 'static>(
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
        ctx.defer(later, move |shell, _, ctx| {
            drop(promised);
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
        let inbox = &mut self.inbox;
        let next = inbox.next.take();
        let next = next.or_else(|| std::mem::take(&mut inbox.is_due).then(String::new));
        inbox.is_reading = next.is_some();
        let Some(after) = next else { return };
        inbox.open.begin_page();
        let prefix = mail::letters_to(A::KIND, &self.key);
        let page = read_page(self.entity_store.storage.clone(), prefix, after);
        ctx.defer(page, |shell, page, ctx| {
            let (letters, last) = page.unwrap_or_else(|error| {
                tracing::debug!(upid = %ctx.upid(), %error, "cannot read mail, trying again later");
                (Vec::new(), None)
            });
            let inbox = &mut shell.inner.inbox;
            let is_open = |last: &String| !inbox.blocked.contains(mail::sender_of(last));
            inbox.is_due |= last.as_ref().is_some_and(is_open);
            inbox.next = last.as_deref().map(mail::after_sender);
            inbox.letters = letters.into();
            shell.handle_mail(ctx);
        });
    }
}

impl<A: Entity> Shell<A> {
    /// Handles the rest of the page. Called again after a letter that later ones wait for.
    pub(crate) fn handle_mail(&mut self, ctx: &mut Context<Self>) {
        while let Some(entry) = self.inner.inbox.letters.pop_front() {
            let inner = &mut self.inner;
            let is_ending = inner.is_over() || inner.is_closing || inner.finishing.is_some();
            if is_ending || !inner.lease.is_valid() {
                return; // the next instance reads the letters again
            }
            let sender = mail::sender_of(&entry.name);
            if inner.inbox.blocked.contains(sender) || inner.inbox.open.knows(&entry.name) {
                continue;
            }
            if let Err(error) = self.handle_letter(&entry, ctx) {
                tracing::warn!(
                    upid = %ctx.upid(), letter = entry.name, %error,
                    "a posted message waits, with the later ones of its sender: upgrade this node"
                );
                self.inner.inbox.blocked.insert(sender.to_owned());
            }
            let inbox = &mut self.inner.inbox;
            inbox.is_held_up = !inbox.is_handling && inbox.open.blocks_mail();
            if inbox.is_handling || inbox.is_held_up {
                return;
            }
        }
        self.inner.hold(ctx, |inner, ctx| inner.read_mail(ctx));
    }

    fn handle_letter(&mut self, entry: &Entry, ctx: &mut Context<Self>) -> Result<(), AskError> {
        let posted = Posted::of(entry).ok_or(AskError::Undecodable)?;
        let (name, body) = (posted.letter.message.clone(), posted.letter.body.clone());
        let is_begun = posted.letter.is_begun;
        self.inner.origin = Some(Origin::Letter(Box::new(posted)));
        if is_begun {
            let error = "its entity ended after the handler had stored something";
            self.inner.record_failure(error, ctx.upid());
            self.write(ctx);
            return Ok(());
        }
        self.inner.inbox.work = Some(WorkToken::default());
        let handled = ctx.handle_encoded(self, &name, &body);
        (self.inner.origin, self.inner.inbox.work) = (None, None);
        handled
    }
}
