//! Detects that this process was suspended for so long that its hosts have exited. Pure.

use std::time::Duration;

#[derive(Default)]
pub(super) struct Pauses {
    /// The last time at which the process ran.
    seen: Duration,
    /// End and length of the last long pause. `None`: there was none.
    last: Option<(Duration, Duration)>,
}

impl Pauses {
    /// Records that the process runs. Returns the length of a pause that explains the loss of a host at this time.
    /// `certainty` is about twice the time after which a host without contact exits.
    pub(super) fn observe(&mut self, now: Duration, certainty: Duration) -> Option<Duration> {
        let gap = now.saturating_sub(std::mem::replace(&mut self.seen, now));
        if gap > certainty / 2 {
            self.last = Some((now, gap));
        }
        self.last.filter(|(end, _)| now <= *end + certainty / 2).map(|(_, length)| length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_and_recent_pause_explains_a_loss() {
        let (mut pauses, seconds) = (Pauses::default(), Duration::from_secs);
        let found = [3, 12, 15, 19].map(|now| pauses.observe(seconds(now), seconds(11)));
        assert_eq!(found, [None, Some(seconds(9)), Some(seconds(9)), None]);
    }
}
