//! Keeps room for an item that later ones overtake, on offers that the master has not made for a request.
//!
//! An agent is kept if the item would fit there without the tasks that have overtaken it. Tasks that ran before it
//! began to wait do not count, so nothing is kept for an item that is too large for the agent, or for the room beside a
//! service.

use small_code::SortedMap;
use types::{AgentId, Offer, Resources};

use super::{Rank, WorkItem, WorkQueue};

/// Maximum number of agents that are kept at a time. More than one, because some become free late.
pub(super) const KEPT_MAX: usize = 3;
/// Minimum time after its launch for which the end of a task is awaited, in milliseconds.
const AWAITED_MS: u64 = 30 * 60_000;

/// Agents that are kept, each with the number of its item.
pub(super) type KeptAgents = SortedMap<AgentId, u64>;

/// The tasks that were launched since the start of the scheduler and have not ended, by agent and number of the item.
#[derive(Debug, Default)]
pub(super) struct Occupants(SortedMap<AgentId, SortedMap<u64, Occupant>>);

#[derive(Debug)]
pub(super) struct Occupant {
    pub(super) rank: Rank,
    /// Time of the launch, by the steady clock.
    pub(super) launched_ms: u64,
    pub(super) resources: Resources,
}

impl Occupants {
    pub(super) fn add(&mut self, agent: &AgentId, occupant: Occupant) {
        let here = self.0.entry(agent.clone()).or_default();
        here.insert(occupant.rank.1, occupant);
    }

    /// Returns the last rank in the queue among the tasks on an agent. No item behind it was overtaken there.
    pub(super) fn last_on(&self, agent: &AgentId) -> Option<Rank> {
        self.0.get(agent)?.values().map(|it| it.rank).max()
    }
}

impl<T> WorkQueue<T> {
    /// Forgets the task of an item. Call this while the item still has its launch.
    pub(super) fn vacate(&mut self, number: u64) {
        let launch = self.items.get(&number).and_then(WorkItem::launch);
        if let Some(launch) = launch
            && let Some(here) = self.occupants.0.get_mut(&launch.agent_id)
        {
            here.remove(&number);
            if here.is_empty() {
                self.occupants.0.remove(&launch.agent_id);
            }
        }
    }

    /// Returns the resources of the tasks on an agent that have overtaken a waiting item, and whose end is still
    /// awaited.
    fn overtaking(&self, number: u64, agent: &AgentId, now_ms: u64) -> Resources {
        let item = self.items.get(&number);
        let Some(item) = item.filter(|item| self.waiting.contains(&item.rank(number))) else {
            return Resources::new();
        };
        let counts = |task: &&Occupant| {
            // The longer the item has waited, the longer tasks are awaited: eventually, long enough for all that end.
            let waited_ms = task.launched_ms.checked_sub(item.since_ms);
            let age_ms = now_ms.saturating_sub(task.launched_ms);
            task.rank > item.rank(number)
                && waited_ms.is_some_and(|waited_ms| age_ms < waited_ms.max(AWAITED_MS))
        };
        let here = self.occupants.0.get(agent).into_iter();
        let tasks = here.flat_map(SortedMap::values).filter(counts);
        tasks.map(|task| &task.resources).sum()
    }

    /// Returns an offer as it would be if no task had overtaken an item. `None`: none has.
    pub(super) fn without_overtaking(
        &self,
        number: u64,
        offer: &Offer,
        now_ms: u64,
    ) -> Option<Offer> {
        let taken = self.overtaking(number, &offer.agent_id, now_ms);
        (!taken.is_empty()).then(|| Offer { resources: &offer.resources + &taken, ..offer.clone() })
    }

    /// Returns the agents that are still kept, except those of these offers.
    pub(super) fn kept_beside(&self, offers: &[Offer], now_ms: u64) -> KeptAgents {
        let mut kept = self.kept.clone();
        kept.retain(|agent, number| {
            offers.iter().all(|offer| offer.agent_id != *agent)
                && !self.overtaking(*number, agent, now_ms).is_empty()
        });
        kept
    }
}
