//! Clients of Marathon, against `tepui services`: those of PyPI, and Prometheus.

use std::process::Command;

use serde_json::{Value as Json, json};
use test_rig::ports;

use super::python::PythonClient;
use super::{WORK, program, run_at, script};
use crate::services::{Services, agents};
use crate::support::{Program, eventually, finish_within, http};

/// Uses a name that Python 3.10 removed.
const MARATHON: PythonClient = PythonClient {
    name: "marathon-0.13.0",
    pythons: &["3.9", "3.8"],
    tools: &[],
    http_parser: false,
    shared: false,
    begins: None,
    requirements: &["marathon==0.13.0"],
};

#[test]
fn marathon_client_deploys_scales_and_reads_events() {
    let Some(client) = MARATHON.command("marathon_client.py") else {
        return;
    };
    let services = Services::start(&["--agents=2", &agents()]);
    let saw = run_at(client, &services.address);
    let expected = json!({
        "ping": "\"pong\"",
        "info": ["marathon", true, true],
        "leader": true,
        "listens": true,
        "created": ["/shop/web", 2, 1],
        "healthy": true,
        "task": ["/shop/web", true, 1, "TASK_RUNNING"],
        "found": ["/shop/web"],
        "endpoints": 2,
        "scaled": true,
        "replaced": true,
        "versions": ["2", "1", "1"],
        "rolled back": true,
        "restarted": true,
        "killed": true,
        "another came": true,
        "one fewer": true,
        "queue": ["/shop/lost"],
        "waiting": [["/shop/lost"]],
        "locked": 409,
        "undone": true,
        "gone": true,
        "group": ["/shop", ["/shop/web"]],
        "missing": 404,
        "bad": 422,
        "twice": 409,
        "ended": true,
        "events": true,
    });
    assert_eq!(saw, expected);
}

const DEPLOY: PythonClient = PythonClient {
    name: "marathon-deploy-3.0.2",
    requirements: &["marathon-deploy==3.0.2"],
    ..MARATHON
};

#[test]
fn marathon_deploy_creates_scales_and_restarts_an_app() {
    let Some(python) = DEPLOY.get() else {
        return;
    };
    let services = Services::start(&["--agents=1", &agents()]);
    let definition = services.path().join("web.json");
    let app = json!({"id": "/web", "cmd": "sleep 1000", "cpus": 0.1, "mem": 32, "instances": 1});
    std::fs::write(&definition, app.to_string()).unwrap();
    let deploy = |words: &[&str]| {
        let mut command = Command::new(python.with_file_name("marathon-deploy"));
        command.arg(format!("--marathon=http://{}", services.address));
        let done = finish_within(command_with(command, words), WORK);
        assert_eq!(done.code, Some(0), "{words:?}: {}", done.stderr);
        done.text()
    };
    deploy(&["--put", definition.to_str().unwrap()]);
    deploy(&["--appid=/web", "--scale=2"]);
    assert!(deploy(&["--appid=/web", "--instances"]).ends_with("\n2\n"));
    let before = services.running("/web");
    assert!(deploy(&["--appid=/web", "--restart"]).contains("complete"));
    let after = services.running("/web");
    assert_eq!((before.len(), after.len()), (2, 2));
    assert!(after.iter().all(|task| !before.contains(task)));
}

const ACME: PythonClient = PythonClient {
    name: "marathon-acme-0.6.1",
    requirements: &["marathon-acme==0.6.1"],
    ..MARATHON
};

#[test]
fn marathon_acme_requests_certificates_for_new_apps() {
    let Some(python) = ACME.get() else {
        return;
    };
    let services = Services::start(&["--agents=1", &agents()]);
    let mut server = Command::new(&python);
    server.arg(script("acme_server.py"));
    let server = Program::start(server);
    let acme = server.line(|_| true);
    let listen = ports::silent_address();
    let mut command = Command::new(python.with_file_name("marathon-acme"));
    command.args([
        format!("--acme=http://{acme}/directory"),
        format!("--lb=http://{acme}"),
        format!("--marathon=http://{}", services.address),
        format!("--listen={listen}"),
    ]);
    let client = Program::start(command_with(command, &[services.path().to_str().unwrap()]));
    client.line(|line| line.contains("Sync completed successfully"));
    let app = json!({
        "id": "/web", "cmd": "sleep 1000", "cpus": 0.1, "mem": 32,
        "labels": {"HAPROXY_GROUP": "external", "MARATHON_ACME_0_DOMAIN": "web.example"},
    });
    let (status, text) = http(&services.address, "POST", "/v2/apps", &app.to_string());
    assert_eq!(status, 201, "{text}");
    assert_eq!(server.line(|_| true), "web.example");
}

