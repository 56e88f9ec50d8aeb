//! Estimates how much of a store the [replies](crate::storage::replies) take. Batches are counted exactly. Records are
//! sampled, because they must be decoded.

use state::{Entry, LogStorage, Storage, StorageError};

use crate::forms::record::{BATCHES, Names, RECORDS, Record, encode_replies};

/// Maximum number of records in a sample.
const SAMPLE: usize = 1000;

/// Returns the size of the replies in a record, in bytes.
fn in_record(entry: &Entry) -> u64 {
    let mut replies = Record::from_bytes(&entry.value).unwrap_or_default().replies;
    if replies.is_empty() { 0 } else { encode_replies(replies.make_contiguous()).len() as u64 }
}

/// Returns the size of the replies in a replica, in bytes. Blocks while it visits the variables.
pub(crate) fn of_replica(storage: &LogStorage) -> u64 {
    let (mut bytes, mut passed, step) = (0, 0, storage.weight() / SAMPLE as u64 + 1);
    storage.cached_after(BATCHES, "", usize::MAX, |batch| bytes += batch.weight());
    // One sample every `step` bytes, so that a few large records are not missed.
    storage.cached_after(RECORDS, "", usize::MAX, |record| {
        passed += record.weight();
        let represented = passed - passed % step;
        if represented > 0 {
            bytes += represented * in_record(record) / record.weight();
            passed -= represented;
        }
    });
    bytes
}

/// Returns the size of the replies in any storage, in bytes. The first records of each kind are the sample.
pub(crate) async fn of_storage(
    storage: &dyn Storage,
    kinds: &[String],
) -> Result<u64, StorageError> {
    let mut bytes = storage.extent(BATCHES).await?.bytes;
    for kind in kinds {
        let prefix = Names::record(kind, "");
        let count = storage.extent(&prefix).await?.count;
        let sample = storage.bounded_page(&prefix, "", SAMPLE).await?.entries;
        bytes += sample.iter().map(in_record).sum::<u64>() * count / sample.len().max(1) as u64;
    }
    Ok(bytes)
}
