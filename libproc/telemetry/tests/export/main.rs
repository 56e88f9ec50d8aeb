//! Two programs export their spans to a collector: they form one trace.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod collector;
mod programs;

use std::collections::HashMap;

use collector::{Collector, Exported};
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use programs::Program;
use test_rig::assert_contains;

/// Returns the only span with this name.
fn one<'a>(spans: &'a [Exported], name: &str) -> &'a Exported {
    let mut found = spans.iter().filter(|exported| exported.span.name == name);
    let first = found.next().unwrap_or_else(|| panic!("no span {name} in {spans:#?}"));
    assert!(found.next().is_none(), "several spans {name} in {spans:#?}");
    first
}

#[test]
fn spans_of_two_programs_form_one_trace() {
    let collector = Collector::start();
    let mut accounts = Program::start("accounts", &collector, &[]);
    let address = accounts.address();
    let bank = Program::start("bank", &collector, &[("ACCOUNTS", &address)]);
    bank.finish();
    accounts.finish();

    let spans = collector.spans();
    let (transfer, fee) = (one(&spans, "Transfer"), one(&spans, "fee"));
    let (deposit, receipt) = (one(&spans, "Deposit"), one(&spans, "Receipt"));
    assert_eq!((&*transfer.service, &*deposit.service), ("bank", "accounts"));
    assert!(transfer.span.parent_span_id.is_empty(), "sent from outside any process");
    let parents = [(transfer, fee), (transfer, deposit), (fee, receipt)];
    for (parent, child) in parents {
        assert_eq!(child.span.parent_span_id, parent.span.span_id, "{}", child.span.name);
        assert_eq!(child.span.trace_id, parent.span.trace_id, "{}", child.span.name);
    }
    let (check, succeed) = (one(&spans, "check"), one(&spans, "Succeed"));
    assert_eq!(succeed.span.parent_span_id, check.span.span_id);
    assert_ne!(succeed.span.trace_id, transfer.span.trace_id);
    assert_eq!(deposit.span.kind(), SpanKind::Server, "from another node");
    assert_eq!(receipt.span.kind(), SpanKind::Internal, "from a process of the same node");
    // The handler has returned before the answer arrived.
    assert!(transfer.span.end_time_unix_nano >= deposit.span.end_time_unix_nano);

    let logged: HashMap<_, _> = transfer.span.events.iter().map(collector::of_event).collect();
    assert_eq!(logged["asking"]["amount"], "5");
    assert_eq!(logged["answered"]["level"], "INFO");
    assert_eq!(transfer.attributes["deployment.environment.name"], "test");
    assert_contains!(transfer.headers, "x-tenant: seven");
}

#[test]
fn failures_of_handlers_are_errors_of_their_spans() {
    let collector = Collector::start();
    Program::start("failing", &collector, &[]).finish();
    let spans = collector.spans();
    for (name, why) in [
        ("Panic", "in the handler"),
        ("PanicLater", "in the continuation"),
        ("PanicInFuture", "in the future"),
        ("Fail", "out of ink"),
    ] {
        let status = one(&spans, name).span.status.clone().unwrap_or_default();
        assert_eq!((status.code(), &*status.message), (StatusCode::Error, why), "{name}");
    }
    assert_eq!(
        one(&spans, "Succeed").span.status.clone().unwrap_or_default().code(),
        StatusCode::Unset
    );
}

#[test]
fn unsampled_traces_are_not_exported() {
    let collector = Collector::start();
    Program::start("unsampled", &collector, &[]).finish();
    let spans = collector.spans();
    assert_eq!(one(&spans, "Succeed").span.trace_id[0], 0xab, "the sampled one");
    assert_eq!(spans.len(), 1);
}

#[test]
fn sampler_selects_new_traces() {
    let collector = Collector::start();
    let ratio = [("OTEL_TRACES_SAMPLER", "traceidratio"), ("OTEL_TRACES_SAMPLER_ARG", "0.2")];
    Program::start("many", &collector, &ratio).finish();
    let spans = collector.spans();
    // 1,000 traces: each has a probability of 0.2.
    assert!((100..300).contains(&spans.len()), "{}", spans.len());
}
