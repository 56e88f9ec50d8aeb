//! The units and scripts of the package under real systemd: "Several machines" of docs/RECIPES.md, an upgrade, a reboot
//! and a removal.

use std::fs;
use std::time::Duration;

use test_rig::server;

use crate::cluster::Cluster;
use crate::machine::Machine;
use crate::{images, manual, teams};

/// A service that prints its signals, and needs a moment to stop.
const PROJECT: &str = r#"
services:
  db:
    image: busybox
    stop_signal: SIGQUIT
    stop_grace_period: 60s
    command:
      - sh
      - -c
      - |
        trap 'echo TERM' TERM
        trap 'echo QUIT; sleep 0.5; echo saved; exit' QUIT
        echo started $$(cat /proc/self/oom_score_adj)
        while :; do sleep 1000 & wait; done
"#;
/// Prints the output of all tasks of a machine.
const OUTPUT: &str = "find /var/lib/tepui/agent -type f -name stdout -exec cat {} +";

/// Runs a script of the package, as dpkg does.
fn script(machine: &Machine, words: &str) {
    machine.sh(&format!("DPKG_MAINTSCRIPT_PACKAGE=tepui sh {words}"));
}

/// Starts a unit that is ordered before another one. When it stops, it copies what tasks have printed until then.
fn add_witness(machine: &Machine, name: &str, before: &str) {
    let unit = format!(
        "[Unit]\nWants={before}\nBefore={before}\n[Service]\nType=oneshot\nRemainAfterExit=yes\n\
         ExecStop=/bin/sh -c '{OUTPUT} > /var/lib/seen-by-{name}'\n"
    );
    fs::write(machine.path(&format!("/etc/systemd/system/{name}.service")), unit).unwrap();
    machine.sh(&format!("systemctl start {name}"));
}

#[test]
fn tasks_outlast_an_upgrade_and_end_before_the_network_at_a_reboot() {
    let Some(images) = images::busybox() else {
        return test_rig::not_tried("systemd needs busybox-static");
    };
    let Some(mut cluster) = Cluster::boot("systemd", 3) else {
        return;
    };
    server::serve_pages(cluster.listen(1, "10.0.0.1:5000"), images, Duration::ZERO);
    for number in 1..=3 {
        let machine = cluster.on(number);
        machine.add_user("ada", 4001);
        script(machine, "postinst configure ''");
        machine.add_settings(&teams::IMAGES.replace("10.0.0.4", "10.0.0.1"));
    }
    (1..=3).for_each(|number| cluster.await_agents(number, 1));
    let first = cluster.on(1);
    fs::write(first.path("compose.yaml"), PROJECT).unwrap();
    first.sh(&manual::block("RECIPES.md", "tepui setup --masters"));
    // The commands for emergencies find the secret, also without the names of the masters.
    first.sh("tepui log replicas --replica=n1:5050 && tepui agents --master=10.0.0.2");

    let runs_task = |number: &u8| cluster.on(*number).sh(OUTPUT).contains("started");
    first.eventually("TEPUI_TOKEN_FILE=ada.token tepui compose logs db", |text| {
        text.contains("started")
    });
    let number = (1..=3).find(runs_task).unwrap();
    let machine = cluster.on(number);
    let started = machine.sh(OUTPUT);
    let of_task: i32 = started.trim().strip_prefix("started ").unwrap().parse().unwrap();
    // Not from /proc, because systemd may lack the right to lower the value here.
    let of_daemons = machine
        .sh("systemctl show --value -p OOMScoreAdjust tepui-master tepui-agent tepui-schedulers");
    assert!(
        (100..1000).contains(&of_task) && of_daemons.matches('-').count() == 3,
        "{of_task}, {of_daemons}"
    );

    add_witness(machine, "disk", "tepui-agent.service");
    script(machine, "prerm upgrade 2");
    script(machine, "postinst configure 1");
    machine.sh("systemctl restart 'tepui*'");
    assert_ne!(machine.try_sh("systemctl restart end-tepui-tasks").code, Some(0));
    machine.eventually("tepui status", |_| true);
    assert_eq!(machine.sh(OUTPUT), started);

    // The journal knows the priority of each line.
    machine.sh("systemd-run --unit=wrong tepui master --ip=10.9.9.9");
    machine.eventually("journalctl --priority=err --unit=wrong --output=cat", |text| {
        text.contains("error: could not listen")
    });
    let warnings = machine.sh("journalctl --priority=warning --unit='tepui*' --output=cat");
    let others = machine.sh("journalctl --priority=info..info --unit='tepui*' --output=cat");
    assert!(!warnings.contains(" INFO ") && !warnings.contains("has stopped"), "{warnings}");
    assert!(
        others.contains(" INFO ") && !others.contains(" WARN ") && !others.contains("<6>"),
        "{others}"
    );

    add_witness(machine, "net", "network.target");
    cluster.reboot(number);
    let machine = cluster.on(number);
    for name in ["net", "disk"] {
        let seen = machine.sh(&format!("cat /var/lib/seen-by-{name}"));
        assert_eq!(seen, format!("{started}QUIT\nsaved\n"), "{name}");
    }
    machine.eventually("tepui status", |_| true);
    cluster.await_agents(number, 3);

    // After a removal and a new installation, all units run that were enabled.
    let active = "systemctl is-active tepui-master tepui-agent tepui-schedulers tepui-jobs || true";
    script(machine, "prerm remove");
    script(machine, "postrm remove");
    assert_eq!(machine.sh(active), "inactive\n".repeat(4));
    script(machine, "postinst configure 1");
    assert_eq!(machine.sh(active), "active\nactive\nactive\ninactive\n");
}
