//! Measures rounds of the allocator, with the workloads of benchmarks of Apache Mesos.
//!
//! For comparison, the table contains published results of Apache Mesos 1.12-dev on a similar
//! machine: the duration of one allocation cycle with two cores. tepui's allocator uses one core,
//! and runs without the actor around it.

mod quotas;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use crate::measure::output;
use allocator::{AgentEntry, Allocation, Allocator, Command, FrameworkEntry, Options};
use types::{
    AgentId, Filters, FrameworkCapability, FrameworkId, Range, Ranges, Resource, ResourceName,
    Resources, Role, Scalar, TaskRequest,
};

/// Number of agents to add before each round, as if many registered at the same time.
const BATCH: usize = 100;

/// Number of decline cycles. The same as in the results of Mesos.
const DECLINE_CYCLES: u64 = 20;

/// Number of suppress cycles. After the last one, all frameworks are suppressed.
const SUPPRESS_CYCLES: usize = 5;

/// Upper limit of the histogram: one hour.
const MAX_NS: u64 = 3_600_000_000_000;

/// Measure rounds of the allocator.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Number of agents [default: as in the published results]
    #[arg(long)]
    agents: Option<usize>,
    /// Number of frameworks [default: as in the published results]
    #[arg(long)]
    frameworks: Option<usize>,
    /// Number of repetitions
    #[arg(long, default_value_t = 3)]
    repeat: usize,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
}

/// One line of the table.
struct Line {
    benchmark: &'static str,
    step: &'static str,
    agents: usize,
    frameworks: usize,
    times_ns: Histogram<u64>,
    /// Number of offers made by the last step.
    offers: usize,
    /// Number of rounds of the last step.
    rounds: usize,
    /// Result of Mesos in milliseconds, with its number of agents and frameworks.
    mesos: &'static str,
}

/// Runs the benchmark and prints the results.
///
/// # Errors
/// Fails if the output cannot be written.
pub fn run(args: &Args) -> io::Result<()> {
    let flags = args;
    let mut lines = Vec::new();
    let size = |agents: usize, frameworks: usize| {
        (flags.agents.unwrap_or(agents).max(1), flags.frameworks.unwrap_or(frameworks).max(1))
    };
    for _ in 0..flags.repeat.max(1) {
        suppress_offers(size(10_000, 1_000), &mut lines);
        decline_offers(size(5_000, 200), &mut lines);
        add_and_update(size(10_000, 200), &mut lines);
        multi_framework(size(80, 554), Demand::Unknown, &mut lines);
        multi_framework(size(80, 554), Demand::Requested, &mut lines);
        quotas::large_and_small(size(300, 300), &mut lines);
        quotas::with_and_without(size(200, 200), &mut lines);
        quotas::sort_clients(size(10_000, 1_000), &mut lines);
        quotas::calculate((10_000, 100), &mut lines);
    }
    if flags.json { print_json(&lines) } else { print_table(&lines) }
}

/// Before each cycle another fifth of the frameworks is suppressed, and all offers are returned
/// without filters.
fn suppress_offers((agents, frameworks): (usize, usize), lines: &mut Vec<Line>) {
    let mut record = recorder("SuppressOffers", agents, frameworks, lines);
    let mut allocator = Allocator::new(Options::default());
    let ids = add_frameworks(&mut allocator, frameworks, &[]);
    let (total, used) = busy_agent("cpus:16;mem:1024;disk:1024");
    let (took, ()) = time(|| add_agents(&mut allocator, agents, &ids, &total, &used));
    record("add agents", took, 0, "");
    let (took, mut round) = time(|| allocator.allocate_all(0));
    record("round, none suppressed", took, round.len(), "355-441 (10000x1000)");
    let per_cycle = frameworks.div_ceil(SUPPRESS_CYCLES);
    let cycles = ids.chunks(per_cycle);
    let last = cycles.len() - 1;
    for (cycle, suppressed) in cycles.enumerate() {
        for id in suppressed {
            allocator.suppress(id, &BTreeSet::new());
        }
        let (took, ()) = time(|| recover(&mut allocator, &round, None, 0));
        record("recover all", took, round.len(), "");
        let (took, offered) = time(|| allocator.allocate_all(0));
        if cycle == last {
            record("round, all suppressed", took, offered.len(), "54 (10000x1000)");
        } else {
            record("round", took, offered.len(), "355-441 (10000x1000)");
        }
        round = offered;
    }
}

