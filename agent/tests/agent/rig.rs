//! Test fixture: an agent with a simulated master, launcher and executors.

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::time::Duration;

use agent::checkpoints::Store;
use agent::launcher::{
    Destroy, ExitStatus, Launch, LaunchError, LaunchRequest, LauncherEvent, Launching, Survivors,
};
use agent::{AgentError, Options};
use api::agent::{AgentReport, ExecutorUpdate, GetAgent, RegisterExecutor};
use api::executor::Executing;
use api::master::{Mastering, Register};
use libproc::{Node, Probe};
use tokio::sync::{mpsc, oneshot};
use types::{
    CommandInfo, ContainerId, ExecutorId, ExecutorInfo, FrameworkInfo, Resources, Source, TaskId,
    TaskInfo, TaskState, TaskStatus, UpdateId,
};

use crate::mastered::{self, Mastered, REGISTRATION_BACKOFF, framework, framework_id};

pub(crate) struct Rig {
    mastered: Mastered,
    pub(crate) launches: mpsc::UnboundedReceiver<Launched>,
    pub(crate) destroyed: mpsc::UnboundedReceiver<(String, Destroy)>,
    pub(crate) events: mpsc::UnboundedSender<LauncherEvent>,
    work_dir: tempfile::TempDir,
}

impl Deref for Rig {
    type Target = Mastered;
    fn deref(&self) -> &Mastered {
        &self.mastered
    }
}

impl DerefMut for Rig {
    fn deref_mut(&mut self) -> &mut Mastered {
        &mut self.mastered
    }
}

/// A launch request that the agent made.
pub(crate) struct Launched {
    pub(crate) request: LaunchRequest,
    answer: oneshot::Sender<Result<u32, LaunchError>>,
}

/// A simulated executor and its launch request.
pub(crate) struct StandIn {
    pub(crate) container_id: ContainerId,
    pub(crate) executor_id: ExecutorId,
    pub(crate) sandbox: PathBuf,
    pub(crate) probe: Probe<Executing>,
}

struct FakeLaunch {
    launches: mpsc::UnboundedSender<Launched>,
    destroyed: mpsc::UnboundedSender<(String, Destroy)>,
}

impl Launch for FakeLaunch {
    fn launch(&self, request: LaunchRequest) -> Launching {
        let (answer, launched) = oneshot::channel();
        let _ = self.launches.send(Launched { request, answer });
        Box::pin(async { launched.await.unwrap_or(Err(LaunchError::ZygoteDied)) })
    }

    fn destroy(&self, container_id: &str, how: Destroy) {
        let _ = self.destroyed.send((container_id.to_owned(), how));
    }
}

/// Runs a test on virtual time.
pub(crate) fn paused(test: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().start_paused(true).build().unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, test);
}

impl Rig {
    /// Starts an agent whose registration is not answered yet.
    pub(crate) async fn start() -> Rig {
        Rig::start_with(|options| options).await
    }

    pub(crate) async fn start_with(change: impl FnOnce(Options) -> Options) -> Rig {
        Rig::start_on(Node::bind("127.0.0.1:0").await.unwrap(), change)
    }

    pub(crate) fn start_on(node: Node, change: impl FnOnce(Options) -> Options) -> Rig {
        let master = node.probe::<Mastering>("master");
        let work_dir = tempfile::tempdir().unwrap();
        let options = options(&master, &work_dir);
        let (launches, launched) = mpsc::unbounded_channel();
        let (destroys, destroyed) = mpsc::unbounded_channel();
        let (events, heard) = mpsc::unbounded_channel();
        let launch = Box::new(FakeLaunch { launches, destroyed: destroys });
        let agent = agent::start(&node, change(options), launch, heard).unwrap();
        let launches = launched;
        Rig { mastered: Mastered { node, master, agent }, launches, destroyed, events, work_dir }
    }

    /// Starts a registered agent that writes its state to `store`.
    pub(crate) async fn lasting(store: &Store) -> Rig {
        let mut rig = Rig::start().await;
        rig.master.expect::<Register>().await;
        rig.restart_unchanged(store, &Survivors::new()).await;
        rig.admit().await;
        // The reply shows that the registration was processed.
        rig.report().await;
        rig
    }

    /// Returns the agent's report, after it has processed all earlier messages of the test.
    pub(crate) async fn report(&self) -> AgentReport {
        self.node.ask(&self.agent, GetAgent {}).await.unwrap()
    }

    /// Like [`restart`](Rig::restart), with the usual options. Panics if the agent does not start.
    pub(crate) async fn restart_unchanged(&mut self, store: &Store, survivors: &Survivors) {
        let restarted = self.restart(store, survivors, |options| options);
        restarted.await.unwrap();
    }

    /// Stops the agent without notice and starts another one, which finds these containers.
    pub(crate) async fn restart(
        &mut self,
        store: &Store,
        survivors: &Survivors,
        change: impl FnOnce(Options) -> Options,
    ) -> Result<(), AgentError> {
        let exited = self.node.exit_of(self.agent.upid());
        self.node.terminate(self.agent.upid());
        exited.await;
        let (launches, launched) = mpsc::unbounded_channel();
        let (destroys, destroyed) = mpsc::unbounded_channel();
        let (events, heard) = mpsc::unbounded_channel();
        let launch = Box::new(FakeLaunch { launches, destroyed: destroys });
        (self.launches, self.destroyed, self.events) = (launched, destroyed, events);
        let options = change(options(&self.master, &self.work_dir));
        let launch = (launch as Box<dyn Launch>, survivors);
        self.agent = agent::recover(&self.node, options, launch, heard, store.clone())?;
        Ok(())
    }

