//! Opens data stored by releases, from `tests/released`, and compares it with the expected content.
//!
//! Stored data contains addresses, so every test runs in its own network namespace. A PID namespace
//! ends all of its tasks with it.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::unistd::geteuid;
use serde_json::{Value as Json, json};
use test_rig::http::{Connection, Headers, Message, try_request, wait};
use test_rig::images::{Layer, save};
use test_rig::retry;

use crate::daemons::stop;
use crate::support::{Program, TestDir, exchange, finish};

const MASTERS: [u16; 3] = [5051, 5052, 5053];
/// Maximum time for any step. Generous, because the machine may be busy.
const PATIENCE: Duration = Duration::from_secs(60);
/// Environment variable that is set inside the namespaces of a test.
const ALONE: &str = "TEPUI_TEST_ALONE";
/// Headers of calls.
const JSON: Headers<'_> = &[("Accept", "application/json"), ("Content-Type", "application/json")];

/// Runs `test`, which has this name, with a data set and its expected content.
fn released(name: &str, set: &str, test: impl FnOnce(&TestDir, &Path, &Json)) {
    if std::env::var_os(ALONE).is_none() {
        return start_alone(name);
    }
    let (place, data) = (TestDir::new(), Path::new("tests/released"));
    let archive = data.join(format!("{set}.tar.gz"));
    let mut unpack = Command::new("tar");
    unpack.arg("-xzf").arg(archive).arg("-C").arg(place.path());
    assert!(unpack.status().unwrap().success());
    let manifest = std::fs::read(data.join("manifest.json")).unwrap();
    let manifest: Json = serde_json::from_slice(&manifest).unwrap();
    test(&place, &place.path().join(set), &manifest[set]);
}

fn start_alone(name: &str) {
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--net", "--uts", "--pid", "--fork", "--mount-proc"]);
        if !geteuid().is_root() {
            command.arg("--map-root-user");
        }
        command.args(["sh", "-c", "ip link set lo up && \"$@\"; exit $?", "sh"]);
        command
    };
    if !unshare().arg("true").status().is_ok_and(|s| s.success()) {
        test_rig::not_tried("needs the program ip, and namespaces (unshare --net --pid)");
        return;
    }
    let mut again = unshare();
    again.arg(std::env::current_exe().unwrap());
    again.args(["--exact", &format!("released::{name}"), "--nocapture"]);
    let done = again.env(ALONE, "1").output().unwrap();
    let text = [done.stdout, done.stderr].concat();
    let text = String::from_utf8_lossy(&text);
    assert!(done.status.success() && text.contains("1 passed"), "{text}");
}

/// Starts a daemon and waits until it prints its address.
fn start(place: &TestDir, words: &[&str]) -> Program {
    let program = Program::start(place.tepui(words));
    program.line(|line| line.contains('@'));
    program
}

fn start_master(place: &TestDir, flags: &[&str]) -> Program {
    start(place, &[&["master", "--ip=127.0.0.1"], flags].concat())
}

fn start_agent(place: &TestDir, work_dir: &Path) -> Program {
    let work_dir = format!("--work-dir={}", work_dir.display());
    let mut words = vec!["agent", "--master=127.0.0.1:5050", "--ip=127.0.0.1"];
    words.extend(["--port=5061", "--hostname=alpha", "--no-switch-user", &work_dir]);
    words.push("--resources=cpus:8;mem:4096;disk:1024;ports:[31000-31099]");
    words.push("--attributes=rack:a;level:7;site:Zürich");
    start(place, &words)
}

/// Waits until `check` returns a value.
fn await_some<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    retry(what, PATIENCE, || check().ok_or("not yet"))
}

/// Sends a call of the operator API. Returns `None` if there is no valid reply.
fn call(port: u16, call: &Json) -> Option<Json> {
    let (address, call) = (format!("127.0.0.1:{port}"), call.to_string());
    let answer = try_request(&address, "POST /api/v1", JSON, call.as_bytes()).ok()?;
    (answer.status / 100 == 2).then(|| serde_json::from_slice(&answer.body).unwrap_or_default())
}

fn get(port: u16, path: &str) -> Json {
    exchange(&format!("127.0.0.1:{port}"), "GET", path, "").json()
}

