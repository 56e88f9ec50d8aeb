//! Masters with a replicated log, as real processes that are killed, stopped, and lose their disks.

use std::fs;

use nix::sys::signal::Signal;
use serde_json::Value as Json;
use test_rig::{assert_contains, ports};

use crate::daemons::{agent, stop};
use crate::failover::{await_running, leader};
use crate::support::{Cluster, Done, Program, TestDir, eventually, exchange, finish, http, repeat};

/// Three masters.
struct Masters {
    place: TestDir,
    addresses: Vec<String>,
    flags: Vec<String>,
    programs: Vec<Option<Program>>,
}

impl Masters {
    fn start(flags: &[&str]) -> Masters {
        let mut masters = Masters::new(flags);
        for index in 0..3 {
            masters.revive(index);
        }
        masters
    }

    /// Prepares three masters without starting them.
    fn new(flags: &[&str]) -> Masters {
        Masters {
            place: TestDir::new(),
            addresses: [(); 3].map(|()| ports::silent_address()).into(),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            programs: vec![None, None, None],
        }
    }

    fn list(&self) -> String {
        self.addresses.join(",")
    }

    fn work_dir(&self, index: usize) -> std::path::PathBuf {
        self.place.path().join(format!("master-{index}"))
    }

    fn revive(&mut self, index: usize) {
        self.run(index, &[format!("--masters={}", self.list())]);
    }

    fn run(&mut self, index: usize, flags: &[String]) {
        let port = self.addresses[index].rsplit(':').next().unwrap().to_owned();
        let mut words = vec![
            "master".to_owned(),
            "--ip=127.0.0.1".to_owned(),
            format!("--port={port}"),
            format!("--work-dir={}", self.work_dir(index).display()),
        ];
        words.extend_from_slice(flags);
        words.extend(self.flags.clone());
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let (program, _) = self.place.daemon(&words);
        self.programs[index] = Some(program);
    }

    fn signal(&self, index: usize, signal: Signal) {
        self.programs[index].as_ref().unwrap().signal(signal);
    }

    fn kill(&mut self, index: usize) {
        let program = self.programs[index].take().unwrap();
        program.end_by(Signal::SIGKILL);
    }

    /// Returns the index of the leading master, once there is one.
    fn leader(&self) -> usize {
        let address = leader(&self.place, &self.list());
        self.index(&address)
    }

    fn index(&self, address: &str) -> usize {
        let found = self.addresses.iter().position(|other| other == address);
        found.unwrap()
    }

    /// Returns the roles of the masters in `tepui status`.
    fn states(&self) -> Vec<String> {
        let at = format!("--master={}", self.list());
        let done = self.place.run(&["status", "--json", &at]);
        let status: Json = serde_json::from_slice(&done.stdout).unwrap_or_default();
        let masters = status["masters"].as_array().cloned().unwrap_or_default();
        let mut states = vec![String::new(); 3];
        for master in masters {
            let index = self.index(master["address"].as_str().unwrap());
            states[index] = master["state"].as_str().unwrap().to_owned();
        }
        states
    }

    fn await_states(&self, wanted: &[(&str, usize)]) {
        eventually(&format!("the masters are {wanted:?}"), || {
            let states = self.states();
            let count = |word: &str| states.iter().filter(|state| *state == word).count();
            wanted.iter().all(|(word, times)| count(word) == *times)
        });
    }

    fn at(&self) -> String {
        format!("--master={}", self.list())
    }

    fn agent(&self, name: &str) -> Program {
        let flags = ["--ip=127.0.0.1", "--resources=cpus:2;mem:256;disk:10"];
        let agent = agent(&self.place, &self.list(), name, &flags);
        agent.error_line(|line| line.contains("registered"));
        agent
    }

    /// Starts a task that sleeps. Returns the program that runs it, and the id of the task.
    fn sleeper(&self) -> (Program, String) {
        self.sleeper_with("--cpus=0.1")
    }

    fn sleeper_with(&self, flag: &str) -> (Program, String) {
        let words = ["run", "--json", &self.at(), flag, "sleep", "1000"];
        let program = Program::start(self.place.tepui(&words));
        let task = program.running_task();
        (program, task)
    }

