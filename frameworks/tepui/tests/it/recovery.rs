//! Agents that are killed and restarted while real tasks keep running.

use std::collections::BTreeSet;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::Value as Json;
use test_rig::{PATIENCE, assert_contains, eventually, processes, retry};

use crate::daemons::{master, stop};
use crate::support::{Program, TestDir};

/// Number of tasks that survive the agent.
const TASKS: usize = 200;
/// Starts an agent with its own work directory. Returns the agent and its port.
fn agent(place: &TestDir, master: &str, port: &str, flags: &[&str]) -> (Program, String) {
    agent_at("127.0.0.1", place, master, port, flags, &[])
}

/// Starts an agent, and waits until it has registered and logged these texts, in any order.
fn agent_at(
    ip: &str,
    place: &TestDir,
    master: &str,
    port: &str,
    flags: &[&str],
    logged: &[&str],
) -> (Program, String) {
    let work_dir = format!("--work-dir={}", place.path().join("agent").display());
    let (master, port) = (format!("--master={master}"), format!("--port={port}"));
    let resources = "--resources=cpus:100;mem:100000;disk:100";
    let words = ["agent", &format!("--ip={ip}"), &port, &master, &work_dir, resources];
    let program = Program::start(place.tepui(&[&words, flags].concat()));
    let pid = format!("agent@{ip}:");
    let upid = program.line(|line| line.starts_with(&pid));
    let mut missing = [logged, &["registered with master"]].concat();
    program.error_line(|line| {
        missing.retain(|text| !line.contains(text));
        missing.is_empty()
    });
    let port = upid.trim_start_matches(&pid).to_owned();
    (program, port)
}

fn agent_id(place: &TestDir, at: &str) -> String {
    let agents = place.run(&["agents", "--json", at]).json();
    let agents = agents.as_array().unwrap();
    assert_eq!(agents.len(), 1, "{agents:?}");
    agents[0]["id"].as_str().unwrap().to_owned()
}

/// Waits until the master lists exactly this number of running tasks.
fn await_running(place: &TestDir, at: &str, tasks: usize) {
    retry(&format!("{tasks} tasks run"), PATIENCE, || {
        let all = place.run(&["ps", "--json", at]).json();
        let all = all.as_array().unwrap().iter();
        let running = all.filter(|task| task["state"] == "TASK_RUNNING").count();
        (running == tasks).then_some(()).ok_or(running)
    });
}

fn await_file(path: &Path) {
    eventually(&format!("{} exists", path.display()), || path.exists());
}

/// Returns the processes that run `sleep` with the number of seconds used by this test.
fn sleepers(place: &TestDir) -> BTreeSet<i32> {
    let line = ["sleep".to_owned(), sleep_of(place)];
    let sleeps = |pid: &i32| processes::words(*pid) == line;
    processes::pids().filter(sleeps).collect()
}

fn sleep_of(place: &TestDir) -> String {
    let name = place.path().to_string_lossy();
    let sum: u32 = name.bytes().fold(0, |sum, byte| (sum * 31 + u32::from(byte)) % 100_000);
    format!("1{sum:05}")
}

