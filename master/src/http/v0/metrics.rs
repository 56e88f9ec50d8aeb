//! Metrics under the names of Apache Mesos.

use std::collections::BTreeMap;
use std::time::Duration;

use libproc::{Node, Pid, Upid};
use mesos_api as v1;
use small_code::SortedMap;
use types::{ResourceName, Resources, Scalar, Source, TaskState};

use super::task;
use crate::http::cluster_metrics::ENDED;
use crate::http::page::{LOOK, Page};
use crate::monitoring::framework_metrics::EventCounts;
use crate::monitoring::metrics::Metrics;
use crate::monitoring::operation_metrics::OperationCounts;
use crate::offers::allocator_process::{Allocating, GetRoles};
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;

/// Default time limit for other processes of the node to report their metrics.
pub(in crate::http) const PATIENCE: Duration = Duration::from_secs(5);

/// Resources with metrics of their own.
const RESOURCES: [ResourceName; 4] =
    [ResourceName::CPUS, ResourceName::DISK, ResourceName::GPUS, ResourceName::MEM];

/// States with the number of tasks that are in them.
const GAUGES: [TaskState; 5] = [
    TaskState::Staging,
    TaskState::Starting,
    TaskState::Running,
    TaskState::Killing,
    TaskState::Unreachable,
];

/// Metrics that count messages, and the names of the messages in [`Metrics::messages_received`].
const MESSAGES: [(&str, &str); 23] = [
    ("messages_decline_offers", "Decline"),
    ("messages_executor_to_framework", "ToFramework"),
    ("messages_exited_executor", "ExecutorExited"),
    ("messages_framework_to_executor", "ToExecutor"),
    ("messages_kill_task", "Kill"),
    ("messages_launch_tasks", "Accept"),
    ("messages_operation_status_update", "Converted"),
    ("messages_operation_status_update_acknowledgement", "AcknowledgeOperationStatus"),
    ("messages_reconcile_operations", "ReconcileOperations"),
    ("messages_reconcile_tasks", "Reconcile"),
    ("messages_register_framework", "Subscribe"),
    ("messages_register_slave", "Register"),
    ("messages_reregister_framework", "Resubscribe"),
    ("messages_reregister_slave", "Reregister"),
    ("messages_resource_request", "Request"),
    ("messages_revive_offers", "Revive"),
    ("messages_status_update", "UpdateStatus"),
    ("messages_status_update_acknowledgement", "Acknowledge"),
    ("messages_suppress_offers", "Suppress"),
    ("messages_unregister_framework", "Teardown"),
    ("messages_unregister_slave", "Unregister"),
    // These messages do not exist: agents report their resources when they register, and a
    // framework is deactivated when it disconnects.
    ("messages_update_slave", "UpdateAgent"),
    ("messages_deactivate_framework", "Deactivate"),
];

/// Messages for which valid and invalid ones are counted, too.
const CHECKED: [(&str, &str); 6] = [
    ("executor_to_framework_messages", "ToFramework"),
    ("framework_to_executor_messages", "ToExecutor"),
    ("operation_status_update_acknowledgements", "AcknowledgeOperationStatus"),
    ("operation_status_updates", "Converted"),
    ("status_update_acknowledgements", "Acknowledge"),
    ("status_updates", "UpdateStatus"),
];

/// Metrics of the replicated log. Its own metrics have the same names without `registrar/`.
const LOG: [&str; 2] = ["registrar/log/ensemble_size", "registrar/log/recovered"];

/// Durations with percentiles.
const TIMES: [&str; 4] = [
    "allocator/mesos/allocation_run_ms",
    "allocator/mesos/allocation_run_latency_ms",
    "registrar/state_fetch_ms",
    "registrar/state_store_ms",
];

/// Approximate number of metrics for each framework.
const METRICS_OF_FRAMEWORK: usize = 64;

/// Statistics of each duration.
const PERCENTILES: [&str; 8] = ["min", "max", "p50", "p90", "p95", "p99", "p999", "p9999"];

/// Selects metrics.
#[derive(Debug, Clone)]
pub(in crate::http) struct Wanted {
    /// Prefix of the names.
    pub(in crate::http) prefix: String,
    /// Time limit for processes that report metrics. Later ones are left out.
    pub(in crate::http) patience: Duration,
}

/// Data from which the metrics are computed, outside of the master's process.
pub(in crate::http) struct Metering {
    snapshot: Snapshot,
    counters: Metrics,
    events_sent: EventCounts,
    node: Node,
    wanted: Wanted,
    uptime_secs: f64,
    allocator: Option<Upid>,
    registry: Registry,
    operations: OperationCounts,
}

