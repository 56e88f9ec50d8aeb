//! The baseline of the patterns: actors that are built from tokio's tasks and mpsc channels.

use std::io;

use futures_util::StreamExt as _;
use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot};

use crate::Pattern;
use crate::ask::{ASKS, MANY, MANY_ASKS};
use crate::big::{self, PINGS, Random};
use crate::burn::{self, burn};
use crate::fork_join::CHILDREN;
use crate::measure::reading::{Each, Reading};
use crate::measure::resident::resident_bytes;
use crate::one_way::{BURST, FAN_IN, ONE_WAY, SENDERS};
use crate::ping_pong::ROUND_TRIPS;
use crate::ring::{self, HOPS};
use crate::stage::{Clock, Countdown, Load, each};

/// Name of the baseline in results.
pub const TOKIO: &str = "tokio";
/// Capacity of a bounded channel.
const BOUND: usize = 1024;

macro_rules! baselines {
    ($($name:literal),*) => {
        &[$(Pattern {
            name: concat!($name, "-tokio"),
            about: concat!($name, " with tokio's channels"),
            run: |load| measure($name, Kind::Fastest, load),
        }),*]
    };
}

/// The baselines. Each has the name of its pattern, followed by `-tokio`.
#[rustfmt::skip]
pub const BASELINES: &[Pattern] = baselines![
    "ping-pong", "one-way", "fan-in", "ring", "fork-join", "big", "ask-1", "ask-100", "ask-1-task", "ask-100-task",
    "burn", "memory"
];

/// Returns the baseline of a pattern. `None`: tokio has no equivalent of it.
pub fn baseline_of(pattern: &Pattern) -> Option<&'static Pattern> {
    BASELINES.iter().find(|baseline| baseline.name.strip_suffix("-tokio") == Some(pattern.name))
}

/// The kind of channels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// Senders never wait.
    Unbounded,
    /// Senders wait while a channel has 1024 messages.
    Bounded,
    /// Both kinds are measured, and the better result counts.
    Fastest,
}

/// A kind of channels. Each pattern is compiled for both, so that choosing one takes no time.
trait Channels: Copy + Send + 'static {
    fn channel<T: Send + 'static>(self) -> (impl To<T>, impl From<T>);
}

trait To<T>: Clone + Send + Sync + 'static {
    fn send(&self, message: T) -> impl Future<Output = ()> + Send;
}

trait From<T>: Send + 'static {
    fn next(&mut self) -> impl Future<Output = Option<T>> + Send;
}

#[derive(Clone, Copy)]
struct Unbounded;

impl Channels for Unbounded {
    fn channel<T: Send + 'static>(self) -> (impl To<T>, impl From<T>) {
        mpsc::unbounded_channel()
    }
}

impl<T: Send + 'static> To<T> for mpsc::UnboundedSender<T> {
    fn send(&self, message: T) -> impl Future<Output = ()> + Send {
        drop(self.send(message));
        std::future::ready(())
    }
}

impl<T: Send + 'static> From<T> for mpsc::UnboundedReceiver<T> {
    fn next(&mut self) -> impl Future<Output = Option<T>> + Send {
        self.recv()
    }
}

#[derive(Clone, Copy)]
struct Bounded;

impl Channels for Bounded {
    fn channel<T: Send + 'static>(self) -> (impl To<T>, impl From<T>) {
        mpsc::channel(BOUND)
    }
}

impl<T: Send + 'static> To<T> for mpsc::Sender<T> {
    async fn send(&self, message: T) {
        drop(self.send(message).await);
    }
}

impl<T: Send + 'static> From<T> for mpsc::Receiver<T> {
    fn next(&mut self) -> impl Future<Output = Option<T>> + Send {
        self.recv()
    }
}

async fn ping_pong(kind: impl Channels, load: Load) -> io::Result<Each> {
    let count = load.of(ROUND_TRIPS);
    let (to_one, mut one) = kind.channel::<u64>();
    let (to_two, mut two) = kind.channel::<u64>();
    let clock = Clock::start();
    let back = to_one.clone();
    tokio::spawn(async move {
        while let Some(left) = two.next().await {
            back.send(left - 1).await;
        }
    });
    let playing = tokio::spawn(async move {
        while let Some(left) = one.next().await {
            match left {
                0 => return,
                left => to_two.send(left - 1).await,
            }
        }
    });
    to_one.send(2 * count).await;
    playing.await?;
    Ok(each(&clock.stop(), count))
}

