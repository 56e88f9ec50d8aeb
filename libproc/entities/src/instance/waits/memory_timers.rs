//! Counts the timers of `entity!` that exist only in memory, because they keep an entity on its host.

use std::any::TypeId;

/// The pending timers of an entity.
#[derive(Default)]
pub(crate) struct MemoryTimers {
    count: u32,
    /// Number of timers that [`Entity::started`](crate::Entity::started) sets again after a move.
    repeated: u32,
    /// Types of the functions that such timers call.
    begun: Vec<TypeId>,
    running: Running,
}

/// What the entity is doing when it sets a timer.
#[derive(Clone, Copy, PartialEq, Default)]
pub(crate) enum Running {
    #[default]
    Message,
    /// [`Entity::started`](crate::Entity::started).
    Start,
    /// The function of a timer, of this type. `started` has set the timer, or one that led to it.
    Timer(TypeId),
}

impl MemoryTimers {
    pub(crate) fn count(&self) -> u32 {
        self.count
    }

    /// Returns true if [`Entity::started`](crate::Entity::started) sets all pending timers again after a move.
    pub(crate) fn are_all_repeated(&self) -> bool {
        self.count == self.repeated
    }

    pub(crate) fn set_running(&mut self, running: Running) {
        self.running = running;
    }

    pub(crate) fn running(&self) -> Running {
        self.running
    }

    pub(crate) fn is_starting(&self) -> bool {
        matches!(self.running, Running::Start)
    }

    /// Counts a new timer that calls a function of this type. Returns true if
    /// [`Entity::started`](crate::Entity::started) sets it again after a move.
    pub(crate) fn begin(&mut self, function: TypeId) -> bool {
        // A function that sets its own timer again recurs.
        let recurs = [Running::Start, Running::Timer(function)].contains(&self.running);
        if recurs && !self.begun.contains(&function) {
            self.begun.push(function);
        }
        let is_repeated = self.begun.contains(&function);
        self.count += 1;
        self.repeated += u32::from(is_repeated);
        is_repeated
    }

    pub(crate) fn end(&mut self, is_repeated: bool) {
        self.count -= 1;
        self.repeated -= u32::from(is_repeated);
    }
}
