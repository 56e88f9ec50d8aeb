//! Quotas: guarantees and limits of first-level roles.
//!
//! A role consumes its reservations, used or not, and its other allocations. The *headroom* is what
//! all guarantees still lack, and is kept free or preemptible. Both are sums over agents, so only agents that
//! have changed are summed up again. Without quotas nothing is summed up.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use types::{Quota, Resource, ResourceLimits, ResourceName, ResourceQuantities, Resources, Role};
use types::{Scalar, Value};

use crate::agents::{Agent, AgentIndex, Agents};
use crate::line::Task;
use crate::roles::Roles;

/// Quotas and the sums that decide about them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Quotas {
    /// Quotas by first-level role.
    quotas: BTreeMap<Role, Quota>,
    parts: HashMap<AgentIndex, Arc<Sums>>,
    sums: Sums,
    /// Sum of what all guarantees lack.
    headroom: ResourceQuantities,
    /// Free and consumed amounts after the last round.
    left: Option<Room>,
    kept_back: BTreeSet<AgentIndex>,
}

/// Amounts of one agent, or the sums of all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Sums {
    /// Free amounts without reservation.
    pub(crate) free: ResourceQuantities,
    /// Unreserved amounts of preemptible tasks on active agents.
    pub(crate) low: ResourceQuantities,
    pub(crate) roles: BTreeMap<Role, Usage>,
}

/// Amounts of a first-level role.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) consumed: ResourceQuantities,
    /// The part that preemptible tasks use.
    pub(crate) low: ResourceQuantities,
    /// The part that tasks use which are being stopped.
    pub(crate) stopping: ResourceQuantities,
}

/// An addition or a subtraction.
pub(crate) type Change = fn(&mut ResourceQuantities, &ResourceQuantities);

impl Usage {
    /// Returns the amounts that the tasks lack for a guarantee, apart from preemptible ones.
    pub(crate) fn lacks(&self, quota: &Quota) -> ResourceQuantities {
        let mut lacks = quota.guarantees.clone();
        self.consumed.iter().for_each(|(name, it)| lacks.subtract(name, it - self.low.get(name)));
        lacks
    }

    /// Counts a task for the parts of `consumed` that it belongs to.
    pub(crate) fn count(&mut self, task: &Task, by: Change) {
        let parts = [(task.is_low, &mut self.low), (task.is_stopping, &mut self.stopping)];
        for (_, part) in parts.into_iter().filter(|(belongs, _)| *belongs) {
            by(part, &open_amounts(&task.detail.resources));
        }
    }
}

/// Amounts that decide how much can be offered.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Room {
    /// Free or preemptible amounts beyond the headroom.
    surplus: ResourceQuantities,
    roles: BTreeMap<Role, Usage>,
}

impl Quotas {
    pub(crate) fn is_empty(&self) -> bool {
        self.quotas.is_empty()
    }

    /// Sets the quota of a role. Returns true if all agents have to be summed up again, because other roles have quotas
    /// now.
    pub(crate) fn set(&mut self, role: &Role, quota: Quota) -> bool {
        let before = self.quotas.len();
        if quota.is_default() {
            self.quotas.remove(role);
        } else {
            self.quotas.insert(role.clone(), quota);
        }
        (self.left, self.kept_back) = Default::default();
        let has_other_roles = self.quotas.len() != before;
        if has_other_roles {
            *self = Self { quotas: std::mem::take(&mut self.quotas), ..Self::default() };
        }
        has_other_roles
    }

