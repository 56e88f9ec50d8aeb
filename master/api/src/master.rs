//! Messages to a master, from schedulers, agents and operators.

use std::net::SocketAddr;
use std::time::Duration;

use libproc::{Pid, protocol};
use serde::{Deserialize, Serialize};
use types::UploadDigest;
use types::{AgentId, AgentInfo, Attributes, ExecutorId, ExecutorInfo, Filters, FrameworkId};
use types::{FrameworkInfo, Holding, KillPolicy, MasterInfo, OfferId, Operation, OperationId};
use types::{
    ResourceLimits, Resources, Role, Task, TaskId, TaskRequest, TaskState, TaskStatus, UpdateId,
};

use crate::access::{AccessChange, AccessQuestion, AccessSummary};
use crate::agent::Agenting;
use crate::audit::Entry;
use crate::claims::{NamedVolume, Refusal, VolumeChange, VolumeList, Wanted};
use crate::executor::Exit;
use crate::explain::{ExplainQuery, Explanation};
use crate::plan::TaskPlan;
use crate::problems::ProblemList;
use crate::programs::{OpenedProgram, ProgramRefusal};
use crate::role_rules::{RoleRules, RulesByRole, TaskTerms};
use crate::runs::{RunQuery, RunRefusal, RunRequest};
use crate::scheduler::Scheduling;
use crate::secrets::Sealed;
use crate::services::{HeldRoutes, PortReport, ServiceInfo, ServiceSummary, TakenPorts};
use crate::uploads::{KeeperOrders, KeeperReport, Location, Piece, Progress};
use crate::uploads::{UploadInfo, UploadList, UploadRefusal};
use crate::usage::Usage;

protocol! {
    /// Messages to a master.
    pub protocol Mastering {
        // Sent by schedulers.

        /// Registers a framework. If `info.id` is set, takes over that framework. The master
        /// replies with `Subscribed` or `Rejected`.
        message Subscribe {
            info: FrameworkInfo,
            suppressed: Vec<Role>,
            scheduler: Pid<Scheduling>,
        };
        /// Removes a framework permanently and kills its tasks.
        message Teardown { framework_id: FrameworkId };
        /// Accepts offers, which must be from one agent and role, and performs operations on them
        /// in order. The remaining resources are declined with `filters`. `operation_ids`: ids of the
        /// operations, for those whose status the framework wants to receive. May be shorter than
        /// `operations`.
        message Accept {
            framework_id: FrameworkId,
            offer_ids: Vec<OfferId>,
            operations: Vec<Operation>,
            filters: Filters,
            #[serde(default)]
            operation_ids: Vec<Option<OperationId>>,
        };
        /// Declines offers.
        message Decline { framework_id: FrameworkId, offer_ids: Vec<OfferId>, filters: Filters };
        /// Accepts or declines inverse offers: whether the framework will leave the agents. It is
        /// not asked again until `filters` expire.
        message AnswerInverseOffers {
            framework_id: FrameworkId,
            offer_ids: Vec<OfferId>,
            accepted: bool,
            filters: Filters,
        };
        /// Removes the filters for these roles and resumes offers. An empty list means all roles.
        message Revive { framework_id: FrameworkId, roles: Vec<Role> };
        /// Stops offers for these roles. An empty list means all roles.
        message Suppress { framework_id: FrameworkId, roles: Vec<Role> };
        /// Sets the tasks that the framework wants to run, in the order of their urgency. From then on, it is offered
        /// resources for these tasks only.
        message SetRequests { framework_id: FrameworkId, requests: Vec<TaskRequest> };
        /// What the framework is waiting for, one condition per line, for display. Empty if it is
        /// not waiting. Frameworks that send requests do not need this.
        message Wait { framework_id: FrameworkId, reasons: Vec<String> };
        /// Kills a task.
        message Kill {
            framework_id: FrameworkId,
            task_id: TaskId,
            agent_id: Option<AgentId>,
            kill_policy: Option<KillPolicy>,
        };
        /// Shuts down an executor and its tasks.
        message ShutdownExecutor {
            framework_id: FrameworkId,
            agent_id: AgentId,
            executor_id: ExecutorId,
        };
        /// Acknowledges an update.
        message Acknowledge {
            framework_id: FrameworkId,
            agent_id: AgentId,
            task_id: TaskId,
            update_id: UpdateId,
        };
        /// Requests the states of these tasks. An empty list means all tasks of the framework.
        message Reconcile { framework_id: FrameworkId, tasks: Vec<ReconcileTask> };
        /// Requests the states of these operations. An empty list means all that master and agents
        /// remember. Masters of earlier versions do not know this message.
        message ReconcileOperations {
            framework_id: FrameworkId,
            operations: Vec<ReconcileOperation>,
        };
        /// Sends a message to an executor of the framework.
        message ToExecutor {
            framework_id: FrameworkId,
            agent_id: AgentId,
            executor_id: ExecutorId,
            #[serde(with = "serde_bytes")]
            data: Vec<u8>,
        };

