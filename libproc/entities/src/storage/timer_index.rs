//! The index of timers: which entities must be started, and when. Without it, an entity that is
//! not running could not notice that a timer is due.
//!
//! An entity with timers has one variable `due/KIND/TIME/KEY`, with the time of the next one. It changes in
//! the same commit as the record, which has the timers themselves. Hosts list these names some seconds ahead.

pub(crate) mod earlier;

use state::{Change, Storage, StorageError};

use crate::forms::record::{self, Names, Record, decode, due_name, due_prefix, encode};
use crate::forms::timing::is_set_back;
use crate::node::joining::try_join_all;

/// Time before its timer at which an entity is started, in milliseconds.
pub(crate) const LEAD_MS: u64 = 500;
/// Number of entries that are listed at once.
const PAGE: usize = 256;
/// Time after which an entry is compared with the record of its entity, in milliseconds. A host of a release that does
/// not know formats may have changed the record alone.
const OVERDUE_MS: u64 = 60_000;

/// Returns the value of the entry for a record: the time at which its latest timer was set. Releases up to 0.1.6
/// write empty values, and read none.
pub(crate) fn value_for(record: &Record) -> Vec<u8> {
    let overflow = record.overflow.as_ref().and_then(|summary| summary.set_ms);
    encode(
        &record.work.values().filter_map(|work| work.stored_timer().set_ms()).chain(overflow).max(),
    )
}

/// Returns the entities whose timers were set before the clock was set back, from a position in the index. Also
/// returns the next position, or `None` at the end.
pub(crate) async fn set_in_future(
    storage: &dyn Storage,
    (kind, after): (&str, &str),
    now_ms: u64,
) -> Result<(Vec<String>, Option<String>), StorageError> {
    let page = storage.page(&due_prefix(kind), after, PAGE).await?;
    let keys = page.entries.iter().filter_map(|entry| {
        let (from_ms, key) = (decode(&entry.value).ok()?, entry.name.splitn(4, '/').last()?);
        is_set_back(from_ms, now_ms).then(|| key.to_owned())
    });
    Ok((keys.collect(), page.next))
}

/// Returns the time and the key of up to `most` entries after a position, as far as they are due.
async fn list(
    storage: &dyn Storage,
    (kind, after): (&str, &str),
    now_ms: u64,
    most: usize,
) -> Result<Vec<(u64, String)>, StorageError> {
    let prefix = due_prefix(kind);
    let parse = |name: String| {
        let (time_ms, key) = name[prefix.len()..].split_once('/')?;
        Some((time_ms.parse().ok()?, key.to_owned()))
    };
    let entries = storage.names_after(&prefix, after, most).await?.into_iter().filter_map(parse);
    Ok(entries.take_while(|(time_ms, _)| *time_ms <= now_ms).collect())
}

/// Returns the times and keys of entities that must run by `until_ms` and for which `is_own` returns true, from a
/// position in the index. Also returns the next position, or `None` if no other entity is due by then.
pub(crate) async fn due(
    storage: &dyn Storage,
    (kind, after): (&str, &str),
    (now_ms, until_ms): (u64, u64),
    is_own: impl Fn(&str) -> bool,
) -> Result<(Vec<(u64, String)>, Option<String>), StorageError> {
    let mut entries = list(storage, (kind, after), until_ms, PAGE).await?;
    let next = entries.get(PAGE - 1).map(|(time_ms, key)| due_name(kind, *time_ms, key));
    entries.retain(|(_, key)| is_own(key));
    let checked = entries.into_iter().map(async |(time_ms, key)| {
        let is_overdue = time_ms.saturating_add(OVERDUE_MS) <= now_ms;
        let is_outdated =
            is_overdue && remove_if_outdated(storage, &Names::new(kind, &key), time_ms).await?;
        Ok::<_, StorageError>((!is_outdated).then_some((time_ms, key)))
    });
    let mut found: Vec<_> = try_join_all(checked).await?.into_iter().flatten().collect();
    if after.is_empty() {
        found.extend(earlier::due(storage, kind, (now_ms, until_ms), &is_own).await?);
    }
    Ok((found, next))
}

