//! Properties of the line in random clusters. `TEPUI_SEED` repeats one of them, and `TEPUI_SEEDS` sets their number.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use allocator::{Effect, Obstacle, Remedy};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use types::{AgentId, Priority, ResourceName, Resources, Role};

use crate::cluster::{Cluster, Job, Run, job};
use crate::helpers::*;

const ROLES: [&str; 3] = ["a", "b", "c"];
const RULES: [&str; 4] = ["rack:IS:r0", "hostname:UNIQUE", "rack:CLUSTER", "rack:GROUP_BY"];
/// Longest time limit, in seconds.
const LONGEST: u64 = 3_000;

/// A random cluster, and the jobs that are submitted to it.
struct Random {
    cluster: Cluster,
    random: StdRng,
    /// True if there are quotas and urgent jobs, which can take bookings.
    has_ranks: bool,
    /// Probability that a job has a time limit.
    limited: f64,
    /// Grace periods from which each job gets one, in seconds. Empty: stopped tasks end at once.
    graces: &'static [u64],
    jobs: usize,
}

pub(crate) fn for_seeds(count: u64, test: impl Fn(u64)) {
    let number = |text: &str| text.parse::<u64>().unwrap();
    let seeds = match (std::env::var("TEPUI_SEED"), std::env::var("TEPUI_SEEDS")) {
        (Ok(one), _) => number(&one)..number(&one) + 1,
        (_, Ok(many)) => {
            let (from, to) = many.split_once("..").unwrap_or(("0", &many));
            number(from)..number(to)
        }
        _ => 0..count,
    };
    let fails = |seed: &u64| catch_unwind(AssertUnwindSafe(|| test(*seed))).is_err();
    let failed: Vec<u64> = seeds.filter(fails).take(20).collect();
    assert!(failed.is_empty(), "failed with these values of TEPUI_SEED: {failed:?}");
}

impl Random {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let agents: Vec<u64> = (0..random.random_range(2..7))
            .map(|_| *[4, 8, 8].choose(&mut random).unwrap())
            .collect();
        let (mut cluster, has_ranks) = (Cluster::new(&agents), seed % 2 == 1);
        if has_ranks {
            cluster.quota("a", random.random_range(0..5), None);
            cluster.quota("b", random.random_range(0..5), random.random_bool(0.5).then_some(12));
        }
        ROLES.iter().for_each(|it| cluster.connect(&role(it)));
        Self {
            cluster,
            has_ranks,
            limited: [1.0, 0.0, 0.7][seed as usize % 3],
            graces: &[],
            random,
            jobs: 0,
        }
    }

    fn job(&mut self) -> Job {
        self.jobs += 1;
        let (random, name) = (&mut self.random, format!("job {}", self.jobs));
        let mut job = job(
            &name,
            ROLES.choose(random).unwrap(),
            random.random_range(1..9),
            10 * random.random_range(1..300),
        );
        job = match random.random_range(0..5) {
            0 => job.gang(random.random_range(2..5)),
            1 => job.array(random.random_range(2..6)),
            _ => job,
        };
        if random.random_bool(self.limited) {
            job = job.limit(*[600, LONGEST].choose(random).unwrap());
        }
        let urgent = if self.has_ranks { Priority::High } else { Priority::Normal };
        job.tasks.priority =
            *[Priority::Low, Priority::Normal, Priority::Normal, urgent].choose(random).unwrap();
        job.tasks.account =
            ["ann", "bob"].get(random.random_range(0..3)).map(|it| (*it).to_owned());
        job.tasks.constraints = RULES
            .get(random.random_range(0..16))
            .map(|it| it.parse().unwrap())
            .into_iter()
            .collect();
        job.grace = self.graces.choose(random).copied();
        job
    }

    /// Submits jobs at random times, and calls `check` after each event.
    fn run(&mut self, jobs: usize, mut check: impl FnMut(&mut Cluster)) {
        for _ in 0..jobs {
            let job = self.job();
            check(self.cluster.submit(job));
            let until_ms =
                (self.cluster.now_ms / 10_000 + self.random.random_range(1..40)) * 10_000;
            while self.cluster.now_ms < until_ms {
                self.cluster.step(until_ms);
                check(&mut self.cluster);
            }
        }
        // No task ends within the next seconds.
        self.cluster.run(2);
    }
}

