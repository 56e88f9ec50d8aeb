//! Reads and removes [published events](crate::forms::published).

use std::ops::RangeInclusive;

use bytes::Bytes;
use state::{Change, Entry, Page, Storage, StorageError, Version};

use crate::forms::published::{
    EVENTS, OBSOLETE, Position, StoredEvent, deleted_name, event_name, stream_prefix,
};
use crate::forms::record::{self, Names, decode, encode, set};
use crate::storage::sweeping::Swept;

/// Maximum number of events that are removed in one commit.
const REMOVED_MAX: usize = 256;

fn event_of(entry: &Entry, stream: u64) -> Result<(Position, Bytes), StorageError> {
    let number = entry.name.rsplit('/').next().and_then(|digits| digits.parse().ok());
    let found = number.zip(decode::<StoredEvent>(&entry.value).ok());
    let (number, (writer, event)) =
        found.ok_or_else(|| StorageError::Damaged(entry.name.clone()))?;
    Ok((Position { stream, number, writer }, event.into_vec().into()))
}

/// Reads the first few of these events, in their order. Those that were removed are missing.
pub(crate) async fn read(
    storage: &dyn Storage,
    entity: (&str, &str),
    stream: u64,
    numbers: RangeInclusive<u64>,
) -> Result<Vec<(Position, Bytes)>, StorageError> {
    let prefix = stream_prefix(entity, stream);
    let after = event_name(&prefix, numbers.start().saturating_sub(1));
    let page = storage.page(&prefix, &after, numbers.clone().take(Page::FEW).count()).await?;
    let mut events: Vec<_> =
        page.entries.iter().map(|entry| event_of(entry, stream)).collect::<Result<_, _>>()?;
    events.retain(|(position, _)| numbers.contains(&position.number));
    Ok(events)
}

/// Reads the generation of an entity's group of keys. `None`: the group has had no deletion.
pub(crate) async fn generation(
    storage: &dyn Storage,
    entity: (&str, &str),
) -> Result<Option<u64>, StorageError> {
    let Some(entry) = storage.get(&deleted_name(entity)).await? else { return Ok(None) };
    decode(&entry.value).map(Some).map_err(|_| StorageError::Damaged(entry.name))
}

/// Returns the change that records the deletion of an entity with events. Call it again after a conflict.
pub(crate) async fn note_deletion(
    storage: &dyn Storage,
    entity: (&str, &str),
) -> Result<Change, StorageError> {
    let name = deleted_name(entity);
    let expected = storage.get(&name).await?.map(|entry| entry.version);
    Ok(set(&name, Version::fresh(), encode(&(libproc::env::random() as u64)), expected))
}

/// Returns true if a position belongs to the stored history of an entity: its event exists, and has the same writer.
/// The position before the first event is rejected if later events may have been deleted with the entity.
pub(crate) async fn has(
    storage: &dyn Storage,
    entity: (&str, &str),
    position: Position,
) -> Result<bool, StorageError> {
    Ok(find(storage, entity, position).await?.0)
}

/// Like [`has`]. Also returns the size of the value that it had to read, in bytes.
pub(crate) async fn find(
    storage: &dyn Storage,
    entity: (&str, &str),
    position: Position,
) -> Result<(bool, usize), StorageError> {
    let name = match position.is_start() {
        true => Names::record(entity.0, entity.1),
        false => event_name(&stream_prefix(entity, position.stream), position.number),
    };
    let entry = storage.get(&name).await?;
    let bytes = entry.as_ref().map_or(0, |entry| entry.value.len());
    let stored = match (position.is_start(), entry) {
        (true, None) => Some(Position::start(generation(storage, entity).await?)),
        (true, found) => Some(Position::start(record::read(found)?.generation)),
        (false, None) => None,
        (false, Some(event)) => Some(event_of(&event, position.stream)?.0),
    };
    Ok((stored == Some(position), bytes))
}

/// Removes the events of the stream with this prefix whose numbers are below `end`.
pub(crate) async fn remove(
    storage: &dyn Storage,
    prefix: &str,
    end: u64,
) -> Result<(), StorageError> {
    let end = event_name(prefix, end);
    loop {
        // Names first, so that the values of retained events are not read.
        let names = storage.names_after(prefix, "", REMOVED_MAX).await?;
        let count = names.partition_point(|name| *name < end);
        if count == 0 {
            return Ok(());
        }
        let entries = storage.bounded_page(prefix, "", count).await?.entries.into_iter();
        let expired = entries.filter(|entry| entry.name < end);
        let changes = expired.map(|it| Change::Expunge { name: it.name, expected: it.version });
        storage.commit(changes.collect()).await?;
    }
}

/// Removes the events of one page of deleted entities, of the keys for which `is_own` returns true.
pub(crate) async fn sweep(
    storage: &dyn Storage,
    (kind, after): (&str, &str),
    is_own: impl Fn(&str) -> bool,
) -> Result<Swept, StorageError> {
    let page = storage.page(&format!("{OBSOLETE}{kind}/"), after, REMOVED_MAX).await?;
    for Entry { name, version, .. } in page.entries {
        if is_own(crate::forms::post::key_of(&name)) {
            remove(storage, &(name.replacen(OBSOLETE, EVENTS, 1) + "/"), u64::MAX).await?;
            storage.commit(vec![Change::Expunge { name, expected: version }]).await?;
        }
    }
    Ok(Swept { next: page.next, was_worthwhile: true })
}
