//! The child processes and the priority of a thread of actors. Linux records which thread has started a process.

use std::fs;
use std::path::Path;

use rustix::process::{Pid, Signal, WaitOptions, kill_process, setpriority_process, waitpid};

/// The niceness with the lowest priority.
const NICEST: i32 = 19;

/// A thread of this process.
#[derive(Clone, Copy)]
pub(crate) struct OsThread(Pid);

impl OsThread {
    /// Returns the calling thread. `None`: `/proc` is missing, or has the ids of another namespace.
    pub(crate) fn current() -> Option<OsThread> {
        let link = fs::read_link("/proc/thread-self").ok()?;
        let id = link.to_str()?.strip_prefix(&format!("{}/task/", std::process::id()))?;
        parse_id(id).map(OsThread)
    }

    /// Makes its children end if this program is killed.
    pub(crate) fn guarded(self) -> OsThread {
        crate::orphans::watch(self.0);
        self
    }

    /// Leaves the CPUs to all other threads. Only root could undo this.
    pub(crate) fn lower_priority(self) {
        let _ = setpriority_process(Some(self.0), NICEST); // the thread may have ended
    }

    /// Kills the processes that this thread has started, with their descendants. Returns the former.
    pub(crate) fn kill_children(self) -> Vec<Pid> {
        let thread = format!("/proc/self/task/{}", self.0.as_raw_nonzero());
        children_of(Path::new(&thread)).into_iter().filter(|child| kill_tree(*child)).collect()
    }

    /// Like [`kill_children`](OsThread::kill_children), and blocks until they have released their ports and files.
    pub(crate) fn end_children(self) {
        for child in self.kill_children() {
            let _ = waitpid(Some(child), WaitOptions::empty()); // tokio may have reaped it
        }
    }
}

pub(crate) fn parse_id(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok()?)
}

/// Returns the children of the thread with this directory in `/proc`.
pub(crate) fn children_of(thread: &Path) -> Vec<Pid> {
    let ids = fs::read_to_string(thread.join("children")).unwrap_or_default();
    ids.split_whitespace().filter_map(parse_id).collect()
}

/// Kills a process and its descendants. Returns false if it has ended, or belongs to another user.
pub(crate) fn kill_tree(process: Pid) -> bool {
    // A suspended process does not replace the children that are killed.
    if kill_process(process, Signal::STOP).is_err() {
        return false;
    }
    let threads = fs::read_dir(format!("/proc/{}/task", process.as_raw_nonzero()));
    for child in threads.into_iter().flatten().flatten().flat_map(|it| children_of(&it.path())) {
        kill_tree(child);
    }
    kill_process(process, Signal::KILL).is_ok()
}
