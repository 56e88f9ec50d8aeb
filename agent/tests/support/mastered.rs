//! An agent with a simulated master, shared by the test programs of this crate.
#![allow(dead_code, reason = "each test program uses some of it")]

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use api::agent::{AcknowledgeUpdate, Agenting, Convert, KillTask, Registered, RunGroup, RunTask};
use api::master::{
    ConversionOutcome, Converted, Mastering, Register, ReportHoldings, UpdateStatus,
};
use libproc::{Node, Pid, Probe};
use types::{
    AgentId, CommandInfo, ExecutorId, ExecutorInfo, FrameworkId, FrameworkInfo, KillPolicy,
    MasterInfo, Operation, Reservation, Resource, Resources, Role, TaskId, TaskInfo, TaskStatus,
};

/// Master timeout of the agent: longer than any test, so that it never expires.
pub(crate) const SILENCE: Duration = Duration::from_secs(3_600 * 24 * 365);

/// Pause before a registration is repeated. Long, so that a busy machine does not cause additional messages.
pub(crate) const REGISTRATION_BACKOFF: Duration = Duration::from_secs(3_600);

/// Number of the next operation on reservations or volumes.
static NUMBER: AtomicU64 = AtomicU64::new(1);

/// A running agent and its simulated master.
pub(crate) struct Mastered {
    pub(crate) node: Node,
    pub(crate) master: Probe<Mastering>,
    pub(crate) agent: Pid<Agenting>,
}

impl Mastered {
    /// Answers the agent's registration.
    pub(crate) async fn admit(&mut self) {
        let register = self.master.expect::<Register>().await;
        assert_eq!(register.agent, self.agent);
        self.node.tell(&self.agent, registered(SILENCE));
    }

    pub(crate) fn run(&self, task: TaskInfo) {
        self.run_for(framework(), task);
    }

    pub(crate) fn run_for(&self, framework: FrameworkInfo, task: TaskInfo) {
        let run = RunTask { framework, task, role: Role::any() };
        self.node.tell(&self.agent, run);
    }

    /// Runs a task group in the built-in executor with this id.
    pub(crate) fn run_group(&self, executor: &str, tasks: Vec<TaskInfo>) {
        let resources = Resources::new().cpus(0.1).mem_mib(32);
        let message = RunGroup {
            framework: framework(),
            executor: ExecutorInfo::group(ExecutorId::new(executor).unwrap(), resources),
            tasks,
            role: Role::any(),
        };
        self.node.tell(&self.agent, message);
    }

    pub(crate) fn kill(&self, task: &str) {
        self.kill_by(task, None);
    }

    pub(crate) fn kill_within(&self, task: &str, grace_period: Duration) {
        self.kill_by(task, Some(KillPolicy { grace_period }));
    }

    fn kill_by(&self, task: &str, kill_policy: Option<KillPolicy>) {
        let kill = KillTask {
            framework_id: framework_id(),
            task_id: TaskId::new(task).unwrap(),
            kill_policy,
        };
        self.node.tell(&self.agent, kill);
    }

    /// Expects that the next message to the master is a status update.
    pub(crate) async fn update(&mut self) -> TaskStatus {
        self.master.expect::<UpdateStatus>().await.status
    }

    /// Expects that the next message to the master is a status update, and acknowledges it.
    pub(crate) async fn heard(&mut self) -> TaskStatus {
        let status = self.update().await;
        self.acknowledge(&status);
        status
    }

    /// Waits for the next status update, skipping other messages, and acknowledges it.
    pub(crate) async fn next_update(&mut self) -> TaskStatus {
        let update = self.master.await_one::<UpdateStatus>().await.message;
        self.acknowledge(&update.status);
        update.status
    }

    /// Applies an operation on reservations or volumes.
    pub(crate) async fn convert(&mut self, operation: Operation) -> ConversionOutcome {
        let convert = Convert {
            number: NUMBER.fetch_add(1, Ordering::Relaxed),
            framework_id: None,
            operation_id: None,
            operation,
            repeated: false,
        };
        self.node.tell(&self.agent, convert);
        let converted = self.master.await_one::<Converted>().await.message;
        self.master.await_one::<ReportHoldings>().await;
        converted.outcome
    }

    /// Creates a volume for the role `db`, which tasks find at `path`.
    pub(crate) async fn create_volume(&mut self, id: &str, path: &str) -> Resources {
        let reservation = Reservation::dynamic(Role::new("db").unwrap(), None);
        let space = Resources::new().disk_mib(10).push_reservation(&reservation);
        let volume = Resource::persistent_volume(id, 10, path, reservation).unwrap();
        let volumes = Resources::try_from(vec![volume]).unwrap();
        let resources = space.unwrap();
        assert_eq!(self.convert(Operation::Reserve { resources }).await.error, None);
        let create = Operation::Create { volumes: volumes.clone() };
        assert_eq!(self.convert(create).await.error, None);
        volumes
    }

    pub(crate) fn acknowledge(&self, status: &TaskStatus) {
        let acknowledgement = AcknowledgeUpdate {
            framework_id: framework_id(),
            task_id: status.task_id.clone(),
            update_id: status.update_id.unwrap(),
        };
        self.node.tell(&self.agent, acknowledgement);
    }
}

pub(crate) fn registered(silence: Duration) -> Registered {
    Registered { agent_id: AgentId::new("S1").unwrap(), master: master_info(), silence }
}

pub(crate) fn master_info() -> MasterInfo {
    MasterInfo {
        id: "m".to_owned(),
        hostname: "host".to_owned(),
        address: "127.0.0.1:5050".to_owned(),
        version: api::VERSION.to_owned(),
        takes_requests: true,
    }
}

pub(crate) fn framework_id() -> FrameworkId {
    FrameworkId::new("F1").unwrap()
}

pub(crate) fn framework() -> FrameworkInfo {
    FrameworkInfo { id: Some(framework_id()), checkpoint: false, ..FrameworkInfo::new("f") }
}

/// Returns a task for this agent.
pub(crate) fn task(id: &str, command: CommandInfo, resources: Resources) -> TaskInfo {
    let (task_id, agent_id) = (TaskId::new(id).unwrap(), AgentId::new("S1").unwrap());
    TaskInfo::command(task_id, agent_id, command, resources)
}
