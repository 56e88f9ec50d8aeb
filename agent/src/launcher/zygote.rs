//! The zygote: forks executors, reaps them, ends their orphans, and reports to the agent.
//!
//! It has a single thread with a loop around `poll(2)` and no runtime, because a fork only copies
//! the calling thread. It uses little memory, since that is copied too.
//!
//! When the agent exits, its connection closes. The zygote then ends all executors and exits. If
//! executors have checkpoints, it keeps them running, and waits behind its [`ZygoteSocket`] for the next
//! agent.

use std::{
    fs,
    io::{self, Write as _},
    os::fd::{AsFd, AsRawFd},
    path::Path,
    process,
    time::{Duration, Instant},
};

use containers::{HiddenFiles, ProcessPlacement};
use libproc::text::Chain;
use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::{
        prctl,
        signal::{SigSet, Signal},
        signalfd::{SfdFlags, SignalFd},
    },
    unistd::{dup2_stderr, dup2_stdout, setsid},
};

use super::{
    ExecutorStart, descriptors,
    executors::Executors,
    line::{Line, ReadOutcome},
    raw,
    wire::{Report, Request, WireError},
    zygote_socket::ZygoteSocket,
};

/// Main function of built-in executors. It is called in a new process with a single thread, and may
/// start others. Returns the exit status.
pub type RunExecutor = fn(ExecutorStart) -> i32;

/// Grace period of executors when the agent has exited.
const AGENT_GONE_GRACE: Duration = Duration::from_secs(2);
/// Maximum grace period of executors when the machine shuts down. After 90 s, systemd kills all processes itself.
pub(super) const SHUTDOWN_GRACE: Duration = Duration::from_secs(80);
/// Time to wait for processes to exit after SIGKILL. Longer than the time for a single orphan.
pub(super) const KILLED_GRACE: Duration = Duration::from_secs(6);
/// Interval at which a zygote without an agent checks whether its socket still exists.
const LOOK: Duration = Duration::from_secs(2);

