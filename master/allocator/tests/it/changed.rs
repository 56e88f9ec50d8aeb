//! A round only looks at agents that have changed. A round over all agents finds nothing more, apart from offers
//! to frameworks without requests that a planned round makes.

use allocator::{Allocation, Allocator, Command, FrameworkEntry, Options};
use proptest::collection::vec;
use proptest::prelude::*;
use types::{Filters, TaskRequest};

use crate::helpers::*;
use crate::requests::{add_with, request, set};

const CONSTRAINTS: [&str; 5] =
    ["rack:IS:r1", "rack:UNLIKE:r2", "hostname:UNIQUE", "rack:MAX_PER:2", "rack:GROUP_BY"];
/// Longest time for which an offer to a framework without requests is deferred, in milliseconds.
const DEFERRED_MS: u64 = 5_000;

/// Requests of a framework: cpus and memory of a task, number of tasks, constraint, and whether they are spread.
type Wanted = (u64, u64, u32, usize, bool);

fn requests(wanted: &[Wanted]) -> Vec<TaskRequest> {
    let wanted = wanted.iter().enumerate();
    let request = |(number, wanted): (usize, &Wanted)| {
        let (cpus, mem, count, constraint, spread) = wanted;
        let constraint = CONSTRAINTS.get(*constraint);
        TaskRequest {
            constraints: constraint.iter().map(|it| it.parse().unwrap()).collect(),
            spread: *spread,
            ..request(&format!("job {number}"), &format!("cpus:{cpus};mem:{mem}"), *count)
        }
    };
    wanted.map(request).collect()
}

/// Launches a part of the offers, and declines the others.
fn answer(allocator: &mut Allocator, offers: &[Allocation], now_ms: u64) {
    for (number, offer) in offers.iter().enumerate() {
        let filters = Filters::default();
        let command = if number % 3 == 0 {
            Command::DeclineOffer(offer.clone(), filters)
        } else {
            let launched = offer.request.as_ref().map_or(1, |tasks| tasks.count);
            use_all(offer, launched, filters)
        };
        allocator.apply(command, now_ms);
    }
}

/// Agents have cpus, memory and a rack. Each step replaces the requests of a framework. `has_silent`: the first
/// framework sends none.
fn check(
    seed: u64,
    agents: &[(u64, u64, usize)],
    steps: &[(usize, Vec<Wanted>)],
    has_silent: bool,
) {
    run(seed, agents, steps, has_silent, |allocator, step, now_ms| {
        let deferred = allocator.allocate_all(now_ms);
        assert!(deferred.iter().all(|it| it.request.is_none()), "{deferred:?}");
        if deferred.is_empty() {
            return;
        }
        // Repeats the steps, with the planned rounds in place of the last round over all agents.
        run(seed, agents, &steps[..=step], has_silent, |allocator, repeated, mut now_ms| {
            if repeated < step {
                allocator.allocate_all(now_ms);
                return;
            }
            let until_ms = now_ms + DEFERRED_MS;
            while let Some(next_ms) = allocator.next_expiry_ms().filter(|it| *it <= until_ms) {
                now_ms = next_ms;
                allocator.allocate(now_ms);
                while allocator.has_candidates() {
                    allocator.allocate(now_ms);
                }
            }
            for missed in allocator.allocate_all(now_ms) {
                assert!(deferred.iter().all(|it| it.agent != missed.agent), "{missed:?}");
            }
        });
    });
}

/// Runs the steps. Calls `inspect` with the number and time of each, before its offers are answered.
fn run(
    seed: u64,
    agents: &[(u64, u64, usize)],
    steps: &[(usize, Vec<Wanted>)],
    has_silent: bool,
    inspect: impl Fn(&mut Allocator, usize, u64),
) {
    let mut allocator = Allocator::new(Options { seed, ..Options::default() });
    for name in 0..4 {
        let entry = FrameworkEntry::new(framework(&format!("f{name}")), [role("*")]);
        allocator.add_framework(entry);
        if name > 0 || !has_silent {
            set(&mut allocator, &format!("f{name}"), []);
        }
    }
    for (number, (cpus, mem, rack)) in agents.iter().enumerate() {
        let total = format!("cpus:{cpus};mem:{mem};ports:[1-9]");
        add_with(&mut allocator, &format!("n{number}"), &total, &format!("rack:r{rack}"));
    }
    for (step, (framework, wanted)) in steps.iter().enumerate() {
        let now_ms = step as u64 * 3_000;
        if *framework > 0 || !has_silent {
            let wanted = requests(wanted);
            let wanted = wanted.into_iter().filter(|it| !it.need.is_empty());
            set(&mut allocator, &format!("f{framework}"), wanted);
        }
        let mut round = allocator.allocate(now_ms);
        // Frameworks without requests get the agents of bookings that have ended in a further round.
        if has_silent && allocator.has_candidates() {
            let further = allocator.allocate(now_ms);
            assert!(further.iter().all(|it| it.request.is_none()), "{further:?}");
            round.extend(further);
        }
        inspect(&mut allocator, step, now_ms);
        answer(&mut allocator, &round, now_ms);
    }
    allocator.assert_consistent();
}

#[test]
fn agent_of_an_ended_booking_is_offered_to_a_framework_without_requests() {
    let agents = [(1, 4, 1), (4, 1, 1), (4, 1, 1), (5, 5, 1)];
    let steps = [(2, vec![(2, 0, 1, 0, false), (0, 2, 3, 4, false)]), (0, vec![])];
    check(623_061_202_056_765_971, &agents, &steps, true);
}

#[test]
fn planned_round_reconsiders_a_withheld_agent() {
    let agents = [(2, 2, 1), (1, 0, 1), (1, 3, 1), (4, 2, 1)];
    let steps = [
        (1, vec![(0, 3, 1, 0, true), (3, 2, 1, 0, false)]),
        (1, vec![(0, 1, 2, 0, false)]),
        (2, vec![]),
        (1, vec![(0, 2, 2, 0, false)]),
    ];
    check(5_067_975_625_440_243_339, &agents, &steps, true);
}

#[test]
fn planned_round_offers_free_room_that_a_probe_has_booked() {
    let steps = [(1, vec![(2, 0, 1, 0, false)]), (0, vec![]), (1, vec![(0, 1, 1, 0, false)])];
    check(0, &[(2, 0, 1)], &steps, true);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn unchanged_agents_have_no_room_for_a_waiting_task(
        seed in any::<u64>(),
        agents in vec((0u64..6, 0u64..6, 1usize..4), 1..12),
        steps in vec((0usize..4, vec((0u64..4, 0u64..4, 0u32..5, 0usize..12, any::<bool>()), 0..4)), 1..8),
        has_silent in any::<bool>(),
    ) {
        check(seed, &agents, &steps, has_silent);
    }
}