/// Numbers of the registrar.
#[derive(Debug, Clone, Copy)]
struct Registry {
    queued: usize,
    bytes: usize,
}

impl MasterProcess {
    pub(in crate::http) fn metering(&self, node: &Node, wanted: Wanted) -> Metering {
        Metering {
            snapshot: self.whole_snapshot(),
            counters: self.metrics.clone(),
            events_sent: self.events_sent.borrow().clone(),
            node: node.clone(),
            wanted,
            uptime_secs: self.started.elapsed().as_secs_f64(),
            allocator: self.allocator.clone(),
            registry: Registry {
                queued: self.registrar.queued(),
                bytes: self.registrar.stored_bytes(),
            },
            operations: self.operation_counts(),
        }
    }
}

impl Metering {
    /// Returns the selected metrics of the master and its node. Yields to the work on other pages.
    pub(in crate::http) async fn values(self, page: &mut Page) -> SortedMap<String, f64> {
        let Wanted { prefix, patience } = &self.wanted;
        let numbers = self.node.daemon().numbers(prefix, *patience).await.into_iter();
        let numbers = numbers.filter_map(|(name, number)| Some((name, number.as_f64()?)));
        let mut values = numbers.collect::<SortedMap<_, _>>();
        self.rename_log(&mut values).await;
        complete_times(&mut values);
        self.count_letters(&mut values);
        self.measure_roles(&mut values).await;
        let mut put = |name: &str, value: f64| {
            values.insert(format!("master/{name}"), value);
        };
        put("uptime_secs", self.uptime_secs);
        put("elected", 1.0);
        self.count_members(&mut put);
        self.count_tasks(&mut put, page).await;
        self.measure_resources(&mut put);
        self.count_messages(&mut put);
        for (name, count) in self.operations.metrics() {
            put(&name, count as f64);
        }
        self.count_removals(&mut put);
        self.count_reasons(&mut put);
        self.measure_allocations(&mut values);
        self.measure_quotas(&mut values);
        self.measure_frameworks(&mut values, page).await;
        values.extend(mesos_api::system::metrics());
        for (principal, count) in &self.counters.messages_of_principals {
            for what in ["received", "processed"] {
                let name = format!("frameworks/{principal}/messages_{what}");
                values.insert(name, *count as f64);
            }
        }
        values.retain(|name, _| name.starts_with(prefix));
        values
    }

    fn count_members(&self, put: &mut impl FnMut(&str, f64)) {
        let cluster = &self.snapshot.cluster;
        let agents = cluster.agents().count() as f64;
        let connected = cluster.agents().filter(|agent| agent.connected).count() as f64;
        let serving = cluster.active_agents().count() as f64;
        put("slaves_connected", connected);
        put("slaves_disconnected", agents - connected);
        put("slaves_active", serving);
        put("slaves_inactive", agents - serving);
        put("slaves_unreachable", cluster.unreachable_agents().count() as f64);
        let frameworks = cluster.frameworks().count() as f64;
        let active = cluster.frameworks().filter(|f| f.is_active()).count() as f64;
        put("frameworks_connected", active);
        put("frameworks_disconnected", frameworks - active);
        put("frameworks_active", active);
        put("frameworks_inactive", frameworks - active);
        put("outstanding_offers", cluster.offers().count() as f64);
    }

    async fn count_tasks(&self, put: &mut impl FnMut(&str, f64), page: &mut Page) {
        let metric = |state| {
            let name = task::name(state).trim_start_matches("TASK_");
            format!("tasks_{}", name.to_lowercase())
        };
        let mut living: SortedMap<TaskState, u64> = GAUGES.map(|state| (state, 0)).into();
        for framework in self.snapshot.cluster.frameworks() {
            page.work(LOOK * framework.tasks().len()).await;
            for (state, tasks) in &framework.sums().states {
                if let Some(count) = living.get_mut(state) {
                    *count += tasks;
                }
            }
            let unreachable = framework.unreachable_tasks().count() as u64;
            *living.entry(TaskState::Unreachable).or_default() += unreachable;
        }
        for (state, count) in living {
            put(&metric(state), count as f64);
        }
        for state in ENDED {
            let ended = self.counters.tasks_ended.get(&state.to_string());
            put(&metric(state), ended.copied().unwrap_or(0) as f64);
        }
    }

