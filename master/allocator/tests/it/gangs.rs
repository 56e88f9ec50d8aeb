//! Tasks that start together.

use std::collections::BTreeMap;

use allocator::{Allocation, Allocator, Command, FrameworkEntry, Maintenance, Options};
use proptest::collection::vec;
use proptest::prelude::*;
use types::{Filters, Priority, Quota, ResourceLimits, ResourceName, Scalar, TaskRequest};

use crate::helpers::*;
use crate::requests::{request, set, tasks};

fn gang(cpus: u64, count: u32) -> TaskRequest {
    TaskRequest { gang: true, ..request("ranks", &format!("cpus:{cpus}"), count) }
}

#[test]
fn gang_gets_room_for_all_its_tasks_or_none() {
    let mut allocator = allocator([("mpi", "*"), ("jobs", "*")]);
    set(&mut allocator, "jobs", []);
    add_agent(&mut allocator, "a", "cpus:2");
    add_agent(&mut allocator, "b", "cpus:9");
    set(&mut allocator, "mpi", [gang(1, 12)]);
    assert_eq!(allocator.allocate(0), []);
    allocator.assert_consistent();
    set(&mut allocator, "mpi", [gang(1, 10)]);
    let round = allocator.allocate(0);
    let on_both = BTreeMap::from([("a".to_owned(), 1), ("b".to_owned(), 9)]);
    assert_eq!(tasks(&round), on_both, "few agents are better");
    assert_eq!(allocator.allocate_all(0), []);
}

#[test]
fn gang_that_its_constraints_exclude_takes_nothing() {
    let mut allocator = allocator([("first", "*"), ("jobs", "*")]);
    let of_rack =
        |rack: &str| TaskRequest { constraints: vec![rack.parse().unwrap()], ..gang(1, 4) };
    crate::requests::add_with(&mut allocator, "a", "cpus:4", "rack:r1");
    crate::requests::add_with(&mut allocator, "b", "cpus:4", "rack:r1");
    set(&mut allocator, "first", [of_rack("rack:MAX_PER:3")]);
    set(&mut allocator, "jobs", [request("job", "cpus:1", 8)]);
    let round = allocator.allocate(0);
    let all = BTreeMap::from([("a".to_owned(), 4), ("b".to_owned(), 4)]);
    assert_eq!(tasks(&round), all);
    assert!(round.iter().all(|offer| offer.framework == framework("jobs")));
    allocator.assert_consistent();
}

/// The time must not grow with the square of the number of machines.
#[test]
fn gang_for_one_machine_is_placed_on_a_large_cluster() {
    let mut allocator = allocator([("mpi", "*")]);
    let machines = 3_000;
    for number in 0..machines {
        let cpus = if number == machines / 2 { 4 } else { 3 };
        let name = format!("n{number}");
        crate::requests::add_with(&mut allocator, &name, &format!("cpus:{cpus}"), "");
    }
    let together = |count| TaskRequest {
        constraints: vec!["hostname:CLUSTER".parse().unwrap()],
        ..gang(1, count)
    };
    set(&mut allocator, "mpi", [together(5)]);
    assert_eq!(allocator.allocate(0), []);
    set(&mut allocator, "mpi", [together(4)]);
    let round = allocator.allocate(0);
    assert_eq!(tasks(&round), BTreeMap::from([("n1500".into(), 4)]));
}

#[test]
fn gang_is_spread_evenly() {
    let mut allocator = allocator([("mpi", "*")]);
    crate::requests::add_with(&mut allocator, "a", "cpus:8", "rack:r1");
    crate::requests::add_with(&mut allocator, "b", "cpus:8", "rack:r2");
    let even = TaskRequest { constraints: vec!["rack:GROUP_BY:2".parse().unwrap()], ..gang(1, 6) };
    set(&mut allocator, "mpi", [even]);
    let round = allocator.allocate(0);
    let both = BTreeMap::from([("a".to_owned(), 3), ("b".to_owned(), 3)]);
    assert_eq!(tasks(&round), both);
}

#[test]
fn gang_finds_the_rack_that_has_room_for_all_its_tasks() {
    let mut allocator = allocator([("mpi", "*")]);
    for (name, cpus, rack) in [("a", 9, "r1"), ("b", 6, "r2"), ("c", 6, "r2")] {
        let total = format!("cpus:{cpus}");
        crate::requests::add_with(&mut allocator, name, &total, &format!("rack:{rack}"));
    }
    let together =
        TaskRequest { constraints: vec!["rack:CLUSTER".parse().unwrap()], ..gang(1, 12) };
    set(&mut allocator, "mpi", [together]);
    let round = allocator.allocate(0);
    let both = BTreeMap::from([("b".to_owned(), 6), ("c".to_owned(), 6)]);
    assert_eq!(tasks(&round), both);
}

