//! Interactive commands: exec, attach, cp, and following logs while they are rotated.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, Winsize, tcgetattr, tcsetwinsize};
use test_rig::assert_contains;

use crate::daemons::{agent, master, stop};
use crate::support::{Cluster, Program, TestDir, eventually};

#[test]
fn exec_shares_the_sandbox_and_returns_the_exit_code() {
    let cluster = Cluster::start(&["--agents=1"]);
    let script = "echo made > file; sleep 1000";
    let words = ["run", "--json", "--name=host", "--env=COLOUR=red", script];
    let program = cluster.start_program(&words);
    program.line(|line| line.contains("TASK_RUNNING"));
    let exec = |words: &[&str]| cluster.run(&[&["exec", "host", "--"], words].concat());

    let listed = exec(&["sh", "-c", "until [ -s file ]; do sleep 0.02; done; ls; cat file"]);
    assert_eq!(listed.text(), "file\nstderr\nstdout\nmade\n", "{}", listed.stderr);
    let told = exec(&["sh", "-c", "echo $COLOUR $TEPUI_EXECUTOR_ID; echo bad >&2; exit 3"]);
    assert!(told.text().starts_with("red host"), "{}", told.text());
    assert_eq!((told.code, told.stderr.as_str()), (Some(3), "bad\n"));
    assert_eq!(exec(&["sh", "-c", "kill -9 $$"]).code, Some(137));
    let missing = exec(&["no-such-program"]);
    assert_eq!(missing.code, Some(125));
    assert_contains!(missing.stderr, "no-such-program");

    // More data than any buffer holds, in both directions.
    let sorted = cluster.command(&["exec", "-i", "host", "--", "sort", "-n"]);
    let numbers: String = (0..100_000).rev().map(|number| format!("{number}\n")).collect();
    let output = fed(sorted, numbers.into_bytes());
    assert_eq!(output.lines().count(), 100_000);
    assert!(output.starts_with("0\n1\n") && output.ends_with("99999\n"));

    // The earlier task continues and can be attached to.
    let attached = cluster.start_program(&["attach", "host"]);
    let talk = "while :; do echo news >> stdout; sleep 0.05; done";
    let talker = cluster.start_program(&["exec", "host", "sh", "-c", talk]);
    attached.line(|line| line == "news");
    program.end_by(Signal::SIGTERM);
    assert_eq!(attached.end().0.code(), Some(143));
    assert_eq!(talker.end().0.code(), Some(137), "it ends with the task");
}

/// True if a process has not exited. A zombie has no command line.
fn is_running(pid: i32) -> bool {
    !test_rig::processes::words(pid).is_empty()
}

/// Runs a command with this input. Returns its output.
fn fed(mut command: Command, input: Vec<u8>) -> String {
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let feeder = std::thread::spawn(move || stdin.write_all(&input));
    let output = child.wait_with_output().unwrap();
    feeder.join().unwrap().unwrap();
    assert!(output.status.success());
    String::from_utf8(output.stdout).unwrap()
}

/// A pseudo terminal that the test reads and types into.
struct Terminal {
    outside: File,
    inside: OwnedFd,
}

impl Terminal {
    fn new() -> Terminal {
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let outside = openpt(flags).unwrap();
        grantpt(&outside).unwrap();
        unlockpt(&outside).unwrap();
        let path = ptsname(&outside, Vec::new()).unwrap();
        let mut both = File::options();
        let inside = both.read(true).write(true).open(path.to_str().unwrap()).unwrap().into();
        let terminal = Terminal { outside: File::from(outside), inside };
        terminal.size(33, 99);
        terminal
    }

    fn size(&self, rows: u16, columns: u16) {
        let size = Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
        tcsetwinsize(&self.outside, size).unwrap();
    }

    fn is_raw(&self) -> bool {
        let modes = tcgetattr(&self.inside).unwrap().local_modes;
        !modes.contains(LocalModes::ICANON)
    }

    fn start(&self, mut command: Command) -> Child {
        let end = || Stdio::from(self.inside.try_clone().unwrap());
        command.stdin(end()).stdout(end()).stderr(end());
        command.spawn().unwrap()
    }

