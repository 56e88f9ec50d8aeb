//! The replies that an entity receives about its tasks.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The start of an attempt of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Started {
    /// Name of its machine.
    pub hostname: String,
    /// Number of the attempt, from 1.
    pub attempt: u32,
}

/// The present state of a task, for [`Run::on_change`](super::Run::on_change).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// Number of the last attempt that was launched, from 1.
    pub attempt: u32,
    /// The state of that attempt.
    pub phase: Phase,
    /// Where the attempt runs. A gang has one place for each index. Empty while the task waits.
    pub places: Vec<Place>,
}

/// The state of an attempt. If several phases apply, the task has the last of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Phase {
    /// The attempt has failed or was lost, and the next one has no machine yet.
    Waiting,
    /// The command runs, and has passed its health check if it has one.
    Ready,
    /// The attempt has a machine, but its command does not run yet or has not passed its first health check.
    Starting,
    /// The last health check has failed.
    Unhealthy,
    /// An operator is draining the machine. The attempt is killed at the deadline of the drain.
    Draining,
    /// The cluster has no contact with the machine. The command may still be running.
    Unreachable,
}

/// The machine and the ports of an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Place {
    /// Name of the machine.
    pub hostname: String,
    /// Address of the machine.
    pub address: IpAddr,
    /// The values of `PORT0`, `PORT1` and so on.
    pub ports: Vec<u16>,
}

/// How a task has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Verdict {
    /// The command has exited with 0.
    Succeeded,
    /// The command has failed or could not start, and no retries are left.
    Failed,
    /// Its last attempt has exceeded the time limit.
    TimedOut,
    /// An operator has ended it.
    Killed,
    /// It was lost with its machine, and is not repeated.
    Lost,
    /// It cannot run as it is described.
    Invalid,
    /// The entity has ended it with [`Cx::stop`](crate::Cx::stop).
    Stopped,
}

/// The end of a task, with the details of its last attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Exit {
    /// How it has ended.
    pub verdict: Verdict,
    /// The exit code, or 128 plus the number of the signal that has ended it. `None`: there is none, or it is unknown.
    pub code: Option<i32>,
    /// The reason of a failure, for people. Empty after a success.
    pub reason: String,
    /// Name of its machine. Empty if it has none.
    pub hostname: String,
    /// The last 4 KiB of its standard output, with invalid UTF-8 replaced.
    /// [`whole_stdout`](Exit::whole_stdout) checks that nothing is missing.
    pub stdout: String,
    /// The last 4 KiB of its standard error.
    pub stderr: String,
    /// Length of the whole standard output in bytes. `None`: the output could not be read, or the store is below
    /// level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stdout_bytes: Option<u64>,
    /// Length of the whole standard error in bytes. `None`: unknown, as for `stdout_bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stderr_bytes: Option<u64>,
    /// True if the task has failed because it exceeded its memory. Always false below level 4 of the store.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_out_of_memory: bool,
    /// Addresses of the [kept](super::Task::keep) files, by their paths. After a success, all of them are present.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, String>,
    /// The files that a fake has written, by their paths. The runner takes them out.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub contents: BTreeMap<String, Vec<u8>>,
}

impl Status {
    #[doc(hidden)]
    pub fn new(attempt: u32, phase: Phase, places: Vec<Place>) -> Status {
        Status { attempt, phase, places }
    }
}

impl Place {
    #[doc(hidden)]
    pub fn new(hostname: String, address: IpAddr, ports: Vec<u16>) -> Place {
        Place { hostname, address, ports }
    }
}

impl Started {
    #[doc(hidden)]
    pub fn new(hostname: String, attempt: u32) -> Started {
        Started { hostname, attempt }
    }
}

fn whole(tail: &str, length: u64) -> Option<&str> {
    (length <= Exit::TAIL_BYTES as u64 && !tail.contains(char::REPLACEMENT_CHARACTER))
        .then_some(tail)
}

impl Exit {
    /// Size of each output, in bytes.
    #[doc(hidden)]
    pub const TAIL_BYTES: usize = 4 << 10;

    /// Returns the end of a command with this exit code, for [`App::fake_tasks`](crate::App::fake_tasks).
    pub fn code(code: i32) -> Exit {
        let exit = match code {
            0 => Exit::new(Verdict::Succeeded, ""),
            _ => Exit::new(Verdict::Failed, format!("exited with {code}")),
        };
        Exit { code: Some(code), stdout_bytes: Some(0), stderr_bytes: Some(0), ..exit }
    }

    /// Sets the standard output, for [`App::fake_tasks`](crate::App::fake_tasks).
    #[must_use]
    pub fn stdout(self, stdout: impl Into<String>) -> Exit {
        let stdout: String = stdout.into();
        Exit { stdout_bytes: Some(stdout.len() as u64), stdout, ..self }
    }

    /// Adds a file that the command has written, for [`App::fake_tasks`](crate::App::fake_tasks).
    #[must_use]
    pub fn file(mut self, path: impl Into<String>, content: impl Into<Vec<u8>>) -> Exit {
        self.contents.insert(path.into(), content.into());
        self
    }

    /// Returns the standard output if it is complete. `None`: it was cut, its length is unknown, or it contains
    /// U+FFFD, the character that replaces invalid UTF-8.
    pub fn whole_stdout(&self) -> Option<&str> {
        whole(&self.stdout, self.stdout_bytes?)
    }

    /// Like [`whole_stdout`](Exit::whole_stdout), for the standard error.
    pub fn whole_stderr(&self) -> Option<&str> {
        whole(&self.stderr, self.stderr_bytes?)
    }

    /// Removes the fields that 0.1.7 lacks. Programs store exits, which would otherwise prevent a rollback.
    pub(super) fn for_level_three(self) -> Exit {
        Exit { stdout_bytes: None, stderr_bytes: None, is_out_of_memory: false, ..self }
    }

    /// Returns the end of a task that its entity has stopped.
    #[doc(hidden)]
    pub fn stopped() -> Exit {
        Exit::new(Verdict::Stopped, "its entity has stopped it")
    }

    /// Returns true if the command has exited with 0.
    pub fn is_success(&self) -> bool {
        self.verdict == Verdict::Succeeded
    }

    #[doc(hidden)]
    pub fn new(verdict: Verdict, reason: impl Into<String>) -> Exit {
        let (code, hostname, stdout, stderr) = Default::default();
        let (stdout_bytes, stderr_bytes, is_out_of_memory, files, contents) = Default::default();
        Exit {
            verdict,
            reason: reason.into(),
            code,
            hostname,
            stdout,
            stderr,
            stdout_bytes,
            stderr_bytes,
            is_out_of_memory,
            files,
            contents,
        }
    }

    /// Returns the end of a task with [`Task::at_most_once`] whose attempt is no longer known.
    #[doc(hidden)]
    pub fn lost() -> Exit {
        Exit::new(Verdict::Lost, "an attempt has begun, and its end is unknown")
    }
}
