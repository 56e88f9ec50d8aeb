//! Converts between JSON and the messages, replies and state of one kind of entities.
//!
//! JSON is decoded into the type of each message. A conversion to MessagePack without that type would break values that
//! the two formats write differently, such as addresses and maps with numbers as keys.

use std::panic::AssertUnwindSafe;
use std::rc::Rc;

use bytes::Bytes;
use entities::__private::Method;
use entities::{CheckError, Entities, Entity, RequestId, Store};
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use libproc::{Accepts, MessageTable as _, MessageVisitor, Node, Wire};
use serde_json::{Value, json};

use super::arguments::{self, Argument};
use crate::failure::Failure;
use crate::health::failure_of;
use crate::inspector::Outcome;

type Answer = LocalBoxFuture<'static, Outcome>;

/// Sends the message in a body to the entity with a key. With an id, the entity handles it once.
pub(super) type Sender = Box<dyn Fn(String, Option<RequestId>, Bytes) -> Answer>;

/// The requests that one kind of entities answers.
pub(crate) struct Calls {
    /// The public methods.
    messages: Vec<Public>,
    /// All methods. Empty for a kind of `entity!`.
    methods: &'static [Method],
    state: Box<dyn Fn(String) -> Answer>,
}

struct Public {
    method: Method,
    send: Sender,
    arguments: fn() -> Option<Vec<Argument>>,
}

impl Calls {
    pub(crate) fn of<A: Entity>(node: &Node, store: &Store) -> Calls {
        let mut collector = Collector::<A> {
            entities: Entities::of(node),
            store: Rc::new(store.clone()),
            messages: Vec::new(),
        };
        A::Protocol::visit_messages(&mut collector);
        let store = store.clone();
        Calls {
            messages: collector.messages,
            methods: A::METHODS.unwrap_or_default(),
            state: Box::new(move |key| Box::pin(state::<A>(store.clone(), key))),
        }
    }

    /// Returns the names of the messages.
    pub(super) fn names(&self) -> Vec<&'static str> {
        self.messages.iter().map(|public| public.method.name).collect()
    }

    /// Describes the methods for the page. Only public ones have `arguments`.
    pub(super) fn described(&self) -> Vec<Value> {
        let public = self.messages.iter().map(|Public { method, arguments, .. }| {
            json!({
                "name": method.name, "message": method.message, "is_public": true, "is_read": method.is_read,
                "arguments": arguments(),
            })
        });
        let private = self.methods.iter().filter(|method| !method.is_public);
        public.chain(private.map(|it| json!({"name": it.name, "message": it.message}))).collect()
    }

    /// Returns the sender of a public method, by its name or that of its message.
    pub(super) fn message(&self, kind: &str, name: &str) -> Result<&Sender, Failure> {
        let is_named = |it: &&Public| [it.method.name, it.method.message].contains(&name);
        self.messages.iter().find(is_named).map(|public| &public.send).ok_or_else(|| {
            let known = self.names().join(", ");
            Failure::not_found(match known.is_empty() {
                true => format!("{kind} has no public methods: add `pub` to serve one"),
                false => format!("{kind} has no message `{name}`: its messages are {known}"),
            })
        })
    }

    /// Returns the stored state of an entity. Does not start it.
    pub(super) async fn state(&self, key: String) -> Outcome {
        // This runs `Entity::apply`.
        let state = AssertUnwindSafe((self.state)(key)).catch_unwind().await;
        let text = "the entity panicked while its events were applied: see the log of the hosts";
        state.unwrap_or_else(|_| Err(Failure::internal(text)))
    }
}

struct Collector<A: Entity> {
    entities: Entities<A>,
    store: Rc<Store>,
    messages: Vec<Public>,
}

