//! The processes that wait for a turn on one worker.

use crate::raw::Ring;

/// Maximum capacity of an empty queue, in entries: 64 KiB.
const KEPT: usize = 16_384;

/// The run queue of a worker.
///
/// Busy processes, whose turns are long, wait separately. The others run first, and then use at
/// most as much time as the busy ones. So a process with little to do answers after one turn of a
/// busy process, not after a turn of each.
#[derive(Default)]
pub(super) struct RunQueue {
    quick: Ring<u32>,
    busy: Ring<u32>,
    /// Time that quick processes may use before the next turn of a busy one, as a number of cheap
    /// messages.
    ahead: usize,
    /// The process that runs comes from the queue of busy ones.
    runs_busy: bool,
}

impl RunQueue {
    #[inline(always)]
    pub(super) fn push(&mut self, process: u32) {
        self.quick.push_back(process);
    }

    pub(super) fn push_busy(&mut self, process: u32) {
        self.busy.push_back(process);
    }

    /// Returns the next process, and true if it comes from the queue of busy ones. `spent` is the
    /// duration of the previous turn, as a number of cheap messages.
    #[inline]
    pub(super) fn pop(&mut self, spent: usize) -> Option<(u32, bool)> {
        let was_busy = std::mem::take(&mut self.runs_busy);
        if self.busy.is_empty() {
            return Some((self.quick.pop_front()?, false));
        }
        self.ahead = match was_busy {
            true => spent,
            false => self.ahead.saturating_sub(spent),
        };
        self.pop_either()
    }

    #[cold]
    #[inline(never)]
    fn pop_either(&mut self) -> Option<(u32, bool)> {
        let quick = match self.ahead {
            0 => None,
            _ => self.quick.pop_front(),
        };
        if let Some(process) = quick {
            return Some((process, false));
        }
        self.runs_busy = true;
        Some((self.busy.pop_front()?, true))
    }

    pub(super) fn len(&self) -> usize {
        self.quick.len() + self.busy.len()
    }

    /// Returns the only process, if there is exactly one.
    pub(super) fn only(&self) -> Option<u32> {
        let mut all = self.busy.iter().chain(self.quick.iter());
        all.next().copied().filter(|_| all.next().is_none())
    }

    /// Removes half of the processes, rounded down, without those for which `stays` is true. Busy
    /// ones are removed first, each part from its end.
    pub(super) fn split(&mut self, stays: impl Fn(u32) -> bool) -> Vec<u32> {
        let half = self.len() / 2;
        let mut taken = Vec::new();
        let mut left = half;
        for queue in [&mut self.busy, &mut self.quick] {
            let most = left.min(queue.len());
            left -= most;
            for &process in queue.split_off(queue.len() - most).iter() {
                match stays(process) {
                    true => queue.push_back(process),
                    false => taken.push(process),
                }
            }
        }
        taken
    }

    pub(super) fn clear(&mut self) {
        self.quick.clear();
        self.busy.clear();
    }

    /// Frees the capacity that a burst has left.
    #[inline]
    pub(super) fn trim(&mut self) {
        for queue in [&mut self.quick, &mut self.busy] {
            if queue.is_empty() && queue.capacity() > KEPT {
                std::hint::cold_path();
                *queue = Ring::default();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_process_waits_for_one_busy_one() {
        let mut queue = RunQueue::default();
        (100..1100).for_each(|process| queue.push_busy(process));
        let mut spent = 0;
        for quick in 0..10 {
            queue.push(quick);
            let mut waited = 0;
            while let Some((busy, true)) = queue.pop(spent) {
                queue.push_busy(busy);
                spent = 2000;
                waited += spent;
            }
            assert!(waited <= 2000, "waited for {waited}");
            spent = 1;
        }
    }

    #[test]
    fn quick_processes_leave_half_of_the_time_to_busy_ones() {
        let mut queue = RunQueue::default();
        queue.push_busy(100);
        let (mut quick, mut busy, mut spent) = (0, 0, 0);
        for _ in 0..10_000 {
            queue.push(1);
            let (process, is_busy) = queue.pop(spent).expect("one is always ready");
            if is_busy {
                queue.push_busy(process);
                spent = 500;
                busy += spent;
            } else {
                spent = 5;
                quick += spent;
            }
        }
        assert!(busy.abs_diff(quick) <= 500, "{quick} and {busy}");
    }

    #[test]
    fn half_of_the_queue_is_given_away_busy_ones_first() {
        let mut queue = RunQueue::default();
        (1..=4).for_each(|process| queue.push(process));
        (100..=103).for_each(|process| queue.push_busy(process));
        assert_eq!(queue.split(|process| process == 101), [100, 102, 103]);
        assert_eq!(queue.only(), None);
        assert_eq!(queue.split(|_| false), [101, 4]);
        assert_eq!(queue.len(), 3);
        queue.clear();
        queue.push_busy(7);
        assert_eq!(queue.only(), Some(7));
        assert!(queue.split(|_| false).is_empty());
    }
}
