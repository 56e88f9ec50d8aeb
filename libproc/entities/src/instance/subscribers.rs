//! The entity's side of subscriptions: its subscribers, their disconnect posts, and its ticks.
//!
//! The subscribers on one node share a [feed](crate::routing::feed), to which an *outbox* process sends the events. The
//! entity never waits for it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use libproc::prelude::*;
use serde_bytes::ByteBuf;
use small_code::SortedMap;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;

use crate::forms::pending::{Pending, PendingId};
use crate::forms::published::{Position, Published, stream_prefix};
use crate::instance::direct::Direct;
use crate::instance::entity::Entity;
use crate::instance::shell::{Inner, Shell};
use crate::instance::transaction::Returned;
use crate::node::background::spawn_worker;
use crate::routing::feed::EVENT_BYTES;
use crate::routing::protocol::{Deliver, Feeding, Join, Joined};
use crate::storage::published;

/// Maximum number of subscribers of an entity.
const SUBSCRIBERS_MAX: usize = 10_000;
/// Size of the events in an outbox above which its subscribers are disconnected, in bytes.
const UNSENT_MAX: usize = 8 << 20;
/// Size in bytes from which an outbox adds no further events to a message.
const MESSAGE_BYTES: usize = 256 << 10;
/// Number of disconnect posts that become timers at once. Bounds the size of a commit.
const RELEASED_MAX: usize = 64;
/// Number of unstored changes above which ticks are skipped.
const UNSTORED_MAX: u64 = 256;
/// Number of events that expire between two removals.
const EXPIRED_MAX: u64 = 16;
/// The encoding of a message without fields.
const NO_ARGUMENTS: &[u8] = &[0x80];

pub(crate) type Events = Vec<(Option<Position>, ByteBuf)>;

#[derive(Default)]
pub(crate) struct Subscribers {
    outboxes: Vec<Outbox>,
    /// Each subscriber has a clone, from before its method runs.
    seats: Arc<()>,
    /// Number of events that were passed to the outboxes.
    sent: u64,
    /// The disconnect posts of earlier subscribers that have not become timers yet.
    released: VecDeque<PendingId>,
    /// The next run of each tick, by the name of its message.
    ticks: SortedMap<&'static str, Timer>,
    /// The last error of a tick that was logged.
    tick_error: Option<String>,
}

struct Outbox {
    process: Upid,
    events: UnboundedSender<Deliver>,
    unsent: Arc<AtomicUsize>,
    /// The disconnect posts of each subscriber.
    subscribers: SortedMap<u64, (Vec<PendingId>, Arc<()>)>,
}

/// A subscriber whose method is running, or not stored yet.
pub(crate) struct Joining {
    outbox: Upid,
    subscriber: u64,
    seat: Arc<()>,
    pub(crate) is_resumed: bool,
    /// Position of the last event after the method, and its disconnect posts.
    pub(crate) position: Position,
    pub(crate) posts: Vec<PendingId>,
    answer: Answer<Joined>,
}

impl Joining {
    pub(crate) fn fail(self, error: AskError) {
        self.answer.fail(error);
    }
}

fn size_of(events: &Events) -> usize {
    events.iter().map(|(_, value)| EVENT_BYTES + value.len()).sum()
}

/// Sends events to a feed, until there are no more or one message fails.
async fn forward(
    node: Node,
    feed: Pid<Feeding>,
    mut events: UnboundedReceiver<Deliver>,
    unsent: Arc<AtomicUsize>,
) {
    while let Some(mut message) = events.recv().await {
        let mut bytes = size_of(&message.events);
        while bytes < MESSAGE_BYTES
            && let Ok(next) = events.try_recv()
        {
            bytes += size_of(&next.events);
            message.events.extend(next.events);
            message.is_deleted = next.is_deleted;
        }
        if node.ask(&feed, message).await.is_err() {
            return;
        }
        unsent.fetch_sub(bytes, Relaxed);
    }
}

impl<A: Entity> Inner<A> {
    fn subscribers(&mut self) -> &mut Subscribers {
        self.subscribers.get_or_insert_default()
    }

    pub(crate) fn has_outboxes(&self) -> bool {
        self.subscribers.as_ref().is_some_and(|it| !it.outboxes.is_empty())
    }

    pub(crate) fn subscriber_count(&self) -> u64 {
        let outboxes = self.subscribers.iter().flat_map(|it| &it.outboxes);
        outboxes.map(|outbox| outbox.subscribers.len() as u64).sum()
    }

    fn outbox(&mut self, process: &Upid) -> Option<&mut Outbox> {
        self.subscribers().outboxes.iter_mut().find(|outbox| outbox.process == *process)
    }

