//! Limits the capacity that empty message queues keep.

use std::collections::VecDeque;

use super::pool::LocalWorker;
use crate::message_queue::CapacityClass;
use crate::table::Scheduled;

/// Maximum processes per worker whose empty queue keeps up to 1 KiB, 64 KiB or 1 MiB: about 9 MiB
/// in total.
const KEPT_SMALL: usize = 1024;
const KEPT_LARGE: usize = 64;
const KEPT_HUGE: usize = 4;

/// Processes of a worker whose empty message queues keep their capacity because they had a turn
/// recently. An active process does not allocate per message, and an idle one holds no memory.
#[derive(Default)]
pub(super) struct IdleQueues {
    small: VecDeque<u32>,
    large: VecDeque<u32>,
    huge: VecDeque<u32>,
}

impl IdleQueues {
    /// Lets a process keep the capacity of its queue. The process that has kept its queue longest
    /// gives it to the slot pool.
    pub(super) fn add(&mut self, worker: &LocalWorker, index: u32, capacity_class: CapacityClass) {
        let (queues, most) = match capacity_class {
            CapacityClass::Zero => return,
            CapacityClass::Small => (&mut self.small, KEPT_SMALL),
            CapacityClass::Large => (&mut self.large, KEPT_LARGE),
            CapacityClass::Huge => (&mut self.huge, KEPT_HUGE),
        };
        queues.push_back(index);
        if queues.len() <= most {
            return;
        }
        let oldest = queues.pop_front().and_then(|index| worker.node().table().slot(index));
        let Some(slot) = oldest else { return };
        let mut mailbox = slot.0.lock();
        if mailbox.capacity_class != capacity_class {
            return; // the slot has a new process, or the process is in another class
        }
        mailbox.capacity_class = CapacityClass::Zero;
        if mailbox.scheduled != Scheduled::No {
            return; // it is added again after its turn
        }
        let queue = mailbox.queue.take();
        drop(mailbox);
        if let Some(queue) = queue {
            let rest = worker.slot_pool().keep_queue(queue);
            drop(rest);
        }
    }
}
