//! The process of a task: started, awaited, and ended together with its process group.
//!
//! Processes are started with `posix_spawn`, which shares memory with the executor instead of
//! copying it. The standard library only uses it if no code runs between fork and exec, so there is
//! no parent-death signal. It is not needed: the launcher kills all processes that an executor
//! leaves behind.

mod adopted;

use std::{
    fmt, io,
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::process::{CommandExt, ExitStatusExt},
    },
    process::{Command, ExitStatus, Stdio},
    sync::Arc,
    time::Duration,
};

use api::executor::Exit;
use api::session::Window;
use containers::{
    Container, Inside, Memory, OutputCopies, OutputLog, OutputPipes, ProcessPlacement, Room,
    TaskUmask, signal_group,
};
use nix::{
    errno::Errno,
    libc,
    sys::signal::Signal,
    unistd::{Pid, setsid},
};
use rustix::process;
use tokio::{
    io::unix::AsyncFd,
    task::{JoinHandle, spawn_blocking},
    time::{sleep, timeout},
};

use crate::ends::{ChildEnds, Ends, Input};
use crate::placement;
use crate::task_command::{TaskCommand, TaskOutput};

/// Interval at which orphaned processes of tasks are reaped. They only occupy a process id, so it
/// can be long.
const REAP_EVERY: Duration = Duration::from_secs(10);

/// Polling interval for the remaining processes of a task whose first process has exited.
const REST_EVERY: Duration = Duration::from_millis(50);

/// Maximum time to wait for the last output on a terminal after the task has ended.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// How a task ended. Either `exit_code` or `signal` is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ended {
    /// Exit code.
    pub exit_code: Option<i32>,
    /// Number of the signal that killed it.
    pub signal: Option<i32>,
    /// Memory usage of the container, if the kernel killed a process because memory ran out.
    pub out_of_memory: Option<Memory>,
}

impl Ended {
    /// Returns whether the exit code is 0.
    pub fn is_success(&self) -> bool {
        self.exit_code == Some(0)
    }
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let exit = self.exit_code.map(Exit::Code).or(self.signal.map(Exit::Signal));
        f.write_str(&exit.unwrap_or(Exit::Unknown).status_message())
    }
}

/// A running task: the leader of its own process group, without standard input. Dropping it kills
/// the group.
#[derive(Debug)]
pub struct TaskProcess {
    /// Id of the first process, which is also the id of its group.
    pid: u32,
    /// Becomes readable when the group leader has exited.
    ended: AsyncFd<OwnedFd>,
    /// Set when the group leader has been reaped. From then on its process id may be reused.
    result: Option<Ended>,
    /// Container of the task. `None`: it runs in that of the executor.
    room: Option<Room>,
    terminal: Option<Terminal>,
    /// Copies output to the log files. `None`: the program writes to them, or to a terminal.
    copies: Option<OutputCopies>,
}

/// The way in which output reaches the log files.
#[derive(Clone, Copy, Debug)]
enum Output {
    /// Through pipes, with times.
    Timed,
    /// Through a terminal of this size, with times.
    Terminal(Window),
    /// Directly, or in an image through pipes.
    Untimed,
}

/// Terminal of a task, and the job that copies its output to `stdout`.
#[derive(Debug)]
struct Terminal {
    input: Arc<Input>,
    copying: JoinHandle<()>,
}

impl TaskProcess {
    /// Starts `command` in the container for tasks. Must be called within a tokio runtime with I/O
    /// and time enabled.
    ///
    /// # Errors
    /// The program or directory does not exist, or the system is out of processes.
    pub fn start(command: &TaskCommand) -> io::Result<TaskProcess> {
        TaskProcess::begin(command, placement::of_tasks(), Output::Untimed)
    }

