//! The index of reminders that releases up to 0.1.5 have written: 64 maps `reminders/KIND/NUMBER` for each kind. Their
//! entries are removed when they have been due, and a map when it is empty.
//!
//! These releases add an entry before they store its reminder, and may leave an earlier time in it than the record has.

use std::collections::BTreeMap;

use state::{Change, Entry, Storage, StorageError, Version};

use super::OVERDUE_MS;
use crate::opening;
use crate::record::{Names, decode, encode, set};

const MAPS: usize = 64;

/// Times by entity key, in milliseconds since 1970.
type Map = BTreeMap<String, u64>;

fn prefix_of(kind: &str) -> String {
    format!("reminders/{kind}/")
}

fn map_of(entry: &Entry) -> Result<Map, StorageError> {
    decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name.clone()))
}

/// Returns the entities that must be running now, from the maps for whose names `is_own` returns true.
pub(super) async fn due(
    storage: &dyn Storage,
    kind: &str,
    now_ms: u64,
    is_own: &impl Fn(&str) -> bool,
) -> Result<Vec<String>, StorageError> {
    let mut keys = Vec::new();
    for name in storage.names_after(&prefix_of(kind), "", MAPS).await? {
        if !is_own(&name) {
            continue;
        }
        let Some(entry) = storage.get(&name).await? else { continue };
        let mut map = map_of(&entry)?;
        let length = map.len();
        for (key, time_ms) in map.clone().into_iter().filter(|(_, time_ms)| *time_ms <= now_ms) {
            match time_ms + OVERDUE_MS > now_ms
                || is_needed(storage, &Names::new(kind, &key)).await?
            {
                true => keys.push(key),
                false => drop(map.remove(&key)),
            }
        }
        let change = match map.len() {
            0 => Change::Expunge { name, expected: entry.version },
            left if left < length => {
                set(&name, Version::fresh(), encode(&map), Some(entry.version))
            }
            _ => continue,
        };
        // Fails if a host of such a release has changed the map meanwhile. It is then checked again.
        storage.commit(vec![change]).await?;
    }
    Ok(keys)
}

/// Returns true if an entity has a reminder that the current index lacks. The entity adds it when it starts.
async fn is_needed(storage: &dyn Storage, names: &Names) -> Result<bool, StorageError> {
    match opening::read(storage.get(&names.record).await?)?.next_reminder() {
        Some(time_ms) => Ok(storage.get(&names.due(time_ms)).await?.is_none()),
        None => Ok(false),
    }
}

/// Returns the entities that the maps name for this time or an earlier one.
pub(super) async fn due_by(
    storage: &dyn Storage,
    kind: &str,
    time_ms: u64,
) -> Result<Vec<String>, StorageError> {
    let mut keys = Vec::new();
    for entry in storage.page(&prefix_of(kind), "", MAPS).await?.entries {
        keys.extend(
            map_of(&entry)?.into_iter().filter(|(_, due)| *due <= time_ms).map(|(key, _)| key),
        );
    }
    Ok(keys)
}
