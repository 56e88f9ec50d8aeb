//! Tests the example programs. The test acts as master and agent: it makes offers and runs the
//! tasks.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use api::master::{Accept, GetMaster, MasterSummary, Mastering, Revive, Subscribe, Teardown};
use api::scheduler::{Offers, Scheduling, Subscribed, Update};
use libproc::{Node, Pid, Probe};
use types::{FrameworkId, MasterInfo, Operation, Resources, Source, TaskInfo, TaskState};
use types::{TaskStatus, UpdateId};

/// Timeout of a test. Each normally takes one or two seconds.
const PATIENCE: Duration = Duration::from_secs(120);

struct Cluster {
    node: Node,
    master: Probe<Mastering>,
    scheduler: Option<Pid<Scheduling>>,
}

fn master_info() -> MasterInfo {
    MasterInfo {
        id: "m".into(),
        hostname: "localhost".into(),
        address: "127.0.0.1:5050".into(),
        version: "0.1.0".into(),
        takes_requests: false,
    }
}

impl Cluster {
    async fn new() -> Cluster {
        let node = Node::bind("127.0.0.1:0").await.expect("a free port");
        let master = node.probe::<Mastering>("master");
        Cluster { node, master, scheduler: None }
    }

    /// Starts a program, and accepts its subscription.
    async fn run(&mut self, program: &str, arguments: &[&str]) -> Child {
        let mut command = Command::new(program);
        command.args(arguments).args(["--master", &self.node.address().to_string()]);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let program = command.spawn().expect("the program starts");
        let subscribe = self.master.await_one::<Subscribe>().await.message;
        let framework_id = FrameworkId::new("framework").expect("a plain word");
        let subscribed = Subscribed { framework_id, master: master_info() };
        self.node.tell(&subscribe.scheduler, subscribed);
        self.scheduler = Some(subscribe.scheduler);
        program
    }

    fn tell_update(&self, task: &TaskInfo, state: TaskState) {
        let status = TaskStatus::new(task.task_id.clone(), state, Source::Executor, 0)
            .on(task.agent_id.clone())
            .acknowledged_as(UpdateId::random());
        let scheduler = self.scheduler.as_ref().expect("it has subscribed");
        self.node.tell(scheduler, Update { status });
    }

    /// Sends an offer, and returns the tasks that are launched on it.
    async fn offer(&mut self, resources: Resources) -> Vec<TaskInfo> {
        let offer = types::Offer {
            agent_address: self.node.address().to_string(),
            ..sdk::testing::offer("agent", resources)
        };
        let offers = vec![offer];
        let scheduler = self.scheduler.as_ref().expect("it has subscribed");
        self.node.tell(scheduler, Offers { offers });
        let accept = self.master.await_one::<Accept>().await.message;
        let Some(Operation::Launch { tasks }) = accept.operations.into_iter().next() else {
            panic!("no tasks were launched");
        };
        tasks
    }

    /// Runs a task as an agent would, and reports its final state.
    async fn run_task(&self, task: &TaskInfo) {
        self.tell_update(task, TaskState::Running);
        let command = task.command.as_ref().expect("the task has a command");
        let mut child =
            if command.shell { Command::new("sh") } else { Command::new(&command.value) };
        if command.shell {
            child.args(["-c", &command.value])
        } else {
            child.args(&command.arguments[1..])
        };
        child.stdin(Stdio::null());
        let status = beside(move || child.status().expect("the task starts")).await;
        assert!(status.success(), "{task:?}");
        self.tell_update(task, TaskState::Finished);
    }

    async fn wait_for_teardown(mut self, program: Child) -> Output {
        self.master.await_one::<Teardown>().await;
        self.master.receive::<GetMaster>().await.answer(MasterSummary {
            info: master_info(),
            started_ms: 0,
            agents: 1,
            frameworks: 1,
            tasks: 0,
            total: Resources::new(),
            used: Resources::new(),
            certificate_expires: None,
            masters: Vec::new(),
            awaited_agents: 0,
            is_settling: false,
        });
        let output = beside(|| program.wait_with_output().expect("the program ends")).await;
        self.node.shutdown().await;
        output
    }
}

