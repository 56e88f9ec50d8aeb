//! A cluster with a job queue for each role, in which tasks start at once. A stopped task waits again as soon as it has
//! ended.

use std::collections::BTreeMap;
use std::time::Duration;

use allocator::{
    Allocation, Allocator, Command, FrameworkEntry, Options, Outlook, RequestEntry, TaskEntry,
};
use types::{AgentId, Filters, Priority, Quota, Role, TaskId, TaskRequest};

use crate::helpers::*;
use crate::requests::{add_with, request};

/// Seconds for which a task runs that does not end in a test.
pub(crate) const FOR_EVER: u64 = 1_000_000;

#[derive(Debug, Clone)]
pub(crate) struct Job {
    pub(crate) tasks: TaskRequest,
    /// Duration of each task, in seconds.
    pub(crate) runs: u64,
    pub(crate) submitted_ms: u64,
    /// Grace period in seconds, within which stopped tasks end at different times. `None`: they end at once.
    pub(crate) grace: Option<u64>,
    /// The agents whose offers a framework without requests accepts for it. Empty: all.
    pub(crate) only: Vec<AgentId>,
}

#[derive(Debug, Clone)]
pub(crate) struct Run {
    pub(crate) job: Job,
    pub(crate) id: TaskId,
    pub(crate) agent: AgentId,
    pub(crate) started_ms: u64,
    /// When it ends after it was stopped. `None`: it was not stopped.
    pub(crate) exits_ms: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) allocator: Allocator,
    pub(crate) now_ms: u64,
    pub(crate) agents: BTreeMap<AgentId, u64>,
    pub(crate) quotas: BTreeMap<Role, Quota>,
    pub(crate) waiting: Vec<Job>,
    pub(crate) running: Vec<Run>,
    /// All starts and stops so far.
    pub(crate) started: Vec<Run>,
    pub(crate) stopped: Vec<Run>,
    /// Names of the jobs for which tasks were stopped, in the order of the stops.
    pub(crate) preemptors: Vec<String>,
    roles: Vec<Role>,
    /// Roles whose frameworks send no requests.
    silent: Vec<Role>,
}

/// Returns a job with one task.
pub(crate) fn job(name: &str, of_role: &str, cpus: u64, runs: u64) -> Job {
    let tasks = TaskRequest { role: role(of_role), ..request(name, &format!("cpus:{cpus}"), 1) };
    Job { tasks, runs, submitted_ms: 0, grace: None, only: Vec::new() }
}

impl Job {
    pub(crate) fn with(mut self, change: impl FnOnce(&mut TaskRequest)) -> Self {
        change(&mut self.tasks);
        self
    }

    pub(crate) fn array(self, count: u32) -> Self {
        self.with(|it| it.count = count)
    }

    pub(crate) fn gang(self, count: u32) -> Self {
        self.with(|it| (it.count, it.gang) = (count, true))
    }

    pub(crate) fn limit(self, seconds: u64) -> Self {
        self.with(|it| it.time_limit = Some(Duration::from_secs(seconds)))
    }

    pub(crate) fn only(self, agents: &[&str]) -> Self {
        Self { only: agents.iter().copied().map(agent).collect(), ..self }
    }

    pub(crate) fn of(self, account: &str) -> Self {
        self.with(|it| it.account = Some(account.to_owned()))
    }

    pub(crate) fn rule(self, constraint: &str) -> Self {
        self.with(|it| it.constraints.push(constraint.parse().unwrap()))
    }

    pub(crate) fn grace(self, seconds: u64) -> Self {
        Self { grace: Some(seconds), ..self }
    }

    pub(crate) fn low(self) -> Self {
        self.with(|it| it.priority = Priority::Low)
    }

    pub(crate) fn urgent(self) -> Self {
        self.with(|it| it.priority = Priority::High)
    }

    pub(crate) fn cpus(&self) -> u64 {
        self.tasks.need.total_cpus().units()
    }
}

