//! Finds the zygotes of earlier agents and their running executors.

use std::{
    io::{self, ErrorKind, Write},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    time::Duration,
};

use super::{
    wire::{Frames, Report, Request, encode},
    zygote_socket,
};

/// Maximum time for the reply of a zygote.
const INTRODUCTION_MAX: Duration = Duration::from_secs(10);

/// A zygote of an earlier agent.
pub(super) struct EarlierZygote {
    /// Connection in non-blocking mode.
    pub(super) socket: UnixStream,
    /// Messages that followed the list of executors.
    pub(super) frames: Frames,
    /// Running executors, and those that have exited without an agent.
    pub(super) executors: Vec<RecoveredExecutor>,
}

/// An executor of an earlier agent.
pub(super) struct RecoveredExecutor {
    pub(super) container_id: String,
    pub(super) pid: u32,
    pub(super) sandbox: PathBuf,
}

/// Finds all zygotes. Those that do not reply are ignored, and end by themselves after their
/// timeout.
///
/// # Errors
/// The directory of sockets cannot be read.
pub(super) fn find(directory: &Path) -> io::Result<Vec<EarlierZygote>> {
    let mut formers = Vec::new();
    for (path, socket) in zygote_socket::connect_all(directory)? {
        match meet(socket) {
            Ok(former) => formers.push(former),
            Err(error) => {
                tracing::warn!(zygote_socket = %path.display(), %error, "the launcher of a previous agent does not respond");
            }
        }
    }
    Ok(formers)
}

fn meet(mut socket: UnixStream) -> io::Result<EarlierZygote> {
    socket.set_read_timeout(Some(INTRODUCTION_MAX))?;
    socket.set_write_timeout(Some(INTRODUCTION_MAX))?;
    say(&mut socket, &Request::Adopt)?;
    let (mut frames, mut executors) = (Frames::default(), Vec::new());
    loop {
        match hear(&mut socket, &mut frames)? {
            Report::Runs { container_id, pid, sandbox } => {
                executors.push(RecoveredExecutor { container_id, pid, sandbox })
            }
            Report::EndOfList => break,
            // Reports for the previous agent.
            Report::Launched { .. }
            | Report::Refused { .. }
            | Report::Exited { .. }
            | Report::NotExecuted { .. }
            | Report::Listening { .. } => {}
        }
    }
    socket.set_nonblocking(true)?;
    Ok(EarlierZygote { socket, frames, executors })
}

/// Sends a request to a zygote, and waits until it has been written.
pub(super) fn say(socket: &mut UnixStream, request: &Request) -> io::Result<()> {
    socket.write_all(&encode(request).map_err(io::Error::other)?)
}

/// Waits for the next report of a zygote.
pub(super) fn hear(socket: &mut UnixStream, frames: &mut Frames) -> io::Result<Report> {
    loop {
        if let Some(report) = frames.next().map_err(io::Error::other)? {
            return Ok(report);
        }
        if frames.read_from(socket)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
}
