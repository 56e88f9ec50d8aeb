//! Reads a walk: where a request stands in line, what it gets, and what keeps it from each agent.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use types::{AgentId, FrameworkId, Priority, ResourceLimits, ResourceQuantities, Resources};
use types::{Role, TaskRequest};

use super::ledger::{Ledger, count, limits, stricter};
use super::room::Claim;
use super::seats::Seat;
use super::trial::Trial;
use super::walk::Ask;
use super::{Implied, Obstacle, Remedy, Stop, UNKNOWN, Walk};
use crate::Allocator;
use crate::agents::{Agent, AgentIndex};
use crate::frameworks::FrameworkIndex;
use crate::requests::{Request, RequestEntry, RequestIndex};
use crate::roles::ClientIndex;
use crate::round::Round;

/// Maximum number of requests that are named as being ahead.
const NAMED: usize = 3;

/// Place, booking and obstacles of a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outlook {
    /// Place in line, from 1. `None`: no task waits for room.
    pub place: Option<u64>,
    /// Frameworks and names of the first requests ahead of it.
    pub ahead: Vec<(FrameworkId, String)>,
    /// Number of tasks of its account that start before it, if they fit.
    pub tasks_ahead: u64,
    /// Steps of the next round for the request.
    pub plan: Plan,
    /// Agents on which tasks are being stopped for it, and the number of its tasks that get their room.
    pub stopping: Vec<(AgentId, u32)>,
    /// Earliest booking. `None`: the request has no booking, and would not get one.
    pub booking: Option<Forecast>,
    /// All agents.
    pub agents: Vec<AgentCheck>,
    /// Number of tasks of a gang that would have room together. 0 for other requests.
    pub room_together: u32,
    /// True if the agents are too few or too small even if nothing else runs, and inactive ones return.
    pub is_too_large: bool,
    /// True if the suitable agents have no room even when only services run. Only set together with the remedies.
    pub is_stuck: bool,
    /// True if it may stop preemptible tasks, but that would not make room.
    pub is_in_vain: bool,
    /// Result of checking the request against quotas.
    pub quotas: QuotaCheck,
    /// Changes with which the tasks have started in a trial, each on its own.
    pub remedies: Vec<Remedy>,
}

/// Room that a round gives to a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// Agents that are offered, with the numbers of tasks.
    pub now: Vec<(AgentId, u32)>,
    /// Agents that have room after the stops, with the numbers of tasks.
    pub later: Vec<(AgentId, u32)>,
    /// Tasks that are stopped for it.
    pub stops: Vec<Stop>,
}

/// Room that becomes free later.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Forecast {
    /// The agents. Empty: the tasks wait for quotas.
    pub agents: Vec<AgentId>,
    /// Time until they are free at the latest, in milliseconds. `None`: tasks without a time limit are in the way.
    pub within_ms: Option<u64>,
    /// False if the room is only booked when others would take it. Until then, requests can get ahead.
    pub is_booked: bool,
}

/// An agent, as a request sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentCheck {
    /// Id of the agent.
    pub agent: AgentId,
    /// Everything that keeps a task from it. Empty: a task has room, or is offered it.
    pub obstacles: BTreeSet<Obstacle>,
    /// Framework and name of the request whose booking a task would delay.
    pub booked_for: Option<(FrameworkId, String)>,
}

/// Amounts that quotas allow a request to use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuotaCheck {
    /// Amounts that count towards the limit of its role.
    pub consumed: ResourceQuantities,
    /// Unreserved amounts that its role can get until it reaches its limit.
    pub within_limit: ResourceLimits,
    /// Maximum amounts that its role could get if all other tasks ended, including its reservations.
    pub most: ResourceLimits,
    /// Amounts that have to become free for the guarantees of other roles before the request gets any.
    pub owed: ResourceQuantities,
}

/// A request that is explained: its framework and its name.
pub(super) type Subject = (FrameworkIndex, String);