    /// Starts `command`, on a terminal of this size if there is one. All output of a terminal goes
    /// to `stdout`. The times of the output are recorded.
    ///
    /// # Errors
    /// As for [`TaskProcess::start`].
    pub fn start_on(command: &TaskCommand, terminal: Option<Window>) -> io::Result<TaskProcess> {
        TaskProcess::start_on_in(command, terminal, placement::of_tasks())
    }

    /// Starts `command` in `place`, on a terminal of this size if there is one.
    ///
    /// # Errors
    /// As for [`TaskProcess::start_in`].
    pub fn start_on_in(
        command: &TaskCommand,
        terminal: Option<Window>,
        place: &ProcessPlacement,
    ) -> io::Result<TaskProcess> {
        TaskProcess::begin(command, place, terminal.map_or(Output::Timed, Output::Terminal))
    }

    /// Creates the namespaces that several containers share. They exist until the returned value is
    /// dropped.
    ///
    /// # Errors
    /// A namespace could not be created.
    pub(crate) fn open_common(container: &Container) -> io::Result<Room> {
        let mut tasks = adopted::tasks();
        let room = Room::make(container).map_err(io::Error::other)?;
        tasks.extend(room.init());
        Ok(room)
    }

    /// Starts `command` in `place`.
    ///
    /// # Errors
    /// As for [`TaskProcess::start`], or the container could not be created.
    pub fn start_in(command: &TaskCommand, place: &ProcessPlacement) -> io::Result<TaskProcess> {
        TaskProcess::begin(command, place, Output::Untimed)
    }

    fn begin(
        command: &TaskCommand,
        place: &ProcessPlacement,
        kind: Output,
    ) -> io::Result<TaskProcess> {
        let TaskCommand { directory, output, .. } = command;
        let place = &*place.for_command(command.shell, &command.value);
        let mut started = command.prepare(place)?;
        // The first process of a container starts in the directory of its image.
        let is_first = place.program_is_first();
        if let (Some(directory), false) = (directory, is_first) {
            started.current_dir(directory);
        }
        let (own_stdout, own_stderr) = (io::stdout(), io::stderr());
        let (stdout, stderr) = match output {
            Some(TaskOutput { stdout, stderr }) => {
                started.stdout(stdout.try_clone()?).stderr(stderr.try_clone()?);
                (stdout.as_fd(), stderr.as_fd())
            }
            None => (own_stdout.as_fd(), own_stderr.as_fd()),
        };
        let (mut terminal, mut pipes) = (None, None);
        match kind {
            Output::Terminal(window) => {
                terminal = Some(open_terminal(&mut started, window, OutputLog::timed(stdout, 1)?)?);
            }
            Output::Timed => pipes = Some(OutputPipes::of_task(&mut started, stdout, stderr)?),
            Output::Untimed if place.has_image() => {
                pipes = Some(OutputPipes::untimed(&mut started, stdout, stderr)?);
            }
            Output::Untimed => {}
        }
        if terminal.is_none() {
            started.stdin(Stdio::null());
            if !is_first {
                started.process_group(0); // otherwise it gets a session of its own
            }
        }
        let copies = pipes.map(OutputPipes::in_background).transpose()?;
        let (room, pid) = {
            let mut tasks = adopted::tasks();
            let mut room = Room::open(place).map_err(io::Error::other)?;
            let pid = match &mut room {
                Some(room) => room.spawn(&mut started)?,
                None => {
                    let _umask = TaskUmask::set();
                    started.spawn()?.id()
                }
            };
            tasks.extend(room.as_ref().and_then(Room::init));
            tasks.insert(pid);
            (room, pid)
        };
        drop(started); // closes this side's copy of the terminal or the pipes
        match open_pidfd(pid).and_then(watch) {
            Ok(ended) => Ok(TaskProcess { pid, ended, result: None, terminal, room, copies }),
            Err(error) => {
                kill_group(pid);
                let _ = reap(pid); // killed just before; the first error is the one to return
                Err(error)
            }
        }
    }

