//! Implied requests: the place in line of frameworks that send no requests.
//!
//! While frameworks compete for room, each role of such a framework has two kinds: one for its
//! [estimated demand](super::demand), which books like any request, and one that only takes its turn for room that is
//! free. Both are offered all of an agent that delays no booking, because the estimate may be too small.

use types::{
    Priority, ResourceLimits, ResourceName, ResourceQuantities, Resources, Role, TaskRequest,
};

use super::bookings::Vain;
use super::demand::{Demand, Estimate, Reach, Refusal};
use super::ledger::limits;
use super::room::Claim;
use super::seats::Seat;
use super::{Amounts, Changes, Task, Terms, Walk};
use crate::agents::AgentIndex;
use crate::frameworks::{Framework, FrameworkIndex};
use crate::quotas::cut;
use crate::requests::Request;
use crate::roles::ClientIndex;
use crate::{Allocation, Allocator};

/// Name of all implied requests.
const NAME: &str = "tasks";
/// Time in milliseconds for which declined room is offered to further frameworks that may be idle. Then requests get
/// it.
const ASKING_MS: u64 = 1_000;
/// Time in milliseconds within which the tasks of a gang usually all end, so that a framework gets their room as one
/// turn.
const FILLING_MS: i64 = 2_000;

/// Purpose of an implied request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Implied {
    /// Tasks like those that the framework has launched.
    Tasks,
    /// A probe.
    Probe(Reach),
    /// Any free room. It is never booked.
    Turn,
}

impl Implied {
    /// Returns whether tasks may be stopped for such a request, apart from those that have borrowed its room.
    pub(super) fn may_preempt(self) -> bool {
        matches!(self, Self::Tasks | Self::Probe(Reach::Preempting))
    }
}

/// Frameworks that have declined an agent since its tasks last changed.
#[derive(Debug, Clone, Default)]
pub(crate) struct Decliners {
    /// Time of the first refusal, in milliseconds.
    since_ms: u64,
    frameworks: Vec<FrameworkIndex>,
}

impl Decliners {
    /// Forgets the refusals after a task has ended. The time for asking continues, or it would never be over on an
    /// agent with many short tasks. `None`: it is over, and begins again with the next refusal.
    pub(super) fn with_more_room(self, now_ms: u64) -> Option<Self> {
        (now_ms < self.since_ms + ASKING_MS).then_some(Self { frameworks: Vec::new(), ..self })
    }
}

impl Allocator {
    /// Returns the size that is assumed for a framework until it launches a task.
    fn default_size(&self) -> Amounts {
        Amounts::USUAL_TASK.least(&Amounts::of_quantities(self.totals.quantities()))
    }

    /// Returns the least free room for which a client gets a turn.
    fn turn_size(&self, client: ClientIndex) -> Amounts {
        let default = self.default_size();
        self.roles.demand(client).and_then(Demand::size).map_or(default, |it| it.least(&default))
    }

    /// Returns the demand of a client. `None`: its framework sends requests.
    pub(super) fn demand(&mut self, client: ClientIndex) -> Option<&mut Demand> {
        let framework = self.frameworks.get(client.framework);
        framework.requests.is_none().then(|| self.roles.demand_mut(client))
    }

    /// Creates the record of an offer to a framework without requests.
    pub(crate) fn silent_offer(&self, client: ClientIndex, resources: Resources) -> Task {
        let role = self.roles.node(client.node).role().cloned().unwrap_or_default();
        let size = self.roles.demand(client).and_then(Demand::size);
        let size = size.unwrap_or_else(|| self.default_size());
        let mut record = Task::offer(client, &role, resources);
        let mut unusable = record.amounts;
        unusable -= size.times(record.amounts.count(&size));
        std::sync::Arc::make_mut(&mut record.detail).unusable = unusable;
        record
    }

    /// Learns from the answer of a framework without requests. `rest`: the resources that it has not used.
    pub(crate) fn note_answer(&mut self, rest: &Allocation, is_used: bool) {
        let Some((index, client)) = self.find(&rest.framework, &rest.agent, &rest.role) else {
            return;
        };
        if self.frameworks.get(client.framework).requests.is_some() {
            return;
        }
        let (amounts, now_ms) = (Amounts::of(&rest.resources), self.now_ms);
        self.line.is_due |= self.line.has_implied;
        if is_used {
            let demand = self.roles.demand_mut(client);
            demand.affinity.note_used(index);
            return demand.note_used(amounts.computing(true), &mut self.line.probes, now_ms);
        }
        self.note_refusal(client, &rest.role, index, amounts);
        if self.line.has_implied && amounts.contains(&self.turn_size(client)) {
            let first = || Decliners { since_ms: now_ms, frameworks: Vec::new() };
            let all =
                &mut self.agents.get_mut(index).decliners.get_or_insert_with(first).frameworks;
            all.extend((!all.contains(&client.framework)).then_some(client.framework));
        }
    }