#[test]
fn large_gang_gets_one_offer_of_each_agent() {
    let mut allocator = allocator([("mpi", "*")]);
    crate::requests::add_with(&mut allocator, "a", "cpus:700", "rack:r1");
    crate::requests::add_with(&mut allocator, "b", "cpus:900", "rack:r2");
    let even =
        TaskRequest { constraints: vec!["rack:GROUP_BY:2".parse().unwrap()], ..gang(1, 1_000) };
    set(&mut allocator, "mpi", [even]);
    let round = allocator.allocate(0);
    let counts: Vec<u32> = round.iter().map(|it| it.request.as_ref().unwrap().count).collect();
    assert_eq!(counts, [500, 500]);
}

#[test]
fn gang_uses_reservations_where_its_quota_is_too_small() {
    for (agents, limit, cpus, count, rule) in [
        (&["cpus:1;cpus(mpi):2", "cpus:2"][..], 3, 1, 2, Some("hostname:UNIQUE")),
        (&["cpus:2;cpus(mpi):1", "cpus:2;cpus(mpi):1"], 4, 2, 2, None),
        (&["cpus:4", "cpus:4", "cpus(mpi):1"], 3, 1, 3, None),
        (&["cpus:2", "cpus:1;cpus(mpi):1", "cpus:4", "cpus:4"], 10, 2, 5, None),
    ] {
        let mut allocator = allocator([("mpi", "mpi")]);
        for (number, total) in agents.iter().enumerate() {
            crate::requests::add_with(&mut allocator, &format!("n{number}"), total, "");
        }
        let limits = ResourceLimits::new().with(ResourceName::CPUS, Scalar::from_units(limit));
        allocator.set_quotas([(role("mpi"), Quota { limits, ..Quota::default() })]);
        let constraints = rule.iter().map(|rule| rule.parse().unwrap()).collect();
        set(
            &mut allocator,
            "mpi",
            [TaskRequest { role: role("mpi"), constraints, ..gang(cpus, count) }],
        );
        assert_eq!(tasks(&allocator.allocate(0)).values().sum::<u32>(), count, "{agents:?}");
        allocator.assert_consistent();
    }
}

/// Launches all tasks that are offered in a round. Returns their resources.
fn launch(allocator: &mut Allocator, now_ms: u64) -> Vec<Allocation> {
    let round = allocator.allocate(now_ms);
    for offer in &round {
        let launched = offer.request.as_ref().unwrap().count;
        let Allocation { framework, role, agent, resources, .. } = offer.clone();
        let task =
            allocator::TaskEntry::new(framework, agent.as_str().parse().unwrap(), role, resources);
        allocator.add_task(&agent, task, now_ms);
        allocator.apply(use_all(offer, launched, Filters::default()), now_ms);
    }
    round
}

/// Constraints of the gangs in the test below.
const RULES: [&str; 8] = [
    "rack:IS:r0",
    "rack:UNLIKE:r1",
    "rack:CLUSTER",
    "rack:UNIQUE",
    "hostname:MAX_PER:2",
    "gpu:IS:a100",
    "hostname:WITHOUT:job",
    "hostname:WITH:cache",
];

