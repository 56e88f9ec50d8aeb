//! "Monitoring", and the secrets and certificates of SECURITY.

use std::fs;

use serde_json::Value;
use test_rig::hosts::address;

use crate::cluster::{Cluster, install_secret};
use crate::machine::Machine;
use crate::manual;

/// A service with a health check, whose executor has to reconnect after each restart of its agent.
const APP: &str = r#"{"id": "app", "cmd": "exec sleep 1000", "cpus": 0.1, "mem": 32, "instances": 2,
    "healthChecks": [{"protocol": "COMMAND", "command": {"value": "true"}, "intervalSeconds": 1}]}"#;
const RESTART: &str = "sudo systemctl restart tepui-master tepui-agent\n\
                       sudo systemctl try-restart tepui-services";

/// Returns the ids of the running instances.
fn instances(machine: &Machine) -> Vec<String> {
    let tasks = machine.eventually("tepui ps --state=running --json", |text| text.contains("app"));
    let tasks: Vec<Value> = serde_json::from_str(&tasks).unwrap();
    let mut ids: Vec<String> = tasks.iter().map(|task| task["id"].to_string()).collect();
    ids.sort();
    ids
}

#[test]
fn secrets_and_certificates_are_replaced_while_tasks_run() {
    let state = "TEPUI_SERVICES_STATE=masters";
    let Some(cluster) = Cluster::three_masters("credentials", state) else {
        return;
    };
    let first = cluster.on(1);
    // There is no user of Prometheus here.
    let token = manual::block("MONITORING.md", "install -m 640");
    let token = token.replace("-g prometheus ", "");
    first.sh(&format!("sudo mkdir -p /etc/prometheus\n{token}"));
    let metrics = first.sh("token=$(cat /etc/prometheus/tepui.token)
         curl --fail --silent --header \"Authorization: Bearer $token\" n1:5050/metrics");
    assert!(metrics.contains("log_leading"), "{metrics}");

    first.sh("sudo systemctl enable --now tepui-services; export TEPUI_SERVICES=masters");
    let apply = format!("echo '{APP}' | tepui services apply --wait -");
    first.eventually(&apply, |_| true);
    let before = instances(first);
    assert_eq!(before.len(), 2);
    // Restarted agents reconnect to the executors, which check the health of the instances.
    let verify = || {
        cluster.await_agents(1, 3);
        first.eventually("tepui services list", |text| text.contains("2/2"));
        assert_eq!(instances(first), before);
    };

    first.sh("sudo tepui keygen /etc/tepui/new.key; sudo chown tepui /etc/tepui/new.key");
    let secret = fs::read(first.path("/etc/tepui/new.key")).unwrap();
    for number in [2, 3] {
        install_secret(cluster.on(number), "/etc/tepui/new.key", &secret);
    }
    for files in ["/etc/tepui/new.key,/etc/tepui/cluster.key", "/etc/tepui/new.key"] {
        let setting = format!("TEPUI_SECRET_FILE={files}");
        for number in 1..=3 {
            cluster.on(number).add_settings(&setting);
            let restart = format!("export {setting}\n{RESTART}");
            cluster.on(number).sh(&restart);
        }
        verify();
    }
    let old = "TEPUI_SECRET_FILE=/etc/tepui/cluster.key tepui status --master=n1";
    let denied = first.try_sh(old);
    assert!(denied.stderr.contains("the shared secrets differ"), "{denied:?}");

    first.sh("tepui certs --dir=certs --hosts=10.0.0.1,10.0.0.2,10.0.0.3 --roaming=alice");
    let settings = manual::block("SECURITY.md", "TEPUI_TLS_CERT=");
    for number in 1..=3 {
        let machine = cluster.on(number);
        let ip = address(number).to_string();
        let names = [format!("{ip}.pem"), format!("{ip}-key.pem"), "ca.pem".to_owned()];
        for name in names {
            let file = fs::read(first.path("certs").join(&name)).unwrap();
            install_secret(machine, &format!("/etc/tepui/{name}"), &file);
        }
        machine.add_settings("TEPUI_SECRET_FILE=");
        machine.add_settings(&settings.replace("10.0.0.1", &ip));
        machine.sh(RESTART);
    }
    first.sh(
        "unset TEPUI_SECRET_FILE
         export TEPUI_TLS_CERT=certs/alice.pem TEPUI_TLS_KEY=certs/alice-key.pem TEPUI_TLS_CA=certs/ca.pem",
    );
    verify();
    let curl = "curl --cert certs/alice.pem --key certs/alice-key.pem --cacert certs/ca.pem";
    first.sh(&format!("{curl} --fail --silent https://10.0.0.2:5050/metrics"));
    let checked = first.sh("sudo -E tepui check");
    assert!(checked.starts_with("no problems found"), "{checked}");

    // Daemons load replaced certificates by themselves.
    first.sh("tepui certs --dir=certs --hosts=10.0.0.1
         sudo cp certs/10.0.0.1-key.pem /etc/tepui/
         sudo cp certs/10.0.0.1.pem /etc/tepui/");
    let replaced = "use the replaced secret or certificate";
    first.eventually("journalctl -u tepui-master", |text| text.contains(replaced));
    first.sh("tepui agents");
}