    fn measure_resources(&self, put: &mut impl FnMut(&str, f64)) {
        let agents = || self.snapshot.cluster.agents();
        let total: Resources = agents().map(|agent| &agent.info.resources).sum();
        let used: Resources = agents().map(|agent| agent.used()).sum();
        for name in &RESOURCES {
            let (total, used) = (total.scalar(name).as_f64(), used.scalar(name).as_f64());
            put(&format!("{name}_total"), total);
            put(&format!("{name}_used"), used);
            let share = if total > 0.0 { used / total } else { 0.0 };
            put(&format!("{name}_percent"), share);
            for kind in ["total", "used", "percent"] {
                put(&format!("{name}_revocable_{kind}"), 0.0); // agents have no revocable resources
            }
        }
    }

    /// Adds resources as the allocator counts them, including offered ones.
    fn measure_allocations(&self, values: &mut SortedMap<String, f64>) {
        let cluster = &self.snapshot.cluster;
        let total: Resources = cluster.agents().map(|agent| &agent.info.resources).sum();
        let used: Resources = cluster.agents().map(|agent| agent.used()).sum();
        let offered: Resources = cluster.offers().map(|offer| &offer.resources).sum();
        for name in &RESOURCES {
            let taken = used.scalar(name) + offered.scalar(name);
            let mut put = |what, amount: Scalar| {
                let of = format!("allocator/mesos/resources/{name}/{what}");
                values.insert(of, amount.as_f64());
            };
            put("total", total.scalar(name));
            put("offered_or_allocated", taken);
        }
    }

    /// Adds the share and the number of offer filters of each role, if the allocator answers in
    /// time.
    async fn measure_roles(&self, values: &mut SortedMap<String, f64>) {
        let allocator = self.allocator.clone().map(Pid::<Allocating>::assume);
        let Some(allocator) = allocator.filter(|_| self.wants("allocator/mesos/")) else {
            return;
        };
        let asked = self.node.ask_within(&allocator, GetRoles {}, self.wanted.patience);
        for standing in asked.await.unwrap_or_default() {
            let (role, share) = (standing.role, standing.share_ppm as f64 / 1e6);
            values.insert(format!("allocator/mesos/roles/{role}/shares/dominant"), share);
            let filters = format!("allocator/mesos/offer_filters/roles/{role}/active");
            values.insert(filters, standing.filters as f64);
        }
    }

    /// Adds the metrics of the replicated log under the names of Apache Mesos.
    async fn rename_log(&self, values: &mut SortedMap<String, f64>) {
        for name in LOG.iter().filter(|name| self.wants(name)) {
            let shown = name.trim_start_matches("registrar/");
            let number = match values.get(shown) {
                Some(number) => Some(*number),
                None => {
                    let numbers = self.node.daemon().numbers(shown, self.wanted.patience).await;
                    numbers.get(shown).and_then(serde_json::Number::as_f64)
                }
            };
            // Without a replicated log there is one copy of the registry.
            values.insert((*name).to_owned(), number.unwrap_or(1.0));
        }
    }

    /// Adds the lengths of queues, and the numbers of the registrar.
    fn count_letters(&self, values: &mut SortedMap<String, f64>) {
        let of = |letters: &BTreeMap<&str, usize>, kind: fn(&str) -> bool| {
            let counts = letters.iter().filter(|(name, _)| kind(name));
            counts.map(|(_, count)| *count).sum::<usize>() as f64
        };
        let is_message = |name: &str| !name.starts_with('(');
        let is_dispatch = |name: &str| name.starts_with('(') && name != "(http)";
        let letters = self.node.daemon().waiting_for(api::MASTER);
        let allocator = self.allocator.as_ref().map(|upid| upid.id());
        let allocating = allocator.map(|id| self.node.daemon().waiting_for(id)).unwrap_or_default();
        let allocating = of(&allocating, |_| true);
        for (name, value) in [
            ("master/event_queue_messages", of(&letters, is_message)),
            ("master/event_queue_dispatches", of(&letters, is_dispatch)),
            ("master/event_queue_http_requests", of(&letters, |name| name == "(http)")),
            ("allocator/event_queue_dispatches", allocating),
            ("allocator/mesos/event_queue_dispatches", allocating),
            ("registrar/queued_operations", self.registry.queued as f64),
            ("registrar/registry_size_bytes", self.registry.bytes as f64),
        ] {
            values.insert(name.to_owned(), value);
        }
    }

    async fn measure_frameworks(&self, values: &mut SortedMap<String, f64>, page: &mut Page) {
        if !self.wants("master/frameworks/") {
            return;
        }
        for framework in self.snapshot.cluster.frameworks() {
            page.work(LOOK * METRICS_OF_FRAMEWORK).await;
            let events = &self.events_sent;
            self.counters.frameworks.add(framework, events, values);
        }
    }

