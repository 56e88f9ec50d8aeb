//! The process table of a node. Slots are reused but never freed; a generation number tells their
//! processes apart.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;
use spin::mutex::{SpinMutex, SpinMutexGuard};
use spin::relax::Yield;

use crate::message_queue::{AnyQueue, CapacityClass};
use crate::pid::Upid;
use crate::process::{Kind, Run};
use crate::turn::Cost;
use crate::waiters::Waiters;

/// Slots per page. A node allocates at least one page.
const PAGE: usize = 64;
/// Number of segments. Each segment has twice as many pages as the one before, which covers every
/// `u32` index.
const SEGMENTS: usize = 25;

/// Number of ended processes whose names are remembered, see `recently_ended`.
const REMEMBERED_NAMES: usize = 1024;

/// Identifies a process by its slot in the node's table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Handle {
    pub(crate) index: u32,
    /// Number of processes the slot has hosted, including this one. Never 0.
    pub(crate) generation: u32,
}

impl Handle {
    #[inline]
    pub(crate) fn pack(self) -> u64 {
        (u64::from(self.generation) << 32) | u64::from(self.index)
    }

    #[inline]
    pub(crate) fn unpack(packed: u64) -> Option<Handle> {
        let handle = Handle { index: packed as u32, generation: (packed >> 32) as u32 };
        (handle.generation > 0).then_some(handle)
    }
}

/// A table slot: a mailbox, and the process itself while no worker runs it.
#[derive(Default)]
pub(crate) struct Slot(pub(crate) SpinMutex<Mailbox, Yield>);

/// A locked mailbox. Locked briefly, and never while user code runs.
pub(crate) type Opened<'a> = SpinMutexGuard<'a, Mailbox, Yield>;

/// Whether a process is about to get a turn.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Scheduled {
    /// The next message schedules it.
    #[default]
    No,
    /// It is in a run queue, or has its turn.
    Yes,
    /// Its `async` handler waits. Only a wake-up or a stop schedules it.
    Awaiting,
}

/// The message queue and scheduling state of a process, and the process itself.
#[derive(Default)]
pub(crate) struct Mailbox {
    pub(crate) generation: u32,
    /// Uptime of the node in seconds when the process was spawned.
    pub(crate) born_s: u32,
    /// Worker the process is pinned to, counted from one. 0: any worker may run it.
    pub(crate) pinned: u16,
    pub(crate) scheduled: Scheduled,
    /// `Actor::started` has not run yet.
    pub(crate) fresh: bool,
    /// A timer of the process is due.
    pub(crate) woken: bool,
    /// False once the process has ended. Messages are then refused.
    pub(crate) alive: bool,
    /// Mean handling time per message, from timed turns.
    pub(crate) cost: Cost,
    /// Capacity that the message queue keeps while it is empty.
    pub(crate) capacity_class: CapacityClass,
    pub(crate) kind: Option<&'static Kind>,
    /// `None` while no messages are queued, unless the process was active recently.
    pub(crate) queue: Option<Box<dyn AnyQueue>>,
    pub(crate) body: Option<Box<dyn Run + Send>>,
    pub(crate) upid: Option<Upid>,
    /// Total duration of the process's turns in nanoseconds. Short turns are estimated by sampling.
    pub(crate) busy_ns: u64,
    /// Number of messages handled.
    pub(crate) handled: u64,
    pub(crate) waiters: Waiters,
}

impl Mailbox {
    /// Initializes the mailbox for a new process. Reuses the message queue and body that the
    /// previous process left, if any.
    #[inline]
    pub(crate) fn begin(&mut self, generation: u32, kind: &'static Kind, upid: Upid, born_s: u32) {
        self.generation = generation;
        self.born_s = born_s;
        self.pinned = 0;
        self.scheduled = Scheduled::Yes;
        self.fresh = true;
        self.woken = false;
        self.alive = true;
        self.cost = Cost::default();
        self.capacity_class = CapacityClass::Zero;
        self.kind = Some(kind);
        self.upid = Some(upid);
        self.busy_ns = 0;
        self.handled = 0;
        self.waiters = Waiters::None;
    }

    /// Returns true if the process waits for a turn, and is not pinned.
    #[inline]
    pub(crate) fn awaits_any_worker(&self) -> bool {
        self.scheduled == Scheduled::Yes && self.pinned == 0 && self.body.is_some()
    }

    /// Lets the process get a turn although its `async` handler waits.
    pub(crate) fn interrupt_wait(&mut self) {
        if self.scheduled == Scheduled::Awaiting {
            self.scheduled = Scheduled::No;
        }
    }

