//! The call of a method, and the ways in which a handle reaches its entity.

use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Duration;

use entities::__private::{Asked, Attempt, CallTerms, Detachable, SendsCalls};
use entities::{Entity, RequestId};
use futures_util::future::BoxFuture;
use libproc::{Accepts, Wire};
use tokio::time::sleep;

use crate::methods::client::Client;
use crate::methods::failure::{Failure, Result};
use crate::methods::memory::calls::{Expected, size_of};
use crate::methods::reply::method_of;
use crate::methods::sending;
use crate::methods::store_state::failure_of;
use crate::methods::subscription::{self, Publishes, Subscribe};

/// Time for which a stopping host keeps waiting for promises.
const STOPPING: Duration = Duration::from_secs(20);
/// Time for which the last host keeps waiting after its steps, for their results and for posts. Its port is closed.
const CLOSING: Duration = Duration::from_secs(1);

/// The entity that a handle calls.
#[derive(Clone)]
pub struct Target {
    pub(crate) via: Via,
    pub(crate) key: Arc<str>,
}

#[derive(Clone)]
pub(crate) enum Via {
    Node(Client),
    /// The entity is that of this attempt.
    Attempt(Arc<Attempt>),
    #[cfg(any(feature = "test", feature = "http-client"))]
    Http(crate::methods::http_client::HttpClient),
}

/// How often a call may take effect.
pub(crate) enum Delivery {
    Once,
    /// Once for all calls with this idempotency key.
    Keyed(String),
    AtMostOnce,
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
        let Target { via, key } = self.clone();
        let send = move |delivery: Delivery| -> BoxFuture<'static, Result<T>> {
            Box::pin(async move {
                let method = method_of::<A>(M::NAME);
                via.check(&delivery, method.promised.is_some())?;
                result(match &via {
                    Via::Node(client) => {
                        let entities = client.entities::<A>(&key)?;
                        let mut expected = Expected::new(A::KIND, method, &|| size_of(&message));
                        expected.admit().await?;
                        let failed = |error| Failure::of_request(error, A::KIND, &key);
                        let mut ask =
                            Asked::<A::Protocol, M>::new(message, None).map_err(failed)?;
                        let (to, is_promise) = ((A::KIND, &*key), method.promised.is_some());
                        through_node(
                            client,
                            entities,
                            to,
                            &mut ask,
                            delivery.terms(is_read),
                            is_promise,
                            &mut expected,
                        )
                        .await?;
                        let reply = ask.into_reply().map_err(failed)?;
                        expected.arrived(&|| size_of(&reply))?;
                        reply
                    }
                    Via::Attempt(attempt) => {
                        let reply = Box::pin(attempt.call(message)).await;
                        let text = "this attempt has ended: its step was cancelled, or its entity has restarted";
                        reply
                            .map_err(|error| Failure::of_request(error, A::KIND, &key))?
                            .ok_or(Failure::conflict(text))?
                    }
                    #[cfg(any(feature = "test", feature = "http-client"))]
                    Via::Http(client) => {
                        Box::pin(client.call((A::KIND, &key), method, message, delivery)).await?
                    }
                })
            })
        };
        Call { send: Box::new(send), delivery: Delivery::Once }
    }

    /// Returns the call of a subscription method. `snapshot` returns the value in its reply.
    pub fn subscribe<A: Entity + Publishes, M: Wire, S: Send + 'static>(
        &self,
        message: M,
        snapshot: fn(M::Result) -> Option<S>,
    ) -> Subscribe<S, <A as Publishes>::Event> {
        let Target { via, key } = self.clone();
        let snapshot = move |reply| {
            snapshot(reply).ok_or(Failure::internal("the snapshot of a subscription is an `Err`"))
        };
        let open = move |after| -> BoxFuture<'static, _> {
            match via {
                Via::Node(client) => Box::pin(subscription::open::<A, M, S, _>(
                    client,
                    key,
                    (message, after),
                    snapshot,
                )),
                Via::Attempt(_) => Box::pin(async {
                    Err(Failure::bad_request(
                        "a step subscribes through `step.client()`, and not through `step.entity()`",
                    ))
                }),
                #[cfg(any(feature = "test", feature = "http-client"))]
                Via::Http(client) => {
                    Box::pin(client.subscribe::<A, M, S>(key, (message, after), snapshot))
                }
            }
        };
        Subscribe { open: Box::new(open), after: None }
    }
}

