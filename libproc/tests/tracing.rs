//! Tracing: each message has a span in the trace of its sender.

mod common;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use common::web::*;
use common::*;
use libproc::prelude::*;
use libproc::trace::{self, TraceContext};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

type Fields = BTreeMap<&'static str, String>;

/// Records the fields of message spans.
#[derive(Clone, Default)]
struct Recorder {
    spans: Arc<Mutex<Vec<Fields>>>,
    next: Arc<AtomicU64>,
}

struct Visitor<'a>(&'a mut Fields);

impl Visit for Visitor<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name(), format!("{value:?}").trim_matches('"').to_owned());
    }
}

impl Subscriber for Recorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.name() == "letter"
    }
    fn new_span(&self, attributes: &Attributes<'_>) -> Id {
        let mut fields = Fields::new();
        attributes.record(&mut Visitor(&mut fields));
        self.spans.lock().expect("no panic").push(fields);
        Id::from_u64(self.next.fetch_add(1, Ordering::Relaxed) + 1)
    }
    fn record(&self, span: &Id, values: &Record<'_>) {
        let mut spans = self.spans.lock().expect("no panic");
        values.record(&mut Visitor(&mut spans[span.into_u64() as usize - 1]));
    }
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, _: &Event<'_>) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

impl Recorder {
    /// Runs a test while recording the spans of this thread.
    fn watch(&self, test: impl Future<Output = ()>) {
        tracing::subscriber::with_default(self.clone(), || alone(test));
    }

    fn take(&self) -> Vec<Fields> {
        self.spans.lock().expect("no panic").clone()
    }
}

protocol! {
    /// Messages to [`Guide`].
    pub protocol Guiding { message Where {} -> String; }
}

/// Returns its current trace, immediately and after waiting.
struct Guide;

impl Actor for Guide {
    type Context = Context<Self>;
}

impl Process for Guide {
    type Protocol = Guiding;
    fn routes(routes: &mut Routes<Self>) {
        routes.get("where", |_, _, ctx| {
            let (answer, later) = Later::new();
            let at_once = here();
            ctx.defer(tokio::task::yield_now(), move |_, (), _| {
                answer.send(http::Response::text(format!("{at_once} {}", here())));
            });
            later
        });
    }
}

impl Handler<Where> for Guide {
    type Result = Reply<String>;
    fn handle(&mut self, _: Where, _: &mut Context<Self>) -> Reply<String> {
        Reply(here())
    }
}

fn here() -> String {
    trace::current().map_or("nowhere".to_owned(), |context| context.to_string())
}

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

#[test]
fn message_opens_span_and_starts_trace() {
    let recorder = Recorder::default();
    recorder.watch(async {
        let node = node().await;
        let guide = node.spawn("guide", Guide);
        let first = node.ask(&guide, Where {}).await.expect("there is an answer");
        let second = node.ask(&guide, Where {}).await.expect("there is an answer");
        let contexts = [first, second].map(|text| text.parse::<TraceContext>().expect("a context"));
        assert_ne!(contexts[0].trace_id(), contexts[1].trace_id());
        let spans = recorder.take();
        assert_eq!(spans.len(), 2);
        let expected = [
            ("message", "Where".to_owned()),
            ("span_id", format!("{:016x}", contexts[0].span_id())),
            ("to", guide.to_string()),
            ("trace_id", format!("{:032x}", contexts[0].trace_id())),
        ];
        assert_eq!(spans[0], expected.into_iter().collect());
        node.shutdown().await;
    });
}

