//! Work that nobody can take over ends with the process of its owner.

use nix::sys::signal::Signal;

use crate::support::{Cluster, eventually};

#[test]
fn tasks_of_a_killed_framework_without_a_state_end() {
    let cluster = Cluster::start(&["--agents=1"]);
    let sleepers = || cluster.place.processes_with(&["sleep", "1000"]);
    let framework = cluster.start_program(&["example", "sleepers", "--tasks=1", "--seconds=1000"]);
    eventually("the task runs", || !sleepers().is_empty());
    framework.end_by(Signal::SIGKILL);
    eventually("the task ends", || sleepers().is_empty());
}
