//! Decides which instances to stop and how many to start.
//!
//! Two limits hold while instances are replaced, whatever fails: no healthy instance is stopped if fewer than the
//! minimum would remain, and none is started if more than the maximum would run, including those that are ending.

use serde::{Deserialize, Serialize};

/// Limits while instances are replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Minimum number of ready instances, old and new ones together.
    pub healthy_min: u32,
    /// Maximum number of instances beyond the intended number, including those that are ending.
    pub extra_max: u32,
    /// Maximum number of instances that start at a time, and of those that end at a time. Instances that were lost are
    /// replaced at once.
    pub batch: u32,
}

impl Default for Limits {
    /// One instance after the other: the new one must be ready before the old one is stopped.
    fn default() -> Limits {
        Limits { healthy_min: u32::MAX, extra_max: 1, batch: 1 }
    }
}

impl Limits {
    /// Returns limits as fractions of the number of instances. 0.5 and 0.25 mean that of ten instances at least five
    /// are ready, and at most twelve run. Batches are not limited.
    pub fn fractions(instances: u32, healthy_min: f64, extra_max: f64) -> Limits {
        /// Tolerance for products that would be whole numbers without rounding errors.
        const NEARLY: f64 = 1e-6;
        let instances = f64::from(instances);
        Limits {
            healthy_min: (instances * healthy_min - NEARLY).ceil() as u32,
            extra_max: (instances * extra_max + NEARLY).floor() as u32,
            batch: u32::MAX,
        }
    }
}

/// Intended state of a group of instances.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target {
    /// Number of instances.
    pub instances: u32,
    /// True if outdated instances are replaced. Otherwise they count like others.
    pub replace: bool,
    /// Limits while instances are replaced.
    pub limits: Limits,
    /// True if the oldest instances are stopped first, false for the newest ones.
    pub oldest_first: bool,
}

/// An instance that runs, starts or ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member<I> {
    /// Id of the instance.
    pub id: I,
    /// True if it can serve requests.
    pub ready: bool,
    /// True if its agent does not answer, so that it may have ended.
    pub missing: bool,
    /// True if it runs an old version.
    pub outdated: bool,
    /// True if it must leave its agent, which is being drained.
    pub leaving: bool,
    /// True if it has been told to end.
    pub ending: bool,
}

/// Instances to stop and to start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moves<I> {
    /// Instances to stop.
    pub stop: Vec<I>,
    /// Number of instances to start.
    pub start: u32,
}

impl<I> Default for Moves<I> {
    fn default() -> Moves<I> {
        Moves { stop: Vec::new(), start: 0 }
    }
}

impl Target {
    /// Returns the minimum number of ready instances and the maximum number of all instances. If the limits would not
    /// allow any progress, one more instance may run.
    pub fn bounds(&self) -> (u32, u32) {
        self.bounds_if(self.replace)
    }

    fn bounds_if(&self, replaces: bool) -> (u32, u32) {
        let least = self.limits.healthy_min.min(self.instances);
        let stuck = replaces && least == self.instances && self.limits.extra_max == 0;
        let extra = if stuck && self.instances > 0 { 1 } else { self.limits.extra_max };
        (least, self.instances.saturating_add(extra))
    }

    /// Returns the next moves for these instances, the oldest first. There are none if the target is reached, or if
    /// instances must first start or end.
    pub fn moves<I: Clone>(&self, members: &[Member<I>]) -> Moves<I> {
        let alive: Vec<&Member<I>> = members.iter().filter(|member| !member.ending).collect();
        let count = |is_so: &dyn Fn(&Member<I>) -> bool| {
            alive.iter().filter(|member| is_so(member)).count() as u32
        };
        let replaces = self.replace || alive.iter().any(|member| member.leaving);
        let (least, most) = self.bounds_if(replaces);
        let good = count(&|member| !self.has_to_go(member));
        let ready = count(&|member| member.ready && !member.missing);
        let starting = count(&|member| !member.ready && !self.has_to_go(member));
        let batch = if replaces { self.limits.batch.max(1) } else { u32::MAX };
        // While instances are replaced, a ready one may end only if enough others are ready.
        let spare = if replaces { ready.saturating_sub(least) } else { u32::MAX };
        let ending = (members.len() - alive.len()) as u32;
        let lost = self.instances.saturating_sub(alive.len() as u32);
        let room = most.saturating_sub(members.len() as u32);
        Moves {
            stop: self.stops(
                &alive,
                good.saturating_sub(self.instances),
                spare,
                batch.saturating_sub(ending),
            ),
            start: self
                .instances
                .saturating_sub(good)
                .min(room)
                .min(batch.saturating_sub(starting).max(lost)),
        }
    }

    /// Returns the instances to stop: those to replace, up to `batch`, and `surplus` others. At most `spare` of them
    /// are ready.
    fn stops<I: Clone>(
        &self,
        alive: &[&Member<I>],
        mut surplus: u32,
        mut spare: u32,
        mut batch: u32,
    ) -> Vec<I> {
        let mut stop = Vec::new();
        for member in self.in_order(alive) {
            let left = if self.has_to_go(member) { &mut batch } else { &mut surplus };
            if *left == 0 || (member.ready && spare == 0) {
                continue;
            }
            *left -= 1;
            spare -= u32::from(member.ready);
            stop.push(member.id.clone());
        }
        stop
    }

    /// Returns whether the target is reached and all instances are ready.
    pub fn is_reached<I>(&self, members: &[Member<I>]) -> bool {
        let is_good = |it: &Member<I>| it.ready && !it.missing && !it.ending && !self.has_to_go(it);
        members.len() == self.instances as usize && members.iter().all(is_good)
    }

    /// Returns whether an instance has to be replaced.
    fn has_to_go<I>(&self, member: &Member<I>) -> bool {
        member.leaving || (self.replace && member.outdated)
    }

    /// Sorts instances in the order in which they are stopped: those that are not ready first.
    fn in_order<'a, I>(&self, alive: &[&'a Member<I>]) -> Vec<&'a Member<I>> {
        let mut order = alive.to_vec();
        if !self.oldest_first {
            order.reverse();
        }
        order.sort_by_key(|member| (member.ready, !member.leaving, !member.outdated));
        order
    }
}

#[cfg(test)]
mod tests;
