//! "Uploads": files that members send to the masters, for tasks on machines that share no file.

use serde_json::{Value, json};
use test_rig::Identity;

use crate::manual;
use crate::teams::Teams;

/// Creates a program of several pieces, which prints its user and then waits if it has an argument.
const TOOL: &str = r#"
printf '#!/bin/sh\necho "tool of $(id -u)"; [ -z "$1" ] || exec sleep 1000; exit\n' > tool
head -c 2500000 /dev/urandom | base64 >> tool
"#;
const DIRECTORY: &str = "/var/lib/tepui/master/uploads";

#[test]
fn upload_is_for_its_role_and_survives_the_leader() {
    let Some(teams) = Teams::start("uploads") else {
        return;
    };
    let (member, operator) = (teams.terminal(Identity::Token), teams.operator());
    member.sh(TOOL);
    let digest = member.sh("sha256sum tool")[..64].to_owned();
    let uri = format!("cluster://{digest}/tool");
    assert_eq!(member.sh("tepui uploads add tool").trim(), uri);
    let fetched = member.sh(&format!("tepui run --file={uri} -- sha256sum tool"));
    assert!(fetched.contains(&digest), "{fetched}");

    let both = operator.sh("tepui actors list --deployed --json");
    assert_eq!(both.trim(), "[]", "the schedulers of both teams answer");

    let refused = member.try_sh("tepui uploads add tool --role=data");
    assert!(refused.stderr.contains("may not"), "{refused:?}");
    let refused = operator.try_sh(&format!("tepui run --role=data --file={uri} -- true"));
    let reason = "the role data has no upload";
    assert!(refused.stderr.contains(reason), "{refused:?}");

    // The followers repair a damaged and a missing file.
    let status = operator.sh("tepui status");
    let follows = |number: &u8| status.contains(&format!("n{number}:5050 follows"));
    let (followers, leaders): (Vec<u8>, Vec<u8>) = (1..=3).partition(follows);
    let file = format!("{DIRECTORY}/{digest}");
    let await_file = |number: u8| {
        let check = format!("sha256sum < {file} || true");
        let machine = teams.cluster.on(number);
        machine.eventually(&check, |sum| sum.starts_with(&digest));
    };
    for (number, damage) in followers.iter().zip(["echo >>", "rm"]) {
        await_file(*number);
        teams.cluster.on(*number).sh(&format!("{damage} {file}"));
    }
    let login = teams.terminal(Identity::IdToken);
    let empty = login.sh(": > empty; tepui uploads add empty");
    followers.iter().for_each(|number| await_file(*number));

    let leader = teams.cluster.on(leaders[0]);
    leader.sh(&format!("systemctl stop tepui-master; rm -r {DIRECTORY}"));
    login.sh("echo later > later; tepui uploads add later");
    let app = json!({
        "id": "/tool", "cpus": 0.1, "mem": 32, "instances": 3, "cmd": "./tool wait",
        "constraints": [["hostname", "UNIQUE"]],
        "container": {"type": "MESOS", "docker": {"image": "busybox"}},
        "fetch": [{"uri": uri, "executable": true}],
    });
    member.write("tool.json", &app.to_string());
    member.sh("tepui services apply --wait tool.json");
    member.sh("timeout 60 sh -c 'until tepui services logs tool | grep \"tool of 4001\"; do sleep 0.2; done'");

    let needed = member.try_sh(&format!("tepui uploads remove {}", &digest[..12]));
    assert!(needed.stderr.contains("is needed by"), "{needed:?}");
    member.sh(&format!("tepui uploads remove {empty}"));
    let list: Value = serde_json::from_str(&member.sh("tepui uploads --json")).unwrap();
    let copies = list.as_array().unwrap().iter().map(|it| &it["copies"]);
    assert_eq!(copies.collect::<Vec<_>>(), [2, 2], "{list}");
    let follower = teams.cluster.on(followers[0]);
    follower.eventually(&format!("ls {DIRECTORY}"), |all| all.lines().count() == 2);

    let saved = operator.sh("tepui snapshot save backup.tepui");
    assert!(saved.contains("1 upload"), "{saved}");
    operator.sh(&format!(
        "tepui snapshot restore backup.tepui --work-dir=copy; sha256sum < copy/uploads/{digest} | grep {digest}"
    ));

    // A client that may only see the cluster saves it in encrypted form.
    operator.sh("tepui admin weights shop=3");
    operator.sh(&manual::block("OPERATING.md", "snapshot save --token-file="));
    let unread =
        operator.try_sh("env -u TEPUI_SECRETS_KEY_FILE tepui snapshot inspect nightly.tepui");
    assert!(unread.stderr.contains("it is encrypted"), "{unread:?}");
    let restore = "tepui snapshot restore nightly.tepui --secrets-key-file=/etc/tepui/secrets.key";
    operator.sh(&format!(
        "{restore} --work-dir=other; sha256sum < other/uploads/{digest} | grep {digest}"
    ));
    operator.sh(&format!("tepui admin weights shop=1; {restore} --replace"));
    let weights = "tepui admin weights --token-file=backup.token | grep shop";
    operator.eventually(weights, |line| line.contains('3'));
}