    /// Returns the process id, which is also the id of the process group.
    pub fn pid(&self) -> u32 {
        self.pid
    }

    /// Waits for the first process of the task to exit, then kills the rest of its group. Can be
    /// cancelled and called again, even after the end.
    ///
    /// # Errors
    /// The exit status cannot be read.
    pub async fn wait(&mut self) -> io::Result<Ended> {
        if let Some(ended) = self.result.filter(|_| self.room.is_none()) {
            return Ok(ended);
        }
        let ended = self.reap_leader().await?;
        // The init process only exits after this thread has reaped its other children in the container, such as a
        // health check.
        if let Some(Ok(init)) = self.room.as_ref().and_then(Room::kill_init).map(watch) {
            let _ = init.readable().await; // fails only if the runtime is ending
        }
        self.leave_room();
        if let Some(Terminal { input, copying }) = &mut self.terminal {
            input.close();
            // A process outside the group may keep the terminal open.
            let _ = timeout(LAST_WORDS, copying).await;
        }
        if let Some(copies) = self.copies.take() {
            let _ = spawn_blocking(|| copies.finish()).await; // fails only if the runtime is ending
        }
        Ok(ended)
    }

    /// Waits until all processes of the group have exited. Used for a task that was asked to end: a
    /// shell exits at once, while its children may still need time. Can be cancelled and called
    /// again.
    ///
    /// # Errors
    /// As for [`TaskProcess::wait`].
    pub async fn wait_for_all(&mut self) -> io::Result<Ended> {
        if self.result.is_none() {
            self.leader_ended().await;
            while self.has_rest() {
                sleep(REST_EVERY).await;
            }
        }
        self.wait().await
    }

    /// Waits for the first process of the task to exit, kills the rest of its group, and records the result.
    async fn reap_leader(&mut self) -> io::Result<Ended> {
        if let Some(ended) = self.result {
            return Ok(ended);
        }
        self.leader_ended().await;
        // The leader has not been reaped, so the group id cannot have been reused.
        kill_group(self.pid);
        let status = reap(self.pid)?;
        let cause = |signal| self.room.as_ref().map_or(signal, |it| it.cause_of(signal));
        let ended = Ended {
            exit_code: status.code(),
            signal: status.signal().map(cause),
            out_of_memory: self.room.as_ref().and_then(Room::out_of_memory),
        };
        Ok(*self.result.insert(ended))
    }

    async fn leader_ended(&self) {
        // The readiness is never cleared, so the descriptor stays readable.
        while let Err(_elapsed) = timeout(REAP_EVERY, self.ended.readable()).await {
            let _ = adopted::reap(); // if the list of children cannot be read, they are reaped later
        }
    }

    /// Returns whether other processes of the group still run.
    fn has_rest(&self) -> bool {
        let group = Pid::from_raw(self.pid as i32);
        // With its own process namespace, the container adopts orphans; otherwise the executor
        // does.
        match self.room.as_ref().filter(|room| room.adopts()) {
            Some(room) => room.has_more_of(group),
            None => adopted::has_any_of(group).unwrap_or(false),
        }
    }

    /// Returns the input of the task. `None`: it has no terminal.
    pub fn input(&self) -> Option<Arc<Input>> {
        let terminal = self.terminal.as_ref()?;
        Some(Arc::clone(&terminal.input))
    }

    /// Returns the container of the task, to start other programs in it.
    pub fn place(&self) -> ProcessPlacement {
        let inside = |room: &Room| {
            let pid = room.init().unwrap_or(self.pid());
            let container = room.container().clone();
            ProcessPlacement::Inside(Box::new(Inside { pid, container }))
        };
        self.room.as_ref().map_or(ProcessPlacement::Here, inside)
    }

    /// Kills the remaining processes in the container.
    fn leave_room(&mut self) {
        if let Some(mut room) = self.room.take() {
            let init = room.init();
            room.end();
            if let Some(init) = init {
                adopted::tasks().remove(&init);
            }
        }
    }

