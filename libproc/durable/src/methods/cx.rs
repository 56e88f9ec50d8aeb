//! The context of a method. It collects what the method asks for, which is stored when the method returns.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use entities::__private::{
    Effect, Message, Outgoing, OutgoingKind, Queueing, Start, When, encode, encode_post,
};
use entities::{Entity, Scope};
use libproc::metrics::Counter;
use libproc::{Accepts, AskError, Later, Soon, Wire};
use serde::Serialize;
use serde::de::DeserializeOwned;
use small_code::SortedSet;
use tracing::span::EnteredSpan;
use values::Purpose;

use crate::methods::promise::Promise;
use crate::methods::shared::{self, Shared};
use crate::methods::subscription::Publishes;
use crate::methods::tasks::{Exit, Started, Status, Task};
use crate::methods::{Methods, log};

/// The context of a method: its key, the time, and posts to other entities.
///
/// Posts, steps and deletions are stored together with the new state when the method returns. After `Err` or a panic,
/// none of them happens.
pub struct Cx<A> {
    inner: Inner,
    of: PhantomData<fn() -> A>,
}

struct Inner {
    key: Arc<str>,
    now_ms: u64,
    shared: Option<Arc<Shared>>,
    /// The encoded state before the method. `None`: the method cannot change it.
    before: Option<Bytes>,
    /// See [`Cx::is_resumed`]. `None`: the method has no subscriber.
    is_resumed: Option<bool>,
    /// `None`: no promise was open before the method, and it has used none.
    promises: RefCell<Option<Box<Promises>>>,
    effects: RefCell<Vec<Effect>>,
    counts: RefCell<Vec<(Counter, u64)>>,
    _span: EnteredSpan,
}

#[derive(Default)]
struct Promises {
    /// Ids of the promises that were open before the method, and of those that it has opened and ended.
    before: Arc<BTreeSet<u128>>,
    opened: Vec<u128>,
    ended: BTreeSet<u128>,
    /// The outcomes that the method has given. Equal ones share their memory.
    outcomes: SortedSet<Bytes>,
}

impl Promises {
    /// Returns false if the promise is not open.
    fn end(&mut self, id: u128) -> bool {
        (self.before.contains(&id) || self.opened.contains(&id)) && self.ended.insert(id)
    }

    fn intern(&mut self, outcome: Vec<u8>) -> Bytes {
        self.outcomes.get(&outcome[..]).cloned().unwrap_or_else(|| {
            let outcome = Bytes::from(outcome);
            self.outcomes.insert(outcome.clone());
            outcome
        })
    }
}

impl<A> Cx<A> {
    /// Returns the key of this entity.
    pub fn key(&self) -> &str {
        &self.inner.key
    }