/// Reason why a zygote failed.
#[derive(Debug, thiserror::Error)]
enum ZygoteError {
    #[error("a zygote must have one thread, not {0}")]
    Threads(usize),
    #[error("standard input is not the agent's socket")]
    NoSocket(#[source] io::Error),
    #[error("cannot {0}")]
    System(&'static str, #[source] io::Error),
    #[error("the agent sent nonsense")]
    Nonsense(#[source] WireError),
}

/// Runs the zygote until the agent closes the socket on standard input. Must be called before any
/// thread is started. `run_executor` is called in a new process for each built-in executor.
pub fn main(run_executor: RunExecutor) -> ! {
    let result = Zygote::new(run_executor).and_then(Zygote::run);
    let Err(error) = result else { process::exit(0) };
    let _ = writeln!(io::stderr(), "zygote: {}", Chain(&error)); // nobody may read the output
    process::exit(1)
}

struct Zygote {
    /// Connection to the agent. `None`: there is no agent at the moment.
    line: Option<Line>,
    /// Socket for later agents, and the time to wait for one.
    zygote_socket: Option<(ZygoteSocket, Duration)>,
    /// True if it serves a later agent, which does not launch new executors here. It exits after
    /// the last one.
    adopted: bool,
    signals: SignalFd,
    executors: Executors,
    /// Hides replaced key files from running containers. `None`: the agent has no key files, or they cannot be watched.
    hidden: Option<HiddenFiles>,
    phase: Phase,
}

/// Whether the zygote has an agent.
enum Phase {
    Serving,
    /// The agent has exited. Executors with checkpoints continue until this time, unless the work
    /// directory is deleted.
    Waiting {
        until: Instant,
    },
    /// All executors are being ended: they are killed at `kill_at`, and the zygote exits at
    /// `leave_at` at the latest.
    Ending {
        kill_at: Option<Instant>,
        leave_at: Instant,
        failure: Option<ZygoteError>,
    },
}

impl Zygote {
    fn new(run_executor: RunExecutor) -> Result<Zygote, ZygoteError> {
        let system = |what| move |errno: Errno| ZygoteError::System(what, errno.into());
        let threads = fs::read_dir("/proc/self/task")
            .map_err(|error| ZygoteError::System("count threads", error))?
            .count();
        if threads != 1 {
            return Err(ZygoteError::Threads(threads));
        }
        let socket = descriptors::take_stdin().map_err(ZygoteError::NoSocket)?;
        descriptors::close_others(&socket)
            .map_err(|error| ZygoteError::System("close files", error))?;
        // Leaves the terminal of the agent, so that Ctrl-C only affects the agent. Fails if the
        // zygote was started by hand, which does not matter.
        let _ = setsid();
        containers::keep_umask_for_tasks();
        raw::default_signals();
        raw::prepare_to_spawn();
        // Detects CPU features once instead of in every executor. The random numbers themselves are
        // not shared.
        let _ = libproc::env::rng();
        raw::ignore_broken_pipes(true);
        let mut signals = SigSet::empty();
        signals.add(Signal::SIGCHLD);
        signals.add(Signal::SIGTERM);
        signals.thread_block().map_err(system("block signals"))?;
        let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
        let signals = SignalFd::with_flags(&signals, flags).map_err(system("take signals"))?;
        prctl::set_child_subreaper(true).map_err(system("become a subreaper"))?;
        let mut zygote = Zygote {
            line: Some(Line::new(socket)),
            zygote_socket: None,
            adopted: false,
            signals,
            executors: Executors::new(run_executor),
            hidden: None,
            phase: Phase::Serving,
        };
        zygote.update_inherited();
        Ok(zygote)
    }

    /// Updates the list of descriptors that children must close.
    fn update_inherited(&mut self) {
        let line = self.line.iter().map(Line::descriptor);
        let zygote_socket =
            self.zygote_socket.iter().flat_map(|(zygote_socket, _)| zygote_socket.descriptors());
        let signals = self.signals.as_fd().as_raw_fd();
        let hidden = self.hidden.iter().map(|hidden| hidden.as_fd().as_raw_fd());
        let own = line.chain(zygote_socket).chain([signals]).chain(hidden);
        self.executors.set_inherited(own.collect());
    }

    fn run(mut self) -> Result<(), ZygoteError> {
        loop {
            self.wait()?;
            self.read_signals();
            self.executors
                .reap()
                .map_err(|error| ZygoteError::System("wait for children", error))?;
            self.hide_replaced_files();
            self.open_door();
            self.read_requests();
            self.executors.expire(Instant::now());
            self.write_reports();
            if self.is_done() {
                break;
            }
        }
        match self.phase {
            Phase::Ending { failure: Some(failure), .. } => Err(failure),
            Phase::Ending { failure: None, .. } | Phase::Serving | Phase::Waiting { .. } => Ok(()),
        }
    }

    /// Waits for the next event.
    fn wait(&self) -> Result<(), ZygoteError> {
        let mut files = vec![PollFd::new(self.signals.as_fd(), PollFlags::POLLIN)];
        if let Some(line) = &self.line {
            let mut wanted = line.wanted();
            if matches!(self.phase, Phase::Ending { .. }) {
                wanted.remove(PollFlags::POLLIN);
            }
            if !wanted.is_empty() {
                files.push(PollFd::new(line.as_fd(), wanted));
            }
        }
        if let (Some((zygote_socket, _)), Phase::Serving | Phase::Waiting { .. }) =
            (&self.zygote_socket, &self.phase)
        {
            files.push(PollFd::new(zygote_socket.as_fd(), PollFlags::POLLIN));
        }
        if let Some(hidden) = &self.hidden {
            files.push(PollFd::new(hidden.as_fd(), PollFlags::POLLIN));
        }
        files.extend(self.executors.answers().map(|pipe| PollFd::new(pipe, PollFlags::POLLIN)));
        let deadline = match self.phase {
            Phase::Serving => self.executors.deadline(),
            Phase::Waiting { until } => {
                let look = Instant::now() + LOOK;
                let own = self.executors.deadline().into_iter();
                own.chain([until, look]).min()
            }
            Phase::Ending { kill_at, leave_at, .. } => {
                [self.executors.deadline(), kill_at, Some(leave_at)].into_iter().flatten().min()
            }
        };
        let timeout = deadline.map_or(PollTimeout::NONE, |deadline| {
            // Rounded up, so that the deadline has passed afterwards.
            let left = deadline.saturating_duration_since(Instant::now()).as_millis() + 1;
            PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX)
        });
        match poll(&mut files, timeout) {
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(errno) => Err(ZygoteError::System("poll", errno.into())),
        }
    }

    /// Reads all pending signals. Exited children are reaped later.
    fn read_signals(&mut self) {
        while let Ok(Some(signal)) = self.signals.read_signal() {
            if signal.ssi_signo == Signal::SIGCHLD as u32 {
                self.executors.child_died();
            } else {
                self.read_requests(); // notices the exit of the agent, which shortens the grace period
                self.end_within(SHUTDOWN_GRACE, None); // SIGTERM: the machine shuts down
            }
        }
    }

    /// Accepts the connection of a new agent. There can be only one, since agents lock their
    /// checkpoints.
    fn open_door(&mut self) {
        let (Some((zygote_socket, _)), Phase::Serving | Phase::Waiting { .. }) =
            (&self.zygote_socket, &self.phase)
        else {
            return;
        };
        let Some(socket) = zygote_socket.accept() else {
            return;
        };
        self.read_requests(); // notices the exit of the previous agent
        if !matches!(self.phase, Phase::Ending { .. }) {
            self.line = Some(Line::new(socket));
            self.phase = Phase::Serving;
            self.update_inherited();
        }
    }

    fn read_requests(&mut self) {
        while let (Phase::Serving, Some(line)) = (&self.phase, &mut self.line) {
            match line.hear() {
                ReadOutcome::Request(request) => self.execute(request),
                ReadOutcome::Nothing => return,
                ReadOutcome::Gone => return self.agent_gone(),
                ReadOutcome::Nonsense(error) => {
                    return self.end(Some(ZygoteError::Nonsense(error)));
                }
            }
            self.write_reports();
        }
    }

    fn execute(&mut self, request: Request) {
        match request {
            Request::Launch { token, request, mem_mib } => {
                self.watch_hidden_files(&request.place);
                self.executors.launch(token, *request, mem_mib);
            }
            Request::Destroy { container_id, how } => {
                self.executors.destroy(&container_id, how, Instant::now());
            }
            Request::Signal { container_id, signal } => {
                self.executors.signal(&container_id, signal)
            }
            Request::Settled { container_id } => self.executors.settled(&container_id),
            Request::Listen { path, patience } => {
                let error = self.listen(&path, patience).err();
                if let Some(line) = &mut self.line {
                    let error = error.map(|error| error.to_string());
                    line.say(vec![Report::Listening { error }]);
                }
            }
            Request::Adopt => {
                self.adopted = true;
                self.executors.introduce();
            }
        }
    }

    /// Watches the files that are hidden from a new container.
    fn watch_hidden_files(&mut self, place: &ProcessPlacement) {
        let ProcessPlacement::New(container) = place else {
            return;
        };
        if !place.hides_files() {
            return;
        }
        if self.hidden.is_none() {
            match HiddenFiles::new() {
                Ok(hidden) => self.hidden = Some(hidden),
                Err(error) => tracing::warn!(
                    %error, "could not watch the keys of the cluster: if they are replaced, running containers can see them"
                ),
            }
            self.update_inherited();
        }
        if let Some(hidden) = &mut self.hidden {
            hidden.add(&container.hidden);
        }
    }

    /// Hides replaced files again from running containers.
    fn hide_replaced_files(&mut self) {
        if let Some(hidden) = &mut self.hidden
            && hidden.were_replaced()
        {
            hidden.hide_in(self.executors.processes_with_hidden_files());
        }
    }

    fn listen(&mut self, path: &Path, patience: Duration) -> io::Result<()> {
        self.zygote_socket = Some((ZygoteSocket::open(path)?, patience));
        self.update_inherited();
        Ok(())
    }

    fn write_reports(&mut self) {
        let Some(line) = &mut self.line else {
            return; // pending reports are kept for the next agent
        };
        line.say(self.executors.take_reports());
    }

    /// Handles the exit of the agent: executors with checkpoints continue, and all others end.
    fn agent_gone(&mut self) {
        let Some((_, patience)) = &self.zygote_socket else {
            return self.end(None);
        };
        if !self.executors.outlives_agent() {
            return self.end(None);
        }
        let now = Instant::now();
        self.phase = Phase::Waiting { until: now + *patience };
        self.line = None;
        self.update_inherited();
        self.executors.abandon(now, AGENT_GONE_GRACE);
        // Closes the output of the agent, so that its readers do not wait for this process.
        if let Ok(nowhere) = fs::File::options().write(true).open("/dev/null") {
            let _ = dup2_stdout(&nowhere).and_then(|()| dup2_stderr(&nowhere));
        }
    }

    /// Ends all executors, and then the zygote, because there is no agent.
    fn end(&mut self, failure: Option<ZygoteError>) {
        self.end_within(AGENT_GONE_GRACE, failure);
    }

    fn end_within(&mut self, grace: Duration, failure: Option<ZygoteError>) {
        if !matches!(self.phase, Phase::Ending { .. }) {
            let now = Instant::now();
            let kill_at = now + grace;
            let leave_at = kill_at + KILLED_GRACE;
            self.executors.terminate(now);
            self.phase = Phase::Ending { kill_at: Some(kill_at), leave_at, failure };
        }
    }

    /// Continues the shutdown. Returns whether the zygote can exit.
    fn is_done(&mut self) -> bool {
        let now = Instant::now();
        let said = self.line.as_ref().is_none_or(Line::is_empty);
        match &mut self.phase {
            Phase::Serving => {
                let idle = self.executors.is_empty() && !self.executors.outlives_agent();
                self.adopted && idle && said
            }
            Phase::Waiting { until } => {
                let lost = self
                    .zygote_socket
                    .as_ref()
                    .is_none_or(|(zygote_socket, _)| zygote_socket.is_lost());
                if now >= *until || lost || !self.executors.outlives_agent() {
                    self.end(None);
                }
                false
            }
            Phase::Ending { kill_at, leave_at, .. } => {
                if kill_at.is_some_and(|kill_at| now >= kill_at) {
                    *kill_at = None;
                    self.executors.kill();
                }
                (self.executors.is_empty() && said) || now >= *leave_at
            }
        }
    }
}
