//! Hooks with which the crates above set up a log, and attribute output to pinned processes.

use std::cell::Cell;
use std::sync::OnceLock;

use crate::pid::Upid;

/// Receives the slot of a pinned process before its turn, and `None` after it.
type Observer = fn(Option<u32>);

static PREPARE: OnceLock<fn()> = OnceLock::new();

thread_local! {
    static OBSERVER: Cell<Option<Observer>> = const { Cell::new(None) };
}

/// Calls `prepare` on the thread of each new worker, and before blocking work. Only the first call has an effect.
pub fn prepare_threads_with(prepare: fn()) {
    PREPARE.get_or_init(|| prepare);
}

pub(crate) fn prepare_thread() {
    if let Some(prepare) = PREPARE.get() {
        prepare();
    }
}

/// Reports the turns of the processes that are pinned to this thread: their [slot](slot_of) before, and `None` after.
pub fn observe_pinned_turns(observer: fn(Option<u32>)) {
    OBSERVER.set(Some(observer));
}

#[inline]
pub(crate) fn report_pinned_turn(slot: Option<u32>) {
    if let Some(observer) = OBSERVER.get() {
        observer(slot);
    }
}

/// Returns the slot of a process. `None`: the address was not returned by a spawn in this OS process.
pub fn slot_of(upid: &Upid) -> Option<u32> {
    upid.handle().map(|at| at.index)
}
