//! Finds the [kept files](crate::forms::kept) that entities hold.

use std::collections::BTreeSet;

use state::{Change, StorageError};

use crate::forms::kept::{KEPT, Ledger};
use crate::host::store::Store;

/// Number of notes that are read at once.
const PAGE: usize = 1000;
/// Number of groups of notes that one commit removes.
const REMOVED_MAX: usize = 500;

impl Store {
    /// Returns the addresses of all held files, and removes the notes about the others.
    #[doc(hidden)]
    pub async fn kept_files(&self) -> Result<BTreeSet<String>, StorageError> {
        let storage = &self.entity_store().storage;
        let (mut ledger, mut next) = (Ledger::default(), Some(String::new()));
        while let Some(after) = next {
            let page = storage.page(KEPT, &after, PAGE).await?;
            page.entries.into_iter().try_for_each(|entry| ledger.add(entry))?;
            for groups in std::mem::take(&mut ledger.obsolete).chunks(REMOVED_MAX) {
                let removals: Vec<Change> = groups.concat();
                if !storage.commit(removals).await? {
                    // Another host is removing notes, so this one may have read only a part of a group.
                    return Box::pin(self.kept_files()).await;
                }
            }
            next = page.next;
        }
        Ok(ledger.finish())
    }

    pub(super) async fn has_kept_files(&self) -> Result<bool, StorageError> {
        Ok(!self.entity_store().storage.names_after(KEPT, "", 1).await?.is_empty())
    }
}
