//! Runs the tasks of a program without a cluster: as processes of one host, or as the fakes of a test. Workers
//! are part of that host.

mod descendants;
mod guard;
mod machines;
mod process;
#[cfg(test)]
mod tests;
mod unguarded;
mod watcher;

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::{Duration, SystemTime};

use entities::__private::{STOP_GRACE, TaskClaim};
use futures_util::future::{AbortHandle, Aborted, BoxFuture, abortable, pending};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use crate::hosting::workers;
use crate::methods::client::Client;
use crate::methods::failure::{Failure, Result};
use crate::methods::tasks::exchange::{Added, POLL, answer};
use crate::methods::tasks::{Exit, Fake, Verdict};
use machines::{Action, Machines};

/// Interval at which an empty queue is read, in case a report about its change was lost.
const IDLE: Duration = Duration::from_secs(60);
/// Pause after the store has failed.
const FAILED: Duration = Duration::from_secs(1);
/// Maximum time for which a stopping host without attempts and results waits for the store.
const LAST_ROUND: Duration = Duration::from_secs(3);
/// Time that a stopping host has after [`STOP_GRACE`], to end its attempts and store their results.
const ENDING: Duration = Duration::from_secs(7);
/// The only machine of a test that names none, and its CPUs.
const OF_TEST: (&str, f64) = ("localhost", 1e6);

/// A change of the CPUs of the machines of a test, by their hostnames.
type Change = Box<dyn FnOnce(&mut BTreeMap<String, f64>) + Send>;

/// The id of a task and the end of its attempt, unless that was dropped.
type Ended = Result<(String, Exit), Aborted>;

/// Controls a runner.
#[derive(Clone)]
pub(crate) struct Handle(mpsc::UnboundedSender<Change>);

impl Handle {
    /// Changes the CPUs of the machines of a test, by their hostnames.
    #[cfg(feature = "test")]
    pub(crate) fn change_machines(
        &self,
        change: impl FnOnce(&mut BTreeMap<String, f64>) + Send + 'static,
    ) {
        drop(self.0.send(Box::new(change)));
    }

    /// Waits until the runner of a stopping host has ended its attempts, and has stored their results or given up.
    pub(crate) async fn finished(&self) {
        // The runner has the same deadline, but a handler may block its thread.
        let _ = timeout(STOP_GRACE + ENDING, self.0.closed()).await;
    }
}

struct Runner {
    client: Client,
    /// `None`: tasks are processes.
    fake: Option<Fake>,
    machines: Machines,
    claim: TaskClaim,
    /// The attempts that the current round has started.
    started: Vec<BoxFuture<'static, Ended>>,
    /// For each attempt, the signal that stops it, and the handle that drops it.
    controls: BTreeMap<String, (Option<oneshot::Sender<()>>, AbortHandle)>,
}

/// Runs the tasks of a program. Once its host begins to stop, it only finishes the running attempts.
pub(crate) fn spawn(client: &Client, fake: Option<Fake>) -> Handle {
    let machine = match fake {
        Some(_) => (OF_TEST.0.to_owned(), OF_TEST.1),
        None => {
            let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname")
                .unwrap_or(OF_TEST.0.to_owned());
            (
                hostname.trim().to_owned(),
                std::thread::available_parallelism().map_or(1, usize::from) as f64,
            )
        }
    };
    let machines = Machines::new([machine].into(), fake.is_none());
    let (claim, started, controls) = Default::default();
    let runner = Runner { client: client.clone(), fake, machines, claim, started, controls };
    let (sender, changes) = mpsc::unbounded_channel();
    let host = client.clone();
    client.store().spawn(Box::pin(async move {
        tokio::select! {
            biased;
            () = runner.run(changes) => {}
            () = after_stop(&host, STOP_GRACE + ENDING) => {
                tracing::warn!("ending without the results of some tasks: their attempts count as lost");
            }
        }
    }));
    Handle(sender)
}

/// Completes `delay` after the host has begun to stop, or after the first poll if that is later.
async fn after_stop(client: &Client, delay: Duration) {
    client.stopped().await;
    sleep(delay).await;
}

async fn attempt(
    client: Client,
    added: Added,
    fake: Option<Fake>,
    stop: oneshot::Receiver<()>,
) -> (String, Exit) {
    let (mut task, mut cut_off) = (added.task.clone(), None);
    task.env.extend(
        added.variables(added.attempts).into_iter().map(|(name, value)| (name.to_owned(), value)),
    );
    let limit = task.timeout.map(sleep);
    let stop = async {
        cut_off = tokio::select! {
            biased;
            _ = stop => None,
            () = async { if let Some(limit) = limit { limit.await } else { pending().await } } => {
                Some((Verdict::TimedOut, "it has exceeded its time limit"))
            }
            () = after_stop(&client, STOP_GRACE) => Some((Verdict::Lost, "its host has stopped")),
        };
    };
    let exit = match fake {
        _ if task.worker.is_some() => tokio::select! {
            biased;
            () = stop => Exit::new(Verdict::Killed, "it was stopped"),
            exit = workers::serve_in_host(&client, &added, fake.is_none()) => exit,
        },
        Some(Fake(run)) => tokio::select! {
            biased;
            () = stop => Exit::new(Verdict::Killed, "it was stopped"),
            exit = run(task) => exit,
        },
        None => process::run(&task, &added.entity, stop).await,
    };
    match cut_off {
        Some((verdict, reason)) => (added.id, Exit { verdict, reason: reason.to_owned(), ..exit }),
        None => (added.id, exit),
    }
}