async fn fan_in(kind: impl Channels, senders: u64, messages: u64) -> io::Result<Each> {
    let count = senders * messages;
    let (to, mut from) = kind.channel::<u64>();
    let clock = Clock::start();
    for _ in 0..senders {
        let to = to.clone();
        tokio::spawn(async move {
            for number in 0..messages {
                to.send(number).await;
                if number % BURST == BURST - 1 {
                    tokio::task::yield_now().await;
                }
            }
        });
    }
    let receiving = tokio::spawn(async move {
        for _ in 0..count {
            from.next().await;
        }
    });
    receiving.await?;
    Ok(each(&clock.stop(), count))
}

async fn ring(kind: impl Channels, load: Load) -> io::Result<Each> {
    let hops = load.of(HOPS);
    let (done, finished) = Countdown::new(1);
    let channels: Vec<_> = (0..ring::PROCESSES).map(|_| kind.channel::<u64>()).collect();
    let first = channels[0].0.clone();
    let mut nexts: Vec<_> = channels.iter().map(|(to, _)| to.clone()).collect();
    nexts.rotate_left(1);
    for ((_, mut from), next) in channels.into_iter().zip(nexts) {
        let done = done.clone();
        tokio::spawn(async move {
            while let Some(left) = from.next().await {
                match left {
                    0 => done.down(),
                    left => next.send(left - 1).await,
                }
            }
        });
    }
    let clock = Clock::start();
    first.send(hops).await;
    finished.await.map_err(io::Error::other)?;
    Ok(each(&clock.stop(), hops))
}

async fn fork_join(kind: impl Channels, load: Load) -> io::Result<Each> {
    let count = load.of(CHILDREN);
    let (done, finished) = Countdown::new(count);
    let clock = Clock::start();
    tokio::spawn(async move {
        for number in 0..count {
            let (to, mut from) = kind.channel::<()>();
            let done = done.clone();
            tokio::spawn(async move {
                from.next().await;
                done.down();
            });
            to.send(()).await;
            if number % BURST == BURST - 1 {
                tokio::task::yield_now().await;
            }
        }
    });
    finished.await.map_err(io::Error::other)?;
    Ok(each(&clock.stop(), count))
}

enum Mingling {
    Ping(usize),
    Pong,
}

async fn big(kind: impl Channels, load: Load) -> io::Result<Each> {
    let pings = load.of(PINGS);
    let (done, finished) = Countdown::new(big::PROCESSES as u64);
    let channels: Vec<_> = (0..big::PROCESSES).map(|_| kind.channel::<Mingling>()).collect();
    let all: Vec<_> = channels.iter().map(|(to, _)| to.clone()).collect();
    let clock = Clock::start();
    for (me, (_, mut from)) in channels.into_iter().enumerate() {
        let (all, done, mut random) = (all.clone(), done.clone(), Random::of(me));
        tokio::spawn(async move {
            let mut left = pings;
            all[random.below(big::PROCESSES)].send(Mingling::Ping(me)).await;
            while let Some(message) = from.next().await {
                match message {
                    Mingling::Ping(whom) => all[whom].send(Mingling::Pong).await,
                    Mingling::Pong => {
                        left -= 1;
                        match left {
                            0 => done.down(),
                            _ => all[random.below(big::PROCESSES)].send(Mingling::Ping(me)).await,
                        }
                    }
                }
            }
        });
    }
    finished.await.map_err(io::Error::other)?;
    Ok(each(&clock.stop(), pings * big::PROCESSES as u64))
}

/// Sends requests: from one task with `in_flight` at the same time, or from several tasks with one
/// each.
async fn ask(kind: impl Channels, count: u64, in_flight: u64, tasks: u64) -> io::Result<Each> {
    let (to, mut from) = kind.channel::<(u64, oneshot::Sender<u64>)>();
    tokio::spawn(async move {
        while let Some((number, reply)) = from.next().await {
            reply.send(number).unwrap_or_default();
        }
    });
    let count_each = (count / tasks).max(1);
    let clock = Clock::start();
    let asking: Vec<_> =
        (0..tasks).map(|_| tokio::spawn(ask_from_one(to.clone(), count_each, in_flight))).collect();
    for task in asking {
        task.await?;
    }
    Ok(each(&clock.stop(), count_each * tasks))
}

