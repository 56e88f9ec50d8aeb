//! The agents that the master has listed last: their free resources, and which of them are registered.

use std::net::SocketAddr;
use std::time::Duration;

use api::master::{AgentState, AgentSummary};
use sdk::Calls;
use small_code::SortedMap;
use types::{AgentId, Offer, Resources};

/// Minimum time for which a list is recent, in milliseconds.
const RECENT_MS: u64 = 1000;
/// A list is also recent for this multiple of the time that the master took for it. Limits the load in large clusters.
const RECENT_FACTOR: u64 = 10;
/// Maximum time for which offers wait for a new list.
pub(super) const LISTING: Duration = Duration::from_millis(500);

/// Resources of the launcher's own tasks, by agent.
pub(super) type OwnUse = SortedMap<AgentId, Resources>;

/// Whether the sandboxes of an agent can still be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    Registered(SocketAddr),
    /// The agent is unreachable, or was removed.
    Lost,
    /// The list is too old to tell, and a new one is requested.
    Unknown,
}

#[derive(Default)]
pub(super) struct Agents {
    /// `used` omits the launcher's own tasks, which start and end much more often than the list is read.
    all: SortedMap<AgentId, AgentSummary>,
    /// Time until which the list is recent, by the steady clock.
    recent_until_ms: u64,
    /// Time of the request for a new list, by the steady clock. `None`: no request is open.
    requested_ms: Option<u64>,
}

impl Agents {
    pub(super) fn set(&mut self, agents: &[AgentSummary], own: &OwnUse, now_ms: u64) {
        self.all = agents.iter().map(|agent| (agent.agent_id.clone(), agent.clone())).collect();
        for (id, used) in own {
            if let Some(agent) = self.all.get_mut(id) {
                agent.used -= used;
            }
        }
        let took_ms = self.requested_ms.take().map_or(0, |at_ms| now_ms.saturating_sub(at_ms));
        self.recent_until_ms = now_ms + RECENT_MS.max(RECENT_FACTOR * took_ms);
    }

    /// Marks the list as outdated if it lacks an agent that takes tasks.
    pub(super) fn compare(&mut self, offers: &[Offer]) {
        let state = |offer: &Offer| self.all.get(&offer.agent_id).map(|agent| agent.state);
        if offers.iter().any(|offer| state(offer) != Some(AgentState::Active)) {
            self.recent_until_ms = 0;
        }
    }

    /// Requests a new list unless this one is recent. Returns true if it is.
    pub(super) fn refresh(&mut self, calls: &mut Calls) -> bool {
        let is_recent = calls.steady_ms() < self.recent_until_ms;
        if !is_recent && self.requested_ms.is_none() {
            self.requested_ms = Some(calls.steady_ms());
            calls.list_agents();
        }
        is_recent
    }

    /// Returns true if a new list is about to arrive.
    pub(super) fn is_awaited(&self, now_ms: u64) -> bool {
        self.requested_ms.is_some_and(|at_ms| now_ms + 1 < at_ms + LISTING.as_millis() as u64)
    }

    pub(super) fn presence(&mut self, id: &AgentId, calls: &mut Calls) -> Presence {
        if let Some(agent) = self.all.get(id).filter(|it| it.state != AgentState::Unreachable) {
            return Presence::Registered(agent.pid.upid().address());
        }
        if self.refresh(calls) { Presence::Lost } else { Presence::Unknown }
    }

    /// Returns the free resources of each agent that takes tasks, as an offer with the role and the ids of `model`.
    pub(super) fn free(&self, own: &OwnUse, model: &Offer) -> impl Iterator<Item = Offer> {
        let takes_tasks = |agent: &&AgentSummary| {
            agent.state == AgentState::Active
                && !agent.condition.problems.iter().any(|problem| problem.blocks_tasks)
        };
        self.all.values().filter(takes_tasks).map(|agent| {
            let mut free = &agent.total - &agent.used;
            if let Some(used) = own.get(&agent.agent_id) {
                free -= used;
            }
            Offer {
                agent_id: agent.agent_id.clone(),
                hostname: agent.hostname.clone(),
                attributes: agent.attributes.clone(),
                resources: free.allocatable_to(&model.role).non_revocable(),
                request: None,
                ..model.clone()
            }
        })
    }
}
