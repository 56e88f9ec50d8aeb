//! Requests with a priority, and resources that are lent.

use std::collections::BTreeMap;

use allocator::Allocator;
use types::{Priority, Quota, TaskRequest};

use crate::helpers::*;
use crate::requests::request;

fn with(name: &str, priority: Priority, of_role: &str, count: u32) -> TaskRequest {
    TaskRequest { priority, role: role(of_role), ..request(name, "cpus:1", count) }
}

fn set(allocator: &mut Allocator, name: &str, requests: impl IntoIterator<Item = TaskRequest>) {
    crate::requests::set(allocator, name, requests);
}

/// Returns the number of tasks that each request gets in a round, and whether the resources are lent.
fn placed(allocator: &mut Allocator, now_ms: u64) -> BTreeMap<String, (u32, bool)> {
    let mut placed = BTreeMap::new();
    for offer in allocator.allocate(now_ms) {
        let tasks = offer.request.unwrap();
        let entry = placed.entry(tasks.request).or_insert((0, false));
        *entry = (entry.0 + tasks.count, entry.1 | tasks.lent);
    }
    placed
}

#[test]
fn urgent_tasks_come_first_in_their_role_only() {
    let mut allocator = allocator([("a1", "a"), ("a2", "a"), ("b", "b")]);
    set(
        &mut allocator,
        "a1",
        [with("low", Priority::Low, "a", 9), with("normal", Priority::Normal, "a", 9)],
    );
    set(&mut allocator, "a2", [with("high", Priority::High, "a", 2)]);
    set(&mut allocator, "b", [with("other", Priority::Normal, "b", 9)]);
    for number in 0..6 {
        add_agent(&mut allocator, &format!("n{number}"), "cpus:1");
    }
    let round = placed(&mut allocator, 0);
    let count = |name: &str| round.get(name).map_or(0, |(tasks, _)| *tasks);
    let all = ["high", "normal", "low", "other"].map(count);
    assert_eq!(all, [2, 1, 0, 3], "roles share equally");
}

#[test]
fn free_guarantee_is_lent_to_low_tasks() {
    let mut allocator = allocator([("web", "web"), ("batch", "batch")]);
    add_agent(&mut allocator, "n", "cpus:10");
    let quota = Quota { guarantees: "cpus:6".parse().unwrap(), ..Quota::default() };
    allocator.set_quotas([(role("web"), quota)]);
    set(&mut allocator, "web", []);
    set(&mut allocator, "batch", [with("normal", Priority::Normal, "batch", 9)]);
    assert_eq!(placed(&mut allocator, 0), BTreeMap::from([("normal".into(), (4, false))]));
    set(&mut allocator, "batch", [with("low", Priority::Low, "batch", 9)]);
    assert_eq!(placed(&mut allocator, 0), BTreeMap::from([("low".into(), (6, true))]));
}
