//! Decides which uploads are removed: after a week without use, or earlier to make room. Pure.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use api::uploads::{MAX_UPLOADS, UploadInfo, UploadRefusal, format_size};
use small_code::{SortIndirect as _, SortedMap, SortedSet};
use types::{Quota, ResourceName, Role};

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
/// Maximum number of uploads of a role with a limit. Otherwise its tiny files could exclude all other roles.
pub(super) const ROLE_UPLOADS_MAX: usize = MAX_UPLOADS / 2;

/// Uploads that frameworks list, or that tasks name. `None`: unknown, because agents have not reported their tasks yet.
pub(super) type Needed = Option<SortedSet<UploadKey>>;

/// The room for the uploads of a first-level role and those below it. It is as large as the role's limit of disk space,
/// and is not shared with its tasks: a role whose volumes reach the limit can still deploy.
#[derive(Debug)]
pub(super) struct Limit {
    role: Role,
    bytes: u64,
}

impl Limit {
    /// Returns the limit for the uploads of a role. `None`: its disk space is not limited.
    pub(super) fn of(role: &Role, quotas: &BTreeMap<Role, Quota>) -> Option<Limit> {
        let role = role.ancestors().last().unwrap_or_else(|| role.clone());
        let megabytes = quotas.get(&role)?.limits.get(&ResourceName::DISK)?;
        Some(Limit { role, bytes: megabytes.thousandths().saturating_mul(1 << 20) / 1000 })
    }

    /// Returns the refusal of an upload. It is a text, which clients of all versions can decode.
    fn refusal(&self, size: u64) -> UploadRefusal {
        let (role, size, bytes) = (&self.role, format_size(size), format_size(self.bytes));
        UploadRefusal::NotAllowed(format!(
            "no room for {size} more: the role {role} may keep at most {ROLE_UPLOADS_MAX} uploads with {bytes} in total, its \
             limit for disk. Remove some with `tepui uploads remove`, or ask an operator to raise the limit with `tepui admin quota`"
        ))
    }
}

fn is_unused(record: &UploadRecord, needed: &Needed, for_ms: u64, now_ms: u64) -> bool {
    let is_free = needed.as_ref().is_some_and(|all| !all.contains(&record.key()));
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

/// Returns the uploads to remove, least recently used first, so that one with `size` bytes fits into the `limit` of its
/// role and into `room`. `arriving`: other uploads that have no record yet.
///
/// An upload counts for each role that has sent it. Otherwise a refusal would reveal what other roles have.
pub(super) fn make_room(
    catalog: &Catalog,
    (size, arriving): (u64, &[&UploadInfo]),
    (room, limit): (u64, Option<&Limit>),
    needed: impl FnOnce() -> Needed,
    now_ms: u64,
) -> Result<Vec<UploadKey>, UploadRefusal> {
    let needed = LazyCell::new(needed);
    let mut removed = SortedSet::new();
    // Removes uploads of `within`, or of all roles, until the new one fits. Returns false if that is not enough.
    let mut fit = |within: Option<&Role>, bytes_max: u64, count_max: usize| {
        let counts = |upload: &UploadInfo| within.is_none_or(|role| upload.role.is_within(role));
        let stored =
            catalog.uploads().filter(|it| counts(&it.upload) && !removed.contains(&it.key()));
        let mut stored: Vec<&UploadRecord> = stored.collect();
        let all = stored
            .iter()
            .map(|it| &it.upload)
            .chain(arriving.iter().copied().filter(|it| counts(it)));
        let (mut bytes, mut count) =
            all.fold((size, 1), |(bytes, count), it| (bytes + it.size, count + 1));
        stored.sort_indirect_by_key(|record| record.used_ms);
        let mut unused = stored.into_iter().filter(|it| is_unused(it, &needed, FRESH_MS, now_ms));
        while bytes > bytes_max || count > count_max {
            let Some(record) = unused.next() else { return false };
            removed.insert(record.key());
            (bytes, count) = (bytes - record.upload.size, count - 1);
        }
        true
    };
    if let Some(limit) = limit
        && !fit(Some(&limit.role), limit.bytes, ROLE_UPLOADS_MAX)
    {
        return Err(limit.refusal(size));
    }
    if !fit(None, room, MAX_UPLOADS) {
        return Err(UploadRefusal::Full { size, room, largest: largest(catalog) });
    }
    Ok(removed.into_iter().collect())
}

fn largest(catalog: &Catalog) -> Vec<(Role, u64)> {
    let mut sizes: SortedMap<Role, u64> = SortedMap::new();
    for UploadRecord { upload, .. } in catalog.uploads() {
        *sizes.entry(upload.role.clone()).or_default() += upload.size;
    }
    let mut sizes: Vec<(Role, u64)> = sizes.into_iter().collect();
    sizes.sort_indirect_by_key(|(_, size)| std::cmp::Reverse(*size));
    sizes.truncate(LARGEST);
    sizes
}
