//! Tasks that start together.

use std::collections::BTreeMap;
use std::time::Duration;

use allocator::{Allocation, Allocator, Command, Ending, FrameworkEntry, Maintenance, Options};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use types::{
    Filters, Priority, Quota, ResourceLimits, ResourceName, ResourceQuantities, Scalar, TaskRequest,
};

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
fn part_of_a_gang_is_taken_back() {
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

/// A stream of small tasks that always fills the cluster.
fn fill(allocator: &mut Allocator, now_ms: u64) -> Vec<Allocation> {
    set(allocator, "jobs", [request("job", "cpus:1", 100)]);
    let round = allocator.allocate(now_ms);
    let (small, large): (Vec<_>, Vec<_>) =
        round.into_iter().partition(|offer| offer.framework == framework("jobs"));
    for offer in &small {
        let launched = offer.request.as_ref().unwrap().count;
        allocator.apply(use_all(offer, launched, Filters::default()), now_ms);
    }
    large
}

/// Runs a busy cluster on which one small task ends every second, until a gang starts. Returns after how many seconds.
fn seconds_until_gang_starts(gang_hold: Duration) -> Option<u64> {
    let mut allocator = Allocator::new(Options { gang_hold, ..Options::default() });
    for name in ["mpi", "jobs"] {
        allocator.add_framework(FrameworkEntry::new(framework(name), [role("*")]));
    }
    for number in 0..8 {
        add_agent(&mut allocator, &format!("n{number}"), "cpus:4");
    }
    fill(&mut allocator, 0);
    set(&mut allocator, "mpi", [gang(4, 2)]);
    for second in 1..200_u64 {
        // Each task runs for 32 seconds.
        let ended = agent(&format!("n{}", second % 8));
        let one = resources("cpus:1");
        allocator.recover(&framework("jobs"), &ended, &role("*"), &one, None, second * 1_000);
        let offers = fill(&mut allocator, second * 1_000);
        allocator.assert_consistent();
        if !offers.is_empty() {
            assert_eq!(tasks(&offers).values().sum::<u32>(), 2);
            return Some(second);
        }
    }
    None
}

#[test]
fn agents_are_kept_for_the_gang_that_has_waited_longest() {
    assert_eq!(seconds_until_gang_starts(Duration::ZERO), None);
    let seconds = seconds_until_gang_starts(Duration::from_secs(1_800));
    assert!(seconds.is_some_and(|seconds| (10..60).contains(&seconds)), "{seconds:?}");
}

#[test]
fn kept_agents_are_free_again_when_the_gang_is_withdrawn() {
    let mut allocator = allocator([("mpi", "*"), ("jobs", "*")]);
    add_agent(&mut allocator, "a", "cpus:4");
    set(&mut allocator, "jobs", [request("job", "cpus:3", 1)]);
    fill(&mut allocator, 0);
    set(&mut allocator, "mpi", [gang(4, 1)]);
    allocator.allocate(0);
    assert_eq!(allocator.next_expiry_ms(), Some(10_000));
    allocator.allocate(10_000);
    let ended = resources("cpus:4");
    allocator.recover(&framework("jobs"), &agent("a"), &role("*"), &ended, None, 11_000);
    set(&mut allocator, "mpi", []);
    let round = allocator.allocate(11_000);
    assert_eq!(tasks(&round), BTreeMap::from([("a".into(), 4)]));
}

/// Returns an allocator with two agents that are kept for a gang. The first one is free.
fn kept_for_gang() -> Allocator {
    let mut allocator = allocator([("mpi", "*"), ("jobs", "*"), ("web", "web")]);
    add_agent(&mut allocator, "a", "cpus:4;mem:4");
    add_agent(&mut allocator, "b", "cpus:4;mem:4");
    set(&mut allocator, "mpi", []);
    set(&mut allocator, "web", []);
    fill(&mut allocator, 0);
    set(&mut allocator, "jobs", []);
    set(&mut allocator, "mpi", [gang(4, 2)]);
    allocator.allocate(0);
    allocator.allocate(10_000);
    let (jobs, four) = (framework("jobs"), resources("cpus:4"));
    allocator.recover(&jobs, &agent("a"), &role("*"), &four, None, 11_000);
    allocator
}

#[test]
fn urgent_requests_do_not_wait_for_a_gang() {
    let mut allocator = kept_for_gang();
    let job = request("job", "cpus:1", 1);
    set(&mut allocator, "jobs", [job.clone()]);
    assert_eq!(allocator.allocate(11_000), []);
    let urgent = TaskRequest { priority: Priority::High, ..job };
    set(&mut allocator, "jobs", [urgent]);
    let round = allocator.allocate(11_000);
    assert_eq!(tasks(&round), BTreeMap::from([("a".into(), 1)]));
}

#[test]
fn guarantees_do_not_wait_for_a_gang() {
    let offered = |wanted: TaskRequest, limits: &str| {
        let mut allocator = kept_for_gang();
        let limits: ResourceQuantities = limits.parse().unwrap();
        let limits = limits.iter();
        let quota = Quota {
            guarantees: "cpus:2".parse().unwrap(),
            limits: limits
                .fold(ResourceLimits::new(), |all, (name, most)| all.with(name.clone(), most)),
        };
        allocator.set_quotas([(role("web"), quota)]);
        let wanted = TaskRequest { role: role("web"), ..wanted };
        set(&mut allocator, "web", [wanted]);
        tasks(&allocator.allocate(11_000)).remove("a")
    };
    let wanted = request("web", "cpus:1;mem:1", 4);
    assert_eq!(offered(wanted.clone(), "{}"), Some(2));
    assert_eq!(offered(wanted, "mem:1"), Some(1), "the limit of the role");
    let needs_more = gang(1, 4);
    assert_eq!(offered(needs_more, "{}"), None, "2 cpus are guaranteed");
}

#[test]
fn gang_without_enough_agents_keeps_none() {
    let mut allocator = kept_for_gang();
    set(&mut allocator, "jobs", [request("job", "cpus:1", 1)]);
    allocator.remove_agent(&agent("b"));
    assert_eq!(allocator.allocate(11_000), []);
    let round = allocator.allocate(20_000);
    assert_eq!(tasks(&round), BTreeMap::from([("a".into(), 1)]));
    add_agent(&mut allocator, "c", "cpus:4");
    let mut keeps_agents = |now_ms| {
        allocator.allocate(now_ms);
        let other = request("other", "cpus:1", 1).into();
        let checks = allocator.check_request(&framework("jobs"), &other, now_ms);
        checks.iter().any(|check| check.held_for.is_some())
    };
    assert!(!keeps_agents(29_999), "the next check is after 10 seconds");
    assert!(keeps_agents(30_000));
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
fn gang_that_its_constraints_exclude_keeps_no_agents() {
    let mut allocator = allocator([("mpi", "*"), ("jobs", "*")]);
    crate::requests::add_with(&mut allocator, "a", "cpus:4", "rack:r1");
    crate::requests::add_with(&mut allocator, "b", "cpus:4", "rack:r1");
    let apart = TaskRequest { constraints: vec!["rack:UNIQUE".parse().unwrap()], ..gang(1, 2) };
    set(&mut allocator, "jobs", []);
    set(&mut allocator, "mpi", [apart]);
    allocator.allocate(0);
    allocator.allocate(10_000);
    set(&mut allocator, "jobs", [request("job", "cpus:4", 2)]);
    assert_eq!(allocator.allocate(10_000).len(), 2);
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

/// An allocator whose agent never has room for a gang, because a task runs there without a time limit. Agents are kept for
/// 60 seconds at first.
fn blocked<const N: usize>(gangs: [&str; N]) -> Allocator {
    let mut allocator =
        Allocator::new(Options { gang_hold: Duration::from_secs(60), ..Options::default() });
    for name in gangs.into_iter().chain(["jobs"]) {
        allocator.add_framework(FrameworkEntry::new(framework(name), [role("*")]));
        set(&mut allocator, name, []);
    }
    add_agent(&mut allocator, "n", "cpus:4");
    set(&mut allocator, "jobs", [request("job", "cpus:1", 1)]);
    allocator.allocate(0);
    allocator
}

/// Runs rounds every second. Returns when the agent was kept for another framework than before, and for which one.
fn holders(allocator: &mut Allocator, seconds: u64) -> Vec<(u64, String)> {
    let mut holders = vec![(0, String::new())];
    for second in 0..seconds {
        let now_ms = second * 1_000;
        allocator.allocate(now_ms);
        let job = request("other", "cpus:1", 1).into();
        let check = allocator.check_request(&framework("jobs"), &job, now_ms).remove(0);
        let holder = check.held_for.map(|(framework, _)| framework.to_string());
        let holder = holder.unwrap_or_default();
        if holders.last().is_some_and(|(_, before)| *before != holder) {
            holders.push((second, holder));
        }
    }
    holders.split_off(1)
}

#[test]
fn agents_are_kept_twice_as_long_after_each_turn_in_vain() {
    let mut allocator = blocked(["mpi"]);
    set(&mut allocator, "mpi", [gang(4, 1)]);
    let (kept, free) = ("mpi".to_owned(), String::new());
    let expected =
        [(10, &kept), (70, &free), (130, &kept), (250, &free), (370, &kept), (610, &free)];
    let expected = expected.map(|(second, holder)| (second, holder.clone()));
    assert_eq!(holders(&mut allocator, 700), expected);
}

#[test]
fn gangs_take_turns_in_the_order_in_which_they_came() {
    let mut allocator = blocked(["a", "b", "c"]);
    for (second, name) in [(0, "b"), (1, "c"), (2, "a")] {
        set(&mut allocator, name, [gang(4, 1)]);
        allocator.allocate(second * 1_000);
    }
    let turns = holders(&mut allocator, 400);
    let turns: Vec<(u64, &str)> = turns.iter().map(|(at, name)| (*at, name.as_str())).collect();
    assert_eq!(turns, [(10, "b"), (70, "c"), (130, "a"), (190, "b"), (310, "c")]);
}

/// A cluster on which tasks with a time limit take whatever they are offered.
struct Busy {
    allocator: Allocator,
    /// Agent, end and latest end of each task, in seconds.
    running: Vec<(types::AgentId, u64, u64)>,
    /// Number of tasks on kept agents.
    early: usize,
}

impl Busy {
    /// Runs a second. `limits`: time limits of waiting tasks, in seconds. Returns offers for the gang.
    fn run(&mut self, second: u64, limits: &[u64]) -> Vec<Allocation> {
        let now_ms = second * 1_000;
        let freed = |agent: &types::AgentId| Allocation {
            framework: framework("jobs"),
            role: role("*"),
            agent: agent.clone(),
            resources: resources("cpus:1"),
            request: None,
        };
        for (agent, ..) in self.running.extract_if(.., |(_, end, _)| *end <= second) {
            self.allocator.apply(Command::Recover(freed(&agent)), now_ms);
        }
        let mut ending = BTreeMap::new();
        for (agent, _, latest) in &self.running {
            let on_agent = ending
                .entry(agent.clone())
                .or_insert_with(|| Ending { resources: resources("{}"), within_ms: 0 });
            on_agent.resources += &resources("cpus:1");
            on_agent.within_ms = on_agent.within_ms.max((latest - second) * 1_000);
        }
        self.allocator.apply(Command::SetEnding(ending), now_ms);
        let waiting = limits.iter().map(|limit| TaskRequest {
            time_limit: Some(Duration::from_secs(*limit)),
            ..request(&format!("job {limit}"), "cpus:1", 100)
        });
        set(&mut self.allocator, "jobs", waiting);
        let round = self.allocator.allocate(now_ms);
        self.allocator.assert_consistent();
        let (gang, others): (Vec<_>, Vec<_>) =
            round.into_iter().partition(|offer| offer.framework == framework("mpi"));
        for offer in others {
            let tasks = offer.request.clone().unwrap();
            self.early += usize::from(tasks.time_limit.is_some());
            let limit: u64 = tasks.request["job ".len()..].parse().unwrap();
            let task = (offer.agent.clone(), second + limit.div_ceil(2), second + limit);
            self.running.extend(std::iter::repeat_n(task, tasks.count as usize));
            let used = use_all(&offer, tasks.count, Filters::default());
            self.allocator.apply(used, now_ms);
        }
        gang
    }
}

/// Launches all tasks that are offered in a round. Returns their resources.
fn launch(allocator: &mut Allocator, now_ms: u64) -> Vec<Allocation> {
    let round = allocator.allocate(now_ms);
    for offer in &round {
        let launched = offer.request.as_ref().unwrap().count;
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

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    /// Agents are kept for a gang only if it can start there when the other tasks on them have ended. If none are kept, it
    /// cannot start even on an idle cluster.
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
        set(&mut allocator, "mpi", [wanted]);
        let begun = [allocator.allocate(0), allocator.allocate(10_000)].concat();
        if !begun.is_empty() {
            prop_assert_eq!(tasks(&begun).values().sum::<u32>(), count);
            return Ok(());
        }
        let checks = allocator.check_request(&framework("jobs"), &request("job", "cpus:1", 1).into(), 10_000);
        let kept = checks.into_iter().filter(|check| check.held_for.is_some());
        let kept: Vec<_> = kept.map(|check| check.agent).collect();
        for task in running.into_iter().filter(|task| kept.is_empty() || kept.contains(&task.agent)) {
            let ended = Allocation { request: None, ..task };
            allocator.apply(Command::Recover(ended), 11_000);
        }
        let started = tasks(&allocator.allocate_all(11_000)).values().sum::<u32>();
        // A gang that can use reservations needs fewer unreserved resources, so it may start although no agent is kept.
        if !kept.is_empty() || !has_reservations {
            prop_assert_eq!(started, if kept.is_empty() { 0 } else { count }, "kept: {:?}", kept);
        }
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

    /// Others may use the agents that are kept for a gang, but it starts when all tasks have ended that ran there at first.
    #[test]
    fn tasks_with_a_time_limit_do_not_delay_a_gang(
        seed in any::<u64>(),
        agents in 1u32..6,
        limits in btree_set(1u64..90, 1..4),
    ) {
        let limits: Vec<u64> = limits.into_iter().collect();
        let mut busy = Busy {
            allocator: Allocator::new(Options { seed, ..Options::default() }),
            running: Vec::new(),
            early: 0,
        };
        for name in ["mpi", "jobs"] {
            busy.allocator.add_framework(FrameworkEntry::new(framework(name), [role("*")]));
        }
        for number in 0..agents {
            add_agent(&mut busy.allocator, &format!("n{number}"), "cpus:2");
        }
        set(&mut busy.allocator, "mpi", []);
        busy.run(0, &limits);
        set(&mut busy.allocator, "mpi", [gang(2, agents)]);
        let last = 11 + limits.iter().max().unwrap();
        let started = (1..=last).find(|second| !busy.run(*second, &limits).is_empty());
        prop_assert!(started.is_some(), "not within {} seconds, {} early tasks", last, busy.early);
    }
}
