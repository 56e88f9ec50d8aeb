//! Identity and options of a store.

use super::segment;

/// The replica that owns a store. Written to every file, so that files of another replica are
/// rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// Id of the log.
    pub cluster: u64,
    /// Id of the replica within the log.
    pub node: u64,
}

/// Options of a store.
#[derive(Debug, Clone, Copy)]
pub struct StoreOptions {
    /// Size of a segment in bytes. Default: 16 MiB. Disk space is allocated and freed in this unit;
    /// filling a segment with zeros takes a few tens of milliseconds at the default size. A record
    /// must fit into one segment. Only used when a store is created.
    pub segment_bytes: u64,
}

impl Default for StoreOptions {
    fn default() -> StoreOptions {
        StoreOptions { segment_bytes: segment::BYTES }
    }
}
