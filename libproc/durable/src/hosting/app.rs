//! A program: its kinds of entities, its values and its routes.

use std::any::TypeId;
use std::convert::Infallible;
use std::sync::Arc;

use axum_core::response::IntoResponse;
use entities::{Entity, Store};
use hyper::Request;
use hyper::body::Incoming;
use libproc::Node;
use parking_lot::Mutex;
use tower_service::Service;

use crate::hosting::clients::new_client;
use crate::hosting::start::{self, Start};
use crate::hosting::workers;
use crate::methods::client::Client;
use crate::methods::error;
use crate::methods::failure::Result;
use crate::methods::shared::Values;
use crate::methods::tasks::{Choose, Scheduler};
#[cfg(feature = "test")]
use crate::methods::tasks::{Exit, Fake, Task};
use crate::serving::entity_kinds::EntityKinds;
use crate::serving::gateway::{self, Routes};

type MakeRoutes = Box<dyn FnOnce(Client) -> Routes + Send>;

/// A program with entities. [`serve`](App::serve) runs it, and [`test`](App::test) tests it.
pub struct App {
    pub(crate) name: String,
    pub(crate) kinds: EntityKinds,
    pub(crate) values: Values,
    /// `None`: the program has no routes. The lock only makes it `Sync`.
    pub(crate) routes: Mutex<Option<MakeRoutes>>,
    pub(crate) starts: Vec<Start>,
}

impl App {
    /// Creates a program. Its name is that of its deployment, and of its file of data.
    pub fn new(name: impl Into<String>) -> App {
        let (kinds, values) = (EntityKinds::default(), Values::new());
        App { name: name.into(), kinds, values, routes: Mutex::new(None), starts: Vec::new() }
    }

    /// Adds a kind of entities.
    #[must_use]
    pub fn entity<A: Entity>(mut self) -> App {
        self.kinds.add::<A>(None);
        self
    }

    /// Adds a value, such as settings or the client of a payment provider. [Methods](crate::Cx::get) and
    /// [steps](crate::Step::get) find it by its type. It replaces an earlier value of this type, so a test can pass a
    /// fake.
    #[must_use]
    pub fn with<T: Send + Sync + 'static>(mut self, value: T) -> App {
        self.values.insert(TypeId::of::<T>(), Box::new(value));
        self
    }

    /// Adds a function that runs at every start of every host, for example to set the first
    /// [timer](crate::guide::posts#timers) of a schedule. So it must be safe to repeat.
    ///
    /// After an error it runs again, with the pauses of a step. The host serves meanwhile, but a [test](App::test)
    /// waits for it.
    #[must_use]
    pub fn on_start<T, F>(mut self, start: impl Fn(Client) -> F + Send + Sync + 'static) -> App
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.starts.push(Arc::new(move |client| {
            let started = start(client);
            Box::pin(async move { started.await.map(drop) })
        }));
        self
    }

    /// Adds [routes](crate::guide::routes) to the HTTP port: an axum router, or any other service of tower. They need
    /// no token, and get all paths except `/health`, `/metrics`, those below `/KIND/` and, without a cluster,
    /// `/_tepui/`. Each host calls `routes` once.
    ///
    /// # Panics
    /// If the program already has routes. Combine them with axum's `Router::merge`.
    #[must_use]
    #[track_caller]
    pub fn routes<S>(mut self, routes: impl FnOnce(Client) -> S + Send + 'static) -> App
    where
        S: Service<Request<Incoming>, Response: IntoResponse, Error = Infallible>,
        S: Clone + Send + 'static,
    {
        let routes = Box::new(|client| gateway::routes(routes(client)));
        let earlier = self.routes.get_mut().replace(routes);
        assert!(earlier.is_none(), "the program already has routes: merge them into one router");
        self
    }

    /// Adds a kind of entities, and lets the one with this key place all tasks of the program.
    ///
    /// # Panics
    /// If the program already has a scheduler.
    #[must_use]
    #[track_caller]
    pub fn scheduler<A: Entity + Scheduler>(self, key: impl Into<String>) -> App {
        assert!(
            !self.values.contains_key(&TypeId::of::<Choose>()),
            "the program already has a scheduler, which places all its tasks: tell them apart by `Waiting::entity` in \
             one `#[offers]` method"
        );
        let is_added = self.kinds.iter().any(|kind| kind.name == A::KIND);
        if is_added { self } else { self.entity::<A>() }.with(Choose::new::<A>(key.into()))
    }

    /// Answers the attempts of tasks in a [test](App::test), which starts no processes. The future of a task is dropped
    /// when it is cancelled or times out.
    #[cfg(feature = "test")]
    #[must_use]
    pub fn fake_tasks<F>(self, run: impl Fn(Task) -> F + Send + Sync + 'static) -> App
    where
        F: Future<Output = Exit> + Send + 'static,
    {
        self.with(Fake(Arc::new(move |task| Box::pin(run(task)))))
    }

    /// Hosts the entities on a node, without an HTTP port. For tests and simulations.
    #[doc(hidden)]
    pub fn host(self, node: &Node, store: &Store) -> error::Result<Client> {
        self.kinds.check()?;
        let client = new_client(node, store.clone(), &self.kinds, self.values);
        self.kinds.host(client.store())?;
        start::spawn(&self.starts, &client);
        workers::request(&client);
        if self.kinds.iter().any(|kind| !kind.steps.is_empty()) {
            store.spawn(Box::pin(client.stopped())); // keeps the client for them
        }
        Ok(client)
    }

    #[doc(hidden)]
    pub fn name(&self) -> &str {
        &self.name
    }

    #[doc(hidden)]
    pub fn kinds(&self) -> &EntityKinds {
        &self.kinds
    }

    /// Returns the program with these kinds in place of its own.
    #[doc(hidden)]
    #[must_use]
    pub fn with_kinds(self, kinds: EntityKinds) -> App {
        App { kinds, ..self }
    }
}
