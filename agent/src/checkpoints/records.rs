//! Records of the agent, frameworks, executors, tasks and streams of status updates.
//!
//! They are encoded as MessagePack with field names, so that later versions can add fields with a
//! default.

use std::net::SocketAddr;
use std::path::PathBuf;

use api::agent::TaskOf;
use api::executor::Executing;
use api::master::ConversionOutcome;
use libproc::Pid;
use networks::Network;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use small_code::SortedSet;
use types::{
    AgentInfo, ContainerId, ExecutorId, ExecutorInfo, FrameworkId, FrameworkInfo, Holding,
};
use types::{Task, TaskInfo, TaskStatus, UpdateId};

use super::Records;
use crate::agent_state::Assigned;
use crate::drain::Draining;
use crate::identity::{Home, MachineIds};
use crate::life::{CommandOnly, Outcome, Phase};

/// Version of the format. Later ones are refused, since an agent that was downgraded could
/// misinterpret them.
pub(crate) const FORMAT: u32 = 4;

/// Format of checkpoints with reservations or volumes, and without named volumes and containers that have a name
/// server. Earlier versions would forget the names, and leave the lookups unanswered.
pub(crate) const FORMAT_WITH_HOLDINGS: u32 = 3;

/// Format of checkpoints with devices, and without reservations and volumes, which earlier versions
/// would offer to everybody.
pub(crate) const FORMAT_WITH_DEVICES: u32 = 2;

/// Format of checkpoints without devices, which earlier versions can use. They would assign the
/// devices of running tasks again.
pub(crate) const FORMAT_WITHOUT_DEVICES: u32 = 1;

/// Key of a record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Agent,
    Framework(FrameworkId),
    Executor(FrameworkId, ExecutorId),
    Task(TaskOf),
    Stream(TaskOf),
}

/// Record of the agent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct AgentRecord {
    pub(crate) format: u32,
    /// Description of the agent with its id.
    pub(crate) info: AgentInfo,
    /// Address that executors know.
    pub(crate) address: SocketAddr,
    /// Id of the boot of the machine. `None`: the system does not provide it.
    pub(crate) boot_id: Option<String>,
    /// Key that signs the tokens of executors.
    #[serde(with = "serde_bytes")]
    pub(crate) token_key: Vec<u8>,
    /// Key from which the credentials of executors are derived. Empty in records of earlier
    /// versions.
    #[serde(default, with = "serde_bytes")]
    pub(crate) delegation_key: Vec<u8>,
    #[serde(default)]
    pub(crate) draining: Option<Draining>,
    /// Where the agent was registered last. `None`: in records of earlier versions.
    #[serde(default)]
    pub(crate) registered_at: Option<Home>,
    /// Reservations and volumes. They remain when the agent leaves the cluster and gets another id.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) holdings: Vec<Holding>,
    /// Outcomes of the latest operations on them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) conversions: Vec<ConversionOutcome>,
}

impl AgentRecord {
    /// Returns where the agent was registered last.
    pub(crate) fn home(&self) -> Home {
        let of_earlier_version = || Home {
            address: self.address,
            machine: MachineIds { boot: self.boot_id.clone(), ..MachineIds::default() },
        };
        self.registered_at.clone().unwrap_or_else(of_earlier_version)
    }

    /// Returns the record for an agent with a new id, which keeps only the reservations and volumes. `None`: there are
    /// none.
    pub(crate) fn for_new_id(self) -> Option<AgentRecord> {
        let info = AgentInfo { id: None, ..self.info };
        (!self.holdings.is_empty()).then_some(AgentRecord {
            info,
            draining: None,
            registered_at: None,
            conversions: Vec::new(),
            ..self
        })
    }
}

/// Record of a framework whose executors outlive the agent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct FrameworkRecord {
    pub(crate) framework_id: FrameworkId,
    pub(crate) info: FrameworkInfo,
    pub(crate) ending: bool,
}

