//! Needs of all tasks that wait for room, to skip agents on which none of them fits.
//!
//! A round over a full cluster would otherwise compare every request with every agent. Most requests have no constraints
//! or the same ones, and only the smallest needs among them matter: if these do not fit, no other one does.

use std::collections::BTreeMap;

use types::{Constraint, ResourceName, ResourceQuantities, Resources, Siblings};

use crate::agents::Agent;
use crate::frameworks::Frameworks;
use crate::requests::Request;

/// Resources that are compared. Other ones are checked later.
const COMPARED: [ResourceName; 4] =
    [ResourceName::CPUS, ResourceName::MEM, ResourceName::DISK, ResourceName::GPUS];

/// Amounts of the compared resources, in thousandths.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Amounts([u64; COMPARED.len()]);

impl Amounts {
    pub(crate) fn of_need(need: &ResourceQuantities) -> Self {
        Self(COMPARED.map(|name| need.get(&name).thousandths()))
    }

    /// Returns the amounts regardless of reservations: at least what any role can use.
    pub(crate) fn of_free(free: &Resources) -> Self {
        let mut amounts = Self::default();
        for resource in free {
            let place = COMPARED.iter().position(|name| *name == resource.name);
            if let (Some(place), Some(amount)) = (place, resource.value.as_scalar()) {
                amounts.0[place] = amounts.0[place].saturating_add(amount.thousandths());
            }
        }
        amounts
    }

    pub(crate) fn contains(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).all(|(ours, theirs)| ours >= theirs)
    }
}

/// Waiting requests with the same constraints on agents.
#[derive(Debug, Default)]
struct Group {
    constraints: Vec<Constraint>,
    /// Number of requests for each need.
    needs: BTreeMap<Amounts, u32>,
    /// The needs that contain no other one.
    smallest: Vec<Amounts>,
}

impl Group {
    fn find_smallest(&mut self) {
        self.smallest.clear();
        // A need is sorted behind all that it contains.
        for need in self.needs.keys() {
            if !self.smallest.iter().any(|other| need.contains(other)) {
                self.smallest.push(*need);
            }
        }
    }

    fn fits(&self, free: &Amounts, agent: &Agent) -> bool {
        let alone = Siblings::default();
        let allows = |it: &Constraint| it.fits_agent(agent.properties(), &alone);
        self.smallest.iter().any(|need| free.contains(need)) && self.constraints.iter().all(allows)
    }
}

/// Needs of the waiting tasks of all frameworks.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    groups: Vec<Group>,
    /// Position of each group, by the text of its constraints.
    by_constraints: BTreeMap<String, usize>,
}

impl Demand {
    /// Collects the needs of all frameworks. Returns `None` if one of them takes offers without saying what it needs.
    pub(crate) fn of(frameworks: &Frameworks) -> Option<Self> {
        let mut demand = Self::default();
        for framework in frameworks.iter().filter(|framework| framework.active) {
            let Some(requests) = &framework.requests else {
                if framework.roles.iter().any(|role| framework.is_willing(role)) {
                    return None;
                }
                continue;
            };
            for request in requests.iter().filter(|request| request.left() > 0) {
                demand.add(request);
            }
        }
        demand.groups.iter_mut().for_each(Group::find_smallest);
        Some(demand)
    }

    fn add(&mut self, request: &Request) {
        let place = match self.by_constraints.get(&key(request)) {
            Some(place) => *place,
            None => {
                self.by_constraints.insert(key(request), self.groups.len());
                self.groups.push(Group {
                    constraints: of_agents(request).cloned().collect(),
                    ..Group::default()
                });
                self.groups.len() - 1
            }
        };
        if let Some(group) = self.groups.get_mut(place) {
            *group.needs.entry(Amounts::of_need(&request.need)).or_default() += 1;
        }
    }

    /// Removes a request for whose tasks there are enough offers now.
    pub(crate) fn remove(&mut self, request: &Request) {
        let place = self.by_constraints.get(&key(request));
        let Some(group) = place.and_then(|place| self.groups.get_mut(*place)) else {
            return;
        };
        let need = Amounts::of_need(&request.need);
        if let Some(count) = group.needs.get_mut(&need) {
            *count -= 1;
            if *count == 0 {
                group.needs.remove(&need);
                if group.smallest.contains(&need) {
                    group.find_smallest();
                }
            }
        }
    }

    /// Returns whether a waiting task may fit on an agent. If not, it certainly does not.
    pub(crate) fn may_fit(&self, agent: &Agent) -> bool {
        let free = Amounts::of_free(&agent.free);
        self.groups.iter().any(|group| group.fits(&free, agent))
    }
}

fn of_agents(request: &Request) -> impl Iterator<Item = &Constraint> {
    let constraints = request.tasks.constraints.iter();
    constraints.filter(|constraint| constraint.is_of_agent())
}

fn key(request: &Request) -> String {
    let mut key = String::new();
    for constraint in of_agents(request) {
        key.push_str(&constraint.to_string());
        key.push('\n');
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    fn amounts(text: &str) -> Amounts {
        Amounts::of_free(&text.parse().unwrap())
    }

    #[test]
    fn only_the_smallest_needs_are_compared() {
        let mut group = Group::default();
        for need in ["cpus:2;mem:9", "cpus:1;mem:9", "cpus:4;mem:1", "cpus:1;mem:9;gpus:1"] {
            *group.needs.entry(amounts(need)).or_default() += 1;
        }
        group.find_smallest();
        assert_eq!(group.smallest, [amounts("cpus:1;mem:9"), amounts("cpus:4;mem:1")]);
    }

    #[test]
    fn reserved_resources_count_as_free() {
        assert!(amounts("cpus(a):1;cpus:1;mem:5").contains(&amounts("cpus:2;mem:5")));
        assert!(!amounts("cpus:2").contains(&amounts("cpus:2;gpus:1")));
    }
}