    /// Returns the time at which the method began. In [tests](crate::App::test) it follows the simulated clock.
    pub fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.inner.now_ms)
    }

    /// Returns the methods of another entity. Calling one [posts](crate::guide::posts) a message: it is stored with
    /// this method's changes, and handled exactly once.
    ///
    /// If the key is empty or too long, this method stores nothing, and its call fails with status 400.
    ///
    /// # Panics
    /// If `B` was not added with [`App::entity`](crate::App::entity).
    #[track_caller]
    pub fn post<B: Methods>(&self, key: impl AsRef<str>) -> B::Posts<'_> {
        B::__posts(self.inner.recipient(B::KIND_NAME, key.as_ref()))
    }

    /// Like [`post`](Cx::post), for this entity. It also has its [steps](crate::guide::steps).
    pub fn me(&self) -> A::OwnPosts<'_>
    where
        A: Methods,
    {
        A::__own_posts(self.inner.recipient(A::KIND_NAME, self.key()))
    }

    /// Posts a message to an entity that was written with the macro `entity!`.
    ///
    /// # Panics
    /// Like [`post`](Cx::post).
    #[track_caller]
    pub fn send<B: Entity, M: Wire>(&self, key: impl AsRef<str>, message: M) -> Post<'_, NoReply>
    where
        B::Protocol: Accepts<M>,
    {
        let recipient = self.inner.recipient(B::KIND, key.as_ref());
        Post {
            handle: recipient.add(M::NAME, encode_post(&message), OutgoingKind::Post(Start::Now)),
            of: PhantomData,
        }
    }

    /// Starts a [task](crate::guide::tasks) once the changes of this method are stored.
    ///
    /// In a program that is deployed without `--tasks`, this method stores nothing, and its call fails with status 507.
    pub fn run(&self, task: Task) -> Run<'_>
    where
        A: Methods,
    {
        let text = "this program may not start tasks: deploy it with `tepui actors deploy --tasks`";
        let body = match self
            .inner
            .shared
            .as_ref()
            .is_some_and(|shared| shared.runs_tasks.load(Relaxed))
        {
            true => encode(&"a task", &task, Purpose::Stored),
            false => Err(AskError::LimitExceeded(Box::new(text.to_owned()))),
        };
        let (class, rank) = task.place_in_queue();
        let has_options = !task.options.is_empty();
        let queueing = Queueing { class, rank, on_start: None, on_change: None, has_options };
        let kind = OutgoingKind::Task(Box::new(queueing));
        let handle = self.inner.recipient(A::KIND_NAME, self.key()).add("task", body, kind);
        Run(Post { handle, of: PhantomData })
    }

    /// Ends the task with this [name](Run::named) within its [stop timeout](Task::stop_timeout), without a retry.
    /// Unlike after [`cancel`](Cx::cancel), its [`Exit`] still arrives. No effect if no task has this name.
    pub fn stop(&self, name: impl Into<String>) {
        self.inner.effects.borrow_mut().push(Effect::Stop(name.into()));
    }

    /// Lets a file expire that a task of this entity has [kept](crate::guide::tasks#results). If several of its tasks
    /// have returned this address, release it once for each. No effect on the files of other entities.
    pub fn release_file(&self, address: impl Into<String>) {
        self.inner.effects.borrow_mut().push(Effect::Release(address.into()));
    }

    /// Removes the timer, step or task with this [name](Post::named). No effect if there is none, or if its
    /// message has left for another entity. A running attempt continues unless its step is `cancellable`, and its
    /// result is discarded.
    pub fn cancel(&self, name: impl Into<String>) {
        self.inner.effects.borrow_mut().push(Effect::Cancel(name.into()));
    }

    /// Deletes this entity when the method returns: its state, its timers, its steps, its published events and the
    /// values of its stored replies. Its promises end with their errors, and its subscriptions with status 410. Its
    /// disconnect posts to others are sent, and [replies to its work](crate::guide::posts#deleting-an-entity) are
    /// dropped. Other posts are still delivered. The next message finds the default state.
    ///
    /// The result of a [promise](crate::guide::promises) is kept until three minutes after that promise has ended.
    pub fn delete(&self) {
        self.inner.effects.borrow_mut().push(Effect::Delete);
    }

    /// Stores an [event](crate::guide::entities#large-states), and applies it when the method returns.
    pub fn keep(&self, event: A::Event)
    where
        A: Entity,
    {
        self.inner.add(encode(&"an event", &event, Purpose::Stored), Effect::Keep);
    }

    /// Opens a [promise](crate::guide::promises), which this method must return. Its caller waits until a method
    /// [resolves](Cx::resolve) it, or gets `error` after `timeout`.
    #[must_use = "the method must return its promise"]
    pub fn promise<T, E>(&self, timeout: Duration, error: E) -> Promise<T, E>
    where
        T: Serialize + DeserializeOwned,
        E: Serialize + DeserializeOwned,
    {
        let id = libproc::env::random();
        let reply = encode(&"the error of a promise", &Err::<T, E>(error), Purpose::Reply);
        self.inner.add(reply, |reply| Effect::Promise { id, message: "", timeout, reply });
        self.inner.promises.borrow_mut().get_or_insert_default().opened.push(id);
        Promise::with_id(id)
    }

    /// Ends a promise of this entity, and gives its caller the outcome. Returns false, and does nothing, if the promise
    /// has already ended or belongs to another entity.
    pub fn resolve<T, E>(&self, promise: Promise<T, E>, outcome: Result<T, E>) -> bool
    where
        T: Serialize + DeserializeOwned,
        E: Serialize + DeserializeOwned,
    {
        let (id, mut promises) = (promise.id, self.inner.promises.borrow_mut());
        let promises = promises.get_or_insert_default();
        if !promises.end(id) {
            return false;
        }
        let reply = encode(&"the outcome of a promise", &outcome, Purpose::Reply);
        self.inner.add(reply, |reply| Effect::Resolve { id, reply: promises.intern(reply) });
        true
    }

    /// Stores an event, and sends it to all [subscribers](crate::guide::subscriptions). Those that are disconnected
    /// receive it when they return.
    pub fn publish(&self, event: <A as Publishes>::Event)
    where
        A: Publishes,
    {
        let event = encode(&"an event", &A::__wrap(event), Purpose::Stored);
        self.inner.add(event, |event| Effect::Publish { event, is_stored: true });
    }

    /// Sends an event to the subscribers that are connected, without storing it.
    pub fn broadcast(&self, event: <A as Publishes>::Event)
    where
        A: Publishes,
    {
        let event = encode(&"an event", &A::__wrap(event), Purpose::Stored);
        self.inner.add(event, |event| Effect::Publish { event, is_stored: false });
    }

    /// Returns true in a subscription method whose subscriber receives all stored events that it has missed. Its
    /// snapshot can then omit what they contain.
    pub fn is_resumed(&self) -> bool {
        self.inner.is_resumed == Some(true)
    }

    /// Returns the value of this type that was passed to [`App::with`](crate::App::with), such as settings.
    ///
    /// # Panics
    /// If there is none.
    #[track_caller]
    pub fn get<T: 'static>(&self) -> &T {
        shared::value(self.inner.shared.as_deref())
    }

    /// Adds to a counter of `/metrics`, once the changes of this method are stored.
    ///
    /// # Panics
    /// If the name has other characters than letters, digits and `_`.
    #[track_caller]
    pub fn count(&self, name: &'static str, by: u64) {
        if let Some(shared) = &self.inner.shared {
            self.inner.counts.borrow_mut().push((shared.counter(name), by));
        }
    }
}

