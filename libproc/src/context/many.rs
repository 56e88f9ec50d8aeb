//! Messages of a process to many others.

use super::Context;
use crate::pid::Pid;
use crate::process::Process;
use crate::protocol::{Accepts, Wire};

impl<A: Process> Context<A> {
    /// Like [`Node::tell_many`](crate::Node::tell_many), with this process as the sender.
    pub fn tell_many<P: Accepts<M>, M: Wire + Clone>(&self, to: &[Pid<P>], message: &M) -> usize {
        self.node().post_many(Some(self.upid()), to, message, &mut |_| None, &[])
    }
}
