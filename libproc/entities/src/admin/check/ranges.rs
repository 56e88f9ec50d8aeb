//! Reads all entities with few requests and bounded memory, while their hosts change them.
//!
//! Records, snapshots and archives are three ranges of variables, which are read at different times. An entity whose
//! parts may not belong together is left to [`EntityStore::read_with_record`].

use std::collections::VecDeque;

use bytes::Bytes;
use futures_util::future::try_join;
use serde_bytes::ByteBuf;
use small_code::SortedMap;
use state::{Entry, Page, StorageError, Version};

use crate::forms::level::is_marker;
use crate::forms::post;
use crate::forms::record::{Names, RECORDS, Record, decode};
use crate::forms::stored_state::StoredState;
use crate::storage::entity_store::EntityStore;

/// Maximum number of records or posts in one request. The storage limits their size.
pub(super) const PAGE: usize = 4096;

/// A record whose state has not been read yet.
struct Listed {
    names: Names,
    version: Version,
    /// `None`: it is damaged.
    record: Option<Record>,
}

impl Listed {
    fn has_snapshot(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.before > 0)
    }

    fn archives(&self) -> impl Iterator<Item = String> {
        let count = self.record.as_ref().map_or(0, |record| record.archives);
        (0..count).map(|number| self.names.archive(number))
    }

    /// Returns true if the state is spread over several variables. A snapshot alone is always a state that was stored.
    fn has_parts(&self) -> bool {
        self.record.as_ref().is_some_and(|record| {
            record.archives > 0 || (record.before > 0 && !record.events.is_empty())
        })
    }

    /// Returns the record and its state, without a default. `None`: a part is missing, or may have been replaced.
    fn assemble(&mut self, parts: &Parts) -> Option<(Record, StoredState)> {
        if self.has_parts() {
            let later = find(&parts.later_records, &self.names.record)?;
            let shape = |record: &Record| (record.epoch, record.before, record.archives);
            if later.version != self.version
                && shape(&Record::from_bytes(&later.value).ok()?) != shape(self.record.as_ref()?)
            {
                return None;
            }
        }
        let mut past = StoredState::default();
        if self.has_snapshot() {
            past.snapshot = Some(find(&parts.snapshots, &self.names.snapshot)?.value.clone());
        }
        for name in self.archives() {
            past.events.extend(decode::<Vec<ByteBuf>>(&find(&parts.archives, &name)?.value).ok()?);
        }
        let record = self.record.take()?;
        past.events.extend(record.events.iter().cloned());
        Some((record, past))
    }
}

/// The other variables of consecutive entities.
struct Parts {
    snapshots: Page,
    archives: Page,
    /// Their records, as read after the snapshots and the archives.
    later_records: Page,
}

fn find<'a>(page: &'a Page, name: &str) -> Option<&'a Entry> {
    let position = page.entries.binary_search_by(|entry| entry.name.as_str().cmp(name)).ok()?;
    page.entries.get(position)
}

fn reaches(page: &Page, name: &str) -> bool {
    page.next.as_deref().is_none_or(|last| name <= last)
}

/// Returns a position shortly before a name.
fn position_before(name: &str) -> String {
    let mut position = name.to_owned();
    if let Some(lower) = position.pop().and_then(|last| ('\0'..last).next_back()) {
        position.extend([lower, char::MAX]);
    }
    position
}

/// An entity in a batch.
pub(super) struct Found {
    pub(super) names: Names,
    /// `None`: the entity must be read by itself.
    pub(super) stored: Option<(Record, StoredState)>,
}

/// Reads the entities in the order of their records.
pub(super) struct EntityReader<'a> {
    store: &'a EntityStore,
    listed: VecDeque<Listed>,
    /// Position of the next page of records. `None`: the last one was read.
    next: Option<String>,
    /// See [`StoredState::default`], by kind.
    defaults: SortedMap<String, Option<Bytes>>,
}

