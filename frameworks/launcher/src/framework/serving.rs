//! The settings of tasks that jobs do not have: health checks, and ports that all machines publish.

use actors::deployment::group;
use api::services::{SERVICE, ServiceInfo, ServicePort, TARGET};
use durable::tasks::{Health, Options};
use sdk::{HealthCheck, HealthCheckType, HttpHealthCheck, Task, TcpHealthCheck};
use types::{CommandInfo, DiscoveryInfo, Labels, Port, Resources, Visibility};

/// Time between two health checks, and time limit of each, in seconds.
const INTERVAL: f64 = 2.0;
const TIMEOUT: f64 = 10.0;
/// Number of consecutive failed checks after which the agent kills an attempt.
const FAILURES_MAX: u32 = 3;

/// Returns the ports in the order of `PORT0`, `PORT1` and so on.
pub(super) fn ports(used: &Resources) -> Vec<u16> {
    used.total_ports().numbers().map(|port| port as u16).collect()
}

/// Returns the service of the tasks that publish exactly these ports. `None`: they publish none.
pub(super) fn service(program: &str, options: &Options) -> Option<ServiceInfo> {
    let numbers = std::collections::BTreeSet::from_iter(options.published.iter().copied());
    // No two services have a port in common, so the lowest one identifies each.
    let lowest = *numbers.first()?;
    let ports = numbers.into_iter().map(|port| ServicePort {
        port,
        published: Some(port),
        listen_on: Default::default(),
        protocol: Default::default(),
    });
    let id = format!("{}/tasks-{lowest}", group(program).ok()?);
    Some(ServiceInfo { id, names: Vec::new(), ports: ports.collect() })
}

fn health_check(options: &Options, user: &str, port: u32) -> Option<HealthCheck> {
    let grace = options.health_grace.unwrap_or(Options::HEALTH_GRACE);
    let mut check = HealthCheck {
        delay_seconds: 0.0,
        interval_seconds: INTERVAL,
        timeout_seconds: TIMEOUT,
        consecutive_failures: FAILURES_MAX,
        grace_period_seconds: grace.min(types::MAX_TASK_DURATION).as_secs_f64(),
        ..HealthCheck::default()
    };
    match options.health.as_ref()? {
        Health::Http(path) => {
            check.kind = Some(HealthCheckType::Http);
            check.http =
                Some(HttpHealthCheck { port, path: Some(path.clone()), ..Default::default() });
        }
        Health::Tcp => {
            check.kind = Some(HealthCheckType::Tcp);
            check.tcp = Some(TcpHealthCheck { port, ..Default::default() });
        }
        Health::Command(line) => {
            // The agent would add the output of the check to that of the task, which is a result.
            let line = format!("exec >/dev/null 2>&1\n{line}");
            let command = CommandInfo { user: Some(user.to_owned()), ..CommandInfo::shell(line) };
            (check.kind, check.command) = (Some(HealthCheckType::Command), Some((&command).into()));
        }
        _ => {} // a check without a kind is invalid, so the task does not run unchecked
    }
    Some(check)
}

/// Adds the health check and the service to an attempt that uses these resources.
pub(super) fn complete(
    mut task: Task,
    (program, user): (&str, &str),
    options: &Options,
    used: &Resources,
) -> Task {
    let ports = ports(used);
    if let Some(check) = health_check(options, user, ports.first().map_or(0, |it| (*it).into())) {
        task = task.health_check(check);
    }
    let Some(service) = service(program, options) else { return task };
    let ports = ports.into_iter().zip(&options.published).map(|(number, published)| Port {
        number,
        name: None,
        protocol: Some("tcp".to_owned()),
        visibility: None,
        labels: Labels::new().with(TARGET, published.to_string()),
    });
    task.discovery(DiscoveryInfo {
        visibility: Visibility::Framework,
        name: None,
        environment: None,
        location: None,
        version: None,
        ports: ports.collect(),
        labels: Labels::new().with(SERVICE, service.id),
    })
}