    /// Records that a client has no use for some amounts of an agent.
    fn note_refusal(
        &mut self,
        client: ClientIndex,
        role: &Role,
        agent: AgentIndex,
        offer: Amounts,
    ) {
        let (default, task_ms) = (self.default_size(), self.patience_ms(client));
        let (owner, demand) =
            (self.frameworks.get(client.framework), self.roles.demand_mut(client));
        let wants_gpus = owner.takes.gpus && demand.size().is_none_or(|it| it.has_gpus());
        let whole = self.agents.get(agent).total_amounts.computing(wants_gpus);
        // Probes are parts of these amounts. The limit of one resource must not keep them small in all.
        let whole = self.quotas.limits_of(role).map_or(whole, |limit| whole.within(limit));
        let refusal = Refusal { agent, offer: offer.computing(true), whole };
        demand.note_declined(refusal, default, task_ms, self.now_ms);
    }

    /// Returns whether frameworks without requests compete for room, with requests or with each other.
    fn has_competition(&self) -> bool {
        let connected = || self.frameworks.indexed().filter(|(_, it)| it.active);
        let lists = || connected().filter_map(|(_, it)| it.requests.as_ref());
        // Preemptible tasks also have to give way if their scheduler has nothing waiting.
        let scavenges = !self.line.scavengers.is_empty() && self.line.stoppable > 0;
        let has_lent =
            lists().next().is_some() && (scavenges || !self.quotas.sums().low.is_empty());
        if has_lent || lists().flatten().any(|it| it.left() > 0) {
            return true;
        }
        // Unless some tasks are expected to end, nothing can be booked, and free room is offered by share anyway.
        let has_ends = |(index, owner): (_, &Framework)| {
            let ends = |it| self.patience_ms(it) > 0 || owner.runs_batch && !self.has_nothing(it);
            let mut nodes = owner.client_roles.iter().filter_map(|role| self.roles.find(role));
            nodes.any(|node| ends(ClientIndex { framework: index, node }))
        };
        let mut silent =
            connected().filter(|(_, it)| it.roles.iter().any(|role| it.is_silent(role)));
        silent.nth(1).is_some() && connected().any(has_ends)
    }

    /// Updates the implied requests before a round.
    pub(crate) fn imply_requests(&mut self) {
        self.line.has_implied = self.has_competition();
        if !self.line.has_implied {
            return;
        }
        let silent = self.frameworks.indexed().filter(|(_, it)| it.active && it.requests.is_none());
        // A scheduler that has reconnected is about to send its requests again.
        let silent = silent.filter(|(_, it)| !it.runs_batch && !it.runs_services);
        for index in silent.map(|(index, _)| index).collect::<Vec<_>>() {
            let mut before = std::mem::take(&mut self.frameworks.get_mut(index).implied);
            let mut implied = Vec::with_capacity(before.len());
            for client in self.clients_of(index) {
                implied.extend(self.imply(client, &mut before));
            }
            self.frameworks.get_mut(index).implied = implied;
        }
    }

