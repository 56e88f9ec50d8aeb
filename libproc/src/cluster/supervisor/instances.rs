//! Instances of placed children that may still be running, although no supervisor controls them any more.
//!
//! The node keeps this list, so that it outlives a supervisor that is restarted.

use std::time::Duration;

use parking_lot::Mutex;
use small_code::SortedMap;
use tokio::time::Instant;

use crate::cluster::life::Life;
use crate::node::Node;
use crate::pid::Upid;

/// Additional time that a node needs to detect a lost peer, beyond the silence limit.
const NOTICE: Duration = Duration::from_secs(1);

/// The ids of a supervisor and its child. All supervisors without a name count as one.
type Key = (String, String);

fn key_of(supervisor: &Upid, child: &str) -> Key {
    let name = Some(supervisor.id()).filter(|id| !id.starts_with('~'));
    (name.unwrap_or_default().to_owned(), child.to_owned())
}

/// The instances whose end is not confirmed.
#[derive(Default)]
pub(crate) struct Orphans(Mutex<SortedMap<Key, Orphan>>);

#[derive(Clone)]
struct Orphan {
    upid: Upid,
    /// Incarnation of its node. `None`: unknown.
    incarnation: Option<u64>,
    /// Time by which its node has detected the loss, and stopped it.
    until: Instant,
}

/// An instance of a child that may move to another node. It becomes an orphan when this value is dropped, unless it
/// has [`ended`](Instance::ended).
pub(super) struct Instance {
    node: Node,
    key: Key,
    /// `None` after a confirmed end.
    upid: Option<Upid>,
    incarnation: Option<u64>,
}

impl Instance {
    pub(super) fn new(node: &Node, supervisor: &Upid, child: Upid) -> Instance {
        Instance {
            node: node.clone(),
            key: key_of(supervisor, child.id()),
            incarnation: node.incarnation_of(child.address()),
            upid: Some(child),
        }
    }

    /// Records that the instance has certainly ended, or was never started.
    pub(super) fn ended(mut self) {
        self.upid = None;
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        let Some(upid) = self.upid.take() else { return };
        let now = Instant::now();
        let orphan = Orphan {
            upid,
            incarnation: self.incarnation,
            until: now + self.node.limits().silence * 2 + NOTICE,
        };
        let mut orphans = self.node.cluster_state().orphans.0.lock();
        if orphans.len().is_power_of_two() {
            orphans.retain(|_, orphan| orphan.until > now);
        }
        orphans.insert(std::mem::take(&mut self.key), orphan);
    }
}

/// Returns a future that completes when the previous instance of a child has certainly ended. `None` if it has
/// already.
pub(super) fn predecessor_of(
    node: &Node,
    supervisor: &Upid,
    child: &str,
) -> Option<impl Future<Output = ()> + use<>> {
    let (key, now) = (key_of(supervisor, child), Instant::now());
    let orphan = node.cluster_state().orphans.0.lock().get(&key).cloned();
    let orphan = orphan.filter(|orphan| orphan.until > now)?;
    let (node, until) = (node.clone(), orphan.until);
    let over = Life::new(&node, orphan.upid, orphan.incarnation).is_over(until - now);
    Some(async move {
        over.await; // without a confirmation, the time has passed
        let mut orphans = node.cluster_state().orphans.0.lock();
        if orphans.get(&key).is_some_and(|it| it.until == until) {
            orphans.remove(&key);
        }
    })
}
