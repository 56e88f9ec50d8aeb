//! Entities without stored state, such as sessions and rate limits.

use std::net::SocketAddr;
use std::time::Duration;

use libproc::{Node, Pid, Upid};
use serde::{Deserialize, Serialize};
use state::MemoryStorage;

use crate::client::entities::Entities;
use crate::host::store::Store;
use crate::instance::entity::Entity;
use crate::routing::error::StoreError;
use crate::routing::protocol::{Hosting, IsRunning, host_id};
use crate::routing::rendezvous;

/// Duration of the lease of a node that needs none, because no other node can take over its entities.
pub(crate) const ENDLESS: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// Number of hosts that may have been responsible for an entity before, and are asked whether they still
/// run it. One is enough if hosts join one after the other.
const EARLIER_HOSTS: usize = 2;
/// Timeout for asking them.
const ANSWER: Duration = Duration::from_secs(1);

/// The type of the events of an entity that stores nothing. It has no values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Never {}

/// Hosts entities of the kind `A` on this node, without a store. Entities are distributed over all nodes
/// of the [cluster](Node::cluster) that host this kind.
///
/// For state that may be lost, such as sessions, caches and rate limits. An entity starts with its default
/// state after it was idle for [`Entity::IDLE`], after its node was lost, and when it has moved because
/// another host has joined. While a network is divided, each part can run an instance of its own.
///
/// ```
/// use entities::{Entity, Never, entity};
/// use libproc::prelude::*;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Limiter { requests: u32 }
///
/// impl Entity for Limiter {
///     const KIND: &'static str = "limiter";
///     type Protocol = Limiting;
///     type Event = Never;                                   // nothing is stored
///     fn apply(&mut self, never: Never) { match never {} }
/// }
///
/// entity! {
///     pub protocol Limiting for Limiter with scope {
///         /// Returns false after three requests within a minute.
///         fn Request(&mut self) -> bool {
///             if self.requests == 0 {
///                 scope.after(std::time::Duration::from_secs(60), |limiter, _| limiter.requests = 0);
///             }
///             self.requests += 1;
///             self.requests <= 3
///         }
///     }
/// }
/// # libproc::run_alone(async {
/// let node = Node::bind("127.0.0.1:0").await?;
/// let limiters = entities::host_in_memory::<Limiter>(&node)?;
/// assert_eq!(limiters.ask("10.0.0.7", Request {}).await?, true);
/// # node.shutdown().await;
/// # Ok(()) }).unwrap();
/// ```
///
/// # Errors
/// [`StoreError`] when the node already hosts this kind, or its name is invalid.
pub fn host_in_memory<A: Entity<Event = Never>>(node: &Node) -> Result<Entities<A>, StoreError> {
    let store = Store::with(node, MemoryStorage::default());
    store.lease(ENDLESS).host_in_memory()
}

/// Returns the host that still runs an entity, although it belongs to the host `own`. `hosts` are all
/// hosts that could run it.
pub(crate) async fn earlier_host(
    node: Node,
    kind: &str,
    key: &str,
    own: SocketAddr,
    hosts: Vec<SocketAddr>,
) -> Option<SocketAddr> {
    let order = rendezvous::order(key, hosts);
    let others = order.into_iter().filter(|host| *host != own);
    let asked = others.take(EARLIER_HOSTS).filter_map(|host| {
        let upid = Upid::new(host_id(kind), host).ok()?;
        let key = key.to_owned();
        let asked = node.ask_within(&Pid::<Hosting>::assume(upid), IsRunning { key }, ANSWER);
        Some((host, asked))
    });
    for (host, is_running) in asked.collect::<Vec<_>>() {
        if is_running.await == Ok(true) {
            return Some(host);
        }
    }
    None
}
