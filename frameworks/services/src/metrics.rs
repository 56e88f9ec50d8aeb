//! Metrics of services on `/metrics`.

use libproc::metrics::Families;
use small_code::SortIndirect;

use crate::path::PathId;
use crate::scheduler::{Service, ServiceScheduler};

/// Maximum number of apps that are shown individually.
const SHOWN: usize = 1_000;

/// Numbers of instances of an app.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Instances {
    wanted: usize,
    running: usize,
    ready: usize,
}

impl ServiceScheduler {
    pub(crate) fn families(&self) -> Families {
        let mut families = Families::default();
        let root = PathId::root();
        let apps = self.services_in(&root);
        let mut apps: Vec<(&Service, Instances)> =
            apps.map(|app| (app, self.instances_of(app))).collect();
        let help = "Number of apps";
        families.gauge("tepui_service_apps", help, apps.len() as f64);
        // Apps that lack instances come first, so that they are shown in any case.
        apps.sort_indirect_by_key(|(_, instances)| instances.ready >= instances.wanted);
        apps.truncate(SHOWN);
        let each = |value: &dyn Fn(&(&Service, Instances)) -> Option<f64>| {
            let members = apps.iter().filter_map(|app| {
                let path = app.0.path.to_string();
                Some((vec![("app", path)], value(app)?))
            });
            members.collect::<Vec<_>>()
        };
        let wanted = each(&|(_, instances)| Some(instances.wanted as f64));
        let help = "Number of instances that an app should have";
        families.gauges("tepui_service_instances_wanted", help, wanted);
        let running = each(&|(_, instances)| Some(instances.running as f64));
        let help = "Number of running instances of an app";
        families.gauges("tepui_service_instances_running", help, running);
        let ready = each(&|(_, instances)| Some(instances.ready as f64));
        let help = "Number of instances that run and pass the checks of their app";
        families.gauges("tepui_service_instances_ready", help, ready);
        let failures = each(&|(app, _)| Some(app.failures as f64));
        let help = "Number of instances of an app that ended by themselves";
        families.counters("tepui_service_instance_failures", help, failures);
        let deploying = each(&|(app, _)| {
            let deployment = self.deployments().get(&app.lock?)?;
            Some(deployment.version.0 as f64 / 1e3)
        });
        let help = "When the deployment that is changing an app began, in seconds since 1970";
        let name = "tepui_service_deployment_start_timestamp_seconds";
        families.gauges(name, help, deploying);
        let help = "Number of deployments in progress";
        let deployments = self.deployments().len();
        families.gauge("tepui_service_deployments", help, deployments as f64);
        let ended = self.deployments.ended().map(|(result, count)| {
            let labels = vec![("result", result.to_owned())];
            (labels, count as f64)
        });
        let help = "Number of ended deployments: complete ones, and stopped or replaced ones";
        families.counters("tepui_service_deployments_ended", help, ended.into());
        families
    }

    fn instances_of(&self, app: &Service) -> Instances {
        let wanted = app.wanted.as_ref();
        let members = app.members.iter().filter_map(|id| Some((*id, self.instance(*id)?)));
        let mut instances = Instances {
            wanted: wanted.map_or(0, |wanted| wanted.app.instances as usize),
            running: 0,
            ready: 0,
        };
        for (id, instance) in members {
            let runs = instance.started_ms.is_some() && instance.unseen_ms.is_none();
            let runs = runs && !instance.complete && !self.is_in_doubt(instance);
            instances.running += usize::from(runs);
            instances.ready += usize::from(runs && instance.is_ready() || self.has_succeeded(id));
        }
        instances
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use sdk::testing::{Played, Stage};
    use serde_json::{Value, json};
    use types::{Resources, Role, TaskState};

    use super::*;
    use crate::group::read_any;

    fn app(id: &str, cmd: &str, instances: u32) -> Value {
        json!({"id": id, "cmd": cmd, "cpus": 0.1, "mem": 32, "instances": instances})
    }

    /// Returns the metrics after these apps have been added, each a minute after the other, to an
    /// agent with room for 40 instances.
    fn metrics_of(apps: &[Value]) -> String {
        let resources = Resources::new().cpus(4.0).mem_mib(4_096);
        let resources = resources.ports(31_000..=32_000);
        let stage = Stage::new(1, || ServiceScheduler::new(Role::any()));
        let mut stage = stage.agent("agent", resources).script(|task, _| {
            let fails = task.command.as_ref().is_some_and(|it| it.value == "fail");
            Played {
                after: Duration::from_secs(if fails { 1 } else { 1 << 30 }),
                end: TaskState::Failed,
            }
        });
        for app in apps {
            let applied = stage.visit(|scheduler, calls| {
                let change = read_any(scheduler, &app.to_string())?;
                scheduler.change(change, calls)
            });
            applied.unwrap();
            stage.run(Duration::from_secs(60));
        }
        stage.framework().families().text()
    }

    #[test]
    fn metrics_count_instances_and_deployments() {
        let text = metrics_of(&[app("/web", "serve", 2), app("/shop/big", "serve", 1000)]);
        for line in [
            "tepui_service_apps 2",
            "tepui_service_instances_wanted{app=\"/web\"} 2",
            "tepui_service_instances_running{app=\"/web\"} 2",
            "tepui_service_instances_ready{app=\"/web\"} 2",
            "tepui_service_instances_wanted{app=\"/shop/big\"} 1000",
            "tepui_service_instances_ready{app=\"/shop/big\"} 38",
            "tepui_service_instance_failures_total{app=\"/web\"} 0",
            "tepui_service_deployments 1",
            "tepui_service_deployments_ended_total{result=\"succeeded\"} 1",
        ] {
            assert!(text.lines().any(|it| it == line), "{line}\n{text}");
        }
        let deploying = "tepui_service_deployment_start_timestamp_seconds{app=";
        assert_eq!(text.matches(deploying).count(), 1, "{text}");
    }

    #[test]
    fn metrics_count_failed_instances() {
        let text = metrics_of(&[app("/web", "fail", 1)]);
        let failures = "tepui_service_instance_failures_total{app=\"/web\"} ";
        let line = text.lines().find_map(|line| line.strip_prefix(failures));
        let count: f64 = line.unwrap().parse().unwrap();
        assert!(count > 0.0, "{text}");
    }
}
