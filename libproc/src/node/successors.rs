//! Successors: processes that were restarted on another node, and receive the messages for their former addresses.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;

use super::{Daemon, Node};
use crate::pid::{Pid, Upid};

#[derive(Default)]
pub(super) struct Successors {
    /// The [`bit`] of every former address so far. Messages to most other nodes need no look-up.
    ports: AtomicU64,
    by_id: RwLock<HashMap<Box<str>, Successor>>,
}

struct Successor {
    upid: Upid,
    /// The nodes on which the process ran before.
    former: Vec<SocketAddr>,
}

#[inline]
fn bit(address: SocketAddr) -> u64 {
    1 << (address.port() % 64)
}

/// # Successors
impl Daemon<'_> {
    /// Declares that the process `successor` replaces those with the same id on the `former` nodes, which must have
    /// ended. For frameworks that restart processes elsewhere.
    ///
    /// From now on, messages and asks that this node sends to a former address go to `successor`. Earlier ones are
    /// not repeated. Links and look-ups are not redirected.
    ///
    /// Replaces the previous call for this id. Without `former` nodes, it ends the redirection.
    pub fn redirect(&self, former: &[SocketAddr], successor: &Upid) {
        let successors = &self.0.0.successors;
        let mut by_id = successors.by_id.write();
        if former.is_empty() {
            by_id.remove(successor.id());
            return;
        }
        let ports = former.iter().fold(0, |ports, it| ports | bit(*it));
        successors.ports.fetch_or(ports, Ordering::Release);
        let (upid, former) = (successor.clone(), former.to_vec());
        by_id.insert(successor.id().into(), Successor { upid, former });
    }

    /// Returns the address to which messages for `upid` are [redirected](Daemon::redirect), if any.
    #[must_use]
    #[inline(never)]
    pub fn successor_of(&self, upid: &Upid) -> Option<Upid> {
        let by_id = self.0.0.successors.by_id.read();
        let successor = by_id.get(upid.id())?;
        let is_former = successor.former.contains(&upid.address());
        is_former.then(|| successor.upid.clone())
    }
}

impl Node {
    /// Returns the first address of a redirected process, given any of its addresses.
    pub(crate) fn origin_of(&self, upid: &Upid) -> Option<Upid> {
        let by_id = self.0.successors.by_id.read();
        let Successor { upid: latest, former } = by_id.get(upid.id())?;
        let is_same = latest == upid || former.contains(&upid.address());
        Upid::new(upid.id(), *former.first()?).ok().filter(|_| is_same)
    }

    /// Returns the address to which messages for `to` are redirected, if any.
    #[inline(always)]
    pub(crate) fn successor<P>(&self, to: &Pid<P>) -> Option<Pid<P>> {
        let ports = self.0.successors.ports.load(Ordering::Acquire);
        if ports == 0 || ports & bit(to.upid().address()) == 0 {
            return None;
        }
        self.daemon().successor_of(to.upid()).map(Pid::assume)
    }
}
