//! Tests of the simulated cluster, with small traces.

use types::Scalar;

use super::*;
use crate::trace::parse;

#[test]
fn limit_can_be_zero() {
    let expected = ResourceLimits::new()
        .with(ResourceName::CPUS, Scalar::from_units(8))
        .with(ResourceName::GPUS, Scalar::ZERO);
    assert_eq!(limits("cpus:8.0; gpus:0.0").unwrap(), expected);
}

fn run(lines: &[&str]) -> Vec<(String, u64, u64, u64, u64)> {
    let outcome = simulate(&parse(&lines.join("\n")).unwrap()).unwrap();
    let roles = outcome.roles.into_iter();
    let line = |(role, it): (Role, RoleOutcome)| {
        let waits = (it.median_wait_ms / 1_000, it.longest_wait_ms / 1_000);
        (role.to_string(), it.started, waits.0, waits.1, it.stopped + it.never_started)
    };
    roles.map(line).collect()
}

const AGENT: &str = r#"{"agent": "n1", "resources": "cpus:2;mem:100"}"#;

#[test]
fn tasks_wait_for_others_to_end() {
    let tasks = r#"{"tasks": 5, "need": "cpus:1", "runs": 10}"#;
    let huge = r#"{"tasks": 1, "need": "cpus:3", "runs": 10, "role": "a"}"#;
    let outcome = run(&[AGENT, tasks, huge]);
    assert_eq!(outcome, [("*".into(), 5, 10, 20, 0), ("a".into(), 0, 0, 0, 1)]);
}

#[test]
fn urgent_task_stops_a_preemptible_one() {
    let low = r#"{"tasks": 2, "need": "cpus:1", "runs": 100, "priority": "low"}"#;
    let high = r#"{"at": 50, "tasks": 1, "need": "cpus:1", "runs": 10, "priority": "high"}"#;
    assert_eq!(run(&[AGENT, low, high]), [("*".into(), 4, 0, 10, 1)]);
}

#[test]
fn impossible_urgent_tasks_delay_no_others() {
    let low = r#"{"tasks": 2, "need": "cpus:1", "runs": 100, "priority": "low"}"#;
    let huge = r#"{"at": 10, "tasks": 1, "need": "cpus:9", "runs": 10, "priority": "high"}"#;
    let high = r#"{"at": 50, "tasks": 1, "need": "cpus:1", "runs": 10, "priority": "high"}"#;
    let outcome = run(&[AGENT, low, huge, high]);
    assert_eq!(outcome, [("*".into(), 4, 0, 10, 2)]);
}