impl Allocator {
    /// Returns the outlook of requests, from the next round on a copy. A request that is not in the list of its
    /// framework is added to the copy, and so is an unknown framework. Nothing is changed.
    ///
    /// The first `detailed` outlooks also have remedies, and the stops and bookings that are not decided yet. That
    /// takes dozens of rounds for each.
    pub fn outlooks(
        &mut self,
        requests: Vec<(FrameworkId, RequestEntry)>,
        detailed: usize,
        now_ms: u64,
    ) -> Vec<Outlook> {
        let mut copy = self.copy_at(now_ms);
        let subjects: Vec<Subject> =
            requests.into_iter().map(|(id, it)| copy.list(&id, it)).collect();
        let trials: Vec<Trial> =
            subjects.iter().take(detailed).map(|it| Trial::new(&copy, it)).collect();
        let mut outlooks = copy.read_line(&subjects, false);
        for (outlook, trial) in outlooks.iter_mut().zip(trials) {
            if outlook.place.is_some() && outlook.plan.is_empty() && outlook.stopping.is_empty() {
                trial.clone().add_plan(outlook);
                if outlook.plan.is_empty() {
                    super::remedies::add(&trial, outlook);
                }
            }
        }
        outlooks
    }

    /// Returns the tasks that the line assumes for a framework without requests, and their outlook, for each role in
    /// which it competes for room. Empty: no other framework competes, or this one seems idle. Nothing is changed.
    pub fn implied_outlooks(
        &mut self,
        id: &FrameworkId,
        now_ms: u64,
    ) -> Vec<(TaskRequest, Outlook)> {
        let mut copy = self.copy_at(now_ms);
        let Some(mut round) = copy.begin_round(now_ms) else { return Vec::new() };
        let walk = copy.walk(&mut round);
        let is_estimate =
            |ask: usize| walk.request(ask).implied.is_some_and(|it| it != Implied::Turn);
        let asks =
            (0..walk.changes.asks.len()).filter(|it| walk.owner(*it).id == *id && is_estimate(*it));
        let (asks, tasks): (Vec<_>, Vec<_>) =
            asks.map(|it| (it, walk.request(it).tasks.clone())).unzip();
        let outlooks = tasks.into_iter().zip(copy.read_round(round, &asks, false));
        outlooks.filter(|(_, it)| !it.is_too_large).collect() // probes end beyond the largest agent
    }

    /// Returns what the next rounds would do for a further request. Its checks are for the tasks that would still wait
    /// after the first one. Nothing is changed.
    pub fn plan(&mut self, id: FrameworkId, request: RequestEntry, now_ms: u64) -> Outlook {
        let mut copy = self.copy_at(now_ms);
        let subject = copy.list(&id, request);
        let trial = Trial::new(&copy, &subject);
        let mut outlook = copy.read_line(&[subject], true).pop().unwrap_or_default();
        trial.add_plan(&mut outlook);
        outlook
    }

    /// Returns a copy that allocates, even if this allocator is paused.
    fn copy_at(&self, now_ms: u64) -> Self {
        let mut copy = self.clone();
        copy.resume();
        copy.take_stops();
        copy.advance(now_ms);
        copy
    }

    /// Makes a request wait in the line of a copy, unless it does already. An unknown framework accepts all agents.
    fn list(&mut self, id: &FrameworkId, mut entry: RequestEntry) -> Subject {
        let (index, name) = (self.frameworks.ensure(id), entry.tasks.name.clone());
        let (owner, role) = (self.frameworks.get_mut(index), entry.tasks.role.clone());
        if !owner.registered {
            (owner.takes.gpus, owner.takes.remote) = (true, true);
        }
        (owner.registered, owner.active) = (true, true);
        owner.suppressed.remove(&role);
        owner.roles.insert(role.clone());
        let list = owner.requests.get_or_insert_default();
        list.retain(|it| it.tasks.name != name || it.tasks.is_like(&entry.tasks));
        if list.iter().all(|it| it.tasks.name != name) {
            entry.tasks.count *= u32::from(entry.tasks.waits_for.is_none());
            self.line.serial += 1;
            let request = Request::new(entry, self.line.serial, self);
            self.frameworks.get_mut(index).requests.get_or_insert_default().push(request);
            self.named_tasks.is_outdated = true;
        }
        self.ensure_client(index, &role);
        self.settle_all(index);
        (index, name)
    }

