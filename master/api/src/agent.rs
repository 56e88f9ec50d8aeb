//! Messages to an agent, from the master, executors and operators.

use std::time::Duration;

use libproc::{Pid, protocol};
use serde::{Deserialize, Serialize};
use types::{
    AgentId, AgentInfo, CommandInfo, ContainerId, ExecutorId, ExecutorInfo, FrameworkId,
    FrameworkInfo,
};
use types::{
    DrainConfig, KillPolicy, MasterInfo, Operation, OperationId, Resources, Role, Task, TaskId,
    TaskInfo, TaskStatus, UpdateId,
};

use crate::access::{GrantChanges, Rules};
use crate::executor::Executing;
use crate::images::{ImageFacts, ImageProblem, PlannedTask, Verdict};
use crate::services::{Backend, Scopes, Service, Terms};
use crate::session::{Attached, Attending, FileCopy, SessionError, Sessioning, Window};

protocol! {
    /// Messages to an agent.
    pub protocol Agenting {
        // Sent by the master.

        /// The agent is registered. If it receives nothing for `silence`, it must consider the
        /// master lost.
        message Registered { agent_id: AgentId, master: MasterInfo, silence: Duration };
        /// The agent is reregistered. `unknown` lists tasks that the master expected on this agent
        /// and the agent did not report; the agent must report their states.
        message Reregistered {
            agent_id: AgentId,
            master: MasterInfo,
            silence: Duration,
            unknown: Vec<TaskOf>,
        };
        /// The agent is rejected. It must stop its tasks. With `anew`, its id belongs to another
        /// agent, and it must register again without an id; otherwise, it must exit.
        message Refused {
            reason: String,
            #[serde(default)]
            anew: bool,
        };
        /// Checks that the agent is alive. `registered`: whether the master considers it
        /// registered. If not, the agent must reregister.
        message Ping { registered: bool } -> ();
        /// Runs a task with resources allocated to `role`.
        message RunTask { framework: FrameworkInfo, task: TaskInfo, role: Role };
        /// Runs a group of tasks with one executor and resources allocated to `role`. Either all
        /// tasks are started or none. The tasks must not have executors.
        message RunGroup {
            framework: FrameworkInfo,
            executor: ExecutorInfo,
            tasks: Vec<TaskInfo>,
            role: Role,
        };
        /// Changes reservations or volumes. The agent answers with
        /// [`Converted`](crate::master::Converted) when the change is on disk. `number` identifies the
        /// request. `framework_id`: `None` if an operator has requested it. `repeated`: the master does
        /// not know whether its first message has arrived. If not, the operation is dropped.
        message Convert {
            number: u64,
            framework_id: Option<FrameworkId>,
            operation_id: Option<OperationId>,
            operation: Operation,
            #[serde(default)]
            repeated: bool,
        };
        /// Sets the label of the volume with this role and id, unless the agent has a later revision. The agent keeps
        /// its own number of starts. Only sent to agents that support named volumes.
        message LabelVolume { role: Role, id: String, label: types::VolumeLabel };
        /// Kills all tasks except those of the `spared` frameworks, and rejects new ones until that
        /// is done.
        message Drain {
            config: DrainConfig,
            #[serde(default)]
            spared: Vec<FrameworkId>,
        };
        /// Kills a task.
        message KillTask {
            framework_id: FrameworkId,
            task_id: TaskId,
            kill_policy: Option<KillPolicy>,
        };
        /// Replaces the time limit of a running task. Answers when its executor has the limit and the agent has stored
        /// it.
        message SetTimeLimit { framework_id: FrameworkId, task_id: TaskId, limit: Duration }
            -> Result<(), String>;
        /// The framework has acknowledged the update, so the next one for this task can be sent.
        message AcknowledgeUpdate {
            framework_id: FrameworkId,
            task_id: TaskId,
            update_id: UpdateId,
        };
        /// The framework's scheduler has reconnected: all unacknowledged updates must be sent again
        /// immediately.
        message TellAgain { framework_id: FrameworkId };
        /// Replaces the rules for what each client may do. Only sent to agents that apply them.
        /// `changes`: see [`Rules::update`]. Only for agents with the [ability](types::Ability::GrantChanges).
        message SetAccess {
            rules: Rules,
            #[serde(default)]
            changes: Option<GrantChanges>,
        };
        /// Replaces the services whose ports the agent publishes, and the tasks that serve them, except as `terms` say.
        message SetRoutes {
            services: Vec<Service>,
            places: Vec<Backend>,
            #[serde(default)]
            scopes: Scopes,
            #[serde(default)]
            terms: Terms,
        };
        /// Changes the services whose ports the agent publishes, and the tasks that serve them. A service without ports
        /// is removed. `scopes`: those of `services`.
        message ChangeRoutes {
            services: Vec<Service>,
            added: Vec<Backend>,
            removed: Vec<Backend>,
            #[serde(default)]
            scopes: Scopes,
        };
        /// Returns the completed tasks that the agent still remembers, oldest first.
        message GetEnded {} -> Vec<Task>;
        /// Shuts down all executors of a framework that was removed.
        message ShutdownFramework { framework_id: FrameworkId };
        /// Shuts down an executor and its tasks.
        message ShutdownExecutor { framework_id: FrameworkId, executor_id: ExecutorId };
        /// Forwards a message from a framework to one of its executors.
        message ToExecutor {
            framework_id: FrameworkId,
            executor_id: ExecutorId,
            #[serde(with = "serde_bytes")]
            data: Vec<u8>,
        };

