//! Frameworks that request resources for their tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use allocator::{
    AgentCheck, AgentEntry, Allocation, Allocator, Command, FrameworkEntry, Maintenance, Obstacle,
    Options, RequestEntry, Traits,
};
use proptest::collection::vec;
use proptest::prelude::*;
use types::{AgentInfo, Constraint, Filters, Priority, TaskRequest};

use crate::helpers::*;

pub(crate) fn request(name: &str, need: &str, count: u32) -> TaskRequest {
    TaskRequest::new(name, resources(need), count)
}

pub(crate) fn set(
    allocator: &mut Allocator,
    name: &str,
    requests: impl IntoIterator<Item = TaskRequest>,
) {
    let requests = requests.into_iter().map(RequestEntry::from);
    allocator.set_requests(&framework(name), requests.collect());
}

/// Adds an agent with attributes. Its hostname is its name.
pub(crate) fn add_with(allocator: &mut Allocator, name: &str, total: &str, attributes: &str) {
    let info = AgentInfo {
        attributes: attributes.parse().unwrap(),
        ..AgentInfo::new(name, 5051, resources(total))
    };
    allocator.add_agent(AgentEntry {
        traits: Traits::from(&info),
        ..AgentEntry::new(agent(name), info.resources)
    });
}

/// Checks all agents for a request that is not sent.
fn check(allocator: &mut Allocator, name: &str, entry: RequestEntry) -> Vec<AgentCheck> {
    allocator.outlooks(vec![(framework(name), entry)], 0, 0).remove(0).agents
}

fn use_offer(allocator: &mut Allocator, offer: &Allocation, launched: u32, now_ms: u64) {
    let per_task = offer.request.as_ref().unwrap().count;
    let rest = match launched == per_task {
        true => Allocation { resources: resources("{}"), ..offer.clone() },
        false => offer.clone(), // good enough: the tests look at the number of tasks
    };
    let used = Command::UseOffer { rest, launched, filters: Filters::default() };
    allocator.apply(used, now_ms);
}

/// Returns the number of tasks that each agent gets in a round.
pub(crate) fn tasks(round: &[Allocation]) -> BTreeMap<String, u32> {
    let mut tasks = BTreeMap::new();
    for offer in round {
        let count = offer.request.as_ref().unwrap().count;
        *tasks.entry(offer.agent.to_string()).or_insert(0) += count;
    }
    tasks
}

/// The benchmark `MultiFrameworkAllocations` of Apache Mesos, with frameworks that say what they need.
#[test]
fn all_requested_tasks_are_placed_in_one_round() {
    let mut allocator = Allocator::new(Options::default());
    for number in 0..80 {
        add_agent(&mut allocator, &format!("a{number}"), "cpus:64;mem:488000");
    }
    let kinds = [
        (4, "a", 4_000, "cpus:0.07;mem:400"),
        (500, "b", 5, "cpus:0.1;mem:4000"),
        (50, "c", 20, "cpus:1;mem:1000"),
    ];
    for (frameworks, of_role, tasks, need) in kinds {
        for number in 0..frameworks {
            let id = framework(&format!("{of_role}{number}"));
            allocator.add_framework(FrameworkEntry::new(id.clone(), [role(of_role)]));
            let request = TaskRequest { role: role(of_role), ..request("tasks", need, tasks) };
            allocator.set_requests(&id, vec![request.into()]);
        }
    }
    let round = allocator.allocate(0);
    assert_eq!(tasks(&round).values().sum::<u32>(), 4 * 4_000 + 500 * 5 + 50 * 20);
    assert_eq!(allocator.allocate_all(0), []);
    allocator.assert_consistent();
}

#[test]
fn framework_is_offered_what_its_tasks_need() {
    let mut allocator = allocator([("jobs", "*"), ("silent", "*")]);
    set(&mut allocator, "jobs", []);
    add_agent(&mut allocator, "a", "cpus:8;mem:100");
    let round = allocator.allocate(0);
    assert_eq!(lines(&round), ["silent gets cpus:8; mem:100 of a for *"]);
    allocator.deactivate_framework(&framework("silent"));
    recover(&mut allocator, &round, None, 0);
    assert_eq!(allocator.allocate_all(0), []);
    set(
        &mut allocator,
        "jobs",
        [request("big", "cpus:9", 1), request("small", "cpus:2;mem:30", 9)],
    );
    let round = allocator.allocate(0);
    assert_eq!(lines(&round), ["jobs gets cpus:6; mem:90 of a for *"]);
    let offered = round[0].request.clone().unwrap();
    assert_eq!((offered.request.as_str(), offered.count), ("small", 3));
}

