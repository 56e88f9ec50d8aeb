//! Big: many processes that send pings to random others.

use std::io;

use libproc::prelude::*;

use crate::measure::reading::Reading;
use crate::stage::{Countdown, Load, each, timed, warmed};

/// Number of processes.
pub(crate) const PROCESSES: usize = 100;
/// Number of pings sent by each process.
pub(crate) const PINGS: u64 = 5000;

protocol! {
    /// Messages of a process.
    protocol Mingling {
        message Meet { others: Vec<Pid<Mingling>> };
        message Begin {};
        message Ping { from: Pid<Mingling> };
        message Pong {};
    }
}

struct Guest {
    others: Vec<Pid<Mingling>>,
    left: u64,
    random: Random,
    countdown: Countdown,
}

/// A fast random number generator (xorshift). All peers use the same one.
pub(crate) struct Random(u64);

impl Random {
    /// Creates the generator of the actor with this number.
    pub(crate) fn of(number: usize) -> Random {
        Random(number as u64 * 7919 + 13)
    }

    /// Returns a number below `bound`, which must be at least 1.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        ((self.0 >> 11) % bound as u64) as usize
    }
}

impl Guest {
    fn ping(&mut self, ctx: &mut Context<Self>) {
        let whom = self.random.below(self.others.len());
        ctx.tell(&self.others[whom], Ping { from: ctx.pid() });
    }
}

impl Actor for Guest {
    type Context = Context<Self>;
}

impl Process for Guest {
    type Protocol = Mingling;
}

impl Handler<Meet> for Guest {
    type Result = ();
    fn handle(&mut self, Meet { others }: Meet, _: &mut Context<Self>) {
        self.others = others;
    }
}

impl Handler<Begin> for Guest {
    type Result = ();
    fn handle(&mut self, _: Begin, ctx: &mut Context<Self>) {
        self.ping(ctx);
    }
}

impl Handler<Ping> for Guest {
    type Result = ();
    fn handle(&mut self, Ping { from }: Ping, ctx: &mut Context<Self>) {
        ctx.tell(&from, Pong {});
    }
}

impl Handler<Pong> for Guest {
    type Result = ();
    fn handle(&mut self, _: Pong, ctx: &mut Context<Self>) {
        self.left -= 1;
        match self.left {
            0 => self.countdown.down(),
            _ => self.ping(ctx),
        }
    }
}

pub(crate) fn run(load: Load) -> io::Result<Vec<Reading>> {
    let each = warmed(load, async |node, load| {
        let pings = load.of(PINGS);
        let (countdown, finished) = Countdown::new(PROCESSES as u64);
        let guest = |number: usize| Guest {
            others: Vec::new(),
            left: pings,
            random: Random::of(number),
            countdown: countdown.clone(),
        };
        let spawn = |number| node.spawn(&format!("guest-{number}"), guest(number));
        let all: Vec<_> = (0..PROCESSES).map(spawn).collect();
        for guest in &all {
            node.tell(guest, Meet { others: all.clone() });
        }
        let start = || all.iter().for_each(|guest| node.tell(guest, Begin {}));
        let (took, ()) = timed(finished, start).await?;
        Ok(each(&took, pings * PROCESSES as u64))
    })?;
    Ok(vec![Reading::time("big", "ping and pong", each)])
}
