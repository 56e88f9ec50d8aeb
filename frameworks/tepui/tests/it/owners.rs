//! Work that nobody can take over ends with the process of its owner.

use nix::sys::signal::Signal;
use test_rig::processes;

use crate::support::{Cluster, eventually};

#[test]
fn tasks_of_a_killed_framework_without_a_state_end() {
    let cluster = Cluster::start(&["--agents=1"]);
    // Tasks do not inherit the mark of the test.
    let seconds = format!("1000.{}1", std::process::id());
    let is_task = |pid: i32| processes::words(pid) == ["sleep", seconds.as_str()];
    let sleepers = || Vec::from_iter(processes::pids().filter(|pid| is_task(*pid)));
    let framework =
        cluster.start_program(&["example", "sleepers", "--tasks=1", "--seconds", &seconds]);
    eventually("the task runs", || !sleepers().is_empty());
    framework.end_by(Signal::SIGKILL);
    eventually("the task ends", || sleepers().is_empty());
}
