//! Decides how many workers a step has.

use std::cell::Cell;
use std::time::{Duration, SystemTime};

use entities::__private::pause_ms;
use libproc_macros::entity;
use serde::{Deserialize, Serialize};
use small_code::SortedMap;
use tokio::time::Instant;

use crate::methods::cx::Cx;
use crate::methods::tasks::{Exit, Task};

/// Number of the last characters of a worker's standard error that are kept after a failure.
const LAST_WORDS: usize = 500;
/// Interval at which a ready worker sends a heartbeat, also during an attempt.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(10);
/// Time without a heartbeat after which a worker counts as unresponsive. Allows for two lost heartbeats.
const UNRESPONSIVE: Duration = Duration::from_secs(40);

/// The workers of the step whose name is its key. It only exists while it has some, or cannot start any.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Pool {
    /// By their numbers.
    workers: SortedMap<u64, Worker>,
    /// Number of the last worker.
    count: u64,
    /// Number of the workers in a row that have ended before they were ready.
    failed_starts: u32,
    /// `None`: no pause after a failed start delays the next one.
    paused_until: Option<SystemTime>,
    /// How the last worker has ended that did not exit by itself.
    last_failure: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
struct Worker {
    version: Option<String>,
    /// True once it has reached the hosts. From then on, it ends by itself.
    is_ready: bool,
    /// Time of the first check since its last heartbeat. `None`: it was not checked since then. Not stored, so that
    /// heartbeats cost no writes.
    #[serde(skip)]
    silent_since: Cell<Option<Instant>>,
}

impl Worker {
    /// Starts the wait for the next heartbeat if necessary, and returns its duration so far.
    fn check_silence(&self) -> Duration {
        let since = self.silent_since.get().unwrap_or_else(Instant::now);
        self.silent_since.set(Some(since));
        since.elapsed()
    }
}

/// The state of a queue.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Demand {
    pub(crate) waiting: usize,
    /// Number of those that an idle worker would have claimed by now.
    pub(crate) overdue: usize,
    /// Maximum number of workers.
    pub(crate) most: usize,
}

/// Whether the workers of a step start and respond.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Supply {
    /// No worker is ready yet.
    Starting,
    /// At least one worker is ready.
    Ready,
    /// The last workers have ended before they were ready.
    Failing { starts: u32, reason: String },
    /// The ready worker with this number no longer sends heartbeats.
    Unresponsive { number: u64 },
}

impl Demand {
    /// Returns how many workers of a version should be starting, besides those that are `ready`. So their number at
    /// most doubles, and a full cluster holds few waiting ones. `others` have other versions.
    fn starting(self, ready: usize, others: usize) -> usize {
        let wanted = if ready == 0 { self.waiting.min(1) } else { self.overdue.min(ready) };
        wanted.min(self.most.saturating_sub(ready + others))
    }
}

#[entity(kind = "tepui_workers")]
impl Pool {
    /// Starts workers like `task`, or cancels those that are not ready and no longer needed.
    pub(crate) fn demand(&mut self, cx: &Cx<Self>, task: Task, demand: Demand) {
        // Those of other versions may wait for hosts that no longer exist.
        let is_needed = |worker: &Worker| {
            worker.is_ready || demand.waiting > 0 && worker.version == task.worker
        };
        let has_own = self.workers.values().any(|worker| worker.version == task.worker);
        if demand.waiting == 0 || !has_own && self.workers.len() >= demand.most {
            self.workers
                .extract_if(.., |_, it| !is_needed(it))
                .for_each(|(number, _)| cx.cancel(number.to_string()));
        }
        let own = Vec::from_iter(self.workers.values().filter(|it| it.version == task.worker));
        let (ready, others) =
            (own.iter().filter(|it| it.is_ready).count(), self.workers.len() - own.len());
        let missing = demand.starting(ready, others).saturating_sub(own.len() - ready);
        if self.paused_until.is_none_or(|until| until <= cx.now()) {
            for number in (self.count + 1..).take(missing) {
                let mut task = task.clone();
                task.argv.push(number.to_string());
                self.workers
                    .insert(number, Worker { version: task.worker.clone(), ..Worker::default() });
                self.count = number;
                cx.run(task).named(number.to_string()).then(cx.me().ended(number));
            }
        }
        if demand.waiting == 0 && self.workers.is_empty() {
            cx.delete();
        }
    }

