//! Timers: one ordered queue per process, one sleeping task per node.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use futures_util::future::Either;
use parking_lot::Mutex;
use small_code::SortedMap;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::envelope::Callback;
use crate::node::Node;
use crate::table::Handle;
use crate::task::either;

/// Identifies a pending timer, returned by [`Context::delay`](crate::Context::delay),
/// [`Context::after`](crate::Context::after) and [`Context::every`](crate::Context::every) so that it
/// can be cancelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer(pub(crate) Instant, pub(crate) u64);

/// The timers of one process. Not generic over the process type, so that it is compiled only once.
#[derive(Default)]
pub(crate) struct Timers {
    queue: SortedMap<Timer, Box<dyn Callback>>,
    next: u64,
    /// The earliest time at which the node will wake this process.
    armed: Option<Instant>,
    /// The pending run of each repeating timer, by the number that all its runs have.
    repeating: SortedMap<u64, Timer>,
}

impl Timers {
    /// Adds a timer. The flag is true if the node must be told to wake the process earlier.
    pub(crate) fn add(&mut self, due: Instant, work: Box<dyn Callback>) -> (Timer, bool) {
        let timer = Timer(due, self.new_number());
        self.queue.insert(timer, work);
        (timer, self.arm(due))
    }

    /// Returns the number for a new timer.
    pub(crate) fn new_number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Adds the next run of a repeating timer, all of whose runs have the same number. The flag is
    /// that of [`add`](Timers::add).
    pub(crate) fn repeat(
        &mut self,
        number: u64,
        due: Instant,
        work: Box<dyn Callback>,
    ) -> (Timer, bool) {
        let timer = Timer(due, number);
        self.queue.insert(timer, work);
        self.repeating.insert(number, timer);
        (timer, self.arm(due))
    }

    /// Returns true if the timer with this number has not been cancelled during its run.
    pub(crate) fn repeats(&self, number: u64) -> bool {
        self.repeating.contains_key(&number)
    }

    pub(crate) fn cancel(&mut self, timer: Timer) -> bool {
        let Some(next) = self.repeating.remove(&timer.1) else {
            return self.queue.remove(&timer).is_some();
        };
        self.queue.remove(&next);
        true
    }

    pub(crate) fn due(&mut self, now: Instant) -> Option<Box<dyn Callback>> {
        let entry = self.queue.first_entry()?;
        (entry.key().0 <= now).then(|| entry.remove())
    }

    /// Called after a wake-up. Returns the time of the next one if the node must be told.
    pub(crate) fn rearm(&mut self, now: Instant) -> Option<Instant> {
        if self.armed.is_some_and(|at| at <= now) {
            self.armed = None;
        }
        let Timer(at, _) = *self.queue.first_key_value()?.0;
        self.arm(at).then_some(at)
    }

    fn arm(&mut self, at: Instant) -> bool {
        let earlier = self.armed.is_none_or(|armed| at < armed);
        if earlier {
            self.armed = Some(at);
        }
        earlier
    }
}

/// Pending wake-ups of all processes of a node.
#[derive(Default)]
pub(crate) struct Alarms {
    heap: Mutex<BinaryHeap<Reverse<(Instant, Handle)>>>,
    earlier: Notify,
}

impl Alarms {
    pub(crate) fn set(&self, at: Instant, process: Handle) {
        let mut heap = self.heap.lock();
        let first = heap.peek().is_none_or(|Reverse((first, _))| at < *first);
        heap.push(Reverse((at, process)));
        drop(heap);
        if first {
            self.earlier.notify_one();
        }
    }

    /// Returns the number of pending wake-ups.
    pub(crate) fn len(&self) -> usize {
        self.heap.lock().len()
    }

    fn first(&self) -> Option<Instant> {
        self.heap.lock().peek().map(|Reverse((at, _))| *at)
    }

    fn due(&self, now: Instant) -> Option<Handle> {
        let mut heap = self.heap.lock();
        let Reverse((at, _)) = heap.peek()?;
        if *at > now {
            return None;
        }
        heap.pop().map(|Reverse((_, process))| process)
    }

    /// Wakes processes when their timers are due, until `node` is shut down.
    pub(crate) async fn run(node: Node) {
        let alarms = node.alarms();
        let mut down = node.down();
        loop {
            while let Some(process) = alarms.due(Instant::now()) {
                node.wake(process);
            }
            let first = alarms.first();
            let due = async {
                match first {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            let changed = either(alarms.earlier.notified(), due);
            if let Either::Left(_) = either(down.wait_for(|down| *down), changed).await {
                return;
            }
        }
    }
}
