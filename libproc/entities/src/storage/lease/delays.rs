//! Decides whether a node renews its lease punctually enough for the short duration. Performs no I/O.

use std::time::Duration;

use tokio::time::Instant;

use super::{MARGIN, SHORT};

/// Number of late renewals within [`WINDOW`] that make a node slow. An election causes one or two.
const LATE_MAX: usize = 3;
const WINDOW: Duration = Duration::from_secs(30);
/// Time without late renewals after which a node is no longer slow.
const RECOVERY: Duration = Duration::from_secs(300);

/// The recent delays of a node's renewals.
#[derive(Default)]
pub(super) struct Delays {
    /// End of the last renewal. `None`: the node has not had a lease yet.
    renewed: Option<Instant>,
    late: Vec<Instant>,
    /// `None`: the node was never slow.
    slow_until: Option<Instant>,
}

impl Delays {
    pub(super) fn is_slow(&self, now: Instant) -> bool {
        self.slow_until.is_some_and(|until| now < until)
    }

    /// Records a renewal. It is late if two such intervals in a row could suspend a short lease.
    pub(super) fn renewed(&mut self, now: Instant) {
        if self.renewed.replace(now).is_some_and(|last| (now - last) * 2 + MARGIN > SHORT) {
            self.late.retain(|late| now - *late < WINDOW);
            self.late.push(now);
            if self.late.len() >= LATE_MAX || self.is_slow(now) {
                self.mark_slow(now);
            }
        }
    }

    pub(super) fn mark_slow(&mut self, now: Instant) {
        self.slow_until = Some(now + RECOVERY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_slow_from_repeated_delays_until_they_have_stopped() {
        let (mut delays, mut now) = (Delays::default(), Instant::now());
        let mut is_slow_after = |renewals, interval_ms| {
            for _ in 0..renewals {
                now += Duration::from_millis(interval_ms);
                delays.renewed(now);
            }
            delays.is_slow(now)
        };
        assert!(!is_slow_after(100, 400) && !is_slow_after(2, 2000) && !is_slow_after(100, 400));
        assert!(is_slow_after(3, 800));
        assert!(is_slow_after(700, 400) && is_slow_after(1, 800) && is_slow_after(700, 400));
        assert!(!is_slow_after(100, 400));
    }
}