    /// Ends a task and checks that its framework is notified.
    fn end_task(&self, (program, task): (Program, String)) {
        kill_task(&self.place, &self.list(), &task);
        program.line(|line| line.contains("TASK_KILLED"));
    }

    fn stop(self) {
        for program in self.programs.into_iter().flatten() {
            stop(program);
        }
    }
}

/// Kills a task. Masters on a busy machine may elect another leader at any time, which does not know
/// the task until its agent has registered again.
fn kill_task(place: &TestDir, masters: &str, task: &str) {
    let at = format!("--master={masters}");
    repeat(|| place.tepui(&["kill", &at, task]));
}

#[test]
fn cluster_survives_repeated_loss_of_its_leader() {
    let mut masters = Masters::start(&[]);
    let mut agents = vec![masters.agent("agent-0")];
    let (sleeper, task) = masters.sleeper();
    for round in 1..=2 {
        let killed = masters.leader();
        masters.kill(killed);
        let next = masters.leader();
        assert_ne!(next, killed);
        await_running(&masters.place, &masters.list(), &task);
        // Admitting an agent requires a write to the registry.
        agents.push(masters.agent(&format!("agent-{round}")));
        masters.revive(killed);
        masters.await_states(&[("leads", 1), ("follows", 2)]);
    }
    masters.end_task((sleeper, task));
    agents.into_iter().for_each(stop);
    masters.stop();
}

#[test]
fn stopped_leader_steps_down_when_it_resumes() {
    let masters = Masters::start(&[]);
    let agent = masters.agent("agent");
    let (sleeper, task) = masters.sleeper();
    let stopped = masters.leader();
    masters.signal(stopped, Signal::SIGSTOP);
    let next = masters.leader();
    assert_ne!(next, stopped);
    await_running(&masters.place, &masters.list(), &task);
    masters.await_states(&[("leads", 1), ("follows", 1), ("does not answer", 1)]);
    masters.signal(stopped, Signal::SIGCONT);
    masters.await_states(&[("leads", 1), ("follows", 2)]);
    // It redirects clients of both APIs to the leader.
    for path in ["/master/state", "/state", "/api/v1", "/master/api/v1/scheduler"] {
        eventually(&format!("{path} is redirected to the leader"), || {
            let head = exchange(&masters.addresses[stopped], "GET", path, "").head;
            let leader = &masters.addresses[masters.leader()];
            head.contains(" 307 ") && head.contains(&format!("Location: //{leader}{path}"))
        });
    }
    masters.end_task((sleeper, task));
    stop(agent);
    masters.stop();
}

#[test]
fn registry_and_tasks_survive_loss_of_all_masters() {
    let mut masters = Masters::start(&["--agent-reregister-timeout=3secs"]);
    let stays = masters.agent("stays");
    let here = masters.sleeper_with("--cpus=2"); // all processors of this agent
    let goes = masters.agent("goes");
    let there = masters.sleeper();
    for index in 0..3 {
        masters.kill(index);
    }
    // One agent ends while no master leads: only the registry still knows it.
    goes.end_by(Signal::SIGKILL);
    for index in 0..3 {
        masters.revive(index);
    }
    await_running(&masters.place, &masters.list(), &here.1);
    there.0.line(|line| line.contains("TASK_UNREACHABLE") || line.contains("TASK_LOST"));
    masters.end_task(here);
    stop(stays);
    masters.stop();
}

