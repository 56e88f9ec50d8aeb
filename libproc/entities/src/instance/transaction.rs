//! Runs a method of `#[entity]` as a transaction: its new state and all its effects are stored together, or none of
//! them.
//!
//! The crate `durable` collects the effects while the method runs. Nothing reaches the journal before the method has
//! returned.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use delivery::RequestId;
use libproc::__private::refuse;
use libproc::{AskError, Wire};
use serde::{Deserialize, Deserializer, Serialize, de};
use values::Purpose;

use crate::forms::key::{escape, is_valid_key};
use crate::forms::level::Level;
use crate::forms::post::Continuation;
use crate::forms::timer_action::{Task, TimerAction};
use crate::forms::timing::Delay;
use crate::instance::entity::Entity;
use crate::instance::posts::sending::check_limits;
use crate::instance::scope::Scope;

/// Size of a state from which each change is slow, and its maximum, in bytes. Each commit contains the whole state.
const STATE_WARNING: usize = 64 << 10;
const STATE_MAX: usize = 1 << 20;
/// Maximum size of the timers and steps of an entity, in bytes. Each commit contains all of them.
const TIMERS_MAX: usize = 256 << 10;
/// Longest delay in milliseconds: a century. Longer ones would overflow timers.
const DELAY_MAX_MS: u128 = 100 * 365 * 24 * 3_600_000;

/// Describes a method of `#[entity]`.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Method {
    /// Name in Rust.
    pub name: &'static str,
    /// Name of its message.
    pub message: &'static str,
    /// True if it is served over HTTP.
    pub is_public: bool,
    /// True if it can change nothing.
    pub is_read: bool,
    /// True if it returns `Result<T, Failure>`.
    pub is_fallible: bool,
}

impl Method {
    pub const fn new(name: &'static str, message: &'static str) -> Method {
        Method { name, message, is_public: false, is_read: false, is_fallible: false }
    }

    pub const fn public(self, is_public: bool) -> Method {
        Method { is_public, ..self }
    }

    pub const fn read(self, is_read: bool) -> Method {
        Method { is_read, ..self }
    }

    pub const fn fallible(self, is_fallible: bool) -> Method {
        Method { is_fallible, ..self }
    }
}

/// The type of the events of an `#[entity]` that declares none. It accepts no stored event, so that none is skipped.
#[doc(hidden)]
#[derive(Serialize)]
pub struct NoEvent(());

impl<'de> Deserialize<'de> for NoEvent {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<NoEvent, D::Error> {
        Err(de::Error::custom(
            "it has stored events, so its type needs `#[entity(event = …)]` and its method `apply`",
        ))
    }
}

/// A message to an entity.
#[doc(hidden)]
pub struct Message {
    pub kind: &'static str,
    pub key: String,
    pub name: &'static str,
    pub body: Vec<u8>,
}

/// A post or a step.
#[doc(hidden)]
pub struct Outgoing {
    pub message: Message,
    pub is_step: bool,
    /// Receives the reply, in the field with this name.
    pub then: Option<(Message, &'static str)>,
    pub delay: Option<Duration>,
    pub name: Option<String>,
}

/// A request of a method.
#[doc(hidden)]
pub enum Effect {
    Send(Outgoing),
    /// Removes the timer or the step with this name.
    Cancel(String),
    /// An encoded event.
    Keep(Vec<u8>),
    Delete,
    /// Fails the method, because an event or the arguments of a post cannot be stored.
    Refuse(AskError),
}

/// The result of a handler.
#[derive(Default)]
pub(crate) struct Returned {
    /// Text of the `Err` of a method. `None`: it has succeeded.
    pub(crate) error: Option<String>,
    /// See [`Inner::encode_reply`](crate::instance::shell::Inner::encode_reply).
    pub(crate) reply: Vec<u8>,
}

impl Outgoing {
    fn needs_timer(&self) -> bool {
        self.is_step || self.delay.is_some() || self.name.is_some()
    }
}

/// Returns the name in the record for a name of the program. Unnamed posts and steps have `#` in place of `=`.
fn stored_name(name: &str) -> String {
    format!("scheduled:={name}")
}

#[doc(hidden)]
impl<A: Entity> Scope<'_, A> {
    /// Returns the key, the time in milliseconds since 1970, and the [context](crate::Store::set_context).
    pub fn surroundings(&self) -> (Arc<str>, u64, Option<Arc<dyn Any + Send + Sync>>) {
        let store = self.inner.site.store();
        (self.inner.site.unescaped_key().clone(), store.now_ms(), store.context.get().cloned())
    }

    /// Returns the encoded state, before a method that can change it.
    pub fn state_before(&mut self, state: &A) -> Bytes {
        self.inner.journal.current_state(|| checkpoint(state))
    }

    /// Runs `act` once everything so far is stored.
    pub fn when_stored(&mut self, act: impl FnOnce() + Send + 'static) {
        self.inner.hold(self.ctx, |_, _| act());
    }

