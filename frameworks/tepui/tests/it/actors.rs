//! Programs with actors on the cluster.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use test_rig::{assert_contains, eventually, processes};

use crate::support::Cluster;

/// Returns the process ids of the agents of a cluster.
pub(crate) fn agents(cluster: &Cluster) -> Vec<i32> {
    let mut pids = cluster.place.processes();
    pids.retain(|pid| processes::words(*pid).get(1).is_some_and(|it| it == "agent"));
    pids
}

#[test]
fn actors_of_a_killed_agent_are_restarted_with_their_state() {
    let cluster = Cluster::start(&["--agents=3"]);
    let words = ["example", "primes", "--workers=300", "--power=5"];
    let program = cluster.start_program(&[&words[..], &["--rounds=1000000"]].concat());
    program.line(|line| line == "300 actors on 3 hosts");
    program.line(|line| line.starts_with("9592 primes below 10^5"));

    let listed = || cluster.run(&["actors", "list", "--json"]).json();
    let before = listed();
    assert_eq!(before[0]["name"], "primes");
    assert_eq!(before[0]["running"]["sieve"], 300);
    assert_eq!(before[0]["hosts"].as_array().unwrap().len(), 3);

    kill(Pid::from_raw(agents(&cluster)[0]), Signal::SIGKILL).unwrap();
    program.line(|line| line.ends_with("were lost, and started again elsewhere"));
    program.line(|line| line.starts_with("9592 primes below 10^5"));
    // That round may have been answered before the loss.
    eventually("all actors run again", || listed()[0]["running"]["sieve"] == 300);
    assert!(listed()[0]["restarts"].as_u64().unwrap() >= 100);

    let words = ["actors", "show", "primes", "--json", "--from=290"];
    let shown = cluster.run(&words).json();
    assert_eq!(shown.as_array().unwrap().len(), 10);
    assert_eq!(shown[9]["number"], 299);
    let scaled = cluster.run(&["actors", "scale", "primes", "1"]);
    assert_eq!(scaled.code, Some(0), "{}", scaled.stderr);
    assert_eq!(listed()[0]["least_hosts"], 1);
    let top = cluster.run(&["top", "primes", "--interval=100ms", "--prefix=sieve-299"]);
    assert_contains!(String::from_utf8_lossy(&top.stdout), "sieve-299@host-");
    let logs = cluster.run(&["logs", "primes"]);
    assert_contains!(String::from_utf8_lossy(&logs.stdout), "==> host-2 <==");
    let unknown = cluster.run(&["actors", "scale", "nobody", "1"]);
    assert_contains!(unknown.stderr, "tepui actors list");

    program.signal(Signal::SIGINT);
    assert_eq!(program.end().0.code(), Some(130));
}

#[test]
fn program_names_resources_that_no_agent_has() {
    let cluster = Cluster::start(&["--agents=1", "--agent-resources=cpus:1;mem:64"]);
    let words = ["example", "primes", "--workers=2", "--power=3", "--mem=100", "--hosts=1"];
    let refused = cluster.run(&words);
    assert_eq!(refused.code, Some(1));
    let expected = "no agent has mem:100, even when nothing runs on it";
    assert!(refused.stderr.contains(expected), "{}", refused.stderr);

    let team = |workers| {
        cluster.run(&["example", "primes", workers, "--power=3", "--mem=20", "--hosts=0"])
    };
    let refused = team("--workers=4");
    assert_eq!(refused.code, Some(1));
    let expected =
        "a team has 4 members that need mem:20 each, and the suitable agents have room for 3";
    assert!(refused.stderr.contains(expected), "{}", refused.stderr);
    let fits = team("--workers=3");
    assert_eq!(fits.code, Some(0), "{}", fits.stderr);
}
