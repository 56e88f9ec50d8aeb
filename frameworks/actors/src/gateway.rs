//! The HTTP interface of a deployed host: messages to entities, and their states, as JSON.
//!
//! It has a port of its own. The node's port would take the forwarder of services for a local user, and show its status pages
//! to every client.
//!
//! This file checks and routes requests. `calls` converts between JSON and the types of a kind, `failure` chooses the
//! status codes, and `server` handles connections.

mod calls;
mod failure;
mod server;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use entities::{RequestId, Store};
use futures_util::future::join_all;
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, StatusCode, header};
use libproc::{Node, Pid};
use percent_encoding::percent_decode_str;
use ring::digest::{SHA256, digest};
use serde_json::json;
use tokio::time::timeout;

use crate::entity_kinds::EntityKinds;
use crate::protocol::{ListKinds, Residing};
use calls::Sender;
use failure::Failure;

pub(crate) use calls::Calls;
pub(crate) use server::{Port, Server};

/// Path of the health check, which needs no token.
const HEALTH: &str = "/health";
/// Time that each worker has to answer a health check.
const WORKER: Duration = Duration::from_secs(4);
/// Time after which an entity's reply is not awaited any longer. A little more than the 30 seconds of `Entities::ask`, whose
/// own error tells whether the message was handled.
const REPLY: Duration = Duration::from_secs(31);
const USAGE: &str = "use POST /KIND/KEY/MESSAGE or GET /KIND/KEY, and write / in a key as %2F";

/// The JSON of a successful response, or the reason for another status.
type Outcome = Result<Vec<u8>, Failure>;

/// What a gateway serves.
#[derive(Clone)]
pub(crate) struct Served {
    /// Name of the program.
    pub(crate) name: String,
    /// `None`: clients need no token.
    pub(crate) token: Option<String>,
    pub(crate) node: Node,
    pub(crate) store: Store,
    pub(crate) kinds: EntityKinds,
    /// One process on each worker of the node.
    pub(crate) witnesses: Vec<Pid<Residing>>,
}

/// Translates HTTP requests with JSON into messages to entities.
struct Gateway {
    served: Served,
    kinds: BTreeMap<&'static str, Kind>,
}

struct Kind {
    /// The only valid key. `None`: all are valid.
    single: Option<String>,
    calls: Calls,
}

