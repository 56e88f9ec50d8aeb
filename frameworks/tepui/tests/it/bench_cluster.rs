//! `tepui bench cluster`, run by a member on three machines.

use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use test_rig::hosts::Hosts;
use test_rig::{Program, Scratch, eventually, finish, processes};

#[test]
fn member_finds_the_slow_link_and_ctrl_c_leaves_nothing() {
    let hosts = match Hosts::new(3) {
        Ok(hosts) => hosts,
        Err(why) => return test_rig::not_tried(&format!("bench cluster: {why}")),
    };
    let place = Scratch::new("bench-cluster");
    let on = |host: u8, program: &str, line: &str| {
        let prefix = hosts.on(host);
        let mut command = Command::new(&prefix[0]);
        command.args(&prefix[1..]).arg(program).args(line.split(' '));
        command.current_dir(place.path()).env("TEPUI_MASTER", "10.0.0.1");
        command
    };
    // About four messages per second: far fewer than the other links carry on a busy machine.
    for (from, to) in [(2, 3), (3, 2)] {
        for line in [
            "qdisc add dev eth0 root handle 1: htb",
            "class add dev eth0 parent 1: classid 1:1 htb rate 128kbit",
            &format!("filter add dev eth0 parent 1: u32 match ip dst 10.0.0.{to} flowid 1:1"),
        ] {
            let done = finish(on(from, "tc", line));
            if done.code != Some(0) {
                return test_rig::not_tried(&format!("needs root and `tc`: {}", done.stderr));
            }
        }
    }
    let tepui = |host, line: &str| on(host, env!("CARGO_BIN_EXE_tepui"), line);
    let operator = |line: &str| {
        let done = finish(tepui(1, &format!("{line} --secret-file=key")));
        (done.code == Some(0)).then(|| done.text()).ok_or(done.stderr)
    };
    let listed = |what: &str| {
        serde_json::from_str::<Vec<Value>>(&operator(&format!("{what} --json")).ok()?).ok()
    };
    finish(tepui(1, "keygen key"));
    let daemon = |host: u8, line: &str, name: &str| {
        let directory = place.make(name).display().to_string();
        let flags = format!("--ip=10.0.0.{host} --work-dir={directory} --secret-file=key");
        Program::start(tepui(host, &format!("{line} {flags}")))
    };
    let master = daemon(1, "master", "master");
    master.address("master");
    let agents = [1, 2, 3].map(|host| {
        let line = format!(
            "agent --master=10.0.0.1 --hostname=n{host} --resources=cpus:1;mem:1024;disk:1024"
        );
        daemon(host, &line, &format!("n{host}"))
    });
    eventually("the agents register", || listed("agents").is_some_and(|all| all.len() == 3));
    operator("admin access grant ann --role=shop --may=run --as=root").unwrap();
    operator("admin quota shop --limit=cpus:0.2").unwrap(); // two actors
    fs::write(place.path().join("token"), operator("admin token ann").unwrap()).unwrap();
    // Most of the time is spent on copying the executable to the agents.
    let mut strip = on(1, "strip", "-o stripped");
    strip.arg(env!("CARGO_BIN_EXE_tepui"));
    assert_eq!(finish(strip).code, Some(0));
    let stripped = place.path().join("stripped").display().to_string();
    let bench = |options| on(1, &stripped, &format!("bench cluster --token-file=token {options}"));

    let done = finish(bench("--seconds=0.1 --rounds=2 --in-flight=2 --json=- --plot=links.svg"));
    for progress in ["starting an actor on n3", "  n1 to n2: ", "measuring n3 to n2 again"] {
        assert!(done.stderr.contains(progress), "{}", done.stderr);
    }
    let report = done.json();
    assert_eq!(report["directions"].as_array().unwrap().len(), 6, "{report}");
    // Other tests can slow down further links, but by much less.
    assert_eq!(report["outliers"][0]["kind"], "link", "{report}");
    assert_eq!(report["outliers"][0]["machines"], json!(["n2", "n3"]), "{report}");
    assert!(fs::read_to_string(place.path().join("links.svg")).unwrap().contains("n3 to n2"));

    let run = Program::start(bench("n1 n3 --seconds=600 --rate=10"));
    run.error_line(|line| line.contains("pair 1 of 1: n1 and n3"));
    let tasks = || {
        let is_ours = |it: String| it.starts_with(place.path().to_str().unwrap());
        let sandboxes = processes::pids().map(|pid| processes::variable(pid, "MESOS_SANDBOX"));
        sandboxes.flatten().any(is_ours)
    };
    assert!(tasks());
    let (status, errors) = run.end_by(Signal::SIGINT);
    assert_eq!(status.code(), Some(130), "{errors}");
    let is_empty = |what| listed(what).is_some_and(|all| all.is_empty());
    eventually("nothing is left", || !tasks() && is_empty("ps") && is_empty("frameworks"));
    for daemon in agents.into_iter().chain([master]) {
        daemon.end_by(Signal::SIGTERM);
    }
}