/// Runs `work` on another thread. Meanwhile, the node answers the program, which would otherwise consider the master
/// as lost.
async fn beside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = tokio::task::spawn_blocking(work).await;
    done.expect("the thread does not panic")
}

fn alone(test: impl Future<Output = ()>) {
    let test = async {
        tokio::time::timeout(PATIENCE, test).await.expect("the program ends in time");
        Ok(())
    };
    libproc::run_alone(test).expect("a runtime starts");
}

#[test]
fn wordcount_counts_and_verifies_words() {
    alone(async {
        let mut cluster = Cluster::new().await;
        let arguments = ["--maps", "4", "--reduces", "2", "--json"];
        let program = cluster.run(env!("CARGO_BIN_EXE_wordcount"), &arguments).await;
        let room = || Resources::new().cpus(4.0).mem_mib(4096);
        let maps = cluster.offer(room()).await;
        assert_eq!(maps.len(), 4);
        let (lost, others) = maps.split_first().expect("four maps");
        for map in others {
            cluster.run_task(map).await;
        }
        cluster.tell_update(lost, TaskState::Gone);
        cluster.master.await_one::<Revive>().await;
        let again = cluster.offer(room()).await;
        assert_eq!((again.len(), &again[0].name), (1, &lost.name));
        cluster.run_task(&again[0]).await;
        cluster.master.await_one::<Revive>().await;
        let reduces = cluster.offer(room()).await;
        assert_eq!(reduces.len(), 2);
        for reduce in &reduces {
            cluster.run_task(reduce).await;
        }
        let output = cluster.wait_for_teardown(program).await;
        assert!(output.status.success(), "{output:?}");
        let report: serde_json::Value =
            serde_json::from_slice(&output.stdout).expect("the output is JSON");
        assert_eq!(report["equal"], true);
        assert_eq!(report["top"][0]["word"], "the");
    });
}

#[test]
fn sleepers_run_all_tasks_and_exit() {
    alone(async {
        let mut cluster = Cluster::new().await;
        let arguments = ["--tasks", "3", "--seconds", "0.01"];
        let program = cluster.run(env!("CARGO_BIN_EXE_sleepers"), &arguments).await;
        let sleeps = cluster.offer(Resources::new().cpus(1.0).mem_mib(512)).await;
        assert_eq!(sleeps.len(), 3);
        for sleep in &sleeps {
            cluster.run_task(sleep).await;
        }
        let output = cluster.wait_for_teardown(program).await;
        assert!(output.status.success(), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stdout), "slept 3 times\n");
        let progress = String::from_utf8_lossy(&output.stderr);
        assert!(progress.ends_with("3 of 3 slept, 0 asleep\n"), "{progress}");
    });
}

#[test]
fn interrupted_program_tears_down_its_tasks() {
    alone(async {
        let mut cluster = Cluster::new().await;
        let program = cluster.run(env!("CARGO_BIN_EXE_sleepers"), &["--quiet"]).await;
        let sleeps = cluster.offer(Resources::new().cpus(1.0).mem_mib(512)).await;
        assert_eq!(sleeps.len(), 10);
        let kill = format!("kill -INT {}", program.id());
        let killed = Command::new("sh").args(["-c", &kill]).status();
        assert!(killed.is_ok_and(|status| status.success()));
        let output = cluster.wait_for_teardown(program).await;
        assert_eq!(output.status.code(), Some(130), "{output:?}");
    });
}

#[test]
fn missing_master_is_reported() {
    // Nothing listens on this port, and no other program can use it while the socket exists.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    socket.bind(any).expect("a free port");
    let master = socket.local_addr().expect("the socket has an address");
    let mut command = Command::new(env!("CARGO_BIN_EXE_sleepers"));
    let output =
        command.args(["--master", &master.to_string()]).output().expect("the program starts");
    assert_eq!(output.status.code(), Some(1));
    let error = String::from_utf8_lossy(&output.stderr);
    let expected = format!("no master at {master}: start one with `tepui up`");
    assert!(error.contains(&expected), "{error}");
}
