//! Decides where ranks run: offers with room for all of them, or none. Pure.

use std::collections::BTreeMap;

use api::master::{AgentState, AgentSummary};
use types::{AgentId, Offer, Resources};

use crate::plan::Plan;

/// The ranks on one agent, and the resources that they use.
#[derive(Debug, Clone, PartialEq)]
pub struct Placement {
    /// The offers of the agent that are used.
    pub offers: Vec<Offer>,
    /// Number of ranks.
    pub ranks: u32,
    /// Resources that they use together.
    pub resources: Resources,
}

/// Places all ranks on as few agents as possible, because they communicate. Returns `None` if the
/// offers do not have room for all.
pub fn place<'a>(
    plan: &Plan,
    offers: impl IntoIterator<Item = &'a Offer>,
) -> Option<Vec<Placement>> {
    let mut agents: BTreeMap<&AgentId, Vec<&Offer>> = BTreeMap::new();
    for offer in offers {
        agents.entry(&offer.agent_id).or_default().push(offer);
    }
    let mut rooms: Vec<(u32, Vec<&Offer>)> = agents
        .into_values()
        .map(|offers| {
            let all: Resources = offers.iter().map(|offer| &offer.resources).sum();
            (room(plan, &all, plan.most_on_one()).0, offers)
        })
        .collect();
    rooms.sort_by_key(|(room, _)| std::cmp::Reverse(*room));
    let (mut left, mut placements) = (plan.ranks, Vec::new());
    for (room_here, offers) in rooms {
        if left == 0 || room_here == 0 {
            break;
        }
        let placement = take(plan, offers, room_here.min(left));
        left -= placement.ranks;
        placements.push(placement);
    }
    (left == 0).then_some(placements)
}

/// Takes as few offers of an agent as its ranks need.
fn take(plan: &Plan, mut offers: Vec<&Offer>, ranks: u32) -> Placement {
    offers.sort_by_key(|offer| std::cmp::Reverse(offer.resources.total_cpus()));
    let (mut used, mut all) = (Vec::new(), Resources::new());
    for offer in offers {
        all += &offer.resources;
        used.push(offer.clone());
        let (found, resources) = room(plan, &all, ranks);
        if found == ranks {
            return Placement { offers: used, ranks, resources };
        }
    }
    let (ranks, resources) = room(plan, &all, ranks);
    Placement { offers: used, ranks, resources }
}

/// Returns how many ranks fit some resources, up to `most`, and what they use.
fn room(plan: &Plan, resources: &Resources, most: u32) -> (u32, Resources) {
    let (mut left, mut used) = (resources.non_revocable(), Resources::new());
    for ranks in 0..most {
        let Some(found) = left.find(&plan.need, &plan.role) else {
            return (ranks, used);
        };
        left -= &found;
        used += &found;
    }
    (most, used)
}

/// Returns the lowest number of agents that have room for equal parts of a program if nothing else runs. `None`:
/// no number of them has.
pub fn fewest_agents(plan: &Plan, agents: &[AgentSummary]) -> Option<u32> {
    let mut rooms = rooms(plan, agents);
    rooms.sort_unstable_by_key(|room| std::cmp::Reverse(*room));
    let mut counted = (1..).zip(rooms);
    counted.find(|(count, room)| plan.ranks.div_ceil(*count) <= *room).map(|(count, _)| count)
}

/// Returns the number of ranks that each active agent has room for if nothing else runs.
fn rooms(plan: &Plan, agents: &[AgentSummary]) -> Vec<u32> {
    let active = agents.iter().filter(|agent| agent.state == AgentState::Active);
    let rooms = active.map(|agent| {
        let resources = agent.total.allocatable_to(&plan.role);
        room(plan, &resources, plan.most_on_one()).0
    });
    rooms.collect()
}

