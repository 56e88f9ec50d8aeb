//! `tepui services` with real processes on a real cluster.

use std::cell::RefCell;
use std::net::{Ipv4Addr, UdpSocket};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value as Json, json};
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, QCLASS, QTYPE, Question, TYPE};
use test_rig::{assert_contains, ports};

use crate::scheduler::{Kind, Scheduler};
use crate::support::{PATIENCE, eventually, finish, http};

/// Returns the option for agents with ports of their own, which tasks of other tests do not use.
pub(crate) fn agents() -> String {
    let ports = ports::for_tasks();
    format!("--agent-resources=cpus:4;mem:4096;ports:{ports}")
}

pub(crate) type Services = Scheduler<Marathon>;

pub(crate) enum Marathon {}

impl Kind for Marathon {
    const NAME: &str = "services";
    const FLAGS: &[&str] = &["--dns=127.0.0.1:0"];
    const STOPS_FIRST: bool = true;
}

impl Services {
    /// Returns the address of the scheduler's DNS server, from its log. Can be called once after each start.
    fn names(&self) -> String {
        let program = self.program.as_ref().unwrap();
        let line = program.error_line(|line| line.contains("answering for names"));
        let (_, port) = line.split_once("127.0.0.1:").unwrap();
        let port: String = port.chars().take_while(char::is_ascii_digit).collect();
        format!("127.0.0.1:{port}")
    }

    /// Returns the URL of the master.
    pub(crate) fn master(&self) -> String {
        format!("http://{}", self.cluster.master)
    }

    /// Returns the IDs of the running tasks of an app.
    pub(crate) fn running(&self, app: &str) -> Vec<String> {
        let (_, text) = self.http("GET", &format!("/v2/apps{app}/tasks"), "");
        let tasks: Json = serde_json::from_str(&text).unwrap_or_default();
        let tasks = tasks["tasks"].as_array().cloned().unwrap_or_default();
        let running = tasks.iter().filter(|task| task["state"] == "TASK_RUNNING");
        running.map(|task| task["id"].as_str().unwrap().to_owned()).collect()
    }
}

#[test]
fn killed_instance_is_replaced() {
    let services = Services::start(&["--agents=2", &agents()]);
    let record = services.path().join("pids");
    let app = json!({
        "id": "/web", "cmd": format!("echo $$ >> {}; exec sleep 1000", record.display()),
        "cpus": 0.1, "mem": 32, "instances": 3, "portDefinitions": [{"name": "http"}],
    });
    let (status, created) = services.json("POST", "/v2/apps", &app);
    assert_eq!((status, &created["instances"]), (201, &json!(3)), "{created}");
    eventually("three run", || services.running("/web").len() == 3);

    let pids = || std::fs::read_to_string(&record).unwrap_or_default();
    eventually("all have begun", || pids().lines().count() == 3);
    let before = services.running("/web");
    let pid: i32 = pids().lines().next().unwrap().parse().unwrap();
    kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
    eventually("another one took its place", || {
        let now = services.running("/web");
        now.len() == 3 && now != before
    });
    let shown = services.succeed(&["show", "web"]);
    assert_contains!(shown, "3 of 3", "ended by signal 9");

    // Its DNS name resolves to the address of the agent.
    let addresses = resolve(&services.names(), "web.marathon.mesos");
    assert!(addresses.contains(&Ipv4Addr::LOCALHOST), "{addresses:?}");
    services.succeed(&["remove", "--wait", "web"]);
    assert_eq!(services.succeed(&["list", "--json"]).trim(), "[]");
}

