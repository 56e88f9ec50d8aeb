//! Workers that are added to a running node, and run only pinned processes. Such a process may block its thread.

use std::panic::catch_unwind;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use actix_rt::Arbiter;

use super::Worker;
use super::pool::{Pool, WorkerShared};
use crate::node::Node;
use crate::task::spawn_task;

/// Starts a worker on a new thread, and returns its number for [`Node::spawn_pinned`]. Call it from a process of a node
/// without substitutes. `None`: the node has no reserved worker, as in a simulation, or no thread can be started.
pub fn add_dedicated_worker(node: &Node) -> Option<usize> {
    let pool = node.pool();
    if pool.reserved.load(Ordering::Relaxed) == 0 || pool.worker_count() >= usize::from(u16::MAX) {
        return None;
    }
    let arbiter = catch_unwind(Arbiter::new).ok()?;
    let mut workers = pool.workers.lock();
    let (node, number) = (node.clone(), workers.len());
    workers.push(Arc::new(WorkerShared { is_dedicated: true, ..WorkerShared::default() }));
    drop(workers);
    let start = move || {
        spawn_task(async move {
            Worker::new(node.clone(), number).await;
            // The waker of the worker would keep the file descriptors of its runtime open.
            let handled = node.pool().shared(number).handled.load(Ordering::Relaxed).into();
            let ended = WorkerShared { is_dedicated: true, handled, ..WorkerShared::default() };
            node.pool().workers.lock()[number] = Arc::new(ended);
            Arbiter::current().stop();
        })
    };
    arbiter.spawn_fn(start).then_some(number)
}

/// Lets the node drain and shut down without the processes of a dedicated worker. Its thread ends with the last one.
pub fn abandon_worker(node: &Node, number: usize) {
    let shared = node.pool().shared(number);
    shared.is_abandoned.store(true, Ordering::SeqCst);
    node.pool().wake(&shared);
}

impl Pool {
    /// Returns the abandoned workers, counted from one as in mailboxes.
    pub(crate) fn abandoned(&self) -> Vec<u16> {
        let workers = self.workers.lock();
        let numbered = (1..=u16::MAX).zip(workers.iter());
        numbered.filter(|(_, it)| it.is_abandoned.load(Ordering::SeqCst)).map(|it| it.0).collect()
    }
}

impl Worker {
    /// Returns true if this worker was abandoned, and its processes have ended.
    #[inline]
    pub(super) fn is_retired(&self) -> bool {
        self.local.shared.is_abandoned.load(Ordering::SeqCst)
            && self.local.settled.borrow().is_empty()
    }
}
