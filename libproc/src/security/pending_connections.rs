//! Limits the number of connections that have not authenticated yet.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Default maximum number of such connections. Each needs a file descriptor and a few KiB, for at
/// most five seconds.
pub(crate) const PENDING_MAX: usize = 256;

/// The connections of a node that have not authenticated yet.
///
/// At the limit, the oldest one is closed. An honest peer authenticates within a few round trips,
/// so the oldest connection is either very slow or an attack, and must not keep others out.
pub(crate) struct PendingConnections {
    max: usize,
    slots: Arc<Mutex<Slots>>,
}

#[derive(Default)]
struct Slots {
    next: u64,
    /// By number, oldest first.
    taken: Vec<(u64, Arc<Notify>)>,
}

/// A slot for one connection. Released on drop.
pub(crate) struct ConnectionSlot {
    number: u64,
    slots: Arc<Mutex<Slots>>,
    evicted: Arc<Notify>,
}

impl PendingConnections {
    pub(crate) fn new(max: usize) -> PendingConnections {
        PendingConnections { max: max.max(1), slots: Arc::default() }
    }

    /// Takes a slot. If none is free, closes the oldest connection.
    pub(crate) fn take(&self) -> ConnectionSlot {
        let mut slots = self.slots.lock();
        if slots.taken.len() >= self.max {
            let (_, longest) = slots.taken.remove(0);
            longest.notify_one();
        }
        let number = slots.next;
        slots.next += 1;
        let evicted = Arc::new(Notify::new());
        slots.taken.push((number, evicted.clone()));
        ConnectionSlot { number, slots: self.slots.clone(), evicted }
    }

    #[cfg(test)]
    fn taken(&self) -> usize {
        self.slots.lock().taken.len()
    }
}

impl ConnectionSlot {
    /// Waits until the slot is needed for another connection.
    pub(crate) async fn evicted(&self) {
        self.evicted.notified().await;
    }

    /// Releases the slot after the connection has authenticated.
    pub(crate) fn vacate(&self) {
        let taken = &mut self.slots.lock().taken;
        if let Ok(place) = taken.binary_search_by_key(&self.number, |(number, _)| *number) {
            taken.remove(place);
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.vacate();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn oldest_pending_connection_is_closed() {
        let pending = PendingConnections::new(2);
        let (first, second) = (pending.take(), pending.take());
        assert!(first.evicted().now_or_never().is_none());
        let third = pending.take();
        assert!(first.evicted().now_or_never().is_some());
        assert!(second.evicted().now_or_never().is_none());
        third.vacate();
        let fourth = pending.take();
        assert!(second.evicted().now_or_never().is_none());
        assert_eq!(pending.taken(), 2);
        drop((second, fourth));
        assert_eq!(pending.taken(), 0);
    }
}
