//! The receiver's side of posts: reads the posts of an entity page by page, and handles them.

mod counting;
mod memory;
mod outcomes;
mod round;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use libproc::Soon;
use libproc::prelude::*;
use serde::Serialize;
use state::{Entry, Page};
use tokio::time::Instant;

use crate::forms::order::Order;
use crate::forms::post::{self, StoredPost};
use crate::instance::entity::Entity;
use crate::instance::invariants::Violation;
use crate::instance::kind::Messages;
use crate::instance::origin::Origin;
use crate::instance::posts::attempts::Attempt;
use crate::instance::shell::{Inner, Shell};
use crate::instance::waits::open_posts::{OpenPost, OpenPosts, WorkToken};
use crate::node::copies::Reservation;
use counting::Attempts;
use round::{Action, Event, Round, Unexpected, Wait};

/// Pause before the posts that timers wait for, or a shared outcome, are read again after a failure.
const RETRY: Duration = Duration::from_millis(250);

/// The posts of an entity to itself that it has not handled. Its timers wait for them.
#[derive(Default, PartialEq, Eq)]
enum OwnPosts {
    /// An earlier instance may have left some.
    #[default]
    Unknown,
    /// The last one has this name.
    Through(String),
    Handled,
}

/// Progress of an entity with its posts.
#[derive(Default)]
pub(crate) struct Inbox {
    round: Round,
    /// The rest of the current page.
    posts: VecDeque<Entry>,
    /// `None`: the page does not wait for a write.
    memory: Option<Reservation>,
    open: OpenPosts,
    /// Names of the posts that this version of the entity cannot decode, by sender. Later posts of these senders
    /// wait too.
    blocked: BTreeMap<String, String>,
    attempts: Attempts,
    own: OwnPosts,
    /// The name of the next post, and the shared outcome that was read for it.
    outcome: Option<Box<(String, Option<Bytes>)>>,
}

impl Inbox {
    pub(crate) fn is_reading(&self) -> bool {
        !matches!(self.round, Round::Idle)
    }

    /// Returns true while a post waits for its `async` handler.
    pub(crate) fn awaits_handler(&self) -> bool {
        self.round.wait() == Some(Wait::AsyncHandler)
    }

    /// See [`OpenPosts::owes_reply`].
    pub(crate) fn owes_reply(&self, work: &WorkToken) -> bool {
        self.open.owes_reply(work)
    }

    /// Called when the entity sends the post with this name to itself.
    pub(crate) fn posted_own(&mut self, name: String) {
        self.own = OwnPosts::Through(name);
    }

    pub(crate) fn may_have_own_posts(&self) -> bool {
        self.own != OwnPosts::Handled
    }

    /// Returns a violated invariant. `has_batch`: due timers wait or run.
    pub(crate) fn violation(&self, has_batch: bool) -> Option<Violation> {
        if !self.posts.is_empty() && !self.round.has_page() {
            Some(Violation::SkippedPosts)
        } else if self.can_continue() {
            Some(Violation::NeedlessWait)
        } else {
            (self.round.awaited().is_some() && !has_batch).then_some(Violation::TimersDidNotWait)
        }
    }

    /// Returns true if the page waits for open posts that no longer block it.
    #[inline]
    fn can_continue(&self) -> bool {
        self.round.wait() == Some(Wait::OpenPosts) && !self.open.blocks_inbox()
    }

    /// Returns true if the sender of the post with this name is blocked.
    fn is_blocked(&self, name: &str) -> bool {
        !self.blocked.is_empty() && self.blocked.contains_key(post::sender_of(name))
    }

    /// Unblocks the senders whose post an operator has discarded. A page begins with the first post of a sender.
    fn unblock(&mut self, page: &[Entry]) {
        self.blocked.retain(|sender, blocked| {
            let mut own = page.iter().filter(|entry| post::sender_of(&entry.name) == sender);
            own.find(|entry| entry.name >= *blocked).is_none_or(|entry| entry.name == *blocked)
        });
    }
}

impl<A: Entity> Inner<A> {
    /// Called when the entity may have new posts.
    pub(crate) fn wake(&mut self, ctx: &mut Context<Shell<A>>) {
        if self.site.store().residents.pages.is_busy() {
            self.inbox.round.forget_stalls();
        }
        self.advance_round(Event::Notified(Instant::now()), ctx);
    }

    /// Makes the rest of the page wait for the `async` handler of the current post.
    pub(crate) fn await_handler(&mut self, ctx: &mut Context<Shell<A>>) {
        self.advance_round(Event::Wait(Wait::AsyncHandler), ctx);
    }

