//! Confirms that a process on another node has ended, when the connection to that node was lost.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use crate::ask::AskError;
use crate::cluster::system::Find;
use crate::node::Node;
use crate::pid::Upid;

/// Polling interval.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// A particular instance of a process on another node, returned by [`Node::life_of`].
///
/// After an exit of [`Disconnected`](crate::ExitReason::Disconnected) the process may still be
/// running. Before you start a replacement, confirm with [`is_over`](Life::is_over) that it is not.
#[derive(Clone)]
pub struct Life {
    node: Node,
    upid: Upid,
    /// Incarnation of its node.
    incarnation: Option<u64>,
}

/// # Confirmed ends
/// Find out whether a process that cannot be reached has ended.
impl Node {
    /// Remembers the current instance of a process, so that its end can be confirmed later. Must be
    /// called while the process is reachable.
    pub fn life_of(&self, upid: &Upid) -> Life {
        Life::new(self, upid.clone(), self.incarnation_of(upid.address()))
    }
}

impl Life {
    pub(super) fn new(node: &Node, upid: Upid, incarnation: Option<u64>) -> Life {
        let node = node.clone();
        Life { node, upid, incarnation }
    }

    /// Polls the process's node for at most `within`. Returns true once it is certain that this
    /// instance has ended: its node is not running, was restarted, or has no such process. False
    /// means unknown.
    pub fn is_over(&self, within: Duration) -> impl Future<Output = bool> + Send + 'static + use<> {
        let life = self.clone();
        let until = Instant::now() + within;
        async move {
            while Instant::now() < until {
                if life.has_ended(until).await {
                    return true;
                }
                sleep(ASK_AGAIN).await;
            }
            false
        }
    }

    async fn has_ended(&self, until: Instant) -> bool {
        let address = self.upid.address();
        let id = self.upid.id().to_owned();
        let asked = self.node.ask_system(address, Find { id });
        match timeout_at(until, asked).await {
            Ok(Err(AskError::Refused) | Ok(None)) => true,
            Ok(Ok(Some(_))) => {
                let known = self.incarnation;
                known.is_some() && self.node.incarnation_of(address) != known
            }
            Ok(Err(_)) | Err(_) => false,
        }
    }
}
