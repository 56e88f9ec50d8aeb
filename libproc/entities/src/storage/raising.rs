//! Reads and raises the [level] of a store.

use std::time::Duration;

use futures_util::future::BoxFuture;
use state::{Change, Entry, StorageError, Version};
use tokio::time::sleep;

use crate::forms::level::{self, LEVEL, Level, MARKERS};
use crate::forms::post::{FAILED, WORK};
use crate::forms::record::{RECORDS, set};
use crate::storage::builds::PROGRESS;
use crate::storage::entity_store::EntityStore;
use crate::storage::error::AdminError;
use crate::storage::lease::{self, LEASES};
use crate::storage::leases::LIST;
use crate::storage::loading::{self, STAGE};

/// Pause before the level or the leases are read again.
pub(crate) const AGAIN: Duration = Duration::from_millis(100);
/// Beginnings of names that show which release has served a store without a recorded level. The first match counts.
const TRACES: [(&str, Level); 7] = [
    ("served/", Level::Two),
    ("store/token", Level::Two),
    (RECORDS, Level::One),
    (WORK, Level::One),
    (FAILED, Level::One),
    (LEASES, Level::One),
    ("removed/", Level::One),
];

/// The level that was read from a store.
pub(crate) struct Found {
    /// `None`: no host has used the store.
    pub(crate) level: Option<Level>,
    /// Version of [`LEVEL`]. `None`: the level is not recorded.
    pub(crate) version: Option<Version>,
}

impl EntityStore {
    /// Returns the level of the store as this node knows it. It is known before the node has a lease, and never falls.
    pub(crate) fn level(&self) -> Level {
        self.level.get()
    }

    /// Returns true while a host of an earlier release keeps this one from raising the level.
    pub(crate) fn awaits_level(&self) -> bool {
        self.level() < self.needed_level.get()
    }

    pub(crate) fn level_of_new_store(&self) -> Level {
        self.first_level.known().unwrap_or(Level::LATEST)
    }

    pub(crate) async fn find_level(&self) -> Result<Found, AdminError> {
        if let Some(Entry { name, version, value }) = self.storage.get(LEVEL).await? {
            let number = level::number_in(&value).ok_or(StorageError::Damaged(name))?;
            let level = Level::of_number(number).ok_or(AdminError::LaterLevel { level: number })?;
            return Ok(Found { level: Some(level), version: Some(version) });
        }
        for (prefix, level) in TRACES {
            if !self.storage.names_after(prefix, "", 1).await?.is_empty() {
                return Ok(Found { level: Some(level), version: None });
            }
        }
        Ok(Found { level: None, version: None })
    }

    async fn version_of(&self, name: &str) -> Result<Option<Version>, StorageError> {
        Ok(self.storage.get(name).await?.map(|entry| entry.version))
    }

    /// Returns the leases that have not expired, and removes the others.
    pub(crate) async fn live_leases(&self) -> Result<Vec<Entry>, StorageError> {
        let (mut live, mut after) = (Vec::new(), String::new());
        while let Some(name) = self.storage.names_after(LEASES, &after, 1).await?.pop() {
            if name != LIST {
                live.extend(lease::live(self, &name).await?);
            }
            after = name;
        }
        Ok(live)
    }