impl Inner {
    /// Adds the effect of a value, or makes the method fail if that cannot be encoded.
    fn add(&self, encoded: Encoded, effect: impl FnOnce(Vec<u8>) -> Effect) {
        self.effects.borrow_mut().push(encoded.map_or_else(Effect::Refuse, effect));
    }

    /// Checks the effects of a successful method. `promise` is the one that it has returned, with its message.
    fn check(&mut self, mut promise: Option<(u128, &'static str)>) {
        for effect in self.effects.get_mut() {
            match effect {
                Effect::Promise { id, message, .. } => match promise.take() {
                    Some((returned, name)) if returned == *id => *message = name,
                    _ => panic!(
                        "a method has opened a promise that it does not return: return it in `Ok`"
                    ),
                },
                Effect::Send(outgoing) if outgoing.awaits_disconnect() => assert!(
                    self.is_resumed.is_some(),
                    "`{}` waits for a disconnect, so it must be posted by a `#[subscription]`",
                    outgoing.message.name
                ),
                Effect::Refuse(_) => return,
                _ => {}
            }
        }
        assert!(
            promise.is_none(),
            "a method has returned the promise of an earlier one: each caller needs its own, from `cx.promise`"
        );
    }

    #[track_caller]
    fn recipient(&self, kind: &'static str, key: &str) -> Recipient<'_> {
        let is_known = self.shared.as_ref().is_none_or(|shared| shared.has_kind(kind));
        assert!(is_known, "{}", shared::unknown_kind(kind));
        Recipient { effects: &self.effects, kind, key: key.to_owned() }
    }
}

type Encoded = Result<Vec<u8>, AskError>;

fn arguments(name: &str, fields: &(impl Serialize + DeserializeOwned)) -> Encoded {
    encode(&format_args!("an argument of `{name}`"), fields, Purpose::Stored)
}

/// Begins a method with `&self`.
pub fn read<A: Entity>(state: &A, scope: &mut Scope<'_, A>) -> Cx<A> {
    scope.forbid_changes(state);
    begin(scope)
}

fn begin<A: Entity>(scope: &mut Scope<'_, A>) -> Cx<A> {
    let (key, now_ms, context) = scope.surroundings();
    let open = scope.open_promises().filter(|ids| !ids.is_empty());
    let inner = Inner {
        _span: log::span(A::KIND, &key).entered(),
        key,
        now_ms,
        shared: Shared::of(context),
        before: None,
        is_resumed: scope.is_resumed(),
        promises: RefCell::new(
            open.map(|before| Box::new(Promises { before, ..Promises::default() })),
        ),
        effects: RefCell::default(),
        counts: RefCell::default(),
    };
    Cx { inner, of: PhantomData }
}

/// Begins a method with `&mut self`.
pub fn change<A: Entity>(state: &A, scope: &mut Scope<'_, A>) -> Cx<A> {
    let mut cx = begin(scope);
    cx.inner.before = Some(scope.state_before(state));
    cx
}

/// Stores what a method has done, or undoes it if it has returned an `error`.
pub fn finish<A: Entity, M: Wire>(
    state: &mut A,
    scope: &mut Scope<'_, A>,
    cx: Cx<A>,
    error: Option<String>,
    reply: &M::Result,
) {
    let needs_value = error.is_some() && crate::methods::reply::needs_error_value::<A>(M::NAME);
    let reply = scope.encode_reply::<M>(reply, needs_value);
    finish_encoded(state, scope, cx.inner, error.map_or(Ok(None), Err), reply);
}

/// Like [`finish`], for a method that has returned the promise with this id.
pub fn finish_promised<A: Entity, M: Wire>(
    state: &mut A,
    scope: &mut Scope<'_, A>,
    cx: Cx<A>,
    id: u128,
) -> Soon<M::Result> {
    finish_encoded(state, scope, cx.inner, Ok(Some((id, M::NAME))), Ok(Vec::new()));
    Soon::Later(Later::failed(AskError::Pending))
}

/// Compiled once for each kind, and not for each method.
fn finish_encoded<A: Entity>(
    state: &mut A,
    scope: &mut Scope<'_, A>,
    mut cx: Inner,
    outcome: Result<Option<(u128, &'static str)>, String>,
    reply: Encoded,
) {
    let error = outcome.map(|promise| cx.check(promise)).err();
    drop(cx.promises); // lets the journal change the ids without copying them
    let (has_succeeded, counts) = (error.is_none(), cx.counts.into_inner());
    scope.finish(
        state,
        cx.before.as_deref(),
        error.map_or(Ok(cx.effects.into_inner()), Err),
        reply,
    );
    if has_succeeded && !counts.is_empty() {
        scope.when_stored(move || counts.iter().for_each(|(counter, by)| counter.add(*by)));
    }
}

/// The entity to which a handle posts.
pub struct Recipient<'a> {
    effects: &'a RefCell<Vec<Effect>>,
    kind: &'static str,
    key: String,
}

impl<'a> Recipient<'a> {
    /// Adds a post to the effects of the method.
    pub fn post<R>(
        &self,
        name: &'static str,
        fields: &(impl Serialize + DeserializeOwned),
    ) -> Post<'a, R> {
        Post {
            handle: self.add(name, arguments(name, fields), OutgoingKind::Post(Start::Now)),
            of: PhantomData,
        }
    }

    /// Adds a step to the effects of the method.
    pub fn step<R>(
        &self,
        name: &'static str,
        fields: &(impl Serialize + DeserializeOwned),
    ) -> Post<'a, R> {
        Post {
            handle: self.add(name, arguments(name, fields), OutgoingKind::Step(Start::Now)),
            of: PhantomData,
        }
    }

