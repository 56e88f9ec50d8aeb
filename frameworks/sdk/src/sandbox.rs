//! Reads files in the sandbox of a task.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use api::agent::{Agenting, Chunk, FileEntry, FileError, ListFiles, READ_MAX, ReadFile};
use libproc::{Accepts, AskError, Node, Pid, Upid, Wire};
use types::{FrameworkId, Offer, TaskId};

use crate::http::HttpMaster;
use crate::master_connection::Master;

/// File with the standard output of a task.
pub const STDOUT: &str = "stdout";
/// File with the standard error of a task.
pub const STDERR: &str = "stderr";
/// Time limit for the agent to answer.
const ANSWER: Duration = Duration::from_secs(10);

/// Addresses of the nodes that have an [`AgentRoute`]. Programs create a [`Sandbox`] from a node alone.
static ROUTES: Mutex<Vec<(SocketAddr, Weak<HttpMaster>)>> = Mutex::new(Vec::new());

/// Makes a node read sandboxes through the master until this is dropped. Agents do not accept access tokens.
pub(crate) struct AgentRoute(Arc<HttpMaster>);

impl AgentRoute {
    /// Opens the route for a framework. `None`: it has no access token.
    pub(crate) fn open(node: &Node, master: &Master) -> Option<AgentRoute> {
        let route = match master {
            Master::Http(master) if master.has_token_file() => AgentRoute(Arc::new(master.clone())),
            _ => return None,
        };
        let mut routes = ROUTES.lock().unwrap_or_else(PoisonError::into_inner);
        routes.retain(|(_, master)| master.strong_count() > 0);
        routes.push((node.address(), Arc::downgrade(&route.0)));
        Some(route)
    }

    fn of(node: &Node) -> Option<AgentRoute> {
        let routes = ROUTES.lock().unwrap_or_else(PoisonError::into_inner);
        routes
            .iter()
            .filter(|it| it.0 == node.address())
            .find_map(|it| it.1.upgrade())
            .map(AgentRoute)
    }
}

/// The sandbox of a task. It can be read after the end of the task, until the agent removes it.
#[derive(Clone)]
pub struct Sandbox {
    /// Node that sends the requests.
    pub node: Node,
    /// Agent of the task.
    pub agent: Pid<Agenting>,
    /// Framework of the task.
    pub framework_id: FrameworkId,
    /// The task.
    pub task_id: TaskId,
}

/// The reason why a sandbox cannot be addressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoSandbox {
    /// The offer does not contain an address to which messages can be sent.
    #[error("the offer has no valid address of its agent")]
    Address,
    /// The framework runs in a test without agents.
    #[error("there are no sandboxes without a cluster")]
    NoCluster,
}

/// Start of the error for an agent that does not answer.
const SILENT: &str = "could not ask the agent at";

/// The reason why a file could not be read.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum SandboxError {
    /// The agent did not answer.
    #[error("{SILENT} {agent}")]
    Ask {
        /// Address of the agent.
        agent: String,
        /// The reason.
        source: AskError,
    },
    /// The agent returned an error.
    #[error(transparent)]
    File(#[from] FileError),
}

impl SandboxError {
    /// Returns whether an error text is that of an agent that did not answer, and may reconnect.
    pub fn is_said_by_silent_agent(answer: &str) -> bool {
        answer.starts_with(SILENT)
    }
}

/// The next part of a growing file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Part {
    /// Bytes from the requested offset.
    Bytes(Vec<u8>),
    /// No more bytes yet. The task may write more.
    NoneYet,
    /// The file does not exist yet.
    NoFile,
    /// The end of the file. The task has ended.
    End,
}

