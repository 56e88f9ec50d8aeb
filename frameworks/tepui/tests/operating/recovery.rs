//! "Backups" and "Replacing masters": snapshots, and masters that have lost their disks.

use std::process::Command;

use serde_json::Value;

use crate::cluster::Cluster;
use crate::machine::Machine;
use crate::manual;

/// Sets a weight and starts a service whose scheduler stores its state with the masters.
fn use_cluster(cluster: &Cluster) {
    let machine = cluster.on(1);
    machine.sh("tepui admin weights prod=7");
    machine.add_settings("TEPUI_SERVICES_STATE=masters");
    machine.sh("export TEPUI_SERVICES=masters\nsystemctl start tepui-services");
    machine.eventually("tepui services list", |_| true);
    machine.sh("tepui services run web --ports= 'exec sleep 1000'");
}

/// Waits until weight and service are there, and returns the id of the service's only task.
fn await_state(machine: &Machine) -> String {
    machine.eventually("tepui admin weights", |text| text.contains("prod"));
    machine.eventually("tepui services list", |text| text.contains("web"));
    let tasks = |text: &str| -> Vec<Value> { serde_json::from_str(text).unwrap() };
    let listed =
        machine.eventually("tepui ps --json --state=running", |text| tasks(text).len() == 1);
    tasks(&listed)[0]["id"].as_str().unwrap().to_owned()
}

fn lose_disk(machine: &Machine) {
    machine.sh("systemctl stop tepui-master\nrm -rf /var/lib/tepui/master");
}

#[test]
fn cluster_continues_from_the_only_log_that_is_left() {
    let Some(cluster) = Cluster::three_masters("lost", "") else {
        return;
    };
    use_cluster(&cluster);
    let task = await_state(cluster.on(1));
    let recover = manual::block("OPERATING.md", "tepui log recover");
    let refused = cluster.on(2).try_sh(&recover);
    assert!(refused.stderr.contains("nothing to recover"), "{refused:?}");
    for number in [2, 3] {
        lose_disk(cluster.on(number));
        cluster.on(number).sh("systemctl start tepui-master");
    }
    // Without --force, it fails and prints the command that continues.
    let survey = recover.replace(" --force", "");
    let survey = format!("code=0; {} || code=$?; [ $code = 1 ]", survey.trim_end());
    cluster.on(2).eventually(&survey, |text| {
        text.matches("has lost its data").count() == 2
            && text.contains("log recover --replica=10.0.0.1:5050 --force")
    });
    cluster.on(1).sh(&recover);
    assert_eq!(await_state(cluster.on(1)), task);
    // The others vote again: the cluster survives the loss of the master that was left.
    cluster.on(2).eventually("tepui status", |text| text.matches("follows").count() == 2);
    cluster.on(1).sh("systemctl stop tepui-master");
    await_state(cluster.on(2));
}

#[test]
fn copies_of_the_only_log_that_is_left_bring_the_cluster_back() {
    let Some(cluster) = Cluster::three_masters("copied", "") else {
        return;
    };
    cluster.on(1).sh("tepui admin weights prod=7");
    for number in [2, 3] {
        lose_disk(cluster.on(number));
    }
    cluster.on(1).sh("systemctl stop tepui-master");
    let log = "/var/lib/tepui/master/log";
    for number in [2, 3] {
        let machine = cluster.on(number);
        machine.sh("mkdir /var/lib/tepui/master");
        let copied = Command::new("cp")
            .arg("-a")
            .args([cluster.on(1).path(log), machine.path(log)])
            .status();
        assert!(copied.unwrap().success());
    }
    for number in 1..=3 {
        cluster.on(number).sh("systemctl start tepui-master");
    }
    let weights = "tepui admin weights";
    cluster.on(2).eventually(weights, |text| text.contains("prod"));
}

