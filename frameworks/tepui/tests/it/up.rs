//! `tepui up`: starting, using and stopping clusters.

use std::net::TcpListener;
use std::os::unix::process::ExitStatusExt as _;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use test_rig::assert_contains;

use crate::support::{Cluster, Program, TestDir, eventually, finish};

#[test]
fn ctrl_c_stops_the_cluster_without_leftovers() {
    let mut cluster = Cluster::start(&["--agents=2"]);
    assert_eq!(cluster.run(&["agents", "--json"]).json().as_array().unwrap().len(), 2);
    // Master, two agents, two zygotes, and `tepui` itself. Zygotes briefly fork a process to test
    // features.
    assert!(cluster.place.processes().len() >= 6);
    let up = cluster.up.take().unwrap();
    let (status, errors) = up.end_by(Signal::SIGINT);
    assert!(status.success(), "{errors}");
    assert_eq!(cluster.place.processes(), Vec::<i32>::new());
    assert_eq!(cluster.place.left(), Vec::<String>::new());
}

#[test]
fn cluster_stops_when_all_of_its_processes_receive_sigterm() {
    let mut cluster = Cluster::start(&["--agents=2"]);
    let up = cluster.up.take().unwrap();
    for pid in cluster.place.processes() {
        let _ = kill(Pid::from_raw(pid), Signal::SIGTERM); // may have exited with another one
    }
    let (_, errors) = up.end();
    assert!(!errors.contains("killed"), "{errors}");
    assert_eq!(cluster.place.processes(), Vec::<i32>::new());
}

#[test]
fn stopped_cluster_ends_its_tasks() {
    let mut cluster = Cluster::start(&["--agents=1"]);
    let (program, _) = cluster.sleeper(&[]);
    let up = cluster.up.take().unwrap();
    let (status, errors) = up.end_by(Signal::SIGTERM);
    assert!(status.success(), "{errors}");
    program.end_by(Signal::SIGKILL);
    assert_eq!(cluster.place.processes(), Vec::<i32>::new());
}

#[test]
fn cluster_for_a_command_returns_its_exit_code() {
    let place = TestDir::new();
    let script = "echo $TEPUI_MASTER; tepui run -- echo hello; exit 7";
    let done = place.run(&["up", "--port=0", "--agents=1", "--", script]);
    assert_eq!(done.code, Some(7), "{}", done.stderr);
    let text = done.text();
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[0].starts_with("127.0.0.1:"), "{text}");
    assert_eq!(&lines[1..], ["hello"]);
    assert_eq!((place.processes(), place.left()), (vec![], vec![]));
}

#[test]
fn missing_command_exits_with_127() {
    let place = TestDir::new();
    let done = place.run(&["up", "--port=0", "--agents=1", "--", "/no/such", "thing"]);
    assert_eq!(done.code, Some(127));
    assert!(done.stderr.contains("/no/such"), "{}", done.stderr);
}

#[test]
fn killed_tepui_up_leaves_no_processes() {
    let mut cluster = Cluster::start(&["--agents=1"]);
    let up = cluster.up.take().unwrap();
    // Master, agent, zygote, and `tepui` itself.
    assert!(cluster.place.processes().len() >= 4);
    up.signal(Signal::SIGKILL);
    assert_eq!(up.end().0.signal(), Some(9));
    eventually("every process of the cluster has exited", || cluster.place.processes().is_empty());
}

#[test]
fn cluster_ends_with_its_last_agent_and_shows_its_log() {
    let place = TestDir::new();
    let up = Program::start(place.tepui(&["up", "--port=0", "--agents=2"]));
    let kill_agent = |name: &str| {
        let line = up.line(|line| line.starts_with(name));
        let pid: i32 = line.split_whitespace().nth(2).unwrap().parse().unwrap();
        kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
        format!("{name} (pid {pid}) exited unexpectedly with signal 9")
    };
    let first = kill_agent("agent-1");
    up.error_line(|line| line.contains(&first));
    up.error_line(|line| line == "The others continue.");
    let last = kill_agent("agent-2");
    let (status, errors) = up.end();
    assert_eq!(status.code(), Some(1));
    assert!(errors.contains(&format!("error: {last}")), "{errors}");
    assert!(errors.contains("agent-2.log:\n  "), "{errors}");
    assert_eq!((place.processes(), place.left()), (vec![], vec![]));
}

