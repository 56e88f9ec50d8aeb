//! Constraints on tasks of other frameworks.

use std::collections::{BTreeMap, BTreeSet};

use allocator::{Allocation, Allocator, Command, Options};
use proptest::collection::vec;
use proptest::prelude::*;
use types::{Filters, TaskRequest};

use crate::helpers::*;
use crate::requests::{add_with, request, set, tasks};

fn with(constraint: &str, count: u32) -> TaskRequest {
    TaskRequest {
        constraints: vec![constraint.parse().unwrap()],
        ..request("app /web", "cpus:1", count)
    }
}

fn run(allocator: &mut Allocator, on: &str, name: &str, count: u32) {
    let tasks = BTreeMap::from([(name.to_owned(), count)]);
    allocator.apply(Command::SetNamedTasks(agent(on), tasks), 0);
}

#[test]
fn task_starts_near_the_one_that_it_needs() {
    let mut allocator = allocator([("services", "*")]);
    for (name, zone) in [("n1", "zone:z1"), ("n2", "zone:z1"), ("n3", "zone:z2")] {
        add_with(&mut allocator, name, "cpus:2", zone);
    }
    set(&mut allocator, "services", [with("zone:WITH:cache", 9)]);
    assert_eq!(allocator.allocate(0), []);
    run(&mut allocator, "n1", "cache", 1);
    let round = allocator.allocate(0);
    let both = BTreeMap::from([("n1".to_owned(), 2), ("n2".to_owned(), 2)]);
    assert_eq!(tasks(&round), both);
    let offered = round[0].request.as_ref().unwrap();
    assert_eq!(offered.checked, with("zone:WITH:cache", 1).constraints);
    recover(&mut allocator, &round, None, 0);
    run(&mut allocator, "n1", "cache", 0);
    assert_eq!(allocator.allocate(0), []);
}

#[test]
fn task_avoids_agents_with_another_one() {
    let mut allocator = allocator([("services", "*")]);
    add_with(&mut allocator, "n1", "cpus:8", "");
    add_with(&mut allocator, "n2", "cpus:8", "");
    run(&mut allocator, "n1", "batch", 3);
    set(&mut allocator, "services", [with("hostname:WITHOUT:batch", 1)]);
    let round = allocator.allocate(0);
    assert_eq!(tasks(&round), BTreeMap::from([("n2".into(), 1)]));
    set(&mut allocator, "services", [with("hostname:WITHOUT:web", 9)]);
    let round = allocator.allocate(0);
    let one_each = BTreeMap::from([("n1".to_owned(), 1), ("n2".to_owned(), 1)]);
    assert_eq!(tasks(&round), one_each, "it can exclude others of its kind");
}

/// Launches or declines everything in an offer, and reports the running tasks.
fn answer(allocator: &mut Allocator, offer: &Allocation, launch: bool, now_ms: u64) {
    let launched = offer.request.as_ref().unwrap().count;
    let filters = Filters::default();
    let command = if launch {
        use_all(offer, launched, filters)
    } else {
        Command::DeclineOffer(offer.clone(), filters)
    };
    allocator.apply(command, now_ms);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// `web` never gets room on an agent where `batch` runs or was offered room, in whatever order both are requested.
    #[test]
    fn excluded_tasks_do_not_start_together(
        seed in any::<u64>(),
        agents in vec(1u64..9, 1..8),
        steps in vec((0u32..9, 0u32..9, any::<bool>()), 1..12),
    ) {
        let mut allocator = Allocator::new(Options { seed, ..Options::default() });
        for name in ["services", "jobs"] {
            let entry = allocator::FrameworkEntry::new(framework(name), [role("*")]);
            allocator.add_framework(entry);
        }
        for (number, cpus) in agents.iter().enumerate() {
            add_with(&mut allocator, &format!("n{number}"), &format!("cpus:{cpus}"), "");
        }
        let mut batch: BTreeMap<String, u32> = BTreeMap::new();
        for (step, (webs, batches, launch)) in steps.into_iter().enumerate() {
            let now_ms = step as u64 * 100_000;
            set(&mut allocator, "services", [with("hostname:WITHOUT:batch", webs)]);
            set(&mut allocator, "jobs", [request("job batch", "cpus:1", batches)]);
            let round = allocator.allocate(now_ms);
            prop_assert_eq!(allocator.allocate_all(now_ms), vec![]);
            let mut before: BTreeSet<String> = batch.keys().cloned().collect();
            for offer in &round {
                let is_batch = offer.framework == framework("jobs");
                let host = offer.agent.to_string();
                prop_assert!(is_batch || !before.contains(&host), "{} is excluded", host);
                if is_batch {
                    before.insert(host.clone());
                }
                if is_batch && launch {
                    let count = batch.entry(host.clone()).or_default();
                    *count += offer.request.as_ref().unwrap().count;
                    run(&mut allocator, &host, "batch", *count);
                }
                answer(&mut allocator, offer, launch, now_ms);
            }
        }
    }
}
