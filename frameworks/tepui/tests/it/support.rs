//! Starts, observes and ends programs, always with a time limit.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value as Json;

use crate::team::Team;

/// Maximum time for any step. Generous, because the machine may be busy.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);
/// Pause between two checks for an event. Without it, waiting tests would take the CPU from others.
const LOOK: Duration = Duration::from_millis(20);
/// Environment variable that marks the processes of a test.
const MARK: &str = "TEPUI_TEST_MARK";

/// The result of a program.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: Vec<u8>,
    pub(crate) stderr: String,
}

impl Done {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    pub(crate) fn json(&self) -> Json {
        assert_eq!(self.code, Some(0), "{}", self.stderr);
        serde_json::from_slice(&self.stdout).expect("the output is JSON")
    }

    pub(crate) fn json_lines(&self) -> Vec<Json> {
        self.text()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    }
}

/// A directory for temporary files of a test, and the mark of its processes.
pub(crate) struct Place {
    directory: tempfile::TempDir,
    mark: String,
}

impl Place {
    pub(crate) fn new() -> Place {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let mark = format!(
            "{}-{}",
            std::process::id(),
            COUNT.fetch_add(1, Ordering::Relaxed)
        );
        Place {
            directory: tempfile::tempdir().unwrap(),
            mark,
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Returns a command line of `tepui`.
    pub(crate) fn tepui(&self, words: &[&str]) -> Command {
        let mut command = self.command(env!("CARGO_BIN_EXE_tepui"));
        command.args(words);
        command
    }

    /// Returns a command line without variables of this environment that `tepui` would read.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("MESOS_") || text.starts_with("TEPUI_") || text == "RUST_LOG" {
                command.env_remove(&name);
            }
        }
        command.env("TMPDIR", self.path()).env(MARK, &self.mark);
        command
    }

    pub(crate) fn run(&self, words: &[&str]) -> Done {
        finish(self.tepui(words))
    }

    /// Returns the running processes of this test.
    pub(crate) fn processes(&self) -> Vec<i32> {
        let mark = format!("{MARK}={}", self.mark).into_bytes();
        let marked = |pid: &i32| {
            let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
            environment
                .split(|byte| *byte == 0)
                .any(|variable| variable == mark)
        };
        let entries = fs::read_dir("/proc").unwrap().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter(marked).collect()
    }

    /// Returns the names of the files in the temporary directory.
    pub(crate) fn left(&self) -> Vec<String> {
        let entries = fs::read_dir(self.path()).unwrap().flatten();
        entries
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect()
    }
}

/// A running program and its output. Killed when dropped.
pub(crate) struct Program {
    child: Option<Child>,
    pid: i32,
    lines: Receiver<String>,
    errors: Receiver<String>,
}

impl Program {
    pub(crate) fn start(mut command: Command) -> Program {
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let lines = lines_of(child.stdout.take().unwrap());
        let errors = lines_of(child.stderr.take().unwrap());
        let pid = child.id().cast_signed();
        Program {
            child: Some(child),
            pid,
            lines,
            errors,
        }
    }

    pub(crate) fn pid(&self) -> i32 {
        self.pid
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.pid()), signal).unwrap();
    }

    /// Returns the next line of standard output that `wanted` accepts.
    pub(crate) fn line(&self, wanted: impl FnMut(&str) -> bool) -> String {
        next(&self.lines, wanted).unwrap_or_else(|missed| {
            let errors: Vec<String> = self.errors.try_iter().collect();
            panic!("{missed}, and on stderr {errors:#?}")
        })
    }

    /// Returns the next line of standard error that `wanted` accepts.
    pub(crate) fn error_line(&self, wanted: impl FnMut(&str) -> bool) -> String {
        next(&self.errors, wanted).unwrap_or_else(|missed| panic!("{missed}"))
    }

    /// Waits until the program exits. Returns the lines of standard error that were not read yet.
    pub(crate) fn end(mut self) -> (ExitStatus, String) {
        let mut child = self.child.take().unwrap();
        let (sender, ended) = mpsc::channel();
        thread::spawn(move || sender.send(child.wait().unwrap()));
        let Ok(status) = ended.recv_timeout(PATIENCE) else {
            self.signal(Signal::SIGKILL);
            panic!("the program did not end");
        };
        (status, self.errors.iter().collect::<Vec<_>>().join("\n"))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            let _ = child.kill(); // may have exited
            let _ = child.wait();
        }
    }
}

/// Returns the next line that `wanted` accepts, or all other lines if there is none.
fn next(lines: &Receiver<String>, mut wanted: impl FnMut(&str) -> bool) -> Result<String, String> {
    let mut seen = Vec::new();
    loop {
        match lines.recv_timeout(PATIENCE) {
            Ok(line) if wanted(&line) => return Ok(line),
            Ok(line) => seen.push(line),
            Err(error) => return Err(format!("no such line ({error}), only {seen:#?}")),
        }
    }
}

fn lines_of(from: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        BufReader::new(from)
            .lines()
            .map_while(Result::ok)
            .try_for_each(|line| sender.send(line))
    });
    receiver
}

/// Waits until `is_so` returns true. `what` describes the event.
pub(crate) fn eventually(what: &str, mut is_so: impl FnMut() -> bool) {
    let until = Instant::now() + PATIENCE;
    while !is_so() {
        assert!(Instant::now() < until, "did not happen in time: {what}");
        thread::sleep(LOOK);
    }
}

