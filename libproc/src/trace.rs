//! Distributed tracing: assigns the messages that processes handle to traces and spans.
//!
//! While tracing is enabled, each handled message opens a span named `letter` (target
//! `libproc::trace`, level TRACE) with the fields `to`, `from`, `message`, `trace_id`, `span_id`
//! and `parent_id`. Messages and answers sent by the handler belong to the same trace, on this node
//! and on others. An HTTP request with a `traceparent` header continues the trace of its client.
//! Each timer starts a new trace, because otherwise the trace of a periodic timer would never end.
//!
//! A span closes when its handler and everything the handler has deferred is done. So it includes
//! the time spent waiting for other processes. If the handler panics or fails, the field `error`
//! has the reason.
//!
//! Without a subscriber for these spans, the cost per message is two comparisons. A node without
//! tracing still passes trace contexts on. The crate `telemetry` exports the spans to
//! OpenTelemetry, see the [guide](crate::guide::tracing).
//!
//! ```
//! use libproc::trace::{self, TraceContext};
//!
//! let request: TraceContext = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01".parse()?;
//! {
//!     let _entered = trace::resume(request);
//!     assert_eq!(trace::outgoing(), Some(request)); // what letters sent here carry
//! }
//! assert_eq!(trace::current(), None);
//! # Ok::<(), trace::InvalidTraceparent>(())
//! ```

use std::cell::{Cell, RefCell};
use std::fmt;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};

use fastrand::Rng;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use tracing::Span;
use tracing::level_filters::LevelFilter;

use crate::env;
use crate::pid::Upid;

/// Size of an encoded context, in bytes: trace id, span id and flags.
pub const TRACE_CONTEXT_BYTES: usize = 16 + 8 + 1;
/// The `sampled` flag. All other flags are ignored.
const SAMPLED: u8 = 1;
/// Length of a version 00 `traceparent`, in characters: version, trace id, parent id and flags.
const TRACEPARENT_LENGTH: usize = 2 + 1 + 32 + 1 + 16 + 1 + 2;
/// Maximum number of consecutive continuations that keep the span of a message open. A process may
/// continue the work of one message for ever, and its span would never be exported.
const CONTINUATIONS_MAX: u16 = 1000;

/// Identifies a trace and a span in it, as defined by W3C Trace Context.
///
/// Serialized as a `traceparent` string in text formats, and as [`TRACE_CONTEXT_BYTES`] bytes in
/// binary formats.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct TraceContext {
    /// Never 0.
    trace_id: u128,
    /// Never 0.
    span_id: u64,
    sampled: bool,
}

impl TraceContext {
    /// Starts a new trace. It is sampled unless [`sample`] has been called.
    #[must_use]
    pub fn new_root() -> TraceContext {
        let trace_id = with_ids(|ids| ids.u128(1..));
        TraceContext {
            trace_id,
            span_id: new_span_id(),
            sampled: trace_id as u64 >> 1 < SAMPLED_BELOW.load(Ordering::Relaxed),
        }
    }

    /// Returns a new span of the same trace.
    #[must_use]
    pub fn child(self) -> TraceContext {
        let span_id = new_span_id();
        TraceContext { span_id, ..self }
    }

    /// Returns a copy with the `sampled` flag set to `sampled`.
    #[must_use]
    pub fn with_sampling(self, sampled: bool) -> TraceContext {
        TraceContext { sampled, ..self }
    }

    /// Returns the id of the trace, shared by all of its spans. Never 0.
    #[must_use]
    pub fn trace_id(self) -> u128 {
        self.trace_id
    }

    /// Returns the id of the span. Never 0.
    #[must_use]
    pub fn span_id(self) -> u64 {
        self.span_id
    }

    /// Returns true if the trace is to be recorded.
    #[must_use]
    pub fn is_sampled(self) -> bool {
        self.sampled
    }

    /// Encodes the context for a frame, in big-endian byte order.
    #[must_use]
    pub fn to_bytes(self) -> [u8; TRACE_CONTEXT_BYTES] {
        let mut bytes = [0; TRACE_CONTEXT_BYTES];
        bytes[..16].copy_from_slice(&self.trace_id.to_be_bytes());
        bytes[16..24].copy_from_slice(&self.span_id.to_be_bytes());
        bytes[24] = u8::from(self.sampled) * SAMPLED;
        bytes
    }

    /// Decodes the output of [`to_bytes`](TraceContext::to_bytes). Returns `None` if an id is 0.
    #[must_use]
    pub fn from_bytes(bytes: &[u8; TRACE_CONTEXT_BYTES]) -> Option<TraceContext> {
        let (trace_id, rest) = bytes.split_first_chunk::<16>()?;
        let (span_id, flags) = rest.split_first_chunk::<8>()?;
        let flags = *flags.first()?;
        TraceContext::checked(u128::from_be_bytes(*trace_id), u64::from_be_bytes(*span_id), flags)
    }

