//! `/processes`: lists all processes. Sent in chunks, so that a million processes do not block the
//! node.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::fmt::Write as _;
use std::ops::Range;

use bytes::Bytes;
use serde::Serialize;
use tokio::sync::mpsc;

use super::super::{Body, Respond, Response, StatusCode, header};
use super::Page;
use super::query::{ApiError, Query, refused};
use crate::node::Node;
use crate::task::spawn_task;

/// Table slots processed before other tasks of the thread may run.
pub(super) const BATCH: u32 = 512;
/// Size at which a chunk is sent, in bytes.
const CHUNK: usize = 64 << 10;
/// Maximum chunks waiting for a slow client.
const CHUNKS_WAITING: usize = 2;
/// Default and maximum number of processes on a sorted page, which has to be kept in memory.
const SORTED: usize = 1_000;
const SORTED_MAX: usize = 10_000;
/// Maximum messages of one mailbox that are counted by name, because the mailbox is locked
/// meanwhile.
pub(crate) const MESSAGES_COUNTED: usize = 4_096;

/// A process as shown on `/processes`.
#[derive(Debug, Serialize)]
pub(crate) struct ProcessPage {
    pub(crate) id: String,
    pub(crate) kind: &'static str,
    pub(crate) state: State,
    /// Number of queued messages.
    pub(crate) mailbox: usize,
    /// Maximum number of queued messages.
    pub(crate) capacity: u32,
    /// Number of messages handled.
    pub(crate) handled: u64,
    /// Total handling time in nanoseconds.
    pub(crate) busy_ns: u64,
    /// Number of links to other processes. `None` during a turn of the process.
    pub(crate) links: Option<usize>,
    /// Number of processes, tasks and nodes that are notified of its exit.
    pub(crate) watchers: usize,
    /// Seconds since the process was spawned.
    pub(crate) age_s: u32,
    /// `None`: no `async` handler is waiting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) handler: Option<HandlerPage>,
}

/// An `async` handler that is waiting.
#[derive(Debug, Serialize)]
pub(crate) struct HandlerPage {
    /// Name of the message that it handles.
    pub(crate) message: &'static str,
    /// Milliseconds since its first `await`.
    pub(crate) age_ms: u64,
    /// Some of the messages that it has sent and waits for. Empty if it awaits another kind of future.
    pub(crate) waits_for: Vec<String>,
}

/// The state of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    /// Has no queued messages.
    Idle,
    /// Waits for a turn.
    Queued,
    /// Has an `async` handler that waits.
    Awaiting,
    /// Has its turn.
    Running,
    /// Has ended; links are being notified.
    Ending,
}

/// The page of a single process.
#[derive(Serialize)]
pub(crate) struct OnePage {
    #[serde(flatten)]
    pub(crate) process: ProcessPage,
    /// Names of the accepted messages.
    pub(crate) accepts: Vec<&'static str>,
    /// Number of queued messages by name. System messages are in parentheses.
    pub(crate) waiting: BTreeMap<&'static str, usize>,
    /// Number of further queued messages that were not counted by name.
    pub(crate) waiting_unseen: usize,
}

#[derive(Clone, Copy)]
enum Sort {
    Busy,
    Mailbox,
    Handled,
}

impl Sort {
    fn key(self, page: &ProcessPage) -> u64 {
        match self {
            Sort::Busy => page.busy_ns,
            Sort::Mailbox => page.mailbox as u64,
            Sort::Handled => page.handled,
        }
    }
}

pub(super) async fn all(node: &Node, query: &Query) -> Page {
    let sort = match query.get("sort") {
        None => None,
        Some("busy") => Some(Sort::Busy),
        Some("mailbox") => Some(Sort::Mailbox),
        Some("handled") => Some(Sort::Handled),
        Some(_) => return Err(refused("`sort` must be busy, mailbox or handled")),
    };
    let (prefix, limit) = (query.text("prefix").to_owned(), query.count("limit")?);
    let Some(sort) = sort else {
        return Ok(streamed(node.clone(), prefix, limit.unwrap_or(usize::MAX)));
    };
    let limit = limit.unwrap_or(SORTED);
    if limit > SORTED_MAX {
        return Err(refused(format!("`limit` must be at most {SORTED_MAX} for sorted pages")));
    }
    Ok(Response::json(&sorted(node, &prefix, sort, limit).await))
}

pub(super) fn one(node: &Node, id: &str) -> Page {
    match node.page(id) {
        Some(page) => Ok(Response::json(&page)),
        None => {
            let text = "no such process; see /processes";
            Err(ApiError::new(StatusCode::NOT_FOUND, text))
        }
    }
}

