//! The simulated cluster: frameworks launch whatever they are offered.

mod group;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use allocator::{
    AgentEntry, Allocation, Allocator, Command, FrameworkEntry, Options, TaskEntry, Traits, Weight,
};
use anyhow::{Result, bail};
use types::{
    AgentId, AgentInfo, AgentProperties, Constraint, Filters, FrameworkId, Quota, ResourceLimits,
    ResourceName, ResourceQuantities, Resources, Role, Siblings, TaskId, TaskRequest,
};

use self::group::{Group, Submission};
use super::outcome::{Capacity, JobClass, JobSize, Outcome, RoleOutcome, Sums};
use super::trace::{AgentRecord, Record, RoleRecord, TasksRecord, milliseconds};

/// Maximum time in milliseconds in which nothing runs, because the agents are kept for tasks that cannot start.
const IDLE_MAX_MS: u64 = 24 * 3_600_000;

/// Maximum number of tasks in a trace. Each takes time and memory.
const TASKS_MAX: u64 = 10_000_000;

/// Frameworks of a trace that do not behave like a job queue, by their names.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Frameworks {
    /// Frameworks that send no requests. They launch the tasks that fit into an offer and whose constraints allow its
    /// agent, and decline the rest for two minutes. A record with 0 tasks connects such a framework.
    pub without_requests: BTreeSet<String>,
    /// Frameworks whose tasks are instances of services.
    pub of_services: BTreeSet<String>,
}

/// What happens next.
#[derive(Debug)]
enum Step {
    Record(Record),
    /// The task with this number ends.
    End(u64),
    /// The allocator has something to do.
    Wake,
}

/// A running task.
#[derive(Debug)]
struct Running {
    framework: FrameworkId,
    request: String,
    agent: AgentId,
    resources: Resources,
    started_ms: u64,
    submission: Submission,
}

struct Simulation {
    allocator: Allocator,
    now_ms: u64,
    /// Steps by time, in the order in which they were planned.
    steps: BTreeMap<(u64, u64), Step>,
    sequence: u64,
    /// Number of planned records and ends of tasks.
    pending: usize,
    wakes_ms: Option<u64>,
    quotas: BTreeMap<Role, Quota>,
    agents: BTreeMap<AgentId, AgentInfo>,
    frameworks: BTreeMap<FrameworkId, Vec<Group>>,
    running: BTreeMap<u64, Running>,
    outcome: Outcome,
    capacity: Capacity,
    cpu_ms: f64,
    /// Time up to which cpu time is counted, in milliseconds.
    until_ms: u64,
    /// Time at which the simulation stops, in milliseconds.
    stops_ms: u64,
    kinds: Frameworks,
    /// Ids of the frameworks without requests.
    silent: BTreeSet<FrameworkId>,
}

/// Runs a trace until all tasks that have room have ended.
///
/// # Errors
/// Fails if a name in the trace is invalid, or it describes no agent or too many tasks.
pub fn simulate(records: &[Record]) -> Result<Outcome> {
    simulate_until(records, None)
}

/// Like [`simulate`], but use, shares and lost work only count up to a time. `None`: until the last task has ended.
///
/// # Errors
/// As for [`simulate`].
pub fn simulate_until(records: &[Record], until: Option<Duration>) -> Result<Outcome> {
    prepare(records, until)?.run()
}

/// Runs the first `period` of a trace with frameworks of several kinds. Tasks that still wait then count as never
/// started.
///
/// # Errors
/// As for [`simulate`].
pub fn simulate_period(records: &[Record], period: Duration, kinds: Frameworks) -> Result<Outcome> {
    let simulation = prepare(records, Some(period))?;
    Simulation { stops_ms: simulation.until_ms, kinds, ..simulation }.run()
}