    /// Updates the sums for agents that have changed.
    pub(crate) fn refresh(&mut self, agents: &mut Agents, roles: &Roles) {
        for index in agents.take_changed() {
            if let Some(old) = self.parts.remove(&index) {
                self.sums.combine(&old, |sum, part| *sum -= part);
            }
            if let Some(agent) = agents.find_by_index(index) {
                let part = self.part_of(agent, roles);
                self.sums.combine(&part, |sum, part| *sum += part);
                self.parts.insert(index, Arc::new(part));
            }
        }
        self.headroom = ResourceQuantities::new();
        for (role, quota) in &self.quotas {
            self.headroom += &self.sums.roles.get(role).unwrap_or(&Usage::default()).lacks(quota);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Role, &Quota)> {
        self.quotas.iter()
    }

    /// Returns the limits of the first-level role that includes a role.
    pub(crate) fn limits_of(&self, role: &Role) -> Option<&ResourceLimits> {
        Some(&self.quotas.get(self.of(role)?)?.limits)
    }

    pub(crate) fn sums(&self) -> &Sums {
        &self.sums
    }

    /// Returns the sums that the agents would have without tasks.
    pub(crate) fn idle(&self, agents: &Agents) -> Sums {
        let mut sums = Sums::default();
        for (_, agent) in agents.iter().filter(|_| !self.is_empty()) {
            sums.combine(&self.part_without_tasks(agent, &agent.total), |sum, part| *sum += part);
        }
        sums
    }

    /// Returns whether a role is below its guarantee.
    pub(crate) fn lack_something(&self) -> bool {
        !self.headroom.is_empty()
    }

    /// Returns the agents of which the last rounds kept something free, if more can be offered now.
    pub(crate) fn loosened(&mut self) -> BTreeSet<AgentIndex> {
        let now = self.room();
        let tighter = self.left.as_ref().is_some_and(|left| {
            let mut before = left.roles.iter().map(|(role, it)| (it, now.roles.get(role)));
            left.surplus.contains(&now.surplus)
                && before.all(|(then, now)| {
                    now.is_some_and(|now| {
                        now.consumed.contains(&then.consumed) && then.low.contains(&now.low)
                    })
                })
        });
        if tighter { BTreeSet::new() } else { std::mem::take(&mut self.kept_back) }
    }

    /// Records the amounts after a round, and the agents of which something was kept free.
    pub(crate) fn round_ended(&mut self, kept_back: impl IntoIterator<Item = AgentIndex>) {
        self.left = Some(self.room());
        self.kept_back.extend(kept_back);
    }

    fn room(&self) -> Room {
        let mut surplus = self.sums.open();
        surplus -= &self.headroom;
        Room { surplus, roles: self.sums.roles.clone() }
    }

    fn part_of(&self, agent: &Agent, roles: &Roles) -> Sums {
        let mut part = self.part_without_tasks(agent, &agent.free);
        for (client, resources) in &agent.allocated {
            let role = roles.node(client.node).role();
            if let Some(role) = role.and_then(|role| self.of(role)) {
                let consumed = &mut part.roles.entry(role.clone()).or_default().consumed;
                *consumed += &open_amounts(resources);
            }
        }
        for task in agent.tasks.iter().filter(|task| task.is_low || task.is_stopping) {
            if task.is_low && agent.active {
                part.low += &open_amounts(&task.detail.resources);
            }
            let usage = part.roles.get_mut(&task.detail.top);
            usage.into_iter().for_each(|usage| usage.count(task, |sum, part| *sum += part));
        }
        part
    }

    /// Returns the amounts of an agent on which nothing but its reservations counts towards quotas.
    fn part_without_tasks(&self, agent: &Agent, free: &Resources) -> Sums {
        let mut part = Sums::default();
        if agent.active {
            part.free = open_amounts(free);
        }
        for resource in agent.total.iter().filter(|r| !r.revocable) {
            let role = resource.reservation_role().and_then(|role| self.of(role));
            if let (Some(role), Value::Scalar(amount)) = (role, &resource.value) {
                let consumed = &mut part.roles.entry(role.clone()).or_default().consumed;
                consumed.add(&resource.name, *amount);
            }
        }
        part
    }

    /// Returns the first-level role with a quota that includes a role.
    fn of(&self, role: &Role) -> Option<&Role> {
        Some(self.quotas.get_key_value(&crate::top_of(role))?.0)
    }
}

impl Sums {
    /// Returns the unreserved amounts that are free, or used by preemptible tasks.
    pub(crate) fn open(&self) -> ResourceQuantities {
        let mut open = self.free.clone();
        open += &self.low;
        open
    }

    fn combine(&mut self, other: &Sums, with: Change) {
        with(&mut self.free, &other.free);
        with(&mut self.low, &other.low);
        for (role, part) in &other.roles {
            let sum = self.roles.entry(role.clone()).or_default();
            with(&mut sum.consumed, &part.consumed);
            with(&mut sum.low, &part.low);
            with(&mut sum.stopping, &part.stopping);
        }
    }
}

/// Returns whether quotas count a resource: unreserved, not revocable, and an amount.
fn is_open(resource: &Resource) -> bool {
    resource.is_unreserved() && !resource.revocable && resource.value.as_scalar().is_some()
}

/// Returns the unreserved amounts that count towards quotas.
pub(crate) fn open_amounts(resources: &Resources) -> ResourceQuantities {
    let mut amounts = ResourceQuantities::new();
    for resource in resources.iter().filter(|resource| is_open(resource)) {
        let amount = resource.value.as_scalar().unwrap_or(Scalar::ZERO);
        amounts.add(&resource.name, amount);
    }
    amounts
}

/// Cuts resources down to an allowance. Returns `None` if they are within it.
pub(crate) fn cut(resources: &Resources, allowance: &ResourceLimits) -> Option<Resources> {
    if allowance.is_empty() || allowance.allow(&open_amounts(resources)) {
        return None;
    }
    let mut left: BTreeMap<ResourceName, Scalar> =
        allowance.iter().map(|(name, amount)| (name.clone(), amount)).collect();
    let mut cut = Resources::new();
    for resource in resources.iter() {
        let mut part = resource.clone();
        if let Some(left) = left.get_mut(&resource.name).filter(|_| is_open(resource)) {
            if left.is_zero() || !part.shrink(*left) {
                continue; // zero, or a resource that cannot be divided
            }
            *left -= part.value.as_scalar().unwrap_or(Scalar::ZERO);
        }
        cut.insert(part).expect("a part of a valid set of resources is valid");
    }
    Some(cut)
}
