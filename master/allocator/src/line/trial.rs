//! Trials: real rounds on a copy of the allocator, to find out what happens to one request.
//!
//! The trial acts for the frameworks and the agents. Requested tasks are launched as soon as they are offered room, and
//! stopped tasks end at once.

use types::{AgentId, Filters, TaskId, TaskRequest};

use super::bookings::SEARCH_MS;
use super::outlook::Subject;
use super::tasks::Kind;
use super::victims::PATIENCE_MS;
use super::{Booking, Outlook, Plan, Stop, Task, Walk};
use crate::agents::AgentIndex;
use crate::frameworks::FrameworkIndex;
use crate::requests::Request;
use crate::{Allocation, Allocator, Command, RequestEntry, TaskEntry};

/// Time within which the allocator has reacted to a change, in milliseconds: it has stopped tasks, and searched again.
const REACTION_MS: u64 = PATIENCE_MS + SEARCH_MS;
/// Maximum number of rounds for one reaction. Each idle framework that declines an offer causes another.
const ROUNDS_MAX: usize = 50;
/// Start of the ids of the tasks and agents that a trial adds.
pub(super) const PREFIX: &str = "tepui-trial-";

/// A copy of the allocator, and what has happened in it.
#[derive(Clone)]
pub(super) struct Trial {
    pub(super) all: Allocator,
    subject: Subject,
    /// Time at which the copy was made, in milliseconds.
    began_ms: u64,
    /// Room that the request has got at that time, and after its first stops.
    plan: Plan,
    /// Number of its tasks that these stops were for, and that have not started.
    owed: u32,
    /// Agent on which its first task has started. `None`: none has, except in room that the victims of others left.
    pub(super) started_on: Option<AgentId>,
    /// Number of offers that frameworks have used.
    pub(super) used_offers: usize,
    /// True if tasks were stopped for another request.
    pub(super) has_other_stops: bool,
}

impl Trial {
    pub(super) fn new(all: &Allocator, subject: &Subject) -> Self {
        Self {
            all: all.clone(),
            subject: subject.clone(),
            began_ms: all.now_ms,
            plan: Plan::default(),
            owed: 0,
            started_on: None,
            used_offers: 0,
            has_other_stops: false,
        }
    }

    pub(super) fn request(&self) -> Option<&Request> {
        Some(self.all.request(self.all.find_request(&self.subject)?))
    }

    pub(super) fn framework(&self) -> FrameworkIndex {
        self.subject.0
    }

    /// Returns the bookings of the request.
    pub(super) fn bookings(&self) -> impl Iterator<Item = &Booking> {
        let serial = self.request().map(|it| it.serial);
        self.all.line.bookings.iter().filter(move |it| Some(it.serial) == serial)
    }

    /// Returns the number of tasks that were stopped for the request.
    pub(super) fn stopped(&self) -> usize {
        self.plan.stops.iter().map(|it| it.tasks.len()).sum()
    }

    /// Sends the list of the framework again, with a changed request.
    pub(super) fn edit(&mut self, edit: impl FnOnce(&mut TaskRequest)) {
        if let Some((framework, place)) = self.all.find_request(&self.subject) {
            self.resend(framework, |list| edit(&mut list[place].tasks));
        }
    }

    fn resend(&mut self, framework: FrameworkIndex, edit: impl FnOnce(&mut [RequestEntry])) {
        let owner = self.all.frameworks.get(framework);
        let Some(list) = &owner.requests else { return };
        let mut list: Vec<RequestEntry> = list.iter().map(|it| it.entry(&self.all)).collect();
        edit(&mut list);
        // The list lacks the replacements that cannot start yet, and must not give up their room.
        let kept = std::mem::take(&mut self.all.kept);
        self.all.set_requests(&owner.id.clone(), list);
        self.all.kept = kept;
    }

