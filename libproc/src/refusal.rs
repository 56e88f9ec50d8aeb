//! Lets a library end a handler that cannot return a reply, without ending its process.

use std::any::Any;
use std::cell::RefCell;

use crate::ask::AskError;

thread_local! {
    /// Error of the refusal that is unwinding this thread.
    static UNWINDING: RefCell<Option<AskError>> = const { RefCell::new(None) };
}

/// The payload with which a refused handler unwinds.
struct Refusal(AskError);

impl Drop for Refusal {
    fn drop(&mut self) {
        UNWINDING.set(None);
    }
}

/// Ends the current handler, like an early return. Its ask fails with `error`, and the process continues.
#[doc(hidden)]
pub fn refuse(error: AskError) -> ! {
    UNWINDING.set(Some(error.clone()));
    std::panic::resume_unwind(Box::new(Refusal(error)))
}

/// Returns the error that was passed to [`refuse`], if this is its payload and not that of a panic.
#[doc(hidden)]
#[must_use]
pub fn refusal_of(payload: &(dyn Any + Send)) -> Option<AskError> {
    let Refusal(error) = payload.downcast_ref()?;
    Some(error.clone())
}

/// Returns the error for an answer that is dropped while the thread unwinds.
pub(crate) fn unwinding() -> AskError {
    let refusal = UNWINDING.try_with(|error| error.borrow().clone());
    refusal.ok().flatten().unwrap_or(AskError::Panicked)
}
