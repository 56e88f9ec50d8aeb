//! docs/POSTGRES.md: the example `bank` with its data in PostgreSQL, as pods without masters.

mod ways;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use nix::sched::{CloneFlags, setns};
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use test_rig::hosts::{Hosts, address};
use test_rig::http::try_request;
use test_rig::postgres::Postgres;
use test_rig::{Done, Program, assert_contains, eventually, finish};

const MANIFEST: &str = include_str!("../../../../docs/kubernetes.yaml");
/// The simulated machine of the database, the clients and the commands. Pods have the lower numbers.
const OPERATOR: u8 = 7;
const ACCOUNTS: usize = 12;

/// Returns the text between two marks in the manifest, for each line that has them.
fn in_manifest(before: &str, after: &str) -> impl Iterator<Item = &'static str> {
    MANIFEST.lines().filter_map(move |line| Some(line.split_once(before)?.1.split_once(after)?.0))
}

#[track_caller]
fn succeeded(done: Done) -> String {
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    done.text()
}

#[track_caller]
fn refused(done: Done) -> String {
    assert_eq!(done.code, Some(1), "{done:?}");
    done.stderr
}

/// Stands in for Kubernetes.
struct Pods {
    hosts: Hosts,
    bank: PathBuf,
    /// The variables of the manifest, with the addresses and files of this test.
    variables: BTreeMap<&'static str, String>,
    /// The pods to which the Service sends requests.
    endpoints: Mutex<Vec<u8>>,
}

impl Pods {
    fn command(&self, pod: u8) -> Command {
        let words = self.hosts.on(pod);
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).arg(&self.bank).envs(&self.variables);
        let of_address = in_manifest("{name: ", ", valueFrom: {fieldRef: {fieldPath: status.podIP");
        command.envs(of_address.map(|name| (name, address(pod).to_string())));
        command
    }

    fn http(pod: u8) -> String {
        format!(
            "{}:{}",
            address(pod),
            in_manifest("{name: http, containerPort: ", "}").next().unwrap()
        )
    }

    fn is_ready(pod: u8) -> bool {
        let path = in_manifest("readinessProbe: {httpGet: {path: ", ",").next().unwrap();
        try_request(&Pods::http(pod), &format!("GET {path}"), &[], b"")
            .is_ok_and(|it| it.status == 200)
    }

    fn add_when_ready(&self, pod: u8) {
        eventually("the pod is ready", || Pods::is_ready(pod));
        self.endpoints.lock().push(pod);
    }

    /// Runs the executable with the options in the first line of the manifest that has `mark`.
    fn step(&self, mark: &str) -> Done {
        let line = MANIFEST.lines().find(|line| line.contains(mark)).unwrap();
        let words = line[line.find("--tepui").unwrap()..].split([' ', ',', ']']);
        let mut command = self.command(OPERATOR);
        command.args(words.filter(|word| word.starts_with("--")));
        finish(command)
    }

    fn tepui(&self, line: &str) -> Done {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tepui"));
        command
            .args(line.split(' '))
            .envs(self.variables.iter().filter(|(name, _)| name.starts_with("TEPUI_")));
        finish(command)
    }

    /// Sends a request through the Service, without a retry. Returns the status and the body.
    fn send(&self, turn: usize, line: &str, token: &str, body: &str) -> (u16, String) {
        let pod = {
            let endpoints = self.endpoints.lock();
            endpoints[turn % endpoints.len()]
        };
        let response =
            try_request(&Pods::http(pod), line, &[("Authorization", token)], body.as_bytes());
        response.map_or_else(
            |error| (0, error.to_string()),
            |it| (it.status, it.text().trim().to_owned()),
        )
    }
}

