//! Chooses the tasks to stop for a request: those that lose the least work, over all agents.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap};

use types::{AgentId, FrameworkId, Priority, ResourceLimits, TaskId};

use super::ledger::{Ledger, count, limits};
use super::room::Claim;
use super::seats::Seat;
use super::{Task, Walk};
use crate::Allocator;
use crate::agents::AgentIndex;
use crate::frameworks::FrameworkIndex;
use crate::requests::RequestIndex;

/// Time that a request waits before tasks are stopped for it, in milliseconds. Room that is about to become free is
/// offered first.
pub(super) const PATIENCE_MS: u64 = 1_000;
/// Work that the start of a task counts for, in milliseconds.
const START_MS: f64 = 60_000.0;
/// Time after the grace period within which a stopped task is expected to end, in milliseconds. Then others are
/// stopped.
const LATE_MS: u64 = 10_000;

/// Tasks and offers on an agent that have to end, so that a request gets their room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stop {
    /// Framework of the request.
    pub framework: FrameworkId,
    /// Name of the request.
    pub request: String,
    /// The agent.
    pub agent: AgentId,
    /// Tasks to kill.
    pub tasks: Vec<(FrameworkId, TaskId)>,
    /// Frameworks whose offers of the agent have to be rescinded.
    pub offers: Vec<FrameworkId>,
}

/// A task: its agent, and its position in the list of the agent.
type Place = (AgentIndex, usize);

/// Seats of a request, and the tasks that are stopped for them.
#[derive(Debug, Clone)]
pub(crate) struct Victims {
    pub(crate) ask: usize,
    pub(super) seats: Vec<Seat>,
    pub(crate) tasks: Vec<(AgentIndex, Task)>,
}

/// The tasks that a search for victims chooses from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Takes {
    /// Those that the request may stop.
    Stoppable,
    /// All except services, to find out which ones the request waits for.
    Ending,
    /// All, to find out which ones are in the way.
    Any,
}