/// Before each cycle all offers are declined with the longest possible filter.
fn decline_offers((agents, frameworks): (usize, usize), lines: &mut Vec<Line>) {
    let mut record = recorder("DeclineOffers", agents, frameworks, lines);
    let mut allocator = Allocator::new(Options::default());
    let ids = add_frameworks(&mut allocator, frameworks, &[]);
    let (total, used) = busy_agent("cpus:16;mem:2014;disk:1024");
    let (took, ()) = time(|| add_agents(&mut allocator, agents, &ids, &total, &used));
    record("add agents", took, 0, "");
    let mut round = allocator.allocate_all(0);
    let filters = Filters::from_seconds(f64::from(i32::MAX));
    for cycle in 1..=DECLINE_CYCLES {
        let now_ms = cycle * 1_000;
        let (took, ()) = time(|| recover(&mut allocator, &round, Some(filters), now_ms));
        record("decline all", took, round.len(), "");
        let (took, offered) = time(|| allocator.allocate_all(now_ms));
        record("round", took, offered.len(), "213 (5000x200)");
        round = offered;
    }
}

/// Adds all agents, and then ten revocable CPUs to each.
fn add_and_update((agents, frameworks): (usize, usize), lines: &mut Vec<Line>) {
    let mut record = recorder("AddAndUpdateSlave", agents, frameworks, lines);
    let mut allocator = Allocator::new(Options::default());
    let capabilities = [FrameworkCapability::RevocableResources];
    let (took, ids) = time(|| add_frameworks(&mut allocator, frameworks, &capabilities));
    record("add frameworks", took, 0, "2.0 (10000x200)");
    let total = parse("cpus:2;mem:1024;disk:4096;ports:[31000-32000]");
    let used =
        parse("cpus:1;mem:128;disk:1024;ports:[31126-31510,31512-31623,31810-31852,31854-31964]");
    let (took, offers) = time(|| {
        let mut offers = 0;
        for batch in (0..agents).step_by(BATCH) {
            for i in batch..agents.min(batch + BATCH) {
                allocator.add_agent(agent(i, &ids, &total, &used));
            }
            offers += allocator.allocate(0).len();
        }
        offers
    });
    record("add agents, with rounds", took, offers, "650 (10000x200)");
    let mut more = total;
    let cpus = Resource::scalar(ResourceName::CPUS, Scalar::from_units(10));
    more.insert(Resource { revocable: true, ..cpus }).expect("cpus may be revocable");
    let ids: Vec<AgentId> = (0..agents).map(agent_id).collect();
    let (took, offers) = time(|| {
        let mut offers = 0;
        for batch in ids.chunks(BATCH) {
            for id in batch {
                allocator.update_agent(id, more.clone());
            }
            offers += allocator.allocate(0).len();
        }
        offers
    });
    record("update agents, with rounds", took, offers, "409 (10000x200)");
}

/// Whether frameworks say what they need.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Demand {
    /// They are offered whole agents.
    Unknown,
    /// They send requests.
    Requested,
}

/// Tasks that a framework has yet to launch.
struct Waiting {
    tasks: u32,
    /// Maximum number of tasks that it launches from one offer.
    per_offer: u32,
    need: Resources,
}

