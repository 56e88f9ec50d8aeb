//! Failover between masters: real processes, a real ZooKeeper, and `kill -9`.

use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::Value as Json;
use test_rig::{PATIENCE, eventually, retry};

use crate::daemons::{agent, master, stop};
use crate::support::{Program, TestDir};
use crate::zookeeper::ZooKeeper;

/// Returns the address of the leading master, once it replies.
pub(crate) fn leader(place: &TestDir, masters: &str) -> String {
    let at = format!("--master={masters}");
    retry("a master leads", PATIENCE, || {
        let done = place.run(&["status", "--json", &at]);
        // 3: the leader replies, and reports a problem, such as a missing master.
        if !matches!(done.code, Some(0 | 3)) {
            return Err(done.stderr);
        }
        let status: Json = serde_json::from_slice(&done.stdout).unwrap();
        Ok(status["address"].as_str().unwrap().to_owned())
    })
}

/// Waits until the leading master lists the task as running.
pub(crate) fn await_running(place: &TestDir, masters: &str, task: &str) {
    let at = format!("--master={masters}");
    retry("the task runs", PATIENCE, || {
        let done = place.run(&["ps", "--json", &at]);
        let tasks: Vec<Json> = serde_json::from_slice(&done.stdout).unwrap_or_default();
        let running = |it: &Json| it["id"] == task && it["state"] == "TASK_RUNNING";
        let found = tasks.iter().position(running);
        found.ok_or((tasks, done.stderr))
    });
}

fn tasks_go_on_when_the_leader_is_killed(servers: usize) {
    let place = TestDir::new();
    let Some(mut zookeeper) = ZooKeeper::start(servers, place.path()) else {
        return;
    };
    zookeeper.open_only("/mesos");
    let url = zookeeper.url();
    let flags = [&*format!("--zk={url}"), "--zk-session-timeout=4secs"];
    let mut masters: Vec<(Program, String)> = (0..3).map(|_| master(&place, &flags)).collect();
    let agent = agent(&place, &url, "one", &["--resources=cpus:2;mem:256;disk:10"]);
    agent.error_line(|line| line.contains("registered"));
    let first = leader(&place, &url);
    let at = format!("--master={url}");
    // One framework uses messages, the other HTTP. The killed leader can no longer redirect either
    // of them.
    let sleepers = [None, Some("--http")].map(|door| {
        let words = ["run", "--json", &at, "--cpus=0.1", "--mem=32"];
        let words: Vec<&str> = words.into_iter().chain(door).collect();
        let words = [&*words, &["sleep", "1000"]].concat();
        let sleeper = Program::start(place.tepui(&words));
        let task = sleeper.running_task();
        (sleeper, task)
    });
    // A standby redirects clients to the leader.
    let standby = masters.iter().find(|(_, address)| *address != first).unwrap();
    assert_eq!(leader(&place, &standby.1), first);
    if servers > 1 {
        zookeeper.kill_one();
    }
    let place_of_leader = masters.iter().position(|(_, address)| *address == first).unwrap();
    let (killed, _) = masters.remove(place_of_leader);
    killed.signal(Signal::SIGKILL);
    drop(killed);
    let second = leader(&place, &url);
    assert_ne!(second, first);
    for (sleeper, task) in sleepers {
        await_running(&place, &url, &task);
        // The framework has reconnected as well, and receives the end of its task.
        assert_eq!(place.run(&["kill", &at, &task]).code, Some(0));
        sleeper.line(|line| line.contains("TASK_KILLED"));
        drop(sleeper);
    }
    stop(agent);
    for (master, _) in masters {
        stop(master);
    }
}

#[test]
fn tasks_survive_the_leading_master() {
    tasks_go_on_when_the_leader_is_killed(1);
}

#[test]
fn tasks_survive_the_leading_master_and_a_zookeeper_server() {
    tasks_go_on_when_the_leader_is_killed(3);
}

#[test]
fn master_steps_down_when_its_zookeeper_session_expires() {
    let place = TestDir::new();
    let Some(zookeeper) = ZooKeeper::start(3, place.path()) else {
        return;
    };
    let url = zookeeper.url();
    let flags = [&*format!("--zk={url}"), "--zk-session-timeout=4secs"];
    let masters: Vec<(Program, String)> = (0..2).map(|_| master(&place, &flags)).collect();
    let first = leader(&place, &url);
    let (stopped, _) = masters.iter().find(|(_, it)| *it == first).unwrap();
    let (_, other) = masters.iter().find(|(_, it)| *it != first).unwrap();
    // It is still listed, because the master cannot know how long it was away.
    stopped.signal(Signal::SIGSTOP);
    eventually("the other master leads", || leader(&place, other) == *other);
    stopped.signal(Signal::SIGCONT);
    eventually("the first one follows", || leader(&place, &first) == *other);
    assert_eq!(leader(&place, &url), *other);
    for (master, _) in masters {
        stop(master);
    }
}

#[test]
fn cluster_survives_an_unreliable_connection_to_zookeeper() {
    let place = TestDir::new();
    let Some(zookeeper) = ZooKeeper::start(1, place.path()) else {
        return;
    };
    let (way, url) = zookeeper.relayed();
    let session = Duration::from_secs(4);
    let flags = [&*format!("--zk={url}"), "--zk-session-timeout=4secs"];
    let masters: Vec<(Program, String)> = (0..2).map(|_| master(&place, &flags)).collect();
    let agent = agent(&place, &url, "one", &["--resources=cpus:2;mem:256;disk:10"]);
    agent.error_line(|line| line.contains("registered"));
    let at = format!("--master={url}");
    let words = ["run", "--json", &at, "--cpus=0.1", "--mem=32"];
    let sleeper = Program::start(place.tepui(&[&words[..], &["sleep", "1000"]].concat()));
    let task = &*sleeper.running_task();
    let goes_on = || {
        await_running(&place, &url, task);
        let done = place.run(&[&words[..], &["true"]].concat());
        assert_eq!(done.code, Some(0), "{}", done.stderr);
    };
    for _ in 0..3 {
        way.break_all();
        sleep(session / 10);
    }
    goes_on();
    // First for less than the session timeout, then for longer, when no leader can be determined.
    for silence in [session / 2, session * 2] {
        way.be_silent(true);
        sleep(silence);
        way.be_silent(false);
        goes_on();
    }
    assert_eq!(place.run(&["kill", &at, task]).code, Some(0));
    sleeper.line(|line| line.contains("TASK_KILLED"));
    stop(agent);
    for (master, _) in masters {
        stop(master);
    }
}
