//! Passes searches for waiting tasks to the launchers of deployed programs, which run beside the scheduler. The master
//! cannot answer them: equal tasks share one request.

use std::pin::Pin;
use std::sync::Weak;

use libproc::prelude::*;
use sdk::server::{ApiServer, CodedError};
use serde::{Deserialize, Serialize};
use small_code::SortedMap;
use types::{FrameworkId, ResourceQuantities, TaskId};

use crate::protocol::FindWaiting;
use crate::scheduler::ServiceScheduler;

/// A task of a program that is on no machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WaitingTask {
    /// `PROGRAM/KIND/KEY`, followed by `/NAME` if the task has a name.
    pub name: String,
    /// The framework of its launcher.
    pub framework_id: FrameworkId,
    /// The reason why it waits.
    pub awaited: Awaited,
    /// The name of its first volume, and the hostname of that volume's machine. `None`: no volume binds it.
    pub volume: Option<(String, String)>,
}

/// What a task of a program waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Awaited {
    /// An offer for the request with this name and need, which the master can explain.
    Request(String, ResourceQuantities),
    /// The start of earlier tasks, because the master takes a limited number of requests.
    EarlierTasks,
    /// An offer of the machine with this hostname, which the program has chosen.
    Machine(String),
    /// The end of the task that it replaces.
    Predecessor,
    /// The end of the pause before its next attempt.
    Retry,
    /// The transfer of its output and kept files from the machine with this hostname.
    Results(String),
    /// Something else, such as a volume. The text is for display, like [`waits_for`](types::TaskRequest::waits_for).
    Other(String),
    /// Nothing. The command of this attempt has succeeded, but a file was not kept. Has the reason from its exit.
    NotKept(TaskId, String),
}

impl WaitingTask {
    /// Describes a waiting task.
    pub fn new(name: String, framework_id: FrameworkId, awaited: Awaited) -> WaitingTask {
        WaitingTask { name, framework_id, awaited, volume: None }
    }
}

/// Answers [`FindWaiting`] for one program.
pub type FindIn =
    dyn Fn(String) -> Pin<Box<dyn Future<Output = Vec<WaitingTask>> + Send>> + Send + Sync;

/// The launchers by the names of their programs.
pub(crate) type Launchers = SortedMap<String, Weak<FindIn>>;

impl ServiceScheduler {
    /// Registers the launcher of a program, for as long as `find` exists.
    pub fn set_launcher(&mut self, program: String, find: Weak<FindIn>) {
        self.launchers.retain(|_, find| find.strong_count() > 0);
        self.launchers.insert(program, find);
    }
}

impl Handler<FindWaiting> for ApiServer<ServiceScheduler> {
    type Result = Later<Result<Vec<WaitingTask>, CodedError>>;
    fn handle(
        &mut self,
        FindWaiting { name }: FindWaiting,
        ctx: &mut Context<Self>,
    ) -> Self::Result {
        self.later(ctx, |handle| async move {
            let program = name.split('/').next().unwrap_or_default().to_owned();
            match handle.ask(move |it, _| it.launchers.get(&program)?.upgrade()).await? {
                Some(find) => Ok(find(name).await),
                None => Ok(Vec::new()),
            }
        })
    }
}
