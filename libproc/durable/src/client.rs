//! Calls entities from outside: from routes, tests and `main`.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::future::IntoFuture;
use std::sync::Arc;

use entities::{Entities, Entity, EntityError, RequestId, Store};
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use libproc::{Accepts, Node, Wire};
use tokio::sync::watch;

use crate::Methods;
use crate::entity_kinds::EntityKinds;
use crate::failure::{Failure, Result};
use crate::health::failure_of;
use crate::shared::{self, Shared, Values};

/// Calls and watches the entities of a program, wherever they run. Cheap to clone.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

struct Inner {
    store: Store,
    /// The `Entities<A>` of each type `A`.
    entities: HashMap<TypeId, Box<dyn Any + Send + Sync>>,
    shared: Arc<Shared>,
    /// True once the host is stopping.
    is_ending: watch::Sender<bool>,
}

impl Client {
    /// Creates the client of a node, and gives the entities of `store` the values of their program.
    pub(crate) fn new(node: &Node, store: Store, kinds: &EntityKinds, values: Values) -> Client {
        let shared = Shared::new(node, values, kinds.names());
        store.set_context(shared.clone());
        let entities = kinds.iter().map(|kind| (kind.entities)(node)).collect();
        Client(Arc::new(Inner { store, entities, shared, is_ending: watch::Sender::new(false) }))
    }

    /// Returns the methods of the entity with this key. Each returns a [`Call`]. An entity that does not exist yet has
    /// its default state.
    pub fn get<A: Methods>(&self, key: impl AsRef<str>) -> A::Client {
        A::__client(self.target(key.as_ref()))
    }

    /// Returns the call of an entity that was written with the macro `entity!`.
    pub fn send<A: Entity, M: Wire + Clone>(
        &self,
        key: impl AsRef<str>,
        message: M,
    ) -> Call<M::Result>
    where
        A::Protocol: Accepts<M>,
    {
        self.target(key.as_ref()).change::<A, M, _>(message, Ok)
    }

    /// Returns the stored state of an entity, and then each later one. Quick changes may be combined, but the latest
    /// state always arrives: within milliseconds, or ten seconds after a lost connection. An entity that does not exist
    /// has its default state.
    ///
    /// The stream ends when this host stops. Browsers then connect again, to another host.
    pub fn watch<A: Entity>(&self, key: impl AsRef<str>) -> BoxStream<'static, A> {
        let client = self.clone();
        let ended = async move {
            // Cannot fail, because this client keeps the sender.
            let _ = client.0.is_ending.subscribe().wait_for(|is_ending| *is_ending).await;
        };
        self.0.store.watch::<A>(key.as_ref()).take_until(ended).boxed()
    }

    /// Adds to a counter of `/metrics`.
    ///
    /// # Panics
    /// Like [`Cx::count`](crate::Cx::count).
    #[track_caller]
    pub fn count(&self, name: &'static str, by: u64) {
        self.0.shared.counter(name).add(by);
    }

    /// Returns the store, for [read models](entities::Store::changes) and other tasks that concern many entities.
    pub fn store(&self) -> &Store {
        &self.0.store
    }

    /// Ends the streams of [`watch`](Client::watch).
    pub(crate) fn announce_end(&self) {
        self.0.is_ending.send_replace(true);
    }

    fn target(&self, key: &str) -> Target {
        Target { client: self.clone(), key: key.into() }
    }
}

/// Returns a client for a node that hosts no entities. It reaches the store through the other members: their
/// replicas, or the hosts that have a database.
pub fn client_of(node: &Node, kinds: &EntityKinds) -> Client {
    Client::new(node, Store::of_members(node), kinds, Values::new())
}

/// The entity that a handle calls.
#[derive(Clone)]
pub struct Target {
    client: Client,
    key: Arc<str>,
}

impl Target {
    /// Returns the call of a method that can change something. `result` converts its reply.
    pub fn change<A: Entity, M: Wire + Clone, T: 'static>(
        &self,
        message: M,
        result: fn(M::Result) -> Result<T>,
    ) -> Call<T>
    where
        A::Protocol: Accepts<M>,
    {
        self.call::<A, M, T>(message, false, result)
    }

    /// Like [`change`](Target::change), for a method that can safely run twice.
    pub fn read<A: Entity, M: Wire + Clone, T: 'static>(
        &self,
        message: M,
        result: fn(M::Result) -> Result<T>,
    ) -> Call<T>
    where
        A::Protocol: Accepts<M>,
    {
        self.call::<A, M, T>(message, true, result)
    }

    fn call<A: Entity, M: Wire + Clone, T: 'static>(
        &self,
        message: M,
        is_read: bool,
        result: fn(M::Result) -> Result<T>,
    ) -> Call<T>
    where
        A::Protocol: Accepts<M>,
    {
        let target = self.clone();
        let send = move |request: Option<RequestId>| -> BoxFuture<'static, Result<T>> {
            Box::pin(async move {
                let (entities, key) = (target.entities::<A>()?, &*target.key);
                let reply = match is_read {
                    true => entities.ask_at_least_once(key, message).await,
                    false => {
                        entities
                            .ask_once(key, request.unwrap_or_else(RequestId::new), message)
                            .await
                    }
                };
                let error: EntityError = match reply {
                    Ok(reply) => return result(reply),
                    Err(error) => error,
                };
                Err(failure_of(&target.client.0.store, error, A::KIND, key).await)
            })
        };
        Call { send: Box::new(send), request: None }
    }

    fn entities<A: Entity>(&self) -> Result<&Entities<A>> {
        if self.key.is_empty() {
            return Err(Failure::bad_request(format!(
                "the key of a `{}` cannot be empty",
                A::KIND
            )));
        }
        let entities = self.client.0.entities.get(&TypeId::of::<A>());
        let entities = entities.and_then(|entities| entities.downcast_ref());
        entities.ok_or_else(|| Failure::internal(shared::unknown_kind(A::KIND)))
    }
}

/// The [call](crate::guide::calls) of a method. Awaiting it returns the reply, or a [`Failure`].
///
/// It is repeated for up to a minute if a machine fails, and takes effect once. It fails with 504 after two hosts have
/// failed during it, because it may be the cause.
#[must_use = "a call does nothing until you `.await` it"]
pub struct Call<T> {
    send: Sender<T>,
    /// `None`: the call has no idempotency key.
    request: Option<RequestId>,
}

type Sender<T> = Box<dyn FnOnce(Option<RequestId>) -> BoxFuture<'static, Result<T>> + Send>;

impl<T> Call<T> {
    /// Adds an idempotency key, like the HTTP header `Idempotency-Key`. For a day, further calls of this method of this
    /// entity with the same key have no effect, and return the first reply. A method that only reads ignores it.
    #[doc(alias = "idempotency_key")]
    pub fn key(self, idempotency_key: impl AsRef<str>) -> Call<T>
    where
        T: 'static,
    {
        match idempotency_key.as_ref() {
            // Usually a missing field. All such calls would count as one.
            "" => {
                let failure = Failure::bad_request("the idempotency key cannot be empty");
                Call { send: Box::new(|_| Box::pin(async { Err(failure) })), request: None }
            }
            key => Call { request: Some(RequestId::named(key)), ..self },
        }
    }
}

impl<T> IntoFuture for Call<T> {
    type Output = Result<T>;
    type IntoFuture = BoxFuture<'static, Result<T>>;

    fn into_future(self) -> Self::IntoFuture {
        (self.send)(self.request)
    }
}
