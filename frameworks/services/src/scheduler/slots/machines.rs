//! The machines that have the data of slots, as the master lists them.

use api::master::{AgentState, AgentSummary};
use sdk::Calls;
use small_code::SortedMap;
use types::{AgentId, Offer, Resource, Resources};

use super::Home;
use super::holdings::Holdings;
use super::listing::Listing;
use crate::instance::AgentDetails;
use crate::path::PathId;
use crate::scheduler::ServiceScheduler;
use crate::scheduler::launch::as_offer;

/// Maximum time for which a scheduler that has just started waits for agents that the master awaits, in milliseconds.
/// After a restore, the master lists the volumes that they had at the time of the snapshot.
pub(in crate::scheduler) const AWAITED_MS: u64 = 15_000;

/// The agent of a home.
#[derive(Debug)]
pub(super) struct Machine {
    pub(super) state: AgentState,
    /// Time since which it has been in this state, by the steady clock.
    pub(super) since_ms: u64,
    /// Resources that are reserved for slots, and their volumes.
    pub(super) holdings: Holdings,
    /// Resources that are neither used nor dynamically reserved.
    pub(super) free: Resources,
    /// The problem because of which it takes no new tasks, if it has one.
    pub(super) blocked: Option<String>,
    /// Properties that constraints compare.
    pub(super) place: AgentDetails,
    /// Whether the master has listed it. Otherwise only the slots that were started since are known.
    pub(super) is_listed: bool,
}

fn place_of(agent: &AgentSummary) -> AgentDetails {
    AgentDetails {
        agent_id: agent.agent_id.clone(),
        hostname: agent.hostname.clone(),
        address: String::new(),
        attributes: agent.attributes.clone(),
    }
}

/// Returns an offer of what no task uses on an agent. `None`: it takes no tasks, or has no additional disk with free
/// space.
fn with_disks(agent: &AgentSummary) -> Option<Offer> {
    let is_on_disk = |it: &Resource| it.disk.as_ref().is_some_and(|disk| disk.source.is_some());
    // Reserved space is not available to new volumes.
    let free = &agent.total - &agent.used;
    let free = free.filter(|it| it.is_unreserved() || !is_on_disk(it));
    let is_useful = agent.state == AgentState::Active && free.iter().any(is_on_disk);
    is_useful.then(|| Offer { resources: free, ..as_offer(&place_of(agent)) })
}

impl ServiceScheduler {
    /// Notes what the agents of homes have.
    pub(in crate::scheduler) fn see_homes(&mut self, agents: &[AgentSummary], calls: &mut Calls) {
        let now_ms = calls.steady_ms();
        self.slots.disks = agents.iter().filter_map(with_disks).collect();
        self.slots.surveys += 1;
        self.slots.is_stale = false;
        let first_ms = *self.slots.first_survey_ms.get_or_insert(now_ms);
        let is_complete = agents.iter().all(|it| !it.condition.awaited);
        self.slots.knows_disks |= is_complete || now_ms >= first_ms + AWAITED_MS;
        let listing = Listing::of(agents);
        self.compare_homes(&listing, calls);
        if let Some(unseen) = &mut self.slots.unseen_since_restore {
            *unseen = listing.away();
            if unseen.is_empty() {
                self.slots.unseen_since_restore = None;
                calls.expunge(super::RESTORED);
            }
        }
        let mut before = std::mem::take(&mut self.slots.machines);
        let mut homes: SortedMap<&AgentId, Vec<&Home>> = SortedMap::new();
        for (_, home) in self.slots.records() {
            homes.entry(&home.agent_id).or_default().push(home);
        }
        let machine = |agent: &AgentSummary| {
            let homes = homes.get(&agent.agent_id)?;
            let same = before.remove(&agent.agent_id);
            let same = same.filter(|machine| machine.state == agent.state);
            let mut problems = agent.condition.problems.iter();
            let machine = Machine {
                state: agent.state,
                since_ms: same.map_or(now_ms, |machine| machine.since_ms),
                holdings: Holdings::select(&agent.total, homes),
                free: (&agent.total - &agent.used).filter(|it| !it.is_dynamically_reserved()),
                blocked: problems.find(|it| it.blocks_tasks).map(|it| it.text.clone()),
                place: place_of(agent),
                is_listed: true,
            };
            Some((agent.agent_id.clone(), machine))
        };
        self.slots.machines = agents.iter().filter_map(machine).collect::<SortedMap<_, _>>();
        self.forget_dropped_volumes(calls);
        // Instances that had to keep their version may be replaced now.
        for app in self.deployed_with_data().cloned().collect::<Vec<_>>() {
            self.touch(&app, calls);
        }
    }

    /// Returns the apps with slots that a deployment is changing.
    pub(in crate::scheduler) fn deployed_with_data(&self) -> impl Iterator<Item = &PathId> {
        let deployed = self.services.values().filter(|it| it.lock.is_some());
        deployed.map(|it| &it.path).filter(|it| self.keeps_data(it))
    }

    /// Requests a new list of agents before a deployment replaces instances with data. An operator may have deactivated
    /// their machine since the last one.
    pub(in crate::scheduler) fn refresh_machines<'a>(
        &mut self,
        mut apps: impl Iterator<Item = &'a PathId>,
        calls: &mut Calls,
    ) {
        if self.slots.surveys > 0 && apps.any(|app| self.keeps_data(app)) {
            self.slots.is_stale = true;
            calls.list_agents();
        }
    }

    fn keeps_data(&self, app: &PathId) -> bool {
        let wanted = self.service(app).and_then(|it| it.wanted.as_ref());
        wanted.is_some_and(|it| it.app.keeps_data())
    }
}
