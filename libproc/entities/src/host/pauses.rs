//! Pauses before entities that have failed are started again.

use std::time::Duration;

use small_code::SortedMap;
use tokio::time::Instant;

use super::REMEMBERED_MAX;
use crate::routing::protocol::NotStarted;

/// Pause after the start of an entity has failed. Doubles with each failure in a row, up to
/// `AGAIN_MAX`.
const AGAIN: Duration = Duration::from_millis(100);
const AGAIN_MAX: Duration = Duration::from_secs(30);
/// Pause before an entity is started again that has panicked repeatedly. Doubles with each panic, up to
/// `REST_MAX`. Shorter than the time for which clients wait for a host.
const REST: Duration = Duration::from_millis(50);
const REST_MAX: Duration = Duration::from_secs(1);
/// Time without a panic after which an entity counts as healthy.
const HEALTHY: Duration = Duration::from_secs(10);

/// Entities that could not be started or have panicked, by key.
#[derive(Default)]
pub(super) struct Pauses {
    failed: SortedMap<String, FailedStart>,
    panicked: SortedMap<String, Panicked>,
}

/// A failed start. Until the pause is over, requests receive the same error.
struct FailedStart {
    why: NotStarted,
    pause: Duration,
    until: Instant,
}

/// The last panics of an entity.
struct Panicked {
    at: Instant,
    rest: Duration,
    /// The last exit reason.
    why: NotStarted,
}

impl Pauses {
    /// Returns the error for requests while an entity must not be started, because a start has failed or it
    /// keeps panicking.
    pub(super) fn error(&self, key: &str, now: Instant) -> Option<&NotStarted> {
        let failed = self.failed.get(key).filter(|failed| failed.until > now);
        // Work that `Entity::started` begins may panic before any message is handled. Clients get the reason.
        let is_looping = |it: &&Panicked| it.rest == REST_MAX && it.at + it.rest > now;
        let panicked = self.panicked.get(key).filter(is_looping);
        failed.map(|it| &it.why).or(panicked.map(|it| &it.why))
    }

    /// Returns true if the last start of an entity has failed.
    pub(super) fn has_failed(&self, key: &str) -> bool {
        self.failed.contains_key(key)
    }

    pub(super) fn start_failed(&mut self, key: &str, why: NotStarted, now: Instant) {
        if self.failed.len() >= REMEMBERED_MAX {
            self.failed.clear();
        }
        let before = self.failed.get(key).map(|failed| failed.pause);
        let pause = before.map_or(AGAIN, |pause| (2 * pause).min(AGAIN_MAX));
        let until = now + pause;
        let failed = FailedStart { why, pause, until };
        self.failed.insert(key.to_owned(), failed);
    }

    pub(super) fn started(&mut self, key: &str) {
        self.failed.remove(key);
    }

    /// Records a panic of an entity. The first one causes no pause.
    pub(super) fn panicked(&mut self, key: &str, why: NotStarted, now: Instant) {
        self.panicked.retain(|_, panicked| now < panicked.at + HEALTHY);
        let before = self.panicked.get(key);
        let rest = before.map_or(Duration::ZERO, |before| (2 * before.rest).clamp(REST, REST_MAX));
        self.panicked.insert(key.to_owned(), Panicked { at: now, rest, why });
    }

    /// Returns how long an entity must not be started because of its panics.
    pub(super) fn after_panic(&self, key: &str, now: Instant) -> Option<Duration> {
        let panicked = self.panicked.get(key)?;
        let rest = (panicked.at + panicked.rest).saturating_duration_since(now);
        (!rest.is_zero()).then_some(rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_their_limits() {
        let (mut pauses, now) = (Pauses::default(), Instant::now());
        for pause in [100, 200, 400] {
            pauses.start_failed("a", NotStarted::NoLease, now);
            let almost = now + Duration::from_millis(pause - 1);
            assert_eq!(pauses.error("a", almost), Some(&NotStarted::NoLease));
            assert_eq!(pauses.error("a", almost + Duration::from_millis(1)), None);
            assert!(pauses.has_failed("a") && pauses.error("b", now).is_none());
        }
        pauses.started("a");
        pauses.start_failed("a", NotStarted::NoLease, now);
        assert!(pauses.error("a", now + AGAIN).is_none());
        for _ in 0..20 {
            pauses.start_failed("a", NotStarted::NoLease, now);
        }
        assert!(pauses.error("a", now + AGAIN_MAX).is_none());
    }

    #[test]
    fn first_panic_causes_no_pause() {
        let (mut pauses, now) = (Pauses::default(), Instant::now());
        for rest in [0, 50, 100, 200, 400, 800, 1000, 1000] {
            pauses.panicked("a", NotStarted::NoLease, now);
            let rest = Duration::from_millis(rest);
            assert_eq!(pauses.after_panic("a", now).unwrap_or_default(), rest);
            assert_eq!(pauses.after_panic("a", now + rest), None);
        }
        pauses.panicked("a", NotStarted::NoLease, now + HEALTHY);
        assert_eq!(pauses.after_panic("a", now + HEALTHY), None);
    }
}
