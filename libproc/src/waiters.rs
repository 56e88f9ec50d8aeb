//! Who waits for a process: for its exit, or for room in its mailbox.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use small_code::SortedMap;
use tokio::sync::Notify;

use crate::link::Watcher;
use crate::overflow::Room;
use crate::table::Handle;
use crate::transport::PeerWatch;

/// Everyone who waits for a process. The two most common cases, nobody or a single linked process,
/// need no allocation.
#[derive(Default)]
pub(crate) enum Waiters {
    #[default]
    None,
    /// A single linked process.
    Linked(Handle),
    Many(Box<ManyWaiters>),
}

/// All other cases.
#[derive(Default)]
pub(crate) struct ManyWaiters {
    /// Waiters for the exit, except other nodes.
    watchers: Vec<Watcher>,
    /// Processes that are still among the `watchers`, but have unlinked. They are removed together.
    unlinked: BTreeSet<Handle>,
    /// Other nodes that wait for the exit, by address. A process can have 100,000 of them.
    peers: SortedMap<SocketAddr, PeerWatch>,
    /// Waiters for room in the mailbox.
    room: Room,
    /// Number of messages that connections hold back for the process.
    held: usize,
}

impl ManyWaiters {
    fn remove_unlinked(&mut self) {
        let unlinked = std::mem::take(&mut self.unlinked);
        self.watchers.retain(|it| !matches!(it, Watcher::Process(at) if unlinked.contains(at)));
    }
}

impl Waiters {
    /// Adds a watcher for the exit. A peer replaces its earlier watch.
    pub(crate) fn watch(&mut self, watcher: Watcher) {
        if let Watcher::Peer(watch) = watcher {
            self.many().peers.insert(watch.peer.address(), watch);
            return;
        }
        if let (Waiters::None, Watcher::Process(at)) = (&self, &watcher) {
            *self = Waiters::Linked(*at);
            return;
        }
        let many = self.many();
        if matches!(&watcher, Watcher::Process(at) if many.unlinked.contains(at)) {
            many.remove_unlinked();
        }
        let watchers = &mut many.watchers;
        if watchers.len() == watchers.capacity() {
            // Remove tasks that have stopped waiters before the list grows.
            watchers.retain(|other| !matches!(other, Watcher::Task(task) if task.is_closed()));
        }
        watchers.push(watcher);
    }

    /// Removes the watch of the peer at `address`.
    pub(crate) fn unwatch_peer(&mut self, address: SocketAddr) {
        if let Waiters::Many(many) = self {
            many.peers.remove(&address);
        }
    }

    /// Removes the link of a process.
    pub(crate) fn unlink(&mut self, process: Handle) {
        match self {
            Waiters::Linked(at) if *at == process => *self = Waiters::None,
            Waiters::None | Waiters::Linked(_) => {}
            Waiters::Many(many) => {
                many.unlinked.insert(process);
                if 2 * many.unlinked.len() >= many.watchers.len() {
                    many.remove_unlinked();
                }
            }
        }
    }

    /// Removes the watchers for which `whom` returns true. Other nodes remain.
    pub(crate) fn unwatch(&mut self, whom: impl Fn(&Watcher) -> bool) {
        match self {
            Waiters::None => {}
            Waiters::Linked(at) if whom(&Watcher::Process(*at)) => *self = Waiters::None,
            Waiters::Linked(_) => {}
            Waiters::Many(many) => many.watchers.retain(|watcher| !whom(watcher)),
        }
    }

    /// Returns the number of watchers.
    pub(crate) fn watcher_count(&self) -> usize {
        match self {
            Waiters::None => 0,
            Waiters::Linked(_) => 1,
            Waiters::Many(many) => {
                many.watchers.len().saturating_sub(many.unlinked.len()) + many.peers.len()
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Waiters::None)
    }

    /// Returns the signal for "there is room in the mailbox".
    pub(crate) fn room(&mut self) -> Arc<Notify> {
        self.many().room.wait()
    }

    /// Returns the number of messages that connections hold back for the process.
    pub(crate) fn held(&self) -> usize {
        match self {
            Waiters::None | Waiters::Linked(_) => 0,
            Waiters::Many(many) => many.held,
        }
    }

    /// Updates the number of messages that one connection holds back.
    pub(crate) fn hold(&mut self, before: usize, after: usize) {
        if before != after {
            let held = &mut self.many().held;
            *held = held.saturating_sub(before) + after;
        }
    }

    /// Notifies a sender that there is room in the mailbox.
    #[inline]
    pub(crate) fn notify_room(&self) {
        if let Waiters::Many(many) = self {
            many.room.made();
        }
    }

    /// Returns the signal for "there is room in the mailbox", to notify senders after the mailbox is unlocked. The
    /// senders can include the process itself.
    pub(crate) fn awaited_room(&self) -> Room {
        match self {
            Waiters::None | Waiters::Linked(_) => Room::default(),
            Waiters::Many(many) => many.room.clone(),
        }
    }

    /// Returns the watchers in the order in which they were added, and then other nodes.
    pub(crate) fn into_watchers(self) -> Vec<Watcher> {
        match self {
            Waiters::None => Vec::new(),
            Waiters::Linked(at) => vec![Watcher::Process(at)],
            Waiters::Many(mut many) => {
                many.remove_unlinked();
                let peers = many.peers.into_values().map(Watcher::Peer);
                many.watchers.into_iter().chain(peers).collect()
            }
        }
    }

    fn many(&mut self) -> &mut ManyWaiters {
        if !matches!(self, Waiters::Many(_)) {
            let watchers = std::mem::take(self).into_watchers();
            *self = Waiters::Many(Box::new(ManyWaiters { watchers, ..ManyWaiters::default() }));
        }
        match self {
            Waiters::Many(many) => many,
            Waiters::None | Waiters::Linked(_) => unreachable!("set to `Many` above"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(index: u32) -> Watcher {
        let generation = 1;
        Watcher::Process(Handle { index, generation })
    }

    fn indices(waiters: Waiters) -> Vec<u32> {
        let index = |watcher: Watcher| match watcher {
            Watcher::Process(at) => at.index,
            _ => panic!("unexpected watcher"),
        };
        waiters.into_watchers().into_iter().map(index).collect()
    }

    #[test]
    fn watchers_are_notified_in_order() {
        let mut waiters = Waiters::default();
        assert!(waiters.is_empty());
        for index in 0..3 {
            waiters.watch(process(index));
            assert_eq!(waiters.watcher_count(), index as usize + 1);
        }
        waiters.unlink(Handle { index: 1, generation: 1 });
        assert_eq!(waiters.watcher_count(), 2);
        waiters.watch(process(1));
        waiters.unlink(Handle { index: 0, generation: 1 });
        assert_eq!(indices(waiters), [2, 1]);
    }

    #[test]
    fn waiting_for_room_keeps_exit_watcher() {
        let mut waiters = Waiters::default();
        waiters.watch(process(7));
        let _room = waiters.room();
        waiters.notify_room();
        assert_eq!(indices(waiters), [7]);
    }

    #[test]
    fn single_link_needs_no_allocation() {
        assert_eq!(size_of::<Waiters>(), 16);
        let mut waiters = Waiters::default();
        waiters.watch(process(7));
        waiters.unwatch(|watcher| matches!(watcher, Watcher::Process(at) if at.index == 8));
        assert_eq!(waiters.watcher_count(), 1);
        waiters.unwatch(|_| true);
        assert!(waiters.is_empty());
    }
}
