//! The registry for a node's metrics. Names are unique, and metrics of a process are removed when
//! it exits.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::families::Families;
use super::histogram::{Histogram, Timer};
use super::name::{self, Labels, NAME_MAX};
use super::value::{Counter, Gauge};
use super::{MetricError, Metrics};
use crate::table::Handle;

/// Maximum number of metrics per node. Keeps a page below a few megabytes.
pub const METRICS_MAX: usize = 10_000;
/// Reserved prefixes for built-in metrics, as they appear on each page.
const RESERVED: [&str; 2] = ["libproc/", "libproc_"];

/// Type of a metric family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Counter,
    Gauge,
    Histogram,
    Timer,
}

/// A metric and how its value is obtained.
#[derive(Clone)]
pub(crate) enum Metric {
    Counter(Counter),
    Gauge(Gauge),
    Pulled(Arc<dyn Fn() -> f64 + Send + Sync>),
    Asked(Arc<Question>),
    Histogram(Histogram),
    Timer(Timer),
}

impl Metric {
    pub(super) fn is_timer(&self) -> bool {
        matches!(self, Metric::Timer(_))
    }

    fn kind(&self) -> Kind {
        match self {
            Metric::Counter(_) => Kind::Counter,
            Metric::Gauge(_) | Metric::Pulled(_) | Metric::Asked(_) => Kind::Gauge,
            Metric::Histogram(_) => Kind::Histogram,
            Metric::Timer(_) => Kind::Timer,
        }
    }
}

/// A value that a process provides on request.
pub(crate) struct Question<T = f64> {
    ask: Box<dyn Fn(Ticket<T>) + Send + Sync>,
    pending: Mutex<Pending<T>>,
}

/// Pages that wait for the same answer.
struct Pending<T> {
    /// True while a request is in the mailbox of the process. Later pages wait for its answer, so
    /// that requests do not pile up there.
    is_asked: bool,
    pages: Vec<oneshot::Sender<T>>,
}

/// A pending request for a value. If it is dropped, there is no value.
pub(crate) struct Ticket<T = f64>(Option<Arc<Question<T>>>);

impl<T> Question<T> {
    pub(super) fn new(ask: impl Fn(Ticket<T>) + Send + Sync + 'static) -> Question<T> {
        let pending = Pending { is_asked: false, pages: Vec::new() };
        Question { ask: Box::new(ask), pending: Mutex::new(pending) }
    }

    /// Requests the value, or waits for the answer to an earlier request.
    pub(super) fn put(self: &Arc<Self>) -> oneshot::Receiver<T> {
        let (sender, answer) = oneshot::channel();
        let mut pending = self.pending.lock();
        pending.pages.retain(|page| !page.is_closed());
        pending.pages.push(sender);
        let was_asked = std::mem::replace(&mut pending.is_asked, true);
        drop(pending);
        if !was_asked {
            (self.ask)(Ticket(Some(self.clone())));
        }
        answer
    }

    /// Ends the request, and returns the pages that wait for its answer.
    fn end(&self) -> Vec<oneshot::Sender<T>> {
        let mut pending = self.pending.lock();
        pending.is_asked = false;
        std::mem::take(&mut pending.pages)
    }
}

impl<T: Clone> Ticket<T> {
    pub(super) fn answer(mut self, value: T) {
        let question = self.0.take();
        for page in question.iter().flat_map(|question| question.end()) {
            // The page may have stopped waiting.
            let _ = page.send(value.clone());
        }
    }
}

impl<T> Drop for Ticket<T> {
    fn drop(&mut self) {
        drop(self.0.take().map(|question| question.end()));
    }
}

/// Properties shared by the metrics of a family.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Family {
    /// Name in the snapshot.
    pub(crate) name: String,
    /// Name in OpenMetrics.
    pub(crate) exposed: String,
    pub(crate) help: String,
    pub(crate) kind: Kind,
    pub(crate) unit: Option<&'static str>,
}

/// A metric to be registered.
pub(crate) struct Entry<'a> {
    pub(super) name: &'a str,
    pub(super) help: &'a str,
    pub(super) unit: Option<&'static str>,
    pub(super) labels: Labels,
    pub(super) owner: Option<Handle>,
    pub(super) metric: Metric,
}

/// The metrics of a family, with their labels.
type Members = Vec<(Labels, Metric)>;

struct Registered {
    family: Arc<Family>,
    members: HashMap<Labels, (Metric, Option<Handle>)>,
}

#[derive(Default)]
struct Inner {
    families: HashMap<String, Registered>,
    count: usize,
    /// All names in use, for OpenMetrics and for the snapshot.
    exposed: HashSet<String>,
    flat: HashSet<String>,
    /// Processes with metrics, and their metrics.
    owners: HashMap<Handle, Vec<(String, Labels)>>,
    /// Families that processes compute for each request, in the order of their registration.
    collectors: Vec<(Handle, Collector)>,
}

/// Computes families of metrics in a process.
pub(super) type Collector = Arc<Question<Arc<Families>>>;

/// The registered metrics of a node, without its built-in ones.
#[derive(Default)]
pub(crate) struct Registry(Mutex<Inner>);

