//! A collector: receives OTLP over HTTP and decodes it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value};
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::Event;
use prost::Message;
use test_rig::server::{listen, response, serve};

/// A received span.
#[derive(Debug, Clone)]
pub(crate) struct Exported {
    pub(crate) service: String,
    /// Attributes of the program.
    pub(crate) attributes: HashMap<String, String>,
    /// Headers of the request.
    pub(crate) headers: String,
    pub(crate) span: Span,
}

pub(crate) struct Collector {
    pub(crate) endpoint: String,
    received: Arc<Mutex<Vec<Exported>>>,
}

impl Collector {
    pub(crate) fn start() -> Collector {
        let (listener, address) = listen();
        let endpoint = format!("http://{address}");
        let received = Arc::<Mutex<Vec<Exported>>>::default();
        let store = received.clone();
        serve(listener, move |request| {
            assert_eq!(request.target(), ("POST", "/v1/traces"));
            assert_eq!(request.headers["content-type"], "application/x-protobuf");
            let headers = request.head.to_ascii_lowercase();
            let request = ExportTraceServiceRequest::decode(&*request.body).unwrap();
            store.lock().unwrap().extend(spans(request, &headers));
            response(200, &[], b"")
        });
        Collector { endpoint, received }
    }

    /// Returns all spans received so far.
    pub(crate) fn spans(&self) -> Vec<Exported> {
        self.received.lock().unwrap().clone()
    }
}

fn spans(request: ExportTraceServiceRequest, headers: &str) -> Vec<Exported> {
    let mut exported = Vec::new();
    for of_program in request.resource_spans {
        let attributes = fields(&of_program.resource.unwrap_or_default().attributes);
        for span in of_program.scope_spans.into_iter().flat_map(|scope| scope.spans) {
            exported.push(Exported {
                service: attributes["service.name"].clone(),
                attributes: attributes.clone(),
                headers: headers.to_owned(),
                span,
            });
        }
    }
    exported
}

/// Returns the text of an event and its attributes.
pub(crate) fn of_event(event: &Event) -> (&str, HashMap<String, String>) {
    (&event.name, fields(&event.attributes))
}

fn fields(attributes: &[KeyValue]) -> HashMap<String, String> {
    let text = |field: &KeyValue| match field.value.as_ref()?.value.as_ref()? {
        any_value::Value::StringValue(text) => Some(text.clone()),
        any_value::Value::IntValue(number) => Some(number.to_string()),
        _ => None,
    };
    let field = |field: &KeyValue| Some((field.key.clone(), text(field)?));
    attributes.iter().filter_map(field).collect()
}