    /// Encodes the reply of a method, for [`finish`](Scope::finish).
    pub fn encode_reply<M: Wire>(&self, reply: &M::Result) -> Result<Vec<u8>, AskError> {
        self.inner.encode_reply::<M>(reply)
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
                    true => *state = A::default(),
                    false => {
                        self.inner.journal.distrust_state();
                        self.stop();
                        self.ctx.pause();
                    }
                }
            }
            self.inner.handler.audit().accept(state);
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
            matches!(effect, Effect::Keep(_))
                || matches!(effect, Effect::Send(outgoing) if outgoing.needs_timer())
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
        check_values(self.inner.site.store().level(), &effects)?;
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
        let mut deletes = false;
        for effect in effects {
            match effect {
                Effect::Send(outgoing) => self.send(outgoing),
                Effect::Cancel(name) => self.inner.journal.set_action(&stored_name(&name), None),
                Effect::Keep(event) => {
                    self.inner.keep_encoded(
                        state,
                        values::decode(&event).expect("the event was verified"),
                        event,
                    );
                }
                Effect::Delete => deletes = true,
                Effect::Refuse(_) => unreachable!("`check_values` has failed"),
            }
        }
        if deletes {
            self.erase();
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
        let (added, replaced) = check_effects(effects)?;
        let kept = || self.inner.journal.action_bytes(|name| replaced.iter().any(|it| it == name));
        match added > 0 && added + kept() > TIMERS_MAX {
            true => Err(AskError::StateTooLarge),
            false => Ok(()),
        }
    }

    fn send(&mut self, outgoing: Outgoing) {
        let inner = &mut *self.inner;
        if !outgoing.needs_timer() {
            let (then, Message { kind, key, name, body }) =
                (continuation(&outgoing), outgoing.message);
            return inner.send((kind, &escape(&key)), name.to_owned(), body.into(), then);
        }
        let (action, Outgoing { delay, name, is_step, .. }) = (timer_action(&outgoing), outgoing);
        let journal = &mut inner.journal;
        let name = match name {
            Some(name) => stored_name(&name),
            None => format!("scheduled:#{:08x}{:012x}", journal.epoch(), journal.length()),
        };
        // Rounded up, because the clock is rounded down.
        let delay_ms = delay.map_or(0, |delay| delay.as_micros().div_ceil(1000) + 1);
        let from_ms = journal.handler_time(|| inner.site.now_ms());
        let due = Delay::new(from_ms, delay_ms.min(DELAY_MAX_MS) as u64);
        journal.set_action(&name, Some((action, due)));
        if is_step && delay.is_none() {
            self.run_action(&name, 0);
        }
    }
}

/// Fails if one of these effects cannot be stored at this level.
fn check_values(level: Level, effects: &[Effect]) -> Result<(), AskError> {
    effects.iter().try_for_each(|effect| match effect {
        Effect::Refuse(error) => Err(error.clone()),
        Effect::Keep(event) => level.admit(&"an event", event),
        Effect::Send(outgoing) => {
            let subject = format_args!("the post or step `{}`", outgoing.message.name);
            if outgoing.needs_timer() || outgoing.then.is_some() {
                level.require(Level::Two, &subject)?;
            }
            outgoing
                .then
                .iter()
                .try_for_each(|(message, _)| level.admit(&subject, &message.body))?;
            level.admit(&subject, &outgoing.message.body)
        }
        Effect::Cancel(_) | Effect::Delete => Ok(()),
    })
}

/// Encodes a state to notice and undo its changes. Events and `Default` can produce one that cannot be encoded.
pub(crate) fn checkpoint<A: Entity>(state: &A) -> Vec<u8> {
    values::encode(state, Purpose::Stored).unwrap_or_else(|_| values::outline(state))
}

/// Gives `state` its value before a method. Fields that are not stored keep their values, unless others have changed.
/// Returns false if that is not possible.
pub(crate) fn restore<A: Entity>(state: &mut A, before: Option<&[u8]>) -> bool {
    let changed = before.filter(|before| checkpoint(state) != *before);
    changed.is_none_or(|before| values::decode(before).map(|restored| *state = restored).is_ok())
}

fn timer_action(outgoing: &Outgoing) -> TimerAction {
    let (message, then) = (&outgoing.message, continuation(outgoing));
    let task = match outgoing.is_step {
        true => {
            let idempotency_key = format!("{:032x}", RequestId::new().to_bits());
            Task::Step { idempotency_key }
        }
        false => Task::Post { kind: message.kind, key: escape(&message.key).into_owned() },
    };
    TimerAction { task, message: message.name.to_owned(), body: message.body.clone().into(), then }
}

fn continuation(outgoing: &Outgoing) -> Option<Continuation> {
    outgoing.then.as_ref().map(|(message, field)| Continuation {
        kind: message.kind,
        key: escape(&message.key).into_owned(),
        message: message.name.to_owned(),
        body: message.body.clone().into(),
        field: (*field).to_owned(),
    })
}

/// Returns the size in bytes of the timers and steps among some effects, and the names that they replace or
/// remove.
///
/// # Panics
/// If the effects contradict each other.
fn check_effects(effects: &[Effect]) -> Result<(usize, Vec<String>), AskError> {
    let deletes = effects.iter().any(|effect| matches!(effect, Effect::Delete));
    let (mut added, mut replaced, mut posts) = (0, Vec::new(), 0);
    for effect in effects {
        let outgoing = match effect {
            Effect::Send(outgoing) => outgoing,
            Effect::Cancel(name) => {
                replaced.push(stored_name(name));
                continue;
            }
            Effect::Keep(_) | Effect::Delete | Effect::Refuse(_) => continue,
        };
        let then = outgoing.then.as_ref().map(|(message, _)| message);
        for message in [Some(&outgoing.message), then].into_iter().flatten() {
            if !is_valid_key(message.kind, &message.key) {
                return Err(AskError::InvalidReceiver);
            }
            check_limits(message.body.len(), posts)?;
        }
        posts += 1;
        if outgoing.needs_timer() {
            assert!(
                !deletes,
                "`{}` would be deleted with its entity before it runs: delete the entity in a later method, such as that of `.then`",
                outgoing.message.name
            );
            added += timer_action(outgoing).size();
            replaced.extend(outgoing.name.as_deref().map(stored_name));
        }
    }
    Ok((added, replaced))
}