#[test]
fn tasks_survive_a_killed_agent_and_are_reported_once() {
    let place = TestDir::new();
    let (master, address) = master(&place, &[]);
    let at = format!("--master={address}");
    let (first, port) = agent(&place, &address, "0", &["--attributes=rack:one"]);
    let id = agent_id(&place, &at);

    let (count, seconds) = (format!("--instances={TASKS}"), sleep_of(&place));
    let words = ["run", &at, "--checkpoint", "--json", "--mem=1", &count, "--"];
    let sleepers_run = Program::start(place.tepui(&[&words[..], &["sleep", &seconds]].concat()));
    let (go, gone) = (place.path().join("go"), place.path().join("gone"));
    let (go_text, gone_text) = (go.display(), gone.display());
    let line = format!("while ! [ -e {go_text} ]; do sleep 0.05; done; touch {gone_text}; exit 7");
    let words = ["run", &at, "--checkpoint", "--json", &line];
    let ends_meanwhile = Program::start(place.tepui(&words));
    let bound = Program::start(place.tepui(&["run", &at, "--json", "--name=bound", "sleep 1000"]));
    await_running(&place, &at, TASKS + 2);
    let before = sleepers(&place);
    assert_eq!(before.len(), TASKS);

    first.signal(Signal::SIGKILL);
    drop(first);
    std::fs::write(&go, "").unwrap();
    await_file(&gone);
    let (second, _) = agent(&place, &address, &port, &["--attributes=rack:two"]);

    assert_eq!(agent_id(&place, &at), id);
    let (ended, _) = ends_meanwhile.end();
    assert_eq!(ended.code(), Some(7));
    let (lost, _) = bound.end();
    assert_eq!(lost.code(), Some(125), "a task without checkpoints ends with its agent");
    await_running(&place, &at, TASKS);
    assert_eq!(sleepers(&place), before);

    // Tasks started by the second agent survive as well, also when it is stopped in order.
    assert_eq!(place.run(&["run", &at, "--checkpoint", "exit 3"]).code, Some(3));
    stop(second);
    assert_eq!(sleepers(&place), before);
    let (third, _) = agent(&place, &address, &port, &[]);
    assert_eq!(agent_id(&place, &at), id);
    await_running(&place, &at, TASKS);
    let tasks = place.run(&["ps", "--json", &at]).json();
    let task = tasks[0]["id"].as_str().unwrap();
    assert_eq!(place.run(&["kill", &at, task]).code, Some(0));
    await_running(&place, &at, TASKS - 1);

    sleepers_run.end_by(Signal::SIGINT);
    eventually("no task is left", || sleepers(&place).is_empty());
    stop(third);
    stop(master);
    eventually("no process is left", || place.processes().is_empty());
}

#[test]
fn executors_reconnect_to_an_agent_at_another_port_or_address() {
    let place = TestDir::new();
    let (master, address) = master(&place, &[]);
    let at = format!("--master={address}");
    let (mut agent, _) = agent(&place, &address, "0", &[]);
    let seconds = sleep_of(&place);
    // The time limit needs an executor.
    let limit = "--max-completion-time=1hrs";
    let words = ["run", &at, "--checkpoint", limit, "--", "sleep", &seconds];
    let run = Program::start(place.tepui(&words));
    await_running(&place, &at, 1);
    let before = sleepers(&place);
    // The executor keeps the credentials that it got from the first agent.
    for ip in ["127.0.0.1", "127.0.0.2"] {
        agent.signal(Signal::SIGKILL);
        drop(agent);
        let logged = ["executor registered"];
        (agent, _) = agent_at(ip, &place, &address, "0", &[], &logged);
        assert_eq!(sleepers(&place), before);
    }
    run.signal(Signal::SIGINT);
    assert_eq!(run.end().0.code(), Some(130));
    stop(agent);
    stop(master);
}

#[test]
fn damaged_checkpoints_are_reported_and_can_be_discarded() {
    let place = TestDir::new();
    let (master, address) = master(&place, &[]);
    let at = format!("--master={address}");
    let (first, port) = agent(&place, &address, "0", &[]);
    let id = agent_id(&place, &at);
    let words = ["run", &at, "--checkpoint", "--json", "--", "sleep", &sleep_of(&place)];
    let sleeper = Program::start(place.tepui(&words));
    await_running(&place, &at, 1);
    first.signal(Signal::SIGKILL);
    drop(first);
    let file = place.path().join("agent").join("checkpoints");
    let whole = std::fs::read(&file).unwrap();
    // Most of the file is preallocated space.
    std::fs::write(&file, &whole[..8 << 10]).unwrap();

    let work_dir = format!("--work-dir={}", place.path().join("agent").display());
    let flag = format!("--port={port}");
    let words = ["agent", "--ip=127.0.0.1", &at, &work_dir, &flag];
    let refused = place.run(&words);
    assert_eq!(refused.code, Some(1));
    assert_contains!(refused.stderr, "--recover=cleanup");
    assert!(!refused.stderr.contains("panicked"), "{}", refused.stderr);
    assert_eq!(sleepers(&place).len(), 1, "it ends nothing by itself");

    let cleaned = place.run(&[&words[..], &["--recover=cleanup"]].concat());
    assert_eq!(cleaned.code, Some(0), "{}", cleaned.stderr);
    assert!(sleepers(&place).is_empty());
    let (second, _) = agent(&place, &address, &port, &[]);
    let agents: Json = place.run(&["agents", "--json", &at]).json();
    assert!(agents.as_array().unwrap().iter().any(|agent| agent["id"] != id.as_str()));
    drop(sleeper);
    stop(second);
    stop(master);
}

