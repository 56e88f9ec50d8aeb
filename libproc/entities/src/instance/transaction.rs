//! Runs a method of `#[entity]` as a transaction: its new state and all its effects are stored together, or none of
//! them.
//!
//! The crate `durable` collects the effects while the method runs. Nothing reaches the journal before the method has
//! returned.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use delivery::RequestId;
use libproc::__private::refuse;
use libproc::{AskError, Wire};
use values::Purpose;

use crate::forms::kept::Note;
use crate::forms::key::escape;
use crate::forms::pending::{Pending, Release};
use crate::forms::post::Continuation;
use crate::forms::published::Position;
use crate::forms::task;
use crate::forms::timer_action::{Task, TimerAction};
use crate::forms::timing::Due;
use crate::forms::work::name;
use crate::instance::entity::Entity;
use crate::instance::kind::has_promises;
use crate::instance::limits::{check_effects, check_values};
use crate::instance::method::{Effect, Message, Outgoing, OutgoingKind, Start, When};
use crate::instance::promises::SharedOutcomes;
use crate::instance::scope::Scope;
use crate::instance::subscribers::Events;

/// Size of a state from which each change is slow, and its maximum, in bytes. Each commit contains the whole state.
const STATE_WARNING: usize = 64 << 10;
const STATE_MAX: usize = 1 << 20;

/// The result of a handler.
#[derive(Default)]
pub(crate) struct Returned {
    /// Text of the `Err` or the panic of a method. `None`: it has succeeded.
    pub(crate) error: Option<String>,
    /// See [`Inner::encode_reply`](crate::instance::shell::Inner::encode_reply).
    pub(crate) reply: Vec<u8>,
}

