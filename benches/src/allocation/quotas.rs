//! Rounds with quotas, and sorting of many roles.

use allocator::{AgentEntry, Allocator, FrameworkEntry, Options, Weight};
use types::{
    FrameworkId, Quota, ResourceLimits, ResourceName, ResourceQuantities, Resources, Role,
};

use super::{Line, agent_id, parse, recorder, time};

/// Resources of each agent.
const AGENT: &str = "cpus:2;mem:2048;disk:2048";

/// Creates an allocator with agents, and with one framework for each of these roles.
fn cluster(agents: usize, roles: impl Iterator<Item = Role>) -> Allocator {
    let mut allocator = Allocator::new(Options::default());
    for (number, role) in roles.enumerate() {
        let id = FrameworkId::new(format!("framework-{number}")).expect("a valid id");
        allocator.add_framework(FrameworkEntry::new(id, [role]));
    }
    for number in 0..agents {
        allocator.add_agent(AgentEntry::new(agent_id(number), parse(AGENT)));
    }
    allocator
}

fn role(name: String) -> Role {
    Role::new(name).expect("a valid role")
}

/// Guarantees resources to a role, which may not have more.
fn quota(text: &str) -> Quota {
    let guarantees: ResourceQuantities = text.parse().expect("valid amounts");
    let limit = |limits: ResourceLimits, (name, amount): (&ResourceName, _)| {
        limits.with(name.clone(), amount)
    };
    Quota { limits: guarantees.iter().fold(ResourceLimits::new(), limit), guarantees }
}

/// Five of six roles are guaranteed half of an agent, the others two agents.
pub(super) fn large_and_small((agents, roles): (usize, usize), lines: &mut Vec<Line>) {
    let mut record = recorder("LargeAndSmallQuota", agents, roles, lines);
    let names = || (0..roles).map(|number| role(format!("role-{number}")));
    let mut allocator = cluster(agents, names());
    let quotas = names().enumerate().map(|(number, role)| match number % 6 {
        5 => (role, quota("cpus:4;mem:4096;disk:4096")),
        _ => (role, quota("cpus:1;mem:1024;disk:1024")),
    });
    allocator.set_quotas(quotas);
    let (took, round) = time(|| allocator.allocate_all(0));
    record("round, all get their quotas", took, round.len(), "");
    let (took, round) = time(|| allocator.allocate_all(0));
    record("round without offers", took, round.len(), "");
}

/// The same offers without and with quotas: two agents for each role, which has two frameworks.
pub(super) fn with_and_without((agents, frameworks): (usize, usize), lines: &mut Vec<Line>) {
    let mut record = recorder("NonQuotaVsQuota", agents, frameworks, lines);
    let names = || (0..frameworks).map(|number| role(format!("role-{}", number / 2)));
    let (took, round) = time_round(&mut cluster(agents, names()));
    record("round without quotas", took, round, "");
    let mut allocator = cluster(agents, names());
    let whole_agents = names().map(|role| (role, quota("cpus:4;mem:4096;disk:4096")));
    allocator.set_quotas(whole_agents);
    let (took, round) = time_round(&mut allocator);
    record("round with quotas", took, round, "");
}

fn time_round(allocator: &mut Allocator) -> (std::time::Duration, usize) {
    let (took, round) = time(|| allocator.allocate_all(0));
    (took, round.len())
}

/// Sorts the frameworks of one role, and those of a tree of roles with ten levels.
pub(super) fn sort_clients((agents, clients): (usize, usize), lines: &mut Vec<Line>) {
    let mut record = recorder("Sorter", agents, clients, lines);
    let one = (0..clients).map(|_| Role::any());
    let tree = (0..clients).map(|number| {
        let levels = (0..10).map(|level| ((number >> level) & 1).to_string());
        role(levels.collect::<Vec<_>>().join("/"))
    });
    for (step, mut allocator) in
        [("sort one role", cluster(agents, one)), ("sort a tree of roles", cluster(agents, tree))]
    {
        allocator.allocate_all(0);
        let heavier = Weight::from_f64(2.0).expect("a valid weight");
        allocator.update_weights([(role("0".to_owned()), heavier)]);
        // Nothing is free, so the round only sorts.
        let (took, offers) = time(|| allocator.allocate(0));
        record(step, took, offers.len(), "");
    }
}

/// Adds, subtracts, compares and parses the resources of an agent, each `count` times.
pub(super) fn calculate((count, ranges): (usize, usize), lines: &mut Vec<Line>) {
    let mut record = recorder("Resources", count, ranges, lines);
    let ports = |first: usize| {
        let port = |number: usize| format!("{0}-{0}", first + 4 * number);
        (0..ranges).map(port).collect::<Vec<_>>().join(",")
    };
    let text = format!("{AGENT};gpus:1;ports:[{}]", ports(1_000));
    let (took, total) = time(|| {
        let mut total = Resources::new();
        (0..count).for_each(|_| total = parse(&text));
        total
    });
    record("parse", took, 0, "");
    let task = parse(&format!("cpus:0.1;mem:64;ports:[{}]", ports(1_002)));
    let (took, sum) = time(|| {
        let mut sum = total.clone();
        for _ in 0..count {
            sum += &task;
            sum -= &task;
        }
        sum
    });
    record("add and subtract", took, 0, "");
    let (took, contained) = time(|| (0..count).filter(|_| sum.contains(&total)).count());
    assert_eq!(contained, count, "nothing is lost");
    record("contains", took, 0, "");
}
