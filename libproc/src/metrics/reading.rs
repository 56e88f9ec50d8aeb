//! Reads the current values of all metrics of a node.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use small_code::SortIndirect as _;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::histogram::Distribution;
use super::name::Labels;
use super::registry::{Family, Metric, Question};
use crate::node::Node;

/// The value of a counter or gauge.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Number {
    Whole(u64),
    Real(f64),
}

/// The value of a metric.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Reading {
    Number(Number),
    /// In microseconds if the metric is a timer.
    Distribution(Box<Distribution>),
}

/// A family and the values of its metrics.
#[derive(Clone)]
pub(crate) struct Readings {
    pub(crate) family: Arc<Family>,
    pub(crate) members: Vec<(Labels, Reading)>,
}

/// Reads all metrics whose snapshot names start with `prefix`. Those of the node come first.
///
/// Omits values that processes have not provided by `deadline`.
#[cfg(feature = "http")]
pub(crate) async fn gather(node: &Node, prefix: &str, deadline: Instant) -> Vec<Readings> {
    let mut all = super::node::readings(node, prefix);
    let mut asked = Vec::new();
    for (family, members) in node.registry().list(prefix) {
        let mut readings = Vec::with_capacity(members.len());
        for (labels, metric) in members {
            match metric {
                Metric::Asked(question) => asked.push((all.len(), labels, question.put())),
                metric => readings.extend(read(&metric).map(|reading| (labels, reading))),
            }
        }
        let members = readings;
        all.push(Readings { family, members });
    }
    for (index, labels, answer) in asked {
        if let Some(value) = before(deadline, answer).await {
            let reading = Reading::Number(Number::Real(value));
            all[index].members.push((labels, reading));
        }
    }
    for readings in &mut all {
        readings.members.sort_indirect_by(|(one, _), (other, _)| one.cmp(other));
    }
    all.retain(|readings| !readings.members.is_empty());
    all
}

/// Reads all metrics like [`gather`], and the [families](super::Families) that processes compute.
#[cfg(feature = "http")]
pub(crate) async fn gather_all(node: &Node, prefix: &str, deadline: Instant) -> Vec<Readings> {
    let collectors = node.registry().collectors();
    let collected: Vec<_> = collectors.iter().map(Question::put).collect();
    let mut all = gather(node, prefix, deadline).await;
    for answer in collected {
        let Some(families) = before(deadline, answer).await else {
            continue;
        };
        for readings in &families.0 {
            let family = &readings.family;
            let is_wanted = family.name.starts_with(prefix);
            // A family that occurs twice would make the whole page invalid.
            let is_new = || all.iter().all(|it| it.family.exposed != family.exposed);
            if is_wanted && is_new() {
                all.push(readings.clone());
            }
        }
    }
    all
}

/// Accepts an answer that has already arrived, even if the deadline has passed.
async fn before<T>(deadline: Instant, mut answer: oneshot::Receiver<T>) -> Option<T> {
    if let Ok(value) = answer.try_recv() {
        return Some(value);
    }
    timeout_at(deadline, answer).await.ok()?.ok()
}

fn read(metric: &Metric) -> Option<Reading> {
    let whole = |value| Reading::Number(Number::Whole(value));
    let real = |value| Reading::Number(Number::Real(value));
    match metric {
        Metric::Counter(counter) => Some(whole(counter.get())),
        Metric::Gauge(gauge) => Some(real(gauge.get())),
        // If the function panics, only its own value is omitted.
        Metric::Pulled(read) => catch_unwind(AssertUnwindSafe(|| read())).ok().map(real),
        Metric::Histogram(histogram) => Some(Reading::Distribution(Box::new(histogram.read()))),
        Metric::Timer(timer) => Some(Reading::Distribution(Box::new(timer.read()))),
        Metric::Asked(_) => None, // requested separately, all at the same time
    }
}