#[test]
fn drained_instance_ends_after_its_replacement_is_healthy() {
    let services = Services::start(&["--agents=3", &agents()]);
    let path = |name: &str| services.path().join(name).display().to_string();
    let (begun, seen, go) = (path("begun"), path("seen"), path("go"));
    std::fs::create_dir(&begun).unwrap();
    std::fs::write(&go, "").unwrap();
    // An instance that is told to end lists those that have been healthy.
    let command = format!(
        "trap 'ls {begun} >{seen}; exit' TERM; until [ -e {go} ]; do sleep 0.1; done; \
         touch ready {begun}/$$; while :; do sleep 0.1; done"
    );
    let app = json!({
        "id": "/web", "cmd": command, "cpus": 0.1, "mem": 32, "instances": 2, "ports": [],
        "healthChecks": [{
            "protocol": "COMMAND", "command": {"value": "test -e ready"}, "intervalSeconds": 1,
        }],
    });
    let file = services.path().join("web.json");
    std::fs::write(&file, app.to_string()).unwrap();
    let file = file.display().to_string();
    services.succeed(&["apply", "--wait", &file]);
    let same = services.run(&["apply", "--dry-run", &file]);
    assert_eq!(same.code, Some(0), "{}", same.text());

    let shown: Json = serde_json::from_str(&services.succeed(&["show", "web", "--json"])).unwrap();
    let agent = shown["tasks"][0]["slaveId"].as_str().unwrap();
    std::fs::remove_file(&go).unwrap();
    let words = ["admin", "drain", agent, "--wait"];
    let drain = services.cluster.start_program(&words);
    drain.error_line(|line| line.contains("waits for web: 0 of 1 replacements healthy"));
    std::fs::write(&go, "").unwrap();
    let (status, errors) = drain.end();
    assert!(status.success(), "{errors}");
    let seen = std::fs::read_to_string(seen).unwrap();
    assert_eq!(seen.lines().count(), 3, "{seen}");

    // Fewer instances than wanted have an exit code of their own.
    services.succeed(&["show", "web", "--exit-code"]);
    std::fs::remove_file(&go).unwrap();
    services.succeed(&["scale", "web", "3"]);
    let few = services.run(&["show", "web", "--exit-code"]);
    assert_eq!(few.code, Some(1), "{}", few.text());
}

/// Returns the IPv4 addresses of a name. Asks again until there are some.
fn resolve(server: &str, name: &str) -> Vec<Ipv4Addr> {
    let mut query = Packet::new_query(7);
    let (kind, class) = (QTYPE::TYPE(TYPE::A), QCLASS::CLASS(CLASS::IN));
    let name = Name::new(name).unwrap();
    query.questions.push(Question::new(name, kind, class, false));
    let query = query.build_bytes_vec().unwrap();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let found = RefCell::new(Vec::new());
    eventually("the name is known", || {
        socket.send_to(&query, server).unwrap();
        let mut reply = vec![0; 1_232];
        let length = socket.recv(&mut reply).unwrap();
        let reply = Packet::parse(&reply[..length]).unwrap();
        let addresses = reply.answers.iter().filter_map(|record| match &record.rdata {
            RData::A(a) => Some(Ipv4Addr::from_bits(a.address)),
            _ => None,
        });
        found.borrow_mut().extend(addresses);
        !found.borrow().is_empty()
    });
    found.into_inner()
}

#[test]
fn restarted_scheduler_keeps_instances() {
    let mut services = Services::start(&["--agents=2", &agents()]);
    let run = ["run", "--wait", "--cpus=0.1", "--mem=32", "--instances=4", "web", "sleep 1000"];
    services.succeed(&run);
    let before = services.running("/web");
    for _ in 0..2 {
        services.kill();
        services.start_again();
        eventually("they are known", || services.running("/web") == before);
    }
    services.succeed(&["scale", "--wait", "web", "2"]);
    assert_eq!(services.running("/web"), before[..2], "the youngest go first");
}

/// Runs a service, so that the scheduler knows the resources of an agent. Until then it accepts apps
/// that no agent could run.
fn run_db(services: &Services) {
    let run = ["run", "--wait", "--cpus=0.1", "--mem=32", "db", "sleep 1000"];
    services.succeed(&run);
}

#[test]
fn app_can_be_edited_as_a_file() {
    let services = Services::start(&["--agents=1", &agents()]);
    services.succeed(&["run", "--wait", "--cpus=0.1", "--env=LEVEL=1", "idle", "sleep 1000"]);
    let file = services.path().join("idle.json");
    let file = file.to_str().unwrap();
    let change = |definition: &str| {
        std::fs::write(file, definition.replace("\"LEVEL\"", "\"GRADE\"")).unwrap();
        services.succeed(&["apply", "--wait", file]);
        let shown: Json =
            serde_json::from_str(&services.succeed(&["show", "--json", "idle"])).unwrap();
        shown["env"].clone()
    };
    // `show --json` contains the state of the app, which is ignored.
    let shown = services.succeed(&["show", "--json", "idle"]);
    assert_eq!(change(&shown), json!({"GRADE": "1"}));
    let exported = services.succeed(&["export", "idle"]);
    assert_eq!(services.run(&["apply", "--dry-run", file]).code, Some(0));
    assert_eq!(change(&exported.replace("\"1\"", "\"2\"")), json!({"GRADE": "2"}));

    let mut editor = services.cluster.command(&["services", "edit", "--wait", "idle"]);
    editor.env("TEPUI_SERVICES", &services.address);
    editor.env_remove("VISUAL").env("EDITOR", "sed -i s/GRADE/RANK/");
    let edited = finish(editor);
    assert_eq!(edited.code, Some(0), "{}", edited.stderr);
    let exported: Json = serde_json::from_str(&services.succeed(&["export", "idle"])).unwrap();
    assert_eq!(exported["env"], json!({"RANK": "2"}));
    assert_eq!(exported.get("killSelection"), None, "default values are left out: {exported}");
}