    /// Passes an event to the [`Round`], and carries out the resulting action. Returns true if the caller must run the
    /// due timers, which only follows [`Event::Handled`].
    fn advance_round(&mut self, event: Event, ctx: &mut Context<Shell<A>>) -> bool {
        match self.inbox.round.advance(event) {
            Ok(None) => {}
            Ok(Some(Action::Read(after))) => self.read_page(after, ctx),
            Ok(Some(Action::ReadOwn(end))) => self.read_own_posts(end, ctx),
            Ok(Some(Action::RunTimers(end))) => {
                if !matches!(&self.inbox.own, OwnPosts::Through(last) if *last >= end) {
                    self.inbox.own = OwnPosts::Handled;
                }
                return true;
            }
            Ok(Some(Action::Restart)) => ctx.fail("it has stopped reading its posts"),
            Err(Unexpected) => ctx.fail(Violation::UnexpectedEvent.record()),
        }
        false
    }

    /// Returns true if the remaining posts are left to the next instance.
    fn is_ending(&self) -> bool {
        let is_finishing = self.life.is_host_stopping() && !self.inbox.round.has_own_page();
        self.is_over() || self.life.is_closing() || is_finishing || self.site.has_lost_lease()
    }

    /// Handles the posts that the entity has sent to itself so far, ahead of others. Then runs the due timers.
    pub(crate) fn handle_own_posts(&mut self, ctx: &mut Context<Shell<A>>) {
        let end = self.next_own_name();
        self.hold(ctx, |inner, ctx| {
            inner.advance_round(Event::TimersWait(end), ctx);
        });
    }

    /// Reads a page of the entity's posts to itself that sort before `end`.
    fn read_own_posts(&mut self, end: String, ctx: &mut Context<Shell<A>>) {
        self.inbox.open.begin_page();
        // An operator may have dropped a timer while the entity was not running.
        let orders = (self.inbox.own == OwnPosts::Unknown)
            .then(|| post::name_of(post::OPERATOR, (A::KIND, self.site.key()), 0, 0));
        let senders: Vec<String> =
            orders.iter().chain([&end]).map(|name| post::sender_of(name).to_owned()).collect();
        let pages = memory::read_first_pages(self.site.store().clone(), senders, self.priority());
        ctx.defer_movable(pages, move |shell, (pages, memory), ctx| {
            let Ok(mut pages) = pages else {
                ctx.after(RETRY, |shell, ctx| {
                    shell.inner.advance_round(Event::ReadOwnFailed, ctx);
                });
                return;
            };
            let Page { entries, next, .. } = pages.pop().unwrap_or_default();
            let own = entries.into_iter().filter(|entry| entry.name < end);
            let posts: Vec<Entry> =
                pages.into_iter().flat_map(|page| page.entries).chain(own).collect();
            let is_last = next.is_none_or(|last| last >= end);
            shell.inner.advance_round(Event::ReadOwn { is_last }, ctx);
            shell.inner.inbox.unblock(&posts);
            shell.handle_page(posts, memory, ctx);
        });
    }

