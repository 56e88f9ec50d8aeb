//! Reuses the copies of a remote sender's address. Cloning and dropping one for each message would take two atomic
//! operations, which is a quarter of the time of a small message.

use std::cell::RefCell;

use crate::pid::Upid;

/// Maximum number of copies: those that a connection uses before the processes of its thread run.
const KEPT: usize = 256;

thread_local! {
    static SPARE: RefCell<Vec<Upid>> = const { RefCell::new(Vec::new()) };
}

/// Returns a copy of an address.
#[inline]
pub(crate) fn copy_of(upid: &Upid) -> Upid {
    SPARE.with_borrow_mut(Vec::pop).filter(|spare| spare.is(upid)).unwrap_or_else(|| upid.clone())
}

/// Takes a copy that is no longer needed.
#[inline(never)]
pub(crate) fn keep(upid: Upid) {
    SPARE.with_borrow_mut(|spare| {
        if spare.len() < KEPT {
            spare.push(upid);
        }
    });
}
