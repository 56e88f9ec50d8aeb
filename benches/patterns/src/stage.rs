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
pub(crate) const WARM_UP: f64 = 0.1;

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

    pub(crate) fn warm_up(self) -> Load {
        Load { scale: self.scale * WARM_UP, ..self }
    }
}

/// Runs a pattern on a new node, first briefly as a warm-up, then completely. Returns the result of
/// the second run.
///
/// # Errors
/// Fails if the node cannot be started, or the pattern fails.
pub fn warmed<T>(load: Load, play: impl AsyncFn(&Node, Load) -> io::Result<T>) -> io::Result<T> {
    libproc::run(async {
        once(load.warm_up(), &play).await?;
        once(load, &play).await
    })
}

/// Runs a pattern on a new node without a warm-up, for measurements of memory.
pub(crate) fn cold<T>(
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
pub(crate) async fn timed<T>(
    finished: oneshot::Receiver<T>,
    start: impl FnOnce(),
) -> io::Result<(Took, T)> {
    let clock = Clock::start();
    start();
    let value = finished.await.map_err(io::Error::other)?;
    Ok((clock.stop(), value))
}

/// Measures wall-clock time and CPU time.
pub struct Clock {
    began: Instant,
    cpu: Duration,
}

impl Clock {
    /// Begins a measurement.
    pub fn start() -> Clock {
        let cpu = processor_time();
        let began = Instant::now();
        Clock { began, cpu }
    }

    /// Returns the times since the start.
    pub fn stop(&self) -> Took {
        Took { elapsed: self.began.elapsed(), cpu: processor_time().saturating_sub(self.cpu) }
    }
}

/// Wall-clock time and CPU time of an operation.
pub struct Took {
    elapsed: Duration,
    cpu: Duration,
}

/// Returns the time per operation.
pub fn each(took: &Took, count: u64) -> Each {
    let share = |time: Duration| time.as_nanos() as f64 / count as f64;
    Each { nanoseconds: share(took.elapsed), cpu: Some(share(took.cpu)) }
}

/// Signals the end of a pattern. Held by the process that completes it.
pub(crate) struct Finish<T>(Option<oneshot::Sender<T>>);

impl<T> Finish<T> {
    pub(crate) fn new() -> (Finish<T>, oneshot::Receiver<T>) {
        let (sender, finished) = oneshot::channel();
        (Finish(Some(sender)), finished)
    }

    /// Returns a value without effect, for the other processes of a pattern.
    pub(crate) fn nobody() -> Finish<T> {
        Finish(None)
    }

    /// Ends the pattern with this result.
    pub(crate) fn with(&mut self, value: T) {
        if let Some(sender) = self.0.take() {
            // An error means that the benchmark has stopped waiting.
            drop(sender.send(value));
        }
    }
}

/// Signals the end of a pattern after the last of several processes has called it.
#[derive(Clone)]
pub(crate) struct Countdown(Arc<(AtomicU64, Mutex<Finish<()>>)>);

impl Countdown {
    pub(crate) fn new(from: u64) -> (Countdown, oneshot::Receiver<()>) {
        let (finish, finished) = Finish::new();
        let shared = (AtomicU64::new(from), Mutex::new(finish));
        (Countdown(Arc::new(shared)), finished)
    }

    pub(crate) fn down(&self) {
        if self.0.0.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.1.lock().with(());
        }
    }
}