    /// Sends `signal` to the process group. No effect if the task has ended.
    pub fn signal(&self, signal: Signal) {
        self.send(signal as i32);
    }

    fn send(&self, signal: i32) {
        let room = self.room.as_ref().filter(|_| self.result.is_none());
        if self.result.is_none() && !room.is_some_and(|room| room.signal(signal)) {
            let _ = signal_group(self.pid, signal); // fails only if the group has exited
        }
    }

    /// Asks the process group to end, with the stop signal of its image or SIGTERM. No effect if
    /// the task has ended.
    pub fn ask_to_end(&self) {
        self.send(self.place().stop_signal());
    }

    /// Asks the task to end, and kills its process group after `grace`.
    ///
    /// # Errors
    /// As for [`TaskProcess::wait`].
    pub async fn kill(&mut self, grace: Duration) -> io::Result<Ended> {
        self.ask_to_end();
        if let Ok(ended) = timeout(grace, self.wait_for_all()).await {
            return ended;
        }
        self.signal(Signal::SIGKILL);
        self.wait().await
    }
}

impl Drop for TaskProcess {
    fn drop(&mut self) {
        if self.result.is_none() {
            self.signal(Signal::SIGKILL);
            let _ = reap(self.pid); // returns at once after SIGKILL
        }
        self.leave_room();
    }
}

/// Runs a command on a terminal, and copies the output to `stdout` of the task.
#[expect(unsafe_code, reason = "a terminal is taken between fork and exec")]
fn open_terminal(
    command: &mut Command,
    window: Window,
    mut log: OutputLog,
) -> io::Result<Terminal> {
    let Ends { input, output: mut shown, far } = Ends::open(Some(window))?;
    let ChildEnds::Terminal(far, _) = far else {
        return Err(io::ErrorKind::Unsupported.into()); // unreachable: a terminal was requested
    };
    command.stdin(far.try_clone()?).stdout(far.try_clone()?).stderr(far);
    // SAFETY: both system calls only take numbers and access no memory.
    unsafe {
        command.pre_exec(|| {
            let _ = setsid(); // fails for the first process of a container, which has a session already
            Errno::result(libc::ioctl(0, libc::TIOCSCTTY, 0))?;
            Ok(())
        });
    }
    let copying = tokio::task::spawn_local(async move {
        while let Some(piece) = shown.next().await {
            log.append(&piece.data);
        }
    });
    Ok(Terminal { input, copying })
}

/// Reaps a child that has exited or been killed.
fn reap(child: u32) -> io::Result<ExitStatus> {
    let pid = process::Pid::from_raw(child as i32);
    let status = loop {
        match process::waitpid(pid, process::WaitOptions::empty()) {
            Err(rustix::io::Errno::INTR) => {}
            other => break other,
        }
    };
    adopted::tasks().remove(&child);
    let (_, status) = status?.ok_or(io::ErrorKind::NotFound)?;
    Ok(ExitStatus::from_raw(status.as_raw()))
}

/// Kills the process group of a child, which must not have been reaped.
fn kill_group(child: u32) {
    let _ = signal_group(child, Signal::SIGKILL as i32); // fails only if the group has exited
}

/// Opens a descriptor of a child that becomes readable when the child exits.
fn open_pidfd(child: u32) -> io::Result<OwnedFd> {
    let pid = process::Pid::from_raw(child as i32).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(process::pidfd_open(pid, process::PidfdFlags::empty())?)
}

/// Registers a file descriptor with the runtime.
#[expect(unsafe_code, reason = "tokio cannot know which types keep their descriptor open")]
fn watch(descriptor: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: an `OwnedFd` keeps its descriptor open until it is dropped, and it stays in the
    // `AsyncFd` until then.
    Ok(unsafe { AsyncFd::register(descriptor) }?)
}

#[cfg(test)]
mod tests;