/// A search for victims.
struct Search<'w, 'a> {
    walk: &'w Walk<'a>,
    claim: Claim<'a>,
    takes: Takes,
    /// Members of the gangs that can be stopped, and the work that they would lose.
    gangs: HashMap<(FrameworkIndex, &'w str), (Vec<Place>, f64)>,
    /// Counts the chosen tasks as stopped, because a role only gives tasks while it is above its guarantee.
    ledger: Ledger,
    /// Positions of the chosen tasks on each agent.
    chosen: BTreeMap<AgentIndex, Vec<usize>>,
    seats: BTreeMap<AgentIndex, u32>,
}

impl<'w> Search<'w, '_> {
    fn task(&self, (agent, place): Place) -> &'w Task {
        &self.walk.tasks_on(agent)[place]
    }

    fn gang(&self, place: Place) -> Option<&(Vec<Place>, f64)> {
        self.gangs.get(&self.task(place).gang()?)
    }

    /// Returns the work that is lost with a task, including that of its gang.
    fn loss(&self, place: Place) -> f64 {
        self.gang(place).map_or_else(|| self.walk.loss(self.task(place)), |(_, loss)| *loss)
    }

    fn gone(&self, agent: AgentIndex) -> &[usize] {
        self.chosen.get(&agent).map_or(&[], Vec::as_slice)
    }

    fn may_stop(&self, (agent, place): Place) -> bool {
        let task = self.task((agent, place));
        let is_allowed = || self.walk.may_stop_with(&self.ledger, &self.claim.rank, task);
        let is_taken = match self.takes {
            Takes::Stoppable => false,
            Takes::Ending => task.id().is_some() && !self.walk.is_service(task),
            Takes::Any => task.id().is_some(),
        };
        !self.gone(agent).contains(&place) && (is_taken || is_allowed())
    }

    /// Chooses a task with its gang, or spares them.
    fn set(&mut self, place: Place, is_chosen: bool) {
        let members = self.gang(place).map_or_else(|| vec![place], |(members, _)| members.clone());
        for (agent, place) in members {
            let task = self.task((agent, place));
            self.ledger.set_stopping(task, is_chosen);
            let chosen = self.chosen.entry(agent).or_default();
            if is_chosen { chosen.push(place) } else { chosen.retain(|it| *it != place) }
        }
    }

    /// Returns the number of further tasks that have room on an agent.
    fn room(&self, agent: AgentIndex) -> i64 {
        let seats = self.seats.get(&agent).copied().unwrap_or(0);
        i64::from(self.walk.room(&self.claim, agent, self.gone(agent))) - i64::from(seats)
    }

    /// Returns the tasks of an agent that may be stopped.
    fn candidates(&self, agent: AgentIndex) -> impl Iterator<Item = Place> {
        let places = (0..self.walk.tasks_on(agent).len()).map(move |place| (agent, place));
        places.filter(|place| self.may_stop(*place))
    }

    /// Returns the loss of a task for each part of its room, as a key.
    fn price(&self, place: Place) -> u64 {
        let share = self.task(place).amounts.share_of(&self.walk.changes.total);
        (self.loss(place) / share.max(f64::MIN_POSITIVE)).to_bits()
    }

    /// Chooses tasks until an agent has room for one more task. Returns them, or `None` and chooses nothing.
    fn make_room(&mut self, agent: AgentIndex) -> Option<Vec<Place>> {
        let (mut chosen, mut places) = (Vec::new(), self.candidates(agent).collect::<Vec<_>>());
        places.sort_by_cached_key(|place| self.price(*place));
        for place in places {
            if self.room(agent) <= 0 && self.may_stop(place) {
                self.set(place, true);
                chosen.push(place);
            }
        }
        let has_room = self.room(agent) > 0;
        self.spare(&mut chosen, |this, _| !has_room || this.room(agent) > 0);
        has_room.then_some(chosen)
    }

    /// Spares the tasks, the last chosen first, without which a condition still holds.
    fn spare(&mut self, chosen: &mut Vec<Place>, holds: impl Fn(&Self, Place) -> bool) {
        for number in (0..chosen.len()).rev() {
            let place = chosen[number];
            self.set(place, false);
            if holds(self, place) {
                chosen.remove(number);
            } else {
                self.set(place, true);
            }
        }
    }

    /// Returns how many tasks the limit of the role allows after the chosen ones have ended. A role above its
    /// limit first has to fall below it.
    fn within_limit(&self, limit: &ResourceLimits) -> u32 {
        let Some((quota, usage)) = self.ledger.roles.get(self.claim.rank.top) else {
            return u32::MAX;
        };
        let excess = |name| usage.consumed.get(name) - quota.limits.get(name).unwrap_or_default();
        let freed = |name| usage.stopping.get(name) - excess(name);
        let raised = limits(limit.iter().map(|(name, left)| (name, left + freed(name))));
        count(&raised, &self.walk.request(self.claim.ask).need)
    }

    /// Like [`seat`](Search::seat). A gang or a large victim can leave room that spares those chosen before it, so the
    /// tasks are seated again with that room.
    fn seat_sparingly(&mut self, agents: &[AgentIndex], wanted: u32) -> (u32, Vec<Place>) {
        let mut certain = Vec::new();
        loop {
            let (seated, victims) = self.seat(agents, wanted);
            let leaves_room = |it: &Place| self.gang(*it).is_some() || self.room(it.0) > 0;
            let (large, others): (Vec<_>, Vec<_>) = victims.into_iter().partition(leaves_room);
            if large.is_empty() || others.is_empty() || seated < wanted {
                return (seated, [certain, large, others].concat());
            }
            others.into_iter().for_each(|place| self.set(place, false));
            self.seats.clear();
            certain.extend(large);
        }
    }

    /// Seats up to `wanted` tasks on some agents, the cheapest first. Returns their number, and the victims.
    fn seat(&mut self, agents: &[AgentIndex], wanted: u32) -> (u32, Vec<Place>) {
        let walk = self.walk;
        let mut placed = walk.placed(self.claim.ask, self.claim.own);
        // The keys are lower bounds for the loss, until the agent is the first.
        let bound = |this: &Self, agent: AgentIndex| {
            let least = this.candidates(agent).map(|it| this.loss(it).to_bits()).min();
            Some(Reverse((if this.room(agent) > 0 { 0 } else { least? }, agent)))
        };
        let mut heap: BinaryHeap<_> = agents.iter().filter_map(|it| bound(self, *it)).collect();
        let (mut victims, mut refused) = (Vec::new(), Vec::new());
        let (mut left, mut has_more) = (wanted, false);
        while left > 0 {
            if heap.is_empty() && std::mem::take(&mut has_more) {
                // An even spread allows further tasks on an agent after the others have got theirs.
                heap.extend(refused.drain(..));
            }
            let Some(Reverse((key, agent))) = heap.pop() else { break };
            let properties = walk.agent(agent).properties();
            let allowed = placed.room_on(properties).min(left);
            if allowed == 0 {
                refused.push(Reverse((key, agent)));
                continue;
            }
            let Some(chosen) = self.make_room(agent) else { continue };
            let loss = chosen.iter().fold(0.0, |sum, it| sum + self.loss(*it)).to_bits();
            if heap.peek().is_some_and(|Reverse(next)| *next < (loss, agent)) && loss > key {
                chosen.iter().for_each(|place| self.set(*place, false));
                heap.push(Reverse((loss, agent)));
                continue;
            }
            let tasks = allowed.min(u32::try_from(self.room(agent)).unwrap_or(u32::MAX));
            placed.add(properties, tasks);
            *self.seats.entry(agent).or_default() += tasks;
            (left, has_more) = (left - tasks, true);
            // The other members of a gang leave room that costs nothing more.
            let members = chosen.iter().filter_map(|it| self.gang(*it)).flat_map(|it| &it.0);
            let freed = members.map(|it| it.0).filter(|it| agents.binary_search(it).is_ok());
            heap.extend(freed.chain([agent]).map(|agent| Reverse((0, agent))));
            victims.extend(chosen);
        }
        (wanted - left, victims)
    }
}

