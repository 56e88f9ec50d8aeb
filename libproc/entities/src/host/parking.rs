//! Entities that have stopped to save memory, and that this host still owns. Performs no I/O.
//!
//! Releasing an entity and taking it over again would cost two commits. A *parked* entity keeps its owner and its
//! epoch, so it starts again by reading. Other nodes cannot tell it from a running one, and ask its owner.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use small_code::SortedMap;
use tokio::time::Instant;

use crate::storage::opening::Ownership;

/// Estimated memory of a parked entity without its key, in bytes.
const BASE: usize = 128;
/// Parked entities of all kinds may take the memory of the host divided by this number.
const DIVISOR: usize = 16;
/// Maximum number of entities that one call of [`Parking::take_expired`] checks. Bounds the rate of their releases.
const CHECKED_MAX: usize = 1024;

/// The parked entities of one kind.
pub(super) struct Parking {
    /// Each entity with the time from which it should be released.
    entities: SortedMap<String, (Ownership, Instant)>,
    /// Key after which the next check begins.
    checked: String,
    /// Estimated memory of the parked entities of all kinds, in bytes.
    bytes: Arc<AtomicUsize>,
    bytes_max: usize,
}

impl Parking {
    /// `memory` is that of the host, in bytes.
    pub(super) fn new(bytes: Arc<AtomicUsize>, memory: usize) -> Parking {
        let (entities, checked) = Default::default();
        Parking { entities, checked, bytes, bytes_max: memory / DIVISOR }
    }

    /// Parks an entity until a time. Returns false if there is no room.
    pub(super) fn add(&mut self, key: &str, ownership: Ownership, until: Instant) -> bool {
        let has_room = self.bytes.load(Relaxed) < self.bytes_max;
        if has_room && self.entities.insert(key.to_owned(), (ownership, until)).is_none() {
            self.bytes.fetch_add(BASE + key.len(), Relaxed);
        }
        has_room
    }

    /// Removes an entity, which the caller must start or release. `None`: it is not parked.
    pub(super) fn take(&mut self, key: &str) -> Option<Ownership> {
        let (ownership, _) = self.entities.remove(key)?;
        self.bytes.fetch_sub(BASE + key.len(), Relaxed);
        Some(ownership)
    }

    /// Removes some of the entities whose time is over. Repeated calls reach all of them.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<(String, Ownership)> {
        let after = std::mem::take(&mut self.checked);
        let begin = if after.is_empty() { Unbounded } else { Excluded(after) };
        let mut keys = Vec::new();
        for (count, (key, (_, until))) in (1..).zip(self.entities.range((begin, Unbounded))) {
            keys.extend((*until <= now).then(|| key.clone()));
            if count == CHECKED_MAX {
                self.checked.clone_from(key);
                break;
            }
        }
        keys.into_iter().filter_map(|key| self.take(&key).map(|it| (key, it))).collect()
    }
}

impl Drop for Parking {
    fn drop(&mut self) {
        self.bytes.fetch_sub(self.entities.keys().map(|key| BASE + key.len()).sum(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const OWNED: Ownership = Ownership { epoch: 1, length: 7 };

    #[test]
    fn kinds_share_the_limit_and_free_it() {
        let (bytes, now) = (Arc::<AtomicUsize>::default(), Instant::now());
        let [mut carts, mut users] =
            [(); 2].map(|()| Parking::new(bytes.clone(), 2 * BASE * DIVISOR));
        assert!(carts.add("a", OWNED, now) && carts.add("b", OWNED, now));
        assert!(!users.add("c", OWNED, now));
        assert_eq!((carts.take("a"), carts.take("a"), users.take("c")), (Some(OWNED), None, None));
        assert!(users.add("c", OWNED, now));
        drop((carts, users));
        assert_eq!(bytes.load(Relaxed), 0);
    }

    #[test]
    fn expired_entities_are_found_behind_many_others() {
        let (mut parking, now) = (Parking::new(Arc::default(), usize::MAX), Instant::now());
        for number in 0..3 * CHECKED_MAX {
            let until = now + Duration::from_secs(u64::from(number % 1000 != 0));
            parking.add(&format!("{number:04}"), OWNED, until);
        }
        let keys = (0..4).flat_map(|_| parking.take_expired(now)).map(|(key, _)| key);
        assert_eq!(keys.collect::<Vec<_>>(), ["0000", "1000", "2000", "3000"]);
        assert_eq!(parking.take_expired(now + Duration::from_secs(1)).len(), CHECKED_MAX);
    }
}