/// Reads the events of the framework with this id until `enough` returns true.
fn subscribe(mut port: u16, id: &Json, mut enough: impl FnMut(&Json) -> bool) {
    let id = json!({"value": id});
    let info = json!({"user": "root", "name": "again", "id": id, "roles": ["batch"],
        "failover_timeout": 1e6, "checkpoint": true, "capabilities": [{"type": "MULTI_ROLE"}]});
    let call =
        json!({"type": "SUBSCRIBE", "framework_id": id, "subscribe": {"framework_info": info}});
    let mut stream = retry("the framework subscribes", PATIENCE, || {
        let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut stream = Connection::from(socket);
        wait(stream.send("POST /api/v1/scheduler", JSON, call.to_string().as_bytes()));
        let Message { status, head, .. } = wait(stream.head());
        // On a busy machine another master may have been elected. The reply names it, if there is
        // one.
        let place = head.lines().find_map(|line| line.split_once("127.0.0.1:"));
        let place = place.and_then(|(_, place)| place.split('/').next()?.parse().ok());
        port = place.unwrap_or(port);
        (status == 200).then_some(stream).ok_or(head)
    });
    loop {
        let length = wait(stream.line()).expect("the stream continues");
        let event = wait(stream.exactly(length.trim().parse().unwrap())).unwrap();
        if enough(&serde_json::from_slice(&event).unwrap()) {
            return;
        }
    }
}

/// Returns the parts of `expected` that are missing. Objects may have additional fields.
fn missing(expected: &Json, found: &Json, at: &str) -> Vec<String> {
    match (expected, found) {
        (Json::Object(fields), Json::Object(_)) => {
            let inside = |(key, value): (&String, &Json)| {
                missing(value, &found[key], &format!("{at}/{key}"))
            };
            fields.iter().flat_map(inside).collect()
        }
        (Json::Array(items), Json::Array(others)) if items.len() == others.len() => {
            let pairs = items.iter().zip(others).enumerate();
            let inside = pairs.map(|(at_item, (a, b))| missing(a, b, &format!("{at}/{at_item}")));
            inside.flatten().collect()
        }
        // 1 and 1.0 are the same number in JSON.
        (Json::Number(a), Json::Number(b)) if a.as_f64() == b.as_f64() => Vec::new(),
        _ if expected == found => Vec::new(),
        _ => vec![format!("{at} is {found} instead of {expected}")],
    }
}

fn same(what: &str, expected: &Json, found: &Json) {
    let gaps = missing(expected, found, "");
    assert!(gaps.is_empty(), "{what}: {gaps:#?}");
}

/// Checks operator settings, agents that may return, and frameworks.
fn assert_registry(port: u16, held: &Json) {
    for (kind, expected) in held["set"].as_object().unwrap() {
        same(kind, expected, &call(port, &json!({"type": kind})).unwrap());
    }
    let agents = call(port, &json!({"type": "GET_AGENTS"})).unwrap();
    let waited_for = agents["get_agents"]["recovered_agents"].as_array().unwrap();
    let ids = |host: &str| {
        let is_it = |agent: &&Json| agent["id"]["value"] == held["agents"][host];
        waited_for.iter().filter(is_it).count()
    };
    assert_eq!(["alpha", "beta", "gamma", "delta"].map(ids), [1, 1, 0, 0]);
    let state = get(port, "/master/state");
    let frameworks = state["frameworks"].as_array().unwrap().iter();
    let named = frameworks.map(|f| (f["name"].as_str().unwrap().to_owned(), f["id"].clone()));
    same("frameworks", &held["frameworks"], &Json::Object(named.collect()));
    subscribe(port, &held["frameworks"]["away"], |event| {
        assert_eq!(event["subscribed"]["framework_id"]["value"], held["frameworks"]["away"]);
        true
    });
}

