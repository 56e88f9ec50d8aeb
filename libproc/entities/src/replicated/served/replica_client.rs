//! The replicas of a store as a client sees them: it waits for a slow one, but not for a replaced one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use libproc::{Accepts, AskError, Node, Pid, Upid, Wire};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::{Fetch, RejectReason, SERVER, Serving};
use crate::replicated::members;

/// Time without a response after which the other replicas are asked for their leader. The replica may have been lost,
/// and leases must be renewed in time through another one.
pub(super) const ANSWER: Duration = Duration::from_secs(1);
/// Timeout of a request while no other replica is known to lead.
const SLOW_ANSWER: Duration = Duration::from_secs(5);
/// Interval at which each of the other replicas is asked.
const AGAIN: Duration = Duration::from_millis(200);

/// Sends requests to replicas. Clones share the addresses.
#[derive(Clone)]
pub(super) struct ReplicaClient {
    node: Node,
    /// `None`: the replicas announce themselves as members of the cluster.
    given: Arc<Mutex<Option<Vec<SocketAddr>>>>,
    /// The last replica that was silent while another one led, and when. `None`: that has not happened.
    replaced: Arc<Mutex<Option<(SocketAddr, Instant)>>>,
}

impl ReplicaClient {
    pub(super) fn new(node: &Node) -> ReplicaClient {
        ReplicaClient { node: node.clone(), given: Arc::default(), replaced: Arc::default() }
    }

    /// Returns the addresses that are known now.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        let given = self.given.lock().clone();
        given.unwrap_or_else(|| {
            let replicas = members::replicas(&self.node.members());
            replicas.values().map(|replica| replica.address).collect()
        })
    }

    /// Returns true if a request to this replica has just timed out because another one leads.
    pub(super) fn is_replaced(&self, replica: SocketAddr) -> bool {
        self.replaced.lock().is_some_and(|(silent, at)| silent == replica && at.elapsed() < ANSWER)
    }

    pub(super) fn set_addresses(&self, addresses: Vec<SocketAddr>) {
        *self.given.lock() = Some(addresses);
    }

    /// Sends a request once. It times out after `within` if another replica leads, and else after [`SLOW_ANSWER`]
    /// at the earliest.
    pub(super) async fn ask<M, T>(
        &self,
        server: Upid,
        message: M,
        within: Duration,
    ) -> Result<Result<T, RejectReason>, AskError>
    where
        M: Wire<Result = Result<T, RejectReason>>,
        T: Send + 'static,
        Serving: Accepts<M>,
    {
        let (address, server) = (server.address(), Pid::<Serving>::assume(server));
        let replaced = async {
            sleep(within).await;
            Box::pin(self.leader_other_than(address)).await;
            *self.replaced.lock() = Some((address, Instant::now()));
        };
        tokio::select! {
            biased;
            response = self.node.ask_within(&server, message, within.max(SLOW_ANSWER)) => response,
            () = replaced => Err(AskError::Timeout),
        }
    }

    /// Waits until a replica reports a leader other than `silent`.
    async fn leader_other_than(&self, silent: SocketAddr) {
        let others = self.addresses().into_iter().filter(|address| *address != silent);
        let servers = others.filter_map(|address| Upid::new(SERVER, address).ok());
        let mut reports: FuturesUnordered<_> =
            servers.map(|server| self.report_of(Pid::assume(server), silent)).collect();
        if reports.next().await.is_none() {
            std::future::pending().await
        }
    }

    async fn report_of(&self, server: Pid<Serving>, silent: SocketAddr) {
        loop {
            match self.node.ask(&server, Fetch { name: String::new() }).await {
                Ok(Err(RejectReason::NotLeading(Some(leader)))) if leader != silent => return,
                Ok(Err(RejectReason::NotLeading(_))) | Err(_) => sleep(AGAIN).await,
                Ok(_) => return, // it leads itself
            }
        }
    }
}
