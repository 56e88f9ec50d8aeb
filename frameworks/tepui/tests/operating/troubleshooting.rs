//! "Troubleshooting": mistakes in settings, and the support bundle.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::cluster::Cluster;
use crate::manual;

/// Lines for the settings file of n1, and the problem that `tepui check` finds.
const MISTAKES: [(&str, &str); 9] = [
    ("MESOS_MASTERS=n1,n2,n9", "the name n9 cannot be resolved"),
    ("MESOS_MASTERS=n2,n3", "10.0.0.1:5050, is not in --masters=n2:5050"),
    ("MESOS_IP=10.0.0.7", "does not have the address 10.0.0.7"),
    ("MESOS_IP=127.0.0.1", "127.0.0.1 can only be reached from this machine"),
    ("MESOS_PORT=5051", "port 5051 is used by another program"),
    ("MESOS_PORT=none", "MESOS_PORT: invalid value 'none'"),
    (
        "TEPUI_SECRET_FILE=/etc/tepui/missing",
        "/etc/tepui/missing does not exist: copy it from another machine",
    ),
    (
        "TEPUI_SECRET_FILE=/etc/tepui/private",
        "the user tepui cannot read /etc/tepui/private: run `chown tepui /etc/tepui/private`",
    ),
    (
        "TEPUI_SECRET_FILE=/etc/tepui/other",
        "no connection to the master n2:5050: the shared secrets differ",
    ),
];

#[test]
fn mistakes_in_settings_are_found_and_support_bundles_contain_no_secrets() {
    let Some(cluster) = Cluster::three_masters("trouble", "") else {
        return;
    };
    let machine = cluster.on(1);
    machine.sh("sudo tepui keygen /etc/tepui/private
         sudo tepui keygen /etc/tepui/other
         sudo chown tepui /etc/tepui/other");
    let path = machine.path("/etc/default/tepui");
    let valid = fs::read_to_string(&path).unwrap();
    let found = machine.sh("sudo tepui check");
    assert!(found.starts_with("no problems found"), "{found}");
    for (line, expected) in MISTAKES {
        machine.add_settings(line);
        let done = machine.try_sh("sudo tepui check");
        assert_eq!(done.code, Some(1), "{line}: {done:?}");
        let number = valid.lines().count() + 2; // after an empty line
        let place = format!("error: /etc/default/tepui:{number}: ");
        let found = done.stdout.lines().find(|found| found.contains(expected));
        let found = found.unwrap_or_else(|| panic!("{line}: {}", done.stdout));
        assert!(found.starts_with(&place), "{found}");
        fs::write(&path, &valid).unwrap();
    }

    machine.add_settings("TEPUI_SERVICES_STATE=zk://n2:2181/services");
    let done = machine.try_sh("sudo tepui check --unit=services");
    let silent = "the ZooKeeper server n2:2181 cannot be reached";
    assert!(done.stdout.contains(silent), "{done:?}");
    fs::write(&path, &valid).unwrap();

    // Misspelled names have no effect, and daemons say so.
    machine.add_settings("TEPUI_SECRETFILE=/etc/tepui/cluster.key");
    let json = machine.sh("sudo tepui check --json");
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!((&json["errors"], &json["warnings"]), (&0.into(), &1.into()));
    machine.sh("sudo systemctl restart tepui-master");
    let advice = "has no effect: did you mean TEPUI_SECRET_FILE?";
    machine.eventually("journalctl -u tepui-master", |text| text.contains(advice));

    let words = [
        ("in the environment", "env-4f1c9a"),
        ("in the command", "command-4f1c9a"),
        ("in the output", "output-4f1c9a"),
    ];
    machine.add_settings("RUST_LOG=trace\nOTHER_PASSWORD=setting-4f1c9a");
    machine.sh("sudo systemctl restart tepui-master tepui-agent");
    cluster.await_agents(1, 3);
    machine.eventually(
        "tepui run -n 3 --cpus=0.1 --env=A=env-4f1c9a \
         'echo output-4f1c9a >&2; : command-4f1c9a; exit 3' || [ $? = 3 ]",
        |_| true,
    );
    let block = manual::block("OPERATING.md", "tepui debug");
    machine.sh(&format!("{block}mkdir bundle; tar -xzf tepui-debug-*.tar.gz -C bundle"));
    let bundle = machine.sh("ls tepui-debug-*.tar.gz");
    let mode = fs::metadata(machine.path(bundle.trim())).unwrap().permissions();
    assert_eq!(mode.mode() & 0o777, 0o600);
    let secret = fs::read_to_string(machine.path("/etc/tepui/cluster.key")).unwrap();
    let token = machine.sh("sudo tepui keygen --http-token /etc/tepui/cluster.key");
    let secrets = [
        ("the secret", secret.trim()),
        ("its token", token.trim()),
        ("a setting", "setting-4f1c9a"),
    ];
    for (what, word) in words.into_iter().chain(secrets) {
        let found = machine.try_sh(&format!("grep -rl -e {word} bundle"));
        assert_eq!((found.code, found.stdout.as_str()), (Some(1), ""), "{what}");
    }
    // The list of contents is complete.
    let files = machine.sh("cd bundle/*; find * -type f ! -name contents.txt | sort");
    let listed = machine.sh("cd bundle/*; grep -v '^ ' contents.txt | sort");
    assert_eq!(listed, files);
    for file in [
        "cluster/status.json",
        "logs/tepui-master.log",
        "nodes/master-10.0.0.2-5050/metrics.json",
        "settings/etc/default/tepui",
    ] {
        assert!(files.contains(file), "{file}: {files}");
    }
    let log = machine.sh("cat bundle/*/logs/tepui-master.log");
    assert!(log.contains("master started"), "{log}");
}
