//! Ask: requests and responses, with one or a hundred at the same time, from a process and from an
//! async task.

use std::io;
use std::time::{Duration, Instant};

use libproc::prelude::*;

use crate::measure::latency::Latency;
use crate::measure::pace;
use crate::measure::reading::{Each, Reading};
use crate::stage::{Clock, Finish, Load, each, timed, warmed};

/// Number of requests, one at a time.
pub(crate) const ASKS: u64 = 200_000;
/// Number of requests, a hundred at a time.
pub(crate) const MANY_ASKS: u64 = 500_000;
/// Number of concurrent requests.
pub(crate) const MANY: u64 = 100;
/// Requests per second at a fixed rate.
const RATE: u64 = 20_000;
/// Total number of requests at a fixed rate: two seconds.
const PACED: u64 = 2 * RATE;
/// A timeout that never expires during a run.
const HOUR: Duration = Duration::from_secs(3600);

protocol! {
    /// Messages of a process that answers requests.
    protocol Answering {
        message Question { number: u64 } -> u64;
    }
}

/// Answers requests, with a number of pending timers.
struct Answerer {
    timers: u64,
}

impl Actor for Answerer {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        pend(self.timers, ctx);
    }
}

/// Starts `timers` timers with increasing delays. None expires during a run.
fn pend<A: Process>(timers: u64, ctx: &mut Context<A>) {
    for number in 0..timers {
        ctx.after(HOUR + Duration::from_micros(number), |_, _| {});
    }
}

impl Process for Answerer {
    type Protocol = Answering;
}

impl Handler<Question> for Answerer {
    type Result = u64;
    fn handle(&mut self, Question { number }: Question, _: &mut Context<Self>) -> u64 {
        number
    }
}

protocol! {
    /// Messages of a process that sends requests.
    protocol Asking {
        message Ready {} -> ();
        message Begin {};
        /// Sends the request that was due this many nanoseconds after the start.
        message Due { nanoseconds: u64 };
    }
}

/// Variant of the pattern.
#[derive(Clone, Copy, Default)]
pub(crate) struct Manner {
    pub(crate) asks: u64,
    pub(crate) in_flight: u64,
    /// True if each request has a timeout, which needs a timer.
    pub(crate) within: bool,
    /// Number of pending timers in both processes.
    pub(crate) timers: u64,
    /// True if the latency of each request is recorded.
    pub(crate) stamped: bool,
}

/// Sends the next request after each response.
struct Asker {
    of: Pid<Answering>,
    manner: Manner,
    left: u64,
    unanswered: u64,
    /// Latencies from when requests were sent, and from when they were due.
    latency: (Latency, Latency),
    began: Instant,
    finish: Finish<(Latency, Latency)>,
}

impl Asker {
    fn new(of: Pid<Answering>, manner: Manner, finish: Finish<(Latency, Latency)>) -> Asker {
        Asker {
            of,
            manner,
            left: manner.asks,
            unanswered: manner.asks,
            latency: (Latency::new(), Latency::new()),
            began: Instant::now(),
            finish,
        }
    }

    fn ask(&mut self, ctx: &mut Context<Self>) {
        if self.left == 0 {
            return;
        }
        self.left -= 1;
        let question = Question { number: self.left };
        let asked = match self.manner.within {
            true => ctx.ask_within(&self.of, question, HOUR),
            false => ctx.ask(&self.of, question),
        };
        if self.manner.stamped {
            let since = Instant::now();
            return ctx.defer(asked, move |this, _, ctx| {
                this.latency.0.record_since(since);
                if this.answered() {
                    this.ask(ctx);
                }
            });
        }
        ctx.defer(asked, |this, _, ctx| {
            if this.answered() {
                this.ask(ctx);
            }
        });
    }

    /// Counts a response. Returns whether more are expected.
    fn answered(&mut self) -> bool {
        self.unanswered -= 1;
        if self.unanswered == 0 {
            self.finish.with(std::mem::take(&mut self.latency));
        }
        self.unanswered > 0
    }
}

impl Actor for Asker {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        pend(self.manner.timers, ctx);
    }
}

impl Process for Asker {
    type Protocol = Asking;
}

impl Handler<Ready> for Asker {
    type Result = ();
    fn handle(&mut self, _: Ready, _: &mut Context<Self>) {}
}

