//! A rolling update from one version to another.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::target::{Limits, Member, Target};

/// An update of instances from an old version to a new one. After the update it keeps the number of instances.
///
/// It contains only decisions: [store](crate::Calls::store) it when you have changed it, or when
/// [`Next::rolled_back`] is true.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Rollout<V> {
    /// Number of instances.
    pub instances: u32,
    old: V,
    new: V,
    limits: Limits,
    deadline: Option<Duration>,
    phase: Phase,
    /// Largest number of updated instances that were ready at the same time, and since when there were as many.
    #[serde(skip)]
    progress: Option<(u32, u64)>,
}

/// What a rollout does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Instances of other versions are replaced by the new one.
    Updating,
    /// Both versions stay as they are. Instances that end are replaced by the same version.
    Paused {
        /// Number of instances of the new version.
        updated: u32,
    },
    /// Both versions stay as they are. Instances that end are replaced by the old version.
    Aborted,
    /// Instances of other versions are replaced by the old one.
    RollingBack,
}

/// An instance that runs, starts or ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance<I, V> {
    /// Id of the instance.
    pub id: I,
    /// Version that it runs.
    pub version: V,
    /// True if it can serve requests: it has started, and is healthy.
    pub ready: bool,
    /// True if it must leave its agent, which is being drained.
    pub leaving: bool,
    /// True if it has been told to end.
    pub ending: bool,
}

impl<I, V> Instance<I, V> {
    /// Creates an instance that is starting.
    pub fn new(id: I, version: V) -> Instance<I, V> {
        Instance { id, version, ready: false, leaving: false, ending: false }
    }
}

/// The next steps of a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Next<I, V> {
    /// Instances to stop.
    pub stop: Vec<I>,
    /// Versions to start, with the number of instances.
    pub start: Vec<(V, u32)>,
    /// Time after which to ask again, even if no instance changes. `None`: not necessary.
    pub again: Option<Duration>,
    /// True if the deadline has passed just now, so that the rollout goes back to the old version.
    pub rolled_back: bool,
}

impl<V: Clone + PartialEq> Rollout<V> {
    /// Creates an update. By default it replaces one instance after the other. For a first deployment, pass the same
    /// version twice.
    pub fn new(old: V, new: V, instances: u32) -> Rollout<V> {
        Rollout {
            instances,
            old,
            new,
            limits: Limits::default(),
            deadline: None,
            phase: Phase::Updating,
            progress: None,
        }
    }

    /// Sets the limits.
    #[must_use]
    pub fn limits(mut self, limits: Limits) -> Rollout<V> {
        self.limits = limits;
        self
    }

    /// Rolls back if for this time no further instance of the new version has become ready.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Rollout<V> {
        self.deadline = Some(deadline);
        self
    }

    /// Returns what the rollout does.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the version that all instances will run, or the one that replaces instances after an abort.
    pub fn version(&self) -> &V {
        match self.phase {
            Phase::Updating | Phase::Paused { .. } => &self.new,
            Phase::Aborted | Phase::RollingBack => &self.old,
        }
    }

    /// Stops replacing instances. No effect unless the rollout is updating.
    pub fn pause<I>(&mut self, instances: &[Instance<I, V>]) {
        if self.phase == Phase::Updating {
            let updated = self.updated(instances, |_| true);
            self.phase = Phase::Paused { updated };
        }
    }

    /// Continues after a pause or an abort.
    pub fn resume(&mut self) {
        if matches!(self.phase, Phase::Paused { .. } | Phase::Aborted) {
            self.phase = Phase::Updating;
            self.progress = None;
        }
    }

    /// Gives up the update, but keeps instances that run the new version.
    pub fn abort(&mut self) {
        self.phase = Phase::Aborted;
    }

    /// Replaces all instances by the old version, with the same limits.
    pub fn roll_back(&mut self) {
        self.phase = Phase::RollingBack;
    }

    /// Returns the next steps for these instances, the oldest first. `now_ms` is
    /// [`Calls::steady_ms`](crate::Calls::steady_ms).
    pub fn next<I: Clone>(&mut self, instances: &[Instance<I, V>], now_ms: u64) -> Next<I, V> {
        let again = self.time_left(instances, now_ms);
        let rolled_back = again == Some(Duration::ZERO);
        if rolled_back {
            self.roll_back();
        }
        let moves = self.target(instances).moves(&self.members(instances));
        let mut start = Vec::new();
        let of_new = match self.phase {
            Phase::Paused { updated } => {
                let there = self.updated(instances, |instance| !instance.ending);
                moves.start.min(updated.saturating_sub(there))
            }
            Phase::Updating => moves.start,
            Phase::Aborted | Phase::RollingBack => 0,
        };
        if of_new > 0 {
            start.push((self.new.clone(), of_new));
        }
        if moves.start > of_new {
            start.push((self.old.clone(), moves.start - of_new));
        }
        Next {
            stop: moves.stop.into_iter().cloned().collect(),
            start,
            again: again.filter(|_| !rolled_back),
            rolled_back,
        }
    }

    /// Returns whether all instances run the intended version and are ready. Never true during a pause or after an
    /// abort, unless all of them do anyway.
    pub fn is_done<I>(&self, instances: &[Instance<I, V>]) -> bool {
        self.of_all().is_reached(&self.members(instances))
    }

    /// Returns the target when all instances run the intended version.
    fn of_all(&self) -> Target {
        Target { instances: self.instances, replace: true, limits: self.limits, oldest_first: true }
    }

    /// Returns the present target.
    fn target<I>(&self, instances: &[Instance<I, V>]) -> Target {
        let target = self.of_all();
        match self.phase {
            Phase::Updating | Phase::RollingBack => target,
            Phase::Aborted => Target { replace: false, ..target },
            // Extra instances are kept, too, so that people can look at them.
            Phase::Paused { .. } => {
                let alive = instances.iter().filter(|it| !it.ending).count() as u32;
                Target {
                    instances: alive.clamp(self.instances, target.bounds().1),
                    replace: false,
                    ..target
                }
            }
        }
    }

    fn members<'a, I>(&self, instances: &'a [Instance<I, V>]) -> Vec<Member<&'a I>> {
        let member = |instance: &'a Instance<I, V>| Member {
            id: &instance.id,
            ready: instance.ready,
            missing: false,
            outdated: instance.version != *self.version(),
            leaving: instance.leaving,
            ending: instance.ending,
        };
        instances.iter().map(member).collect()
    }

    fn updated<I>(
        &self,
        instances: &[Instance<I, V>],
        is_so: impl Fn(&Instance<I, V>) -> bool,
    ) -> u32 {
        let new = instances.iter().filter(|it| it.version == self.new);
        new.filter(|it| is_so(it)).count() as u32
    }

    /// Returns the time until the deadline, or zero if it has passed. `None`: there is none.
    fn time_left<I>(&mut self, instances: &[Instance<I, V>], now_ms: u64) -> Option<Duration> {
        let is_updating = self.phase == Phase::Updating && self.old != self.new;
        let deadline = self.deadline.filter(|_| is_updating)?;
        if self.is_done(instances) {
            self.progress = None;
            return None;
        }
        let ready = self.updated(instances, |instance| instance.ready);
        let (most, since_ms) = *self.progress.get_or_insert((ready, now_ms));
        if ready > most {
            self.progress = Some((ready, now_ms));
            return Some(deadline);
        }
        let passed = Duration::from_millis(now_ms.saturating_sub(since_ms));
        Some(deadline.saturating_sub(passed))
    }
}

#[cfg(test)]
mod tests;
