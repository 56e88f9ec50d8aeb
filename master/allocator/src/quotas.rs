//! Quotas: guarantees and limits of first-level roles.
//!
//! A role consumes its reservations, used or not, and its other allocations. The *headroom* is what
//! all guarantees still lack, and is kept free. Both are sums over agents, so only agents that have changed are
//! summed up again. Without quotas nothing is summed up.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use types::{Quota, Resource, ResourceLimits, ResourceName, ResourceQuantities, Resources, Role};
use types::{Scalar, Value};

use crate::agents::{Agent, AgentIndex, Agents};
use crate::roles::Roles;

/// Stages of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Allocate to roles below their guarantee.
    Guarantees,
    /// Allocate to all roles, but keep the headroom free.
    FairShare,
    /// Lend the headroom to tasks with a low priority, which are stopped when it is needed.
    Lending,
}

/// Quotas and the sums that decide about them.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
    /// Quotas by first-level role.
    quotas: BTreeMap<Arc<str>, Quota>,
    parts: HashMap<AgentIndex, Part>,
    sums: Part,
    /// Sum of what all guarantees lack.
    headroom: ResourceQuantities,
    /// Free and consumed amounts after the last round.
    left: Option<Room>,
    kept_back: BTreeSet<AgentIndex>,
}

/// Amounts of one agent, or the sums of all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Part {
    /// Free amounts without reservation.
    free: ResourceQuantities,
    consumed: BTreeMap<Arc<str>, ResourceQuantities>,
}

/// Amounts that decide how much can be offered.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Room {
    /// Free amounts beyond the headroom.
    surplus: ResourceQuantities,
    consumed: BTreeMap<Arc<str>, ResourceQuantities>,
}

impl Quotas {
    pub(crate) fn is_empty(&self) -> bool {
        self.quotas.is_empty()
    }

    /// Sets the quota of a role. The next refresh sums up all agents.
    pub(crate) fn set(&mut self, role: &Role, quota: Quota) {
        if quota.is_default() {
            self.quotas.remove(role.as_str());
        } else {
            self.quotas.insert(role.as_str().into(), quota);
        }
        *self = Self { quotas: std::mem::take(&mut self.quotas), ..Self::default() };
    }

    /// Updates the sums for agents that have changed.
    pub(crate) fn refresh(&mut self, agents: &mut Agents, roles: &Roles) {
        for index in agents.take_changed() {
            if let Some(old) = self.parts.remove(&index) {
                self.sums.subtract(&old);
            }
            if let Some(agent) = agents.find_by_index(index) {
                let part = self.part_of(agent, roles);
                self.sums.add(&part);
                self.parts.insert(index, part);
            }
        }
        self.headroom = sum(self.lacking(&self.sums, None));
    }

    /// Returns whether a role is below its guarantee.
    pub(crate) fn lack_something(&self) -> bool {
        !self.headroom.is_empty()
    }

    /// Returns the agents of which the last rounds kept something free, if more can be offered now.
    pub(crate) fn loosened(&mut self) -> BTreeSet<AgentIndex> {
        let now = self.room();
        let tighter = self.left.as_ref().is_some_and(|left| {
            let before = left.consumed.iter();
            let mut before = before.map(|(role, consumed)| (consumed, now.consumed.get(role)));
            left.surplus.contains(&now.surplus)
                && before.all(|(then, now)| now.is_some_and(|now| now.contains(then)))
        });
        if tighter { BTreeSet::new() } else { std::mem::take(&mut self.kept_back) }
    }

    /// Records the amounts after a round, and the agents of which something was kept free.
    pub(crate) fn round_ended(&mut self, kept_back: impl IntoIterator<Item = AgentIndex>) {
        self.left = Some(self.room());
        self.kept_back.extend(kept_back);
    }

