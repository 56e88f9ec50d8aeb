//! Fails the calls of abandoned actors: stopped actors whose method has not returned.
//!
//! The blocked thread holds these calls, so only the node of the caller can end them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::LazyLock;

use libproc::{AskError, Node, Upid};
use tokio::sync::watch;

/// The ids of the abandoned actors of each run, by the address of its node in this process.
static ABANDONED: LazyLock<watch::Sender<BTreeMap<SocketAddr, BTreeSet<String>>>> =
    LazyLock::new(watch::Sender::default);

/// Replaces the abandoned actors of the run to which a node belongs.
pub(crate) fn publish(node: &Node, ids: BTreeSet<String>) {
    ABANDONED.send_modify(|all| drop(all.insert(node.address(), ids)));
}

/// Forgets a run that has ended, because another one can get the address of its node.
pub(crate) fn forget(node: &Node) {
    ABANDONED.send_if_modified(|all| all.remove(&node.address()).is_some());
}

/// Returns the outcome of a call from `node`, or [`AskError::Lost`] as soon as its receiver is abandoned.
#[cfg_attr(
    not(test),
    expect(dead_code, reason = "`Directory` does not wrap its calls in this yet")
)]
pub(crate) fn unless_abandoned<T, F: Future<Output = Result<T, AskError>>>(
    node: &Node,
    receiver: &Upid,
    call: F,
) -> impl Future<Output = Result<T, AskError>> + use<T, F> {
    let (here, receiver) = (node.address(), receiver.clone());
    async move {
        let mut all = ABANDONED.subscribe();
        let abandoned =
            all.wait_for(|all| all.get(&here).is_some_and(|ids| ids.contains(receiver.id())));
        tokio::select! {
            biased;
            outcome = call => outcome,
            _ = abandoned => Err(AskError::Lost),
        }
    }
}