#[test]
fn registry_is_kept_when_growing_to_three_masters() {
    let mut masters = Masters::new(&[]);
    masters.run(1, &[]);
    let weights = r#"[{"role":"web","weight":2.5}]"#;
    let answer = http(&masters.addresses[1], "PUT", "/weights", weights);
    assert_eq!(answer.0, 200, "{}", answer.1);
    masters.kill(1);
    for index in 0..3 {
        masters.revive(index);
    }
    // The first leader, and the next one.
    for _ in 0..2 {
        let mut leads = masters.leader();
        let answer = loop {
            let (status, answer) = http(&masters.addresses[leads], "GET", "/weights", "");
            if status != 307 {
                break answer;
            }
            leads = masters.leader(); // another master has been elected meanwhile
        };
        assert!(answer.contains(r#""weight":2.5"#), "{answer}");
        masters.kill(leads);
        masters.revive(leads);
    }
    let moved = masters.work_dir(1).join("registry.moved");
    assert!(moved.exists());
    masters.stop();
}

#[test]
fn master_without_its_disk_recovers_from_the_others() {
    let mut masters = Masters::start(&[]);
    let agent = masters.agent("agent");
    let (sleeper, task) = masters.sleeper();
    let leads = masters.leader();
    let robbed = (leads + 1) % 3;
    masters.kill(robbed);
    fs::remove_dir_all(masters.work_dir(robbed)).unwrap();
    masters.revive(robbed);
    masters.await_states(&[("leads", 1), ("follows", 2)]);
    // Its vote is needed now: without it and the stopped one there is no majority.
    masters.kill(leads);
    assert_ne!(masters.leader(), leads);
    await_running(&masters.place, &masters.list(), &task);
    masters.end_task((sleeper, task));
    stop(agent);
    masters.stop();
}

#[test]
fn log_commands_can_only_read_the_log_of_masters() {
    let masters = Masters::start(&[]);
    masters.leader();
    let replica = format!("--replica={}", masters.list());
    let done = masters.place.run(&["log", "status", "--json", &replica]);
    assert_eq!(done.json()["replicas"].as_array().unwrap().len(), 3);
    for words in [["log", "append", "text"], ["log", "truncate", "1"]] {
        let done = masters.place.run(&[&words[..], &[&*replica]].concat());
        assert_eq!(done.code, Some(1));
        assert_contains!(done.stderr, "only they may write");
    }
    masters.stop();
}

#[test]
fn masters_without_a_majority_say_what_is_missing() {
    let mut masters = Masters::start(&[]);
    let leads = masters.leader();
    let left = (leads + 1) % 3;
    masters.kill(leads);
    masters.kill((leads + 2) % 3);
    // The last master may have been elected in between. It then leads for another moment.
    eventually("the missing masters are reported", || {
        let done = masters.place.run(&["status", &masters.at()]);
        let says = |text: &str| done.stderr.contains(text);
        done.code == Some(1) && says(&masters.addresses[left]) && says("Start the others")
    });
    let at = format!("--master={}", masters.addresses[left]);
    let done = masters.place.run(&["status", &at]);
    assert!(done.stderr.contains("Start the others"), "{}", done.stderr);
    let place = TestDir::new();
    let work_dir = format!("--work-dir={}", place.path().join("x").display());
    let list = "--masters=127.0.0.1:7,127.0.0.1:8,127.0.0.1:9";
    for (flags, word) in [
        (vec![list, &*work_dir, "--ip=127.0.0.1"], "--advertise-ip"),
        (vec![list, "--ip=127.0.0.1", "--port=7"], "--work-dir"),
        (vec![list, &*work_dir, "--registry=in_memory"], "--registry"),
        (vec![list, &*work_dir, "--zk=zk://127.0.0.1:1/m"], "--zk"),
    ] {
        let done = place.run(&[&["master"], &flags[..]].concat());
        assert_ne!(done.code, Some(0), "{flags:?}");
        assert!(done.stderr.contains(word), "{flags:?}: {}", done.stderr);
    }
}

#[test]
fn unusable_work_directory_is_reported_with_advice() {
    let place = TestDir::new();
    let work_dir = place.path().join("x");
    let log = work_dir.join("log");
    let [port] = ports::free();
    let words = [
        "master".to_owned(),
        "--ip=127.0.0.1".to_owned(),
        format!("--port={port}"),
        format!("--masters=127.0.0.1:{port}"),
        format!("--work-dir={}", work_dir.display()),
    ];
    let words = words.each_ref().map(String::as_str);
    fs::create_dir_all(&log).unwrap();
    fs::write(log.join("superblock"), "somebody's notes").unwrap();
    fs::write(log.join("notes.txt"), "and more").unwrap();
    let done = place.run(&words);
    assert_eq!(done.code, Some(1));
    assert_contains!(done.stderr, "filled by the other masters");
}

/// Kills a master of a local cluster.
fn kill_master(cluster: &Cluster, address: &str) {
    let port = address.rsplit(':').next().unwrap();
    cluster.place.kill(&[&format!("--port={port}")]);
}

#[test]
fn local_cluster_with_three_masters_survives_its_leader() {
    let cluster = Cluster::start(&["--masters=3", "--agents=1"]);
    let (sleeper, task) = cluster.sleeper(&[]);
    let before = leader(&cluster.place, &cluster.master);
    // This command learns from the leader which other masters there are.
    let words = ["run", "--json", "--name=other", "sleep", "1000"];
    let mut command = cluster.command(&words);
    command.env("TEPUI_MASTER", &before);
    let other = Program::start(command);
    other.line(|line| line.contains("TASK_RUNNING"));
    kill_master(&cluster, &before);
    assert_ne!(leader(&cluster.place, &cluster.master), before);
    await_running(&cluster.place, &cluster.master, &task);
    for (program, task) in [(sleeper, &*task), (other, "other")] {
        kill_task(&cluster.place, &cluster.master, task);
        program.line(|line| line.contains("TASK_KILLED"));
    }
}

#[test]
fn clients_with_a_token_find_and_follow_the_leader_of_a_cluster_with_a_secret() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let place = TestDir::new();
    place.run(&["keygen", at("secret").to_str().unwrap()]);
    let secret = format!("--secret-file={}", at("secret").display());
    let cluster = Cluster::start(&["--masters=3", "--agents=1", &secret]);
    for words in
        [&["admin", "access", "grant", "ops", "--may=admin"][..], &["admin", "token", "ops"]]
    {
        let done = cluster.run(&[words, &[&secret]].concat());
        assert_eq!(done.code, Some(0), "{}", done.stderr);
        fs::write(at("token"), done.text()).unwrap();
    }
    let ops = |masters: &str, words: &[&str]| {
        let mut command = cluster.command(words);
        command.env("TEPUI_MASTER", masters);
        command.env("TEPUI_TOKEN_FILE", at("token"));
        command
    };
    let mut before = String::new();
    eventually("a master leads", || {
        let done = finish(ops(&cluster.master, &["status", "--json"]));
        let status: Json = serde_json::from_slice(&done.stdout).unwrap_or_default();
        before = status["address"].as_str().unwrap_or_default().to_owned();
        !before.is_empty()
    });
    // Standbys cannot check the token, and redirect all clients that they do not know.
    let standbys = cluster.master.split(',').filter(|it| **it != *before);
    let standbys: Vec<&str> = standbys.collect();
    for standby in &standbys {
        let head = exchange(standby, "GET", "/state?x=1", "").head;
        let location = format!("Location: //{before}/state?x=1");
        assert!(head.contains(" 307 ") && head.contains(&location), "{head}");
        for words in [&["ps"][..], &["admin", "quota"]] {
            let done = finish(ops(standby, words));
            assert_eq!(done.code, Some(0), "{words:?}: {}", done.stderr);
        }
    }
    assert_eq!(http(&before, "GET", "/state", "").0, 401);
    // The reason is told although the client does not know the secret.
    let revoked = cluster.run(&["admin", "token", "gone", &secret]).text();
    fs::write(at("revoked"), revoked).unwrap();
    let done = cluster.run(&["admin", "token", "gone", "--revoke", &secret]);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    let mut command = ops(standbys[0], &["ps"]);
    command.env("TEPUI_TOKEN_FILE", at("revoked"));
    let refused = finish(command).stderr;
    assert!(refused.contains("it was revoked"), "{refused}");

    let script = "echo waits; until [ -e go ]; do sleep 0.05; done; echo gone; exit 7";
    let run = Program::start(ops(&before, &["run", "--name=waits", script]));
    eventually("the task runs", || {
        let tasks = finish(ops(standbys[0], &["ps", "--state=running", "--json"])).json();
        tasks[0]["name"] == "waits"
    });
    let logs = Program::start(ops(standbys[0], &["logs", "-f", "waits"]));
    let changes = Program::start(ops(&before, &["changes", "--follow"]));
    changes.line(|line| line.contains("grant access"));
    logs.line(|line| line == "waits");
    kill_master(&cluster, &before);
    changes.line(|line| line.contains("master elected"));
    repeat(|| ops(&cluster.master, &["exec", "waits", "true"]));
    // The task may end before this command has reported its success.
    finish(ops(&cluster.master, &["exec", "waits", "touch", "go"]));
    run.line(|line| line == "gone");
    assert_eq!(run.end().0.code(), Some(7));
    logs.line(|line| line == "gone");
    assert_eq!(logs.end().0.code(), Some(0));
}

#[test]
fn schedulers_with_state_in_the_masters_fail_over_without_loss() {
    let mut masters = Masters::start(&[]);
    let agent = masters.agent("agent");
    let at = masters.at();
    let start = || {
        let words = ["jobs", "start", "--port=0", "--state=masters", &at];
        Program::start(masters.place.tepui(&words))
    };
    let first = start();
    first.line(|line| line.starts_with("jobs@"));
    let others = [start(), start()];
    let list = masters.list();
    let jobs = |place: &TestDir, words: &[&str]| -> Done {
        repeat(|| {
            let mut command = place.tepui(&[&["jobs"], words].concat());
            command.env("TEPUI_JOBS", "masters");
            command.env("TEPUI_MASTER", &list);
            command
        })
    };
    let written = masters.place.path().join("written");
    let command = format!("sleep 0.2; echo $TEPUI_JOB_INDEX >> {}", written.display());
    let submitted = jobs(
        &masters.place,
        &["submit", "--key=once", "--cpus=0.1", "--mem=8", "--array=1-60", &command],
    );
    first.end_by(Signal::SIGKILL);
    let leads = masters.leader();
    masters.kill(leads);
    jobs(&masters.place, &["wait", submitted.text().trim()]);
    let text = fs::read_to_string(&written).unwrap();
    let mut indices: Vec<u32> = text.lines().map(|line| line.parse().unwrap()).collect();
    indices.sort_unstable();
    assert_eq!(indices, (1..=60).collect::<Vec<_>>());
    for scheduler in others {
        scheduler.end_by(Signal::SIGTERM);
    }
    stop(agent);
    masters.stop();
}

#[test]
fn waiting_client_continues_with_the_next_scheduler() {
    let masters = Masters::start(&[]);
    let agent = masters.agent("agent");
    let start = |port: &str| {
        let port = format!("--port={port}");
        let words = ["jobs", "start", &port, "--state=masters", &masters.at()];
        Program::start(masters.place.tepui(&words))
    };
    let address = ports::silent_address();
    let port = address.rsplit(':').next().unwrap();
    let first = start(port);
    first.line(|line| line.starts_with("jobs@"));
    let second = start("0");
    second.error_line(|line| line.contains("candidate in the election"));
    // Clients only know the address of the first scheduler.
    let jobs = |words: &[&str]| {
        let mut command = masters.place.tepui(&[&["jobs"], words].concat());
        command.env("TEPUI_JOBS", &address);
        command.env("TEPUI_MASTER", masters.list());
        command
    };
    let (begun, go) = (masters.place.path().join("begun"), masters.place.path().join("go"));
    let command = format!(
        "touch {}; until test -e {}; do sleep 0.1; done; exit 7",
        begun.display(),
        go.display()
    );
    let waiting = Program::start(jobs(&["run", "--cpus=0.1", "--mem=8", &command]));
    eventually("the job has started", || begun.exists());
    first.end_by(Signal::SIGKILL);
    waiting.error_line(|line| line.contains("trying again"));
    // The election still names the first scheduler.
    let mut submit = jobs(&["submit", "--cpus=0.1", "--mem=8", "true"]);
    submit.env("TEPUI_JOBS", "masters");
    let submitted = finish(submit);
    assert_eq!(submitted.code, Some(0), "{}", submitted.stderr);
    second.line(|line| line.starts_with("jobs@"));
    let standby = start(port);
    standby.error_line(|line| line.contains("candidate in the election"));
    let listed = finish(jobs(&["list"]));
    assert_eq!(listed.code, Some(0), "{}", listed.stderr);
    fs::write(&go, "").unwrap();
    let (status, _) = waiting.end();
    assert_eq!(status.code(), Some(7));
    for scheduler in [second, standby] {
        scheduler.end_by(Signal::SIGTERM);
    }
    stop(agent);
    masters.stop();
}
