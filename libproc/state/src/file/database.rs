//! An open file: its database, and the changes that are only in its log.

use std::fs::File;
use std::ops::Bound;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use redb::{
    Durability, ReadableDatabase as _, ReadableTable as _, TableDefinition, TableHandle as _,
};

use super::room;
use super::wal::{self, Recent, Wal};
use crate::Change;
use crate::storage::first_name;

/// Maps names to encoded entries.
pub(super) type Entries = TableDefinition<'static, &'static str, &'static [u8]>;
/// The name of the table shows the format of the file. Releases up to 0.1.6 recognize the words "file format version",
/// and report a later format instead of damage.
pub(super) const FORMAT_1: Entries = TableDefinition::new("entries");
pub(super) const FORMAT_2: Entries = TableDefinition::new("entries, file format version 2");
/// A table with one row: the position at which the [log](super::wal) begins. The first checkpoint creates it.
const BASE: Entries = TableDefinition::new("log");

type Table = redb::ReadOnlyTable<&'static str, &'static [u8]>;

pub(super) struct Database {
    file: redb::Database,
    entries: Entries,
    /// The same file, without its lock.
    pub(super) handle: Arc<File>,
    /// `None`: the format has no log.
    wal: Option<Mutex<Wal>>,
    /// Takes precedence over the database, which gets no other changes until this is empty.
    recent: RwLock<Recent>,
}

/// Reads single variables as of one moment.
pub(super) struct View<'a> {
    database: &'a Database,
    recent: parking_lot::RwLockReadGuard<'a, Recent>,
    /// `None`: it was not needed yet.
    table: Option<Table>,
}

impl View<'_> {
    /// Passes the record of a variable to `read`, if it exists.
    pub(super) fn get<T>(
        &mut self,
        name: &str,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, redb::Error> {
        if let Some(record) = self.recent.get(name) {
            return Ok(record.as_deref().map(read));
        }
        let table = match &mut self.table {
            Some(table) => table,
            missing => missing.insert(self.database.table()?),
        };
        Ok(table.get(name)?.map(|record| read(record.value())))
    }
}

impl Database {
    pub(super) fn new(file: redb::Database, entries: Entries, handle: File) -> Database {
        Database { file, entries, handle: Arc::new(handle), wal: None, recent: RwLock::default() }
    }

    /// Reads the log, and uses it for further writes.
    pub(super) fn with_log(
        self,
        log: Arc<dyn replog::store::DiskFile>,
    ) -> Result<Database, redb::Error> {
        let base = match self.file.begin_read()?.open_table(BASE) {
            Err(redb::TableError::TableDoesNotExist(_)) => None,
            table => table?.get("")?.and_then(|base| base.value().first_chunk().copied()),
        };
        let (wal, recent) = Wal::open(log, base.map_or(0, u64::from_le_bytes))?;
        Ok(Database { wal: Some(Mutex::new(wal)), recent: RwLock::new(recent), ..self })
    }

    pub(super) fn has_log(&self) -> bool {
        self.wal.is_some()
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.handle.metadata().is_ok_and(|file| file.nlink() == 0)
    }

    pub(super) fn raise_format(&mut self) -> Result<(), redb::Error> {
        if self.entries.name() != FORMAT_2.name() {
            let write = self.begin_write()?;
            write.rename_table(self.entries, FORMAT_2)?;
            write.commit()?;
            self.entries = FORMAT_2;
        }
        Ok(())
    }

    fn table(&self) -> Result<Table, redb::Error> {
        Ok(self.file.begin_read()?.open_table(self.entries)?)
    }

    pub(super) fn view(&self) -> View<'_> {
        View { database: self, recent: self.recent.read(), table: None }
    }

    /// Passes the names and records of [`names_after`](crate::Storage::names_after) to `read`, as of one moment.
    pub(super) fn list<T>(
        &self,
        (prefix, after, most): (&str, &str, usize),
        read: impl Fn(&str, &[u8]) -> T,
    ) -> Result<Vec<T>, redb::Error> {
        let range = (first_name(prefix, after), Bound::Unbounded);
        let (recent, mut changed, mut existing) = (self.recent.read(), Vec::new(), 0);
        for (name, record) in recent.range::<str, _>(range) {
            if existing == most || !name.starts_with(prefix) {
                break;
            }
            existing += usize::from(record.is_some());
            changed.push((name.clone(), record.clone()));
        }
        let table = self.table()?;
        drop(recent);

        let (mut changed, mut stored) = (changed.into_iter().peekable(), table.range(range)?);
        let (mut next, mut found) = (stored.next().transpose()?, Vec::new());
        while found.len() < most {
            let old = next.as_ref().map(|(name, record)| (name.value(), record.value()));
            let old = old.filter(|(name, _)| name.starts_with(prefix));
            let new = changed.next_if(|(name, _)| old.is_none_or(|old| **name <= *old.0));
            let (name, record) = match (&new, old) {
                (Some((name, record)), _) => (name.as_str(), record.as_deref()),
                (None, Some((name, record))) => (name, Some(record)),
                (None, None) => break,
            };
            found.extend(record.map(|record| read(name, record)));
            if old.is_some_and(|old| old.0 == name) {
                next = stored.next().transpose()?;
            }
        }
        Ok(found)
    }

    fn begin_write(&self) -> Result<redb::WriteTransaction, redb::Error> {
        let mut write = self.file.begin_write()?;
        write.set_durability(Durability::Immediate)?;
        // A two-phase commit distinguishes later damage from a write cut off by a crash, so committed
        // data is never silently rolled back.
        write.set_two_phase_commit(true);
        Ok(write)
    }

    /// Stores changes atomically and durably. They need `needed` of the `free` bytes on the disk.
    pub(super) fn write<'a>(
        &self,
        changes: impl Iterator<Item = &'a Change> + Clone,
        (needed, free): (u64, u64),
    ) -> Result<(), redb::Error> {
        if let Some(mut wal) = self.wal.as_ref().map(Mutex::lock) {
            let body = wal::encode(changes.clone());
            // The log must not outgrow the room for its checkpoint.
            let owed = room::needed_for(self.recent.read().len(), wal.used());
            let is_tight = needed > 0 && owed + needed > free;
            if wal.used() > 0 && (is_tight || !body.as_ref().is_some_and(|it| wal.has_room_for(it)))
            {
                wal.restart(|base| self.checkpoint(base))?;
            }
            if let Some(body) = body {
                wal.append(&body)?;
                return wal::apply(body, &mut self.recent.write());
            }
        }
        let write = self.begin_write()?;
        let mut table = write.open_table(self.entries)?;
        for change in changes {
            match change {
                Change::Set { entry, .. } => {
                    table.insert(entry.name.as_str(), entry.to_record().as_slice())?;
                }
                Change::Expunge { name, .. } => drop(table.remove(name.as_str())?),
                Change::Check { .. } => {}
            }
        }
        drop(table);
        Ok(write.commit()?)
    }

    /// Moves the recent changes to the database.
    fn checkpoint(&self, base: u64) -> Result<(), redb::Error> {
        let write = self.begin_write()?;
        write.open_table(BASE)?.insert("", &base.to_le_bytes()[..])?;
        let mut table = write.open_table(self.entries)?;
        for (name, record) in &*self.recent.read() {
            match record {
                Some(record) => table.insert(name.as_str(), &record[..])?,
                None => table.remove(name.as_str())?,
            };
        }
        drop(table);
        write.commit()?;
        self.recent.write().clear();
        Ok(())
    }
}
