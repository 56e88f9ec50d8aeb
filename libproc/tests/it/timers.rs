//! Repeating timers.

use std::time::Duration;

use crate::common::{alone, node};
use libproc::prelude::*;

/// Counts the runs of a repeating timer.
#[derive(Default)]
struct Clock {
    ticks: u64,
    last: u64,
    timer: Option<Timer>,
    waiting: Option<Answer<u64>>,
}

process! {
    /// Messages to a clock.
    protocol Ticking for Clock with ctx {
        /// Starts a timer that cancels itself after `ticks` runs. Replies then.
        fn Run(&mut self, ticks: u64) -> u64 as answer {
            (self.last, self.waiting) = (ticks, Some(answer));
            self.timer = Some(ctx.every(Duration::from_millis(1), Clock::tick));
        }
        fn Ticks(&mut self) -> u64 { self.ticks }
        /// Starts a timer and cancels it twice.
        fn Cancel(&mut self) -> (bool, bool) {
            let timer = ctx.every(Duration::from_millis(1), |clock, _| clock.ticks += 1_000);
            (ctx.cancel(timer), ctx.cancel(timer))
        }
    }
}

impl Clock {
    fn tick(&mut self, ctx: &mut Context<Self>) {
        self.ticks += 1;
        if self.ticks < self.last {
            return;
        }
        assert!(self.timer.is_some_and(|timer| ctx.cancel(timer)));
        if let Some(answer) = self.waiting.take() {
            answer.send(self.ticks);
        }
    }
}

#[test]
fn repeating_timer_runs_until_it_is_cancelled() {
    alone(async {
        let node = node().await;
        let (clock, other) =
            (node.spawn("clock", Clock::default()), node.spawn("other", Clock::default()));
        assert_eq!(node.ask(&clock, Cancel {}).await, Ok((true, false)));
        assert_eq!(node.ask(&clock, Run { ticks: 3 }).await, Ok(3));
        assert_eq!(node.ask(&other, Run { ticks: 5 }).await, Ok(5)); // time for further runs
        assert_eq!(node.ask(&clock, Ticks {}).await, Ok(3));
        node.shutdown().await;
    });
}