    /// Returns the position of a request in the list of its framework.
    pub(super) fn find_request(&self, (framework, name): &Subject) -> Option<RequestIndex> {
        let list = self.frameworks.get(*framework).in_line();
        Some((*framework, list.iter().rposition(|it| it.tasks.name == *name)?))
    }

    /// Returns the position of a request in a round. It is added if none of its tasks waits.
    pub(super) fn find_ask(&self, round: &mut Round, subject: &Subject) -> Option<usize> {
        let ((framework, place), asks) = (self.find_request(subject)?, &mut round.changes.asks);
        asks.iter().position(|it| (it.client.framework, it.place) == (framework, place)).or_else(
            || {
                let request = self.request((framework, place));
                let client = ClientIndex { framework, node: self.roles.find(&request.tasks.role)? };
                asks.push(Ask::new(client, place, request));
                Some(asks.len() - 1)
            },
        )
    }

    fn read_line(mut self, subjects: &[Subject], is_plan: bool) -> Vec<Outlook> {
        let Some(mut round) = self.begin_round(self.now_ms) else { return Vec::new() };
        let asks: Vec<usize> =
            subjects.iter().filter_map(|it| self.find_ask(&mut round, it)).collect();
        self.read_round(round, &asks, is_plan)
    }

    /// Serves the line of a round that has begun, and returns the outlooks of some of its requests.
    fn read_round(mut self, mut round: Round, asks: &[usize], is_plan: bool) -> Vec<Outlook> {
        let idle = Ledger::new(&self.quotas, &self.quotas.idle(&self.agents));
        let line = self.walk(&mut round).whole_line();
        self.serve_line(&mut round);
        let walk = self.walk(&mut round);
        let outlook =
            |ask| Outlook { quotas: walk.quotas(ask, &idle), ..walk.outlook(ask, &line, is_plan) };
        asks.iter().copied().map(outlook).collect()
    }
}

impl Plan {
    /// Returns whether no task gets room.
    pub fn is_empty(&self) -> bool {
        self.now.is_empty() && self.later.is_empty()
    }
}

