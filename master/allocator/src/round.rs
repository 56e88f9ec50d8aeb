//! The round: carries out a walk along the line, and offers what is left of candidate agents to frameworks without
//! requests.

use std::collections::HashMap;

use types::{AgentId, FrameworkId, OfferedTasks, ResourceQuantities, Resources, Role};

use crate::Allocator;
use crate::agents::AgentIndex;
use crate::line::{Amounts, BUDGET_MS, Booking, Changes, Offer, Stage, Task, Walk};

/// Time after which agents that were kept from a framework are considered again, in milliseconds.
const WITHHELD_MS: u64 = 5_000;

/// Resources of one agent for one framework.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Allocation {
    /// The framework.
    pub framework: FrameworkId,
    /// The role for which it gets them.
    pub role: Role,
    /// The agent.
    pub agent: AgentId,
    /// The allocated resources.
    pub resources: Resources,
    /// Tasks that the framework has requested, and for which there is room. `None`: it has not requested any.
    pub request: Option<OfferedTasks>,
}

/// A round in progress.
#[derive(Default)]
pub(crate) struct Round {
    pub(crate) changes: Changes,
    /// Agents that have changed since the last round, in random order.
    candidates: Vec<AgentIndex>,
    allocations: Vec<Allocation>,
    /// Number of offers of the walk that are carried out.
    carried_out: usize,
    /// Position of the last allocation for each request and agent.
    merged: HashMap<(usize, AgentIndex), usize>,
}

impl Allocator {
    /// Runs a round over all agents. See [`Allocator::allocate`].
    pub fn allocate_all(&mut self, now_ms: u64) -> Vec<Allocation> {
        self.agents.add_all_candidates();
        self.allocate(now_ms)
    }

    /// Runs a round. Requests get room in the order of the line, which includes frameworks without requests while
    /// others compete. These frameworks then get the rest of the agents that have changed since the last round, in
    /// random order.
    ///
    /// The free resources of an agent go to the role with the lowest dominant share, and within it to the
    /// framework with the lowest share. The framework gets everything that its capabilities and the
    /// reservations allow; the next framework gets the rest. Returns nothing while the allocator is paused.
    ///
    /// Frameworks that decline everything keep the lowest shares. So every second grant considers only
    /// frameworks that are new, have revived offers, have launched something since they declined as much
    /// as the agent has free, or use this agent. If there is none, the grant goes by share alone.
    ///
    /// With quotas, roles below their guarantee come first. Then all roles follow, but what guarantees
    /// still lack is kept free. No role is allocated more than its limit.
    pub fn allocate(&mut self, now_ms: u64) -> Vec<Allocation> {
        let Some(mut round) = self.begin_round(now_ms) else { return Vec::new() };
        self.serve_line(&mut round);
        self.end_round(round)
    }

    /// Collects the agents and the requests for a round. `None`: the allocator is paused.
    pub(crate) fn begin_round(&mut self, now_ms: u64) -> Option<Round> {
        for agent in self.filters.expire(now_ms) {
            self.agents.add_candidate(agent);
        }
        self.expire_skips(now_ms);
        self.advance(now_ms);
        self.line.wake_ms = None;
        self.prepare_line();
        if self.paused {
            return None;
        }
        let allocations = self.hand_over_kept_rooms();
        self.imply_requests();
        self.release_withheld();
        if !self.quotas.is_empty() {
            for agent in self.quotas.loosened() {
                self.agents.add_candidate(agent);
            }
        }
        let mut candidates = self.agents.take_candidates();
        self.shuffle(&mut candidates);
        self.roles.refresh(&self.totals);
        self.likely = self.find_likely(&candidates);
        self.counters.runs += 1;
        let mut changes = Changes::new(self, &candidates);
        if now_ms >= self.line.budget.1 {
            self.line.budget = (changes.budget, now_ms + BUDGET_MS);
        }
        changes.budget = self.line.budget.0;
        Some(Round { changes, candidates, allocations, ..Round::default() })
    }

    /// Gives the bookings and the requests their turns, until none can start or stop tasks.
    pub(crate) fn serve_line(&mut self, round: &mut Round) {
        self.walk(round).begin();
        self.walk_on(round, false);
    }