#[test]
fn open_offers_are_subtracted_from_newer_lists() {
    let mut allocator = allocator([("jobs", "*")]);
    add_agent(&mut allocator, "a", "cpus:3");
    set(&mut allocator, "jobs", [request("job 1", "cpus:1", 5)]);
    let round = allocator.allocate(0);
    assert_eq!(tasks(&round), BTreeMap::from([("a".into(), 3)]));
    add_agent(&mut allocator, "b", "cpus:9");
    // The first job has been launched, and the same request has the name of the next one.
    set(&mut allocator, "jobs", [request("job 2", "cpus:1", 5)]);
    let second = allocator.allocate(0);
    assert_eq!(tasks(&second), BTreeMap::from([("b".into(), 2)]));
    use_offer(&mut allocator, &round[0], 3, 0);
    use_offer(&mut allocator, &second[0], 2, 0);
    assert_eq!(allocator.allocate_all(0), [], "everything is launched");
}

#[test]
fn declined_agent_is_skipped_for_longer_each_time() {
    let mut allocator = allocator([("jobs", "*")]);
    add_agent(&mut allocator, "a", "cpus:4");
    set(&mut allocator, "jobs", [request("job 1", "cpus:1", 1)]);
    let mut now_ms = 0;
    let filters = Filters::refuse(Duration::from_secs(5));
    for wait_ms in [5_000, 10_000, 20_000] {
        let round = allocator.allocate(now_ms);
        assert_eq!(round.len(), 1);
        allocator.apply(Command::DeclineOffer(round[0].clone(), filters), now_ms);
        assert_eq!(allocator.allocate_all(now_ms + wait_ms - 1), []);
        now_ms += wait_ms;
        assert_eq!(allocator.next_expiry_ms(), Some(now_ms));
    }
    let round = allocator.allocate(now_ms);
    allocator.apply(Command::DeclineOffer(round[0].clone(), filters), now_ms);
    set(&mut allocator, "jobs", [request("job 1", "cpus:1", 2)]);
    assert_eq!(allocator.allocate(now_ms).len(), 1, "there is a new task");
}

#[test]
fn declined_task_is_offered_room_on_another_agent() {
    let mut allocator = allocator([("jobs", "*")]);
    set(&mut allocator, "jobs", [request("job", "cpus:1", 1)]);
    add_agent(&mut allocator, "a", "cpus:1");
    add_agent(&mut allocator, "b", "cpus:1");
    let first = allocator.allocate(0);
    assert_eq!(first.len(), 1);
    let declined = Command::DeclineOffer(first[0].clone(), Filters::default());
    allocator.apply(declined, 0);
    let second = allocator.allocate(0);
    assert_eq!(second.len(), 1);
    assert_ne!(second[0].agent, first[0].agent);
}

#[test]
fn task_gets_another_agent_when_the_constraint_allows_it_again() {
    let mut allocator = allocator([("jobs", "*")]);
    add_with(&mut allocator, "a", "cpus:1", "zone:z1");
    add_with(&mut allocator, "b", "cpus:1", "zone:z1");
    let mut tasks = request("job", "cpus:1", 1);
    tasks.constraints = vec!["zone:MAX_PER:1".parse().unwrap()];
    let with = |running: BTreeMap<_, _>| RequestEntry { running, ..tasks.clone().into() };
    let before = with([(agent("a"), 1)].into());
    allocator.set_requests(&framework("jobs"), vec![before]);
    assert_eq!(allocator.allocate(0), []);
    allocator.set_requests(&framework("jobs"), vec![with(BTreeMap::new())]);
    assert_eq!(allocator.allocate(0).len(), 1);
}