        /// Describes services of the framework, whose ports all agents publish. A service without ports is removed.
        /// `complete`: all services that are not in the list are removed, too. Returns why this is not possible.
        message SetServices { framework_id: FrameworkId, services: Vec<ServiceInfo>, complete: bool }
            -> Result<(), String>;
        /// Returns the ports that the framework cannot publish, as soon as they differ from `version`, or after 30 s.
        /// `None`: the framework is not subscribed.
        message WatchPorts { framework_id: FrameworkId, version: Option<u64> } -> Option<TakenPorts>;

        // Sent by agents.

        /// Registers a new agent. The master replies with `Registered` or `Refused`.
        message Register { info: AgentInfo, agent: Pid<Agenting>, version: String };
        /// Reregisters an agent with its running tasks. The master replies with `Reregistered` or
        /// `Refused`. `claim`: proof of the agent's identity. `conversions`: the latest ones, oldest
        /// first. Both are missing in earlier versions.
        message Reregister {
            info: AgentInfo,
            agent: Pid<Agenting>,
            version: String,
            frameworks: Vec<FrameworkInfo>,
            executors: Vec<ExecutorInfo>,
            tasks: Vec<Task>,
            #[serde(default)]
            claim: Option<IdentityClaim>,
            #[serde(default)]
            conversions: Vec<ConversionOutcome>,
        };
        /// Reports the outcome of a [`Convert`](crate::agent::Convert). `total`: all resources of the
        /// agent after it.
        message Converted { agent_id: AgentId, outcome: ConversionOutcome, total: Resources };
        /// Reports the reservations and volumes of an agent: after each registration, and when they
        /// have changed.
        message ReportHoldings { agent_id: AgentId, holdings: Vec<Holding> };
        /// The agent leaves the cluster permanently.
        message Unregister { agent_id: AgentId };
        /// Reports the state of a task. Repeated until it is acknowledged. `latest`: latest state
        /// known to the agent, which may be newer than the one in this update.
        message UpdateStatus {
            agent_id: AgentId,
            framework_id: FrameworkId,
            status: TaskStatus,
            latest: TaskState,
        };
        /// An executor has exited.
        message ExecutorExited {
            agent_id: AgentId,
            framework_id: FrameworkId,
            executor_id: ExecutorId,
            exit: Exit,
        };
        /// Reports problems of an agent's machine and the time of its clock: after each
        /// registration, when the problems change, and once a minute. `unreachable`: forwarders of other
        /// machines that its own one cannot reach.
        message ReportHealth {
            agent_id: AgentId,
            clock_ms: u64,
            problems: Vec<AgentProblem>,
            #[serde(default)]
            unreachable: Vec<UnreachablePeer>,
        };
        /// Reports the address of an agent's forwarder (`None`: it is not running), the
        /// [digest](crate::services::Routes::digest) of its routes, and the states of all published ports: after each
        /// registration, after changes, and once a minute. If the routes are outdated, the master replies with
        /// `SetRoutes`. `held` is missing in earlier versions.
        message ReportRoutes {
            agent_id: AgentId,
            forwarder: Option<SocketAddr>,
            digest: u64,
            ports: Vec<PortReport>,
            #[serde(default)]
            held: Option<HeldRoutes>,
        };
        /// Sends a message from an executor to its framework.
        message ToFramework {
            agent_id: AgentId,
            framework_id: FrameworkId,
            executor_id: ExecutorId,
            #[serde(with = "serde_bytes")]
            data: Vec<u8>,
        };