impl Walk<'_> {
    /// Returns the requests in the order of their first turns, if each got room: with their accounts, and the waiting
    /// tasks.
    fn whole_line(&mut self) -> Vec<(usize, usize, u32)> {
        self.begin_order();
        let booked = self.all.line.bookings.iter().map(|booking| booking.serial);
        let asks = 0..self.changes.asks.len();
        let booked =
            booked.filter_map(|it| asks.clone().find(|ask| self.request(*ask).serial == it));
        let mut booked = booked.collect::<Vec<usize>>().into_iter();
        let (mut line, mut seen) = (Vec::new(), BTreeSet::new());
        while let Some(ask) = booked.next().or_else(|| self.changes.order.first()) {
            if seen.insert(ask) {
                line.push((ask, self.changes.order.account(ask), self.changes.asks[ask].left));
                self.charge(ask, self.at_once(ask));
                self.pass(ask);
            }
        }
        self.changes.order = Default::default();
        line
    }

    pub(super) fn forecast(&self, ask: usize) -> Option<Forecast> {
        let own = self.bookings().map(|(_, it)| it).filter(|it| it.ask == Some(ask));
        let first = own.min_by_key(|it| it.at_ms)?;
        let within_ms = first.at_ms.saturating_sub(self.all.now_ms);
        Some(Forecast {
            agents: first.agents().map(|agent| self.agent(agent).id.clone()).collect(),
            within_ms: (first.at_ms != UNKNOWN).then_some(within_ms),
            is_booked: self.all.line.bookings.iter().any(|it| it.serial == first.serial),
        })
    }

    fn named(&self, seats: impl IntoIterator<Item = Seat>) -> Vec<(AgentId, u32)> {
        seats.into_iter().map(|(agent, tasks)| (self.agent(agent).id.clone(), tasks)).collect()
    }

    fn name_of(&self, ask: usize) -> (FrameworkId, String) {
        let framework = self.all.frameworks.get(self.changes.asks[ask].client.framework);
        (framework.id.clone(), self.request(ask).tasks.name.clone())
    }

    fn plan(&self, ask: usize) -> Plan {
        let at = (self.changes.asks[ask].client.framework, self.changes.asks[ask].place);
        let victims = || self.changes.stops.iter().filter(|it| it.ask == ask);
        Plan {
            now: self.named(self.changes.asks[ask].offered.clone()),
            later: self.named(victims().flat_map(|it| it.seats.clone())),
            stops: victims().flat_map(|it| self.all.stops_of(it, at)).collect(),
        }
    }

    fn outlook(&self, ask: usize, line: &[(usize, usize, u32)], is_plan: bool) -> Outlook {
        let (request, now_ms) = (self.request(ask), self.all.now_ms);
        let place = line.iter().position(|it| it.0 == ask);
        let ahead = &line[..place.unwrap_or(0)];
        let same = ahead.iter().filter(|it| place.is_some_and(|own| it.1 == line[own].1));
        let own: Vec<_> = self.bookings().filter(|(_, it)| it.ask == Some(ask)).collect();
        let Ask { offered, memo, .. } = &self.changes.asks[ask];
        let stopping = own.iter().filter(|(_, it)| it.is_stopping(now_ms));
        let claim = self.claim(ask, own.first().map(|(place, _)| *place));
        let allowances = self.allowances(&claim);
        let (mut agents, mut rooms, mut capacities) = (Vec::new(), Vec::new(), Vec::new());
        for (index, _) in self.all.agents.iter() {
            let mut check = self.check(&claim, index, &allowances);
            if !is_plan && (request.offered.on(index) > 0 || offered.contains_key(&index)) {
                check.obstacles.clear();
            }
            let is_lasting = |obstacle: &Obstacle| match obstacle {
                Obstacle::Constraint(Some(at)) => request.tasks.constraints[*at].is_of_agent(),
                _ => (Obstacle::User..Obstacle::Reserved).contains(obstacle),
            };
            if !check.obstacles.iter().any(is_lasting) {
                capacities.push((index, self.count(ask, &self.whole(ask, index))));
            }
            if check.obstacles.is_empty() {
                rooms.push((index, self.room_or_lent(&claim, index).0));
            }
            agents.push(check);
        }
        let fits = |seats: &[Seat], tasks| self.seat(&claim, seats, tasks).is_some();
        let (gang, all) = (request.tasks.gang, request.tasks.count);
        let is_offered = request.offered.total() > 0 || !offered.is_empty();
        let (mut together, mut most) = (0, all.min(count(&self.allowance(&claim), &request.need)));
        while gang && together < most {
            let middle = together + (most - together).div_ceil(2);
            if fits(&rooms, middle) { together = middle } else { most = middle - 1 }
        }
        let is_too_large =
            if gang { !fits(&capacities, all) } else { capacities.iter().all(|it| it.1 == 0) };
        Outlook {
            place: place.map(|place| place as u64 + 1),
            ahead: ahead.iter().take(NAMED).map(|it| self.name_of(it.0)).collect(),
            tasks_ahead: same.map(|it| u64::from(it.2)).sum(),
            plan: self.plan(ask),
            stopping: self.named(stopping.flat_map(|(_, it)| it.seats.to_vec())),
            booking: self.forecast(ask),
            agents,
            room_together: if gang && is_offered { all } else { together },
            is_too_large: !is_offered && is_too_large,
            is_in_vain: memo.stops_ms > now_ms,
            ..Outlook::default()
        }
    }

    fn check(&self, claim: &Claim<'_>, index: AgentIndex, left: &[ResourceLimits]) -> AgentCheck {
        let (ask, agent) = (claim.ask, self.agent(index));
        let (request, mut obstacles) = (self.request(ask), BTreeSet::new());
        let _ = self.refusals(ask, index, |obstacle| {
            obstacles.insert(obstacle);
            ControlFlow::Continue(())
        });
        for (place, others) in self.others(ask) {
            let is_met = request.tasks.constraints[*place].fits_agent(agent.properties(), others);
            obstacles.extend((!is_met).then_some(Obstacle::Constraint(Some(*place))));
        }
        let (ledger, top, mut booking) = (&self.changes.ledger, &request.top, None);
        let is_free = self.count(ask, &self.free(ask, index)) > 0;
        let is_possible = self.count(ask, &self.whole(ask, index)) > 0;
        if !is_possible {
            let mut lacks = request.need.clone();
            lacks -= &agent.total;
            let is_large = lacks.is_empty() && agent.total_amounts.contains(&request.amounts);
            obstacles.insert(if is_large { Obstacle::Reserved } else { Obstacle::TooSmall });
        } else if !is_free {
            obstacles.insert(Obstacle::Full);
        } else if self.room(claim, index, &[]) == 0 && self.lender(claim, index).is_none() {
            booking = self.binding(claim, index).next();
        }
        let resources = if is_free { self.view(index).1 } else { &agent.total };
        let refuses =
            |it: &ResourceLimits| !it.is_empty() && self.fit(ask, resources, it, 1).0 == 0;
        let is_firm = is_free && request.tasks.priority != Priority::Low;
        let is_limited = is_possible && refuses(&ledger.within_limit(top));
        let is_owed = is_firm && refuses(&ledger.unguaranteed(top));
        if !is_limited && !is_owed && (is_free && refuses(&left[0]) || is_firm && refuses(&left[1]))
        {
            booking =
                booking.or(self.ahead(claim).min_by_key(|it| (it.top != *top, it.seats.len())));
        }
        obstacles.extend(is_limited.then_some(Obstacle::Limit));
        obstacles.extend(is_owed.then_some(Obstacle::Guaranteed));
        obstacles.extend(booking.map(|_| Obstacle::Booked));
        let booked_for = booking.map(|it| match it.ask {
            Some(ask) => self.name_of(ask),
            None => (self.all.frameworks.get(it.framework).id.clone(), it.tasks.name.clone()),
        });
        AgentCheck { agent: agent.id.clone(), obstacles, booked_for }
    }

    /// `idle`: the ledger of a cluster without tasks.
    fn quotas(&self, ask: usize, idle: &Ledger) -> QuotaCheck {
        let (ledger, Request { top, tasks, need, .. }) = (&self.changes.ledger, self.request(ask));
        if ledger.is_empty() {
            return QuotaCheck::default();
        }
        let (mut most, mut owed) = (idle.within_limit(top), ResourceQuantities::new());
        if tasks.priority != Priority::Low {
            most = stricter(most, &idle.unguaranteed(top));
            ledger.lacking().filter(|(role, _)| *role != top).for_each(|(_, lacks)| owed += &lacks);
            owed -= &ledger.open;
            let left = ledger.unguaranteed(top);
            let is_enough = |name: &_| left.get(name).is_none_or(|left| need.get(name) <= left);
            let others = owed.clone();
            others
                .iter()
                .filter(|it| is_enough(it.0))
                .for_each(|(name, it)| owed.subtract(name, it));
        }
        let mut reserved = ResourceQuantities::new();
        let special = self.all.agents.iter().filter(|(_, agent)| !agent.is_plain);
        special.for_each(|(_, agent)| reserved += &reserved_for(&tasks.role, agent));
        QuotaCheck {
            consumed: ledger.roles.get(top).map(|it| it.1.consumed.clone()).unwrap_or_default(),
            within_limit: ledger.within_limit(top),
            most: limits(most.iter().map(|(name, most)| (name, most + reserved.get(name)))),
            owed,
        }
    }
}

/// Returns the resources of an agent that are reserved, and that a role can use.
pub(super) fn reserved_for(role: &Role, agent: &Agent) -> Resources {
    agent.total.filter(|it| !it.is_unreserved() && it.is_allocatable_to(role))
}
