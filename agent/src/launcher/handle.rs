//! The agent's side of the launcher: starts the zygote, sends requests and receives reports.

use std::collections::BTreeMap;
use std::{
    collections::HashMap,
    io,
    os::{fd::OwnedFd, unix::net},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use small_code::{Collect as _, SortIndirect as _};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        UnixStream,
        unix::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{mpsc, oneshot},
    task,
};
use tracing::{error, warn};

use super::{
    Destroy, ExitStatus, Launch, LaunchError, LaunchRequest, LauncherEvent, Launching,
    earlier_zygotes::{self, EarlierZygote},
    sweep,
    wire::{FRAME_BYTES_MAX, Frames, Report, Request, WireError, encode},
    zygote_socket,
};

/// Maximum number of pending launches.
const LAUNCHES_WAITING_MAX: usize = 16 * 1024;
/// Number of bytes to combine in one write.
const WRITE_BYTES: usize = 64 * 1024;
/// Maximum time for the start of a zygote on a busy machine.
const ZYGOTE_START_MAX: Duration = Duration::from_secs(60);

/// Launches executors through a zygote. Clones share it. When the last clone is dropped, the zygote
/// ends all executors without checkpoints, and exits after the last executor.
#[derive(Clone, Debug)]
pub struct Launcher {
    line: Line,
    /// Connections to zygotes of earlier agents.
    former: Vec<Line>,
    zygote: u32,
}

/// Settings for executors that outlive their agent.
#[derive(Clone, Debug)]
pub struct Survival {
    /// Directory where later agents find them. Created if missing; must belong to the current user.
    pub directory: PathBuf,
    /// Maximum time to wait for a new agent before all executors are ended.
    pub patience: Duration,
}

/// Containers of earlier agents that are still running, and their first processes. Events report
/// those that have exited.
pub type Survivors = BTreeMap<String, u32>;

/// A connection to a zygote.
#[derive(Clone, Debug)]
struct Line {
    frames: mpsc::UnboundedSender<Vec<u8>>,
    containers: Arc<Mutex<Containers>>,
}

#[derive(Debug, Default)]
struct Containers {
    token: u64,
    waiting: HashMap<u64, Waiting>,
    running: HashMap<String, Running>,
    zygote_died: bool,
    /// True if executors can outlive this agent.
    surviving: bool,
    /// True if the launcher was dropped, so that executors continue without this agent.
    let_go: bool,
}

#[derive(Debug)]
struct Waiting {
    container_id: String,
    sandbox: PathBuf,
    answer: oneshot::Sender<Result<u32, LaunchError>>,
}

#[derive(Debug)]
struct Running {
    pid: u32,
    sandbox: PathBuf,
}

impl Launcher {
    /// Runs `executable` with `arguments`, which must call [`super::zygote::main`]. Spawns two
    /// local tasks, and so requires a `LocalSet` or a runtime with local tasks.
    ///
    /// There is one event for each successful launch, and a final one.
    ///
    /// # Errors
    /// The program cannot be executed, or the system is out of processes or descriptors.
    pub fn start(
        executable: &Path,
        arguments: &[&str],
    ) -> io::Result<(Launcher, mpsc::UnboundedReceiver<LauncherEvent>)> {
        let (child, socket) = spawn_zygote(executable, arguments)?;
        let (events, receiver) = mpsc::unbounded_channel();
        let launcher = Launcher::of(child, (socket, Frames::default()), None, events)?;
        Ok((launcher, receiver))
    }

    /// Starts a launcher whose executors can outlive this agent, and takes over those of earlier
    /// agents. Only one agent may use a directory at a time.
    ///
    /// # Errors
    /// As for [`start`](Launcher::start), or the directory cannot be used.
    pub fn start_surviving(
        executable: &Path,
        arguments: &[&str],
        survival: &Survival,
    ) -> io::Result<(Launcher, mpsc::UnboundedReceiver<LauncherEvent>, Survivors)> {
        zygote_socket::make_directory(&survival.directory)?;
        let former = earlier_zygotes::find(&survival.directory)?;
        let survivors = former.iter().flat_map(|former| &former.executors);
        let survivors = survivors.map(|known| (known.container_id.clone(), known.pid));
        let survivors = survivors.collect_map();
        let (child, mut socket) = spawn_zygote(executable, arguments)?;
        let frames = await_agents(&mut socket, survival)?;
        let (events, receiver) = mpsc::unbounded_channel();
        let launcher = Launcher::of(child, (socket, frames), Some(former), events)?;
        Ok((launcher, receiver, survivors))
    }

