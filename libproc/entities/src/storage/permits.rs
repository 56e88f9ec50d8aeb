//! The [permits](crate::forms::queued) of steps with a limit of concurrency. An attempt needs the variable of a slot
//! below the limit, so no more attempts can run than there are slots.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use small_code::{SortedMap, SortedSet};
use state::{Change, Entry, StorageError, Version};
use tokio::sync::Notify;

use crate::forms::queued::PERMITS;
use crate::forms::record::set;
use crate::storage::commit::commit;
use crate::storage::entity_store::EntityStore;

/// Time for which a failing store is asked for a permit.
const PATIENCE: Duration = Duration::from_secs(3);

/// The permits that this node uses or is acquiring. Its other permits in the store are free to be removed.
#[derive(Default)]
pub(crate) struct Permits {
    held: Mutex<SortedSet<Version>>,
    /// Wakes the host of a kind when a step was queued or a permit was dropped.
    changed: Mutex<SortedMap<&'static str, Arc<Notify>>>,
}

impl Permits {
    pub(crate) fn changed(&self, kind: &'static str) -> Arc<Notify> {
        self.changed.lock().entry(kind).or_default().clone()
    }

    /// Returns true if an entry is a permit of this lease that no attempt uses.
    pub(crate) fn is_unused(&self, permit: &Entry, lease: &str) -> bool {
        permit.value == lease.as_bytes() && !self.held.lock().contains(&permit.version)
    }
}

/// Allows one attempt, until it is dropped.
pub(crate) struct Permit {
    store: Arc<EntityStore>,
    kind: &'static str,
    version: Version,
}

impl Permit {
    /// Takes the slot whose variable has this name. `None`: it is taken, or the store has failed.
    pub(crate) async fn acquire(
        store: Arc<EntityStore>,
        kind: &'static str,
        name: String,
        lease: String,
    ) -> Option<Permit> {
        let permit = Permit { store, kind, version: Version::fresh() };
        permit.store.permits.held.lock().insert(permit.version);
        let changes = [set(&name, permit.version, lease, None)].into();
        let versions = (None, Some(permit.version));
        let taken = commit(&*permit.store.storage, &changes, &name, versions, PATIENCE).await;
        matches!(taken, Ok(true)).then_some(permit)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.store.permits.held.lock().remove(&self.version);
        self.store.permits.changed(self.kind).notify_one();
    }
}

impl EntityStore {
    /// Removes the unused permits of a lease that ends, so that other hosts need not wait for them.
    pub(crate) async fn free_permits(&self, lease: &str) -> Result<(), StorageError> {
        if self.permits.changed.lock().is_empty() {
            return Ok(()); // no kind has steps
        }
        let all = self.storage.page(PERMITS, "", usize::MAX).await?.entries;
        let unused = all.into_iter().filter(|permit| self.permits.is_unused(permit, lease));
        let changes = unused.map(|it| Change::Expunge { name: it.name, expected: it.version });
        crate::storage::erasing::commit_each(&*self.storage, &Vec::from_iter(changes)).await
    }
}