fn prepare(records: &[Record], until: Option<Duration>) -> Result<Simulation> {
    let tasks = records.iter().map(|record| match record {
        Record::Tasks(record) => u64::from(record.tasks),
        Record::Agent(_) | Record::Role(_) => 0,
    });
    let tasks: u64 = tasks.sum();
    if tasks > TASKS_MAX {
        bail!("the trace has {tasks} tasks, and the maximum is {TASKS_MAX}: simulate a part of it");
    }
    let joins = |record: &Record| matches!(record, Record::Agent(it) if it.resources.is_some());
    if !records.iter().any(joins) {
        bail!(
            r#"the trace describes no agent: add one, such as {{"agent": "n1", "resources": "cpus:16;mem:65536"}}"#
        );
    }
    let mut simulation = Simulation {
        allocator: Allocator::new(Options::default()).with_checked_rounds(),
        now_ms: 0,
        steps: BTreeMap::new(),
        sequence: 0,
        pending: 0,
        wakes_ms: None,
        quotas: BTreeMap::new(),
        agents: BTreeMap::new(),
        frameworks: BTreeMap::new(),
        running: BTreeMap::new(),
        outcome: Outcome::default(),
        capacity: Capacity::default(),
        cpu_ms: 0.0,
        until_ms: until.and_then(|it| it.as_millis().try_into().ok()).unwrap_or(u64::MAX),
        stops_ms: u64::MAX,
        kinds: Frameworks::default(),
        silent: BTreeSet::new(),
    };
    for record in records {
        simulation.plan(milliseconds(record.at())?, Step::Record(record.clone()));
    }
    Ok(simulation)
}

impl Simulation {
    fn plan(&mut self, at_ms: u64, step: Step) {
        self.sequence += 1;
        self.pending += usize::from(matches!(step, Step::Record(_) | Step::End(_)));
        self.steps.insert((at_ms, self.sequence), step);
    }

    fn run(mut self) -> Result<Outcome> {
        // Time, and cpu time of the agents, when the last task ended or the trace changed something.
        let (mut ended_ms, mut ended_cpu_ms) = (0, 0.0);
        while self.continues(ended_ms)
            && let Some(((at_ms, _), step)) = self.steps.pop_first()
        {
            let was_idle = self.pending == 0;
            self.cpu_ms += self.capacity.cpus() * self.counted_ms(self.now_ms, at_ms);
            self.now_ms = at_ms;
            self.apply(step)?;
            let next = self.steps.first_key_value();
            if next.is_none_or(|((next_ms, _), _)| *next_ms > at_ms) {
                self.allocate();
            }
            if !was_idle || self.pending > 0 {
                (ended_ms, ended_cpu_ms) = (self.now_ms, self.cpu_ms);
            }
        }
        for number in self.running.keys().copied().collect::<Vec<u64>>() {
            self.end(number); // only at the end of a period
        }
        for group in self.frameworks.values().flatten() {
            let role = self.outcome.roles.entry(group.request.role.clone()).or_default();
            role.never_started += u64::from(group.waits());
        }
        self.outcome.duration_ms = ended_ms;
        self.outcome.finish(ended_cpu_ms);
        Ok(self.outcome)
    }

    /// Returns whether further steps can change the outcome. `ended_ms`: when the last task ended.
    fn continues(&self, ended_ms: u64) -> bool {
        let next = self.steps.first_key_value();
        let is_now = next.is_some_and(|((next_ms, _), _)| *next_ms == self.now_ms);
        if self.now_ms >= self.stops_ms {
            return false;
        }
        let is_idle_too_long = self.now_ms - ended_ms >= IDLE_MAX_MS;
        self.pending > 0 || is_now || (!is_idle_too_long && self.allocator.has_bookings())
    }

    fn apply(&mut self, step: Step) -> Result<()> {
        match step {
            Step::Record(record) => {
                self.pending -= 1;
                match record {
                    Record::Agent(record) => self.change_agent(&record)?,
                    Record::Tasks(record) => self.submit(&record)?,
                    Record::Role(record) => self.change_role(&record)?,
                }
            }
            Step::End(number) => {
                self.pending -= 1;
                self.complete(number);
            }
            Step::Wake => self.wakes_ms = None,
        }
        Ok(())
    }

    fn change_agent(&mut self, record: &AgentRecord) -> Result<()> {
        let id = AgentId::new(record.agent.as_str())?;
        let here = self.running.iter().filter(|(_, task)| task.agent == id);
        for number in here.map(|(number, _)| *number).collect::<Vec<u64>>() {
            self.repeat(number); // the agent is replaced, or gone
        }
        self.allocator.remove_agent(&id);
        if let Some(info) = self.agents.remove(&id) {
            self.capacity.remove(&info.resources);
        }
        if let Some(resources) = &record.resources {
            let resources: Resources = resources.parse()?;
            let info = AgentInfo {
                attributes: record.attributes.parse()?,
                ..AgentInfo::new(record.hostname(), 5051, resources.clone())
            };
            self.allocator.add_agent(AgentEntry {
                traits: Traits::from(&info),
                ..AgentEntry::new(id.clone(), resources.clone())
            });
            self.capacity.add(&resources);
            self.agents.insert(id, info);
        }
        Ok(())
    }

