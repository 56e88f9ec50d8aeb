//! Reads the batches of [replies](crate::storage::replies). The entities of a host take turns to read large ones.

use state::{Page, StorageError};
use tokio::sync::SemaphorePermit;

use crate::forms::record::{Names, decode};
use crate::storage::entity_store::EntityStore;
use crate::storage::replies::{Batch, FEW, LARGE, next_page, until_of};

/// Maximum number of concurrent reads of large batches on a host. A batch can have 4 MiB, and reading copies it.
pub(crate) const LARGE_READS: usize = 2;

impl EntityStore {
    /// Reads up to `most` batches of an entity. Keep the permit until they are dropped. `None`: they are small.
    pub(crate) async fn page_of_batches(
        &self,
        names: &Names,
        after: &str,
        most: usize,
    ) -> Result<(Page, Option<SemaphorePermit<'_>>), StorageError> {
        let listed = self.storage.names_after(&names.batches, after, most).await?;
        if listed.is_empty() {
            Ok((Page::new(Vec::new(), most), None))
        } else if listed.iter().any(|name| name.ends_with(LARGE)) {
            let permit = self.large_reads.acquire().await.ok();
            Ok((self.storage.bounded_page(&names.batches, after, most).await?, permit))
        } else {
            Ok((self.storage.page(&names.batches, after, most).await?, None))
        }
    }

    /// Reads the batches of an entity that are still needed, the oldest first.
    pub(crate) async fn read_batches(
        &self,
        names: &Names,
        now_ms: u64,
        loaded_max: usize,
    ) -> Result<Vec<Batch>, StorageError> {
        let (mut batches, mut after) = (Vec::new(), format!("{}{now_ms:020}", names.batches));
        let mut most = FEW;
        loop {
            let (page, _permit) = self.page_of_batches(names, &after, most).await?;
            most = next_page(&page.entries);
            for entry in page.entries {
                let batch = until_of(&entry.name).zip(decode(&entry.value).ok());
                let (until_ms, replies) =
                    batch.ok_or_else(|| StorageError::Damaged(entry.name.clone()))?;
                batches.push(Batch::new(&entry.name, until_ms, replies, loaded_max));
            }
            match page.next {
                Some(next) => after = next,
                None => return Ok(batches),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use state::{MemoryStorage, Version};
    use tokio::time::timeout;

    use super::*;
    use crate::forms::record::set;

    #[tokio::test(start_paused = true)]
    async fn only_pages_with_large_batches_wait_for_each_other() {
        for (mark, expected) in [("", 10), (LARGE, LARGE_READS)] {
            let (store, names) =
                (EntityStore::new(Arc::new(MemoryStorage::default())), Names::new("cart", "a"));
            let batch =
                set(&format!("{}1-0{mark}", names.batches), Version::fresh(), vec![7], None);
            store.storage.commit(vec![batch]).await.unwrap();
            let mut pages = Vec::new();
            for _ in 0..10 {
                pages.extend(
                    timeout(Duration::from_secs(1), store.page_of_batches(&names, "", FEW)).await,
                );
            }
            let batches = pages.into_iter().flat_map(|page| page.unwrap().0.entries);
            assert_eq!(batches.count(), expected);
        }
    }
}