#[test]
fn tasks_are_spread_over_agents_that_have_none() {
    let mut allocator = allocator([("services", "*")]);
    for name in ["a", "b", "c"] {
        add_agent(&mut allocator, name, "cpus:64");
    }
    let spread = |count| TaskRequest { spread: true, ..request("app /web", "cpus:1", count) };
    let running = RequestEntry { running: BTreeMap::from([(agent("a"), 2)]), ..spread(5).into() };
    allocator.set_requests(&framework("services"), vec![running]);
    let round = allocator.allocate(0);
    let placed = tasks(&round);
    assert_eq!(placed.values().sum::<u32>(), 5);
    assert!(placed.get("a").is_none_or(|more| *more == 1), "{placed:?}");
    assert!(placed["b"] >= 2 && placed["c"] >= 2, "{placed:?}");
    assert_eq!(round.len(), placed.len(), "each agent is offered once");
}

#[test]
fn constraints_decide_which_agents_are_offered() {
    let mut allocator = allocator([("jobs", "*")]);
    add_with(&mut allocator, "n1", "cpus:8", "rack:r1");
    add_with(&mut allocator, "n2", "cpus:8", "rack:r2");
    let with = |constraint: &str, count| TaskRequest {
        constraints: vec![constraint.parse().unwrap()],
        ..request("job 1", "cpus:1", count)
    };
    set(&mut allocator, "jobs", [with("rack:IS:r2", 3)]);
    let round = allocator.allocate(0);
    assert_eq!(tasks(&round), BTreeMap::from([("n2".into(), 3)]));
    set(&mut allocator, "jobs", [with("hostname:UNIQUE", 5)]);
    let round = allocator.allocate(0);
    assert_eq!(tasks(&round), BTreeMap::from([("n1".into(), 1), ("n2".into(), 1)]));
    let running = RequestEntry {
        running: BTreeMap::from([(agent("n1"), 2), (agent("n2"), 1)]),
        ..with("rack:MAX_PER:2", 5).into()
    };
    allocator.set_requests(&framework("jobs"), vec![running]);
    let round = allocator.allocate(0);
    assert_eq!(tasks(&round), BTreeMap::from([("n2".into(), 1)]));
}

#[test]
fn check_names_everything_that_keeps_a_task_from_an_agent() {
    let mut allocator = allocator([("jobs", "*"), ("other", "*")]);
    add_with(&mut allocator, "other-rack", "cpus:8", "rack:r1");
    add_with(&mut allocator, "small", "cpus:1", "rack:r2");
    add_with(&mut allocator, "reserved", "cpus:1;cpus(db):9", "rack:r2");
    add_with(&mut allocator, "drained", "cpus:8", "rack:r1");
    let ports = TaskRequest { ports: 3, ..request("job 2", "cpus:1", 1) };
    add_with(&mut allocator, "few-ports", "cpus:8;ports:[1-2]", "rack:r1");
    let checks = check(&mut allocator, "jobs", ports.into());
    let few = checks.iter().find(|it| it.agent == agent("few-ports"));
    assert_eq!(few.unwrap().obstacles, BTreeSet::from([Obstacle::TooSmall]));
    allocator.remove_agent(&agent("few-ports"));
    add_with(&mut allocator, "free", "cpus:8", "rack:r2");
    allocator.deactivate_agent(&agent("drained"));
    allocator.add_agent(AgentEntry {
        used: used("other", "*", "cpus:7"),
        ..AgentEntry::new(agent("full"), resources("cpus:8"))
    });
    let entry = RequestEntry::from(TaskRequest {
        constraints: vec!["rack:UNLIKE:r1".parse().unwrap()],
        ..request("job 1", "cpus:2", 1)
    });
    let checks = check(&mut allocator, "jobs", entry.clone());
    let checks = checks.into_iter().map(|it| (it.agent.to_string(), it));
    let checks: BTreeMap<_, _> = checks.collect();
    for (name, obstacles) in [
        ("other-rack", vec![Obstacle::Constraint(Some(0))]),
        ("small", vec![Obstacle::TooSmall]),
        ("reserved", vec![Obstacle::Reserved]),
        ("drained", vec![Obstacle::Inactive, Obstacle::Constraint(Some(0))]),
        ("full", vec![Obstacle::Full]),
        ("free", vec![]),
    ] {
        assert_eq!(checks[name].obstacles, BTreeSet::from_iter(obstacles), "{name}");
    }
}