impl Run {
    fn ends_ms(&self) -> u64 {
        let limit = self.job.tasks.time_limit.map_or(u64::MAX, |it| it.as_secs());
        self.exits_ms.unwrap_or(self.started_ms + self.job.runs.min(limit) * 1_000)
    }
}

impl Cluster {
    /// Creates a cluster whose agents have some cpus, and are in the racks `r0` and `r1` in turns.
    pub(crate) fn new(agents: &[u64]) -> Self {
        Self::with(agents, Options::default())
    }

    pub(crate) fn with(agents: &[u64], options: Options) -> Self {
        let mut cluster = Self {
            allocator: Allocator::new(options),
            now_ms: 0,
            agents: BTreeMap::new(),
            quotas: BTreeMap::new(),
            waiting: Vec::new(),
            running: Vec::new(),
            started: Vec::new(),
            stopped: Vec::new(),
            preemptors: Vec::new(),
            roles: Vec::new(),
            silent: Vec::new(),
        };
        agents.iter().for_each(|cpus| {
            cluster.add_agent(*cpus, ["rack:r0", "rack:r1"][cluster.agents.len() % 2])
        });
        cluster
    }

    pub(crate) fn add_agent(&mut self, cpus: u64, attributes: &str) {
        let name = format!("n{}", self.agents.len());
        add_with(&mut self.allocator, &name, &format!("cpus:{cpus}"), attributes);
        self.agents.insert(agent(&name), cpus);
    }

    pub(crate) fn set_quota(&mut self, role: Role, quota: Quota) {
        self.quotas.insert(role.clone(), quota.clone());
        self.allocator.set_quotas([(role, quota)]);
    }

    pub(crate) fn quota(&mut self, of_role: &str, guarantee: u64, limit: Option<u64>) {
        let limits = limit.map(|it| format!("cpus:{it}").parse().unwrap()).unwrap_or_default();
        let guarantees = format!("cpus:{guarantee}").parse().unwrap();
        self.set_quota(role(of_role), Quota { guarantees, limits });
    }

    /// Connects the queue of a role, or connects it again.
    pub(crate) fn connect(&mut self, role: &Role) {
        self.allocator.add_framework(FrameworkEntry::new(framework(role.as_str()), [role.clone()]));
        self.roles.retain(|it| it != role);
        self.roles.push(role.clone());
        self.send();
    }

    /// Connects a framework that sends no requests. It launches what fits into an offer, and declines the rest for five
    /// seconds.
    pub(crate) fn connect_silent(&mut self, name: &str) -> &mut Self {
        self.allocator.add_framework(FrameworkEntry::new(framework(name), [role(name)]));
        self.silent.push(role(name));
        self
    }

    pub(crate) fn submit(&mut self, job: Job) -> &mut Self {
        if !self.roles.contains(&job.tasks.role) && !self.silent.contains(&job.tasks.role) {
            self.connect(&job.tasks.role);
        }
        self.waiting.push(Job { submitted_ms: self.now_ms, ..job });
        self.settle()
    }

    fn entry(&self, job: &Job) -> RequestEntry {
        let mut entry = RequestEntry::from(job.tasks.clone());
        entry.waited_ms = self.now_ms - job.submitted_ms;
        for run in self.running.iter().filter(|run| run.job.tasks.name == job.tasks.name) {
            *entry.running.entry(run.agent.clone()).or_default() += 1;
        }
        entry
    }

    fn send(&mut self) {
        for role in self.roles.clone() {
            let own = self.waiting.iter().filter(|job| job.tasks.role == role);
            let entries = own.map(|job| self.entry(job)).collect();
            self.allocator
                .apply(Command::SetRequests(framework(role.as_str()), entries), self.now_ms);
        }
    }

