//! Messages of a process to many others.

use super::Context;
use crate::pid::Pid;
use crate::process::Process;
use crate::protocol::{Accepts, Wire};
use crate::transport::{self, Outgoing};

impl<A: Process> Context<A> {
    /// Like [`Node::tell_many`](crate::Node::tell_many), with this process as the sender.
    pub fn tell_many<P: Accepts<M>, M: Wire + Clone>(&self, to: &[Pid<P>], message: &M) -> usize {
        let write = |bytes: &mut Vec<u8>| message.to_wire(bytes);
        let outgoing = Outgoing::new::<M>(&write, true);
        if transport::add_for_many(to, &outgoing) {
            return to.len();
        }
        let queued = self.node().post_many(Some(self.upid()), to, message, &mut |_| None, &[]);
        if queued == to.len() {
            transport::sent_to_many(self.node(), self.upid(), to, M::NAME);
        }
        queued
    }
}