    /// Starts an agent and registers it.
    pub(crate) async fn registered() -> Rig {
        Rig::registered_with(|options| options).await
    }

    pub(crate) async fn registered_with(change: impl FnOnce(Options) -> Options) -> Rig {
        let mut rig = Rig::start_with(change).await;
        rig.admit().await;
        rig
    }

    /// Runs a task of a framework that has checkpointing enabled.
    pub(crate) fn run_lasting(&self, task: TaskInfo) {
        let framework = FrameworkInfo { checkpoint: true, ..framework() };
        self.run_for(framework, task);
    }

    /// Returns the next launch request, with a simulated executor for it.
    pub(crate) async fn launched(&mut self) -> (Launched, StandIn) {
        let launched = self.launches.recv().await.unwrap();
        let executor = self.stand_in(&launched);
        (launched, executor)
    }

    /// Returns a simulated executor for a launch request.
    pub(crate) fn stand_in(&self, launched: &Launched) -> StandIn {
        let request = &launched.request;
        let container_id = ContainerId::new(request.container_id.as_str()).unwrap();
        StandIn {
            executor_id: request.environment["MESOS_EXECUTOR_ID"].parse().unwrap(),
            sandbox: request.sandbox.clone(),
            probe: self.node.probe::<Executing>(container_id.as_str()),
            container_id,
        }
    }

    /// Lets the next launch succeed and registers its executor.
    pub(crate) async fn executor(&mut self) -> StandIn {
        let (launched, mut executor) = self.launched().await;
        launched.succeed(7);
        self.register(&executor);
        executor.probe.expect::<api::executor::Registered>().await;
        executor
    }

    pub(crate) fn register(&self, executor: &StandIn) {
        self.register_with(executor, &[]);
    }

    /// Registers an executor that received these tasks.
    pub(crate) fn register_with(&self, executor: &StandIn, tasks: &[&str]) {
        let message = RegisterExecutor {
            framework_id: framework_id(),
            executor_id: executor.executor_id.clone(),
            container_id: executor.container_id.clone(),
            executor: executor.probe.pid(),
            tasks: tasks.iter().map(|task| TaskId::new(*task).unwrap()).collect(),
        };
        self.node.tell(&self.agent, message);
    }

    /// Sends a status update of a task and acknowledges it.
    pub(crate) async fn tells(
        &self,
        executor: &mut StandIn,
        task: &str,
        state: TaskState,
    ) -> UpdateId {
        let status = status(task, state);
        let update_id = status.update_id.unwrap();
        self.tell_status(executor, status);
        let taken = executor.probe.expect::<api::executor::Acknowledged>().await;
        assert_eq!((taken.task_id.as_str(), taken.update_id), (task, update_id));
        update_id
    }

    pub(crate) fn tell_status(&self, executor: &StandIn, status: TaskStatus) {
        let (framework_id, executor_id) = (framework_id(), executor.executor_id.clone());
        self.node.tell(&self.agent, ExecutorUpdate { framework_id, executor_id, status });
    }

    pub(crate) fn exited(&self, executor: &StandIn, status: ExitStatus) {
        let container_id = executor.container_id.to_string();
        self.events
            .send(LauncherEvent::Exited { container_id, pid: 7, status, usage: None })
            .unwrap();
    }

    /// Waits until nothing happens any more without the clock advancing. Requires virtual time.
    pub(crate) async fn settle(&self) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    /// Stops the master's process.
    pub(crate) async fn lose_master(&mut self) {
        let nobody = self.node.probe("nobody");
        let lost = std::mem::replace(&mut self.master, nobody);
        let exited = self.node.exit_of(lost.pid().upid());
        drop(lost);
        exited.await;
    }

    /// Starts a new process at the master's address.
    pub(crate) fn find_master(&mut self) {
        self.master = self.node.probe("master");
    }

    pub(crate) async fn expect_destroyed(&mut self, executor: &StandIn) {
        let destroyed = self.destroyed.recv().await.unwrap();
        assert_eq!(destroyed, (executor.container_id.to_string(), Destroy::Now));
    }
}

impl Launched {
    pub(crate) fn succeed(self, pid: u32) {
        self.answer.send(Ok(pid)).unwrap();
    }

    pub(crate) fn fail(self, text: &str) {
        self.answer.send(Err(LaunchError::Refused(text.to_owned()))).unwrap();
    }
}

fn options(master: &Probe<Mastering>, work_dir: &tempfile::TempDir) -> Options {
    let resources = Resources::new().cpus(4.0).mem_mib(1024).ports(31000..=31009);
    Options {
        resources: Some(resources),
        hostname: Some("host".to_owned()),
        seed: Some(1),
        registration_backoff_factor: REGISTRATION_BACKOFF,
        min_free_disk: None, // tests must not depend on the disk of the machine
        health_interval: None,
        ..Options::new(master.pid(), work_dir.path())
    }
}

pub(crate) fn command(id: &str) -> TaskInfo {
    let resources = Resources::new().cpus(0.5).mem_mib(16);
    mastered::task(id, CommandInfo::shell("true"), resources)
}

/// Returns a task of the custom executor `e`.
pub(crate) fn custom(id: &str) -> TaskInfo {
    let executor_id = ExecutorId::new("e").unwrap();
    let executor = ExecutorInfo {
        resources: Resources::new().cpus(0.5),
        ..ExecutorInfo::custom(executor_id, CommandInfo::shell("executor"))
    };
    TaskInfo { command: None, executor: Some(executor), ..command(id) }
}

pub(crate) fn status(task: &str, state: TaskState) -> TaskStatus {
    TaskStatus::new(TaskId::new(task).unwrap(), state, Source::Executor, 0)
        .acknowledged_as(UpdateId::random())
}