/// Sends `count` requests from one task, with `in_flight` at the same time.
async fn ask_from_one(to: impl To<(u64, oneshot::Sender<u64>)>, count: u64, in_flight: u64) {
    let to = &to;
    let ask = move |number| async move {
        let (reply, answer) = oneshot::channel();
        to.send((number, reply)).await;
        answer.await.unwrap_or_default();
    };
    if in_flight == 1 {
        for number in 0..count {
            ask(number).await;
        }
        return;
    }
    let asks = futures_util::stream::iter(0..count).map(ask);
    asks.buffer_unordered(in_flight as usize).for_each(|()| async {}).await;
}

async fn burning(kind: impl Channels, load: Load) -> io::Result<Each> {
    let count = load.of(burn::MESSAGES);
    let (done, finished) = Countdown::new(burn::PROCESSES);
    let clock = Clock::start();
    for number in 0..burn::PROCESSES {
        let (to, mut from) = kind.channel::<()>();
        let done = done.clone();
        tokio::spawn(async move {
            let (mut left, mut state) = (count, number + 13);
            to.send(()).await;
            while let Some(()) = from.next().await {
                state = burn(state);
                left -= 1;
                match left {
                    0 => return done.down(),
                    _ => to.send(()).await,
                }
            }
        });
    }
    finished.await.map_err(io::Error::other)?;
    Ok(each(&clock.stop(), count * burn::PROCESSES))
}

async fn memory(kind: impl Channels, load: Load) -> io::Result<f64> {
    let count = super::memory::count(load);
    let (begun, finished) = Countdown::new(count);
    let before = resident_bytes();
    let mut all = Vec::with_capacity(count as usize);
    for _ in 0..count {
        let (to, mut from) = kind.channel::<u64>();
        let begun = begun.clone();
        tokio::spawn(async move {
            begun.down();
            while from.next().await.is_some() {}
        });
        all.push(to);
    }
    finished.await.map_err(io::Error::other)?;
    let after = resident_bytes();
    drop(all);
    Ok(after.saturating_sub(before) as f64 / count as f64)
}

/// Measures the pattern with this name. There are no results if tokio has no equivalent of it.
///
/// # Errors
/// Fails if the runtime cannot be started, or a task ends early.
pub fn measure(name: &str, kind: Kind, load: Load) -> io::Result<Vec<Reading>> {
    match kind {
        Kind::Bounded => measure_with(name, Bounded, load),
        // A second measurement of memory would reuse what the first one has freed.
        Kind::Fastest if name != "memory" => {
            let both = [measure_with(name, Unbounded, load)?, measure_with(name, Bounded, load)?];
            Ok(Vec::from_iter(
                both.into_iter().flatten().min_by(|a, b| a.value.total_cmp(&b.value)),
            ))
        }
        Kind::Unbounded | Kind::Fastest => measure_with(name, Unbounded, load),
    }
}

fn measure_with(name: &str, kind: impl Channels, load: Load) -> io::Result<Vec<Reading>> {
    let mut builder = match load.arbiters {
        1 => Builder::new_current_thread(),
        _ => Builder::new_multi_thread(),
    };
    let runtime = builder.worker_threads(load.arbiters).enable_all().build()?;
    let reading = match name {
        "memory" => Some(Reading::bytes(name, "idle task", runtime.block_on(memory(kind, load))?)),
        _ => {
            runtime.block_on(play(name, kind, load.warm_up()))?;
            runtime.block_on(play(name, kind, load))?
        }
    };
    Ok(reading.into_iter().map(|reading| reading.by(TOKIO)).collect())
}

async fn play(name: &str, kind: impl Channels, load: Load) -> io::Result<Option<Reading>> {
    let (of, each) = match name {
        "ping-pong" => ("round trip", ping_pong(kind, load).await?),
        "one-way" => ("message", fan_in(kind, 1, load.of(ONE_WAY)).await?),
        "fan-in" => ("message", fan_in(kind, SENDERS, load.of(FAN_IN)).await?),
        "ring" => ("hop", ring(kind, load).await?),
        "fork-join" => ("task", fork_join(kind, load).await?),
        "big" => ("ping and pong", big(kind, load).await?),
        "ask-1" | "ask-1-task" => ("ask", ask(kind, load.of(ASKS), 1, 1).await?),
        "ask-100" => ("ask", ask(kind, load.of(MANY_ASKS), MANY, 1).await?),
        "ask-100-task" => ("ask", ask(kind, load.of(MANY_ASKS), 1, MANY).await?),
        "burn" => ("message of 4.5 us", burning(kind, load).await?),
        _ => return Ok(None),
    };
    Ok(Some(Reading::time(name, of, each)))
}
