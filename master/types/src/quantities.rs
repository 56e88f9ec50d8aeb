//! Quantities: amounts of resources by name, regardless of reservations.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{AddAssign, SubAssign};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{ParseError, ResourceName, Resources, Role, Scalar, parse};

/// Amounts by name. Missing names have the amount zero.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "BTreeMap<ResourceName, Scalar>", into = "BTreeMap<ResourceName, Scalar>")]
pub struct ResourceQuantities(Vec<(ResourceName, Scalar)>);

impl ResourceQuantities {
    /// Creates quantities that are all zero.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Adds an amount.
    #[must_use]
    pub fn with(mut self, name: ResourceName, amount: Scalar) -> Self {
        self.add(&name, amount);
        self
    }

    /// Returns the amount for a name.
    pub fn get(&self, name: &ResourceName) -> Scalar {
        self.0.iter().find(|(ours, _)| ours == name).map_or(Scalar::ZERO, |(_, amount)| *amount)
    }

    /// Returns whether all amounts are zero.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the amounts that are not zero, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&ResourceName, Scalar)> {
        self.0.iter().map(|(name, amount)| (name, *amount))
    }

    /// Returns whether each amount is at least as high as in `other`.
    pub fn contains(&self, other: &ResourceQuantities) -> bool {
        other.0.iter().all(|(name, amount)| self.get(name) >= *amount)
    }

    /// Returns the amounts multiplied by `count`.
    #[must_use]
    pub fn times(&self, count: u64) -> Self {
        let amounts = self.0.iter().filter(|_| count > 0);
        let times = |(name, amount): &(ResourceName, Scalar)| (name.clone(), amount.times(count));
        Self(amounts.map(times).collect())
    }

    /// Returns how many times the amounts contain `need`. An empty need is contained without limit.
    pub fn count(&self, need: &ResourceQuantities) -> u64 {
        let times = |(name, each): &(ResourceName, Scalar)| {
            self.get(name).thousandths() / each.thousandths().max(1)
        };
        need.0.iter().map(times).min().unwrap_or(u64::MAX)
    }

    /// Adds an amount.
    pub fn add(&mut self, name: &ResourceName, amount: Scalar) {
        if amount.is_zero() {
            return;
        }
        match self.0.binary_search_by(|(ours, _)| ours.cmp(name)) {
            Ok(i) => self.0[i].1 += amount,
            Err(i) => self.0.insert(i, (name.clone(), amount)),
        }
    }

    /// Subtracts an amount. The result is at least zero.
    pub fn subtract(&mut self, name: &ResourceName, amount: Scalar) {
        if let Ok(i) = self.0.binary_search_by(|(ours, _)| ours.cmp(name)) {
            self.0[i].1 -= amount;
            if self.0[i].1.is_zero() {
                self.0.remove(i);
            }
        }
    }
}

/// Calls `each` for every amount. Copies of a shared volume count once.
fn amounts(resources: &Resources, mut each: impl FnMut(&ResourceName, Scalar)) {
    let list = &resources.0;
    for (i, resource) in list.iter().enumerate() {
        let copy = resource.shared && i > 0 && list[i - 1] == *resource;
        if let Some(amount) = resource.value.as_scalar().filter(|_| !copy) {
            each(&resource.name, amount);
        }
    }
}

impl From<&Resources> for ResourceQuantities {
    /// Adds up the amounts by name. Ranges and sets are ignored.
    fn from(resources: &Resources) -> Self {
        let mut quantities = Self::new();
        quantities += resources;
        quantities
    }
}

impl From<BTreeMap<ResourceName, Scalar>> for ResourceQuantities {
    fn from(map: BTreeMap<ResourceName, Scalar>) -> Self {
        Self(map.into_iter().filter(|(_, amount)| !amount.is_zero()).collect())
    }
}

impl From<ResourceQuantities> for BTreeMap<ResourceName, Scalar> {
    fn from(quantities: ResourceQuantities) -> Self {
        quantities.0.into_iter().collect()
    }
}

impl AddAssign<&Resources> for ResourceQuantities {
    fn add_assign(&mut self, resources: &Resources) {
        amounts(resources, |name, amount| self.add(name, amount));
    }
}

impl SubAssign<&Resources> for ResourceQuantities {
    fn sub_assign(&mut self, resources: &Resources) {
        amounts(resources, |name, amount| self.subtract(name, amount));
    }
}

impl AddAssign<&ResourceQuantities> for ResourceQuantities {
    fn add_assign(&mut self, other: &ResourceQuantities) {
        other.0.iter().for_each(|(name, amount)| self.add(name, *amount));
    }
}