    /// Returns a message that lacks the field with the name `reply`.
    pub fn then<R>(
        &self,
        name: &'static str,
        fields: &(impl Serialize + DeserializeOwned),
        reply: &'static str,
    ) -> Then<R> {
        Then { message: self.message(name, arguments(name, fields)), field: reply, of: PhantomData }
    }

    fn message(&self, name: &'static str, body: Encoded) -> Message {
        let mut body = body
            .map_err(|error| self.effects.borrow_mut().push(Effect::Refuse(error)))
            .unwrap_or_default();
        // Encoding leaves up to half of the buffer unused, and a method can send thousands of posts.
        body.shrink_to(body.len() + 256);
        Message { kind: self.kind, key: self.key.clone(), name, body }
    }

    fn add(&self, name: &'static str, body: Encoded, kind: OutgoingKind) -> Handle<'a> {
        let message = self.message(name, body);
        let mut effects = self.effects.borrow_mut();
        effects.push(Effect::Send(Outgoing { kind, message, then: None, name: None }));
        Handle { effects: self.effects, index: effects.len() - 1 }
    }
}

/// The position of a post among the effects of its method.
struct Handle<'a> {
    effects: &'a RefCell<Vec<Effect>>,
    index: usize,
}

impl Handle<'_> {
    fn change_start(&self, change: impl FnOnce(Start) -> Start) {
        self.change(|outgoing| {
            if let OutgoingKind::Post(start) | OutgoingKind::Step(start) = &mut outgoing.kind {
                *start = change(*start);
            }
        });
    }

    fn change(&self, change: impl FnOnce(&mut Outgoing)) {
        if let Effect::Send(outgoing) = &mut self.effects.borrow_mut()[self.index] {
            change(outgoing);
        }
    }
}

/// A [post](crate::guide::posts) or a [step](crate::guide::steps) whose reply has the type `R`. It is stored when the
/// method returns, without a further call.
pub struct Post<'a, R> {
    handle: Handle<'a>,
    of: PhantomData<fn() -> R>,
}

