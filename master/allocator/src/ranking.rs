//! Rankings of competitors by dominant share.

use std::collections::BTreeSet;

use types::{ResourceName, ResourceQuantities, Scalar};

use crate::line::Amounts;
use crate::share::{Share, Totals, Weight};

/// Competitors ordered by share, then by number of allocations, then by name. Only those that can
/// be offered resources are listed.
#[derive(Debug, Clone)]
pub(crate) struct Ranking<T>(BTreeSet<(Rank, Numbered<T>)>);

/// A competitor with its position by name. Ties are frequent, and comparing names would take most of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Numbered<T> {
    pub(crate) number: u32,
    pub(crate) who: T,
}

/// Sort key of a competitor.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    share: Share,
    allocations: u64,
}

/// Allocations of a competitor, and its position in the ranking.
#[derive(Debug, Clone, Default)]
pub(crate) struct Standing {
    /// Resources on all agents.
    pub(crate) allocated: ResourceQuantities,
    /// The part of them that is offered to frameworks without requests, and has no room for their tasks.
    pub(crate) unusable: Amounts,
    pub(crate) allocations: u64,
    /// Weight that divides the share.
    pub(crate) weight: Weight,
    /// Average of its dominant share over the last hours, without the weight.
    pub(crate) past: f64,
    /// Present position. `None`: not listed.
    listed: Option<Rank>,
}

impl Standing {
    pub(crate) fn weighing(weight: Weight) -> Self {
        Self { weight, ..Self::default() }
    }

    /// Records that the ranking was emptied.
    pub(crate) fn unlist(&mut self) {
        self.listed = None;
    }

    /// Returns the dominant share without the weight, and without offered resources that cannot be used.
    pub(crate) fn used(&self, totals: &Totals) -> f64 {
        let share = |it| totals.dominant_share(it, Weight::ONE).fraction();
        if self.unusable == Amounts::default() {
            return share(&self.allocated);
        }
        let mut usable = self.allocated.clone();
        usable -= &self.unusable.quantities();
        usable.subtract(&ResourceName::PORTS, Scalar::MAX);
        share(&usable)
    }

    /// Computes the position from the present allocations.
    pub(crate) fn rank(&self, totals: &Totals) -> Rank {
        let share = totals.dominant_share(&self.allocated, self.weight);
        Rank { share, allocations: self.allocations }
    }
}

impl<T: Ord + Copy> Ranking<T> {
    /// Moves `who` to the position `rank`, or removes it if that is `None`.
    pub(crate) fn list(&mut self, who: Numbered<T>, standing: &mut Standing, rank: Option<Rank>) {
        if standing.listed == rank {
            return;
        }
        if let Some(old) = standing.listed {
            self.0.remove(&(old, who));
        }
        if let Some(rank) = rank {
            self.0.insert((rank, who));
        }
        standing.listed = rank;
    }

    /// Returns the competitors, lowest share first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = T> {
        self.0.iter().map(|(_, numbered)| numbered.who)
    }
}

impl<T> Default for Ranking<T> {
    fn default() -> Self {
        Self(BTreeSet::new())
    }
}
