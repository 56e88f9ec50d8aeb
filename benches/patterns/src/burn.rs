//! Burn: processes whose messages take some microseconds of CPU time. Shows whether a second thread
//! is used when it pays off.

use std::hint::black_box;
use std::io;

use libproc::prelude::*;

use crate::measure::reading::Reading;
use crate::stage::{Countdown, Load, each, timed, warmed};

/// Number of processes.
pub(crate) const PROCESSES: u64 = 64;
/// Number of messages per process.
pub(crate) const MESSAGES: u64 = 1000;
/// Iterations of a generator per message: about 4.5 us at 3 GHz.
const STEPS: u32 = 2250;

protocol! {
    /// Messages of a process.
    protocol Burning {
        message Burn {};
    }
}

struct Burner {
    left: u64,
    state: u64,
    countdown: Countdown,
}

/// Uses CPU time.
pub(crate) fn burn(state: u64) -> u64 {
    let mut state = state;
    for _ in 0..STEPS {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
    }
    black_box(state)
}

impl Actor for Burner {
    type Context = Context<Self>;
}

impl Process for Burner {
    type Protocol = Burning;
}

impl Handler<Burn> for Burner {
    type Result = ();
    fn handle(&mut self, _: Burn, ctx: &mut Context<Self>) {
        self.state = burn(self.state);
        self.left -= 1;
        match self.left {
            0 => self.countdown.down(),
            _ => ctx.tell(&ctx.pid(), Burn {}),
        }
    }
}

pub(crate) fn run(load: Load) -> io::Result<Vec<Reading>> {
    let each = warmed(load, async |node, load| {
        let left = load.of(MESSAGES);
        let (countdown, finished) = Countdown::new(PROCESSES);
        let burner = |number| {
            let (state, countdown) = (number + 13, countdown.clone());
            node.spawn(&format!("burner-{number}"), Burner { left, state, countdown })
        };
        let all: Vec<_> = (0..PROCESSES).map(burner).collect();
        let start = || all.iter().for_each(|burner| node.tell(burner, Burn {}));
        let (took, ()) = timed(finished, start).await?;
        Ok(each(&took, left * PROCESSES))
    })?;
    Ok(vec![Reading::time("burn", "message of 4.5 us", each)])
}