    /// Stores a process in the allocation that another one of its type left, or in a new one.
    #[inline]
    pub(crate) fn store_body<B: Run + Send>(&mut self, body: B) {
        let left = self.body.as_mut().map(|left| &mut **left as &mut dyn Any);
        match left.and_then(|left| left.downcast_mut()) {
            Some(left) => *left = body,
            None => self.body = Some(Box::new(body)),
        }
    }

    /// Number of queued messages, including those that connections hold back for this process.
    pub(crate) fn len(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.len()) + self.waiters.held()
    }
}

type Page = OnceLock<Box<[Slot; PAGE]>>;

/// Number of pages that are found without their segment: those of the first 1,024 processes.
const NEAR: usize = 16;

pub(crate) struct Table {
    near: [Page; NEAR],
    segments: [OnceLock<Box<[Page]>>; SEGMENTS],
    top: AtomicU32,
    free: Mutex<Vec<u32>>,
    /// Slots of recently ended processes that had a name. They are not reused yet, because queued
    /// messages identify their sender by slot.
    recently_ended: Mutex<VecDeque<u32>>,
}

impl Table {
    pub(crate) fn new() -> Table {
        Table {
            near: [const { OnceLock::new() }; NEAR],
            segments: [const { OnceLock::new() }; SEGMENTS],
            top: AtomicU32::new(0),
            free: Mutex::default(),
            recently_ended: Mutex::default(),
        }
    }

    /// Returns the slot at `index` if it was ever used.
    #[inline]
    pub(crate) fn slot(&self, index: u32) -> Option<&Slot> {
        if let Some(page) = self.near.get(index as usize / PAGE) {
            return page.get()?.get(index as usize % PAGE);
        }
        let (segment, page) = place(index);
        let pages = self.segments.get(segment)?.get()?;
        pages.get(page)?.get()?.get(index as usize % PAGE)
    }

    /// Takes a free slot for a new process.
    ///
    /// # Panics
    /// If 2^31 processes are alive on the node.
    pub(crate) fn take(&self) -> u32 {
        if let Some(index) = self.free.lock().pop() {
            return index;
        }
        let index = self.top.fetch_add(1, Ordering::Relaxed);
        let slots = || Box::new(std::array::from_fn(|_| Slot::default()));
        if let Some(page) = self.near.get(index as usize / PAGE) {
            page.get_or_init(slots);
            return index;
        }
        let (segment, page) = place(index);
        assert!(segment < SEGMENTS, "a node has room for 2^31 processes");
        let pages = || (0..1 << segment).map(|_| Page::new()).collect();
        self.segments[segment].get_or_init(pages)[page].get_or_init(slots);
        index
    }

    /// Frees a slot.
    pub(crate) fn give_back(&self, index: u32) {
        self.free.lock().push(index);
    }

    /// Frees a slot after [`REMEMBERED_NAMES`] further named processes have ended.
    pub(crate) fn free_later(&self, index: u32) {
        let mut recently_ended = self.recently_ended.lock();
        recently_ended.push_back(index);
        let rested = (recently_ended.len() > REMEMBERED_NAMES).then(|| recently_ended.pop_front());
        drop(recently_ended);
        if let Some(index) = rested.flatten() {
            self.give_back(index);
        }
    }

    /// Returns every slot that was ever used.
    pub(crate) fn slots(&self) -> impl Iterator<Item = (u32, &Slot)> {
        (0..self.used()).filter_map(|index| Some((index, self.slot(index)?)))
    }

    /// Returns the highest index ever used, plus one.
    pub(crate) fn used(&self) -> u32 {
        self.top.load(Ordering::Relaxed)
    }
}

/// Returns segment and page of an index. Segment `k` holds `1 << k` pages.
#[inline]
fn place(index: u32) -> (usize, usize) {
    let from_one = index / PAGE as u32 + 1;
    let segment = from_one.ilog2();
    (segment as usize, (from_one - (1 << segment)) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_indices_map_to_distinct_pages() {
        let page = |page: u32| place(page * PAGE as u32);
        assert_eq!(place(PAGE as u32 - 1), (0, 0));
        assert_eq!([page(1), page(2), page(3)], [(1, 0), (1, 1), (2, 0)]);
        assert_eq!([page(6), page(7)], [(2, 3), (3, 0)]);
        assert!(place((1 << 31) - 1).0 < SEGMENTS + 1);
    }

    #[test]
    fn slot_size_is_limited() {
        // An idle process needs this slot, its body, a 48-byte address and an entry in the table of
        // names. `tepui bench actors --patterns memory-linked` measures the total.
        assert!(size_of::<Slot>() <= 104);
    }

    #[test]
    fn freed_slot_is_reused() {
        let table = Table::new();
        let first = table.take();
        table.give_back(first);
        assert_eq!(table.take(), first);
        assert!(table.slot(first).is_some());
    }
}