    fn checked(trace_id: u128, span_id: u64, flags: u8) -> Option<TraceContext> {
        let sampled = flags & SAMPLED != 0;
        (trace_id != 0 && span_id != 0).then_some(TraceContext { trace_id, span_id, sampled })
    }
}

/// Formats the context as a version 00 `traceparent`.
impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = u8::from(self.sampled) * SAMPLED;
        write!(f, "00-{:032x}-{:016x}-{flags:02x}", self.trace_id, self.span_id)
    }
}

impl fmt::Debug for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The text is not a valid `traceparent`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InvalidTraceparent;

impl fmt::Display for InvalidTraceparent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the text is not a valid traceparent")
    }
}

impl std::error::Error for InvalidTraceparent {}

impl FromStr for TraceContext {
    type Err = InvalidTraceparent;

    /// Parses a `traceparent` of version 00, or the fields that later versions share with it.
    fn from_str(text: &str) -> Result<TraceContext, InvalidTraceparent> {
        let (head, rest) = text.split_at_checked(TRACEPARENT_LENGTH).ok_or(InvalidTraceparent)?;
        let mut parts = head.split('-');
        let mut next = |digits| hexadecimal(parts.next(), digits).ok_or(InvalidTraceparent);
        let (version, trace_id, span_id, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
        let known = match version {
            0 => rest.is_empty(),
            0xff => false,
            _ => rest.is_empty() || rest.starts_with('-'),
        };
        TraceContext::checked(trace_id, span_id as u64, flags as u8)
            .filter(|_| known)
            .ok_or(InvalidTraceparent)
    }
}

/// Parses exactly `digits` lower-case hexadecimal digits.
fn hexadecimal(text: Option<&str>, digits: usize) -> Option<u128> {
    let text = text.filter(|text| text.len() == digits)?;
    let lower = text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    lower.then(|| u128::from_str_radix(text, 16).ok()).flatten()
}

impl Serialize for TraceContext {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_bytes(&self.to_bytes())
        }
    }
}

impl<'de> Deserialize<'de> for TraceContext {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<TraceContext, D::Error> {
        if deserializer.is_human_readable() {
            let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
            return text.parse().map_err(de::Error::custom);
        }
        let bytes = serde_bytes::ByteBuf::deserialize(deserializer)?;
        let bytes = bytes.as_slice().try_into().map_err(de::Error::custom)?;
        TraceContext::from_bytes(bytes).ok_or_else(|| de::Error::custom(InvalidTraceparent))
    }
}

/// More than the last 63 bits of any trace id.
const ALL: u64 = 1 << 63;
/// A new trace is sampled if the last eight bytes of its id, without the lowest bit, are below this
/// number. Other OpenTelemetry libraries select the same traces.
static SAMPLED_BELOW: AtomicU64 = AtomicU64::new(ALL);

/// Sets the proportion of new traces that are recorded, from 0.0 to 1.0 (default: 1.0). A message
/// that belongs to a trace follows the decision made at the start of that trace.
pub fn sample(ratio: f64) {
    let below = (ratio.clamp(0.0, 1.0) * ALL as f64) as u64;
    SAMPLED_BELOW.store(below, Ordering::Relaxed);
}

thread_local! {
    /// True while the current message belongs to a trace. A separate flag, because it is read for
    /// each message sent and is rarely set.
    static IN_TRACE: Cell<bool> = const { Cell::new(false) };
    /// The context of the current message.
    static CURRENT: Cell<Option<TraceContext>> = const { Cell::new(None) };
    /// The span of the current message, if a subscriber records it.
    static OPEN: RefCell<Option<Open>> = const { RefCell::new(None) };
    /// The span of a message whose handler has just panicked on this thread.
    static PANICKED: RefCell<Option<Span>> = const { RefCell::new(None) };
    /// Generator for ids. Not used in a simulation, which seeds its own.
    static IDS: RefCell<Option<Rng>> = const { RefCell::new(None) };
}

fn with_ids<T>(draw: impl FnOnce(&mut Rng) -> T) -> T {
    if crate::net::in_simulation() {
        return draw(&mut env::ids());
    }
    IDS.with_borrow_mut(|ids| draw(ids.get_or_insert_with(env::ids)))
}

fn new_span_id() -> u64 {
    with_ids(|ids| ids.u64(1..))
}

/// Returns the context of the message being handled on this thread, with the span of its handler.
#[inline]
#[must_use]
pub fn current() -> Option<TraceContext> {
    if IN_TRACE.get() { CURRENT.get() } else { None }
}

fn set_current(context: Option<TraceContext>) -> Option<TraceContext> {
    IN_TRACE.set(context.is_some());
    CURRENT.replace(context)
}

