//! Amounts of the usual resources as a few integers. Comparing them is the first, and mostly the only, test of an
//! agent.

use std::ops::{AddAssign, SubAssign};

use types::{Resource, ResourceName, ResourceQuantities, Resources, Scalar, TaskRequest, Value};

const NAMES: [ResourceName; 5] = [
    ResourceName::CPUS,
    ResourceName::MEM,
    ResourceName::DISK,
    ResourceName::GPUS,
    ResourceName::PORTS,
];
/// Position of GPUs in [`NAMES`].
const GPUS: usize = 3;

/// Amounts of [`NAMES`] in thousandths, regardless of reservations. Ports count by their number.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Amounts([u64; NAMES.len()]);

impl Amounts {
    pub(crate) const MAX: Self = Self([u64::MAX; NAMES.len()]);
    /// One cpu and 32 MiB of memory.
    pub(crate) const USUAL_TASK: Self = Self([1_000, 32_000, 0, 0, 0]);

    pub(crate) fn of(resources: &Resources) -> Self {
        let mut amounts = Self::default();
        for resource in resources {
            let amount = match &resource.value {
                Value::Scalar(amount) => amount.thousandths(),
                Value::Ranges(ranges) => ranges.len().saturating_mul(1_000),
                Value::Set(_) => 0,
            };
            if let Some(place) = NAMES.iter().position(|name| *name == resource.name) {
                amounts.0[place] = amounts.0[place].saturating_add(amount);
            }
        }
        amounts
    }

    pub(crate) fn of_quantities(quantities: &ResourceQuantities) -> Self {
        Self(NAMES.map(|name| quantities.get(&name).thousandths()))
    }

    /// Returns the amounts without the ports.
    pub(crate) fn quantities(&self) -> ResourceQuantities {
        let mut quantities = ResourceQuantities::new();
        let scalars = NAMES.iter().zip(self.0).filter(|(name, _)| **name != ResourceName::PORTS);
        scalars.for_each(|(name, it)| quantities.add(name, Scalar::from_thousandths(it)));
        quantities
    }

    /// Returns the amounts, reduced to limits.
    pub(crate) fn within(&self, limits: &types::ResourceLimits) -> Self {
        self.least(&Self(NAMES.map(|name| limits.get(&name).map_or(u64::MAX, Scalar::thousandths))))
    }

    /// Returns the cpus and the memory, and optionally the GPUs.
    pub(crate) fn computing(self, with_gpus: bool) -> Self {
        let [cpus, mem, _, gpus, _] = self.0;
        Self([cpus, mem, 0, if with_gpus { gpus } else { 0 }, 0])
    }

    pub(crate) fn has_gpus(&self) -> bool {
        self.0[GPUS] > 0
    }

    /// Returns a fraction of each amount, rounded up. GPUs are rounded up to whole ones.
    pub(crate) fn part(&self, fraction: f64) -> Self {
        let mut part = self.0.map(|amount| (amount as f64 * fraction - 1e-6).ceil() as u64);
        part[GPUS] = part[GPUS].div_ceil(1_000).saturating_mul(1_000);
        Self(part)
    }

    /// Returns whether amounts describe the need of a task completely.
    pub(crate) fn describe(tasks: &TaskRequest) -> bool {
        let is_amount = |it: &Resource| it.value.as_scalar().is_some() && NAMES.contains(&it.name);
        is_plain(&tasks.need) && tasks.need.iter().all(is_amount)
    }

    pub(crate) fn contains(&self, other: &Self) -> bool {
        let ([a, b, c, d, e], theirs) = (self.0, other.0);
        a >= theirs[0] && b >= theirs[1] && c >= theirs[2] && d >= theirs[3] && e >= theirs[4]
    }

    /// Returns how many times the amounts contain a need.
    pub(crate) fn count(&self, need: &Self) -> u32 {
        if !self.contains(need) {
            return 0;
        }
        let times = self.0.iter().zip(&need.0).filter_map(|(ours, each)| ours.checked_div(*each));
        times.min().map_or(u32::MAX, |times| u32::try_from(times).unwrap_or(u32::MAX))
    }

    pub(crate) fn times(self, count: u32) -> Self {
        Self(self.0.map(|amount| amount.saturating_mul(count.into())))
    }

    /// Returns the smaller amount of each resource.
    pub(crate) fn least(self, other: &Self) -> Self {
        Self(std::array::from_fn(|place| self.0[place].min(other.0[place])))
    }

    /// Returns the larger amount of each resource.
    pub(crate) fn most(self, other: &Self) -> Self {
        Self(std::array::from_fn(|place| self.0[place].max(other.0[place])))
    }

    /// Returns the smallest fraction of any resource of a total. Resources that the total lacks do not count.
    pub(crate) fn scarcest_of(&self, total: &Self) -> f64 {
        let both = self.0.iter().zip(&total.0).filter(|(_, total)| **total > 0);
        both.map(|(ours, total)| *ours as f64 / *total as f64).reduce(f64::min).unwrap_or(1.0)
    }

    /// Returns the largest fraction of any resource of a total. Resources that the total lacks do not count.
    pub(crate) fn share_of(&self, total: &Self) -> f64 {
        let both = self.0.iter().zip(&total.0).filter(|(_, total)| **total > 0);
        both.map(|(ours, total)| *ours as f64 / *total as f64).fold(0.0, f64::max)
    }
}

impl AddAssign for Amounts {
    fn add_assign(&mut self, other: Self) {
        *self = Self(std::array::from_fn(|place| self.0[place].saturating_add(other.0[place])));
    }
}

impl SubAssign for Amounts {
    fn sub_assign(&mut self, other: Self) {
        *self = Self(std::array::from_fn(|place| self.0[place].saturating_sub(other.0[place])));
    }
}

/// Returns whether any task can use any part of some resources.
pub(crate) fn is_plain(resources: &Resources) -> bool {
    resources
        .iter()
        .all(|it| it.is_unreserved() && !it.revocable && !it.shared && it.disk.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn amounts(text: &str) -> Amounts {
        Amounts::of(&text.parse().unwrap())
    }

    #[test]
    fn scarcest_resource_decides_how_many_tasks_fit() {
        let free = amounts("cpus(a):1;cpus:7;mem:100;ports:[1-3]");
        assert_eq!(free.count(&amounts("cpus:2;mem:10")), 4);
        assert_eq!(free.count(&amounts("cpus:2;ports:[9-9]")), 3);
        assert_eq!(free.count(&amounts("cpus:2;gpus:1")), 0);
        assert_eq!(amounts("cpus:2;mem:50;gpus:9").share_of(&free), 0.5);
    }
}
