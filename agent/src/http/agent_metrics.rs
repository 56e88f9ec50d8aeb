//! Metrics of the agent on `/metrics`, for Prometheus. They have the values of those that Apache
//! Mesos defines, in base units.

use libproc::metrics::{Families, FamilyRequest, Sample};
use libproc::prelude::*;

use super::metrics::Metrics;
use crate::agent::Agent;

/// Bytes per MiB, the unit of memory and disk space in resources.
const MIB: f64 = 1_048_576.0;

/// Resources, their units, and the factors to convert them.
const RESOURCES: [(&str, &str, f64); 4] =
    [("cpus", "cores", 1.0), ("disk", "bytes", MIB), ("gpus", "count", 1.0), ("mem", "bytes", MIB)];

/// States of tasks that have not ended.
const LIVE: [&str; 4] = ["staging", "starting", "running", "killing"];
/// Final states of tasks.
const ENDED: [&str; 6] = ["finished", "failed", "killed", "error", "lost", "gone"];

/// Counters: their names here and in Apache Mesos, and help texts.
const COUNTERS: [(&str, &str, &str); 4] = [
    (
        "tepui_agent_launch_errors",
        "slave/container_launch_errors",
        "Number of containers that could not be launched",
    ),
    (
        "tepui_agent_fetch_errors",
        "containerizer/fetcher/task_fetches_failed",
        "Number of tasks whose files could not be fetched",
    ),
    (
        "tepui_agent_recovery_errors",
        "slave/recovery_errors",
        "Number of damaged records found when the agent started",
    ),
    (
        "tepui_agent_sandbox_removal_errors",
        "gc/path_removals_failed",
        "Number of old sandboxes that could not be deleted",
    ),
];

impl Agent {
    /// Registers the metrics of the agent.
    pub(crate) fn expose_metrics(ctx: &mut Context<Self>) {
        let local = ctx.local();
        let collected = ctx.metrics().collect_from(&local, Self::collect_metrics);
        collected.expect("the process has metrics");
    }

    fn collect_metrics(&mut self, _: &mut Context<Self>, request: FamilyRequest) {
        request.answer(families(&self.metrics()));
    }
}

fn families(metrics: &Metrics) -> Families {
    let value = |name: &str| metrics.get(name).copied().unwrap_or(0.0);
    let mut families = Families::default();
    let help = "1 if the agent is registered with the leading master, else 0";
    families.gauge("tepui_agent_registered", help, value("slave/registered"));
    for (name, help, kind) in [
        ("tepui_agent_capacity", "Resources that the agent offers to the cluster", "total"),
        ("tepui_agent_allocated", "Resources that tasks and executors on the agent use", "used"),
    ] {
        let amounts = RESOURCES.map(|(resource, unit, factor)| -> Sample {
            let amount = value(&format!("slave/{resource}_{kind}"));
            let labels = [("resource", resource), ("unit", unit)];
            let labels = labels.map(|(name, value)| (name, value.to_owned()));
            (labels.into(), amount * factor)
        });
        families.gauges(name, help, amounts.into());
    }
    let help = "Number of persistent volumes whose files are missing";
    families.gauge("tepui_agent_volumes_missing", help, value("slave/volumes_missing"));
    let tasks = |states: &[&str]| -> Vec<Sample> {
        let states = states.iter().map(|state| {
            let labels = vec![("state", (*state).to_owned())];
            (labels, value(&format!("slave/tasks_{state}")))
        });
        states.collect()
    };
    let help = "Number of tasks on the agent that have not ended, by state";
    families.gauges("tepui_agent_tasks", help, tasks(&LIVE));
    let help = "Number of tasks that ended on the agent, by state";
    families.counters("tepui_agent_tasks_ended", help, tasks(&ENDED));
    for (name, original, help) in COUNTERS {
        families.counter(name, help, value(original));
    }
    families
}
