//! Reads the trace that a request continues.

use hyper::header::{HeaderMap, HeaderName};
use libproc::trace::TraceContext;

static TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// Returns `None` unless there is exactly one valid `traceparent`, as W3C Trace Context requires.
pub(super) fn of(headers: &HeaderMap) -> Option<TraceContext> {
    let mut values = headers.get_all(&TRACEPARENT).iter();
    values.next().filter(|_| values.next().is_none())?.to_str().ok()?.parse().ok()
}