    /// Removes a post whose handler has returned `reply`, unless it has only begun to wait for something.
    pub(crate) fn handled_post<R: Serialize + serde::de::DeserializeOwned + Send + 'static>(
        &mut self,
        stored: Box<StoredPost>,
        reply: Soon<R>,
        runs_async: bool,
        ctx: &mut Context<Shell<A>>,
    ) -> Soon<R> {
        if let Some(mark) = &stored.post.mark {
            self.journal.retire_mark(mark);
        }
        let post = OpenPost {
            stored,
            work: self.handler.take_work().unwrap_or_default(),
            owes_reply: matches!(reply, Soon::Later(_)),
            runs_async,
        };
        let is_open = post.has_work() && !self.journal.has_changed() && !self.life.is_closing();
        let then = post.stored.post.then.clone();
        let open_name = is_open.then(|| post.stored.name.clone());
        match is_open {
            true => self.inbox.open.open(post),
            false => self.journal.add(post.stored.removal()),
        }
        let Soon::Later(later) = reply else {
            return reply;
        };
        // Counts as a promised answer, so that a closing host waits for it.
        let promised = self.activity.changes().clone();
        ctx.defer_movable(later, move |shell, reply, ctx| {
            drop(promised);
            // Only after a conversion back to `entity!`: methods reply at once.
            if let Some((then, reply)) = then.zip(reply) {
                let _ = shell.enter(ctx, |_, scope| {
                    scope.inner.send_reply(&then, &scope.inner.reply_to_post(&reply))
                });
            }
            if let Some(name) = open_name {
                // An error means that the entity stops.
                let _ = shell.enter(ctx, |_, scope| scope.inner.inbox.open.replied(&name));
            }
        });
        Soon::Later(Later::failed(AskError::Lost)) // nobody waits for the reply to a post
    }

    /// Called after each handler and continuation. Removes its post or reminder if it `has_acted`, and all others
    /// whose work is over.
    pub(crate) fn close_posts(&mut self, has_acted: bool, ctx: &mut Context<Shell<A>>) {
        let own = self.handler.take_work().filter(|_| has_acted);
        self.schedule.open_mut().close(own.as_ref(), &mut self.journal);
        let mut own = own.and_then(|work| self.inbox.open.close(&work));
        while let Some(stored) = own.take().or_else(|| self.inbox.open.close_completed()) {
            self.journal.add(stored.removal());
            self.closed_post(stored.name, ctx);
        }
        self.continue_round(ctx);
    }

    /// Returns the open post that `work` belongs to. The caller removes it, and then calls
    /// [`closed_post`](Inner::closed_post).
    pub(crate) fn take_post(&mut self, work: Option<WorkToken>) -> Option<Box<StoredPost>> {
        self.inbox.open.close(&work?)
    }

    /// Keeps the post of an `async` handler open if that has only begun to wait for something else. Returns the
    /// post if it must be removed instead.
    pub(crate) fn keep_open(
        &mut self,
        post: OpenPost,
        ctx: &mut Context<Shell<A>>,
    ) -> Option<Box<StoredPost>> {
        if self.has_acted() || !post.has_work() {
            return Some(post.stored);
        }
        self.inbox.open.open(post);
        self.continue_round(ctx);
        None
    }

    /// Called when the removal of a post that was open is in the journal.
    pub(crate) fn closed_post(&mut self, name: String, ctx: &mut Context<Shell<A>>) {
        self.hold(ctx, |inner, _| inner.inbox.open.removed(name));
        self.end_turn(ctx);
        self.continue_round(ctx);
    }

    fn continue_round(&mut self, ctx: &mut Context<Shell<A>>) {
        if self.inbox.can_continue() {
            self.advance_round(Event::Resume(Wait::OpenPosts), ctx);
            ctx.local().run(Shell::handle_posts);
        }
    }

    fn read_page(&mut self, after: String, ctx: &mut Context<Shell<A>>) {
        self.inbox.open.begin_page();
        let prefix = post::posts_to(A::KIND, self.site.key());
        let page = memory::read_page(self.site.store().clone(), prefix, after, self.priority());
        ctx.defer_movable(page, |shell, (page, memory), ctx| {
            let Page { entries: posts, next: last, .. } = page.unwrap_or_else(|error| {
                tracing::debug!(upid = %ctx.upid(), %error, "cannot read posts, trying again later");
                Page::default()
            });
            let inbox = &mut shell.inner.inbox;
            inbox.unblock(&posts);
            let is_blocked = last.as_ref().is_some_and(|last| inbox.is_blocked(last));
            shell.inner.advance_round(Event::Read { last, is_blocked }, ctx);
            shell.handle_page(posts, memory, ctx);
        });
    }
}

impl<A: Entity> Shell<A> {
    fn handle_page(&mut self, mut posts: Vec<Entry>, memory: Reservation, ctx: &mut Context<Self>) {
        let is_counted = !self.inner.is_ending() && self.inner.count_page(&mut posts);
        self.inner.inbox.posts = posts.into();
        self.inner.inbox.memory = Some(memory);
        match is_counted {
            true => self.handle_posts_when_stored(ctx),
            false => self.handle_posts(ctx),
        }
    }

    fn handle_posts_when_stored(&mut self, ctx: &mut Context<Self>) {
        self.inner.advance_round(Event::Wait(Wait::Attempts), ctx);
        self.inner.hold(ctx, |inner, ctx| {
            inner.advance_round(Event::Resume(Wait::Attempts), ctx);
            ctx.local().run(Shell::handle_posts);
        });
        self.write(ctx);
    }

    /// Called when the `async` handler of a post has completed.
    pub(crate) fn resume_after_handler(&mut self, ctx: &mut Context<Self>) {
        self.inner.advance_round(Event::Resume(Wait::AsyncHandler), ctx);
        self.handle_posts(ctx);
    }

