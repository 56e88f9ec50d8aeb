//! Guarantees and limits of roles.

use allocator::Allocator;
use types::{Quota, ResourceLimits, ResourceName, Scalar};

use crate::helpers::*;

fn set_quota(allocator: &mut Allocator, of_role: &str, guarantees: &str, limits: &str) {
    let limits: types::ResourceQuantities = limits.parse().unwrap();
    let limits = limits
        .iter()
        .fold(ResourceLimits::new(), |limits, (name, most)| limits.with(name.clone(), most));
    let guarantees = guarantees.parse().unwrap();
    allocator.set_quotas([(role(of_role), Quota { guarantees, limits })]);
}

#[test]
fn role_at_its_limit_leaves_the_rest_to_others() {
    let mut allocator = allocator([("f", "a"), ("g", "b")]);
    set_quota(&mut allocator, "a", "", "cpus:3");
    set_quota(&mut allocator, "b", "", "cpus:6");
    add_agent(&mut allocator, "x", "cpus:10;mem:100;ports:[1-9]");
    let round = allocator.allocate(0);
    let cpus = |name: &str| {
        let theirs = round.iter().filter(|a| a.framework == framework(name));
        theirs.fold(Scalar::ZERO, |sum, a| sum + a.resources.total_cpus()).units()
    };
    assert!(cpus("f") <= 3 && cpus("g") <= 6, "{:?}", lines(&round));
    assert!(cpus("f") == 3 || cpus("g") == 6, "{:?}", lines(&round));
}

#[test]
fn guaranteed_resources_are_kept_free_for_their_role() {
    let mut allocator = allocator([("f", "a")]);
    set_quota(&mut allocator, "b", "cpus:6;mem:90", "");
    add_agent(&mut allocator, "x", "cpus:4;mem:100");
    assert_eq!(allocator.allocate(0), []);
    add_agent(&mut allocator, "y", "cpus:4;mem:100");
    let round = allocator.allocate(0);
    assert_eq!(round.len(), 1, "resources beyond the guarantee: {round:?}");
    assert_eq!(round[0].resources.total_cpus(), Scalar::from_units(2));

    // The role gets the rest of its guarantee on the next agent.
    let entry = allocator::FrameworkEntry::new(framework("g"), [role("b")]);
    allocator.add_framework(entry);
    let round = allocator.allocate(0);
    let cpus = round.iter().map(|a| a.resources.total_cpus().units());
    assert_eq!(cpus.sum::<u64>(), 6);
    assert!(round.iter().all(|a| a.framework == framework("g")));
}

#[test]
fn reservations_count_and_are_offered_beyond_the_limit() {
    let mut allocator = allocator([("f", "a/b")]);
    set_quota(&mut allocator, "a", "", "cpus:3");
    add_agent(&mut allocator, "x", "cpus(a):2;cpus:8;mem:64");
    let round = allocator.allocate(0);
    assert_eq!(lines(&round), ["f gets cpus:1; cpus(a):2; mem:64 of x for a/b"]);
}

#[test]
fn headroom_is_offered_when_guarantees_are_met() {
    let mut allocator = allocator([("f", "a")]);
    set_quota(&mut allocator, "a", "", "cpus:4");
    add_agent(&mut allocator, "x", "cpus:4;mem:64");
    let first = allocator.allocate(0);
    add_agent(&mut allocator, "y", "cpus:4");
    assert_eq!(allocator.allocate(0), []);
    let long = types::Filters::from_seconds(3_600.0);
    recover(&mut allocator, &first, Some(long), 0);
    assert_eq!(lines(&allocator.allocate(0)), ["f gets cpus:4 of y for a"]);
    allocator.set_quotas([(role("a"), Quota::default())]);
    assert_eq!(allocator.offered_or_allocated().get(&ResourceName::CPUS).units(), 4);
}