    /// Runs rounds until nothing more starts or is stopped.
    pub(crate) fn settle(&mut self) -> &mut Self {
        for rounds in 0.. {
            assert!(rounds < 200, "the rounds do not end");
            self.send();
            let is_due = self.allocator.next_expiry_ms().is_some_and(|it| it <= self.now_ms);
            if !is_due && !self.allocator.has_candidates() && rounds > 0 {
                break;
            }
            let (round, stops) =
                (self.allocator.allocate(self.now_ms), self.allocator.take_stops());
            let is_quiet = round.is_empty() && stops.is_empty();
            round.into_iter().for_each(|offer| self.launch(offer));
            self.preemptors.extend(stops.iter().map(|stop| stop.request.clone()));
            for (_, id) in stops.into_iter().flat_map(|stop| stop.tasks) {
                let run = self.running.iter_mut().find(|it| it.id == id).unwrap();
                let quarters = if run.job.tasks.gang { 2 } else { self.stopped.len() as u64 % 5 };
                run.exits_ms = Some(self.now_ms + run.job.grace.unwrap_or(0) * 250 * quarters);
                self.stopped.push(run.clone());
            }
            self.end_all(|run| run.exits_ms);
            self.allocator.assert_consistent();
            if is_quiet {
                break;
            }
        }
        self
    }

    fn launch(&mut self, offer: Allocation) {
        let Some(tasks) = &offer.request else { return self.answer(offer) };
        let place = self.waiting.iter().position(|it| it.tasks.name == tasks.request).unwrap();
        self.start(&offer, place, tasks.count);
        self.allocator.apply(use_all(&offer, tasks.count, Filters::NONE), self.now_ms);
    }

    /// Answers an offer to a framework without requests.
    fn answer(&mut self, mut offer: Allocation) {
        let accepts = |it: &Job| it.only.is_empty() || it.only.contains(&offer.agent);
        let place = self.waiting.iter().position(|it| it.tasks.role == offer.role && accepts(it));
        let mut launched = 0;
        if let Some(place) = place {
            let TaskRequest { need, count, .. } = self.waiting[place].tasks.clone();
            launched = offer.resources.count(&need).min(count);
            self.start(&offer, place, launched);
            (0..launched).for_each(|_| offer.resources -= &need);
        }
        let filters = Filters::refuse(Duration::from_secs(5));
        let answer = match launched {
            0 => Command::DeclineOffer(offer, filters),
            _ => Command::UseOffer { rest: offer, launched, filters },
        };
        self.allocator.apply(answer, self.now_ms);
    }

    /// Starts tasks of the waiting job at a position.
    fn start(&mut self, offer: &Allocation, place: usize, count: u32) {
        let job = self.waiting[place].clone();
        for _ in 0..count {
            let id = TaskId::new(format!("t{}", self.started.len())).unwrap();
            let TaskRequest { role, need, priority, time_limit, account, gang, name, .. } =
                job.tasks.clone();
            let entry = TaskEntry::new(offer.framework.clone(), id.clone(), role, need);
            let entry =
                TaskEntry { priority, time_limit, account, gang: gang.then_some(name), ..entry };
            let grace_period = job.grace.map_or(entry.grace_period, Duration::from_secs);
            let entry = TaskEntry { grace_period, ..entry };
            self.allocator.apply(Command::AddTask(offer.agent.clone(), entry), self.now_ms);
            let run = Run {
                job: job.clone(),
                id,
                agent: offer.agent.clone(),
                started_ms: self.now_ms,
                exits_ms: None,
            };
            self.running.push(run.clone());
            self.started.push(run);
        }
        self.waiting[place].tasks.count -= count;
        self.waiting.retain(|job| job.tasks.count > 0);
    }

    pub(crate) fn end(&mut self, id: &TaskId) -> Run {
        let run = self.running.remove(self.running.iter().position(|it| it.id == *id).unwrap());
        let TaskRequest { role, need, .. } = run.job.tasks.clone();
        let (framework, agent) = (framework(role.as_str()), run.agent.clone());
        let freed = Allocation { framework, role, agent, resources: need, request: None };
        self.allocator.apply(Command::EndTask(freed, id.clone()), self.now_ms);
        run
    }

