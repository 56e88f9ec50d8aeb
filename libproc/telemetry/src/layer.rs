//! Records `tracing` spans with the ids of `libproc`.
//!
//! `tracing-opentelemetry` does not allow that: its spans get their ids from the SDK.

use std::borrow::Cow;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::SystemTime;

use libproc::trace::{self, TraceContext};
use opentelemetry::trace::{
    Event, SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanLinks, SpanProcessor};
use tracing::span::{Attributes, Id, Record};
use tracing::{Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer};
use tracing_subscriber::registry::{LookupSpan, SpanRef};

use crate::Shared;
use crate::fields::Fields;

/// Target of the spans of messages.
pub(crate) const MESSAGES: &str = "libproc::trace";
/// Fields of a message's span that are part of every exported span.
const IDS: [&str; 3] = ["trace_id", "span_id", "parent_id"];
/// Maximum number of events per span, the default of OpenTelemetry. Others are counted.
const EVENTS_MAX: usize = 128;

/// A span that is recorded.
struct Recorded {
    /// `None`: the span of a message that has not been entered yet.
    context: Option<TraceContext>,
    /// `None`: the trace is not sampled.
    data: Option<Box<SpanData>>,
}

thread_local! {
    /// Entered spans, except those of messages, with the context before each.
    static ENTERED: RefCell<Vec<(Id, Option<TraceContext>)>> = const { RefCell::new(Vec::new()) };
}

/// The `tracing` layer of an exporter.
pub(crate) struct Recorder(pub(crate) Arc<Shared>);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Recorder {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, ctx: Context<'_, S>) {
        let Some(span) = ctx.span(id) else { return };
        let metadata = attributes.metadata();
        let of_message = is_of_message(metadata);
        let parent = match attributes.parent() {
            Some(parent) => ctx.span(parent).and_then(|parent| context_of(&parent)),
            None if attributes.is_root() && !of_message => None,
            // Inside a handler, also in work that it has deferred.
            None => trace::current(),
        };
        let context =
            (!of_message).then(|| parent.map_or_else(TraceContext::new_root, TraceContext::child));
        let data = context.is_none_or(TraceContext::is_sampled).then(|| {
            let mut fields = Fields::default();
            attributes.record(&mut fields);
            let mut data = Box::new(started(metadata, parent));
            if let Some(context) = context {
                data.span_context = exported(context);
            }
            if of_message {
                data.span_kind = kind_of_message(&fields.attributes);
                data.parent_span_is_remote = parent.is_some() && data.span_kind == SpanKind::Server;
                data.name = Cow::Owned(fields.message.take().unwrap_or_default());
            }
            fields.add_to(&mut data);
            data
        });
        span.extensions_mut().insert(Recorded { context, data });
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, ctx: Context<'_, S>) {
        let Some(span) = ctx.span(id) else { return };
        let mut fields = Fields::default();
        values.record(&mut fields);
        if is_of_message(span.metadata()) {
            fields.attributes.retain(|field| !IDS.contains(&field.key.as_str()));
        }
        if let Some(data) = span.extensions_mut().get_mut::<Recorded>().and_then(Recorded::data) {
            fields.add_to(data);
        }
    }

    fn on_event(&self, event: &tracing::Event<'_>, ctx: Context<'_, S>) {
        let Some(span) = ctx.event_span(event) else {
            return;
        };
        let is_recorded = |span: &SpanRef<'_, S>| {
            let extensions = span.extensions();
            extensions.get::<Recorded>().is_some_and(|recorded| recorded.data.is_some())
        };
        if !is_recorded(&span) {
            return;
        }
        let mut fields = Fields::default();
        event.record(&mut fields);
        let metadata = event.metadata();
        let text = fields.message.take().unwrap_or_else(|| metadata.name().to_owned());
        let mut extensions = span.extensions_mut();
        let Some(data) = extensions.get_mut::<Recorded>().and_then(Recorded::data) else {
            return;
        };
        if *metadata.level() == Level::ERROR && data.status == Status::Unset {
            data.status = Status::error(text.clone());
        }
        if data.events.events.len() >= EVENTS_MAX {
            data.events.dropped_count += 1;
            return;
        }
        let mut attributes = fields.of_event();
        attributes.push(KeyValue::new("level", metadata.level().as_str()));
        attributes.push(KeyValue::new("target", metadata.target()));
        let event = Event::new(text, SystemTime::now(), attributes, 0);
        data.events.events.push(event);
    }

    fn on_enter(&self, id: &Id, ctx: Context<'_, S>) {
        let Some(span) = ctx.span(id) else { return };
        let mut extensions = span.extensions_mut();
        let Some(recorded) = extensions.get_mut::<Recorded>() else {
            return;
        };
        if !is_of_message(span.metadata()) {
            let before = trace::replace(recorded.context);
            ENTERED.with_borrow_mut(|entered| entered.push((id.clone(), before)));
        } else if recorded.context.is_none() {
            // `libproc` has just given the message its ids.
            recorded.context = trace::current();
            if let Some((data, context)) = recorded.data.as_mut().zip(recorded.context) {
                data.span_context = exported(context);
            }
        }
    }

    fn on_exit(&self, id: &Id, _: Context<'_, S>) {
        ENTERED.with_borrow_mut(|entered| {
            let Some(index) = entered.iter().rposition(|(entered, _)| entered == id) else {
                return;
            };
            let (_, before) = entered.remove(index);
            // Spans can be exited in any order.
            match entered.get_mut(index) {
                Some(next) => next.1 = before,
                None => drop(trace::replace(before)),
            }
        });
    }

    fn on_close(&self, id: Id, ctx: Context<'_, S>) {
        let Some(span) = ctx.span(&id) else { return };
        let recorded = span.extensions_mut().remove::<Recorded>();
        let Some(Recorded { context: Some(_), data: Some(mut data) }) = recorded else {
            return;
        };
        if let Some(processor) = &self.0.processor
            && !self.0.over.load(Ordering::Relaxed)
        {
            data.end_time = SystemTime::now();
            processor.on_end(*data);
        }
    }
}