#[test]
fn short_tasks_use_agents_until_a_gang_can_start() {
    let second = r#"{"agent": "n2", "resources": "cpus:2"}"#;
    let long = r#"{"tasks": 1, "need": "cpus:2", "runs": 300, "time_limit": 400}"#;
    let short = r#"{"tasks": 1, "need": "cpus:2", "runs": 20, "time_limit": 20}"#;
    let gang = r#"{"at": 1, "tasks": 2, "need": "cpus:2", "runs": 9, "role": "mpi", "gang": true}"#;
    let small = r#"{"at": 50, "tasks": 3, "need": "cpus:2", "runs": 100, "role": "small""#;
    let waits = |limit: &str| {
        let outcome = run(&[AGENT, second, long, short, gang, &format!("{small}{limit}}}")]);
        let waits = outcome.into_iter().map(|(_, _, median, longest, _)| (median, longest));
        waits.collect::<Vec<_>>()
    };
    // One agent is free after 20 seconds. The other one is free after 300, and after 400 at the latest.
    assert_eq!(waits(""), [(0, 0), (299, 299), (259, 359)]);
    let limited = waits(r#", "time_limit": 150"#);
    assert_eq!(limited, [(0, 0), (349, 349), (100, 200)]);
}

#[test]
fn tasks_start_when_agents_are_no_longer_kept_for_a_gang() {
    let second = r#"{"agent": "n2", "resources": "cpus:2"}"#;
    let tasks = r#"{"tasks": 2, "need": "cpus:2", "runs": 13}"#;
    let gang = r#"{"at": 1, "tasks": 2, "need": "cpus:2", "runs": 9, "role": "mpi", "gang": true}"#;
    let lost = r#"{"at": 12, "agent": "n2"}"#;
    // Without the second agent the gang is too large, so the first one is not kept for it.
    let outcome = run(&[AGENT, second, tasks, gang, lost]);
    assert_eq!(outcome, [("*".into(), 3, 0, 1, 1), ("mpi".into(), 0, 0, 0, 2)]);
}

#[test]
fn gangs_that_can_never_start_delay_no_others() {
    let second = r#"{"agent": "n2", "resources": "cpus:2;cpus(db):2"}"#;
    let ranks = |at: u64, role: &str, more: &str| {
        format!(
            r#"{{"at": {at}, "tasks": 2, "need": "cpus:2", "runs": 9, "role": "{role}", "gang": true{more}}}"#
        )
    };
    let small = r#"{"at": 20, "tasks": 2, "need": "cpus:1", "runs": 10}"#;
    for (role, constraint) in [
        (r#"{"role": "web", "guarantee": "cpus:1"}"#, ""),
        (r#"{"role": "mpi", "limit": "cpus:3"}"#, ""),
        (r#"{"role": "mpi"}"#, "gpu:IS:a100"),
        (r#"{"role": "mpi"}"#, "hostname:CLUSTER"),
    ] {
        let more = match constraint {
            "" => String::new(),
            it => format!(r#", "constraints": ["{it}"]"#),
        };
        let first = ranks(0, "mpi", &more);
        let outcome = run(&[AGENT, second, role, &first, small, &ranks(21, "mpi", &more)]);
        assert_eq!(
            outcome,
            [("*".into(), 2, 0, 0, 0), ("mpi".into(), 0, 0, 0, 4)],
            "{role} {constraint}"
        );
    }
}

#[test]
fn gang_starts_although_guaranteed_resources_stay_free() {
    let mut trace = vec![r#"{"role": "web", "guarantee": "cpus:10"}"#.to_owned()];
    for number in 0..20 {
        trace.push(format!(r#"{{"agent": "n{number}", "resources": "cpus:1"}}"#));
    }
    // One of ten agents becomes free every few seconds, but never three at a time.
    for runs in [7, 11, 13, 17, 19, 23, 29, 31, 37, 41] {
        trace.push(format!(
            r#"{{"tasks": 30, "need": "cpus:1", "runs": {runs}, "framework": "f{runs}"}}"#
        ));
    }
    let gang = r#"{"at": 1, "tasks": 3, "need": "cpus:1", "runs": 9, "role": "mpi", "gang": true}"#;
    trace.push(gang.to_owned());
    let lines: Vec<&str> = trace.iter().map(String::as_str).collect();
    let outcome = run(&lines);
    let (role, started, _, longest, _) = &outcome[1];
    assert_eq!((role.as_str(), *started), ("mpi", 3));
    assert!((10..=51).contains(longest), "{outcome:?}");
}

#[test]
fn trace_without_agents_is_rejected() {
    let tasks = r#"{"tasks": 1, "need": "cpus:1", "runs": 10}"#;
    let leaves = r#"{"agent": "n1"}"#;
    for trace in ["", tasks, leaves] {
        let error = simulate(&parse(trace).unwrap()).unwrap_err().to_string();
        assert!(error.starts_with("the trace describes no agent"), "{error}");
    }
}

#[test]
fn agents_on_one_machine_are_different() {
    let second = r#"{"agent": "n1-b", "hostname": "n1", "resources": "cpus:2"}"#;
    let tasks = r#"{"tasks": 4, "need": "cpus:1", "runs": 10}"#;
    let apart = r#"{"at": 20, "tasks": 2, "need": "cpus:1", "runs": 10, "constraints": ["hostname:UNIQUE"]}"#;
    let outcome = run(&[AGENT, second, tasks, apart]);
    assert_eq!(outcome, [("*".into(), 6, 0, 10, 0)]);
}

#[test]
fn task_starts_again_when_its_agent_is_lost() {
    let task = r#"{"tasks": 1, "need": "cpus:1", "runs": 100}"#;
    let lost = r#"{"at": 50, "agent": "n1"}"#;
    let back = r#"{"at": 60, "agent": "n1", "resources": "cpus:2"}"#;
    assert_eq!(run(&[AGENT, task, lost, back]), [("*".into(), 2, 0, 10, 1)]);
}
