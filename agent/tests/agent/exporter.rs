//! Tests of everything that `mesos_exporter` reads from an agent.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use agent::containerizer::{ContainerSpec, Containerizer, Posix};
use agent::launcher::ExitStatus;
use containers::{ProcessPlacement, Usage};
use serde_json::json;

use crate::executor_api::real;
use crate::rig::{Rig, custom};

/// The metrics: a prefix, and the names that follow it.
const READ: [(&str, &str); 4] = [
    (
        "containerizer/fetcher",
        "cache_size_total_bytes cache_size_used_bytes task_fetches_failed task_fetches_succeeded",
    ),
    (
        "containerizer/mesos",
        "container_destroy_errors filesystem/containers_new_rootfs \
         provisioner/bind/remove_rootfs_errors provisioner/remove_container_errors",
    ),
    ("gc", "path_removals_failed path_removals_pending path_removals_succeeded"),
    (
        "slave",
        "container_launch_errors cpus_percent cpus_revocable_percent cpus_revocable_total \
         cpus_revocable_used cpus_total cpus_used disk_percent disk_revocable_percent \
         disk_revocable_total disk_revocable_used disk_total disk_used \
         executor_directory_max_allowed_age_secs executors_preempted executors_registering \
         executors_running executors_terminated executors_terminating frameworks_active \
         gpus_percent gpus_revocable_percent gpus_revocable_total gpus_revocable_used gpus_total \
         gpus_used invalid_framework_messages invalid_status_updates mem_percent \
         mem_revocable_percent mem_revocable_total mem_revocable_used mem_total mem_used \
         recovery_errors recovery_time_secs registered tasks_error tasks_failed tasks_finished \
         tasks_gone tasks_killed tasks_killing tasks_lost tasks_running tasks_staging \
         tasks_starting uptime_secs valid_framework_messages valid_status_updates",
    ),
];

/// Metrics of the ids of project quotas, which the agent does not report.
const ABSENT: [&str; 2] =
    ["containerizer/mesos/disk/project_ids_free", "containerizer/mesos/disk/project_ids_total"];

#[test]
fn agent_has_every_metric_that_mesos_exporter_reads() {
    real(async {
        let (rig, _executor) = Rig::busy().await;
        let metrics = rig.get("/metrics/snapshot").await.ok_json();
        for (first, rest) in READ {
            for rest in rest.split_whitespace() {
                let name = format!("{first}/{rest}");
                assert!(metrics[&name].is_number(), "{name} is missing");
            }
        }
        for name in ABSENT {
            assert!(metrics.get(name).is_none(), "{name}");
        }
    });
}

#[test]
fn pages_have_the_fields_that_mesos_exporter_reads() {
    real(async {
        let mut rig = Rig::registered().await;
        rig.run(custom("a"));
        let (launched, mut executor) = rig.launched().await;
        launched.succeed(std::process::id());
        rig.register(&executor);
        executor.probe.expect::<api::executor::Registered>().await;
        executor.probe.expect::<api::executor::Launch>().await;
        let state = rig.get("/slave(1)/state").await.ok_json();
        assert!(state["attributes"].is_object());
        let framework = &state["frameworks"][0];
        let running = &framework["executors"][0];
        assert_eq!(
            (&framework["id"], &running["id"], &running["source"]),
            (&json!("F1"), &json!("e"), &json!(""))
        );
        let task = &running["tasks"][0];
        assert_eq!((&task["id"], &task["name"]), (&json!("a"), &json!("a")));
        let container = rig.get("/monitor/statistics").await.ok_json()[0].clone();
        assert_eq!(
            (&container["executor_id"], &container["framework_id"]),
            (&json!("e"), &json!("F1"))
        );
        for name in ["processes", "threads", "mem_rss_bytes", "mem_limit_bytes"] {
            assert!(container["statistics"][name].as_u64() > Some(0), "{name}");
        }
    });
}

/// Containers that cannot be removed.
#[derive(Debug)]
struct Stuck;

impl Containerizer for Stuck {
    fn begin(&self, living: &BTreeSet<String>) -> Result<(), String> {
        Posix.begin(living)
    }

    fn place(&self, asked: &ContainerSpec<'_>) -> Result<ProcessPlacement, String> {
        Posix.place(asked)
    }

    fn adjust(
        &self,
        container_id: &str,
        demand: &dyn Fn() -> agent::containerizer::Demand,
    ) -> Result<(), String> {
        Posix.adjust(container_id, demand)
    }

    fn usage(&self, container_id: &str) -> Option<Usage> {
        Posix.usage(container_id)
    }

    fn inside(&self, asked: &ContainerSpec<'_>) -> Option<ProcessPlacement> {
        Posix.inside(asked)
    }

    fn clean(&self, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::ResourceBusy.into())
    }
}

#[test]
fn containers_that_cannot_be_removed_are_counted() {
    real(async {
        let mut rig = Rig::registered_with(|options| agent::Options {
            containerizer: Arc::new(Stuck),
            ..options
        })
        .await;
        rig.run(custom("a"));
        let executor = rig.executor().await;
        let page = "/metrics/snapshot?prefix=containerizer/mesos/container_destroy_errors";
        let errors = |count: f64| json!({"containerizer/mesos/container_destroy_errors": count});
        assert_eq!(rig.get(page).await.ok_json(), errors(0.0));
        rig.exited(&executor, ExitStatus::Exited(0));
        rig.master.await_one::<api::master::ExecutorExited>().await;
        assert_eq!(rig.get(page).await.ok_json(), errors(1.0));
    });
}