fn single_master(place: &TestDir, folder: &Path, held: &Json) {
    let work_dir = format!("--work-dir={}", folder.display());
    let start = || start_master(place, &["--port=5050", &work_dir]);
    let master = start();
    assert_registry(5050, held);
    let weights = json!({"weight_infos": [{"role": "new", "weight": 3}]});
    let change = json!({"type": "UPDATE_WEIGHTS", "update_weights": weights});
    call(5050, &change).unwrap();
    stop(master);
    let master = start();
    let weights = call(5050, &json!({"type": "GET_WEIGHTS"})).unwrap();
    assert!(weights.to_string().contains("\"new\""), "{weights}");
    stop(master);
}

#[test]
fn the_registry_of_a_single_master() {
    released("the_registry_of_a_single_master", "master-stopped", single_master);
}

#[test]
fn the_registry_of_a_master_that_was_killed() {
    released("the_registry_of_a_master_that_was_killed", "master-killed", single_master);
}

#[test]
fn the_log_of_three_masters() {
    released("the_log_of_three_masters", "masters", |place, folder, held| {
        let all = MASTERS.map(|port| format!("127.0.0.1:{port}")).join(",");
        let flag = format!("--masters={all}");
        let masters = [0, 1, 2].map(|number: usize| {
            let work_dir = format!("--work-dir={}", folder.join(number.to_string()).display());
            let port = format!("--port={}", MASTERS[number]);
            let words = ["master", "--ip=127.0.0.1", &port, &flag, &work_dir];
            Program::start(place.tepui(&words))
        });
        let leads = |port: &u16| call(*port, &json!({"type": "GET_WEIGHTS"})).is_some();
        let leader = await_some("a leader", || MASTERS.into_iter().find(leads));
        assert_registry(leader, held);
        let replicas = format!("--replica={all}");
        await_some("three votes", || {
            let table = place.run(&["log", "status", &replicas]).text();
            (table.matches("voting").count() == 3).then_some(())
        });
        drop(masters);
    });
}

/// Its tasks no longer exist, because this is another machine. Their results are reported all the
/// same.
fn agent(place: &TestDir, folder: &Path, held: &Json) {
    let master = start_master(place, &["--port=5050"]);
    let agent = start_agent(place, folder);
    let known = await_some("the agent", || {
        let agents = call(5050, &json!({"type": "GET_AGENTS"}))?;
        agents["get_agents"]["agents"].get(0).cloned()
    });
    assert_eq!(known["agent_info"]["id"]["value"], held["agent"]);
    let mut open: Vec<Json> = [&held["gone"], &held["finished"]]
        .iter()
        .flat_map(|tasks| tasks.as_array().unwrap().clone())
        .collect();
    subscribe(5050, &held["framework"], |event| {
        let status = &event["update"]["status"];
        let state = status["state"].as_str().unwrap_or("TASK_RUNNING");
        if !["TASK_STAGING", "TASK_STARTING", "TASK_RUNNING"].contains(&state) {
            let task = &status["task_id"]["value"];
            let finished = held["finished"].as_array().unwrap().contains(task);
            assert_eq!(state == "TASK_FINISHED", finished, "{status}");
            open.retain(|other| other != task);
        }
        open.is_empty()
    });
    stop(agent);
    stop(master);
}

#[test]
fn the_checkpoints_of_an_agent() {
    released("the_checkpoints_of_an_agent", "agent-stopped", agent);
}

#[test]
fn the_checkpoints_of_an_agent_that_was_killed() {
    released("the_checkpoints_of_an_agent_that_was_killed", "agent-killed", agent);
}

/// Starts a master and a framework with its state. Returns both, and the flag that selects the
/// framework.
fn framework(place: &TestDir, name: &str, port: u16, folder: &Path) -> ([Program; 2], String) {
    let master = start_master(place, &["--port=5050"]);
    let state = format!("--state={}", folder.join(name).display());
    let listen = format!("--port={port}");
    let at = ["--master=127.0.0.1:5050", "--ip=127.0.0.1", &listen, &state];
    let framework = start(place, &[&[name, "start"], &at[..]].concat());
    ([master, framework], format!("--{name}=127.0.0.1:{port}"))
}

fn new_work_dir(place: &TestDir) -> PathBuf {
    place.path().join("work")
}