/// Runs rounds until all tasks have started: many small ones of a few frameworks, and a few of each of many frameworks.
fn multi_framework((agents, frameworks): (usize, usize), demand: Demand, lines: &mut Vec<Line>) {
    const BENCHMARK: &str = "MultiFramework";
    let step = match demand {
        Demand::Unknown => "start all tasks",
        Demand::Requested => "start all requested tasks",
    };
    let mut allocator = Allocator::new(Options::default());
    let total = parse("cpus:64;mem:488000");
    for i in 0..agents {
        allocator.add_agent(AgentEntry::new(agent_id(i), total.clone()));
    }
    let ids = add_frameworks(&mut allocator, frameworks, &[]);
    let kind = |number: usize| match number {
        0..4 => (4_000, 100, "cpus:0.07;mem:400"),
        4..54 => (20, 5, "cpus:1;mem:1000"),
        _ => (5, 1, "cpus:0.1;mem:4000"),
    };
    let waiting = ids.into_iter().enumerate().map(|(number, id)| {
        let (tasks, per_offer, need) = kind(number);
        let need = parse(need);
        (id, Waiting { tasks, per_offer, need })
    });
    let mut waiting: BTreeMap<FrameworkId, Waiting> = waiting.collect();
    if demand == Demand::Requested {
        for (id, it) in &waiting {
            let request = TaskRequest::new("tasks", it.need.clone(), it.tasks);
            allocator.set_requests(id, vec![request.into()]);
        }
    }
    let (mut rounds, mut offers) = (0, 0);
    let (took, ()) = time(|| {
        while waiting.values().any(|waiting| waiting.tasks > 0) {
            let round = allocator.allocate_all(0);
            (rounds, offers) = (rounds + 1, offers + round.len());
            round.into_iter().for_each(|offer| answer(&mut allocator, &mut waiting, offer));
        }
    });
    recorder(BENCHMARK, agents, frameworks, lines)(step, took, offers, "");
    let line = lines.iter_mut().find(|line| (line.benchmark, line.step) == (BENCHMARK, step));
    line.expect("it was recorded").rounds = rounds;
}

/// Launches what an offer has room for, and gives back the rest.
fn answer(
    allocator: &mut Allocator,
    waiting: &mut BTreeMap<FrameworkId, Waiting>,
    offer: Allocation,
) {
    let waiting = waiting.get_mut(&offer.framework).expect("frameworks are not removed");
    let per_offer = match &offer.request {
        Some(tasks) => tasks.count, // only room for these was offered
        None => waiting.per_offer,
    };
    let room = offer.resources.count(&waiting.need);
    let launched = room.min(per_offer).min(waiting.tasks);
    waiting.tasks -= launched;
    let mut rest = offer;
    for _ in 0..launched {
        rest.resources -= &waiting.need;
    }
    let filters = Filters::NONE;
    let command = match launched {
        0 => Command::DeclineOffer(rest, filters),
        _ => Command::UseOffer { rest, launched, filters },
    };
    allocator.apply(command, 0);
}

fn add_frameworks(
    allocator: &mut Allocator,
    count: usize,
    capabilities: &[FrameworkCapability],
) -> Vec<FrameworkId> {
    let ids: Vec<FrameworkId> = (0..count)
        .map(|i| FrameworkId::new(format!("framework-{i}")).expect("a valid id"))
        .collect();
    for id in &ids {
        let capabilities = capabilities.iter().copied().collect();
        let entry = FrameworkEntry::new(id.clone(), [Role::any()]);
        allocator.add_framework(FrameworkEntry { capabilities, ..entry });
    }
    ids
}

fn add_agents(
    allocator: &mut Allocator,
    count: usize,
    frameworks: &[FrameworkId],
    total: &Resources,
    used: &Resources,
) {
    for i in 0..count {
        allocator.add_agent(agent(i, frameworks, total, used));
    }
}

fn agent(i: usize, frameworks: &[FrameworkId], total: &Resources, used: &Resources) -> AgentEntry {
    let by_role = BTreeMap::from([(Role::any(), used.clone())]);
    let used = BTreeMap::from([(frameworks[i % frameworks.len()].clone(), by_role)]);
    AgentEntry { used, ..AgentEntry::new(agent_id(i), total.clone()) }
}