    /// Returns the implied requests of a client. Those that have not changed are taken from `before`.
    fn imply(&mut self, client: ClientIndex, before: &mut Vec<Request>) -> Vec<Request> {
        let owner = self.frameworks.get(client.framework);
        let role = self.roles.node(client.node).role().filter(|it| owner.is_silent(it));
        let Some(role) = role.cloned() else { return Vec::new() };
        let least = owner.min_allocatable.get(&role).unwrap_or(&self.options.min_allocatable);
        let least = least.first().cloned().unwrap_or_default();
        let (default, now_ms) = (self.default_size(), self.now_ms);
        self.note_failures(client, &role, before);
        let has_nothing = self.has_nothing(client);
        let demand = self.roles.demand_mut(client);
        // While it has no tasks, none is overdue.
        demand.ended_ms = demand.ended_ms.map(|it| if has_nothing { now_ms } else { it });
        demand.settle(&mut self.line.probes, now_ms);
        let estimate = demand.estimate(default, now_ms).map(|estimate| match estimate {
            Estimate::Tasks(size, count) => (Implied::Tasks, size, count),
            Estimate::Probe(size) => (Implied::Probe(demand.reach(now_ms)), size, 1),
        });
        // A filter for a small offer must not hide the room for a whole task on one of the few agents that suit it.
        let whole =
            demand.size().filter(|it| demand.affinity.is_selective() && !default.contains(it));
        let turns = whole.into_iter().chain([self.turn_size(client)]);
        let turns = turns.map(|size| (Implied::Turn, size, 1));
        let requests = estimate.into_iter().chain(turns).filter_map(|(kind, size, count)| {
            let mut need = size.quantities();
            least.iter().for_each(|(name, least)| need.add(name, least - need.get(name)));
            let is_same =
                |it: &Request| (it.implied, &it.tasks.role, &it.need) == (Some(kind), &role, &need);
            let mut request = match before.iter().position(is_same) {
                Some(same) => before.swap_remove(same),
                None => self.new_implied(kind, &role, &need)?,
            };
            request.tasks.count = count;
            Some(request)
        });
        requests.collect()
    }

    /// Learns from the implied requests of the last round that got no room, and removes such a probe.
    fn note_failures(&mut self, client: ClientIndex, role: &Role, before: &mut Vec<Request>) {
        let (default, now_ms) = (self.default_size(), self.now_ms);
        let failed = before.iter().position(|it| {
            let is_late =
                it.implied == Some(Implied::Probe(Reach::Remaining)) && it.memo.lapses > 0;
            (is_late || it.memo.is_hopeless()) && it.tasks.role == *role
        });
        let probe = failed.filter(|it| before[*it].is_tentative());
        self.roles.demand_mut(client).review_trial(failed != probe, now_ms);
        let Some(probe) = probe else { return };
        before.remove(probe);
        // Filters may hide the room. They are refusals that still hold, so the probe continues above them.
        let estimate = self.roles.demand_mut(client).estimate(default, now_ms);
        if matches!(estimate, Some(Estimate::Probe(_))) {
            for (agent, refused) in self.filters.of_client(client) {
                self.note_refusal(client, role, agent, refused);
            }
            let demand = self.roles.demand_mut(client);
            if demand.estimate(default, now_ms) == estimate {
                demand.note_too_large();
            }
        }
    }

    fn new_implied(
        &mut self,
        kind: Implied,
        role: &Role,
        need: &ResourceQuantities,
    ) -> Option<Request> {
        let need = need.to_string().parse().ok().filter(|_| !need.is_empty())?;
        let tasks = TaskRequest { role: role.clone(), ..TaskRequest::new(NAME, need, 1) };
        self.line.serial += 1;
        let mut request = Request::new(tasks.into(), self.line.serial, self);
        request.implied = Some(kind);
        Some(request)
    }
}

