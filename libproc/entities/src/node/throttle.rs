//! Delays the calls of a method while its large replies fill the memory faster than callers take them.
//!
//! Callers reserve memory for the replies that they expect. Only the entity's host sees in time that they are larger.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Size in bytes from which a reply counts.
pub(crate) const LARGE_REPLY: usize = 64 << 10;
/// Bytes of replies after which the memory is measured again, which takes several system calls.
const MEASURE_BYTES: usize = 1 << 20;
/// Percentage of the memory up to which calls are never delayed.
const FREE_PERCENT: usize = 50;
/// Time without a large reply that ends a burst. Bounds the delay if the memory has grown for another reason.
const PAUSE: Duration = Duration::from_secs(2);

/// The throttle of one method. The argument `percent` of its functions measures the used memory of the host.
#[derive(Default)]
pub(crate) struct Throttle {
    is_closed: AtomicBool,
    /// `None`: the method has had no large reply.
    burst: Mutex<Option<Burst>>,
}

/// Large replies that follow each other closely.
struct Burst {
    last_reply: Instant,
    percent_max: usize,
    unmeasured_bytes: usize,
}

impl Throttle {
    /// Records a reply of at least [`LARGE_REPLY`] bytes.
    pub(crate) fn count(&self, bytes: usize, percent: &dyn Fn() -> usize) {
        let (mut burst, now) = (self.burst.lock(), Instant::now());
        burst.take_if(|burst| now >= burst.last_reply + PAUSE);
        let burst = burst.get_or_insert_with(|| {
            // A burst may take a quarter of the free memory, so a host with a large cache is not throttled forever.
            let used = percent();
            let percent_max = FREE_PERCENT.max(used + used.abs_diff(100) / 4);
            Burst { last_reply: now, percent_max, unmeasured_bytes: 0 }
        });
        burst.last_reply = now;
        burst.unmeasured_bytes += bytes;
        if burst.unmeasured_bytes >= MEASURE_BYTES {
            burst.unmeasured_bytes = 0;
            self.is_closed.store(percent() > burst.percent_max, Relaxed);
        }
    }

    /// Returns true if the method may run now.
    #[inline]
    pub(crate) fn admits(&self, percent: &dyn Fn() -> usize) -> bool {
        !self.is_closed.load(Relaxed) || self.try_open(percent)
    }

    #[cold]
    fn try_open(&self, percent: &dyn Fn() -> usize) -> bool {
        let burst = self.burst.lock();
        let opens = burst.as_ref().is_none_or(|burst| {
            burst.last_reply.elapsed() >= PAUSE || percent() <= burst.percent_max
        });
        self.is_closed.store(!opens, Relaxed);
        opens
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds replies of 1 % each until the throttle closes, and returns the used memory.
    fn fill(throttle: &Throttle, mut used: usize) -> usize {
        while used < 100 && throttle.admits(&|| used) {
            used += 1;
            throttle.count(MEASURE_BYTES, &|| used);
        }
        used
    }

    #[tokio::test(start_paused = true)]
    async fn calls_wait_until_memory_is_freed_or_the_burst_has_ended() {
        for (used, after_one_burst, after_two) in [(10, 51, 65), (79, 86, 91)] {
            let throttle = Throttle::default();
            assert_eq!(fill(&throttle, used), after_one_burst);
            assert_eq!(fill(&throttle, after_one_burst - 3), after_one_burst);
            tokio::time::sleep(PAUSE).await;
            assert_eq!(fill(&throttle, after_one_burst), after_two);
        }
    }
}
