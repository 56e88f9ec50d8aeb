//! Matching requirements with available resources.

use crate::{Ranges, Resource, ResourceName, Resources, Role, Scalar, Set, Value};

impl Resources {
    /// Returns how many times `need` fits into these resources, each time with the same
    /// reservations.
    ///
    /// Specific ports fit at most once. Empty requirements fit zero times, so that a framework that
    /// forgets to set them launches no tasks, instead of an unlimited number.
    pub fn count(&self, need: &Resources) -> u32 {
        if !self.contains(need) {
            return 0;
        }
        let fits = need.0.iter().map(|theirs| {
            let ours = self.amount_of(theirs);
            let amount = theirs.value.as_scalar().filter(|_| theirs.is_divisible());
            amount.map_or(1, |amount| ours.thousandths() / amount.thousandths().max(1))
        });
        fits.min().unwrap_or(0).min(u64::from(u32::MAX)) as u32
    }

    /// Removes the `count` lowest ports that have the same reservation. Returns `None` if there are
    /// too few.
    ///
    /// Unreserved ports are preferred. Add the result to the resources of a task, and use
    /// [`Resources::total_ports`] to get the port numbers.
    pub fn take_ports(&mut self, count: u64) -> Option<Resources> {
        if count == 0 {
            return Some(Resources::new());
        }
        let named = self.0.iter_mut().filter(|resource| resource.name == ResourceName::PORTS);
        for resource in named {
            let Value::Ranges(ports) = &mut resource.value else {
                continue;
            };
            let Some(taken) = ports.take(count) else {
                continue;
            };
            let taken = Resource { value: Value::Ranges(taken), ..resource.clone() };
            self.0.retain(|resource| !resource.value.is_empty());
            return Some(Resources(vec![taken].into()));
        }
        None
    }

    /// Selects resources for `role` that satisfy `need` by name and amount.
    ///
    /// Exact matches are preferred, followed by resources reserved to the role, unreserved ones,
    /// and those reserved to roles above it. Persistent volumes, shared and revocable resources,
    /// whole devices, and resources whose reservation has labels are selected only if `need` contains
    /// exactly these.
    pub fn find(&self, need: &Resources, role: &Role) -> Option<Resources> {
        let (mut pool, mut found) = (self.clone(), Resources::new());
        for wanted in &need.0 {
            let mut left = wanted.clone();
            let exact = Resources(vec![wanted.clone()].into());
            if pool.contains(&exact) {
                pool -= &exact;
                found += &exact;
                continue;
            }
            let reserved = |r: &Resource| r.reservation_role() == Some(role);
            let above = |r: &Resource| !reserved(r) && !r.is_unreserved();
            let passes: [&dyn Fn(&Resource) -> bool; 3] =
                [&reserved, &Resource::is_unreserved, &above];
            for pass in passes {
                let fits = |r: &&Resource| {
                    // Labels say for which purpose resources are reserved.
                    let labelled = r.reservations.iter().any(|it| !it.labels.is_empty());
                    let plain = r.disk.is_none() && !r.revocable && !r.shared && !labelled;
                    plain && r.name == wanted.name && r.is_allocatable_to(role) && pass(r)
                };
                let mut taken = Vec::new();
                for candidate in pool.0.iter().filter(fits) {
                    taken.extend(take(candidate, &mut left.value));
                }
                let taken = Resources::from_valid(taken);
                pool -= &taken;
                found += &taken;
            }
            if !left.value.is_empty() {
                return None;
            }
        }
        Some(found)
    }

    fn amount_of(&self, theirs: &Resource) -> Scalar {
        let found = self.0.binary_search_by(|ours| ours.compare_description(theirs));
        found.ok().and_then(|i| self.0[i].value.as_scalar()).unwrap_or_default()
    }
}

/// Returns the part of `candidate` that satisfies `left`, the remaining requirement.
fn take(candidate: &Resource, left: &mut Value) -> Option<Resource> {
    let value = match (&candidate.value, &*left) {
        (Value::Scalar(have), Value::Scalar(want)) => Value::Scalar(Scalar::min(*have, *want)),
        (Value::Ranges(have), Value::Ranges(want)) => Value::Ranges(Ranges::intersect(have, want)),
        (Value::Set(have), Value::Set(want)) => Value::Set(Set::intersect(have, want)),
        (Value::Scalar(_) | Value::Ranges(_) | Value::Set(_), _) => return None,
    };
    left.subtract(&value);
    Some(Resource { value, ..candidate.clone() }).filter(|taken| !taken.value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Label, Reservation};

    fn resources(text: &str) -> Resources {
        text.parse().unwrap()
    }

    #[test]
    fn count_depends_on_scarcest_resource() {
        let offer = Resources::new().cpus(4.0).mem_mib(1000).ports(1..=10);
        let count = |need: Resources| offer.count(&need);
        assert_eq!(count(Resources::new().cpus(0.1).mem_mib(32)), 31);
        assert_eq!(count(Resources::new().cpus(0.1)), 40);
        assert_eq!(count(Resources::new().cpus(5.0)), 0);
        assert_eq!(count(Resources::new().gpus(1)), 0);
        assert_eq!(count(Resources::new().cpus(1.0).ports(3..=3)), 1);
        assert_eq!(count(Resources::new()), 0);
        assert_eq!(offer.count(&resources("cpus(a):1")), 0);
    }

    #[test]
    fn lowest_ports_are_taken_first() {
        let mut offer = resources("cpus:1;ports:[31000-31003];ports(a):[5-9]");
        assert_eq!(offer.take_ports(3), Some(resources("ports:[31000-31002]")));
        assert_eq!(offer.take_ports(2), Some(resources("ports(a):[5-6]")));
        assert_eq!(offer.take_ports(1), Some(resources("ports:[31003-31003]")));
        assert_eq!(offer.take_ports(4), None);
        assert_eq!(offer, resources("cpus:1;ports(a):[7-9]"));
        assert_eq!(offer.take_ports(0), Some(Resources::new()));
    }

    #[test]
    fn reserved_resources_are_preferred() {
        let pool = resources("cpus:4;cpus(a):2;mem:100;ports(a):[1-5];ports:[6-9]");
        let need = resources("cpus:3;ports:[4-7]");
        assert_eq!(pool.find(&need, &Role::new("b").unwrap()), None);
        let words = resources("disks:{a};disks(a):{d}");
        assert_eq!(words.find(&resources("disks:{a,d}"), &Role::new("a").unwrap()), Some(words));
        let need = resources("cpus:5;mem:10;ports:[4-7]");
        let found = pool.find(&need, &Role::new("a").unwrap()).unwrap();
        assert_eq!(found, resources("cpus(a):2;cpus:3;mem:10;ports(a):[4-5];ports:[6-7]"));
        assert_eq!(pool.find(&resources("cpus:7"), &Role::new("a").unwrap()), None);
    }

    #[test]
    fn labelled_reservations_are_selected_by_exact_match() {
        let role = Role::new("a").unwrap();
        let mut reservation = Reservation::dynamic(role.clone(), None);
        let label = Label { key: "for".to_owned(), value: Some("db.1".to_owned()) };
        reservation.labels = vec![label].try_into().unwrap();
        let labelled = resources("cpus:2").push_reservation(&reservation).unwrap();
        let pool = &labelled + &resources("cpus:1");
        assert_eq!(pool.find(&resources("cpus:2"), &role), None);
        assert_eq!(pool.find(&labelled, &role), Some(labelled));
    }
}