    /// Makes the request accept agents that are added later. It still avoids the present ones that do not suit it.
    pub(super) fn accept_new_agents(&mut self) {
        let Some(at) = self.all.find_request(&self.subject) else { return };
        let (all, before) = (&self.all, self.all.request(at));
        let mut entry = before.entry(all);
        entry.tasks.constraints.retain(|it| !it.is_of_agent());
        let mut request = Request::new(entry, before.serial, all);
        (request.memo, request.declined) = (before.memo, before.declined.clone());
        for (index, agent) in all.agents.iter() {
            if !before.allows(agent)
                || !all.frameworks.get(at.0).wants(&before.tasks.role, &agent.traits)
            {
                request.skip(index, Filters::default(), false, all.now_ms);
            }
        }
        self.all.frameworks.get_mut(at.0).constraints.remove(&request.tasks.role);
        *self.all.frameworks.request_mut(at) = request;
        self.all.named_tasks.is_outdated = true;
    }

    /// Ends a task, or rescinds an offer.
    pub(super) fn end(&mut self, on: AgentIndex, task: &Task) {
        let (all, detail) = (&mut self.all, &task.detail);
        if !all.agents.get(on).tasks.iter().any(|it| it.is(task)) {
            return;
        }
        let (agent, owner) =
            (all.agents.get(on).id.clone(), all.frameworks.get(task.client.framework));
        let role = all.roles.node(task.client.node).role().cloned().unwrap_or_default();
        // Constraints count the running tasks of a request. Tasks do not name their request, so a similar one is taken.
        let sibling = owner.in_line().iter().position(|it| {
            (&it.tasks.role, &it.tasks.account, it.amounts)
                == (&role, &detail.account, task.amounts)
                && it.here(on) > 0
                && !it.others.is_empty()
        });
        let (framework, resources) = (owner.id.clone(), detail.resources.clone());
        let freed = Allocation { framework, role, agent: agent.clone(), resources, request: None };
        let Kind::Task(id) = &detail.kind else {
            all.remove_first(on, |it| it.is(task));
            return all.apply(Command::Recover(freed), all.now_ms);
        };
        all.apply(Command::EndTask(freed, id.clone()), all.now_ms);
        if let Some(place) = sibling {
            self.resend(task.client.framework, |list| {
                list[place].running.entry(agent).and_modify(|it| *it = it.saturating_sub(1));
                list[place].running.retain(|_, tasks| *tasks > 0);
            });
        }
    }

    /// Runs the rounds with which the allocator reacts to a change, until the request has started.
    pub(super) fn react(&mut self) {
        self.run_until(REACTION_MS, |this| this.started_on.is_some());
    }

    /// Runs the rounds that the allocator asks for within some time, or until a condition holds.
    pub(super) fn run_until(&mut self, within_ms: u64, is_done: fn(&Self) -> bool) {
        let (mut now_ms, until_ms) = (self.all.now_ms, self.all.now_ms + within_ms);
        for _ in 0..ROUNDS_MAX {
            if self.round(now_ms) {
                continue;
            }
            match self.all.next_expiry_ms() {
                Some(next_ms) if next_ms <= until_ms && !is_done(self) => {
                    now_ms = next_ms.max(now_ms + 1)
                }
                _ => break,
            }
        }
        self.all.advance(until_ms);
    }

    /// Runs a round, and carries out its results. Returns true if another round is due at once.
    fn round(&mut self, now_ms: u64) -> bool {
        let (offers, stops) = (self.all.allocate(now_ms), self.all.take_stops());
        let is_quiet = offers.is_empty() && stops.is_empty();
        let (own, others): (Vec<Stop>, Vec<Stop>) =
            stops.iter().cloned().partition(|it| self.is_subject(&it.framework, &it.request));
        offers.into_iter().for_each(|offer| self.answer(offer));
        self.has_other_stops |= others.iter().any(|it| !it.tasks.is_empty());
        if self.plan.stops.is_empty() && !own.is_empty() {
            self.owed =
                self.bookings().filter(|it| it.is_stopping(now_ms)).map(|it| it.count).sum();
            self.plan.stops = own;
        }
        for stop in stops {
            let Some(on) = self.all.agents.find(&stop.agent) else { continue };
            let is_named = |id| stop.tasks.iter().any(|(_, it)| it == id);
            let tasks = self.all.agents.get(on).tasks.iter();
            let victims: Vec<Task> = tasks
                .filter(|it| it.is_stopping && it.id().is_none_or(is_named))
                .cloned()
                .collect();
            victims.iter().for_each(|task| self.end(on, task));
        }
        !is_quiet && (self.all.has_candidates() || self.all.has_bookings())
    }

