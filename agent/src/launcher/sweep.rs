//! Ends executors whose zygote was killed. Since they have no parent that tracks them, this
//! searches the whole process table, and verifies that a process belongs to an executor.

use std::{fs, path::Path, time::Duration};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use small_code::SortedSet;
use tracing::warn;

use super::processes::{self, Process};

/// Maximum number of searches. Each finds processes that were forked during the previous one.
const ROUNDS_MAX: u32 = 50;
/// Maximum number of searches for which executors stay stopped. The first process of a pid namespace only exits when
/// all others are reaped, which a stopped parent does not do.
const ROUNDS_STOPPED: u32 = 25;
/// Pause between two searches.
const PAUSE: Duration = Duration::from_millis(20);

/// Kills executors, given with their sandboxes, and all of their descendants.
///
/// An executor adopts its orphaned descendants. So it is first stopped and only killed when all
/// processes below it have exited. If it has exited with the zygote, only its session and the
/// descendants of that are found.
///
/// The id of an exited executor may have been reused. It is only trusted once a process of its
/// session has had the sandbox as working directory.
pub(crate) async fn kill_all(executors: Vec<(u32, &Path)>) {
    if executors.is_empty() {
        return;
    }
    let mut roots = SortedSet::new();
    for round in 0..ROUNDS_MAX {
        let table = match processes::scan() {
            Ok(table) => table,
            Err(error) => {
                send(Signal::SIGKILL, &Vec::from_iter(roots)); // they may be stopped
                return warn!(%error, "could not find executors that have lost their zygote");
            }
        };
        // A root is kept while its session exists: the process that identified it may be killed first.
        roots.retain(|pid| table.iter().any(|process| process.session == *pid));
        let found = executors
            .iter()
            .map(|(pid, sandbox)| (Pid::from_raw(*pid as i32), *sandbox))
            .filter(|(pid, sandbox)| is_executor(&table, *pid, sandbox));
        roots.extend(found.map(|(pid, _)| pid));
        let family = processes::family(&table, &roots);
        if family.is_empty() {
            return;
        }
        let (living, below): (Vec<Pid>, Vec<Pid>) =
            family.into_iter().partition(|pid| roots.contains(pid));
        let is_last = below.is_empty() || round >= ROUNDS_STOPPED;
        if !is_last {
            send(Signal::SIGSTOP, &living);
        }
        send(Signal::SIGKILL, &below);
        if is_last {
            send(Signal::SIGKILL, &living);
        }
        tokio::time::sleep(PAUSE).await;
    }
    warn!(
        executors = executors.len(),
        "could not kill all processes of executors that have lost their zygote"
    );
}

fn send(signal: Signal, pids: &[Pid]) {
    for pid in pids {
        let _ = kill(*pid, signal); // may have exited
    }
}

/// Returns whether the session of `pid` was started in `sandbox`.
fn is_executor(table: &[Process], pid: Pid, sandbox: &Path) -> bool {
    let in_sandbox = |process: &Process| {
        fs::read_link(format!("/proc/{}/cwd", process.pid)).is_ok_and(|cwd| cwd == sandbox)
    };
    table.iter().filter(|process| process.session == pid).any(in_sandbox)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::{Command, Stdio};
    use std::time::Instant;

    use super::*;

    #[tokio::test]
    async fn executor_that_has_left_its_sandbox_is_killed_after_its_child() {
        let directory = tempfile::tempdir().unwrap();
        let sandbox = directory.path().canonicalize().unwrap();
        let line = "sleep 100 & cd /; echo started; exec sleep 100";
        let mut executor = Command::new("setsid")
            .args(["sh", "-c", line])
            .current_dir(&sandbox)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut output = BufReader::new(executor.stdout.take().unwrap());
        output.read_line(&mut String::new()).unwrap();
        kill_all(vec![(executor.id(), &sandbox)]).await;
        let deadline = Instant::now() + Duration::from_secs(10);
        while executor.try_wait().unwrap().is_none() && Instant::now() < deadline {
            tokio::time::sleep(PAUSE).await;
        }
        let has_exited = executor.try_wait().unwrap().is_some();
        let _ = executor.kill();
        executor.wait().unwrap();
        assert!(has_exited);
    }
}