/// A valid request.
enum Route<'a> {
    Health,
    Kinds,
    State(&'a Calls, String),
    Message(&'a Sender, String, Option<RequestId>),
}

impl Gateway {
    fn new(served: Served) -> Gateway {
        let mut kinds = BTreeMap::new();
        for kind in served.kinds.iter() {
            let calls = (kind.calls)(&served.node, &served.store);
            let single = kind.single.clone();
            kinds.insert(kind.name, Kind { single, calls });
        }
        Gateway { served, kinds }
    }

    /// Checks everything but the body.
    fn route(&self, head: &Parts) -> Result<Route<'_>, Failure> {
        let reads = matches!(head.method, Method::GET | Method::HEAD);
        if reads && head.uri.path() == HEALTH {
            return Ok(Route::Health);
        }
        self.admit(&head.headers, reads)?;
        if head.uri.query().is_some_and(|query| !query.is_empty()) {
            let text =
                "the URL has a query: send fields as JSON in the body, and write ? in a key as %3F";
            return Err(Failure::invalid(text));
        }
        let parts = head.uri.path().split('/').skip(1).map(decode);
        let parts = parts.collect::<Result<Vec<_>, _>>()?;
        match &parts[..] {
            [root] if root.is_empty() && reads => Ok(Route::Kinds),
            [root] if root.is_empty() => Err(Failure::method("GET, HEAD", USAGE)),
            [kind, key] => match (self.calls(kind, key)?, reads) {
                (calls, true) => Ok(Route::State(calls, key.clone())),
                (_, false) => Err(Failure::method("GET, HEAD", USAGE)),
            },
            [kind, key, message] => {
                let calls = self.calls(kind, key)?;
                let Some(send) = calls.message(message) else {
                    let known = calls.names().join(", ");
                    let text =
                        format!("{kind} has no message `{message}`: its messages are {known}");
                    return Err(Failure::new(StatusCode::NOT_FOUND, text));
                };
                if head.method != Method::POST {
                    return Err(Failure::method("POST", "send messages with POST"));
                }
                Ok(Route::Message(send, key.clone(), request_id(&head.headers)?))
            }
            _ => Err(Failure::new(StatusCode::NOT_FOUND, format!("unknown path: {USAGE}"))),
        }
    }

    fn admit(&self, headers: &HeaderMap, reads: bool) -> Result<(), Failure> {
        let Some(token) = &self.served.token else {
            // Browsers send requests for pages of any site, but only show them the responses of their own.
            return match reads || !libproc::http::is_foreign(headers) {
                true => Ok(()),
                false => Err(Failure::new(
                    StatusCode::FORBIDDEN,
                    "a page of another site may not send messages: send them from its server",
                )),
            };
        };
        let shown = headers.get(header::AUTHORIZATION);
        let shown = shown.and_then(|value| value.to_str().ok()?.split_once(' '));
        let shown = shown.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
        // The time for comparing digests reveals nothing about the token.
        let hash = |text: &str| digest(&SHA256, text.trim().as_bytes());
        if shown.is_some_and(|(_, shown)| hash(shown).as_ref() == hash(token).as_ref()) {
            return Ok(());
        }
        let problem = if shown.is_some() { "wrong" } else { "missing" };
        let name = &self.served.name;
        let text = format!(
            "the token is {problem}: send the header that `tepui actors token {name}` prints"
        );
        Err(Failure::new(StatusCode::UNAUTHORIZED, text).with(header::WWW_AUTHENTICATE, "Bearer"))
    }

    fn calls(&self, kind: &str, key: &str) -> Result<&Calls, Failure> {
        let Some(Kind { single, calls }) = self.kinds.get(kind) else {
            let known: Vec<&str> = self.kinds.keys().copied().collect();
            let (name, known) = (&self.served.name, known.join(", "));
            let text = format!("{name} has no kind `{kind}`: its kinds are {known}");
            return Err(Failure::new(StatusCode::NOT_FOUND, text));
        };
        match single {
            Some(name) if name != key => {
                let text = format!("{kind} is a single: use the key `{name}`");
                Err(Failure::new(StatusCode::NOT_FOUND, text))
            }
            // Usually an unset variable of a script.
            None if key.is_empty() => Err(Failure::invalid(format!("the key is empty: {USAGE}"))),
            _ => Ok(calls),
        }
    }

    async fn answer(&self, route: Route<'_>, body: Bytes) -> Outcome {
        match route {
            Route::Health => self.health().await,
            Route::Kinds => {
                let kinds = self.kinds.iter();
                let kinds =
                    kinds.map(|(name, kind)| ((*name).to_owned(), json!(kind.calls.names())));
                let kinds: serde_json::Map<_, _> = kinds.collect();
                Ok(json!({"name": self.served.name, "kinds": kinds}).to_string().into_bytes())
            }
            Route::State(calls, key) => {
                let state = timeout(REPLY, calls.state(key)).await;
                state.unwrap_or_else(|_| Err(Failure::unavailable("the store does not answer")))
            }
            Route::Message(send, key, request) => {
                let reply = timeout(REPLY, send(key, request, body)).await;
                reply.unwrap_or_else(|_| Err(Failure::unknown("the entity did not reply in time")))
            }
        }
    }

    /// Succeeds if all workers run. Does not depend on the store, because replacing hosts would not repair that.
    async fn health(&self) -> Outcome {
        let Served { node, witnesses, .. } = &self.served;
        let ask = |witness| node.ask_within(witness, ListKinds {}, WORKER);
        match join_all(witnesses.iter().map(ask)).await.iter().all(Result::is_ok) {
            true => Ok(b"null".to_vec()),
            false => Err(Failure::unavailable("a handler blocks a thread of this host")),
        }
    }
}

fn decode(part: &str) -> Result<String, Failure> {
    let invalid = |_| Failure::invalid("the path is not valid UTF-8: encode keys as UTF-8");
    Ok(percent_decode_str(part).decode_utf8().map_err(invalid)?.into_owned())
}

/// Returns the id in `Idempotency-Key`, which may be in quotes.
fn request_id(headers: &HeaderMap) -> Result<Option<RequestId>, Failure> {
    let mut values = headers.get_all("idempotency-key").iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    let text = std::str::from_utf8(value.as_bytes()).unwrap_or_default();
    let unquoted = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    match unquoted.unwrap_or(text) {
        name if !name.is_empty() && values.next().is_none() => Ok(Some(RequestId::named(name))),
        _ => Err(Failure::invalid(
            "invalid Idempotency-Key: send it once, with a text that identifies the request",
        )),
    }
}