        /// Requests the values of secrets for an executor, or for a group of tasks. `task_id`: one of its
        /// tasks. The values are encrypted for the [`Recipient`](crate::secrets::Recipient) with this
        /// `public_key`.
        message FetchSecrets {
            agent_id: AgentId,
            framework_id: FrameworkId,
            task_id: TaskId,
            names: Vec<String>,
            #[serde(with = "serde_bytes")]
            public_key: Vec<u8>,
        } -> Result<Sealed, NoSecrets>;
        /// Returns a ticket with which agents get a secret of a role for a minute, to [look
        /// up](crate::agent::InspectImage) an image. The sender needs the permission to run frameworks in the role.
        message LendSecret { role: types::Role, name: String } -> Result<u64, String>;
        /// Requests the value for a ticket of [`LendSecret`]. It is encrypted as for [`FetchSecrets`].
        message FetchLentSecret {
            agent_id: AgentId,
            ticket: u64,
            #[serde(with = "serde_bytes")]
            public_key: Vec<u8>,
        } -> Result<Sealed, String>;

        /// Adds changes that the sender, an agent or a scheduler, has made for clients to the history of the cluster.
        /// The answer confirms that they are stored.
        message ReportChanges { changes: Vec<Entry> } -> ();

        // Ports and named volumes: see [`claims`](crate::claims).

        /// Gives ports and volumes to a role, all or none. Returns the volumes in the order of the claim, once the
        /// registry has them. A claim can be repeated.
        message Claim { wanted: Wanted } -> Result<Vec<NamedVolume>, Refusal>;
        /// Returns the named volumes, as soon as they differ from `version`, or after 30 s. `None`: at once.
        message GetVolumes { version: Option<u64> } -> VolumeList;
        /// Changes the volume with this name in [the role for the volumes](Role::for_volumes) of `role`, and returns
        /// it.
        message ChangeVolume { role: Role, name: String, change: VolumeChange } -> Result<NamedVolume, Refusal>;

        // Uploads: see [`uploads`](crate::uploads).

        /// Returns the digests that a role has to send. The other uploads are kept for at least an hour from now.
        message FindUploads { role: Role, digests: Vec<UploadDigest> } -> Result<Vec<UploadDigest>, UploadRefusal>;
        /// Sends a piece of an upload. A piece that is empty, or not at the expected offset, only asks for the
        /// progress. So a client can repeat every request, also with another leader.
        message SendUpload { upload: UploadInfo, offset: u64, piece: Piece } -> Result<Progress, UploadRefusal>;
        /// Removes an upload that is not needed.
        message RemoveUpload { role: Role, digest: UploadDigest } -> Result<(), UploadRefusal>;
        /// Returns the uploads.
        message GetUploads {} -> Result<UploadList, UploadRefusal>;
        /// Returns where an operator can read an upload.
        message LocateUpload { role: Role, digest: UploadDigest } -> Result<Location, UploadRefusal>;
        /// Returns a piece of an upload to a client whose tasks could fetch it. The piece is empty at the end.
        message ReadUpload { role: Role, digest: UploadDigest, offset: u64 } -> Result<Piece, UploadRefusal>;
        /// Sets the uploads that a framework needs. They are kept until it sets others, or ends. A digest stands for
        /// the uploads that the roles of the framework would use, unless the list also names
        /// [roles](crate::uploads::in_role) for it.
        message SetUploads { framework_id: FrameworkId, digests: Vec<UploadDigest> } -> Result<(), UploadRefusal>;
        /// Returns where an agent can read an upload for one of its tasks.
        message FetchUpload { agent_id: AgentId, framework_id: FrameworkId, task_id: TaskId, digest: UploadDigest }
            -> Result<Location, UploadRefusal>;
        /// Reports the files of a master's keeper. Returns what it has to copy and delete, after at most 10 s.
        message ReportUploads { report: KeeperReport } -> Result<KeeperOrders, UploadRefusal>;

        // Sent by operators.

