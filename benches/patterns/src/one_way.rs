//! One-way and fan-in: one sender, or four, send messages to one receiver at full speed.

use std::io;

use libproc::prelude::*;

use crate::measure::reading::{Each, Reading};
use crate::stage::{Finish, Load, each, timed, warmed};

/// Number of messages with one sender.
pub(crate) const ONE_WAY: u64 = 2_000_000;
/// Number of senders of the fan-in.
pub(crate) const SENDERS: u64 = 4;
/// Number of messages per sender.
pub(crate) const FAN_IN: u64 = 500_000;
/// Number of messages sent per turn.
pub(crate) const BURST: u64 = 1000;

protocol! {
    /// Messages of a receiver.
    protocol Receiving {
        message Data { number: u64 };
    }
}

struct Receiver {
    left: u64,
    finish: Finish<()>,
}

impl Actor for Receiver {
    type Context = Context<Self>;
}

impl Process for Receiver {
    type Protocol = Receiving;
    // No effective limit, like the mailboxes of the peers in this benchmark.
    const CAPACITY: u32 = u32::MAX;
}

impl Handler<Data> for Receiver {
    type Result = ();
    fn handle(&mut self, _: Data, _: &mut Context<Self>) {
        self.left -= 1;
        if self.left == 0 {
            self.finish.with(());
        }
    }
}

protocol! {
    /// Messages of a sender.
    protocol Sending {
        message Burst {};
    }
}

struct Sender {
    to: Pid<Receiving>,
    left: u64,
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
        for _ in 0..self.left.min(BURST) {
            self.left -= 1;
            ctx.tell(&self.to, Data { number: self.left });
        }
        if self.left > 0 {
            ctx.tell(&ctx.pid(), Burst {});
        }
    }
}

fn play(load: Load, senders: u64, usual: u64) -> io::Result<Each> {
    warmed(load, async |node, load| {
        let count = load.of(usual);
        let (finish, finished) = Finish::new();
        let left = senders * count;
        let to = node.spawn("receiver", Receiver { left, finish });
        let sender = |number| {
            let sender = Sender { to: to.clone(), left: count };
            node.spawn(&format!("sender-{number}"), sender)
        };
        let all: Vec<_> = (0..senders).map(sender).collect();
        let start = || all.iter().for_each(|sender| node.tell(sender, Burst {}));
        let (took, ()) = timed(finished, start).await?;
        Ok(each(&took, left))
    })
}

pub(crate) fn one_way(load: Load) -> io::Result<Vec<Reading>> {
    let each = play(load, 1, ONE_WAY)?;
    Ok(vec![Reading::time("one-way", "message", each)])
}

pub(crate) fn fan_in(load: Load) -> io::Result<Vec<Reading>> {
    let each = play(load, SENDERS, FAN_IN)?;
    Ok(vec![Reading::time("fan-in", "message", each)])
}