#[test]
fn http_request_continues_trace_of_client() {
    let recorder = Recorder::default();
    recorder.watch(async {
        let node = node().await;
        node.spawn("guide", Guide);
        let request = format!("GET /guide/where\r\ntraceparent: {PARENT}\r\n\r\n");
        let response = http(&node, &request).await;
        let (_, both) = response.rsplit_once("\r\n").expect("a body");
        let (at_once, later) = both.split_once(' ').expect("two contexts");
        assert_eq!(at_once, later);
        assert_eq!(at_once[..35], PARENT[..35], "the same trace");
        assert_ne!(at_once[36..52], PARENT[36..52], "another span");
        let spans = recorder.take();
        assert_eq!(spans[0]["parent_id"], PARENT[36..52]);
        let broken = format!("GET /guide/where\r\ntraceparent: {}\r\n\r\n", &PARENT[..54]);
        let response = http(&node, &broken).await;
        assert!(!response.contains(&PARENT[3..35]), "{response}");
        // The client has disabled recording.
        let before = recorder.take().len();
        let quiet = format!("{}00", &PARENT[..53]);
        let request = format!("GET /guide/where\r\ntraceparent: {quiet}\r\n\r\n");
        let response = http(&node, &request).await;
        assert!(response.ends_with(&format!("{quiet} {quiet}")), "{response}");
        assert_eq!(recorder.take().len(), before);
        node.shutdown().await;
    });
}

protocol! {
    /// Messages to [`Relayer`].
    pub protocol Relaying { message Relay { to: Pid<Guiding> } -> String; }
}

/// Asks a guide. Returns its own trace before the ask and when the answer arrives.
struct Relayer;

impl Actor for Relayer {
    type Context = Context<Self>;
}

impl Process for Relayer {
    type Protocol = Relaying;
}

impl Handler<Relay> for Relayer {
    type Result = Later<String>;
    fn handle(&mut self, Relay { to }: Relay, ctx: &mut Context<Self>) -> Later<String> {
        let (answer, later) = Later::new();
        let asked = ctx.ask(&to, Where {});
        let before = here();
        ctx.defer(asked, move |_, there, _| {
            let there = there.unwrap_or_else(|error| error.to_string());
            answer.send(format!("{before} {there} {}", here()));
        });
        later
    }
}

#[test]
fn trace_follows_asks_and_answers() {
    let recorder = Recorder::default();
    recorder.watch(async {
        let (one, two) = (node().await, node().await);
        let relay = one.spawn("relay", Relayer);
        let parent: TraceContext = PARENT.parse().expect("W3C's own example");
        for guide in [one.spawn("guide", Guide), two.spawn("guide", Guide)] {
            let asked = {
                let _entered = trace::resume(parent);
                one.ask(&relay, Relay { to: guide })
            };
            let said = asked.await.expect("there is an answer");
            let contexts: Vec<TraceContext> =
                said.split(' ').map(|text| text.parse().expect("a context")).collect();
            let [before, there, after] = contexts[..] else {
                panic!("{said}");
            };
            assert_eq!(before.trace_id(), parent.trace_id());
            assert_eq!(there.trace_id(), parent.trace_id());
            assert_ne!(there.span_id(), before.span_id());
            assert_eq!(after, before, "the answer continues where it was asked");
        }
        one.shutdown().await;
        two.shutdown().await;
    });
    let spans = recorder.take();
    let ids = |name: &str, field: &str| -> Vec<String> {
        let of = |span: &&Fields| span.get("message").is_some_and(|message| message == name);
        let fields = spans.iter().filter(of);
        fields.map(|span| span[field].clone()).collect()
    };
    assert_eq!(ids("Where", "parent_id"), ids("Relay", "span_id"));
}

#[test]
fn undelivered_message_does_not_leak_trace() {
    Recorder::default().watch(async {
        let (one, two) = (node().await, node().await);
        let guide = two.spawn("guide", Guide);
        let nobody: Pid<Guiding> =
            format!("nobody@{}", two.address()).parse().expect("a valid address");
        let parent: TraceContext = PARENT.parse().expect("W3C's own example");
        {
            let _entered = trace::resume(parent);
            one.tell(&nobody, Where {});
        }
        let said = one.ask(&guide, Where {}).await.expect("there is an answer");
        let context: TraceContext = said.parse().expect("a context");
        assert_ne!(context.trace_id(), parent.trace_id());
        one.shutdown().await;
        two.shutdown().await;
    });
}
