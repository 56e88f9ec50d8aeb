//! Connects the terminal to a process on an agent: prints its output, and sends it what is typed.
//! Restores the terminal at the end.
//!
//! Reading and printing have their own threads. Both can block for ever, and the node has to keep
//! answering heartbeats.

use std::io::{self, IsTerminal as _, Read as _};
use std::os::fd::AsFd as _;
use std::process::ExitCode;
use std::sync::mpsc as blocking;
use std::time::Duration;

use anyhow::Result;
use api::executor::Exit;
use api::session::{Attending, Ended, Input, Resize, Sessioning, Signal, Stream, Window, Wrote};
use crossterm::terminal;
use libproc::prelude::*;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use os::lifeline::{Asked, Signals};
use rustix::termios::tcgetwinsize;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

use crate::exit::{NOT_RUN, SIGNAL};
use crate::output::{self, OutputError};

/// Maximum number of pieces of [`READ_BYTES`] that are read ahead.
const PIECES_MAX: usize = 4;
/// Maximum size of a piece of input, in bytes.
const READ_BYTES: usize = 16 << 10;
/// Ctrl-D, which ends the input of a terminal.
const END_OF_INPUT: u8 = 4;
/// Interval at which Ctrl-D is repeated. It ends only one read, and is lost if the program changes the mode of its
/// terminal first, as bash does.
const END_REPEAT: Duration = Duration::from_secs(1);
/// Ctrl-P, Ctrl-Q: detaches from a task.
const DETACH: [u8; 2] = [16, 17];

/// Input of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InputSource {
    /// The standard input of this program.
    Stdin,
    /// None.
    Nothing,
}

/// Kind of the process on the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionKind {
    /// Started for this session, with pipes.
    Pipes,
    /// Started for this session, with a terminal.
    Terminal,
    /// A task. It continues after the session.
    Task,
    /// A task with a terminal.
    TaskOnTerminal,
}

/// Returns the size of the terminal, or a default.
pub(crate) fn window() -> Window {
    let size = tcgetwinsize(io::stdin()).or_else(|_| tcgetwinsize(io::stdout()));
    let size = size.ok().filter(|size| size.ws_row > 0 && size.ws_col > 0);
    size.map_or(Window::USUAL, |size| Window { rows: size.ws_row, columns: size.ws_col })
}

/// Receives the output of the process.
pub(crate) struct TerminalSession {
    printer: blocking::Sender<Job>,
}

/// A message to the printing thread.
enum Job {
    Print(Stream, Vec<u8>, Answer<()>),
    Leave(Exit),
}

/// Receives the exit status once all output is printed.
pub(crate) struct Printed(pub(crate) oneshot::Receiver<Result<Exit, io::Error>>);

impl TerminalSession {
    /// Starts the printing thread.
    pub(crate) fn new() -> (TerminalSession, Printed) {
        TerminalSession::writing_to(io::stdout(), io::stderr())
    }

    /// Starts a thread that writes the output to `stdout` and `stderr`.
    pub(crate) fn writing_to(
        stdout: impl io::Write + Send + 'static,
        stderr: impl io::Write + Send + 'static,
    ) -> (TerminalSession, Printed) {
        let (printer, jobs) = blocking::channel();
        let (done, printed) = oneshot::channel();
        std::thread::spawn(move || {
            // The receiver may be gone.
            let _ = done.send(print(&jobs, (Box::new(stdout), Box::new(stderr))));
        });
        (TerminalSession { printer }, Printed(printed))
    }
}

type Output = Box<dyn io::Write + Send>;

fn print(
    jobs: &blocking::Receiver<Job>,
    (mut stdout, mut stderr): (Output, Output),
) -> io::Result<Exit> {
    for job in jobs {
        match job {
            Job::Print(stream, data, answer) => {
                match stream {
                    Stream::Stdout => write(&mut stdout, &data)?,
                    Stream::Stderr => write(&mut stderr, &data)?,
                }
                answer.send(());
            }
            Job::Leave(exit) => return Ok(exit),
        }
    }
    Err(io::ErrorKind::ConnectionReset.into())
}

fn write(to: &mut impl io::Write, data: &[u8]) -> io::Result<()> {
    to.write_all(data)?;
    to.flush()
}

impl Actor for TerminalSession {
    type Context = Context<Self>;
}

impl Process for TerminalSession {
    type Protocol = Attending;
}

impl Handler<Wrote> for TerminalSession {
    type Result = Later<()>;
    fn handle(&mut self, Wrote { stream, data }: Wrote, _: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        // If the printing thread has ended, dropping the answer ends the session.
        drop(self.printer.send(Job::Print(stream, data, answer)));
        later
    }
}

impl Handler<Ended> for TerminalSession {
    type Result = ();
    fn handle(&mut self, Ended { exit }: Ended, _: &mut Context<Self>) {
        drop(self.printer.send(Job::Leave(exit)));
    }
}

/// The terminal in raw mode, which passes on every key. Restored on drop.
pub(crate) struct Raw(());