        /// Returns the newest changes of the cluster whose numbers are higher than `after`, oldest first.
        message GetChanges { after: u64 } -> Vec<HistoryEntry>;
        /// Returns information about this master and the resources of the cluster.
        message GetMaster {} -> MasterSummary;
        /// Returns what is out of order. The master first asks the other masters and the schedulers, which can take
        /// [`PROBLEMS_WITHIN`].
        message GetProblems {} -> ProblemList;
        /// Returns the agents, sorted by id. Fails in large clusters, whose list is too long for one answer: see
        /// [`GetAgentPage`].
        message GetAgents {} -> Vec<AgentSummary>;
        /// Returns up to `limit` agents, sorted by id. `after`: the last agent of the previous page.
        message GetAgentPage { after: Option<AgentId>, limit: usize } -> Vec<AgentSummary>;
        /// Returns the reservations and volumes of all agents, sorted by agent. Agents that are away are
        /// included.
        message GetHoldings {} -> Vec<AgentHoldings>;
        /// Returns the reservations and volumes of up to `limit` agents, sorted by id. `after`: the last agent of the
        /// previous page.
        message GetHoldingsPage { after: Option<AgentId>, limit: usize } -> Vec<AgentHoldings>;
        /// Returns the amounts that a role can still get within its limit and those of the roles above it.
        message GetLimitsLeft { role: Role } -> ResourceLimits;
        /// Returns the frameworks, sorted by id. Completed ones are last.
        message GetFrameworks {} -> Vec<FrameworkSummary>;
        /// Returns up to `limit` frameworks, sorted by id. `after`: the last framework of the previous page.
        message GetFrameworkPage { after: Option<FrameworkId>, limit: usize } -> Vec<FrameworkSummary>;
        /// Returns a page of up to [`TASKS_MAX`] tasks, newest first. `framework_id`: only tasks of
        /// this framework. `ended`: include completed tasks.
        message GetTasks {
            framework_id: Option<FrameworkId>,
            ended: bool,
            #[serde(default)]
            select: TaskSelection,
        } -> Vec<TaskSummary>;
        /// Explains why tasks wait, or how a task has ended. The error says that nothing has this name.
        message Explain { query: ExplainQuery } -> Result<Vec<Explanation>, String>;
        /// Says where tasks would start, and which preemptible ones would be stopped for them. Nothing is changed. The
        /// error says why the request is invalid.
        message PlanTasks { request: TaskRequest } -> Result<TaskPlan, String>;
        /// Kills a task. The error explains why this is not possible.
        message KillTask { task_id: TaskId, framework_id: Option<FrameworkId> }
            -> Result<(), String>;
        /// Removes a framework. The error explains why this is not possible.
        message TeardownFramework { framework_id: FrameworkId } -> Result<(), String>;
        /// Returns the services of a framework that publish ports, sorted by number. `machines_max`: maximum number of
        /// machines to list for each port and state. `None`: all.
        message GetServices {
            framework_id: FrameworkId,
            #[serde(default)]
            machines_max: Option<u32>,
        } -> Vec<ServiceSummary>;
        /// Returns the secrets without their values, sorted by name.
        message GetSecrets {} -> Result<Vec<SecretSummary>, String>;
        /// Returns a public key with which the value of one [`SetSecret`] is encrypted.
        message GetPublicKey {} -> Result<PublicKey, String>;
        /// Adds or replaces a secret. `public_key`: the answer to [`GetPublicKey`]. The error explains why
        /// this is not possible.
        message SetSecret { name: String, value: Sealed, public_key: PublicKey } -> Result<(), String>;
        /// Removes a secret. The error explains why this is not possible.
        message RemoveSecret { name: String } -> Result<(), String>;
        /// Decides whether tasks of all roles may use a secret whose name has no role, or only those of the role `*`. A
        /// new secret is not shared, and [`SetSecret`] keeps the choice.
        message ShareSecret { name: String, is_shared: bool } -> Result<(), crate::secrets::NotShared>;
        /// Encrypts all secrets under the first key of the key file. Returns their number.
        message ReencryptSecrets {} -> Result<u64, String>;
        /// Returns the [key of a program](crate::programs), encrypted for the [`Recipient`](crate::secrets::Recipient)
        /// with this `public_key`, and the addresses of its tasks. `create`: creates the key if the program has none.
        /// `user`: the user of its tasks. `None`: its present one, or else the default user of the client.
        message OpenProgram {
            role: Role,
            name: String,
            create: bool,
            user: Option<String>,
            #[serde(with = "serde_bytes")]
            public_key: Vec<u8>,
        } -> Result<OpenedProgram, ProgramRefusal>;
        /// Removes the key of a program. Running tasks keep it.
        message RemoveProgram { role: Role, name: String } -> Result<(), ProgramRefusal>;
        /// Returns the rules for what each client may do, as far as the sender may see them.
        message GetAccess {} -> AccessSummary;
        /// Changes the rules. Returns them with only the grants of the client that the change names. The error explains
        /// why this is not possible.
        message ChangeAccess { change: AccessChange } -> Result<AccessSummary, String>;
        /// Returns whether a client may do something, with the rule. The outer error says that the question is invalid.
        message CheckAccess { question: AccessQuestion } -> Result<Result<String, String>, String>;
        /// Returns a token with which a client proves its name. The error explains why this is not possible.
        message IssueToken { who: String, lifetime: Duration } -> Result<String, String>;
        /// Returns the rules of the roles that the sender may see, and those that these inherit.
        message GetRoleRules {} -> RulesByRole;
        /// Replaces the rules of a role. Without `force`, fails if they would refuse or limit work that exists.
        message SetRoleRules { role: Role, rules: RoleRules, force: bool } -> Result<(), String>;
        /// Returns the time limit that a task of the sender would get in a role. The error names the rule that it
        /// breaks.
        message CheckRoleRules { role: Role, task: TaskTerms } -> Result<Option<Duration>, String>;
        /// Returns what tasks have held since the beginning of the day of `since_ms`, in roles with rules. Leaves out
        /// the tasks of job queues, which count their own.
        message GetRoleUsage { since_ms: u64 } -> Vec<Usage>;
        /// Replaces the time limit of a running task, counted from its start. The error explains why this is not
        /// possible.
        message SetTimeLimit { task_id: TaskId, framework_id: Option<FrameworkId>, limit: Duration }
            -> Result<(), String>;

