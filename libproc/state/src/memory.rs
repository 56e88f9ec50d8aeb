//! Storage in memory.

use std::ops::Bound;
use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt as _, ready};
use parking_lot::Mutex;
use small_code::SortedMap;

use crate::storage::first_name;
use crate::{Change, Entry, Page, Storage, StorageError};

/// Keeps variables in memory. Clones share the same variables, like processes that share a disk.
#[derive(Debug, Clone, Default)]
pub struct MemoryStorage {
    entries: Arc<Mutex<SortedMap<String, Entry>>>,
}

impl Storage for MemoryStorage {
    fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
        let entry = self.entries.lock().get(name).cloned();
        ready(Ok(entry)).boxed()
    }

    fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        let names = self.entries.lock().keys().cloned().collect();
        ready(Ok(names)).boxed()
    }

    fn names_after(
        &self,
        prefix: &str,
        after: &str,
        most: usize,
    ) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        ready(Ok(self.after(prefix, after, most, |entry| entry.name.clone()))).boxed()
    }

    fn page<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
        most: usize,
    ) -> BoxFuture<'a, Result<Page, StorageError>> {
        ready(Ok(Page::new(self.after(prefix, after, most, Entry::clone), most))).boxed()
    }

    fn entries(&self) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        let entries = self.entries.lock().values().cloned().collect();
        ready(Ok(entries)).boxed()
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        ready(Ok(self.apply(&changes))).boxed()
    }

    fn commit_shared<'a>(
        &'a self,
        changes: &'a Arc<[Change]>,
    ) -> BoxFuture<'a, Result<bool, StorageError>> {
        ready(Ok(self.apply(changes))).boxed()
    }
}

impl MemoryStorage {
    /// Applies changes if all variables are at their expected versions.
    fn apply(&self, changes: &[Change]) -> bool {
        let mut entries = self.entries.lock();
        let holds = |change: &Change| {
            entries.get(change.name()).map(|entry| entry.version) == change.expected()
        };
        if !changes.iter().all(holds) {
            return false;
        }
        for change in changes {
            match change {
                Change::Set { entry, expected } => {
                    match expected.and_then(|_| entries.get_mut(&entry.name)) {
                        Some(stored) => {
                            (stored.version, stored.value) = (entry.version, entry.value.clone());
                        }
                        None => drop(entries.insert(entry.name.clone(), entry.clone())),
                    }
                }
                Change::Expunge { name, .. } => drop(entries.remove(name)),
                Change::Check { .. } => {}
            }
        }
        true
    }

    /// Passes the entries that [`Storage::names_after`] lists to `read`.
    fn after<T>(&self, prefix: &str, after: &str, most: usize, read: fn(&Entry) -> T) -> Vec<T> {
        let entries = self.entries.lock();
        let from = entries.range::<str, _>((first_name(prefix, after), Bound::Unbounded));
        let found = from.take_while(|(name, _)| name.starts_with(prefix));
        found.take(most).map(|(_, entry)| read(entry)).collect()
    }
}