#[test]
fn a_queue_of_jobs() {
    released("a_queue_of_jobs", "jobs", |place, folder, held| {
        let (_daemons, at) = framework(place, "jobs", 9090, folder);
        let show = |id: &Json| place.run(&["jobs", "show", &at, &id.to_string(), "--json"]).json();
        for job in held["jobs"].as_array().unwrap() {
            let mut expected = job.clone();
            if job["open"] != 0 {
                // The reason for waiting and the temporary name depend on the moment.
                let fields = expected.as_object_mut().unwrap();
                fields.retain(|name, _| !["state", "run"].contains(&name.as_str()));
            }
            same("a job", &expected, &show(&job["id"]));
        }
        let apps = place.run(&["jobs", "apps", &at, "--json"]).json();
        same("applications", &held["apps"], &apps);
        let _agent = start_agent(place, &new_work_dir(place));
        let next = place.run(&["jobs", "submit", &at, "echo new"]).text();
        assert_eq!(next.trim(), "10");
        for id in [7, 8, 9] {
            let ended = await_some("what waited runs", || {
                Some(show(&json!(id))).filter(|job| job["open"] == 0)
            });
            assert_eq!(ended["failed"], 0, "{ended}");
        }
    });
}

#[test]
fn a_timetable() {
    released("a_timetable", "cron", |place, folder, held| {
        let (_daemons, at) = framework(place, "cron", 4400, folder);
        let show = |name: &str| place.run(&["cron", "show", name, &at, "--json"]).json();
        for job in held["jobs"].as_array().unwrap() {
            let name = job["spec"]["name"].as_str().unwrap();
            same(name, job, &show(name));
        }
        let _agent = start_agent(place, &new_work_dir(place));
        assert_eq!(place.run(&["cron", "run", &at, "backup"]).code, Some(0));
        await_some("what comes after it", || {
            (show("report")["progress"]["successes"] == 3).then_some(())
        });
    });
}

/// Returns the definition of an app with its network. Earlier releases returned no network for apps that use the one of
/// their agent, unlike Marathon.
fn with_network(app: &Json) -> Json {
    let mut app = app.clone();
    if app["networks"] == json!([]) {
        app["networks"] = json!([{"mode": "host"}]);
    }
    app
}

#[test]
fn services_and_their_versions() {
    released("services_and_their_versions", "services", |place, folder, held| {
        let _daemons = framework(place, "services", 8080, folder);
        for (id, app) in held["apps"].as_object().unwrap() {
            let answer = get(8080, &format!("/v2/apps{id}"));
            same(id, &with_network(app), &answer["app"]);
            let versions = get(8080, &format!("/v2/apps{id}/versions"));
            same(id, &held["versions"][id], &versions["versions"]);
        }
        for (name, app) in held["old"].as_object().unwrap() {
            let (id, version) = name.split_once(' ').unwrap();
            same(name, &with_network(app), &get(8080, &format!("/v2/apps{id}/versions/{version}")));
        }
        let tasks = get(8080, "/v2/tasks");
        let ids = tasks["tasks"].as_array().unwrap().iter().map(|task| task["id"].to_string());
        let mut ids: Vec<String> = ids.collect();
        ids.sort();
        let expected = held["tasks"].as_array().unwrap().iter().map(Json::to_string);
        assert_eq!(ids, expected.collect::<Vec<_>>());
    });
}

/// Makes this the machine on which the set `cluster` was stored, with its paths. Returns its folder there.
fn as_released_machine(place: &TestDir) -> PathBuf {
    let script = "hostname released && for path in /run /sys/class/net /sys/class/dmi; do \
                  [ ! -d $path ] || mount -n -t tmpfs -o mode=755 none $path || exit; done && \
                  mkdir /run/released && mount -n --bind \"$0\" /run/released";
    assert!(Command::new("sh").args(["-c", script]).arg(place.path()).status().unwrap().success());
    PathBuf::from("/run/released/cluster")
}

