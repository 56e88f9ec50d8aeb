//! Decides which old sandboxes are removed.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::detect::disk_usage_ppm;
use crate::sandbox::gc::{Collector, Policy};
use crate::sandbox::{SandboxError, remove};

/// Maximum number of sandboxes to remove at once, so that the agent can stop without a long delay.
const REMOVALS_MAX: usize = 1_000;
/// Maximum number of sandboxes to keep. Limits the use of inodes.
const SANDBOXES_MAX: usize = 100_000;
/// Maximum number of temporary names to try for a directory that is being removed.
const NAMES_MAX: usize = 100;

/// Unused directories that will be removed.
#[derive(Debug, Default)]
pub(crate) struct Garbage {
    collector: Collector,
    /// Unused sandboxes, the oldest first.
    order: VecDeque<PathBuf>,
    /// Directories that are removed regardless of their age.
    overdue: Vec<PathBuf>,
    doomed: Doomed,
    succeeded: usize,
    failed: usize,
}

/// Directories that threads are about to remove.
#[derive(Debug, Clone, Default)]
pub(crate) struct Doomed(Arc<Mutex<BTreeSet<PathBuf>>>);

impl Doomed {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes a directory, unless it is in use again.
    ///
    /// # Errors
    /// Fails if a part of the directory could not be removed.
    pub(crate) fn remove(&self, directory: &Path) -> Result<(), SandboxError> {
        let mut doomed = self.lock();
        if !doomed.remove(directory) {
            return Ok(());
        }
        // An executor with the same id may start during the removal, and must not use this directory.
        let mut names = (0..NAMES_MAX).map(|n| directory.with_file_name(format!(".removed.{n}")));
        let moved = names.find(|name| fs::rename(directory, name).is_ok());
        drop(doomed);
        remove(moved.as_deref().unwrap_or(directory))
    }
}

/// Number of pending, successful and failed removals.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Removals {
    pub(crate) pending: usize,
    pub(crate) succeeded: usize,
    pub(crate) failed: usize,
}

impl Garbage {
    pub(crate) fn new(delay: Duration, headroom_ppm: u32) -> Garbage {
        let policy = Policy { delay, headroom_ppm };
        Garbage { collector: Collector::new(policy), ..Garbage::default() }
    }

    pub(crate) fn removals(&self) -> Removals {
        Removals {
            pending: self.collector.len() + self.overdue.len(),
            succeeded: self.succeeded,
            failed: self.failed,
        }
    }

    /// Returns the maximum age of unused directories, which depends on the free disk space.
    pub(crate) fn age_max(&self, work_dir: &Path) -> Option<Duration> {
        let usage_ppm = disk_usage_ppm(work_dir).ok()?;
        Some(self.collector.age_max(usage_ppm))
    }

    /// Marks a directory as used, even if it was about to be removed.
    pub(crate) fn keep(&mut self, directory: &Path) {
        self.collector.unschedule(directory);
        self.overdue.retain(|overdue| overdue != directory);
        self.doomed.lock().remove(directory);
    }

    pub(crate) fn discard(&mut self, directory: &Path, now: Duration) {
        self.collector.schedule(directory, now);
        self.order.push_back(directory.to_owned());
        if self.order.len() > SANDBOXES_MAX
            && let Some(oldest) = self.order.pop_front()
            && self.collector.unschedule(&oldest)
        {
            self.overdue.push(oldest);
        }
    }

    /// Returns the directories that have been unused for at least `age`.
    pub(crate) fn older_than(&mut self, age: Duration, now: Duration) -> Vec<PathBuf> {
        self.collector.older_than(age, now)
    }

    /// Prepares the removal of these directories by a thread.
    pub(crate) fn doom(&self, due: &[PathBuf]) -> Doomed {
        self.doomed.lock().extend(due.iter().cloned());
        self.doomed.clone()
    }

    /// Counts the results of a removal.
    pub(crate) fn removed(&mut self, succeeded: usize, failed: usize) {
        self.succeeded += succeeded;
        self.failed += failed;
    }

    /// Returns directories to remove now, the oldest first, limited to what one pass can remove.
    pub(crate) fn due(&mut self, now: Duration, usage_ppm: u32) -> Vec<PathBuf> {
        let due = self.collector.due(now, usage_ppm);
        self.overdue.extend(due);
        let rest = self.overdue.split_off(self.overdue.len().min(REMOVALS_MAX));
        let due = std::mem::replace(&mut self.overdue, rest);
        if self.collector.is_empty() {
            self.order.clear();
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_sandboxes_are_removed_in_batches_oldest_first() {
        let mut garbage = Garbage::new(Duration::from_secs(1_000_000), 100_000);
        let name = |number: usize| PathBuf::from(number.to_string());
        for number in 0..SANDBOXES_MAX + REMOVALS_MAX + 2 {
            garbage.discard(&name(number), Duration::ZERO);
        }
        garbage.keep(&name(SANDBOXES_MAX));
        garbage.keep(&name(1));
        let due = garbage.due(Duration::ZERO, 0);
        assert_eq!(due.len(), REMOVALS_MAX);
        assert_eq!(due[..2], [name(0), name(2)]);
        assert_eq!(garbage.due(Duration::ZERO, 0), [name(REMOVALS_MAX + 1)]);
        assert_eq!(garbage.due(Duration::ZERO, 0), Vec::<PathBuf>::new());
    }

    #[test]
    fn directory_in_use_again_is_not_removed() {
        let parent = tempfile::tempdir().unwrap();
        let [kept, removed] = ["kept", "removed"].map(|name| parent.path().join(name));
        let all = [kept.clone(), removed];
        for directory in &all {
            fs::create_dir_all(directory.join("runs/1")).unwrap();
        }
        fs::create_dir_all(parent.path().join(".removed.0/left")).unwrap();
        let mut garbage = Garbage::default();
        let doomed = garbage.doom(&all);
        garbage.keep(&kept);
        all.iter().for_each(|it| doomed.remove(it).unwrap());
        assert!(kept.join("runs/1").exists());
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 2);
    }
}