fn guarantee(cluster: &Cluster, role: &Role) -> u64 {
    cluster.quotas.get(role).map_or(0, |it| it.guarantees.get(&ResourceName::CPUS).units())
}

/// Returns whether all limits hold, and all guarantees can be met, with a further task.
fn quotas_allow(cluster: &Cluster, more: Option<&Job>) -> bool {
    let used = |role: &Role, is_counted: fn(&Job) -> bool| {
        let more = more.filter(|it| it.tasks.role == *role && is_counted(it)).map_or(0, Job::cpus);
        more + cluster.used(|run| run.job.tasks.role == *role && is_counted(&run.job))
    };
    let firm = ROLES.map(role).map(|it| {
        used(&it, |job| job.tasks.priority != Priority::Low).max(guarantee(cluster, &it))
    });
    let mut limits = cluster
        .quotas
        .iter()
        .filter_map(|(role, it)| Some((role, it.limits.get(&ResourceName::CPUS)?)));
    firm.iter().sum::<u64>() <= cluster.agents.values().sum()
        && limits.all(|(role, most)| used(role, |_| true) <= most.units())
}

fn free(cluster: &Cluster, agent: &AgentId) -> u64 {
    cluster.agents[agent] - cluster.used(|run| run.agent == *agent)
}

#[test]
fn booked_tasks_start_in_time_and_all_jobs_end() {
    for_seeds(60, |seed| {
        let mut random =
            Random { graces: [&[][..], &[4]][seed as usize / 6 % 2], ..Random::new(seed) };
        let late_ms = 1_000 * random.graces.iter().sum::<u64>();
        // Latest start, and the number of starts at the time of the promise.
        let mut promises: BTreeMap<String, (u64, usize)> = BTreeMap::new();
        let has_ranks = random.has_ranks;
        let mut check = |cluster: &mut Cluster| {
            let starts = |cluster: &Cluster, name: &str| {
                cluster.started.iter().filter(|it| it.job.tasks.name == name).count()
            };
            promises.retain(|name, (_, before)| starts(cluster, name) == *before);
            for (name, (at_ms, _)) in &promises {
                assert!(cluster.now_ms <= at_ms + late_ms, "{name} was promised room at {at_ms}");
            }
            for (outlook, job) in cluster.outlooks().into_iter().zip(&cluster.waiting) {
                // Small tasks can pass a gang of eight times their size.
                let is_firm =
                    !has_ranks && (!job.tasks.gang || job.cpus() * u64::from(job.tasks.count) < 8);
                let within_ms = outlook
                    .booking
                    .filter(|it| it.is_booked && is_firm)
                    .and_then(|it| it.within_ms);
                if let Some(within_ms) = within_ms {
                    let promise = (cluster.now_ms + within_ms, starts(cluster, &job.tasks.name));
                    let known = promises.entry(job.tasks.name.clone()).or_insert(promise);
                    *known = promise.min(*known);
                }
            }
        };
        random.run(30, &mut check);
        let cluster = &mut random.cluster;
        while !cluster.running.is_empty() || cluster.allocator.has_bookings() {
            assert!(cluster.now_ms < 1_000 * LONGEST * 200, "{:?}", cluster.waiting);
            cluster.step(u64::MAX);
            check(cluster);
        }
        for (outlook, job) in cluster.outlooks().into_iter().zip(&cluster.waiting) {
            let tasks = if job.tasks.gang { job.tasks.count } else { 1 };
            let is_excluded = !outlook.quotas.most.allow(&job.tasks.amounts().times(tasks.into()));
            assert!(outlook.is_too_large || is_excluded, "{job:?} starves");
        }
    });
}