    fn change_role(&mut self, record: &RoleRecord) -> Result<()> {
        let role = record.role.clone();
        if let Some(weight) = record.weight {
            let weight = Weight::from_f64(weight)?;
            self.allocator.update_weights([(role.clone(), weight)]);
        }
        let quota = self.quotas.entry(role.clone()).or_default();
        if let Some(guarantee) = &record.guarantee {
            quota.guarantees = guarantee.parse()?;
        }
        if let Some(limit) = &record.limit {
            quota.limits = limits(limit)?;
        }
        let quota = quota.clone();
        self.allocator.set_quotas([(role, quota)]);
        Ok(())
    }

    fn submit(&mut self, record: &TasksRecord) -> Result<()> {
        let is_silent = self.kinds.without_requests.contains(&record.framework);
        if record.tasks == 0 && !is_silent {
            return Ok(());
        }
        let id =
            FrameworkId::new(format!("{} of {}", record.framework, record.role).replace('/', "-"))?;
        if !self.frameworks.contains_key(&id) {
            let mut entry = FrameworkEntry::new(id.clone(), [record.role.clone()]);
            entry.capabilities.insert(types::FrameworkCapability::GpuResources);
            self.allocator.add_framework(entry);
        }
        self.silent.extend(is_silent.then(|| id.clone()));
        let groups = self.frameworks.entry(id.clone()).or_default();
        if record.tasks == 0 {
            return Ok(());
        }
        let limit_ms = record.time_limit.map(milliseconds).transpose()?;
        let request = TaskRequest {
            role: record.role.clone(),
            constraints: record.constraints.clone(),
            priority: record.priority,
            gang: record.gang,
            spread: self.kinds.of_services.contains(&record.framework),
            account: record.account.clone(),
            time_limit: limit_ms.map(Duration::from_millis),
            ..TaskRequest::new(format!("tasks {}", self.sequence), record.need.parse()?, 0)
        };
        self.sequence += 1;
        let together = if record.gang { record.tasks.max(1) } else { 1 };
        let submission = Submission {
            number: self.sequence,
            submitted_ms: self.now_ms,
            stopped_ms: None,
            class: JobClass {
                role: record.role.clone(),
                account: record.account.clone(),
                size: JobSize::of(&request.need, together, &self.capacity),
                priority: record.priority,
            },
            part: 1.0 / f64::from(together),
            runs_ms: milliseconds(record.runs)?.min(limit_ms.unwrap_or(u64::MAX)),
            count: record.tasks,
        };
        let is_alike = |group: &&mut Group| !record.gang && group.request.is_like(&request);
        match groups.iter_mut().find(is_alike) {
            Some(group) => group.waiting.push_back(submission),
            None => groups.push(Group {
                request,
                waiting: VecDeque::from([submission]),
                running: BTreeMap::new(),
            }),
        }
        self.request(&id);
        Ok(())
    }

    /// Sends the requests of a framework to the allocator, in the order of a job queue: by priority, then by their
    /// oldest task.
    fn request(&mut self, id: &FrameworkId) {
        let Some(groups) = self.frameworks.get_mut(id).filter(|_| !self.silent.contains(id)) else {
            return;
        };
        groups.retain(|group| !group.waiting.is_empty() || !group.running.is_empty());
        let first = |group: &Group| group.waiting.front().map(|first| first.number);
        groups.sort_by_key(|group| (Reverse(group.request.priority), first(group)));
        let entries = groups.iter().map(|group| group.entry(self.now_ms)).collect();
        self.allocator.apply(Command::SetRequests(id.clone(), entries), self.now_ms);
    }

