//! Runs the tasks of a program without a cluster: as processes of one host, or as the fakes of a test. Workers
//! are part of that host.

mod abilities;
mod attempt;
mod descendants;
mod disk;
mod fleet;
mod guard;
mod health;
mod machine;
mod placement;
mod ports;
mod process;
mod queue;
mod site;
#[cfg(test)]
mod tests;
mod unguarded;
mod watcher;

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use entities::__private::{STOP_GRACE, TaskClaim};
use futures_util::future::{AbortHandle, Aborted, BoxFuture, abortable, pending};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use small_code::SortedMap;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use crate::methods::client::Client;
use crate::methods::failure::{Failure, Result};
use crate::methods::tasks::Exit;
use crate::methods::tasks::exchange::{POLL, answer};
use attempt::Attempt;
use fleet::Fleet;
use queue::{Action, Progress, Queue};

pub use disk::Disk;
pub use guard::is_available as can_start_guards;
#[cfg(feature = "test")]
pub use machine::Machine;
pub(crate) use site::Site;
#[cfg(feature = "test")]
pub(crate) use {fleet::Agent, machine::Fields};

/// Interval at which an empty queue is read, in case a report about its change was lost.
const IDLE: Duration = Duration::from_secs(60);
/// Pause after the store has failed.
const FAILED: Duration = Duration::from_secs(1);
/// Maximum time for which a stopping host without attempts and results waits for the store.
const LAST_ROUND: Duration = Duration::from_secs(3);
/// Time that a stopping host has after [`STOP_GRACE`], to end its attempts and store their results.
const ENDING: Duration = Duration::from_secs(7);
/// Minimum time between two logged hints about waiting tasks, in milliseconds.
const HINT_MS: u64 = 600_000;

/// A change of the machines of a test. It gets the time in milliseconds since 1970.
type Change = Box<dyn FnOnce(&mut Fleet, u64) + Send>;

/// The id of a task and the end of its attempt, unless that was dropped.
type Ended = Result<(String, Exit), Aborted>;

/// Controls a runner.
#[derive(Clone)]
pub(crate) struct Handle(mpsc::UnboundedSender<Change>);

