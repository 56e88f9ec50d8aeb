//! Seats: chooses agents for tasks that start together, so that the constraints that compare them are met.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use types::constraint::Operator;
use types::{AgentProperties, Constraint, ResourceLimits, ResourceQuantities, Resources, Siblings};

use super::Walk;
use super::ledger::limits;
use super::room::Claim;
use crate::agents::AgentIndex;
use crate::quotas::open_amounts;

/// An agent, and a number of tasks.
pub(crate) type Seat = (AgentIndex, u32);

/// Positions of openings, and the number of tasks that each gets.
pub(super) type Chosen = Vec<(usize, u32)>;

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
    /// Booked tasks may start last, so each constraint also has to hold without them.
    pub(super) fn placed(&self, ask: usize, own: Option<usize>) -> Placed<'a> {
        let constraints = &self.request(ask).tasks.constraints;
        let others = self.others(ask).iter().map(|(place, it)| (&constraints[*place], it));
        let siblings = others.filter(|(constraint, _)| constraint.is_of_siblings());
        let mut placed = Placed(siblings.map(|(it, others)| (it, others.clone())).collect());
        if !placed.0.is_empty() && self.changes.asks[ask].booked > 0 {
            let without_booked = placed.0.clone();
            let bookings =
                self.bookings().filter(|(at, it)| it.ask == Some(ask) && Some(*at) != own);
            for (agent, tasks) in bookings.flat_map(|(_, it)| it.seats.iter()) {
                placed.add(self.agent(*agent).properties(), *tasks);
            }
            placed.0.extend(without_booked);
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

    /// Like [`seat`](Walk::seat), but begins with the room that needs the least of an allowance, because it is
    /// reserved. Returns a choice for each [group](Walk::groups) that has room.
    pub(super) fn seats_on_reservations(
        &self,
        of: &Claim<'_>,
        openings: &[Seat],
        wanted: u32,
        allowance: &ResourceLimits,
    ) -> Vec<Chosen> {
        let mut parts = Vec::new();
        for (place, &(agent, room)) in openings.iter().enumerate() {
            let mut before = ResourceQuantities::new();
            for tasks in 1..=room {
                let Some(used) = self.take_seat(of, (agent, tasks), allowance) else { break };
                let used = open_amounts(&used);
                let cost = allowance.iter().map(|(name, _)| used.get(name) - before.get(name));
                // Without reservations, all tasks on an agent cost the same.
                let is_plain = self.agent(agent).is_plain;
                parts.push((Vec::from_iter(cost), place, if is_plain { room } else { 1 }));
                if is_plain {
                    break;
                }
                before = used;
            }
        }
        parts.sort_unstable();
        let seats: Vec<Seat> =
            parts.iter().map(|(_, at, tasks)| (openings[*at].0, *tasks)).collect();
        let agents: Vec<AgentIndex> = seats.iter().map(|(agent, _)| *agent).collect();
        let placed = self.placed(of.ask, of.own);
        let choose = |group: &Vec<usize>| {
            let mut chosen = BTreeMap::<usize, u32>::new();
            for (part, tasks) in self.fill(&placed, &seats, group, wanted)? {
                *chosen.entry(parts[part].1).or_default() += tasks;
            }
            Some(Vec::from_iter(chosen))
        };
        self.groups(of.ask, &agents).iter().filter_map(choose).collect()
    }

    /// Like [`seat`](Walk::seat), but only takes the seats of the claim's booking.
    pub(super) fn booked_seats(&self, of: &Claim<'_>, openings: &[Seat]) -> Option<Chosen> {
        let booking = self.booking(of.own)?;
        let booked = openings.iter().map(|&(agent, room)| (agent, room.min(booking.on(agent))));
        let booked = Vec::from_iter(booked);
        // GROUP_BY only compares the groups that have tasks already, so the largest group has to come first.
        let mut groups: BTreeMap<Vec<_>, Vec<usize>> = BTreeMap::new();
        let rules = booking
            .tasks
            .constraints
            .iter()
            .filter(|it| matches!(it.operator(), Operator::GroupBy(_)));
        for (place, (agent, _)) in booked.iter().enumerate().filter(|(_, seat)| seat.1 > 0) {
            let values = rules.clone().map(|it| values_of(it, self.agent(*agent).properties()));
            groups.entry(values.collect()).or_default().push(place);
        }
        let mut groups = Vec::from_iter(groups.into_values());
        groups.sort_by_cached_key(|all| Reverse(all.iter().map(|it| booked[*it].1).sum::<u32>()));
        self.fill(&self.placed(of.ask, of.own), &booked, &groups.concat(), booking.count)
    }

    /// Returns the resources for the tasks of a seat. Reservations come first, because the other seats may need the
    /// allowance. `None`: the tasks do not fit.
    pub(super) fn take_seat(
        &self,
        of: &Claim<'_>,
        (agent, count): Seat,
        allowance: &ResourceLimits,
    ) -> Option<Resources> {
        let (tasks, free) = (&self.request(of.ask).tasks, self.view(agent).1);
        let (_, terms) = self.room_or_lent(of, agent);
        let within = |allowance: &ResourceLimits| {
            let (fits, used) = tasks.fit(&self.available(of, agent, allowance, terms), count);
            (fits == count).then_some(used)
        };
        let used = within(allowance)?;
        if self.agent(agent).is_plain || allowance.is_empty() {
            return Some(used);
        }
        let mut lacks = open_amounts(&used);
        lacks -=
            &(free - &used).filter(|it| !it.is_unreserved() && it.is_allocatable_to(&tasks.role));
        // Reservations with labels do not serve these tasks.
        within(&limits(allowance.iter().map(|(name, _)| (name, lacks.get(name))))).or(Some(used))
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
