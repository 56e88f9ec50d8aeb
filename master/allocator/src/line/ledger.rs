//! Quotas as room: what limits and guarantees leave to a request, after the steps of a walk so far.
//!
//! Guarantees require that the tasks that are not preemptible fit the cluster, if each role counts with at least its
//! guarantee.

use std::collections::BTreeMap;

use types::{Quota, ResourceLimits, ResourceName, ResourceQuantities, Role, Scalar};

use super::{Booking, Task};
use crate::quotas::{Change, Quotas, Sums, Usage, open_amounts};

/// Copy of the quotas and their sums. Empty if there are no quotas.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ledger {
    pub(super) roles: BTreeMap<Role, (Quota, Usage)>,
    /// Unreserved amounts that are free, or used by preemptible tasks.
    pub(super) open: ResourceQuantities,
    /// Sum of what all roles [lack](Ledger::lacking).
    pub(super) headroom: ResourceQuantities,
}

impl Ledger {
    pub(super) fn new(quotas: &Quotas, sums: &Sums) -> Self {
        let usage = |role| sums.roles.get(role).cloned().unwrap_or_default();
        let roles = quotas.iter().map(|(role, quota)| (role.clone(), (quota.clone(), usage(role))));
        let (roles, mut headroom): (BTreeMap<_, _>, _) =
            (roles.collect(), ResourceQuantities::new());
        roles.values().for_each(|(quota, usage)| headroom += &usage.lacks(quota));
        Self { roles, open: sums.open(), headroom }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.roles.is_empty()
    }

    /// Returns the amounts that a first-level role can get until it has its guarantee. Empty: it has none.
    pub(super) fn within_guarantee(
        &self,
        top: &Role,
    ) -> impl Iterator<Item = (&ResourceName, Scalar)> {
        self.roles.get(top).into_iter().flat_map(|(quota, usage)| {
            quota.guarantees.iter().map(|(name, amount)| (name, amount - usage.consumed.get(name)))
        })
    }

    /// Returns whether a first-level role has no guarantee, or uses more than it, apart from tasks that are being
    /// stopped.
    pub(super) fn is_above_guarantee(&self, top: &Role) -> bool {
        self.roles.get(top).is_none_or(|(quota, usage)| {
            let used = |name| usage.consumed.get(name) - usage.stopping.get(name);
            quota.guarantees.is_empty() || quota.guarantees.iter().any(|(name, it)| used(name) > it)
        })
    }

    /// Returns the unreserved amounts that a first-level role can get until it reaches its limit.
    pub(super) fn within_limit(&self, top: &Role) -> ResourceLimits {
        let own = self.roles.get(top);
        own.map(|(quota, usage)| reduced(&quota.limits, &usage.consumed)).unwrap_or_default()
    }

    /// Returns the amounts that the tasks of each role lack for its guarantee, apart from preemptible ones.
    pub(super) fn lacking(&self) -> impl Iterator<Item = (&Role, ResourceQuantities)> {
        self.roles.iter().map(|(role, (quota, usage))| (role, usage.lacks(quota)))
    }

    /// Returns the unreserved amounts that the guarantees of other roles leave to tasks that are not preemptible. They
    /// include what the role lacks for its own guarantee, even if the guarantees exceed the cluster.
    pub(super) fn unguaranteed(&self, top: &Role) -> ResourceLimits {
        let own = self.roles.get(top).map(|(quota, usage)| usage.lacks(quota)).unwrap_or_default();
        let mut others = self.headroom.clone();
        others -= &own;
        let left =
            |name, kept| own.get(name).min(self.open.get(name)).max(self.open.get(name) - kept);
        limits(others.iter().map(|(name, kept)| (name, left(name, kept))))
    }