impl<A: Entity> MessageVisitor<A::Protocol> for Collector<A> {
    fn visit<M: Wire + Clone>(&mut self)
    where
        A::Protocol: Accepts<M>,
    {
        let method = match A::METHODS {
            Some(methods) => methods.iter().copied().find(|method| method.message == M::NAME),
            None => Some(Method::new(M::NAME, M::NAME).public(true)),
        };
        let Some(method) = method.filter(|method| method.is_public) else { return };
        let (entities, store) = (self.entities.clone(), self.store.clone());
        let send: Sender = Box::new(move |key, request, body| {
            let (entities, store) = (entities.clone(), store.clone());
            Box::pin(async move {
                let json = object(method.name, body)?;
                let message = parse::<M>(method.name, &json)?;
                let reply =
                    entities.ask_from_json(&key, (message, json), request, method.is_read).await;
                let reply = match reply {
                    Ok(reply) => reply,
                    Err(error) => return Err(failure_of(&store, error, A::KIND, &key).await),
                };
                let json = values::write_json(&reply).map_err(|error| {
                    Failure::internal(format!(
                        "the message was handled, but its reply cannot be written as JSON: {error}"
                    ))
                })?;
                if method.is_fallible { unwrap(&json) } else { Ok(json) }
            })
        });
        self.messages.push(Public { method, send, arguments: arguments::of::<M> });
    }
}

/// Returns the value or the failure in the JSON of a `Result<T, Failure>`.
fn unwrap(json: &[u8]) -> Outcome {
    if let Some([value @ .., b'}']) = json.strip_prefix(br#"{"Ok":"#) {
        return Ok(value.to_vec());
    }
    let result: Result<(), Failure> = serde_json::from_slice(json).expect("the reply is an `Err`");
    result.map(|()| Vec::new())
}

/// Returns the JSON object in the body of a request to the method `name`.
fn object(name: &str, body: Bytes) -> Result<Bytes, Failure> {
    let json = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body); // a byte order mark
    match json.trim_ascii() {
        [] => Ok(Bytes::from_static(b"{}")),
        [b'{', ..] => Ok(body.slice_ref(json)),
        _ => Err(Failure::bad_request(format!(
            "invalid {name}: the body must be a JSON object with its fields"
        ))),
    }
}

/// Decodes a message. Unlike nodes, which may be of other versions, clients must not send unknown fields: a misspelled
/// one would silently get its default.
fn parse<M: Wire>(name: &str, body: &[u8]) -> Result<M, Failure> {
    let invalid =
        |why: &dyn std::fmt::Display| Failure::bad_request(format!("invalid {name}: {why}"));

    let (mut json, mut unknown) = (serde_json::Deserializer::from_slice(body), None);
    let mut track = serde_path_to_error::Track::new();
    let message = serde_ignored::deserialize(
        serde_path_to_error::Deserializer::new(&mut json, &mut track),
        |path| {
            unknown.get_or_insert_with(|| path.to_string().replace(".?", ""));
        },
    );
    match (message.and_then(|message| json.end().map(|()| message)), unknown) {
        (Ok(message), None) => Ok(message),
        (Ok(_), Some(field)) => Err(invalid(&format_args!("unknown field `{field}`"))),
        (Err(error), Some(field)) => {
            Err(invalid(&format_args!("unknown field `{field}`, and {error}")))
        }
        (Err(error), None) => Err(match track.path() {
            path if error.is_data() && path.iter().len() > 0 => {
                invalid(&format_args!("{error}, in `{path}`"))
            }
            _ => invalid(&error),
        }),
    }
}

async fn state<A: Entity>(store: Store, key: String) -> Outcome {
    let kind = A::KIND;
    match store.read::<A>(&key).await {
        Ok(Some(state)) => values::write_json(&state).map_err(|error| {
            Failure::internal(format!("{kind}/{key} cannot be written as JSON: {error}"))
        }),
        Ok(None) => {
            let text = format!("{kind}/{key} has not stored anything");
            Err(Failure::not_found(text))
        }
        Err(error @ CheckError::Storage(_)) => Err(Failure::unavailable(error)),
        Err(error) => Err(Failure::internal(error.to_string())),
    }
}
