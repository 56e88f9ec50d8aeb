//! Conversion of agents and frameworks for the operator API.

use api::master::FrameworkState;
use mesos_api::convert::{ResourceFormat, resources_for};
use mesos_api::master::response::{Agent, Framework, GetMaster, GetRoles, GetWeights};
use mesos_api::{AgentCapability, MasterInfo, Offer, Resource, Role as RoleView};
use mesos_api::{DrainConfig, DrainInfo, DrainState, TimeInfo, WeightInfo};
use small_code::SortedMap;
use types::{AgentCapability as Capability, Resources, Role};

use super::quota::plain_resources;
use super::v0::agent::{offered_resources, pid_of, used_resources};
use crate::cluster;
use crate::operators::snapshot::Snapshot;

/// Capabilities of all agents.
const CAPABILITIES: [Capability; 5] = [
    Capability::MultiRole,
    Capability::HierarchicalRole,
    Capability::ReservationRefinement,
    Capability::AgentDraining,
    Capability::TaskResourceLimits,
];

/// Returns the capabilities of an agent.
pub(super) fn capabilities(agent: &cluster::Agent) -> impl Iterator<Item = AgentCapability> {
    let more: &[Capability] = if agent.info.volumes {
        &[Capability::ResizeVolume, Capability::AgentOperationFeedback]
    } else {
        &[]
    };
    let all = CAPABILITIES.iter().chain(more);
    all.map(|capability| (*capability).into())
}

/// Converts the progress of draining an agent.
pub(super) fn drain_info(drain: cluster::Drain) -> DrainInfo {
    DrainInfo {
        state: if drain.drained { DrainState::Drained } else { DrainState::Draining },
        config: DrainConfig {
            max_grace_period: drain.config.max_grace_period.map(Into::into),
            mark_gone: drain.config.mark_gone,
        },
    }
}

/// Converts a time in milliseconds since 1970.
fn time(time_ms: u64) -> TimeInfo {
    let nanoseconds = i64::try_from(time_ms.saturating_mul(1_000_000)).unwrap_or(i64::MAX);
    TimeInfo { nanoseconds }
}

fn allocated(by_role: &SortedMap<&Role, Resources>) -> Vec<Resource> {
    let resources = by_role.iter().flat_map(|(role, resources)| {
        resources_for(resources, ResourceFormat::Endpoint, Some(*role))
    });
    resources.collect()
}

impl Snapshot {
    /// Converts a framework without its offers and resources.
    pub(super) fn framework_without_offers(framework: &cluster::Framework) -> Framework {
        let registered_ms = framework.registered_ms;
        Framework {
            framework_info: (&framework.info).into(),
            active: framework.is_active(),
            connected: framework.is_active(),
            recovered: framework.state == FrameworkState::Recovered,
            registered_time: Some(time(registered_ms)),
            reregistered_time: Some(time(framework.reregistered_ms.unwrap_or(registered_ms))),
            unregistered_time: framework.unregistered_ms.map(time),
            ..Framework::default()
        }
    }

    /// Converts a framework with its resources.
    pub(super) fn framework_message(&self, framework: &cluster::Framework) -> Framework {
        let offers: Vec<&types::Offer> =
            framework.offers().filter_map(|id| self.cluster.offer(id)).collect();
        let mut offered: SortedMap<&Role, Resources> = SortedMap::new();
        for offer in &offers {
            *offered.entry(&offer.role).or_default() += &offer.resources;
        }
        Framework {
            offers: offers
                .into_iter()
                .map(|offer| Offer::for_framework(offer, &framework.info))
                .collect(),
            inverse_offers: self.leaving.of_framework(&framework.id).map(Into::into).collect(),
            offer_constraints: framework.terms.original.clone(),
            allocated_resources: allocated(&framework.sums().used()),
            offered_resources: allocated(&offered),
            ..Self::framework_without_offers(framework)
        }
    }

    /// Converts an agent with its resources.
    pub(super) fn agent_message(&self, agent: &cluster::Agent) -> Agent {
        let format = ResourceFormat::Endpoint;
        let deactivation = self.cluster.deactivation(&agent.id);
        let drain = deactivation.and_then(|it| it.drain);
        Agent {
            agent_info: (&agent.info).into(),
            active: self.cluster.is_active(agent),
            deactivated: Some(deactivation.is_some()),
            drain_info: drain.map(drain_info),
            estimated_drain_start_time: drain.map(|drain| time(drain.since_ms)),
            version: mesos_api::VERSION.to_owned(),
            pid: Some(pid_of(agent)),
            registered_time: Some(time(agent.registered_ms)),
            reregistered_time: agent.reregistered_ms.map(time),
            total_resources: resources_for(&agent.info.resources, format, None),
            allocated_resources: used_resources(agent, &self.cluster),
            offered_resources: offered_resources(agent, &self.cluster),
            capabilities: capabilities(agent).collect(),
            ..Agent::default()
        }
    }

    pub(super) fn get_roles(&self) -> GetRoles {
        let roles = self.known_roles().into_iter();
        let roles = roles.map(|(role, known)| {
            let mut resources = known.allocated;
            resources += &known.offered;
            RoleView {
                name: role.to_string(),
                weight: known.weight,
                frameworks: known.frameworks.iter().map(Into::into).collect(),
                resources: plain_resources(&resources),
            }
        });
        GetRoles { roles: roles.collect() }
    }

    pub(super) fn get_weights(&self) -> GetWeights {
        let weights = self.weights.iter();
        let weights = weights.map(|(role, weight)| WeightInfo {
            weight: weight.thousandths() as f64 / 1_000.0,
            role: Some(role.to_string()),
        });
        GetWeights { weight_infos: weights.collect() }
    }

    pub(super) fn get_master(&self) -> GetMaster {
        let start = self.started_ms as f64 / 1_000.0;
        GetMaster {
            master_info: Some(Box::new(MasterInfo {
                version: Some(mesos_api::VERSION.to_owned()),
                ..MasterInfo::from(&self.info)
            })),
            start_time: Some(start),
            elected_time: Some(start),
        }
    }
}
