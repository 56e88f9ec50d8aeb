//! "High availability of schedulers", and "Agents".

use crate::cluster::Cluster;
use crate::manual;

const APP: &str = r#"{"id": "app", "cmd": "exec sleep 1000", "cpus": 0.1, "mem": 32}"#;

#[test]
fn services_survive_their_scheduler_and_restarts_of_agents() {
    let settings = "TEPUI_SERVICES_STATE=masters\n\
                    MESOS_AGENT_PING_TIMEOUT=1secs\nMESOS_MAX_AGENT_PING_TIMEOUTS=3";
    let Some(mut cluster) = Cluster::three_masters("schedulers", settings) else {
        return;
    };
    for number in 1..=2 {
        cluster.on(number).sh("sudo systemctl enable --now tepui-services");
    }
    cluster.on(3).sh("export TEPUI_SERVICES=masters");
    let apply = format!("echo '{APP}' | tepui services apply --wait -");
    cluster.on(3).eventually(&apply, |_| true);
    let tasks = "tepui ps --state=running";
    let before = cluster.on(3).sh(tasks);
    assert!(before.contains("app."), "{before}");

    // The block also has the commands that end tasks.
    let agents = manual::block("OPERATING.md", "systemctl restart tepui-agent");
    let (restart, leave) = agents.split_once('\n').unwrap();
    for number in 1..=3 {
        cluster.on(number).sh(restart);
    }
    cluster.await_agents(3, 3);
    let task = before.lines().last().unwrap().split(' ').next().unwrap();
    cluster.on(3).eventually(tasks, |text| text.contains(task));

    let leader = if cluster.on(1).journal("tepui-services").contains("services@") { 1 } else { 2 };
    cluster.power_off(leader);
    cluster.on(3).eventually("tepui services list", |text| text.contains("1/1"));
    cluster.power_on(leader);
    cluster.await_agents(3, 3);

    cluster.on(3).sh(leave.lines().next().unwrap());
    cluster.await_agents(1, 2);
    cluster.on(1).sh("export TEPUI_SERVICES=masters");
    cluster.on(1).eventually("tepui services list", |text| text.contains("1/1"));
}

#[test]
fn queue_of_another_role_does_not_become_a_standby() {
    let Some(cluster) = Cluster::three_masters("queues", "") else {
        return;
    };
    let machine = cluster.on(1);
    let start = |role: &str, port: u16, state: &str| {
        let start = format!("tepui jobs start --role={role} --port={port} {state}");
        machine.sh(&format!("setsid {start} > {role}.log 2>&1 < /dev/null &"));
        machine.eventually("tepui frameworks", |listed| listed.contains(role));
    };
    start("physics", 9091, "--state=masters");
    let refused = machine.try_sh("tepui jobs start --role=bio --port=9092 --state=masters");
    assert_eq!(refused.code, Some(1), "{refused:?}");
    let mut advice = refused.stderr.split_whitespace();
    start("bio", 9092, advice.find(|word| word.starts_with("--state=")).unwrap());
    machine.sh("tepui jobs --jobs=n1:9092 submit 'sleep 1000'");
    machine.eventually("tepui ps --json", |tasks| tasks.contains("\"bio\""));
}
