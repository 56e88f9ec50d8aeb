//! The launcher starts and ends executors. A small process called zygote forks them.
//!
//! Executing the agent's program for every task would cost more than most tasks do. So the agent
//! starts its own program once as the [`zygote`]: a process with a single thread and no runtime,
//! which forks a process for each request. Built-in executors continue in the forked process; other
//! programs are executed there. As the parent of all executors, the zygote reaps them, ends their
//! orphans, and reports their exit status.
//!
//! With a [`Survival`], a zygote continues without its agent as long as executors with checkpoints
//! are running. The next agent connects to it and gets the list of running and exited executors. It
//! starts new executors through its own zygote, which has its own version.
//!
//! [`Launcher`] is the agent's side of the connection. The trait [`Launch`] allows simulations to
//! start executors in another way.

mod attended;
mod child;
mod deleted_output;
mod descriptors;
mod earlier_zygotes;
mod executors;
mod handle;
mod limits;
mod line;
mod oom_score;
mod orphans;
mod processes;
mod raw;
mod shutdown;
mod sweep;
mod wire;
pub mod zygote;
mod zygote_socket;

pub(crate) use sweep::kill_all as end_orphans;

pub use handle::{Launcher, Survival, Survivors};
pub use shutdown::end_all;

use std::path::{Path, PathBuf};
use std::{collections::BTreeMap, fmt, future::Future, pin::Pin, time::Duration};

use containers::{Memory, ProcessPlacement};
use serde::{Deserialize, Serialize};

/// Request to start an executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LaunchRequest {
    /// Id of the container, unique among running ones.
    pub container_id: String,
    /// Existing directory, where the executor starts and its output is written.
    pub sandbox: PathBuf,
    /// User of the executor, who also gets the sandbox. `None`: that of the agent. Other users
    /// require root.
    pub user: Option<String>,
    /// All environment variables. None are inherited from the agent.
    pub environment: BTreeMap<String, String>,
    /// Process limits. Others are inherited from the agent.
    pub limits: Vec<Limit>,
    /// Whether the executor continues without its agent and waits for the next one. Requires a
    /// launcher with [`Survival`].
    pub outlives_agent: bool,
    /// Time between SIGTERM and SIGKILL when the machine shuts down. `None`: the longest possible one, because the
    /// executor ends its tasks itself.
    #[serde(default)]
    pub grace: Option<Duration>,
    /// Standard input and output.
    #[serde(default)]
    pub io: Io,
    /// Container of the executor. A built-in executor stays outside, and runs its tasks there.
    #[serde(default)]
    pub place: ProcessPlacement,
    /// Program to run.
    pub what: What,
}

impl LaunchRequest {
    /// Returns a request for a built-in helper, outside of containers and as the user of the agent. The caller sets its
    /// id and its parameters.
    pub(crate) fn helper(sandbox: &Path, environment: &BTreeMap<String, String>) -> Self {
        LaunchRequest {
            container_id: String::new(),
            sandbox: sandbox.to_owned(),
            user: None,
            environment: environment.clone(),
            limits: Vec::new(),
            outlives_agent: false,
            grace: None,
            io: Io::Files,
            place: ProcessPlacement::Here,
            what: What::Builtin { start: Vec::new() },
        }
    }
}

/// Standard input and output of an executor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Io {
    /// No input; output goes to `stdout` and `stderr` in the sandbox.
    #[default]
    Files,
    /// The terminal at this path, which becomes the controlling terminal.
    Terminal(PathBuf),
    /// Pipes of the agent, given by path.
    Pipes {
        /// Standard input.
        stdin: PathBuf,
        /// Standard output.
        stdout: PathBuf,
        /// Standard error.
        stderr: PathBuf,
    },
}

/// Program or built-in executor to run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum What {
    /// The function that was passed to the zygote, without executing a program.
    Builtin {
        /// Parameters of the function.
        #[serde(with = "serde_bytes")]
        start: Vec<u8>,
    },
    /// A program, such as an executor of a framework.
    Command(Program),
    /// The command of a task without an executor. A supervisor waits for it and reports its exit
    /// status.
    Task(Program),
}

/// A program to execute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// True if `value` is a line for `/bin/sh -c`. Otherwise it is a program, searched for in the
    /// `PATH` of the request.
    pub shell: bool,
    /// Shell line or program.
    pub value: String,
    /// All of `argv`, including the name of the program. If empty, `argv` is just `value`. Ignored
    /// with a shell.
    pub arguments: Vec<String>,
}

/// Soft and hard limit of a resource, in the units of `setrlimit(2)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// Limited resource.
    pub kind: LimitKind,
    /// Soft limit. `None`: unlimited.
    pub soft: Option<u64>,
    /// Hard limit. `None`: unlimited.
    pub hard: Option<u64>,
}

