//! Requests of frameworks: tasks that wait, offers that have room for them, and agents that were declined for them.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use types::constraint::Operator;
use types::{AgentId, Constraint, Filters, FrameworkId, OfferedTasks, Priority};
use types::{ResourceQuantities, Resources, Role, Siblings, TaskRequest, is_request_named};

use crate::Allocator;
use crate::agents::{Agent, AgentIndex, Agents};
use crate::frameworks::FrameworkIndex;
use crate::gangs::Turn;
use crate::offered::Offered;

/// Longest time for which an agent is skipped, in milliseconds. The time doubles each time a framework declines the agent
/// for the same request.
const MAX_SKIP_MS: u64 = 5 * 60_000;

/// Number of passes after which tasks are spread less evenly, so that a round ends.
const EVEN_PASSES: u32 = 8;

/// A request of a framework.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestEntry {
    /// The tasks.
    pub tasks: TaskRequest,
    /// Number of tasks of this request that run on each agent. Constraints can compare them.
    pub running: BTreeMap<AgentId, u32>,
}

impl From<TaskRequest> for RequestEntry {
    fn from(tasks: TaskRequest) -> Self {
        let running = BTreeMap::new();
        Self { tasks, running }
    }
}

/// A request with its progress.
#[derive(Debug)]
pub(crate) struct Request {
    /// The tasks. `count` decreases when tasks are launched.
    pub(crate) tasks: TaskRequest,
    /// Amounts that one task needs, without ports.
    pub(crate) need: ResourceQuantities,
    running: BTreeMap<AgentIndex, u32>,
    /// Number of tasks that open offers have room for, by agent.
    pub(crate) offered: Offered,
    /// Earlier names of the request, to which open offers may refer.
    former_names: BTreeSet<String>,
    pub(crate) declined: BTreeMap<AgentIndex, Declined>,
    /// Where the other tasks are, for each constraint that compares them.
    siblings: Vec<(usize, Siblings)>,
    /// True if `siblings` have to be counted again.
    has_moved: bool,
    /// Where tasks of other kinds are, for each constraint that names them.
    pub(crate) neighbors: Vec<(usize, Siblings)>,
    /// True for a gang without room for all its tasks in the present round.
    pub(crate) is_stuck: bool,
    /// When agents can be kept for the tasks. `None`: a gang has not waited yet, or other tasks were not overtaken.
    pub(crate) turn: Option<Turn>,
    /// Frameworks that were offered room for smaller tasks instead, since the last offer for this request.
    pub(crate) overtaken_by: BTreeSet<FrameworkIndex>,
}

/// An agent that the framework declined for a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Declined {
    pub(crate) until_ms: u64,
    /// Number of refusals in a row.
    times: u32,
}

/// Tasks of a request that an agent gets.
#[derive(Debug)]
pub(crate) struct Fit {
    /// Position in the list of the framework.
    pub(crate) request: usize,
    pub(crate) tasks: u32,
    pub(crate) resources: Resources,
}

/// Number of tasks that each agent can get of a request whose tasks are spread.
#[derive(Debug, Clone, Default)]
pub(crate) struct SpreadLevel {
    level: u32,
    /// Lowest level at which another agent would get a task. `None`: no task waits for a higher level.
    next: Cell<Option<u32>>,
    passes: u32,
}

impl SpreadLevel {
    /// Allows any number of tasks on an agent.
    pub(crate) fn unlimited() -> Self {
        Self { level: u32::MAX, ..Self::default() }
    }

    /// Begins with one task on each agent.
    pub(crate) fn first() -> Self {
        Self { level: 1, ..Self::default() }
    }

    /// Returns the level for the next pass. `None`: no task waits for it.
    pub(crate) fn higher(&self) -> Option<Self> {
        let more = 1 << self.passes.saturating_sub(EVEN_PASSES).min(20);
        Some(Self {
            level: self.next.get()?.saturating_add(more - 1),
            next: Cell::new(None),
            passes: self.passes + 1,
        })
    }

    /// Returns whether there was no other pass before.
    pub(crate) fn is_first(&self) -> bool {
        self.passes == 0
    }