impl SubAssign<&ResourceQuantities> for ResourceQuantities {
    fn sub_assign(&mut self, other: &ResourceQuantities) {
        other.0.iter().for_each(|(name, amount)| self.subtract(name, *amount));
    }
}

impl fmt::Display for ResourceQuantities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("{}");
        }
        for (i, (name, amount)) in self.0.iter().enumerate() {
            let separator = if i == 0 { "" } else { "; " };
            write!(f, "{separator}{name}:{amount}")?;
        }
        Ok(())
    }
}

impl FromStr for ResourceQuantities {
    type Err = ParseError;

    /// Parses a text such as `cpus:4;mem:1024`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let resources: Resources = text.parse()?;
        match resources.iter().find(|r| r.value.as_scalar().is_none() || !r.is_unreserved()) {
            Some(resource) => Err(ParseError::expected("name:amount", &resource.to_string())),
            None => Ok(Self::from(&resources)),
        }
    }
}

/// Upper limits by name. Missing names are unlimited.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ResourceLimits(BTreeMap<ResourceName, Scalar>);

impl ResourceLimits {
    /// Creates limits that allow everything.
    pub const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Sets a limit.
    #[must_use]
    pub fn with(mut self, name: ResourceName, limit: Scalar) -> Self {
        self.0.insert(name, limit);
        self
    }

    /// Returns the limit for a name. `None`: unlimited.
    pub fn get(&self, name: &ResourceName) -> Option<Scalar> {
        self.0.get(name).copied()
    }

    /// Returns whether there are no limits.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the limits, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&ResourceName, Scalar)> {
        self.0.iter().map(|(name, limit)| (name, *limit))
    }

    /// Returns whether no amount exceeds its limit.
    pub fn allow(&self, quantities: &ResourceQuantities) -> bool {
        self.0.iter().all(|(name, limit)| quantities.get(name) <= *limit)
    }
}

impl FromStr for ResourceLimits {
    type Err = ParseError;

    /// Parses a text such as `cpus:4;gpus:0`. Unlike an amount, a limit can be 0.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let mut limits = Self::new();
        for resource in parse::list(text, &Role::any())? {
            resource.validate()?;
            let limit = resource.value.as_scalar();
            let limit = limit.filter(|_| resource.is_unreserved());
            let limit =
                limit.ok_or_else(|| ParseError::expected("name:amount", &resource.to_string()))?;
            *limits.0.entry(resource.name).or_default() += limit;
        }
        Ok(limits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quantities(text: &str) -> ResourceQuantities {
        text.parse().unwrap()
    }

    #[test]
    fn quantities_ignore_reservations() {
        let resources: Resources = "cpus:1;cpus(a):2;mem:5;ports:[1-9]".parse().unwrap();
        assert_eq!(ResourceQuantities::from(&resources), quantities("cpus:3;mem:5"));
    }

    #[test]
    fn missing_names_are_zero_or_unlimited() {
        assert!(quantities("cpus:3").contains(&quantities("cpus:3")));
        assert!(!quantities("cpus:3").contains(&quantities("mem:1")));
        let limits: ResourceLimits = "cpus:2;gpus:0".parse().unwrap();
        assert!(limits.allow(&quantities("cpus:2;mem:1000")));
        assert!(!limits.allow(&quantities("cpus:2.1")));
        assert!(!limits.allow(&quantities("gpus:1")));
    }

    #[test]
    fn limits_are_parsed_like_amounts() {
        let limits = |text: &str| text.parse::<ResourceLimits>();
        let expected = ResourceLimits::new()
            .with(ResourceName::CPUS, Scalar::from_units(8))
            .with(ResourceName::GPUS, Scalar::ZERO);
        assert_eq!(limits("cpus:6; gpus:0 ;cpus:2"), Ok(expected));
        assert_eq!(limits("{}"), Ok(ResourceLimits::new()));
        for bad in ["cpus", "cpus:-1", "cpus(a):1", "ports:[1-2]", "gpus:0.5"] {
            assert!(limits(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn quantities_add_and_subtract() {
        let mut sum = quantities("cpus:3;mem:5");
        sum += &quantities("disk:1;mem:5");
        assert_eq!(sum, quantities("cpus:3;mem:10;disk:1"));
        sum -= &quantities("cpus:3;mem:1;gpus:7");
        assert_eq!(sum, quantities("mem:9;disk:1"));
        assert_eq!(sum.times(2), quantities("mem:18;disk:2"));
        assert!(sum.times(0).is_empty());
        assert_eq!(sum.times(2).count(&quantities("mem:4")), 4);
        assert_eq!(sum.count(&quantities("mem:1;cpus:1")), 0);
        assert!("ports:[1-2]".parse::<ResourceQuantities>().is_err());
    }
}