impl Handle {
    /// Changes the machines of a test.
    #[cfg(feature = "test")]
    pub(crate) fn change_machines(&self, change: impl FnOnce(&mut Fleet, u64) + Send + 'static) {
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
    site: Arc<Site>,
    queue: Queue,
    claim: TaskClaim,
    /// The attempts that the current round has started.
    started: Vec<BoxFuture<'static, Ended>>,
    /// For each attempt, the signal that stops it, and the handle that drops it.
    controls: SortedMap<String, (watch::Sender<bool>, AbortHandle)>,
    progress: mpsc::UnboundedSender<Progress>,
    /// Time of the last logged hint, in milliseconds since 1970.
    hinted_ms: u64,
}

/// Runs the tasks of a program. Once its host begins to stop, it only finishes the running attempts.
pub(crate) fn spawn(client: &Client, site: Arc<Site>) -> Handle {
    let ((machine, abilities), mut fleet) = (site.machine(), Fleet::default());
    fleet.set(vec![machine]);
    let (queue, (progress, news)) = (Queue::new(fleet, abilities), mpsc::unbounded_channel());
    let (claim, started, controls, hinted_ms) = Default::default();
    let runner = Runner {
        client: client.clone(),
        site,
        queue,
        claim,
        started,
        controls,
        progress,
        hinted_ms,
    };
    let (sender, changes) = mpsc::unbounded_channel();
    let host = client.clone();
    client.store().spawn(Box::pin(async move {
        tokio::select! {
            biased;
            () = runner.run(changes, news) => {}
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

    fn follow_fleet(&mut self) {
        let ended = self.queue.follow_fleet(self.now_ms());
        self.drop_attempts(ended);
    }

    /// Shows why tasks wait: always on the page, and sometimes in the log.
    fn show_hint(&mut self) {
        let now_ms = self.now_ms();
        let hint = self.queue.hint(now_ms);
        if let Some(hint) = hint.as_ref().filter(|_| now_ms >= self.hinted_ms + HINT_MS) {
            self.hinted_ms = now_ms;
            tracing::warn!("{hint}");
        }
        self.site.page.lock().hint = hint;
    }

    /// Exchanges one report, and returns the pause before the next one.
    async fn round(&mut self) -> Result<Duration> {
        let store = self.client.store().clone();
        if self.queue.is_empty()
            && store.task_ids("", 1).await.map_err(Failure::unavailable)?.is_empty()
        {
            return Ok(IDLE);
        }
        if !store.holds_tasks(&mut self.claim).await.map_err(Failure::unavailable)? {
            self.drop_attempts(self.controls.keys().cloned().collect());
            self.queue.clear();
            if self.client.is_stopping()
                || !store.claim_tasks().await.map_err(Failure::unavailable)?
            {
                return Ok(POLL);
            }
        }
        if self.client.is_stopping() {
            self.queue.close();
        }
        self.follow_fleet();
        let mut report = self.queue.report(self.now_ms());
        let orders = answer(&self.client, &mut report).await?;
        // If this host was paused, another one may have started the confirmed attempts.
        if !orders.confirmed.is_empty()
            && !store.holds_tasks(&mut self.claim).await.map_err(Failure::unavailable)?
        {
            return Ok(Duration::ZERO);
        }
        let has_news = !orders.is_empty_for(&report);
        for action in self.queue.apply(&report.events, orders, self.now_ms()) {
            match action {
                Action::Start(added, nodes) => {
                    let (id, stop) = (added.id.clone(), watch::Sender::new(false));
                    let attempt = Attempt {
                        client: self.client.clone(),
                        site: self.site.clone(),
                        added: *added,
                        nodes,
                        stop: stop.clone(),
                        progress: self.progress.clone(),
                    };
                    let (running, handle) = abortable(attempt.run());
                    self.controls.insert(id, (stop, handle));
                    self.started.push(Box::pin(running));
                }
                Action::Show(invalid) => self.site.page.lock().add(&invalid.0, &invalid.1),
                Action::Stop(id) => {
                    if let Some((stop, _)) = self.controls.get(&id) {
                        stop.send_replace(true);
                    }
                }
            }
        }
        Ok(if has_news {
            Duration::ZERO
        } else {
            self.queue.next_work(self.now_ms()).unwrap_or(POLL).min(POLL)
        })
    }

    fn ended(&mut self, ended: Ended) {
        if let Ok((id, exit)) = ended
            && self.controls.remove(&id).is_some()
        {
            self.queue.ended(&id, exit, self.now_ms());
        }
    }

    /// Runs a round beside the attempts, so that a slow store delays neither workers nor time limits. Returns the pause
    /// before the next round. `None`: the host is stopping, and nothing is left that it can finish.
    async fn advance(
        &mut self,
        attempts: &mut FuturesUnordered<BoxFuture<'static, Ended>>,
    ) -> Option<Duration> {
        let (client, mut ends) = (self.client.clone(), Vec::new());
        let patience = if self.queue.is_empty() { Duration::ZERO } else { LAST_ROUND };
        let has_events = self.queue.has_events();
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
        let has_work = !self.controls.is_empty() || self.queue.has_events();
        let pause = round.unwrap_or_else(|error| {
            tracing::debug!(?error, "cannot read the queue of tasks, retrying");
            FAILED
        });
        (has_work || !client.is_stopping()).then_some(pause)
    }

    async fn run(
        mut self,
        mut machines: mpsc::UnboundedReceiver<Change>,
        mut news: mpsc::UnboundedReceiver<Progress>,
    ) {
        let mut changes = self.client.store().task_changes();
        let (mut attempts, mut has_noticed_stop) = (FuturesUnordered::new(), false);
        loop {
            changes.changed.mark_unchanged();
            let Some(pause) = self.advance(&mut attempts).await else { return };
            self.show_hint();
            // Also without a pause, so that the attempts make progress.
            let paused = pin!(async {
                if !pause.is_zero() {
                    sleep(pause).await
                }
            });
            tokio::select! {
                biased;
                Some(change) = machines.recv() => {
                    let now_ms = self.now_ms();
                    change(&mut self.queue.fleet, now_ms);
                    self.follow_fleet();
                }
                Some(ended) = attempts.next() => self.ended(ended),
                Some(progress) = news.recv() => self.queue.progressed(progress),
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
            while let Ok(progress) = news.try_recv() {
                self.queue.progressed(progress);
            }
        }
    }
}
