//! Exchanges work with the other threads of a node: takes jobs that they have left, gives processes
//! to workers that have nothing to do, and sleeps when there is no work.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task;

use super::pool::{Job, Pinned, WorkerShared};
use super::{PINNED, Worker, taken};

/// Maximum number of jobs for any worker that a worker without work takes at once.
const TAKEN_MAX: usize = 64;
/// Maximum capacity that the empty queue of injected jobs keeps, in entries: 256 KiB.
const QUEUE_KEPT: usize = 16_384;

/// What a worker does when its run queue is empty.
pub(super) enum Idle {
    /// It has found work.
    Work,
    /// It sleeps until another thread wakes it.
    Sleep,
    /// It ends, because the node is over or has abandoned it.
    End,
}

impl Worker {
    /// Takes work that other threads have left, first that for this worker only. If there is none,
    /// marks the worker as sleeping.
    #[inline]
    pub(super) fn idle(&self, cx: &task::Context<'_>) -> Idle {
        // The only worker of a node is usually still marked, so other threads wake it for all later work.
        let is_marked = self.local.shared.sleeping.load(Ordering::SeqCst);
        if is_marked && !self.has_jobs() && !self.local.node.is_over() && !self.is_retired() {
            self.local.asleep.set(true);
            return Idle::Sleep;
        }
        if self.has_jobs() && (self.take_pinned() > 0 || self.take_injected(TAKEN_MAX) > 0) {
            return Idle::Work;
        }
        if self.local.node.is_over() || self.is_retired() {
            return Idle::End;
        }
        self.sleep(cx)
    }

    /// Returns true if other threads have left work that this worker may do.
    #[inline]
    fn has_jobs(&self) -> bool {
        let (local, pool) = (&self.local, self.local.node.pool());
        (!local.is_reserved && pool.injected_len.load(Ordering::SeqCst) > 0)
            || local.shared.pinned_len.load(Ordering::SeqCst) > 0
    }

    /// Marks the worker as sleeping, unless work has arrived in the meantime.
    fn sleep(&self, cx: &task::Context<'_>) -> Idle {
        let pool = self.local.node.pool();
        let shared = &self.local.shared;
        shared.waker.get_or_init(|| cx.waker().clone());
        let was_marked =
            shared.sleeping.load(Ordering::SeqCst) || shared.sleeping.swap(true, Ordering::SeqCst);
        if !was_marked {
            pool.sleeping.fetch_add(1, Ordering::SeqCst);
        }
        // `stop` and `abandon_worker` only wake workers that are marked as sleeping, so they may have missed this one.
        let called = self.has_jobs() || self.local.node.is_over() || self.is_retired();
        if !called {
            self.local.asleep.set(true);
            return Idle::Sleep;
        }
        if shared.sleeping.swap(false, Ordering::SeqCst) {
            pool.sleeping.fetch_sub(1, Ordering::SeqCst);
        }
        Idle::Work
    }

    /// Takes up to `most` jobs that any worker may do, at most half of them. Returns their number.
    pub(super) fn take_injected(&self, most: usize) -> usize {
        let pool = self.local.node.pool();
        if self.local.is_reserved || pool.injected_len.load(Ordering::SeqCst) == 0 {
            return 0;
        }
        let mut injected = pool.injected.lock();
        let taken = most.min(injected.len().div_ceil(2));
        if taken == 0 {
            return 0;
        }
        let jobs: Vec<Job> = (0..taken).map_while(|_| injected.pop_front()).collect();
        trim(&mut injected);
        drop(injected);
        pool.injected_len.fetch_sub(taken, Ordering::SeqCst);
        for job in jobs {
            match job {
                Job::Turn(index) => self.local.push(index),
                Job::Call(call) => call(),
            }
        }
        taken
    }

    /// Takes the jobs that were sent to this worker. Returns their number.
    pub(super) fn take_pinned(&self) -> usize {
        let shared = &self.local.shared;
        if shared.pinned_len.load(Ordering::SeqCst) == 0 {
            return 0;
        }
        let jobs = std::mem::take(&mut *shared.pinned.lock());
        let taken = jobs.len();
        shared.pinned_len.fetch_sub(taken, Ordering::SeqCst);
        for job in jobs {
            match job {
                Pinned::Turn(index) => self.local.push(index | PINNED),
                Pinned::Given(index) => self.local.push(index),
                Pinned::Call(call) => call(),
                Pinned::Install(index, make) => {
                    let body = taken::create(make);
                    self.local.settled.borrow_mut().insert(index, body);
                    self.local.push(index | PINNED);
                }
            }
        }
        taken
    }

    /// Moves a process from the reserved worker to any other one, or the other way round.
    #[cold]
    pub(super) fn hand_over(&self, index: u32) {
        let pool = self.local.node.pool();
        match self.local.is_reserved {
            true => pool.inject(Job::Turn(index)),
            false => pool.give(&pool.shared(0), vec![index]),
        }
    }

    /// Gives half of the run queue to a sleeping worker if turns are expensive enough.
    #[inline]
    pub(super) fn share(&self) {
        if self.expensive {
            self.share_queue();
        }
    }

    #[cold]
    fn share_queue(&self) {
        let pool = self.local.node.pool();
        if self.local.is_reserved || pool.sleeping.load(Ordering::Relaxed) == 0 {
            return;
        }
        if self.local.queue.borrow().len() < 2 {
            return;
        }
        let Some(other) = pool.sleeper(|other| !Arc::ptr_eq(other, &self.local.shared)) else {
            return;
        };
        let given = self.local.queue.borrow_mut().split(|process| process & PINNED != 0);
        if !given.is_empty() {
            pool.give(&other, given);
        }
    }

    /// Moves the only queued process to a sleeping worker that serves fewer connections, because
    /// here it delays the sockets. Only worth it after a full slice: the next message sent from
    /// this thread brings the process back.
    pub(super) fn offload(&self) {
        let mut queue = self.local.queue.borrow_mut();
        if let Some(only) = queue.only()
            && only & PINNED == 0
            && let Some(other) = self.less_busy_worker()
        {
            self.local.node.pool().give(&other, vec![only]);
            queue.clear();
        }
    }

    /// Returns a sleeping worker that serves fewer connections than this one.
    pub(super) fn less_busy_worker(&self) -> Option<Arc<WorkerShared>> {
        let (pool, own) = (self.local.node.pool(), &self.local.shared);
        if self.local.is_reserved || pool.sleeping.load(Ordering::Relaxed) == 0 {
            return None;
        }
        let serves = own.serves.load(Ordering::Relaxed);
        pool.sleeper(|other| other.serves.load(Ordering::Relaxed) < serves)
    }
}

/// Frees the capacity that a burst left in an empty queue.
fn trim<T>(queue: &mut VecDeque<T>) {
    if queue.is_empty() && queue.capacity() > QUEUE_KEPT {
        *queue = VecDeque::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Node;

    #[test]
    fn worker_does_not_sleep_on_a_node_that_is_over() {
        let ran = crate::run_alone(async {
            let node = Node::bind("127.0.0.1:0").await?;
            let worker = Worker::new(node.clone(), 1);
            let cx = task::Context::from_waker(task::Waker::noop());
            node.shutdown().await;
            assert!(matches!(worker.sleep(&cx), Idle::Work));
            assert!(matches!(worker.idle(&cx), Idle::End));
            Ok(())
        });
        ran.expect("a port is free");
    }
}