impl<'a> Walk<'a> {
    /// Returns whether a request may stop tasks without a booking.
    pub(super) fn may_claim(&self, ask: usize) -> bool {
        let can_preempt = self.can_preempt(self.changes.asks[ask].priority);
        self.all.line.stoppable > 0
            && (can_preempt || self.is_guaranteed(ask))
            && self.may_preempt(ask)
    }

    /// Stops tasks for those of a booking, or for others of a request, and books their room. Returns false if that
    /// gives no task room, or not all of a gang.
    pub(super) fn stop_for(&mut self, ask: usize, own: Option<usize>) -> bool {
        let booking = self.booking(own);
        let (memo, now_ms) = (self.changes.asks[ask].memo, self.all.now_ms);
        let claim = self.claim(ask, own);
        let has_rank = claim.rank.is_guaranteed || self.can_preempt(claim.rank.priority);
        let has_rank = has_rank && self.may_preempt(ask);
        let has_room = |(agent, seats): &Seat| {
            let tasks = self.tasks_on(*agent);
            let gone = (0..tasks.len()).filter(|place| self.may_stop(&claim.rank, &tasks[*place]));
            self.room(&claim, *agent, &gone.collect::<Vec<_>>()) >= *seats
        };
        let seated = booking.filter(|it| self.all.line.stoppable > 0 && !it.seats.is_empty());
        let is_ready = seated.is_some_and(|it| it.seats.iter().all(has_room));
        if !is_ready && (!has_rank || self.all.line.stoppable == 0) {
            return false;
        }
        let mut wanted = booking.map_or(self.changes.asks[ask].left, |it| it.count);
        if self.request(ask).implied.is_some() {
            wanted = 1;
        }
        let seats = booking.filter(|_| !has_rank).map(|it| it.agents().collect());
        let due_ms = if is_ready { 0 } else { memo.stops_ms }.max(memo.seen_ms + PATIENCE_MS);
        if now_ms < due_ms {
            self.wake(due_ms);
            return false;
        }
        if has_rank && !self.spend() {
            return false;
        }
        if claim.rank.is_guaranteed && own.is_none() {
            wanted = wanted.min(self.guaranteed(ask));
        }
        let Some(mut victims) = self.victims(&claim, wanted, seats, Takes::Stoppable) else {
            self.changes.asks[ask].memo.stops_ms = now_ms + self.retry_ms();
            return false;
        };
        self.changes.asks[ask].memo.stops_ms = 0;
        let grace_ms = victims.tasks.iter().map(|(_, task)| task.detail.grace_ms).max();
        let ends_ms = now_ms.saturating_add(grace_ms.unwrap_or(0)).saturating_add(LATE_MS);
        for (agent, victim) in &mut victims.tasks {
            self.changes.ledger.set_stopping(victim, true);
            victim.stop(ends_ms);
            let (.., tasks) = self.view_mut(*agent);
            tasks.retain(|task| !task.is(victim));
            super::tasks::insert(tasks, victim.clone());
        }
        let seated: u32 = victims.seats.iter().map(|(_, tasks)| tasks).sum();
        own.into_iter().for_each(|own| self.use_booking(own, seated));
        let each = if self.request(ask).tasks.gang { victims.seats.len() } else { 1 };
        for seats in victims.seats.chunks(each) {
            let mut booking = self.new_booking(&claim, seats.to_vec(), ends_ms);
            booking.stopping_ms = ends_ms;
            self.check_booking(&booking);
            self.displace(&booking);
            self.add_booking(booking, None);
        }
        self.charge(ask, seated);
        self.wake(ends_ms);
        self.changes.stops.push(victims);
        true
    }

    /// Returns the work that a task loses if it is stopped now. Offers lose nothing.
    fn loss(&self, task: &Task) -> f64 {
        let age_ms = (self.all.now_ms as i64).saturating_sub(task.detail.started_ms).max(0) as f64;
        let work_ms = if task.id().is_some() { age_ms + START_MS } else { 1.0 };
        task.amounts.share_of(&self.changes.total) * work_ms
    }