    /// Returns how many tasks an agent can get that has `here` already.
    fn room(&self, here: u32) -> u32 {
        let room = self.level.saturating_sub(here);
        if room == 0 {
            let next = self.next.get().unwrap_or(u32::MAX);
            self.next.set(Some(next.min(here + 1)));
        }
        room
    }
}

impl Request {
    pub(crate) fn new(entry: RequestEntry, agents: &Agents) -> Self {
        let RequestEntry { tasks, running } = entry;
        let running = running.into_iter();
        let running = running.filter_map(|(id, count)| Some((agents.find(&id)?, count)));
        Self {
            need: ResourceQuantities::from(&tasks.need),
            tasks,
            running: running.collect(),
            offered: Offered::default(),
            former_names: BTreeSet::new(),
            declined: BTreeMap::new(),
            siblings: Vec::new(),
            has_moved: false,
            neighbors: Vec::new(),
            is_stuck: false,
            turn: None,
            overtaken_by: BTreeSet::new(),
        }
    }

    /// Takes over open offers from the same request in the list before. Returns true if more tasks wait than then, or if
    /// constraints may allow other agents, because tasks that they compare have started or ended.
    fn continue_from(&mut self, before: Self) -> bool {
        // A smaller gang may have room where the larger one had none.
        let is_smaller = self.tasks.gang && self.tasks.count < before.tasks.count;
        let has_more = self.tasks.count > before.tasks.count || is_smaller;
        let compares = self.tasks.constraints.iter().any(Constraint::is_of_siblings);
        let others_changed = compares && self.running != before.running;
        self.former_names = before.former_names;
        if before.tasks.name != self.tasks.name && before.offered.total() > 0 {
            self.former_names.insert(before.tasks.name);
        }
        self.offered = before.offered;
        self.turn = before.turn.filter(|_| before.tasks.count > 0);
        self.overtaken_by = before.overtaken_by;
        if !has_more {
            self.declined = before.declined;
        }
        has_more || others_changed
    }

    /// Returns whether the request is for a role.
    pub(crate) fn is_for(&self, role: &Role) -> bool {
        self.tasks.role == *role
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.tasks.name == name || self.former_names.contains(name)
    }

    /// Records an offer for some tasks.
    fn add_offered(&mut self, index: AgentIndex, agent: &Agent, tasks: u32) {
        self.offered.add(index, tasks);
        for (constraint, siblings) in &mut self.siblings {
            if let Some(constraint) = self.tasks.constraints.get(*constraint) {
                siblings.add_on(constraint, agent.properties(), tasks as usize);
            }
        }
    }

    /// Counts the other tasks again.
    pub(crate) fn count_siblings(&mut self, agents: &Agents) {
        self.has_moved = false;
        let constraints = self.tasks.constraints.iter().enumerate();
        let among = constraints.filter(|(_, constraint)| constraint.is_of_siblings());
        let siblings = among.map(|(index, constraint)| {
            let mut siblings = Siblings::default();
            for (agent, count) in self.running.iter().chain(self.offered.by_agent()) {
                if let Some(agent) = agents.find_by_index(*agent) {
                    siblings.add_on(constraint, agent.properties(), *count as usize);
                }
            }
            (index, siblings)
        });
        self.siblings = siblings.collect();
    }

    /// Returns the constraints that compare the tasks, each with the places of the others.
    pub(crate) fn others(&self) -> Vec<(&Constraint, Siblings)> {
        let siblings = self.siblings.iter();
        let others = siblings.filter_map(|(constraint, siblings)| {
            Some((self.tasks.constraints.get(*constraint)?, siblings.clone()))
        });
        others.collect()
    }

    /// Returns the number of tasks on an agent, and of those that it was offered for.
    fn here(&self, agent: AgentIndex) -> u32 {
        self.running.get(&agent).copied().unwrap_or(0) + self.offered.on(agent)
    }

    /// Returns the number of tasks that no open offer has room for.
    pub(crate) fn left(&self) -> u32 {
        self.tasks.count.saturating_sub(self.offered.total())
    }