    /// Starts the outbox for a feed, and returns its process.
    pub(crate) fn open_outbox(&mut self, feed: Upid, ctx: &mut Context<Shell<A>>) -> Upid {
        let ((events, receiver), unsent) = (unbounded_channel(), Arc::<AtomicUsize>::default());
        let exit = ctx.node().exit_of(&feed);
        let sending = forward(ctx.node().clone(), Pid::assume(feed), receiver, unsent.clone());
        let work = async move {
            tokio::select! {
                biased; // the same order in each run of a simulation
                _ = exit => {}
                () = sending => {}
            }
        };
        let process = spawn_worker(ctx.node(), Box::pin(work));
        let own = process.clone();
        ctx.defer_movable(ctx.node().exit_of(&own), move |shell, _, ctx| {
            shell.inner.disconnect(&own, None, ctx)
        });
        let outbox =
            Outbox { process: process.clone(), events, unsent, subscribers: SortedMap::new() };
        self.subscribers().outboxes.push(outbox);
        self.activity.set_subscribed(true);
        process
    }

    /// Called when the method of a subscriber is stored.
    pub(crate) fn joined(
        &mut self,
        joining: Joining,
        returned: Returned,
        ctx: &mut Context<Shell<A>>,
    ) {
        let Joining { outbox, subscriber, seat, is_resumed, position, posts, answer } = joining;
        let (reply, next) = (ByteBuf::from(returned.reply), self.subscribers().sent);
        match self.outbox(&outbox) {
            _ if returned.error.is_some() => answer.send(Joined::Refused(reply)),
            Some(outbox) => {
                outbox.subscribers.insert(subscriber, (posts, seat));
                answer.send(Joined::Accepted { reply, position, is_resumed, next });
                self.update_ticks(ctx);
            }
            None => self.release(posts, ctx),
        }
    }

    /// Removes subscribers of an outbox. `None`: all of them, and the outbox.
    pub(crate) fn disconnect(
        &mut self,
        process: &Upid,
        subscribers: Option<&[u64]>,
        ctx: &mut Context<Shell<A>>,
    ) {
        let Some(outbox) = self.outbox(process) else { return };
        let removed: Vec<_> = match subscribers {
            Some(numbers) => {
                numbers.iter().filter_map(|it| outbox.subscribers.remove(it)).collect()
            }
            None => std::mem::take(&mut outbox.subscribers).into_values().collect(),
        };
        if subscribers.is_none() {
            self.subscribers().outboxes.retain(|outbox| outbox.process != *process);
            self.activity.set_subscribed(self.has_outboxes());
            self.activity.update_seat(|| self.journal.stored_bytes());
        }
        self.release(removed.into_iter().flat_map(|(posts, _)| posts).collect(), ctx);
        self.update_ticks(ctx);
    }

    /// Lets disconnect posts run like due timers, and so before later calls.
    pub(crate) fn release(&mut self, posts: Vec<PendingId>, ctx: &mut Context<Shell<A>>) {
        if !posts.is_empty() {
            self.subscribers().released.extend(posts);
            self.ring_now(ctx);
        }
    }

    /// Returns true if [`set_released_timers`](Inner::set_released_timers) has work.
    pub(crate) fn has_released_posts(&self) -> bool {
        !self.life.is_closing()
            && self.subscribers.as_ref().is_some_and(|it| !it.released.is_empty())
    }

    /// Turns some of the released disconnect posts into timers. Call it between handlers.
    pub(crate) fn set_released_timers(&mut self) {
        let (now_ms, released) = (self.site.now_ms(), &mut self.subscribers().released);
        for id in Vec::from_iter(released.drain(..released.len().min(RELEASED_MAX))) {
            // A missing one was cancelled or replaced. Of those with one name, only the last one runs.
            if let Some(work) = self.journal.remove_pending(id)
                && let Pending { action, on_disconnect: Some(release) } = Arc::unwrap_or_clone(work)
                && release
                    .name
                    .as_deref()
                    .is_none_or(|name| self.journal.disconnect_post_named(name).is_none())
            {
                let name = release.name.unwrap_or_else(|| self.journal.new_timer_name());
                self.journal.set_released_timer(&name, action, release.due.delay(now_ms));
            }
        }
    }

    /// Sends the disconnect posts to other entities at once, because this one is deleted.
    pub(crate) fn send_owed_posts(&mut self) {
        for owed in self.journal.owed_posts() {
            self.send((owed.kind, &owed.key), owed.message, owed.body, owed.then);
        }
    }

