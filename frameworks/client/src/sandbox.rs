//! Reads files from the sandboxes of tasks, also while they grow.

use std::net::SocketAddr;
use std::time::Duration;

use api::agent::{Agenting, Chunk, FileError, ListFiles, READ_MAX, ReadFile};
use api::master::TaskSummary;
use libproc::env::Instant;
use libproc::{Accepts, Pid, Wire};
use types::{FrameworkId, TaskId};

use crate::addresses::pid_at;
use crate::cluster::{ClusterClient, MASTER_LOST};
use crate::error::{ErrorKind, Result};
use crate::route::To;
use crate::sessions::who;

/// Maximum time for an agent to answer. A suspended agent keeps its connections open.
const ANSWER: Duration = Duration::from_secs(10);

/// The sandbox of a task on an agent.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Sandbox {
    /// The client of the cluster.
    pub client: ClusterClient,
    /// The agent that has the sandbox.
    pub agent: Pid<Agenting>,
    /// The framework of the task.
    pub framework_id: FrameworkId,
    /// The task that uses the sandbox.
    pub task_id: TaskId,
    /// True if the agent keeps the output that follows each read for 30 s, and lets the task wait for this reader.
    pub holds_output: bool,
}

impl ClusterClient {
    /// Returns the sandbox of a task on the agent with this address.
    pub fn sandbox(
        &self,
        agent: SocketAddr,
        framework_id: FrameworkId,
        task_id: TaskId,
    ) -> Sandbox {
        let agent = pid_at(api::AGENT, agent);
        Sandbox { client: self.clone(), agent, framework_id, task_id, holds_output: false }
    }

    /// Returns the sandbox of a task that the master lists.
    ///
    /// # Errors
    /// Fails if the agent of the task is not connected.
    pub fn sandbox_of(&self, found: &TaskSummary) -> Result<Sandbox> {
        Follower::new(self, found).sandbox()
    }
}

/// The next part of a growing file.
#[derive(Debug)]
#[non_exhaustive]
pub enum Part {
    /// Bytes with their offset. It is larger than requested if earlier output was deleted.
    Bytes(Vec<u8>, u64),
    /// No more bytes yet.
    NoneYet,
    /// The file does not exist yet.
    NoFile,
    /// No more bytes will come.
    End,
}

impl Sandbox {
    /// Reads a part of a file.
    ///
    /// # Errors
    /// Fails if the agent does not answer, or refuses.
    pub async fn read(&self, path: &str, offset: u64, length: u32) -> Result<Chunk> {
        let message = ReadFile {
            framework_id: self.framework_id.clone(),
            task_id: self.task_id.clone(),
            path: path.to_owned(),
            offset,
            length,
            holds: self.holds_output,
        };
        Ok(self.ask(message).await??)
    }

    /// Sends a message to the agent.
    async fn ask<M: Wire>(&self, message: M) -> Result<M::Result>
    where
        Agenting: Accepts<M>,
    {
        let who = who(self.agent.upid().address());
        let to = (To::Agent, &self.agent);
        let answer = Box::pin(self.client.route.ask(to, &who, message, ANSWER)).await;
        // All versions accept these messages, except while the agent starts.
        answer.map_err(|error| match &error.unanswered {
            Some(cause) => ErrorKind::Unreachable
                .caused(&format!("could not read the output from {who}"), cause),
            None => error,
        })
    }

    /// Reads the next part of a growing file.
    ///
    /// # Errors
    /// Fails if the agent does not answer, does not know the task, or cannot read the file.
    pub async fn next(&self, path: &str, offset: u64) -> Result<Part> {
        let chunk = match self.read(path, offset, READ_MAX).await {
            Ok(chunk) => chunk,
            Err(error) if error.kind() == &ErrorKind::File(FileError::NotFound) => {
                return Ok(Part::NoFile);
            }
            Err(error) => return Err(error),
        };
        Ok(match chunk {
            Chunk { data, offset, .. } if !data.is_empty() => Part::Bytes(data, offset),
            Chunk { ended: true, .. } => Part::End,
            Chunk { .. } => Part::NoneYet,
        })
    }

    /// Reads the last `length` bytes of a file.
    ///
    /// # Errors
    /// Fails if the agent does not answer, or refuses.
    pub async fn tail(&self, path: &str, length: u32) -> Result<Vec<u8>> {
        let size = self.read(path, 0, 0).await?.size;
        let (mut at, mut tail) = (size.saturating_sub(length.into()), Vec::new());
        // Rotated output consists of several files, and each answer comes from one of them.
        while at < size {
            let chunk = self.read(path, at, length.min(READ_MAX)).await?;
            if chunk.data.is_empty() {
                break;
            }
            at = chunk.offset + chunk.data.len() as u64;
            tail.extend(chunk.data);
        }
        Ok(tail)
    }

