//! Requests of operators about tasks and their files, even after a task has ended.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use api::access::Permission;
use api::agent::{AgentReport, Chunk, FileEntry, FileError, GetAgent, ListFiles, READ_MAX};
use api::agent::{MakeDirectory, ReadFile, TaskOf, WriteFile};
use executor::TASKS;
use libproc::prelude::*;
use libproc::text::Chain;
use mesos_api::convert::shown_task;
use small_code::SortedSet;
use types::{ExecutorKind, Task};

use crate::agent::Agent;
use crate::agent::logs::PRINTED;
use crate::agent_state::Phase;
use crate::audit::file_access;
use crate::sandbox::{EntryKind, LogChunk, Sandbox, SandboxError};

const LOST_OUTPUT: &str =
    "some output was not written: free space on the agent, and run the task again";

impl Agent {
    /// Returns the sandbox of a task, the path of its files in it, and whether the task has ended.
    pub(crate) fn sandbox_of(&self, of: &TaskOf) -> Result<((Sandbox, PathBuf), bool), FileError> {
        if let Some((_, executor)) = self.state.executor_of(of) {
            let terminal = |task: &Task| task.state.is_terminal();
            let ended = executor.phase() == Phase::Gone
                && executor.tasks.get(&of.task_id).map(Box::as_ref).is_none_or(terminal);
            return Ok((files_of(executor.info.kind, &executor.sandbox, of), ended));
        }
        let framework = self.state.framework(&of.framework_id);
        let running = framework.and_then(|framework| {
            let mut executors = self.state.executors_of(framework);
            let is_of = |task: &Task| task.task_id == of.task_id;
            executors.find(|executor| executor.ended.iter().any(is_of))
        });
        if let Some(executor) = running {
            let files = files_of(executor.info.kind, &executor.sandbox, of);
            return Ok((files, executor.phase() == Phase::Gone));
        }
        match self.state.history.executor_of(of) {
            Some(executor) => {
                let files = files_of(executor.info.kind, &executor.sandbox, of);
                Ok((files, true))
            }
            // A command's executor has the id of its task. The agent forgets ended tasks when it restarts, and their
            // files stay.
            None => {
                let (framework, task) = (of.framework_id.as_str(), of.task_id.as_str());
                let found = Sandbox::latest(&self.options.work_dir, framework, task);
                let found = found.map(|sandbox| ((sandbox, PathBuf::new()), true));
                found.ok_or(FileError::UnknownTask)
            }
        }
    }

    /// Finds the sandbox of a task, as [`sandbox_of`](Self::sandbox_of) does, for the sender of the current message.
    /// `name` and `path`: the access, for the audit log.
    fn open_sandbox(
        &self,
        name: &'static str,
        (of, path): (&TaskOf, &str),
        ctx: &Context<Self>,
    ) -> Result<((Sandbox, PathBuf), bool), FileError> {
        let found = self.sandbox_of(of)?;
        let sandbox = &found.0.0;
        if self.hides_sandbox(&self.requester(ctx), sandbox.directory()) {
            return Err(FileError::UnknownTask);
        }
        // A deleted sandbox has no owner, so the check would report a missing permission.
        if found.1 && !sandbox.directory().exists() {
            return Err(FileError::NotFound);
        }
        let access = (Permission::AccessSandboxes, file_access(name, of, path));
        let permitted = self.permit_files(sandbox, access, ctx);
        permitted.map_err(|refused| FileError::Failed(refused.to_string()))?.accessed();
        Ok(found)
    }

    /// Changes a file of a task for the sender of the current message, without blocking the agent.
    fn change_file(
        &self,
        name: &'static str,
        (of, path): (&TaskOf, &str),
        ctx: &mut Context<Self>,
        change: impl FnOnce(&Sandbox, &Path) -> Result<(), SandboxError> + Send + 'static,
    ) -> Later<Result<(), FileError>> {
        let (answer, later) = Later::new();
        match self.open_sandbox(name, (of, path), ctx) {
            Ok(((sandbox, below), _)) => {
                let path = below.join(relative(path));
                let changed =
                    libproc::blocking(move || change(&sandbox, &path).map_err(|it| why_not(&it)));
                ctx.defer(changed, |_, changed, _| answer.send(changed));
            }
            Err(error) => answer.send(Err(error)),
        }
        later
    }

    /// Reads part of a file of a task, without blocking the agent.
    pub(crate) fn read_file(
        &self,
        message: ReadFile,
        ctx: &mut Context<Self>,
        then: impl FnOnce(Result<Chunk, FileError>) + Send + 'static,
    ) {
        let ReadFile { framework_id, task_id, path, offset, length, holds } = message;
        // Checked before reading: if the task has ended by now, nothing more will be written.
        let of = TaskOf::new(&framework_id, &task_id);
        let found = self.open_sandbox("read_file", (&of, &path), ctx);
        let ((sandbox, below), ended) = match found {
            Ok(found) => found,
            Err(error) => return then(Err(error)),
        };
        let printed = PRINTED.contains(&path.as_str());
        let path = below.join(relative(&path));
        let length = length.min(READ_MAX) as usize;
        let read = move || {
            if !printed {
                let chunk = sandbox.read(&path, offset, length).map_err(|error| why_not(&error))?;
                return Ok(Chunk { data: chunk.data, offset, size: chunk.size, ended });
            }
            if holds {
                sandbox.hold_log(&path, offset);
            }
            let chunk = sandbox.read_log(&path, offset, length).map_err(|error| why_not(&error))?;
            let LogChunk { data, offset, size } = chunk;
            // The reader gets what is there first.
            if ended && length > 0 && offset >= size && sandbox.has_lost_output(&path) {
                return Err(FileError::Failed(LOST_OUTPUT.to_owned()));
            }
            Ok(Chunk { data, offset, size, ended })
        };
        ctx.defer(tokio::task::spawn_blocking(read), move |_, read, _| {
            then(read.unwrap_or_else(|error| Err(FileError::Failed(error.to_string()))));
        });
    }
}

