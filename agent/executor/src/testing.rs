//! Tests of executors without an agent.

use std::time::Duration;

use api::agent::{Agenting, ExecutorUpdate, RegisterExecutor, ToFramework};
use api::executor::{Acknowledged, Executing, FromFramework, Kill, Launch, Registered, Shutdown};
use libproc::{Accepts, Node, Pid, Probe, Wire};
use types::{
    AgentId, AgentInfo, CommandInfo, ContainerId, ExecutorId, ExecutorInfo, FrameworkId,
    FrameworkInfo, KillPolicy, Resources, TaskId, TaskInfo, TaskStatus,
};

use crate::{Executor, ExecutorProcess, Identity};

/// Maximum time to wait for the executor.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Grace period of the executor.
const GRACE: Duration = Duration::from_secs(5);

/// An agent that runs one executor under test.
pub struct TestAgent {
    node: Node,
    probe: Probe<Agenting>,
    executor: Pid<Executing>,
}

/// Registers `executor` with a [`TestAgent`], and runs `test` with it.
///
/// ```
/// use executor::prelude::*;
/// use executor::testing;
///
/// struct Echo;
///
/// impl Executor for Echo {
///     fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>) {
///         calls.message(task.data);
///         calls.finished(&task.task_id);
///     }
/// }
///
/// testing::run(Echo, async |agent| {
///     agent.launch(testing::task("t1", "hello"));
///     assert_eq!(agent.message().await, b"hello");
///     assert_eq!(agent.update().await.state, TaskState::Finished);
/// });
/// ```
///
/// # Panics
/// If the test panics, or the system does not allow it to listen on the loopback interface.
pub fn run<E: Executor>(executor: E, test: impl AsyncFnOnce(&mut TestAgent)) {
    let ended = libproc::run_alone(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let probe = node.probe::<Agenting>("agent");
        let process = ExecutorProcess::new(executor, identity(), probe.pid(), GRACE);
        let executor = node.spawn("executor", process);
        let mut agent = TestAgent { node, probe, executor };
        agent.next::<RegisterExecutor>().await;
        agent.tell(registered());
        test(&mut agent).await;
        agent.node.shutdown().await;
        Ok(())
    });
    ended.expect("a free port on the loopback interface");
}

/// Creates a task with this id and data for the executor.
///
/// # Panics
/// If the id is invalid.
pub fn task(id: &str, data: impl Into<Vec<u8>>) -> TaskInfo {
    let task_id = TaskId::new(id).expect("a valid task id");
    let agent_id = AgentId::new("test").expect("a valid id");
    TaskInfo {
        data: data.into(),
        ..TaskInfo::command(task_id, agent_id, CommandInfo::default(), Resources::new())
    }
}

impl TestAgent {
    /// Sends a task to the executor.
    pub fn launch(&self, task: TaskInfo) {
        let role = Default::default();
        self.tell(Launch { task, role });
    }

    /// Asks the executor to kill a task.
    ///
    /// # Panics
    /// If the id is invalid.
    pub fn kill(&self, task_id: &str) {
        self.ask_to_kill(task_id, None);
    }

    /// Asks the executor to kill a task within a grace period.
    ///
    /// # Panics
    /// If the id is invalid.
    pub fn kill_with_grace(&self, task_id: &str, grace_period: Duration) {
        self.ask_to_kill(task_id, Some(KillPolicy { grace_period }));
    }

    fn ask_to_kill(&self, task_id: &str, kill_policy: Option<KillPolicy>) {
        let task_id = TaskId::new(task_id).expect("a valid task id");
        self.tell(Kill { task_id, kill_policy });
    }

    /// Sends a message of the framework to the executor.
    pub fn send(&self, data: impl Into<Vec<u8>>) {
        self.tell(FromFramework { data: data.into() });
    }

    /// Waits for the next status update, and acknowledges it. Skips messages for the framework.
    ///
    /// # Panics
    /// If none arrives within 30 s.
    pub async fn update(&mut self) -> TaskStatus {
        let ExecutorUpdate { status, .. } = self.next().await;
        if let Some(update_id) = status.update_id {
            let task_id = status.task_id.clone();
            self.tell(Acknowledged { task_id, update_id });
        }
        status
    }

    /// Waits for the next message for the framework. Skips status updates.
    ///
    /// # Panics
    /// If none arrives within 30 s.
    pub async fn message(&mut self) -> Vec<u8> {
        self.next::<ToFramework>().await.data
    }

    /// Asks the executor to shut down, and waits until it has exited. Returns the updates that it has
    /// sent in the meantime.
    ///
    /// # Panics
    /// If it does not exit within 30 s.
    pub async fn shut_down(&mut self) -> Vec<TaskStatus> {
        let mut exited = std::pin::pin!(self.node.exit_of(self.executor.upid()));
        self.tell(Shutdown {});
        let mut updates = Vec::new();
        loop {
            tokio::select! {
                _ = &mut exited => return updates,
                update = self.update() => updates.push(update),
            }
        }
    }

    fn tell<M: Wire>(&self, message: M)
    where
        Executing: Accepts<M>,
    {
        self.node.tell(&self.executor, message);
    }

    async fn next<M: Wire>(&mut self) -> M
    where
        Agenting: Accepts<M>,
    {
        let next = tokio::time::timeout(TIMEOUT, self.probe.await_one::<M>()).await;
        let next = next.unwrap_or_else(|_| panic!("the executor sent no {} in time", M::NAME));
        next.message
    }
}

fn identity() -> Identity {
    Identity {
        framework_id: FrameworkId::new("test").expect("a valid id"),
        executor_id: ExecutorId::new("test").expect("a valid id"),
        container_id: ContainerId::new("test").expect("a valid id"),
    }
}

fn registered() -> Registered {
    let Identity { executor_id, container_id, .. } = identity();
    Registered {
        role: Default::default(),
        executor: ExecutorInfo::custom(executor_id, CommandInfo::default()),
        framework: FrameworkInfo::new("test"),
        agent: AgentInfo::new("localhost", api::AGENT_PORT, Resources::new()),
        container_id,
    }
}