/// Record of an executor.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ExecutorRecord {
    pub(crate) framework_id: FrameworkId,
    pub(crate) info: ExecutorInfo,
    pub(crate) container_id: ContainerId,
    pub(crate) sandbox: PathBuf,
    pub(crate) phase: Phase,
    pub(crate) process: Option<Pid<Executing>>,
    pub(crate) over_http: bool,
    #[serde(default)]
    pub(crate) delegated: bool,
    #[serde(default)]
    pub(crate) earlier_keys: Vec<serde_bytes::ByteBuf>,
    pub(crate) os_pid: Option<u32>,
    #[serde(default, rename = "bare")]
    pub(crate) command_only: Option<CommandOnly>,
    #[serde(default)]
    pub(crate) contains: bool,
    /// True if `contains` is false for executors outside of containers. Earlier versions set it for
    /// these, too.
    #[serde(default)]
    pub(crate) contains_is_exact: bool,
    #[serde(default)]
    pub(crate) gives_secrets: bool,
    #[serde(default)]
    pub(crate) network: Option<Network>,
    #[serde(rename = "fate")]
    pub(crate) outcome: Option<Outcome>,
    /// Omitted without devices, as in records of earlier versions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) devices: Vec<Assigned>,
}

/// Record of a task.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct TaskRecord {
    pub(crate) executor_id: ExecutorId,
    pub(crate) task: Task,
    /// Set if the executor has not received the task yet.
    pub(crate) waiting: Option<Waiting>,
}

/// A task that waits for its executor.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Waiting {
    /// Number of its batch. Batches are launched in order.
    pub(crate) batch: u64,
    /// Position in a group. `None`: the task is not in a group.
    pub(crate) place: Option<usize>,
    /// True if the batch also waits for files or images.
    #[serde(default)]
    pub(crate) held: bool,
    pub(crate) info: TaskInfo,
}

/// Record of the pending status updates of a task.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct StreamRecord {
    pub(crate) of: TaskOf,
    pub(crate) pending: Vec<TaskStatus>,
    pub(crate) seen: Vec<UpdateId>,
    pub(crate) ended: bool,
}

/// All records of the previous agent.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Snapshot {
    pub(crate) agent: Option<AgentRecord>,
    pub(crate) frameworks: Vec<FrameworkRecord>,
    pub(crate) executors: Vec<ExecutorRecord>,
    pub(crate) tasks: Vec<TaskRecord>,
    pub(crate) streams: Vec<StreamRecord>,
    /// Keys of damaged records.
    pub(crate) damaged: Vec<String>,
}

impl Key {
    /// Returns the key as stored. Ids contain no NUL characters.
    pub(crate) fn stored(&self) -> String {
        match self {
            Key::Agent => "agent".to_owned(),
            Key::Framework(framework) => format!("framework/{framework}"),
            Key::Executor(framework, executor) => format!("executor/{framework}\0{executor}"),
            Key::Task(of) => format!("task/{}\0{}", of.framework_id, of.task_id),
            Key::Stream(of) => format!("stream/{}\0{}", of.framework_id, of.task_id),
        }
    }
}

impl Snapshot {
    /// Returns the keys of all records.
    pub(crate) fn keys(&self) -> SortedSet<Key> {
        let agent = self.agent.iter().map(|_| Key::Agent);
        let frameworks = self.frameworks.iter();
        let frameworks = frameworks.map(|record| Key::Framework(record.framework_id.clone()));
        let executors = self.executors.iter().map(|record| {
            let executor_id = record.info.executor_id.clone();
            Key::Executor(record.framework_id.clone(), executor_id)
        });
        let tasks = self.tasks.iter().map(|record| Key::Task(TaskOf::from(&record.task)));
        let streams = self.streams.iter().map(|record| Key::Stream(record.of.clone()));
        let keys = agent.chain(frameworks).chain(executors);
        keys.chain(tasks).chain(streams).collect::<SortedSet<_>>()
    }

    /// Decodes the records of a store.
    pub(crate) fn of(records: &Records) -> Snapshot {
        let mut snapshot = Snapshot::default();
        for (key, record) in records {
            let kind = key.split('/').next().unwrap_or_default();
            let read = match kind {
                "agent" => decode(record).map(|agent| snapshot.agent = Some(agent)),
                "framework" => decode(record).map(|record| snapshot.frameworks.push(record)),
                "executor" => decode(record).map(|record| snapshot.executors.push(record)),
                "task" => decode(record).map(|record| snapshot.tasks.push(record)),
                "stream" => decode(record).map(|record| snapshot.streams.push(record)),
                _ => None,
            };
            if read.is_none() {
                snapshot.damaged.push(key.replace('\0', " "));
            }
        }
        snapshot
    }
}

/// Encodes a record.
pub(crate) fn encode<T: Serialize>(record: &T) -> Vec<u8> {
    rmp_serde::to_vec_named(record).expect("plain data encodes into memory")
}

fn decode<T: DeserializeOwned>(record: &[u8]) -> Option<T> {
    libproc::decode(record).ok()
}
