//! The endpoints from which the page of a program gets its data.
//!
//! Each task of a deployment serves them below `/inspector/` on the port of its node. Only holders of the program's key
//! are admitted there: the master checks the rights of a user, and forwards the request. A program without masters
//! serves them on its HTTP port, and its hosts ask each other with a message.
//!
//! | endpoint | answered by | file |
//! | --- | --- | --- |
//! | `store/…`, `ping` | hosts and replicas | `stored` |
//! | `entities/…`, `activity`, `exited`, `task…`, [`admin`](crate::operations::admin) | hosts | `gateway/page` |

pub(crate) mod activity;
pub(crate) mod stored;

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use entities::Store;
use libproc::http::{self, Method, Respond as _, StatusCode};
use libproc::prelude::*;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::methods::error::Result;
use crate::methods::failure::Failure;
use crate::methods::local_task::spawn_local;
use crate::operations::admin::Admin;
use stored::Stored;

/// Id of the process. The master has it in its requests.
const INSPECTOR: &str = "inspector";
/// Maximum number of requests that wait for the thread that answers them.
const WAITING_MAX: usize = 256;
/// Timeout of a request to another host. Longer than a call of an entity may take.
const OTHER_HOST: Duration = Duration::from_secs(35);

/// The JSON of a successful response, or the reason for another status.
pub(crate) type Outcome = std::result::Result<Vec<u8>, Failure>;

pub(crate) fn outcome(json: &Value) -> Outcome {
    Ok(json.to_string().into_bytes())
}

/// A request to one of the endpoints.
pub(crate) struct Question {
    pub(crate) method: Method,
    /// Path of the endpoint, without a leading slash.
    pub(crate) path: String,
    pub(crate) query: String,
    pub(crate) body: Bytes,
}

impl Question {
    /// Returns a parameter of the query. Keys are passed there, because browsers would resolve `..` in a path.
    pub(crate) fn optional(&self, name: &str) -> Option<String> {
        let mut pairs = self.query.split('&').filter_map(|pair| pair.split_once('='));
        let (_, value) = pairs.find(|(own, _)| *own == name)?;
        Some(percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned())
    }

    pub(crate) fn required(&self, name: &str) -> std::result::Result<String, Failure> {
        let missing = || Failure::bad_request(format!("the parameter `{name}` is missing: add it"));
        self.optional(name).ok_or_else(missing)
    }

    /// Returns the answer of the host at this address.
    pub(crate) async fn ask(self, node: &Node, host: SocketAddr) -> Outcome {
        self.ask_within(node, host, OTHER_HOST).await
    }

    pub(crate) async fn ask_within(
        self,
        node: &Node,
        host: SocketAddr,
        within: Duration,
    ) -> Outcome {
        let to =
            Pid::<Inspecting>::assume(Upid::new(INSPECTOR, host).map_err(Failure::unavailable)?);
        let Question { method, path, query, body } = self;
        let asked = node
            .ask_within(&to, Inspect { method: method.to_string(), path, query, body }, within)
            .await;
        asked
            .map_err(|error| {
                Failure::new(504, format!("the host at {host} has not answered: {error}"))
            })?
            .map(Vec::from)
    }

    pub(crate) fn unknown(&self) -> Failure {
        Failure::not_found(format!("there is no endpoint {} {}", self.method, self.path))
    }
}

protocol! {
    /// Messages to the inspector of another host.
    protocol Inspecting {
        /// Answers a [`Question`].
        message Inspect { method: String, path: String, query: String, body: Bytes } -> std::result::Result<Bytes, Failure>;
    }
}

type Asked = (Question, Box<dyn FnOnce(Outcome) + Send>);

/// Passes the requests on the port of a node to another thread, so that they cannot delay a lease or the log.
struct Inspector(mpsc::Sender<Asked>);

impl Actor for Inspector {
    type Context = Context<Self>;
}

impl Process for Inspector {
    type Protocol = Inspecting;
    const STARTS_TRACES: bool = false;

    fn routes(routes: &mut Routes<Self>) {
        routes.any("", Inspector::pass).help("Data for the page of the program");
    }
}

impl Inspector {
    fn pass(&mut self, request: http::Request, _: &mut Context<Self>) -> Later<http::Response> {
        let (head, body) = request.into_parts();
        let (_, path) = head.uri.path().trim_matches('/').split_once('/').unwrap_or_default();
        let (path, query) = (path.to_owned(), head.uri.query().unwrap_or_default().to_owned());
        let (answer, later) = Later::new();
        // Dropping the answer sends status 503.
        let respond = Box::new(|outcome| answer.send(response(outcome)));
        drop(self.0.try_send((Question { method: head.method, path, query, body }, respond)));
        later
    }
}

impl Handler<Inspect> for Inspector {
    type Result = Later<std::result::Result<Bytes, Failure>>;
    fn handle(
        &mut self,
        Inspect { method, path, query, body }: Inspect,
        _: &mut Context<Self>,
    ) -> Self::Result {
        let (answer, later) = Later::new();
        let respond = Box::new(|outcome: Outcome| answer.send(outcome.map(Bytes::from)));
        if let Ok(method) = method.parse() {
            drop(self.0.try_send((Question { method, path, query, body }, respond)));
        }
        later
    }
}

/// The requests on the port of a node.
pub(crate) struct Questions(mpsc::Receiver<Asked>);

impl Questions {
    pub(crate) fn listen(node: &Node) -> Result<Questions> {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        node.spawn_pinned(INSPECTOR, 0, || Inspector(sender))?;
        Ok(Questions(receiver))
    }

    /// Answers each request in a task of this thread, until the node ends.
    pub(crate) async fn serve<F>(mut self, answer_to: impl Fn(Question) -> F)
    where
        F: Future<Output = Outcome> + 'static,
    {
        while let Some((question, respond)) = self.0.recv().await {
            let outcome = answer_to(question);
            spawn_local(async move { respond(outcome.await) });
        }
    }
}

fn response(outcome: Outcome) -> http::Response {
    let (status, json) = match outcome {
        Ok(json) => (200, json),
        Err(failure) => {
            (failure.status(), json!({"error": failure.message()}).to_string().into_bytes())
        }
    };
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    http::Response::with(status, "application/json", json)
}

/// Serves the endpoints that need only the store, in a task of this thread. Replicas call this, so that the page lists
/// keys and waiting work while hosts crash.
///
/// # Errors
/// If the node already serves them.
pub fn inspect_store(node: &Node, name: &str, store: Store) -> Result {
    let admin = Admin::of_replicas(name, &store);
    let (questions, stored) = (Questions::listen(node)?, Stored::new(store, admin));
    spawn_local(questions.serve(move |question| {
        let stored = Rc::clone(&stored);
        async move { stored.answer(&question).await }
    }));
    Ok(())
}
