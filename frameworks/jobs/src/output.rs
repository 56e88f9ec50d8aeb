//! Reads the files of runs from their agents, also after the runs have ended.

use api::agent::{Agenting, Chunk, FileEntry};
use libproc::text::Chain;
use libproc::{Pid, Upid};
use sdk::server::{Action, FrameworkHandle};
use sdk::{Sandbox, SandboxError};
use types::{FrameworkId, TaskId};

use crate::ids::Target;
use crate::protocol::ReadAttempt;
use crate::queue::Queue;
use crate::server::no_such;
use crate::view::RunView;

/// Reads a part of a file of a run.
///
/// # Errors
/// Fails when there is no such run or file, or its agent does not answer.
pub(crate) async fn read(
    handle: &FrameworkHandle<Queue>,
    target: Target,
    path: &str,
    offset: u64,
    length: u32,
) -> Result<Chunk, String> {
    let (sandbox, _) = sandbox(handle, target, None).await?;
    sandbox.read(path, offset, length).await.map_err(plain)
}

/// Reads a part of a file of an attempt. Also returns the reason of the attempt.
///
/// # Errors
/// Fails like [`read`], or if the attempt is unknown.
pub(crate) async fn read_attempt(
    handle: &FrameworkHandle<Queue>,
    ReadAttempt { target, attempt, path, offset, length, holds }: ReadAttempt,
) -> Result<(Chunk, Option<String>), String> {
    let (sandbox, reason) = sandbox(handle, target, Some(attempt)).await?;
    Ok((sandbox.read_holding(&path, offset, length, holds).await.map_err(plain)?, reason))
}

/// Lists a directory of a run.
///
/// # Errors
/// Fails like [`read`].
pub(crate) async fn list(
    handle: &FrameworkHandle<Queue>,
    target: Target,
    path: &str,
) -> Result<Vec<FileEntry>, String> {
    let (sandbox, _) = sandbox(handle, target, None).await?;
    sandbox.list(path).await.map_err(plain)
}

/// Returns the sandbox of the first run that a target names, and its reason. `attempt`: `None` for the last one.
async fn sandbox(
    handle: &FrameworkHandle<Queue>,
    target: Target,
    attempt: Option<u32>,
) -> Result<(Sandbox, Option<String>), String> {
    let first = move |queue: &mut Queue, calls: &mut sdk::Calls| {
        let run = queue.show_for(target, 0, calls).and_then(|job| job.run.into_iter().next());
        let run = run.ok_or_else(|| no_such(target))?;
        calls.audit([Action::access("read_output", target)]);
        let allowed = queue.check_reader(target.job, calls);
        allowed.map_err(|error| error.to_string())?;
        let attempt = attempt.unwrap_or(run.attempt);
        let run = queue.at_attempt(run, attempt).ok_or("the queue does not know its agent")?;
        Ok::<_, String>((run, queue.framework_id().cloned()))
    };
    let (run, framework_id) = handle.ask(first).await??;
    let there = || format!("job {target} has no output: it has not started yet");
    let reason = run.reason.clone();
    Ok((place(run, framework_id, handle).ok_or_else(there)??, reason))
}

fn place(
    run: RunView,
    framework_id: Option<FrameworkId>,
    handle: &FrameworkHandle<Queue>,
) -> Option<Result<Sandbox, String>> {
    let (agent, task_id, framework_id) = (run.agent?, run.task_id?, framework_id?);
    let sandbox = || {
        let address = agent.parse().map_err(|_| format!("invalid address {agent}"))?;
        let agent = Upid::new(api::AGENT, address).map_err(|error| error.to_string())?;
        Ok(Sandbox {
            node: handle.node().clone(),
            agent: Pid::<Agenting>::assume(agent),
            framework_id,
            task_id: TaskId::new(task_id).map_err(|error| error.to_string())?,
        })
    };
    Some(sandbox())
}

fn plain(error: SandboxError) -> String {
    Chain(&error).to_string()
}
