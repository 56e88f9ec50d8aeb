//! Detection of the leading master.

mod list;
mod name;

use std::net::SocketAddr;
use std::sync::Arc;

use libproc::{Node, Pid, Upid};
use state::zookeeper::{RealEnsemble, ZkUrl};
use tokio::sync::{Notify, watch};
use types::MasterInfo;

use api::master::Mastering;

use crate::masters::{HostPort, Masters};
use crate::zookeeper::{self, SESSION_TIMEOUT};

/// The leading master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leader {
    /// Address of its process.
    pub pid: Pid<Mastering>,
    /// Information about the master. `None`: unknown.
    pub info: Option<MasterInfo>,
}

impl Leader {
    /// Returns the master at an address, without information about it.
    pub(crate) fn at(address: SocketAddr) -> Option<Leader> {
        let pid = Pid::assume(Upid::new(api::MASTER, address).ok()?);
        Some(Leader { pid, info: None })
    }

    /// Creates a leader from the information about a master. `None` if its address is invalid.
    pub fn of(info: MasterInfo) -> Option<Leader> {
        let address = info.address.parse().ok()?;
        let upid = Upid::new(api::MASTER, address).ok()?;
        Some(Leader { pid: Pid::assume(upid), info: Some(info) })
    }
}

/// Reports a leader if it has changed.
pub(crate) fn publish(leader: Option<Leader>, found: &watch::Sender<Option<Leader>>) {
    found.send_if_modified(|known| {
        let other = *known != leader;
        if other {
            tracing::info!(leader = ?leader.as_ref().map(|l| &l.pid), "leader detected");
            *known = leader;
        }
        other
    });
}

/// Reports the current leader and its changes. Clones share their state.
#[derive(Debug, Clone)]
pub struct Detector {
    leader: watch::Receiver<Option<Leader>>,
    /// Notified when a client cannot reach the leader.
    missed: Arc<Notify>,
}

impl Detector {
    /// Returns a detector for a fixed leader.
    pub fn fixed(pid: Pid<Mastering>) -> Detector {
        Detector::told(watch::channel(Some(Leader { pid, info: None })).1)
    }

    /// Returns a detector that reports the leader in `leader`.
    pub fn told(leader: watch::Receiver<Option<Leader>>) -> Detector {
        let missed = Arc::default();
        Detector { leader, missed }
    }

    /// Returns a detector for the leader of these masters. Requests are sent through `node`. Names of
    /// masters are looked up again, so their addresses can change.
    ///
    /// # Errors
    /// When a single master is given, and its hostname cannot be resolved.
    pub async fn of(masters: &Masters, node: &Node) -> std::io::Result<Detector> {
        Ok(match masters {
            Masters::One(master) => {
                let (found, leader) = watch::channel(Leader::at(master.look_up().await?));
                let detector = Detector::told(leader);
                if !master.is_fixed() {
                    let missed = detector.missed.clone();
                    drop(tokio::spawn(name::follow(master.clone(), missed, found)));
                }
                detector
            }
            Masters::List(masters) => Detector::of_list(masters.clone(), node),
            Masters::ZooKeeper(url) => Detector::of_zookeeper(url),
        })
    }

    /// Returns a detector for masters that use ZooKeeper. Must be called in a tokio runtime. Does
    /// not need a node, so other programs can use it to find the master.
    pub fn of_zookeeper(url: &ZkUrl) -> Detector {
        let ensemble = RealEnsemble::new(url.clone(), SESSION_TIMEOUT);
        zookeeper::detector(Arc::new(ensemble), url.path())
    }

    /// Returns a detector that asks the listed masters for their leader. Must be called in a tokio runtime.
    pub fn of_list(masters: Vec<HostPort>, node: &Node) -> Detector {
        let (found, leader) = watch::channel(None);
        let detector = Detector::told(leader);
        let search = list::Search::new(masters, node.clone(), detector.missed.clone(), found);
        drop(tokio::spawn(search.run()));
        detector
    }

    /// Returns the current leader. `None` if there is none, or if it is not known yet.
    pub fn leader(&self) -> Option<Leader> {
        self.leader.borrow().clone()
    }

    /// Waits until the leader differs from `known`, and returns it.
    pub async fn other_than(&mut self, known: Option<&Leader>) -> Option<Leader> {
        let other = self.leader.wait_for(|leader| leader.as_ref() != known).await;
        let other = other.map(|leader| leader.clone());
        match other {
            Ok(leader) => leader,
            Err(_) => std::future::pending().await, // the leader will never change again
        }
    }

    /// Waits until there is a leader.
    pub async fn found(&mut self) -> Leader {
        loop {
            if let Some(leader) = self.leader() {
                return leader;
            }
            if let Some(leader) = self.other_than(None).await {
                return leader;
            }
        }
    }

    /// Reports that the leader cannot be reached, so that a search starts immediately.
    pub fn miss(&self) {
        self.missed.notify_one();
    }

    /// Waits until a client reports that it cannot reach the leader. For programs that search by themselves: see
    /// [`told`](Detector::told).
    pub async fn missed(&self) {
        self.missed.notified().await;
    }
}