#[test]
fn snapshot_brings_back_a_cluster_whose_masters_are_all_lost() {
    let Some(cluster) = Cluster::three_masters("snapshot", "") else {
        return;
    };
    use_cluster(&cluster);
    await_state(cluster.on(1));
    let saved = cluster.on(1).sh(&manual::block("OPERATING.md", "snapshot save backup.tepui"));
    assert!(saved.contains("1 weight, 1 app"), "{saved}");
    let restore = manual::block("OPERATING.md", "snapshot restore backup.tepui");
    let refused = cluster.on(1).try_sh(&restore);
    assert!(refused.stderr.contains("--replace"), "{refused:?}");
    for number in 1..=3 {
        lose_disk(cluster.on(number));
    }
    cluster.on(1).sh("systemctl stop tepui-services");
    for number in 1..=3 {
        cluster.on(number).sh("systemctl start tepui-master");
    }
    cluster.on(1).eventually("tepui agents", |_| true);
    cluster.on(1).sh(&restore);
    cluster.on(1).sh("systemctl start tepui-services");
    await_state(cluster.on(1));
}

#[test]
fn scheduler_does_not_forget_its_state_when_settings_change() {
    let Some(cluster) = Cluster::three_masters("moved", "") else {
        return;
    };
    let machine = cluster.on(1);
    machine.sh("systemctl start tepui-services");
    machine.eventually("tepui services list", |_| true);
    machine.sh("tepui services run web --ports= 'exec sleep 1000'\ntepui admin weights prod=7");
    let task = await_state(machine);
    // Saving a scheduler with a file of its own.
    machine.sh(&manual::block("OPERATING.md", "snapshot save --state="));
    machine.eventually("tepui services list", |text| text.contains("web"));
    machine.add_settings("TEPUI_SERVICES_STATE=masters");
    machine.sh("systemctl restart tepui-services");
    let move_state = manual::block("OPERATING.md", "snapshot move");
    let command = "snapshot move /var/lib/tepui/services/state masters://n1,n2,n3/services";
    assert!(move_state.contains(command));
    machine.await_log("tepui-services", command);
    machine.sh("systemctl stop tepui-services");
    machine.sh(&move_state);
    machine.sh("systemctl start tepui-services\nexport TEPUI_SERVICES=masters");
    assert_eq!(await_state(machine), task);
    // And back again.
    machine.add_settings("TEPUI_SERVICES_STATE=/var/lib/tepui/services/state");
    machine.sh("systemctl restart tepui-services");
    let back = "snapshot move masters://n1,n2,n3/services /var/lib/tepui/services/state";
    machine.await_log("tepui-services", back);
    machine.sh("systemctl stop tepui-services");
    machine.sh(&format!("tepui {back}\nsystemctl start tepui-services\nunset TEPUI_SERVICES"));
    assert_eq!(await_state(machine), task);
}

#[test]
fn single_master_is_restored_from_a_snapshot() {
    let Some(cluster) = Cluster::install("single", 1) else {
        return;
    };
    let machine = cluster.on(1);
    machine.sh("systemctl start tepui-master");
    machine.eventually("tepui admin weights prod=7", |_| true);
    machine.sh(&manual::block("OPERATING.md", "snapshot save backup.tepui"));
    lose_disk(machine);
    let restore = manual::block("OPERATING.md", "snapshot restore --work-dir=");
    machine.sh(&restore);
    machine.eventually("tepui admin weights", |text| text.contains("prod"));
    let again = machine.try_sh(&restore);
    assert!(again.stderr.contains("already has weights"), "{again:?}");
    // A list of masters and back: the registry is not forgotten either.
    machine.add_settings("MESOS_MASTERS=127.0.0.1");
    machine.sh("systemctl restart tepui-master");
    machine.eventually("tepui admin weights", |text| text.contains("prod"));
    machine.add_settings("MESOS_MASTERS=");
    machine.sh("systemctl restart tepui-master");
    let command = "tepui snapshot save --work-dir=/var/lib/tepui/master registry.tepui";
    machine.await_log("tepui-master", command);
    machine.sh("systemctl stop tepui-master");
    machine.sh(command);
    machine.sh("tepui snapshot restore --work-dir=/var/lib/tepui/master registry.tepui --replace");
    machine.sh("systemctl start tepui-master");
    machine.eventually("tepui admin weights", |text| text.contains("prod"));
}
