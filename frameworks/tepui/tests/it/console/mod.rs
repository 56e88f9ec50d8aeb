//! Tests of the web console in a real browser. `clients/console/journeys.mjs` clicks and types;
//! this module prepares the clusters. Also checks and lints the scripts of the console, and the service with which
//! `tepui bench deploy` measures Restate.

mod examples;
mod program;
mod proxies;

use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;

use crate::clients::{self, get, once, program, script, succeed};
use crate::support::{Cluster, TestDir, finish, finish_within};

/// Name of the browser's program in Debian.
const BROWSER: &str = "chromium";
/// Maximum time for one step of a test, including the steps before it.
const PATIENCE: Duration = Duration::from_secs(400);
/// Last output of a failing task. Contains HTML, which the console must escape.
const LAST_WORDS: &str = "no <b>room</b> left<img src=x onerror=document.title=1>";

/// Returns the directory with the tools from npm and our scripts.
fn install() -> Result<PathBuf, String> {
    program(BROWSER)?;
    install_packages("console", &script("console"))
}

/// Returns a directory with the files of `ours`, and the packages that its `package.json` lists.
pub(crate) fn install_packages(name: &str, ours: &Path) -> Result<PathBuf, String> {
    program("node").and_then(|()| program("npm"))?;
    let wanted =
        fs::read_to_string(ours.join("package.json")).map_err(|error| error.to_string())?;
    let mut hasher = DefaultHasher::new();
    wanted.hash(&mut hasher);
    let name = format!("{name}-{:x}", hasher.finish());
    let (place, _turn) = clients::place(&name)?;
    let directory = place.join(name);
    once(&directory, |directory| {
        fs::create_dir_all(directory).map_err(|error| error.to_string())?;
        copy(ours, directory);
        let mut npm = Command::new("npm");
        npm.args(["install", "--include=dev", "--no-audit", "--no-fund", "--loglevel=error"]);
        npm.arg("--prefix").arg(directory);
        succeed(npm)
    })?;
    copy(ours, &directory);
    Ok(directory)
}

/// Copies the files that differ, without subdirectories. Other tests may be reading the others.
fn copy(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).unwrap().flatten().filter(|entry| entry.path().is_file()) {
        let (content, copy) = (fs::read(entry.path()).unwrap(), to.join(entry.file_name()));
        if !fs::read(&copy).is_ok_and(|present| present == content) {
            fs::write(copy, content).unwrap();
        }
    }
}

/// Returns the root of the repository.
pub(crate) fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Runs a command that must succeed, and returns its output.
pub(crate) fn check(command: Command) -> String {
    let done = finish_within(command, 3 * test_rig::PATIENCE); // it may compile
    assert_eq!(done.code, Some(0), "{}{}", done.text(), done.stderr);
    done.text()
}

/// Builds an example, and returns a copy without symbols, which is faster to deploy.
fn stripped(example: &str, directory: &Path) -> PathBuf {
    let copy = directory.join(example);
    let mut strip = Command::new("strip");
    strip.arg(test_rig::built::example(example)).arg("-o").arg(&copy);
    check(strip);
    copy
}

/// A running browser test.
pub(crate) struct Journey {
    child: Child,
    stdin: ChildStdin,
    lines: Receiver<String>,
}

impl Journey {
    /// Starts a browser test with the console of this master. Returns `None` if there is no
    /// browser.
    fn begin(name: &str, address: &str, words: &[&str]) -> Option<Journey> {
        Journey::begin_with(name, address, words, &[])
    }

    /// [`begin`](Journey::begin) with variables for the script.
    pub(crate) fn begin_with(
        name: &str,
        address: &str,
        words: &[&str],
        variables: &[(&str, &str)],
    ) -> Option<Journey> {
        let directory = get("the console in a browser", install)?;
        let mut node = Command::new("node");
        node.arg(directory.join("journeys.mjs")).args([name, address]);
        let path = std::env::var_os("PATH").unwrap_or_default();
        let browser = std::env::split_paths(&path).map(|path| path.join(BROWSER));
        node.args(words)
            .env_remove("MEMBER")
            .envs(variables.iter().copied())
            .env("BROWSER", browser.into_iter().find(|path| path.is_file())?)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = node.spawn().unwrap();
        let (said, lines) = mpsc::channel();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        std::thread::spawn(move || {
            let lines = stdout.lines().map_while(Result::ok);
            lines.for_each(|line| drop(said.send(line)));
        });
        Some(Journey { stdin: child.stdin.take().unwrap(), child, lines })
    }

    /// Returns the next line printed by the browser test: a step it waits for, or `arrived` at its
    /// end.
    fn line(&self) -> String {
        let line = self.lines.recv_timeout(PATIENCE);
        let line = line.expect("the browser test prints its next step");
        assert!(!line.starts_with("failed at "), "{line}");
        line
    }

