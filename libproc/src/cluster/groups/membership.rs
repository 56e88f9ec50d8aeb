//! Stores which processes are in which group, on this node and on others, and who is subscribed to
//! changes.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use actix::Message;
use small_code::{SortedMap, SortedSet};

use crate::by_number::ByNumber;
use crate::pid::Upid;
use crate::table::Handle;

/// A change in a group, delivered after [`Context::watch_group`](crate::Context::watch_group).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupEvent {
    /// A process is in the group.
    Joined {
        /// Name of the group.
        group: Arc<str>,
        /// Address of the process.
        upid: Upid,
    },
    /// A process is no longer in the group: it left, exited, or its node was lost.
    Left {
        /// Name of the group.
        group: Arc<str>,
        /// Address of the process.
        upid: Upid,
    },
}

impl Message for GroupEvent {
    type Result = ();
}

/// Membership of a process: group name and process id.
pub(crate) type Entry = (Arc<str>, Box<str>);

type Notify = Box<dyn Fn(GroupEvent) + Send>;

#[derive(Default)]
pub(crate) struct Groups {
    local: SortedMap<Entry, Handle>,
    /// Groups of each local process.
    joined: HashMap<Handle, SortedSet<Entry>>,
    remote: SortedMap<SocketAddr, SortedSet<Entry>>,
    subscribers: HashMap<Arc<str>, ByNumber<Handle, Notify>>,
    /// Called for every local change if there are other members to notify.
    pub(crate) spread: Option<Box<dyn Fn(Entry) + Send>>,
}

impl Groups {
    pub(crate) fn local_count(&self) -> usize {
        self.local.len()
    }

    pub(crate) fn subscriber_count(&self, group: &str) -> usize {
        self.subscribers.get(group).map_or(0, ByNumber::len)
    }

    /// Returns true if there are entries for the process at `at`.
    pub(crate) fn knows(&self, at: Handle) -> bool {
        self.joined.contains_key(&at) || self.subscribers.values().any(|all| all.contains_key(&at))
    }

    /// Returns all processes in `group`, sorted by address and id.
    pub(crate) fn members(&self, group: &str, own: SocketAddr) -> Vec<Upid> {
        let first: Entry = (Arc::from(group), Box::from(""));
        let is_of_group = |entry: &&Entry| *entry.0 == *group;
        let here = self.local.range(first.clone()..).map(|(entry, _)| entry);
        let here = here.take_while(is_of_group);
        let here = here.map(|(_, id)| Upid::elsewhere(id, own));
        let there = self.remote.iter().flat_map(|(address, entries)| {
            let of_group = entries.range(first.clone()..).take_while(is_of_group);
            of_group.map(|(_, id)| Upid::elsewhere(id, *address))
        });
        let mut members: Vec<Upid> = here.chain(there).collect();
        members.sort_unstable();
        members
    }

    /// Returns the memberships of all local processes.
    pub(crate) fn local_entries(&self) -> Vec<Entry> {
        self.local.keys().cloned().collect()
    }

    pub(crate) fn has_local(&self, entry: &Entry) -> bool {
        self.local.contains_key(entry)
    }

    /// Adds a local process to a group. No effect if it is already in the group.
    pub(crate) fn join(&mut self, entry: Entry, at: Handle, own: SocketAddr) {
        if let Some(before) = self.local.insert(entry.clone(), at) {
            if before == at {
                return;
            }
            // A previous process with the same id has exited, but its exit has not been processed
            // yet.
            self.disjoin(before, &entry);
        } else {
            self.tell(&entry, own, true);
        }
        self.joined.entry(at).or_default().insert(entry);
    }

    /// Removes a local process from a group. No effect if it is not in the group.
    pub(crate) fn leave(&mut self, entry: &Entry, at: Handle, own: SocketAddr) {
        if self.local.get(entry) != Some(&at) {
            return;
        }
        self.local.remove(entry);
        self.disjoin(at, entry);
        self.tell(entry, own, false);
    }

    fn disjoin(&mut self, at: Handle, entry: &Entry) {
        if let Some(entries) = self.joined.get_mut(&at) {
            entries.remove(entry);
            if entries.is_empty() {
                self.joined.remove(&at);
            }
        }
    }

    /// Removes a local process from all groups, and ends its subscriptions.
    pub(crate) fn forget(&mut self, at: Handle, own: SocketAddr) {
        for entry in self.joined.get(&at).cloned().unwrap_or_default() {
            self.leave(&entry, at, own);
        }
        self.subscribers.retain(|_, all| {
            all.remove(&at);
            !all.is_empty()
        });
    }

