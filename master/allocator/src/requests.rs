//! Requests of frameworks: tasks that wait, offers that have room for them, and agents that were declined for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use types::constraint::Operator;
use types::{AgentId, Constraint, Filters, FrameworkId, OfferedTasks};
use types::{ResourceQuantities, Role, Siblings, TaskRequest, is_request_named};

use crate::Allocator;
use crate::agents::{Agent, AgentIndex, Agents};
use crate::frameworks::FrameworkIndex;
use crate::line::{Amounts, Implied, Memo, top_of};
use crate::offered::Offered;

/// Longest time for which an agent is skipped, in milliseconds. The time doubles each time a framework declines the
/// agent for the same request.
const MAX_SKIP_MS: u64 = 5 * 60_000;

/// A request of a framework.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestEntry {
    /// The tasks.
    pub tasks: TaskRequest,
    /// Number of tasks of this request that run on each agent. Constraints can compare them.
    pub running: BTreeMap<AgentId, u32>,
    /// Time for which the tasks have been waiting, in milliseconds.
    pub waited_ms: u64,
    /// Users that the framework may not act as. Agents that run all tasks as one of them do not suit the request.
    pub forbidden_users: BTreeSet<String>,
}

impl From<TaskRequest> for RequestEntry {
    fn from(tasks: TaskRequest) -> Self {
        Self { tasks, running: BTreeMap::new(), waited_ms: 0, forbidden_users: BTreeSet::new() }
    }
}

/// A request: its framework, and its position in the list of the framework.
pub(crate) type RequestIndex = (FrameworkIndex, usize);

/// A request with its progress.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// The tasks. `count` decreases when tasks are launched.
    pub(crate) tasks: TaskRequest,
    /// Amounts that one task needs, without ports.
    pub(crate) need: ResourceQuantities,
    pub(crate) amounts: Amounts,
    /// True if `amounts` describe the need completely.
    pub(crate) is_plain: bool,
    /// First-level role.
    pub(crate) top: Role,
    /// Constraints on agents, as one text. Requests with equal ones share the results of searches.
    pub(crate) rules: Arc<str>,
    /// Identifies the request while its name and position change.
    pub(crate) serial: u64,
    pub(crate) memo: Memo,
    /// `None`: the framework has sent the request.
    pub(crate) implied: Option<Implied>,
    pub(crate) forbidden_users: BTreeSet<String>,
    running: BTreeMap<AgentIndex, u32>,
    /// Number of tasks that open offers have room for, by agent.
    pub(crate) offered: Offered,
    /// Earlier names of the request, to which open offers may refer.
    former_names: BTreeSet<String>,
    pub(crate) declined: BTreeMap<AgentIndex, Declined>,
    /// Where the tasks are that constraints compare or name, with the position of each constraint.
    pub(crate) others: Vec<(usize, Siblings)>,
    /// True if its own tasks in `others` have to be counted again.
    has_moved: bool,
}

/// An agent that the framework declined for a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Declined {
    pub(crate) until_ms: u64,
    /// Number of refusals in a row.
    times: u32,
}

impl Request {
    pub(crate) fn new(entry: RequestEntry, serial: u64, all: &Allocator) -> Self {
        let RequestEntry { tasks, running, waited_ms, forbidden_users } = entry;
        let running = running.into_iter();
        let running = running.filter_map(|(id, count)| Some((all.agents.find(&id)?, count)));
        let rules = tasks.constraints.iter().filter(|it| it.is_of_agent());
        let mut memo = Memo::default();
        (memo.seen_ms, memo.since_ms) =
            (all.now_ms, (all.now_ms as i64).saturating_sub_unsigned(waited_ms));
        let mut request = Self {
            need: ResourceQuantities::from(&tasks.need),
            amounts: Amounts::of_quantities(&tasks.amounts()),
            is_plain: Amounts::describe(&tasks),
            top: top_of(&tasks.role),
            rules: rules.fold(String::new(), |all, it| all + &it.to_string() + "\n").into(),
            serial,
            memo,
            implied: None,
            forbidden_users,
            tasks,
            running: running.collect(),
            offered: Offered::default(),
            former_names: BTreeSet::new(),
            declined: BTreeMap::new(),
            others: Vec::new(),
            has_moved: false,
        };
        request.count_siblings(&all.agents);
        request
    }