/// Returns the context for a message sent now. `None` outside any trace or with tracing disabled.
#[inline]
#[must_use]
pub fn outgoing() -> Option<TraceContext> {
    current()
}

/// Makes `context` the current one on this thread, and returns the previous one.
///
/// For subscribers with spans of their own: if they call this when a span is entered and exited,
/// messages sent within the span become its children. Other code uses [`resume`].
pub fn replace(context: Option<TraceContext>) -> Option<TraceContext> {
    set_current(context)
}

/// The open span of a message.
#[derive(Clone)]
struct Open {
    span: Span,
    /// Number of continuations since the message was handled.
    continuations: u16,
}

/// Guard returned by [`resume`]. Restores the previous context when dropped. Must not be held
/// across an `await`.
#[must_use = "dropped at once, it covers nothing"]
pub struct Entered(Option<Inner>);

struct Inner {
    before: Option<TraceContext>,
    /// The span of the message that was being handled before. `None`: unchanged.
    open_before: Option<Option<Open>>,
    _not_send: PhantomData<*const ()>,
}

impl Drop for Entered {
    fn drop(&mut self) {
        let Some(inner) = self.0.take() else { return };
        if let Some(before) = inner.open_before
            && let Some(Open { span, .. }) = OPEN.replace(before)
        {
            span.with_subscriber(|(id, subscriber)| subscriber.exit(id));
            if std::thread::panicking() {
                PANICKED.set(Some(span));
            }
        }
        set_current(inner.before);
    }
}

/// Makes messages sent until the guard is dropped part of `context`, without opening a span.
///
/// For code outside processes that starts or continues a trace.
pub fn resume(context: TraceContext) -> Entered {
    begin(context, None)
}

/// Guard returned by [`switch`]. Restores the previous context when dropped.
#[doc(hidden)]
#[must_use = "dropped at once, it covers nothing"]
pub struct Switched {
    /// `None`: the context is unchanged.
    before: Option<Option<TraceContext>>,
    _not_send: PhantomData<*const ()>,
}

impl Drop for Switched {
    #[inline]
    fn drop(&mut self) {
        if let Some(before) = self.before {
            replace(before);
        }
    }
}

/// Like [`resume`], but `None` leaves the current trace. For queued work, which may run in the turn of another request.
#[doc(hidden)]
#[inline]
pub fn switch(context: Option<&TraceContext>) -> Switched {
    let before = (context.is_some() || IN_TRACE.get()).then(|| replace(context.copied()));
    Switched { before, _not_send: PhantomData }
}

/// Runs a pinned future in the trace of `context`. `None`: outside any trace.
///
/// A spawned task continues the current trace with `tokio::spawn(trace::within(trace::current(), Box::pin(work)))`.
#[inline]
pub fn within<F: Future + Unpin>(
    context: Option<TraceContext>,
    mut future: F,
) -> impl Future<Output = F::Output> + Unpin {
    std::future::poll_fn(move |cx| {
        let _trace = switch(context.as_ref());
        Pin::new(&mut future).poll(cx)
    })
}

/// Like [`resume`], but does nothing for `None`.
pub(crate) fn resume_if(context: Option<TraceContext>) -> Entered {
    context.map_or(Entered(None), resume)
}

fn begin(context: TraceContext, open: Option<Open>) -> Entered {
    let before = set_current(Some(context));
    let open_before = open.map(|open| {
        open.span.with_subscriber(|(id, subscriber)| subscriber.enter(id));
        OPEN.replace(Some(open))
    });
    // A subscriber may have replaced it with the context of the span.
    set_current(Some(context));
    Entered(Some(Inner { before, open_before, _not_send: PhantomData }))
}

/// The trace of a message whose handler continues its work later. Keeps the span open.
pub(crate) struct Continued {
    context: TraceContext,
    open: Option<Open>,
}

/// Returns the trace of the current message for work that runs later. `None` outside any trace.
#[inline]
pub(crate) fn continued() -> Option<Continued> {
    current().map(Continued::new)
}

impl Continued {
    #[cold]
    fn new(context: TraceContext) -> Continued {
        let mut open = OPEN.with_borrow(Clone::clone);
        if let Some(open) = &mut open {
            open.continuations += 1;
        }
        let open = open.filter(|open| open.continuations < CONTINUATIONS_MAX);
        Continued { context, open }
    }

    /// Continues the trace, and enters the span, until the guard is dropped.
    #[cold]
    pub(crate) fn resume(&self) -> Entered {
        begin(self.context, self.open.clone())
    }
}

/// Records why the current message made its process fail.
#[cold]
pub(crate) fn failed(why: &str) {
    if let Some(open) = OPEN.with_borrow(Clone::clone) {
        open.span.record("error", why);
    }
}