    fn is_subject(&self, framework: &types::FrameworkId, request: &str) -> bool {
        request == self.subject.1 && self.all.frameworks.get(self.subject.0).id == *framework
    }

    /// Launches the tasks of an offer. A framework without requests keeps the offer, unless it has declined as much.
    fn answer(&mut self, offer: Allocation) {
        let Some(framework) = self.all.frameworks.find(&offer.framework) else { return };
        let (owner, now_ms) = (self.all.frameworks.get(framework), self.all.now_ms);
        if offer.request.is_none() && !owner.may_use(&offer.role, &(&offer.resources).into()) {
            return self.all.apply(Command::DeclineOffer(offer, Filters::default()), now_ms);
        }
        self.used_offers += 1;
        let Some(offered) = &offer.request else { return };
        let Some(at) = self.all.find_request(&(framework, offered.request.clone())) else { return };
        let (tasks, mut left) = (self.all.request(at).tasks.clone(), offer.resources.clone());
        for number in 0..offered.count {
            let Ok(id) = TaskId::new(format!("{PREFIX}{}-{number}", self.used_offers)) else {
                continue;
            };
            let (_, used) = tasks.fit(&left, 1);
            left -= &used;
            let entry = TaskEntry {
                priority: tasks.priority,
                account: tasks.account.clone(),
                gang: tasks.gang.then(|| tasks.name.clone()),
                time_limit: tasks.time_limit,
                ..TaskEntry::new(offer.framework.clone(), id, offer.role.clone(), used)
            };
            self.all.add_task(&offer.agent, entry, now_ms);
        }
        // The request keeps these tasks as offered, so that all constraints count them without the master's help.
        self.all.end_offer(&offer, true);
        if self.is_subject(&offer.framework, &offered.request) {
            self.note_start(offer.agent, offered.count);
        }
    }

    fn note_start(&mut self, agent: AgentId, tasks: u32) {
        // Real victims end at unknown moments and wait again. So only booked room is certain after any stop.
        let is_certain = self.plan.stops.is_empty() && !self.has_other_stops;
        if is_certain || self.owed > 0 {
            self.started_on.get_or_insert(agent.clone());
        }
        if self.owed > 0 {
            self.plan.later.push((agent, tasks.min(self.owed)));
            self.owed = self.owed.saturating_sub(tasks);
        } else if is_certain && self.all.now_ms == self.began_ms {
            self.plan.now.push((agent, tasks));
        }
    }

    /// Completes an outlook with what happens until the request has had the chance to stop tasks.
    pub(super) fn add_plan(mut self, outlook: &mut Outlook) {
        self.run_until(PATIENCE_MS, |this| {
            !this.plan.stops.is_empty() || this.all.line.stoppable == 0
        });
        outlook.is_in_vain = self.request().is_some_and(|it| it.memo.stops_ms > self.began_ms);
        let Self { all, mut plan, .. } = self;
        for seats in [&mut plan.now, &mut plan.later] {
            seats.sort_by_cached_key(|(agent, _)| all.agents.find(agent));
            let by_agent = seats.chunk_by(|one, other| one.0 == other.0);
            *seats =
                by_agent.map(|all| (all[0].0.clone(), all.iter().map(|it| it.1).sum())).collect();
        }
        plan.stops
            .iter_mut()
            .for_each(|it| it.tasks.retain(|(_, id)| !id.as_str().starts_with(PREFIX)));
        outlook.stopping.clone_from(&plan.later);
        outlook.plan = plan;
    }

    /// Reads the walk of the next round, with the position of the request. `is_contested`: others would take the room
    /// that is not booked.
    pub(super) fn read<T>(
        &self,
        is_contested: bool,
        read: impl FnOnce(&Walk<'_>, usize) -> T,
    ) -> Option<T> {
        let mut all = self.all.clone();
        all.line.budget.1 = 0;
        let mut round = all.begin_round(all.now_ms)?;
        let ask = all.find_ask(&mut round, &self.subject)?;
        round.changes.asks[ask].memo.vain = None;
        all.walk(&mut round).begin();
        all.walk_on(&mut round, is_contested);
        Some(read(&all.walk(&mut round), ask))
    }
}
