//! Delayed posts and steps in the journal. Each has a reminder with its name, which says when it is due.

use super::Journal;
use crate::scheduled::{Scheduled, Task};
use crate::timing::{self, Delay, Timing};

/// A timer that was due when it was listed. Sorts by time, and then by creation.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DueTimer {
    pub(crate) due_ms: u64,
    sequence: u64,
    pub(crate) name: String,
    /// True if this instance has counted its next attempt.
    pub(crate) is_counted: bool,
}

impl Journal {
    pub(crate) fn scheduled(&self, name: &str) -> Option<&Scheduled> {
        self.record.scheduled.get(name)
    }

    /// Returns the size of all delayed posts and steps in bytes, without those for which `is_replaced` returns true.
    pub(crate) fn scheduled_bytes(&self, is_replaced: impl Fn(&str) -> bool) -> usize {
        // The result of a step may have any size, and is only stored until its method runs.
        let is_leaving = |name: &str, scheduled: &Scheduled| {
            matches!(scheduled.task, Task::Post { .. })
                && self.record.timings.get(name).is_some_and(|it| it.delay.length_ms == 0)
        };
        let all = self.record.scheduled.iter();
        let kept = all.filter(|(name, it)| !is_replaced(name) && !is_leaving(name, it));
        kept.map(|(name, scheduled)| name.len() + scheduled.size()).sum()
    }

    /// Sets a delayed post or a step. `None` removes it.
    pub(crate) fn schedule(&mut self, name: &str, scheduled: Option<(Scheduled, Delay)>) {
        let (scheduled, delay) = scheduled.unzip();
        let is_set = scheduled.is_some();
        let before = match scheduled {
            Some(scheduled) => self.record.scheduled.insert(name.to_owned(), scheduled),
            None => self.record.scheduled.remove(name),
        };
        if is_set || before.is_some() {
            self.length += 1;
            self.begun.scheduled.push((name.to_owned(), before));
            self.remind(name, delay);
        }
    }

    /// Returns the time from which all delays of the current handler count.
    pub(crate) fn handler_time(&mut self, now_ms: impl FnOnce() -> u64) -> u64 {
        *self.begun.time_ms.get_or_insert_with(now_ms)
    }

    /// Returns true if the record describes more timers than it has due times.
    pub(crate) fn lacks_due_time(&self) -> bool {
        self.record.scheduled.len().max(self.record.timings.len()) > self.record.reminders.len()
    }

    fn sequence_of(&self, name: &str) -> u64 {
        self.record.timings.get(name).map_or(0, |timing| timing.sequence)
    }

    /// Returns the timers that are due, in the order in which they run.
    pub(crate) fn due_timers(&self, now_ms: u64) -> Vec<DueTimer> {
        let due = self.record.reminders.iter().filter(|(_, due_ms)| **due_ms <= now_ms);
        let timer = |(name, &due_ms): (&String, &u64)| DueTimer {
            due_ms,
            sequence: self.sequence_of(name),
            name: name.clone(),
            is_counted: false,
        };
        let mut timers: Vec<DueTimer> = due.map(timer).collect();
        timers.sort_unstable();
        timers
    }

    /// Returns false if a timer was cancelled or replaced since it was listed.
    pub(crate) fn is_current(&self, timer: &DueTimer) -> bool {
        self.record.reminders.contains_key(&timer.name)
            && self.sequence_of(&timer.name) == timer.sequence
    }

    /// Returns the number of attempts that was passed to [`attempt_again`](Journal::attempt_again).
    pub(crate) fn failures_of(&self, name: &str) -> u32 {
        self.record.panics.get(name).copied().unwrap_or(0)
    }

    /// Returns [`Timing::attempts`].
    pub(crate) fn counted_attempts(&self, name: &str) -> u32 {
        self.record.timings.get(name).map_or(0, |timing| timing.attempts)
    }

    /// Counts the next attempt of a timer, unless it was cancelled or replaced.
    pub(crate) fn count_attempt(&mut self, timer: &mut DueTimer) {
        if self.is_current(timer) {
            let unknown = Timing { sequence: 0, delay: Delay::new(timer.due_ms, 0), attempts: 0 };
            self.record.timings.entry(timer.name.clone()).or_insert(unknown).attempts += 1;
            self.length += 1;
            timer.is_counted = true;
        }
    }

    /// See [`timing::follow_clock`]. Call it between handlers.
    pub(crate) fn follow_clock(&mut self, now_ms: u64, uncorrected_ms: Option<u64>) -> bool {
        let (due, timings) = (&mut self.record.reminders, &self.record.timings);
        let has_changed = timing::follow_clock(due, timings, now_ms, uncorrected_ms);
        self.length += u64::from(has_changed);
        has_changed
    }

    pub(super) fn undo_scheduled(&mut self) {
        while let Some((name, before)) = self.begun.scheduled.pop() {
            match before {
                Some(scheduled) => self.record.scheduled.insert(name, scheduled),
                None => self.record.scheduled.remove(&name),
            };
        }
    }
}