#[test]
fn impossible_apps_are_rejected() {
    let services = Services::start(&["--agents=1", &agents()]);
    run_db(&services);
    let file = services.path().join("apps.json");
    let app = |id: &str, after: &str| json!({"id": id, "cmd": "true", "dependencies": [after]});
    std::fs::write(&file, json!([app("/a", "/b"), app("/b", "/a")]).to_string()).unwrap();
    let file = file.display().to_string();
    for (words, reason) in [
        (&["run", "--cpus=64", "big", "true"][..], "no agent has cpus:64"),
        (&["run", "--constraint=rack:IS:r9", "far", "true"], "rack:IS:r9"),
        (&["run", "--after=/cache", "web", "true"], "/cache, which does not exist"),
        (&["show", "web"], "there is no app /web: see `tepui services list`"),
        (&["apply", &file], "depend on each other: /a → /b → /a"),
    ] {
        let done = services.run(words);
        assert_eq!(done.code, Some(1), "{words:?}: {}", done.text());
        assert!(done.stderr.contains(reason), "{words:?}: {}", done.stderr);
    }
}

#[test]
fn pending_app_reports_its_reason() {
    let services = Services::start(&["--agents=1", &agents()]);
    run_db(&services);
    // Over HTTP an app that no agent can run waits, as in Marathon.
    let big = json!({"id": "/big", "cmd": "true", "cpus": 64});
    assert_eq!(services.json("POST", "/v2/apps", &big).0, 201);
    let waits = || {
        let shown = services.run(&["show", "big", "--json"]).json();
        shown["waits"][0].as_str().unwrap().to_owned()
    };
    // The scheduler tells the master a moment later what waits.
    eventually("the master knows it", || !waits().ends_with("for resources"));
    let (why, expected) = (waits(), "needs 64 cpus");
    assert_contains!(why, expected, "is too small");
    let explained = services.cluster.run(&["explain", "/big"]).text();
    assert_contains!(explained, expected, "A new agent with");
    let deployments = services.succeed(&["deployments"]);
    assert!(deployments.contains("/big"), "{deployments}");
    let changed = services.json("PUT", "/v2/apps/big", &json!({"instances": 2}));
    assert_eq!(changed.0, 409, "it is being deployed: {}", changed.1);
}

#[test]
fn invalid_requests_have_the_status_codes_of_marathon() {
    let services = Services::start(&["--agents=1", &agents()]);
    run_db(&services);
    let strategy = r#"{"id": "/x", "cmd": "x", "upgradeStrategy": {"min": 1}}"#;
    for (method, path, body, status) in [
        ("POST", "/v2/apps", "{", 400),
        ("POST", "/v2/apps", r#"{"id": "/x"}"#, 422),
        ("POST", "/v2/apps", strategy, 422),
        ("GET", "/v2/apps/none", "", 404),
        ("PATCH", "/v2/apps/none", r#"{"instances": 2}"#, 404),
        ("DELETE", "/v2/apps/db/tasks?scale=true&wipe=true", "", 400),
        ("PUT", "/v2/groups?dryRun=true", r#"{"apps": []}"#, 200),
        ("DELETE", "/v2/apps/db?dryRun=true", "", 400),
        ("DELETE", "/v2/deployments/999", "", 404),
        ("PATCH", "/v2/groups", "", 405),
        ("GET", "/v2/nowhere", "", 404),
    ] {
        let (answered, text) = http(&services.address, method, path, body);
        assert_eq!(answered, status, "{method} {path}: {text}");
    }
    assert_eq!(services.running("/db").len(), 1, "a dry run ends nothing");
    let ask = |method, path| crate::support::exchange(&services.address, method, path, "");
    assert_eq!(ask("DELETE", "/v2/apps").header("allow"), Some("GET, POST, PUT, PATCH"));
    assert_eq!(ask("GET", "/metrics/prometheus").header("location"), Some("../metrics"));
}

#[test]
fn app_without_listed_ports_runs_on_agents_without_ports() {
    let services = Services::start(&["--agent-resources=cpus:4;mem:1024;ports:[]"]);
    for (words, code) in [
        (&["run", "plain", "sleep 7777"][..], 0),
        (&["run", "asks", "--ports=http", "sleep 7777"], 1),
    ] {
        let done = services.run(words);
        assert_eq!(done.code, Some(code), "{}", done.stderr);
    }
}
