//! The requests to agents and masters with which results are read.

use std::net::SocketAddr;

use api::agent::Chunk;
use libproc::{Pid, Upid};
use sdk::uploads::{Content, UploadError, Uploads};
use sdk::{Remote, Sandbox, SandboxError};
use types::{AgentId, FrameworkId, Role, TaskId};

use crate::framework::{Launcher, Presence};

/// A real cluster, or that of a test.
pub(crate) trait Cluster: Clone + Send + Sync + 'static {
    fn presence(&self, agent: AgentId) -> impl Future<Output = Presence> + Send;

    /// Sends one request for a part of a file, in the sandbox of a task on the agent at an address.
    fn read(
        &self,
        sandbox: (SocketAddr, TaskId),
        path: &str,
        offset: u64,
        length: u32,
    ) -> impl Future<Output = Result<Chunk, SandboxError>> + Send;

    fn upload(&self, content: &Content) -> impl Future<Output = Result<(), UploadError>> + Send;
}

/// The cluster of a subscribed launcher.
#[derive(Clone)]
pub(crate) struct Connected {
    pub(crate) launcher: Remote<Launcher>,
    pub(crate) framework_id: FrameworkId,
    /// The role of the program, which owns its uploads.
    pub(crate) role: Role,
}

impl Cluster for Connected {
    async fn presence(&self, agent: AgentId) -> Presence {
        let asked = self.launcher.ask(move |launcher, calls| launcher.presence(&agent, calls));
        asked.await.unwrap_or(Presence::Unknown)
    }

    async fn read(
        &self,
        (address, task_id): (SocketAddr, TaskId),
        path: &str,
        offset: u64,
        length: u32,
    ) -> Result<Chunk, SandboxError> {
        let agent = Pid::assume(Upid::new(api::AGENT, address).expect("the id is valid"));
        let node = self.launcher.master().parts().0.clone();
        let sandbox = Sandbox { node, agent, framework_id: self.framework_id.clone(), task_id };
        sandbox.read(path, offset, length).await
    }

    async fn upload(&self, content: &Content) -> Result<(), UploadError> {
        Uploads::new(self.launcher.master()).send(&self.role, content).await
    }
}
