//! "One machine", "Backups", and "From one to three masters".

use crate::cluster::Cluster;
use crate::manual;

/// A service without ports that runs until it is stopped.
const APP: &str = r#"{"id": "app", "cmd": "exec sleep 1000", "cpus": 0.1, "mem": 32}"#;

#[test]
fn single_master_is_restored_and_grows_to_three() {
    let Some(cluster) = Cluster::install("growing", 3) else {
        return;
    };
    // The package starts a cluster on each machine.
    for number in 1..=3 {
        let machine = cluster.on(number);
        machine.sh("systemctl enable --now tepui-master tepui-agent");
        cluster.await_agents(number, 1);
    }
    let first = cluster.on(1);
    let install = manual::block("OPERATING.md", "echo hello from");
    let run = install.lines().last().unwrap();
    assert_eq!(first.sh(run), "hello from n1\n");
    first.sh("sudo systemctl enable --now tepui-services");
    first.sh("tepui admin quota prod --guarantee='cpus:1;mem:64'");
    first.eventually(&format!("echo '{APP}' | tepui services apply --wait -"), |_| true);

    // The snapshots of n1 replace the state of n2, where the app is started again.
    for save in ["snapshot save backup.tepui", "snapshot save --state="] {
        first.sh(&manual::block("OPERATING.md", save));
    }
    first.eventually("tepui ps", |text| text.contains("running"));
    let second = cluster.on(2);
    for file in ["backup.tepui", "services.tepui"] {
        std::fs::copy(first.path(file), second.path(file)).unwrap();
    }
    second.sh(&manual::block("OPERATING.md", "snapshot restore --work-dir="));
    let state = "--state=/var/lib/tepui/services/state";
    second.sh(&format!(
        "sudo tepui snapshot restore {state} services.tepui
         sudo systemctl start tepui-services"
    ));
    let restored = |text: &str| text.contains("prod") && text.contains("app");
    let both = "tepui admin quota; tepui services list";
    second.eventually(both, restored);
    second.sh("sudo systemctl disable --now tepui-services");

    // n2 has settings as well, so the operator has to choose. n3 keeps the registry of its fresh installation.
    second.sh("sudo systemctl stop tepui-master; sudo rm -rf /var/lib/tepui/master");
    // Tasks of n1 know their agent by its old address.
    first.sh("sudo systemctl kill --kill-who=main --signal=USR1 tepui-agent");
    first.eventually("! systemctl is-active tepui-agent", |_| true);
    cluster.configure("");
    first.eventually(both, restored);
    let tasks = first.eventually("tepui ps", |text| text.contains("running"));
    assert_eq!(tasks.matches("app.").count(), 1, "{tasks}");
}
