//! Memory of idle processes: without a name, with a name, and with a link.
//!
//! Processes are idle after handling one message. Normally up to 1,000 messages wait at the same
//! time. In the variants in which all 100,000 wait, memory that the heap keeps afterwards is
//! included.

use std::io;

use libproc::prelude::*;

use crate::measure::reading::Reading;
use crate::measure::resident::resident_bytes;
use crate::stage::{Countdown, Load, cold};

/// Number of idle processes.
const PROCESSES: u64 = 100_000;
/// Number of processes that receive a message before the sender waits for them.
const FEW: usize = 1000;

protocol! {
    /// Messages of an idle process.
    protocol Idling {
        message Begin {};
        message Watch { whom: Pid<Idling> };
        message Settle {} -> ();
    }
}

/// A process without a name that does nothing after its start.
struct Nameless(Countdown);

impl Actor for Nameless {
    type Context = Context<Self>;
    fn started(&mut self, _: &mut Context<Self>) {
        self.0.down();
    }
}

protocol! {
    /// No messages.
    protocol Silent {}
}

impl Process for Nameless {
    type Protocol = Silent;
}

/// A process that is idle after its first message.
struct Idler(Countdown);

impl Actor for Idler {
    type Context = Context<Self>;
}

impl Process for Idler {
    type Protocol = Idling;
}

impl Handler<Begin> for Idler {
    type Result = ();
    fn handle(&mut self, _: Begin, _: &mut Context<Self>) {
        self.0.down();
    }
}

impl Handler<Watch> for Idler {
    type Result = ();
    fn handle(&mut self, Watch { whom }: Watch, ctx: &mut Context<Self>) {
        ctx.link(whom.upid());
        self.0.down();
    }
}

impl Handler<Exited> for Idler {
    type Result = ();
    fn handle(&mut self, _: Exited, _: &mut Context<Self>) {}
}

impl Handler<Settle> for Idler {
    type Result = ();
    fn handle(&mut self, _: Settle, _: &mut Context<Self>) {}
}

/// Returns the number of idle processes. Fewer than [`PROCESSES`] would fit into memory that the heap has already.
pub(crate) fn count(load: Load) -> u64 {
    load.of(PROCESSES).max(PROCESSES)
}

/// Returns the memory per process created by `make`, including its address.
fn bytes_each<T>(
    load: Load,
    make: impl AsyncFn(&Node, u64, &Countdown) -> Vec<T>,
) -> io::Result<f64> {
    cold(load, async |node, load| {
        let count = count(load);
        let (countdown, finished) = Countdown::new(count);
        let before = resident_bytes();
        let made = make(node, count, &countdown).await;
        finished.await.map_err(io::Error::other)?;
        let after = resident_bytes();
        drop(made);
        Ok(after.saturating_sub(before) as f64 / count as f64)
    })
}

pub(crate) fn anonymous(load: Load) -> io::Result<Vec<Reading>> {
    let bytes = bytes_each(load, async |node, count, countdown| {
        let spawn = |_| node.spawn_anonymous(Nameless(countdown.clone()));
        (0..count).map(spawn).collect()
    })?;
    Ok(vec![Reading::bytes("memory", "idle process", bytes)])
}

fn spawn_named(node: &Node, count: u64, countdown: &Countdown) -> Vec<Pid<Idling>> {
    let spawn = |number| node.spawn(&format!("idler-{number}"), Idler(countdown.clone()));
    (0..count).map(spawn).collect()
}

/// Sends a message to each process, and waits for the last one after every `at_once` messages.
async fn tell_each(
    node: &Node,
    all: &[Pid<Idling>],
    at_once: usize,
    tell: impl Fn(usize, &Pid<Idling>),
) {
    for (number, idler) in all.iter().enumerate() {
        tell(number, idler);
        if (number + 1) % at_once == 0 {
            // The process only answers when all earlier messages are handled.
            drop(node.ask(idler, Settle {}).await);
        }
    }
}

fn named_at_once(load: Load, name: &str, at_once: usize) -> io::Result<Vec<Reading>> {
    let bytes = bytes_each(load, async |node, count, countdown| {
        let all = spawn_named(node, count, countdown);
        tell_each(node, &all, at_once, |_, idler| node.tell(idler, Begin {})).await;
        all
    })?;
    Ok(vec![Reading::bytes(name, "process after a message", bytes)])
}

pub(crate) fn named(load: Load) -> io::Result<Vec<Reading>> {
    named_at_once(load, "memory-named", FEW)
}

pub(crate) fn named_all_at_once(load: Load) -> io::Result<Vec<Reading>> {
    named_at_once(load, "memory-named-peak", usize::MAX)
}

fn linked_at_once(load: Load, name: &str, at_once: usize) -> io::Result<Vec<Reading>> {
    let bytes = bytes_each(load, async |node, count, countdown| {
        let all = spawn_named(node, count, countdown);
        let watch = |number: usize, idler: &_| {
            let whom = all[(number + 1) % all.len()].clone();
            node.tell(idler, Watch { whom });
        };
        tell_each(node, &all, at_once, watch).await;
        all
    })?;
    Ok(vec![Reading::bytes(name, "process with a link", bytes)])
}

pub(crate) fn linked(load: Load) -> io::Result<Vec<Reading>> {
    linked_at_once(load, "memory-linked", FEW)
}

pub(crate) fn linked_all_at_once(load: Load) -> io::Result<Vec<Reading>> {
    linked_at_once(load, "memory-linked-peak", usize::MAX)
}