/// Resources of `setrlimit(2)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitKind {
    /// Address space in bytes.
    AddressSpace,
    /// Size of core files in bytes.
    Core,
    /// CPU time in seconds.
    Cpu,
    /// Data segment in bytes.
    Data,
    /// Size of written files in bytes.
    FileSize,
    /// Locked memory in bytes.
    LockedMemory,
    /// Number of file locks.
    Locks,
    /// Size of the user's message queues in bytes.
    MessageQueues,
    /// Lowest nice value, counted from 40 down.
    Nice,
    /// Number of open files.
    OpenFiles,
    /// Number of pending signals of the user.
    PendingSignals,
    /// Number of processes of the user.
    Processes,
    /// CPU time in real-time scheduling without a blocking call, in microseconds.
    RealtimeCpu,
    /// Real-time priority.
    RealtimePriority,
    /// Resident memory in bytes. Ignored by current kernels.
    ResidentMemory,
    /// Stack in bytes.
    Stack,
}

/// Parameters of a built-in executor.
#[derive(Clone, Debug, PartialEq)]
pub struct ExecutorStart {
    /// Id of its container.
    pub container_id: String,
    /// Path of its sandbox, which is also its working directory.
    pub sandbox: PathBuf,
    /// Requested environment variables, which are also those of the process.
    pub environment: BTreeMap<String, String>,
    /// Container for its tasks.
    pub place: ProcessPlacement,
    /// Parameters from [`What::Builtin`].
    pub start: Vec<u8>,
}

/// How to end a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Destroy {
    /// Kill all processes.
    Now,
    /// Send the stop signal to the process group of the executor, and kill the rest after `grace`.
    After {
        /// Grace period.
        grace: Duration,
    },
}

/// Exit status of an executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExitStatus {
    /// Exit code.
    Exited(i32),
    /// Number of the signal that killed it.
    Signaled(i32),
    /// The kernel killed it because the container ran out of memory.
    OutOfMemory(Memory),
    /// Not known, because the zygote has exited too.
    Unknown,
}

impl fmt::Display for ExitStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ExitStatus::Exited(code) => write!(f, "exited with status {code}"),
            ExitStatus::Signaled(signal) => write!(f, "terminated with signal {signal}"),
            ExitStatus::OutOfMemory(memory) => write!(f, "exceeded its memory limit: {memory}"),
            ExitStatus::Unknown => f.write_str("exited with an unknown status"),
        }
    }
}

/// Events that the launcher reports to the agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LauncherEvent {
    /// An executor and all of its processes have exited. May arrive before the future of its launch
    /// completes.
    Exited {
        /// Id of the container.
        container_id: String,
        /// Id of its first process.
        pid: u32,
        /// Exit status.
        status: ExitStatus,
        /// CPU time and peak memory of the processes. `None`: they were not measured.
        usage: Option<types::TaskUsage>,
    },
    /// The zygote has exited, so no launch can succeed. This is the last event, after an `Exited`
    /// for every executor.
    ZygoteDied,
}

/// Reason why an executor was not started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LaunchError {
    /// The request is invalid: for example, the sandbox or the user does not exist.
    #[error("launch refused: {0}")]
    Refused(String),
    /// The process was forked, but could not execute its program.
    #[error("launch failed: {0}")]
    NotExecuted(String),
    /// The request is too large, usually because of its environment.
    #[error(
        "the launch request has {bytes} bytes, more than the maximum of {limit}: use a smaller environment"
    )]
    TooLarge {
        /// Size in bytes.
        bytes: usize,
        /// Maximum size in bytes.
        limit: usize,
    },
    /// Too many launches are pending.
    #[error("too many launches are pending: try again")]
    Busy,
    /// The zygote has exited.
    #[error("the zygote is gone")]
    ZygoteDied,
}

/// Result of a launch: the id of the first process.
pub type Launching = Pin<Box<dyn Future<Output = Result<u32, LaunchError>> + Send>>;

/// Starts and ends executors. [`LauncherEvent`]s are reported through a channel that the
/// implementation provides.
pub trait Launch: Send + Sync {
    /// Starts an executor. This happens even if the returned future is not polled.
    fn launch(&self, request: LaunchRequest) -> Launching;

    /// Starts an executor whose tasks have requested `mem_mib` of memory. When the machine runs out of memory, the
    /// kernel kills the process that exceeds its request most. [`launch`](Launch::launch) requests none.
    fn launch_with_memory(&self, request: LaunchRequest, _mem_mib: u64) -> Launching {
        self.launch(request)
    }

    /// Ends a container, which is then reported as `Exited`. No effect if it does not exist.
    fn destroy(&self, container_id: &str, how: Destroy);

    /// Sends a signal to the process group of a container's first process. No effect if it has
    /// exited.
    fn signal(&self, _container_id: &str, _signal: i32) {}

    /// Returns whether [`What::Task`] is supported, and its exit status is available to a later
    /// agent.
    fn keeps_commands(&self) -> bool {
        false
    }

    /// Confirms that the exit status of a container with checkpoints has been stored, so that later
    /// agents do not need it.
    fn settled(&self, _container_id: &str) {}
}
