//! Searches all agents for the earliest room that a booking can get.

use std::collections::BTreeMap;

use types::{Priority, Role};

use super::bookings::{Booking, Vain};
use super::ledger::{count, stricter};
use super::room::Claim;
use super::seats::Seat;
use super::{Amounts, Task, UNKNOWN, Walk};
use crate::agents::AgentIndex;
use crate::quotas::open_amounts;

/// Part of the suitable agents from which on no further ones are booked, in percent: for a known time, and for an
/// unknown one.
const BOOKED_PERCENT: usize = 50;
const UNKNOWN_PERCENT: usize = 25;
/// Number of agents in a search for which the tasks in the way are counted exactly. For further ones, all tasks count.
const COUNTED: usize = 500;

/// Room for tasks on an agent: when, the number of tasks to wait for if that is unknown, the share of the agent that is
/// missing now, whether it is not booked for them yet, and where.
type Opening = (u64, u32, u32, bool, Seat);

/// Seats, and when they are free at the latest.
type Room = (Vec<Seat>, u64);

impl Walk<'_> {
    /// Returns the earliest room for tasks that start together, and when it is free at the latest.
    pub(super) fn search(&mut self, claim: &Claim<'_>, wanted: u32) -> Result<Room, Vain> {
        self.changes.budget = self.changes.budget.saturating_sub(self.all.agents.len());
        let room = self.search_among(claim, wanted, |_| true)?;
        let need = &self.changes.asks[claim.ask].need;
        let is_free = |on| self.view(on).0.contains(need) && self.suits(claim.ask, on);
        if !room.0.is_empty() || self.all.agents.iter().any(|(on, _)| is_free(on)) {
            return Ok(room);
        }
        // For a role at its limit in a full cluster, the end of its own tasks frees both the quota and the room.
        let beside =
            self.search_among(claim, wanted, |on| self.has_tasks_of(claim.rank.top, on)).ok();
        Ok(beside.filter(|(seats, at_ms)| !seats.is_empty() && *at_ms <= room.1).unwrap_or(room))
    }

    /// Returns whether a first-level role has tasks on an agent.
    pub(super) fn has_tasks_of(&self, top: &Role, agent: AgentIndex) -> bool {
        self.tasks_on(agent).iter().any(|it| it.detail.top == *top)
    }

    fn search_among(
        &self,
        claim: &Claim<'_>,
        wanted: u32,
        is_among: impl Fn(AgentIndex) -> bool,
    ) -> Result<Room, Vain> {
        let ask = claim.ask;
        // Tasks without time limits always seem to end last. An account that only booked the room of its own tasks
        // would never gain any from a framework without requests.
        let avoids_own = self.is_below_implied(ask) && self.has_backlog(claim);
        let own = self.booking(claim.own);
        let (mut open, mut taken) = (Vec::new(), Vec::new());
        let (mut suiting, mut booked, mut active, mut worst) = (0, 0, 0, None);
        for (index, agent) in self.all.agents.iter() {
            active += usize::from(agent.active);
            if !self.could_run(ask, index) {
                continue;
            }
            let places = self.changes.booked.get(&index).into_iter().flatten();
            let others = places.filter(|it| Some(**it) != claim.own);
            let mut others = others.filter_map(|it| self.changes.bookings[*it].as_ref());
            let is_own = own.is_some_and(|it| it.on(index) > 0);
            let is_booked = !is_own && others.any(|it| !claim.rank.outranks(&it.rank()));
            let is_closed = self.changes.closed.iter().any(|it| self.could_run(*it, index));
            suiting += 1;
            booked += usize::from(is_booked);
            if !is_among(index) {
                continue;
            }
            let list = if is_booked || is_closed { &mut taken } else { &mut open };
            let limits = (worst.filter(|_| !is_own), suiting <= COUNTED || is_own, avoids_own);
            self.add_openings(claim, (index, wanted), limits, list);
            if open.len() > 2 * wanted as usize && self.others(ask).is_empty() {
                worst = Some(*open.select_nth_unstable(wanted as usize - 1).1);
                open.truncate(wanted as usize);
            }
        }
        let closed = Vain::Closed(suiting == active);
        let room = self.earliest(claim, &mut open, wanted);
        let is_open = room.is_some();
        let room = room.or_else(|| {
            open.append(&mut taken);
            self.earliest(claim, &mut open, wanted)
        });
        let (seats, at_ms) = room.ok_or(Vain::Never)?;
        let booking = self.new_booking(claim, seats, at_ms);
        if !self.quotas_ever_allow(claim, &booking) {
            return Err(Vain::Never);
        }
        // A booking without seats cannot keep later ones from booking the agents, so it must not lose its turn to them.
        if !is_open && own.is_none_or(|it| !it.seats.is_empty()) {
            return Err(closed);
        }
        let [limit, unguaranteed] = self.allowances(claim);
        let claims = self.claims(&booking);
        if !is_open || !limit.allow(&claims[0]) || !unguaranteed.allow(&claims[1]) {
            return Ok((Vec::new(), self.quota_ms(claim, wanted).ok_or(Vain::Never)?.max(at_ms)));
        }
        let percent = if at_ms == UNKNOWN { UNKNOWN_PERCENT } else { BOOKED_PERCENT };
        if own.is_none() && booked > 0 && 100 * booked >= percent * suiting {
            return Err(closed);
        }
        Ok((booking.seats.to_vec(), at_ms))
    }

    pub(super) fn could_run(&self, ask: usize, agent: AgentIndex) -> bool {
        self.agent(agent).total_amounts.contains(&self.changes.asks[ask].need)
            && self.suits(ask, agent)
    }

    fn earliest(&self, claim: &Claim<'_>, all: &mut [Opening], wanted: u32) -> Option<Room> {
        all.sort_unstable();
        let seats: Vec<Seat> = all.iter().map(|(.., seat)| *seat).collect();
        let chosen = self.seat(claim, &seats, wanted)?;
        let mut by_agent: BTreeMap<AgentIndex, u32> = BTreeMap::new();
        chosen.iter().for_each(|(at, tasks)| *by_agent.entry(seats[*at].0).or_default() += tasks);
        Some((by_agent.into_iter().collect(), all[chosen.last()?.0].0))
    }

    /// Adds the room that an agent has for at most `wanted` tasks: now, when tasks reach their time limits, and when
    /// all others have ended that are expected to. Room that is worse than `worst` may be left out. `avoids_own`: the
    /// time limits of the framework's own tasks are ignored.
    fn add_openings(
        &self,
        claim: &Claim<'_>,
        (index, wanted): Seat,
        (worst, is_counted, avoids_own): (Option<Opening>, bool, bool),
        openings: &mut Vec<Opening>,
    ) {
        let is_own = self.booking(claim.own).is_some_and(|it| it.on(index) > 0);
        let (ask, agent, now_ms) = (claim.ask, self.agent(index), self.all.now_ms);
        let (tasks, time_limit) = (self.tasks_on(index), self.request(ask).tasks.time_limit);
        let has_rank = claim.rank.is_guaranteed || self.can_preempt(claim.rank.priority);
        let may_stop = self.all.line.stoppable > 0 && (has_rank || is_own);
        let stays = |task: &&Task| !may_stop || !self.may_stop(&claim.rank, task);
        let mut space = self.free(ask, index);
        tasks.iter().take_while(|_| may_stop).filter(|it| !stays(it)).for_each(|it| space.add(it));
        let (free, mut before) = (space.amounts, 0);
        let all_staying = || tasks.iter().filter(stays).collect();
        let mut add = |at_ms: u64, space: &_| {
            let all = self.count(ask, space).min(wanted);
            let from_ms = if at_ms == UNKNOWN { now_ms } else { at_ms };
            if all > before && !agent.goes_down_within(time_limit, from_ms) {
                let mut lacks = self.changes.asks[ask].need.times(all);
                lacks -= free;
                let awaited = match at_ms {
                    UNKNOWN if is_counted => self.awaited(ask, all_staying(), lacks),
                    UNKNOWN => tasks.len() as u32,
                    _ => 0,
                };
                let lacks = (lacks.share_of(&agent.total_amounts) * 1e6) as u32;
                openings.push((at_ms, awaited, lacks, !is_own, (index, all - before)));
                before = all;
            }
            all == wanted
        };
        if add(now_ms, &space) {
            return;
        }
        let (worst_ms, most) = worst.map_or((UNKNOWN, u32::MAX), |it| (it.0, it.1));
        let timed =
            tasks.iter().take_while(|it| it.ends_ms <= worst_ms.min(UNKNOWN - 1)).filter(stays);
        let timed = timed.filter(|it| !avoids_own || it.client != self.changes.asks[ask].client);
        for task in timed.filter(|it| !it.is_stopping || it.ends_ms > now_ms) {
            space.add(task);
            if add(task.ends_ms.max(now_ms), &space) {
                return;
            }
        }
        if worst_ms != UNKNOWN || !is_counted && tasks.len() as u32 >= most {
            return;
        }
        let mut space = self.whole(ask, index);
        let lasting = tasks.iter().filter(|it| self.lasts(ask, it));
        lasting.filter(stays).for_each(|task| space.subtract(task));
        add(UNKNOWN, &space);
    }

    /// Returns how many tasks have to end, the largest first, until some amounts are free. An agent with one large task
    /// is not idle while it is booked, but one with many small ones is for hours. Tasks of those that have more than
    /// their share do not count.
    fn awaited(&self, ask: usize, mut tasks: Vec<&Task>, mut lacks: Amounts) -> u32 {
        tasks.retain(|task| !self.lasts(ask, task));
        tasks.sort_unstable_by_key(|task| std::cmp::Reverse(task.amounts));
        let needed = tasks.into_iter().take_while(|task| {
            let is_needed = lacks != Amounts::default();
            lacks -= task.amounts;
            is_needed
        });
        needed.filter(|task| !self.stands_higher(task, ask)).count() as u32
    }

    /// Returns whether a task only ends when it is stopped.
    pub(super) fn is_service(&self, task: &Task) -> bool {
        task.ends_ms == UNKNOWN && self.all.frameworks.get(task.client.framework).runs_services
    }

    /// Returns whether quotas allow the tasks of a booking when all others have ended that are expected to. Not every
    /// end helps: the room of a task within a guarantee stays guaranteed, and a role above its limit first has to fall
    /// below it.
    pub(super) fn quotas_ever_allow(&self, claim: &Claim<'_>, booking: &Booking) -> bool {
        if self.changes.ledger.is_empty() {
            return true;
        }
        let mut need = open_amounts(&booking.tasks.need).times(booking.count.into());
        need -= &self.reserved(booking);
        let (mut ledger, is_low) =
            (self.changes.ledger.clone(), claim.rank.priority == Priority::Low);
        let ends = |it: &&Task| !self.lasts(claim.ask, it) || self.may_stop(&claim.rank, it);
        // The tasks on the booked agents are usually sufficient, so they come first.
        let others =
            self.all.agents.iter().map(|(agent, _)| agent).filter(|it| booking.on(*it) == 0);
        booking.agents().chain(others).any(|agent| {
            for task in self.tasks_on(agent).iter().filter(ends) {
                if self.agent(agent).active {
                    ledger.end(task);
                } else if task.detail.top == booking.top {
                    ledger.end_without_room(task);
                }
            }
            ledger.allows(&booking.top, &need, is_low)
        })
    }

    /// Returns when quotas allow some tasks at the latest. `None`: not even when all tasks have ended that are expected
    /// to.
    fn quota_ms(&self, claim: &Claim<'_>, wanted: u32) -> Option<u64> {
        let (need, top) = (&self.request(claim.ask).need, claim.rank.top);
        let is_low = claim.rank.priority == Priority::Low;
        let tasks = self.all.agents.iter().flat_map(|(agent, _)| self.tasks_on(agent));
        let helps = |it: &&Task| !it.is_low && !is_low || it.detail.top == *top;
        let mut tasks: Vec<&Task> =
            tasks.filter(|it| helps(it) && !self.lasts(claim.ask, it)).collect();
        tasks.sort_by_key(|task| task.ends_ms);
        let (mut ledger, mut at_ms) = (self.changes.ledger.clone(), self.all.now_ms);
        let mut ends = tasks.chunk_by(|one, other| one.ends_ms == other.ends_ms);
        loop {
            let limit = ledger.within_limit(top);
            let allowance = if is_low { limit } else { stricter(limit, &ledger.unguaranteed(top)) };
            if count(&allowance, need) >= wanted {
                // If it is allowed now, earlier bookings need the amounts, and their tasks have not started yet.
                return Some(if at_ms == self.all.now_ms { UNKNOWN } else { at_ms });
            }
            for task in ends.next()? {
                ledger.end(task);
                at_ms = at_ms.max(task.ends_ms);
            }
        }
    }
}
