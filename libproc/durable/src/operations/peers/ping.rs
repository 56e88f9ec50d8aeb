//! Tests the direct links to other hosts. Membership does not, because gossip also travels through third hosts.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use libproc::prelude::*;
use small_code::SortedMap;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::methods::error::Result;

/// Id of the process that answers.
const PEER: &str = "resident.peer";
/// Time that a host has to answer.
const ANSWER: Duration = Duration::from_secs(3);
/// Time for which a round waits for answers. Later ones count in the next round.
const PROMPT: Duration = Duration::from_millis(100);

protocol! {
    /// Messages between the hosts of a program.
    protocol Pinging {
        /// Has no effect.
        message Ping {} -> ();
    }
}

struct Peer;

impl Actor for Peer {
    type Context = Context<Self>;
}

impl Process for Peer {
    type Protocol = Pinging;
    const STARTS_TRACES: bool = false;
}

impl Handler<Ping> for Peer {
    type Result = ();
    fn handle(&mut self, _: Ping, _: &mut Context<Self>) {}
}

/// The pings of a host.
pub(super) struct Pings {
    node: Node,
    running: JoinSet<(SocketAddr, bool)>,
    /// The hosts to which a ping is under way.
    pending: BTreeSet<SocketAddr>,
    /// Whether each host has answered the last ping that has ended.
    answered: SortedMap<SocketAddr, bool>,
}

impl Pings {
    /// Answers pings on the reserved worker, which no handler can block.
    pub(super) fn start(node: &Node) -> Result<Pings> {
        node.spawn_pinned(PEER, 0, || Peer)?;
        let (running, pending, answered) = Default::default();
        Ok(Pings { node: node.clone(), running, pending, answered })
    }

    /// Pings those of these hosts that are members, and returns the ones that answer.
    pub(super) async fn reached(&mut self, mut hosts: Vec<SocketAddr>) -> BTreeSet<SocketAddr> {
        let (own, members) = (self.node.address(), self.node.members());
        // A lease with the own address is that of an earlier process, or of a host with a wrong address.
        hosts.retain(|host| *host != own && members.iter().any(|member| member.address == *host));
        for &host in &hosts {
            if self.pending.insert(host) {
                let node = self.node.clone();
                self.running.spawn(async move { (host, answers(&node, host).await) });
            }
        }
        let until = Instant::now() + PROMPT;
        while let Ok(Some(Ok((host, has_answered)))) =
            timeout_at(until, self.running.join_next()).await
        {
            self.pending.remove(&host);
            self.answered.insert(host, has_answered);
        }
        self.answered.retain(|host, has_answered| *has_answered && hosts.contains(host));
        self.answered.keys().copied().collect()
    }
}

async fn answers(node: &Node, host: SocketAddr) -> bool {
    let Ok(peer) = Upid::new(PEER, host).map(Pid::<Pinging>::assume) else { return false };
    // A host of 0.1.6 answers that it lacks the process.
    matches!(node.ask_within(&peer, Ping {}, ANSWER).await, Ok(()) | Err(AskError::NoProcess))
}