    /// Sends the events of a method to the subscribers. Call it when the method is stored.
    pub(crate) fn send_events(
        &mut self,
        events: Events,
        is_deleted: bool,
        ctx: &mut Context<Shell<A>>,
    ) {
        let (subscribers, bytes) = (self.subscribers(), size_of(&events));
        let message = Deliver { first: subscribers.sent, events, is_deleted };
        subscribers.sent += message.events.len() as u64;
        let is_behind = |outbox: &&Outbox| {
            outbox.unsent.fetch_add(bytes, Relaxed) > UNSENT_MAX
                || outbox.events.send(message.clone()).is_err()
        };
        let behind: Vec<Upid> =
            subscribers.outboxes.iter().filter(is_behind).map(|it| it.process.clone()).collect();
        behind.iter().for_each(|process| self.disconnect(process, None, ctx));
    }

    /// Removes expired events from time to time. `before`: the retained events before the current method.
    pub(crate) fn remove_expired_events(
        &mut self,
        before: Option<Published>,
        ctx: &mut Context<Shell<A>>,
    ) {
        let Some(Published { expired, last }) = self.journal.record().published else { return };
        if expired / EXPIRED_MAX == before.map_or(0, |before| before.expired) / EXPIRED_MAX {
            return;
        }
        let (store, prefix) =
            (self.site.store().clone(), stream_prefix((A::KIND, self.site.key()), last.stream));
        let removal = async move {
            let _turn = store.removing_events.acquire().await;
            if let Err(error) = published::remove(&*store.storage, &prefix, expired).await {
                tracing::debug!(prefix, %error, "cannot remove expired events: they are removed with the next ones");
            }
        };
        self.hold(ctx, |_, ctx| ctx.defer_movable(removal, |_, (), _| {}));
    }

    /// Starts the ticks for the first subscriber, and stops them after the last one.
    fn update_ticks(&mut self, ctx: &mut Context<Shell<A>>) {
        let subscribers = self.subscribers();
        if subscribers.outboxes.iter().all(|outbox| outbox.subscribers.is_empty()) {
            std::mem::take(&mut subscribers.ticks)
                .into_values()
                .for_each(|timer| _ = ctx.cancel(timer));
        } else if subscribers.ticks.is_empty() {
            for method in A::METHODS.unwrap_or_default() {
                if let Some(every) = method.every {
                    self.plan_tick(method.message, Instant::now(), every, ctx);
                }
            }
        }
    }

    /// Plans a tick for the first multiple of its interval after `last` that has not passed.
    fn plan_tick(
        &mut self,
        name: &'static str,
        last: Instant,
        every: std::time::Duration,
        ctx: &mut Context<Shell<A>>,
    ) {
        let missed =
            (last.elapsed().as_micros() / every.as_micros()).min(u128::from(u32::MAX - 1)) as u32;
        let due = last + every * (missed + 1);
        let timer = ctx.after(due.saturating_duration_since(Instant::now()), move |shell, ctx| {
            let inner = &mut shell.inner;
            inner.plan_tick(name, due, every, ctx);
            if !inner.life.is_closing()
                && inner.journal.unstored() <= UNSTORED_MAX
                && inner.waiting_calls(false, ctx).is_none()
            {
                shell.call_directly((name, NO_ARGUMENTS), Direct::Tick(name), ctx);
            }
        });
        self.subscribers().ticks.insert(name, timer);
    }

    /// Logs the error of a tick, unless it repeats the last one.
    pub(crate) fn note_tick(&mut self, tick: &str, error: Option<String>) {
        if error.is_some() && self.subscribers().tick_error != error {
            tracing::warn!(
                kind = A::KIND,
                key = &**self.site.unescaped_key(),
                tick,
                error,
                "a tick has failed"
            );
            self.subscribers().tick_error = error;
        }
    }
}

impl<A: Entity> Shell<A> {
    /// Runs the method of a new subscriber.
    pub(crate) fn join(&mut self, join: Join, answer: Answer<Joined>, ctx: &mut Context<Self>) {
        let Join { outbox, subscriber, message, body, after, .. } = join;
        if self.inner.outbox(&outbox).is_none() {
            return answer.fail(AskError::NoProcess);
        }
        let seats = &self.inner.subscribers().seats;
        if Arc::strong_count(seats) > SUBSCRIBERS_MAX {
            return answer.send(Joined::Full);
        }
        let (seat, published) = (seats.clone(), self.inner.journal.record().published);
        let is_resumed = after.is_some_and(|after| Published::continues(published, after));
        let (position, posts) = (Position::START, Vec::new());
        let joining = Joining { outbox, subscriber, seat, is_resumed, position, posts, answer };
        self.call_directly((&message, &body), Direct::Join(joining), ctx);
    }
}