    /// Runs rounds until nothing more is offered or stopped. Tasks start and stop at once.
    fn allocate(&mut self) {
        loop {
            let round = self.allocator.allocate(self.now_ms);
            let stops = self.allocator.take_stops();
            if round.is_empty() && stops.is_empty() {
                break;
            }
            let mut served: Vec<FrameworkId> =
                round.iter().map(|it| it.framework.clone()).collect();
            served.sort_unstable();
            served.dedup();
            for offer in round {
                self.launch(offer);
            }
            for framework in &served {
                self.request(framework); // other tasks are the oldest now
            }
            let stopped = stops.into_iter().flat_map(|stop| stop.tasks);
            stopped.filter_map(|(_, id)| id.as_str().parse().ok()).for_each(|it| self.repeat(it));
        }
        let next = self.allocator.next_expiry_ms();
        let next = next.filter(|next_ms| *next_ms > self.now_ms);
        if let Some(next_ms) = next.filter(|next| self.wakes_ms.is_none_or(|wakes| *next < wakes)) {
            self.wakes_ms = Some(next_ms);
            self.plan(next_ms, Step::Wake);
        }
    }

    fn group_of(&mut self, framework: &FrameworkId, request: &str) -> Option<&mut Group> {
        let groups = self.frameworks.get_mut(framework)?;
        groups.iter_mut().find(|group| group.request.name == request)
    }

    /// Answers an offer.
    fn launch(&mut self, offer: Allocation) {
        let (mut left, mut launched) = (offer.resources.clone(), 0);
        let filters = match &offer.request {
            Some(tasks) => {
                while launched < tasks.count && self.start(&offer, &tasks.request, &mut left) {
                    launched += 1;
                }
                Filters::NONE
            }
            None => {
                let groups = self.frameworks.get(&offer.framework).into_iter().flatten();
                let groups = groups.filter(|it| self.allows(&it.request, &offer.agent));
                for name in groups.map(|it| it.request.name.clone()).collect::<Vec<_>>() {
                    while self.start(&offer, &name, &mut left) {
                        launched += 1;
                    }
                }
                Filters::refuse(Duration::from_secs(120))
            }
        };
        let rest = Allocation { resources: left, ..offer };
        let answer = match launched {
            0 if rest.request.is_none() => Command::DeclineOffer(rest, filters),
            _ => Command::UseOffer { rest, launched, filters },
        };
        self.allocator.apply(answer, self.now_ms);
    }

    /// Returns whether the constraints on agents allow some tasks on an agent.
    fn allows(&self, tasks: &TaskRequest, id: &AgentId) -> bool {
        let AgentInfo { hostname, attributes, .. } = &self.agents[id];
        let mut rules = tasks.constraints.iter().filter(|it| it.is_of_agent());
        rules.all(|it| {
            it.fits_agent(AgentProperties { id, hostname, attributes }, &Siblings::default())
        })
    }

    /// Starts a task of a group with what is `left` of an offer. Returns false if none waits or fits.
    fn start(&mut self, offer: &Allocation, request: &str, left: &mut Resources) -> bool {
        let now_ms = self.now_ms;
        let Some(group) = self.group_of(&offer.framework, request) else {
            return false;
        };
        let found = left.find(&group.request.need, &offer.role);
        let Some((resources, submission)) = found.and_then(|it| Some((it, group.take()?))) else {
            return false;
        };
        *group.running.entry(offer.agent.clone()).or_default() += 1;
        *left -= &resources;
        let TaskRequest { priority, time_limit, gang, .. } = group.request;
        let (framework, role) = (offer.framework.clone(), offer.role.clone());
        let entry = TaskEntry {
            priority,
            time_limit,
            account: submission.class.account.clone(),
            gang: gang.then(|| request.to_owned()),
            ..TaskEntry::new(framework, task_id(self.sequence + 1), role, resources.clone())
        };
        self.allocator.apply(Command::AddTask(offer.agent.clone(), entry), now_ms);
        self.count_start(&submission);
        self.plan(now_ms + submission.runs_ms, Step::End(self.sequence + 1));
        let task = Running {
            framework: offer.framework.clone(),
            request: request.to_owned(),
            agent: offer.agent.clone(),
            resources,
            started_ms: now_ms,
            submission,
        };
        self.running.insert(self.sequence, task);
        true
    }

    fn of_role(&mut self, role: &Role) -> &mut RoleOutcome {
        self.outcome.roles.entry(role.clone()).or_default()
    }

