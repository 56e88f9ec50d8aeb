//! Sends the concurrent requests of a node to the leading replica in one message, so that they share its costs.
//!
//! A batch is attempted once. Whatever it has not executed is left to its caller, which finds the leader and retries.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use libproc::{AskError, Node, Upid};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::remote::Leader;
use super::replica_client::{ANSWER, ReplicaClient};
use super::{Batch, Request, Response, SERVER};
use crate::node::background::run_in_background;

/// Maximum number of batches in flight. Requests that arrive meanwhile form the next one.
const IN_FLIGHT: usize = 2;
/// Number of requests, and their size in bytes, at which a batch is complete.
const REQUESTS_MAX: usize = 256;
const BYTES_MAX: usize = 512 << 10;

/// The response to a request. An error means that it may have been executed.
type Outcome = Result<Response, AskError>;
/// A request with its size in bytes.
type Queued = (Request, usize, oneshot::Sender<Outcome>);

pub(super) struct Queue {
    link: Arc<Link>,
    /// Number of requests that wait for their responses.
    callers: AtomicUsize,
    /// Leads to a background task, which starts with the first request that has to wait.
    waiting: OnceLock<mpsc::UnboundedSender<Queued>>,
}

struct Link {
    node: Node,
    replicas: ReplicaClient,
    leader: Leader,
    /// A replica that does not know batches, while it leads. `None`: no such replica has replied.
    earlier_release: Mutex<Option<SocketAddr>>,
}

struct Caller<'a>(&'a AtomicUsize);

impl Drop for Caller<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Queue {
    pub(super) fn new(node: Node, replicas: ReplicaClient, leader: Leader) -> Queue {
        let link = Arc::new(Link { node, replicas, leader, earlier_release: Mutex::new(None) });
        Queue { link, callers: AtomicUsize::new(0), waiting: OnceLock::new() }
    }

    /// Sends a request of this size in bytes.
    pub(super) async fn send(&self, request: Request, bytes: usize) -> Outcome {
        let is_alone = self.callers.fetch_add(1, Ordering::Relaxed) == 0;
        let _caller = Caller(&self.callers);
        if is_alone {
            // The background task would only add to the latency.
            return Ok(Box::pin(self.link.ask(vec![request]))
                .await?
                .pop()
                .unwrap_or(Response::Skipped));
        }
        let waiting = self.waiting.get_or_init(|| {
            let (sender, receiver) = mpsc::unbounded_channel();
            run_in_background(&self.link.node, self.link.clone().send_batches(receiver));
            sender
        });
        let (reply, outcome) = oneshot::channel();
        match waiting.send((request, bytes, reply)) {
            Ok(()) => outcome.await.unwrap_or(Err(AskError::Lost)),
            Err(_) => Ok(Response::Skipped), // the node is draining, and starts no process
        }
    }
}

impl Link {
    /// Returns the responses of the leader. Empty: nothing was executed.
    async fn ask(&self, requests: Vec<Request>) -> Result<Vec<Response>, AskError> {
        let leader = self.leader.lock().0;
        let is_usable = {
            let mut earlier = self.earlier_release.lock();
            *earlier = earlier.filter(|earlier| Some(*earlier) == leader);
            earlier.is_none()
        };
        let Some(server) = leader.filter(|_| is_usable).and_then(|it| Upid::new(SERVER, it).ok())
        else {
            return Ok(Vec::new());
        };
        match self.replicas.ask(server, Batch { requests }, ANSWER).await {
            Ok(responses) => Ok(responses.unwrap_or_default()),
            Err(AskError::NotAccepted) => {
                *self.earlier_release.lock() = leader;
                Ok(Vec::new())
            }
            Err(AskError::NoProcess | AskError::Refused | AskError::Busy) => Ok(Vec::new()),
            Err(error) => {
                self.leader.lock().0 = None;
                Err(error)
            }
        }
    }

    /// Runs until the queue is dropped.
    async fn send_batches(self: Arc<Self>, mut waiting: mpsc::UnboundedReceiver<Queued>) {
        let mut sent = FuturesUnordered::new();
        loop {
            let mut next = tokio::select! {
                biased; // the same order in each run of a simulation
                Some(()) = sent.next() => continue,
                first = waiting.recv(), if sent.len() < IN_FLIGHT => first,
            };
            if next.is_none() {
                return;
            }
            let (mut requests, mut replies, mut bytes) = (Vec::new(), Vec::new(), 0);
            while let Some((request, size, reply)) = next {
                bytes += size;
                requests.push(request);
                replies.push(reply);
                let has_room = requests.len() < REQUESTS_MAX && bytes < BYTES_MAX;
                next = has_room.then(|| waiting.try_recv().ok()).flatten();
            }
            sent.push(self.answer(requests, replies));
        }
    }

    async fn answer(&self, requests: Vec<Request>, replies: Vec<oneshot::Sender<Outcome>>) {
        let mut responses = self.ask(requests).await.map(Vec::into_iter);
        for reply in replies {
            let outcome = responses.as_mut().map(|it| it.next().unwrap_or(Response::Skipped));
            drop(reply.send(outcome.map_err(|error| error.clone())));
        }
    }
}