    /// Returns what remains of [`unguaranteed`](Self::unguaranteed) amounts after a booking has got its part.
    ///
    /// A booking that waits for the guarantees of others has no seats, so only these amounts keep its room. It also
    /// keeps them while the guarantees are met, because that may be due to an offer that is about to be declined.
    pub(super) fn left_beside(
        &self,
        mut left: ResourceLimits,
        booking: &Booking,
    ) -> ResourceLimits {
        let [of_limit, of_cluster] = &booking.claims;
        if booking.seats.is_empty() && self.within_limit(&booking.top).allow(of_limit) {
            left = stricter(
                left,
                &limits(of_cluster.iter().map(|(name, _)| (name, self.open.get(name)))),
            );
        }
        reduced(&left, of_cluster)
    }

    /// Returns whether the limit of a first-level role and the guarantees of the others allow it further unreserved
    /// amounts. `is_low`: the tasks are preemptible, so they can use what is guaranteed to others.
    pub(super) fn allows(&self, top: &Role, need: &ResourceQuantities, is_low: bool) -> bool {
        let others = self.roles.iter().filter(|(role, _)| *role != top && !is_low);
        let mut names = others.flat_map(|(_, (quota, _))| quota.guarantees.iter());
        let unguaranteed = self.unguaranteed(top);
        let left = |name| unguaranteed.get(name).unwrap_or(self.open.get(name));
        self.within_limit(top).allow(need) && names.all(|(name, _)| need.get(name) <= left(name))
    }

    /// Counts a new offer.
    pub(super) fn add(&mut self, task: &Task) {
        self.count(task, |sum, part| *sum += part, |sum, part| *sum -= part);
    }

    /// Subtracts a task, as if it had ended.
    pub(super) fn end(&mut self, task: &Task) {
        self.count(task, |sum, part| *sum -= part, |sum, part| *sum += part);
    }

    /// Subtracts a task on an agent that is not offered, so that its room does not become free.
    pub(super) fn end_without_room(&mut self, task: &Task) {
        self.count(task, |sum, part| *sum -= part, |_, _| {});
    }

    fn count(&mut self, task: &Task, used: Change, open: Change) {
        if !self.is_empty() && !task.is_low {
            open(&mut self.open, &open_amounts(&task.detail.resources));
        }
        if let Some((quota, usage)) = self.roles.get_mut(&task.detail.top) {
            self.headroom -= &usage.lacks(quota);
            used(&mut usage.consumed, &open_amounts(&task.detail.resources));
            usage.count(task, used);
            self.headroom += &usage.lacks(quota);
        }
    }

    /// Counts a task as being stopped, or no longer.
    pub(super) fn set_stopping(&mut self, task: &Task, is_stopping: bool) {
        if let Some((_, usage)) = self.roles.get_mut(&task.detail.top) {
            let amounts = open_amounts(&task.detail.resources);
            if is_stopping { usage.stopping += &amounts } else { usage.stopping -= &amounts }
        }
    }
}

pub(crate) fn limits<'a>(all: impl Iterator<Item = (&'a ResourceName, Scalar)>) -> ResourceLimits {
    all.fold(ResourceLimits::new(), |all, (name, most)| all.with(name.clone(), most))
}

/// Returns the lower limit for each name.
pub(crate) fn stricter(one: ResourceLimits, other: &ResourceLimits) -> ResourceLimits {
    let lower = other.iter().map(|(name, most)| (name, one.get(name).unwrap_or(most).min(most)));
    limits(one.iter().chain(lower))
}

/// Returns what is left of an allowance after some amounts were used.
pub(super) fn reduced(allowance: &ResourceLimits, used: &ResourceQuantities) -> ResourceLimits {
    limits(allowance.iter().map(|(name, amount)| (name, amount - used.get(name))))
}

/// Returns how many tasks an allowance has room for.
pub(super) fn count(allowance: &ResourceLimits, need: &ResourceQuantities) -> u32 {
    let tasks = allowance.iter();
    let tasks =
        tasks.filter_map(|(name, it)| it.thousandths().checked_div(need.get(name).thousandths()));
    tasks.min().map_or(u32::MAX, |tasks| u32::try_from(tasks).unwrap_or(u32::MAX))
}