#[test]
fn occupied_port_is_named() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let place = TestDir::new();
    let done = place.run(&["up", &format!("--port={port}")]);
    assert_eq!(done.code, Some(1));
    assert_contains!(done.stderr, &format!("port {port} of 127.0.0.1"));
    assert!(done.stderr.contains("--port=0"), "{}", done.stderr);
    assert_eq!(place.left(), Vec::<String>::new());
}

#[test]
fn requested_work_directory_is_kept() {
    let place = TestDir::new();
    let wanted = place.path().join("mine");
    let flag = format!("--work-dir={}", wanted.display());
    let done = place.run(&["up", "--port=0", "--agents=1", &flag, "--", "true"]);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    let log = std::fs::read_to_string(wanted.join("logs/agent-1.log")).unwrap();
    assert!(log.contains("agent started"), "{log}");
}

#[test]
fn agents_have_the_requested_resources() {
    let cluster = Cluster::start(&["--agents=2", "--agent-resources=cpus:3.5;mem:100"]);
    let agents = cluster.run(&["agents", "--json"]).json();
    for agent in agents.as_array().unwrap() {
        assert_eq!(agent["total"]["cpus"], 3.5);
        assert_eq!(agent["total"]["mem"], 100);
    }
}

#[test]
fn demo_counts_words_without_leftovers() {
    let place = TestDir::new();
    let done = place.run(&["demo", "wordcount"]);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    assert_contains!(done.text(), "equal to a single-process count");
    assert_eq!((place.processes(), place.left()), (vec![], vec![]));
}

#[test]
fn commands_find_the_schedulers_of_a_local_cluster() {
    let cluster = Cluster::up(&["--agents=1"], &[]);
    let done = cluster.run(&["jobs", "run", "--", "echo", "from the queue"]);
    assert_eq!(done.text(), "from the queue\n", "{}", done.stderr);
    for empty in [["cron", "list"], ["services", "list"]] {
        assert_eq!(cluster.run(&empty).code, Some(0), "{empty:?}");
    }
}

#[test]
fn agents_have_hostnames_of_their_own() {
    let cluster = Cluster::start(&["--agents=3"]);
    let words = ["run", "--instances=3", "--constraint=hostname:UNIQUE", "--cpus=0.1", "true"];
    let done = cluster.run(&words);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    let tasks = cluster.run(&["ps", "--all", "--json"]).json();
    let tasks = tasks.as_array().unwrap();
    let mut hosts: Vec<_> = tasks.iter().map(|task| task["hostname"].as_str().unwrap()).collect();
    hosts.sort_unstable();
    assert_eq!(hosts, ["127.0.0.1", "127.0.0.2", "127.0.0.3"]);
}

#[test]
fn commands_change_only_the_cluster_that_is_named() {
    let (one, other) = (Cluster::up(&["--agents=1"], &[]), Cluster::up(&["--agents=1"], &[]));
    let services = |cluster: &Cluster, variables: &[(&str, &str)], words: &[&str]| {
        let mut command = cluster.command(&[&["services"], words].concat());
        command.envs(variables.iter().copied());
        finish(command)
    };
    for cluster in [&one, &other] {
        let done = services(cluster, &[], &["run", "web", "--cpus=0.1", "sleep 1000"]);
        assert_eq!(done.code, Some(0), "{}", done.stderr);
    }
    // The scheduler is that of the other cluster, and the master is not.
    let of_other = [("TEPUI_SERVICES", other.variables["TEPUI_SERVICES"].as_str())];
    let refused = services(&one, &of_other, &["remove", "/"]);
    assert_eq!(refused.code, Some(1), "{}", refused.stderr);
    assert_contains!(refused.stderr, "unset TEPUI_SERVICES");
    // An option precedes a variable.
    let master = format!("--master={}", one.master);
    let removed = services(&other, &of_other, &["remove", "/", &master]);
    assert_eq!(removed.code, Some(0), "{}", removed.stderr);
    let listed = |cluster| services(cluster, &[], &["list", "--json"]).json();
    assert_eq!(listed(&one).as_array().unwrap().len(), 0);
    assert_eq!(listed(&other).as_array().unwrap().len(), 1);
    // Tasks of both have ports of their own.
    let ports =
        |cluster: &Cluster| cluster.run(&["agents", "--json"]).json()[0]["total"]["ports"].clone();
    assert_ne!(ports(&one), ports(&other));
}
