//! Finds, adds, changes and removes the [stored work](crate::forms::work) in the journal.

use std::collections::BTreeSet;
use std::ops::Bound::{Included, Unbounded};

use super::promises::ids_of;
use super::{Journal, Overflow};
use crate::forms::level::Level;
use crate::forms::overflow::RECORD_ITEMS_MAX;
use crate::forms::pending::{INLINE_MAX, Pending};
use crate::forms::timer_action::TimerAction;
use crate::forms::timing::Delay;
use crate::forms::work::{Amount, StepState, StoredWork, WorkKind, name};

/// Where an item is stored.
#[derive(Debug, Clone, Copy)]
pub(super) enum Place {
    Record,
    Overflow,
}

impl Journal {
    /// Returns the item with this name. A large one lacks its arguments.
    pub(crate) fn work(&self, name: &str) -> Option<&StoredWork> {
        self.record.work.get(name).or_else(|| self.overflow.as_ref()?.items().get(name))
    }

    /// Returns a copy of an item with its arguments.
    pub(crate) fn whole_work(&self, name: &str) -> Option<StoredWork> {
        let work = self.work(name)?;
        match work.pending() {
            Some(id) => Some(work.with_action(self.pending_work(id)?.action.clone())),
            None => Some(work.clone()),
        }
    }

    /// Returns the step or the task with this [id](StoredWork::id), and its name.
    pub(crate) fn work_by_id(&self, id: &str) -> Option<(&String, &StoredWork)> {
        let found = self.overflow.as_ref().and_then(|overflow| overflow.by_id(id));
        found.or_else(|| self.record.work.iter().find(|(_, work)| work.id() == Some(id)))
    }

    /// Returns false if the step with this name and idempotency key has ended, or was cancelled or replaced.
    pub(crate) fn has_step(&self, name: &str, idempotency_key: &str) -> bool {
        self.work(name).and_then(StoredWork::id) == Some(idempotency_key)
    }

    /// Returns the ids of the steps and tasks that were removed or replaced since the last handler or write began.
    pub(crate) fn removed_ids(&self) -> impl Iterator<Item = &str> {
        self.begun.work.iter().filter_map(|(name, _, before)| {
            before.as_ref()?.id().filter(|id| !self.has_step(name, id))
        })
    }

    /// Returns the open promises with their names.
    pub(crate) fn promises(&self) -> impl Iterator<Item = (&String, &StoredWork)> {
        let overflow = self.overflow.as_deref().map(Overflow::items);
        std::iter::once(&self.record.work).chain(overflow).flat_map(|items| {
            let from = items.range::<str, _>((Included(name::PROMISES), Unbounded));
            from.take_while(|(name, _)| name.starts_with(name::PROMISES))
        })
    }

    /// Returns [`StoredWork::attempts`], or 0.
    pub(crate) fn attempts_of(&self, name: &str) -> u32 {
        self.work(name).and_then(StoredWork::attempts).unwrap_or(0)
    }

    /// Returns true if the arguments of an item of this size in bytes are kept in a variable of their own.
    fn is_large(&self, bytes: usize) -> bool {
        bytes > INLINE_MAX && self.level.get() >= Level::Three
    }

    /// Returns the amount of work of a kind, without the items with these names.
    pub(crate) fn amount(&self, kind: WorkKind, without: &BTreeSet<String>) -> Amount {
        let mut amount =
            self.overflow.as_ref().map(|overflow| overflow.amount(kind)).unwrap_or_default();
        for (name, work) in self.record.work.iter().filter(|(_, work)| work.kind() == kind) {
            amount += Amount::of(name, work);
        }
        if kind == WorkKind::DisconnectPost {
            amount += self.pending_disconnect_posts();
        }
        for name in without {
            if let Some(work) = self.work(name).filter(|work| work.kind() == kind) {
                amount -= Amount::of(name, work);
            }
        }
        amount
    }

    /// Returns a name for work that the program has not named.
    pub(crate) fn new_timer_name(&self) -> String {
        name::of_unnamed(self.epoch(), self.length)
    }