/// Returns true if the record of an entity has a timer, or cannot be read.
pub(crate) async fn may_have_timer(storage: &dyn Storage, kind: &str, key: &str) -> bool {
    let record = storage.get(&Names::record(kind, key)).await.and_then(record::read);
    record.ok().is_none_or(|record| record.next_due_ms().is_some())
}

/// Removes an entry, and returns true, if the record of its entity has another time. A damaged record keeps its entry.
async fn remove_if_outdated(
    storage: &dyn Storage,
    names: &Names,
    time_ms: u64,
) -> Result<bool, StorageError> {
    let record = storage.get(&names.record).await?;
    let unchanged = Change::Check {
        name: names.record.clone(),
        expected: record.as_ref().map(|it| it.version),
    };
    if record::read(record).ok().is_none_or(|record| record.next_due_ms() == Some(time_ms)) {
        return Ok(false);
    }
    let Some(entry) = storage.get(&names.due(time_ms)).await? else { return Ok(true) };
    storage
        .commit(vec![unchanged, Change::Expunge { name: entry.name, expected: entry.version }])
        .await
}

/// Returns up to `most` entities that the index names for this time or an earlier one. Changes nothing.
pub(crate) async fn due_by(
    storage: &dyn Storage,
    kind: &str,
    time_ms: u64,
    most: usize,
) -> Result<Vec<String>, StorageError> {
    let mut keys: Vec<String> =
        list(storage, (kind, ""), time_ms, most).await?.into_iter().map(|(_, key)| key).collect();
    let earlier = earlier::due_by(storage, kind, time_ms).await?;
    let room = most - keys.len();
    let others: Vec<String> =
        earlier.into_iter().filter(|key| !keys.contains(key)).take(room).collect();
    keys.extend(others);
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use state::{MemoryStorage, Version};

    use super::*;
    use crate::forms::record::set;
    use crate::forms::timing::Timer;
    use crate::forms::work::StoredWork;

    async fn put(storage: &MemoryStorage, name: &str, value: Vec<u8>) {
        assert!(storage.commit(vec![set(name, Version::fresh(), value, None)]).await.unwrap());
    }

    async fn put_record(storage: &MemoryStorage, key: &str, time_ms: u64) {
        let reminder =
            StoredWork::Reminder { timer: Timer { due_ms: time_ms, timing: None }, failures: 0 };
        let record = Record { work: [("expire".to_owned(), reminder)].into(), ..Record::default() };
        put(storage, &Names::record("order", key), record.to_bytes()).await;
    }

    async fn due_at(storage: &MemoryStorage, now_ms: u64) -> Vec<String> {
        let (found, _) = due(storage, ("order", ""), (now_ms, now_ms), |_| true).await.unwrap();
        found.into_iter().map(|(_, key)| key).collect()
    }

    #[tokio::test]
    async fn entities_are_due_in_the_order_of_their_times_and_outdated_entries_are_removed() {
        let storage = MemoryStorage::default();
        for (key, time_ms) in [("b", 500), ("a", 9000)] {
            put(&storage, &due_name("order", time_ms, key), Vec::new()).await;
        }
        put_record(&storage, "b", 500).await;
        assert_eq!(due_at(&storage, 499).await, [""; 0]);
        assert_eq!(due_at(&storage, 9000).await, ["b", "a"]);
        // `a` has no record.
        assert_eq!(due_at(&storage, 9000 + OVERDUE_MS).await, ["b"]);
        assert_eq!(due_at(&storage, 9000).await, ["b"]);
    }

    #[tokio::test]
    async fn entry_of_an_earlier_release_lasts_until_its_entity_has_a_new_one() {
        let storage = MemoryStorage::default();
        // That index may name an earlier time than the record.
        put(&storage, "reminders/order/7", encode(&BTreeMap::from([("a", 500)]))).await;
        put_record(&storage, "a", 900_000).await;
        assert_eq!(due_at(&storage, 499).await, [""; 0]);
        assert_eq!(due_at(&storage, 500 + OVERDUE_MS).await, ["a"]);
        put(&storage, &due_name("order", 900_000, "a"), Vec::new()).await;
        assert_eq!(due_at(&storage, 500 + OVERDUE_MS).await, [""; 0]);
        assert_eq!(storage.names_after("reminders/", "", 9).await.unwrap(), [""; 0]);
        assert_eq!(due_at(&storage, 900_000).await, ["a"]);
    }
}
