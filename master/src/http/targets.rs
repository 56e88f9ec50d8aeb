//! The page `/metrics/targets`: all masters, agents and schedulers, for the HTTP service discovery
//! of Prometheus.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;

use api::authentication::Realm;
use api::work::SERVER_LABEL;
use libproc::http::{Request, Respond as _, Response};
use libproc::prelude::*;
use mesos_api::target::parameter;
use serde::Serialize;

use super::api_error::ApiError;
use super::gate::check_page;
use crate::operators::snapshot::Snapshot;
use crate::process::MasterProcess;

/// A process to collect metrics from.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Target {
    /// Its address.
    targets: [SocketAddr; 1],
    /// Labels that Prometheus adds to its metrics.
    labels: Labels,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Labels {
    component: &'static str,
    /// Host name and port.
    instance: String,
    /// Path at which the leading master forwards the metrics. `None`: Prometheus connects to the process itself.
    #[serde(rename = "__metrics_path__", skip_serializing_if = "Option::is_none")]
    path: Option<String>,
}

impl Target {
    /// Returns the same process behind the leading master, which accepts access tokens. `name`: how the master knows
    /// it.
    fn through(self, leader: Option<SocketAddr>, name: impl Display) -> Target {
        let Some(leader) = leader else { return self };
        let path = match self.labels.component {
            "master" if self.targets == [leader] => "/metrics".to_owned(),
            component => format!("/{component}s/{name}/metrics"),
        };
        Target { targets: [leader], labels: Labels { path: Some(path), ..self.labels } }
    }

    fn new(component: &'static str, hostname: Option<&str>, address: SocketAddr) -> Target {
        let instance = match hostname.filter(|name| !name.is_empty()) {
            Some(name) => format!("{name}:{}", address.port()),
            None => address.to_string(),
        };
        Target { targets: [address], labels: Labels { component, instance, path: None } }
    }
}

/// `GET /metrics/targets`
pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Response {
    let here = ctx.node().address();
    master.gated(request, Realm::MasterReadOnly, |master, request| {
        if let Err(refused) = check_page(&master.client(&request), request.uri().path()) {
            return refused.into();
        }
        let leader = match parameter(request.uri().query().unwrap_or_default(), "through") {
            None => None,
            Some(name) if name == "master" => Some(here),
            Some(_) => return ApiError::bad("The only value of 'through' is 'master'.\n").into(),
        };
        Response::json(&targets(&master.whole_snapshot(), &master.options.masters, here, leader))
    })
}

/// Returns all targets. `masters` are the names of all masters, or empty if there is only one, or if
/// ZooKeeper elects the leader. `leader`: the master that forwards all requests, if any.
fn targets(
    snapshot: &Snapshot,
    masters: &BTreeMap<SocketAddr, String>,
    here: SocketAddr,
    leader: Option<SocketAddr>,
) -> Vec<Target> {
    let mut targets: Vec<Target> = masters
        .iter()
        .map(|(address, name)| {
            let host = name.rsplit_once(':').map_or(name.as_str(), |(host, _)| host);
            Target::new("master", Some(host), *address).through(leader, address)
        })
        .collect();
    if targets.is_empty() {
        targets
            .push(Target::new("master", Some(&snapshot.info.hostname), here).through(leader, here));
    }
    // Also unreachable ones: their absence is what monitoring has to report.
    let cluster = &snapshot.cluster;
    let lost = cluster.unreachable_agents().map(|lost| &lost.agent);
    let lost = lost.filter(|agent| cluster.agent_at(agent.pid.upid()).is_none());
    let known = cluster.agents().chain(lost);
    let known = known.map(|agent| (&agent.info.hostname, agent.pid.upid().address()));
    let awaited = snapshot.recovered.values();
    let awaited = awaited.filter(|record| cluster.agent_at(&record.upid).is_none());
    let awaited = awaited.map(|record| (&record.info.hostname, record.upid.address()));
    let agents = known.chain(awaited);
    targets.extend(
        agents.map(|(host, address)| {
            Target::new("agent", Some(host), address).through(leader, address)
        }),
    );
    for framework in cluster.frameworks() {
        let pid = framework.pid.as_ref();
        if let Some(pid) = pid.filter(|_| framework.info.labels.get(SERVER_LABEL).is_some()) {
            let host = framework.info.hostname.as_deref();
            targets.push(
                Target::new("scheduler", host, pid.upid().address()).through(leader, &framework.id),
            );
        }
    }
    targets
}