    /// Returns false if this worker was cancelled.
    pub(crate) fn ready(&mut self, number: u64) -> bool {
        let Some(worker) = self.workers.get_mut(&number) else { return false };
        (worker.is_ready, self.failed_starts, self.paused_until) = (true, 0, None);
        true
    }

    pub(crate) fn heartbeat(&self, number: u64) {
        if let Some(worker) = self.workers.get(&number) {
            worker.silent_since.set(None);
        }
    }

    /// Expects heartbeats only from workers of the caller's `version`, because releases up to 0.1.7 send none.
    pub(crate) fn supply(&self, version: String) -> Supply {
        for (&number, worker) in &self.workers {
            let sends_heartbeats = worker.is_ready && worker.version.as_ref() == Some(&version);
            if sends_heartbeats && worker.check_silence() >= UNRESPONSIVE {
                return Supply::Unresponsive { number };
            }
        }
        match self.failed_starts {
            0 if self.workers.values().any(|worker| worker.is_ready) => Supply::Ready,
            0 => Supply::Starting,
            starts => {
                Supply::Failing { starts, reason: self.last_failure.clone().unwrap_or_default() }
            }
        }
    }

    fn ended(&mut self, cx: &Cx<Self>, number: u64, #[reply] exit: Exit) {
        let was_starting = self.workers.remove(&number).is_some_and(|worker| !worker.is_ready);
        if was_starting {
            self.failed_starts = self.failed_starts.saturating_add(1);
            self.paused_until =
                Some(cx.now() + Duration::from_millis(pause_ms(self.failed_starts)));
        }
        if !exit.is_success() {
            let skipped = exit.stderr.trim().chars().count().saturating_sub(LAST_WORDS);
            let words = String::from_iter(exit.stderr.trim().chars().skip(skipped));
            tracing::warn!(exit.reason, exit.hostname, stderr = words, "a worker has failed");
            self.last_failure =
                Some([&*exit.hostname, &exit.reason, &words].join("\n").trim().to_owned());
        } else if was_starting {
            self.last_failure = Some("its `main` has returned without calling `serve`".to_owned());
        } else if self.workers.is_empty() {
            cx.delete();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::App;

    #[derive(Default, Serialize, Deserialize)]
    struct Job {}

    #[entity]
    impl Job {
        pub(crate) fn start(&self, cx: &Cx<Self>) {
            cx.me().build();
        }

        #[step(cpus = 2, concurrency = 1)]
        async fn build() -> Result<(), String> {
            Ok(())
        }
    }

    #[test]
    fn worker_without_heartbeats_is_failed_work_until_it_responds() {
        App::new("jobs").entity::<Job>().test(async |app| {
            let errors_after = async |time| {
                app.pass(time).await;
                let rows = app.store().waiting(10).await.unwrap();
                String::from_iter(rows.into_iter().filter_map(|row| row.error))
            };
            // The worker fits no machine, so the test sends its messages.
            app.agents([("small", 1.0)]);
            app.get::<Job>("a").start().await?;
            app.pass(HEARTBEAT).await;
            let pool = app.get::<Pool>("job.Build");
            assert!(pool.ready(1).await?);
            assert_eq!(errors_after(UNRESPONSIVE - HEARTBEAT).await, "");
            assert!(errors_after(2 * HEARTBEAT).await.contains("worker 1 does not respond"));
            assert!(matches!(pool.supply("later".into()).await?, Supply::Ready));
            pool.heartbeat(1).await?;
            assert_eq!(errors_after(HEARTBEAT).await, "");
            Ok(())
        });
    }

    #[test]
    fn workers_double_up_to_the_overdue_steps_and_the_limit() {
        let starting = |waiting, overdue, ready, others| {
            Demand { waiting, overdue, most: 10 }.starting(ready, others)
        };
        assert_eq!([0, 1, 2, 4, 8, 10].map(|ready| starting(99, 99, ready, 0)), [1, 1, 2, 4, 2, 0]);
        assert_eq!(starting(5, 0, 0, 0), 1, "the first one starts at once");
        assert_eq!(starting(5, 0, 1, 0), 0, "a warm one may take them");
        assert_eq!((starting(9, 3, 4, 0), starting(9, 9, 0, 10), starting(0, 0, 0, 0)), (3, 0, 0));
    }
}
