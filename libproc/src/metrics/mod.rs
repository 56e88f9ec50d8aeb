//! Metrics of a node and its processes: counters, gauges and distributions.
//!
//! A metric name is a path such as `tasks/started`. `/metrics/snapshot` returns a flat JSON object
//! with these names. `/metrics` returns OpenMetrics text, or the text format of Prometheus for
//! clients that prefer it. In both, all characters except letters, digits and underscores are
//! replaced by underscores. Metrics of one family are distinguished by labels. The snapshot appends
//! their values to the name, as in `tasks/running/web`.
//!
//! | | made by | snapshot | OpenMetrics |
//! | --- | --- | --- | --- |
//! | [`Counter`] | [`Metrics::counter`] | `name` | `name_total` |
//! | [`Gauge`], pushed | [`Metrics::gauge`] | `name` | `name` |
//! | gauge, pulled | [`Metrics::pull_gauge`], [`Metrics::pull_gauge_of`] | `name` | `name` |
//! | [`Histogram`] | [`Metrics::histogram`] | `name`, `name/count`, `name/p50` … | summary `name` |
//! | [`Timer`] | [`Metrics::timer`] | `name_ms`, `name_ms/count` … | summary `name_seconds` |
//! | [`Families`], computed for each request | [`Metrics::collect_from`] | | `name`, `name_total` |
//!
//! Metrics registered through [`Context::metrics`](crate::Context::metrics) are removed when the
//! process exits. Names that start with `libproc/` are reserved for the node.
//!
//! ```
//! use libproc::prelude::*;
//!
//! fn main() -> std::io::Result<()> {
//!     libproc::run_alone(async {
//!         let node = Node::bind("127.0.0.1:0").await?;
//!         let metrics = node.metrics();
//!         let started = metrics.counter("tasks/started", "Tasks that were started");
//!         started.expect("the name is free").add(1);
//!         let web = metrics.labelled("role", "web");
//!         let running = web.gauge("tasks/running", "Tasks that run");
//!         running.expect("the name is free").set(3.0);
//!         assert!(metrics.counter("tasks/started", "Another").is_err());
//!         node.shutdown().await;
//!         Ok(())
//!     })
//! }
//! ```

mod cpu;
mod families;
#[cfg(feature = "http")]
mod format;
mod histogram;
mod name;
#[cfg(feature = "http")]
pub(crate) mod node;
#[cfg(feature = "http")]
pub(crate) mod openmetrics;
mod reading;
mod registry;
#[cfg(feature = "http")]
pub(crate) mod snapshot;
mod value;

use std::fmt;
use std::sync::Arc;

use crate::local::Local;
use crate::process::Process;
use crate::table::Handle;

pub use families::{Families, FamilyRequest, Sample};
#[cfg(feature = "http")]
pub use format::TextFormat;
pub use histogram::{Histogram, Stopwatch, Timer, WINDOW};
pub use name::{LABELS_MAX, NAME_MAX};
pub use registry::METRICS_MAX;
pub use value::{Counter, Gauge};

pub(crate) use cpu::ThreadCpu;
#[cfg(feature = "http")]
pub(crate) use reading::{gather, gather_all};
pub(crate) use registry::{Owned, Registry};

use name::Labels;
use registry::{Entry, Metric, Question, Ticket};

/// Returns all metrics of a node as text, for a server of the program's own. Waits for pulled metrics until `deadline`.
#[cfg(feature = "http")]
#[doc(hidden)]
pub async fn page(
    node: &crate::Node,
    format: TextFormat,
    deadline: tokio::time::Instant,
) -> String {
    openmetrics::page(&gather_all(node, "", deadline).await, format)
}

/// Why a metric could not be registered.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum MetricError {
    /// The name, label or unit is invalid.
    Invalid(String),
    /// The name is taken, or would collide with an existing one on one of the pages.
    Taken(String),
    /// The family already exists with another type, unit or set of labels.
    Mismatch(String),
    /// There are already [`METRICS_MAX`] metrics.
    TooMany,
    /// The process has exited, or has not called [`Context::metrics`](crate::Context::metrics).
    NoOwner,
}

impl fmt::Display for MetricError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MetricError::Invalid(name) => {
                write!(f, "`{name}` is not a valid name for a metric, label or unit")
            }
            MetricError::Taken(name) => {
                write!(f, "the metric name `{name}` is taken, or collides with an existing one")
            }
            MetricError::Mismatch(name) => write!(
                f,
                "the metric family `{name}` exists with another type, unit or set of labels"
            ),
            MetricError::TooMany => write!(f, "a node can have at most {METRICS_MAX} metrics"),
            MetricError::NoOwner => {
                f.write_str("the process has exited, or has not called `Context::metrics`")
            }
        }
    }
}

impl std::error::Error for MetricError {}

