//! Limits the memory of the values that are fetched for subscribers and watchers: snapshots, missed events and
//! states.
//!
//! A program may stop polling a subscription at any point. So turns expire, and a waiter holds nothing.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::node::reply_sizes::ReplySizes;

/// Maximum expected size in bytes of the values that are on their way, and their usual maximum number.
const BYTES_MAX: usize = 2 << 20;
const VALUES_MAX: usize = 32;
/// Time after which a turn no longer counts.
const TURN: Duration = Duration::from_secs(1);

pub(crate) struct Throttle {
    values_max: usize,
    /// The sizes of recent values.
    pub(crate) sizes: ReplySizes,
    /// The number of values and the end of each turn.
    turns: Mutex<Vec<(Weak<usize>, Instant)>>,
    ended: Notify,
}

/// The permission to fetch some values, until it is dropped.
pub(crate) struct Turn(Arc<Throttle>, Option<Arc<usize>>);

impl Drop for Turn {
    fn drop(&mut self) {
        self.1 = None;
        self.0.ended.notify_one();
    }
}

impl Default for Throttle {
    fn default() -> Throttle {
        Throttle::new(VALUES_MAX)
    }
}

impl Throttle {
    pub(crate) fn new(values_max: usize) -> Throttle {
        let (sizes, turns, ended) = Default::default();
        Throttle { values_max, sizes, turns, ended }
    }

    /// Returns how many values probably fit into `bytes`: at least one, and only one while their size is unknown.
    pub(crate) fn count_for(&self, bytes: usize) -> usize {
        bytes.checked_div(self.sizes.bytes()).unwrap_or(1).clamp(1, self.values_max)
    }

    /// Waits until some values may be fetched. Returns their `count` at that time.
    pub(crate) async fn enter(self: &Arc<Self>, count: impl Fn() -> usize) -> (Turn, usize) {
        loop {
            let count = count();
            if let Some(turn) = self.try_enter(count) {
                self.ended.notify_one(); // there may be room for another one
                return (turn, count);
            }
            let _ = timeout(TURN, self.ended.notified()).await;
        }
    }

    fn try_enter(self: &Arc<Self>, count: usize) -> Option<Turn> {
        let (mut turns, now) = (self.turns.lock(), Instant::now());
        turns.retain(|(count, end)| count.strong_count() > 0 && now < *end);
        let used: usize = turns.iter().filter_map(|(count, _)| count.upgrade().map(|it| *it)).sum();
        (used == 0 || used + count <= self.count_for(BYTES_MAX)).then(|| {
            let count = Arc::new(count);
            turns.push((Arc::downgrade(&count), now + TURN));
            Turn(self.clone(), Some(count))
        })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn fewer_values_are_fetched_at_once_if_they_are_large_or_unknown() {
        for (bytes, count, expected) in
            [(0, 1, 1), (10, 1, 32), (10, 16, 2), (900_000, 1, 2), (8_000_000, 1, 1)]
        {
            let throttle = Arc::new(Throttle::default());
            throttle.sizes.record(bytes);
            assert_eq!(
                Vec::from_iter(std::iter::from_fn(|| throttle.try_enter(count))).len(),
                expected
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn subscribers_that_are_not_polled_delay_others_only_briefly() {
        let (throttle, began) = (Arc::new(Throttle::default()), Instant::now());
        let _holder = throttle.enter(|| 1).await;
        let mut waiter = Box::pin(throttle.enter(|| 1));
        assert!(waiter.as_mut().now_or_never().is_none());
        throttle.enter(|| 1).await;
        assert_eq!(began.elapsed(), TURN);
    }
}