impl Registry {
    pub(super) fn add(&self, entry: Entry<'_>) -> Result<(), MetricError> {
        let Entry { name, help, unit, labels, owner, metric } = entry;
        name::check(name, &labels, unit)?;
        let kind = metric.kind();
        let exposed = name::exposed(name, kind, unit);
        if RESERVED
            .iter()
            .any(|reserved| name.starts_with(reserved) || exposed.starts_with(reserved))
        {
            return Err(MetricError::Invalid(name.to_owned()));
        }
        let taken = || MetricError::Taken(name.to_owned());
        let mut inner = self.0.lock();
        if inner.count >= METRICS_MAX {
            return Err(MetricError::TooMany);
        }
        if owner.is_some_and(|owner| !inner.owners.contains_key(&owner)) {
            return Err(MetricError::NoOwner);
        }
        let flat = name::flat_names(name, kind, &labels);
        let family = match inner.families.get(name) {
            Some(members) if members.members.contains_key(&labels) => return Err(taken()),
            Some(members) if !members.takes(kind, unit, &labels) => {
                return Err(MetricError::Mismatch(name.to_owned()));
            }
            Some(_) => None,
            None => Some(name::exposed_names(&exposed, kind)),
        };
        let clash = flat.iter().any(|flat| inner.flat.contains(flat));
        let new = family.iter().flatten();
        if clash || new.into_iter().any(|name| inner.exposed.contains(name)) {
            return Err(taken());
        }
        inner.flat.extend(flat);
        inner.exposed.extend(family.into_iter().flatten());
        inner.count += 1;
        if let Some(owned) = owner.and_then(|owner| inner.owners.get_mut(&owner)) {
            owned.push((name.to_owned(), labels.clone()));
        }
        let members = inner.families.entry(name.to_owned()).or_insert_with(|| Registered {
            family: Arc::new(Family {
                name: name.to_owned(),
                exposed,
                help: help.chars().take(NAME_MAX).collect(),
                kind,
                unit,
            }),
            members: HashMap::new(),
        });
        members.members.insert(labels, (metric, owner));
        Ok(())
    }

    pub(super) fn remove(&self, name: &str, labels: &Labels) -> bool {
        let mut inner = self.0.lock();
        let Some((metric, owner)) = inner.take(name, labels) else {
            return false;
        };
        if let Some(owned) = owner.and_then(|owner| inner.owners.get_mut(&owner)) {
            owned.retain(|(other, others)| other != name || others != labels);
        }
        drop(inner);
        drop(metric); // dropped outside the lock, because it may contain closures with user code
        true
    }

    /// Adds families that a process computes for each request.
    pub(super) fn collect(&self, owner: Handle, collector: Collector) -> Result<(), MetricError> {
        let mut inner = self.0.lock();
        if !inner.owners.contains_key(&owner) {
            return Err(MetricError::NoOwner);
        }
        inner.collectors.push((owner, collector));
        Ok(())
    }

    pub(super) fn collectors(&self) -> Vec<Collector> {
        let inner = self.0.lock();
        let collectors = inner.collectors.iter();
        collectors.map(|(_, collector)| collector.clone()).collect()
    }

    /// Returns families and metrics whose names start with `prefix`, sorted by name.
    pub(super) fn list(&self, prefix: &str) -> Vec<(Arc<Family>, Members)> {
        let inner = self.0.lock();
        let families = inner.families.values().map(|Registered { family, members }| {
            let wanted = members.iter().filter(|(labels, _)| {
                name::flat(&family.name, family.kind, labels).starts_with(prefix)
            });
            let wanted = wanted.map(|(labels, (metric, _))| (labels.clone(), metric.clone()));
            let mut wanted: Members = wanted.collect();
            wanted.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
            (family.clone(), wanted)
        });
        let found = families.filter(|(_, members)| !members.is_empty());
        let mut found: Vec<_> = found.collect();
        found.sort_unstable_by(|(one, _), (other, _)| one.name.cmp(&other.name));
        found
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().count
    }

    /// Removes all metrics when the node has ended.
    pub(crate) fn clear(&self) {
        let inner = std::mem::take(&mut *self.0.lock());
        drop(inner); // outside the lock, as in `remove`
    }
}

impl Registered {
    fn takes(&self, kind: Kind, unit: Option<&'static str>, labels: &Labels) -> bool {
        let names = |labels: &Labels| labels.iter().map(|(name, _)| *name).collect::<Vec<_>>();
        let alike = self.members.keys().next().is_none_or(|other| names(other) == names(labels));
        alike && self.family.kind == kind && self.family.unit == unit
    }
}

impl Inner {
    /// Removes a metric, but not its entry in the list of its owner.
    fn take(&mut self, name: &str, labels: &Labels) -> Option<(Metric, Option<Handle>)> {
        let members = self.families.get_mut(name)?;
        let taken = members.members.remove(labels)?;
        let family = members.family.clone();
        self.count -= 1;
        for flat in name::flat_names(name, family.kind, labels) {
            self.flat.remove(&flat);
        }
        if members.members.is_empty() {
            self.families.remove(name);
            for exposed in name::exposed_names(&family.exposed, family.kind) {
                self.exposed.remove(&exposed);
            }
        }
        Some(taken)
    }
}

/// Belongs to a process and removes its metrics when dropped.
pub(crate) struct Owned {
    registry: Arc<Registry>,
    owner: Handle,
}

impl Owned {
    pub(crate) fn new(registry: Arc<Registry>, owner: Handle) -> Owned {
        registry.0.lock().owners.insert(owner, Vec::new());
        Owned { registry, owner }
    }

    pub(crate) fn metrics(&self) -> Metrics {
        Metrics::new(self.registry.clone(), Some(self.owner))
    }
}

impl Drop for Owned {
    fn drop(&mut self) {
        let mut inner = self.registry.0.lock();
        let owned = inner.owners.remove(&self.owner).unwrap_or_default();
        let taken = owned.iter().map(|(name, labels)| inner.take(name, labels));
        let taken: Vec<_> = taken.collect();
        let owner = self.owner;
        let collectors = inner.collectors.extract_if(.., |(of, _)| *of == owner);
        let collectors: Vec<_> = collectors.collect();
        drop(inner);
        drop((taken, collectors)); // outside the lock, as in `remove`
    }
}
