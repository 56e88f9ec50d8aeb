//! The timers of the work in the journal: their order, their pauses and their attempts.

use super::Journal;
use crate::forms::level::Level;
use crate::forms::timer_mark::{self, Awaited, SHARED, TimerMark};
use crate::forms::timing::{self, Delay, Timer, Timing};
use crate::forms::work::{StepState, StoredWork, Untimed};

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

/// A change of the marks in the record, with the previous value.
#[derive(Debug, Clone)]
pub(super) enum MarkChange {
    Removed(String, u32),
    AddedShared,
    Counted(Option<Awaited>),
}

impl Journal {
    /// Adds the mark of a failed timer to the write with its post.
    pub(crate) fn add_mark(&mut self, mark: &mut TimerMark) {
        mark.add_to(&mut self.record, !self.limits_commits && self.level.get() >= Level::Four);
    }

    /// Removes the mark of the timer with this name, if it has failed.
    pub(crate) fn remove_mark(&mut self, timer: &str) {
        if !self.record.marks.is_empty()
            && let Some(name) = timer_mark::name_for(timer)
        {
            self.remove_mark_named(&name);
        }
    }

    /// Adds the mark for a reply to this entity to the write with the post that requests it.
    pub(crate) fn mark_reply(&mut self) -> TimerMark {
        let has_state = !self.is_new();
        if !has_state {
            self.begun.marks.push(MarkChange::Counted(self.record.awaited));
        } else if !self.record.marks.contains_key(SHARED) {
            self.begun.marks.push(MarkChange::AddedShared);
        }
        TimerMark::for_reply(&mut self.record, has_state)
    }

    /// Removes the mark of a post that was handled.
    pub(crate) fn retire_mark(&mut self, mark: &TimerMark) {
        if mark.is_awaited(&self.record) {
            self.length += 1;
            self.begun.marks.push(MarkChange::Counted(self.record.awaited));
            self.record.awaited = self.record.awaited.and_then(Awaited::without_one);
        } else if let Some(name) = mark.own_name() {
            self.remove_mark_named(name);
        }
    }

    fn remove_mark_named(&mut self, name: &str) {
        if let Some((name, id)) = self.record.marks.remove_entry(name) {
            self.length += 1;
            self.begun.marks.push(MarkChange::Removed(name, id));
        }
    }

    pub(super) fn undo_marks(&mut self) {
        while let Some(change) = self.begun.marks.pop() {
            match change {
                MarkChange::Removed(name, id) => _ = self.record.marks.insert(name, id),
                MarkChange::AddedShared => _ = self.record.marks.remove(SHARED),
                MarkChange::Counted(before) => self.record.awaited = before,
            }
        }
    }

    /// Returns the time from which all delays of the current handler count.
    pub(crate) fn handler_time(&mut self, now_ms: impl FnOnce() -> u64) -> u64 {
        *self.begun.time_ms.get_or_insert_with(now_ms)
    }

    pub(super) fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// Returns a timer that runs after the earlier ones with the same due time.
    pub(crate) fn new_timer(&mut self, now_ms: u64, delay_ms: u64) -> Timer {
        Timer::new(self.next_sequence(), Delay::new(now_ms, delay_ms))
    }

    pub(crate) fn new_untimed(&mut self, now_ms: u64) -> Untimed {
        Untimed::new(self.next_sequence(), now_ms)
    }

    /// Sets or removes a reminder.
    pub(crate) fn set_reminder(&mut self, name: &str, delay: Option<Delay>) {
        let timer = delay.map(|delay| Timer::new(self.next_sequence(), delay));
        self.put_work(name, timer.map(|timer| StoredWork::Reminder { timer, failures: 0 }));
    }

    /// Returns the time of the next timer.
    pub(crate) fn next_due_ms(&self) -> Option<u64> {
        let overflow = self.overflow.as_ref().and_then(|overflow| overflow.next_due_ms());
        if self.record.work.is_empty() {
            return overflow;
        }
        self.record.work.values().filter_map(StoredWork::due_ms).chain(overflow).min()
    }

    /// Sets a reminder again that has panicked, after this many earlier panics. Returns the pause in milliseconds.
    pub(crate) fn postpone(&mut self, name: &str, failures: u32, now_ms: u64) -> u64 {
        let pause_ms = (AGAIN_MS << failures.min(20)).min(AGAIN_MAX_MS);
        let (timer, failures) = (self.new_timer(now_ms, pause_ms), failures.saturating_add(1));
        self.put_work(name, Some(StoredWork::Reminder { timer, failures }));
        pause_ms
    }

