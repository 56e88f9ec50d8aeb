//! Starts, observes and ends programs, always with a time limit.

use std::io::{BufRead as _, BufReader, Read};
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value as Json;

use crate::PATIENCE;

/// A child process that is killed when dropped.
pub struct Killed(pub Child);

impl Deref for Killed {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Killed {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.kill(); // it may have exited
        let _ = self.wait();
    }
}

/// The result of a program.
#[derive(Debug)]
pub struct Done {
    /// `None`: a signal has ended it.
    pub code: Option<i32>,
    /// Standard output.
    pub stdout: Vec<u8>,
    /// Standard error.
    pub stderr: String,
}

impl Done {
    /// Returns standard output as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    /// Returns standard output as JSON. Panics if the program has failed.
    pub fn json(&self) -> Json {
        assert_eq!(self.code, Some(0), "{}", self.stderr);
        serde_json::from_slice(&self.stdout).expect("the output is JSON")
    }

    /// Returns each line of standard output as JSON.
    pub fn json_lines(&self) -> Vec<Json> {
        self.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

/// A running program and its output. Killed when dropped.
pub struct Program {
    child: Option<Killed>,
    pid: i32,
    lines: Receiver<String>,
    errors: Receiver<String>,
}

impl Program {
    /// Starts a program without input.
    pub fn start(mut command: Command) -> Program {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let lines = lines_of(child.stdout.take().unwrap());
        let errors = lines_of(child.stderr.take().unwrap());
        let pid = child.id().cast_signed();
        Program { child: Some(Killed(child)), pid, lines, errors }
    }

    /// Returns the process id.
    pub fn pid(&self) -> i32 {
        self.pid
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.pid()), signal).unwrap();
    }

    /// Returns the next line of standard output that `wanted` accepts.
    pub fn line(&self, wanted: impl FnMut(&str) -> bool) -> String {
        next(&self.lines, wanted).unwrap_or_else(|missed| {
            let errors: Vec<String> = self.errors.try_iter().collect();
            panic!("{missed}, and on stderr {errors:#?}")
        })
    }

    /// Returns the next line of standard error that `wanted` accepts.
    pub fn error_line(&self, wanted: impl FnMut(&str) -> bool) -> String {
        next(&self.errors, wanted).unwrap_or_else(|missed| panic!("{missed}"))
    }

    /// Waits until a daemon has printed `NAME@ADDRESS`, and returns the address.
    pub fn address(&self, name: &str) -> String {
        let prefix = format!("{name}@");
        self.line(|line| line.starts_with(&prefix))[prefix.len()..].to_owned()
    }

    /// Waits until `tepui run --json` reports a running task, and returns its id.
    pub fn running_task(&self) -> String {
        let line = self.line(|line| line.contains("TASK_RUNNING"));
        let event: Json = serde_json::from_str(&line).unwrap();
        event["id"].as_str().unwrap().to_owned()
    }

    /// Sends a signal, and waits as [`end`](Program::end) does.
    pub fn end_by(self, signal: Signal) -> (ExitStatus, String) {
        self.signal(signal);
        self.end()
    }

    /// Waits until the program exits. Returns the lines of standard error that were not read yet.
    pub fn end(mut self) -> (ExitStatus, String) {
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
        BufReader::new(from).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    receiver
}

/// Runs a command until it exits.
pub fn finish(command: Command) -> Done {
    finish_within(command, PATIENCE)
}

/// Runs a command until it exits. Panics if that takes longer than `time`.
pub fn finish_within(mut command: Command, time: Duration) -> Done {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = command.spawn().unwrap();
    let pid = Pid::from_raw(child.id().cast_signed());
    let (sender, ended) = mpsc::channel();
    thread::spawn(move || sender.send(child.wait_with_output().unwrap()));
    let Ok(output) = ended.recv_timeout(time) else {
        let _ = kill(pid, Signal::SIGKILL);
        panic!("{:?} did not end\n{command:?}", Vec::from_iter(command.get_args()));
    };
    Done {
        code: output.status.code(),
        stdout: output.stdout,
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}