#[doc(hidden)]
impl<A: Entity> Scope<'_, A> {
    /// Returns the key, the time in milliseconds since 1970, and the [context](crate::Store::with_context).
    pub fn surroundings(&self) -> (Arc<str>, u64, Option<Arc<dyn Any + Send + Sync>>) {
        let site = &self.inner.site;
        (site.unescaped_key().clone(), site.now_ms(), site.program().context.clone())
    }

    /// Returns the ids of the open promises. `None`: the kind has no promises.
    pub fn open_promises(&mut self) -> Option<Arc<BTreeSet<u128>>> {
        if const { has_promises::<A>() } { Some(self.inner.journal.open_promises()) } else { None }
    }

    /// Returns whether the subscriber of the current method has received all events. `None`: it has no subscriber.
    pub fn is_resumed(&mut self) -> Option<bool> {
        self.inner.handler.joining().map(|joining| joining.is_resumed)
    }

    /// Returns the encoded state, before a method that can change it.
    pub fn state_before(&mut self, state: &A) -> Bytes {
        self.inner.journal.current_state(|| checkpoint(state))
    }

    /// Makes the current method fail if it changes the state.
    pub fn forbid_changes(&mut self, state: &A) {
        self.inner.handler.audit().begin_read(state);
    }

    /// Runs `act` once everything so far is stored.
    pub fn when_stored(&mut self, act: impl FnOnce() + Send + 'static) {
        self.inner.hold(self.ctx, |_, _| act());
    }

    /// Encodes the reply of a method, for [`finish`](Scope::finish). `needs_value`: its JSON is not enough for an HTTP
    /// response.
    pub fn encode_reply<M: Wire>(
        &self,
        reply: &M::Result,
        needs_value: bool,
    ) -> Result<Vec<u8>, AskError> {
        self.inner.encode_reply::<M>(reply, needs_value)
    }

    /// Stores the state and the effects of a method, or undoes it if its `outcome` is the text of an error. If
    /// something cannot be stored, it undoes the method and ends the handler.
    /// `before`: `None` if it cannot change the state.
    pub fn finish(
        &mut self,
        state: &mut A,
        before: Option<&[u8]>,
        outcome: Result<Vec<Effect>, String>,
        reply: Result<Vec<u8>, AskError>,
    ) {
        let returned = reply.and_then(|reply| match outcome {
            Ok(effects) => {
                self.commit(state, before, effects).map(|()| Returned { error: None, reply })
            }
            Err(error) => Ok(Returned { error: Some(error), reply }),
        });
        if !matches!(returned, Ok(Returned { error: None, .. })) {
            // An entity whose state cannot be restored from its checkpoint is loaded again.
            if !restore(state, before) {
                match self.inner.journal.is_new() {
                    true => replace(state, A::default()),
                    false => {
                        self.inner.journal.distrust_state();
                        self.stop();
                        self.ctx.pause();
                    }
                }
            }
            if before.is_some() {
                self.inner.handler.audit().accept(state);
            }
        }
        self.inner.handler.set_returned(Some(returned.unwrap_or_else(|error| refuse(error))));
    }

    /// Returns the state that a successful method stores. `None`: it stores none.
    fn state_after(
        &self,
        state: &A,
        before: Option<&[u8]>,
        effects: &[Effect],
    ) -> Result<Option<Vec<u8>>, AskError> {
        let creates = |effect: &Effect| {
            matches!(
                effect,
                Effect::Keep(_) | Effect::Promise { .. } | Effect::Publish { is_stored: true, .. }
            ) || matches!(effect, Effect::Send(outgoing) if outgoing.needs_timer())
        };
        let is_first = self.inner.journal.has_unstored_values()
            && (before.is_some() || effects.iter().any(creates));
        if before.is_none() && !is_first
            || effects.iter().any(|effect| matches!(effect, Effect::Delete))
        {
            return Ok(None);
        }
        match self.inner.site.store().level().encode(&"the state", state, Purpose::Stored) {
            Ok(after) => Ok((is_first || Some(&after[..]) != before).then_some(after)),
            Err(_) if before.is_none_or(|before| checkpoint(state) == before) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Adds the state and the effects of a method to the journal. After an error, the journal is unchanged.
    fn commit(
        &mut self,
        state: &mut A,
        before: Option<&[u8]>,
        effects: Vec<Effect>,
    ) -> Result<(), AskError> {
        let store = self.inner.site.store();
        check_values(store.level(), &effects)?;
        // Below level 4, a late reply would create the entity again.
        if store.awaits_level() && effects.iter().any(|effect| matches!(effect, Effect::Delete)) {
            return Err(AskError::Busy);
        }
        let after = self.state_after(state, before, &effects)?;
        self.admit(
            before.zip(after.as_ref()).map(|(before, after)| (before.len(), after.len())),
            &effects,
        )?;
        if let Some(after) = after {
            self.inner.journal.replace_state(after.into());
        }
        if before.is_some() {
            self.inner.handler.audit().accept(state);
        }
        let (mut deletes, mut events) = (false, Events::new());
        let (published, mut has_changed) =
            (self.inner.journal.record().published, self.inner.journal.has_changed_state());
        let mut shared = match const { has_promises::<A>() } {
            true => SharedOutcomes::of(self.inner.site.store().level(), &effects),
            false => None,
        };
        for effect in effects {
            match effect {
                Effect::Send(outgoing) => self.send(outgoing),
                Effect::Cancel(name) => {
                    let name = name::of_given(&name);
                    self.inner.journal.set_action(&name, None);
                    self.inner.journal.cancel_disconnect_posts(&name);
                }
                Effect::Stop(name) => self.inner.stop_task(&name::of_given(&name)),
                Effect::Release(address) => self.inner.journal.note_file(&Note::Released(address)),
                Effect::Keep(event) => {
                    has_changed = true;
                    self.inner.keep_encoded(
                        state,
                        values::decode(&event).expect("the event was verified"),
                        event,
                    );
                }
                Effect::Publish { event, is_stored } => {
                    let position =
                        is_stored.then(|| self.inner.journal.publish(&event, A::RETAINED_EVENTS));
                    events.push((position, event.into()));
                }
                Effect::Promise { id, message, timeout, reply } => {
                    self.inner.open_promise(id, message, timeout, reply)
                }
                Effect::Resolve { id, reply } => {
                    self.inner.resolve(id, reply, shared.as_mut(), self.ctx)
                }
                Effect::Delete => deletes = true,
                Effect::Refuse(_) => unreachable!("`check_values` has failed"),
            }
        }
        if let Some(shared) = shared {
            shared.store(&mut self.inner.journal);
        }
        if deletes {
            for &id in self.open_promises().as_deref().into_iter().flatten() {
                self.inner.end_promise(&name::of_promise(id), None, self.ctx);
            }
            self.inner.send_owed_posts();
            self.erase();
        } else if has_changed && !A::INDEXES.is_empty() {
            self.inner.update_indexes(state);
        }
        if A::PUBLISHED.is_some() {
            self.inner.remove_expired_events(published, self.ctx);
            if let Some(joining) = self.inner.handler.joining() {
                let record = self.inner.journal.record();
                let start = Position::start(record.generation);
                joining.position = record.published.map_or(start, |it| it.last);
            }
            if self.inner.has_outboxes() && (deletes || !events.is_empty()) {
                self.inner
                    .hold(self.ctx, move |inner, ctx| inner.send_events(events, deletes, ctx));
            }
        }
        Ok(())
    }

    /// Checks the limits. `sizes`: those of the state before and after the method, if it has changed.
    fn admit(&self, sizes: Option<(usize, usize)>, effects: &[Effect]) -> Result<(), AskError> {
        let (before, after) = sizes.unwrap_or_default();
        if after > STATE_MAX.max(before) {
            return Err(AskError::StateTooLarge);
        }
        if before <= STATE_WARNING && after > STATE_WARNING {
            tracing::warn!(
                kind = A::KIND,
                key = self.key(),
                bytes = after,
                "a state is large, and each change stores all of it: split the entity before it reaches 1 MiB, or use events"
            );
        }
        if effects.is_empty() {
            return Ok(());
        }
        let (level, journal) = (self.inner.site.store().level(), &self.inner.journal);
        let growth = check_effects(level, effects)?;
        if growth.is_empty() {
            return Ok(());
        }
        let kept = |kind| journal.amount(kind, &growth.replaced);
        growth.admit(level, journal.limits_commits(), kept, journal.pending_bytes(&growth.replaced))
    }

    fn send(&mut self, outgoing: Outgoing) {
        let inner = &mut *self.inner;
        if !outgoing.needs_timer() {
            let (then, Message { kind, key, name, body }) =
                (outgoing.then.as_ref().map(continuation), outgoing.message);
            return inner.send((kind, &escape(&key)), name.to_owned(), body.into(), then);
        }
        let now_ms = inner.journal.handler_time(|| inner.site.now_ms());
        let action = timer_action(&outgoing, now_ms, inner.journal.length());
        let on_disconnect = outgoing.awaits_disconnect();
        let name = outgoing.name.as_deref().map(name::of_given);
        if let Some(name) = &name {
            inner.warn_about_name(name, &outgoing);
        }
        let journal = &mut inner.journal;
        let due = match outgoing.start().when() {
            Some(When::After(delay)) => Due::after(delay),
            Some(When::At(time)) => Due::at(time),
            None => Due::After(0),
        };
        if let Some(name) = name.as_ref().filter(|_| !on_disconnect) {
            journal.cancel_disconnect_posts(name);
        }
        if on_disconnect {
            name.iter().for_each(|name| journal.set_action(name, None));
            let id =
                journal.add_pending(Pending { action, on_disconnect: Some(Release { name, due }) });
            return inner.handler.joining().into_iter().for_each(|joining| joining.posts.push(id));
        }
        let name = name.unwrap_or_else(|| journal.new_timer_name());
        journal.set_action(&name, Some((action, due.delay(now_ms))));
        if matches!(outgoing.kind, OutgoingKind::Step(Start::Now)) {
            self.run_action(&name);
        }
    }
}

/// Encodes a state to notice and undo its changes. Events and `Default` can produce one that cannot be encoded.
pub(crate) fn checkpoint<A: Entity>(state: &A) -> Vec<u8> {
    values::encode(state, Purpose::Stored).unwrap_or_else(|_| values::outline(state))
}

/// Gives `state` its value before a method. Fields that are not stored keep their values, unless others have changed.
/// Returns false if that is not possible.
pub(crate) fn restore<A: Entity>(state: &mut A, before: Option<&[u8]>) -> bool {
    let changed = before.filter(|before| checkpoint(state) != *before);
    changed.is_none_or(|before| {
        values::decode(before).map(|restored| replace(state, restored)).is_ok()
    })
}

/// Replaces a state, except for its transient fields.
fn replace<A: Entity>(state: &mut A, mut restored: A) {
    restored.swap_transient(state);
    *state = restored;
}

/// `sequence` orders the tasks of the entity.
fn timer_action(outgoing: &Outgoing, now_ms: u64, sequence: u64) -> TimerAction {
    let (message, then) = (&outgoing.message, outgoing.then.as_ref().map(continuation));
    let task = match &outgoing.kind {
        OutgoingKind::Task(queueing) => Task::Command {
            id: task::new_id(queueing.class, queueing.rank, now_ms, sequence),
            on_start: queueing.on_start.as_ref().map(|receiver| Box::new(continuation(receiver))),
            hostname: None,
            watch: queueing
                .on_change
                .as_ref()
                .map(|receiver| Box::new(task::Watch::new(continuation(receiver)))),
        },
        OutgoingKind::Step(_) => {
            let idempotency_key = format!("{:032x}", RequestId::new().to_bits());
            Task::Step { idempotency_key, worker: None }
        }
        OutgoingKind::Post(_) => {
            Task::Post { kind: message.kind, key: escape(&message.key).into_owned() }
        }
    };
    let action = TimerAction::new(task, message.name.to_owned(), message.body.clone(), then);
    // A delay ends the trace. Otherwise that of a periodic timer would never end.
    if matches!(outgoing.start(), Start::Now) { action.traced() } else { action }
}

fn continuation((message, field): &(Message, &'static str)) -> Continuation {
    Continuation {
        kind: message.kind,
        key: escape(&message.key).into_owned(),
        message: message.name.to_owned(),
        body: message.body.clone().into(),
        field: (*field).to_owned(),
        mark: None,
    }
}
