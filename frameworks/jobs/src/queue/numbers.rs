//! Skips the numbers of jobs that the cluster knows and the queue does not, as after the restore of a snapshot.
//!
//! The id of a task contains the number of its job. A second job with that number would get the updates and the sandbox
//! of the first one.

use std::time::Duration;

use api::master::{GetTasks, TaskCursor, TaskSelection};
use sdk::server::FrameworkHandle;

use super::Queue;
use crate::ids::{JobId, RunId};

/// Maximum time for which the first submission waits for the master. The queue also accepts jobs without one.
const LISTING: Duration = Duration::from_secs(3);
/// Interval between two checks for the subscription.
const POLL: Duration = Duration::from_millis(20);
/// Highest number to skip. Tasks of other programs can have any id, and numbers must fit into [tokens](RunId::token).
const SKIPPED_MAX: JobId = JobId(1 << 39);

impl Queue {
    /// Gives later jobs higher numbers than this one. The next submission stores that.
    pub(super) fn skip_number(&mut self, job: JobId) {
        if job <= SKIPPED_MAX {
            self.next = self.next.max(job.0);
        }
    }

    /// Skips the numbers of all tasks that the master lists, once after the start. Call this before a submission.
    pub(crate) async fn skip_used_numbers(handle: &FrameworkHandle<Queue>) {
        if handle.ask(|queue, _| queue.has_listed_tasks).await.unwrap_or(true) {
            return;
        }
        let mut highest = JobId(0);
        if tokio::time::timeout(LISTING, find_highest(handle, &mut highest)).await.is_err() {
            tracing::debug!("the master has not listed the tasks of the queue in time");
        }
        let skipped = handle.ask(move |queue, _| {
            queue.skip_number(highest);
            queue.has_listed_tasks = true;
        });
        let _ = skipped.await; // the submission reports that the queue has ended
    }
}

/// Raises `highest` to the numbers of the tasks that the master lists, including those that have ended.
async fn find_highest(handle: &FrameworkHandle<Queue>, highest: &mut JobId) -> Option<()> {
    while handle.ask(|queue, _| queue.master.is_none()).await.ok()? {
        tokio::time::sleep(POLL).await;
    }
    let (master, framework_id) = handle.master().await?;
    let mut before = None;
    loop {
        let select = TaskSelection { before: before.clone(), ..TaskSelection::default() };
        let page = GetTasks { framework_id: Some(framework_id.clone()), ended: true, select };
        let tasks = handle.node().ask_within(&master, page, LISTING).await.ok()?;
        let runs = tasks.iter().filter_map(|it| RunId::of_task(&TaskCursor::of(it).task_id));
        let jobs = runs.map(|(run, _)| run.job).filter(|job| *job <= SKIPPED_MAX);
        *highest = jobs.fold(*highest, JobId::max);
        let last = Some(TaskCursor::of(tasks.last()?));
        if last == before {
            return None; // earlier masters have only one page
        }
        before = last;
    }
}

#[cfg(test)]
mod tests {
    use sdk::testing::update;
    use sdk::{Calls, Framework as _};
    use types::{TaskId, TaskState};

    use super::*;
    use crate::spec::{Command, Spec};

    #[test]
    fn numbers_of_unknown_tasks_are_skipped() {
        let (mut queue, mut calls) = (Queue::default(), Calls::default());
        let mut number_after = |task: &str, state| {
            queue.on_update(update(&TaskId::new(task).unwrap(), state), &mut calls);
            let spec = Spec::new(Command::Shell("true".to_owned()));
            queue.submit(vec![spec], &mut calls).unwrap()[0].0
        };
        assert_eq!(number_after("job-3-0-0", TaskState::Running), 4);
        assert_eq!(number_after("bio-job-9-2-1", TaskState::Finished), 10);
        assert_eq!(number_after("job-2-0-0", TaskState::Killed), 11);
        assert_eq!(number_after("job-18446744073709551615-0-0", TaskState::Running), 12);
    }
}
