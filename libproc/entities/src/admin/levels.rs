//! Lets operators read and raise the level of a store.

use small_code::SortedMap;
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
        self.raise_level_to(Level::LATEST).await
    }

    async fn raise_level_to(&self, target: Level) -> Result<(), AdminError> {
        let (store, mut seen) = (self.entity_store(), SortedMap::new());
        while let earlier @ [_, ..] = &store.advance_level(target).await?[..] {
            for lease in earlier {
                let content = LeaseContent::of(lease)?;
                let first = *seen.entry(lease.name.clone()).or_insert(lease.version);
                // The host runs if it has renewed its lease. A quiet lease is renewed without a write, but it is only
                // returned as quiet if its host has just answered a ping.
                if content.is_quiet() || first != lease.version {
                    return Err(AdminError::EarlierHost { address: content.address });
                }
            }
            sleep(AGAIN).await;
        }
        let is_behind = |lease: &Entry| {
            let is_behind = |content: LeaseContent| {
                content.address != self.node().address()
                    && content.level.is_some_and(|level| level < target.number())
            };
            LeaseContent::of(lease).is_ok_and(is_behind)
        };
        while store.live_leases().await?.iter().any(is_behind) {
            sleep(AGAIN).await;
        }
        Ok(())
    }

    /// Raises a lower level to 3 if the program was built with 0.1.7 or later, as far as the store shows. Returns the
    /// resulting level.
    #[doc(hidden)]
    pub async fn raise_level_if_rebuilt(&self) -> Result<Level, AdminError> {
        let store = self.entity_store();
        match store.find_level().await? {
            // Hosts record the level since 0.1.7.
            Found { level: Some(level), version: None } => return Ok(level),
            // The first host may be a build of 0.1.7, unless the caller has set a higher level with `starting_at`.
            Found { level: None, .. } => store.first_level.raise(Level::Three),
            Found { .. } => {}
        }
        match self.raise_level_to(Level::Three).await {
            Ok(()) | Err(AdminError::EarlierHost { .. }) => Ok(self.level()),
            Err(error) => Err(error),
        }
    }
}
