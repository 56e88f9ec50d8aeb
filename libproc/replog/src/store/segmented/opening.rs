//! Creating and opening a store.

use std::sync::Arc;

use super::prepare::Opening;
use super::{SegmentedStore, create};
use crate::store::disk::Disk;
use crate::store::error::{StoreError, is_full};
use crate::store::options::{Identity, StoreOptions};
use crate::store::recovery::{Found, Pass, Recovered, Walk};
use crate::store::segment::{self, Family, HEAD};
use crate::store::superblock::{self, Superblock};

impl SegmentedStore {
    /// Creates a store.
    ///
    /// # Errors
    /// [`StoreError::Exists`] when the disk already contains one.
    pub fn init(
        disk: Arc<dyn Disk>,
        identity: Identity,
        options: StoreOptions,
    ) -> Result<SegmentedStore, StoreError> {
        if let Found::Store(_) = Walk::begin(&*disk, None)? {
            let directory = disk.path("");
            return Err(StoreError::Exists { directory });
        }
        make(&disk, identity, options)?;
        let recovered = SegmentedStore::open(disk, identity)?;
        Ok(recovered.store)
    }

    /// Opens an existing store.
    ///
    /// # Errors
    /// [`StoreError::Missing`] when there is none, [`StoreError::Foreign`] when it belongs to
    /// another replica, [`StoreError::Version`] when it has another format version,
    /// [`StoreError::Io`] when it cannot be read.
    pub fn open(disk: Arc<dyn Disk>, identity: Identity) -> Result<Recovered, StoreError> {
        let mut opening = Opening::read(&*disk, identity, Pass::Quick)?;
        if opening.is_damaged() {
            // After any damage, all data is verified: more may be lost.
            opening = Opening::read(&*disk, identity, Pass::Full)?;
        }
        opening.open(disk)
    }

    /// Opens a store, and creates it if the disk is empty.
    ///
    /// # Errors
    /// Like [`open`](SegmentedStore::open).
    pub fn open_or_init(
        disk: Arc<dyn Disk>,
        identity: Identity,
        options: StoreOptions,
    ) -> Result<Recovered, StoreError> {
        let is_new = matches!(Walk::begin(&*disk, Some(identity))?, Found::Nothing);
        if is_new {
            make(&disk, identity, options)?;
        }
        let recovered = SegmentedStore::open(disk, identity)?;
        Ok(Recovered { is_new, ..recovered })
    }

    /// Returns the identity of the store on a disk, or `None` if the disk is empty.
    ///
    /// # Errors
    /// When it cannot be read, or has another format.
    pub fn identify(disk: &dyn Disk) -> Result<Option<Identity>, StoreError> {
        Ok(match Walk::begin(disk, None)? {
            Found::Nothing => None,
            Found::Store(walk) => Some(walk.superblock.family.identity),
        })
    }
}

/// Creates the files of a store. The superblock is created last and marks the store as complete.
fn make(disk: &Arc<dyn Disk>, identity: Identity, options: StoreOptions) -> Result<(), StoreError> {
    let smallest = segment::BYTES_MIN;
    let bytes = options.segment_bytes.clamp(smallest, segment::BYTES_MAX);
    let family = Family {
        identity,
        segment_bytes: bytes.next_multiple_of(HEAD as u64),
        salt: rand::Rng::random(&mut libproc::env::rng()),
    };
    let bytes = Superblock::new(family).file();
    let length = bytes.len() as u64;
    create(&**disk, &family, 0)
        .and_then(|_| disk.create(superblock::NAME, &bytes, length))
        .map(drop)
        .map_err(|error| {
            let directory = disk.path("");
            if is_full(&error) {
                return StoreError::Full { directory };
            }
            StoreError::io("create a log in", directory)(error)
        })
}