    /// Returns how much of the unreserved resources of an agent a first-level role can be offered.
    /// Names without a limit are not restricted. `None` if the role gets nothing at this stage.
    pub(crate) fn allowance(
        &self,
        role: &Role,
        agent: AgentIndex,
        stage: Stage,
    ) -> Option<ResourceLimits> {
        let nothing = ResourceQuantities::new();
        let free = self.parts.get(&agent).map_or(&nothing, |part| &part.free);
        let quota = self.quotas.get(role.as_str());
        let consumed = self.sums.consumed.get(role.as_str());
        let consumed = consumed.unwrap_or(&nothing);
        let lacks = |name: &ResourceName| {
            let guaranteed = quota.map_or(Scalar::ZERO, |quota| quota.guarantees.get(name));
            guaranteed - consumed.get(name)
        };
        let helps = |name: &ResourceName| match stage {
            Stage::Guarantees => lacks(name).min(free.get(name)),
            Stage::FairShare | Stage::Lending => Scalar::ZERO,
        };
        if stage == Stage::Guarantees {
            let mut guaranteed = quota?.guarantees.iter();
            if guaranteed.all(|(name, _)| helps(name).is_zero()) {
                return None;
            }
        }
        let mut allowance = ResourceLimits::new();
        let limits = quota.into_iter().flat_map(|quota| quota.limits.iter());
        let names = limits.chain(self.headroom.iter()).map(|(name, _)| name);
        for name in names.collect::<BTreeSet<_>>() {
            let helps = helps(name);
            let mut more = free.get(name) - helps;
            if let Some(limit) = quota.and_then(|quota| quota.limits.get(name)) {
                more = more.min(limit - consumed.get(name) - helps);
            }
            let kept = self.headroom.get(name);
            if !kept.is_zero() && stage != Stage::Lending {
                // The part of the headroom for the role itself does not have to stay free.
                let for_others = kept - (lacks(name) - helps);
                more = more.min(self.sums.free.get(name) - for_others);
            }
            allowance = allowance.with(name.clone(), helps + more);
        }
        Some(allowance)
    }

    /// Returns the amounts that a first-level role lacks for its guarantee. Names without a guarantee are not restricted.
    /// `None`: it has its guarantee.
    pub(crate) fn lacks(&self, role: &Role) -> Option<ResourceLimits> {
        let guarantees = &self.quotas.get(role.as_str())?.guarantees;
        let mut lacks = guarantees.clone();
        if let Some(consumed) = self.sums.consumed.get(role.as_str()) {
            lacks -= consumed;
        }
        let names = guarantees.iter().map(|(name, _)| name);
        let limits =
            names.fold(ResourceLimits::new(), |all, name| all.with(name.clone(), lacks.get(name)));
        (!lacks.is_empty()).then_some(limits)
    }

    /// Reduces the allowance of a first-level role to what it lacks for its guarantee. `None`: it has its guarantee.
    pub(crate) fn only_lacking(
        &self,
        role: &Role,
        allowance: ResourceLimits,
    ) -> Option<ResourceLimits> {
        Some(stricter(allowance, &self.lacks(role)?))
    }

    /// Returns the unreserved amounts that a first-level role can get until it reaches its limit.
    pub(crate) fn within_limit(&self, role: &Role) -> ResourceLimits {
        self.left_of_limit(&self.sums, role)
    }

    fn left_of_limit(&self, sums: &Part, role: &Role) -> ResourceLimits {
        let Some(quota) = self.quotas.get(role.as_str()) else {
            return ResourceLimits::new();
        };
        match sums.consumed.get(role.as_str()) {
            Some(consumed) => reduced(&quota.limits, consumed),
            None => quota.limits.clone(),
        }
    }

    /// Returns the amounts that count towards the limit of a first-level role. Empty: it has no quota.
    pub(crate) fn consumed(&self, role: &Role) -> ResourceQuantities {
        let consumed = self.sums.consumed.get(role.as_str());
        consumed.cloned().unwrap_or_default()
    }

    /// Returns the amounts that first-level roles other than this one lack for their guarantees.
    pub(crate) fn lacking_others(&self, role: &Role) -> BTreeMap<Role, ResourceQuantities> {
        let others = self.lacking(&self.sums, Some(role));
        let others = others.filter(|(_, lacks)| !lacks.is_empty());
        let others = others.filter_map(|(role, lacks)| Some((Role::new(role).ok()?, lacks)));
        others.collect()
    }

    /// Returns the amounts that first-level roles lack for their guarantees, with these sums over all agents. `except`: a role
    /// to leave out.
    fn lacking<'a>(
        &'a self,
        sums: &'a Part,
        except: Option<&'a Role>,
    ) -> impl Iterator<Item = (&'a str, ResourceQuantities)> {
        let all = self.quotas.iter().map(|(role, quota)| (&**role, quota));
        let others = all.filter(move |(role, _)| except.is_none_or(|it| it.as_str() != *role));
        others.map(move |(role, quota)| {
            let mut lacks = quota.guarantees.clone();
            if let Some(consumed) = sums.consumed.get(role) {
                lacks -= consumed;
            }
            (role, lacks)
        })
    }

    /// Returns a copy of the sums over all agents, to find out what they would be if tasks ended.
    pub(crate) fn forecast(&self) -> Forecast<'_> {
        Forecast { quotas: self, sums: self.sums.clone() }
    }

    fn room(&self) -> Room {
        let mut surplus = self.sums.free.clone();
        surplus -= &self.headroom;
        Room { surplus, consumed: self.sums.consumed.clone() }
    }

    fn part_of(&self, agent: &Agent, roles: &Roles) -> Part {
        let mut part = self.part_without_tasks(agent, &agent.free);
        for (client, resources) in &agent.allocated {
            let role = roles.node(client.node).role();
            if let Some(role) = role.and_then(|role| self.of(role)) {
                let consumed = part.consumed.entry(role.clone()).or_default();
                *consumed += &open_amounts(resources);
            }
        }
        part
    }

    /// Returns the amounts of an agent on which nothing but its reservations counts towards quotas.
    fn part_without_tasks(&self, agent: &Agent, free: &Resources) -> Part {
        let mut part = Part::default();
        if agent.active {
            part.free = open_amounts(free);
        }
        for resource in agent.total.iter().filter(|r| !r.revocable) {
            let role = resource.reservation_role().and_then(|role| self.of(role));
            if let (Some(role), Value::Scalar(amount)) = (role, &resource.value) {
                let consumed = part.consumed.entry(role.clone()).or_default();
                consumed.add(&resource.name, *amount);
            }
        }
        part
    }

    /// Returns the first-level role with a quota that includes a role.
    fn of(&self, role: &Role) -> Option<&Arc<str>> {
        let first = role.components().next()?;
        Some(self.quotas.get_key_value(first)?.0)
    }
}