/// Records the panic that the last handler on this thread has ended with.
#[cold]
pub(crate) fn panicked(text: &str) {
    let Some(span) = PANICKED.take() else { return };
    // A subscriber may panic, too, which must not end the worker.
    let record = move || {
        span.record("error", text);
    };
    drop(catch_unwind(AssertUnwindSafe(record)));
}

/// Returns true if the message needs no span. This fast path avoids creating a guard. Otherwise the
/// message is handled within [`enter`].
#[inline]
pub(crate) fn is_off(context: Option<&TraceContext>) -> bool {
    context.is_none() && LevelFilter::current() < LevelFilter::TRACE
}

/// Opens the span of a message with this `context`, until the guard is dropped.
#[cold]
pub(crate) fn enter(
    context: Option<TraceContext>,
    to: &Upid,
    from: Option<&Upid>,
    message: &str,
) -> Entered {
    use tracing::field::{Empty, display};
    if let Some(context) = context.filter(|context| !context.is_sampled()) {
        return resume(context);
    }
    // While a span is created, the current context is that of its parent.
    let parent = resume_if(context);
    let span = tracing::trace_span!(
        parent: None,
        "letter",
        %to,
        from = from.map(display),
        message,
        trace_id = Empty,
        span_id = Empty,
        parent_id = Empty,
        error = Empty,
    );
    drop(parent);
    if span.is_disabled() {
        return resume_if(context);
    }
    let own = context.map_or_else(TraceContext::new_root, TraceContext::child);
    if !own.is_sampled() {
        return resume(own);
    }
    span.record("trace_id", display(format_args!("{:032x}", own.trace_id)));
    span.record("span_id", display(format_args!("{:016x}", own.span_id)));
    if let Some(TraceContext { span_id, .. }) = context {
        span.record("parent_id", display(format_args!("{span_id:016x}")));
    }
    begin(own, Some(Open { span, continuations: 0 }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn trace_context_round_trips() {
        let context: TraceContext = TEXT.parse().expect("W3C's own example");
        assert_eq!(context.to_string(), TEXT);
        assert_eq!(context.span_id(), 0xb7ad_6b71_6920_3331);
        assert_eq!(TraceContext::from_bytes(&context.to_bytes()), Some(context));
        let json = serde_json::to_string(&context).expect("it is text");
        assert_eq!(json, format!("\"{TEXT}\""));
        assert_eq!(serde_json::from_str::<TraceContext>(&json).ok(), Some(context));
        let packed = rmp_serde::to_vec(&context).expect("it is bytes");
        assert_eq!(packed.len(), 2 + TRACE_CONTEXT_BYTES);
        assert_eq!(rmp_serde::from_slice::<TraceContext>(&packed).ok(), Some(context));
    }

    #[test]
    fn invalid_traceparent_is_rejected() {
        let later = format!("cc{}-more", &TEXT[2..]);
        assert!(later.parse::<TraceContext>().is_ok(), "later versions may say more");
        let upper = TEXT.to_uppercase();
        let long = format!("{TEXT}-00");
        for bad in [
            "",
            "00",
            &TEXT[..54],
            &long,
            &upper,
            "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "cc-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01x",
            "00-00000000000000000000000000000000-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
            "00-0af7651916cd43dd8448eb211c80319-cb7ad6b7169203331--01",
            "00-+af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "äääääääääääääääääääääääääääääääääääääääääääääääääääääääää",
        ] {
            assert_eq!(bad.parse::<TraceContext>(), Err(InvalidTraceparent), "{bad}");
        }
        assert_eq!(TraceContext::from_bytes(&[0; TRACE_CONTEXT_BYTES]), None);
        assert!(rmp_serde::from_slice::<TraceContext>(&[0xc4, 1, 7]).is_err());
    }

    #[test]
    fn nested_contexts_are_restored() {
        let outer = TraceContext::new_root();
        let inner = outer.child();
        assert_eq!((inner.trace_id(), inner.is_sampled()), (outer.trace_id(), true));
        assert_ne!(inner.span_id(), outer.span_id());
        assert_eq!(outgoing(), None);
        {
            let _outer = resume(outer);
            {
                let _inner = resume(inner);
                assert_eq!(outgoing(), Some(inner));
            }
            assert_eq!(outgoing(), Some(outer));
        }
        assert_eq!(outgoing(), None);
    }

    #[test]
    fn disabled_tracing_forwards_context() {
        let to: Upid = "a@127.0.0.1:1".parse().expect("a valid address");
        drop(enter(None, &to, None, "Add"));
        assert_eq!(current(), None);
        let context = TraceContext::new_root();
        let entered = enter(Some(context), &to, None, "Add");
        assert_eq!(outgoing(), Some(context));
        drop(entered);
        assert_eq!(outgoing(), None);
    }
}
