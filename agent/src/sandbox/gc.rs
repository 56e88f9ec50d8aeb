//! Decides which unused sandboxes to remove, by their age and the free disk space.
//!
//! The maximum age is `delay × max(0, 1 − headroom − usage)`, as in Apache Mesos. On an empty disk,
//! it is nearly the whole delay; if only the headroom is free, it is zero. Unlike Mesos, the agent
//! keeps sandboxes for a few minutes even then.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use small_code::{SortIndirect as _, SortedMap};

/// The whole disk, in millionths.
const WHOLE_PPM: u32 = 1_000_000;
/// Minimum retention unless the delay is shorter, so that users can read the output of a task that has just ended.
const AGE_MIN: Duration = Duration::from_secs(5 * 60);

/// Rules for unused directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Maximum age on an empty disk.
    pub delay: Duration,
    /// Part of the disk to keep free, in millionths.
    pub headroom_ppm: u32,
}

impl Default for Policy {
    /// Keeps sandboxes for one week, and 10% of the disk free.
    fn default() -> Policy {
        Policy { delay: Duration::from_secs(7 * 24 * 60 * 60), headroom_ppm: WHOLE_PPM / 10 }
    }
}

impl Policy {
    /// Returns the maximum age of a directory, given the used part of the disk in millionths.
    pub fn age_max(&self, usage_ppm: u32) -> Duration {
        let share = WHOLE_PPM.saturating_sub(self.headroom_ppm).saturating_sub(usage_ppm);
        let nanoseconds = self.delay.as_nanos() * u128::from(share) / u128::from(WHOLE_PPM);
        Duration::new(
            (nanoseconds / 1_000_000_000) as u64, // at most the seconds in `delay`
            (nanoseconds % 1_000_000_000) as u32,
        )
        .max(AGE_MIN.min(self.delay))
    }
}

/// Unused directories, with the time since when they are unused. Times are relative to a fixed
/// moment of the caller's choice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Collector {
    policy: Policy,
    unused: SortedMap<PathBuf, Duration>,
}

impl Collector {
    /// Creates an empty list.
    pub fn new(policy: Policy) -> Collector {
        Collector { policy, unused: SortedMap::new() }
    }

    /// Marks a directory as unused since `since`, which replaces an earlier time.
    pub fn schedule(&mut self, directory: impl Into<PathBuf>, since: Duration) {
        self.unused.insert(directory.into(), since);
    }

    /// Marks a directory as used again. Returns false if it was not in the list, or has already
    /// been returned for removal.
    pub fn unschedule(&mut self, directory: &Path) -> bool {
        self.unused.remove(directory).is_some()
    }

    /// Returns the maximum age of a directory, given the used part of the disk in millionths.
    pub fn age_max(&self, usage_ppm: u32) -> Duration {
        self.policy.age_max(usage_ppm)
    }

    /// Returns the number of unused directories.
    pub fn len(&self) -> usize {
        self.unused.len()
    }

    /// Returns whether no unused directories are left.
    pub fn is_empty(&self) -> bool {
        self.unused.is_empty()
    }

    /// Returns the directories to remove now, the oldest first, and forgets them.
    pub fn due(&mut self, now: Duration, usage_ppm: u32) -> Vec<PathBuf> {
        self.older_than(self.policy.age_max(usage_ppm), now)
    }

    /// Returns the directories that have been unused for at least `age_max`, the oldest first, and
    /// forgets them.
    pub fn older_than(&mut self, age_max: Duration, now: Duration) -> Vec<PathBuf> {
        let is_due = |since: &Duration| now.saturating_sub(*since) >= age_max;
        let mut due: Vec<_> = self.unused.extract_if(.., |_, since| is_due(since)).collect();
        due.sort_indirect_by_key(|(_, since)| *since);
        due.into_iter().map(|(directory, _)| directory).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn policy() -> Policy {
        Policy { delay: 10 * HOUR, headroom_ppm: 100_000 }
    }

    #[test]
    fn fuller_disk_shortens_sandbox_retention() {
        for (usage_ppm, hours) in [(0, 9), (400_000, 5), (800_000, 1)] {
            assert_eq!(policy().age_max(usage_ppm), hours * HOUR, "{usage_ppm}");
        }
        let longest = Policy { delay: Duration::MAX, headroom_ppm: 0 };
        assert_eq!(longest.age_max(0), Duration::MAX);
    }

    #[test]
    fn recent_sandboxes_are_kept_without_headroom() {
        for usage_ppm in [899_999, 900_000, 1_000_000, u32::MAX] {
            assert_eq!(policy().age_max(usage_ppm), AGE_MIN, "{usage_ppm}");
        }
        assert_eq!(Policy { headroom_ppm: u32::MAX, ..policy() }.age_max(0), AGE_MIN);
        assert_eq!(Policy { delay: Duration::ZERO, ..policy() }.age_max(0), Duration::ZERO);
    }

    #[test]
    fn expired_directories_are_returned_once_oldest_first() {
        let mut collector = Collector::new(policy());
        collector.schedule("b", HOUR);
        collector.schedule("a", 2 * HOUR);
        collector.schedule("young", 8 * HOUR);
        assert_eq!(collector.due(9 * HOUR, 0), Vec::<PathBuf>::new());
        assert_eq!(collector.due(12 * HOUR, 0), ["b", "a"].map(PathBuf::from));
        assert_eq!(collector.due(12 * HOUR, 0), Vec::<PathBuf>::new());
        assert_eq!(collector.due(12 * HOUR, 500_000), [PathBuf::from("young")]);
        assert!(collector.is_empty());
    }

    #[test]
    fn recently_used_files_stay_cached() {
        let mut collector = Collector::new(policy());
        collector.schedule("a", Duration::ZERO);
        assert!(collector.unschedule(Path::new("a")));
        assert!(!collector.unschedule(Path::new("a")));
        assert_eq!(collector.due(100 * HOUR, 1_000_000), Vec::<PathBuf>::new());
    }
}
