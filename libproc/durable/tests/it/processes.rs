//! Tasks as real processes of the example `retz`.

use std::fs;
use std::path::Path;
use std::process::Command;

use durable::tasks::{Exit, Verdict};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use test_rig::built::example;
use test_rig::http::try_request;
use test_rig::{Program, assert_contains, eventually};

/// A script that needs time to clean up after SIGTERM. It records its progress in files whose names begin with `$1`.
const TIDY: &str = r#"trap 'sleep 0.2; echo > "$1.cleaned"; exit' TERM
sh -c 'echo > "$0"; exec sleep 1000' "$1" & wait"#;

/// The running example. Its tasks have `directory` as their home.
struct Retz<'a> {
    program: Program,
    address: String,
    directory: &'a Path,
}

impl Retz<'_> {
    fn start(directory: &Path) -> Retz<'_> {
        Retz::start_with(Command::new(example("retz")), directory)
    }

    fn start_with(mut command: Command, directory: &Path) -> Retz<'_> {
        command.current_dir(directory).arg("--listen=127.0.0.1:0");
        command.env("PRIVATE", "1").env("HOME", directory);
        let program = Program::start(command);
        let line = program.line(|line| line.starts_with("retz serves http://"));
        Retz { program, address: line.split(['/', ',']).nth(2).unwrap().to_owned(), directory }
    }

    fn call(&self, path: &str, body: &Value) -> Value {
        let line = format!("POST /job/{path}");
        try_request(&self.address, &line, &[], body.to_string().as_bytes()).unwrap().ok_json()
    }

    fn submit(&self, key: &str, cmd: &str) {
        self.call(&format!("{key}/submit"), &json!({"cmd": cmd, "cpus": 0.1}));
    }

    fn exit_of(&self, key: &str) -> Exit {
        let state = || self.call(&format!("{key}/state"), &json!({}))["Ended"].clone();
        eventually("the job ends", || !state().is_null());
        serde_json::from_value(state()).unwrap()
    }

    /// Waits until a task has written a line to a file in its home.
    fn line_in(&self, file: &str) -> String {
        let read = || fs::read_to_string(self.directory.join(file)).unwrap_or_default();
        eventually(&format!("a job writes {file}"), || read().ends_with('\n'));
        read().trim().to_owned()
    }

    /// Starts a task with two processes, and waits for its watcher. Returns the id of the task's parent, and a check
    /// that the processes, the watcher and the directory no longer exist.
    fn start_watched(&self, key: &str) -> (i32, impl Fn() -> bool + use<>) {
        let record = format!("echo $PPID $PWD /proc/$$/exe /proc/$!/exe > ~/{key}");
        self.submit(key, &format!("sleep 1000 & {record}; wait"));
        let words = Vec::from_iter(self.line_in(key).split(' ').map(str::to_owned));
        let argument = format!("{}\0", words[1].rsplit('/').next().unwrap());
        let is_watched = move || {
            fs::read_dir("/proc").unwrap().flatten().any(|process| {
                fs::read(process.path().join("cmdline"))
                    .is_ok_and(|line| line.ends_with(argument.as_bytes()))
            })
        };
        eventually("the watcher starts", &is_watched);
        let parent = words[0].parse().unwrap();
        (parent, move || words[1..].iter().all(|path| !Path::new(path).exists()) && !is_watched())
    }
}

fn signal(pid: i32, signal: Signal) {
    kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap();
}

#[test]
fn processes_end_with_their_tasks_and_their_program() {
    let directory = tempfile::tempdir().unwrap();
    let retz = Retz::start(directory.path());
    retz.submit("short", r"seq 9999; printf '[%s]\377' $PRIVATE $(ls) >&2; sleep 1000 & exit 3");
    let exit = retz.exit_of("short");
    assert_eq!((exit.verdict, exit.code, &*exit.stderr), (Verdict::Failed, Some(3), "[]\u{fffd}"));
    assert!(exit.stdout.len() == 4096 && exit.stdout.ends_with("9998\n9999\n"));

    // Each first attempt records two children and its directory, and never ends.
    let [killed, lost] = ["killed", "lost"].map(|key| {
        let children = "sleep 1000 & first=$!; setsid sleep 1000 &";
        let record = format!("{children} echo /proc/$first /proc/$! $PWD > ~/{key}; wait");
        retz.submit(key, &format!("trap '' TERM; [ $TEPUI_TASK_ATTEMPT = 2 ] || {{ {record}; }}"));
        let paths = retz.line_in(key);
        move || paths.split_whitespace().all(|path| !Path::new(path).exists())
    });
    assert!(!killed());
    retz.call("killed/kill", &json!({}));
    eventually("the cancelled job is gone", killed);
    assert!(!lost());
    drop(retz);
    eventually("the job has ended with its program", lost);
    let retz = Retz::start(directory.path());
    assert!(retz.exit_of("lost").is_success());
    assert_eq!(retz.call("killed/state", &json!({})), "Killed");
}

#[test]
fn children_orphans_and_daemons_get_the_grace_period() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("tidy"), TIDY).unwrap();
    let retz = Retz::start(directory.path());
    retz.submit("a", "cd; (sh tidy orphan &); (setsid sh tidy daemon &); sh tidy child; true");
    let names = ["orphan", "daemon", "child"];
    names.iter().for_each(|name| drop(retz.line_in(name)));
    retz.call("a/kill", &json!({}));
    names.iter().for_each(|name| drop(retz.line_in(&format!("{name}.cleaned"))));
}

