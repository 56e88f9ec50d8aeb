//! [Workers](crate::guide::workers): tasks that run the attempts of a step with resources.
//!
//! Such a step waits in a queue of the store. Hosts report the length of that queue to the step's [`Pool`], which is an
//! entity that starts workers as its tasks. Each worker claims steps until it is idle, and then ends.

mod thread;
mod worker;

use std::time::Duration;

use entities::__private::{Needs, PreparedStep, StepOptions};
use entities::Entity as _;
use futures_util::future::{FutureExt as _, select};
use tokio::time::{Instant, sleep, timeout};

use crate::methods::client::Client;
use crate::methods::failure::{Failure, Result};
use crate::methods::pool::{self, Pool, Supply};
use crate::methods::tasks::Task;
use crate::serving::entity_kinds::EntityKinds;

pub(crate) use worker::{serve_as_task, serve_in_host};

/// Interval at which a host reports a queue that has entries.
const REPORT: Duration = Duration::from_secs(1);
/// Interval at which it reads an empty queue, in case a report about its change was lost.
const SWEEP: Duration = Duration::from_secs(5);
/// Time after which an entry shows that the running workers are busy.
const OVERDUE: Duration = Duration::from_millis(500);
/// Time for which steps may wait without any worker before that counts as a failure.
const UNSERVED: Duration = Duration::from_secs(60);

/// A step that runs in workers.
#[derive(Clone, Copy)]
pub(crate) struct WorkerStep {
    kind: &'static str,
    options: StepOptions,
    needs: Needs,
    prepare: fn(&str, &[u8]) -> PreparedStep,
}

impl WorkerStep {
    pub(crate) fn all(kinds: &EntityKinds) -> Vec<WorkerStep> {
        let steps = kinds.iter().flat_map(|kind| {
            kind.steps.iter().filter_map(|&options| {
                Some(WorkerStep {
                    kind: kind.name,
                    options,
                    needs: options.needs?,
                    prepare: kind.prepare_step,
                })
            })
        });
        steps.collect()
    }

    /// Returns the steps of the program of a client.
    fn of(client: &Client) -> &[WorkerStep] {
        client.shared().optional::<Vec<WorkerStep>>().map_or(&[], Vec::as_slice)
    }

    /// Returns the key of its pool, such as `job.Build`.
    pub(crate) fn name(&self) -> String {
        format!("{}.{}", self.kind, self.options.name)
    }

    /// Returns the task of a worker, without its number. Its id must stand for one process, so it is never repeated.
    fn task(&self, version: &str) -> Task {
        let Needs { cpus, mem_mib, gpus, constraints } = self.needs;
        let task = Task::argv([self.name()]).cpus(cpus).mem_mib(mem_mib).gpus(gpus).at_most_once();
        let task = constraints.iter().copied().fold(task, Task::constraint);
        Task {
            worker: Some(version.to_owned()),
            ..task.timeout(worker::LONGEST + self.options.timeout)
        }
    }

    /// Lists the pool as failed work while steps are overdue and workers cannot start or do not respond. `unserved`:
    /// the time since which this host has seen overdue steps and no worker.
    async fn note_failure(
        &self,
        client: &Client,
        is_overdue: bool,
        unserved: &mut Option<Instant>,
    ) -> Result {
        let since = unserved.take().unwrap_or_else(Instant::now);
        let version = client.store().worker_version();
        let supply = match is_overdue {
            true => client.get::<Pool>(self.name()).supply(version.to_owned()).await?,
            false => Supply::Ready,
        };
        let failure = match supply {
            Supply::Ready => None,
            Supply::Failing { starts, reason } => {
                Some((starts, format!("a worker cannot start: {}", reason.replace('\n', ": "))))
            }
            Supply::Unresponsive { number } => Some((
                1,
                format!(
                    "worker {number} does not respond: check its machine, or end its task with `tepui kill`. \
                     Without a cluster, restart its host"
                ),
            )),
            Supply::Starting => {
                *unserved = Some(since);
                if since.elapsed() < UNSERVED {
                    return Ok(()); // another host may have waited for longer
                }
                Some((
                    1,
                    "no worker has started for a minute: `tepui explain` shows why".to_owned(),
                ))
            }
        };
        if failure.is_some() {
            // Usually workers do this, and the failure must end with the last step.
            let _ = timeout(SWEEP, client.store().dequeue_cancelled(self.kind, self.options.name))
                .await;
        }
        let noted = client.store().set_failed_start((Pool::KIND, &self.name()), failure).await;
        noted.map_err(Failure::unavailable)
    }

    /// Reports the queue to the pool, unless it is empty and `was_waiting` is false. Returns true if steps wait.
    async fn report(
        &self,
        client: &Client,
        was_waiting: bool,
        unserved: &mut Option<Instant>,
    ) -> Result<bool> {
        let (store, most) = (client.store(), self.options.concurrency.unwrap_or(1) as usize);
        let ages = store
            .queued_ages(self.kind, self.options.name, most)
            .await
            .map_err(Failure::unavailable)?;
        if was_waiting || !ages.is_empty() {
            let overdue = ages.iter().filter(|age| **age >= OVERDUE).count();
            let (pool, demand) = (
                client.get::<Pool>(self.name()),
                pool::Demand { waiting: ages.len(), overdue, most },
            );
            pool.demand(self.task(store.worker_version()), demand).at_most_once().await?;
            self.note_failure(client, overdue > 0, unserved).await?;
        }
        Ok(!ages.is_empty())
    }

    async fn keep_reporting(self, client: Client) {
        client.store().ready().await;
        let (mut changes, mut is_waiting) =
            (client.store().step_changes(self.kind, self.options.name), false);
        let mut unserved = None;
        loop {
            changes.changed.mark_unchanged();
            is_waiting =
                self.report(&client, is_waiting, &mut unserved).await.unwrap_or_else(|error| {
                    tracing::debug!(?error, step = self.name(), "cannot request workers, retrying");
                    true
                });
            match is_waiting {
                true => sleep(REPORT).await,
                false => drop(timeout(SWEEP, changes.changed.changed()).await),
            }
        }
    }
}

/// Returns true if a step waits for a worker.
#[cfg(feature = "test")]
pub(crate) async fn are_needed(client: &Client) -> bool {
    for step in WorkerStep::of(client) {
        let ages = client.store().queued_ages(step.kind, step.options.name, 1).await;
        if ages.is_ok_and(|ages| !ages.is_empty()) {
            return true;
        }
    }
    false
}

/// Requests workers whenever steps wait, until the host stops.
pub(crate) fn request(client: &Client) {
    for step in WorkerStep::of(client) {
        let ended =
            select(Box::pin(client.stopped()), Box::pin(step.keep_reporting(client.clone())));
        client.store().spawn(Box::pin(ended.map(drop)));
    }
}