        // Sent by executors.

        /// The executor in this container is ready, or has reconnected after a restart of the
        /// agent.
        message RegisterExecutor {
            framework_id: FrameworkId,
            executor_id: ExecutorId,
            container_id: ContainerId,
            executor: Pid<Executing>,
            /// Tasks that the executor has received and whose end the agent has not recorded. A
            /// restarted agent uses them to find tasks that never reached the executor.
            #[serde(default)]
            tasks: Vec<TaskId>,
        };
        /// Reports the state of a task, with an `update_id`. The agent acknowledges the update when
        /// it has stored it, and then forwards it reliably to the framework.
        message ExecutorUpdate {
            framework_id: FrameworkId,
            executor_id: ExecutorId,
            status: TaskStatus,
        };
        /// Forwards a message from an executor to its framework.
        message ToFramework {
            framework_id: FrameworkId,
            executor_id: ExecutorId,
            #[serde(with = "serde_bytes")]
            data: Vec<u8>,
        };

        // Sent by schedulers.

        /// Returns the image that a name refers to now, without pulling its layers. Answers within [`INSPECTION`]. With
        /// `prefers_pulled`, an image that the agent has pulled under this name takes precedence. `ticket`: for the
        /// [secret](crate::master::LendSecret) with the credentials. `None`: the agent uses its own.
        message InspectImage {
            name: String,
            prefers_pulled: bool,
            #[serde(default)]
            ticket: Option<u64>,
        } -> Result<ImageFacts, ImageProblem>;
        /// Returns for each task whether the agent supports its settings. Starts nothing.
        message CheckTasks { tasks: Vec<PlannedTask> } -> Vec<Verdict>;

        // Sent by operators.

        /// Reads part of a file in the sandbox of a task, at most [`READ_MAX`] bytes. For `stdout`
        /// and `stderr`, offsets refer to the whole output, even if its beginning was rotated or
        /// deleted.
        message ReadFile {
            framework_id: FrameworkId,
            task_id: TaskId,
            path: String,
            offset: u64,
            length: u32,
            /// True if the agent must keep the output from `offset` on, and let the task wait for this reader. That
            /// lasts for 30 s.
            #[serde(default, skip_serializing_if = "std::ops::Not::not")]
            holds: bool,
        } -> Result<Chunk, FileError>;
        /// Lists a directory in the sandbox of a task. An empty path means the sandbox itself.
        message ListFiles { framework_id: FrameworkId, task_id: TaskId, path: String }
            -> Result<Vec<FileEntry>, FileError>;
        /// Writes to a file in the sandbox of a task, at most [`READ_MAX`] bytes. Creates the file
        /// and its parent directories if they are missing. Offset 0 truncates the file. `mode`: new
        /// permissions, as for chmod(1).
        message WriteFile {
            framework_id: FrameworkId,
            task_id: TaskId,
            path: String,
            offset: u64,
            #[serde(with = "serde_bytes")]
            data: Vec<u8>,
            mode: Option<u32>,
        } -> Result<(), FileError>;
        /// Creates a directory and its parents in the sandbox of a task, if they are missing.
        /// `mode`: its permissions.
        message MakeDirectory {
            framework_id: FrameworkId,
            task_id: TaskId,
            path: String,
            mode: Option<u32>,
        } -> Result<(), FileError>;
        /// Returns the status of the agent and its tasks.
        message GetAgent {} -> AgentReport;
        /// Shuts down all executors, and then the agent. With `unregister`, the agent leaves the
        /// cluster permanently.
        message Stop { unregister: bool };
        /// Runs a command next to a task: with its user, container, sandbox and environment. Ends
        /// when the process `client` exits, or when its session does.
        message Exec {
            framework_id: FrameworkId,
            task_id: TaskId,
            command: CommandInfo,
            /// Size of the terminal. `None`: three pipes are used instead.
            terminal: Option<Window>,
            client: Pid<Attending>,
            /// Copies files instead of running `command`, also if the task has ended. Agents of earlier versions run
            /// the command.
            #[serde(default)]
            copy: Option<FileCopy>,
        } -> Result<Pid<Sessioning>, SessionError>;
        /// Streams the output of a task from now on, and reports its end. The task continues when
        /// `client` exits.
        message Attach {
            framework_id: FrameworkId,
            task_id: TaskId,
            client: Pid<Attending>,
        } -> Result<Attached, SessionError>;
        /// Extends the sessions of the sender to the access token of this request. `expires`: the end of the token that
        /// they have now, in seconds since 1970.
        message RenewSessions { expires: u64 } -> ();
    }
}