impl Runner {
    fn now_ms(&self) -> u64 {
        self.client
            .store()
            .now()
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis() as u64
    }

    fn drop_attempts(&mut self, ids: Vec<String>) {
        ids.iter().filter_map(|id| self.controls.remove(id)).for_each(|(_, handle)| handle.abort());
    }

    /// Exchanges one report, and returns the pause before the next one.
    async fn round(&mut self) -> Result<Duration> {
        let store = self.client.store().clone();
        if self.machines.is_empty()
            && store.task_ids("", 1).await.map_err(Failure::unavailable)?.is_empty()
        {
            return Ok(IDLE);
        }
        if !store.holds_tasks(&mut self.claim).await.map_err(Failure::unavailable)? {
            self.drop_attempts(self.controls.keys().cloned().collect());
            self.machines.clear();
            if self.client.is_stopping()
                || !store.claim_tasks().await.map_err(Failure::unavailable)?
            {
                return Ok(POLL);
            }
        }
        if self.client.is_stopping() {
            self.machines.close();
        }
        let mut report = self.machines.report(self.now_ms());
        let orders = answer(&self.client, &mut report).await?;
        // If this host was paused, another one may have started the confirmed attempts.
        if !orders.confirmed.is_empty()
            && !store.holds_tasks(&mut self.claim).await.map_err(Failure::unavailable)?
        {
            return Ok(Duration::ZERO);
        }
        let has_news = !orders.is_empty_for(&report);
        for action in self.machines.apply(&report.events, orders, self.now_ms()) {
            match action {
                Action::Start(added) => {
                    let (id, (stop, stopped)) = (added.id.clone(), oneshot::channel());
                    let (running, handle) =
                        abortable(attempt(self.client.clone(), *added, self.fake.clone(), stopped));
                    self.controls.insert(id, (Some(stop), handle));
                    self.started.push(Box::pin(running));
                }
                Action::Stop(id) => {
                    drop(self.controls.get_mut(&id).and_then(|(stop, _)| stop.take()))
                }
            }
        }
        Ok(if has_news {
            Duration::ZERO
        } else {
            self.machines.next_work(self.now_ms()).unwrap_or(POLL).min(POLL)
        })
    }

    fn ended(&mut self, ended: Ended) {
        if let Ok((id, exit)) = ended
            && self.controls.remove(&id).is_some()
        {
            self.machines.ended(&id, exit, self.now_ms());
        }
    }

    /// Runs a round beside the attempts, so that a slow store delays neither workers nor time limits. Returns the pause
    /// before the next round. `None`: the host is stopping, and nothing is left that it can finish.
    async fn advance(
        &mut self,
        attempts: &mut FuturesUnordered<BoxFuture<'static, Ended>>,
    ) -> Option<Duration> {
        let (client, mut ends) = (self.client.clone(), Vec::new());
        let patience = if self.machines.is_empty() { Duration::ZERO } else { LAST_ROUND };
        let has_events = self.machines.has_events();
        let given_up = async {
            while let Some(ended) = attempts.next().await {
                ends.push(ended);
            }
            if has_events || !ends.is_empty() {
                pending::<()>().await;
            }
            after_stop(&client, patience).await;
        };
        let round = tokio::select! {
            biased;
            round = self.round() => round,
            () = given_up => return None,
        };
        attempts.extend(self.started.drain(..));
        if !ends.is_empty() {
            ends.into_iter().for_each(|ended| self.ended(ended));
            return Some(Duration::ZERO);
        }
        let has_work = !self.controls.is_empty() || self.machines.has_events();
        let pause = round.unwrap_or_else(|error| {
            tracing::debug!(?error, "cannot read the queue of tasks, retrying");
            FAILED
        });
        (has_work || !client.is_stopping()).then_some(pause)
    }

    async fn run(mut self, mut machines: mpsc::UnboundedReceiver<Change>) {
        let mut changes = self.client.store().task_changes();
        let (mut attempts, mut has_noticed_stop) = (FuturesUnordered::new(), false);
        loop {
            changes.changed.mark_unchanged();
            let Some(pause) = self.advance(&mut attempts).await else { return };
            // Also without a pause, so that the attempts make progress.
            let paused = pin!(async {
                if !pause.is_zero() {
                    sleep(pause).await
                }
            });
            tokio::select! {
                biased;
                Some(change) = machines.recv() => {
                    let lost = self.machines.set_cpus(change);
                    self.drop_attempts(lost);
                }
                Some(ended) = attempts.next() => self.ended(ended),
                () = self.client.stopped(), if !has_noticed_stop => {
                    has_noticed_stop = true;
                    if let count @ 1.. = self.controls.len() {
                        tracing::info!(count, "waiting up to 20 s for running tasks and workers");
                    }
                }
                Ok(()) = changes.changed.changed() => {}
                () = paused => {}
            }
            while let Some(Some(ended)) = futures_util::FutureExt::now_or_never(attempts.next()) {
                self.ended(ended);
            }
        }
    }
}