    fn of(
        child: Child,
        (socket, frames): (net::UnixStream, Frames),
        former: Option<Vec<EarlierZygote>>,
        events: mpsc::UnboundedSender<LauncherEvent>,
    ) -> io::Result<Launcher> {
        let (zygote, surviving) = (child.id(), former.is_some());
        let mut lines = Vec::new();
        for EarlierZygote { socket, frames, executors } in former.into_iter().flatten() {
            let running = executors.into_iter().map(|known| {
                let (pid, sandbox) = (known.pid, known.sandbox);
                (known.container_id, Running { pid, sandbox })
            });
            let containers =
                Containers { running: running.collect(), surviving, ..Containers::default() };
            lines.push(Line::open(socket, frames, containers, None, events.clone())?);
        }
        let containers = Containers { surviving, ..Containers::default() };
        let line = Line::open(socket, frames, containers, Some(child), events)?;
        Ok(Launcher { line, former: lines, zygote })
    }

    /// Returns the process id of the zygote.
    pub fn zygote(&self) -> u32 {
        self.zygote
    }

    fn send_launch(
        &self,
        request: LaunchRequest,
        mem_mib: u64,
    ) -> Result<oneshot::Receiver<Result<u32, LaunchError>>, LaunchError> {
        let (container_id, sandbox) = (request.container_id.clone(), request.sandbox.clone());
        let mut containers = lock(&self.line.containers);
        if containers.zygote_died {
            return Err(LaunchError::ZygoteDied);
        }
        if containers.waiting.len() >= LAUNCHES_WAITING_MAX {
            return Err(LaunchError::Busy);
        }
        let token = containers.token;
        let frame = encode(&Request::Launch { token, request: Box::new(request), mem_mib })
            .map_err(|error| match error {
                WireError::TooLarge(bytes) => {
                    LaunchError::TooLarge { bytes, limit: FRAME_BYTES_MAX }
                }
                WireError::Malformed(_) => unreachable!("encoding decodes nothing"),
            })?;
        containers.token += 1;
        let (answer, receiver) = oneshot::channel();
        containers.waiting.insert(token, Waiting { container_id, sandbox, answer });
        self.line.frames.send(frame).map_err(|_| LaunchError::ZygoteDied)?;
        Ok(receiver)
    }

    /// Sends a request to all zygotes. Those that do not have the container ignore it.
    fn tell_all(&self, request: &Request) {
        match encode(request) {
            // Fails only if a zygote has exited.
            Ok(frame) => self.former.iter().chain([&self.line]).for_each(|line| {
                let _ = line.frames.send(frame.clone());
            }),
            Err(error) => warn!(%error, "the id of a container is too long"),
        }
    }
}

impl Line {
    fn open(
        socket: net::UnixStream,
        frames: Frames,
        containers: Containers,
        zygote: Option<Child>,
        events: mpsc::UnboundedSender<LauncherEvent>,
    ) -> io::Result<Line> {
        socket.set_nonblocking(true)?;
        let (reader, writer) = UnixStream::from_std(socket)?.into_split();
        let (sender, receiver) = mpsc::unbounded_channel();
        let containers = Arc::new(Mutex::new(containers));
        task::spawn_local(write(writer, receiver, Arc::clone(&containers)));
        task::spawn_local(read((reader, frames), zygote, Arc::clone(&containers), events));
        let frames = sender;
        Ok(Line { frames, containers })
    }
}

/// Starts a zygote, and returns it with a blocking socket.
fn spawn_zygote(executable: &Path, arguments: &[&str]) -> io::Result<(Child, net::UnixStream)> {
    let (ours, theirs) = net::UnixStream::pair()?;
    let child = Command::new(executable)
        .args(arguments)
        .env("LD_BIND_NOW", "1") // otherwise each fork would resolve functions again
        .stdin(Stdio::from(OwnedFd::from(theirs)))
        .spawn()?;
    Ok((child, ours))
}

/// Makes a zygote wait for later agents, and returns when it does.
fn await_agents(socket: &mut net::UnixStream, survival: &Survival) -> io::Result<Frames> {
    let name = uuid::Builder::from_random_bytes(rand::Rng::random(&mut libproc::env::rng()));
    let path = survival.directory.join(name.into_uuid().to_string());
    let patience = survival.patience;
    socket.set_read_timeout(Some(ZYGOTE_START_MAX))?;
    earlier_zygotes::say(socket, &Request::Listen { path, patience })?;
    let mut frames = Frames::default();
    match earlier_zygotes::hear(socket, &mut frames)? {
        Report::Listening { error: None } => Ok(frames),
        Report::Listening { error: Some(error) } => Err(io::Error::other(error)),
        _ => Err(io::ErrorKind::InvalidData.into()), // no other reports are expected
    }
}

impl Launch for Launcher {
    fn launch(&self, request: LaunchRequest) -> Launching {
        self.launch_with_memory(request, 0)
    }

    fn launch_with_memory(&self, request: LaunchRequest, mem_mib: u64) -> Launching {
        let sent = self.send_launch(request, mem_mib);
        Box::pin(async { sent?.await.unwrap_or(Err(LaunchError::ZygoteDied)) })
    }

