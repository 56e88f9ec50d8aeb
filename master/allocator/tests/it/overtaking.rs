//! Large tasks beside a stream of small ones.

use std::time::Duration;

use allocator::{Allocation, Allocator, Command, Ending};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use types::{Filters, Priority, Quota, ResourceLimits, TaskRequest};

use crate::helpers::*;
use crate::requests::{request, set};

/// A cluster whose small tasks run for 5 to 40 seconds.
struct Busy {
    allocator: Allocator,
    random: StdRng,
    second: u64,
    /// Running tasks, with the second of their end.
    running: Vec<(u64, Allocation)>,
}

fn of_team(name: &str, need: &str, count: u32) -> TaskRequest {
    TaskRequest { role: role("team"), ..request(name, need, count) }
}

fn small() -> TaskRequest {
    of_team("small", "cpus:1", 1_000)
}

fn large() -> TaskRequest {
    of_team("large", "cpus:4", 1)
}

impl Busy {
    /// Returns a cluster that small tasks of `jobs` fill. With `service`, a task of `web` runs on its first agent for ever.
    fn new(seed: u64, agents: u32, service: bool) -> Self {
        let mut busy = Self {
            allocator: allocator([("jobs", "team"), ("cron", "team"), ("web", "team")]),
            random: StdRng::seed_from_u64(seed),
            second: 0,
            running: Vec::new(),
        };
        for name in ["jobs", "cron", "web"] {
            set(&mut busy.allocator, name, []);
        }
        for number in 0..agents {
            add_agent(&mut busy.allocator, &format!("n{number}"), "cpus:4");
        }
        if service {
            busy.step(&[("web", vec![of_team("service", "cpus:1", 1)])]);
        }
        busy.step(&[("jobs", vec![small()])]);
        busy
    }

    /// Advances by a second, and launches tasks on all offers. Returns the names of their requests.
    fn step(&mut self, lists: &[(&str, Vec<TaskRequest>)]) -> Vec<String> {
        self.second += 1;
        let (second, now_ms) = (self.second, self.second * 1_000);
        let ended = self.running.extract_if(.., |(end, _)| *end <= second);
        let ended: Vec<Allocation> = ended.map(|(_, task)| task).collect();
        recover(&mut self.allocator, &ended, None, now_ms);
        for (name, list) in lists {
            set(&mut self.allocator, name, list.clone());
        }
        let mut names = Vec::new();
        for offer in self.allocator.allocate(now_ms) {
            let Some(tasks) = offer.request.clone() else {
                names.push("everything".to_owned());
                continue;
            };
            let of = |text| Allocation { resources: resources(text), ..offer.clone() };
            for _ in (0..tasks.count).filter(|_| tasks.request == "small") {
                let end = second + self.random.random_range(5..=40);
                self.running.push((end, of("cpus:1")));
            }
            let used = Command::UseOffer {
                rest: of("{}"),
                launched: tasks.count,
                filters: Filters::default(),
            };
            self.allocator.apply(used, now_ms);
            names.push(tasks.request);
        }
        self.allocator.assert_consistent();
        names
    }

    fn starts_large(&mut self, lists: &[(&str, Vec<TaskRequest>)], seconds: u64) -> bool {
        (0..seconds).any(|_| self.step(lists).iter().any(|name| name == "large"))
    }

    /// Runs a single agent until it is kept for the large task, and a CPU is idle.
    fn kept() -> Self {
        let mut busy = Self::new(1, 1, false);
        busy.running[0].0 = u64::MAX;
        assert!(!busy.starts_large(&[("jobs", vec![large(), small()])], 100));
        assert_eq!(busy.running.len(), 1);
        busy
    }
}

#[test]
fn large_task_starts_despite_a_stream_of_small_ones() {
    let with = |priority, spread| TaskRequest { priority, spread, ..large() };
    let cases = [
        vec![("jobs", vec![large(), small()])],
        vec![("jobs", vec![small(), with(Priority::High, false)])],
        vec![("jobs", vec![of_team("huge", "cpus:5", 1), large(), small()])],
        vec![("jobs", vec![small()]), ("web", vec![with(Priority::Normal, true)])],
        vec![("jobs", vec![small()]), ("cron", vec![small()]), ("web", vec![large()])],
    ];
    for (case, lists) in cases.iter().enumerate() {
        for seed in 0..20 {
            let mut busy = Busy::new(seed, 1 + seed as u32 % 5, false);
            assert!(busy.starts_large(lists, 180), "case {case}, seed {seed}");
        }
    }
}

#[test]
fn guarantee_of_its_own_role_does_not_starve_a_large_task() {
    for seed in 0..20 {
        let mut busy = Busy::new(seed, 1, false);
        let quota = Quota { guarantees: "cpus:4".parse().unwrap(), limits: ResourceLimits::new() };
        busy.allocator.set_quotas([(role("team"), quota)]);
        let lists = [("jobs", vec![large(), small()])];
        assert!(busy.starts_large(&lists, 100), "seed {seed}");
    }
}

#[test]
fn nothing_is_kept_for_a_task_that_cannot_start_or_comes_later() {
    let cases = [
        (true, vec![large(), small()]),
        (false, vec![of_team("large", "cpus:5", 1), small()]),
        (false, vec![small(), large()]),
    ];
    for (service, list) in cases {
        let mut busy = Busy::new(1, 1, service);
        for _ in 0..300 {
            busy.step(&[("jobs", list.clone())]);
            assert_eq!(busy.running.len(), 4 - usize::from(service), "{list:?}");
        }
    }
}

#[test]
fn kept_agent_is_open_to_tasks_that_have_not_overtaken() {
    let one = |priority, spread| TaskRequest { priority, spread, ..of_team("other", "cpus:1", 1) };
    let lists = [
        ("cron", vec![one(Priority::Normal, false)]),
        ("jobs", vec![large(), one(Priority::High, false)]),
        ("jobs", vec![large(), one(Priority::Normal, true)]),
    ];
    for list in lists {
        assert_eq!(Busy::kept().step(&[list]), ["other"]);
    }
    let mut busy = Busy::kept();
    let silent = allocator::FrameworkEntry::new(framework("silent"), [role("*")]);
    busy.allocator.add_framework(silent);
    assert_eq!(busy.step(&[]), ["everything"]);
}

#[test]
fn kept_agent_is_released_when_the_task_is_withdrawn_or_waits_in_vain() {
    assert_eq!(Busy::kept().step(&[("jobs", vec![small()])]), ["small"]);
    let mut busy = Busy::kept();
    let lists = [("jobs", vec![large(), small()])];
    let idle = (0..2_000).position(|_| !busy.step(&lists).is_empty());
    assert!(idle.is_some_and(|idle| idle > 1_600), "{idle:?}");
}

#[test]
fn short_tasks_use_a_kept_agent() {
    let mut busy = Busy::kept();
    let ending = Ending { resources: resources("cpus:1"), within_ms: 600_000 };
    let ending = [(agent("n0"), ending)].into();
    busy.allocator.set_ending(ending, busy.second * 1_000);
    let limited = |name, seconds| TaskRequest {
        time_limit: Some(Duration::from_secs(seconds)),
        ..of_team(name, "cpus:1", 1)
    };
    let lists = [("jobs", vec![large(), limited("long", 900), limited("short", 60)])];
    let started = (0..12).map(|_| busy.step(&lists)).find(|it| !it.is_empty());
    assert_eq!(started.unwrap(), ["short"]);
}
