//! The index of timers in a store of [level](crate::Level) 1: 64 maps `reminders/KIND/NUMBER` for each kind. At
//! higher levels, their entries are removed when they have been due, and a map when it is empty.
//!
//! An entry is added before its timer is stored, and may have an earlier time than the record, never a later one.

use std::time::Duration;

use libproc::__private::fnv1a;
use small_code::SortedMap;
use state::{Change, Entry, Storage, StorageError, Version};

use super::OVERDUE_MS;
use crate::forms::record::{self, Names, decode, encode, set};
use crate::storage::commit::commit;

const MAPS: usize = 64;
/// Timeout for changing the index.
const PATIENCE: Duration = Duration::from_secs(10);

/// Times by entity key, in milliseconds since 1970.
type Map = SortedMap<String, u64>;

fn prefix_of(kind: &str) -> String {
    format!("reminders/{kind}/")
}

fn map_of(entry: &Entry) -> Result<Map, StorageError> {
    decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name.clone()))
}

/// Makes the entry of an entity no later than this time. Called before the timer is stored.
pub(crate) async fn announce(
    storage: &dyn Storage,
    entity: (&str, &str),
    time_ms: u64,
) -> Result<(), StorageError> {
    // Hosts of 0.1.5 read the maps only if this variable exists.
    let used = format!("reminders/{}", entity.0);
    if storage.get(&used).await?.is_none() {
        replace(storage, &used, Vec::new(), None).await?;
    }
    update(storage, entity, |before| Some(before.unwrap_or(time_ms).min(time_ms))).await
}

/// Replaces the time in the entry of an entity. `None`: it has no entry.
pub(crate) async fn update(
    storage: &dyn Storage,
    (kind, key): (&str, &str),
    time_ms: impl Fn(Option<u64>) -> Option<u64>,
) -> Result<(), StorageError> {
    let name = format!("{}{}", prefix_of(kind), fnv1a(key) % MAPS as u64);
    loop {
        let entry = storage.get(&name).await?;
        let mut map = entry.as_ref().map(map_of).transpose()?.unwrap_or_default();
        let before = map.remove(key);
        let after = time_ms(before);
        map.extend(after.map(|after| (key.to_owned(), after)));
        let was = entry.map(|entry| entry.version);
        if before == after || replace(storage, &name, encode(&map), was).await? {
            return Ok(());
        }
    }
}

async fn replace(
    storage: &dyn Storage,
    name: &str,
    value: Vec<u8>,
    was: Option<Version>,
) -> Result<bool, StorageError> {
    let version = Version::fresh();
    let changes = [set(name, version, value, was)].into();
    commit(storage, &changes, name, (was, Some(version)), PATIENCE).await
}

/// Returns the times and keys of entities that must run by `until_ms`, from the maps whose names `is_own` accepts.
pub(super) async fn due(
    storage: &dyn Storage,
    kind: &str,
    (now_ms, until_ms): (u64, u64),
    is_own: &impl Fn(&str) -> bool,
) -> Result<Vec<(u64, String)>, StorageError> {
    let mut keys = Vec::new();
    for name in storage.names_after(&prefix_of(kind), "", MAPS).await? {
        if !is_own(&name) {
            continue;
        }
        let Some(entry) = storage.get(&name).await? else { continue };
        let mut map = map_of(&entry)?;
        let length = map.len();
        for (key, time_ms) in map.clone().into_iter().filter(|(_, time_ms)| *time_ms <= until_ms) {
            match time_ms + OVERDUE_MS > now_ms
                || is_needed(storage, &Names::new(kind, &key)).await?
            {
                true => keys.push((time_ms, key)),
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
        // Fails if an entity has changed the map meanwhile. It is then checked again.
        storage.commit(vec![change]).await?;
    }
    Ok(keys)
}

/// Returns true if an entity has a timer that the current index lacks. The entity adds it when it starts.
async fn is_needed(storage: &dyn Storage, names: &Names) -> Result<bool, StorageError> {
    match record::read(storage.get(&names.record).await?)?.next_due_ms() {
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
