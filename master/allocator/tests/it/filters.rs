//! Offer filters: what frameworks are not offered, and until when.

use std::collections::BTreeSet;
use std::time::Duration;

use allocator::{Allocator, FrameworkEntry};
use types::Filters;

use crate::helpers::*;

/// Creates an allocator with one framework that has declined `text` at time 0 for ten seconds.
fn refused(text: &str) -> Allocator {
    let mut allocator = allocator([("f", "*")]);
    add_agent(&mut allocator, "a", text);
    let round = allocator.allocate(0);
    assert_eq!(round.len(), 1);
    recover(&mut allocator, &round, Some(Filters::from_seconds(10.0)), 0);
    allocator
}

#[test]
fn agent_is_a_candidate_when_its_filter_ends() {
    let mut allocator = refused("cpus:2");
    assert_eq!(allocator.allocate_all(9_999), []);
    assert!(!allocator.has_candidates());
    assert_eq!(allocator.next_expiry_ms(), Some(10_000));
    assert_eq!(allocator.active_filters(&role("*")), 1);
    assert_eq!(lines(&allocator.allocate(10_000)), ["f gets cpus:2 of a for *"]);
    assert_eq!(allocator.next_expiry_ms(), None);
    assert_eq!(allocator.active_filters(&role("*")), 0);
}

#[test]
fn filter_excludes_the_same_or_fewer_resources() {
    let mut allocator = refused("cpus:2;mem:100");
    allocator.update_agent(&agent("a"), resources("cpus:1;mem:100"));
    assert_eq!(allocator.allocate(1), []);
    allocator.update_agent(&agent("a"), resources("cpus:2;mem:101"));
    assert_eq!(allocator.allocate(2).len(), 1);
}

#[test]
fn filter_applies_to_one_agent_framework_and_role() {
    let mut allocator = refused("cpus:2");
    add_agent(&mut allocator, "b", "cpus:2");
    assert_eq!(lines(&allocator.allocate_all(1)), ["f gets cpus:2 of b for *"]);
    let other = FrameworkEntry::new(framework("g"), [role("*")]);
    allocator.add_framework(other);
    assert_eq!(lines(&allocator.allocate(2)), ["g gets cpus:2 of a for *"]);
}

#[test]
fn short_filter_lasts_until_the_next_round_and_zero_means_none() {
    let mut allocator = allocator([("f", "*")]);
    add_agent(&mut allocator, "a", "cpus:2");
    let round = allocator.allocate(0);
    recover(&mut allocator, &round, Some(Filters::refuse(Duration::from_millis(1))), 500);
    assert_eq!(allocator.next_expiry_ms(), Some(1_500));
    let round = allocator.allocate(1_500);
    recover(&mut allocator, &round, Some(Filters::NONE), 1_500);
    assert_eq!(allocator.next_expiry_ms(), None);
    assert_eq!(allocator.allocate(1_500).len(), 1);
}

#[test]
fn reviving_and_deactivating_remove_filters() {
    let mut allocator = refused("cpus:2");
    allocator.revive(&framework("f"), &BTreeSet::new());
    let round = allocator.allocate(1);
    assert_eq!(round.len(), 1);
    recover(&mut allocator, &round, Some(Filters::default()), 1);
    allocator.deactivate_framework(&framework("f"));
    assert_eq!(allocator.next_expiry_ms(), None);
    allocator.add_framework(FrameworkEntry::new(framework("f"), [role("*")]));
    assert_eq!(allocator.allocate(2).len(), 1);
}

#[test]
fn filters_are_removed_with_agent_or_framework() {
    let mut allocator = refused("cpus:2");
    allocator.remove_agent(&agent("a"));
    assert_eq!(allocator.next_expiry_ms(), None);
    let mut allocator = refused("cpus:2");
    allocator.remove_framework(&framework("f"));
    assert_eq!(allocator.next_expiry_ms(), None);
}

#[test]
fn number_of_filters_for_an_agent_is_limited() {
    let mut allocator = refused("cpus:100");
    let partly = Some(Filters::from_seconds(1_000.0));
    for i in 0..1_000 {
        let ports = resources(&format!("ports:[{i}-{i}]"));
        allocator.recover(&framework("f"), &agent("a"), &role("*"), &ports, partly, i);
    }
    let mut endings = 0;
    while let Some(at) = allocator.next_expiry_ms() {
        allocator.allocate(at);
        endings += 1;
    }
    assert_eq!(endings, 16);
}
