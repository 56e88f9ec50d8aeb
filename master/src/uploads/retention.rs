//! Decides which uploads are removed: after a week without use, or earlier to make room. Pure.

use std::collections::{BTreeMap, BTreeSet};

use api::uploads::{MAX_UPLOADS, UploadRefusal};
use types::{Role, UploadDigest};

use crate::registry::{Catalog, UploadKey, UploadRecord};

const MINUTE_MS: u64 = 60_000;
/// Maximum age of the stored time of use after a client has asked for an upload. Limits the writes to the registry.
pub(super) const REQUESTED_MS: u64 = 5 * MINUTE_MS;
/// Maximum age of the stored time of use while an upload is needed.
pub(super) const NEEDED_MS: u64 = 30 * MINUTE_MS;
/// Time after its stored time of use for which an upload is not removed to make room.
pub(super) const FRESH_MS: u64 = 60 * MINUTE_MS + REQUESTED_MS;
/// Time without use after which an upload is removed.
pub(super) const UNUSED_MS: u64 = 7 * 24 * 60 * MINUTE_MS;
/// Number of roles that a refusal names.
const LARGEST: usize = 3;

/// Uploads that frameworks list, or that tasks name. `None`: unknown, because agents have not reported their tasks yet.
pub(super) type Needed = Option<BTreeSet<UploadDigest>>;

fn is_unused(record: &UploadRecord, needed: &Needed, for_ms: u64, now_ms: u64) -> bool {
    let digest = record.upload.digest;
    let is_free = needed.as_ref().is_some_and(|all| !all.contains(&digest));
    is_free && now_ms.saturating_sub(record.used_ms) >= for_ms
}

/// Returns the uploads that have not been used for a week.
pub(super) fn expired(catalog: &Catalog, needed: &Needed, now_ms: u64) -> Vec<UploadKey> {
    let all = catalog.uploads();
    let old = all.filter(|record| is_unused(record, needed, UNUSED_MS, now_ms));
    old.map(UploadRecord::key).collect()
}

/// Returns the records whose time of use is older than `age_ms`, with the present time.
pub(super) fn renewed<'a>(
    records: impl Iterator<Item = &'a UploadRecord>,
    age_ms: u64,
    now_ms: u64,
) -> Vec<UploadRecord> {
    let old = records.filter(|record| now_ms.saturating_sub(record.used_ms) >= age_ms);
    let renewed = old.map(|record| UploadRecord { used_ms: now_ms, ..record.clone() });
    renewed.collect()
}

/// Returns the uploads to remove, least recently used first, so that one with `size` bytes fits into `room`. `arriving`: sizes of
/// other uploads that have no record yet.
///
/// An upload counts for each role that has sent it. Otherwise a refusal would reveal what other roles have.
pub(super) fn make_room(
    catalog: &Catalog,
    (size, arriving): (u64, &[u64]),
    room: u64,
    needed: impl FnOnce() -> Needed,
    now_ms: u64,
) -> Result<Vec<UploadKey>, UploadRefusal> {
    let stored = catalog.uploads().map(|record| record.upload.size);
    let mut bytes = stored.sum::<u64>() + arriving.iter().sum::<u64>() + size;
    let mut count = catalog.uploads().len() + arriving.len() + 1;
    let fits = |bytes: u64, count: usize| bytes <= room && count <= MAX_UPLOADS;
    let mut removed = Vec::new();
    if fits(bytes, count) {
        return Ok(removed);
    }
    let needed = needed();
    let all = catalog.uploads();
    let mut unused: Vec<&UploadRecord> =
        all.filter(|record| is_unused(record, &needed, FRESH_MS, now_ms)).collect();
    unused.sort_by_key(|record| record.used_ms);
    for record in unused {
        removed.push(record.key());
        (bytes, count) = (bytes - record.upload.size, count - 1);
        if fits(bytes, count) {
            return Ok(removed);
        }
    }
    Err(UploadRefusal::Full { size, room, largest: largest(catalog) })
}

fn largest(catalog: &Catalog) -> Vec<(Role, u64)> {
    let mut sizes: BTreeMap<Role, u64> = BTreeMap::new();
    for UploadRecord { upload, .. } in catalog.uploads() {
        *sizes.entry(upload.role.clone()).or_default() += upload.size;
    }
    let mut sizes: Vec<(Role, u64)> = sizes.into_iter().collect();
    sizes.sort_by_key(|(_, size)| std::cmp::Reverse(*size));
    sizes.truncate(LARGEST);
    sizes
}
