//! A subscriber for single threads that yields to the global one.
//!
//! A program can set the global subscriber only once, so the fallback leaves it unset. The subscriber of a thread hides
//! the global one, so the fallback forwards everything once that exists. It has no spans of its own, whose ids the
//! global subscriber would not know.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{Interest, NoSubscriber};
use tracing::{Dispatch, Event, Metadata, Subscriber, dispatcher};
use tracing_core::span::Current;

/// Id of spans that were created without a global subscriber.
const IGNORED: u64 = u64::MAX;

static GLOBAL: OnceLock<Dispatch> = OnceLock::new();
/// True if another subscriber was created after the fallback.
static HAS_OTHER: AtomicBool = AtomicBool::new(false);

struct Fallback<S>(S);

/// Returns a fallback that passes events to `own` while there is no global subscriber.
pub(crate) fn around(own: impl Subscriber + Send + Sync) -> Dispatch {
    let fallback = Dispatch::new(Fallback(own));
    HAS_OTHER.store(false, Ordering::SeqCst);
    fallback
}

/// Returns the global subscriber, which only a thread without a subscriber can read.
pub(crate) fn find_global() -> Option<&'static Dispatch> {
    GLOBAL.get().or_else(|| {
        let reader = std::thread::Builder::new().spawn(|| dispatcher::get_default(Dispatch::clone));
        let found = reader.ok()?.join().ok().filter(|found| !found.is::<NoSubscriber>())?;
        Some(GLOBAL.get_or_init(|| found))
    })
}

fn global() -> Option<&'static Dispatch> {
    HAS_OTHER.load(Ordering::SeqCst).then(find_global)?
}

fn owner_of(span: &Id) -> Option<&'static Dispatch> {
    global().filter(|_| span.into_u64() != IGNORED)
}

impl<S: Subscriber> Subscriber for Fallback<S> {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // The global subscriber registers its own interest.
        match metadata.is_span() {
            true => Interest::never(),
            false => self.0.register_callsite(metadata),
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        // `tracing` calls this method of all subscribers whenever one is created.
        HAS_OTHER.store(true, Ordering::SeqCst);
        self.0.max_level_hint()
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        match global() {
            Some(global) => global.enabled(metadata),
            None => !metadata.is_span() && self.0.enabled(metadata),
        }
    }

    fn event(&self, event: &Event<'_>) {
        match global() {
            Some(global) => global.event(event),
            None => self.0.event(event),
        }
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        global().map_or(Id::from_u64(IGNORED), |global| global.new_span(span))
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        if let Some(owner) = owner_of(span) {
            owner.record(span, values);
        }
    }

    fn record_follows_from(&self, span: &Id, follows: &Id) {
        if let Some(owner) = owner_of(span).and(owner_of(follows)) {
            owner.record_follows_from(span, follows);
        }
    }

    fn enter(&self, span: &Id) {
        if let Some(owner) = owner_of(span) {
            owner.enter(span);
        }
    }

    fn exit(&self, span: &Id) {
        if let Some(owner) = owner_of(span) {
            owner.exit(span);
        }
    }

    fn clone_span(&self, span: &Id) -> Id {
        owner_of(span).map_or_else(|| span.clone(), |owner| owner.clone_span(span))
    }

    fn try_close(&self, span: Id) -> bool {
        owner_of(&span).is_some_and(|owner| owner.try_close(span))
    }

    fn current_span(&self) -> Current {
        global().map_or_else(Current::none, Dispatch::current_span)
    }
}
