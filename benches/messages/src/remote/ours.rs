//! The client side of the benchmark between two libproc nodes.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use libproc::prelude::*;
use libproc::{Blob, Security};
use tokio::sync::oneshot;

use super::case::{Case, Kind, LABOUR, LABOUR_EACH};
use super::sink::{
    self, Bare, Count, Drain, Echo, INFO, Labour, Load, ServerInfo, Sinking, Used, Where,
};
use crate::measure::latency::Latency;
use crate::measure::pace;
use crate::measure::reading::Reading;

/// Maximum number of messages per turn, after which the sender asks for the progress of the receiver.
const BURST: u64 = 1000;
/// Maximum bytes in flight. Well below the size of a node's send buffer.
const WINDOW_BYTES: u64 = 4 << 20;
/// Maximum number of messages in flight. Well below the capacity of the receiver's queue.
const WINDOW_MESSAGES: u64 = 100_000;
/// Approximate size of a message without its payload.
const OVERHEAD: u64 = 40;

/// Returns the addresses of the raw sockets of the server at `address`.
pub(super) fn find_bare(address: SocketAddr, security: &Security) -> io::Result<Bare> {
    ask_server(address, security, Where {})
}

/// Returns the CPU time used by the server at `address`.
pub(super) fn used(address: SocketAddr, security: &Security) -> io::Result<Duration> {
    ask_server(address, security, Used {}).map(Duration::from_nanos)
}

fn ask_server<M: Wire>(
    address: SocketAddr,
    security: &Security,
    question: M,
) -> io::Result<M::Result>
where
    ServerInfo: Accepts<M>,
{
    libproc::run_alone(async {
        let node = Node::builder().security(security.clone());
        let node = node.bind(beside(address)?).await?;
        let server = Pid::<ServerInfo>::assume(Upid::new(INFO, address).map_err(io::Error::other)?);
        let answer = node.ask(&server, question).await.map_err(io::Error::other);
        node.shutdown().await;
        answer
    })
}

/// Returns the local address for connections to `address`. With TLS, the certificate must contain it.
fn beside(address: SocketAddr) -> io::Result<SocketAddr> {
    Ok(SocketAddr::new(libproc::source_ip(address)?, 0))
}

/// Measures `case` with the nodes at `addresses`, one for each of its servers, from a new node with this number of
/// threads.
pub(super) fn measure(
    case: Case,
    addresses: &[SocketAddr],
    security: &Security,
    arbiters: usize,
) -> io::Result<Vec<Reading>> {
    libproc::run(async {
        let node = Node::builder()
            .workers(arbiters)
            .security(security.clone())
            .bind(beside(addresses[0])?)
            .await?;
        let targets = match case.kind {
            Kind::OneWay { targets } => targets,
            Kind::Senders { senders } => senders,
            Kind::FanOut { .. } | Kind::Stream | Kind::Ask { .. } | Kind::Paced { .. } => 1,
            Kind::BesideBusy { busy } => 1 + busy,
        };
        let mut sinks: Vec<Pid<Sinking>> = Vec::new();
        for &address in addresses {
            for number in 0..targets {
                let upid = Upid::new(sink::id(number), address).map_err(io::Error::other)?;
                sinks.push(Pid::assume(upid));
            }
        }
        let readings = match case.kind {
            Kind::OneWay { .. } | Kind::FanOut { .. } => one_way(&node, case, vec![sinks]).await,
            Kind::Senders { .. } => {
                let each = sinks.into_iter().map(|sink| vec![sink]).collect();
                one_way(&node, case, each).await
            }
            Kind::Stream => stream(&node, case, &sinks[0]).await,
            Kind::Ask { in_flight } => ask(&node, case, &sinks[0], in_flight).await,
            Kind::BesideBusy { .. } => beside_busy(&node, case, &sinks).await,
            Kind::Paced { per_second } => paced(&node, case, &sinks[0], per_second).await,
        };
        node.shutdown().await;
        readings
    })
}

/// Sends all messages from one process for each list of sinks, and waits until they have arrived. Sinks of one
/// server get them in turn; sinks of several servers each get all.
async fn one_way(
    node: &Node,
    case: Case,
    sinks: Vec<Vec<Pid<Sinking>>>,
) -> io::Result<Vec<Reading>> {
    let all = sinks.concat();
    let before = counted(node, &all).await?;
    let (senders, servers) = (sinks.len() as u64, case.servers());
    let window = WINDOW_BYTES / (case.bytes as u64 + OVERHEAD) / senders;
    let mut started = Vec::new();
    for (number, sinks) in (0..).zip(sinks) {
        let (done, finished) = oneshot::channel();
        let sender = Sender {
            payload: Blob::from(vec![7; case.bytes]),
            left: case.count / senders + u64::from(number < case.count % senders),
            burst: BURST.min(window / 2).max(1),
            window: window.clamp(2, WINDOW_MESSAGES),
            unheard: 0,
            bursting: true,
            sinks,
            servers,
            done: Some(done),
        };
        started.push((node.spawn(&format!("sender-{number}"), sender), finished));
    }
    let began = Instant::now();
    for (sender, _) in &started {
        node.tell(sender, Burst {});
    }
    for (_, finished) in started {
        finished.await.map_err(io::Error::other)??;
    }
    let elapsed = began.elapsed();
    let came = counted(node, &all).await? - before;
    let sent = case.count * servers as u64;
    if came != sent {
        let why = match came > sent {
            true => "another client uses the server: run one at a time".to_owned(),
            false => format!("only {came} of {sent} messages arrived"),
        };
        return Err(io::Error::other(why));
    }
    let each = elapsed.as_nanos() as f64 / case.count as f64;
    Ok(vec![Reading::time(case.name, case.of, each)])
}