/// Checks that all agents together would have room for a program if nothing else ran. Succeeds without agents.
///
/// # Errors
/// Fails with what the program needs, and the room that there is.
pub fn check(plan: &Plan, agents: &[AgentSummary]) -> Result<(), String> {
    let rooms = rooms(plan, agents);
    let (agents, all) = (rooms.len(), rooms.iter().sum::<u32>());
    if agents == 0 || all >= plan.ranks {
        return Ok(());
    }
    let limit = match plan.per_agent {
        Some(most) => format!(", at most {most} on each"),
        None => String::new(),
    };
    Err(format!(
        "{} ranks with {} each{limit}: all {agents} agents together have room for {all}",
        plan.ranks, plan.need
    ))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use sdk::testing::offer;
    use types::Attributes;

    use super::*;
    use crate::plan::Program;

    fn plan(ranks: u32, per_agent: Option<u32>) -> Plan {
        Plan {
            per_agent,
            need: Resources::new().cpus(1.0).mem_mib(100),
            ..Plan::new("pi", Program::Shell("pi".into()), ranks)
        }
    }

    proptest! {
        #[test]
        fn all_ranks_fit_the_offers_or_none_is_placed(
            offered in vec((0..4_u8, 0..6_u32, 0..600_u64), 0..10),
            ranks in 1..12_u32,
            per_agent in proptest::option::of(1..4_u32),
        ) {
            let plan = plan(ranks, per_agent);
            let most = per_agent.unwrap_or(ranks);
            let offers: Vec<Offer> = offered
                .iter()
                .map(|(agent, cpus, mem)| {
                    offer(&format!("a{agent}"), Resources::new().cpus((*cpus).into()).mem_mib(*mem))
                })
                .collect();
            let mut room = BTreeMap::<&AgentId, (u32, u64)>::new();
            for (offer, (_, cpus, mem)) in offers.iter().zip(&offered) {
                let room = room.entry(&offer.agent_id).or_default();
                *room = (room.0 + cpus, room.1 + mem);
            }
            let room = room.values().map(|(cpus, mem)| (*cpus).min((mem / 100) as u32).min(most));
            let room: u32 = room.sum();
            let placements = place(&plan, &offers);
            prop_assert_eq!(placements.is_some(), room >= ranks);
            let placements = placements.unwrap_or_default();
            let placed: u32 = placements.iter().map(|placement| placement.ranks).sum();
            prop_assert!(placements.is_empty() || placed == ranks);
            let mut agents = std::collections::BTreeSet::new();
            for placement in &placements {
                prop_assert!(placement.ranks > 0 && placement.ranks <= most);
                prop_assert!(agents.insert(&placement.offers[0].agent_id), "one placement per agent");
                prop_assert!(placement.offers.iter().all(|o| o.agent_id == placement.offers[0].agent_id));
                let all: Resources = placement.offers.iter().map(|offer| &offer.resources).sum();
                prop_assert!(all.contains(&placement.resources));
                prop_assert_eq!(placement.resources.count(&plan.need), placement.ranks);
            }
        }
    }

    #[test]
    fn ranks_share_agents_unless_limited() {
        let offers: Vec<Offer> = [2.0, 8.0, 4.0]
            .iter()
            .enumerate()
            .map(|(n, cpus)| offer(&format!("a{n}"), Resources::new().cpus(*cpus).mem_mib(999)))
            .collect();
        let ranks = |per_agent| {
            let placements = place(&plan(6, per_agent), &offers).unwrap();
            placements.iter().map(|placement| placement.ranks).collect::<Vec<_>>()
        };
        assert_eq!(ranks(None), [6]);
        assert_eq!(ranks(Some(2)), [2, 2, 2]);
        assert_eq!(ranks(Some(3)), [3, 3]);
    }

    #[test]
    fn programs_larger_than_the_cluster_are_refused() {
        let agent = || AgentSummary {
            agent_id: AgentId::new("a").unwrap(),
            hostname: "box".into(),
            pid: "agent@127.0.0.1:1".parse().unwrap(),
            state: AgentState::Active,
            total: "cpus:4;mem:1000".parse().unwrap(),
            used: "cpus:3".parse().unwrap(),
            offered: Resources::new(),
            attributes: Attributes::new(),
            tasks: 0,
            registered_ms: 0,
            condition: Default::default(),
        };
        let agents = [agent(), agent()];
        let check = |ranks, per_agent| check(&plan(ranks, per_agent), &agents);
        let each = "ranks with cpus:1; mem:100 each";
        let text = format!("9 {each}: all 2 agents together have room for 8");
        assert_eq!(check(9, None), Err(text));
        let text = format!("3 {each}, at most 1 on each: all 2 agents together have room for 2");
        assert_eq!(check(3, Some(1)), Err(text));
        assert_eq!(check(8, None), Ok(()));
        let fewest = [(4, None), (7, None), (2, Some(1)), (9, None)]
            .map(|(ranks, per_agent)| fewest_agents(&plan(ranks, per_agent), &agents));
        assert_eq!(fewest, [Some(1), Some(2), Some(2), None]);
        assert_eq!(super::check(&plan(1, None), &[]), Ok(()));
    }
}