impl Handler<Due> for Asker {
    type Result = ();
    fn handle(&mut self, Due { nanoseconds }: Due, ctx: &mut Context<Self>) {
        let due = self.began + Duration::from_nanos(nanoseconds);
        let sent = Instant::now();
        let asked = ctx.ask(&self.of, Question { number: nanoseconds });
        ctx.defer(asked, move |this, _, _| {
            this.latency.0.record_since(sent);
            this.latency.1.record_since(due);
            this.answered();
        });
    }
}

impl Handler<Begin> for Asker {
    type Result = ();
    fn handle(&mut self, _: Begin, ctx: &mut Context<Self>) {
        for _ in 0..self.manner.in_flight {
            self.ask(ctx);
        }
    }
}

/// Returns the time per request, and the latencies if they were recorded.
pub(crate) fn play(load: Load, manner: Manner) -> io::Result<(Each, Latency)> {
    warmed(load, async |node, load| {
        let asks = load.of(manner.asks);
        let manner = Manner { asks, ..manner };
        let (finish, finished) = Finish::new();
        let timers = manner.timers;
        let of = node.spawn("answerer", Answerer { timers });
        // Make sure that the timers exist before the measurement starts.
        node.ask(&of, Question { number: 0 }).await.map_err(io::Error::other)?;
        let asker = node.spawn("asker", Asker::new(of, manner, finish));
        node.ask(&asker, Ready {}).await.map_err(io::Error::other)?;
        let (took, (latency, _)) = timed(finished, || node.tell(&asker, Begin {})).await?;
        Ok((each(&took, asks), latency))
    })
}

fn from_process(load: Load, name: &str, asks: u64, in_flight: u64) -> io::Result<Vec<Reading>> {
    let manner = Manner { asks, in_flight, ..Manner::default() };
    let (each, _) = play(load, manner)?;
    let stamped = Manner { stamped: true, ..manner };
    let (_, latency) = play(load, stamped)?;
    Ok(vec![Reading::time(name, "ask", each).with_latency(latency)])
}

/// Sends requests from `tasks` async tasks, each with one at a time.
fn from_task(load: Load, name: &str, asks: u64, tasks: u64) -> io::Result<Vec<Reading>> {
    let each = warmed(load, async |node, load| {
        let of = node.spawn("answerer", Answerer { timers: 0 });
        let each_asks = load.of(asks / tasks);
        let clock = Clock::start();
        let ask = |_| {
            let (node, of) = (node.clone(), of.clone());
            tokio::task::spawn_local(async move {
                for number in 0..each_asks {
                    node.ask(&of, Question { number }).await.map_err(io::Error::other)?;
                }
                io::Result::Ok(())
            })
        };
        let all: Vec<_> = (0..tasks).map(ask).collect();
        for task in all {
            task.await??;
        }
        Ok(each(&clock.stop(), each_asks * tasks))
    })?;
    Ok(vec![Reading::time(name, "ask", each)])
}

pub(crate) fn one(load: Load) -> io::Result<Vec<Reading>> {
    from_process(load, "ask-1", ASKS, 1)
}

pub(crate) fn many(load: Load) -> io::Result<Vec<Reading>> {
    from_process(load, "ask-100", MANY_ASKS, MANY)
}

pub(crate) fn one_from_task(load: Load) -> io::Result<Vec<Reading>> {
    from_task(load, "ask-1-task", ASKS, 1)
}

pub(crate) fn many_from_tasks(load: Load) -> io::Result<Vec<Reading>> {
    from_task(load, "ask-100-task", MANY_ASKS, MANY)
}

/// Sends requests at a fixed rate, without waiting for responses.
pub(crate) fn paced(load: Load) -> io::Result<Vec<Reading>> {
    warmed(load, async |node, load| {
        let asks = load.of(PACED);
        let manner = Manner { asks, ..Manner::default() };
        let (finish, finished) = Finish::new();
        let of = node.spawn("answerer", Answerer { timers: 0 });
        let asker = Asker::new(of, manner, finish);
        let began = asker.began;
        let asker = node.spawn("asker", asker);
        let teller = node.clone();
        let pacer = pace::start(began, RATE, asks, move |nanoseconds| {
            teller.tell(&asker, Due { nanoseconds });
        });
        let (sent, due) = finished.await.map_err(io::Error::other)?;
        pace::ended(pacer)?;
        Ok(pace::readings("ask-paced", due, sent))
    })
}
