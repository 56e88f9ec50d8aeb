//! What a scheduler sees, and what it decides.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use small_code::SortIndirect as _;

use super::Task;

/// Difference of CPUs that counts as rounding.
const ROUNDING: f64 = 1e-6;

/// The free resources of one machine.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Offer {
    /// Name of the machine.
    pub hostname: String,
    /// Attributes of its agent, such as `rack`.
    pub attributes: BTreeMap<String, String>,
    /// Free CPUs.
    pub cpus: f64,
    /// Free memory in MiB.
    pub mem_mib: u64,
    /// Free disk space in MiB.
    pub disk_mib: u64,
    /// Free GPUs.
    pub gpus: u32,
    /// Identifies the offer.
    #[doc(hidden)]
    pub number: u64,
}

/// A task that waits for a machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Waiting {
    /// The entity that has started it, as `KIND/KEY`.
    pub entity: String,
    /// Its [name](super::Run::named). Empty if it has none.
    pub name: String,
    /// Time since it was started.
    pub waited: Duration,
    /// Its CPUs.
    pub cpus: f64,
    /// Its memory in MiB.
    pub mem_mib: u64,
    /// Its disk space in MiB.
    pub disk_mib: u64,
    /// Its GPUs.
    pub gpus: u32,
    id: String,
    /// Numbers of the offers that its constraints allow.
    allowed: Vec<u64>,
}

/// A task that is on a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Placed {
    /// The entity that has started it, as `KIND/KEY`.
    pub entity: String,
    /// Its [name](super::Run::named). Empty if it has none.
    pub name: String,
    /// Name of its machine.
    pub hostname: String,
}

/// The argument and the result of a method with [`#[offers]`](crate::guide::tasks#choosing-machines).
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Offers {
    offers: Vec<Offer>,
    waiting: Vec<Waiting>,
    placed: Vec<Placed>,
    /// Ids of tasks, each with the number of its offer.
    accepted: Vec<(String, u64)>,
}

#[doc(hidden)]
impl Waiting {
    pub fn new(
        id: &str,
        (entity, name): (&str, &str),
        task: &Task,
        now_ms: u64,
        allowed: Vec<u64>,
    ) -> Waiting {
        let Task { cpus, mem_mib, disk_mib, gpus, .. } = *task;
        let waited = Duration::from_millis(now_ms.saturating_sub(super::window::time_ms(id)));
        Waiting {
            id: id.into(),
            entity: entity.into(),
            name: name.into(),
            waited,
            cpus,
            mem_mib,
            disk_mib,
            gpus,
            allowed,
        }
    }
}

#[doc(hidden)]
impl Placed {
    pub fn new((entity, name): (&str, &str), hostname: &str) -> Placed {
        Placed { entity: entity.into(), name: name.into(), hostname: hostname.into() }
    }
}

impl Offer {
    fn has_room(&self, task: &Waiting) -> bool {
        task.allowed.contains(&self.number)
            && task.cpus <= self.cpus + ROUNDING
            && task.mem_mib <= self.mem_mib
            && task.disk_mib <= self.disk_mib
            && task.gpus <= self.gpus
    }
}

impl Offers {
    #[doc(hidden)]
    pub fn new(offers: Vec<Offer>, mut waiting: Vec<Waiting>, placed: Vec<Placed>) -> Offers {
        waiting
            .sort_indirect_by(|a, b| super::window::order(&a.id).cmp(super::window::order(&b.id)));
        Offers { offers, waiting, placed, accepted: Vec::new() }
    }

    /// Returns the first thousand tasks that wait and are not accepted yet, by priority and then by age.
    pub fn waiting(&self) -> Vec<Waiting> {
        self.waiting.clone()
    }

    /// Returns the tasks that are on machines, including those that were just accepted.
    pub fn placed(&self) -> &[Placed] {
        &self.placed
    }

    /// Returns what is left of all offers.
    pub fn all(&self) -> Vec<Offer> {
        self.offers.clone()
    }

    /// Returns what is left of the offers that have room for a task, and that its constraints allow.
    pub fn fitting(&self, task: &Waiting) -> std::vec::IntoIter<Offer> {
        Vec::from_iter(self.offers.iter().filter(|offer| offer.has_room(task)).cloned()).into_iter()
    }

    /// Places a task on an offer, and subtracts its resources. If the cluster does not grant them in time, the
    /// task waits again. Returns false, and does nothing, if it does not fit or is already accepted.
    pub fn accept(&mut self, offer: &Offer, task: &Waiting) -> bool {
        let Some(at) = self.waiting.iter().position(|it| it.id == task.id) else { return false };
        let is_meant =
            |it: &&mut Offer| it.number == offer.number && it.has_room(&self.waiting[at]);
        let Some(left) = self.offers.iter_mut().find(is_meant) else { return false };
        let Waiting { id, entity, name, cpus, mem_mib, disk_mib, gpus, .. } =
            self.waiting.remove(at);
        (left.cpus, left.gpus) = ((left.cpus - cpus).max(0.0), left.gpus - gpus);
        (left.mem_mib, left.disk_mib) = (left.mem_mib - mem_mib, left.disk_mib - disk_mib);
        self.placed.push(Placed { entity, name, hostname: left.hostname.clone() });
        self.accepted.push((id, left.number));
        true
    }

    pub(crate) fn into_accepted(self) -> Vec<(String, u64)> {
        self.accepted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn task_is_accepted_once_and_only_where_it_fits() {
        let offer = |number| Offer { number, cpus: 0.3, mem_mib: 1024, ..Offer::default() };
        let task = |id| Waiting::new(id, ("job/1", ""), &Task::shell("true").cpus(0.1), 0, vec![1]);
        let tasks = ["a", "b", "c", "d"].map(task);
        let mut offers = Offers::new(vec![offer(0), offer(1)], tasks.to_vec(), Vec::new());
        assert!(!offers.accept(&offer(0), &tasks[0]), "its constraints forbid this offer");
        assert_eq!(
            [0, 0, 1, 2, 3].map(|at| offers.accept(&offer(1), &tasks[at])),
            [true, false, true, true, false]
        );
        assert_eq!((offers.waiting(), offers.fitting(&tasks[3]).count()), (tasks[3..].to_vec(), 0));
        assert_eq!((offers.all()[1].mem_mib, offers.placed().len()), (256, 3));
    }
}
