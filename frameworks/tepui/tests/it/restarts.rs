//! Parts of a cluster that come in another order, or lose what was beside them.

use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use test_rig::ports;

use crate::daemons::{agent, master, stop};
use crate::support::{Program, TestDir, eventually};

#[test]
fn a_command_that_begins_before_the_master_is_run_when_that_is_there() {
    let place = TestDir::new();
    let address = ports::silent_address();
    let early = Program::start(place.tepui(&["run", "--master", &address, "exit 7"]));
    early.error_line(|line| line.contains("no master is running") && line.contains("trying again"));
    let port = format!("--port={}", address.rsplit(':').next().unwrap());
    let words = ["master", "--ip=127.0.0.1", &port];
    let (master, _) = place.daemon(&words);
    let agent = agent(&place, &address, "one", &["--resources=cpus:1;mem:256"]);
    let (ended, errors) = early.end();
    assert_eq!(ended.code(), Some(7), "{errors}");
    stop(agent);
    stop(master);
}

/// Starts a master that remembers its agents.
fn master_at(address: &str, place: &TestDir) -> Program {
    let work_dir = format!("--work-dir={}", place.path().join("master").display());
    let port = format!("--port={}", address.rsplit(':').next().unwrap());
    let words = ["master", "--ip=127.0.0.1", &port, &work_dir];
    place.daemon(&words).0
}

#[test]
fn running_tasks_are_listed_as_soon_as_the_master_has_restarted() {
    let place = TestDir::new();
    let address = ports::silent_address();
    let first = master_at(&address, &place);
    let agent = agent(&place, &address, "one", &["--resources=cpus:1;mem:256"]);
    let at = format!("--master={address}");
    let words = ["run", &at, "--json", "--name=lasting", "sleep 600"];
    let task = Program::start(place.tepui(&words));
    task.line(|line| line.contains("TASK_RUNNING"));
    stop(first);
    let second = master_at(&address, &place);
    let tasks = place.run(&["ps", "--json", &at]).json();
    assert_eq!(tasks[0]["name"], "lasting", "{tasks}");
    task.end_by(Signal::SIGTERM);
    stop(agent);
    stop(second);
}

#[test]
fn a_task_that_has_ended_is_remembered_when_the_master_starts_again() {
    let place = TestDir::new();
    let address = ports::silent_address();
    let first = master_at(&address, &place);
    let agent = agent(&place, &address, "one", &["--resources=cpus:1;mem:256"]);
    let at = format!("--master={address}");
    assert_eq!(place.run(&["run", &at, "--name=past", "true"]).code, Some(0));
    stop(first);
    let second = master_at(&address, &place);
    second.error_line(|line| line.contains("agent reregistered"));
    eventually("the agent has reported the task", || {
        let tasks = place.run(&["ps", "--all", "--json", &at]).json();
        tasks.to_string().contains("\"past")
    });
    stop(agent);
    stop(second);
}

/// Reads numbers that follow each other, one a line, until one is above `least`; returns the last.
fn count_on(program: &Program, mark: &str, mut last: u64, least: u64) -> u64 {
    program.line(|line| {
        let number = line.rsplit(' ').next().unwrap().parse().unwrap();
        assert_eq!((line.starts_with(mark), number), (true, last + 1), "{line}");
        last = number;
        last > least
    });
    last
}

#[test]
fn followers_continue_where_they_were_when_an_agent_restarts() {
    let place = TestDir::new();
    let (master, address) = master(&place, &[]);
    let at = format!("--master={address}");
    let port = format!("--port={}", ports::free::<1>()[0]);
    let work_dir = format!("--work-dir={}", place.path().join("work").display());
    let start = || {
        let words = ["agent", &at, "--ip=127.0.0.1", &port, &work_dir];
        place.daemon(&words).0
    };
    let first = start();
    let script = "i=0; while :; do i=$((i+1)); echo $i; sleep 0.01; done";
    let words = ["run", &at, "--checkpoint", "--json", "--name=talk", script];
    let talker = Program::start(place.tepui(&words));
    talker.line(|line| line.contains("TASK_RUNNING"));
    let one = Program::start(place.tepui(&["logs", &at, "-f", "talk"]));
    let all = Program::start(place.tepui(&["logs", &at, "-af", "talk"]));
    let before = [count_on(&one, "", 0, 10), count_on(&all, "talk-", 0, 10)];
    first.end_by(Signal::SIGKILL);
    for follower in [&one, &all] {
        follower.error_line(|line| line.contains("trying again"));
    }
    let second = start();
    count_on(&one, "", before[0], before[0] + 200);
    count_on(&all, "talk-", before[1], before[1] + 200);
    talker.end_by(Signal::SIGTERM);
    assert!(one.end().0.success(), "it ends with the task");
    drop(all);
    stop(second);
    stop(master);
}

#[test]
fn a_daemon_goes_on_when_the_reader_of_its_log_has_ended() {
    let place = TestDir::new();
    let address = ports::silent_address();
    let port = format!("--port={}", address.rsplit(':').next().unwrap());
    let mut command = place.tepui(&["master", "--ip=127.0.0.1", &port, "--log-level=debug"]);
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    drop(child.stderr.take());
    let at = format!("--master={address}");
    // Every question is a line of the log.
    let mut answered = 0;
    eventually("three questions are answered", || {
        answered += usize::from(place.run(&["status", &at]).code == Some(0));
        answered == 3
    });
    kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(0));
}
