//! Starts a further worker when a handler blocks its thread, so that the handler delays only its own process.
//!
//! A thread cannot be interrupted, so its other work must not depend on it:
//!
//! - Its run queue is private. The queued processes are found in the table and scheduled again. Workers skip the
//!   duplicate entries.
//! - Deferred futures and promised answers are [movable](super::movable) tasks.
//! - Timers and sockets of tokio, and tasks of `tokio::spawn`, belong to the runtime of the watching thread.
//!
//! Pinned processes and futures that are not `Send` wait until the handler returns. Its worker then continues, and the
//! substitute is kept for the next time.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::runtime::Handle;

use super::Worker;
use super::movable::Tasks;
use super::pool::Job;
use crate::node::Node;
use crate::table::Mailbox;
use crate::task::spawn_task;

/// Interval at which workers are checked. A worker is blocked if two checks find it in the same slice.
const CHECK: Duration = Duration::from_millis(500);
/// Maximum number of substitutes. Each blocked thread keeps its stack, and may use a core.
const SUBSTITUTES_MAX: usize = 16;

struct Watched {
    number: usize,
    /// Counts the beginnings and the ends of slices, so it is odd during one.
    progress: Arc<AtomicU64>,
    /// Value of `progress` at the last check.
    seen: u64,
    is_blocked: bool,
}

/// Starts the workers from 1 to `count`, and keeps that many available until the node is shut down.
pub(crate) async fn keep_workers(node: Node, count: usize) {
    let (tasks, mut workers) = (Arc::<Tasks>::default(), Vec::<Watched>::new());
    while !node.is_over() {
        let blocked = workers.iter().filter(|worker| worker.is_blocked).count();
        while workers.len() < count + blocked.min(SUBSTITUTES_MAX) {
            workers.push(Watched::start(&node, workers.len() + 1, tasks.clone()));
        }
        tokio::time::sleep(CHECK).await;
        for worker in &mut workers {
            if worker.has_become_blocked() {
                node.pool().wake(&node.pool().shared(worker.number)); // only sleeping workers are given work
                reschedule(&node);
                tasks.wake_all();
            }
        }
    }
}

impl Watched {
    fn start(node: &Node, number: usize, tasks: Arc<Tasks>) -> Watched {
        let (progress, runtime) = (Arc::<AtomicU64>::default(), Handle::current());
        let watched = Watched { number, progress: progress.clone(), seen: 0, is_blocked: false };
        super::on_new_thread(node, move |node| {
            tasks.join(number);
            let polled = poll_fn(move |cx| tasks.poll(number, cx));
            spawn_task(counted(polled, progress.clone(), runtime.clone()));
            spawn_task(counted(Worker::new(node, number), progress, runtime));
        });
        watched
    }

    fn has_become_blocked(&mut self) -> bool {
        let before = std::mem::replace(&mut self.seen, self.progress.load(Relaxed));
        let is_blocked = before == self.seen && before % 2 == 1;
        !std::mem::replace(&mut self.is_blocked, is_blocked) && is_blocked
    }
}

/// Runs `work` with the timers and sockets of `runtime`, and counts its slices.
async fn counted(work: impl Future<Output = ()>, progress: Arc<AtomicU64>, runtime: Handle) {
    let mut work = pin!(work);
    poll_fn(|cx| {
        let (_entered, before) = (runtime.enter(), progress.load(Relaxed));
        progress.store(before + 1, Relaxed);
        let polled = work.as_mut().poll(cx);
        progress.store(before + 2, Relaxed);
        polled
    })
    .await;
}

/// Offers each queued process to all workers, and logs the running ones.
fn reschedule(node: &Node) {
    let mut running = Vec::new();
    for (index, slot) in node.table().slots() {
        let mailbox = slot.0.lock();
        if mailbox.awaits_any_worker() {
            drop(mailbox);
            node.pool().inject(Job::Turn(index));
        } else if let Mailbox { alive: true, pinned: 0, body: None, upid: Some(upid), .. } =
            &*mailbox
        {
            running.push(upid.id().to_owned());
        }
    }
    node.pool().wake_one();
    tracing::warn!(
        ?running,
        "a handler or a future blocks its thread: other work moves to another thread"
    );
}