#[test]
fn removed_agent_causes_no_more_rounds() {
    let mut allocator = allocator([("jobs", "*")]);
    add_agent(&mut allocator, "a", "cpus:4");
    set(&mut allocator, "jobs", [request("job 1", "cpus:1", 1)]);
    let offer = allocator.allocate(0).remove(0);
    let filters = Filters::refuse(Duration::from_secs(5));
    allocator.apply(Command::DeclineOffer(offer, filters), 0);
    let planned = Maintenance { begins_ms: 3_000, ends_ms: Some(4_000) };
    allocator.set_maintenance(&agent("a"), Some(planned), 0);
    assert_eq!(allocator.next_expiry_ms(), Some(4_000));
    allocator.remove_agent(&agent("a"));
    assert_eq!(allocator.next_expiry_ms(), None);
}

#[test]
fn check_names_quotas() {
    let mut allocator = allocator([("jobs", "a")]);
    add_agent(&mut allocator, "n", "cpus:8");
    let entry =
        RequestEntry::from(TaskRequest { role: role("a"), ..request("job 1", "cpus:4", 1) });
    let cpus = |cpus: u64| format!("cpus:{cpus}").parse::<types::ResourceQuantities>().unwrap();
    let mut under = |of_role: &str, quota: types::Quota| {
        allocator.set_quotas([(role(of_role), quota)]);
        let checks = check(&mut allocator, "jobs", entry.clone());
        allocator.set_quotas([(role(of_role), types::Quota::default())]);
        checks[0].obstacles.clone()
    };
    let limit =
        types::ResourceLimits::new().with(types::ResourceName::CPUS, types::Scalar::from_units(3));
    let limited = types::Quota { limits: limit, ..types::Quota::default() };
    let guaranteed = types::Quota { guarantees: cpus(5), ..types::Quota::default() };
    assert_eq!(under("a", limited), BTreeSet::from([Obstacle::Limit]));
    assert_eq!(under("b", guaranteed.clone()), BTreeSet::from([Obstacle::Guaranteed]));
    assert_eq!(under("a", guaranteed), BTreeSet::new());
}