#[test]
fn compose_project_keeps_its_volumes() {
    if !crate::compose::can_run_busybox_projects() {
        return;
    }
    released("compose_project_keeps_its_volumes", "cluster", |place, _, _| {
        let (folder, registry) = (as_released_machine(place), place.path().join("registry"));
        let layer = Layer::busybox(&["cat", "httpd", "sh", "sleep"]).unwrap().finish();
        save(&registry, "box", &json!({"Env": ["PATH=/bin"]}), &[&layer]);
        std::fs::rename(registry.join("box:1.tar"), registry.join("box:latest.tar")).unwrap();
        let tepui = |line: &str| {
            let mut command = place.tepui(&line.split(' ').collect::<Vec<_>>());
            command.current_dir(folder.join("my_shop")).env("HOME", folder.join("home"));
            command.env_remove("XDG_DATA_HOME").env("TEPUI_MASTER", "127.0.0.1:5050");
            command.env("TEPUI_SECRETS_KEY_FILE", folder.join("secrets.key"));
            command
        };
        let agent = format!(
            "agent --ip=127.0.0.1 --port=5061 --hostname=alpha --work-dir=/run/released/cluster/agent --min-free-disk=0% \
             --master=127.0.0.1:5050 --resources=cpus:4;mem:2048;disk:20480;ports:[31000-31099] \
             --registration-backoff-factor=100ms --docker-registry={} --docker-store-dir=/run/released/images",
            registry.display()
        );
        let master = "master --ip=127.0.0.1 --port=5050 --work-dir=/run/released/cluster/master";
        let services =
            "services start --ip=127.0.0.1 --port=8080 --state=/run/released/cluster/services";
        let _daemons = [master, &agent, services].map(|line| {
            let program = Program::start(tepui(line));
            program.line(|line| line.contains('@'));
            program
        });
        let run = |line: &str| {
            let done = finish(tepui(line));
            assert_eq!(done.code, Some(0), "{line}: {}", done.stderr);
            done
        };
        let files = "web_front cat /data/kept /uploads/kept";
        let expected = "in a named volume\nin a volume of two services\n";
        let read = || finish(tepui(&format!("compose exec -T {files}"))).text();
        await_some("the earlier definitions run", || (read() == expected).then_some(()));
        for command in ["up", "down", "up"] {
            run(&format!("compose {command}"));
        }
        assert_eq!(read(), expected);
        assert_eq!(run(&format!("compose run -T {files}")).text(), expected);
        let deleted = run("compose down -v").text();
        assert!(deleted.contains("deleted the volume my_shop_shop_data"), "{deleted}");
        let volumes = run("volumes --json").json();
        assert_eq!((&volumes[0]["app"], &volumes[1]), (&json!("/notes"), &Json::Null));
        run("services remove --wait --keep-volumes notes");
    });
}

#[test]
fn a_replicated_log() {
    released("a_replicated_log", "log", |place, folder, held| {
        let folder = folder.display().to_string();
        let words = ["log", "replica", &folder, "--replicas=1=127.0.0.1:5070"];
        let replica = start(place, &words);
        let read = || place.run(&["log", "read", "--replica=127.0.0.1:5070", "--json"]);
        let entries = await_some("the log", || Some(read()).filter(|read| read.code == Some(0)));
        let (first, last) = (held["first"].as_u64().unwrap(), held["last"].as_u64().unwrap());
        let expected = (first..=last).map(|position| {
            let number = position as usize - 1;
            let letter = "äöü ✓ ".chars().nth(number % 6).unwrap();
            let data = format!("entry {number}: {}", letter.to_string().repeat(number % 50));
            json!({"position": position, "data": data})
        });
        assert_eq!(entries.json_lines(), expected.collect::<Vec<_>>());
        let more = place.run(&["log", "append", "--replica=127.0.0.1:5070", "new"]);
        assert_eq!(more.code, Some(0), "{}", more.stderr);
        assert_eq!(read().json_lines().last().unwrap()["data"], "new");
        stop(replica);
    });
}

#[test]
fn the_secret_of_a_cluster() {
    released("the_secret_of_a_cluster", "secret", |place, folder, held| {
        let key = folder.join("cluster.key").display().to_string();
        let token = place.run(&["keygen", "--http-token", &key]).text();
        assert_eq!(token.trim(), held["token"]);
        let flag = format!("--secret-file={key}");
        let master = start_master(place, &["--port=5050", &flag]);
        let status = place.run(&["status", "--master=127.0.0.1:5050", &flag]);
        assert_eq!(status.code, Some(0), "{}", status.stderr);
        stop(master);
    });
}