    fn types(&mut self, line: &str) {
        self.outside.write_all(line.as_bytes()).unwrap();
    }

    /// Reads until the terminal has shown `wanted`, a number and a full stop. Returns the number.
    fn shows(&mut self, wanted: &str) -> i32 {
        let (mut seen, mut buffer) = (String::new(), [0; 1024]);
        loop {
            let length = self.outside.read(&mut buffer).unwrap();
            seen.push_str(&String::from_utf8_lossy(&buffer[..length]));
            let after = seen.split(wanted).skip(1);
            let mut numbers = after.filter_map(|rest| rest.split_once('.')?.0.parse().ok());
            if let Some(number) = numbers.next() {
                return number;
            }
        }
    }
}

#[test]
fn exec_restores_the_terminal() {
    let cluster = Cluster::start(&["--agents=1"]);
    let (sleeper, task) = cluster.sleeper(&[]);
    let mut terminal = Terminal::new();
    let shell = || cluster.command(&["exec", "-it", &task, "--", "sh"]);
    let mut child = terminal.start(shell());
    terminal.types("echo size=$(stty size | tr ' ' 0).\n");
    assert_eq!(terminal.shows("size="), 33_099);
    assert!(terminal.is_raw());
    terminal.size(44, 111);
    kill(Pid::from_raw(child.id() as i32), Signal::SIGWINCH).unwrap();
    terminal.types("until stty size | grep -q 111; do sleep 0.02; done; echo now=44. ; exit 7\n");
    assert_eq!(child.wait().unwrap().code(), Some(7));
    assert!(!terminal.is_raw());

    // A session that is killed also restores the terminal, and leaves no process beside the task.
    let mut child = terminal.start(shell());
    terminal.types("echo pid=$$.\n");
    let pid = terminal.shows("pid=");
    assert!(terminal.is_raw());
    kill(Pid::from_raw(child.id() as i32), Signal::SIGTERM).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(143));
    assert!(!terminal.is_raw());
    eventually("the shell has exited", || !is_running(pid));
    drop(sleeper);
}

#[test]
fn cp_copies_in_both_directions() {
    let cluster = Cluster::start(&["--agents=1"]);
    let (sleeper, task) = cluster.sleeper(&[]);
    // Outside of the directory that is checked for leftover files.
    let here = tempfile::tempdir().unwrap();
    let path = |name: &str| here.path().join(name).display().to_string();
    fs::create_dir_all(path("tree/deep")).unwrap();
    let large: Vec<u8> = (0..3_000_000_u32).map(|at| (at % 251) as u8).collect();
    fs::write(path("tree/large"), &large).unwrap();
    fs::write(path("tree/deep/script"), "#!/bin/sh\necho ran\n").unwrap();
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    fs::set_permissions(path("tree/deep/script"), mode).unwrap();

    let copied = cluster.run(&["cp", &path("tree"), &format!("{task}:in")]);
    assert_eq!(copied.code, Some(0), "{}", copied.stderr);
    let ran = cluster.run(&["exec", &task, "--", "in/deep/script"]);
    assert_eq!(ran.text(), "ran\n", "{}", ran.stderr);
    let back = cluster.run(&["cp", &format!("{task}:in"), &path("back")]);
    assert_eq!(back.code, Some(0), "{}", back.stderr);
    assert!(fs::read(path("back/large")).unwrap() == large);
    let outside = cluster.run(&["cp", &path("tree/large"), &format!("{task}:../outside")]);
    assert_eq!(outside.code, Some(1));
    // Without an image, absolute paths are those of the machine.
    let absolute =
        cluster.run(&["cp", &path("tree/large"), &format!("{task}:{}", path("absolute"))]);
    assert_eq!(absolute.code, Some(0), "{}", absolute.stderr);
    assert!(fs::read(path("absolute")).unwrap() == large);
    drop(sleeper);

    // The files of a task that has ended, with a name that is not UTF-8.
    let script = "mkdir out; echo 1 > out/a; ln -s a out/b; echo 2 > \"$(printf 'out/caf\\351')\"";
    let done = cluster.run(&["run", "--name=done", script]);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    let copied = cluster.run(&["cp", "done:out/.", &path("all")]);
    assert_eq!(copied.code, Some(0), "{}", copied.stderr);
    let odd = Path::new(OsStr::from_bytes(b"all/caf\xe9"));
    assert_eq!(fs::read(here.path().join(odd)).unwrap(), b"2\n");
    assert_eq!(fs::read_link(path("all/b")).unwrap(), Path::new("a"));
    let archive = cluster.run(&["cp", "done:out", "-"]).stdout;
    assert!(archive.starts_with(b"out/\0"));
    let missing = cluster.run(&["cp", "done:no/such", &path("all/a")]);
    assert_eq!(missing.code, Some(1));
    assert_contains!(missing.stderr, "No such file");
    assert_eq!(fs::read(path("all/a")).unwrap(), b"1\n");
}