    /// Lets the browser test continue.
    fn go_on(&mut self) {
        self.stdin.write_all(b"\n").unwrap();
    }

    pub(crate) fn arrive(mut self) {
        assert_eq!(self.line(), "arrived");
        self.child.wait().unwrap(); // the script ends after its browser
    }
}

impl Drop for Journey {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            // Puppeteer closes its browser on SIGINT. SIGKILL would leave it running.
            let _ = kill(Pid::from_raw(self.child.id() as i32), Signal::SIGINT);
        }
        let _ = self.child.wait();
    }
}

#[test]
fn console_scripts_pass_type_checks_lints_and_tests() {
    let Some(directory) = get("the checks of the console", install) else {
        return;
    };
    let root = repository();
    let scripts = directory.join("scripts");
    fs::create_dir_all(&scripts).unwrap();
    copy(&root.join("master/console"), &scripts);
    let page = fs::read_to_string(root.join("libproc/src/http/introspection/page.html")).unwrap();
    let (_, rest) = page.split_once("<script type=\"module\" nonce=\"NONCE\">").unwrap();
    let (own, _) = rest.split_once("</script>").unwrap();
    fs::write(scripts.join("node.js"), format!("{own}export {{}};\n")).unwrap();
    fs::create_dir_all(scripts.join("program")).unwrap();
    copy(&root.join("libproc/durable/page"), &scripts.join("program"));
    // `main.ts` needs a generated client, so the test of that client checks it.
    fs::create_dir_all(scripts.join("examples")).unwrap();
    for file in ["chat/chat.js", "agent/agent.js", "agent/typescript/retrying.ts"] {
        let source = root.join("libproc/durable/examples").join(file);
        fs::copy(&source, scripts.join("examples").join(source.file_name().unwrap())).unwrap();
    }
    let restate = directory.join("restate");
    fs::create_dir_all(&restate).unwrap();
    for name in ["bank.js", "tsconfig.json"] {
        let source = root.join("benches/peers/restate").join(name);
        fs::copy(source, restate.join(name)).unwrap();
    }
    for words in
        [["tsc", "-p", "tsconfig.json"], ["tsc", "-p", "restate"], ["eslint", "scripts", "restate"]]
    {
        let mut tool = Command::new(directory.join("node_modules/.bin").join(words[0]));
        tool.current_dir(&directory).args(&words[1..]);
        check(tool);
    }
    let mut units = Command::new("node");
    units.arg("--test").arg(directory.join("units.test.mjs"));
    check(units);
}

/// Starts a cluster with two agents.
fn two_machines(flags: &[&str]) -> (Cluster, tempfile::TempDir) {
    let agent =
        &format!("--agent-resources=cpus:4;mem:2048;ports:{}", test_rig::ports::for_tasks());
    let place = tempfile::tempdir().unwrap();
    // An empty home directory: start files of the user's shell would interfere.
    let home = ("HOME", place.path().as_os_str());
    let flags = [&["--agents=2", agent], flags].concat();
    (Cluster::start_with(&flags, &[home]), place)
}

/// Adds services and a scheduled job, by commands with these variables.
fn add_work(cluster: &Cluster, folder: &Path, variables: &[(&str, &str)]) {
    let tick = "i=0; while true; do i=$((i + 1)); echo tick $i; sleep 0.3; done";
    let rows = "for i in $(seq 30); do echo row $i; done";
    let fails = format!(
        "sleep 0.2; {rows}; echo ERROR: pool exhausted; {rows}; echo '{LAST_WORDS}' >&2; exit 3"
    );
    let app = |id: &str, more: serde_json::Value| {
        let mut app = json!({"id": id, "cpus": 0.1, "mem": 32, "ports": []});
        app.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        app
    };
    let run = |words: &[&str]| {
        let mut command = cluster.command(words);
        command.envs(variables.iter().copied());
        let done = finish(command);
        assert_eq!(done.code, Some(0), "{}", done.stderr);
    };
    for (id, more) in [
        ("/shop/front", json!({"cmd": tick, "instances": 2})),
        (
            "/shop/checkout",
            json!({"cmd": fails, "backoffSeconds": 0.2, "maxLaunchDelaySeconds": 1}),
        ),
        ("/shop/big", json!({"cmd": "sleep 100", "cpus": 3.95, "instances": 2})),
    ] {
        let file = folder.join("app.json");
        fs::write(&file, app(id, more).to_string()).unwrap();
        run(&["services", "apply", &file.display().to_string()]);
    }
    run(&["cron", "add", "nightly", "--schedule=@yearly", "true"]);
}

