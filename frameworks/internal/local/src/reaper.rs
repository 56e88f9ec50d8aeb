//! Waits for the processes of a local cluster, and for processes that they leave behind.
//!
//! This process becomes the parent of all orphans of its children. So it can wait for everything
//! that they have started, and a stopped cluster is completely gone.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, timeout_at};

use crate::member::{Exit, Member};

/// Time for a process to exit after SIGTERM. Agents wait for their tasks: those in images have 10 s by default.
const GRACE: Duration = Duration::from_secs(15);
/// Time for a process to exit after SIGKILL.
const KILLED: Duration = Duration::from_secs(5);

/// Waits for child processes.
pub struct Reaper {
    died: tokio::signal::unix::Signal,
    /// Tells the user that a process had to be killed.
    note: fn(&str),
}

impl Reaper {
    /// Becomes the parent of orphans. Called before any process is started. `note` receives messages for the user.
    ///
    /// # Errors
    /// Fails if the operating system refuses.
    pub fn new(note: fn(&str)) -> Result<Reaper> {
        prctl::set_child_subreaper(true).context("could not become a subreaper")?;
        let died = signal(SignalKind::child()).context("could not handle signals")?;
        Ok(Reaper { died, note })
    }

    /// Waits for the next child that exits.
    pub async fn next(&mut self) -> (i32, Exit) {
        loop {
            match reap() {
                Ok(Some(ended)) => return ended,
                Ok(None) | Err(_) => drop(self.died.recv().await),
            }
        }
    }

    /// Stops processes with SIGTERM, then with SIGKILL. Leaves other children that exit meanwhile
    /// to their callers.
    pub async fn end(&mut self, members: &mut [Member]) {
        for (how, wait) in [(Signal::SIGTERM, GRACE), (Signal::SIGKILL, KILLED)] {
            let until = Instant::now() + wait;
            note_ended(members);
            for member in members.iter().filter(|member| member.is_running()) {
                if how == Signal::SIGKILL {
                    let (name, seconds) = (member.name(), GRACE.as_secs());
                    (self.note)(&format!("{name} did not end within {seconds} s and is killed"));
                }
                member.signal(how);
            }
            while members.iter().any(Member::is_running) {
                if timeout_at(until, self.died.recv()).await.is_err() {
                    break;
                }
                note_ended(members);
            }
        }
    }

    /// Stops all remaining children with SIGTERM, then with SIGKILL.
    pub async fn end_orphans(&mut self) {
        for (how, wait) in [(Signal::SIGTERM, GRACE), (Signal::SIGKILL, KILLED)] {
            let until = Instant::now() + wait;
            for pid in children(std::process::id().cast_signed()) {
                let _ = kill(Pid::from_raw(pid), how); // a child's process id cannot be reused yet
            }
            loop {
                match reap() {
                    Ok(Some(_)) => {}
                    Ok(None) if timeout_at(until, self.died.recv()).await.is_ok() => {}
                    Ok(None) => break,
                    Err(_) => return, // no children
                }
            }
        }
    }
}

/// Records which processes have exited.
fn note_ended(members: &mut [Member]) {
    for member in members.iter_mut().filter(|member| member.is_running()) {
        let state = waitpid(Pid::from_raw(member.pid()), Some(WaitPidFlag::WNOHANG));
        if !matches!(state, Ok(WaitStatus::StillAlive) | Err(Errno::EINTR)) {
            member.has_ended();
        }
    }
}

/// Returns a child that has exited, if there is one. Fails if there are no children.
fn reap() -> nix::Result<Option<(i32, Exit)>> {
    loop {
        return Ok(match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) => Some((pid.as_raw(), Exit::Code(code))),
            Ok(WaitStatus::Signaled(pid, signal, _)) => {
                Some((pid.as_raw(), Exit::Signal(signal as i32)))
            }
            Ok(WaitStatus::StillAlive) => None,
            Ok(_) | Err(Errno::EINTR) => continue, // stopped or continued, not exited
            Err(errno) => return Err(errno),
        });
    }
}

/// Returns the process ids of all children of a process.
pub fn children(parent: i32) -> Vec<i32> {
    let threads = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
    let lists =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    let pids = |list: String| -> Vec<i32> {
        list.split_whitespace().filter_map(|pid| pid.parse().ok()).collect()
    };
    lists.flat_map(pids).collect()
}
