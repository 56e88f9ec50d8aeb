//! Reads and writes the [catalog](Catalog) of the indexes of a kind.

use state::{StorageError, Version};

use crate::forms::index::Catalog;
use crate::forms::level::Level;
use crate::forms::record::{decode, encode, set};
use crate::storage::entity_store::EntityStore;
use crate::storage::lease::LEASES;

impl EntityStore {
    /// Returns the catalog and its version. `None`: no host has had an index of this kind.
    pub(crate) async fn catalog(
        &self,
        kind: &str,
    ) -> Result<(Catalog, Option<Version>), StorageError> {
        let Some(entry) = self.storage.get(&Catalog::name_of(kind)).await? else {
            return Ok((Catalog::default(), None));
        };
        let catalog = decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name))?;
        Ok((catalog, Some(entry.version)))
    }

    /// Returns false if the catalog is no longer at the version `was`.
    pub(crate) async fn set_catalog(
        &self,
        kind: &str,
        catalog: &Catalog,
        was: Option<Version>,
    ) -> Result<bool, StorageError> {
        let change = set(&Catalog::name_of(kind), Version::fresh(), encode(catalog), was);
        self.storage.commit(vec![change]).await
    }

    /// Enters this host in the catalog, once for each lease. Call it before an entity of the kind starts.
    pub(crate) async fn declare_indexes(
        &self,
        kind: &str,
        indexes: &[&str],
        lease: &str,
    ) -> Result<(), StorageError> {
        let mut declared = self.declared.lock().await;
        if declared.get(kind).is_some_and(|earlier| earlier == lease) {
            return Ok(());
        }
        if self.level() >= Level::Three {
            Box::pin(self.enter_catalog(kind, indexes, lease)).await?;
        } else if !indexes.is_empty() {
            return Ok(()); // this host raises the level
        }
        declared.insert(kind.to_owned(), lease.to_owned());
        Ok(())
    }

    /// Like [`declare_indexes`](EntityStore::declare_indexes), however often it was called before.
    pub(crate) async fn enter_catalog(
        &self,
        kind: &str,
        indexes: &[&str],
        lease: &str,
    ) -> Result<(), StorageError> {
        loop {
            let (mut catalog, was) = self.catalog(kind).await?;
            if was.is_none() && indexes.is_empty() {
                return Ok(());
            }
            catalog.enter(lease, indexes, &self.storage.names_after(LEASES, "", usize::MAX).await?);
            if self.set_catalog(kind, &catalog, was).await? {
                return Ok(());
            }
        }
    }
}
