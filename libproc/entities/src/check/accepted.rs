//! Reads and writes what later checks need to know about the builds that have served a kind: their
//! [accepted changes](Accepted), and the first [default state](crate::defaults).

use std::sync::Arc;

use state::{StorageError, Version};

use crate::defaults;
use crate::level::Level;
use crate::lost_values::Accepted;
use crate::opening::{EntityStore, Readable};
use crate::record::{decode, encode, set};

fn name_of(kind: &str) -> String {
    format!("accepted/{kind}")
}

impl EntityStore {
    /// `None`: no build that records its changes has served the kind after a check.
    pub(super) async fn stored_changes(
        &self,
        kind: &str,
    ) -> Result<Option<(Accepted, Version)>, StorageError> {
        let Some(entry) = self.storage.get(&name_of(kind)).await? else { return Ok(None) };
        let accepted = decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name))?;
        Ok(Some((accepted, entry.version)))
    }

    /// Returns the only changes with which entities may start. `None`: the check was skipped, or hosts of 0.1.6 may
    /// have stored unverified values since.
    pub(crate) fn enforced_changes(&self, kind: &str) -> Option<Arc<Accepted>> {
        self.accepted.lock().get(kind).filter(|_| self.level() >= Level::Three).cloned()
    }

    /// Stores the changes that the check of this host has accepted. Returns false if it must be called again.
    pub(super) async fn note_changes(
        &self,
        kind: &str,
        version: u32,
    ) -> Result<bool, StorageError> {
        let own = self.accepted.lock().get(kind).filter(|own| own.version == version).cloned();
        let Some(own) = own else { return Ok(true) };
        let (stored, was) = self.stored_changes(kind).await?.unzip();
        let mut merged = stored.clone().unwrap_or_default();
        merged.merge(&own);
        let change = set(&name_of(kind), Version::fresh(), encode(&merged), was);
        Ok(stored == Some(merged) || self.storage.commit(vec![change]).await?)
    }

    /// Stores the default state, unless an earlier host has. Returns false if it must be called again.
    pub(super) async fn note_default(
        &self,
        kind: &str,
        readable: &Readable,
    ) -> Result<bool, StorageError> {
        let name = defaults::name_of(kind);
        match self.storage.get(&name).await?.is_none().then(readable.default).flatten() {
            Some(default) => {
                self.storage.commit(vec![set(&name, Version::fresh(), default, None)]).await
            }
            None => Ok(true),
        }
    }
}