/// Returns ranges of the process table, each processed in one go.
pub(super) fn batches(node: &Node) -> impl Iterator<Item = Range<u32>> + use<> {
    let top = node.table().used();
    (0..top).step_by(BATCH as usize).map(move |first| first..top.min(first + BATCH))
}

/// Returns a page that is generated while it is sent, at the speed of the client.
fn streamed(node: Node, prefix: String, limit: usize) -> Response {
    let (sender, chunks) = mpsc::channel(CHUNKS_WAITING);
    spawn_task(async move {
        let (mut chunk, mut left) = (String::from("["), limit);
        for batch in batches(&node) {
            for page in node.pages(batch, &prefix).take(left) {
                let opening = if left == limit { "" } else { "," };
                left -= 1;
                let page = serde_json::to_string(&page).unwrap_or_default();
                // Writing to a string cannot fail.
                let _ = write!(chunk, "{opening}\n{page}");
            }
            if chunk.len() >= CHUNK && !send(&sender, &mut chunk).await {
                return; // the client has disconnected
            }
            if left == 0 {
                break;
            }
            tokio::task::yield_now().await;
        }
        chunk.push_str("\n]\n");
        send(&sender, &mut chunk).await;
    });
    let mut response = Response::new(Body::Stream(chunks));
    let json = header::HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    response
}

async fn send(sender: &mpsc::Sender<Bytes>, chunk: &mut String) -> bool {
    sender.send(std::mem::take(chunk).into()).await.is_ok()
}

/// Returns the processes with the highest values. Among equal ones, the first in the table.
async fn sorted(node: &Node, prefix: &str, sort: Sort, limit: usize) -> Vec<ProcessPage> {
    let mut most = BinaryHeap::with_capacity(limit + 1);
    let mut seen = 0u64;
    for batch in batches(node) {
        for page in node.pages(batch, prefix) {
            seen += 1;
            most.push(Reverse(Ranked(sort.key(&page), Reverse(seen), page)));
            if most.len() > limit {
                most.pop();
            }
        }
        tokio::task::yield_now().await;
    }
    most.into_sorted_vec().into_iter().map(|Reverse(Ranked(_, _, page))| page).collect()
}

/// A process with its sort key.
struct Ranked(u64, Reverse<u64>, ProcessPage);

