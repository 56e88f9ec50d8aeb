//! Dominant shares as integers, so that they compare the same on every machine.

use types::{ResourceName, ResourceQuantities, Resources, Scalar};

use crate::line::Amounts;

/// Parts in which shares are counted. A tenth of a cpu among a million counts, and 100 times the
/// cluster still fits.
const PARTS: u128 = 1_000_000_000_000;

const PARTS_PER_MILLIONTH: u64 = 1_000_000;

/// Maximum weight.
const MAX_WEIGHT: f64 = 1_000_000.0;

/// Weight of a role, in thousandths (default: 1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Weight(u64);

/// The weight is out of range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the weight {0:?} is not between 0.001 and 1000000")]
pub struct InvalidWeight(String);

impl Weight {
    /// The default weight.
    pub const ONE: Weight = Weight(1_000);

    /// Creates a weight from a number, rounded to thousandths.
    ///
    /// # Errors
    ///
    /// Fails if the number is not between 0.001 and 1,000,000.
    pub fn from_f64(number: f64) -> Result<Self, InvalidWeight> {
        if !(0.001..=MAX_WEIGHT).contains(&number) {
            return Err(InvalidWeight(number.to_string()));
        }
        Ok(Self((number * 1_000.0).round() as u64))
    }

    /// Returns the weight in thousandths.
    pub fn thousandths(self) -> u64 {
        self.0
    }
}

impl Default for Weight {
    fn default() -> Self {
        Self::ONE
    }
}

/// A dominant share: the largest fraction of any resource, divided by the weight.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Share(u64);

impl Share {
    pub(crate) fn fraction(self) -> f64 {
        self.0 as f64 / PARTS as f64
    }

    pub(crate) fn ppm(self) -> u64 {
        self.0 / PARTS_PER_MILLIONTH
    }
}

/// Total resources of the cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Totals {
    quantities: ResourceQuantities,
    excluded: Vec<ResourceName>,
    /// The quantities that are not excluded.
    amounts: Amounts,
}

impl Totals {
    pub(crate) fn new(excluded: Vec<ResourceName>) -> Self {
        Self { excluded, ..Self::default() }
    }

    pub(crate) fn quantities(&self) -> &ResourceQuantities {
        &self.quantities
    }

    pub(crate) fn add(&mut self, resources: &Resources) {
        add(&mut self.quantities, resources);
        self.count();
    }

    pub(crate) fn subtract(&mut self, resources: &Resources) {
        subtract(&mut self.quantities, resources);
        self.count();
    }

    pub(crate) fn amounts(&self) -> &Amounts {
        &self.amounts
    }

    fn count(&mut self) {
        let mut counted = self.quantities.clone();
        self.excluded.iter().for_each(|name| counted.subtract(name, Scalar::MAX));
        self.amounts = Amounts::of_quantities(&counted);
    }

    /// Returns the dominant share of some amounts.
    pub(crate) fn dominant_share(&self, allocated: &ResourceQuantities, weight: Weight) -> Share {
        let counted = allocated.iter().filter(|(name, _)| !self.excluded.contains(name));
        let parts = counted.map(|(name, amount)| {
            let total = self.quantities.get(name);
            part(amount, total, weight)
        });
        Share(parts.max().unwrap_or_default())
    }
}

/// Returns a fraction of the total. It is 0 if there is none of the resource.
fn part(amount: Scalar, total: Scalar, weight: Weight) -> u64 {
    if total.is_zero() {
        return 0;
    }
    // The amounts of most frameworks are small enough for the much faster division of 64 bits.
    let parts = amount.thousandths().checked_mul(PARTS as u64);
    if let Some(parts) = parts.filter(|_| weight == Weight::ONE) {
        return parts / total.thousandths();
    }
    // At most 10^15 · 10^12 · 10^3, which is below 2^128.
    let amount = u128::from(amount.thousandths()) * PARTS * u128::from(Weight::ONE.0);
    let whole = u128::from(total.thousandths()) * u128::from(weight.0);
    u64::try_from(amount / whole).unwrap_or(u64::MAX)
}

/// Adds the amounts of resources. Shared volumes do not count.
pub(crate) fn add(quantities: &mut ResourceQuantities, resources: &Resources) {
    for resource in resources.iter().filter(|resource| !resource.shared) {
        if let Some(amount) = resource.value.as_scalar() {
            quantities.add(&resource.name, amount);
        }
    }
}

/// Subtracts what [`add`] has added.
pub(crate) fn subtract(quantities: &mut ResourceQuantities, resources: &Resources) {
    for resource in resources.iter().filter(|resource| !resource.shared) {
        if let Some(amount) = resource.value.as_scalar() {
            quantities.subtract(&resource.name, amount);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn share_ppm(allocated: &str, total: &str, weight: f64) -> u64 {
        let mut totals = Totals::new(vec![ResourceName::GPUS]);
        totals.add(&total.parse().unwrap());
        let weight = Weight::from_f64(weight).unwrap();
        totals.dominant_share(&allocated.parse().unwrap(), weight).ppm()
    }

    #[test]
    fn dominant_share_is_the_largest_fraction() {
        assert_eq!(share_ppm("cpus:1;mem:50", "cpus:10;mem:100", 1.0), 500_000);
        assert_eq!(share_ppm("cpus:1;mem:50", "cpus:1;mem:100", 1.0), 1_000_000);
        assert_eq!(share_ppm("{}", "cpus:1", 1.0), 0);
    }

    #[test]
    fn weight_divides_the_share() {
        assert_eq!(share_ppm("cpus:1", "cpus:10", 2.0), 50_000);
        assert_eq!(share_ppm("cpus:1", "cpus:10", 0.5), 200_000);
    }

    #[test]
    fn excluded_and_missing_resources_have_no_share() {
        assert_eq!(share_ppm("gpus:1", "gpus:1", 1.0), 0);
        assert_eq!(share_ppm("cpus:1", "mem:1", 1.0), 0);
    }

    #[test]
    fn weight_out_of_range_is_rejected() {
        for bad in [0.0, -1.0, f64::NAN, f64::INFINITY, 1e7] {
            assert!(Weight::from_f64(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn largest_amounts_do_not_overflow() {
        assert_eq!(part(Scalar::MAX, Scalar::from_thousandths(1), Weight(1)), u64::MAX);
        assert_eq!(part(Scalar::MAX, Scalar::MAX, Weight::ONE), 1_000_000_000_000);
    }
}
