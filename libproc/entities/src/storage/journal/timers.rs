//! Timers in the journal: their actions, their order and their attempts.

use std::ops::Bound::{Included, Unbounded};

use super::Journal;
use crate::forms::level::Level;
use crate::forms::pending::{INLINE_MAX, Pending};
use crate::forms::record::Record;
use crate::forms::timer_action::{Task, TimerAction};
use crate::forms::timer_mark::{self, TimerMark};
use crate::forms::timing::{self, Delay, QUEUED_MS, Timing};

/// Pause before a timer runs again that has panicked, in milliseconds. Doubles each time, up to
/// `AGAIN_MAX_MS`.
const AGAIN_MS: u64 = 5000;
const AGAIN_MAX_MS: u64 = 3_600_000;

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
    pub(crate) fn action_of(&self, name: &str) -> Option<&TimerAction> {
        let action = self.record.actions.get(name)?;
        action.pending.map_or(Some(action), |id| self.pending_work(id).map(|work| &work.action))
    }

    /// Returns the actions whose names begin with `prefix`. Large ones lack their arguments.
    pub(crate) fn actions<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a TimerAction)> {
        let from = self.record.actions.range::<str, _>((Included(prefix), Unbounded));
        from.take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// Returns true if an action of this size in bytes is kept outside the record.
    pub(crate) fn is_large(&self, bytes: usize) -> bool {
        bytes > INLINE_MAX && self.level.get() >= Level::Three
    }

    /// Returns true if the step with this name waits for a permit.
    pub(crate) fn is_queued(&self, name: &str) -> bool {
        self.record.timings.get(name).is_some_and(|timing| timing.delay.length_ms == QUEUED_MS)
    }

    /// Returns the size of the actions in the record in bytes, without those for which `is_replaced` returns true.
    pub(crate) fn action_bytes(&self, is_replaced: impl Fn(&str) -> bool) -> usize {
        // The result of a step may have any size, and is only stored until its method runs.
        let is_leaving = |name: &str, action: &TimerAction| {
            matches!(action.task, Task::Post { .. })
                && self.record.timings.get(name).is_some_and(|it| it.delay.length_ms == 0)
        };
        let all = self.record.actions.iter();
        let kept = all.filter(|(name, it)| !is_replaced(name) && !is_leaving(name, it));
        kept.map(|(name, action)| name.len() + action.size()).sum()
    }

    /// Sets a timer or a step. `None` removes it.
    pub(crate) fn set_action(&mut self, name: &str, action: Option<(TimerAction, Delay)>) {
        self.remove_mark(name);
        let (action, delay) = action.unzip();
        let is_set = action.is_some();
        self.has_had_tasks |= action.as_ref().is_some_and(|action| action.task_id().is_some());
        let before = match action {
            Some(action) if self.is_large(action.size()) => {
                let stub = action.stub(self.next_pending_id());
                self.add_pending(Pending { action, on_disconnect: None });
                self.record.actions.insert(name.to_owned(), stub)
            }
            Some(action) => self.record.actions.insert(name.to_owned(), action),
            None => self.record.actions.remove(name),
        };
        if let Some(id) = before.as_ref().and_then(|before| before.pending) {
            self.remove_pending(id);
        }
        if before.is_some() {
            self.withdraw_announcement(name);
        }
        if is_set || before.is_some() {
            self.length += 1;
            self.begun.actions.push((name.to_owned(), before));
            self.set_timer(name, delay);
        }
    }

    /// Adds the mark of a failed timer to the write with its post.
    pub(crate) fn add_mark(&mut self, mark: &mut TimerMark) {
        mark.add_to(&mut self.record);
    }

    /// Removes the mark of the timer with this name, if it has failed.
    pub(crate) fn remove_mark(&mut self, timer: &str) {
        if !self.record.failures.is_empty()
            && let Some(name) = timer_mark::name_for(timer)
            && let Some(mark) = self.record.failures.remove_entry(&name)
        {
            self.length += 1;
            self.begun.marks.push(mark);
        }
    }

    /// Returns the time from which all delays of the current handler count.
    pub(crate) fn handler_time(&mut self, now_ms: impl FnOnce() -> u64) -> u64 {
        *self.begun.time_ms.get_or_insert_with(now_ms)
    }

    /// Returns a name for a timer that the program has not named.
    pub(crate) fn new_timer_name(&self) -> String {
        format!("scheduled:#{:08x}{:012x}", self.epoch(), self.length)
    }

    /// Sets or removes a timer.
    pub(crate) fn set_timer(&mut self, name: &str, delay: Option<Delay>) {
        let Record { failures, timers, timings, .. } = &mut self.record;
        failures.remove(name);
        let (before, timing) = match delay {
            Some(delay) => {
                self.sequence += 1;
                let timing = Timing { sequence: self.sequence, delay, attempts: 0 };
                (
                    timers.insert(name.to_owned(), delay.due_ms()),
                    timings.insert(name.to_owned(), timing),
                )
            }
            None => (timers.remove(name), timings.remove(name)),
        };
        if before.is_some() || delay.is_some() {
            self.length += 1;
            self.begun.timers.push((name.to_owned(), before, timing));
        }
    }

    /// Returns the time of the next timer.
    pub(crate) fn next_due_ms(&self) -> Option<u64> {
        self.record.next_due_ms()
    }

    /// Sets a timer again that has panicked, after this many earlier panics. Returns the pause in milliseconds.
    pub(crate) fn postpone(&mut self, name: &str, failures: u32, now_ms: u64) -> u64 {
        let pause_ms = (AGAIN_MS << failures.min(20)).min(AGAIN_MAX_MS);
        self.attempt_again(name, failures.saturating_add(1), Delay::new(now_ms, pause_ms));
        pause_ms
    }

    /// Returns true if a timer was [postponed](Journal::postpone) after this many panics, and not set or removed
    /// since.
    pub(crate) fn is_postponed(&self, name: &str, failures: u32) -> bool {
        self.record.failures.get(name) == Some(&failures.saturating_add(1))
    }

    /// Removes a timer that was [postponed](Journal::postpone) after this many panics, with a write that is
    /// needed anyway. Returns false if it was set or removed since.
    pub(crate) fn attach_forget(&mut self, name: &str, failures: u32) -> bool {
        self.has_forgotten = self.is_postponed(name, failures);
        if self.has_forgotten {
            let length = self.length;
            self.set_timer(name, None);
            self.length = length;
        }
        self.has_forgotten
    }

    /// Sets a timer, with the number of its attempts so far.
    pub(crate) fn attempt_again(&mut self, name: &str, attempts: u32, delay: Delay) {
        self.set_timer(name, Some(delay));
        self.record.failures.insert(name.to_owned(), attempts);
    }

    /// Returns true if a timer is due, or was [postponed](Journal::postpone).
    pub(crate) fn is_waiting(&self, name: &str, now_ms: u64) -> bool {
        let is_due = self.record.timers.get(name).is_some_and(|due| *due <= now_ms);
        is_due || self.record.failures.contains_key(name)
    }

    /// Ends the pause of a timer, and keeps the number of its panics.
    pub(crate) fn hasten(&mut self, name: &str, now_ms: u64) {
        if let Some(failures) = self.record.failures.get(name).copied() {
            self.set_timer(name, Some(Delay::new(now_ms, 0)));
            self.record.failures.insert(name.to_owned(), failures);
        }
    }

    /// Returns true if the record describes more timers than it has due times.
    pub(crate) fn lacks_due_time(&self) -> bool {
        self.record.actions.len().max(self.record.timings.len()) > self.record.timers.len()
    }

    fn sequence_of(&self, name: &str) -> u64 {
        self.record.timings.get(name).map_or(0, |timing| timing.sequence)
    }

    /// Returns the timers that are due, in the order in which they run.
    pub(crate) fn due_timers(&self, now_ms: u64) -> Vec<DueTimer> {
        let due = self.record.timers.iter().filter(|(_, due_ms)| **due_ms <= now_ms);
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
        self.record.timers.contains_key(&timer.name)
            && self.sequence_of(&timer.name) == timer.sequence
    }

    /// Returns the number of attempts that was passed to [`attempt_again`](Journal::attempt_again).
    pub(crate) fn failures_of(&self, name: &str) -> u32 {
        self.record.failures.get(name).copied().unwrap_or(0)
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
        let (due, timings) = (&mut self.record.timers, &self.record.timings);
        let has_changed = timing::follow_clock(due, timings, now_ms, uncorrected_ms);
        self.length += u64::from(has_changed);
        has_changed
    }

    pub(super) fn undo_actions(&mut self) {
        self.record.failures.extend(self.begun.marks.drain(..));
        while let Some((name, before)) = self.begun.actions.pop() {
            match before {
                Some(action) => self.record.actions.insert(name, action),
                None => self.record.actions.remove(&name),
            };
        }
    }
}
