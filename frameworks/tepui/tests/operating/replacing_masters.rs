//! "Replacing masters": lost disks, new machines and new addresses.

use crate::cluster::{Cluster, install_secret};
use crate::manual;

#[test]
fn masters_are_replaced_without_losing_the_registry() {
    let Some(cluster) = Cluster::install("masters", 4) else {
        return;
    };
    cluster.configure("");
    let first = cluster.on(1);
    first.sh("tepui admin quota prod --guarantee='cpus:1;mem:64'");

    // n2 has lost its disk. The log is complete again once all three replicas vote.
    cluster.on(2).sh("sudo systemctl stop tepui-master
         sudo rm -rf /var/lib/tepui/master
         sudo systemctl start tepui-master");
    let status = "sudo -E tepui log status --replica=n1:5050";
    let votes = |text: &str| text.matches(" voting ").count();
    first.eventually(status, |text| votes(text) == 3);

    // n4 replaces n3.
    let secret = std::fs::read(first.path("/etc/tepui/cluster.key")).unwrap();
    let fourth = cluster.on(4);
    install_secret(fourth, "/etc/tepui/cluster.key", &secret);
    let settings = manual::block("OPERATING.md", "MESOS_MASTERS=n1,n2,n3");
    let settings = settings.replace("10.0.0.1", "10.0.0.4");
    fourth.add_settings(&settings.replace("MESOS_MASTERS=n1,n2,n3", "MESOS_MASTERS=n1,n2,n3,n4"));
    fourth.sh("systemctl enable --now tepui-master");
    let block = manual::block("OPERATING.md", "--instead-of=NUMBER-OF-N3");
    let [number, replicas, replace] = block.lines().collect::<Vec<_>>()[..] else {
        panic!("{block}");
    };
    let number = fourth.eventually(number, |text| text.contains("replica="));
    let number = number.lines().next().unwrap().replace("replica=", "");
    let replicas = first.sh(replicas);
    let third = replicas.lines().find(|line| line.contains("10.0.0.3")).unwrap();
    let third = third.split_whitespace().next().unwrap();
    let replace = replace.replace("NUMBER-OF-N4", &number).replace("NUMBER-OF-N3", third);
    first.sh(&replace);
    cluster.on(3).sh("sudo systemctl disable --now tepui-master");
    for number in [1, 2, 4] {
        let machine = cluster.on(number);
        machine.add_settings("MESOS_MASTERS=n1,n2,n4\nMESOS_MASTER=n1,n2,n4");
        machine.sh("sudo systemctl restart tepui-master");
        first.eventually(status, |text| votes(text) >= 3);
    }
    cluster.on(3).add_settings("MESOS_MASTER=n1,n2,n4");
    for number in 1..=3 {
        cluster.on(number).sh("sudo systemctl restart tepui-agent");
    }
    first.sh("export TEPUI_MASTER=n1,n2,n4");
    let quota = "tepui admin quota";
    first.eventually(quota, |text| text.contains("prod"));

    // n4 gets a new address, and keeps its name.
    cluster.readdress(4, [10, 0, 0, 40].into());
    fourth.add_settings("MESOS_IP=10.0.0.40");
    fourth.sh("sudo systemctl restart tepui-master");
    for number in [1, 2] {
        cluster.on(number).sh("sudo systemctl restart tepui-master");
        first.eventually(quota, |text| text.contains("prod"));
    }
    first.eventually(status, |text| {
        let line = text.lines().find(|line| line.contains("10.0.0.40"));
        line.is_some_and(|line| line.contains(" voting "))
    });
    cluster.await_agents(1, 3);
}
