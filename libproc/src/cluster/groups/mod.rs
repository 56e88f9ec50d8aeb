//! Process groups: named sets of processes on any node of a cluster.
//!
//! Each node reports the groups of its own processes, and the others follow these reports. A
//! process leaves its groups when it exits or its node is lost. Nodes see a change with a short
//! delay: the time of one message, or the time to detect a lost node.

mod membership;
mod process;
mod tell_group;

use std::fmt;
use std::sync::Arc;

use actix::Handler;

pub use membership::GroupEvent;

pub(crate) use membership::Groups;
pub(crate) use process::{GROUPS, GroupsProcess};

use crate::cluster::members::SUBSCRIBERS_MAX;
use crate::context::Context;
use crate::node::Node;
use crate::pid::{Pid, Upid};
use crate::process::Process;

/// Maximum length of a group name, in bytes.
pub const GROUP_NAME_MAX: usize = 255;
/// Maximum group memberships of one node's processes. All of them fit into one message.
pub const GROUP_ENTRIES_MAX: usize = 10_000;

/// Why a process could not join or watch a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupError {
    /// The name is empty, longer than [`GROUP_NAME_MAX`] or contains control characters.
    InvalidName(String),
    /// The process is on another node, which must add it to the group itself.
    NotHere,
    /// There is no process at the address.
    NoProcess,
    /// The node has [`GROUP_ENTRIES_MAX`] memberships, or the group the maximum number of subscribers.
    TooMany,
}

impl fmt::Display for GroupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            GroupError::InvalidName(name) => write!(f, "`{name}` is not a valid group name"),
            GroupError::NotHere => f.write_str("the process is on another node, which must add it"),
            GroupError::NoProcess => f.write_str("no such process"),
            GroupError::TooMany => f.write_str(
                "the node has too many group memberships, or the group too many subscribers",
            ),
        }
    }
}

impl std::error::Error for GroupError {}

pub(crate) fn valid_name(name: &str) -> bool {
    !name.is_empty() && name.len() <= GROUP_NAME_MAX && !name.contains(char::is_control)
}

fn checked(name: &str) -> Result<Arc<str>, GroupError> {
    if valid_name(name) {
        return Ok(name.into());
    }
    Err(GroupError::InvalidName(name.chars().take(GROUP_NAME_MAX).collect()))
}

/// # Groups
/// Find processes of the cluster by the name of a group.
impl Node {
    /// Adds a local process to a group, until it [leaves](Node::leave) or exits. No effect if it is
    /// already in the group.
    ///
    /// The other members of the [cluster](Node::cluster) see it after a short delay, until the
    /// process exits or they lose contact with this node. Without a cluster, groups are local to
    /// the node.
    ///
    /// ```
    /// use libproc::prelude::*;
    /// # protocol! { /// Nothing.
    /// # pub protocol Working {} }
    /// # struct Worker;
    /// # impl Actor for Worker { type Context = Context<Self>; }
    /// # impl Process for Worker { type Protocol = Working; }
    /// # fn main() -> std::io::Result<()> { libproc::run_alone(async {
    /// let node = Node::bind("127.0.0.1:0").await?;
    /// let worker = node.spawn("worker", Worker);
    /// node.join("workers", &worker).expect("the process is local");
    /// assert_eq!(node.group::<Working>("workers"), [worker.clone()]);
    /// node.terminate(&worker);
    /// node.exit_of(&worker).await;
    /// assert_eq!(node.group::<Working>("workers"), []);
    /// node.shutdown().await;
    /// # Ok(()) }) }
    /// ```
    ///
    /// # Errors
    /// [`GroupError`].
    pub fn join(&self, group: &str, upid: &Upid) -> Result<(), GroupError> {
        let group = checked(group)?;
        if upid.address() != self.address() {
            return Err(GroupError::NotHere);
        }
        let at = self.locate(upid).ok_or(GroupError::NoProcess)?;
        let mut state = self.cluster_state().lock();
        let entry = (group, upid.id().into());
        if !state.groups.has_local(&entry) && state.groups.local_count() >= GROUP_ENTRIES_MAX {
            return Err(GroupError::TooMany);
        }
        if !state.keep(self, at) {
            return Err(GroupError::NoProcess);
        }
        state.groups.join(entry, at, self.address());
        Ok(())
    }

    /// Removes a local process from a group. No effect if it is not in the group.
    pub fn leave(&self, group: &str, upid: &Upid) {
        let Some(at) = self.locate(upid) else {
            return; // it has exited and is in no group
        };
        let mut state = self.cluster_state().lock();
        let entry = (group.into(), upid.id().into());
        state.groups.leave(&entry, at, self.address());
        state.release(self, at);
    }

    /// Returns all processes in a group, as known to this node, sorted by address and id. Assumes
    /// that they accept protocol `P`.
    #[must_use]
    pub fn group<P>(&self, name: &str) -> Vec<Pid<P>> {
        let state = self.cluster_state().lock();
        let members = state.groups.members(name, self.address());
        members.into_iter().map(Pid::assume).collect()
    }
}

impl<A: Process + Handler<GroupEvent>> Context<A> {
    /// Subscribes this process to a group until it exits. It first receives a
    /// [`GroupEvent::Joined`] for each current member.
    ///
    /// # Errors
    /// [`GroupError`].
    pub fn watch_group(&mut self, name: &str) -> Result<(), GroupError> {
        let group = checked(name)?;
        let (at, local) = (self.own_handle(), self.local());
        let mut state = self.node().cluster_state().lock();
        if state.groups.subscriber_count(name) >= SUBSCRIBERS_MAX {
            return Err(GroupError::TooMany);
        }
        if state.keep(self.node(), at) {
            let notify = Box::new(move |event| local.tell(event));
            let own = self.node().address();
            state.groups.subscribe(group, at, notify, own);
        }
        Ok(())
    }

    /// Ends a subscription made with [`watch_group`](Context::watch_group).
    pub fn unwatch_group(&mut self, name: &str) {
        let at = self.own_handle();
        let mut state = self.node().cluster_state().lock();
        state.groups.unsubscribe(name, at);
        state.release(self.node(), at);
    }
}