#[test]
fn quotas_have_to_allow_all_tasks_of_a_gang() {
    let mut allocator = allocator([("mpi", "a")]);
    add_agent(&mut allocator, "n1", "cpus:4");
    add_agent(&mut allocator, "n2", "cpus:3;cpus(a):1");
    let gang =
        |count| TaskRequest { role: role("a"), gang: true, ..request("ranks", "cpus:2", count) };
    let mut room = |of_role: &str, quota: &types::Quota, count| {
        allocator.set_quotas([(role(of_role), quota.clone())]);
        let plan = allocator.plan(framework("mpi"), gang(count).into(), 0).plan;
        allocator.set_quotas([(role(of_role), types::Quota::default())]);
        plan.now.iter().map(|(_, tasks)| tasks).sum::<u32>()
    };
    let cpus = types::Scalar::from_units;
    let limits = types::ResourceLimits::new().with(types::ResourceName::CPUS, cpus(8));
    let limited = types::Quota { limits, ..types::Quota::default() };
    let guaranteed =
        types::Quota { guarantees: "cpus:1".parse().unwrap(), ..types::Quota::default() };
    // The reservation counts towards the limit, and can be used beyond it.
    assert_eq!(room("a", &limited, 4), 4);
    assert_eq!((room("b", &guaranteed, 3), room("b", &guaranteed, 4)), (3, 0));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// A check finds room on exactly the agents that a round offers.
    #[test]
    fn check_agrees_with_the_next_round(
        seed in any::<u64>(),
        agents in vec((0u64..6, 0u64..6, 0usize..3, any::<bool>()), 1..12),
        need in (1u64..4, 0u64..3),
        rack in 0usize..3,
        limit in 0u64..12,
    ) {
        let mut allocator = Allocator::new(Options { seed, ..Options::default() });
        allocator.add_framework(FrameworkEntry::new(framework("jobs"), [role("a")]));
        for (number, (cpus, ports, rack, active)) in agents.into_iter().enumerate() {
            let total = format!("cpus:{cpus};ports:[1-{}]", ports + 1);
            add_with(&mut allocator, &format!("n{number}"), &total, &format!("rack:r{rack}"));
            if !active {
                allocator.deactivate_agent(&agent(&format!("n{number}")));
            }
        }
        let limits = types::ResourceLimits::new();
        let limits = limits.with(types::ResourceName::CPUS, types::Scalar::from_units(limit));
        let quota = types::Quota { limits, ..types::Quota::default() };
        allocator.set_quotas([(role("a"), quota)]);
        let gang = TaskRequest {
            role: role("a"),
            ports: need.1 as u32,
            constraints: vec![format!("rack:UNLIKE:r{rack}").parse().unwrap()],
            ..request("job 1", &format!("cpus:{}", need.0), 1)
        };
        let entry = RequestEntry::from(gang);
        let checks = check(&mut allocator, "jobs", entry.clone());
        let suitable = checks.iter().filter(|check| check.obstacles.is_empty());
        let suitable: BTreeSet<_> = suitable.map(|check| check.agent.clone()).collect();
        allocator.set_requests(&framework("jobs"), vec![entry]);
        let round = allocator.allocate(0);
        prop_assert_eq!(round.len(), usize::from(!suitable.is_empty()));
        prop_assert!(round.iter().all(|offer| suitable.contains(&offer.agent)));
    }

    /// Right after a round, no other agent has room for a task that waits, and a full round offers nothing.
    #[test]
    fn round_leaves_no_room_for_waiting_tasks(
        seed in any::<u64>(),
        agents in vec((1u64..6, 0usize..3), 1..7),
        wanted in vec((0usize..3, 1u64..4, 0u32..6, 0usize..3, 0usize..6), 1..7),
        ended in vec(any::<usize>(), 0..5),
    ) {
        let mut allocator = Allocator::new(Options { seed, ..Options::default() });
        for name in ["a", "b", "c"] {
            allocator.add_framework(FrameworkEntry::new(framework(name), [role("*")]));
        }
        for (number, (cpus, rack)) in agents.into_iter().enumerate() {
            let name = format!("n{number}");
            add_with(&mut allocator, &name, &format!("cpus:{cpus}"), &format!("rack:r{rack}"));
        }
        let constraints = ["rack:IS:r1", "hostname:UNIQUE", "rack:MAX_PER:2", "rack:UNLIKE:r2"];
        let mut requests: BTreeMap<&str, Vec<TaskRequest>> = BTreeMap::new();
        for (number, (owner, cpus, count, priority, constraint)) in wanted.into_iter().enumerate() {
            let constraint = constraints.get(constraint).map(|it| it.parse().unwrap());
            let request = TaskRequest {
                constraints: constraint.into_iter().collect(),
                priority: [Priority::Low, Priority::Normal, Priority::High][priority],
                ..request(&format!("job {number}"), &format!("cpus:{cpus}"), count)
            };
            requests.entry(["a", "b", "c"][owner]).or_default().push(request);
        }
        for name in ["a", "b", "c"] {
            set(&mut allocator, name, requests.get(name).cloned().unwrap_or_default());
        }
        let mut offers = allocator.allocate(0);
        for which in ended {
            if !offers.is_empty() {
                let offer = offers.swap_remove(which % offers.len());
                allocator.apply(Command::Recover(offer), 0);
                offers.extend(allocator.allocate(0));
            }
        }
        prop_assert_eq!(allocator.allocate_all(0), vec![]);
        for (name, request) in requests.iter().flat_map(|(name, all)| all.iter().map(move |it| (*name, it))) {
            let own = offers.iter().filter(|it| it.framework == framework(name));
            let own = own.filter(|it| it.request.as_ref().unwrap().request == request.name);
            let own: Vec<Allocation> = own.cloned().collect();
            let placed = tasks(&own);
            // A check does not count open offers as tasks.
            let compares = request.constraints.iter().any(Constraint::is_of_siblings);
            if placed.values().sum::<u32>() < request.count && !compares {
                let entry = RequestEntry::from(request.clone());
                for check in check(&mut allocator, name, entry.clone()) {
                    let offered = placed.get(check.agent.as_str()).copied().unwrap_or(0);
                    prop_assert!(offered > 0 || !check.obstacles.is_empty(), "{:?} fits: {:?}", request, check);
                }
            }
        }
    }
}
