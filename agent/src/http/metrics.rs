//! The endpoints `/metrics/snapshot` and GET_METRICS. They return the metrics of Apache Mesos's
//! agent and those of the node.

use std::time::Duration;

use libproc::http::{Answer, Request, Response};
use libproc::prelude::*;
use serde_json::{Map, Value, json};
use small_code::SortedMap;
use types::{Holding, ResourceName, Task, TaskState, VolumeFiles};

use super::{Query, page};
use crate::agent::Agent;
use crate::agent_state::Phase;

/// Default timeout for metrics of other actors.
const PATIENCE: Duration = Duration::from_secs(5);

/// Metrics by name.
pub(super) type Metrics = SortedMap<String, f64>;

/// Returns the metrics whose names start with `prefix`. Those that are not available within
/// `timeout` are left out.
pub(super) fn serve(agent: &mut Agent, request: Request, ctx: &mut Context<Agent>) -> Answer {
    let query = Query::of(&request);
    let patience = match query.duration("timeout") {
        Ok(patience) => patience.unwrap_or(PATIENCE),
        Err(refusal) => return refusal.into(),
    };
    let prefix = query.get("prefix").unwrap_or_default();
    let own = agent.metrics().into_iter();
    let own = own.filter(|(name, _)| name.starts_with(&prefix));
    let mut metrics: Map<String, Value> = own.map(|(name, value)| (name, json!(value))).collect();
    let (answer, later) = Later::new();
    ctx.defer(ctx.node().daemon().numbers(&prefix, patience), move |_, numbers, _| {
        let numbers = numbers.into_iter();
        metrics.extend(numbers.map(|(name, value)| (name, Value::Number(value))));
        let page = query.json(&Value::Object(metrics));
        answer.send(page.unwrap_or_else(Response::from));
    });
    later.into()
}

pub(super) fn system_stats(_: &mut Agent, request: Request, _: &mut Context<Agent>) -> Answer {
    let metrics: Metrics = mesos_api::system::metrics().into_iter().collect::<SortedMap<_, _>>();
    let names = [
        ("avg_load_1min", "system/load_1min"),
        ("avg_load_5min", "system/load_5min"),
        ("avg_load_15min", "system/load_15min"),
        ("cpus_total", "system/cpus_total"),
        ("mem_free_bytes", "system/mem_free_bytes"),
        ("mem_total_bytes", "system/mem_total_bytes"),
    ];
    let known = names.iter().filter_map(|(name, metric)| Some((*name, metrics.get(*metric)?)));
    page(&request, &json!(known.collect::<SortedMap<_, _>>()))
}

