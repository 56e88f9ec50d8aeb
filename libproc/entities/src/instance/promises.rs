//! Replies that a later method gives. A promise is stored with its caller, and the reply after a timeout.
//!
//! Nothing waits in the entity for long. A caller gets [`AskError::Pending`] every few seconds, and then repeats its
//! request, which finds the open promise or its stored outcome on any instance. A caller that has reserved too little
//! memory for the outcome gets [`AskError::NeedsRoom`], and then [asks by its request id](crate::client::outcomes).

use std::time::Duration;

use bytes::Bytes;
use delivery::RequestId;
use libproc::Soon;
use libproc::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;
use small_code::SortedMap;

use crate::forms::fingerprint::Fingerprint;
use crate::forms::level::Level;
use crate::forms::outcome;
use crate::forms::timer_action::{Task, TimerAction};
use crate::forms::timing::Due;
use crate::forms::work::{Call, StoredWork, name};
use crate::instance::entity::Entity;
use crate::instance::kind::has_promises;
use crate::instance::limits::shared_outcomes;
use crate::instance::method::Effect;
use crate::instance::once::{Asker, asker};
use crate::instance::origin::Origin;
use crate::instance::shell::{Inner, Shell};
use crate::node::reply_sizes;
use crate::routing::protocol::AwaitOutcome;
use crate::storage::journal::Journal;
use crate::storage::replies::Recalled;

/// Maximum time for which a request waits in the entity.
const WAIT: Duration = Duration::from_secs(5);

/// The [shared outcomes](outcome) of one method.
pub(crate) struct SharedOutcomes(SortedMap<Bytes, Receivers>);

/// The callers that have received a shared outcome so far.
#[derive(Default)]
pub(crate) struct Receivers {
    /// The first request without a name, and the first with one. Their replies are kept for different times.
    requests: [Option<RequestId>; 2],
    /// The variable of the outcome, and the names of its posts. `None`: it has no post.
    posts: Option<(String, Vec<String>)>,
}

impl SharedOutcomes {
    /// Returns `None` if a store of this level needs a copy for each caller.
    pub(crate) fn of(level: Level, effects: &[Effect]) -> Option<SharedOutcomes> {
        let values = (level >= Level::Four).then(|| shared_outcomes(effects))?.into_keys();
        Some(SharedOutcomes(values.map(|value| (value.clone(), Receivers::default())).collect()))
    }

    /// Call this after the last promise of the method has ended.
    pub(crate) fn store(self, journal: &mut Journal) {
        for (value, Receivers { posts, .. }) in self.0 {
            journal.keep_replies_together();
            if let Some((name, readers)) = posts {
                outcome::addition(&name, value, &readers)
                    .into_iter()
                    .for_each(|it| journal.add(it));
            }
        }
    }
}

impl<A: Entity> Inner<A> {
    /// Stores a promise for the caller of the current method.
    pub(crate) fn open_promise(
        &mut self,
        id: u128,
        message: &str,
        timeout: Duration,
        reply: Vec<u8>,
    ) {
        let (caller, then) = match self.handler.origin() {
            Some(Origin::Request(request, message)) => (Some((*request, message.clone())), None),
            Some(Origin::Post(stored)) => (None, stored.post.then.as_deref().cloned()),
            Some(Origin::Timer(post)) => (None, post.then.as_deref().cloned()),
            Some(Origin::Reminder { .. } | Origin::Direct) | None => (None, None),
        };
        let action = TimerAction::new(Task::Promise { caller }, message.to_owned(), reply, then);
        let delay = Due::after(timeout).delay(self.journal.handler_time(|| self.site.now_ms()));
        self.journal.set_action(&name::of_promise(id), Some((action.traced(), delay)));
    }

    /// Ends a promise with an outcome of the current method.
    pub(crate) fn resolve(
        &mut self,
        id: u128,
        reply: Bytes,
        shared: Option<&mut SharedOutcomes>,
        ctx: &mut Context<Shell<A>>,
    ) {
        let receivers = shared.and_then(|shared| shared.0.get_mut(&reply));
        self.end_promise(&name::of_promise(id), Some((reply, receivers)), ctx);
    }

    /// Ends the promise whose timer has this name. `reply` is the encoded outcome and, if several promises share that
    /// outcome, its receivers so far. `None`: the caller gets the error that was stored with the promise.
    pub(crate) fn end_promise(
        &mut self,
        name: &str,
        reply: Option<(Bytes, Option<&mut Receivers>)>,
        ctx: &mut Context<Shell<A>>,
    ) {
        let Some(StoredWork::Promise { caller, call: Call { body, then, trace, .. }, .. }) =
            self.journal.whole_work(name)
        else {
            return;
        };
        let _trace = trace.enter();
        let (reply, mut shared) = reply.unwrap_or_else(|| (body.into_vec().into(), None));
        self.journal.set_action(name, None);
        match (then, &mut shared) {
            (Some(then), Some(shared)) => {
                let first = || (outcome::new_name(A::KIND, self.site.key()), Vec::new());
                let (variable, readers) = shared.posts.get_or_insert_with(first);
                readers.push(self.send_shared(&then, variable.clone()));
            }
            (Some(then), None) => self.send_reply(&then, &reply),
            (None, _) => {}
        }
        if let Some((request, message)) = caller {
            let first = shared.map_or(request, |shared| {
                *shared.requests[usize::from(request.is_named())].get_or_insert(request)
            });
            let stored = if first == request { reply.to_vec() } else { outcome::reference(first) };
            self.remember_first(request, message, stored);
            self.journal.spare_last_reply(self.site.now_ms());
            self.hold(ctx, move |inner, ctx| {
                for asker in inner.backlog.take_askers(request) {
                    let fits = reply_sizes::check(reply.len(), asker.room);
                    if fits.is_err() {
                        let (store, key) = (inner.site.store(), inner.site.key().to_owned());
                        let caller = (A::KIND, key, request.to_bits());
                        store.outcome_cache.add(
                            ctx.node(),
                            store.residents.limit(),
                            caller,
                            &reply,
                        );
                    }
                    asker.send(&fits.map(|()| reply.to_vec()));
                }
            });
        }
    }