/// Sums over all agents after some tasks have ended.
pub(crate) struct Forecast<'a> {
    quotas: &'a Quotas,
    sums: Part,
}

impl Forecast<'_> {
    /// Changes the sums as if all tasks on an agent had ended. Must be called at most once for each agent.
    pub(crate) fn end_tasks(&mut self, index: AgentIndex, agent: &Agent) {
        if let Some(now) = self.quotas.parts.get(&index) {
            self.sums.subtract(now);
            let idle = self.quotas.part_without_tasks(agent, &agent.total);
            self.sums.add(&idle);
        }
    }

    /// Returns the free unreserved amounts that are not guaranteed to first-level roles other than this one. They include what
    /// it lacks for its own guarantee, even if the guarantees of others exceed the cluster.
    pub(crate) fn unguaranteed(&self, role: &Role) -> ResourceLimits {
        let kept = sum(self.quotas.lacking(&self.sums, Some(role)));
        let mut all = self.quotas.lacking(&self.sums, None);
        let own = all.find(|(of, _)| *of == role.as_str());
        let own = own.map(|(_, lacks)| lacks).unwrap_or_default();
        let left = kept.iter();
        left.fold(ResourceLimits::new(), |all, (name, kept)| {
            let free = self.sums.free.get(name);
            all.with(name.clone(), own.get(name).min(free).max(free - kept))
        })
    }

    /// Returns the amounts that first-level roles other than this one lack for their guarantees, beyond those that are free.
    pub(crate) fn owed_to_others(&self, role: &Role) -> ResourceQuantities {
        let mut owed = sum(self.quotas.lacking(&self.sums, Some(role)));
        owed -= &self.sums.free;
        owed
    }

    /// Returns the unreserved amounts that a first-level role can get until it reaches its limit.
    pub(crate) fn within_limit(&self, role: &Role) -> ResourceLimits {
        self.quotas.left_of_limit(&self.sums, role)
    }
}

impl Part {
    fn add(&mut self, other: &Part) {
        self.free += &other.free;
        for (role, consumed) in &other.consumed {
            *self.consumed.entry(role.clone()).or_default() += consumed;
        }
    }

    fn subtract(&mut self, other: &Part) {
        self.free -= &other.free;
        for (role, consumed) in &other.consumed {
            *self.consumed.entry(role.clone()).or_default() -= consumed;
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

fn sum<'a>(amounts: impl Iterator<Item = (&'a str, ResourceQuantities)>) -> ResourceQuantities {
    let mut sum = ResourceQuantities::new();
    amounts.for_each(|(_, amounts)| sum += &amounts);
    sum
}

/// Returns the lower limit for each name.
pub(crate) fn stricter(limits: ResourceLimits, others: &ResourceLimits) -> ResourceLimits {
    others.iter().fold(limits, |all, (name, other)| {
        let most = all.get(name).map_or(other, |most| most.min(other));
        all.with(name.clone(), most)
    })
}

/// Returns what is left of an allowance after some amounts were used.
pub(crate) fn reduced(allowance: &ResourceLimits, used: &ResourceQuantities) -> ResourceLimits {
    let left = allowance.iter();
    left.fold(ResourceLimits::new(), |all, (name, amount)| {
        all.with(name.clone(), amount - used.get(name))
    })
}

/// Cuts resources down to an allowance. Returns `None` if they are within it.
pub(crate) fn cut(resources: &Resources, allowance: &ResourceLimits) -> Option<Resources> {
    if allowance.allow(&open_amounts(resources)) {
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
