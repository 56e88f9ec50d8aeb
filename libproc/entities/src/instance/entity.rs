//! The traits that users implement: an entity, and how it handles each message.

use std::collections::BTreeSet;
use std::time::Duration;

use libproc::{Soon, Speak, Wire};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::instance::method::{Method, StepOptions};
use crate::instance::scope::Scope;
use crate::instance::shell::Shell;
use crate::instance::timers::attempt::PreparedStep;

/// An actor with durable state. It is addressed by key, runs on one node of the cluster at a time,
/// and is restarted with its state on another node if that one fails.
///
/// The value itself is the state. It starts as the default and is changed only by events. Events
/// are stored in order and replayed when the entity is started again. From time to time a snapshot,
/// the encoded value, replaces them. Mark fields that must not be stored with `#[serde(skip)]`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an entity: add `#[entity]` to the `impl` block with its methods"
)]
pub trait Entity: Default + Serialize + DeserializeOwned + Send + Unpin + 'static {
    /// Name of this kind of entities, on every node and in the store. Must never change.
    const KIND: &'static str;

    /// Version of the stored state. Increase it when you remove a field or an event, or change its
    /// meaning. Nodes with a lower version then do not run entities that this version has stored.
    ///
    /// Added fields and events need no new version. During a rolling upgrade, older versions of the
    /// type run an entity as long as they know all of its events, and lose none of its fields. Exceptions are
    /// types with `#[serde(flatten)]` and enums with `#[serde(tag = …)]` or `#[serde(untagged)]`, whose fields
    /// serde does not list: increase the version when you add or rename one.
    const VERSION: u32 = 0;

    /// Time without messages after which the entity is stopped. It may take up to twice as long.
    /// The next message starts it again. An entity with a pending timer or ask is not stopped.
    const IDLE: Duration = Duration::from_secs(300);

    /// Time for which a [`RequestId`](crate::RequestId) is valid. Until then, a repeat of its request gets the
    /// stored reply. Later, it gets this reply or fails with [`Expired`](libproc::AskError::Expired). The clocks
    /// of clients must differ from those of the hosts by less than this.
    const REPLIES: Duration = Duration::from_secs(600);

    /// Minimum time for which the reply to a request with a [name](crate::RequestId::named) is kept. It is removed
    /// [`REPLIES`](Entity::REPLIES) and a minute later. A name has no age, so a repeat then counts as new.
    /// Each reply takes about 100 bytes of the store in addition to its value. A change applies only to new replies.
    const NAMED_REPLIES: Duration = Duration::from_secs(24 * 3600);

    /// Time after which an `async` handler is cancelled, and the entity is started again. Its ask fails with
    /// [`Lost`](libproc::AskError::Lost). `None`: no limit. A warning is logged after 30 seconds in any case.
    const HANDLER_LIMIT: Option<Duration> = None;

    /// True if each change also stores the state as JSON. With PostgreSQL as the store, the table `states` then has a
    /// row for each entity. Entities that exist already get theirs when they start the next time.
    const SQL: bool = false;

    /// The methods of an `#[entity]`. `None`: it was written in another way.
    #[doc(hidden)]
    const METHODS: Option<&'static [Method]> = None;

    /// Number of published events that are kept for subscribers that reconnect, and for lists.
    #[doc(hidden)]
    const RETAINED_EVENTS: u64 = 1000;

    #[doc(hidden)]
    const STEPS: &'static [StepOptions] = &[];

    /// Decodes a published event. `None`: it publishes none.
    #[doc(hidden)]
    const PUBLISHED: Option<values::Decoder<'static>> = None;

    /// Names of its indexes.
    #[doc(hidden)]
    const INDEXES: &'static [&'static str] = &[];

    /// Protocol of the messages that it handles.
    type Protocol: Speak<Shell<Self>>;

    /// Events that change the state; `()` if nothing is stored.
    type Event: Serialize + DeserializeOwned;

    /// Applies an event to the state. Runs again for every event when the entity is restarted, so
    /// it must not have side effects.
    fn apply(&mut self, event: Self::Event);

    /// Called once the state is restored, before the first message. To `await` something, use
    /// [`Scope::run_async`].
    ///
    /// An entity that has stored events, and ends while it still waits in an `async` handler or for an ask or a
    /// deferred future, is started again within seconds. Continue that work here.
    fn started(&mut self, _scope: &mut Scope<'_, Self>) {}

    /// Called when a reminder is due that was set with [`Scope::remind`]. The reminder is removed
    /// together with the events that this stores. If the node is lost before, it runs again.
    ///
    /// If this panics, it stores nothing, and the reminder is postponed: by five seconds at first, and twice as
    /// long each time, up to an hour.
    ///
    /// A reminder that crashes its node is postponed in the same way. If this stores nothing and waits in `run_async`,
    /// `defer` or an ask, the reminder runs again if that work is interrupted before it has stored something.
    /// Afterwards it does not run again: continue in `started`.
    fn reminded(&mut self, _name: &str, _scope: &mut Scope<'_, Self>) {}

    /// Decodes the arguments of the step with this name.
    #[doc(hidden)]
    fn prepare_step(name: &str, _body: &[u8]) -> PreparedStep {
        Err(format!("this version has no step `{name}`"))
    }

    /// Returns the decoder of the stored arguments of a step, or of a method that gets a reply in the argument `reply`.
    #[doc(hidden)]
    #[must_use]
    fn stored_arguments(_name: &str, _reply: Option<&str>) -> Option<values::Decoder<'static>> {
        None
    }

    /// Returns the entries of this state in its indexes, each as `NAME/HASH/ORDER`.
    #[doc(hidden)]
    fn index_entries(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }

    /// Adds the public methods to the description of an API.
    #[doc(hidden)]
    fn describe(_operations: &mut dyn std::any::Any) {}

    /// Names of the fields that an `Err` does not undo.
    #[doc(hidden)]
    const TRANSIENT: &'static [&'static str] = &[];

    /// Exchanges the transient fields of two states.
    #[doc(hidden)]
    fn swap_transient(&mut self, _other: &mut Self) {}

    /// Writes a published event as JSON.
    #[doc(hidden)]
    fn published_json(_event: &[u8]) -> Result<Vec<u8>, values::Error> {
        Err(values::Error::other_type(&"this version publishes no events"))
    }

    /// True if the type is not `Sync`, which shows cells that its `Serialize` hides.
    #[doc(hidden)]
    const HAS_CELL: bool = false;

    /// False if the block of `#[entity]` has no `reminded`.
    #[doc(hidden)]
    const HANDLES_REMINDERS: bool = true;
}

/// Handles messages of type `M`.
#[diagnostic::on_unimplemented(
    message = "the entity `{Self}` does not handle `{M}`",
    note = "each message of its protocol needs an `impl On<Message>`"
)]
pub trait On<M: Wire>: Entity {
    /// True if the method of this message returns a promise.
    #[doc(hidden)]
    const RETURNS_PROMISE: bool = false;

    /// Handles a message and returns the reply. The reply, and everything sent through `scope`, is
    /// held back until all events so far are stored.
    ///
    /// # Panics
    /// If neither this method nor [`respond`](On::respond) is implemented.
    fn on(&mut self, message: M, scope: &mut Scope<'_, Self>) -> M::Result {
        drop((message, scope));
        panic!("`On<{}>` implements neither `on` nor `respond`", M::NAME);
    }

    /// Handles a message whose reply may come later, for example after the answer of another entity.
    /// Implement this method instead of [`on`](On::on), and send the reply with [`Scope::answer`].
    fn respond(&mut self, message: M, scope: &mut Scope<'_, Self>) -> Soon<M::Result> {
        Soon::Now(self.on(message, scope))
    }
}