impl Walk<'_> {
    /// Returns false if a request is an estimate that leaves out an agent, because the framework has declined it.
    pub(super) fn is_estimated_for(&self, ask: usize, agent: AgentIndex) -> bool {
        let (demand, now_ms) =
            (|| self.all.roles.demand(self.changes.asks[ask].client), self.all.now_ms);
        match self.request(ask).implied {
            None | Some(Implied::Turn) => true,
            Some(Implied::Tasks) => demand().is_none_or(|it| it.affinity.allows(agent, now_ms)),
            Some(Implied::Probe(_)) => demand().is_none_or(|it| it.may_probe(agent, now_ms)),
        }
    }

    /// Returns whether an implied request has to leave free room to others, because the framework may be idle, and the
    /// room has been declined already. Many idle frameworks could otherwise pass it among themselves for ever.
    pub(super) fn was_passed_around(&self, claim: &Claim<'_>, on: AgentIndex) -> bool {
        let (Some(decliners), None) = (&self.agent(on).decliners, claim.own) else { return false };
        let is_late = self.all.now_ms >= decliners.since_ms + ASKING_MS;
        self.request(claim.ask).is_tentative()
            && (is_late
                || decliners.frameworks.contains(&self.changes.asks[claim.ask].client.framework))
    }

    /// Offers free room to a framework that accepts only some agents, if it has the lowest standing. Tasks that are
    /// booked elsewhere would otherwise take the room of its ended tasks, which it can replace nowhere else.
    pub(super) fn serve_selective(&mut self) {
        for ask in 0..self.changes.asks.len() {
            let asks = &self.changes.asks;
            if self.request(ask).implied != Some(Implied::Turn) || asks[ask].left == 0 {
                continue;
            }
            let demand = self.all.roles.demand(asks[ask].client);
            let size = demand.filter(|it| it.affinity.is_selective()).and_then(Demand::size);
            let is_ahead = |other: usize| {
                let has_rank = asks[other].priority == Priority::High || self.is_guaranteed(other);
                self.is_rival(other)
                    && self
                        .lead(asks[other].client, 0.0, ask)
                        .is_some_and(|it| has_rank || it <= 0.0)
            };
            if size.is_some_and(|it| asks[ask].need.contains(&it)) && !(0..asks.len()).any(is_ahead)
            {
                self.start(ask, None);
            }
        }
    }

    /// Returns whether a request may book now. An implied one only books against others that are behind it, and only
    /// one probe does at a time.
    pub(super) fn may_book(&self, ask: usize) -> bool {
        match self.request(ask).implied {
            None => true,
            Some(_) if !self.changes.order.has_rivals(ask) => false,
            Some(Implied::Tasks) => true,
            Some(Implied::Turn) => false,
            Some(Implied::Probe(_)) => {
                let is_alone = self.bookings().all(|(_, it)| !it.is_probe());
                let demand = self.all.roles.demand(self.changes.asks[ask].client);
                let is_due = self.all.line.probes.allows(self.all.agents.len(), self.all.now_ms);
                is_alone && (is_due || demand.is_some_and(Demand::is_in_first_sweep))
            }
        }
    }

    /// Returns whether a gang has to leave its seats to a framework that has only overtaken its share with tasks that
    /// it has just started there. The gang waits for these anyway, and its other seats would be idle meanwhile.
    pub(super) fn lets_fill(&self, ask: usize, seats: &[Seat]) -> bool {
        let Changes { asks, total, .. } = &*self.changes;
        let fills = |other: usize| {
            let is_new = |it: &&Task| {
                let is_old = it.detail.started_ms <= self.all.now_ms as i64 - FILLING_MS;
                it.client == asks[other].client && (it.id().is_none() || !is_old)
            };
            let new = seats.iter().flat_map(|(agent, _)| self.tasks_on(*agent)).filter(is_new);
            let new: f64 = new.map(|it| it.amounts.share_of(total)).sum();
            new > 0.0 && self.lead(asks[other].client, new, ask).is_some_and(|it| it < 0.0)
        };
        let has_ending_tasks =
            |it: &usize| self.request(*it).implied.is_some() && asks[*it].most_share.is_none();
        self.request(ask).tasks.gang && (0..asks.len()).filter(has_ending_tasks).any(fills)
    }

    /// Returns whether a request may stop tasks that have not borrowed its room. An implied one stops them for one task
    /// at a time, because the framework may have no further ones.
    pub(super) fn may_preempt(&self, ask: usize) -> bool {
        let is_stopping =
            |it: &super::Booking| it.ask == Some(ask) && it.is_stopping(self.all.now_ms);
        let implied = self.request(ask).implied;
        implied.is_none_or(|it| it.may_preempt() && !self.bookings().any(|it| is_stopping(it.1)))
    }

    /// Plans the round that continues a probe, after its search.
    pub(super) fn continue_probe(&mut self, ask: usize, found: Result<u64, Vain>) {
        let is_ready = found == Err(Vain::Never) || found == Ok(self.all.now_ms);
        if is_ready && matches!(self.request(ask).implied, Some(Implied::Probe(_))) {
            self.wake(self.all.now_ms + 1);
        }
    }

    /// Returns the offer for an implied request that has room for some tasks. Beyond these tasks, it includes what is
    /// available without the rank of a guarantee, up to the framework's share.
    pub(super) fn widened(
        &self,
        claim: &Claim<'_>,
        (on, tasks): Seat,
        available: Resources,
    ) -> Resources {
        let ask = &self.changes.asks[claim.ask];
        let mut unranked = claim.by;
        unranked.rank.is_guaranteed &= claim.own.is_some();
        let mut most =
            Amounts::of(&self.available(&unranked, on, &ResourceLimits::new(), Terms::Free));
        if let Some(share) = ask.most_share {
            most = most.least(&Amounts::of_quantities(self.all.totals.quantities()).part(share));
        }
        let most = most.most(&ask.need.times(tasks)).quantities();
        let names = [ResourceName::CPUS, ResourceName::MEM, ResourceName::DISK, ResourceName::GPUS];
        cut(&available, &limits(names.iter().map(|name| (name, most.get(name)))))
            .unwrap_or(available)
    }
}
