//! Start of the built-in executors: their parameters and main function.
//!
//! To run many short tasks quickly, the command is started first. The node, the registration and
//! the first updates follow while it runs.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use api::agent::Agenting;
use containers::ProcessPlacement;
use libproc::security::Delegation;
use libproc::{Node, Pid, Security};
use serde::{Deserialize, Serialize};
use types::{ContainerId, ExecutorId, FrameworkId, TaskInfo};

use crate::command::KillingState;
use crate::{CommandExecutor, ExecutorProcess, GroupExecutor, Identity, placement};

/// Name of the executor's actor on its node.
pub(crate) const EXECUTOR: &str = "executor";
/// Exit status of an executor whose parameters are invalid or whose node cannot be started
/// (`EX_OSERR` of `sysexits.h`).
const EXIT_START: i32 = 71;

/// Parameters of a built-in executor. The agent passes them through its launcher as bytes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Start {
    /// Agent that starts the executor.
    pub agent: Pid<Agenting>,
    /// Id of its framework.
    pub framework_id: FrameworkId,
    /// Id of the executor.
    pub executor_id: ExecutorId,
    /// Id of its container.
    pub container_id: ContainerId,
    /// Maximum duration of a shutdown.
    pub grace: Duration,
    /// Maximum time to wait for a new agent. `None`: the executor ends with its agent.
    #[serde(default)]
    pub recovery_timeout: Option<Duration>,
    /// Whether the framework receives `TASK_KILLING` updates.
    pub killing_state: KillingState,
    /// Tasks of the executor.
    pub work: BuiltinTasks,
    /// Credentials for the agent.
    pub credentials: Delegation,
}

/// Tasks of a built-in executor.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum BuiltinTasks {
    /// A single command.
    Command(Box<TaskInfo>),
    /// Groups of tasks, which the agent sends later.
    Groups,
}

impl Start {
    /// Encodes the parameters.
    pub fn to_bytes(&self) -> Vec<u8> {
        rmp_serde::to_vec_named(self).expect("plain data encodes into memory")
    }

    /// Decodes the output of [`to_bytes`](Start::to_bytes).
    ///
    /// # Errors
    /// The bytes are not valid parameters.
    pub fn from_bytes(bytes: &[u8]) -> Result<Start, rmp_serde::decode::Error> {
        libproc::decode(bytes)
    }
}

/// Runs a built-in executor until its tasks have ended and the agent has acknowledged that. Returns
/// the exit status. `place` is the container for its tasks. The process must have a single thread.
pub fn run_builtin(
    start: &[u8],
    environment: BTreeMap<String, String>,
    place: ProcessPlacement,
) -> i32 {
    placement::set(place);
    let start = match Start::from_bytes(start) {
        Ok(start) => start,
        Err(error) => {
            eprintln!("executor: the parameters are invalid: {error}");
            return EXIT_START;
        }
    };
    match libproc::run_alone(run_start(start, environment)) {
        Ok(()) => 0,
        Err(error) => {
            eprintln!("executor: could not run: {error}");
            EXIT_START
        }
    }
}

async fn run_start(start: Start, environment: BTreeMap<String, String>) -> io::Result<()> {
    let Start {
        agent,
        framework_id,
        executor_id,
        container_id,
        grace,
        recovery_timeout,
        killing_state,
        work,
        credentials,
    } = start;
    // The command starts before there is a node.
    let command = match &work {
        BuiltinTasks::Command(task) => {
            let mut executor = CommandExecutor::new(environment.clone(), killing_state);
            executor.start(task);
            Some(executor)
        }
        BuiltinTasks::Groups => None,
    };
    let security = Security::delegated(credentials).map_err(io::Error::other)?;
    let node = bind_near(agent.upid().address(), security).await?;
    let identity = Identity { framework_id, executor_id, container_id };
    let exit = match (command, work) {
        (Some(executor), BuiltinTasks::Command(task)) => {
            let process = ExecutorProcess::new(executor, identity, agent, grace)
                .recovering(recovery_timeout)
                .ending_when(libproc::stop_signal())
                .with_task(*task);
            node.exit_of(node.spawn(EXECUTOR, process).upid())
        }
        (_, _) => {
            let executor = GroupExecutor::new(environment, killing_state);
            let process = ExecutorProcess::new(executor, identity, agent, grace)
                .recovering(recovery_timeout)
                .ending_when(libproc::stop_signal());
            node.exit_of(node.spawn(EXECUTOR, process).upid())
        }
    };
    // The node needs no orderly shutdown: all updates have been acknowledged.
    exit.await;
    Ok(())
}

/// Binds a node to the address of the agent, or to all addresses if the agent runs on another
/// machine.
pub(crate) async fn bind_near(agent: SocketAddr, security: Security) -> io::Result<Node> {
    let near = SocketAddr::new(agent.ip(), 0);
    let builder = Node::builder().workers(1).security(security).local_users().shed_load();
    match builder.clone().bind(&near.to_string()).await {
        Ok(node) => Ok(node),
        Err(_) => {
            let any = match agent {
                SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
                SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
            };
            builder.bind(&any.to_string()).await
        }
    }
}
