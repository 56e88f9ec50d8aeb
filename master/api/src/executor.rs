//! Messages to an executor.

use std::time::Duration;

use libproc::protocol;
use serde::{Deserialize, Serialize};
use types::{AgentInfo, ContainerId, ExecutorInfo, FrameworkInfo, KillPolicy, Role, TaskId};
use types::{TaskInfo, UpdateId};

use crate::session::Window;

protocol! {
    /// Messages to an executor, all sent by its agent.
    pub protocol Executing {
        /// The executor is registered. Always the first message.
        message Registered {
            executor: ExecutorInfo,
            framework: FrameworkInfo,
            agent: AgentInfo,
            container_id: ContainerId,
            /// Role to which its resources are allocated.
            #[serde(default)]
            role: Role,
        };
        /// Runs a task with resources allocated to this role.
        message Launch {
            task: TaskInfo,
            #[serde(default)]
            role: Role,
        };
        /// Runs a group of tasks.
        message LaunchGroup {
            tasks: Vec<TaskInfo>,
            #[serde(default)]
            role: Role,
            /// Containers of single tasks. Only used between an agent and its built-in executor.
            #[serde(default, with = "serde_bytes")]
            containers: Vec<u8>,
        };
        /// Kills a task: asks it to stop first, and forces it after the grace period.
        message Kill { task_id: TaskId, kill_policy: Option<KillPolicy> };
        /// Replaces the time limit of a running task. Returns false if the executor has not changed it.
        message SetTimeLimit { task_id: TaskId, limit: Duration } -> bool;
        /// The agent has stored the update, so the executor can drop it.
        message Acknowledged { task_id: TaskId, update_id: UpdateId };
        /// Forwards a message from the framework. Delivered at most once.
        message FromFramework {
            #[serde(with = "serde_bytes")]
            data: Vec<u8>,
        };
        /// Input for a task with a terminal. Replies when the task can receive more.
        message TaskInput {
            task_id: TaskId,
            #[serde(with = "serde_bytes")]
            data: Vec<u8>,
        } -> ();
        /// Changes the size of a task's terminal.
        message TaskWindow { task_id: TaskId, window: Window };
        /// The agent was restarted: the executor must register again.
        message Reconnect {};
        /// Stops all tasks and then the executor, within its grace period.
        message Shutdown {};
    }
}

/// How a process of the operating system ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exit {
    /// Exited with this code.
    Code(i32),
    /// Killed by this signal.
    Signal(i32),
    /// The exit status is unknown.
    Unknown,
}

impl std::fmt::Display for Exit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Exit::Code(code) => write!(f, "exited with status {code}"),
            Exit::Signal(signal) => write!(f, "was killed by signal {signal}"),
            Exit::Unknown => f.write_str("ended with an unknown status"),
        }
    }
}

/// Descriptions of the signals 1 to 31 of Linux, as `strsignal(3)` has them.
const SIGNALS: &str = "Hangup,Interrupt,Quit,Illegal instruction,Trace/breakpoint trap,Aborted,Bus error,Floating point exception,\
    Killed,User defined signal 1,Segmentation fault,User defined signal 2,Broken pipe,Alarm clock,Terminated,Stack fault,\
    Child exited,Continued,Stopped (signal),Stopped,Stopped (tty input),Stopped (tty output),Urgent I/O condition,\
    CPU time limit exceeded,File size limit exceeded,Virtual timer expired,Profiling timer expired,Window changed,I/O possible,\
    Power failure,Bad system call";
const EXITED: &str = "Command exited with status ";
const TERMINATED: &str = "Command terminated with signal ";

impl Exit {
    /// Returns the message for the last status of a command, in the words of Apache Mesos. Its API has no field for
    /// this.
    pub fn status_message(self) -> String {
        match self {
            Exit::Code(code) => format!("{EXITED}{code}"),
            Exit::Signal(signal) => match (1..).zip(SIGNALS.split(',')).find(|it| it.0 == signal) {
                Some((_, name)) => format!("{TERMINATED}{name}"),
                None => format!("{TERMINATED}{signal}"), // a real-time signal
            },
            Exit::Unknown => "Command ended in an unknown way".to_owned(),
        }
    }

    /// Reads the [`status_message`](Exit::status_message) at the end of a message.
    pub fn of_status_message(message: &str) -> Exit {
        let code = || message.rsplit_once(EXITED)?.1.parse().ok();
        let signal = || {
            let (_, text) = message.rsplit_once(TERMINATED)?;
            let named = (1..).zip(SIGNALS.split(',')).find(|it| it.1 == text);
            named.map(|it| it.0).or_else(|| text.parse().ok())
        };
        code().map(Exit::Code).or_else(|| signal().map(Exit::Signal)).unwrap_or(Exit::Unknown)
    }
}