/// Registers metrics of a node or process.
///
/// Can be cloned and passed on. Labels and units set on it apply to all metrics registered through
/// it.
#[derive(Clone)]
pub struct Metrics {
    registry: Arc<Registry>,
    owner: Option<Handle>,
    labels: Labels,
    unit: Option<&'static str>,
}

impl Metrics {
    pub(crate) fn new(registry: Arc<Registry>, owner: Option<Handle>) -> Metrics {
        Metrics { registry, owner, labels: Labels::new(), unit: None }
    }

    /// Returns a copy that adds a label to its metrics, to distinguish members of a family.
    ///
    /// The label name may contain letters, digits and underscores.
    #[must_use]
    pub fn labelled(&self, name: &'static str, value: impl Into<String>) -> Metrics {
        let mut metrics = self.clone();
        metrics.labels.push((name, value.into()));
        metrics
    }

    /// Returns a copy that registers its metrics with a unit, such as `bytes`, `seconds` or
    /// `ratio`. OpenMetrics adds it to the name.
    #[must_use]
    pub fn in_unit(&self, unit: &'static str) -> Metrics {
        let unit = Some(unit);
        Metrics { unit, ..self.clone() }
    }

    /// Registers a counter, which only increases.
    ///
    /// # Errors
    /// [`MetricError`] if the name is invalid or taken, or there are too many metrics.
    pub fn counter(&self, name: &str, help: &str) -> Result<Counter, MetricError> {
        let counter = Counter::default();
        self.register(name, help, Metric::Counter(counter.clone()))?;
        Ok(counter)
    }

    /// Registers a gauge, which is set to any value.
    ///
    /// # Errors
    /// [`MetricError`] if the name is invalid or taken, or there are too many metrics.
    pub fn gauge(&self, name: &str, help: &str) -> Result<Gauge, MetricError> {
        let gauge = Gauge::default();
        self.register(name, help, Metric::Gauge(gauge.clone()))?;
        Ok(gauge)
    }

    /// Registers a gauge whose value is computed on request. `read` may run on any thread and must
    /// be fast.
    ///
    /// # Errors
    /// [`MetricError`] if the name is invalid or taken, or there are too many metrics.
    pub fn pull_gauge(
        &self,
        name: &str,
        help: &str,
        read: impl Fn() -> f64 + Send + Sync + 'static,
    ) -> Result<(), MetricError> {
        self.register(name, help, Metric::Pulled(Arc::new(read)))
    }

    /// Registers a gauge whose value a process computes on request. `read` runs in a turn of the
    /// process. The value is omitted if the process does not respond in time.
    ///
    /// # Errors
    /// [`MetricError`] if the name is invalid or taken, there are too many metrics, or the process
    /// has no [metrics of its own](crate::Context::metrics).
    pub fn pull_gauge_of<A: Process>(
        &self,
        process: &Local<A>,
        name: &str,
        help: &str,
        read: impl Fn(&A) -> f64 + Send + Sync + 'static,
    ) -> Result<(), MetricError> {
        let (owner, process, read) = (Some(process.handle()), process.clone(), Arc::new(read));
        let ask = move |ticket: Ticket| {
            let read = read.clone();
            process.run(move |actor, _| ticket.answer(read(actor)));
        };
        let metric = Metric::Asked(Arc::new(Question::new(ask)));
        let metrics = Metrics { owner, ..self.clone() };
        metrics.register(name, help, metric)
    }

    /// Registers a distribution of integers.
    ///
    /// # Errors
    /// [`MetricError`] if the name is invalid or taken, or there are too many metrics.
    pub fn histogram(&self, name: &str, help: &str) -> Result<Histogram, MetricError> {
        let histogram = Histogram::default();
        self.register(name, help, Metric::Histogram(histogram.clone()))?;
        Ok(histogram)
    }

    /// Registers a distribution of durations. The snapshot shows `name_ms` in milliseconds,
    /// OpenMetrics `name_seconds` in seconds. Any unit set here is ignored.
    ///
    /// # Errors
    /// [`MetricError`] if the name is invalid or taken, or there are too many metrics.
    pub fn timer(&self, name: &str, help: &str) -> Result<Timer, MetricError> {
        let timer = Timer::default();
        self.register(name, help, Metric::Timer(timer.clone()))?;
        Ok(timer)
    }

    /// Removes the metric with this name and the labels set here. Returns false if there is none.
    pub fn remove(&self, name: &str) -> bool {
        self.registry.remove(name, &self.labels)
    }

    fn register(&self, name: &str, help: &str, metric: Metric) -> Result<(), MetricError> {
        self.registry.add(Entry {
            name,
            help,
            unit: if metric.is_timer() { Some("seconds") } else { self.unit },
            labels: self.labels.clone(),
            owner: self.owner,
            metric,
        })
    }
}