impl Agent {
    pub(super) fn metrics(&self) -> Metrics {
        let mut metrics: Metrics =
            mesos_api::system::metrics().into_iter().collect::<SortedMap<_, _>>();
        let mut set = |name: &str, value: f64| {
            metrics.insert(format!("slave/{name}"), value);
        };
        self.resource_metrics(&mut set);
        self.task_metrics(&mut set);
        self.executor_metrics(&mut set);
        let counters = &self.counters;
        for (name, value) in [
            ("tasks_error", counters.tasks_error),
            ("tasks_failed", counters.tasks_failed),
            ("tasks_finished", counters.tasks_finished),
            ("tasks_gone", counters.tasks_gone),
            ("tasks_killed", counters.tasks_killed),
            ("tasks_lost", counters.tasks_lost),
            ("executors_terminated", counters.executors_terminated),
            ("container_launch_errors", counters.container_launch_errors),
            ("recovery_errors", counters.recovery_errors),
            ("valid_status_updates", counters.valid_status_updates),
            ("invalid_status_updates", counters.invalid_status_updates),
            ("valid_framework_messages", counters.valid_framework_messages),
            ("invalid_framework_messages", counters.invalid_framework_messages),
        ] {
            set(name, value as f64);
        }
        let uptime = self.now().as_secs_f64();
        for name in ["uptime_secs", "uptime_seconds"] {
            set(name, uptime);
        }
        set("recovery_time_secs", self.recovery_time.as_secs_f64());
        let registered = self.registration.is_registered();
        set("registered", f64::from(u8::from(registered)));
        set("frameworks_active", self.state.frameworks().count() as f64);
        let age = self.garbage.age_max(&self.options.work_dir);
        if let Some(age) = age {
            set("executor_directory_max_allowed_age_secs", age.as_secs_f64());
        }
        let missing = |it: &&Holding| it.files == VolumeFiles::Missing;
        let missing = self.state.holdings().iter().filter(missing).count();
        set("volumes_missing", missing as f64);
        // The agent never preempts executors.
        set("executors_preempted", 0.0);
        let (size, used) = self.fetching.cache_size();
        let running = self.state.executors();
        let running = running.filter(|executor| executor.phase() == Phase::Running);
        let images: usize = running.map(|executor| executor.settings.images()).sum();
        for (name, value) in [
            ("fetcher/task_fetches_succeeded", self.fetching.succeeded),
            ("fetcher/task_fetches_failed", self.fetching.failed),
            ("fetcher/cache_size_total_bytes", size),
            ("fetcher/cache_size_used_bytes", used),
            ("mesos/container_destroy_errors", self.counters.container_destroy_errors),
            ("mesos/filesystem/containers_new_rootfs", images as u64),
            ("mesos/provisioner/remove_container_errors", self.counters.image_removal_errors),
            // Images are never mounted with the `bind` backend of Apache Mesos.
            ("mesos/provisioner/bind/remove_rootfs_errors", 0),
        ] {
            metrics.insert(format!("containerizer/{name}"), value as f64);
        }
        let removals = self.garbage.removals();
        for (name, count) in [
            ("pending", removals.pending),
            ("succeeded", removals.succeeded),
            ("failed", removals.failed),
        ] {
            metrics.insert(format!("gc/path_removals_{name}"), count as f64);
        }
        metrics
    }

    fn resource_metrics(&self, set: &mut impl FnMut(&str, f64)) {
        let (all, used) = (&self.info.resources, self.state.used());
        for (name, text) in [
            (ResourceName::CPUS, "cpus"),
            (ResourceName::MEM, "mem"),
            (ResourceName::DISK, "disk"),
            (ResourceName::GPUS, "gpus"),
        ] {
            for (revocable, suffix) in [(false, ""), (true, "_revocable")] {
                let sum = |resources: &types::Resources| {
                    let fitting = resources.iter().filter(|resource| {
                        resource.name == name && resource.revocable == revocable
                    });
                    let amounts = fitting.filter_map(|resource| resource.value.as_scalar());
                    amounts.map(types::Scalar::as_f64).fold(0.0, |sum, amount| sum + amount)
                };
                let (total, used) = (sum(all), sum(used));
                set(&format!("{text}{suffix}_total"), total);
                set(&format!("{text}{suffix}_used"), used);
                let share = if total > 0.0 { used / total } else { 0.0 };
                set(&format!("{text}{suffix}_percent"), share);
            }
        }
    }

    fn task_metrics(&self, set: &mut impl FnMut(&str, f64)) {
        let executors = self.state.executors();
        let tasks: Vec<&Task> =
            executors.flat_map(|executor| executor.tasks.values()).map(Box::as_ref).collect();
        for (name, state) in [
            ("tasks_staging", TaskState::Staging),
            ("tasks_starting", TaskState::Starting),
            ("tasks_running", TaskState::Running),
            ("tasks_killing", TaskState::Killing),
        ] {
            let count = tasks.iter().filter(|task| task.state == state).count();
            set(name, count as f64);
        }
    }

    fn executor_metrics(&self, set: &mut impl FnMut(&str, f64)) {
        for (name, phase) in [
            ("executors_registering", Phase::Starting),
            ("executors_running", Phase::Running),
            ("executors_terminating", Phase::Ending),
        ] {
            let executors = self.state.executors();
            let count = executors.filter(|executor| executor.phase() == phase).count();
            set(name, count as f64);
        }
    }
}
