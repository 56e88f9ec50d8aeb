//! Reads the [overflow](crate::forms::overflow) of a record.

use small_code::SortedMap;
use state::{Entry, StorageError};

use crate::forms::overflow;
use crate::forms::record::{Names, Record};
use crate::forms::task::entry_name;
use crate::forms::work::StoredWork;
use crate::node::joining::try_join_all;
use crate::storage::entity_store::EntityStore;
use crate::storage::journal::Overflow;

/// Maximum number of variables that are read at once.
const PAGE: usize = 256;

impl EntityStore {
    /// Reads up to `most` variables of an overflow.
    async fn overflow_entries(
        &self,
        names: &Names,
        most: usize,
    ) -> Result<Vec<Entry>, StorageError> {
        let (prefix, mut next, mut all) = (names.overflow(), Some(String::new()), Vec::new());
        while let Some(after) = next.filter(|_| all.len() < most) {
            let page =
                self.storage.bounded_page(&prefix, &after, PAGE.min(most - all.len())).await?;
            all.extend(page.entries);
            next = page.next;
        }
        Ok(all)
    }

    /// Reads the overflow of an entity that this node owns.
    pub(crate) async fn open_overflow(&self, names: &Names) -> Result<Overflow, StorageError> {
        let mut opened = Overflow::default();
        for entries in self.overflow_entries(names, usize::MAX).await?.chunks(PAGE) {
            let items = entries.iter().map(overflow::read).collect::<Result<Vec<_>, _>>()?;
            let ids = items.iter().filter_map(|(_, work)| work.task_id());
            let reads = Vec::from_iter(ids.map(|id| self.storage.get(&entry_name(id))));
            let mut queued = try_join_all(reads).await?.into_iter();
            for (entry, (name, work)) in entries.iter().zip(items) {
                let task = work.task_id().and_then(|_| queued.next()?);
                opened.load(name, work, entry.version, task);
            }
        }
        Ok(opened)
    }

    /// Returns the work in a record and in its overflow. A running entity may change the overflow meanwhile.
    pub(crate) async fn all_work(
        &self,
        names: &Names,
        record: &Record,
    ) -> Result<SortedMap<String, StoredWork>, StorageError> {
        let mut all = record.work.clone();
        if record.overflow.is_some() {
            for entry in self.overflow_entries(names, usize::MAX).await? {
                let (name, work) = overflow::read(&entry)?;
                all.insert(name, work);
            }
        }
        Ok(all)
    }

    /// Returns the work in a record, up to `most` arbitrary items of its overflow, and the item that is due first.
    /// Skips damaged items.
    pub(crate) async fn listed_work(
        &self,
        names: &Names,
        record: &Record,
        most: usize,
    ) -> Result<SortedMap<String, StoredWork>, StorageError> {
        let mut listed = record.work.clone();
        if let Some(summary) = &record.overflow {
            let mut entries = self.overflow_entries(names, most).await?;
            if let Some(digest) = summary.next.as_ref().filter(|_| summary.count > most) {
                entries.extend(self.storage.get(&(names.overflow() + digest.as_str())).await?);
            }
            listed.extend(entries.iter().filter_map(|entry| overflow::read(entry).ok()));
        }
        Ok(listed)
    }

    /// Returns the item with this name, and its variable if it is in the overflow.
    pub(crate) async fn find_work(
        &self,
        names: &Names,
        record: &Record,
        name: &str,
    ) -> Result<Option<(StoredWork, Option<Entry>)>, StorageError> {
        if record.overflow.is_none() || record.work.contains_key(name) {
            return Ok(record.work.get(name).map(|work| (work.clone(), None)));
        }
        let entry = self.storage.get(&overflow::variable(&names.overflow(), name)).await?;
        entry.map(|entry| Ok((overflow::read(&entry)?.1, Some(entry)))).transpose()
    }
}