/// Sends all items in one stream, and waits until they were read.
async fn stream(node: &Node, case: Case, sink: &Pid<Sinking>) -> io::Result<Vec<Reading>> {
    node.ask(sink, Count {}).await.map_err(io::Error::other)?;
    let window = WINDOW_BYTES / (case.bytes as u64 + OVERHEAD);
    let (mut sender, items) = delivery::stream(node, window as usize);
    let payload = Blob::from(vec![7; case.bytes]);
    let began = Instant::now();
    let drained = node.ask(sink, Drain { items });
    for _ in 0..case.count {
        sender.send(payload.clone()).await?;
    }
    sender.finish().await?;
    let each = began.elapsed().as_nanos() as f64 / case.count as f64;
    let count = drained.await.map_err(io::Error::other)?;
    if count != case.count {
        let why = format!("only {count} of {} items arrived", case.count);
        return Err(io::Error::other(why));
    }
    Ok(vec![Reading::time(case.name, case.of, each)])
}

/// Returns the number of messages that the sinks have counted.
async fn counted(node: &Node, sinks: &[Pid<Sinking>]) -> io::Result<u64> {
    let mut sum = 0;
    for sink in sinks {
        sum += node.ask(sink, Count {}).await.map_err(io::Error::other)?;
    }
    Ok(sum)
}

protocol! {
    /// Messages of a sender.
    protocol Sending {
        message Burst {};
    }
}

/// Sends messages in bursts, within its window.
struct Sender {
    payload: Blob,
    sinks: Vec<Pid<Sinking>>,
    /// Number of servers. If there are several, each has one of the sinks.
    servers: usize,
    left: u64,
    /// Number of messages per turn.
    burst: u64,
    /// Maximum number of messages in flight.
    window: u64,
    /// Messages that were not confirmed yet, summed over all servers.
    unheard: u64,
    /// True if the next burst is scheduled.
    bursting: bool,
    done: Option<oneshot::Sender<io::Result<()>>>,
}

impl Sender {
    fn heard(&mut self, count: u64, answer: Result<u64, AskError>, ctx: &mut Context<Self>) {
        self.unheard -= count;
        let ended = match answer {
            Err(error) => Some(Err(io::Error::other(error))),
            Ok(_) if self.left == 0 && self.unheard == 0 => Some(Ok(())),
            Ok(_) => None,
        };
        if let Some(ended) = ended
            && let Some(done) = self.done.take()
        {
            // An error means that the benchmark has stopped waiting.
            drop(done.send(ended));
        }
        self.burst_again(ctx);
    }

    fn burst_again(&mut self, ctx: &mut Context<Self>) {
        let unheard = self.unheard.div_ceil(self.servers as u64);
        if !self.bursting && self.left > 0 && unheard + self.burst <= self.window {
            self.bursting = true;
            ctx.tell(&ctx.pid(), Burst {});
        }
    }
}

impl Actor for Sender {
    type Context = Context<Self>;
}

impl Process for Sender {
    type Protocol = Sending;
}

impl Handler<Burst> for Sender {
    type Result = ();
    fn handle(&mut self, _: Burst, ctx: &mut Context<Self>) {
        let count = self.left.min(self.burst);
        let targets = self.sinks.len() as u64;
        for number in self.left - count..self.left {
            let bytes = self.payload.clone();
            if self.servers > 1 {
                ctx.tell_many(&self.sinks, &Load { bytes });
            } else {
                ctx.tell(&self.sinks[(number % targets) as usize], Load { bytes });
            }
        }
        self.left -= count;
        self.bursting = false;
        // Messages to a node arrive in order, so the response confirms the burst before it.
        for sink in &self.sinks[..self.servers] {
            self.unheard += count;
            let asked = ctx.ask(sink, Count {});
            ctx.defer(asked, move |this, answer, ctx| this.heard(count, answer, ctx));
        }
        self.burst_again(ctx);
    }
}

protocol! {
    /// Messages of a process that sends requests.
    protocol Asking {
        message Begin {};
        /// Sends the request that was due this many nanoseconds after the start.
        message Due { nanoseconds: u64 };
    }
}

/// The result of the requests.
struct Asked {
    /// Latencies from when requests were sent.
    sent: Latency,
    /// Latencies from when requests were due.
    due: Latency,
}

