//! Lets operators read and raise the level of a store.

use std::collections::BTreeMap;

use state::Entry;
use tokio::time::sleep;

use crate::forms::level::Level;
use crate::host::store::Store;
use crate::storage::error::AdminError;
use crate::storage::lease::LeaseContent;
use crate::storage::raising::{AGAIN, Found};

/// # Levels
/// Find out and decide which builds can serve the store.
impl Store {
    /// Reads the level. Changes nothing, and needs no host.
    ///
    /// # Errors
    /// [`AdminError`] if the store cannot be read, or has the level of a later release.
    pub async fn read_level(&self) -> Result<Level, AdminError> {
        let store = self.entity_store();
        Ok(store.find_level().await?.level.unwrap_or(store.level_of_new_store()))
    }

    /// Raises the level to [`Level::LATEST`], and returns when all running hosts know it. Builds of earlier releases
    /// can then no longer serve the store. Waits for the leases of hosts that do not respond to expire.
    ///
    /// # Errors
    /// [`AdminError::EarlierHost`] while a build of an earlier release runs. Calling this again is safe.
    pub async fn raise_level(&self) -> Result<(), AdminError> {
        let (store, mut seen) = (self.entity_store(), BTreeMap::new());
        while let earlier @ [_, ..] = &store.advance_level(Level::LATEST).await?[..] {
            for lease in earlier {
                if *seen.entry(lease.name.clone()).or_insert(lease.version) != lease.version {
                    return Err(AdminError::EarlierHost {
                        address: LeaseContent::of(lease)?.address,
                    });
                }
            }
            sleep(AGAIN).await;
        }
        let is_behind = |lease: &Entry| {
            let is_behind = |content: LeaseContent| {
                content.address != self.node().address()
                    && content.level.is_some_and(|level| level < Level::LATEST.number())
            };
            LeaseContent::of(lease).is_ok_and(is_behind)
        };
        while store.live_leases().await?.iter().any(is_behind) {
            sleep(AGAIN).await;
        }
        Ok(())
    }

    /// Like [`raise_level`](Store::raise_level), but only if the program was built with this release, as far as the
    /// store shows. Returns the resulting level.
    #[doc(hidden)]
    pub async fn raise_level_if_rebuilt(&self) -> Result<Level, AdminError> {
        // Hosts of this release record the level.
        if let Found { level: Some(level), version: None } =
            self.entity_store().find_level().await?
        {
            return Ok(level);
        }
        match self.raise_level().await {
            Ok(()) | Err(AdminError::EarlierHost { .. }) => Ok(self.level()),
            Err(error) => Err(error),
        }
    }
}