#[test]
fn followed_log_is_complete_despite_rotation() {
    let size: &OsStr = "1MB".as_ref();
    let cluster = Cluster::start_with(&["--agents=1"], &[("TEPUI_TASK_LOG_SIZE", size)]);
    let here = tempfile::tempdir().unwrap();
    // Rotation discards old lines, so the next part waits until the previous one has been read. The
    // first part also waits for a rotation.
    let script = format!(
        "for part in 1 2 3; do seq -f \"$part %06.0f\" 200000; \
         until [ -e {}/$part ] && [ -e stdout.1 ]; do sleep 0.05; done; done; ls >&2",
        here.path().display()
    );
    let program = cluster.start_program(&["run", "--json", "--name=talk", &script]);
    program.line(|line| line.contains("TASK_RUNNING"));
    let follower = cluster.start_program(&["logs", "-f", "talk"]);
    for part in 1..=3 {
        let mut number = 0;
        follower.line(|line| {
            number += 1;
            assert_eq!(line, format!("{part} {number:06}"));
            number == 200_000
        });
        fs::write(here.path().join(part.to_string()), "").unwrap();
    }
    let (status, errors) = follower.end();
    assert!(status.success(), "{errors}");
    let listed = cluster.run(&["logs", "--stderr", "talk"]).text();
    assert!(listed.contains("stdout.1\n") && !listed.contains("stdout.5\n"), "{listed}");
    assert_eq!(cluster.run(&["logs", "-n1", "talk"]).text(), "3 200000\n");
    let by_time = cluster.run(&["logs", "--since=1h", "--stdout", "-n200000", "talk"]).text();
    assert!(by_time.lines().eq((1..=200_000).map(|number| format!("3 {number:06}"))));
    program.end();
}

#[test]
fn session_ends_with_its_agent_but_the_task_survives() {
    let place = TestDir::new();
    let (master, address) = master(&place, &[]);
    let at = format!("--master={address}");
    let agent = agent(&place, &address, "work", &["--ip=127.0.0.1"]);
    let script = "echo $$ > pid; exec sleep 1000";
    let words = ["run", &at, "--checkpoint", "--json", "--name=host", script];
    let sleeper = Program::start(place.tepui(&words));
    sleeper.line(|line| line.contains("TASK_RUNNING"));
    let script = "until [ -s pid ]; do sleep 0.02; done; echo $(cat pid) $$; exec sleep 999";
    let words = ["exec", &at, "host", "--", "sh", "-c", script];
    let session = Program::start(place.tepui(&words));
    let line = session.line(|line| line.contains(' '));
    let (task, beside) = line.split_once(' ').unwrap();
    let (task, beside) = (task.parse().unwrap(), beside.parse().unwrap());
    agent.signal(Signal::SIGKILL);
    drop(agent);
    let (status, errors) = session.end();
    assert_eq!(status.code(), Some(125), "{errors}");
    eventually("the process beside the task has exited", || !is_running(beside));
    assert!(is_running(task));
    // The launcher survives its agent and waits for the next one. SIGTERM ends it.
    for pid in place.processes_with(&["zygote"]) {
        let _ = kill(Pid::from_raw(pid), Signal::SIGTERM); // may have exited with another one
    }
    eventually("the task has exited", || !is_running(task));
    drop(sleeper);
    stop(master);
}
