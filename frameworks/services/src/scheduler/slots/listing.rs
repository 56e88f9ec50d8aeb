//! Which agents have the volumes of slots, according to one list of the master. Pure.

use std::collections::HashSet;

use api::master::{AgentState, AgentSummary};
use small_code::SortedMap;
use types::{AgentId, Resource, Role};

use super::Home;
use super::home::mark_of;

/// The agents of a cluster, with an index of their reservations and volumes.
pub(super) struct Listing<'a> {
    agents: SortedMap<&'a AgentId, &'a AgentSummary>,
    /// Resources that may belong to slots, by the mark of their home.
    by_mark: SortedMap<&'a str, Vec<(&'a AgentSummary, &'a Resource)>>,
}

/// What the agent of a home has of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// The agent is connected, and has a volume.
    Volumes,
    /// The agent is connected, and has only reservations.
    Reservations,
    /// The agent is connected, and has nothing.
    Nothing,
    /// The agent is not connected.
    Away,
    /// The agent was removed, or its machine has registered under another ID.
    Unlisted,
}

/// Returns whether an agent has a connection to the master.
pub(in crate::scheduler) fn is_connected(state: AgentState) -> bool {
    !matches!(state, AgentState::Disconnected | AgentState::Unreachable)
}

impl<'a> Listing<'a> {
    pub(super) fn of(agents: &'a [AgentSummary]) -> Listing<'a> {
        let connected = agents.iter().filter(|it| is_connected(it.state));
        let addresses: HashSet<_> = connected.map(|it| it.pid.upid()).collect();
        let is_current =
            |it: &&AgentSummary| is_connected(it.state) || !addresses.contains(it.pid.upid());
        let mut listing = Listing { agents: SortedMap::new(), by_mark: SortedMap::new() };
        for agent in agents.iter().filter(is_current) {
            listing.agents.insert(&agent.agent_id, agent);
            for resource in agent.total.iter() {
                if let Some(mark) = mark_of(resource) {
                    let same = listing.by_mark.entry(mark).or_default();
                    same.push((agent, resource));
                }
            }
        }
        listing
    }

    /// Returns the reservations and volumes of a home, also their copies on other agents.
    fn held_for(&self, home: &Home) -> impl Iterator<Item = (&'a AgentSummary, &'a Resource)> {
        let same = self.by_mark.get(home.mark.as_str()).into_iter().flatten();
        same.copied().filter(move |(_, it)| home.has(it))
    }

    pub(super) fn presence(&self, home: &Home) -> Presence {
        match self.agents.get(&home.agent_id) {
            None => Presence::Unlisted,
            Some(agent) if !is_connected(agent.state) => Presence::Away,
            Some(agent) => {
                let mark = Some(home.mark.as_str());
                let own = agent.total.iter();
                let own = own.filter(|it| mark_of(it) == mark && home.has(it));
                match own.map(|it| it.is_persistent_volume()).max() {
                    Some(true) => Presence::Volumes,
                    Some(false) => Presence::Reservations,
                    None => Presence::Nothing,
                }
            }
        }
    }

    /// Returns the host names of the agents that are not connected.
    pub(super) fn away(&self) -> Vec<String> {
        let away = self.agents.values().filter(|it| !is_connected(it.state));
        away.map(|it| it.hostname.clone()).collect()
    }

    /// Returns the new agent of the machine of a home. `None`: the former agent is still listed, or not exactly one
    /// agent with its host name has the home.
    pub(super) fn namesake(&self, home: &Home) -> Option<&'a AgentSummary> {
        if self.agents.contains_key(&home.agent_id) {
            return None;
        }
        let holders = self.held_for(home).map(|(agent, _)| agent);
        let mut holders = holders.filter(|it| it.hostname == home.hostname);
        let first = holders.next()?;
        let is_only = holders.all(|it| it.agent_id == first.agent_id);
        (is_only && is_connected(first.state)).then_some(first)
    }

    /// Returns the agent that has taken over the disk of a home. `None`: the former agent is still listed, so that
    /// another one may have a copy, or not exactly one has the home.
    pub(super) fn successor(&self, home: &Home) -> Option<&'a AgentSummary> {
        if self.agents.contains_key(&home.agent_id) {
            return None;
        }
        let mut holders = self.held_for(home).map(|(agent, _)| agent);
        let first = holders.next()?;
        let is_only = holders.all(|it| it.agent_id == first.agent_id);
        (is_only && is_connected(first.state)).then_some(first)
    }

    /// Returns the volumes of slots in a role that none of `known` has on their agent. Volumes of the same slot and
    /// agent form one home. `is_named`: whether a volume of an agent has a name, and so belongs to no slot.
    pub(super) fn unknown<'h>(
        &self,
        role: &Role,
        known: impl Iterator<Item = &'h Home>,
        is_named: impl Fn(&AgentId, &Resource) -> bool,
    ) -> Vec<Home> {
        let mut by_mark: SortedMap<&str, Vec<&Home>> = SortedMap::new();
        for home in known {
            by_mark.entry(&home.mark).or_default().push(home);
        }
        let mut unknown = Vec::new();
        for (mark, held) in &self.by_mark {
            let known = by_mark.remove(*mark).unwrap_or_default();
            let mut found: Vec<Home> = Vec::new();
            for &(agent, volume) in
                held.iter().filter(|(it, volume)| !is_named(&it.agent_id, volume))
            {
                if !volume.is_persistent_volume() || volume.reservation_role() != Some(role) {
                    continue;
                }
                let is_its = |it: &Home| it.agent_id == agent.agent_id && it.has(volume);
                if known.iter().any(|it| is_its(it)) || found.iter().any(is_its) {
                    continue;
                }
                found.extend(match known.iter().find(|it| it.has(volume)) {
                    Some(original) => Some(original.on(agent)),
                    None => Home::of_volume(volume, agent),
                });
            }
            unknown.append(&mut found);
        }
        unknown
    }
}