impl Ord for Ranked {
    fn cmp(&self, other: &Ranked) -> std::cmp::Ordering {
        (self.0, self.1).cmp(&(other.0, other.1))
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Ranked) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Ranked) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ranked {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tokio::time::Instant;

    use super::*;
    use crate::metrics::gather;
    use crate::prelude::*;

    protocol! {
        /// Messages to [`Idler`].
        protocol Idling {
            message Nudge {} -> u64;
            message Nap {};
        }
    }

    #[derive(Default)]
    struct Idler {
        nudges: u64,
        napping: bool,
    }

    impl Actor for Idler {
        type Context = Context<Self>;
        fn started(&mut self, ctx: &mut Context<Self>) {
            if self.napping {
                let (local, metrics) = (ctx.local(), ctx.metrics());
                let pulled =
                    metrics.pull_gauge_of(&local, "nudges", "", |idler| idler.nudges as f64);
                pulled.expect("the name is free");
            }
        }
    }

    impl Process for Idler {
        type Protocol = Idling;
    }

    impl Handler<Nudge> for Idler {
        type Result = u64;
        fn handle(&mut self, _: Nudge, _: &mut Context<Self>) -> u64 {
            self.nudges += 1;
            self.nudges
        }
    }

    impl Handler<Nap> for Idler {
        type Result = ();
        fn handle(&mut self, _: Nap, _: &mut Context<Self>) {}
    }

    fn alone(test: impl Future<Output = ()>) {
        let test = async {
            test.await;
            Ok(())
        };
        crate::run_alone(test).expect("a runtime starts");
    }

    #[test]
    fn process_list_is_sent_in_chunks() {
        const MANY: usize = 30_000;
        alone(async {
            let node = Node::bind("127.0.0.1:0").await.expect("a port is free");
            for number in 0..MANY {
                node.spawn(&format!("idler-{number}"), Idler::default());
            }
            let busy = node.spawn("busy", Idler::default());
            let response = streamed(node.clone(), "idler".into(), usize::MAX);
            let Body::Stream(mut chunks) = response.into_body() else {
                panic!("the page must be a stream");
            };
            // The client does not read. Only the page must wait for it.
            for _ in 0..1_000 {
                assert!(node.ask(&busy, Nudge {}).await.is_ok());
            }
            assert_eq!(chunks.len(), CHUNKS_WAITING);
            let (mut whole, mut answered) = (Vec::new(), 0);
            while let Some(chunk) = chunks.recv().await {
                assert!(chunk.len() < 4 * CHUNK, "a chunk of {}", chunk.len());
                whole.extend_from_slice(&chunk);
                answered += usize::from(node.ask(&busy, Nudge {}).await.is_ok());
            }
            assert!(answered > MANY * 100 / (4 * CHUNK), "{answered} asks between chunks");
            let pages: Vec<serde_json::Value> = serde_json::from_slice(&whole).expect("JSON");
            let ids: BTreeSet<&str> = pages.iter().filter_map(|page| page["id"].as_str()).collect();
            assert_eq!((pages.len(), ids.len()), (MANY, MANY));
            node.shutdown().await;
        });
    }

    #[test]
    fn process_page_counts_queued_messages_by_name() {
        alone(async {
            let node = Node::bind("127.0.0.1:0").await.expect("a port is free");
            let idler = node.spawn("idler", Idler::default());
            // With a single thread, nothing is handled before the next `await`.
            for _ in 0..MESSAGES_COUNTED {
                node.tell(&idler, Nudge {});
            }
            for _ in 0..3 {
                node.tell(&idler, Nap {});
            }
            let page = node.page("idler").expect("the process is alive");
            assert_eq!(page.waiting, BTreeMap::from([("Nudge", MESSAGES_COUNTED)]));
            assert_eq!((page.waiting_unseen, page.process.mailbox), (3, MESSAGES_COUNTED + 3));
            assert_eq!(page.process.state, State::Queued);
            assert_eq!(page.accepts, ["Nudge", "Nap"]);
            assert_eq!(node.ask(&idler, Nudge {}).await, Ok(MESSAGES_COUNTED as u64 + 1));
            let page = node.page("idler").expect("the process is alive");
            assert_eq!((page.waiting.len(), page.process.state), (0, State::Idle));
            assert_eq!(page.process.handled, MESSAGES_COUNTED as u64 + 4);
            assert!(node.page("nobody").is_none());
            node.shutdown().await;
        });
    }

    struct Waiter;

    process! {
        protocol Waiting for Waiter with ctx {
            async fn Hang(&mut self) { std::future::pending().await }
            async fn Follow(&mut self, other: Pid<Waiting>) { drop(ctx.ask(&other, Hang {}).await) }
        }
    }

    #[test]
    fn process_page_shows_what_its_handler_waits_for() {
        alone(async {
            let node = Node::bind("127.0.0.1:0").await.expect("a port is free");
            let (first, other) = (node.spawn("first", Waiter), node.spawn("other", Waiter));
            let handler = || node.page("first").and_then(|page| page.process.handler);
            assert!(handler().is_none());
            let waits_for = [format!("Hang to {}", other.upid())];
            node.tell(&first, Follow { other });
            while handler().is_none_or(|handler| handler.age_ms == 0) {
                tokio::task::yield_now().await;
            }
            let handler = handler().expect("it still waits");
            assert_eq!((handler.message, &handler.waits_for[..]), ("Follow", &waits_for[..]));
            node.shutdown().await;
        });
    }

    #[test]
    fn blocked_process_does_not_delay_pages() {
        alone(async {
            let node = Node::bind("127.0.0.1:0").await.expect("a port is free");
            let idler = Idler { napping: true, ..Idler::default() };
            let idler = node.spawn("idler", idler);
            assert_eq!(node.ask(&idler, Nudge {}).await, Ok(1));
            let nudges = async |node: &Node, wait_ms| {
                let deadline = Instant::now() + std::time::Duration::from_millis(wait_ms);
                gather(node, "nudges", deadline).await.len()
            };
            assert_eq!(nudges(&node, 60_000).await, 1);
            // Simulate a worker that never returns from a turn.
            let at = node.find("idler").expect("the process is alive");
            let slot = node.table().slot(at.index).expect("it has a slot");
            let body = {
                let mut mailbox = slot.0.lock();
                mailbox.scheduled = crate::table::Scheduled::Yes;
                mailbox.body.take()
            };
            for _ in 0..3 {
                assert_eq!(nudges(&node, 20).await, 0);
            }
            assert_eq!(node.page("idler").expect("the process is alive").waiting["(work)"], 1);
            {
                let mut mailbox = slot.0.lock();
                mailbox.scheduled = crate::table::Scheduled::No;
                mailbox.body = body;
            }
            assert_eq!(node.ask(&idler, Nudge {}).await, Ok(2));
            assert_eq!(nudges(&node, 60_000).await, 1);
            node.shutdown().await;
        });
    }
}