    /// Learns the level, and records it. Raises it if it is below `needed`. Returns the leases of the earlier hosts
    /// that prevent this.
    ///
    /// A level rises at least to 3, because the leases of 0.1.5 and 0.1.6 cannot be told apart.
    pub(crate) fn advance_level(
        &self,
        needed: Level,
    ) -> BoxFuture<'_, Result<Vec<Entry>, AdminError>> {
        Box::pin(async move {
            loop {
                // A restore or a failover may have undone a rise that this node has already acted on.
                let known = self.level();
                let found = self.find_level().await?;
                let current = found.level.unwrap_or(self.level_of_new_store()).max(known);
                let (mut level, mut earlier, mut changes) = (current, Vec::new(), Vec::new());
                if current < needed {
                    let target = needed.max(Level::Three);
                    let expected = self.version_of(LIST).await?;
                    earlier = self.live_leases().await?;
                    earlier.retain(|lease| lease::is_below(&lease.name, target.number()));
                    if earlier.is_empty() {
                        level = target;
                        changes.push(Change::Check { name: LIST.to_owned(), expected });
                    }
                }
                let is_recorded = found.version.is_some() && found.level == Some(level);
                let recorded = match is_recorded {
                    true => Ok(true),
                    false => self.record_level(level, &found, changes).await,
                };
                match recorded {
                    Ok(true) => {
                        if known < Level::Three && level >= Level::Three {
                            self.storage.raise_format().await?;
                        }
                        if known < Level::Four && level >= Level::Four {
                            self.storage.add_log().await?;
                        }
                        self.level.raise(level);
                        return Ok(earlier);
                    }
                    Ok(false) => {}
                    // Hosts need a lease to shrink a full store, and to notice a blank one.
                    Err(error @ (AdminError::Blank | AdminError::Storage(StorageError::Full))) => {
                        self.level.raise(found.level.unwrap_or(Level::One));
                        return Err(error);
                    }
                    Err(error) => return Err(error),
                }
            }
        })
    }

    /// Stores a level and its marker together with `changes`. Returns false if the store has changed meanwhile.
    async fn record_level(
        &self,
        level: Level,
        found: &Found,
        mut changes: Vec<Change>,
    ) -> Result<bool, AdminError> {
        let stage = self.storage.get(STAGE).await?;
        if loading::is_blank(stage.as_ref(), false) {
            return Err(AdminError::Blank);
        }
        changes
            .push(Change::Check { name: STAGE.to_owned(), expected: stage.map(|it| it.version) });
        changes.push(set(LEVEL, Version::fresh(), level.to_string(), found.version));
        let mut outdated = Vec::from(MARKERS);
        if let Some((name, value)) = level.marker() {
            outdated.retain(|other| *other != name);
            changes.push(set(name, Version::fresh(), value, self.version_of(name).await?));
        }
        // 0.1.6 does not repeat a completed check, so it would miss the marker.
        let rises = found.level.is_some_and(|before| before < level);
        outdated.extend(rises.then_some(PROGRESS));
        changes.extend(self.removals(&outdated).await?);
        let is_stored = self.storage.commit(changes).await?;
        if is_stored && rises {
            tracing::info!(%level, "raised the level of the store: earlier builds can no longer serve it");
        }
        Ok(is_stored)
    }

    /// Returns the changes that remove those of these variables that exist.
    pub(crate) async fn removals(&self, names: &[&str]) -> Result<Vec<Change>, StorageError> {
        let mut changes = Vec::new();
        for name in names {
            let removal = |expected| Change::Expunge { name: (*name).to_owned(), expected };
            changes.extend(self.version_of(name).await?.map(removal));
        }
        Ok(changes)
    }

    /// Learns and records the level, and raises it if this node is a host and no earlier host runs.
    pub(crate) async fn settle_level(&self) -> Result<(), AdminError> {
        self.advance_level(self.needed_level.get()).await.map(drop)
    }

    /// Like [`settle_level`](EntityStore::settle_level). Returns false if this build cannot serve the store.
    async fn may_serve(&self) -> bool {
        match self.settle_level().await {
            Ok(()) => {}
            Err(error @ AdminError::LaterLevel { .. }) => {
                tracing::error!(%error, "this node cannot run entities");
                return false;
            }
            Err(error) => tracing::debug!(%error, "cannot record the level of the store, retrying"),
        }
        true
    }

    /// Waits until the level is known. Returns false if this build cannot serve the store.
    pub(crate) async fn learn_level(&self) -> bool {
        while self.may_serve().await {
            if self.level.known().is_some() {
                return true;
            }
            sleep(AGAIN).await;
        }
        false
    }

    /// Settles the level at this interval, until this build can no longer serve the store.
    pub(crate) async fn follow_level(&self, interval: Duration) {
        sleep(interval).await;
        while self.may_serve().await {
            sleep(interval).await;
        }
    }
}
