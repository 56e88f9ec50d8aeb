//! Exports the traces of processes to OpenTelemetry, for example to Jaeger or Grafana Tempo.
//!
//! ```no_run
//! use libproc::prelude::*;
//!
//! fn main() -> std::io::Result<()> {
//!     let _exporter = telemetry::start("shop")?; // dropped last: sends the remaining spans
//!     libproc::run(async {
//!         let node = Node::bind("127.0.0.1:0").await?;
//!         // …
//!         node.shutdown().await;
//!         Ok(())
//!     })
//! }
//! ```
//!
//! Each handled message becomes a span, with the ids that `libproc` passes from node to node. So
//! the spans of all nodes form one trace. Spans opened with `tracing` belong to it too, and events
//! logged in a handler appear in its span. The chapter `tracing` of libproc's guide lists what
//! a span contains.
//!
//! # Settings
//! The exporter uses OTLP over HTTP with protobuf, and reads the standard variables:
//!
//! | variable | meaning |
//! | --- | --- |
//! | `OTEL_EXPORTER_OTLP_ENDPOINT` | address of the collector (default: `http://localhost:4318`) |
//! | `OTEL_EXPORTER_OTLP_HEADERS` | headers of each request, such as `authorization=Basic …` |
//! | `OTEL_EXPORTER_OTLP_CERTIFICATE` | file with an additional certificate authority (PEM) |
//! | `OTEL_EXPORTER_OTLP_COMPRESSION` | `gzip` compresses requests |
//! | `OTEL_EXPORTER_OTLP_TIMEOUT` | time limit of a request, in milliseconds (default: 10,000) |
//! | `OTEL_SERVICE_NAME` | name of the program, instead of the one passed to [`start`] |
//! | `OTEL_RESOURCE_ATTRIBUTES` | attributes of all spans: `deployment.environment.name=test,…` |
//! | `OTEL_TRACES_SAMPLER`, `OTEL_TRACES_SAMPLER_ARG` | which new traces are recorded: `traceidratio` and `0.01` for 1 % |
//! | `OTEL_BSP_MAX_QUEUE_SIZE` | maximum number of spans that wait for export (default: 2,048); more are lost |
//! | `OTEL_BSP_SCHEDULE_DELAY` | time between exports, in milliseconds (default: 5,000) |
//! | `OTEL_SDK_DISABLED`, `OTEL_TRACES_EXPORTER` | `true` and `none` disable the export |
//!
//! `OTEL_EXPORTER_OTLP_TRACES_…` take precedence over `OTEL_EXPORTER_OTLP_…`. Invalid values are ignored with a
//! warning.
//!
//! # Logs
//! `start` also prints logs to standard error, as selected by `RUST_LOG` (default: `info`). To print
//! them in another way, add [`Exporter::layer`] to a subscriber of your own:
//!
//! ```no_run
//! use tracing_subscriber::prelude::*;
//!
//! let exporter = telemetry::Exporter::from_env("shop")?;
//! tracing_subscriber::registry()
//!     .with(exporter.layer())
//!     .with(tracing_subscriber::fmt::layer().with_filter(tracing::level_filters::LevelFilter::INFO))
//!     .init();
//! # Ok::<(), telemetry::TelemetryError>(())
//! ```

