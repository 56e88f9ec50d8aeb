//! Measures rounds for 10,000 agents, 100,000 tasks and 1,000 requests, in CPU time of the thread.
//!
//! `cargo bench -p allocator`. The exit code is 1 if a target is missed.

use std::error::Error;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use allocator::{
    AgentEntry, Allocation, Allocator, Command, FrameworkEntry, Options, RequestEntry, TaskEntry,
};
use nix::time::{ClockId, clock_gettime};
use types::{AgentId, Filters, FrameworkId, Priority, Quota, Resources, Role, TaskId, TaskRequest};

const AGENTS: u64 = 10_000;
const TASKS_PER_AGENT: u64 = 10;
const QUEUES: u64 = 10;
const REQUESTS_PER_QUEUE: u64 = 100;
/// The time of a round is the median of this number of rounds.
const ROUNDS: u64 = 21;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// A cluster whose agents have one idle CPU each, which is too little for all requests but those with the highest
/// shares.
struct Cluster {
    allocator: Allocator,
    now_ms: u64,
    /// Number of tasks that have ended.
    ended: u64,
    has_limits: bool,
}

fn queue(number: u64) -> Result<(FrameworkId, Role)> {
    let name = format!("team{}", number % QUEUES);
    Ok((name.parse()?, name.parse()?))
}

fn need(cpus: u64) -> Resources {
    Resources::new().cpus(cpus as f64).mem_mib(1_024 * cpus)
}

impl Cluster {
    fn new(has_limits: bool, has_quotas: bool) -> Result<Self> {
        let mut allocator = Allocator::new(Options::default());
        for number in 0..QUEUES {
            let (id, role) = queue(number)?;
            allocator.add_framework(FrameworkEntry::new(id.clone(), [role.clone()]));
            allocator.set_requests(&id, Vec::new());
            if has_quotas {
                allocator.set_quotas([(
                    role,
                    Quota { guarantees: "cpus:5000".parse()?, ..Quota::default() },
                )]);
            }
        }
        for number in 0..AGENTS {
            let mut agent =
                AgentEntry::new(AgentId::new(format!("n{number}"))?, need(TASKS_PER_AGENT + 1));
            for task in number * TASKS_PER_AGENT..(number + 1) * TASKS_PER_AGENT {
                let (framework, role) = queue(task)?;
                *agent
                    .used
                    .entry(framework.clone())
                    .or_default()
                    .entry(role.clone())
                    .or_default() += &need(1);
                agent.tasks.push(TaskEntry {
                    time_limit: has_limits
                        .then(|| Duration::from_secs(3_600 + task * 7_919 % 36_000)),
                    priority: if has_quotas && task % 7 == 0 {
                        Priority::Low
                    } else {
                        Priority::Normal
                    },
                    account: Some("sweep".to_owned()),
                    ..TaskEntry::new(framework, TaskId::new(task.to_string())?, role, need(1))
                });
            }
            allocator.add_agent(agent);
        }
        Ok(Self { allocator, now_ms: 60_000, ended: 0, has_limits })
    }

    /// Sends the requests. Those of another `generation` are new to the allocator, and so have no bookings.
    fn request(&mut self, generation: u64) -> Result<()> {
        for number in 0..QUEUES {
            let (id, role) = queue(number)?;
            let requests = (0..REQUESTS_PER_QUEUE).map(|place| {
                let (cpus, count, account) = match place {
                    0 => (1, 1, "sweep".to_owned()),
                    _ => (2 + place % 10, 1 + place as u32 % 50, format!("user{}", place % 20)),
                };
                let tasks = TaskRequest {
                    role: role.clone(),
                    gang: place % 7 == 3,
                    account: Some(account),
                    time_limit: self.has_limits.then(|| Duration::from_secs(36_000 + place)),
                    ..TaskRequest::new(
                        format!("job {place}"),
                        need(cpus) - &Resources::new().mem_mib(generation),
                        count,
                    )
                };
                RequestEntry { waited_ms: 30_000, ..tasks.into() }
            });
            self.allocator.apply(Command::SetRequests(id, requests.collect()), self.now_ms);
        }
        Ok(())
    }

