//! "Upgrades" and "Maintenance" of a cluster that serves requests meanwhile.

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::machine::Machine;
use crate::manual;

/// Schedulers with standbys.
const SETTINGS: &str = "TEPUI_SERVICES_STATE=masters";
/// Stands in for apt: restarts the units that run, as the package does.
const APT: &str = "#!/bin/sh
systemctl try-restart tepui-master tepui-agent tepui-schedulers tepui-services tepui-jobs tepui-cron
";
/// Stores the running instances in the file `tasks`. Clients of a real cluster use DNS or a load balancer.
const LOOK: &str = r#"
tepui services show web --json | python3 -c '
import json, sys
tasks = json.load(sys.stdin)["tasks"]
json.dump([task for task in tasks if task["state"] == "TASK_RUNNING"], sys.stdout)' >tasks.$$
mv tasks.$$ tasks
"#;
/// A client of the service: requests a page from each instance in turn, without a pause. Whenever no
/// instance answers, it adds a line to the file `gaps`.
const CLIENT: &str = r#"
import json, time, urllib.request
def answers(task):
    try:
        url = "http://%s:%s/" % (task["host"], task["ports"][0])
        return urllib.request.urlopen(url, timeout=20).status == 200
    except OSError:
        return False
while True:
    tasks = json.load(open("tasks"))
    if not any([answers(task) for task in tasks]):
        print(time.time(), [task["id"] for task in tasks], flush=True, file=open("gaps", "a"))
    open("rounds", "a").write(".")
"#;

/// Starts a service of two instances, and a client that uses it.
fn serve(on: &Machine) {
    let app = json!({
        "id": "/web", "instances": 2, "cpus": 0.1, "mem": 64,
        "cmd": "exec python3 -m http.server $PORT0",
        "constraints": [["hostname", "UNIQUE"]],
        "healthChecks": [{"protocol": "HTTP", "path": "/", "intervalSeconds": 1}],
    });
    std::fs::write(on.path("web.json"), app.to_string()).unwrap();
    std::fs::write(on.path("client.py"), CLIENT).unwrap();
    on.sh("export TEPUI_SERVICES=masters\ntepui services apply --wait web.json");
    std::fs::write(on.path("look"), LOOK).unwrap();
    on.sh("sh -e look
         while :; do sh -e look; sleep 0.2; done >/dev/null 2>&1 &
         setsid python3 client.py >client.log 2>&1 &");
}

/// Begins to deploy a version of an app that becomes healthy when `release` is called, and waits for it on the
/// machine. The command must continue with the scheduler's successors.
fn deploy(on: &Machine) {
    let app = json!({
        "id": "/slow", "cpus": 0.1, "mem": 32, "cmd": "exec sleep 1000", "ports": [],
        "healthChecks": [{
            "protocol": "COMMAND", "command": {"value": "test -e /etc/tepui/released"},
            "intervalSeconds": 1,
        }],
    });
    // The earlier version serves meanwhile. Without a ready instance, `tepui status` would fail.
    let earlier =
        json!({"id": "/slow", "cpus": 0.1, "mem": 32, "cmd": "exec sleep 999", "ports": []});
    on.sh(&format!("echo '{earlier}' | tepui services apply --wait -"));
    std::fs::write(on.path("slow.json"), app.to_string()).unwrap();
    // Without an address, the command asks the scheduler of this machine, which may be a standby.
    on.sh(
        "(unset TEPUI_SERVICES; tepui services apply --wait slow.json; echo $? >waited) >slow.log 2>&1 &",
    );
    on.eventually("cat slow.log", |log| log.contains("healthy"));
}

fn release(cluster: &Cluster, on: &Machine) {
    for number in 1..=3 {
        cluster.on(number).sh("touch /etc/tepui/released");
    }
    let code = on.eventually("cat waited", |code| !code.is_empty());
    assert_eq!(code, "0\n", "{}", on.sh("cat slow.log"));
}

/// Checks that the client was always served, and that it knows the present instances and has made requests since.
fn check(on: &Machine, when: &str) {
    on.eventually("sh -e look", |_| true);
    let read = |name| std::fs::read_to_string(on.path(name)).unwrap_or_default();
    let before = read("rounds").len();
    on.eventually("cat rounds", |rounds| rounds.len() > before);
    assert_eq!(read("gaps"), "", "no instance answered {when}");
}

/// Returns the machines on which the service runs.
fn hosts(on: &Machine) -> Vec<String> {
    let shown = on.sh("tepui services show web --json");
    let app: Value = serde_json::from_str(&shown).unwrap();
    let tasks = app["tasks"].as_array().unwrap().iter();
    let running = tasks.filter(|task| task["state"] == "TASK_RUNNING");
    running.map(|task| task["host"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn service_is_reachable_while_every_machine_is_upgraded_and_restarted() {
    let Some(mut cluster) = Cluster::three_masters("upgrade", SETTINGS) else {
        return;
    };
    for number in 1..=3 {
        cluster.on(number).add_program("apt", APT);
        cluster.on(number).sh("systemctl enable --now tepui-services");
    }
    // The client's machine is not restarted below.
    serve(cluster.on(1));
    deploy(cluster.on(3));

    let upgrade = manual::block("OPERATING.md", "apt install ./tepui_NEW");
    for number in [2, 3, 1] {
        cluster.on(number).sh(&upgrade);
        check(cluster.on(1), &format!("while n{number} was upgraded"));
    }
    release(&cluster, cluster.on(3));

    let maintenance = manual::block("OPERATING.md", "tepui admin drain n2");
    let (drain, rest) = maintenance.split_once('\n').unwrap();
    let (reboot, activate) = rest.split_once('\n').unwrap();
    assert!(reboot.contains("reboot"), "{reboot}");
    for number in [2, 3] {
        let name = format!("n{number}");
        cluster.on(1).sh(&drain.replace("n2", &name));
        assert!(!hosts(cluster.on(1)).contains(&name));
        cluster.power_off(number);
        cluster.power_on(number);
        cluster.on(1).eventually(&activate.replace("n2", &name), |_| true);
        check(cluster.on(1), &format!("while {name} was restarted"));
    }
}