mod client;
mod fields;
mod layer;
mod settings;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use opentelemetry_otlp::{ExporterBuildError, Protocol, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkError;
use opentelemetry_sdk::trace::{BatchSpanProcessor, SpanProcessor};
use tracing::Subscriber;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;

use crate::client::Client;
use crate::settings::Settings;

/// Why the export could not be started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TelemetryError {
    /// A variable has an invalid or unsupported value.
    #[error("{variable} is `{value}`: {expected}")]
    Variable {
        /// Name of the variable.
        variable: &'static str,
        /// Its value.
        value: String,
        /// Description of the valid values.
        expected: &'static str,
    },
    /// The file with certificate authorities cannot be used.
    #[error("could not read certificates from {file}: {why}")]
    Certificates {
        /// Value of `OTEL_EXPORTER_OTLP_CERTIFICATE`.
        file: String,
        /// Description of the error.
        why: String,
    },
    /// The settings of the exporter are invalid.
    #[error(transparent)]
    Exporter(#[from] ExporterBuildError),
    /// The collector cannot be reached, or has rejected the spans.
    #[error("could not export traces: {0}")]
    Export(#[from] OTelSdkError),
    /// The program already has a `tracing` subscriber.
    #[error("the program already has a tracing subscriber: add `Exporter::layer` to it")]
    SubscriberExists,
}

impl From<TelemetryError> for std::io::Error {
    fn from(error: TelemetryError) -> std::io::Error {
        std::io::Error::other(error)
    }
}

/// Exports the traces of this program until the returned exporter is dropped, and prints its
/// [logs](crate#logs). `service` is the name of the program in the traces, unless
/// `OTEL_SERVICE_NAME` is set.
///
/// # Errors
/// The address of the collector or `RUST_LOG` is invalid, or the program already has a `tracing` subscriber.
pub fn start(service: &str) -> Result<Exporter, TelemetryError> {
    let exporter = Exporter::from_env(service)?;
    let logs = tracing_subscriber::fmt::layer().with_ansi(false);
    let logs = logs.with_writer(|| default_log::Lines(std::io::stderr()));
    let subscriber =
        tracing_subscriber::registry().with(exporter.layer()).with(logs.with_filter(logged()?));
    tracing::subscriber::set_global_default(subscriber)
        .map_err(|_| TelemetryError::SubscriberExists)?;
    for error in exporter.ignored() {
        tracing::warn!("ignored a setting: {error}");
    }
    Ok(exporter)
}

/// Returns the logs to print.
fn logged() -> Result<Targets, TelemetryError> {
    let variable = "RUST_LOG";
    let value = std::env::var(variable).unwrap_or_default();
    if value.is_empty() {
        return Ok(Targets::new().with_default(LevelFilter::INFO));
    }
    value.parse().map_err(|_| TelemetryError::Variable {
        variable,
        value,
        expected: "expected levels such as `info,libproc=debug`",
    })
}

/// Returns true if a variable has the address of a collector. For programs that export traces only
/// on request.
#[must_use]
pub fn is_requested() -> bool {
    settings::ENDPOINTS.iter().any(|name| std::env::var(name).is_ok_and(|value| !value.is_empty()))
}

/// A connection to a collector. Sends the remaining spans when it is dropped.
#[derive(Debug)]
pub struct Exporter(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// `None`: the export is disabled.
    processor: Option<BatchSpanProcessor>,
    /// Spans that end from now on are discarded.
    over: AtomicBool,
    /// Invalid settings.
    ignored: Vec<TelemetryError>,
}

impl Exporter {
    /// Creates an exporter with the [settings](crate#settings) of the environment. `service` is the
    /// name of the program in the traces, unless `OTEL_SERVICE_NAME` is set.
    ///
    /// # Errors
    /// The address of the collector is invalid. Other invalid settings are [ignored](Exporter::ignored).
    pub fn from_env(service: &str) -> Result<Exporter, TelemetryError> {
        let mut settings = Settings::from_env();
        let processor = match settings.enabled {
            true => {
                let client = Client::new(&mut settings);
                let builder = opentelemetry_otlp::SpanExporter::builder().with_http();
                let builder = builder.with_protocol(Protocol::HttpBinary);
                let exporter = builder.with_http_client(client).build()?;
                let attributes = settings.attributes.iter().cloned();
                let attributes =
                    attributes.map(|(key, value)| opentelemetry::KeyValue::new(key, value));
                let mut resource = Resource::builder().with_attributes(attributes);
                if !settings.names_service {
                    resource = resource.with_service_name(service.to_owned());
                }
                let mut processor = BatchSpanProcessor::builder(exporter).build();
                processor.set_resource(&resource.build());
                libproc::trace::sample(settings.sampled);
                Some(processor)
            }
            false => None,
        };
        let over = AtomicBool::new(false);
        let ignored = settings.ignored;
        Ok(Exporter(Arc::new(Shared { processor, over, ignored })))
    }

    /// Returns errors about settings that are invalid, in place of which the default applies. Programs that do not use
    /// [`start`] should log them.
    pub fn ignored(&self) -> &[TelemetryError] {
        &self.0.ignored
    }

    /// Returns the layer that records spans: those of messages, and others at level INFO or above.
    pub fn layer<S>(&self) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
    {
        self.layer_for(Targets::new().with_default(LevelFilter::INFO))
    }

    /// Returns a layer that records the spans and events selected by `targets`, in addition to the
    /// spans of messages.
    pub fn layer_for<S>(&self, targets: Targets) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
    {
        let targets = match self.0.processor {
            Some(_) => targets.with_target(layer::MESSAGES, LevelFilter::TRACE),
            None => Targets::new(),
        };
        layer::Recorder(self.0.clone()).with_filter(targets)
    }

    /// Sends all spans that have ended. Blocks the thread for five seconds at most.
    ///
    /// # Errors
    /// The collector cannot be reached, or has rejected the spans.
    pub fn flush(&self) -> Result<(), TelemetryError> {
        let processor = self.0.processor.as_ref();
        Ok(processor.map_or(Ok(()), SpanProcessor::force_flush)?)
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        self.0.over.store(true, Ordering::Relaxed);
        if let Some(processor) = &self.0.processor {
            // The SDK logs errors.
            let _ = processor.shutdown();
        }
    }
}