    /// Offers the rest of the agents, and stores the results of a round.
    fn end_round(&mut self, mut round: Round) -> Vec<Allocation> {
        let candidates = std::mem::take(&mut round.candidates);
        let has_silent = self.roles.root().children().next().is_some();
        if has_silent {
            if self.quotas.lack_something() {
                self.give_away(&candidates, Stage::Guarantees, &mut round);
            }
            self.give_away(&candidates, Stage::FairShare, &mut round);
        }
        self.walk(&mut round).book_overtaken();
        if !self.quotas.is_empty() {
            self.quotas.refresh(&mut self.agents, &self.roles);
            let is_needed = has_silent || round.changes.asks.is_empty();
            let kept_back = candidates.into_iter().filter(|_| is_needed);
            let kept_back = kept_back.filter(|agent| !self.agents.get(*agent).free.is_empty());
            // The end of a booking frees its part of the quotas without a change of their sums.
            if has_silent && round.changes.has_bookings() {
                self.line.withheld.0.extend(kept_back.clone());
            }
            self.quotas.round_ended(kept_back);
        }
        self.walk(&mut round).check_round();
        self.end_walk(round.changes);
        self.counters.allocations += round.allocations.len() as u64;
        round.allocations
    }

    /// Updates the sums that a walk reads.
    pub(crate) fn prepare_line(&mut self) {
        self.refresh_quotas();
        self.agents.refresh();
        self.count_siblings();
        self.update_neighbors();
    }

    pub(crate) fn refresh_quotas(&mut self) {
        if !self.quotas.is_empty() {
            self.quotas.refresh(&mut self.agents, &self.roles);
        }
    }

    pub(crate) fn walk<'a>(&'a self, round: &'a mut Round) -> Walk<'a> {
        Walk { all: self, changes: &mut round.changes }
    }

    /// Continues the walk to its end. `is_contested`: others take the room that is not booked. Returns false if it had
    /// ended already.
    pub(crate) fn walk_on(&mut self, round: &mut Round, is_contested: bool) -> bool {
        self.carry_out(round);
        let mut has_moved = false;
        while let Some(ask) = self.walk(round).next(is_contested) {
            self.walk(round).serve(ask, is_contested);
            self.carry_out(round);
            has_moved = true;
        }
        has_moved
    }

    /// Makes the agents candidates again that were kept from frameworks without requests. The requests that they were
    /// kept for may have started elsewhere.
    fn release_withheld(&mut self) {
        let (agents, due_ms) = &mut self.line.withheld;
        if self.now_ms >= *due_ms || agents.is_empty() || !self.line.has_implied {
            std::mem::take(agents).into_iter().for_each(|agent| self.agents.add_candidate(agent));
            *due_ms = self.now_ms + WITHHELD_MS;
        }
    }

    /// Allocates the room that the walk has offered since the last call.
    fn carry_out(&mut self, round: &mut Round) {
        for Offer { ask, agent, tasks, record } in &round.changes.offers[round.carried_out..] {
            let new = self.grant(*agent, record.clone());
            let Some(tasks) = tasks else {
                round.allocations.push(new);
                continue;
            };
            let last = round.merged.get(&(*ask, *agent)).map(|it| &mut round.allocations[*it]);
            match last {
                Some(Allocation { resources, request: Some(same), .. })
                    if (same.lent, same.time_limit) == (tasks.lent, tasks.time_limit) =>
                {
                    *resources += &new.resources;
                    same.count += tasks.count;
                }
                _ => {
                    round.merged.insert((*ask, *agent), round.allocations.len());
                    round.allocations.push(Allocation { request: Some(tasks.clone()), ..new });
                }
            }
        }
        round.carried_out = round.changes.offers.len();
    }

