//! A cluster in this process on the real network, for tests without faults.

use api::master::Mastering;
use libproc::{Node, Pid};
use sdk::{Framework, Handle};
use types::FrameworkInfo;

use crate::hosts::{Shape, Way, start_agent};
use crate::record::Record;
use crate::truth::Truth;

/// A cluster on the loopback interface. Only the execution of commands is simulated.
pub struct Real {
    nodes: Vec<Node>,
    master: Pid<Mastering>,
    record: Record,
    /// Deleted when the cluster is dropped.
    _work_dir: tempfile::TempDir,
}

/// The reason why a cluster could not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RealError {
    /// No free port, or no temporary directory.
    #[error("could not start a node of the cluster")]
    Io(#[from] std::io::Error),
    /// An agent could not start.
    #[error("could not start an agent of the cluster")]
    Agent(#[from] agent::AgentError),
}

/// Starts a cluster. Must run on a single thread, as in [`libproc::run_alone`].
///
/// # Errors
/// Fails if a node or an agent cannot start.
pub async fn real(shape: Shape) -> Result<Real, RealError> {
    let work_dir = tempfile::tempdir()?;
    let alone = || Node::builder().workers(1);
    let node = alone().bind("127.0.0.1:0").await?;
    let master = master::start(&node, shape.master.clone());
    let mut nodes = vec![node];
    let record = Record::default();
    for host in shape.agent_hosts() {
        let node = alone().bind("127.0.0.1:0").await?;
        let (way, directory) = (Way::To(master.clone()), work_dir.path().join(&host));
        start_agent(&node, &host, &way, &shape, directory, None, &record)?;
        nodes.push(node);
    }
    Ok(Real { nodes, master, record, _work_dir: work_dir })
}

impl Real {
    /// Returns the address of the master.
    pub fn master(&self) -> &Pid<Mastering> {
        &self.master
    }

    /// Reads which tasks are actually running, and how others ended.
    pub fn truth<R>(&self, read: impl FnOnce(&Truth) -> R) -> R {
        read(&self.record.pages().truth)
    }

    /// Returns the violated invariants: see [`truth`](crate::truth).
    pub fn violations(&self) -> Vec<String> {
        self.record.pages().violations.clone()
    }

    /// Starts a framework on a node of its own.
    ///
    /// # Errors
    /// Fails if there is no free port.
    pub async fn start<F: Framework>(
        &mut self,
        framework: F,
        info: FrameworkInfo,
    ) -> sdk::Result<Handle<F>> {
        let node = Node::builder().workers(1).bind("127.0.0.1:0").await?;
        let handle = sdk::start(&node, self.master.clone(), framework, info)?;
        self.nodes.push(node);
        Ok(handle)
    }

    /// Stops the cluster.
    pub async fn shutdown(self) {
        for node in self.nodes.iter().rev() {
            node.shutdown().await;
        }
    }
}
