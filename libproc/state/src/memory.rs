//! Storage in memory.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt as _, ready};
use parking_lot::Mutex;

use crate::storage::first_name;
use crate::{Change, Entry, Storage, StorageError};

/// Keeps variables in memory. Clones share the same variables, like processes that share a disk.
#[derive(Debug, Clone, Default)]
pub struct MemoryStorage {
    entries: Arc<Mutex<BTreeMap<String, Entry>>>,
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
        let entries = self.entries.lock();
        let from = entries.range::<str, _>((first_name(prefix, after), Bound::Unbounded));
        let names = from.map(|(name, _)| name);
        let names = names.take_while(|name| name.starts_with(prefix));
        ready(Ok(names.take(most).cloned().collect())).boxed()
    }

    fn entries(&self) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        let entries = self.entries.lock().values().cloned().collect();
        ready(Ok(entries)).boxed()
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        let mut entries = self.entries.lock();
        let holds = |change: &Change| {
            entries.get(change.name()).map(|entry| entry.version) == change.expected()
        };
        let hold = changes.iter().all(holds);
        if hold {
            changes.into_iter().for_each(|change| apply(&mut entries, change));
        }
        ready(Ok(hold)).boxed()
    }
}

/// Applies a change whose expected version has been checked.
fn apply(entries: &mut BTreeMap<String, Entry>, change: Change) {
    match change {
        Change::Set { entry, .. } => drop(entries.insert(entry.name.clone(), entry)),
        Change::Expunge { name, .. } => drop(entries.remove(&name)),
        Change::Check { .. } => {}
    }
}
