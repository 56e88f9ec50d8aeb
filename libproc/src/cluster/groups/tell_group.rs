//! Sends messages to all processes of a group.

use super::Node;
use crate::context::Context;
use crate::process::Process;
use crate::protocol::{Accepts, Wire};

/// # Messages to groups
impl Node {
    /// Sends `message` to all processes in a group, as known to this node. Assumes that they accept
    /// protocol `P`. Delivered to each of them at most once, and sent once per node.
    ///
    /// Returns the number of processes for which the message was queued: see [`tell_many`](Node::tell_many).
    ///
    /// ```
    /// use libproc::prelude::*;
    ///
    /// protocol! { pub protocol Listening { message Said { text: String }; } }
    /// # fn main() -> std::io::Result<()> { libproc::run_alone(async {
    /// let node = Node::bind("127.0.0.1:0").await?;
    /// let mut listener = node.probe::<Listening>("listener");
    /// node.join("room-7", listener.pid().upid()).expect("the process is local");
    /// assert_eq!(node.tell_group::<Listening, _>("room-7", &Said { text: "hello".into() }), 1);
    /// assert_eq!(listener.expect::<Said>().await.text, "hello");
    /// # node.shutdown().await;
    /// # Ok(()) }) }
    /// ```
    pub fn tell_group<P: Accepts<M>, M: Wire + Clone>(&self, group: &str, message: &M) -> usize {
        self.tell_many(&self.group::<P>(group), message)
    }
}

impl<A: Process> Context<A> {
    /// Like [`Node::tell_group`], with this process as the sender. Also sends to this process if it
    /// is in the group.
    pub fn tell_group<P: Accepts<M>, M: Wire + Clone>(&self, group: &str, message: &M) -> usize {
        self.tell_many(&self.node().group::<P>(group), message)
    }
}
