//! Fault injection for whole clusters of real processes: broken networks, killed daemons, malformed
//! input.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

// Tests run in the order of their names: `cables` mostly waits, so it starts first and overlaps
// with the others.
mod cables;
mod chaos;
mod garbage;
mod rig;

use std::sync::{Mutex, MutexGuard};

/// Returns the lock of tests that load the machine or measure daemons under load: one runs at a time.
/// Under nextest, the group `load` of .config/nextest.toml has this effect.
fn alone() -> MutexGuard<'static, ()> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    ONE_AT_A_TIME.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}
