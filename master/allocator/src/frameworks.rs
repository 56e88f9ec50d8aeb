//! State of the frameworks: roles, capabilities and connection.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use types::{AgentId, FrameworkCapability, FrameworkId, ResourceQuantities, Resources, Role};

use crate::agents::AgentIndex;
use crate::constraints::{Constraints, Traits};
use crate::requests::{Request, RequestIndex};
use crate::slab::{Index, Slab};

/// Maximum number of agents to remember on which a framework launched something.
const MAX_USED_AGENTS: usize = 8;

/// Index of a framework in the slab.
pub(crate) type FrameworkIndex = Index<Framework>;

/// A framework to add or update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FrameworkEntry {
    /// Id of the framework.
    pub id: FrameworkId,
    /// Roles that the framework registered for.
    pub roles: BTreeSet<Role>,
    /// Roles for which the framework wants no offers at present.
    pub suppressed: BTreeSet<Role>,
    /// Capabilities, which decide what it can be offered.
    pub capabilities: BTreeSet<FrameworkCapability>,
    /// True if the framework is connected.
    pub active: bool,
    /// Resources in use, by agent and role.
    pub used: BTreeMap<AgentId, BTreeMap<Role, Resources>>,
    /// Minimum offers by role: one of the quantities has to be reached. Other roles use
    /// [`Options::min_allocatable`](crate::Options::min_allocatable).
    pub min_allocatable: BTreeMap<Role, Vec<ResourceQuantities>>,
}

impl FrameworkEntry {
    /// Creates an entry for a connected framework without capabilities and allocations.
    pub fn new(id: FrameworkId, roles: impl IntoIterator<Item = Role>) -> Self {
        Self {
            id,
            roles: roles.into_iter().collect(),
            suppressed: BTreeSet::new(),
            capabilities: BTreeSet::new(),
            active: true,
            used: BTreeMap::new(),
            min_allocatable: BTreeMap::new(),
        }
    }
}

/// State of a framework.
#[derive(Debug, Clone)]
pub(crate) struct Framework {
    pub(crate) id: FrameworkId,
    /// False if the framework is only known from allocations on agents.
    pub(crate) registered: bool,
    /// True if the framework is connected.
    pub(crate) active: bool,
    pub(crate) takes: Takes,
    pub(crate) roles: BTreeSet<Role>,
    pub(crate) suppressed: BTreeSet<Role>,
    pub(crate) min_allocatable: BTreeMap<Role, Vec<ResourceQuantities>>,
    /// Offer constraints by role. Other roles accept all agents.
    pub(crate) constraints: BTreeMap<Role, Constraints>,
    /// Largest amounts that the framework declined since its last launch, by role.
    pub(crate) declined: BTreeMap<Role, ResourceQuantities>,
    /// The last agents on which the framework launched something, the newest last. It may need just these.
    used_agents: VecDeque<(Role, AgentIndex)>,
    /// Tasks that the framework wants to run. `None`: it does not say, and is offered whole agents.
    pub(crate) requests: Option<Vec<Request>>,
    /// Its requests in the line while it sends none, as of the last round that had any.
    pub(crate) implied: Vec<Request>,
    /// True if it has requested tasks that are spread. These are services, which are not expected to end.
    pub(crate) runs_services: bool,
    /// True if it has requested other tasks.
    pub(crate) runs_batch: bool,
    /// When it was disconnected or has lost its requests, in milliseconds.
    pub(crate) disconnected_ms: u64,
    /// Roles with a client: those of the framework, and those for which it still has allocations.
    pub(crate) client_roles: BTreeSet<Role>,
}

/// Special resources that a framework accepts, by its capabilities.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Takes {
    pub(crate) gpus: bool,
    pub(crate) revocable: bool,
    pub(crate) shared: bool,
    pub(crate) refined: bool,
    pub(crate) remote: bool,
}

impl Takes {
    pub(crate) const ALL: Self =
        Self { gpus: true, revocable: true, shared: true, refined: true, remote: true };

    pub(crate) fn allow(self, resource: &types::Resource) -> bool {
        (self.revocable || !resource.revocable)
            && (self.shared || !resource.shared)
            && (self.refined || !resource.has_refined_reservation())
    }

    pub(crate) fn from_capabilities(capabilities: &BTreeSet<FrameworkCapability>) -> Self {
        let has = |capability| capabilities.contains(&capability);
        Self {
            gpus: has(FrameworkCapability::GpuResources),
            revocable: has(FrameworkCapability::RevocableResources),
            shared: has(FrameworkCapability::SharedResources),
            refined: has(FrameworkCapability::ReservationRefinement),
            remote: has(FrameworkCapability::RegionAware),
        }
    }
}

impl Framework {
    /// Returns its own requests, or else the implied ones.
    pub(crate) fn in_line(&self) -> &[Request] {
        self.requests.as_ref().unwrap_or(&self.implied)
    }