fn agent_id(i: usize) -> AgentId {
    AgentId::new(format!("agent-{i}")).expect("a valid id")
}

/// Returns the resources of an agent with 1,000 ports, of which 16 ranges are in use.
fn busy_agent(used: &str) -> (Resources, Resources) {
    let ranges = (0..16u64).map(|i| Range { begin: 31_000 + i * 60, end: 31_030 + i * 60 });
    let ports = Ranges::try_from(ranges.collect::<Vec<_>>()).expect("valid ranges");
    (parse("cpus:24;mem:4096;disk:4096;ports:[31000-32000]"), parse(used).ports(ports))
}

fn parse(text: &str) -> Resources {
    text.parse().expect("valid resources")
}

fn recover(allocator: &mut Allocator, round: &[Allocation], filters: Option<Filters>, now_ms: u64) {
    for Allocation { framework, role, agent, resources, .. } in round {
        allocator.recover(framework, agent, role, resources, filters, now_ms);
    }
}

fn time<T>(work: impl FnOnce() -> T) -> (Duration, T) {
    let start = Instant::now();
    let result = work();
    (start.elapsed(), result)
}

/// Returns a closure that adds a duration to the line of its step. Creates the line if necessary.
fn recorder(
    benchmark: &'static str,
    agents: usize,
    frameworks: usize,
    lines: &mut Vec<Line>,
) -> impl FnMut(&'static str, Duration, usize, &'static str) {
    move |step, took, offers, mesos| {
        let found = lines.iter().position(|line| line.benchmark == benchmark && line.step == step);
        let i = found.unwrap_or_else(|| {
            let times_ns = Histogram::new_with_max(MAX_NS, 3).expect("valid bounds");
            lines.push(Line {
                benchmark,
                step,
                agents,
                frameworks,
                times_ns,
                offers,
                rounds: 1,
                mesos,
            });
            lines.len() - 1
        });
        let nanoseconds = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        lines[i].times_ns.saturating_record(nanoseconds.max(1));
        lines[i].offers = offers;
    }
}

fn print_table(lines: &[Line]) -> io::Result<()> {
    output::line(format_args!(
        "{:<18} {:<27} {:>11} {:>6} {:>7} {:>5} {:>10} {:>10}  Mesos, ms (size)",
        "benchmark", "step", "size", "rounds", "offers", "runs", "median ms", "max ms"
    ))?;
    for line in lines {
        output::line(format_args!(
            "{:<18} {:<27} {:>11} {:>6} {:>7} {:>5} {:>10.3} {:>10.3}  {}",
            line.benchmark,
            line.step,
            format!("{}x{}", line.agents, line.frameworks),
            line.rounds,
            line.offers,
            line.times_ns.len(),
            milliseconds(line.times_ns.value_at_quantile(0.5)),
            milliseconds(line.times_ns.max()),
            line.mesos,
        ))?;
    }
    Ok(())
}

fn print_json(lines: &[Line]) -> io::Result<()> {
    let objects = lines.iter().map(|line| {
        format!(
            "  {{\"benchmark\": \"{}\", \"step\": \"{}\", \"agents\": {}, \"frameworks\": {}, \
             \"rounds\": {}, \"offers\": {}, \"runs\": {}, \"median_ms\": {:.3}, \"max_ms\": {:.3}, \
             \"mesos_ms\": \"{}\"}}",
            line.benchmark,
            line.step,
            line.agents,
            line.frameworks,
            line.rounds,
            line.offers,
            line.times_ns.len(),
            milliseconds(line.times_ns.value_at_quantile(0.5)),
            milliseconds(line.times_ns.max()),
            line.mesos,
        )
    });
    let objects: Vec<_> = objects.collect();
    output::line(format_args!("[\n{}\n]", objects.join(",\n")))
}

fn milliseconds(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e6
}
