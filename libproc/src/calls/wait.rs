//! Includes the calls that `async` handlers await in the search for deadlocks.

use std::future::{Future, pending};
use std::pin::Pin;
use std::sync::Arc;

use tokio::sync::Notify;

use super::{CallTerms, Calls};
use crate::pid::Upid;
use crate::waits::{QUEUED, WaitsFor};

/// Tells the search for deadlocks that a handler may be waiting for its call. Dropping it removes that record.
pub struct CallWait {
    waits: Arc<WaitsFor>,
    /// Number of the ask, or [`QUEUED`].
    ask: u64,
}

impl Calls<'_> {
    /// Returns the wait for a call that its caller has not sent yet. `None`: no handler awaits it.
    #[must_use]
    pub fn queued(self, terms: &CallTerms, to: &Upid) -> Option<CallWait> {
        let waits = WaitsFor::new(self.0, terms.handler.as_ref()?, to, terms.name);
        Some(CallWait::new(waits, QUEUED))
    }
}

impl CallWait {
    pub(super) fn new(waits: WaitsFor, ask: u64) -> CallWait {
        CallWait { waits: Arc::new(waits), ask }
    }

    /// Searches for deadlocks while the handler polls this future. It completes if a queued call is part of one. A call
    /// that was sent fails with [`Deadlock`](crate::AskError::Deadlock) instead.
    pub fn search(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let (waits, ask) = (self.waits.clone(), self.ask);
        Box::pin(async move {
            let found = Arc::new(Notify::new());
            match waits.begin(ask, (ask == QUEUED).then(|| found.clone())) {
                true => _ = waits.searching(found.notified(), None).await,
                false => pending().await,
            }
        })
    }
}

impl Drop for CallWait {
    fn drop(&mut self) {
        self.waits.end();
    }
}
