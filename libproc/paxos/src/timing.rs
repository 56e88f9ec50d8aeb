//! Tells slow replicas from failed ones. Only timeouts depend on this, so it cannot affect safety.

use crate::{Ballot, Entry, Millis};

/// Maximum number of times that the timeout of a leader is doubled.
const DOUBLINGS_MAX: u64 = 3;
/// Time after which one doubling is reverted.
const DOUBLED_FOR: Millis = Millis(60_000);
/// Bandwidth that is assumed for a slow link: 8 Mbit/s.
const SLOW_BYTES_PER_MS: usize = 1_000;

/// Returns the time that a slow link needs for these entries.
pub(crate) fn transfer_time<'a>(entries: impl Iterator<Item = &'a Entry>) -> Millis {
    Millis((entries.map(|entry| entry.action.weight()).sum::<usize>() / SLOW_BYTES_PER_MS) as u64)
}

/// Measures the time for which a replica has been running. A replica that gets no CPU time cannot
/// receive messages, so such a pause is no evidence that other replicas have failed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Clock {
    /// Time of the last step, as given by the caller.
    stepped_at: Millis,
    /// Maximum time between two steps. Additional time is a pause.
    interval: Millis,
}

impl Clock {
    pub(crate) fn new(now: Millis, interval: Millis) -> Self {
        Self { stepped_at: now, interval: interval.max(Millis(1)) }
    }

    /// Returns the time since the last step, without pauses.
    pub(crate) fn advance(&mut self, now: Millis) -> Millis {
        let elapsed = now.since(self.stepped_at);
        self.stepped_at = self.stepped_at.max(now);
        elapsed.min(self.interval)
    }

    /// Returns the caller's time for the next step, if a timeout is due after `remaining`.
    pub(crate) fn deadline(&self, remaining: Millis) -> Millis {
        self.stepped_at.plus(remaining.min(self.interval))
    }
}

/// Time for which a leader waits for replies from a quorum. Grows when a leader has stepped down
/// although a follower was only slow. Elections after a failure do not wait for it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct QuorumTimeout {
    /// Ballot of the last leadership that ended with this timeout.
    expired: Option<Ballot>,
    doublings: u64,
    doubled_at: Millis,
}

impl QuorumTimeout {
    pub(crate) fn get(&self, election: Millis, now: Millis) -> Millis {
        Millis((election.0 * 3 / 4) << self.doublings_at(now))
    }

    pub(crate) fn expire(&mut self, ballot: Ballot) {
        self.expired = Some(ballot);
    }

    /// Handles the reply of a replica that follows `ballot`.
    pub(crate) fn followed(&mut self, ballot: Ballot, now: Millis) {
        if self.expired.take_if(|expired| *expired == ballot).is_some() {
            self.doublings = (self.doublings_at(now) + 1).min(DOUBLINGS_MAX);
            self.doubled_at = now;
        }
    }

    fn doublings_at(&self, now: Millis) -> u64 {
        self.doublings.saturating_sub(now.since(self.doubled_at).0 / DOUBLED_FOR.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_counts_as_one_interval() {
        let mut clock = Clock::new(Millis(1_000), Millis(100));
        assert_eq!(clock.advance(Millis(1_030)), Millis(30));
        assert_eq!(clock.advance(Millis(9_000)), Millis(100));
        assert_eq!(clock.deadline(Millis(20)), Millis(9_020));
        assert_eq!(clock.deadline(Millis::NEVER), Millis(9_100));
    }

    #[test]
    fn late_reply_doubles_the_timeout_once_and_for_a_limited_time() {
        let (mut timeout, election) = (QuorumTimeout::default(), Millis(1_000));
        timeout.followed(Ballot::ZERO, Millis(0));
        timeout.expire(Ballot::ZERO);
        assert_eq!(timeout.get(election, Millis(0)), Millis(750));
        timeout.followed(Ballot::ZERO, Millis(0));
        timeout.followed(Ballot::ZERO, Millis(0));
        assert_eq!(timeout.get(election, Millis(0)), Millis(1_500));
        assert_eq!(timeout.get(election, DOUBLED_FOR), Millis(750));
    }
}
