//! Slots and message queues of ended processes, kept for the next processes of the same worker.

use std::any::TypeId;

use crate::message_queue::{AnyQueue, CapacityClass};
use crate::process::Kind;

/// Maximum free slots kept per process kind. Each holds a message queue of at most 1 KiB and a body
/// of at most 512 bytes.
const SLOTS_MAX: usize = 1024;
const KINDS_MAX: usize = 4;
/// Maximum empty message queues kept per protocol, of at most 1 KiB each.
const QUEUES_MAX: usize = 1024;
const PROTOCOLS_MAX: usize = 4;

/// Slots and message queues left by ended processes of one worker. Reusing them takes no lock and
/// rarely allocates, which matters when processes are short-lived.
#[derive(Default)]
pub(crate) struct SlotPool {
    /// Free slots by body type, most recently used type first.
    slots: Vec<(TypeId, Vec<u32>)>,
    /// Empty queues by protocol, most recently used protocol first.
    queues: Vec<(TypeId, Vec<Box<dyn AnyQueue>>)>,
}

impl SlotPool {
    #[inline]
    pub(crate) fn take_slot(&mut self, kind: &Kind) -> Option<u32> {
        of(&mut self.slots, kind.body)?.pop()
    }

    /// Keeps the slot of an ended process. Returns slots that exceed the limits.
    #[inline]
    pub(crate) fn keep_slot(&mut self, kind: &Kind, index: u32) -> Vec<u32> {
        match of(&mut self.slots, kind.body) {
            Some(slots) if slots.len() < SLOTS_MAX => {
                slots.push(index);
                Vec::new()
            }
            Some(_) => vec![index],
            None => self.add_kind(kind, index),
        }
    }

    #[cold]
    fn add_kind(&mut self, kind: &Kind, index: u32) -> Vec<u32> {
        let full = self.slots.len() == KINDS_MAX;
        let least = full.then(|| self.slots.pop()).flatten();
        self.slots.insert(0, (kind.body, vec![index]));
        least.map(|(_, slots)| slots).unwrap_or_default()
    }

    pub(crate) fn take_queue(&mut self, kind: &Kind) -> Option<Box<dyn AnyQueue>> {
        of(&mut self.queues, kind.protocol)?.pop()
    }

    /// Keeps a queue if it is empty, small and within the limits, and returns it otherwise.
    pub(crate) fn keep_queue(&mut self, queue: Box<dyn AnyQueue>) -> Option<Box<dyn AnyQueue>> {
        if queue.len() > 0 || queue.room() != CapacityClass::Small {
            return Some(queue);
        }
        let protocol = queue.protocol();
        if of(&mut self.queues, protocol).is_none() {
            if self.queues.len() == PROTOCOLS_MAX {
                self.queues.pop();
            }
            self.queues.insert(0, (protocol, Vec::new()));
        }
        match of(&mut self.queues, protocol) {
            Some(queues) if queues.len() < QUEUES_MAX => queues.push(queue),
            _ => return Some(queue),
        }
        None
    }
}

/// Returns the list for a type and moves it to the front.
#[inline]
fn of<T>(all: &mut [(TypeId, Vec<T>)], of: TypeId) -> Option<&mut Vec<T>> {
    let at = all.iter().position(|(id, _)| *id == of)?;
    if at > 0 {
        all.swap(0, at);
    }
    Some(&mut all[0].1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::overflow::Overflow;
    use crate::process::queue_for_one;
    use crate::protocol::MessageTable;

    crate::protocol! {
        /// Has no messages.
        protocol One {}
    }

    crate::protocol! {
        /// Has no messages either.
        protocol Other {}
    }

    fn kind<P: MessageTable>() -> Kind {
        Kind {
            name: || "",
            capacity: 1,
            overflow: Overflow::Reject,
            is_heartbeat: false,
            messages: &[],
            protocol: TypeId::of::<P>(),
            body: TypeId::of::<P>(),
            queue: queue_for_one::<P>,
        }
    }

    #[test]
    fn queues_are_reused_for_same_protocol_only() {
        let mut pool = SlotPool::default();
        assert!(pool.keep_queue(queue_for_one::<One>()).is_none());
        assert!(pool.take_queue(&kind::<Other>()).is_none());
        let queue = pool.take_queue(&kind::<One>());
        assert!(queue.is_some_and(|queue| queue.protocol() == TypeId::of::<One>()));
        assert!(pool.take_queue(&kind::<One>()).is_none());
    }

    #[test]
    fn slot_pool_is_limited() {
        let mut pool = SlotPool::default();
        let kind = kind::<One>();
        let refused = (0..2 * SLOTS_MAX as u32).flat_map(|index| pool.keep_slot(&kind, index));
        assert_eq!(refused.count(), SLOTS_MAX);
        let queues = (0..2 * QUEUES_MAX).map(|_| queue_for_one::<One>());
        let refused = queues.filter_map(|queue| pool.keep_queue(queue));
        assert_eq!(refused.count(), QUEUES_MAX);
    }
}
