//! The agent's side of a forwarder: starts its process, and exchanges messages with it.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Command as Program, Stdio};
use std::thread;

use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use crate::control::{receive, send};
use crate::{Command, Event};

/// A running forwarder. It continues when this is dropped, and waits for the next agent.
#[derive(Debug)]
pub struct Forwarder {
    commands: UnboundedSender<Command>,
    /// `None`: it was not started with [`Forwarder::start`].
    process: Option<OsProcess>,
}

impl Forwarder {
    /// Starts `program`, which has to call [`run`](crate::run) with its standard input. The receiver ends when the
    /// process has exited.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn start(mut program: Program) -> io::Result<(Forwarder, UnboundedReceiver<Event>)> {
        let (own, others) = UnixStream::pair()?;
        program.stdin(OwnedFd::from(others)).stdout(Stdio::null());
        program.process_group(0); // Ctrl-C in a terminal ends only the agent
        let mut child = program.spawn()?;
        drop(program); // closes the other end of the connection
        let process = Some(OsProcess(Pid::from_child(&child)));
        thread::spawn(move || child.wait());
        let (forwarder, events) = Forwarder::connect(own)?;
        Ok((Forwarder { process, ..forwarder }, events))
    }

    /// Exchanges messages with a forwarder that has the other end of this connection.
    ///
    /// # Errors
    /// There are no free file descriptors.
    pub fn connect(control: UnixStream) -> io::Result<(Forwarder, UnboundedReceiver<Event>)> {
        control.set_nonblocking(true)?;
        let (mut reader, mut writer) = tokio::net::UnixStream::from_std(control)?.into_split();
        let (commands, mut to_send) = mpsc::unbounded_channel();
        let (events, received) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(command) = to_send.recv().await {
                if send(&mut writer, &command).await.is_err() {
                    return;
                }
            }
        });
        tokio::spawn(async move {
            while let Ok(event) = receive(&mut reader).await {
                if event.is_some_and(|event| events.send(event).is_err()) {
                    return;
                }
            }
        });
        let process = None;
        Ok((Forwarder { commands, process }, received))
    }

    /// Sends a command. No effect if the process has exited.
    pub fn send(&self, command: Command) {
        let _ = self.commands.send(command);
    }

    /// Returns whether a thread of the process runs, or waits for a CPU or a disk.
    pub fn is_busy(&self) -> bool {
        self.process.is_some_and(OsProcess::is_busy)
    }

    /// Kills the process, which breaks its connections.
    pub fn kill(&self) {
        if let Some(process) = self.process {
            process.kill();
        }
    }
}

/// The OS process of a forwarder.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OsProcess(pub(crate) Pid);

impl OsProcess {
    pub(crate) fn is_busy(self) -> bool {
        self.states().any(|state| matches!(state, 'R' | 'D'))
    }

    pub(crate) fn has_exited(self) -> bool {
        self.states().all(|state| matches!(state, 'Z' | 'X'))
    }

    pub(crate) fn kill(self) {
        let _ = kill_process(self.0, Signal::KILL); // fails if it has exited
    }

    /// Returns the state of each thread, as `ps` shows it.
    fn states(self) -> impl Iterator<Item = char> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.0.as_raw_nonzero()));
        threads.into_iter().flatten().filter_map(|thread| {
            let stat = fs::read_to_string(thread.ok()?.path().join("stat")).ok()?;
            stat.rsplit_once(") ")?.1.chars().next() // the name before it can contain parentheses
        })
    }
}
