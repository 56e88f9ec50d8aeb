//! Finds orphans of executors without searching the process table.
//!
//! Every executor is a *child subreaper* (`prctl(2)`), which adopts orphaned descendants. So while
//! an executor runs, all processes that it ever started stay below it, in whatever session they
//! are. When it exits, its children become children of the zygote at the same moment. Each child of
//! the zygote is therefore either an executor or an **orphan** of an exited one, and killing
//! orphans until there are none ends all processes of an executor. Usually there are none, which
//! only costs reading a short list for several exits at once.
//!
//! It cannot hit unrelated processes: the id of a child is not reused until it has been reaped.

use std::{
    fs::File,
    io,
    os::{
        fd::{AsRawFd, RawFd},
        unix::fs::FileExt,
    },
    time::{Duration, Instant},
};

use nix::{
    sys::signal::{Signal, kill, killpg},
    unistd::{Pid, getpgid, getpgrp},
};
use small_code::SortedMap;
use tracing::warn;

use super::processes;

/// Maximum time to wait for a killed orphan. A process in uninterruptible sleep, for example on an
/// unreachable network file system, may never exit.
const DEATH_MAX: Duration = Duration::from_secs(5);

/// Finds and kills orphans.
#[derive(Debug)]
pub(super) struct Orphans {
    /// The kernel's list of child processes. `None`: not supported by this kernel.
    children: Option<File>,
    /// Orphans that have been killed but not reaped, with the time of the signal.
    killed: SortedMap<Pid, Instant>,
}

impl Orphans {
    /// Opens the list of children of the calling thread, which must be the only one.
    pub(super) fn open() -> Orphans {
        let me = Pid::this();
        let children = File::open(format!("/proc/self/task/{me}/children")).ok();
        Orphans { children, killed: SortedMap::new() }
    }

    /// Returns the descriptor, which children must close.
    pub(super) fn descriptor(&self) -> Option<RawFd> {
        self.children.as_ref().map(File::as_raw_fd)
    }

    /// Removes a child that has been reaped.
    pub(super) fn reaped(&mut self, child: Pid) {
        self.killed.remove(&child);
    }

    /// Kills all children for which `is_executor` returns false. Returns whether all orphans have
    /// exited or been given up. Otherwise, call it again when the next child has exited.
    ///
    /// # Errors
    /// The children cannot be determined.
    pub(super) fn kill(
        &mut self,
        is_executor: impl Fn(Pid) -> bool,
        now: Instant,
    ) -> io::Result<bool> {
        let mut all_gone = true;
        for child in self.children()? {
            if is_executor(child) {
                continue;
            }
            match self.killed.get(&child) {
                Some(since) if now.duration_since(*since) >= DEATH_MAX => {}
                Some(_) => all_gone = false,
                None => {
                    kill_group_of(child);
                    self.killed.insert(child, now);
                    all_gone = false;
                }
            }
        }
        Ok(all_gone)
    }

    /// Returns the children of this process. The kernel's list may skip entries if children are
    /// reaped while it is read, which cannot happen here.
    fn children(&self) -> io::Result<Vec<Pid>> {
        let Some(file) = &self.children else {
            let me = Pid::this();
            let mut children = processes::scan()?;
            children.retain(|process| process.parent == me);
            return Ok(children.into_iter().map(|process| process.pid).collect());
        };
        let mut text = Vec::new();
        let mut chunk = [0; 4096];
        loop {
            let length = file.read_at(&mut chunk, text.len() as u64)?;
            if length == 0 {
                break;
            }
            text.extend_from_slice(&chunk[..length]);
        }
        let numbers = text
            .split(|byte| *byte == b' ')
            .filter_map(|word| std::str::from_utf8(word).ok().and_then(|word| word.parse().ok()));
        Ok(numbers.map(Pid::from_raw).collect())
    }
}

/// Kills an orphan together with its process group, so that processes that fork quickly end
/// together. The group belongs to the session of the executor, since groups never span sessions.
/// The own group is excluded.
fn kill_group_of(stray: Pid) {
    if let Ok(group) = getpgid(Some(stray))
        && group != getpgrp()
    {
        let _ = killpg(group, Signal::SIGKILL); // may have exited
    }
    if let Err(error) = kill(stray, Signal::SIGKILL) {
        warn!(%stray, %error, "could not kill an orphaned process");
    }
}