    /// Returns an entry for the same request.
    pub(crate) fn entry(&self, all: &Allocator) -> RequestEntry {
        let running =
            self.running.iter().map(|(agent, count)| (all.agents.get(*agent).id.clone(), *count));
        RequestEntry {
            tasks: self.tasks.clone(),
            running: running.collect(),
            waited_ms: (all.now_ms as i64).saturating_sub(self.memo.since_ms).max(0) as u64,
            forbidden_users: self.forbidden_users.clone(),
        }
    }

    /// Takes over open offers and the place in line from the same request in the list before.
    fn continue_from(&mut self, before: Self, agents: &Agents) {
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
        if before.tasks.count > 0 {
            let since_ms = self.memo.since_ms.min(before.memo.since_ms);
            (self.serial, self.memo) = (before.serial, before.memo);
            self.memo.since_ms = since_ms;
        }
        if !has_more {
            self.declined = before.declined;
        }
        if has_more || others_changed || self.forbidden_users != before.forbidden_users {
            self.memo.is_settled = false;
        }
        if self.offered.total() > 0 {
            self.count_siblings(agents);
        }
    }

    /// Returns whether the request is implied for a framework that may have no tasks for it.
    pub(crate) fn is_tentative(&self) -> bool {
        self.implied.is_some_and(|it| it != Implied::Tasks)
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.tasks.name == name || self.former_names.contains(name)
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
        let siblings: Vec<_> = siblings.collect();
        self.others.retain(|(place, _)| !self.tasks.constraints[*place].is_of_siblings());
        self.others.extend(siblings);
    }

    /// Returns the number of tasks on an agent, and of those that it was offered for.
    pub(crate) fn here(&self, agent: AgentIndex) -> u32 {
        self.running.get(&agent).copied().unwrap_or(0) + self.offered.on(agent)
    }

    /// Returns the number of tasks that no open offer has room for.
    pub(crate) fn left(&self) -> u32 {
        self.tasks.count.saturating_sub(self.offered.total())
    }

    /// Returns whether the constraints that only depend on the agent allow it.
    pub(crate) fn allows(&self, agent: &Agent) -> bool {
        let mut rules = self.tasks.constraints.iter().filter(|it| it.is_of_agent());
        rules.all(|it| it.fits_agent(agent.properties(), &Siblings::default()))
    }

    /// Returns whether a constraint WITHOUT names the tasks of the request itself.
    pub(crate) fn excludes_itself(&self) -> bool {
        let mut constraints = self.tasks.constraints.iter();
        constraints.any(|it| it.operator() == Operator::Without && self.is_named_by(it))
    }

    /// Returns whether a constraint counts the offered tasks: it compares those of this request, or excludes these.
    pub(crate) fn counts(constraint: &Constraint, offered: &OfferedTasks, is_own: bool) -> bool {
        let name = constraint.other_task().filter(|_| constraint.operator() == Operator::Without);
        is_own && constraint.is_of_siblings()
            || name.is_some_and(|it| is_request_named(&offered.request, it))
    }

    /// Returns whether a constraint names the tasks of the request.
    pub(crate) fn is_named_by(&self, constraint: &Constraint) -> bool {
        let name = constraint.other_task();
        name.is_some_and(|name| is_request_named(&self.tasks.name, name))
    }

