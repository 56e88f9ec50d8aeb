//! The facts from which the health of a program is decided.

use std::time::Duration;

use state::StorageError;

use crate::admin::waiting::Waiting;
use crate::host::store::Store;
use crate::node::joining::try_join_all;
use crate::replicated::usage::Usage;
use crate::storage::lease::LEASES;
use crate::storage::leases::{LIST, OtherLease};
use crate::storage::reply_share;

/// Age from which work is a problem although it has not failed.
const OVERDUE: Duration = Duration::from_secs(60);
/// Maximum number of leases that are listed.
const LEASES_MAX: usize = 1_000;

impl Waiting {
    /// Returns true if this work has failed, or is a minute late.
    #[must_use]
    pub fn is_problem(&self) -> bool {
        self.error.is_some() || self.age >= Some(OVERDUE)
    }
}

impl Store {
    /// Returns true if the store is a replicated log.
    #[doc(hidden)]
    #[must_use]
    pub fn has_replicas(&self) -> bool {
        self.remote().is_some()
    }

    /// Returns the usage that the leader has in memory. `None`: the store has no replicas, or they do not answer.
    #[doc(hidden)]
    pub async fn usage_of_replicas(&self) -> Option<Usage> {
        Some(self.remote()?.measure().await.ok()?.usage)
    }

    /// Sets [`Usage::reply_bytes`] for a store without replicas, if it can be read. Slow for a large store.
    #[doc(hidden)]
    pub async fn count_replies(&self, kinds: &[String], usage: &mut Usage) {
        if !self.has_replicas() {
            let counted = reply_share::of_storage(&*self.entity_store().storage, kinds).await;
            usage.reply_bytes = counted.ok().map(|bytes| bytes.min(usage.bytes));
        }
    }

    /// Publishes a text in the lease of this node, from its next renewal on.
    #[doc(hidden)]
    pub fn set_lease_note(&self, note: String) {
        *self.entity_store().lease_note.lock() = Some(note);
    }

    /// Returns all leases, including expired ones. Writes nothing.
    #[doc(hidden)]
    pub async fn stored_leases(&self) -> Result<Vec<OtherLease>, StorageError> {
        let storage = &self.entity_store().storage;
        let names = storage.names_after(LEASES, "", LEASES_MAX).await?;
        let read = names.iter().filter(|name| *name != LIST).map(|name| storage.get(name));
        try_join_all(read).await?.into_iter().flatten().map(OtherLease::of).collect()
    }
}
