//! Reads and writes what later checks need to know about the builds that have served a kind: their versions, their
//! [accepted changes](Accepted), and the first [default state](crate::forms::defaults).

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use state::{StorageError, Version};

use crate::forms::defaults;
use crate::forms::level::Level;
use crate::forms::lost_values::Accepted;
use crate::forms::record::{decode, encode, set};
use crate::forms::stored_state::Readable;
use crate::storage::entity_store::EntityStore;

/// Name of the variable with the [progress](crate::CheckProgress) of the latest deployments.
pub(crate) const PROGRESS: &str = "store/checks";

/// Maximum number of deployments in this variable, and of types of one kind that are remembered as having served.
const REMEMBERED_MAX: usize = 32;

/// The highest version of a kind that has stored an entity. Earlier releases check only a sample, and need this.
#[derive(Serialize, Deserialize)]
pub(crate) struct Highest {
    pub(crate) version: u32,
    pub(crate) key: String,
}

/// Returns a hash of a version, and of the names in its state and events. Must not change: it is part of the stored
/// data.
pub(crate) fn types_of(readable: &Readable) -> u64 {
    libproc::__private::fnv1a_seeded(
        readable.version.into(),
        readable.schemas.snapshot.to_bytes().iter().copied(),
    )
}

/// Returns the name of the variable with the types that hosts of a kind have had.
pub(crate) fn served_of(kind: &str) -> String {
    format!("served/{kind}")
}

fn name_of(kind: &str) -> String {
    format!("accepted/{kind}")
}

/// Fails if the variable `name` has a format above `latest`.
fn check_format(name: &str, format: u32, latest: u32) -> Result<(), StorageError> {
    if format <= latest {
        return Ok(());
    }
    Err(StorageError::failed(
        format!("read {name:?}, which has format {format} of a later release"),
        std::io::Error::other("build the program with that release of tepui"),
    ))
}