    /// Answers a repeated request whose promise is still open. Returns `None` for any other request.
    pub(crate) fn attach<M: Wire>(
        &mut self,
        request: RequestId,
        message: &M,
        ctx: &mut Context<Shell<A>>,
    ) -> Option<Later<M::Result>> {
        let room = self.handler.reply_room();
        if self.journal.promised_message(request)?.differs_from(&Fingerprint::of(message)) {
            return Some(Later::failed(AskError::IdReused));
        }
        let (asker, later) = asker(false, room);
        if room == reply_sizes::UNTIL_STORED {
            self.hold(ctx, move |inner, ctx| inner.await_outcome(request, asker, ctx));
        } else {
            self.await_outcome(request, asker, ctx);
        }
        Some(later)
    }

    /// Like [`attach`](Inner::attach), for a caller that has dropped its message.
    pub(crate) fn attach_by_id(
        &mut self,
        &AwaitOutcome { request, room, .. }: &AwaitOutcome,
        answer: Answer<ByteBuf>,
        ctx: &mut Context<Shell<A>>,
    ) {
        if const { !has_promises::<A>() } {
            return answer.fail(AskError::NotAccepted);
        }
        self.activity.note_use();
        let asker = Asker::of_bytes(answer, room);
        match self.journal.promised_message(request) {
            Some(_) => self.await_outcome(request, asker, ctx),
            None => self.hold(ctx, move |inner, ctx| inner.send_outcome(request, asker, ctx)),
        }
    }

    /// Gives an asker the stored outcome of a promise that has ended.
    fn send_outcome(&mut self, request: RequestId, asker: Asker, ctx: &Context<Shell<A>>) {
        let (store, room) = (self.site.store(), asker.room);
        if self.is_over() {
            return asker.send(&Err(AskError::NoProcess));
        }
        let outcome = match self.journal.recall(request, self.site.now_ms()) {
            Recalled::Unloaded(reply) => {
                return asker.load(ctx.node(), store.clone(), reply.clone());
            }
            Recalled::Replied(reply) => {
                reply_sizes::check(reply.len(), room).map(|()| reply.to_vec())
            }
            Recalled::Erased => Err(AskError::Erased),
            Recalled::New | Recalled::Full | Recalled::Begun | Recalled::Expired => {
                Err(AskError::Expired)
            }
        };
        asker.send(&outcome);
    }

    /// Gives an asker the outcome of an open promise, or [`AskError::Pending`] after a while. An asker that only waits
    /// until the promise is stored gets its answer at once.
    fn await_outcome(&mut self, request: RequestId, asker: Asker, ctx: &mut Context<Shell<A>>) {
        if asker.room == reply_sizes::UNTIL_STORED {
            return asker.send(&Err(AskError::NeedsRoom(0)));
        }
        if !self.backlog.has_any_askers() {
            ctx.after(WAIT, |shell, _| {
                shell
                    .inner
                    .backlog
                    .take_all_askers()
                    .for_each(|asker| asker.send(&Err(AskError::Pending)));
            });
        }
        self.backlog.add_asker(request, asker);
    }

    /// Completes a message whose method has returned a promise, and returns the first answer for its caller.
    pub(crate) fn promised<R: Serialize + DeserializeOwned + Send + 'static>(
        &mut self,
        origin: Option<Origin>,
        ctx: &mut Context<Shell<A>>,
    ) -> Soon<R> {
        match origin {
            Some(Origin::Request(request, _))
                if self.journal.promised_message(request).is_some() =>
            {
                let (asker, later) = asker(false, self.handler.reply_room());
                // Held, so that the caller learns why its promise cannot be stored.
                self.hold(ctx, move |inner, ctx| inner.await_outcome(request, asker, ctx));
                return Soon::Later(later);
            }
            // The method has resolved it.
            Some(Origin::Request(request, _)) => {
                let room = self.handler.reply_room();
                if let Recalled::Replied(outcome) = self.journal.recall(request, self.site.now_ms())
                    && let Err(error) = reply_sizes::check(outcome.len(), room)
                {
                    return self.fail_after_write(error, ctx);
                }
                if let Some(reply) = self.replied(request) {
                    return Soon::Now(reply);
                }
            }
            Some(Origin::Post(stored)) => {
                stored.post.mark.iter().for_each(|mark| self.journal.retire_mark(mark));
                self.journal.add(stored.removal());
            }
            _ => {}
        }
        let (answer, later) = Later::new();
        self.hold(ctx, |_, _| answer.fail(AskError::Pending));
        Soon::Later(later)
    }
}
