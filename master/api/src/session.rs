//! Sessions: a process that runs next to a task, and its client.
//!
//! Both sides use flow control: each piece of data is acknowledged when it was processed, so that
//! no data accumulates between a fast process and a slow terminal.

use libproc::{Pid, protocol};
use serde::{Deserialize, Serialize};

use crate::executor::Exit;

protocol! {
    /// Messages to a session from its client.
    pub protocol Sessioning {
        /// Input for the process. Empty data closes the input. Replies when the process can receive
        /// more.
        message Input {
            #[serde(with = "serde_bytes")]
            data: Vec<u8>,
        } -> ();
        /// Changes the size of the terminal.
        message Resize { window: Window };
        /// Sends a signal to the process group.
        message Signal { signal: i32 };
    }
}

protocol! {
    /// Messages from a session to its client. The session ends when the client exits.
    pub protocol Attending {
        /// Output of the process, at most [`PIECE_MAX`] bytes. The client replies when it can
        /// receive more.
        message Wrote {
            stream: Stream,
            #[serde(with = "serde_bytes")]
            data: Vec<u8>,
        } -> ();
        /// The process has ended, and all of its output was sent.
        message Ended { exit: Exit };
    }
}

/// Maximum size of a piece of output in bytes.
pub const PIECE_MAX: usize = 256 << 10;

/// Size of a terminal in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// Number of lines.
    pub rows: u16,
    /// Number of characters per line.
    pub columns: u16,
}

impl Window {
    /// Default size, if the size of the terminal is unknown.
    pub const USUAL: Window = Window { rows: 24, columns: 80 };
}

/// A session attached to a running task.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Attached {
    /// Process of the session.
    pub session: Pid<Sessioning>,
    /// True if the task has a terminal and receives the input of the session.
    pub terminal: bool,
}

/// A copy of files between a task and the client of a session. Both sides use tar archives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileCopy {
    /// Path in the container of the task. Relative paths begin at the sandbox. File names can have any bytes.
    #[serde(with = "serde_bytes")]
    pub path: Vec<u8>,
    /// Direction of the copy.
    pub direction: CopyDirection,
}

/// Direction of a [`FileCopy`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyDirection {
    /// The session sends an archive with the file or directory.
    FromTask,
    /// The client sends an archive with one file or directory, which becomes the path or is put into that directory.
    ToTask,
    /// The client sends the content of a file; or an archive, if the path is a directory.
    InputToTask,
}

/// Output stream of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stream {
    /// Standard output. On a terminal, it includes standard error.
    Stdout,
    /// Standard error.
    Stderr,
}

/// The reason why a session could not be started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum SessionError {
    /// The agent does not know the task.
    #[error("the agent does not know this task")]
    UnknownTask,
    /// The task has ended, or its container has not started yet.
    #[error("the task is not running")]
    NotRunning,
    /// The agent has reached its limit for sessions.
    #[error("the agent has reached its limit for sessions: close another one or try again later")]
    TooMany,
    /// The command could not be started, for this reason.
    #[error("{0}")]
    Refused(String),
}
