//! A simulated disk that needs time. Crashes can happen between a change and its record.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::mpsc::UnboundedSender;

use super::{Change, Records, apply, lock};

/// Changes with their number, and the channel that receives it once they are on disk.
type Pending = (Vec<Change>, u64, UnboundedSender<u64>);

/// Records in memory, and changes that are not on the disk yet.
#[derive(Debug)]
pub(super) struct SlowStore {
    delay: Duration,
    records: Mutex<Records>,
    /// Oldest first.
    pending: Mutex<VecDeque<Pending>>,
}

impl SlowStore {
    pub(super) fn new(delay: Duration) -> SlowStore {
        SlowStore { delay, records: Mutex::default(), pending: Mutex::default() }
    }

    /// Returns the records for a new agent. Changes that did not reach the disk are lost.
    pub(super) fn load(&self) -> Records {
        lock(&self.pending).clear();
        lock(&self.records).clone()
    }

    pub(super) fn commit(
        self: &Arc<Self>,
        changes: Vec<Change>,
        number: u64,
        done: UnboundedSender<u64>,
    ) {
        lock(&self.pending).push_back((changes, number, done));
        let store = self.clone();
        tokio::task::spawn_local(async move {
            tokio::time::sleep(store.delay).await;
            if let Some((changes, number, done)) = lock(&store.pending).pop_front() {
                apply(&mut lock(&store.records), changes);
                let _ = done.send(number); // the agent may have stopped
            }
        });
    }
}
