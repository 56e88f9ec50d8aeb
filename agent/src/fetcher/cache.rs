//! Index of the fetcher cache: its files, current downloads, and which files to remove next. Plain
//! data without I/O; the files are in a [`CacheDir`](super::cache_dir::CacheDir).

use small_code::SortedMap;

use crate::helper::JobId;

/// Maximum number of entries.
const ENTRIES_MAX: usize = 10_000;

/// Identifies a cached file. Users do not share files, since one may lack access to a file of the
/// other.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) user: Option<String>,
    pub(crate) uri: String,
    pub(crate) executable: bool,
}

/// Cached files, by number, up to a total size.
#[derive(Debug)]
pub(crate) struct Cache {
    capacity: u64,
    used: u64,
    entries: SortedMap<Key, Entry>,
    /// Number of claims so far. Shows which files were used last.
    claims: u64,
}

#[derive(Debug)]
enum Entry {
    /// Being fetched. These jobs are waiting.
    Coming(Vec<JobId>),
    /// Fetched. There is no file if it is larger than the cache.
    Here { file: Option<u64>, bytes: u64, claimed: u64 },
}

/// How a job gets a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// Use the file with this number.
    Here(u64),
    /// Fetch it, and then call [`Cache::arrived`] or [`Cache::failed`].
    Fetch,
    /// Wait for another job that is fetching it, and then claim it again.
    Wait,
    /// Fetch it without the cache.
    TooLarge,
}

/// Result of adding a file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct AddOutcome {
    /// True if the file was added.
    pub(crate) stays: bool,
    /// Files that have to be removed to make space.
    pub(crate) evicted: Vec<u64>,
    /// Jobs that can claim the file again.
    pub(crate) waiting: Vec<JobId>,
}

impl Cache {
    /// Creates an empty cache with a maximum size in bytes.
    pub(crate) fn new(capacity: u64) -> Cache {
        Cache { capacity, used: 0, entries: SortedMap::new(), claims: 0 }
    }

    /// Returns the maximum and the current size in bytes.
    pub(crate) fn size(&self) -> (u64, u64) {
        (self.capacity, self.used)
    }

    /// Decides how the job `who` gets a file.
    pub(crate) fn claim(&mut self, key: &Key, who: &JobId) -> Claim {
        self.claims += 1;
        match self.entries.get_mut(key) {
            Some(Entry::Here { file, claimed, .. }) => {
                *claimed = self.claims;
                file.map_or(Claim::TooLarge, Claim::Here)
            }
            Some(Entry::Coming(waiting)) => {
                if !waiting.contains(who) {
                    waiting.push(who.clone());
                }
                Claim::Wait
            }
            None => {
                self.entries.insert(key.clone(), Entry::Coming(Vec::new()));
                Claim::Fetch
            }
        }
    }

    /// Adds a file that was fetched. `file` is its number and `bytes` its size.
    pub(crate) fn arrived(&mut self, key: &Key, file: u64, bytes: u64) -> AddOutcome {
        let waiting = self.failed(key);
        let stays = bytes <= self.capacity;
        let mut evicted = Vec::new();
        while self.entries.len() >= ENTRIES_MAX
            || (stays && self.used.saturating_add(bytes) > self.capacity)
        {
            match self.evict() {
                Some(gone) => evicted.extend(gone),
                None => break, // only current downloads are left
            }
        }
        let entry = Entry::Here {
            file: stays.then_some(file),
            bytes: if stays { bytes } else { 0 },
            claimed: self.claims,
        };
        self.used += if stays { bytes } else { 0 };
        self.entries.insert(key.clone(), entry);
        AddOutcome { stays, evicted, waiting }
    }

    /// Removes a file that could not be fetched or is missing. Returns the waiting jobs, which can
    /// claim it again.
    pub(crate) fn failed(&mut self, key: &Key) -> Vec<JobId> {
        match self.entries.remove(key) {
            Some(Entry::Coming(waiting)) => waiting,
            Some(Entry::Here { bytes, .. }) => {
                self.used -= bytes;
                Vec::new()
            }
            None => Vec::new(),
        }
    }

    /// Removes the least recently used entry, and returns its file.
    fn evict(&mut self) -> Option<Option<u64>> {
        let here = self.entries.iter().filter_map(|(key, entry)| match entry {
            Entry::Here { file, claimed, .. } => Some((*claimed, key, *file)),
            Entry::Coming(_) => None,
        });
        let (_, key, file) = here.min()?;
        let key = key.clone();
        self.failed(&key);
        Some(file)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use types::ContainerId;

    use super::*;

    fn key(uri: &str) -> Key {
        Key { user: None, uri: uri.to_owned(), executable: false }
    }

    fn job(number: u64) -> JobId {
        JobId { number, container_id: ContainerId::new("c").unwrap() }
    }

    #[test]
    fn concurrent_requests_download_once() {
        let mut cache = Cache::new(10);
        assert_eq!(cache.claim(&key("a"), &job(1)), Claim::Fetch);
        assert_eq!(cache.claim(&key("a"), &job(2)), Claim::Wait);
        assert_eq!(cache.claim(&key("a"), &job(2)), Claim::Wait);
        assert_eq!(cache.arrived(&key("a"), 7, 4).waiting, [job(2)]);
        assert_eq!(cache.claim(&key("a"), &job(2)), Claim::Here(7));
        let other = Key { user: Some("somebody".to_owned()), ..key("a") };
        assert_eq!(cache.claim(&other, &job(3)), Claim::Fetch);
    }

    #[test]
    fn failed_download_is_retried_by_the_next_request() {
        let mut cache = Cache::new(10);
        cache.claim(&key("a"), &job(1));
        cache.claim(&key("a"), &job(2));
        assert_eq!(cache.failed(&key("a")), [job(2)]);
        assert_eq!(cache.claim(&key("a"), &job(2)), Claim::Fetch);
    }

    #[test]
    fn cache_evicts_least_recently_used_files() {
        let mut cache = Cache::new(10);
        for (uri, file) in [("a", 1), ("b", 2)] {
            cache.claim(&key(uri), &job(0));
            cache.arrived(&key(uri), file, 5);
        }
        cache.claim(&key("a"), &job(0));
        cache.claim(&key("c"), &job(0));
        assert_eq!(cache.arrived(&key("c"), 3, 1).evicted, [2]);
        cache.claim(&key("d"), &job(0));
        let large = cache.arrived(&key("d"), 4, 11);
        assert_eq!((large.stays, large.evicted), (false, vec![]));
        assert_eq!(cache.claim(&key("d"), &job(0)), Claim::TooLarge);
        assert_eq!(cache.size(), (10, 6));
    }

    proptest! {
        #[test]
        fn terminal_output_buffer_is_limited(arrivals in prop::collection::vec((0..20_u8, 0..150_u64), 0..100)) {
            let mut cache = Cache::new(100);
            let mut files = BTreeMap::new();
            for (file, (uri, bytes)) in (0..).zip(arrivals) {
                let key = key(&uri.to_string());
                if cache.claim(&key, &job(0)) != Claim::Fetch {
                    continue;
                }
                let arrived = cache.arrived(&key, file, bytes);
                if arrived.stays {
                    files.insert(file, bytes);
                }
                for gone in arrived.evicted {
                    prop_assert!(files.remove(&gone).is_some());
                }
                prop_assert_eq!(files.values().sum::<u64>(), cache.size().1);
                prop_assert!(cache.size().1 <= 100);
            }
        }
    }
}
