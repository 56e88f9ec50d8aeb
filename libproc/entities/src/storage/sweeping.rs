//! Removes expired [replies](crate::storage::replies) from the store, one page at a time.

use futures_util::stream::{StreamExt as _, iter};
use state::{Change, Storage, StorageError, Version};

use crate::forms::record::{BATCHES, Names, Record, set};
use crate::forms::stored_state::Readable;
use crate::storage::erasing::commit_each;
use crate::storage::replies::{FEW, LARGE, PAGE, Replies, until_of};

/// Number of records or small batches that a sweep reads at once.
const READS: usize = 256;

/// The result of one step of a [`sweep`].
pub(crate) struct Swept {
    /// Position of the next step. `None`: all batches were seen.
    pub(crate) next: Option<String>,
    /// True if at least a quarter of the batches had expired. Continuing at once only then, as Redis does with its
    /// keys, makes the work proportional to what is removed, and not to what is stored.
    pub(crate) was_worthwhile: bool,
}

/// Looks at one page of the batches of a kind, and removes the expired ones of the keys for which `is_own` returns
/// true.
pub(crate) async fn sweep(
    storage: &dyn Storage,
    (kind, after): (&str, &str),
    now_ms: u64,
    is_own: impl Fn(&str) -> bool,
) -> Result<Swept, StorageError> {
    let prefix = format!("{BATCHES}{kind}/");
    let mut names = storage.names_after(&prefix, after, PAGE).await?;
    let next = names.get(PAGE - 1).cloned();
    names.retain(|name| is_own(crate::forms::post::key_of(name)));
    let own = names.len();
    names.retain(|name| until_of(name).is_some_and(|until_ms| until_ms < now_ms));
    let (large, small): (Vec<_>, Vec<_>) = names.iter().partition(|name| name.ends_with(LARGE));
    let mut changes = Vec::new();
    for names in large.chunks(FEW).chain([&small[..]]) {
        let reads: Vec<_> = names.iter().map(|name| storage.get(name)).collect();
        let mut entries = iter(reads).buffered(READS);
        while let Some(entry) = entries.next().await {
            changes.extend(
                entry?.map(|entry| Change::Expunge { name: entry.name, expected: entry.version }),
            );
        }
    }
    let was_worthwhile = !changes.is_empty() && 4 * changes.len() >= own;
    if !changes.is_empty() {
        // Fails if another host has removed one of them. The others are removed next time.
        storage.commit(changes).await?;
    }
    Ok(Swept { next, was_worthwhile })
}

/// Like [`sweep`], for the replies in the records of entities that are not running.
pub(crate) async fn sweep_records(
    storage: &dyn Storage,
    (kind, after): (&str, &str),
    now_ms: u64,
    is_own: impl Fn(&str) -> bool,
    readable: &Readable,
) -> Result<Swept, StorageError> {
    let page = storage.bounded_page(&Names::record(kind, ""), after, READS).await?;
    let (replies, mut entries) = (Replies::new(readable.replies_ms, Vec::new()), page.entries);
    entries.retain(|entry| is_own(crate::forms::post::key_of(&entry.name)));
    let (mut changes, mut live_leases) = (Vec::new(), Vec::new());
    for entry in &entries {
        let Ok(mut record) = Record::from_bytes(&entry.value) else { continue };
        let count = record.replies.len();
        record.replies.retain(|replied| replies.end_of(replied) >= now_ms);
        if record.replies.len() == count || readable.refuses(&record).is_some() {
            continue;
        }
        // A new version of the record would fail the next write of a running entity.
        if let Some(owner) = &record.owner {
            if live_leases.contains(&owner.lease) {
                continue;
            }
            if storage.get(&owner.lease).await?.is_some() {
                live_leases.push(owner.lease.clone());
                continue;
            }
        }
        changes.push(set(&entry.name, Version::fresh(), record.to_bytes(), Some(entry.version)));
    }
    commit_each(storage, &changes).await?;
    let was_worthwhile = !changes.is_empty() && 4 * changes.len() >= entries.len();
    Ok(Swept { next: page.next, was_worthwhile })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use futures_util::future::BoxFuture;
    use state::{Entry, MemoryStorage};

    use super::*;

    /// A storage that records the highest number of concurrent reads.
    #[derive(Default)]
    struct Counting {
        storage: MemoryStorage,
        /// Each read in progress has a clone.
        peak: Arc<AtomicUsize>,
    }

    impl Storage for Counting {
        fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
            self.peak.fetch_max(Arc::strong_count(&self.peak), Relaxed);
            let (entry, in_progress) = (self.storage.get(name), self.peak.clone());
            Box::pin(async move {
                let _in_progress = in_progress;
                entry.await
            })
        }

        fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
            self.storage.names()
        }

        fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
            self.storage.commit(changes)
        }
    }

    #[tokio::test]
    async fn sweep_reads_only_a_few_large_batches_at_once() {
        for (mark, reads) in [("", 50), (LARGE, FEW)] {
            let (storage, batches) = (Counting::default(), Names::new("cart", "a").batches);
            let name = |until_ms: u64| format!("{batches}{until_ms:020}-0{mark}");
            let batch = |until_ms| set(&name(until_ms), Version::fresh(), vec![7], None);
            storage.commit((0..=50).map(batch).collect()).await.unwrap();
            sweep(&storage, ("cart", ""), 50, |_| true).await.unwrap();
            assert_eq!(storage.names().await.unwrap(), [name(50)]);
            assert_eq!(storage.peak.load(Relaxed), reads);
        }
    }
}