/// Agents are kept for a gang only if it can start there when the other tasks on them have ended. If none are kept, it
/// cannot start even on an idle cluster.
fn check_kept_agents(
    seed: u64,
    agents: Vec<(u64, u64, u64, usize, u8)>,
    guarantees: (u64, u64),
    limit: Option<u64>,
    others: (u32, u32),
    ranks: (u64, u32, bool),
    rule: usize,
) -> Result<(), TestCaseError> {
    let has_reservations = agents.iter().any(|(_, own, ..)| *own > 0);
    let mut allocator = Allocator::new(Options { seed, ..Options::default() });
    for (name, of_role) in [("jobs", "*"), ("web", "web"), ("mpi", "mpi")] {
        allocator.add_framework(FrameworkEntry::new(framework(name), [role(of_role)]));
    }
    for (number, (cpus, own, reserved, rack, kind)) in agents.into_iter().enumerate() {
        let name = format!("n{number}");
        let total = format!("cpus:{cpus};cpus(mpi):{own};cpus(web):{reserved}");
        crate::requests::add_with(&mut allocator, &name, &total, &format!("rack:r{rack}"));
        let planned = Maintenance { begins_ms: 60_000, ends_ms: None };
        match kind {
            0 => allocator.deactivate_agent(&agent(&name)),
            1 => allocator.set_maintenance(&agent(&name), Some(planned), 0),
            _ => {}
        }
    }
    let quota = |guarantee: u64, limit: Option<u64>| Quota {
        guarantees: format!("cpus:{guarantee}").parse().unwrap(),
        limits: limit.map_or_else(ResourceLimits::new, |limit| {
            ResourceLimits::new().with(ResourceName::CPUS, Scalar::from_units(limit))
        }),
    };
    let own = quota(guarantees.1.min(limit.unwrap_or(9)), limit);
    allocator.set_quotas([(role("web"), quota(guarantees.0, None)), (role("mpi"), own)]);
    set(&mut allocator, "mpi", []);
    set(&mut allocator, "jobs", [request("job", "cpus:1", others.0)]);
    let web = TaskRequest { role: role("web"), ..request("web", "cpus:1", others.1) };
    set(&mut allocator, "web", [web]);
    let running = launch(&mut allocator, 0);
    set(&mut allocator, "jobs", []);
    set(&mut allocator, "web", []);
    let (cpus, count, is_low) = ranks;
    let wanted = TaskRequest {
        role: role("mpi"),
        constraints: RULES.get(rule).map(|rule| rule.parse().unwrap()).into_iter().collect(),
        priority: if is_low { Priority::Low } else { Priority::Normal },
        ..gang(cpus, count)
    };
    set(&mut allocator, "mpi", [wanted.clone()]);
    let begun = [allocator.allocate(0), allocator.allocate(10_000)].concat();
    if !begun.is_empty() {
        prop_assert_eq!(tasks(&begun).values().sum::<u32>(), count);
        return Ok(());
    }
    let outlook = allocator.outlooks(vec![(framework("mpi"), wanted.into())], 1, 10_000).remove(0);
    let (is_booked, kept) = (outlook.booking.is_some(), outlook.booking.unwrap_or_default().agents);
    // The end of a task of `web` can take its role below the guarantee, which comes before the booking.
    if running.iter().any(|task| task.role == role("web") && kept.contains(&task.agent)) {
        return Ok(());
    }
    for task in running.into_iter().filter(|task| kept.is_empty() || kept.contains(&task.agent)) {
        let ended = Allocation { request: None, ..task };
        allocator.apply(Command::Recover(ended), 11_000);
    }
    let started = tasks(&allocator.allocate_all(11_000)).values().sum::<u32>();
    // A gang that can use reservations needs fewer unreserved resources, so it may start although no agent is kept.
    if is_booked || !has_reservations {
        prop_assert_eq!(started, if is_booked { count } else { 0 }, "kept: {:?}", kept);
    }
    Ok(())
}

#[test]
fn gang_starts_on_kept_agents_of_which_one_has_its_reservation() {
    let agents = vec![(1, 2, 0, 0, 2), (2, 0, 2, 1, 2), (1, 2, 0, 0, 0), (1, 0, 0, 0, 2)];
    check_kept_agents(0, agents, (3, 0), Some(5), (3, 1), (1, 2, false), 3).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn agents_are_kept_for_gangs_that_can_start_there(
        seed in any::<u64>(),
        agents in vec((1u64..6, prop_oneof![9 => Just(0), 1 => 1u64..3], 0u64..3, 0usize..3, 0u8..8), 1..7),
        guarantees in (0u64..9, 0u64..9),
        limit in proptest::option::of(0u64..20),
        others in (0u32..20, 0u32..5),
        ranks in (1u64..4, 1u32..6, any::<bool>()),
        rule in 0usize..12,
    ) {
        check_kept_agents(seed, agents, guarantees, limit, others, ranks, rule)?;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_gang_is_ever_offered_a_part_of_its_room(
        seed in any::<u64>(),
        agents in vec(1u64..9, 1..8),
        steps in vec((1u64..4, 1u32..9, 0u32..6, any::<bool>()), 1..16),
    ) {
        let mut allocator = Allocator::new(Options { seed, ..Options::default() });
        for name in ["mpi", "jobs"] {
            allocator.add_framework(FrameworkEntry::new(framework(name), [role("*")]));
        }
        for (number, cpus) in agents.iter().enumerate() {
            add_agent(&mut allocator, &format!("n{number}"), &format!("cpus:{cpus}"));
        }
        for (step, (cpus, ranks, jobs, declines)) in steps.into_iter().enumerate() {
            let now_ms = step as u64 * 7_000;
            set(&mut allocator, "mpi", [gang(cpus, ranks)]);
            set(&mut allocator, "jobs", [request("job", "cpus:1", jobs)]);
            let round = allocator.allocate(now_ms);
            allocator.assert_consistent();
            let (gangs, others): (Vec<_>, Vec<_>) =
                round.into_iter().partition(|offer| offer.framework == framework("mpi"));
            let placed: u32 = tasks(&gangs).values().sum();
            prop_assert!([0, ranks].contains(&placed), "{} of {}", placed, ranks);
            for offer in gangs.into_iter().chain(others) {
                let command = if declines {
                    Command::DeclineOffer(offer, Filters::NONE)
                } else {
                    Command::Recover(offer)
                };
                allocator.apply(command, now_ms);
            }
        }
    }
}