    /// Returns seats for up to `wanted` tasks, or all of a gang, and the tasks that have to end for them. `among`: the
    /// agents to choose from, or `None` for all. Returns `None` if no seat can be had that way.
    pub(super) fn victims(
        &self,
        claim: &Claim<'a>,
        wanted: u32,
        among: Option<Vec<AgentIndex>>,
        takes: Takes,
    ) -> Option<Victims> {
        let takes_any = takes != Takes::Stoppable;
        let (ask, request) = (claim.ask, self.request(claim.ask));
        let least = if request.tasks.gang { wanted } else { 1 };
        let [limit, unguaranteed] = self.allowances(claim);
        let is_free = claim.rank.priority == Priority::Low || takes_any;
        let wanted = if is_free { wanted } else { wanted.min(count(&unguaranteed, &request.need)) };
        let mut search = Search {
            walk: self,
            claim: *claim,
            takes,
            gangs: HashMap::new(),
            ledger: self.changes.ledger.clone(),
            chosen: BTreeMap::new(),
            seats: BTreeMap::new(),
        };
        // Tasks that were stopped earlier make room for others.
        if let Some((_, usage)) = search.ledger.roles.get_mut(&request.top) {
            usage.stopping = Default::default();
        }
        let (mut agents, mut own_role) = (Vec::new(), Vec::new());
        let is_limited = count(&limit, &request.need) < wanted;
        for (agent, _) in self.all.agents.iter().filter(|_| wanted >= least) {
            for (place, task) in self.tasks_on(agent).iter().enumerate() {
                if let Some(name) = (task.is_stoppable && !takes_any).then(|| task.gang()).flatten()
                {
                    let gang = search.gangs.entry(name).or_default();
                    gang.0.push((agent, place));
                    gang.1 += self.loss(task);
                }
                if is_limited && task.detail.top == request.top && search.may_stop((agent, place)) {
                    own_role.push((agent, place));
                }
            }
            let is_among = among.as_ref().is_none_or(|it| it.binary_search(&agent).is_ok());
            agents.extend((is_among && self.could_run(ask, agent)).then_some(agent));
        }
        // The limit of the role is room, too: its own tasks free it, wherever they run.
        own_role.sort_by_cached_key(|it| search.price(*it));
        let unchanged = search.ledger.clone();
        own_role
            .iter()
            .for_each(|(on, at)| search.ledger.set_stopping(&self.tasks_on(*on)[*at], true));
        let wanted = wanted.min(search.within_limit(&limit));
        let groups = self.groups(ask, &agents);
        let tries = groups.iter().filter(|_| wanted >= least).filter_map(|group| {
            search.ledger.clone_from(&unchanged);
            (search.chosen, search.seats) = Default::default();
            let agents: Vec<AgentIndex> = group.iter().map(|place| agents[*place]).collect();
            let (seated, mut victims) = search.seat_sparingly(&agents, wanted);
            for place in own_role.iter().filter(|_| seated >= least) {
                if search.within_limit(&limit) < seated && search.may_stop(*place) {
                    search.set(*place, true);
                    victims.push(*place);
                }
            }
            search.spare(&mut victims, |this, place| {
                let members = this.gang(place).map_or(std::slice::from_ref(&place), |it| &it.0);
                this.within_limit(&limit) >= seated && members.iter().all(|it| this.room(it.0) >= 0)
            });
            let loss = victims.iter().fold(0.0, |sum, it| sum + search.loss(*it)).to_bits();
            let chosen = search.chosen.iter();
            let chosen = chosen.flat_map(|(agent, places)| places.iter().map(|it| (*agent, *it)));
            let tasks = chosen.map(|place| (place.0, search.task(place).clone())).collect();
            let seats = search.seats.iter().map(|(agent, tasks)| (*agent, *tasks)).collect();
            let is_useful = seated >= least && !victims.is_empty();
            is_useful.then_some(((Reverse(seated), loss), Victims { ask, seats, tasks }))
        });
        tries.min_by_key(|(cost, _)| *cost).map(|(_, victims)| victims)
    }
}

impl Allocator {
    /// Takes the stops that rounds have decided. The room is booked for their requests.
    pub fn take_stops(&mut self) -> Vec<Stop> {
        std::mem::take(&mut self.line.stops)
    }

    /// Describes the victims of a request by agent.
    pub(crate) fn stops_of(&self, victims: &Victims, request: RequestIndex) -> Vec<Stop> {
        let by_agent = victims.tasks.chunk_by(|one, other| one.0 == other.0);
        let owner = |framework| self.frameworks.get(framework).id.clone();
        let stops = by_agent.map(|tasks| {
            let ids = tasks.iter().map(|(_, it)| (owner(it.client.framework), it.id().cloned()));
            Stop {
                framework: owner(request.0),
                request: self.request(request).tasks.name.clone(),
                agent: self.agents.get(tasks[0].0).id.clone(),
                tasks: ids.clone().filter_map(|(owner, id)| Some((owner, id?))).collect(),
                offers: ids.filter_map(|(owner, id)| id.is_none().then_some(owner)).collect(),
            }
        });
        stops.collect()
    }
}