    /// Returns whether metrics with this prefix can be selected.
    fn wants(&self, name: &str) -> bool {
        name.starts_with(&self.wanted.prefix) || self.wanted.prefix.starts_with(name)
    }

    fn measure_quotas(&self, values: &mut SortedMap<String, f64>) {
        if self.snapshot.quotas.is_empty() {
            return;
        }
        let known = self.snapshot.known_roles();
        for (role, quota) in &self.snapshot.quotas {
            let mut has = known.get(role).map(|role| role.consumed()).unwrap_or_default();
            has += &known.get(role).map(|role| role.offered.clone()).unwrap_or_default();
            let mut put = |name: &ResourceName, what: &str, amount: Scalar| {
                let of = format!("allocator/mesos/quota/roles/{role}/resources/{name}/{what}");
                values.insert(of, amount.as_f64());
            };
            for (name, amount) in quota.guarantees.iter() {
                put(name, "guarantee", amount);
                put(name, "offered_or_allocated", has.get(name));
            }
            for (name, amount) in quota.limits.iter() {
                put(name, "limit", amount);
                put(name, "offered_or_allocated", has.get(name));
            }
        }
    }

    fn count_messages(&self, put: &mut impl FnMut(&str, f64)) {
        let metrics = &self.counters;
        let dropped: u64 = metrics.messages_dropped.values().sum();
        for (name, count) in [
            ("dropped_messages", dropped),
            ("slave_registrations", metrics.agent_registrations),
            ("slave_reregistrations", metrics.agent_reregistrations),
            ("offers_sent", metrics.offers_sent),
            ("offers_accepted", metrics.offers_accepted),
            ("offers_declined", metrics.offers_declined),
            ("offers_rescinded", metrics.offers_rescinded),
            ("tasks_launched", metrics.tasks_launched),
            ("framework_subscriptions", metrics.framework_subscriptions),
            ("framework_failovers", metrics.framework_failovers),
            ("frameworks_removed", metrics.frameworks_removed),
        ] {
            put(name, count as f64);
        }
        let received = |name: &str| metrics.messages_received.get(name).copied().unwrap_or(0);
        for (name, message) in MESSAGES {
            put(name, received(message) as f64);
        }
        put("messages_authenticate", 0.0); // there is no such message: clients authenticate with each request
        for (name, message) in CHECKED {
            let invalid = metrics.messages_dropped.get(message).copied().unwrap_or(0);
            put(&format!("invalid_{name}"), invalid as f64);
            let valid = received(message).saturating_sub(invalid);
            put(&format!("valid_{name}"), valid as f64);
        }
    }

    fn count_removals(&self, put: &mut impl FnMut(&str, f64)) {
        let metrics = &self.counters;
        let (silent, unreachable) = (metrics.agents_silent, metrics.agents_unreachable);
        for (name, count) in [
            ("slave_removals", metrics.agents_removed + unreachable),
            ("slave_removals/reason_unhealthy", unreachable),
            ("slave_removals/reason_registered", metrics.agents_replaced),
            ("slave_removals/reason_unregistered", metrics.agents_unregistered),
            ("recovery_slave_removals", metrics.agents_missing),
            ("slave_unreachable_scheduled", silent),
            ("slave_unreachable_completed", unreachable),
            ("slave_unreachable_canceled", 0), // agents are marked unreachable at once
            ("slave_shutdowns_scheduled", silent),
            ("slave_shutdowns_completed", unreachable),
            ("slave_shutdowns_canceled", 0),
        ] {
            put(name, count as f64);
        }
    }

    /// Adds the number of tasks that ended for each reason.
    fn count_reasons(&self, put: &mut impl FnMut(&str, f64)) {
        for ((state, source, reason), count) in &self.counters.tasks_ended_because {
            let source = match source {
                Source::Master => "master",
                Source::Agent => "slave",
                Source::Executor => "executor",
            };
            let state = task::name(*state).to_lowercase();
            let reason = v1::Reason::from(*reason).as_str().to_lowercase();
            let reason = reason.replace("agent", "slave"); // the names of the first API
            put(&format!("{state}/source_{source}/{reason}"), *count as f64);
        }
    }
}

/// Adds the statistics of durations without a measurement in the last minute: the last duration, or
/// 0.
fn complete_times(values: &mut SortedMap<String, f64>) {
    for name in TIMES {
        let last = *values.entry(name.to_owned()).or_insert(0.0);
        values.entry(format!("{name}/count")).or_insert(0.0);
        for part in PERCENTILES {
            values.entry(format!("{name}/{part}")).or_insert(last);
        }
    }
}