#[test]
fn tasks_outside_of_containers_survive_the_change_to_containers() {
    let place = TestDir::new();
    let (master, address) = master(&place, &[]);
    let at = format!("--master={address}");
    let (first, port) = agent(&place, &address, "0", &["--containerizer=posix"]);
    let words = ["run", &at, "--checkpoint", "--json", "echo here > file; sleep 1000"];
    let runs = Program::start(place.tepui(&words));
    await_running(&place, &at, 1);
    first.signal(Signal::SIGKILL);
    drop(first);
    let (second, _) = agent(&place, &address, &port, &[]);
    await_running(&place, &at, 1);
    let tasks = place.run(&["ps", "--json", &at]).json();
    let task = tasks[0]["id"].as_str().unwrap();
    let seen = place.run(&["exec", &at, task, "--", "cat", "file"]);
    assert_eq!((seen.code, seen.text()), (Some(0), "here\n".to_owned()));
    assert_eq!(place.run(&["kill", &at, task]).code, Some(0));
    runs.end();
    stop(second);
    stop(master);
}

#[test]
fn restarted_agent_does_not_assign_a_gpu_twice() {
    let place = TestDir::new();
    let (master, address) = master(&place, &[]);
    let at = format!("--master={address}");
    let folder = place.path().join("cdi");
    std::fs::create_dir(&folder).unwrap();
    // The files of these GPUs have the numbers of /dev/zero and /dev/full.
    let gpu = |name: u32, minor: u32| {
        format!(
            "- name: '{name}'\n  annotations: {{model: H200}}\n  containerEdits:\n    \
             deviceNodes: [{{path: /dev/gpu{name}, type: c, major: 1, minor: {minor}}}]\n"
        )
    };
    let kind = "cdiVersion: 0.6.0\nkind: nvidia.com/gpu\ndevices:\n";
    let text = [kind, &gpu(0, 5), &gpu(1, 7)].concat();
    std::fs::write(folder.join("gpus.yaml"), text).unwrap();
    let cdi = format!("--cdi-dirs={}", folder.display());
    let free = || {
        let gpus = place.run(&["agents", "--gpus", "--json", &at]).json();
        assert_eq!((&gpus[0]["model"], &gpus[0]["gpus"]), (&"H200".into(), &2.into()));
        gpus[0]["free"].as_u64().unwrap()
    };

    let (first, port) = agent(&place, &address, "0", &[&cdi]);
    assert_eq!(free(), 2);
    let (new, kept) = (place.path().join("new"), place.path().join("kept"));
    let (new_text, kept_text) = (new.display(), kept.display());
    let line =
        format!("echo $NVIDIA_VISIBLE_DEVICES > {new_text}; mv {new_text} {kept_text}; sleep 1000");
    let words = ["run", &at, "--checkpoint", "--gpus=1", &line];
    let holder = Program::start(place.tepui(&words));
    await_file(&kept);
    assert_eq!(free(), 1);
    first.signal(Signal::SIGKILL);
    drop(first);

    let (second, _) = agent(&place, &address, &port, &[&cdi]);
    let line = "echo $NVIDIA_VISIBLE_DEVICES";
    let other = place.run(&["run", &at, "--gpus=1", "--constraint=gpu:IS:H200", line]);
    assert_eq!((other.code, other.text().as_str()), (Some(0), "1\n"));
    assert_eq!(std::fs::read_to_string(&kept).unwrap(), "0\n");
    assert_eq!(free(), 1);
    holder.end_by(Signal::SIGINT);
    stop(second);
    stop(master);
}