/// Maximum time for which [`InspectImage`] waits for a registry.
pub const INSPECTION: Duration = Duration::from_secs(8);

/// Maximum number of bytes returned by one [`ReadFile`].
pub const READ_MAX: u32 = 1 << 20;

/// Identifies a task.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TaskOf {
    /// The framework of the task.
    pub framework_id: FrameworkId,
    /// Id of the task.
    pub task_id: TaskId,
}

impl TaskOf {
    /// Combines the ids of a framework and of its task.
    pub fn new(framework_id: &FrameworkId, task_id: &TaskId) -> TaskOf {
        TaskOf { framework_id: framework_id.clone(), task_id: task_id.clone() }
    }
}

impl From<&Task> for TaskOf {
    fn from(task: &Task) -> TaskOf {
        TaskOf::new(&task.framework_id, &task.task_id)
    }
}

impl Refused {
    /// Returns the rejection of an agent that must exit.
    pub fn because(reason: impl Into<String>) -> Refused {
        Refused { reason: reason.into(), anew: false }
    }
}

/// Status of an agent, for operators.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AgentReport {
    /// Information about the agent. Has no id before the first registration.
    pub info: AgentInfo,
    /// True if the agent is registered with a master, as far as it knows.
    pub registered: bool,
    /// Number of executors that have not registered yet: new ones, and those that were running when
    /// the agent was restarted.
    #[serde(default)]
    pub awaited: usize,
    /// Resources used by tasks and executors.
    pub used: Resources,
    /// Tasks that are running, or whose end is not acknowledged.
    pub tasks: Vec<Task>,
    /// Tasks that have unacknowledged updates.
    pub unacknowledged: Vec<TaskOf>,
    /// Random number of the agent's process. `None`: the agent is of an earlier version.
    #[serde(default)]
    pub instance: Option<u64>,
}

/// Part of a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// The data. Empty at the end of the file.
    #[serde(with = "serde_bytes")]
    pub data: Vec<u8>,
    /// Offset of the data. Higher than requested if the output at that offset is no longer
    /// available.
    pub offset: u64,
    /// Size of the file in bytes.
    pub size: u64,
    /// True if the task has ended and its output is complete.
    pub ended: bool,
}

/// An entry of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileEntry {
    /// Name of the entry.
    pub name: String,
    /// Size in bytes.
    pub size: u64,
    /// True if it is a directory.
    pub directory: bool,
    /// Time of the last change, in milliseconds since 1970.
    pub modified_ms: u64,
    /// Permissions, as for chmod(1). `None`: the agent has an earlier version and does not report
    /// them.
    #[serde(default)]
    pub mode: Option<u32>,
}

/// The reason why a file cannot be accessed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// The agent does not know the task.
    #[error("the agent does not know this task")]
    UnknownTask,
    /// The file does not exist in the sandbox, or its path leads out of the sandbox.
    #[error("the file does not exist in the sandbox")]
    NotFound,
    /// Error of the operating system.
    #[error("cannot access the file: {0}")]
    Failed(String),
}
