//! Requests with a priority, resources that are lent, and room that is kept.

use std::collections::BTreeMap;

use allocator::{Allocator, Command, Hold};
use types::{Priority, Quota, TaskRequest};

use crate::helpers::*;
use crate::requests::{request, tasks};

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

#[test]
fn kept_room_is_offered_to_its_request_only() {
    let mut allocator = allocator([("jobs", "*"), ("urgent", "*")]);
    add_agent(&mut allocator, "n", "cpus:4");
    set(&mut allocator, "jobs", [request("job", "cpus:1", 4)]);
    let round = allocator.allocate(0);
    assert_eq!(tasks(&round), BTreeMap::from([("n".into(), 4)]));
    let wanted = TaskRequest { priority: Priority::High, ..request("migration", "cpus:3", 1) };
    set(&mut allocator, "urgent", [wanted]);
    let hold = Hold {
        framework: framework("urgent"),
        request: "migration".to_owned(),
        agent: agent("n"),
        tasks: 1,
        time_ms: 9_000,
    };
    allocator.apply(Command::Hold(hold.clone()), 0);
    assert_eq!(allocator.next_expiry_ms(), Some(9_000));
    let one = resources("cpus:1");
    let end_one = |allocator: &mut Allocator| {
        allocator.recover(&framework("jobs"), &agent("n"), &role("*"), &one, None, 0);
        set(allocator, "jobs", [request("job", "cpus:1", 9)]);
        placed(allocator, 0)
    };
    assert_eq!(end_one(&mut allocator), BTreeMap::new());
    assert_eq!(end_one(&mut allocator), BTreeMap::new());
    let migration = BTreeMap::from([("migration".to_owned(), (1, false))]);
    assert_eq!(end_one(&mut allocator), migration);
    let job = BTreeMap::from([("job".to_owned(), (1, false))]);
    assert_eq!(end_one(&mut allocator), job, "the hold has ended");
    set(&mut allocator, "urgent", [request("migration", "cpus:1", 2)]);
    allocator.apply(Command::Hold(hold), 0);
    allocator.recover(&framework("jobs"), &agent("n"), &role("*"), &one, None, 0);
    set(&mut allocator, "urgent", []);
    assert_eq!(placed(&mut allocator, 0), job, "the request was withdrawn");
}

#[test]
fn holds_of_a_request_on_an_agent_add_up() {
    let mut allocator = allocator([("jobs", "*"), ("urgent", "*")]);
    add_agent(&mut allocator, "n", "cpus:4");
    set(&mut allocator, "jobs", [request("job", "cpus:4", 1)]);
    allocator.allocate(0);
    set(&mut allocator, "jobs", [request("job", "cpus:1", 4)]);
    let urgent = |count| [request("migration", "cpus:1", count)];
    set(&mut allocator, "urgent", urgent(4));
    for _ in 0..3 {
        let hold = Hold {
            framework: framework("urgent"),
            request: "migration".to_owned(),
            agent: agent("n"),
            tasks: 1,
            time_ms: 9_000,
        };
        allocator.apply(Command::Hold(hold), 0);
    }
    set(&mut allocator, "urgent", urgent(2));
    let four = resources("cpus:4");
    allocator.recover(&framework("jobs"), &agent("n"), &role("*"), &four, None, 0);
    let two_each = [("job", 2), ("migration", 2)];
    let two_each = two_each.map(|(name, count)| (name.to_owned(), (count, false)));
    assert_eq!(placed(&mut allocator, 0), BTreeMap::from(two_each));
}
