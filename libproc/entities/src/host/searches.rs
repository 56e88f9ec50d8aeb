//! When a host lists timers and posts: regularly, and at once after a change that may have left some without a host.

use std::time::Duration;

use libproc::prelude::*;
use tokio::time::Instant;

use super::Host;

/// Interval of the searches. After a change it doubles from the minimum, because other hosts may still be stopping
/// their entities.
pub(super) const INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_MIN: Duration = Duration::from_millis(250);
/// Time within which changes share one search.
const GATHER: Duration = Duration::from_millis(10);

/// The searches since one change. They end when the next series begins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Series(Instant);

impl Series {
    pub(super) fn interval(self) -> Duration {
        self.0.elapsed().clamp(INTERVAL_MIN, INTERVAL)
    }
}

#[derive(Default)]
pub(super) struct Searches {
    /// `None`: the first series has not begun.
    current: Option<Series>,
    is_requested: bool,
}

impl Host {
    /// Lists the timers and the posts from their beginning.
    pub(super) fn search_again(&mut self, ctx: &mut Context<Self>) {
        if std::mem::replace(&mut self.searches.is_requested, true) {
            return;
        }
        ctx.after(GATHER, |host, ctx| {
            let series = Series(Instant::now());
            host.searches = Searches { current: Some(series), is_requested: false };
            host.timers.make_room();
            host.find_timers(series, ctx);
            host.find_work(series, "", ctx);
        });
    }

    pub(super) fn is_searching(&self, series: Series) -> bool {
        self.searches.current == Some(series) && !self.closing.has_begun()
    }
}
