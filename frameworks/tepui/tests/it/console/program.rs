//! The page of a program in a real browser, with and without a cluster. `clients/console/program.mjs` has the journeys.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use test_rig::http::try_request;
use test_rig::{Program, eventually, server};

use super::{Journey, install, stripped, two_machines};
use crate::clients::get;
use crate::support::finish;

/// Returns a copy of the example `shop` without symbols, and its variables, with a payment provider that is down.
/// `None`: the test cannot run.
fn shop(directory: &Path) -> Option<(PathBuf, [(&'static str, String); 4])> {
    get("the console in a browser", install)?;
    let copy = stripped("shop", directory);
    let (listener, provider) = server::listen();
    server::serve(listener, |_| server::response(503, &[], b""));
    let variables = [
        ("PAYMENT_URL", format!("http://{provider}/charges")),
        ("PAYMENT_KEY", "key".to_owned()),
        ("WEBHOOK_SECRET", "secret".to_owned()),
        ("NO_PROXY", "*".to_owned()),
    ];
    Some((copy, variables))
}

#[test]
fn program_without_a_cluster_serves_its_page() {
    let directory = tempfile::tempdir().unwrap();
    let Some((shop, variables)) = shop(directory.path()) else { return };
    let mut command = Command::new(shop);
    command.current_dir(&directory).arg("--listen=127.0.0.1:0");
    command.envs(variables).env("TEPUI_TOKEN", "sesame");
    let program = Program::start(command);
    let line = program.line(|line| line.starts_with("its page is "));
    let page = line.trim_start_matches("its page is http://").trim_end_matches('/');
    Journey::begin("alone", page, &["sesame"]).unwrap().arrive();
}

#[test]
fn page_of_a_deployed_program_follows_grants_and_health() {
    let directory = tempfile::tempdir().unwrap();
    let Some((shop, variables)) = shop(directory.path()) else { return };
    let audit_log = directory.path().join("audit.log");
    let (cluster, _home) = two_machines(&[&format!("--audit-log={}", audit_log.display())]);
    let scheduler =
        cluster.start_program(&["services", "start", "--role=shop", "--port=0", "--state=memory"]);
    scheduler.line(|line| line.contains('@'));
    let grants = [
        ("alice", "shop", "run --as=nobody"),
        ("vic", "shop", "view"),
        ("bob", "other", "run --as=nobody"),
    ];
    let [alice, viewer, stranger] = grants.map(|(name, role, level)| {
        let grant = format!("admin access grant {name} --role={role} --may={level}");
        assert_eq!(cluster.run(&grant.split(' ').collect::<Vec<_>>()).code, Some(0));
        cluster.run(&["admin", "token", name]).text().trim().to_owned()
    });
    let token_file = directory.path().join("token");
    fs::write(&token_file, &alice).unwrap();
    let attempt = |line: &str| {
        let mut command = cluster.command(&line.split(' ').collect::<Vec<_>>());
        command.env("TEPUI_TOKEN_FILE", &token_file);
        finish(command)
    };
    let run = |line: &str| {
        let done = attempt(line);
        assert_eq!(done.code, Some(0), "{line}: {}", done.stderr);
        done.text()
    };
    let variables = variables.map(|(name, value)| format!("--env={name}={value}")).join(" ");
    let deploy = format!(
        "actors deploy {} --hosts=2 --replicas=1 --store-size=8MB {variables}",
        shop.display()
    );
    run(&deploy);
    let page = format!("http://{}/programs/shop/shop/", cluster.master);
    // On a busy machine, the health is unknown at first.
    eventually("the program is healthy in both commands", || {
        run("actors list").contains(&format!("health: healthy, page: {page}"))
            && run("top shop --interval=100ms").contains("shop (healthy, 2 hosts, 1 replica)")
    });

    let status = |token: &str, line: &str| {
        let (method, path) = line.split_once(' ').unwrap();
        let (line, bearer) =
            (format!("{method} /programs/shop/shop/{path}"), format!("Bearer {token}"));
        try_request(&cluster.master, &line, &[("Authorization", &bearer)], b"").unwrap().status
    };
    for (line, expected) in [
        ("GET program", [200, 200, 404]),
        ("GET store/census", [200, 200, 404]),
        ("GET store/keys?kind=cart", [200, 403, 404]),
        ("GET store/census/../keys?kind=cart", [404, 403, 404]),
        ("GET store/waiting", [200, 403, 404]),
        ("GET entities/state?kind=cart&key=none", [404, 403, 404]),
        ("POST entities/call?kind=stock&key=pear&method=restock", [400, 403, 404]),
        ("POST store/drop?kind=cart&key=none&id=none", [409, 403, 404]),
        ("POST exited", [404, 404, 404]),
        // The master connects only to tasks of the program.
        (&format!("GET hosts/{}/metrics/snapshot", cluster.master), [502, 502, 404]),
    ] {
        assert_eq!(
            [&alice, &viewer, &stranger].map(|token| status(token, line)),
            expected,
            "{line}"
        );
    }

    let audited = fs::read_to_string(audit_log).unwrap();
    let of_alice = |line: &&str| line.contains("use_program") && line.contains("alice");
    assert_eq!(audited.lines().filter(of_alice).count(), 2, "{audited}");

    let begin = |journey, name, token: &str| {
        Journey::begin_with(journey, &cluster.master, &[], &[("MEMBER", name), ("TOKEN", token)])
            .unwrap()
    };
    let mut journey = begin("deployed", "alice", &alice);
    assert_eq!(journey.line(), "upgrade");
    run(&format!("{deploy} --env=EDITION=2"));
    begin("viewer", "vic", &viewer).arrive();
    journey.go_on();
    assert_eq!(journey.line(), "stop the store");
    let hosts = run("services show shop/hosts --json");
    assert!(!hosts.contains("EDITION"), "the rollback has restored the first version: {hosts}");
    run("services scale shop/store 0");
    eventually("the program is down", || {
        attempt("status --json").json()["programs"][0]["health"] == "down"
    });
    journey.go_on();
    journey.arrive();
}