impl Sandbox {
    /// Returns the sandbox of a task that was launched on this offer. `node` sends the requests. In methods of a
    /// framework, use [`Calls::sandbox`](crate::Calls::sandbox).
    ///
    /// # Errors
    /// The offer has no valid address of its agent.
    pub fn of(node: &Node, offer: &Offer, task_id: &TaskId) -> Result<Sandbox, NoSandbox> {
        let address = offer.agent_address.parse().map_err(|_| NoSandbox::Address)?;
        let agent = Upid::new(api::AGENT, address).map_err(|_| NoSandbox::Address)?;
        Ok(Sandbox {
            node: node.clone(),
            agent: Pid::assume(agent),
            framework_id: offer.framework_id.clone(),
            task_id: task_id.clone(),
        })
    }

    /// Reads up to `length` bytes from `offset`.
    ///
    /// # Errors
    /// The agent does not answer, does not know the task, or cannot read the file.
    pub async fn read(&self, path: &str, offset: u64, length: u32) -> Result<Chunk, SandboxError> {
        self.read_holding(path, offset, length, false).await
    }

    /// Like [`read`](Sandbox::read). With `holds`, the agent keeps the output from `offset` on for the next 30 s, and
    /// the task waits if it gets far ahead.
    ///
    /// # Errors
    /// As for `read`.
    pub async fn read_holding(
        &self,
        path: &str,
        offset: u64,
        length: u32,
        holds: bool,
    ) -> Result<Chunk, SandboxError> {
        let message = ReadFile {
            framework_id: self.framework_id.clone(),
            task_id: self.task_id.clone(),
            path: path.to_owned(),
            offset,
            length: length.min(READ_MAX),
            holds,
        };
        Ok(self.ask(message).await??)
    }

    /// Reads the next part of a growing file.
    ///
    /// # Errors
    /// The agent does not answer, does not know the task, or cannot read the file.
    pub async fn next(&self, path: &str, offset: u64) -> Result<Part, SandboxError> {
        Ok(match self.read(path, offset, READ_MAX).await {
            Err(SandboxError::File(FileError::NotFound)) => Part::NoFile,
            Err(error) => return Err(error),
            Ok(Chunk { data, .. }) if !data.is_empty() => Part::Bytes(data),
            Ok(Chunk { ended: true, .. }) => Part::End,
            Ok(Chunk { .. }) => Part::NoneYet,
        })
    }

    /// Reads the last `length` bytes of a file.
    ///
    /// # Errors
    /// The agent does not answer, does not know the task, or cannot read the file.
    pub async fn tail(&self, path: &str, length: u32) -> Result<Vec<u8>, SandboxError> {
        let size = self.read(path, 0, 0).await?.size;
        let (mut at, mut tail) = (size.saturating_sub(length.into()), Vec::new());
        // Rotated output consists of several files, and each answer comes from one of them.
        while at < size {
            let chunk = self.read(path, at, length).await?;
            if chunk.data.is_empty() {
                break;
            }
            at = chunk.offset + chunk.data.len() as u64;
            tail.extend(chunk.data);
        }
        Ok(tail)
    }

    /// Lists a directory. An empty path is the sandbox.
    ///
    /// # Errors
    /// The agent does not answer, does not know the task, or the directory does not exist.
    pub async fn list(&self, path: &str) -> Result<Vec<FileEntry>, SandboxError> {
        let message = ListFiles {
            framework_id: self.framework_id.clone(),
            task_id: self.task_id.clone(),
            path: path.to_owned(),
        };
        Ok(self.ask(message).await??)
    }

    async fn ask<M: Wire>(&self, message: M) -> Result<M::Result, SandboxError>
    where
        Agenting: Accepts<M>,
    {
        let agent = self.agent.upid().address();
        let answer = match AgentRoute::of(&self.node) {
            Some(AgentRoute(master)) => master
                .ask(&format!("/agents/{agent}"), message, ANSWER)
                .await
                .map_err(AskError::from),
            None => {
                let answer =
                    tokio::time::timeout(ANSWER, self.node.ask(&self.agent, message)).await;
                answer.unwrap_or(Err(AskError::Timeout))
            }
        };
        answer.map_err(|source| SandboxError::Ask { agent: agent.to_string(), source })
    }
}