/// Sends an HTTP request. Returns the status and the body.
pub(crate) fn http(address: &str, method: &str, path: &str, body: &str) -> (u16, String) {
    let (head, body) = exchange(address, method, path, body);
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body)
}

/// Sends an HTTP request. Returns the head and the body of the response.
pub(crate) fn exchange(address: &str, method: &str, path: &str, body: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    let head = format!("{method} {path} HTTP/1.0\r\nHost: {address}\r\n");
    let length = format!("Content-Length: {}\r\n\r\n", body.len());
    let request = head + &length + body;
    stream.write_all(request.as_bytes()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    let answer = String::from_utf8_lossy(&answer);
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), body.to_owned())
}

/// Runs a command until it exits.
pub(crate) fn finish(command: Command) -> Done {
    finish_within(command, PATIENCE)
}

/// Runs a command until it exits. Panics if that takes longer than `time`.
pub(crate) fn finish_within(mut command: Command, time: Duration) -> Done {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let child = command.spawn().unwrap();
    let pid = Pid::from_raw(child.id().cast_signed());
    let (sender, ended) = mpsc::channel();
    thread::spawn(move || sender.send(child.wait_with_output().unwrap()));
    let Ok(output) = ended.recv_timeout(time) else {
        let _ = kill(pid, Signal::SIGKILL);
        panic!("{command:?} did not end");
    };
    Done {
        code: output.status.code(),
        stdout: output.stdout,
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

/// Repeats a command until it succeeds, for commands that fail while a leader is elected.
pub(crate) fn repeat(command: impl Fn() -> Command) -> Done {
    let until = Instant::now() + PATIENCE;
    loop {
        let done = finish(command());
        if done.code == Some(0) {
            return done;
        }
        assert!(Instant::now() < until, "{}", done.stderr);
        thread::sleep(LOOK);
    }
}

/// A cluster started by `tepui up`. Stopped when dropped.
pub(crate) struct Cluster {
    pub(crate) place: Place,
    pub(crate) up: Option<Program>,
    pub(crate) master: String,
    /// The variables that `tepui up` prints for `export`.
    pub(crate) variables: BTreeMap<String, String>,
    /// Credentials and schedulers of the member who types the commands of [`shell`](Cluster::shell). `None`: root types them.
    pub(crate) team: Option<Team>,
}

impl Cluster {
    pub(crate) fn start(flags: &[&str]) -> Cluster {
        Cluster::start_with(flags, &[])
    }

    /// Starts a cluster with additional environment variables.
    pub(crate) fn start_with(flags: &[&str], variables: &[(&str, &OsStr)]) -> Cluster {
        Cluster::up(&[&["--no-schedulers"], flags].concat(), variables)
    }

    /// Starts a cluster with `tepui up`, including its schedulers.
    pub(crate) fn up(flags: &[&str], variables: &[(&str, &OsStr)]) -> Cluster {
        let place = Place::new();
        let mut command = place.tepui(&[&["up", "--port=0"], flags].concat());
        command.envs(variables.iter().copied());
        Cluster::of(place, command)
    }

    /// Starts a cluster with a command line of `tepui up`.
    pub(crate) fn of(place: Place, command: Command) -> Cluster {
        let up = Program::start(command);
        let mut variables = BTreeMap::new();
        up.line(|line| line == "In another terminal:");
        up.line(|line| {
            let variable = line
                .trim()
                .strip_prefix("export ")
                .and_then(|it| it.split_once('='));
            let known = variable.map(|(name, value)| (name.to_owned(), value.to_owned()));
            variables.extend(known.clone());
            known.is_none()
        });
        let master = variables["TEPUI_MASTER"].clone();
        Cluster {
            place,
            up: Some(up),
            master,
            variables,
            team: None,
        }
    }

    /// Returns a client's command line.
    pub(crate) fn command(&self, words: &[&str]) -> Command {
        let mut command = self.place.tepui(words);
        command.env("TEPUI_MASTER", &self.master);
        command
    }

    /// Returns a shell command in a folder, with the variables that `tepui up` prints.
    pub(crate) fn shell(&self, folder: &Path, line: &str) -> Command {
        let tepui = Path::new(env!("CARGO_BIN_EXE_tepui")).parent().unwrap();
        let path = std::env::var("PATH").unwrap_or_default();
        let mut shell = self.place.command("sh");
        shell
            .args(["-c", line])
            .env("PATH", format!("{}:{path}", tepui.display()))
            .env("HOME", folder)
            .envs(&self.variables)
            .current_dir(folder);
        if let Some(team) = &self.team {
            shell.env("TEPUI_TOKEN_FILE", team.token());
        }
        shell
    }

    pub(crate) fn run(&self, words: &[&str]) -> Done {
        finish(self.command(words))
    }

    pub(crate) fn start_program(&self, words: &[&str]) -> Program {
        Program::start(self.command(words))
    }

    /// Starts a task that sleeps. Returns the program that runs it, and the id of the task.
    pub(crate) fn sleeper(&self, flags: &[&str]) -> (Program, String) {
        let words = [&["run", "--json"], flags, &["sleep", "1000"]].concat();
        let program = self.start_program(&words);
        let line = program.line(|line| line.contains("TASK_RUNNING"));
        let event: Json = serde_json::from_str(&line).unwrap();
        (program, event["id"].as_str().unwrap().to_owned())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.team = None;
        if let Some(up) = self.up.take() {
            up.signal(Signal::SIGINT);
            let (status, errors) = up.end();
            if !thread::panicking() {
                assert!(status.success(), "{errors}");
                assert_eq!(self.place.left(), Vec::<String>::new());
            }
        }
    }
}