#[test]
fn rounds_keep_quotas_leave_no_room_and_come_to_rest() {
    for_seeds(15, |seed| {
        let graces = [&[][..], &[4, 120]][seed as usize / 6 % 2];
        Random { graces, ..Random::new(seed) }.run(30, |cluster| {
            assert!(quotas_allow(cluster, None));
            let outlooks = cluster.outlooks();
            for (job, outlook) in cluster.waiting.iter().zip(&outlooks) {
                assert_eq!(outlook.plan.now, [], "{job:?} could start");
                let is_simple = !job.tasks.gang && job.tasks.constraints.is_empty();
                let fits = |agent| {
                    is_simple
                        && free(cluster, agent) >= job.cpus()
                        && quotas_allow(cluster, Some(job))
                };
                for check in outlook.agents.iter().filter(|check| fits(&check.agent)) {
                    assert_eq!(
                        check.obstacles,
                        BTreeSet::from([Obstacle::Booked]),
                        "{job:?} on {check:?}"
                    );
                    let (_, holder) = check.booked_for.as_ref().unwrap();
                    assert!(cluster.waiting.iter().any(|it| it.tasks.name == *holder));
                }
            }
            assert_eq!(cluster.allocator.allocate_all(cluster.now_ms), []);
            assert_eq!(cluster.allocator.take_stops(), []);
        });
    });
}

/// Returns whether the agents and the quotas allow a job on an idle cluster. Ignores its constraints.
fn could_start(cluster: &Cluster, job: &Job) -> bool {
    let tasks = if job.tasks.gang { job.tasks.count.into() } else { 1 };
    let (own, need) = (&job.tasks.role, tasks * job.cpus());
    let others = ROLES.map(role).into_iter().filter(|it| it != own);
    let kept: u64 = others.map(|it| guarantee(cluster, &it)).sum();
    let left =
        cluster.agents.values().sum::<u64>().saturating_sub(kept).max(guarantee(cluster, own));
    let limit = cluster.quotas.get(own).and_then(|it| it.limits.get(&ResourceName::CPUS));
    cluster.agents.values().map(|cpus| cpus / job.cpus()).sum::<u64>() >= tasks
        && limit.is_none_or(|limit| need <= limit.units())
        && (need <= left || job.tasks.priority == Priority::Low)
}

#[test]
fn no_room_is_kept_for_a_job_that_cannot_start() {
    let excluded = Cell::new(0);
    for_seeds(40, |seed| {
        let mut random = Random::new(seed);
        let total: u64 = random.cluster.agents.values().sum();
        let mut check = |cluster: &mut Cluster| {
            for (outlook, job) in cluster.outlooks().into_iter().zip(&cluster.waiting) {
                if !could_start(cluster, job) {
                    excluded.set(excluded.get() + 1);
                    let is_booked = outlook.booking.is_some_and(|it| it.is_booked);
                    assert!(!is_booked, "{job:?} with {:?}\n{}", cluster.quotas, cluster.history());
                }
            }
        };
        // Quotas change while their roles run tasks and have bookings.
        for round in 0..4 {
            let Random { cluster, random: rng, .. } = &mut random;
            let [busy, wide] = [(); 2].map(|()| *ROLES.choose(rng).unwrap());
            cluster.submit(job(&format!("small {round}"), busy, 1, 500).array(2 * total as u32));
            let ranks = rng.random_range(total / 8..=total / 4).max(2) as u32;
            check(cluster.submit(job(&format!("wide {round}"), wide, 4, 60).gang(ranks)));
            let guarantee = rng.random_range(0..=total / 3);
            let limit = rng.random_bool(0.5).then(|| rng.random_range(guarantee.max(1)..=total));
            cluster.quota(ROLES.choose(rng).unwrap(), guarantee, limit);
            check(cluster.settle());
            random.run(4, &mut check);
        }
    });
    assert!(excluded.get() > 0, "all jobs could start");
}

#[test]
fn plan_is_what_happens_and_stops_only_what_is_necessary() {
    for_seeds(300, |seed| {
        let mut random = Random::new(seed);
        random.run(3 + seed as usize % 12, |_| {});
        let (job, cluster) = (random.job(), &mut random.cluster);
        check_plan(cluster, &if seed % 4 == 1 { job.urgent() } else { job });
    });
}

