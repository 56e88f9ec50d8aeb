//! Runs an attempt of a task on this machine, below a [`guard`], and prints its output.

use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use default_log::Lines;
use futures_util::TryFutureExt as _;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::guard::{self, Launch, Report};
use super::unguarded;
use super::watcher::Watcher;
use crate::methods::tasks::{Exit, Verdict};

/// Time for the rest of the output. A process that the guard could not kill may keep it open.
const DRAIN: Duration = Duration::from_secs(1);
/// Maximum length of a printed line, in bytes.
const LINE_MAX: u64 = 8 << 10;

/// The last bytes of an output, and its whole length.
type Tail = Arc<Mutex<(Vec<u8>, u64)>>;

/// Prints a pipe in a thread, and returns a shared buffer with its last bytes. Drops `open` when the pipe closes.
fn follow(
    output: impl Read + Send + 'static,
    label: Option<&str>,
    open: mpsc::Sender<()>,
) -> io::Result<Tail> {
    let (tail, label, mut output) =
        (Tail::default(), label.map(str::to_owned), BufReader::new(output));
    let shared = tail.clone();
    thread::Builder::new().spawn(move || {
        let (_open, mut line) = (open, Vec::new());
        while let Ok(1..) = output.by_ref().take(LINE_MAX).read_until(b'\n', &mut line) {
            if let Some(label) = &label {
                let text = format!("{label}: {}", String::from_utf8_lossy(&line).trim_end());
                let _ = Lines(io::stderr()).write_all(text.as_bytes());
            }
            let (tail, length) = &mut *shared.lock();
            *length += line.len() as u64;
            tail.append(&mut line);
            let excess = tail.len().saturating_sub(Exit::TAIL_BYTES);
            tail.drain(..excess);
        }
    })?;
    Ok(tail)
}

/// The input of a guard. Dropping it kills the task.
struct Input(Arc<UnixStream>);

impl Input {
    /// No effect if the guard has exited, which [`wait`] reports.
    fn send_line(&self, line: &str) {
        let _ = writeln!(&*self.0, "{line}");
    }
}

impl Drop for Input {
    fn drop(&mut self) {
        let _ = self.0.shutdown(Shutdown::Write); // fails only if the guard has exited
    }
}

fn exit_of(status: ExitStatus) -> Exit {
    match (status.code(), status.signal().unwrap_or(0)) {
        (Some(code), _) => Exit::code(code),
        (None, signal) => {
            Exit { reason: format!("ended by signal {signal}"), ..Exit::code(128 + signal) }
        }
    }
}

/// Blocks until a guard has exited, and returns how its task has ended.
fn wait(mut guard: Child, socket: &UnixStream) -> io::Result<Exit> {
    let reports = serde_json::Deserializer::from_reader(BufReader::new(socket)).into_iter();
    let mut reports = reports.map_while(Result::ok).peekable();
    let _watcher = match reports.peek() {
        Some(Report::Started(group, directory)) => Watcher::start(*group, directory.as_ref()),
        _ => None,
    };
    let (last, status) = (reports.last(), guard.wait());
    match last {
        Some(Report::Ended(status)) => return Ok(exit_of(ExitStatus::from_raw(status))),
        Some(Report::Failed(reason)) => return Ok(Exit::new(Verdict::Failed, reason)),
        Some(Report::Terminated) => return Ok(Exit::lost()),
        Some(Report::Started(group, directory)) => {
            let _ = Pid::from_raw(group).map(|group| kill_process_group(group, Signal::KILL));
            let _ = std::fs::remove_dir_all(directory);
        }
        None => {}
    }
    Ok(Exit::new(Verdict::Failed, format!("the guard of the task has ended early ({})", status?)))
}

/// Lets a guard run a command, and returns how it has ended.
async fn run_guarded(
    guard: Child,
    socket: UnixStream,
    launch: Launch,
    stop: impl Future,
) -> io::Result<Exit> {
    let socket = Arc::new(socket);
    let (input, (ended, mut end)) = (Input(socket.clone()), oneshot::channel());
    thread::Builder::new().spawn(move || drop(ended.send(wait(guard, &socket))))?;
    input.send_line(&serde_json::to_string(&launch)?);
    let exit = tokio::select! {
        biased;
        exit = &mut end => exit,
        _ = stop => {
            input.send_line("");
            end.await
        }
    };
    exit.map_err(io::Error::other)?
}

/// Prints the output of a process until `end` has returned, and adds its last bytes to the result.
async fn with_output<F: Future<Output = io::Result<Exit>>>(
    mut child: Child,
    label: Option<&str>,
    end: impl FnOnce(Child) -> F,
) -> io::Result<Exit> {
    let outputs = child.stdout.take().zip(child.stderr.take());
    let (stdout, stderr) = outputs.ok_or(io::ErrorKind::BrokenPipe)?;
    let (open, mut closed) = mpsc::channel(1);
    let (stdout, stderr) = (follow(stdout, label, open.clone()), follow(stderr, label, open));
    let exit = end(child).await?;
    let is_complete = timeout(DRAIN, closed.recv()).await.is_ok();
    let [(stdout, stdout_bytes), (stderr, stderr_bytes)] = [stdout?, stderr?].map(|tail| {
        let (tail, length) = &*tail.lock();
        (String::from_utf8_lossy(tail).into_owned(), is_complete.then_some(*length))
    });
    Ok(Exit { stdout, stderr, stdout_bytes, stderr_bytes, ..exit })
}

/// Runs a command until it exits, or has been stopped after `stop`. Dropping the future kills it. Without a `label`,
/// its output is not printed.
pub(super) async fn run(
    launch: Launch,
    label: Option<&str>,
    stop: impl Future,
) -> io::Result<Exit> {
    if !guard::is_available() {
        let leader =
            launch.spawn(|command| command.stdout(Stdio::piped()).stderr(Stdio::piped()))?;
        let _watcher =
            Watcher::start(Pid::from_child(&leader).as_raw_pid(), launch.directory.as_ref());
        let end = |leader| unguarded::wait(leader, launch.grace, stop).map_ok(exit_of);
        return with_output(leader, label, end).await;
    }
    let (guard, socket) = guard::spawn().map_err(|error| {
        io::Error::other(format!("cannot run /proc/self/exe to guard the task: {error}"))
    })?;
    with_output(guard, label, |guard| run_guarded(guard, socket, launch, stop)).await
}