    /// Stores the results of a walk, apart from the resources of its offers.
    fn end_walk(&mut self, changes: Changes) {
        let at = |ask: usize| (changes.asks[ask].client.framework, changes.asks[ask].place);
        for victims in &changes.stops {
            self.line.stops.extend(self.stops_of(victims, at(victims.ask)));
            for (agent, victim) in &victims.tasks {
                if self.remove_first(*agent, |task| task.is(victim)) {
                    self.add_entry(*agent, victim.clone());
                }
            }
        }
        // Requests have tried these agents again already.
        let has_silent = self.roles.root().children().next().is_some();
        let released =
            changes.released.iter().filter(|it| changes.bookings_on(**it).next().is_none());
        released.filter(|_| has_silent).for_each(|agent| self.agents.add_candidate(*agent));
        self.named_tasks.is_outdated |= self.named_tasks.is_used && !changes.offers.is_empty();
        for ask in changes.asks {
            let request = self.frameworks.request_mut((ask.client.framework, ask.place));
            ask.store(request);
        }
        self.line.budget.0 = changes.budget;
        let (withheld, due_ms) = &self.line.withheld;
        let wakes_ms = changes.wake_ms.into_iter().chain(withheld.first().map(|_| *due_ms));
        (self.line.wake_ms, self.line.is_due) = (wakes_ms.min(), false);
        self.line.bookings = changes.bookings.into_iter().flatten().collect();
        self.line.probes.note_round(self.line.bookings.iter().any(Booking::is_probe), self.now_ms);
    }

    /// Returns whether an allocation is for tasks that start together.
    pub fn is_for_gang(&self, allocation: &Allocation) -> bool {
        let Some(tasks) = &allocation.request else {
            return false;
        };
        let framework =
            self.frameworks.find(&allocation.framework).map(|it| self.frameworks.get(it));
        let mut requests = framework.into_iter().flat_map(|it| &it.requests).flatten();
        requests.any(|request| request.tasks.gang && request.has_name(&tasks.request))
    }

    /// Finds the frameworks that are likely to use resources of these agents. Frameworks that are
    /// unlikely to use any agent need not be checked again for each. Returns `None` if there is no
    /// reason to prefer any.
    fn find_likely(&self, candidates: &[AgentIndex]) -> Option<Vec<bool>> {
        if self.frameworks.iter().all(|f| f.declined.is_empty()) {
            return None;
        }
        let mut most = ResourceQuantities::new();
        for agent in candidates {
            for (name, amount) in ResourceQuantities::from(&self.agents.get(*agent).free).iter() {
                most.add(name, amount - most.get(name));
            }
        }
        let mut likely = Vec::new();
        for (index, framework) in self.frameworks.indexed() {
            let mut willing = framework.roles.iter().filter(|role| framework.is_willing(role));
            if framework.uses_any()
                || framework.requests.is_some()
                || willing.any(|role| framework.may_use(role, &most))
            {
                let number = index.number();
                likely.resize(likely.len().max(number + 1), false);
                likely[number] = true;
            }
        }
        (!likely.is_empty()).then_some(likely)
    }

    /// Offers the rest of some agents to frameworks without requests.
    fn give_away(&mut self, agents: &[AgentIndex], stage: Stage, round: &mut Round) {
        for agent in agents {
            loop {
                self.roles.refresh(&self.totals);
                let Some(choice) = self.walk(round).choose(*agent, stage, &[]) else { break };
                // Requests first book what they can. A rest without cpus is hardly ever used, and so is no reason to.
                let has_cpus = !self.agents.get(*agent).free.total_cpus().is_zero();
                if has_cpus && self.walk_on(round, true) {
                    continue;
                }
                let barred = self.walk(round).barred_on(*agent);
                let choice = if barred.contains(&choice.0) {
                    self.line.withheld.0.insert(*agent);
                    self.walk(round).choose(*agent, stage, &barred)
                } else {
                    Some(choice)
                };
                let Some((client, offer)) = choice else { break };
                let record = self.silent_offer(client, offer);
                round.changes.note_offer(*agent, &record);
                round.allocations.push(self.grant(*agent, record));
            }
        }
    }

    /// Allocates the resources of an offer.
    pub(crate) fn grant(&mut self, index: AgentIndex, record: Task) -> Allocation {
        let (client, resources) = (record.client, record.detail.resources.clone());
        self.likely_next = !self.likely_next;
        let agent = self.agents.get_mut(index);
        agent.free =
            if agent.free == resources { Resources::new() } else { &agent.free - &resources };
        agent.amounts = Amounts::of(&agent.free);
        let agent = agent.id.clone();
        self.charge(index, client, &resources);
        self.add_entry(index, record);
        let framework = self.frameworks.get(client.framework).id.clone();
        let role = self.roles.node(client.node).role().cloned().unwrap_or_default();
        Allocation { framework, role, agent, resources, request: None }
    }
}
