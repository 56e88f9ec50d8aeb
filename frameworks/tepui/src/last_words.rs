//! Reads the last line that failed tasks have written, as an exit code alone explains little.

use std::time::Duration;

use api::master::TaskSummary;
use sdk::FailedTask;
use small_code::SortedMap;
use tokio::task::JoinSet;
use types::{FrameworkId, TaskId, TaskState};

use crate::client::Client;

/// Maximum number of tasks to read from, the newest first.
const ASKED_MAX: usize = 20;
/// Maximum time for all agents together.
const ANSWERS: Duration = Duration::from_secs(2);
/// Bytes to read from the end of standard error.
const TAIL: u32 = 4 << 10;

/// The last lines of standard error, by task.
#[derive(Debug, Default)]
pub(crate) struct LastWords(SortedMap<(FrameworkId, TaskId), String>);

impl LastWords {
    /// Asks the agents of tasks that have failed with an exit code.
    pub(crate) async fn of(client: &Client, tasks: &[TaskSummary]) -> LastWords {
        let mut readers = JoinSet::new();
        for one in tasks.iter().filter(|one| has_failed(one)).take(ASKED_MAX) {
            let (Ok(sandbox), Some(status)) = (client.sandbox_of(one), one.task.statuses.last())
            else {
                continue;
            };
            let update = status.clone();
            readers.spawn_local(async move {
                let tail = sandbox.tail(sdk::STDERR, TAIL).await.ok()?;
                let stderr = Some(String::from_utf8_lossy(&tail).into_owned());
                let line = FailedTask { update, stderr }.last_line()?;
                Some(((sandbox.framework_id, sandbox.task_id), line))
            });
        }
        let mut words = LastWords::default();
        let read = async {
            while let Some(read) = readers.join_next().await {
                words.0.extend(read.ok().flatten());
            }
        };
        let _ = tokio::time::timeout(ANSWERS, read).await; // slower agents are ignored
        words
    }

    /// Appends the last line of a task to the reason of its failure.
    pub(crate) fn added_to(&self, why: String, one: &TaskSummary) -> String {
        let key = (one.task.framework_id.clone(), one.task.task_id.clone());
        match self.0.get(&key) {
            Some(line) => format!("{why}: {line}"),
            None => why,
        }
    }
}

/// Returns whether a task has failed with an exit code of its own.
fn has_failed(one: &TaskSummary) -> bool {
    let code = one.task.statuses.last().and_then(|last| last.exit_code);
    one.task.state == TaskState::Failed && code.is_some_and(|code| code != 0)
}
