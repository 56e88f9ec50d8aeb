//! Assignment of devices to tasks.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::DeviceName;

/// A device that an agent offers as a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offered {
    /// Name of the resource, such as `gpus`.
    pub resource: String,
    /// Name of the device.
    pub device: DeviceName,
    /// Number of tasks that can have the device at the same time.
    pub times: u32,
}

/// A device that is assigned to a task, as a part of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Name of the resource.
    pub resource: String,
    /// Name of the device.
    pub device: DeviceName,
}

/// The devices of an agent, and how many tasks have each of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Book(Vec<(Offered, u32)>);

impl Book {
    /// Returns a book without assignments.
    pub fn new(offered: &[Offered]) -> Book {
        Book(offered.iter().map(|one| (one.clone(), 0)).collect())
    }

    /// Returns whether the agent has no devices.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the names of all resources that consist of devices.
    pub fn resources(&self) -> BTreeSet<&str> {
        let names = self.0.iter().map(|(offered, _)| offered.resource.as_str());
        names.collect()
    }

    /// Assigns devices for `count` units of a resource. Tasks get different devices if possible, and
    /// those that the fewest other tasks have. `None`: too few are free, and none is assigned.
    pub fn take(&mut self, resource: &str, count: u64) -> Option<Vec<Claim>> {
        let mut claims: Vec<Claim> = Vec::new();
        for _ in 0..count {
            let all = self.0.iter_mut();
            let free =
                all.filter(|(offered, used)| offered.resource == resource && *used < offered.times);
            let best = free.min_by_key(|(offered, used)| {
                let taken = claims.iter().filter(|claim| claim.device == offered.device);
                (taken.count(), *used)
            });
            let Some((offered, used)) = best else {
                claims.iter().for_each(|claim| self.give_back(claim));
                return None;
            };
            *used += 1;
            claims.push(Claim { resource: resource.to_owned(), device: offered.device.clone() });
        }
        Some(claims)
    }

    /// Records an assignment of an earlier agent. No effect if the device is no longer offered.
    pub fn restore(&mut self, claim: &Claim) {
        if let Some(used) = self.used(claim) {
            *used += 1;
        }
    }

    /// Ends an assignment.
    pub fn give_back(&mut self, claim: &Claim) {
        if let Some(used) = self.used(claim) {
            *used = used.saturating_sub(1);
        }
    }

    fn used(&mut self, claim: &Claim) -> Option<&mut u32> {
        let mut all = self.0.iter_mut();
        let (_, used) = all.find(|(offered, _)| {
            (&offered.resource, &offered.device) == (&claim.resource, &claim.device)
        })?;
        Some(used)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offered(resource: &str, device: &str, times: u32) -> Offered {
        Offered { resource: resource.to_owned(), device: device.parse().unwrap(), times }
    }

    fn names(claims: Option<Vec<Claim>>) -> Vec<String> {
        let claims = claims.unwrap().into_iter();
        claims.map(|claim| claim.device.name().to_owned()).collect()
    }

    #[test]
    fn whole_devices_have_one_task_each() {
        let devices = ["a.b/gpu=0", "a.b/gpu=1", "a.b/gpu=2"];
        let mut book = Book::new(&devices.map(|device| offered("gpus", device, 1)));
        assert_eq!(book.resources(), ["gpus"].into());
        let first = book.take("gpus", 2).unwrap();
        assert_eq!(book.take("gpus", 2), None);
        assert_eq!(names(book.take("gpus", 1)), ["2"]);
        book.give_back(&first[1]);
        assert_eq!(names(book.take("gpus", 1)), ["1"]);
        let mut next = Book::new(&devices.map(|device| offered("gpus", device, 1)));
        first.iter().for_each(|claim| next.restore(claim));
        assert_eq!(names(next.take("gpus", 1)), ["2"]);
    }

    #[test]
    fn shared_devices_are_spread_over_tasks() {
        let shared = [offered("share", "a.b/gpu=3", 2), offered("share", "a.b/gpu=4", 2)];
        let mut book = Book::new(&shared);
        assert_eq!(names(book.take("share", 1)), ["3"]);
        assert_eq!(names(book.take("share", 2)), ["4", "3"]);
        assert_eq!(names(book.take("share", 1)), ["4"]);
        assert_eq!(book.take("share", 1), None);
    }
}