/// Depends on a release of `cryptography` that was only built for Python 3.6.
const DCOS: PythonClient = PythonClient {
    name: "dcoscli-0.6.1",
    pythons: &["3.6"],
    requirements: &["dcoscli==0.6.1"],
    ..MARATHON
};

#[test]
fn dcos_changes_apps_and_lists_tasks() {
    let Some(python) = DCOS.get() else {
        return;
    };
    let services = Services::start(&["--agents=1", &agents()]);
    let dcos = |words: &[&str]| {
        let mut command = Command::new(python.with_file_name("dcos"));
        command.env("DCOS_DIR", services.path());
        command.env("DCOS_URL", services.master());
        command.env("DCOS_MESOS_MASTER_URL", services.master());
        command.env("DCOS_MARATHON_URL", format!("http://{}", services.address));
        let done = finish_within(command_with(command, words), WORK);
        assert_eq!(done.code, Some(0), "{words:?}: {} {}", done.text(), done.stderr);
        done.text()
    };
    let json = |words: &[&str]| -> Json { serde_json::from_str(&dcos(words)).unwrap() };
    let definition = services.path().join("web.json");
    let app = json!({"id": "/shop/web", "cmd": "sleep 1000", "cpus": 0.1, "mem": 32});
    std::fs::write(&definition, app.to_string()).unwrap();
    dcos(&["marathon", "app", "add", definition.to_str().unwrap()]);
    eventually("it runs", || services.running("/shop/web").len() == 1);
    dcos(&["marathon", "app", "update", "/shop/web", "instances=2", "--force"]);
    dcos(&["marathon", "group", "scale", "/shop", "0.4", "--force"]);
    assert_eq!(json(&["marathon", "app", "show", "/shop/web"])["instances"], 1);
    eventually("one is left", || services.running("/shop/web").len() == 1);
    assert_eq!(json(&["marathon", "task", "list", "--json"])[0]["appId"], "/shop/web");
    assert_eq!(json(&["task", "--json"])[0]["name"], "web.shop");
    assert_eq!(json(&["service", "--json"])[0]["name"], "marathon");
    assert_eq!(json(&["marathon", "plugin", "list", "--json"])["plugins"], json!([]));
    dcos(&["marathon", "app", "remove", "/shop/web"]);
}

/// Adds arguments to a command.
fn command_with(mut command: Command, words: &[&str]) -> Command {
    command.args(words);
    command
}

#[test]
fn prometheus_finds_the_instances_of_services() {
    let prometheus = || program("prometheus").map_err(|why| format!("{why}: install Debian's"));
    let Some(()) = super::get("prometheus", prometheus) else {
        return;
    };
    let services = Services::start(&["--agents=1", &agents()]);
    services.succeed(&[
        "run",
        "--wait",
        "--cpus=0.1",
        "--mem=32",
        "--instances=2",
        "--ports=http",
        "web",
        "sleep 1000",
    ]);
    let place = services.path();
    let config = place.join("prometheus.yml");
    let found = json!({"scrape_configs": [{
        "job_name": "services",
        "scrape_interval": "1s",
        "marathon_sd_configs": [{
            "servers": [format!("http://{}", services.address)],
            "refresh_interval": "1s",
        }],
        "relabel_configs": [{"source_labels": ["__meta_marathon_app"], "target_label": "app"}],
    }]});
    std::fs::write(&config, found.to_string()).unwrap();
    let mut command = Command::new("prometheus");
    command.arg(format!("--config.file={}", config.display()));
    command.arg(format!("--storage.tsdb.path={}", place.join("data").display()));
    command.arg("--web.listen-address=127.0.0.1:0");
    let prometheus = Program::start(command);
    let line = prometheus.error_line(|line| line.contains("Listening on"));
    let (_, address) = line.split_once("address=").unwrap();
    let address = address.split_whitespace().next().unwrap();
    let targets = || -> Vec<Json> {
        let (_, text) = crate::support::http(address, "GET", "/api/v1/targets", "");
        let answer: Json = serde_json::from_str(&text).unwrap_or_default();
        answer["data"]["activeTargets"].as_array().cloned().unwrap_or_default()
    };
    eventually("both are found", || targets().len() == 2);
    let told = services.run(&["show", "web", "--json"]).json();
    let mut ports: Vec<String> = told["tasks"]
        .as_array()
        .unwrap()
        .iter()
        .map(|task| format!("{}:{}", task["host"].as_str().unwrap(), task["ports"][0]))
        .collect();
    let label = |target: &Json, name: &str| target["labels"][name].as_str().unwrap().to_owned();
    let mut found: Vec<String> = targets().iter().map(|it| label(it, "instance")).collect();
    ports.sort();
    found.sort();
    assert_eq!(found, ports);
    assert!(targets().iter().all(|target| label(target, "app") == "/web"));
}
