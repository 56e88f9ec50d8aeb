//! Reading the log of a stopped replica from its directory.

use std::path::Path;
use std::sync::Arc;

use paxos::{Action, Position};

use crate::codec::RecordCodec;
use crate::protocol::Appended;
use crate::store::disk::read_all;
use crate::store::{
    Directory, Disk as _, Identity, Key, LogStore as _, MemoryDisk, SegmentedStore, StoreError,
};

/// The entries in the directory of a stopped replica.
#[derive(Debug, Clone)]
pub struct StoppedLog {
    /// The log, and the replica to which the directory belongs.
    pub identity: Identity,
    /// First position that was not truncated.
    pub begin: Position,
    /// All appended entries, in order. Includes entries that the replica had accepted but did not know
    /// to be chosen.
    pub appended: Vec<Appended>,
}

impl StoppedLog {
    /// Reads the directory of a stopped replica, and changes nothing in it. Blocks the thread.
    ///
    /// # Errors
    /// When the directory contains no log, is in use, or an entry is damaged.
    pub fn read(directory: &Path) -> Result<StoppedLog, StoreError> {
        let files = Directory::open(directory)?;
        // Opening a store repairs its files, so that is done with a copy.
        let copy = MemoryDisk::new();
        for name in files.names().map_err(StoreError::io("list", files.path("")))? {
            let bytes = files.open(&name).and_then(|file| read_all(&*file));
            copy.plant(&name, &bytes.map_err(StoreError::io("read", files.path(&name)))?);
        }
        let missing = || StoreError::Missing { directory: directory.display().to_string() };
        let identity = SegmentedStore::identify(&copy)?.ok_or_else(missing)?;
        let recovered = SegmentedStore::open(Arc::new(copy), identity)?;
        let restored = RecordCodec::restore(&recovered)?;
        let (begin, commit) = (restored.durable.begin(), restored.durable.commit());
        let chosen_are_lost = |damage: &&crate::store::Damage| {
            let slot = match damage.key {
                Some(Key::Slot(slot)) => slot,
                Some(Key::Meta(_)) | None => return false,
            };
            (begin..=commit).contains(&Position(slot))
        };
        if let Some(damage) = recovered.damage.iter().find(chosen_are_lost) {
            return Err(StoreError::Damaged(damage.clone()));
        }
        let (reader, decoder) = (recovered.store.reader(), restored.codec.decoder());
        let mut appended = Vec::new();
        for slot in reader.slots_from(begin.0) {
            let body = reader.read(Key::Slot(slot))?.unwrap_or_default();
            let Some(entry) = decoder.entry(slot, &body)? else {
                continue;
            };
            if let Action::Append(data) = entry.action {
                let position = Position(slot);
                appended.push(Appended { position, data });
            }
        }
        Ok(StoppedLog { identity, begin, appended })
    }
}