    /// Ends the tasks whose time has come. Those that were stopped wait again.
    fn end_all(&mut self, ends_ms: impl Fn(&Run) -> Option<u64>) {
        let ended =
            self.running.iter().filter(|run| ends_ms(run).is_some_and(|it| it <= self.now_ms));
        for id in ended.map(|run| run.id.clone()).collect::<Vec<_>>() {
            let run = self.end(&id);
            if run.exits_ms.is_some() {
                match self.waiting.iter_mut().find(|it| it.tasks.name == run.job.tasks.name) {
                    Some(job) => job.tasks.count += 1,
                    None => self.waiting.push(run.job.array(1)),
                }
            }
        }
    }

    /// Advances to the next event, or to a time if that is earlier.
    pub(crate) fn step(&mut self, until_ms: u64) {
        let next = self.running.iter().map(Run::ends_ms).chain(self.allocator.next_expiry_ms());
        self.now_ms = next.min().unwrap_or(until_ms).clamp(self.now_ms + 1, until_ms);
        self.end_all(|run| Some(run.ends_ms()));
        self.settle();
    }

    pub(crate) fn run(&mut self, seconds: u64) -> &mut Self {
        let until_ms = self.now_ms + seconds * 1_000;
        while self.now_ms < until_ms {
            self.step(until_ms);
        }
        self
    }

    /// Returns the second in which the first task of a job has started.
    pub(crate) fn start_of(&self, name: &str) -> Option<u64> {
        let first = self.started.iter().find(|run| run.job.tasks.name == name);
        first.map(|run| run.started_ms / 1_000)
    }

    /// Describes all starts and stops, and the jobs that wait.
    pub(crate) fn history(&self) -> String {
        let describe = |Job { tasks, .. }: &Job| {
            let TaskRequest { name, role, need, gang, time_limit, .. } = tasks;
            format!("{name} of {role}, {need}, gang {gang}, limit {time_limit:?}")
        };
        let mut lines = vec![format!("{:?} at {}", self.agents, self.now_ms)];
        for Run { job, id, agent, started_ms, .. } in &self.started {
            let exits_ms = self.stopped.iter().find(|it| it.id == *id).and_then(|it| it.exits_ms);
            lines.push(format!(
                "{started_ms} {agent}: {}, stopped until {exits_ms:?}",
                describe(job)
            ));
        }
        lines.extend(
            self.waiting.iter().map(|it| format!("{} wait: {}", it.tasks.count, describe(it))),
        );
        lines.join("\n")
    }

    /// Returns the names of the jobs of all stopped tasks.
    pub(crate) fn victims(&self) -> Vec<&str> {
        self.stopped.iter().map(|run| run.job.tasks.name.as_str()).collect()
    }

    pub(crate) fn used(&self, is_counted: impl Fn(&Run) -> bool) -> u64 {
        self.running.iter().filter(|run| is_counted(run)).map(|run| run.job.cpus()).sum()
    }

    /// Runs for some seconds, and returns the mean number of cpus that each of some roles has used.
    pub(crate) fn mean_use<const N: usize>(&mut self, roles: [&str; N], seconds: u64) -> [f64; N] {
        let (mut sums, until_ms) = ([0; N], self.now_ms + seconds * 1_000);
        while self.now_ms < until_ms {
            let used = roles.map(|name| self.used(|run| run.job.tasks.role.as_str() == name));
            let before_ms = self.now_ms;
            self.step(until_ms);
            (0..N).for_each(|at| sums[at] += used[at] * (self.now_ms - before_ms));
        }
        sums.map(|sum| sum as f64 / (seconds * 1_000) as f64)
    }

    /// Returns the outlooks of all waiting jobs, without remedies.
    pub(crate) fn outlooks(&mut self) -> Vec<Outlook> {
        let all = self.waiting.iter().map(|it| (framework(it.tasks.role.as_str()), self.entry(it)));
        self.allocator.outlooks(all.collect(), 0, self.now_ms)
    }

    pub(crate) fn explain(&mut self, name: &str) -> Outlook {
        let job = self.waiting.iter().find(|job| job.tasks.name == name).unwrap();
        let request = (framework(job.tasks.role.as_str()), self.entry(job));
        self.allocator.outlooks(vec![request], 1, self.now_ms).remove(0)
    }
}
