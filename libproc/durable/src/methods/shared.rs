//! The values that all methods, steps and routes of a host share.

use std::any::{Any, TypeId, type_name};
use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use libproc::Node;
use libproc::metrics::{Counter, Metrics};
use parking_lot::Mutex;

use crate::methods::client::WeakClient;
use crate::methods::tasks::files::Source;

/// Values by their types, such as those of [`App::with`](crate::App::with).
pub(crate) type Values = HashMap<TypeId, Box<dyn Any + Send + Sync>>;

pub(crate) struct Shared {
    values: Values,
    /// Names of the kinds that the program hosts.
    kinds: Vec<String>,
    pub(crate) client: WeakClient,
    /// True if something runs the tasks of the program.
    pub(crate) runs_tasks: AtomicBool,
    /// Reads the files that tasks have kept. Unset if this process cannot.
    pub(crate) files: OnceLock<Source>,
    metrics: Metrics,
    counters: Mutex<HashMap<&'static str, Counter>>,
}

impl Shared {
    pub(crate) fn new(
        node: &Node,
        values: Values,
        kinds: Vec<String>,
        client: WeakClient,
    ) -> Arc<Shared> {
        Arc::new(Shared {
            values,
            kinds,
            client,
            runs_tasks: AtomicBool::new(false),
            files: OnceLock::new(),
            metrics: node.metrics(),
            counters: Mutex::default(),
        })
    }

    /// Returns the values in the context of a store. `None`: its entities are hosted without an `App`.
    pub(crate) fn of(context: Option<Arc<dyn Any + Send + Sync>>) -> Option<Arc<Shared>> {
        context?.downcast().ok()
    }

    pub(crate) fn optional<T: 'static>(&self) -> Option<&T> {
        self.values.get(&TypeId::of::<T>())?.downcast_ref()
    }

    pub(crate) fn has_kind(&self, kind: &str) -> bool {
        self.kinds.iter().any(|own| own == kind)
    }

    /// # Panics
    /// If the name is invalid.
    #[track_caller]
    pub(crate) fn counter(&self, name: &'static str) -> Counter {
        let mut counters = self.counters.lock();
        if let Some(counter) = counters.get(name) {
            return counter.clone();
        }
        // The page of metrics adds this ending.
        let stem = name.strip_suffix("_total").unwrap_or(name);
        let counter = match self.metrics.counter(stem, "Counted by the program") {
            Ok(counter) => counter,
            Err(error) => panic!("cannot count `{name}`: {error}"),
        };
        counters.entry(name).or_insert(counter).clone()
    }
}

/// # Panics
/// If the program has no value of this type.
#[track_caller]
pub(crate) fn value<T: 'static>(shared: Option<&Shared>) -> &T {
    match shared.and_then(Shared::optional) {
        Some(value) => value,
        None => panic!("the program has no `{}`: pass one to `App::with`", type_name::<T>()),
    }
}

/// Returns the reason why a kind cannot be reached.
pub(crate) fn unknown_kind(kind: &str) -> String {
    format!("the program has no entities of the kind `{kind}`: add their type with `App::entity`")
}