impl Recorded {
    fn data(&mut self) -> Option<&mut SpanData> {
        self.data.as_deref_mut()
    }
}

fn is_of_message(metadata: &Metadata<'_>) -> bool {
    metadata.target() == MESSAGES && metadata.name() == "letter"
}

fn context_of<'a, S: LookupSpan<'a>>(span: &SpanRef<'a, S>) -> Option<TraceContext> {
    let extensions = span.extensions();
    extensions.get::<Recorded>().and_then(|recorded| recorded.context)
}

/// Messages from another node, and from outside any process, are the entry points of a service.
fn kind_of_message(attributes: &[KeyValue]) -> SpanKind {
    let node = |name| {
        let address = attributes.iter().find(|field| field.key.as_str() == name)?;
        let address = address.value.as_str();
        address.rsplit_once('@').map(|(_, node)| node.to_owned())
    };
    match node("from") == node("to") {
        true => SpanKind::Internal,
        false => SpanKind::Server,
    }
}

fn exported(context: TraceContext) -> SpanContext {
    SpanContext::new(
        TraceId::from(context.trace_id()),
        SpanId::from(context.span_id()),
        TraceFlags::SAMPLED,
        false,
        TraceState::default(),
    )
}

/// Returns a span that begins now.
fn started(metadata: &'static Metadata<'static>, parent: Option<TraceContext>) -> SpanData {
    let now = SystemTime::now();
    SpanData {
        span_context: SpanContext::NONE,
        parent_span_id: parent.map_or(SpanId::INVALID, |parent| parent.span_id().into()),
        parent_span_is_remote: false,
        span_kind: SpanKind::Internal,
        name: Cow::Borrowed(metadata.name()),
        start_time: now,
        end_time: now,
        attributes: Vec::new(),
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status: Status::Unset,
        instrumentation_scope: InstrumentationScope::builder(metadata.target()).build(),
    }
}
