//! The cluster members as known to this node, and the subscribers to changes.

use std::net::SocketAddr;

use actix::Message;
use serde::{Deserialize, Serialize};
use small_code::SortedMap;

use super::identity::Identity;
use super::info::MemberInfo;
use crate::by_number::ByNumber;
use crate::table::Handle;

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Address of the node.
    pub address: SocketAddr,
    /// Incarnation of the node. A restarted node is a new member.
    pub incarnation: u64,
    /// Information that the node has published.
    pub info: MemberInfo,
}

/// A change of the cluster members, delivered after
/// [`Context::watch_members`](crate::Context::watch_members).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberEvent {
    /// A new member has joined.
    Joined(Member),
    /// A member has changed its information.
    Changed(Member),
    /// A member has left the cluster.
    Left(Member),
    /// A member is unreachable or was restarted.
    Lost(Member),
}

impl Message for MemberEvent {
    type Result = ();
}

type Notify = Box<dyn Fn(MemberEvent) + Send>;

#[derive(Default)]
pub(crate) struct View {
    members: SortedMap<SocketAddr, Member>,
    subscribers: ByNumber<Handle, Notify>,
}

impl View {
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub(crate) fn member(&self, address: SocketAddr) -> Option<&Member> {
        self.members.get(&address)
    }

    pub(crate) fn knows(&self, at: Handle) -> bool {
        self.subscribers.contains_key(&at)
    }

    pub(crate) fn subscriber_count(&self) -> usize {
        self.subscribers.len()
    }

    /// Subscribes a process. It is first notified of all current members.
    pub(crate) fn subscribe(&mut self, at: Handle, notify: Notify) {
        for member in self.members.values() {
            notify(MemberEvent::Joined(member.clone()));
        }
        self.subscribers.insert(at, notify);
    }

    pub(crate) fn unsubscribe(&mut self, at: Handle) {
        self.subscribers.remove(&at);
    }

    /// Handles an active member. Returns the resulting events.
    pub(crate) fn up(&mut self, identity: &Identity) -> Vec<MemberEvent> {
        let Some(says) = identity.says.as_deref() else {
            return Vec::new();
        };
        if says.leaves {
            return Vec::new(); // the member is leaving
        }
        let member = Member {
            address: identity.address,
            incarnation: says.incarnation,
            info: says.info.clone(),
        };
        let before = self.members.insert(identity.address, member.clone());
        match before {
            Some(before) if before == member => Vec::new(),
            Some(before) if before.incarnation == member.incarnation => {
                vec![MemberEvent::Changed(member)]
            }
            Some(before) => vec![MemberEvent::Lost(before), MemberEvent::Joined(member)],
            None => vec![MemberEvent::Joined(member)],
        }
    }

    /// Handles a new generation of a member, whether active or not.
    pub(crate) fn renamed(&mut self, identity: &Identity) -> Vec<MemberEvent> {
        if self.members.contains_key(&identity.address) {
            return self.up(identity);
        }
        Vec::new()
    }

    /// Handles a member that is no longer active.
    pub(crate) fn down(&mut self, identity: &Identity) -> Vec<MemberEvent> {
        let Some(member) = self.members.remove(&identity.address) else {
            return Vec::new();
        };
        let event =
            if identity.leaves() { MemberEvent::Left(member) } else { MemberEvent::Lost(member) };
        vec![event]
    }

    /// Removes all members because this node has left the cluster.
    pub(crate) fn clear(&mut self, own: SocketAddr) -> Vec<MemberEvent> {
        let members = std::mem::take(&mut self.members);
        let event = |member: Member| {
            if member.address == own {
                MemberEvent::Left(member)
            } else {
                MemberEvent::Lost(member)
            }
        };
        members.into_values().map(event).collect()
    }

    pub(crate) fn publish(&self, event: &MemberEvent) {
        for notify in self.subscribers.values() {
            notify(event.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::identity::PublishedInfo;
    use super::*;

    fn identity(generation: u64, incarnation: u64, leaves: bool) -> Identity {
        Identity {
            address: SocketAddr::from(([10, 0, 0, 1], 5050)),
            generation,
            says: Some(Arc::new(PublishedInfo {
                incarnation,
                info: MemberInfo::new().name(&generation.to_string()),
                leaves,
                urgent: true,
            })),
        }
    }

    fn names(events: Vec<MemberEvent>) -> Vec<String> {
        let name = |event| match event {
            MemberEvent::Joined(member) => format!("joined {}", member.info.get_name()),
            MemberEvent::Changed(member) => format!("changed {}", member.info.get_name()),
            MemberEvent::Left(member) => format!("left {}", member.info.get_name()),
            MemberEvent::Lost(member) => format!("lost {}", member.info.get_name()),
        };
        events.into_iter().map(name).collect()
    }

    #[test]
    fn new_incarnation_replaces_member_and_new_information_does_not() {
        let mut view = View::default();
        assert_eq!(names(view.up(&identity(1, 7, false))), ["joined 1"]);
        assert_eq!(names(view.up(&identity(1, 7, false))), [""; 0]);
        assert_eq!(names(view.renamed(&identity(2, 7, false))), ["changed 2"]);
        assert_eq!(names(view.renamed(&identity(3, 8, false))), ["lost 2", "joined 3"]);
        assert_eq!(names(view.down(&identity(3, 8, false))), ["lost 3"]);
        assert_eq!(names(view.renamed(&identity(4, 8, false))), [""; 0]);
    }

    #[test]
    fn leaving_member_is_not_lost() {
        let mut view = View::default();
        view.up(&identity(1, 7, false));
        assert_eq!(names(view.renamed(&identity(2, 7, true))), [""; 0]);
        assert_eq!(names(view.down(&identity(2, 7, true))), ["left 1"]);
    }
}
