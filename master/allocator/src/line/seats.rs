//! Seats: chooses agents for tasks that start together, so that the constraints that compare them are met.

use std::collections::{BTreeMap, BTreeSet};

use types::constraint::Operator;
use types::{AgentProperties, Constraint, Siblings};

use super::Walk;
use super::room::Claim;
use crate::agents::AgentIndex;

/// An agent, and a number of tasks.
pub(crate) type Seat = (AgentIndex, u32);

/// Positions of openings, and the number of tasks that each gets.
type Chosen = Vec<(usize, u32)>;

/// Places of the tasks of a request, for each constraint that compares them.
#[derive(Debug, Clone)]
pub(super) struct Placed<'a>(Vec<(&'a Constraint, Siblings)>);

impl Placed<'_> {
    /// Returns how many more tasks the constraints allow on an agent.
    pub(super) fn room_on(&self, agent: AgentProperties<'_>) -> u32 {
        self.0.iter().map(|(it, others)| it.room_on(agent, others)).min().unwrap_or(u32::MAX)
    }

    pub(super) fn add(&mut self, agent: AgentProperties<'_>, tasks: u32) {
        self.0.iter_mut().for_each(|(it, others)| others.add_on(it, agent, tasks as usize));
    }
}

impl<'a> Walk<'a> {
    /// Returns the places of the tasks of a request that run, are offered room, or have other bookings than `own`.
    pub(super) fn placed(&self, ask: usize, own: Option<usize>) -> Placed<'a> {
        let constraints = &self.request(ask).tasks.constraints;
        let others = self.others(ask).iter().map(|(place, it)| (&constraints[*place], it));
        let siblings = others.filter(|(constraint, _)| constraint.is_of_siblings());
        let mut placed = Placed(siblings.map(|(it, others)| (it, others.clone())).collect());
        if !placed.0.is_empty() {
            let bookings =
                self.bookings().filter(|(at, it)| it.ask == Some(ask) && Some(*at) != own);
            for (agent, tasks) in bookings.flat_map(|(_, it)| it.seats.iter()) {
                placed.add(self.agent(*agent).properties(), *tasks);
            }
        }
        placed
    }

    /// Returns how many tasks each of the first openings gets, so that `wanted` have room: their positions, and the
    /// numbers. An agent can have several openings. `None`: the tasks do not fit.
    pub(super) fn seat(&self, of: &Claim<'_>, openings: &[Seat], wanted: u32) -> Option<Chosen> {
        let agents: Vec<AgentIndex> = openings.iter().map(|(agent, _)| *agent).collect();
        let (placed, groups) = (self.placed(of.ask, of.own), self.groups(of.ask, &agents));
        let filled = groups.iter().filter_map(|it| self.fill(&placed, openings, it, wanted));
        filled.min_by_key(|seats| seats.last().map(|(place, _)| *place))
    }

    /// Divides the positions of agents by the values that constraints require the tasks to share, for example by rack.
    pub(super) fn groups(&self, ask: usize, agents: &[AgentIndex]) -> Vec<Vec<usize>> {
        let mut groups = vec![(0..agents.len()).collect::<Vec<usize>>()];
        let constraints = self.request(ask).tasks.constraints.iter();
        for cluster in constraints.filter(|it| it.operator() == Operator::Cluster) {
            let divide = |group: Vec<usize>| {
                let mut by_value: BTreeMap<String, Vec<usize>> = BTreeMap::new();
                for place in group {
                    for value in values_of(cluster, self.agent(agents[place]).properties()) {
                        by_value.entry(value).or_default().push(place);
                    }
                }
                by_value.into_values()
            };
            if cluster.is_of_siblings() {
                groups = groups.into_iter().flat_map(divide).collect();
            }
        }
        groups
    }

    /// Gives tasks to the first openings of a group that constraints allow. `None`: they do not fit.
    fn fill(&self, by: &Placed<'_>, all: &[Seat], group: &[usize], wanted: u32) -> Option<Chosen> {
        if group.iter().map(|it| u64::from(all[*it].1)).sum::<u64>() < wanted.into() {
            return None;
        }
        let (mut placed, mut taken) = (by.clone(), BTreeMap::<usize, u32>::new());
        // An even spread allows further tasks on an agent after the others have got theirs.
        let (mut left, mut has_more) = (wanted, true);
        while std::mem::take(&mut has_more) {
            for place in group {
                let (agent, room) = all[*place];
                let agent = self.agent(agent).properties();
                let room = room - taken.get(place).copied().unwrap_or(0);
                let tasks = left.min(room).min(placed.room_on(agent));
                if tasks > 0 {
                    placed.add(agent, tasks);
                    *taken.entry(*place).or_default() += tasks;
                    left -= tasks;
                    has_more = true;
                }
                if left == 0 {
                    return Some(taken.into_iter().collect());
                }
            }
        }
        None
    }
}

/// Returns the values of the field of a constraint on an agent.
fn values_of(constraint: &Constraint, agent: AgentProperties<'_>) -> BTreeSet<String> {
    match constraint.field() {
        "@agent" => BTreeSet::from([agent.id.to_string()]),
        "hostname" | "@hostname" => BTreeSet::from([agent.hostname.to_owned()]),
        name => {
            let values = agent.attributes.get_all(name);
            values.map(ToString::to_string).collect()
        }
    }
}