    /// Returns the number of tasks that need room at the same time.
    pub(crate) fn at_once(&self) -> u32 {
        if self.tasks.gang { self.left() } else { 1 }
    }

    /// Returns whether agents can be kept for the request: it is a gang, or was overtaken.
    pub(crate) fn is_in_line(&self) -> bool {
        self.tasks.gang || self.turn.is_some()
    }

    /// Returns how many tasks an agent can get, whatever its resources and the places of the others are.
    pub(crate) fn most_alone(&self, (index, agent): (AgentIndex, &Agent), now_ms: u64) -> u32 {
        let declined = self.declined.get(&index);
        if declined.is_some_and(|declined| declined.until_ms > now_ms)
            || agent.goes_down_within(self.tasks.time_limit, now_ms)
        {
            return 0;
        }
        let left = self.left();
        if self.excludes_itself() { left.min(1) } else { left }
    }

    /// Returns how many tasks an agent can get if all others start together with them, whatever its resources are.
    pub(crate) fn most_together(&self, agent: &Agent) -> u32 {
        let among = self.siblings.iter();
        let among = among.filter_map(|(constraint, siblings)| {
            let constraint = self.tasks.constraints.get(*constraint)?;
            let is_even = matches!(constraint.operator(), Operator::GroupBy(_));
            (!is_even).then(|| constraint.room_on(agent.properties(), siblings))
        });
        let most = among.min().unwrap_or(u32::MAX);
        if self.excludes_itself() { most.min(1) } else { most }
    }

    /// Returns how many tasks an agent can get, whatever its resources are.
    pub(crate) fn most_on(
        &self,
        (index, agent): (AgentIndex, &Agent),
        level: &SpreadLevel,
        now_ms: u64,
    ) -> u32 {
        let most = self.most_alone((index, agent), now_ms);
        let among = self.siblings.iter();
        let most = among.fold(most, |most, (constraint, siblings)| {
            let constraint = self.tasks.constraints.get(*constraint);
            let room = constraint.map(|it| it.room_on(agent.properties(), siblings));
            most.min(room.unwrap_or(most))
        });
        if self.tasks.spread && most > 0 { most.min(level.room(self.here(index))) } else { most }
    }

    /// Returns the constraints that do not allow another task on an agent.
    pub(crate) fn unmet(&self, agent: &Agent) -> impl Iterator<Item = usize> {
        let constraints = self.tasks.constraints.iter().enumerate();
        let unmet = constraints.filter(move |(index, constraint)| {
            let alone = Siblings::default();
            let mut others = self.siblings.iter().chain(&self.neighbors);
            let siblings = others.find(|(of, _)| of == index);
            let siblings = siblings.map_or(&alone, |(_, siblings)| siblings);
            !constraint.fits_agent(agent.properties(), siblings)
        });
        unmet.map(|(index, _)| index)
    }

    /// Returns whether all constraints allow another task on an agent.
    pub(crate) fn is_allowed(&self, agent: &Agent) -> bool {
        self.unmet(agent).next().is_none()
    }

    /// Returns whether constraints allow a task on an agent, except those that compare it with others of the request.
    pub(crate) fn suits(&self, agent: &Agent) -> bool {
        let mut unmet = self.unmet(agent);
        unmet.all(|index| {
            let constraint = self.tasks.constraints.get(index);
            constraint.is_some_and(Constraint::is_of_siblings)
        })
    }

    /// Returns whether a constraint WITHOUT names the tasks of the request itself.
    fn excludes_itself(&self) -> bool {
        let mut neighbors = self.neighbors.iter();
        neighbors.any(|(constraint, _)| {
            let constraint = self.tasks.constraints.get(*constraint);
            constraint.is_some_and(|it| it.operator() == Operator::Without && self.is_named_by(it))
        })
    }

    /// Returns whether a constraint names the tasks of the request.
    pub(crate) fn is_named_by(&self, constraint: &Constraint) -> bool {
        let name = constraint.other_task();
        name.is_some_and(|name| is_request_named(&self.tasks.name, name))
    }

