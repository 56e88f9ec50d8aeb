//! Keeps the renewals of [leases](crate::LeaseContest) in the memory of the leading master, so that
//! an idle cluster writes nothing.
//!
//! A lease is stored when it is taken, and at its first renewal under each master. Clients see
//! every renewal as a new version, so candidates of earlier releases work unchanged.
//!
//! A candidate that reads the same version twice concludes that there was no renewal in between.
//! This also holds when the next master returns to the stored version: that version is hidden from
//! clients for as long as renewals are kept in memory. Each renewal reads the storage, so a master
//! that has been replaced confirms none.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::future::{BoxFuture, FutureExt as _};
use state::{Change, Entry, State, Storage, StorageError, Version};

use crate::lease::Lease;

/// Returns a view of `state` that keeps renewals of leases in memory. A master creates a new one
/// each time it is elected.
#[must_use]
pub fn with_renewals_in_memory(state: &State) -> State {
    State::new(Renewals { storage: state.shared_storage(), leases: Arc::default() })
}

#[derive(Clone)]
struct Renewals {
    storage: Arc<dyn Storage>,
    leases: Arc<Mutex<HashMap<String, Renewed>>>,
}

/// The last renewal of a lease.
struct Renewed {
    /// Version in the storage. With any other one, `entry` is outdated or not stored yet.
    stored: Version,
    /// The entry that clients see.
    entry: Entry,
}

impl Renewals {
    fn leases(&self) -> MutexGuard<'_, HashMap<String, Renewed>> {
        self.leases.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Renews a lease in memory. Returns false if the storage has to decide.
    async fn renew(&self, entry: &Entry, expected: Version) -> Result<bool, StorageError> {
        let stored = self.storage.get(&entry.name).await?.map(|stored| stored.version);
        let mut leases = self.leases();
        let Some(last) = leases.get_mut(&entry.name) else { return Ok(false) };
        let is_current = stored == Some(last.stored) && last.entry.version == expected;
        if is_current {
            last.entry = entry.clone();
        }
        Ok(is_current)
    }

    /// Writes changes. The leases that they replace cannot be renewed in memory from now on.
    fn store(&self, mut changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        let is_single = changes.len() == 1;
        let mut leases = self.leases();
        for change in &mut changes {
            if let Some(last) = leases.remove(change.name())
                && change.expected() == Some(last.entry.version)
            {
                match change {
                    Change::Set { expected, .. } | Change::Check { expected, .. } => {
                        *expected = Some(last.stored);
                    }
                    Change::Expunge { expected, .. } => *expected = last.stored,
                }
            }
            if let Change::Set { entry, .. } = change
                && is_single
                && Lease::volatile(entry).is_some()
            {
                let renewed = Renewed { stored: Version::fresh(), entry: entry.clone() };
                entry.version = renewed.stored;
                leases.insert(entry.name.clone(), renewed);
            }
        }
        drop(leases);
        self.storage.commit(changes)
    }
}

impl Storage for Renewals {
    fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
        let (this, stored) = (self.clone(), self.storage.get(name));
        async move {
            Ok(stored.await?.map(|stored| match this.leases().get(&stored.name) {
                Some(last) if last.stored == stored.version => last.entry.clone(),
                Some(_) | None => stored,
            }))
        }
        .boxed()
    }

    fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        self.storage.names()
    }

    // Copies have the stored versions. Candidates do not read them.
    fn entries_of(&self, prefix: &str) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        self.storage.entries_of(prefix)
    }

    fn entries(&self) -> BoxFuture<'_, Result<Vec<Entry>, StorageError>> {
        self.storage.entries()
    }

    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        let (entry, expected) = match &changes[..] {
            [Change::Set { entry, expected: Some(expected) }]
                if Lease::volatile(entry).is_some_and(|lease| lease.is_renewal()) =>
            {
                (entry.clone(), *expected)
            }
            _ => return self.store(changes),
        };
        let this = self.clone();
        async move { Ok(this.renew(&entry, expected).await? || this.store(changes).await?) }.boxed()
    }

    fn limits_commits(&self) -> bool {
        self.storage.limits_commits()
    }
}