#[test]
fn program_that_another_executable_has_loaded_runs_tasks_without_guards() {
    let loader = Path::new("/lib64/ld-linux-x86-64.so.2");
    if !loader.exists() {
        return test_rig::not_tried("this needs the loader of glibc for x86-64");
    }
    let (directory, mut command) = (tempfile::tempdir().unwrap(), Command::new(loader));
    command.arg(example("retz"));
    fs::write(directory.path().join("tidy"), TIDY).unwrap();
    let retz = Retz::start_with(command, directory.path());
    retz.submit("parent", "echo $PPID");
    assert_eq!(retz.exit_of("parent").stdout, format!("{}\n", retz.program.pid()));
    retz.submit("a", "cd; sh tidy child; true");
    retz.line_in("child");
    retz.call("a/kill", &json!({}));
    retz.line_in("child.cleaned");
    let (host, is_removed) = retz.start_watched("b");
    signal(host, Signal::KILL);
    eventually("the task is removed", is_removed);
}

#[test]
fn terminated_guard_loses_its_attempt() {
    let directory = tempfile::tempdir().unwrap();
    let retz = Retz::start(directory.path());
    retz.submit("a", "[ $TEPUI_TASK_ATTEMPT = 2 ] || { echo $PPID > ~/guard; exec sleep 1000; }");
    signal(retz.line_in("guard").parse().unwrap(), Signal::TERM);
    assert!(retz.exit_of("a").is_success());
}

#[test]
fn task_is_removed_when_its_guard_is_killed_alone_or_with_its_host() {
    let directory = tempfile::tempdir().unwrap();
    let retz = Retz::start(directory.path());
    let (guard, is_removed) = retz.start_watched("alone");
    signal(guard, Signal::KILL);
    eventually("the host removes the task", is_removed);

    let (guard, is_removed) = retz.start_watched("both");
    signal(retz.program.pid(), Signal::STOP); // so that the host cannot end the task
    signal(guard, Signal::KILL);
    signal(retz.program.pid(), Signal::KILL);
    eventually("the watcher removes the task", is_removed);
}

#[test]
fn first_process_ends_with_its_guard_without_help_from_the_host_or_the_watcher() {
    let directory = tempfile::tempdir().unwrap();
    let retz = Retz::start(directory.path());
    retz.submit("a", "echo $PPID > ~/guard; echo /proc/$$/exe > ~/command; exec sleep 1000");
    let command = retz.line_in("command");
    signal(retz.program.pid(), Signal::STOP);
    signal(retz.line_in("guard").parse().unwrap(), Signal::KILL);
    eventually("the command ends", || !Path::new(&command).exists());
    signal(retz.program.pid(), Signal::KILL);
}

#[test]
fn failed_start_names_its_cause() {
    for (variable, reason) in [("TMPDIR", "set TMPDIR"), ("PATH", "cannot start `sh`")] {
        let (directory, mut command) =
            (tempfile::tempdir().unwrap(), Command::new(example("retz")));
        command.env(variable, directory.path().join("missing"));
        let retz = Retz::start_with(command, directory.path());
        retz.submit("a", "true");
        assert_contains!(retz.exit_of("a").reason, reason);
    }
}

#[test]
fn host_that_is_process_1_keeps_no_zombies() {
    let unshare = |program: &Path| {
        let mut command = Command::new("unshare");
        command.args(["--pid", "--fork", "--kill-child", "--mount-proc"]).arg(program);
        command
    };
    if !unshare(Path::new("true")).output().is_ok_and(|output| output.status.success()) {
        return test_rig::not_tried("this needs unshare, and the right to create namespaces");
    }
    let directory = tempfile::tempdir().unwrap();
    let retz = Retz::start_with(unshare(example("retz").as_ref()), directory.path());
    retz.submit("a", "(true &); sleep 1000 | sleep 1000 & setsid sleep 1000 &");
    assert!(retz.exit_of("a").is_success());
    retz.submit("count", "set -- /proc/[0-9]*; echo $#");
    assert_eq!(retz.exit_of("count").stdout, "3\n", "the host, the guard and the shell");
}

#[test]
fn stopping_host_waits_for_a_task_and_stores_its_result() {
    let directory = tempfile::tempdir().unwrap();
    let retz = Retz::start(directory.path());
    retz.submit(
        "a",
        "cd; echo > begun; until [ -e go ]; do sleep 0.1; done; echo $TEPUI_TASK_ATTEMPT",
    );
    retz.line_in("begun");
    signal(retz.program.pid(), Signal::TERM);
    retz.program.error_line(|line| line.contains("for running tasks"));
    fs::write(directory.path().join("go"), "").unwrap();
    assert!(retz.program.end().0.success());
    assert_eq!(Retz::start(directory.path()).exit_of("a").stdout, "1\n");
}

#[test]
fn second_interrupt_ends_the_wait_for_tasks() {
    let directory = tempfile::tempdir().unwrap();
    let retz = Retz::start(directory.path());
    retz.submit("a", "[ $TEPUI_TASK_ATTEMPT = 2 ] || { echo /proc/$$ > ~/task; exec sleep 1000; }");
    let task = retz.line_in("task");
    signal(retz.program.pid(), Signal::INT);
    retz.program.error_line(|line| line.contains("press Ctrl-C again"));
    signal(retz.program.pid(), Signal::INT);
    eventually("the task ends", || !Path::new(&task).exists());
    retz.program.error_line(|line| line.contains("interrupted again"));
    assert!(!retz.program.end().0.success());
    assert!(Retz::start(directory.path()).exit_of("a").is_success());
}