    /// Handles the rest of the page. Called again after a post that later ones wait for.
    fn handle_posts(&mut self, ctx: &mut Context<Self>) {
        let mut memory = self.inner.inbox.memory.take();
        self.inner.end_turn(ctx);
        while let Some(entry) = self.inner.inbox.posts.pop_front() {
            if self.inner.is_ending() {
                // The next instance reads the posts again.
                if self.inner.inbox.round.has_own_page() {
                    return;
                }
                continue;
            }
            let inbox = &self.inner.inbox;
            if inbox.is_blocked(&entry.name) || inbox.open.knows(&entry.name) {
                continue;
            }
            if self.inner.must_await_write(ctx) {
                self.inner.inbox.posts.push_front(entry);
                self.inner.inbox.count_memory(self.inner.site.store());
                self.inner.advance_round(Event::Wait(Wait::Turn), ctx);
                return self.inner.await_write(|shell, ctx| {
                    shell.inner.advance_round(Event::Resume(Wait::Turn), ctx);
                    shell.handle_posts(ctx);
                });
            }
            if let Some(memory) = memory.take() {
                memory.release();
            }
            if let Err(error) = self.handle_post(&entry, ctx) {
                tracing::warn!(
                    upid = %ctx.upid(), letter = entry.name, error,
                    "a post waits, with the later ones of its sender: upgrade this node"
                );
                self.inner
                    .inbox
                    .blocked
                    .insert(post::sender_of(&entry.name).to_owned(), entry.name.clone());
                if let Some(change) =
                    StoredPost::of(&entry).and_then(|stored| stored.refused(&error))
                {
                    self.inner.journal.add(change);
                    self.write(ctx);
                }
            }
            self.inner.end_turn(ctx);
            let inbox = &mut self.inner.inbox;
            if inbox.round.wait().is_some() {
                return;
            }
            if matches!(&inbox.own, OwnPosts::Through(last) if *last == entry.name) {
                inbox.own = OwnPosts::Handled;
            }
            if inbox.open.blocks_inbox() {
                self.inner.advance_round(Event::Wait(Wait::OpenPosts), ctx);
                return;
            }
        }
        drop(memory);
        let inbox = &self.inner.inbox;
        let is_blocked = inbox.round.awaited().is_some_and(|end| inbox.is_blocked(end));
        if self.inner.advance_round(Event::Handled { is_blocked }, ctx) {
            self.run_batch(ctx);
        }
        self.inner.hold(ctx, |inner, ctx| {
            let event = if inner.is_ending() { Event::Abandoned } else { Event::Stored };
            inner.advance_round(event, ctx);
        });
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

    /// Begins to handle a post. Returns the reason if this version cannot decode it.
    fn handle_post(&mut self, entry: &Entry, ctx: &mut Context<Self>) -> Result<(), String> {
        let stored = StoredPost::of(entry).ok_or(post::LATER_FORMAT)?;
        self.inner.site.store().level.note_format(stored.post.format);
        if let Some((order, reminder)) = Order::of(&stored.post) {
            self.inner.journal.add(stored.removal());
            self.carry_out(order, &reminder, ctx);
            return Ok(());
        }
        if stored
            .post
            .mark
            .as_ref()
            .is_some_and(|mark| mark.is_cancelled(self.inner.journal.record()))
        {
            self.inner.journal.add(stored.removal());
            self.write(ctx);
            return Ok(());
        }
        let body = match stored.post.shared {
            None => Some(stored.post.body.to_vec()),
            Some(_) => self.inner.body_with_outcome(entry, &stored.post, ctx),
        };
        let Some(body) = body else { return Ok(()) };
        let name = stored.post.message.clone();
        let _trace = stored.post.trace.enter();
        let attempt = match stored.post.is_begun {
            true => Attempt::Fail("its entity ended after the handler had stored something".into()),
            false => self.inner.attempt(&stored),
        };
        match attempt {
            Attempt::Run => {
                self.inner.handler.set_origin(Some(Origin::Post(Box::new(stored))));
                self.inner.handler.set_work(Some(WorkToken::default()));
                let handled = self.handle_stored(&name, &body, ctx);
                self.inner.handler.set_origin(None);
                self.inner.handler.set_work(None);
                handled
            }
            Attempt::CountAlone => {
                self.inner.count_alone(stored, ctx);
                Ok(())
            }
            Attempt::Fail(error) => {
                self.inner.handler.set_origin(Some(Origin::Post(Box::new(stored))));
                self.inner.record_failure(&error, ctx);
                self.write(ctx);
                Ok(())
            }
        }
    }
}