/// Sends requests, either after each response or on schedule.
struct Asker {
    sink: Pid<Sinking>,
    payload: Blob,
    in_flight: u64,
    began: Instant,
    left: u64,
    unanswered: u64,
    asked: Asked,
    done: Option<oneshot::Sender<Result<Asked, AskError>>>,
}

impl Asker {
    fn ask(&mut self, due: Instant, again: bool, ctx: &mut Context<Self>) {
        if self.left == 0 {
            return;
        }
        self.left -= 1;
        let sent = if again { due } else { Instant::now() };
        let bytes = self.payload.clone();
        let asked = ctx.ask(&self.sink, Echo { bytes });
        ctx.defer(asked, move |this, answer, ctx| {
            let now = Instant::now();
            this.asked.sent.record((now - sent).as_nanos() as u64);
            if !again {
                this.asked.due.record((now - due).as_nanos() as u64);
            }
            this.answered(answer);
            if again {
                this.ask(now, again, ctx);
            }
        });
    }

    fn answered(&mut self, answer: Result<Blob, AskError>) {
        self.unanswered -= 1;
        let ended = match answer {
            Err(error) => Err(error),
            Ok(_) if self.unanswered == 0 => Ok(Asked {
                sent: std::mem::take(&mut self.asked.sent),
                due: std::mem::take(&mut self.asked.due),
            }),
            Ok(_) => return,
        };
        if let Some(done) = self.done.take() {
            // An error means that the benchmark has stopped waiting.
            drop(done.send(ended));
        }
    }
}

impl Actor for Asker {
    type Context = Context<Self>;
}

impl Process for Asker {
    type Protocol = Asking;
    // Scheduled requests wait here while the server stalls.
    const CAPACITY: u32 = u32::MAX;
}

impl Handler<Begin> for Asker {
    type Result = ();
    fn handle(&mut self, _: Begin, ctx: &mut Context<Self>) {
        for _ in 0..self.in_flight {
            self.ask(Instant::now(), true, ctx);
        }
    }
}

impl Handler<Due> for Asker {
    type Result = ();
    fn handle(&mut self, Due { nanoseconds }: Due, ctx: &mut Context<Self>) {
        self.ask(self.began + Duration::from_nanos(nanoseconds), false, ctx);
    }
}

/// Creates a process for `case`, and the channel for its result.
#[allow(clippy::type_complexity, reason = "a channel of a result, once")]
fn asker(
    case: Case,
    sink: &Pid<Sinking>,
    in_flight: u64,
    began: Instant,
) -> (Asker, oneshot::Receiver<Result<Asked, AskError>>) {
    let (done, finished) = oneshot::channel();
    let asker = Asker {
        sink: sink.clone(),
        payload: Blob::from(vec![7; case.bytes]),
        in_flight,
        began,
        left: case.count,
        unanswered: case.count,
        asked: Asked { sent: Latency::new(), due: Latency::new() },
        done: Some(done),
    };
    (asker, finished)
}

/// Sends requests, with `in_flight` at the same time.
async fn ask(
    node: &Node,
    case: Case,
    sink: &Pid<Sinking>,
    in_flight: u64,
) -> io::Result<Vec<Reading>> {
    node.ask(sink, Count {}).await.map_err(io::Error::other)?;
    let (asker, finished) = asker(case, sink, in_flight, Instant::now());
    let asker = node.spawn("asker", asker);
    let began = Instant::now();
    node.tell(&asker, Begin {});
    let asked = finished.await.map_err(io::Error::other)?.map_err(io::Error::other)?;
    let each = began.elapsed().as_nanos() as f64 / case.count as f64;
    Ok(vec![Reading::time(case.name, case.of, each).with_latency(asked.sent)])
}

/// Sends requests to the first of the processes while the others are overloaded.
async fn beside_busy(node: &Node, case: Case, sinks: &[Pid<Sinking>]) -> io::Result<Vec<Reading>> {
    let nanoseconds = LABOUR.as_nanos() as u64;
    let [idle, busy @ ..] = sinks else {
        return Ok(Vec::new());
    };
    for busy in busy.iter().cycle().take((case.count * LABOUR_EACH) as usize) {
        node.tell(busy, Labour { nanoseconds });
    }
    let readings = ask(node, case, idle, 1).await?;
    // Wait for the busy processes, so that they do not disturb the next measurement.
    counted(node, busy).await?;
    Ok(readings)
}

/// Sends requests on schedule, without waiting for responses.
async fn paced(
    node: &Node,
    case: Case,
    sink: &Pid<Sinking>,
    per_second: u64,
) -> io::Result<Vec<Reading>> {
    node.ask(sink, Count {}).await.map_err(io::Error::other)?;
    let began = Instant::now();
    let (asker, finished) = asker(case, sink, 1, began);
    let asker = node.spawn("asker", asker);
    let teller = node.clone();
    let pacer = pace::start(began, per_second, case.count, move |nanoseconds| {
        teller.tell(&asker, Due { nanoseconds });
    });
    let asked = finished.await.map_err(io::Error::other)?.map_err(io::Error::other)?;
    pace::ended(pacer)?;
    Ok(pace::readings(case.name, asked.due, asked.sent))
}