/// Returns the directory with the files of a task. For a task of a group, it contains only the
/// output.
fn files_of(kind: ExecutorKind, sandbox: &Path, of: &TaskOf) -> (Sandbox, PathBuf) {
    let below = match kind {
        ExecutorKind::Default => Path::new(TASKS).join(of.task_id.as_str()),
        ExecutorKind::Command | ExecutorKind::Custom => PathBuf::new(),
    };
    (Sandbox::at(sandbox), below)
}

/// Converts a path to one relative to the sandbox, even if it starts with `/`.
fn relative(path: &str) -> PathBuf {
    Path::new(path.trim_start_matches('/')).to_owned()
}

fn why_not(error: &SandboxError) -> FileError {
    match error {
        SandboxError::Outside(_) => FileError::NotFound,
        SandboxError::Io { source, .. } if source.kind() == ErrorKind::NotFound => {
            FileError::NotFound
        }
        error => FileError::Failed(Chain(error).to_string()),
    }
}

impl Handler<GetAgent> for Agent {
    type Result = Reply<AgentReport>;
    fn handle(&mut self, _: GetAgent, ctx: &mut Context<Self>) -> Self::Result {
        let client = &self.requester(ctx);
        let tasks = self.state.frameworks().flat_map(|(_, framework)| {
            let executors = self.state.executors_of(framework);
            let tasks = executors.flat_map(|executor| executor.tasks.values());
            let tasks = tasks.filter(|task| client.sees_task(&framework.info, task));
            tasks.map(|task| shown_task(client, &framework.info, task).into_owned())
        });
        let tasks: Vec<Task> = tasks.collect();
        let used = self.state.used();
        let activities = self.state.activities();
        let awaited = activities.filter(|activity| activity.timeout.is_some());
        Reply(AgentReport {
            info: self.info_for(client).into_owned(),
            registered: self.registration.is_registered(),
            awaited: awaited.count(),
            used: client.without_hidden(used).unwrap_or_else(|| used.clone()),
            unacknowledged: {
                let sees_all = client.sees_all();
                let seen = tasks.iter().filter(|_| !sees_all);
                let seen = seen.map(TaskOf::from).collect::<SortedSet<_>>();
                let all = self.updates.unacknowledged();
                let all = all.filter(|of| sees_all || seen.contains(*of));
                all.cloned().collect()
            },
            tasks,
            instance: Some(self.identity.instance),
        })
    }
}

impl Handler<ReadFile> for Agent {
    type Result = Later<Result<Chunk, FileError>>;
    fn handle(&mut self, message: ReadFile, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        self.read_file(message, ctx, |chunk| answer.send(chunk));
        later
    }
}

impl Handler<WriteFile> for Agent {
    type Result = Later<Result<(), FileError>>;
    fn handle(&mut self, message: WriteFile, ctx: &mut Context<Self>) -> Self::Result {
        let of = TaskOf::new(&message.framework_id, &message.task_id);
        let (offset, data, mode) = (message.offset, message.data, message.mode);
        let file = (&of, &*message.path);
        self.change_file("write_file", file, ctx, move |sandbox, path| {
            sandbox.write(path, offset, &data)?;
            mode.map_or(Ok(()), |mode| sandbox.set_mode(path, mode))
        })
    }
}

impl Handler<MakeDirectory> for Agent {
    type Result = Later<Result<(), FileError>>;
    fn handle(&mut self, message: MakeDirectory, ctx: &mut Context<Self>) -> Self::Result {
        let of = TaskOf::new(&message.framework_id, &message.task_id);
        let make = move |sandbox: &Sandbox, path: &Path| sandbox.make_directory(path, message.mode);
        self.change_file("make_directory", (&of, &message.path), ctx, make)
    }
}

impl Handler<ListFiles> for Agent {
    type Result = Later<Result<Vec<FileEntry>, FileError>>;
    fn handle(&mut self, message: ListFiles, ctx: &mut Context<Self>) -> Self::Result {
        let ListFiles { framework_id, task_id, path } = message;
        let (answer, later) = Later::new();
        let of = TaskOf::new(&framework_id, &task_id);
        let (sandbox, below) = match self.open_sandbox("list_files", (&of, &path), ctx) {
            Ok((files, _)) => files,
            Err(error) => {
                answer.send(Err(error));
                return later;
            }
        };
        let path = below.join(relative(&path));
        let list = tokio::task::spawn_blocking(move || sandbox.list(&path));
        ctx.defer(list, move |_, listed, _| {
            answer.send(match listed {
                Ok(Ok(entries)) => Ok(entries.into_iter().map(entry).collect()),
                Ok(Err(error)) => Err(why_not(&error)),
                Err(error) => Err(FileError::Failed(error.to_string())),
            });
        });
        later
    }
}

fn entry(entry: crate::sandbox::Entry) -> FileEntry {
    FileEntry {
        name: entry.name,
        size: entry.size,
        directory: entry.kind == EntryKind::Directory,
        modified_ms: u64::try_from(entry.modified_s).unwrap_or(0).saturating_mul(1_000),
        mode: Some(entry.mode),
    }
}