impl<'a> EntityReader<'a> {
    pub(super) fn new(store: &'a EntityStore) -> EntityReader<'a> {
        EntityReader {
            store,
            listed: VecDeque::new(),
            next: Some(String::new()),
            defaults: SortedMap::new(),
        }
    }

    /// Returns the next entities whose records sort after `after`. Empty: all were read.
    pub(super) async fn batch(&mut self, after: &str) -> Result<Vec<Found>, StorageError> {
        self.list(after).await?;
        let (count, parts) = self.parts().await?;
        let mut batch = Vec::with_capacity(count);
        for mut listed in Vec::from_iter(self.listed.drain(..count)) {
            let mut stored = listed.assemble(&parts);
            if let Some((record, past)) = &mut stored
                && record.begins_with_default()
            {
                past.default = self.default_of(post::entity_of(&listed.names.record).0).await?;
            }
            batch.push(Found { names: listed.names, stored });
        }
        Ok(batch)
    }

    /// Drops the records up to `after`, and reads further ones if none remains.
    async fn list(&mut self, after: &str) -> Result<(), StorageError> {
        let passed = self.listed.partition_point(|listed| listed.names.record.as_str() <= after);
        self.listed.drain(..passed);
        while self.listed.is_empty()
            && let Some(next) = self.next.clone()
        {
            let page =
                self.store.storage.bounded_page(RECORDS, after.max(next.as_str()), PAGE).await?;
            for entry in page.entries.iter().filter(|entry| !is_marker(&entry.name)) {
                let (kind, key) = post::entity_of(&entry.name);
                let (names, record) =
                    (Names::new(kind, key), Record::from_bytes(&entry.value).ok());
                self.listed.push_back(Listed { names, version: entry.version, record });
            }
            self.next = page.next;
        }
        Ok(())
    }

    /// Reads the parts of the first listed entities. Returns the number of those entities too.
    async fn parts(&self) -> Result<(usize, Parts), StorageError> {
        let with_snapshots = self.listed.iter().filter(|listed| listed.has_snapshot());
        let snapshots: Vec<&str> = with_snapshots.map(|listed| &*listed.names.snapshot).collect();
        let archives: Vec<String> = self.listed.iter().flat_map(Listed::archives).collect();
        let archives: Vec<&str> = archives.iter().map(String::as_str).collect();
        let (snapshots, archives) = try_join(self.range(&snapshots), self.range(&archives)).await?;
        let beyond = self.listed.iter().position(|listed| {
            (listed.has_snapshot() && !reaches(&snapshots, &listed.names.snapshot))
                || listed.archives().any(|name| !reaches(&archives, &name))
        });
        let count = beyond.map_or(self.listed.len(), |position| position.max(1));
        let records: Vec<&str> = match self.listed.range(..count).any(Listed::has_parts) {
            true => self.listed.range(..count).map(|listed| &*listed.names.record).collect(),
            false => Vec::new(),
        };
        let later_records = self.range(&records).await?;
        let beyond = records.iter().position(|name| !reaches(&later_records, name));
        let count = beyond.map_or(count, |position| position.max(1));
        Ok((count, Parts { snapshots, archives, later_records }))
    }

    /// Reads a page that begins at the lowest of these names, and has room for all of them and some new variables.
    async fn range(&self, names: &[&str]) -> Result<Page, StorageError> {
        let Some(first) = names.iter().min() else { return Ok(Page::default()) };
        let prefix = first.split_inclusive('/').next().unwrap_or_default();
        let most = names.len() + names.len() / 16;
        self.store.storage.bounded_page(prefix, &position_before(first), most).await
    }

    async fn default_of(&mut self, kind: &str) -> Result<Option<Bytes>, StorageError> {
        if !self.defaults.contains_key(kind) {
            self.defaults.insert(kind.to_owned(), self.store.stored_default(kind).await?);
        }
        Ok(self.defaults[kind].clone())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use state::MemoryStorage;

    use super::*;
    use crate::forms::record::{encode, set};

    /// Stores an entity with one event in its record, and one in each archive.
    async fn put(store: &EntityStore, key: &str, before: u64, archives: u32) {
        let names = Names::new("cart", key);
        let events = |number: u32| vec![ByteBuf::from(format!("{key} {before} {number}"))];
        let record = Record { before, archives, events: events(archives), ..Record::default() };
        let mut values = vec![(names.record.clone(), record.to_bytes())];
        values.extend((before > 0).then(|| (names.snapshot.clone(), encode(&(key, before)))));
        values.extend((0..archives).map(|number| (names.archive(number), encode(&events(number)))));
        for (name, value) in values {
            let was = store.storage.get(&name).await.unwrap().map(|entry| entry.version);
            let change = set(&name, Version::fresh(), value, was);
            assert!(store.storage.commit(vec![change]).await.unwrap());
        }
    }

    #[tokio::test]
    async fn ranges_return_the_states_of_single_reads_and_omit_replaced_ones() {
        let store = EntityStore::new(Arc::new(MemoryStorage::default()));
        for number in 0..100_u32 {
            // The archives of `1-ü` sort before those of `1`, and its record after.
            for key in [number.to_string(), format!("{number}-ü")] {
                put(&store, &key, (number % 3).into(), number % 13).await;
            }
        }
        let mut reader = EntityReader::new(&store);
        reader.list("").await.unwrap();
        put(&store, "1", 7, 1).await;
        let (mut after, mut count, mut omitted) = (String::new(), 0, Vec::new());
        while let batch @ [_, ..] = &reader.batch(&after).await.unwrap()[..] {
            for Found { names, stored } in batch {
                assert!(names.record > after);
                (after, count) = (names.record.clone(), count + 1);
                match stored {
                    Some(_) => assert!(*stored == store.read_with_record(names).await.unwrap()),
                    None => omitted.push(after.clone()),
                }
            }
        }
        assert_eq!((count, omitted[0].as_str()), (200, "entities/cart/1"));
        assert!(omitted.len() < 20, "{omitted:?}");
    }
}