    /// Ends a task on each of ten agents.
    fn end_ten(&mut self) -> Result<()> {
        for _ in 0..10 {
            self.ended += 1;
            let number = self.ended * 13 % AGENTS;
            let task = number * TASKS_PER_AGENT + self.ended % TASKS_PER_AGENT;
            let ((framework, role), agent) = (queue(task)?, AgentId::new(format!("n{number}"))?);
            let freed = Allocation { framework, role, agent, resources: need(1), request: None };
            self.allocator
                .apply(Command::EndTask(freed, TaskId::new(task.to_string())?), self.now_ms);
        }
        Ok(())
    }

    /// Runs a round, and uses its offers. Returns its time in milliseconds.
    fn round(&mut self) -> Result<f64> {
        let (offers, took) = timed(|| self.allocator.allocate(self.now_ms))?;
        for offer in offers {
            let launched = offer.request.as_ref().map_or(0, |tasks| tasks.count);
            let rest = Allocation { resources: Resources::new(), ..offer };
            self.allocator
                .apply(Command::UseOffer { rest, launched, filters: Filters::NONE }, self.now_ms);
        }
        Ok(took)
    }

    /// Explains a new job with all remedies. Returns the time for the copy, which delays the master's rounds, and the
    /// time for the advice, which does not. Both are in milliseconds.
    fn explain(&self) -> Result<[f64; 2]> {
        let (mut copy, copying) = timed(|| self.allocator.clone())?;
        let (id, role) = queue(0)?;
        let job = TaskRequest { role, ..TaskRequest::new("explained", need(10), 1) };
        let (outlooks, advising) = timed(|| copy.outlooks(vec![(id, job.into())], 1, self.now_ms))?;
        assert!(outlooks[0].plan.is_empty(), "the job needs no advice");
        Ok([copying, advising])
    }
}

/// Returns the result of some work, and its time in milliseconds.
fn timed<T>(work: impl FnOnce() -> T) -> Result<(T, f64)> {
    let now = || clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map(Duration::from);
    let began = now()?;
    Ok((work(), (now()? - began).as_secs_f64() * 1e3))
}

fn main() -> Result<ExitCode> {
    let (mut out, mut is_met) = (io::stdout(), true);
    for (name, has_limits, has_quotas) in
        [("time limits", true, false), ("no limits", false, false), ("quotas", true, true)]
    {
        let mut cluster = Cluster::new(has_limits, has_quotas)?;
        let mut times: [Vec<f64>; 5] = Default::default();
        for generation in 0..ROUNDS {
            cluster.now_ms += 2_000;
            cluster.request(generation)?;
            times[0].push(cluster.round()?);
            assert!(cluster.allocator.has_bookings(), "the round has searched nothing");
            cluster.end_ten()?;
            times[1].push(cluster.round()?);
            cluster.now_ms += 2_000;
            cluster.end_ten()?;
            times[2].push(cluster.round()?);
        }
        for _ in 0..3 {
            times[3..].iter_mut().zip(cluster.explain()?).for_each(|(all, took)| all.push(took));
        }
        let steps = [
            ("all requests are new", 20.0),
            ("ten tasks have ended", if has_quotas { 2.0 } else { 1.0 }),
            ("ten more, and bookings move", 20.0),
            ("a copy for advice", 5.0),
            ("advice on the copy", 2_000.0),
        ];
        for (times, (step, target)) in times.iter_mut().zip(steps) {
            times.sort_by(f64::total_cmp);
            let (median, longest) = (times[times.len() / 2], times[times.len() - 1]);
            let verdict = if median <= target { "" } else { "  MISSED" };
            is_met &= median <= target;
            writeln!(
                out,
                "{name:12} {step:28} {median:6.2} ms, longest {longest:6.2}, at most {target}{verdict}"
            )?;
        }
    }
    Ok(if is_met { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