impl Raw {
    /// Switches to raw mode if stdin is a terminal.
    ///
    /// # Errors
    /// Fails if the terminal refuses.
    pub(crate) fn take() -> Result<Option<Raw>> {
        if !io::stdin().is_terminal() {
            return Ok(None);
        }
        terminal::enable_raw_mode()?;
        Ok(Some(Raw(())))
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        let _ = terminal::disable_raw_mode(); // the terminal is gone
    }
}

/// Sends input, window sizes and signals until the process has ended. Returns its exit code.
///
/// # Errors
/// Fails if the session is lost, or stdout is closed.
pub(crate) async fn connect(
    node: &Node,
    session: &Pid<Sessioning>,
    Printed(mut printed): Printed,
    reads: InputSource,
    kind: SessionKind,
) -> Result<ExitCode> {
    let on_terminal = matches!(kind, SessionKind::Terminal | SessionKind::TaskOnTerminal);
    let raw = match (reads, on_terminal) {
        (InputSource::Stdin, true) => Raw::take()?,
        _ => None,
    };
    let mut typed = match reads {
        InputSource::Stdin => read(),
        InputSource::Nothing => mpsc::channel(1).1,
    };
    let (mut signals, mut resized) = (Signals::take()?, signal(SignalKind::window_change())?);
    let input = async {
        let mut last = None;
        while let Some(data) = typed.recv().await {
            // The two keys may arrive together or in two pieces.
            let keys: Vec<u8> = last.into_iter().chain(data.iter().copied()).collect();
            if kind == SessionKind::TaskOnTerminal && keys.windows(2).any(|two| two == DETACH) {
                return true;
            }
            last = keys.last().copied();
            if node.ask(session, Input { data }).await.is_err() {
                return false;
            }
        }
        // The end of input. On a terminal, the user has already typed it as a key.
        match (kind, reads) {
            (SessionKind::Task | SessionKind::TaskOnTerminal, _)
            | (SessionKind::Terminal, InputSource::Nothing) => {}
            (SessionKind::Terminal, InputSource::Stdin) => {
                while node.ask(session, Input { data: vec![END_OF_INPUT] }).await.is_ok() {
                    tokio::time::sleep(END_REPEAT).await;
                }
            }
            (SessionKind::Pipes, _) => {
                let _ = node.ask(session, Input { data: Vec::new() }).await; // the process may have ended
            }
        }
        false
    };
    // The session process normally ends after this function.
    let lost = node.exit_of(session.upid());
    tokio::pin!(input, lost);
    let (mut reading, mut interrupted) = (true, false);
    if kind == SessionKind::TaskOnTerminal {
        let window = window();
        node.tell(session, Resize { window });
    }
    loop {
        tokio::select! {
            printed = &mut printed => {
                drop(raw);
                return ended(printed);
            }
            _ = &mut lost => {
                drop(raw);
                return ended(Ok(Ok(Exit::Unknown)));
            }
            leaves = &mut input, if reading => {
                if leaves {
                    drop(raw);
                    return Ok(ExitCode::SUCCESS);
                }
                reading = false;
            }
            Some(()) = resized.recv(), if on_terminal => {
                let window = window();
                node.tell(session, Resize { window });
            }
            asked = signals.next() => match asked {
                // A process without a terminal gets Ctrl-C only as this signal. A second Ctrl-C
                // ends the session.
                Asked::Interrupt if kind == SessionKind::Pipes && !interrupted => {
                    interrupted = true;
                    node.tell(session, Signal { signal: i32::from(asked.number()) });
                }
                asked => {
                    drop(raw);
                    return Ok(ExitCode::from(SIGNAL + asked.number()));
                }
            },
        }
    }
}

fn ended(printed: Result<Result<Exit, io::Error>, oneshot::error::RecvError>) -> Result<ExitCode> {
    let lost = "the session was lost: the agent ended it, or the connection broke. Start it again";
    match printed {
        Ok(Ok(Exit::Code(code))) => Ok(ExitCode::from(code as u8)),
        Ok(Ok(Exit::Signal(signal))) => Ok(ExitCode::from(SIGNAL.wrapping_add(signal as u8))),
        Ok(Err(error)) if error.kind() != io::ErrorKind::ConnectionReset => {
            Err(OutputError(error).into())
        }
        Ok(Ok(Exit::Unknown) | Err(_)) | Err(_) => Err(crate::exit::error(NOT_RUN, lost)),
    }
}

/// Reads standard input in pieces.
pub(crate) fn read() -> mpsc::Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel(PIECES_MAX);
    std::thread::spawn(move || {
        let mut buffer = [0; READ_BYTES];
        let mut stdin = io::stdin().lock();
        loop {
            let length = match stdin.read(&mut buffer) {
                Ok(0) => return,
                Ok(length) => length,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                // Another program has made the pipe nonblocking. This is not the end of the input.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let mut readable = [PollFd::new(stdin.as_fd(), PollFlags::POLLIN)];
                    let _ = poll(&mut readable, PollTimeout::NONE); // the next read reports errors
                    continue;
                }
                Err(error) => {
                    return output::note(&format!("tepui: could not read standard input: {error}"));
                }
            };
            if sender.blocking_send(buffer[..length].to_vec()).is_err() {
                return;
            }
        }
    });
    receiver
}