/// Sends an admitted call from this node. `ask` keeps its reply.
async fn through_node(
    client: &Client,
    entities: &dyn SendsCalls,
    (kind, key): (&str, &str),
    ask: &mut dyn Detachable,
    terms: CallTerms<'_>,
    is_promise: bool,
    expected: &mut Expected,
) -> Result {
    expected.reserve_outcome_in(client.memory().get());
    let outcome = tokio::select! {
        biased; // the same order in each run of a simulation
        outcome = sending::send(entities, key, ask, terms, expected) => outcome?,
        failure = abandoned(client, is_promise) => return Err(failure),
    };
    match outcome {
        Ok(()) => Ok(()),
        Err(error) => Err(Box::pin(failure_of(client.store(), error, kind, key)).await),
    }
}

/// Completes when the host has been stopping for so long that a call gives up its promise. Never for other calls.
pub(crate) async fn abandoned(client: &Client, is_promise: bool) -> Failure {
    if !is_promise {
        return std::future::pending().await;
    }
    Box::pin(client.stopped()).await;
    let closed = async {
        client.closed().await;
        sleep(CLOSING).await;
    };
    let _ = Box::pin(tokio::time::timeout(STOPPING, closed)).await;
    Failure::unknown("this host is stopping, and the promise is still open")
}

impl Via {
    /// Fails if a call cannot be delivered in this way.
    fn check(&self, delivery: &Delivery, is_promise: bool) -> Result {
        Err(Failure::bad_request(match (self, delivery) {
            // Usually a missing field. All such calls would count as one.
            (_, Delivery::Keyed(key)) if key.is_empty() => "the idempotency key cannot be empty",
            (Via::Attempt(_), Delivery::Keyed(_)) => {
                "a call through `step.entity()` stores no reply, so it cannot have a key: use `step.client()`"
            }
            (Via::Attempt(_), _) if is_promise => {
                "a step awaits a promise through `step.client()`, and not `step.entity()`"
            }
            (_, Delivery::AtMostOnce) if is_promise => {
                "a call that awaits a promise is repeated: remove `at_most_once`"
            }
            _ => return Ok(()),
        }))
    }
}

impl Delivery {
    fn terms(self, is_read: bool) -> CallTerms<'static> {
        let (request, is_read) = match self {
            Delivery::AtMostOnce => (None, false),
            _ if is_read => (None, true),
            Delivery::Keyed(key) => (Some(RequestId::named(&key)), false),
            Delivery::Once => (Some(RequestId::new()), false),
        };
        CallTerms { request, is_read, on_pending: None }
    }
}

/// The [call](crate::guide::calls) of a method. Awaiting it returns the reply, or a [`Failure`].
///
/// It is repeated for up to a minute if a machine fails, and takes effect once. It fails with 504 after two hosts have
/// failed during it, because it may be the cause.
#[must_use = "a call does nothing until you `.await` it"]
pub struct Call<T> {
    send: Sender<T>,
    delivery: Delivery,
}

type Sender<T> = Box<dyn FnOnce(Delivery) -> BoxFuture<'static, Result<T>> + Send>;

impl<T> Call<T> {
    /// Adds an idempotency key, like the HTTP header `Idempotency-Key`. For a day, further calls of this method of this
    /// entity with the same key have no effect, and return the first reply. A method that only reads ignores it.
    #[doc(alias = "idempotency_key")]
    pub fn key(self, idempotency_key: impl AsRef<str>) -> Call<T>
    where
        T: 'static,
    {
        self.with(Delivery::Keyed(idempotency_key.as_ref().to_owned()))
    }

    /// Neither repeats the call nor stores its reply, so a method that changes no stored field writes nothing. For
    /// input that the next call outdates, such as the position of a cursor.
    pub fn at_most_once(self) -> Call<T>
    where
        T: 'static,
    {
        self.with(Delivery::AtMostOnce)
    }

    fn with(self, delivery: Delivery) -> Call<T>
    where
        T: 'static,
    {
        match (&self.delivery, &delivery) {
            (Delivery::Keyed(_), Delivery::AtMostOnce)
            | (Delivery::AtMostOnce, Delivery::Keyed(_)) => {
                let failure = Failure::bad_request(
                    "an idempotency key needs a stored reply: remove `at_most_once`",
                );
                Call { send: Box::new(|_| Box::pin(async { Err(failure) })), delivery }
            }
            _ => Call { delivery, ..self },
        }
    }
}

impl<T> IntoFuture for Call<T> {
    type Output = Result<T>;
    type IntoFuture = BoxFuture<'static, Result<T>>;

    fn into_future(self) -> Self::IntoFuture {
        (self.send)(self.delivery)
    }
}
