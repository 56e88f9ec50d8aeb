//! The index of reminders: which entities must be started, and when. Without it, an entity that is
//! not running could not notice that a reminder is due.
//!
//! The reminders themselves are in the record of their entity. The index may name an earlier time
//! than the record, which only starts the entity without need, but never a later one: an earlier
//! reminder is added here before it is stored, a later one after that.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use libproc::__private::fnv1a;
use state::{Storage, StorageError, Version};

use crate::commit::commit;
use crate::record::{Names, Record, decode, encode, set};

/// Number of variables among which the entities of a kind are distributed.
const SHARDS: u64 = 64;
/// Timeout for changing the index.
const PATIENCE: Duration = Duration::from_secs(10);
/// Time after which an entry is compared with the record of its entity. A new entry is written
/// before its record.
const OVERDUE_MS: u64 = 60_000;

/// Times by entity key, in milliseconds since 1970.
type Shard = BTreeMap<String, u64>;

/// Returns the name of a variable of the index. `None`: the one that exists if the kind has ever had
/// a reminder.
fn name_of(kind: &str, shard: Option<u64>) -> String {
    match shard {
        Some(shard) => format!("reminders/{kind}/{shard}"),
        None => format!("reminders/{kind}"),
    }
}

async fn read(storage: &dyn Storage, name: &str) -> Result<(Shard, Option<Version>), StorageError> {
    let Some(entry) = storage.get(name).await? else {
        return Ok((Shard::new(), None));
    };
    let shard = decode(&entry.value).map_err(|_| StorageError::Damaged(name.to_owned()))?;
    Ok((shard, Some(entry.version)))
}

/// Sets the time at which an entity must be running. `None`: it has no reminders.
pub(crate) async fn schedule(
    storage: &dyn Storage,
    kind: &str,
    key: &str,
    due: Option<u64>,
) -> Result<(), StorageError> {
    let used = name_of(kind, None);
    if due.is_some() && storage.get(&used).await?.is_none() {
        let version = Version::fresh();
        let change = set(&used, version, Vec::new(), None);
        // Fails if another host has just created it.
        commit(storage, &[change], &used, (None, Some(version)), PATIENCE).await?;
    }
    let name = name_of(kind, Some(fnv1a(key) % SHARDS));
    loop {
        let (mut shard, was) = read(storage, &name).await?;
        let before = match due {
            Some(due) => shard.insert(key.to_owned(), due),
            None => shard.remove(key),
        };
        if before == due {
            return Ok(());
        }
        let version = Version::fresh();
        let change = set(&name, version, encode(&shard), was);
        if commit(storage, &[change], &name, (was, Some(version)), PATIENCE).await? {
            return Ok(());
        }
    }
}

/// Returns the entities that must be running now, from the shards for which `is_own` returns true.
pub(crate) async fn due(
    storage: &dyn Storage,
    kind: &str,
    now_ms: u64,
    is_own: impl Fn(&str) -> bool,
) -> Result<Vec<String>, StorageError> {
    let mut keys = Vec::new();
    if storage.get(&name_of(kind, None)).await?.is_none() {
        return Ok(keys);
    }
    for shard in 0..SHARDS {
        let name = name_of(kind, Some(shard));
        if !is_own(&name) {
            continue;
        }
        let (mut shard, version) = read(storage, &name).await?;
        let mut outdated = false;
        for (key, due) in shard.clone() {
            if due > now_ms {
                continue;
            }
            if due + OVERDUE_MS > now_ms || has_reminder(storage, kind, &key, now_ms).await? {
                keys.push(key);
            } else {
                shard.remove(&key);
                outdated = true;
            }
        }
        if outdated {
            // Fails if an entity has changed the shard meanwhile. It is then checked again.
            let change = set(&name, Version::fresh(), encode(&shard), version);
            storage.commit(vec![change]).await?;
        }
    }
    Ok(keys)
}

/// Returns the entities that the index names for this time or an earlier one. Changes nothing.
pub(crate) async fn due_by(
    storage: &dyn Storage,
    kind: &str,
    time_ms: u64,
) -> Result<Vec<String>, StorageError> {
    let names =
        storage.names_after(&format!("{}/", name_of(kind, None)), "", SHARDS as usize).await?;
    let shards = try_join_all(names.iter().map(|name| read(storage, name))).await?;
    let all = shards.into_iter().flat_map(|(shard, _)| shard);
    Ok(all.filter(|(_, due)| *due <= time_ms).map(|(key, _)| key).collect())
}

/// Returns true if an entity has a reminder that is due.
async fn has_reminder(
    storage: &dyn Storage,
    kind: &str,
    key: &str,
    now_ms: u64,
) -> Result<bool, StorageError> {
    let name = Names::new(kind, key).record;
    let Some(entry) = storage.get(&name).await? else {
        return Ok(false);
    };
    let record = Record::from_bytes(&entry.value).map_err(|_| StorageError::Damaged(name))?;
    Ok(record.next_reminder().is_some_and(|due| due <= now_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::MemoryStorage;

    #[tokio::test]
    async fn entity_is_due_until_its_reminder_is_removed() {
        let storage = MemoryStorage::default();
        let due_at = async |now_ms| due(&storage, "order", now_ms, |_| true).await.unwrap();
        assert_eq!(due_at(u64::MAX / 2).await, [""; 0]);
        for (key, time) in [("a", 500), ("b", 900)] {
            let scheduled = schedule(&storage, "order", key, Some(time)).await;
            scheduled.unwrap();
        }
        assert_eq!(due_at(499).await, [""; 0]);
        assert_eq!(due_at(500).await, ["a"]);
        assert_eq!(due_at(900).await.len(), 2);
        schedule(&storage, "order", "a", None).await.unwrap();
        assert_eq!(due_at(900).await, ["b"]);
        // `b` has no record, so its entry is outdated.
        assert_eq!(due_at(900 + OVERDUE_MS).await, [""; 0]);
        assert_eq!(due_at(900).await, [""; 0]);
    }
}
