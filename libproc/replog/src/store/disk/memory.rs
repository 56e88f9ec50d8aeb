//! A disk in memory with simulated faults, for tests and simulations.
//!
//! In a [crash](MemoryDisk::crash), each sector that was written but not synced may be lost. Other
//! faults are set in [`Faults`].

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::Rng;
use small_code::SortedMap;

use super::{Disk, DiskFile};

/// Size in bytes of the unit that a disk writes atomically.
const SECTOR: usize = 512;

/// A disk in memory. Clones share their files.
#[derive(Clone, Default)]
pub struct MemoryDisk(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    files: SortedMap<String, Arc<Mutex<Content>>>,
    faults: Faults,
    /// Number of crashes. File handles opened before a crash cannot be used.
    crashes: u64,
}

#[derive(Default)]
struct Content {
    /// Current content.
    bytes: Vec<u8>,
    /// Writes since the last sync: offset and previous content.
    unsynced: Vec<(usize, Vec<u8>)>,
}

/// Faults of a [`MemoryDisk`].
#[derive(Debug, Clone, Default)]
pub struct Faults {
    /// Creating a file fails because the disk is full.
    pub full: bool,
    /// All writes fail.
    pub write_fails: bool,
    /// All syncs fail.
    pub sync_fails: bool,
    /// The next write is silently lost, although it is reported as successful and synced.
    pub lose_next: bool,
    /// The next write goes to an offset that is higher by this many bytes.
    pub misdirect_next: Option<u64>,
}

/// An open file.
struct Handle {
    disk: MemoryDisk,
    content: Arc<Mutex<Content>>,
    crashes: u64,
}

impl MemoryDisk {
    /// Creates an empty disk without faults.
    #[must_use]
    pub fn new() -> MemoryDisk {
        MemoryDisk::default()
    }

    /// Changes the faults.
    pub fn fault(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.0.lock().faults);
    }

    /// Simulates a power failure: each sector that was not synced is randomly kept or lost. Open
    /// files cannot be used any more.
    pub fn crash(&self, chance: &mut impl Rng) {
        let mut state = self.0.lock();
        state.crashes += 1;
        for content in state.files.values() {
            let mut content = content.lock();
            let unsynced = std::mem::take(&mut content.unsynced);
            for (offset, before) in unsynced.into_iter().rev() {
                for (part, before) in before.chunks(SECTOR).enumerate() {
                    if chance.random_bool(0.5) {
                        let at = offset + part * SECTOR;
                        content.bytes[at..at + before.len()].copy_from_slice(before);
                    }
                }
            }
        }
    }

    /// Flips a bit of a file.
    ///
    /// # Panics
    /// When the file does not exist or is shorter.
    pub fn flip(&self, name: &str, bit: usize) {
        self.change(name, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
    }

    /// Changes the content of a file.
    ///
    /// # Panics
    /// When the file does not exist.
    pub fn change(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let state = self.0.lock();
        let content = state.files.get(name);
        let mut content = content.expect("a file of this name").lock();
        content.unsynced.clear();
        change(&mut content.bytes);
    }

    /// Removes a file.
    pub fn lose(&self, name: &str) {
        self.0.lock().files.remove(name);
    }

    /// Adds a file that the store did not create.
    pub fn plant(&self, name: &str, bytes: &[u8]) {
        let content = Content { bytes: bytes.to_vec(), unsynced: Vec::new() };
        let content = Arc::new(Mutex::new(content));
        self.0.lock().files.insert(name.to_owned(), content);
    }

    /// Returns the content of a file.
    #[must_use]
    pub fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.0.lock();
        Some(state.files.get(name)?.lock().bytes.clone())
    }

    /// Returns an independent copy of the disk.
    #[must_use]
    pub fn copy(&self) -> MemoryDisk {
        let copy = MemoryDisk::new();
        for (name, content) in &self.0.lock().files {
            copy.plant(name, &content.lock().bytes);
        }
        copy
    }

    fn handle(&self, content: Arc<Mutex<Content>>) -> Arc<dyn DiskFile> {
        Arc::new(Handle { disk: self.clone(), content, crashes: self.0.lock().crashes })
    }
}

impl Disk for MemoryDisk {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().files.keys().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let content = self.0.lock().files.get(name).cloned();
        Ok(self.handle(content.ok_or(io::ErrorKind::NotFound)?))
    }

    fn create(&self, name: &str, head: &[u8], length: u64) -> io::Result<Arc<dyn DiskFile>> {
        let faults = self.0.lock().faults.clone();
        if faults.full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if faults.write_fails {
            return Err(io::Error::other("the disk is broken"));
        }
        let mut bytes = head.to_vec();
        bytes.resize(usize::try_from(length).map_err(io::Error::other)?, 0);
        self.plant(name, &bytes);
        self.open(name)
    }

    fn remove(&self, names: &[String]) -> io::Result<()> {
        let mut state = self.0.lock();
        state.files.retain(|name, _| !names.contains(name));
        Ok(())
    }

    fn path(&self, name: &str) -> String {
        name.to_owned()
    }
}

impl Handle {
    /// # Errors
    /// When the disk has lost power since the file was opened.
    fn check(&self) -> io::Result<()> {
        if self.disk.0.lock().crashes != self.crashes {
            return Err(io::Error::other("the machine has crashed"));
        }
        Ok(())
    }
}

impl DiskFile for Handle {
    fn length(&self) -> io::Result<u64> {
        Ok(self.content.lock().bytes.len() as u64)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let content = self.content.lock();
        let from = usize::try_from(offset).map_err(io::Error::other)?;
        let bytes = content.bytes.get(from..).unwrap_or_default();
        let bytes = bytes.get(..buffer.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(bytes);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.check()?;
        let mut offset = usize::try_from(offset).map_err(io::Error::other)?;
        {
            let faults = &mut self.disk.0.lock().faults;
            if faults.write_fails {
                return Err(io::Error::other("the disk is broken"));
            }
            if std::mem::take(&mut faults.lose_next) {
                return Ok(());
            }
            if let Some(further) = faults.misdirect_next.take() {
                offset += further as usize;
            }
        }
        let mut content = self.content.lock();
        let end = offset + bytes.len();
        if content.bytes.len() < end {
            content.bytes.resize(end, 0);
        }
        let before = content.bytes[offset..end].to_vec();
        content.unsynced.push((offset, before));
        content.bytes[offset..end].copy_from_slice(bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.check()?;
        if self.disk.0.lock().faults.sync_fails {
            return Err(io::Error::other("the disk is broken"));
        }
        self.content.lock().unsynced.clear();
        Ok(())
    }
}