/// Submits a job, and compares what happens with its plan.
pub(crate) fn check_plan(cluster: &mut Cluster, job: &Job) {
    let id = framework(job.tasks.role.as_str());
    let plan = cluster.allocator.plan(id, job.tasks.clone().into(), cluster.now_ms).plan;
    let (before, stopped) = (cluster.running.clone(), cluster.stopped.len());
    let seats = |cluster: &Cluster| {
        let mut seats: BTreeMap<AgentId, u32> = BTreeMap::new();
        let own = cluster.started.iter().filter(|run| run.job.tasks.name == job.tasks.name);
        own.for_each(|run| *seats.entry(run.agent.clone()).or_default() += 1);
        seats
    };
    assert_eq!(seats(cluster.submit(job.clone())), plan.now.iter().cloned().collect(), "{job:?}");
    // A booking for which a victim makes room can start within the next second.
    let had_bookings = cluster.allocator.has_bookings();
    cluster.run(1);
    let has_bookings = had_bookings || cluster.allocator.has_bookings();
    let victims = &cluster.stopped[stopped..];
    let planned: BTreeSet<_> = plan.stops.iter().flat_map(|it| &it.tasks).map(|it| &it.1).collect();
    assert!(
        planned.iter().all(|id| victims.iter().any(|it| it.id == **id)),
        "{plan:?} {victims:?}"
    );
    let all: u32 = plan.now.iter().chain(&plan.later).map(|(_, tasks)| tasks).sum();
    assert!(seats(cluster).values().sum::<u32>() >= all, "{job:?} {plan:?}");
    for victim in victims.iter().filter(|it| planned.contains(&it.id)) {
        let role = &victim.job.tasks.role;
        assert_eq!(victim.job.tasks.priority, Priority::Low);
        let of_role = before.iter().filter(|it| it.job.tasks.role == *role);
        let is_above = of_role.map(|it| it.job.cpus()).sum::<u64>() > guarantee(cluster, role);
        assert!(if *role == job.tasks.role {
            job.tasks.priority == Priority::High
        } else {
            is_above
        });
        let is_limited = cluster.quotas.get(role).is_some_and(|it| !it.limits.is_empty());
        let stays = |run: &&Run| {
            run.agent == victim.agent && (run.id == victim.id || !planned.contains(&run.id))
        };
        let used: u64 = before.iter().filter(stays).map(|run| run.job.cpus()).sum();
        let own = plan.now.iter().chain(&plan.later).filter(|it| it.0 == victim.agent);
        let needed = own.map(|it| u64::from(it.1) * job.cpus()).sum::<u64>();
        let is_excused = victim.job.tasks.gang || is_limited || has_bookings;
        assert!(
            is_excused || used + needed > cluster.agents[&victim.agent],
            "{victim:?} for {job:?}"
        );
    }
}

/// Calls [`check_room_of_stops`] for a random cluster.
fn check_random_stops(seed: u64) -> bool {
    // No other request has a rank with which it could take the room.
    let mut random = Random { graces: &[4, 4, 120, 3_600], ..Random::new(2 * seed) };
    let (guarantee, limit) = [(0, None), (8, None), (0, Some(8))][seed as usize / 3 % 3];
    random.cluster.quota("a", guarantee, limit);
    for _ in 0..6 {
        let (other, cpus) = (random.job(), random.random.random_range(1..4));
        let small = other.with(|it| it.need = format!("cpus:{cpus}").parse().unwrap());
        let small = if small.tasks.gang { small } else { small.array(8) };
        random.cluster.submit(small.low()).run(10);
    }
    let (cpus, tasks) = *[(2, 3), (2, 4), (4, 1), (4, 2)].choose(&mut random.random).unwrap();
    let (job, cluster) = (job("first", "a", cpus, 600), &mut random.cluster);
    let job = if random.random.random_bool(0.7) { job.gang(tasks) } else { job.array(tasks) };
    check_room_of_stops(cluster, if guarantee == 0 { job.urgent() } else { job })
}