        // Runs of spawned actors: see [`runs`](crate::runs).

        /// Returns a part of the state of a run, as JSON.
        message ReadRun { framework_id: FrameworkId, query: RunQuery } -> Result<String, RunRefusal>;
        /// Sets the minimum number of hosts of a run.
        message ScaleRun { framework_id: FrameworkId, least: u32 } -> Result<(), RunRefusal>;
        /// Delivers the answer of a run to the request with this number, and waits for the next request. `None`: none
        /// has arrived within [`HELD`](crate::runs::HELD).
        message ServeRun { framework_id: FrameworkId, answer: Option<(u64, String)> }
            -> Result<Option<(u64, RunRequest)>, RunRefusal>;
    }
}

/// Allows a master to distinguish an agent from a copy of its work directory on another machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityClaim {
    /// Random number of the agent's process: see [`AgentReport`](crate::agent::AgentReport).
    pub instance: u64,
    /// Address at which the agent was registered last. `None`: unknown.
    pub registered_at: Option<SocketAddr>,
    /// Whether the agent runs on the machine on which it was registered last. `None`: unknown.
    pub same_machine: Option<bool>,
}

/// Number of agents to request with [`GetAgentPage`]: they fit into an answer, unless they have long attributes. Also
/// used for pages of frameworks and holdings.
pub const AGENTS_PAGE: usize = 5_000;

/// Time in which a master answers [`GetProblems`], even if others do not answer it.
pub const PROBLEMS_WITHIN: Duration = Duration::from_secs(15);

/// Maximum number of tasks returned by [`GetTasks`].
pub const TASKS_MAX: usize = 10_000;

/// Selects a part of the tasks. Masters of earlier versions ignore it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSelection {
    /// Only tasks that follow this one, where the previous page ended.
    #[serde(default)]
    pub before: Option<TaskCursor>,
    /// Maximum number of tasks. `None`: [`TASKS_MAX`].
    #[serde(default)]
    pub limit: Option<usize>,
    /// Only the tasks with this id. Each framework can have one.
    #[serde(default)]
    pub task_id: Option<TaskId>,
    /// Only tasks on this agent.
    #[serde(default)]
    pub agent_id: Option<AgentId>,
}

/// A place in the list of all tasks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TaskCursor {
    /// Number of the task: see [`TaskSummary`].
    pub sequence: u64,
    /// Framework of the task.
    pub framework_id: FrameworkId,
    /// Id of the task.
    pub task_id: TaskId,
}

impl TaskCursor {
    /// Returns the place of a task.
    pub fn of(one: &TaskSummary) -> TaskCursor {
        TaskCursor {
            sequence: one.sequence,
            framework_id: one.task.framework_id.clone(),
            task_id: one.task.task_id.clone(),
        }
    }
}

/// An operation whose state is requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReconcileOperation {
    /// Id that the framework has given to the operation.
    pub operation_id: OperationId,
    /// Agent of the operation. `None`: unknown.
    pub agent_id: Option<AgentId>,
}