    /// Skips an agent for some time.
    pub(crate) fn skip(
        &mut self,
        agent: AgentIndex,
        filters: Filters,
        used: bool,
        now_ms: u64,
    ) -> u64 {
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

/// Returns whether a framework has moved a younger request of the same account ahead of another, as for a higher
/// priority. `waits_ms`: how long the oldest task of each has waited. `before`: the serial numbers of the last list.
fn is_passed(serial: u64, requests: &[Request], waits_ms: &[u64], before: &[u64]) -> bool {
    let Some(place) = requests.iter().position(|it| it.serial == serial) else { return false };
    let own = &requests[place];
    let behind = &before[before.iter().position(|it| *it == serial).unwrap_or(before.len())..];
    requests[..place].iter().zip(waits_ms).any(|(it, waited_ms)| {
        (&it.tasks.role, &it.tasks.account) == (&own.tasks.role, &own.tasks.account)
            && *waited_ms < waits_ms[place]
            && behind.contains(&it.serial)
    })
}

impl Allocator {
    /// Sets the tasks that a framework wants to run, the most urgent first. From then on, it is only offered resources
    /// for these. Its roles are no longer suppressed.
    ///
    /// Open offers are subtracted: they are for the same tasks as before. Bookings are kept for the same tasks, too.
    pub fn set_requests(&mut self, id: &FrameworkId, entries: Vec<RequestEntry>) {
        let Some(index) = self.registered(id) else {
            return;
        };
        self.line.is_due |= self.kept.note_requests(index, &entries);
        let mut before = self.frameworks.get_mut(index).requests.take().unwrap_or_default();
        let old_order: Vec<u64> = before.iter().map(|it| it.serial).collect();
        before.reverse(); // most lists keep their order, and removing the last request is fast
        let names: BTreeSet<String> = entries.iter().map(|it| it.tasks.name.clone()).collect();
        let startable =
            entries.into_iter().filter(|it| it.tasks.waits_for.is_none() && it.tasks.count > 0);
        let (mut requests, known) = (Vec::new(), self.line.serial);
        let mut waits_ms = Vec::new();
        for entry in startable {
            self.line.serial += 1;
            waits_ms.push(entry.waited_ms);
            let mut request = Request::new(entry, self.line.serial, self);
            let is_like = |other: &Request| other.tasks.is_like(&request.tasks);
            let same_name = |it: &Request| it.tasks.name == request.tasks.name && is_like(it);
            let renamed = |it: &Request| is_like(it) && !names.contains(&it.tasks.name);
            let same = before.iter().rposition(same_name);
            if let Some(same) = same.or_else(|| before.iter().rposition(renamed)) {
                request.continue_from(before.remove(same), &self.agents);
            }
            requests.push(request);
        }
        // A framework that has reconnected gets its bookings back.
        for booking in self.line.bookings.iter().filter(|it| it.framework == index) {
            if !requests.iter().any(|it| it.serial == booking.serial) {
                let new = requests.iter_mut().filter(|it| it.serial > known);
                let alike = new.filter(|it| it.tasks.is_like(&booking.tasks));
                let same = alike.min_by_key(|it| it.tasks.name != booking.tasks.name);
                same.into_iter().for_each(|request| request.serial = booking.serial);
            }
        }
        self.release(|it| {
            it.framework == index && is_passed(it.serial, &requests, &waits_ms, &old_order)
        });
        let framework = self.frameworks.get_mut(index);
        for request in &requests {
            framework.suppressed.remove(&request.tasks.role);
            framework.runs_services |= request.tasks.spread;
            framework.runs_batch |= !request.tasks.spread;
        }
        let is_new = requests.iter().any(|it| !it.memo.is_settled && it.left() > 0);
        (framework.requests, framework.implied) = (Some(requests), Vec::new());
        self.line.is_due |= is_new || self.line.bookings.iter().any(|it| it.framework == index);
        self.named_tasks.is_outdated = true;
        self.settle_all(index);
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
            request.memo.is_settled = false;
            self.line.is_due = true;
            if self.named_tasks.is_used {
                self.agents.add_all_candidates();
            }
        }
    }

    /// Counts the tasks again that constraints compare, if some of them were not launched where they had room.
    pub(crate) fn count_siblings(&mut self) {
        let requests = self.frameworks.iter_mut().flat_map(|it| &mut it.requests);
        for request in requests.flatten().filter(|request| request.has_moved) {
            request.count_siblings(&self.agents);
        }
    }

    pub(crate) fn request(&self, (framework, place): RequestIndex) -> &Request {
        &self.frameworks.get(framework).in_line()[place]
    }

    /// Forgets a removed agent in all requests.
    pub(crate) fn forget_requests_on(&mut self, agent: AgentIndex) {
        self.named_tasks.remove_agent(agent);
        self.release(|booking| booking.on(agent) > 0);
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