#[test]
fn pods_restart_with_new_addresses_and_outlast_their_database() {
    let bank = test_rig::built::example("bank");
    let hosts = match Hosts::new(OPERATOR) {
        Ok(hosts) => hosts,
        Err(why) => return test_rig::not_tried(&why),
    };
    // The threads and programs that this thread starts are on the same machine.
    let network =
        std::fs::File::open(Path::new("/run/netns").join(&hosts.on(OPERATOR)[3])).unwrap();
    setns(network, CloneFlags::CLONE_NEWNET).unwrap();
    let Some(mut postgres) = Postgres::start_with(|_| Vec::new(), &address(OPERATOR).to_string())
    else {
        return;
    };
    let (bouncer, secret) = (postgres.start_bouncer(), postgres.file("").display().to_string());
    let database = bouncer.split_once('?').unwrap().0;
    let values = in_manifest("{name: ", "\"}").filter_map(|line| line.split_once(", value: \""));
    let local = |value: &str| {
        value.replace("postgres://bank@db/shop", database).replace("/secret/", &secret)
    };
    let variables = values.map(|(name, value)| (name, local(value))).collect();
    let pods = Pods { hosts, bank, variables, endpoints: Mutex::default() };

    assert_contains!(
        refused(finish(pods.command(1))),
        "bank has no schema",
        "tepui actors init bank"
    );
    assert_contains!(succeeded(pods.step("args:")), "created");
    assert_contains!(succeeded(pods.tepui("actors init bank")), "already");
    let mut running: Vec<(u8, Program)> =
        (1..=3).map(|pod| (pod, Program::start(pods.command(pod)))).collect();
    (1..=3).for_each(|pod| pods.add_when_ready(pod));
    let header = succeeded(pods.step("--token"));
    let token = header.trim().trim_start_matches("Authorization: ");
    assert_eq!(pods.send(0, "POST /account/0/Total", "", "{}").0, 401);
    for account in 0..ACCOUNTS {
        let deposit = pods.send(
            account,
            &format!("POST /account/{account}/Deposit"),
            token,
            r#"{"amount": 1000}"#,
        );
        assert_eq!(deposit.0, 200, "{deposit:?}");
    }

    // Each account passes money on to the next one, while all pods are replaced.
    let (is_over, sent, failures) =
        (AtomicBool::new(false), AtomicUsize::new(0), Mutex::new(Vec::new()));
    let mut totals = [1000; ACCOUNTS];
    std::thread::scope(|scope| {
        let load = scope.spawn(|| {
            let until = std::time::Instant::now() + test_rig::PATIENCE;
            while !is_over.load(SeqCst) && std::time::Instant::now() < until {
                let turn = sent.fetch_add(1, SeqCst);
                let (from, to) = (turn % ACCOUNTS, (turn + 1) % ACCOUNTS);
                let body = format!(r#"{{"amount": 1, "to": "{to}"}}"#);
                match pods.send(turn / 5, &format!("POST /account/{from}/Transfer"), token, &body) {
                    (200, _) => (totals[from], totals[to]) = (totals[from] - 1, totals[to] + 1),
                    failure => failures.lock().push(failure),
                }
            }
        });
        let mut ending = Vec::new();
        for new in 4..=6 {
            running.push((new, Program::start(pods.command(new))));
            pods.add_when_ready(new);
            let (old, program) = running.remove(0);
            program.signal(Signal::SIGTERM);
            eventually("the probe fails", || !Pods::is_ready(old));
            // The Service learns of it late.
            let (before, until) =
                (sent.load(SeqCst), std::time::Instant::now() + std::time::Duration::from_secs(2));
            eventually("requests continue", || {
                sent.load(SeqCst) > before + 30 || std::time::Instant::now() > until
            });
            pods.endpoints.lock().retain(|pod| *pod != old);
            ending.push(program);
        }
        assert!(ending.into_iter().all(|program| program.end().0.success()));
        is_over.store(true, SeqCst);
        load.join().unwrap();
    });
    assert_eq!(*failures.lock(), []);
    let has_totals = || {
        let total =
            |account| pods.send(account, &format!("POST /account/{account}/Total"), token, "{}").1;
        (0..ACCOUNTS).map(total).eq(totals.map(|total| total.to_string()))
    };
    eventually("all posts have arrived", has_totals);

    assert_contains!(
        succeeded(pods.tepui("actors show bank")),
        "3 hosts: 10.0.0.4:5050, 10.0.0.5:5050, 10.0.0.6:5050"
    );
    assert_contains!(succeeded(pods.step("--status")), "10.0.0.4:5050");
    assert!(
        entities::Snapshot::decode(&pods.step("--backup").stdout).unwrap().entries.len() > ACCOUNTS
    );
    assert_eq!(succeeded(pods.tepui("actors keys bank")).lines().count(), ACCOUNTS);
    assert_contains!(refused(pods.tepui("actors ask bank account/0 Total")), "--url=");
    let asked =
        pods.tepui(&format!("actors ask bank account/0 Total --url=http://{}", Pods::http(5)));
    assert_eq!(succeeded(asked).trim(), totals[0].to_string());
    assert_contains!(
        pods.send(0, "GET /_tepui/program", token, "").1,
        "10.0.0.4:5050",
        "10.0.0.6:5050"
    );
    assert_eq!(pods.send(0, "GET /_tepui/hosts/10.0.0.6:5050/activity", token, "").0, 200);
    assert_eq!(pods.send(0, "GET /_tepui/hosts/10.0.0.1:5050/activity", token, "").0, 404);

    let has_health = |health: &str| {
        let metrics = pods.send(0, "GET /metrics", token, "").1;
        metrics.contains(&format!(r#"entities_health{{program="bank",health="{health}"}} 1"#))
    };
    let black_hole = |verb: &str| {
        let mut command = std::process::Command::new("ip");
        command.arg("-n").arg(&pods.hosts.on(4)[3]).args(["route", verb, "blackhole", "10.0.0.6"]);
        succeeded(finish(command));
    };
    black_hole("add");
    eventually("the younger host of the broken link yields", || !Pods::is_ready(6));
    pods.endpoints.lock().retain(|pod| *pod != 6);
    eventually("the others have its entities", || has_totals() && has_health("degraded"));
    black_hole("del");
    pods.add_when_ready(6);
    eventually("all hosts serve again", || has_health("healthy"));

    postgres.kill();
    eventually("the outage is reported", || has_health("down"));
    running[0].1.error_line(|line| line.contains("cannot renew the lease"));
    assert!((4..=6).all(Pods::is_ready));
    postgres.restart();
    eventually("the entities continue", has_totals);

    let header = succeeded(pods.step("--rotate"));
    let tokens = [token, header.trim().trim_start_matches("Authorization: ")];
    let status = |token| pods.send(1, "POST /account/0/Total", token, "{}").0;
    eventually("only the new token is accepted", || tokens.map(status) == [401, 200]);
    succeeded(
        pods.tepui(&format!("actors ask bank account/0 Total --url=http://{}", Pods::http(5))),
    );
}