    fn sums_of(&mut self, submission: &Submission) -> &mut Sums {
        self.outcome.classes.entry(submission.class.clone()).or_default()
    }

    /// Returns the part of a period that counts for use and shares, in milliseconds.
    fn counted_ms(&self, from_ms: u64, to_ms: u64) -> f64 {
        to_ms.min(self.until_ms).saturating_sub(from_ms) as f64
    }

    fn cpu_ms_of(&self, task: &Running) -> f64 {
        self.counted_ms(task.started_ms, self.now_ms) * task.resources.total_cpus().as_f64()
    }

    fn count_start(&mut self, submission: &Submission) {
        let wait_ms = self.now_ms - submission.stopped_ms.unwrap_or(submission.submitted_ms);
        self.of_role(&submission.class.role).waits_ms.push(wait_ms);
        if submission.stopped_ms.is_none() {
            self.sums_of(submission).started(submission.part, wait_ms);
        }
    }

    /// Ends a task that has run for its whole time.
    fn complete(&mut self, number: u64) {
        if let Some((Running { submission, .. }, _)) = self.end(number) {
            let took_ms = self.now_ms - submission.submitted_ms;
            self.sums_of(&submission).ended(submission.part, took_ms, submission.runs_ms);
        }
    }

    /// Ends a task. Returns it, and its role.
    fn end(&mut self, number: u64) -> Option<(Running, Role)> {
        let task = self.running.remove(&number)?;
        let group = self.group_of(&task.framework, &task.request)?;
        let role = group.request.role.clone();
        if let Some(count) = group.running.get_mut(&task.agent) {
            *count -= 1;
        }
        group.running.retain(|_, count| *count > 0);
        let mut constraints = group.request.constraints.iter();
        let compares = constraints.any(Constraint::is_of_siblings);
        let cpu_ms = self.cpu_ms_of(&task);
        self.sums_of(&task.submission).used(cpu_ms);
        let freed = Allocation {
            framework: task.framework.clone(),
            role: role.clone(),
            agent: task.agent.clone(),
            resources: task.resources.clone(),
            request: None,
        };
        self.allocator.apply(Command::EndTask(freed, task_id(number)), self.now_ms);
        if compares {
            self.request(&task.framework);
        }
        Some((task, role))
    }

    /// Stops a task and the rest of its gang. They start again from the beginning.
    fn repeat(&mut self, number: u64) {
        let Some(task) = self.running.get(&number) else {
            return;
        };
        let (framework, mut stopped) = (task.framework.clone(), vec![number]);
        if task.submission.part < 1.0 {
            let gang = self.running.iter();
            let gang = gang.filter(|(_, other)| other.submission.number == task.submission.number);
            stopped = gang.map(|(number, _)| *number).collect();
        }
        for number in stopped {
            self.queue_again(number);
        }
        self.request(&framework);
    }

    fn queue_again(&mut self, number: u64) {
        let Some(task) = self.running.get(&number) else {
            return;
        };
        let submission = Submission { stopped_ms: Some(self.now_ms), ..task.submission.clone() };
        let (framework, request) = (task.framework.clone(), task.request.clone());
        self.outcome.lost_cpu_ms += self.cpu_ms_of(task);
        self.of_role(&submission.class.role).stopped += 1;
        // Before the end, which removes a group without tasks.
        if let Some(group) = self.group_of(&framework, &request) {
            let at = group.waiting.partition_point(|other| other.number < submission.number);
            group.waiting.insert(at, submission);
        }
        self.end(number);
    }
}

fn task_id(number: u64) -> TaskId {
    TaskId::new(number.to_string()).expect("a number is a valid id")
}

/// Parses limits of resources, such as `cpus:4;gpus:0`. Unlike an amount, a limit can be 0.
fn limits(text: &str) -> Result<ResourceLimits> {
    let amounts: ResourceQuantities = text.parse()?;
    let mut limits = ResourceLimits::new();
    for (name, _) in text.split(';').filter_map(|part| part.split_once(':')) {
        let name = ResourceName::new(name.trim())?;
        let limit = amounts.get(&name); // 0 if it is missing
        limits = limits.with(name, limit);
    }
    Ok(limits)
}