    /// Returns true if a timer was [postponed](Journal::postpone) after this many panics, and not set or removed
    /// since.
    pub(crate) fn is_postponed(&self, name: &str, failures: u32) -> bool {
        self.attempts_of(name) == failures.saturating_add(1)
    }

    /// Removes a timer that was [postponed](Journal::postpone) after this many panics, with a write that is
    /// needed anyway. Returns false if it was set or removed since.
    pub(crate) fn attach_forget(&mut self, name: &str, failures: u32) -> bool {
        self.has_forgotten = self.is_postponed(name, failures);
        if self.has_forgotten {
            let length = self.length;
            self.set_reminder(name, None);
            self.length = length;
        }
        self.has_forgotten
    }

    /// Returns true if an item is due, or has been attempted.
    pub(crate) fn is_waiting(&self, name: &str, now_ms: u64) -> bool {
        self.work(name).is_some_and(|work| {
            work.attempts().is_some() || work.due_ms().is_some_and(|due_ms| due_ms <= now_ms)
        })
    }

    /// Ends the pause of an item, and keeps the number of its attempts.
    pub(crate) fn hasten(&mut self, name: &str, now_ms: u64) {
        let Some(mut work) = self.work(name).cloned() else { return };
        let Some(attempts) = work.attempts() else { return };
        let now = self.new_timer(now_ms, 0);
        match &mut work {
            StoredWork::Reminder { timer, .. } | StoredWork::Post { timer, .. } => *timer = now,
            StoredWork::Step { state, .. } => match state {
                StepState::OnHost { check, .. } | StepState::InWorker { check, .. } => *check = now,
                _ => *state = StepState::Paused { until: now, attempts },
            },
            StoredWork::Promise { .. } | StoredWork::Task { .. } => return,
        }
        self.put_work(name, Some(work));
    }

    fn timer_of(&self, name: &str) -> Option<&Timer> {
        self.work(name)?.timer()
    }

    /// Returns the timers that are due, in the order in which they run.
    pub(crate) fn due_timers(&self, now_ms: u64) -> Vec<DueTimer> {
        let due = |(name, work): (&String, &StoredWork)| {
            let timer = work.timer().filter(|timer| timer.due_ms <= now_ms)?;
            let (due_ms, sequence) = (timer.due_ms, timer.sequence());
            Some(DueTimer { due_ms, sequence, name: name.clone(), is_counted: false })
        };
        let overflow = self.overflow.iter().flat_map(|overflow| overflow.due_by(now_ms));
        let mut timers: Vec<DueTimer> =
            self.record.work.iter().chain(overflow).filter_map(due).collect();
        timers.sort_unstable();
        timers
    }

    /// Returns false if a timer was cancelled or replaced since it was listed.
    pub(crate) fn is_current(&self, timer: &DueTimer) -> bool {
        self.timer_of(&timer.name).is_some_and(|own| own.sequence() == timer.sequence)
    }

    /// Returns [`Timing::attempts`].
    pub(crate) fn counted_attempts(&self, name: &str) -> u32 {
        self.timer_of(name).and_then(|timer| timer.timing).map_or(0, |timing| timing.attempts)
    }

    /// Counts the next attempt of a timer, unless it was cancelled or replaced. Call it between handlers.
    pub(crate) fn count_attempt(&mut self, timer: &mut DueTimer) {
        if self.is_current(timer)
            && let Some(mut work) = self.work(&timer.name).cloned()
        {
            let unknown = Timing { sequence: 0, delay: Delay::new(timer.due_ms, 0), attempts: 0 };
            work.stored_timer_mut().timing.get_or_insert(unknown).attempts += 1;
            self.put_work(&timer.name, Some(work));
            timer.is_counted = true;
        }
    }

    /// See [`timing::follow_clock`]. Call it between handlers.
    pub(crate) fn follow_clock(&mut self, now_ms: u64, uncorrected_ms: Option<u64>) -> bool {
        let mut copies =
            self.overflow.as_ref().map_or_else(Vec::new, |it| it.affected_by_clock(now_ms));
        let all = self.record.work.values_mut().chain(copies.iter_mut().map(|(_, work)| work));
        let timers = all.map(StoredWork::stored_timer_mut).collect();
        let has_changed = timing::follow_clock(timers, now_ms, uncorrected_ms);
        for (name, work) in copies {
            if self.timer_of(&name) != work.timer() {
                self.overflow_mut().swap(&name, Some(work));
            }
        }
        if self.overflow.as_ref().is_some_and(|overflow| overflow.is_ahead_of_clock(now_ms)) {
            self.overflow_mut().refresh_times();
        }
        self.length += u64::from(has_changed);
        has_changed
    }
}
