//! A queue of entities to start, each at its time. Performs no I/O, and reads no clock.

use small_code::{SortedMap, SortedSet};
use tokio::time::Instant;

/// Number of planned starts from which an agenda is full. The other timers wait in the store.
const PLANNED_MAX: usize = 10_000;
/// Maximum number of starts in progress. Bounds how long the starts for calls wait behind them.
const STARTS_MAX: usize = 128;

#[derive(Default)]
pub(super) struct Agenda {
    times: SortedMap<String, Instant>,
    queue: SortedSet<(Instant, String)>,
    /// Starts in progress, each with true if the time of another start of its entity has come meanwhile.
    starting: SortedMap<String, bool>,
}

impl Agenda {
    pub(super) fn is_full(&self) -> bool {
        self.times.len() >= PLANNED_MAX
    }

    /// Plans a start, unless an earlier one is planned. A full agenda takes as many again, and then drops the latest.
    pub(super) fn add(&mut self, key: String, at: Instant) {
        self.truncate(2 * PLANNED_MAX);
        let time = self.times.entry(key.clone()).or_insert(at);
        self.queue.remove(&(*time, key.clone()));
        *time = at.min(*time);
        self.queue.insert((*time, key));
    }

    /// Drops the latest starts until the agenda is at most half full.
    pub(super) fn make_room(&mut self) {
        self.truncate(PLANNED_MAX / 2);
    }

    fn truncate(&mut self, length: usize) {
        while self.times.len() > length
            && let Some((_, key)) = self.queue.pop_last()
        {
            self.times.remove(&key);
        }
    }

    /// Returns the time of the next start. `None`: the agenda is empty, or a start must finish first.
    pub(super) fn next_time(&self) -> Option<Instant> {
        self.queue.first().filter(|_| self.starting.len() < STARTS_MAX).map(|(at, _)| *at)
    }

    /// Returns an entity to start now. Call [`finish`](Agenda::finish) when that has succeeded or failed.
    pub(super) fn begin(&mut self, now: Instant) -> Option<String> {
        while self.next_time()? <= now {
            let (_, key) = self.queue.pop_first()?;
            self.times.remove(&key);
            let is_starting = self.starting.contains_key(&key);
            self.starting.insert(key.clone(), is_starting);
            if !is_starting {
                return Some(key);
            }
        }
        None
    }

    pub(super) fn finish(&mut self, key: String, now: Instant) {
        if self.starting.remove(&key) == Some(true) {
            self.add(key, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn entity_starts_at_its_earliest_time_and_not_twice_at_once() {
        let (mut agenda, now) = (Agenda::default(), Instant::now());
        let at = |seconds| now + Duration::from_secs(seconds);
        for seconds in [3, 2, 4] {
            agenda.add("a".into(), at(seconds));
        }
        assert_eq!(agenda.begin(at(1)), None);
        assert_eq!((agenda.begin(at(2)), agenda.next_time()), (Some("a".into()), None));
        agenda.add("a".into(), at(2));
        assert_eq!(agenda.begin(at(2)), None);
        agenda.finish("a".into(), at(3));
        assert_eq!(agenda.begin(at(3)), Some("a".into()));
        agenda.finish("a".into(), at(3));
        assert_eq!(agenda.next_time(), None);
    }

    #[test]
    fn planned_and_running_starts_are_limited() {
        let (mut agenda, now) = (Agenda::default(), Instant::now());
        agenda.add("latest".into(), now + Duration::from_secs(1));
        (1..PLANNED_MAX).for_each(|key| agenda.add(key.to_string(), now));
        assert!(agenda.is_full());
        agenda.make_room();
        assert!(!agenda.is_full() && !agenda.times.contains_key("latest"));
        assert_eq!(std::iter::from_fn(|| agenda.begin(now)).count(), STARTS_MAX);
        agenda.finish("1".into(), now);
        assert!(agenda.begin(now).is_some());
    }
}