/// Submits the job `first`, and checks that it starts when its victims have ended. Returns false if it waits for none.
pub(crate) fn check_room_of_stops(cluster: &mut Cluster, job: Job) -> bool {
    cluster.submit(job).run(1);
    let Some(place) = cluster.waiting.iter().position(|it| it.tasks.name == "first") else {
        return false;
    };
    let starts = |cluster: &Cluster| {
        cluster.started.iter().filter(|it| it.job.tasks.name == "first").count()
    };
    let seats: u32 = cluster.outlooks()[place].stopping.iter().map(|(_, tasks)| tasks).sum();
    let due = starts(cluster) + seats as usize;
    let last_ms = cluster.running.iter().filter_map(|run| run.exits_ms).max().unwrap_or(0);
    while cluster.now_ms < last_ms {
        cluster.step(last_ms);
    }
    assert!(starts(cluster) >= due, "{due} tasks are due: {}", cluster.history());
    seats > 0
}

#[test]
fn room_that_stops_free_is_kept_until_the_last_victim_has_ended() {
    let checked = Cell::new(0);
    for_seeds(150, |seed| checked.set(checked.get() + u32::from(check_random_stops(seed))));
    assert!(checked.get() >= 30 || std::env::var("TEPUI_SEED").is_ok(), "{checked:?}");
}

/// Makes a change with the commands that a user has. Returns false if it does not promise a start.
fn apply(cluster: &mut Cluster, place: usize, remedy: &Remedy) -> bool {
    let tasks = &mut cluster.waiting[place].tasks;
    match remedy.clone() {
        Remedy::RaiseLimit(_, _, Effect::Books) | Remedy::LowerGuarantee(_, _, Effect::Books) => {
            return false;
        }
        Remedy::Preemptible(Effect::Books) => return false,
        Remedy::RaiseLimit(role, quota, _) | Remedy::LowerGuarantee(role, quota, _) => {
            cluster.set_quota(role, quota)
        }
        Remedy::Wait(ended) => {
            for (.., id) in &ended {
                // It may have been stopped meanwhile.
                if cluster.running.iter().any(|run| run.id == *id) {
                    cluster.end(id);
                }
                cluster.settle().run(2);
            }
        }
        Remedy::TimeLimit(limit, _) => tasks.time_limit = Some(limit),
        Remedy::Urgent(_) => tasks.priority = Priority::High,
        Remedy::Preemptible(_) => tasks.priority = Priority::Low,
        Remedy::Smaller(size, _) => tasks.need = size.to_string().parse::<Resources>().unwrap(),
        Remedy::Fewer(count) => tasks.count = count,
        Remedy::DropConstraint(place) => _ = tasks.constraints.remove(place),
        Remedy::AddAgents(..) if !tasks.constraints.is_empty() => return false,
        Remedy::AddAgents(count, size) => {
            (0..count).for_each(|_| cluster.add_agent(size.get(&ResourceName::CPUS).units(), ""))
        }
        Remedy::UseGpus | Remedy::Activate(_) | Remedy::StopServices(..) => panic!("{remedy:?}"),
    }
    true
}

/// Applies each remedy for the waiting job at a position, and returns the remedies.
pub(crate) fn check_remedies(cluster: &mut Cluster, place: usize) -> Vec<Remedy> {
    let job = cluster.waiting[place].clone();
    let remedies = cluster.explain(&job.tasks.name).remedies;
    // Returns whether the job starts, and the jobs for which tasks are stopped.
    let outcome = |remedy: &Remedy| {
        let mut cluster = cluster.clone();
        let (starts, stops) = (cluster.started.len(), cluster.preemptors.len());
        apply(&mut cluster, place, remedy).then(|| {
            let started = &cluster.settle().run(2).started[starts..];
            let has_started = started.iter().any(|run| run.job.tasks.name == job.tasks.name);
            (has_started, cluster.preemptors.split_off(stops))
        })
    };
    for remedy in &remedies {
        assert!(
            outcome(remedy).is_none_or(|(has_started, _)| has_started),
            "{remedy:?} for {job:?}"
        );
    }
    if !remedies.iter().any(|it| matches!(it, Remedy::Urgent(_))) {
        let (has_started, preemptors) = outcome(&Remedy::Urgent(0)).unwrap();
        // Explanations do not predict the room that the victims of other jobs leave.
        let is_by_chance = !preemptors.is_empty() && !preemptors.contains(&job.tasks.name);
        assert!(!has_started || is_by_chance, "--urgent helps {job:?}");
    }
    remedies
}