/// The reply of a post for which [`then`](Post::then) is not available: it already has a receiver, or its message was
/// declared by `entity!`.
#[non_exhaustive]
pub struct NoReply;

impl<'a, R> Post<'a, R> {
    /// Delays the post or the step, by up to years. It survives restarts and upgrades.
    pub fn after(self, delay: Duration) -> Self {
        self.handle.change_start(|start| start.delayed(When::After(delay)));
        self
    }

    /// Like [`after`](Post::after), with a time of the system's clock. One that has passed is due at once.
    pub fn at(self, time: SystemTime) -> Self {
        self.handle.change_start(|start| start.delayed(When::At(time)));
        self
    }

    /// Holds the post back until the [subscriber](crate::guide::subscriptions#presence) of this method disconnects. A
    /// delay counts from then. Any other method that uses this panics when it returns.
    pub fn on_disconnect(self) -> Self {
        self.handle.change_start(|start| Start::OnDisconnect(start.when()));
        self
    }

    /// Names a timer, a step or a disconnect post, for [`Cx::cancel`]. It replaces the entity's earlier work with the
    /// same name, of any kind.
    ///
    /// A post to another entity can only be cancelled until it is due. Without a delay it is due at once, so a later
    /// method can cancel neither the post nor its reply. The host logs a warning about such a name.
    pub fn named(self, name: impl Into<String>) -> Self {
        let name = name.into();
        self.handle.change(|outgoing| outgoing.name = Some(name));
        self
    }

    /// Posts the reply to a method whose `#[reply]` argument has its type: `.then(cx.me().held())`.
    pub fn then(self, receiver: impl ReceivesReply<R>) -> Post<'a, NoReply> {
        let Then { message, field, .. } = receiver.into_then();
        self.handle.change(|outgoing| outgoing.then = Some((message, field)));
        Post { handle: self.handle, of: PhantomData }
    }
}

/// A [task](crate::guide::tasks) that is stored when the method returns, without a further call.
pub struct Run<'a>(Post<'a, Exit>);

impl Run<'_> {
    /// Names the task, for [`Cx::stop`] and [`Cx::cancel`]. It replaces the entity's task, step or timer with the same
    /// name, and starts when a replaced task has ended.
    pub fn named(self, name: impl Into<String>) -> Self {
        Run(self.0.named(name))
    }

    /// Passes the start of an attempt to a method with a `#[reply]` argument, at most once for each.
    pub fn on_start(self, receiver: impl ReceivesReply<Started>) -> Self {
        let Then { message, field, .. } = receiver.into_then();
        self.0.handle.change(|outgoing| {
            if let OutgoingKind::Task(task) = &mut outgoing.kind {
                task.on_start = Some((message, field));
            }
        });
        self
    }

    /// Passes the [status](crate::guide::tasks#status) of the task to a method with a `#[reply]` argument, whenever it
    /// changes. Quick changes may be skipped, but the latest status arrives unless the task has ended.
    pub fn on_change(self, receiver: impl ReceivesReply<Status>) -> Self {
        let Then { message, field, .. } = receiver.into_then();
        self.0.handle.change(|outgoing| {
            if let OutgoingKind::Task(task) = &mut outgoing.kind {
                task.on_change = Some((message, field));
            }
        });
        self
    }

    /// Passes the end of the task to a method with a `#[reply]` argument, exactly once.
    pub fn then(self, receiver: impl ReceivesReply<Exit>) -> Self {
        Run(Post { handle: self.0.then(receiver).handle, of: PhantomData })
    }
}

/// The call of a method without its `#[reply]` argument, which has the type `R`. Pass it to [`Post::then`].
#[must_use = "a method with `#[reply]` only runs if you pass this to `.then(…)` of a post or a step"]
pub struct Then<R> {
    message: Message,
    field: &'static str,
    of: PhantomData<fn(R)>,
}

/// The call of a method that receives a reply of the type `R`.
#[diagnostic::on_unimplemented(
    message = "this method cannot receive the reply: give it an argument `#[reply] reply: {R}`",
    label = "has no `#[reply]` argument of the type `{R}`"
)]
pub trait ReceivesReply<R> {
    #[doc(hidden)]
    fn into_then(self) -> Then<R>;
}

#[diagnostic::do_not_recommend]
impl<R> ReceivesReply<R> for Then<R> {
    fn into_then(self) -> Then<R> {
        self
    }
}
