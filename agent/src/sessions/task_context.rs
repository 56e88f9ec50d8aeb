//! Finds the user, environment and process of a running container, for processes that are started
//! in it.
//!
//! They are read from the process table instead of the agent's state, since this works equally for
//! commands, executors of frameworks, and containers of an earlier agent.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use executor::TASKS;
use executor::environment::CONTAINER_ID;
use nix::unistd::geteuid;
use small_code::Collect as _;
use types::TaskId;

use crate::containerizer::{GENERATIONS, descendants};

/// Maximum size of an environment in bytes. It has to fit into a launch request.
const ENVIRONMENT_BYTES_MAX: u64 = 512 << 10;

/// Properties that a process shares with the task in whose container it runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TaskContext {
    /// User. `None`: the agent's own user.
    pub(super) user: Option<String>,
    pub(super) environment: BTreeMap<String, String>,
    /// Process of the task, if the container has several tasks.
    pub(super) task: Option<u32>,
}

impl TaskContext {
    /// Finds the properties of a container with the first process `leader`, or of one of its tasks.
    pub(super) fn of(leader: u32, task_id: Option<&TaskId>) -> TaskContext {
        // In a user namespace, programs are children of processes that wait for them.
        let children = descendants(leader, GENERATIONS);
        let of_task = |pid: &&u32| task_id.is_some_and(|task_id| writes_for(**pid, task_id));
        let task = children.iter().find(of_task).copied();
        let environments = task.iter().chain(&children).chain([&leader]);
        let mut environments = environments.map(|pid| environment(*pid));
        // A built-in executor was forked without executing a program, so the system reports the
        // environment of its launcher.
        let own = environments.find(|variables| variables.contains_key(CONTAINER_ID));
        TaskContext { user: user(leader), environment: own.unwrap_or_default(), task }
    }
}

/// Returns whether a process writes to the output files of this task, or to pipes for them.
fn writes_for(pid: u32, task_id: &TaskId) -> bool {
    let stdout = fs::read_link(format!("/proc/{pid}/fd/1")).unwrap_or_default();
    let directory = Path::new(TASKS).join(task_id.as_str());
    stdout.parent().is_some_and(|parent| parent.ends_with(directory))
}

fn user(pid: u32) -> Option<String> {
    let uid = fs::metadata(format!("/proc/{pid}")).ok()?.uid();
    if uid == geteuid().as_raw() {
        return None;
    }
    Some(containers::account_with_id(uid)?.name)
}

/// Returns the environment with which a program was started.
fn environment(pid: u32) -> BTreeMap<String, String> {
    let mut bytes = Vec::new();
    let file = fs::File::open(format!("/proc/{pid}/environ"));
    let read = file.and_then(|file| file.take(ENVIRONMENT_BYTES_MAX).read_to_end(&mut bytes));
    if read.is_err() {
        return BTreeMap::new(); // it has exited, or belongs to another user
    }
    let text = String::from_utf8_lossy(&bytes);
    let variables = text.split('\0').filter_map(|line| line.split_once('='));
    variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect_map()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn health_checks_get_the_environment_of_the_task() {
        let mut child =
            Command::new("sleep").arg("60").env_clear().env("OF", "the=task").spawn().unwrap();
        // The child exists shortly before it executes its program.
        let task_context = loop {
            let task_context = TaskContext {
                user: user(child.id()),
                environment: environment(child.id()),
                task: None,
            };
            if task_context.environment.contains_key("OF") && task_context.environment.len() == 1 {
                break task_context;
            }
        };
        assert!(descendants(std::process::id(), 1).contains(&child.id()));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(task_context.environment["OF"], "the=task");
        assert_eq!(task_context.user, None);
        assert_eq!(TaskContext::of(u32::MAX, None), TaskContext::default());
    }
}