    /// Adds [new](StoredWork::new) work in place of the item with this name. `None` only removes that item.
    pub(crate) fn set_action(&mut self, name: &str, action: Option<(TimerAction, Delay)>) {
        let work =
            action.map(|(action, delay)| StoredWork::new(action, self.next_sequence(), delay));
        self.set_work(name, work);
    }

    /// Replaces an item by one that has its arguments. `None` removes it.
    pub(crate) fn set_work(&mut self, name: &str, work: Option<StoredWork>) {
        if let Some(before) = self.work(name) {
            if before.task_id().is_some() {
                self.change_work(&name::of_status(name), None);
            }
            self.change_work(&name::of_announcement(name), None);
        }
        self.change_work(name, work);
    }

    /// Like [`set_work`](Journal::set_work), but keeps the posts with the start and the status of a task.
    pub(crate) fn change_work(&mut self, name: &str, mut work: Option<StoredWork>) {
        self.remove_mark(name);
        if let Some(work) = &mut work {
            self.has_had_tasks |= work.task_id().is_some();
            if self.is_large(work.size())
                && let Some(action) = work.action()
            {
                *work = work.with_action(action.stub(self.next_pending_id()));
                self.add_pending(Pending { action, on_disconnect: None });
            }
        }
        if let Some(id) = self.work(name).and_then(StoredWork::pending) {
            self.remove_pending(id);
        }
        self.put_work(name, work);
    }

    /// Moves the step with this name to another state.
    pub(crate) fn set_step_state(&mut self, name: &str, next: StepState) {
        let Some(step @ StoredWork::Step { state, .. }) = self.work(name) else { return };
        // The variable with large arguments names the worker too.
        let keeps_worker = state.worker() == next.worker();
        let mut step = if keeps_worker { Some(step.clone()) } else { self.whole_work(name) };
        if let Some(StoredWork::Step { state, .. }) = &mut step {
            *state = next;
        }
        if keeps_worker { self.put_work(name, step) } else { self.set_work(name, step) }
    }

    /// Replaces or removes only the item itself, and not its large arguments, its mark or its announcement.
    pub(super) fn put_work(&mut self, name: &str, work: Option<StoredWork>) {
        let place = match &work {
            _ if self.record.work.contains_key(name) => Place::Record,
            _ if self.work(name).is_some() => Place::Overflow,
            Some(work) => self.place_for_new(work),
            None => return,
        };
        let before = self.swap_work(name, place, work);
        self.length += 1;
        self.begun.work.push((name.to_owned(), place, before));
    }

    fn place_for_new(&self, work: &StoredWork) -> Place {
        let count = self.record.work.len()
            + self.overflow.as_ref().map_or(0, |overflow| overflow.items().len());
        // Deleting an entity removes all variables of its overflow in one commit. That commit could be too large with
        // reminders, whose number has no limit, or in a storage with small commits.
        let overflows = count >= RECORD_ITEMS_MAX
            && work.kind() != WorkKind::Reminder
            && !self.limits_commits
            && self.level.get() >= Level::Four;
        if overflows { Place::Overflow } else { Place::Record }
    }

    fn swap_work(
        &mut self,
        name: &str,
        place: Place,
        work: Option<StoredWork>,
    ) -> Option<StoredWork> {
        let opened = work.as_ref().and_then(|work| ids_of(name, work));
        let before = match (place, work) {
            (Place::Record, Some(work)) => self.record.work.insert(name.to_owned(), work),
            (Place::Record, None) => self.record.work.remove(name),
            (Place::Overflow, work) => {
                self.unwritten_bytes += work.as_ref().map_or(0, StoredWork::size);
                self.overflow_mut().swap(name, work)
            }
        };
        if let Some(index) = &mut self.promise_index {
            before.iter().filter_map(|work| ids_of(name, work)).for_each(|ids| index.remove(ids));
            opened.into_iter().for_each(|ids| index.insert(ids));
        }
        before
    }

    pub(super) fn undo_work(&mut self) {
        while let Some((name, place, before)) = self.begun.work.pop() {
            self.swap_work(&name, place, before);
        }
    }
}