#[test]
fn console_explains_failures_runs_commands_and_drains_machines() {
    if get("the console in a browser", install).is_none() {
        return;
    }
    let (cluster, place) = two_machines(&["--schedulers"]);
    let schedulers = ["TEPUI_SERVICES", "TEPUI_CRON"].map(|name| (name, &*cluster.variables[name]));
    add_work(&cluster, place.path(), &schedulers);
    for journey in ["work", "night"] {
        Journey::begin(journey, &cluster.master, &[]).unwrap().arrive();
    }
}

#[test]
fn console_gives_a_member_the_buttons_of_its_grant() {
    if get("the console in a browser", install).is_none() {
        return;
    }
    let (cluster, place) = two_machines(&[]);
    let _schedulers = ["services", "cron"].map(|kind| {
        let words = [kind, "start", "--role=shop", "--port=0", "--state=memory"];
        let scheduler = cluster.start_program(&words);
        scheduler.line(|line| line.contains('@'));
        scheduler
    });
    let grant = "admin access grant alice --role=shop --may=run --as=nobody";
    let grant: Vec<&str> = grant.split(' ').collect();
    assert_eq!(cluster.run(&grant).code, Some(0));
    let token = cluster.run(&["admin", "token", "alice"]).text();
    let file = place.path().join("token");
    fs::write(&file, &token).unwrap();
    let variable = ("TEPUI_TOKEN_FILE", file.to_str().unwrap());
    add_work(&cluster, place.path(), &[variable]);
    let member = [("MEMBER", "alice"), ("TOKEN", token.trim())];
    for journey in ["work", "night"] {
        let journey = Journey::begin_with(journey, &cluster.master, &[], &member);
        journey.unwrap().arrive();
    }
}

#[test]
fn console_requires_login_with_a_secret() {
    if get("the console in a browser", install).is_none() {
        return;
    }
    let place = TestDir::new();
    let secret = place.path().join("secret").display().to_string();
    place.run(&["keygen", &secret]);
    let token = place.run(&["keygen", "--http-token", &secret]).text();
    let token = token.trim();
    let credentials = place.path().join("credentials");
    fs::write(&credentials, "ada secret-1").unwrap();
    let credentials = format!("--credentials={}", credentials.display());
    let asks = "--authenticate-http-readonly";
    for (flags, right) in [
        (&[&*format!("--secret-file={secret}")][..], &[token][..]),
        (&[&*credentials, asks, "--authenticate-http-readwrite"], &["ada", "secret-1"]),
    ] {
        let words = [&["master", "--ip=127.0.0.1", "--port=0"], flags].concat();
        let (_master, address) = &place.daemon(&words);
        let words = [&["wrong"], right].concat();
        Journey::begin("signed", address, &words).unwrap().arrive();
    }
}

#[test]
fn open_console_follows_a_failover() {
    if get("the console in a browser", install).is_none() {
        return;
    }
    let cluster = Cluster::start(&["--agents=1", "--masters=3"]);
    let any = cluster.master.split(',').next().unwrap();
    let mut journey = Journey::begin("failover", any, &[]).unwrap();
    let line = journey.line();
    let leader = line.strip_prefix("at ").expect("where the page is");
    let port = leader.rsplit(':').next().unwrap();
    cluster.place.kill(&[&format!("--port={port}")]);
    journey.go_on();
    journey.arrive();
}

#[test]
fn console_removes_a_lost_machine() {
    if get("the console in a browser", install).is_none() {
        return;
    }
    let cluster = Cluster::start(&["--agents=2"]);
    let mut journey = Journey::begin("lost", &cluster.master, &[]).unwrap();
    assert_eq!(journey.line(), "kill");
    cluster.place.kill(&["agent"]);
    journey.go_on();
    journey.arrive();
}

#[test]
fn console_shows_ten_thousand_machines() {
    if get("the console in a browser", install).is_none() {
        return;
    }
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../master/console");
    // A mock master.
    let files = files.display().to_string();
    let journey = Journey::begin("crowd", "nowhere", &[&files]).unwrap();
    journey.arrive();
}

#[test]
fn agents_and_schedulers_serve_a_status_page() {
    if get("the console in a browser", install).is_none() {
        return;
    }
    let cluster = Cluster::start(&["--agents=1"]);
    let (_program, id) = cluster.sleeper(&["--name=sleepy"]);
    let agents = cluster.run(&["agents", "--json"]).json();
    let agent = agents[0]["address"].as_str().unwrap().to_owned();
    let words = ["Agent ", "sleepy", "running", "processes", "messages per second"];
    Journey::begin("node", &agent, &words).unwrap().arrive();
    cluster.run(&["kill", &id]);
}