impl EntityStore {
    pub(crate) async fn highest(
        &self,
        kind: &str,
    ) -> Result<(String, Option<(Highest, Version)>), StorageError> {
        let name = format!("versions/{kind}");
        let Some(entry) = self.storage.get(&name).await? else {
            return Ok((name, None));
        };
        let highest = decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name))?;
        Ok((name, Some((highest, entry.version))))
    }

    /// Records that this version of a kind has stored an entity. If that fails, the next call tries again.
    pub(crate) async fn note_version(&self, kind: &'static str, version: u32, key: &str) {
        if !self.noted.lock().insert(kind) {
            return;
        }
        let noted = async {
            let (name, found) = self.highest(kind).await?;
            let (highest, was) = found.unzip();
            if highest.is_some_and(|highest| highest.version >= version) {
                return Ok(true);
            }
            let highest = encode(&Highest { version, key: key.to_owned() });
            self.storage.commit(vec![set(&name, Version::fresh(), highest, was)]).await
        };
        if !matches!(noted.await, Ok(true)) {
            self.noted.lock().remove(kind);
        }
    }

    /// Reads a list and its version. Empty if the variable does not exist.
    pub(crate) async fn list<T: DeserializeOwned>(
        &self,
        name: &str,
    ) -> Result<(Vec<T>, Option<Version>), StorageError> {
        let Some(entry) = self.storage.get(name).await? else {
            return Ok((Vec::new(), None));
        };
        let list = decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name))?;
        Ok((list, Some(entry.version)))
    }

    /// Stores the end of a list. Returns false if the variable has changed since it was read.
    pub(crate) async fn set_list<T: Serialize>(
        &self,
        name: &str,
        list: &[T],
        was: Option<Version>,
    ) -> Result<bool, StorageError> {
        let list = encode(&&list[list.len().saturating_sub(REMEMBERED_MAX)..]);
        self.storage.commit(vec![set(name, Version::fresh(), list, was)]).await
    }

    /// Records that a host of this kind has these types. Returns false if it must be called again.
    pub(crate) async fn note_served(
        &self,
        kind: &str,
        readable: &Readable,
    ) -> Result<bool, StorageError> {
        // Without a recorded level, this variable would show that 0.1.6 has served the store.
        if self.settle_level().await.is_err() {
            return Ok(false);
        }
        if !(self.note_changes(kind, readable.version).await?
            && self.note_default(kind, readable).await?)
        {
            return Ok(false);
        }
        let (name, own) = (served_of(kind), types_of(readable));
        let (mut served, was) = self.list::<u64>(&name).await?;
        if served.contains(&own) {
            return Ok(true);
        }
        served.push(own);
        self.set_list(&name, &served, was).await
    }

    /// `None`: no build that records its changes has served the kind after a check.
    pub(crate) async fn stored_changes(
        &self,
        kind: &str,
    ) -> Result<Option<(Accepted, Version)>, StorageError> {
        let Some(entry) = self.storage.get(&name_of(kind)).await? else { return Ok(None) };
        check_format(&entry.name, Accepted::format_of(&entry.value), Accepted::FORMAT)?;
        let accepted = decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name))?;
        Ok(Some((accepted, entry.version)))
    }

    /// Returns the only changes with which entities may start. `None`: the check was skipped, or hosts of 0.1.6 may
    /// have stored unverified values since.
    pub(crate) fn enforced_changes(&self, kind: &str) -> Option<Arc<Accepted>> {
        self.accepted.lock().get(kind).filter(|_| self.level() >= Level::Three).cloned()
    }

    /// Stores the changes that the check of this host has accepted. Returns false if it must be called again.
    async fn note_changes(&self, kind: &str, version: u32) -> Result<bool, StorageError> {
        let own = self.accepted.lock().get(kind).filter(|own| own.version == version).cloned();
        let Some(own) = own else { return Ok(true) };
        let (stored, was) = self.stored_changes(kind).await?.unzip();
        let mut merged = stored.clone().unwrap_or_default();
        merged.merge(&own);
        let change = set(&name_of(kind), Version::fresh(), merged.to_bytes(), was);
        Ok(stored == Some(merged) || self.storage.commit(vec![change]).await?)
    }

    /// Reads the recorded default state. `None`: no host has recorded one.
    pub(crate) async fn stored_default(&self, kind: &str) -> Result<Option<Bytes>, StorageError> {
        let Some(entry) = self.storage.get(&defaults::name_of(kind)).await? else {
            return Ok(None);
        };
        check_format(&entry.name, defaults::format_of(&entry.value), defaults::FORMAT)?;
        Ok(Some(entry.value))
    }

    /// Stores the default state, unless an earlier host has. Returns false if it must be called again.
    async fn note_default(&self, kind: &str, readable: &Readable) -> Result<bool, StorageError> {
        let name = defaults::name_of(kind);
        match self.storage.get(&name).await?.is_none().then(readable.default).flatten() {
            Some(default) => {
                self.storage.commit(vec![set(&name, Version::fresh(), default, None)]).await
            }
            None => Ok(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use state::MemoryStorage;

    use super::*;

    #[tokio::test]
    async fn only_later_formats_are_refused() {
        let store = EntityStore::new(Arc::new(MemoryStorage::default()));
        let accepted = Accepted::default();
        let variables = [
            ("accepted/released", encode(&accepted)),
            ("accepted/current", accepted.to_bytes()),
            ("accepted/later", b"\x81\xa6format\x02".to_vec()),
            ("defaults/current", b"\x81\xa6format\x02".to_vec()),
            ("defaults/later", vec![0xc1, 0, 2]),
        ];
        let changes = variables.map(|(name, value)| set(name, Version::fresh(), value, None));
        assert!(store.storage.commit(changes.into()).await.unwrap());
        for kind in ["released", "current"] {
            assert_eq!(store.stored_changes(kind).await.unwrap().unwrap().0, accepted);
        }
        assert!(store.stored_default("current").await.unwrap().is_some());
        for error in
            [store.stored_changes("later").await.err(), store.stored_default("later").await.err()]
        {
            assert!(error.unwrap().to_string().contains("format 2 of a later release"));
        }
    }
}
