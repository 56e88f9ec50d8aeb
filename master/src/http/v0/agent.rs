//! Agents in the format from before the v1 API, which calls them slaves.

use std::collections::BTreeMap;

use mesos_api as v1;
use mesos_api::convert::{ResourceFormat, resources_for};
use serde::Serialize;
use small_code::SortedMap;
use types::{Resources, Role};

use super::flat::{AttributesByName, Flat, seconds};
use crate::cluster::{Agent, ClusterState};
use crate::http::views::{capabilities, drain_info};

/// An agent on `/state` and `/state-summary`.
#[derive(Debug, Serialize)]
pub(super) struct AgentView<'a> {
    id: &'a str,
    hostname: &'a str,
    port: u16,
    attributes: AttributesByName<'a>,
    pid: String,
    registered_time: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    reregistered_time: Option<f64>,
    resources: Flat<'a>,
    used_resources: Flat<'a>,
    offered_resources: Flat<'a>,
    #[serde(serialize_with = "by_role")]
    reserved_resources: BTreeMap<Role, Resources>,
    #[serde(serialize_with = "super::flat::serialize")]
    unreserved_resources: Resources,
    active: bool,
    deactivated: bool,
    version: &'a str,
    capabilities: Vec<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    drain_info: Option<v1::DrainInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    estimated_drain_start_time_seconds: Option<f64>,
}

/// An agent on `/slaves`, with all details of its resources.
#[derive(Debug, Serialize)]
pub(super) struct AgentDetails<'a> {
    #[serde(flatten)]
    view: AgentView<'a>,
    reserved_resources_full: SortedMap<String, Vec<v1::Resource>>,
    unreserved_resources_full: Vec<v1::Resource>,
    used_resources_full: Vec<v1::Resource>,
    offered_resources_full: Vec<v1::Resource>,
}

fn by_role<S: serde::Serializer>(
    resources: &BTreeMap<Role, Resources>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let flat = |(role, resources)| (Role::as_str(role), Flat(resources));
    serializer.collect_map(resources.iter().map(flat))
}

/// Returns the address of an agent in the form that clients of Apache Mesos expect.
pub(in crate::http) fn pid_of(agent: &Agent) -> String {
    format!("slave(1)@{}", agent.pid.upid().address())
}

/// Returns the used resources of an agent, with their roles.
pub(in crate::http) fn used_resources(agent: &Agent, cluster: &ClusterState) -> Vec<v1::Resource> {
    let mut by_role: BTreeMap<Role, Resources> = BTreeMap::new();
    for (role, resources) in cluster.used_by(&agent.id).into_values().flatten() {
        *by_role.entry(role).or_default() += &resources;
    }
    allocated(&by_role)
}

/// Returns the offered resources of an agent, with their roles.
pub(in crate::http) fn offered_resources(
    agent: &Agent,
    cluster: &ClusterState,
) -> Vec<v1::Resource> {
    let mut by_role: BTreeMap<Role, Resources> = BTreeMap::new();
    for offer in agent.offers().filter_map(|id| cluster.offer(id)) {
        *by_role.entry(offer.role.clone()).or_default() += &offer.resources;
    }
    allocated(&by_role)
}

fn allocated(by_role: &BTreeMap<Role, Resources>) -> Vec<v1::Resource> {
    let format = ResourceFormat::Endpoint;
    let of_role = |(role, resources)| resources_for(resources, format, Some(role));
    by_role.iter().flat_map(of_role).collect()
}

impl<'a> AgentView<'a> {
    pub(super) fn new(agent: &'a Agent, cluster: &ClusterState) -> Self {
        let info = &agent.info;
        let deactivation = cluster.deactivation(&agent.id);
        let drain = deactivation.and_then(|it| it.drain);
        Self {
            id: agent.id.as_str(),
            hostname: &info.hostname,
            port: info.port,
            attributes: AttributesByName(&info.attributes),
            pid: pid_of(agent),
            registered_time: seconds(agent.registered_ms),
            reregistered_time: agent.reregistered_ms.map(seconds),
            resources: Flat(&info.resources),
            used_resources: Flat(agent.used()),
            offered_resources: Flat(agent.offered()),
            reserved_resources: info.resources.reservations(),
            unreserved_resources: info.resources.unreserved(),
            active: cluster.is_active(agent),
            deactivated: deactivation.is_some(),
            drain_info: drain.map(drain_info),
            estimated_drain_start_time_seconds: drain.map(|drain| seconds(drain.since_ms)),
            version: mesos_api::VERSION,
            capabilities: capabilities(agent).filter_map(|it| Some(it.kind?.as_str())).collect(),
        }
    }
}

impl<'a> AgentDetails<'a> {
    pub(super) fn new(agent: &'a Agent, cluster: &ClusterState) -> Self {
        let view = AgentView::new(agent, cluster);
        let detailed =
            |resources: &Resources| resources_for(resources, ResourceFormat::Endpoint, None);
        let reserved = view.reserved_resources.iter();
        Self {
            reserved_resources_full: reserved
                .map(|(role, resources)| (role.to_string(), detailed(resources)))
                .collect::<SortedMap<_, _>>(),
            unreserved_resources_full: detailed(&view.unreserved_resources),
            used_resources_full: used_resources(agent, cluster),
            offered_resources_full: offered_resources(agent, cluster),
            view,
        }
    }
}