    /// Returns whether the framework can be offered resources for a role now.
    pub(crate) fn is_willing(&self, role: &Role) -> bool {
        let asks = |requests: &Vec<Request>| requests.iter().any(|it| it.tasks.role == *role);
        self.active
            && self.roles.contains(role)
            && !self.suppressed.contains(role)
            && self.requests.as_ref().is_none_or(asks)
    }

    /// Returns whether the framework is offered whole agents for a role now, because it sends no requests.
    pub(crate) fn is_silent(&self, role: &Role) -> bool {
        self.requests.is_none() && self.is_willing(role)
    }

    /// Returns whether the offer constraints for a role allow an agent.
    pub(crate) fn wants(&self, role: &Role, agent: &Traits) -> bool {
        let constraints = self.constraints.get(role);
        constraints.is_none_or(|constraints| constraints.fit(agent))
    }

    /// Returns whether the framework is likely to use an offer: it has not declined as much since
    /// its last launch.
    pub(crate) fn may_use(&self, role: &Role, offer: &ResourceQuantities) -> bool {
        let declined = self.declined.get(role);
        declined.is_none_or(|declined| !declined.contains(offer))
    }

    /// Returns whether the framework launched something on an agent, and has not declined it since.
    pub(crate) fn uses(&self, role: &Role, agent: AgentIndex) -> bool {
        let mut used = self.used_agents.iter();
        used.any(|(of_role, used)| *used == agent && of_role == role)
    }

    /// Returns whether there is an agent that the framework [uses](Framework::uses).
    pub(crate) fn uses_any(&self) -> bool {
        !self.used_agents.is_empty()
    }

    /// Records that the framework launched something from an offer.
    pub(crate) fn note_used(&mut self, role: &Role, agent: Option<AgentIndex>) {
        self.declined.remove(role);
        let Some(agent) = agent else { return };
        self.forget_used(role, agent);
        self.used_agents.push_back((role.clone(), agent));
        if self.used_agents.len() > MAX_USED_AGENTS {
            self.used_agents.pop_front();
        }
    }

    /// Forgets that the framework launched something on an agent.
    pub(crate) fn forget_used(&mut self, role: &Role, agent: AgentIndex) {
        self.used_agents.retain(|(of_role, used)| *used != agent || of_role != role);
    }

    /// Records that the framework declined an offer.
    pub(crate) fn note_declined(&mut self, role: &Role, offer: &Resources) {
        let declined = self.declined.entry(role.clone()).or_default();
        for (name, amount) in ResourceQuantities::from(offer).iter() {
            declined.add(name, amount - declined.get(name));
        }
    }

    /// Returns whether the framework is registered for a role, suppressed or not.
    pub(crate) fn is_subscribed(&self, role: &Role) -> bool {
        self.registered && self.roles.contains(role)
    }
}

/// All frameworks that are registered or have allocations.
#[derive(Debug, Clone, Default)]
pub(crate) struct Frameworks {
    slab: Slab<Framework>,
    by_id: HashMap<FrameworkId, FrameworkIndex>,
}

impl Frameworks {
    pub(crate) fn find(&self, id: &FrameworkId) -> Option<FrameworkIndex> {
        self.by_id.get(id).copied()
    }

    pub(crate) fn get(&self, index: FrameworkIndex) -> &Framework {
        &self.slab[index]
    }

    pub(crate) fn get_mut(&mut self, index: FrameworkIndex) -> &mut Framework {
        &mut self.slab[index]
    }

    pub(crate) fn request_mut(&mut self, (framework, place): RequestIndex) -> &mut Request {
        let Framework { requests, implied, .. } = &mut self.slab[framework];
        &mut requests.as_mut().unwrap_or(implied)[place]
    }

    /// Returns the index of a framework, adding an unregistered one if it is unknown.
    pub(crate) fn ensure(&mut self, id: &FrameworkId) -> FrameworkIndex {
        if let Some(index) = self.find(id) {
            return index;
        }
        let index = self.slab.insert(Framework {
            id: id.clone(),
            registered: false,
            active: false,
            takes: Takes::default(),
            roles: BTreeSet::new(),
            suppressed: BTreeSet::new(),
            min_allocatable: BTreeMap::new(),
            constraints: BTreeMap::new(),
            declined: BTreeMap::new(),
            used_agents: VecDeque::new(),
            requests: None,
            implied: Vec::new(),
            runs_services: false,
            runs_batch: false,
            disconnected_ms: 0,
            client_roles: BTreeSet::new(),
        });
        self.by_id.insert(id.clone(), index);
        index
    }

    pub(crate) fn remove(&mut self, index: FrameworkIndex) {
        let framework = self.slab.remove(index);
        self.by_id.remove(&framework.id);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Framework> {
        self.by_id.values().map(|index| self.get(*index))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Framework> {
        self.slab.iter_mut().map(|(_, framework)| framework)
    }

    pub(crate) fn indexed(&self) -> impl Iterator<Item = (FrameworkIndex, &Framework)> {
        self.slab.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.slab.len()
    }
}