    /// Skips an agent for some time.
    fn skip(&mut self, agent: AgentIndex, filters: Filters, used: bool, now_ms: u64) -> u64 {
        let before = self.declined.get(&agent).map_or(0, |declined| declined.times);
        let times = if used { 0 } else { before.saturating_add(1) };
        let refuse_ms = filters.refuse_ms();
        let longer_ms = refuse_ms.saturating_mul(1 << times.saturating_sub(1).min(20));
        let until_ms = now_ms.saturating_add(longer_ms.min(MAX_SKIP_MS.max(refuse_ms)));
        self.declined.insert(agent, Declined { until_ms, times });
        until_ms
    }

    /// Forgets which agents were declined.
    pub(crate) fn revive(&mut self) {
        self.declined.clear();
    }

    /// Forgets an agent that was removed. Returns until when it was skipped, in milliseconds.
    fn remove_agent(&mut self, agent: AgentIndex) -> Option<u64> {
        self.running.remove(&agent);
        self.offered.remove(agent);
        let declined = self.declined.remove(&agent);
        declined.map(|declined| declined.until_ms)
    }
}

/// Returns the first request of a role that has a task for an agent. `only`: with this priority. `may_use` returns whether
/// tasks can use the agent, which may be kept for others. `too_large` receives the positions of earlier requests whose tasks
/// need more than the offer has.
pub(crate) fn first_fit(
    requests: &[Request],
    (role, only): (&Role, Option<Priority>),
    (index, agent): (AgentIndex, &Agent),
    offer: &Resources,
    (level, now_ms): (&SpreadLevel, u64),
    may_use: impl Fn(&TaskRequest) -> bool,
    mut too_large: impl FnMut(usize),
) -> Option<Fit> {
    let mut amounts = None;
    requests.iter().enumerate().find_map(|(request, it)| {
        let is_meant = only.is_none_or(|only| it.tasks.priority == only);
        if !is_meant || it.is_stuck || it.left() == 0 || it.tasks.role != *role {
            return None;
        }
        let amounts = amounts.get_or_insert_with(|| ResourceQuantities::from(offer));
        if !amounts.contains(&it.need) {
            if !it.tasks.gang {
                too_large(request);
            }
            return None;
        }
        if !may_use(&it.tasks) || !it.is_allowed(agent) {
            return None;
        }
        let (tasks, resources) = it.tasks.fit(offer, it.most_on((index, agent), level, now_ms));
        (tasks > 0).then_some(Fit { request, tasks, resources })
    })
}

impl Allocator {
    /// Sets the tasks that a framework wants to run, the most urgent first. From then on, it is only offered resources
    /// for these. Its roles are no longer suppressed.
    ///
    /// Open offers are subtracted: they are for the same tasks as before. If there are new tasks, or constraints may allow
    /// other agents, all agents become candidates.
    pub fn set_requests(&mut self, id: &FrameworkId, entries: Vec<RequestEntry>) {
        let Some(index) = self.registered(id) else {
            return;
        };
        let agents = &self.agents;
        let framework = self.frameworks.get_mut(index);
        let mut before = framework.requests.take().unwrap_or_default();
        let mut has_more = false;
        let names: BTreeSet<String> = entries.iter().map(|it| it.tasks.name.clone()).collect();
        let startable = entries.into_iter();
        let startable =
            startable.filter(|entry| entry.tasks.waits_for.is_none() && entry.tasks.count > 0);
        let requests = startable.map(|entry| {
            let mut request = Request::new(entry, agents);
            let is_like = |other: &Request| other.tasks.is_like(&request.tasks);
            let same_name =
                |other: &Request| other.tasks.name == request.tasks.name && is_like(other);
            let renamed = |other: &Request| !names.contains(&other.tasks.name) && is_like(other);
            let same = before.iter().position(same_name);
            let same = same.or_else(|| before.iter().position(renamed));
            has_more |= match same {
                Some(same) => request.continue_from(before.swap_remove(same)),
                None => true,
            };
            request.count_siblings(agents);
            request
        });
        let requests: Vec<Request> = requests.collect();
        for request in &requests {
            framework.suppressed.remove(&request.tasks.role);
        }
        framework.requests = Some(requests);
        self.named_tasks.is_outdated = true;
        self.release_unneeded_holds(index);
        self.settle_all(index);
        if has_more {
            self.agents.add_all_candidates();
        }
    }