/// Outcome of a change of reservations or volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConversionOutcome {
    /// Number that the master has given to the request.
    pub number: u64,
    /// Framework that has requested the change. `None`: an operator.
    pub framework_id: Option<FrameworkId>,
    /// Id that the framework has given to the operation. `None`: it has none.
    pub operation_id: Option<OperationId>,
    /// Reason why the agent could not make the change. `None`: it has made it.
    pub error: Option<String>,
    /// Whether the request had not reached the agent. It has no effect then.
    #[serde(default)]
    pub dropped: bool,
}

/// Reservations and volumes of an agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentHoldings {
    /// Id of the agent.
    pub agent_id: AgentId,
    /// Hostname of its machine.
    pub hostname: String,
    /// Since when the agent is away, in milliseconds since 1970. `None`: it is connected.
    pub away_since_ms: Option<u64>,
    /// Reservations and volumes.
    pub holdings: Vec<HeldResources>,
}

/// A reservation or volume, and who uses it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldResources {
    /// The reservation or volume.
    pub holding: Holding,
    /// Name of the framework that has made it. `None`: an operator has, or the framework is unknown.
    pub framework: Option<String>,
    /// True if that framework has ended.
    pub framework_ended: bool,
    /// Tasks that use a part of it.
    pub tasks: Vec<TaskId>,
}

/// A task whose state is requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReconcileTask {
    /// Id of the task.
    pub task_id: TaskId,
    /// Agent on which the framework expects the task. `None`: unknown.
    pub agent_id: Option<AgentId>,
}

/// Status of a master, for operators.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MasterSummary {
    /// Information about the master.
    pub info: MasterInfo,
    /// Start time, in milliseconds since 1970.
    pub started_ms: u64,
    /// Number of connected agents.
    pub agents: u64,
    /// Number of connected frameworks.
    pub frameworks: u64,
    /// Number of active tasks.
    pub tasks: u64,
    /// Resources of all connected agents: one sum for each name, such as `cpus`.
    pub total: Resources,
    /// Resources used by tasks or contained in offers: one sum for each name.
    pub used: Resources,
    /// Expiration of its certificate, in seconds since 1970. `None`: it has none, or is of an earlier version.
    #[serde(default)]
    pub certificate_expires: Option<u64>,
    /// Addresses of all masters. Empty: there is only one, ZooKeeper elects the leader, or the master is of an earlier
    /// version.
    #[serde(default)]
    pub masters: Vec<SocketAddr>,
    /// Number of agents that were registered with the previous master and have not reconnected. Their tasks are
    /// unknown.
    #[serde(default)]
    pub awaited_agents: u64,
    /// True for a moment after the start, while agents and schedulers reconnect. Lists of tasks are incomplete until
    /// then.
    #[serde(default)]
    pub is_settling: bool,
}

/// Status of an agent, for operators.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AgentSummary {
    /// Id of the agent.
    pub agent_id: AgentId,
    /// Hostname of the machine.
    pub hostname: String,
    /// Address of the agent's process.
    pub pid: Pid<Agenting>,
    /// State of the agent.
    pub state: AgentState,
    /// All resources of the agent.
    pub total: Resources,
    /// Resources used by tasks and executors.
    pub used: Resources,
    /// Resources contained in open offers.
    pub offered: Resources,
    /// Attributes of the agent.
    pub attributes: Attributes,
    /// Number of active tasks.
    pub tasks: u64,
    /// Time of the registration, in milliseconds since 1970.
    pub registered_ms: u64,
    /// Details that earlier versions do not report.
    #[serde(default)]
    pub condition: AgentCondition,
}

/// Details of an agent, for operators.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentCondition {
    /// True if the agent was registered with a previous master and has not reregistered yet.
    #[serde(default)]
    pub awaited: bool,
    /// Since when the agent is disconnected, awaited or unreachable, in milliseconds since 1970.
    /// `None`: it is connected.
    #[serde(default)]
    pub missing_since_ms: Option<u64>,
    /// Problems of its machine.
    #[serde(default)]
    pub problems: Vec<AgentProblem>,
    /// Time by which the agent's clock is ahead of the master's, in milliseconds. Negative if it is
    /// behind. `None`: unknown.
    #[serde(default)]
    pub clock_ahead_ms: Option<i64>,
    /// Set if an operator has deactivated or drained the agent.
    #[serde(default)]
    pub set_aside: Option<OperatorChange>,
    /// True if tasks without GPUs can use the agent although it has GPUs.
    #[serde(default)]
    pub shares_gpus: bool,
    /// Names of frameworks that hold offers of the agent without answering, while others could use the resources.
    #[serde(default)]
    pub held_by: Vec<String>,
}