    /// Applies changes reported by the node at `address`. With `reset`, `joined` is the complete
    /// list.
    pub(crate) fn learn(
        &mut self,
        address: SocketAddr,
        reset: bool,
        joined: Vec<Entry>,
        left: Vec<Entry>,
    ) {
        let mut entries = self.remote.remove(&address).unwrap_or_default();
        let joined: SortedSet<Entry> = joined.into_iter().collect();
        let left: Vec<Entry> =
            if reset { entries.difference(&joined).cloned().collect() } else { left };
        for entry in left {
            if entries.remove(&entry) {
                self.notify(&entry, address, false);
            }
        }
        for entry in joined {
            if entries.len() < super::GROUP_ENTRIES_MAX && entries.insert(entry.clone()) {
                self.notify(&entry, address, true);
            }
        }
        if !entries.is_empty() {
            self.remote.insert(address, entries);
        }
    }

    /// Removes all processes of the lost node at `address`.
    pub(crate) fn lose(&mut self, address: SocketAddr) {
        for entry in self.remote.remove(&address).unwrap_or_default() {
            self.notify(&entry, address, false);
        }
    }

    /// Subscribes a process to a group. It is first notified of all current members.
    pub(crate) fn subscribe(
        &mut self,
        group: Arc<str>,
        at: Handle,
        notify: Notify,
        own: SocketAddr,
    ) {
        for upid in self.members(&group, own) {
            let group = Arc::clone(&group);
            notify(GroupEvent::Joined { group, upid });
        }
        self.subscribers.entry(group).or_default().insert(at, notify);
    }

    pub(crate) fn unsubscribe(&mut self, group: &str, at: Handle) {
        if let Some(all) = self.subscribers.get_mut(group) {
            all.remove(&at);
            if all.is_empty() {
                self.subscribers.remove(group);
            }
        }
    }

    /// Notifies local subscribers and the other members of a local change.
    fn tell(&self, entry: &Entry, own: SocketAddr, joined: bool) {
        self.notify(entry, own, joined);
        if let Some(spread) = &self.spread {
            spread(entry.clone());
        }
    }

    fn notify(&self, entry: &Entry, address: SocketAddr, joined: bool) {
        let Some(subscribers) = self.subscribers.get(&entry.0) else {
            return;
        };
        let upid = Upid::elsewhere(&entry.1, address);
        let group = Arc::clone(&entry.0);
        let event = if joined {
            GroupEvent::Joined { group, upid }
        } else {
            GroupEvent::Left { group, upid }
        };
        for notify in subscribers.values() {
            notify(event.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(group: &str, id: &str) -> Entry {
        (group.into(), id.into())
    }

    fn at(index: u32) -> Handle {
        Handle { index, generation: 1 }
    }

    #[test]
    fn group_contains_processes_of_all_nodes() {
        let [own, other] = [1, 2].map(|n| SocketAddr::from(([10, 0, 0, n], 5050)));
        let mut groups = Groups::default();
        let names = |groups: &Groups| {
            let members = groups.members("a", own);
            members.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        groups.join(entry("a", "x"), at(1), own);
        groups.join(entry("b", "x"), at(1), own);
        let joined = ["z", "y"].map(|id| entry("a", id)).to_vec();
        groups.learn(other, true, joined, vec![]);
        let all = ["x@10.0.0.1:5050", "y@10.0.0.2:5050", "z@10.0.0.2:5050"];
        assert_eq!(names(&groups), all);
        groups.learn(other, false, vec![], vec![entry("a", "y"), entry("b", "y")]);
        assert_eq!(names(&groups), [all[0], all[2]]);
        groups.learn(other, true, vec![entry("a", "y")], vec![]);
        assert_eq!(names(&groups), all[..2]);
        groups.forget(at(1), own);
        assert_eq!((groups.local_count(), groups.knows(at(1))), (0, false));
        groups.lose(other);
        assert_eq!(names(&groups), [""; 0]);
    }

    #[test]
    fn exit_of_predecessor_keeps_successor_in_group() {
        let own = SocketAddr::from(([10, 0, 0, 1], 5050));
        let mut groups = Groups::default();
        groups.join(entry("a", "x"), at(1), own);
        groups.join(entry("a", "x"), at(2), own);
        groups.forget(at(1), own);
        assert_eq!(groups.members("a", own).len(), 1);
        assert!(!groups.knows(at(1)) && groups.knows(at(2)));
    }
}
