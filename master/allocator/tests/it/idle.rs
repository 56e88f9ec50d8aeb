//! Frameworks that have nothing to launch do not keep offers from others.

use std::collections::BTreeMap;

use allocator::{Allocation, Allocator, FrameworkEntry, Options};
use types::{FrameworkId, Resources};

use crate::helpers::*;

/// Maximum number of rounds until all tasks must run. Many more than it takes.
const MAX_ROUNDS: usize = 500;

/// Some equal frameworks.
struct Kind {
    count: usize,
    role: &'static str,
    /// Number of tasks that each framework runs.
    tasks: u32,
    /// Number of tasks that each framework launches from one offer.
    per_offer: u32,
    need: Resources,
}

/// Tasks that a framework has yet to launch.
struct Waiting {
    tasks: u32,
    per_offer: u32,
    need: Resources,
}

/// A cluster of 80 agents whose frameworks neither suppress nor filter offers.
struct Cluster {
    allocator: Allocator,
    waiting: BTreeMap<FrameworkId, Waiting>,
}

impl Cluster {
    fn new(kinds: &[Kind]) -> Cluster {
        let mut allocator = Allocator::new(Options::default());
        for number in 0..80 {
            add_agent(&mut allocator, &format!("a{number}"), "cpus:64;mem:488000");
        }
        let mut waiting = BTreeMap::new();
        for (number, kind) in kinds.iter().enumerate() {
            for member in 0..kind.count {
                let id = framework(&format!("f{number}-{member}"));
                allocator.add_framework(FrameworkEntry::new(id.clone(), [role(kind.role)]));
                let (tasks, per_offer) = (kind.tasks, kind.per_offer);
                let need = kind.need.clone();
                let of_framework = Waiting { tasks, per_offer, need };
                waiting.insert(id, of_framework);
            }
        }
        Cluster { allocator, waiting }
    }

    /// Launches what an offer has room for, and gives back the rest.
    fn answer(&mut self, offer: Allocation) {
        let Allocation { framework, role, agent, mut resources, .. } = offer;
        let waiting = self.waiting.get_mut(&framework).unwrap();
        let room = resources.count(&waiting.need);
        let launched = room.min(waiting.per_offer).min(waiting.tasks);
        waiting.tasks -= launched;
        if launched == 0 {
            self.allocator.offer_declined(&framework, &agent, &role, &resources);
        } else {
            self.allocator.offer_used(&framework, &agent, &role);
        }
        for _ in 0..launched {
            resources -= &waiting.need;
        }
        self.allocator.recover(&framework, &agent, &role, &resources, None, 0);
    }

    /// Runs rounds until all tasks run; returns the number of tasks that have yet to be launched.
    fn run(&mut self) -> u32 {
        for _ in 0..MAX_ROUNDS {
            for offer in self.allocator.allocate_all(0) {
                self.answer(offer);
            }
            if self.waiting.values().all(|waiting| waiting.tasks == 0) {
                break;
            }
        }
        self.allocator.assert_consistent();
        self.waiting.values().map(|waiting| waiting.tasks).sum()
    }
}