    /// Returns the names of the files in the sandbox.
    ///
    /// # Errors
    /// Fails if the agent does not answer, or refuses.
    pub async fn files(&self) -> Result<Vec<String>> {
        let (framework_id, task_id) = (self.framework_id.clone(), self.task_id.clone());
        let message = ListFiles { framework_id, task_id, path: String::new() };
        let entries = self.ask(message).await??;
        Ok(entries.into_iter().map(|entry| entry.name).collect())
    }

    /// Tells the user how much output was deleted before it could be read.
    pub fn missed(&self, path: &str, from: u64, to: u64) {
        let (bytes, task) = (types::format_bytes(to - from), &self.task_id);
        let text = format!("{bytes} of the {path} of {task} have already been deleted");
        self.client.options().note(&text);
    }
}

/// First and longest pause between two attempts to reach an agent.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(3));
/// Maximum time to wait for the agent of a task that has ended.
const ENDED: Duration = MASTER_LOST;
/// Maximum time to wait for a restarted agent to know a task again.
const UNKNOWN: Duration = Duration::from_secs(5);

/// Reads files of a task while they grow. Tolerates restarts of the agent and of masters.
#[derive(Debug, Clone)]
pub struct Follower {
    client: ClusterClient,
    framework_id: FrameworkId,
    task_id: TaskId,
    /// `None`: the agent is not connected to the master.
    agent: Option<SocketAddr>,
    /// True if users are told that the agent does not answer.
    has_notes: bool,
}

impl Follower {
    /// Reads the files of a task that the master lists.
    pub fn new(client: &ClusterClient, found: &TaskSummary) -> Follower {
        Follower {
            client: client.clone(),
            framework_id: found.task.framework_id.clone(),
            task_id: found.task.task_id.clone(),
            agent: agent_of(found),
            has_notes: true,
        }
    }

    /// Leaves messages about the agent to another follower of the same task.
    #[must_use]
    pub fn without_notes(self) -> Follower {
        Follower { has_notes: false, ..self }
    }

    /// Reads the files of a task that the master may no longer know.
    pub fn of_sandbox(sandbox: Sandbox) -> Follower {
        Follower {
            client: sandbox.client,
            framework_id: sandbox.framework_id,
            task_id: sandbox.task_id,
            agent: Some(sandbox.agent.upid().address()),
            has_notes: true,
        }
    }

    /// Returns the sandbox of the task.
    ///
    /// # Errors
    /// Fails if the agent of the task is not connected.
    pub fn sandbox(&self) -> Result<Sandbox> {
        let (framework_id, task) = (self.framework_id.clone(), &self.task_id);
        match self.agent {
            Some(agent) => Ok(self.client.sandbox(agent, framework_id, task.clone())),
            None => Err(ErrorKind::Unreachable
                .error(format!("the agent of {task} is not connected: its files cannot be read"))),
        }
    }

    /// Calls `read`, and repeats it while the agent restarts.
    ///
    /// # Errors
    /// Fails if the agent refuses, or does not come back and the task has ended.
    pub async fn read<T>(&mut self, read: impl AsyncFn(&Sandbox) -> Result<T>) -> Result<T> {
        let (mut since, mut pause) = (None::<Instant>, RETRY.0);
        loop {
            let result = match self.sandbox() {
                Ok(sandbox) => read(&sandbox).await,
                Err(error) => Err(error),
            };
            let error = match result {
                Ok(part) => return Ok(part),
                Err(error) => error,
            };
            let unknown = error.kind() == &ErrorKind::File(FileError::UnknownTask);
            let away = error.is_transient();
            if !away && !unknown {
                return Err(error);
            }
            if since.is_none() && away && self.has_notes {
                self.client.options().note(&format!("{error}; trying again"));
            }
            let since = *since.get_or_insert_with(Instant::now);
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY.1);
            let limit = if unknown { UNKNOWN } else { ENDED };
            if !self.find().await && since.elapsed() > limit {
                let task = &self.task_id;
                return Err(
                    error.context(&format!("could not read the rest of the output of {task}"))
                );
            }
        }
    }

    /// Asks the master for the present address of the agent. Returns whether the task still runs.
    async fn find(&mut self) -> bool {
        let found = self.client.task(&self.framework_id, &self.task_id);
        let Ok(Some(found)) = found.await else {
            return false;
        };
        self.agent = agent_of(&found).or(self.agent);
        !found.task.state.is_terminal()
    }
}

/// Returns the address of a task's agent. `None`: it is not connected.
fn agent_of(found: &TaskSummary) -> Option<SocketAddr> {
    found.agent.as_ref().map(|agent| agent.upid().address())
}
