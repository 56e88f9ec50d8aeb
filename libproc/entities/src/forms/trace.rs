//! The trace that a post or an item of work continues.
//!
//! It needs no [level](crate::forms::level): releases up to 0.1.7 ignore the field, which only ends the trace.

use libproc::trace::{self, Switched, TraceContext};
use serde::{Deserialize, Serialize};

/// A trace, or none. Boxed, so that work without a trace stays small.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct StoredTrace(Option<Box<TraceContext>>);

impl StoredTrace {
    pub(crate) const NONE: StoredTrace = StoredTrace(None);

    #[inline]
    pub(crate) fn current() -> StoredTrace {
        StoredTrace(trace::current().map(Box::new))
    }

    #[inline]
    pub(crate) fn is_none(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn context(&self) -> Option<TraceContext> {
        self.0.as_deref().copied()
    }

    /// Replaces the current trace, which may be that of another request, until the guard is dropped.
    #[inline]
    pub(crate) fn enter(&self) -> Switched {
        trace::switch(self.0.as_deref())
    }
}