/// Returns the name of the variant of a remedy.
pub(crate) fn kind_of(remedy: &Remedy) -> String {
    format!("{remedy:?}").split('(').next().unwrap().to_owned()
}

#[test]
fn each_remedy_starts_a_task() {
    let kinds = std::cell::RefCell::new(BTreeSet::new());
    for_seeds(200, |seed| {
        let mut random = Random::new(seed);
        random.run(3 + seed as usize % 12, |_| {});
        if let Some(place) = (seed as usize / 12).checked_rem(random.cluster.waiting.len()) {
            kinds
                .borrow_mut()
                .extend(check_remedies(&mut random.cluster, place).iter().map(kind_of));
        }
    });
    assert!(kinds.borrow().len() >= 8 || std::env::var("TEPUI_SEED").is_ok(), "{kinds:?}");
}

#[test]
fn waiting_helps_although_others_refill_the_room_of_many_ends() {
    let mut cluster = Cluster::new(&[4, 8, 8]);
    cluster.quota("a", 0, Some(8));
    cluster.submit(job("own", "a", 1, 2_000).array(8).limit(1_800)).run(10);
    cluster.submit(job("other", "b", 1, 2_000).array(60).limit(1_800)).run(10);
    cluster.submit(job("mine", "a", 3, 600).gang(2)).run(2);
    end_named_tasks(&mut cluster);
}

/// Ends the tasks that a job is told to wait for, and returns their number.
fn check_named_tasks(seed: u64) -> usize {
    // A role at its limit, and arrays of other roles that would take each free cpu.
    let mut random = Random::new(2 * seed);
    let (cluster, rng) = (&mut random.cluster, &mut random.random);
    let limit = rng.random_range(4..9);
    cluster.quota("a", 0, rng.random_bool(0.7).then_some(limit));
    let arrays = [("own", "a", limit as u32), ("other", "b", 60), ("third", "c", 9)];
    for (name, of, count) in arrays.into_iter().take(rng.random_range(2..=3)) {
        let small = job(name, of, rng.random_range(1..3), 2_000).array(count);
        let limit = [Some(600), Some(1_800), None].choose(rng).unwrap();
        cluster.submit(limit.iter().fold(small, |it, limit| it.limit(*limit))).run(10);
    }
    let mine = job("mine", "a", rng.random_range(2..5), 600);
    cluster.submit(if rng.random_bool(0.2) { mine.gang(2) } else { mine }).run(2);
    end_named_tasks(cluster)
}

/// Checks that the job `mine` starts after the ends that it is told to wait for. Returns their number.
fn end_named_tasks(cluster: &mut Cluster) -> usize {
    let Some(place) = cluster.waiting.iter().position(|it| it.tasks.name == "mine") else {
        return 0;
    };
    let mut named = 0;
    for remedy in cluster.explain("mine").remedies {
        let Remedy::Wait(tasks) = &remedy else { continue };
        named = tasks.len();
        for remedy in [Remedy::Wait(tasks.iter().rev().cloned().collect()), remedy.clone()] {
            let cluster = &mut cluster.clone();
            apply(cluster, place, &remedy);
            assert!(cluster.run(2).start_of("mine").is_some(), "{remedy:?}\n{}", cluster.history());
        }
    }
    named
}

#[test]
fn job_starts_when_the_named_tasks_end_one_by_one() {
    let several = Cell::new(0);
    for_seeds(300, |seed| several.set(several.get() + u32::from(check_named_tasks(seed) > 1)));
    assert!(several.get() >= 30 || std::env::var("TEPUI_SEED").is_ok(), "{several:?}");
}
