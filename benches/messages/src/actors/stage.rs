//! Runs a pattern on a node of its own, with a warm-up before the measurement.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use libproc::Node;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::measure::cpu::processor_time;
use crate::measure::reading::Each;

/// Share of the work for the warm-up.
const WARM_UP: f64 = 0.1;

/// Size of a pattern, and the number of threads.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    /// Number of threads that run processes.
    pub arbiters: usize,
    /// Factor for the number of messages and processes.
    pub scale: f64,
}

impl Load {
    /// Returns `usual` multiplied by the scale, at least 1.
    #[must_use]
    pub fn of(self, usual: u64) -> u64 {
        ((usual as f64 * self.scale) as u64).max(1)
    }

    pub(super) fn warm_up(self) -> Load {
        Load { scale: self.scale * WARM_UP, ..self }
    }
}

/// Runs a pattern on a new node, first briefly as a warm-up, then completely. Returns the result of
/// the second run.
pub(super) fn warmed<T>(
    load: Load,
    play: impl AsyncFn(&Node, Load) -> io::Result<T>,
) -> io::Result<T> {
    libproc::run(async {
        once(load.warm_up(), &play).await?;
        once(load, &play).await
    })
}

/// Runs a pattern on a new node without a warm-up, for measurements of memory.
pub(super) fn cold<T>(
    load: Load,
    play: impl AsyncFn(&Node, Load) -> io::Result<T>,
) -> io::Result<T> {
    libproc::run(once(load, &play))
}

async fn once<T>(load: Load, play: &impl AsyncFn(&Node, Load) -> io::Result<T>) -> io::Result<T> {
    let node = Node::builder().workers(load.arbiters).bind("127.0.0.1:0").await?;
    let played = play(&node, load).await;
    node.shutdown().await;
    played
}

/// Measures the time from `start` until the process with the [`Finish`] has signalled the end.
pub(super) async fn timed<T>(
    finished: oneshot::Receiver<T>,
    start: impl FnOnce(),
) -> io::Result<(Took, T)> {
    let clock = Clock::start();
    start();
    let value = finished.await.map_err(io::Error::other)?;
    Ok((clock.stop(), value))
}

/// Measures wall-clock time, CPU time and memory.
pub(super) struct Clock {
    began: Instant,
    cpu: Duration,
}

impl Clock {
    pub(super) fn start() -> Clock {
        let cpu = processor_time();
        let began = Instant::now();
        Clock { began, cpu }
    }

    pub(super) fn stop(&self) -> Took {
        Took { elapsed: self.began.elapsed(), cpu: processor_time().saturating_sub(self.cpu) }
    }
}

/// Time and memory of an operation.
pub(super) struct Took {
    elapsed: Duration,
    cpu: Duration,
}

/// Returns the time per operation.
pub(super) fn each(took: &Took, count: u64) -> Each {
    let share = |time: Duration| time.as_nanos() as f64 / count as f64;
    Each { nanoseconds: share(took.elapsed), cpu: Some(share(took.cpu)) }
}

/// Signals the end of a pattern. Held by the process that completes it.
pub(super) struct Finish<T>(Option<oneshot::Sender<T>>);

impl<T> Finish<T> {
    pub(super) fn new() -> (Finish<T>, oneshot::Receiver<T>) {
        let (sender, finished) = oneshot::channel();
        (Finish(Some(sender)), finished)
    }

    /// Returns a value without effect, for the other processes of a pattern.
    pub(super) fn nobody() -> Finish<T> {
        Finish(None)
    }

    /// Ends the pattern with this result.
    pub(super) fn with(&mut self, value: T) {
        if let Some(sender) = self.0.take() {
            // An error means that the benchmark has stopped waiting.
            drop(sender.send(value));
        }
    }
}

/// Signals the end of a pattern after the last of several processes has called it.
#[derive(Clone)]
pub(super) struct Countdown(Arc<(AtomicU64, Mutex<Finish<()>>)>);

impl Countdown {
    pub(super) fn new(from: u64) -> (Countdown, oneshot::Receiver<()>) {
        let (finish, finished) = Finish::new();
        let shared = (AtomicU64::new(from), Mutex::new(finish));
        (Countdown(Arc::new(shared)), finished)
    }

    pub(super) fn down(&self) {
        if self.0.0.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.1.lock().with(());
        }
    }
}
