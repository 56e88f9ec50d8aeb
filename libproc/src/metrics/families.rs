//! Families of metrics that a process computes for each request, because their members come and go.

use std::sync::Arc;

use super::name::{self, Labels};
use super::reading::{Number, Reading, Readings};
use super::registry::{Family, Kind, METRICS_MAX, Question, Ticket};
use super::{MetricError, Metrics};
use crate::context::Context;
use crate::local::Local;
use crate::process::Process;

/// Units that are recognized at the end of a name.
const UNITS: [&str; 3] = ["bytes", "seconds", "ratio"];

/// Labels and value of a metric.
pub type Sample = (Vec<(&'static str, String)>, f64);

/// Families of metrics, computed for one request of `/metrics`.
///
/// Names are those that monitoring systems see, such as `cluster_memory_bytes`, without the suffix
/// `_total` of counters.
///
/// ```
/// use libproc::metrics::Families;
///
/// let mut families = Families::default();
/// families.gauge("queue_length", "Number of waiting orders", 3.0);
/// let by_state = [("open", 2.0), ("paid", 1.0)];
/// let by_state = by_state.map(|(state, count)| (vec![("state", state.to_owned())], count));
/// families.gauges("orders", "Number of orders, by state", by_state.into());
/// assert!(families.text().contains("\norders{state=\"open\"} 2\n"));
/// ```
#[derive(Default)]
pub struct Families(pub(super) Vec<Readings>);

impl Families {
    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: f64) {
        self.add(name, help, Kind::Gauge, vec![(Labels::new(), value)]);
    }

    /// Adds a family of gauges. Their labels must differ. Without members, only the description of
    /// the family is shown.
    pub fn gauges(&mut self, name: &str, help: &str, members: Vec<Sample>) {
        self.add(name, help, Kind::Gauge, members);
    }

    /// Adds a counter without labels. Its value may only decrease when the process restarts.
    pub fn counter(&mut self, name: &str, help: &str, value: f64) {
        self.add(name, help, Kind::Counter, vec![(Labels::new(), value)]);
    }

    /// Adds a family of counters, see [`gauges`](Families::gauges).
    pub fn counters(&mut self, name: &str, help: &str, members: Vec<Sample>) {
        self.add(name, help, Kind::Counter, members);
    }

    /// Returns the families in the text format of Prometheus, as `/metrics` shows them.
    #[cfg(feature = "http")]
    pub fn text(&self) -> String {
        super::openmetrics::page(&self.0, super::format::PROMETHEUS)
    }

    fn add(&mut self, name: &str, help: &str, kind: Kind, mut members: Vec<Sample>) {
        members.truncate(METRICS_MAX);
        let ends_in = |unit: &&str| name.strip_suffix(unit).is_some_and(|n| n.ends_with('_'));
        let unit = UNITS.into_iter().find(ends_in);
        let family = Family {
            exposed: name::exposed(name, kind, unit),
            name: name.to_owned(),
            help: help.to_owned(),
            kind,
            unit,
        };
        let reading = |value| Reading::Number(Number::Real(value));
        let members = members.into_iter().map(|(labels, value)| (labels, reading(value)));
        self.0.push(Readings { family: Arc::new(family), members: members.collect() });
    }
}

/// A request for the families of a process. Dropping it omits them.
pub struct FamilyRequest(Ticket<Arc<Families>>);

impl FamilyRequest {
    /// Answers the request, from any thread.
    pub fn answer(self, families: Families) {
        self.0.answer(Arc::new(families));
    }
}

impl Metrics {
    /// Adds families that a process computes for each request of `/metrics`, for metrics whose
    /// labels change with the state of the process. `collect` runs in a turn of the process, and
    /// may answer later, for example after [`blocking`](crate::blocking) work.
    ///
    /// The families are not part of `/metrics/snapshot`. If several processes have a family with
    /// the same name, only the first one is shown. Ignores labels and units that are set here.
    ///
    /// # Errors
    /// [`MetricError::NoOwner`] if the process has no [metrics of its
    /// own](crate::Context::metrics).
    pub fn collect_from<A: Process>(
        &self,
        process: &Local<A>,
        collect: impl Fn(&mut A, &mut Context<A>, FamilyRequest) + Send + Sync + 'static,
    ) -> Result<(), MetricError> {
        let (owner, process, collect) = (process.handle(), process.clone(), Arc::new(collect));
        let ask = move |ticket| {
            let collect = collect.clone();
            process.run(move |actor, ctx| collect(actor, ctx, FamilyRequest(ticket)));
        };
        self.registry.collect(owner, Arc::new(Question::new(ask)))
    }
}
