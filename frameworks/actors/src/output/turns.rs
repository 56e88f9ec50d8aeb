//! Tracks which actor has its turn on each thread.
//!
//! All threads share the standard output. A turn collects the output before it ends, so unread output comes from an
//! actor that has its turn, unless a task or thread in the background has written it.

use std::cell::{Cell, OnceCell};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use libproc::__private::{observe_pinned_turns, slot_of};
use libproc::Upid;
use parking_lot::Mutex;

use super::{capture, flushing};

/// Stands for the slot of a process between turns.
const IDLE: u32 = u32::MAX;
/// Stands for the slot of an actor whose constructor runs.
const CONSTRUCTOR: u32 = u32::MAX - 1;
/// Minimum duration of a turn that writes to a pipe. Shorter turns save the system call that checks for output.
const WRITE: Duration = Duration::from_nanos(250);
/// Maximum number of actors that are named as the possible sources of a line.
const SOURCES_MAX: usize = 4;

struct Thread {
    /// Slot of the process that has its turn.
    current: AtomicU32,
    /// Ids of the actors, by slot.
    ids: Mutex<HashMap<u32, String>>,
}

static THREADS: Mutex<Vec<Weak<Thread>>> = Mutex::new(Vec::new());

thread_local! {
    static OWN: OnceCell<Arc<Thread>> = const { OnceCell::new() };
    /// Start of the current turn. `None`: there is none, or output is not captured.
    static BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
}

impl Thread {
    fn register() -> Arc<Thread> {
        let thread = Arc::new(Thread { current: AtomicU32::new(IDLE), ids: Mutex::default() });
        let mut threads = THREADS.lock();
        threads.retain(|other| other.strong_count() > 0);
        threads.push(Arc::downgrade(&thread));
        observe_pinned_turns(switch_to);
        thread
    }

    fn actor(&self) -> Option<String> {
        self.ids.lock().get(&self.current.load(Ordering::Acquire)).cloned()
    }
}

fn with_own<R>(work: impl FnOnce(&Thread) -> R) -> R {
    OWN.with(|own| work(own.get_or_init(Thread::register)))
}

/// Ends the current turn, and begins that of the process in `slot`.
fn switch_to(slot: Option<u32>) {
    if BEGAN.take().is_some_and(|began| began.elapsed() >= WRITE) {
        flushing::flush();
        capture::collect();
    }
    with_own(|own| own.current.store(slot.unwrap_or(IDLE), Ordering::Release));
    BEGAN.set((slot.is_some() && capture::is_active()).then(Instant::now));
}

/// Calls `spawn` as the first turn of the actor that it creates on this thread, and tracks the later ones.
pub(crate) fn track<E>(id: &str, spawn: impl FnOnce() -> Result<Upid, E>) -> Result<Upid, E> {
    with_own(|own| own.ids.lock().insert(CONSTRUCTOR, id.to_owned()));
    switch_to(Some(CONSTRUCTOR));
    let spawned = spawn();
    switch_to(None);
    if let Some(slot) = spawned.as_ref().ok().and_then(slot_of) {
        with_own(|own| own.ids.lock().insert(slot, id.to_owned()));
    }
    spawned
}

/// Forgets an actor of this thread that has ended. `upid` is the result of [`track`].
pub(crate) fn forget(upid: &Upid) {
    let Some(slot) = slot_of(upid) else { return };
    with_own(|own| {
        let mut ids = own.ids.lock();
        if ids.get(&slot).is_some_and(|id| id == upid.id()) {
            ids.remove(&slot);
        }
    });
}

/// Returns the id of the actor that has its turn on this thread.
pub(crate) fn current() -> Option<String> {
    OWN.try_with(|own| own.get()?.actor()).ok()?
}

/// Names the actors that have their turn on any thread. Empty if there are none, or too many.
pub(super) fn all_current() -> String {
    let actors: Vec<String> =
        THREADS.lock().iter().filter_map(|it| it.upgrade()?.actor()).collect();
    if actors.len() > SOURCES_MAX { String::new() } else { actors.join(" or ") }
}