    /// Ends an offer that was made for a request. `launched`: number of tasks that the framework has launched. With
    /// `filters`, the agent is skipped for the others until the filters end.
    pub fn end_request_offer(
        &mut self,
        framework: &FrameworkId,
        agent: &AgentId,
        offered: &OfferedTasks,
        launched: u32,
        filters: Option<Filters>,
        now_ms: u64,
    ) {
        let (Some(index), Some(agent)) = (self.frameworks.find(framework), self.agents.find(agent))
        else {
            return;
        };
        let requests = self.frameworks.get_mut(index).requests.iter_mut().flatten();
        let mut requests = requests.filter(|request| request.has_name(&offered.request));
        let Some(request) = requests.next() else {
            return;
        };
        request.offered.subtract(agent, offered.count);
        if request.offered.total() == 0 {
            request.former_names.clear();
        }
        if launched > 0 {
            request.tasks.count = request.tasks.count.saturating_sub(launched);
            *request.running.entry(agent).or_insert(0) += launched;
        }
        let refused = filters.filter(|filters| launched < offered.count && filters.refuse_ms() > 0);
        if let Some(filters) = refused {
            let until_ms = request.skip(agent, filters, launched > 0, now_ms);
            self.skips.insert((until_ms, agent));
        }
        request.has_moved |= launched != offered.count;
        self.named_tasks.is_outdated = true;
        if launched < offered.count {
            // The other tasks wait again, and may have room on any agent.
            self.agents.add_all_candidates();
        }
    }

    /// Counts the tasks again that constraints compare, if some of them were not launched where they had room.
    pub(crate) fn count_siblings(&mut self) {
        let requests = self.frameworks.iter_mut().flat_map(|it| &mut it.requests);
        for request in requests.flatten().filter(|request| request.has_moved) {
            request.count_siblings(&self.agents);
        }
    }

    /// Records an offer for a request.
    pub(crate) fn note_offered(
        &mut self,
        framework: FrameworkIndex,
        index: AgentIndex,
        request: usize,
        tasks: u32,
    ) -> Option<OfferedTasks> {
        let agent = self.agents.get(index);
        let requests = self.frameworks.get_mut(framework).requests.as_mut()?;
        let request = requests.get_mut(request)?;
        request.add_offered(index, agent, tasks);
        if request.left() == 0
            && let Some(demand) = &mut self.demand
        {
            demand.remove(request);
        }
        let constraints = request.tasks.constraints.iter();
        let checked = constraints.filter(|it| it.other_task().is_some());
        let is_needed_later = agent.has_maintenance(self.now_ms)
            || self.holds.is_only_lent(index, framework, request);
        let offered = OfferedTasks {
            request: request.tasks.name.clone(),
            count: tasks,
            checked: checked.cloned().collect(),
            lent: false,
            time_limit: request.tasks.time_limit.filter(|_| is_needed_later),
        };
        self.add_neighbors(&offered, index);
        Some(offered)
    }

    /// Forgets a removed agent in all requests.
    pub(crate) fn forget_requests_on(&mut self, agent: AgentIndex) {
        self.named_tasks.remove_agent(agent);
        self.holds.remove_agent(agent);
        // All agents can be lost at the same time, so `skips` is not searched for each of them.
        let maintenance = self.agents.get(agent).maintenance;
        let maintenance = maintenance.map(|(_, ends_ms)| ends_ms);
        let requests = self.frameworks.iter_mut().flat_map(|it| &mut it.requests);
        let skipped = requests.flatten().filter_map(|it| it.remove_agent(agent));
        for until_ms in skipped.chain(maintenance) {
            self.skips.remove(&(until_ms, agent));
        }
    }

    /// Makes agents candidates again that were skipped until now.
    pub(crate) fn expire_skips(&mut self, now_ms: u64) {
        while let Some((until_ms, agent)) = self.skips.first().copied()
            && until_ms <= now_ms
        {
            self.skips.pop_first();
            self.agents.add_candidate(agent);
        }
    }
}
