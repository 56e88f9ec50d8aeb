//! The scans that clients are reading from a replica. Each keeps the variables of its moment, which share their memory
//! with the current ones.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::TryStreamExt as _;
use parking_lot::Mutex;
use small_code::SortedMap;
use state::{Entry, Scan, StorageError};
use tokio::time::Instant;

/// Size in bytes at which a part of a scan is complete.
const PART: u64 = 1 << 20;

/// The scans by id, each with the time of its last use.
#[derive(Clone, Default)]
pub(super) struct Scans(Arc<Mutex<SortedMap<u64, (Scan, Instant)>>>);

impl Scans {
    /// Time after which a scan that is not read may be dropped.
    pub(super) const IDLE: Duration = Duration::from_secs(300);

    /// Returns the id of a new scan.
    pub(super) fn add(&self, scan: Scan) -> u64 {
        let id = libproc::env::random() as u64;
        self.0.lock().insert(id, (scan, Instant::now()));
        id
    }

    /// Returns the next variables of a scan. Empty: it has ended.
    pub(super) async fn next(&self, id: u64) -> Result<Vec<Entry>, StorageError> {
        let Some((mut scan, _)) = self.0.lock().remove(&id) else {
            let why = std::io::Error::other(
                "the store has another leader, or the output was not read for five minutes",
            );
            return Err(StorageError::failed("continue the backup", why));
        };
        let (mut part, mut bytes) = (Vec::new(), 0);
        while bytes < PART
            && let Some(entry) = scan.entries.try_next().await?
        {
            bytes += entry.weight();
            part.push(entry);
        }
        if !part.is_empty() {
            self.0.lock().insert(id, (scan, Instant::now()));
        }
        Ok(part)
    }

    /// Drops the scans that were not read for some time. Returns true if others remain.
    pub(super) fn end_idle(&self) -> bool {
        let mut scans = self.0.lock();
        scans.retain(|_, (_, used)| used.elapsed() < Scans::IDLE);
        !scans.is_empty()
    }
}
