//! Senders that wait: until the peer is connected, until there is room in its outbox, or until it
//! accepts messages for a process again.

use std::pin::pin;
use std::sync::Arc;

use futures_util::future::Either;
use tokio::sync::oneshot;

use super::super::frame::TABLE_MAX;
use super::super::outbox::Refused;
use super::super::sending::{Outgoing, put, report};
use super::{Peer, Phase};
use crate::ask::AskError;
use crate::node::Node;
use crate::pid::Upid;
use crate::protocol::Wire;
use crate::task::either;

impl Peer {
    /// Waits until the peer is connected, or retired. Dials if necessary.
    ///
    /// # Errors
    /// Why the peer cannot be reached.
    pub(crate) async fn connection(self: &Arc<Self>) -> Result<(), AskError> {
        let connecting = {
            let mut state = self.state.lock();
            if matches!(state.phase, Phase::Connected | Phase::Retired) {
                return Ok(());
            }
            let (tell, connecting) = oneshot::channel();
            state.awaiting.push(tell);
            self.sent(state);
            connecting
        };
        let mut down = self.node.down();
        match either(connecting, down.wait_for(|down| *down)).await {
            Either::Left(outcome) => outcome.unwrap_or(Ok(())),
            Either::Right(_) => Err(AskError::Unreachable), // this node is shut down
        }
    }

    /// Wakes all waiting senders, because the outbox has been replaced.
    pub(super) fn wake_senders(&self) {
        self.room.notify_waiters();
        self.resumed.notify_waiters();
    }

    /// Asks the peer to send no messages to the process `id` for now, or to continue. No effect if
    /// the peer does not support this.
    pub(in crate::transport) fn pause(&self, epoch: u64, id: &str, paused: bool) {
        self.on_connection(epoch, |state| {
            if state.features.pauses {
                state.outbox.pause(id, paused);
            }
        });
    }

    /// Handles a request of the peer to send no messages to its process `id` for now, or to
    /// continue.
    pub(in crate::transport) fn paused(&self, epoch: u64, id: &str, paused: bool) {
        self.on_connection(epoch, |state| {
            if !paused {
                state.paused.remove(id);
            } else if state.paused.len() < TABLE_MAX {
                state.paused.insert(id.into());
            }
        });
        if !paused {
            self.resumed.notify_waiters();
        }
    }
}

/// Like [`send`](crate::transport::send), but waits for a connection, and while the peer accepts no messages for the
/// process. Waiting senders are served in order.
///
/// A sender starts to wait for a notification *before* it checks the outbox for the last time, so
/// it cannot miss one that comes after the check. `room` wakes one sender, which wakes the next one
/// once its message is queued.
///
/// # Errors
/// Fails if the peer cannot be reached, or the message cannot be encoded or exceeds the maximum frame size.
pub(crate) async fn send_when_room<M: Wire>(
    node: &Node,
    to: &Upid,
    message: &M,
) -> Result<(), AskError> {
    let mut waits = false;
    loop {
        let peer = node.peer(to.address());
        peer.connection().await?;
        let (mut room, resumed) = (pin!(peer.room.notified()), peer.resumed.notified());
        if waits {
            room.as_mut().enable();
        }
        let queued = {
            let write = |bytes: &mut Vec<u8>| message.to_wire(bytes);
            put(&peer, None, to, &Outgoing::patient::<M>(&write), &mut None)
        };
        match queued {
            Some(Err(Refused::Busy)) if waits => room.await,
            Some(Err(Refused::Busy)) => waits = true,
            None => {} // the peer is retired: look up the address again
            Some(queued) => {
                if waits {
                    peer.room.notify_one();
                }
                match queued {
                    Ok(()) => return Ok(()),
                    Err(Refused::Paused) => node.wait_for_room((to, M::NAME), resumed).await?,
                    Err(refused) => return Err(report(node, &refused, None, to, M::NAME)),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prelude::*;

    protocol! {
        /// Messages of [`Sink`].
        protocol Sinking {
            message Load { sender: u64, number: u64, text: String };
            message Count {} -> u64;
        }
    }

    /// Counts messages, and checks that those of each sender arrive in order.
    #[derive(Default)]
    struct Sink([u64; SENDERS as usize]);

    impl Actor for Sink {
        type Context = Context<Self>;
    }

    impl Process for Sink {
        type Protocol = Sinking;
        const CAPACITY: u32 = 8;
    }

    impl Handler<Load> for Sink {
        type Result = ();
        fn handle(&mut self, load: Load, _: &mut Context<Self>) {
            let next = &mut self.0[load.sender as usize];
            assert_eq!(load.number, *next);
            *next += 1;
        }
    }

    impl Handler<Count> for Sink {
        type Result = u64;
        fn handle(&mut self, _: Count, _: &mut Context<Self>) -> u64 {
            self.0.iter().sum()
        }
    }

    const SENDERS: u64 = 32;
    const MESSAGES: u64 = 60;

    /// Two nodes. The first one has a tiny outbox.
    async fn nodes() -> (Node, Node) {
        let here = Node::builder().peer_buffer(0).bind("127.0.0.1:0").await;
        let there = Node::bind("127.0.0.1:0").await;
        (here.expect("a port is free"), there.expect("a port is free"))
    }

    fn alone(test: impl Future<Output = ()>) {
        let bounded = async {
            let limit = std::time::Duration::from_secs(300);
            let ended = tokio::time::timeout(limit, test).await;
            ended.expect("the test completes within five minutes");
            Ok(())
        };
        crate::run_alone(bounded).expect("a runtime starts");
    }

    /// Sends messages until one fails. Returns how many were sent.
    async fn send_all(here: Node, to: Upid, sender: u64, messages: u64) -> u64 {
        for number in 0..messages {
            let text = "x".repeat(8 << 10);
            let load = Load { sender, number, text };
            if let Err(error) = send_when_room(&here, &to, &load).await {
                assert!(matches!(error, AskError::Refused | AskError::Unreachable));
                return number;
            }
        }
        messages
    }

    #[test]
    fn waiting_senders_are_served_in_order() {
        alone(async {
            let (here, there) = nodes().await;
            let sink = there.spawn("sink", Sink::default());
            let send = |sender| send_all(here.clone(), sink.upid().clone(), sender, MESSAGES);
            let all = (0..SENDERS).map(|sender| tokio::task::spawn_local(send(sender)));
            for sender in all.collect::<Vec<_>>() {
                assert_eq!(sender.await.expect("the task does not panic"), MESSAGES);
            }
            while here.ask(&sink, Count {}).await != Ok(SENDERS * MESSAGES) {}
            here.shutdown().await;
            there.shutdown().await;
        });
    }

    #[test]
    fn waiting_senders_fail_when_their_peer_is_lost() {
        alone(async {
            let (here, there) = nodes().await;
            let none = Upid::new("none", there.address()).expect("a valid address");
            let full = |outbox: &crate::Backlog| outbox.unsent_bytes > 32 << 10;
            let send = |sender| send_all(here.clone(), none.clone(), sender, u64::MAX);
            let all = (0..SENDERS).map(|sender| tokio::task::spawn_local(send(sender)));
            let all: Vec<_> = all.collect();
            while !here.backlogs().iter().any(full) {
                tokio::task::yield_now().await;
            }
            there.shutdown().await;
            for sender in all {
                // Ends only with an error: no node listens at the address any more.
                sender.await.expect("the task does not panic");
            }
            here.shutdown().await;
        });
    }
}
