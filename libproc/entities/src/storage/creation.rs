//! Lets the first call of a new entity take one commit, which also creates its record. See [`safety`](crate::safety).

use std::time::Duration;

use state::{Change, StorageError, Version};
use tokio::time::Instant;

use crate::forms::level::Level;
use crate::forms::record::{Names, Record, set};
use crate::storage::commit::commit;
use crate::storage::entity_store::EntityStore;
use crate::storage::opening::Removed;

/// Time after a conflict for which records are created before their entities start. The repeated call then cannot lose
/// again.
const CONTESTED: Duration = Duration::from_secs(1);

impl EntityStore {
    /// Returns the value of `removed/KIND` on which a deferred creation depends. Call this before the record is read.
    /// `None`: the record must be created at once.
    pub(crate) fn base_of_creation(&self, names: &Names) -> Option<Removed> {
        let is_contested = self.lost_creation.lock().is_some_and(|at| at.elapsed() < CONTESTED);
        let known = self.removed.lock().get(&names.removed()).copied();
        // Below level 3, earlier releases may have left other variables of a removed entity.
        known.filter(|it| it.exists() && !is_contested && self.level() >= Level::Three)
    }

    /// Called when a write with this [condition](crate::storage::journal::Write::creates) has failed.
    pub(crate) fn note_lost_creation(&self, condition: &Change) {
        *self.lost_creation.lock() = Some(Instant::now());
        self.removed.lock().remove(condition.name());
    }

    /// Creates the record of an entity that its first write deletes, without anything that the entity has done. Returns
    /// false after a conflict.
    pub(crate) async fn create_blank(
        &self,
        (names, record): (&Names, &Record),
        version: Version,
        condition: &Change,
        patience: Duration,
    ) -> Result<bool, StorageError> {
        let Record { epoch, generation, format, batches_until_ms, .. } = *record;
        let owner = record.owner.clone();
        let blank =
            Record { owner, epoch, generation, format, batches_until_ms, ..Record::default() };
        let changes =
            [condition.clone(), set(&names.record, version, blank.to_bytes(), None)].into();
        let is_created =
            commit(&*self.storage, &changes, &names.record, (None, Some(version)), patience)
                .await?;
        if !is_created {
            self.note_lost_creation(condition);
        }
        Ok(is_created)
    }
}