    fn destroy(&self, container_id: &str, how: Destroy) {
        let container_id = container_id.to_string();
        self.tell_all(&Request::Destroy { container_id, how });
    }

    fn signal(&self, container_id: &str, signal: i32) {
        let container_id = container_id.to_string();
        self.tell_all(&Request::Signal { container_id, signal });
    }

    fn keeps_commands(&self) -> bool {
        true
    }

    fn settled(&self, container_id: &str) {
        let container_id = container_id.to_string();
        self.tell_all(&Request::Settled { container_id });
    }
}

fn lock(containers: &Mutex<Containers>) -> MutexGuard<'_, Containers> {
    containers.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sends requests, several at once if possible. Closes the connection when the last launcher is
/// dropped, which ends the zygote.
async fn write(
    mut socket: OwnedWriteHalf,
    mut frames: mpsc::UnboundedReceiver<Vec<u8>>,
    containers: Arc<Mutex<Containers>>,
) {
    while let Some(mut bytes) = frames.recv().await {
        while bytes.len() < WRITE_BYTES
            && let Ok(more) = frames.try_recv()
        {
            bytes.extend_from_slice(&more);
        }
        if socket.write_all(&bytes).await.is_err() {
            return; // the reader also detects and reports the error
        }
    }
    lock(&containers).let_go = true;
}

/// Receives reports until the zygote exits, and then reports its executors as ended. Zygotes of
/// earlier agents are not children of this process, and exit when they have no executors left.
async fn read(
    (mut socket, mut frames): (OwnedReadHalf, Frames),
    zygote: Option<Child>,
    containers: Arc<Mutex<Containers>>,
    events: mpsc::UnboundedSender<LauncherEvent>,
) {
    if let Err(error) = read_reports((&mut socket, &mut frames), &containers, &events).await {
        error!(%error, "the zygote sent an invalid message");
    }
    // The zygote has closed its connection and is about to exit, or is unusable. Waiting for it
    // only takes as long as the kernel needs to end it.
    let (surviving, let_go) = {
        let containers = lock(&containers);
        (containers.surviving, containers.let_go)
    };
    if surviving && let_go {
        return; // it waits for the next agent
    }
    let own = zygote.is_some();
    if let Some(mut zygote) = zygote {
        let _ = zygote.kill();
        let _ = zygote.wait();
    }
    let (waiting, running) = {
        let mut containers = lock(&containers);
        containers.zygote_died = true;
        (std::mem::take(&mut containers.waiting), std::mem::take(&mut containers.running))
    };
    for (_, Waiting { answer, .. }) in waiting {
        let _ = answer.send(Err(LaunchError::ZygoteDied)); // the caller may have given up
    }
    let orphans = running.values().map(|running| (running.pid, running.sandbox.as_path()));
    sweep::kill_all(orphans.collect()).await;
    let mut running: Vec<_> = running.into_iter().map(|(id, running)| (running.pid, id)).collect();
    running.sort_indirect();
    for (pid, container_id) in running {
        let status = ExitStatus::Unknown;
        let _ = events.send(LauncherEvent::Exited { container_id, pid, status, usage: None });
    }
    if own {
        let _ = events.send(LauncherEvent::ZygoteDied);
    }
}

async fn read_reports(
    (socket, frames): (&mut OwnedReadHalf, &mut Frames),
    containers: &Mutex<Containers>,
    events: &mpsc::UnboundedSender<LauncherEvent>,
) -> Result<(), WireError> {
    loop {
        while let Some(report) = frames.next()? {
            match report {
                Report::Launched { token, pid } => lock(containers).launched(token, pid),
                Report::Refused { token, error } => {
                    lock(containers).refused(token, LaunchError::Refused(error));
                }
                Report::NotExecuted { token, error } => {
                    lock(containers).refused(token, LaunchError::NotExecuted(error));
                }
                Report::Exited { container_id, pid, status, usage } => {
                    lock(containers).running.remove(&container_id);
                    // The agent is shutting down if there is no receiver.
                    let _ = events.send(LauncherEvent::Exited { container_id, pid, status, usage });
                }
                // Only sent before this loop starts.
                Report::Listening { .. } | Report::Runs { .. } | Report::EndOfList => {}
            }
        }
        let Ok(1..) = socket.read_buf(frames.buffer()).await else {
            return Ok(());
        };
    }
}

impl Containers {
    fn launched(&mut self, token: u64, pid: u32) {
        if let Some(Waiting { container_id, sandbox, answer }) = self.waiting.remove(&token) {
            self.running.insert(container_id, Running { pid, sandbox });
            let _ = answer.send(Ok(pid)); // the caller may have given up
        }
    }

    fn refused(&mut self, token: u64, error: LaunchError) {
        if let Some(Waiting { answer, .. }) = self.waiting.remove(&token) {
            let _ = answer.send(Err(error));
        }
    }
}