/// Who has deactivated or drained an agent, and when.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorChange {
    /// Name of the operator. `None`: unknown.
    #[serde(default)]
    pub by: Option<String>,
    /// Time of the change, in milliseconds since 1970. `None`: unknown.
    #[serde(default)]
    pub since_ms: Option<u64>,
}

/// Former name of [`OperatorChange`].
#[deprecated(note = "renamed to `OperatorChange`")]
pub type SetAside = OperatorChange;

/// A problem of an agent's machine, such as a full disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentProblem {
    /// Stable name for scripts, such as `disk-full`.
    pub code: String,
    /// One line that says what is wrong and what to do.
    pub text: String,
    /// True if the agent gets no new tasks until the problem is solved.
    #[serde(default)]
    pub blocks_tasks: bool,
}

/// The forwarder of another machine that an agent cannot reach. The master turns it into an [`AgentProblem`], unless
/// that machine is down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UnreachablePeer {
    /// Address of the forwarder.
    pub forwarder: SocketAddr,
    /// An instance of a service on that machine. It identifies the agent, whose address can belong to several.
    pub task: crate::agent::TaskOf,
    /// True if the two machines do not accept each other's secret or certificate. False if there is no answer.
    pub is_denied: bool,
}

impl UnreachablePeer {
    /// Describes a forwarder that cannot be reached.
    pub fn new(forwarder: SocketAddr, task: crate::agent::TaskOf, is_denied: bool) -> Self {
        UnreachablePeer { forwarder, task, is_denied }
    }
}

/// State of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentState {
    /// Connected, and its resources are offered.
    Active,
    /// Deactivated by an operator: its resources are not offered.
    Deactivated,
    /// Not offered, and its tasks are being stopped.
    Draining,
    /// Not offered, and all tasks have stopped.
    Drained,
    /// The connection is lost. The agent may reconnect.
    Disconnected,
    /// The agent did not reconnect in time. Its tasks are reported as unreachable.
    Unreachable,
}

/// Status of a framework, for operators.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FrameworkSummary {
    /// Information about the framework, including its id.
    pub info: FrameworkInfo,
    /// Address of its scheduler. `None`: the scheduler has not connected to this master yet.
    pub pid: Option<Pid<Scheduling>>,
    /// State of the framework.
    pub state: FrameworkState,
    /// Resources used by its tasks and executors: one sum for each name, such as `cpus`.
    pub used: Resources,
    /// Resources contained in its open offers: one sum for each name.
    pub offered: Resources,
    /// Number of active tasks.
    pub tasks: u64,
    /// Time of the registration, in milliseconds since 1970.
    pub registered_ms: u64,
}

/// State of a framework.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FrameworkState {
    /// Connected, and receives offers.
    Active,
    /// The connection is lost, and the failover timeout is running.
    Disconnected,
    /// Only known from agents. Its scheduler has not connected to this master yet.
    Recovered,
    /// The framework was removed.
    Completed,
}

/// Status of a task, for operators.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TaskSummary {
    /// The task.
    pub task: Task,
    /// Name of its framework.
    pub framework: String,
    /// Hostname of its agent.
    pub hostname: String,
    /// Address of its agent. `None`: unknown.
    pub agent: Option<Pid<Agenting>>,
    /// Position in the order in which tasks started. Tasks from before a failover can have the same one.
    #[serde(default)]
    pub sequence: u64,
}

/// A change in the history of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryEntry {
    /// Number of the change. Later ones have higher numbers.
    pub number: u64,
    /// The change.
    pub entry: Entry,
}

/// A public key for one encrypted message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PublicKey(#[serde(with = "serde_bytes")] pub Vec<u8>);

/// A secret without its value, for operators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretSummary {
    /// Name of the secret.
    pub name: String,
    /// Time of the last change, in milliseconds since 1970.
    pub changed_ms: u64,
    /// Name of the operator who set the value.
    pub by: String,
    /// Active tasks that use the secret.
    pub used_by: Vec<TaskId>,
}

/// The reason why an agent does not receive secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoSecrets {
    /// The agent, or the task, is not known to this master yet. The agent should ask again.
    NotYet,
    /// The task cannot start. The text says why, and what to do.
    Refused(String),
}