fn kinds(roles: [&'static str; 3]) -> [Kind; 3] {
    let kind = |role, count, tasks, per_offer, need| Kind {
        count,
        role,
        tasks,
        per_offer,
        need: resources(need),
    };
    [
        kind(roles[0], 4, 4_000, 100, "cpus:0.07;mem:400"),
        kind(roles[1], 500, 5, 1, "cpus:0.1;mem:4000"),
        kind(roles[2], 50, 20, 5, "cpus:1;mem:1000"),
    ]
}

#[test]
fn frameworks_that_decline_everything_do_not_starve_others() {
    for roles in [["*", "*", "*"], ["a", "b", "c"], ["a", "a/b", "a/b/c"]] {
        let mut cluster = Cluster::new(&kinds(roles));
        assert_eq!(cluster.run(), 0, "tasks never started in {roles:?}");
    }
}

#[test]
fn idle_framework_gets_offers_when_it_revives_or_is_alone() {
    let mut allocator = allocator([("busy", "*"), ("idle", "*")]);
    let give_back = |allocator: &mut Allocator, round: &[Allocation]| {
        for offer in round {
            let Allocation { framework: id, role, agent, resources, .. } = offer;
            if *id == framework("idle") {
                allocator.offer_declined(id, agent, role, resources)
            } else {
                allocator.offer_used(id, agent, role)
            }
        }
        recover(allocator, round, None, 0);
    };
    // The busy framework has the higher share, so that every grant by share alone goes to the idle one.
    add_agent(&mut allocator, "b", "cpus:4");
    let first = allocator.allocate(0);
    assert_eq!(lines(&first), ["busy gets cpus:4 of b for *"]);
    allocator.offer_used(&framework("busy"), &agent("b"), &role("*"));
    add_agent(&mut allocator, "a", "cpus:4");
    let mut offered = Vec::new();
    for _ in 0..6 {
        let round = allocator.allocate_all(0);
        offered.extend(round.iter().map(|offer| offer.framework.to_string()));
        give_back(&mut allocator, &round);
    }
    assert_eq!(offered, ["idle", "busy", "idle", "busy", "idle", "busy"]);

    allocator.revive(&framework("idle"), &roles([]));
    let round = allocator.allocate_all(0);
    assert_eq!(lines(&round), ["idle gets cpus:4 of a for *"]);
    give_back(&mut allocator, &round);
    allocator.deactivate_framework(&framework("busy"));
    for _ in 0..2 {
        let round = allocator.allocate_all(0);
        assert_eq!(lines(&round), ["idle gets cpus:4 of a for *"]);
        give_back(&mut allocator, &round);
    }
}

#[test]
fn framework_that_declined_small_offers_gets_large_ones() {
    let mut allocator = allocator([("busy", "*"), ("large", "*")]);
    let small = resources("cpus:2;mem:64");
    allocator.offer_declined(&framework("large"), &agent("a"), &role("*"), &small);
    add_agent(&mut allocator, "a", "cpus:8;mem:64");
    allocator.add_agent(allocator::AgentEntry {
        used: used("busy", "*", "cpus:1"),
        ..allocator::AgentEntry::new(agent("b"), resources("cpus:1"))
    });
    assert_eq!(lines(&allocator.allocate_all(0)), ["large gets cpus:8; mem:64 of a for *"]);
}

/// A framework that needs one particular agent, and starts each task when the one before has ended, declines all other
/// agents. So it counts as unlikely to use an offer.
#[test]
fn framework_that_needs_one_agent_starts_its_tasks_beside_idle_frameworks() {
    let mut cluster = Cluster::new(&[Kind {
        count: 500,
        role: "*",
        tasks: 0,
        per_offer: 0,
        need: resources("cpus:1"),
    }]);
    let (picky, host) = (framework("picky"), agent("a7"));
    let need = resources("cpus:1;mem:100");
    let entry = FrameworkEntry::new(picky.clone(), [role("*")]);
    cluster.allocator.add_framework(entry);
    let (mut tasks, mut rounds) = (50, 0);
    while tasks > 0 {
        rounds += 1;
        assert!(rounds <= 1_100, "{tasks} tasks have not started");
        for offer in cluster.allocator.allocate_all(0) {
            if offer.framework != picky {
                cluster.answer(offer);
                continue;
            }
            let Allocation { agent, role, resources, .. } = &offer;
            let allocator = &mut cluster.allocator;
            if *agent == host && tasks > 0 {
                tasks -= 1;
                allocator.offer_used(&picky, agent, role);
                let rest = resources - &need;
                allocator.recover(&picky, agent, role, &rest, None, 0);
                allocator.recover(&picky, agent, role, &need, None, 0);
            } else {
                allocator.offer_declined(&picky, agent, role, resources);
                allocator.recover(&picky, agent, role, resources, None, 0);
            }
        }
    }
}
