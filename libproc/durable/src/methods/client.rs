//! Calls entities from outside: from routes, tests and `main`.

use std::any::TypeId;
use std::sync::{Arc, OnceLock, Weak};

use entities::{Entities, Entity, Store};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use libproc::{Accepts, Node, Wire};
use tokio::sync::watch;

use crate::methods::Methods;
use crate::methods::call::{Call, Target, Via};
use crate::methods::failure::{Failure, Result};
use crate::methods::memory::Pool;
use crate::methods::shared::{self, Shared, Values};

/// Calls and watches the entities of a program, wherever they run. Cheap to clone.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

/// Does not keep the store open, so that the store can have it.
pub(crate) struct WeakClient(Weak<Inner>);

impl WeakClient {
    pub(crate) fn upgrade(&self) -> Option<Client> {
        self.0.upgrade().map(Client)
    }
}

struct Inner {
    store: Store,
    /// The `Entities<A>` of each type `A`.
    entities: Values,
    shared: Arc<Shared>,
    /// True once the host is stopping.
    is_ending: watch::Sender<bool>,
    /// True once the last host takes no further calls, and runs no steps.
    is_closed: watch::Sender<bool>,
    /// Empty if this node serves no HTTP.
    memory: OnceLock<Arc<Pool>>,
}

impl Client {
    /// Creates the client of a node, and gives the entities of `store` the values of their program. `entities` has
    /// the `Entities<A>` of each of the `kinds`.
    pub(crate) fn new(
        node: &Node,
        store: Store,
        kinds: Vec<String>,
        entities: Values,
        values: Values,
    ) -> Client {
        Client(Arc::new_cyclic(|own| {
            let shared = Shared::new(node, values, kinds, WeakClient(own.clone()));
            let store = store.with_context(shared.clone());
            let (is_ending, is_closed) = Default::default();
            Inner { store, entities, shared, is_ending, is_closed, memory: OnceLock::new() }
        }))
    }

    /// Returns the place for the memory pool of this host.
    pub(crate) fn memory(&self) -> &OnceLock<Arc<Pool>> {
        &self.0.memory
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
        self.0.store.watch::<A>(key.as_ref()).take_until(self.stopped()).boxed()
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

    pub(crate) fn shared(&self) -> &Shared {
        &self.0.shared
    }

    /// Lets methods start tasks. Call it before entities are hosted.
    #[doc(hidden)]
    pub fn allow_tasks(&self) {
        self.0.shared.runs_tasks.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.0.is_ending.borrow()
    }

    /// Completes when the host begins to stop.
    pub(crate) fn stopped(&self) -> impl Future<Output = ()> + Send + use<> {
        let client = self.clone();
        // Cannot fail, because this client keeps the sender.
        async move { drop(client.0.is_ending.subscribe().wait_for(|is_ending| *is_ending).await) }
    }

    /// Ends the subscriptions, and the streams of [`watch`](Client::watch).
    pub(crate) fn announce_end(&self) {
        self.0.is_ending.send_replace(true);
    }

    /// Completes after [`announce_closing`](Client::announce_closing).
    pub(crate) async fn closed(&self) {
        drop(self.0.is_closed.subscribe().wait_for(|is_closed| *is_closed).await);
    }

    /// Lets calls give up their promises, because no further call or step can resolve them.
    pub(crate) fn announce_closing(&self) {
        self.0.is_closed.send_replace(true);
    }

    fn target(&self, key: &str) -> Target {
        Target { via: Via::Node(self.clone()), key: key.into() }
    }

    pub(crate) fn check_kind(&self, kind: &str) -> Result {
        self.0
            .shared
            .has_kind(kind)
            .then_some(())
            .ok_or_else(|| Failure::internal(shared::unknown_kind(kind)))
    }

    pub(crate) fn check_entity(&self, kind: &str, key: &str) -> Result {
        check_key(kind, key).and_then(|()| self.check_kind(kind))
    }

    pub(crate) fn entities<A: Entity>(&self, key: &str) -> Result<&Entities<A>> {
        check_key(A::KIND, key)?;
        let entities =
            self.0.entities.get(&TypeId::of::<A>()).and_then(|entities| entities.downcast_ref());
        entities.ok_or_else(|| Failure::internal(shared::unknown_kind(A::KIND)))
    }
}

fn check_key(kind: &str, key: &str) -> Result {
    match key.is_empty() {
        true => Err(Failure::bad_request(format!("the key of a `{kind}` cannot be empty"))),
        false => Ok(()),
    }
}
