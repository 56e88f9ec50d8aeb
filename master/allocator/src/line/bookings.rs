//! Bookings: room that becomes free later, and is kept for a request until then.

use std::sync::Arc;

use types::{Priority, ResourceQuantities, Role, TaskRequest};

use super::demand::Reach;
use super::room::{Claim, Claimant, Rank};
use super::seats::Seat;
use super::walk::{Found, SEARCHED, Terms};
use super::{Amounts, Implied, Task, UNKNOWN, Walk};
use crate::Allocator;
use crate::agents::AgentIndex;
use crate::frameworks::FrameworkIndex;
use crate::quotas::open_amounts;
use crate::schedule::milliseconds;

/// Time that preemptible tasks wait before they book agents, in milliseconds. Others book at once, or those behind them
/// would take their room for hours.
const PATIENCE_MS: i64 = 10_000;
/// Minimum time between two searches for the same tasks, in milliseconds.
pub(super) const SEARCH_MS: u64 = 1_000;
/// Time after which the budget for searches is renewed, in milliseconds.
pub(crate) const BUDGET_MS: u64 = 100;
/// Time for which the bookings of a disconnected framework are kept, in milliseconds.
const RESTART_MS: u64 = 60_000;
/// Minimum time after its promised start at which a booking lapses, and minimum pause after that, in milliseconds.
const LATE_MS: u64 = 60_000;
/// Time in milliseconds for which a new allocator expects the agents of requests that are older than itself.
const RETURN_MS: u64 = 10_000;

/// Part of a gang that small tasks may pass it with, and part of the cluster below which tasks outside gangs count as
/// rare.
const PASSING: f64 = 1.0 / 8.0;

/// Room for tasks of a request. Times are in milliseconds.
#[derive(Debug, Clone)]
pub(crate) struct Booking {
    pub(crate) framework: FrameworkIndex,
    /// Serial number of the request.
    pub(crate) serial: u64,
    pub(crate) tasks: Arc<TaskRequest>,
    /// Sorted by agent. Empty: the tasks wait for quotas, not for agents.
    pub(crate) seats: Arc<[Seat]>,
    /// Position of the request in the present walk. `None`: its framework is not connected.
    pub(super) ask: Option<usize>,
    /// `None`: the framework has sent the request.
    pub(super) implied: Option<Implied>,
    pub(super) top: Role,
    pub(super) need: Amounts,
    pub(super) count: u32,
    /// When the seats are free at the latest, or [`UNKNOWN`].
    pub(super) at_ms: u64,
    /// Earliest value that `at_ms` has had. Tasks that begin late must not delay the booking again and again.
    pub(super) promised_ms: u64,
    pub(super) since_ms: u64,
    /// When earlier room was searched.
    pub(super) checked_ms: u64,
    /// Until when tasks are being stopped for it. 0: none were stopped for these seats.
    pub(super) stopping_ms: u64,
    pub(super) is_guaranteed: bool,
    /// True if further tasks of its account were waiting when it was made.
    has_backlog: bool,
    /// Share of the tasks that have passed it.
    passed: f64,
    /// True if one of them has delayed it, or quotas have changed, since the last search.
    is_outdated: bool,
    /// Amounts that it needs beyond those of the tasks that it waits for: of the limit of its role, and of what
    /// guarantees leave.
    pub(super) claims: [ResourceQuantities; 2],
}

/// Why a request could not be booked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Vain {
    /// The tasks have no room even when all have ended that are expected to.
    Never,
    /// Too many of the agents that suit it are booked. True if all agents suit it.
    Closed(bool),
}

impl Booking {
    pub(super) fn amounts(&self) -> ResourceQuantities {
        ResourceQuantities::from(&self.tasks.need).times(self.count.into())
    }

    /// Sets the number of tasks that do not start together. They have at most one seat.
    fn reduce(&mut self, count: u32) {
        if count != self.count {
            self.seats = self.agents().map(|agent| (agent, count)).collect();
            self.count = count;
        }
    }

    pub(crate) fn is_probe(&self) -> bool {
        matches!(self.implied, Some(Implied::Probe(_)))
    }

    pub(super) fn rank(&self) -> Rank<'_> {
        let Self { serial, is_guaranteed, implied, .. } = *self;
        Rank { serial, top: &self.top, priority: self.tasks.priority, is_guaranteed, implied }
    }

    pub(crate) fn agents(&self) -> impl Iterator<Item = AgentIndex> {
        self.seats.iter().map(|(agent, _)| *agent)
    }

    /// Returns the number of its tasks on an agent.
    pub(crate) fn on(&self, agent: AgentIndex) -> u32 {
        let place = self.seats.binary_search_by_key(&agent, |(agent, _)| *agent);
        place.map_or(0, |place| self.seats[place].1)
    }

    /// Returns whether a task that ends by a time does not delay the booking. Stopped tasks can end at any moment.
    pub(super) fn begins_after(&self, ends_ms: u64) -> bool {
        self.at_ms != UNKNOWN && self.stopping_ms == 0 && ends_ms <= self.promised_ms
    }

    pub(super) fn is_stopping(&self, now_ms: u64) -> bool {
        self.stopping_ms > now_ms
    }
}

impl Allocator {
    /// Ends the bookings that a condition selects.
    pub(crate) fn release(&mut self, ends: impl Fn(&Booking) -> bool) {
        for booking in self.line.bookings.extract_if(.., |it| ends(it)) {
            booking.agents().for_each(|agent| self.agents.add_candidate(agent));
            self.line.is_due = true;
        }
    }

    /// Makes the next round search again for all bookings.
    pub(crate) fn review_bookings(&mut self) {
        self.line.bookings.iter_mut().for_each(|booking| booking.is_outdated = true);
    }

    /// Makes the next round search again for the bookings on an agent.
    pub(crate) fn review_bookings_on(&mut self, agent: AgentIndex) {
        self.line
            .bookings
            .iter_mut()
            .for_each(|booking| booking.is_outdated |= booking.on(agent) > 0);
    }

    /// Returns whether room is kept for any request.
    pub fn has_bookings(&self) -> bool {
        !self.line.bookings.is_empty()
    }
}

impl Walk<'_> {
    /// Returns the bookings with their positions.
    pub(super) fn bookings(&self) -> impl Iterator<Item = (usize, &Booking)> {
        self.changes.bookings.iter().enumerate().filter_map(|(at, it)| Some((at, it.as_ref()?)))
    }

    pub(super) fn booking(&self, place: Option<usize>) -> Option<&Booking> {
        self.changes.bookings[place?].as_ref()
    }

    /// Returns when the tasks of a request have to end if they use the room of a booking. 0: the time of the booking is
    /// unknown, or tasks are being stopped for it.
    ///
    /// Most tasks end long before their time limits, so a booking usually starts early, unless new tasks fill its room
    /// until the promised time. That would keep an account with endless large tasks below its share, so the others only
    /// get half of the time.
    pub(super) fn deadline_ms(&self, claimant: &Claimant<'_>, booking: &Booking) -> u64 {
        let theirs = (booking.framework, &booking.tasks.role, &booking.tasks.account);
        let is_rival =
            claimant.request.is_none_or(|(of, it)| (of, &it.role, &it.account) != theirs);
        match booking.at_ms {
            UNKNOWN => 0,
            _ if booking.stopping_ms > 0 => 0,
            _ if booking.has_backlog && is_rival => booking.promised_ms.midpoint(self.all.now_ms),
            _ => booking.promised_ms,
        }
    }

    /// Takes over the bookings of the last round. Their tasks start if they can. Otherwise the bookings move to earlier
    /// room, stop tasks, or lapse.
    pub(super) fn serve_bookings(&mut self) {
        let (all, now_ms) = (self.all, self.all.now_ms);
        if all.line.bookings.is_empty() {
            return;
        }
        let asks = (0..self.changes.asks.len()).map(|ask| (self.request(ask).serial, ask));
        let asks: std::collections::HashMap<u64, usize> = asks.collect();
        for before in &all.line.bookings {
            let mut booking = Booking { ask: asks.get(&before.serial).copied(), ..before.clone() };
            let left = booking.ask.map_or(0, |ask| self.changes.asks[ask].left);
            let owner = all.frameworks.get(booking.framework);
            if booking.implied.is_none() && (!owner.active || owner.requests.is_none()) {
                booking.ask = None;
                if now_ms < owner.disconnected_ms + RESTART_MS {
                    self.wake(owner.disconnected_ms + RESTART_MS);
                    self.add_booking(booking, None);
                    continue;
                }
            } else if left > 0 && (left == booking.count || !booking.tasks.gang) {
                booking.reduce(booking.count.min(left));
                self.add_booking(booking, None);
                continue;
            }
            self.note_released(&booking);
        }
        self.serve_selective();
        for own in 0..self.changes.bookings.len() {
            self.start_booked(own);
            self.review(own);
        }
        // A booking that has moved or ended can leave room or quota to one that has had its turn.
        while std::mem::take(&mut self.changes.has_released) {
            (0..self.changes.bookings.len()).for_each(|own| self.start_booked(own));
        }
    }

    /// Offers free room to as many tasks of a booking as possible.
    fn start_booked(&mut self, own: usize) {
        let Some(ask) = self.booking(Some(own)).and_then(|it| it.ask) else { return };
        while self.changes.bookings[own].is_some() && self.start(ask, Some(own)) {}
    }

    fn review(&mut self, own: usize) {
        let now_ms = self.all.now_ms;
        let Some(booking) = self.booking(Some(own)).cloned() else { return };
        let Some(ask) = booking.ask else { return };
        if booking.is_outdated
            && !booking.seats.is_empty()
            && !self.quotas_ever_allow(&self.claim(ask, Some(own)), &booking)
        {
            return self.use_booking(own, booking.count);
        }
        let suits = booking.seats.iter().all(|&(on, seats)| {
            self.agent(on).active
                && self.agent(on).total_amounts.contains(&booking.need.times(seats))
        });
        if booking.is_stopping(now_ms) && suits {
            return self.wake(booking.stopping_ms);
        }
        if now_ms >= self.lapse_ms(&booking) {
            return self.lapse(ask, own);
        }
        if booking.count > 1 && !booking.tasks.gang {
            return self.use_booking(own, booking.count); // the tasks that were stopped for them have not ended
        }
        // Half of the budget is left for new bookings, and all bookings get a part of the other half.
        let turns = 2 * self.changes.bookings.len() * self.all.agents.len() / SEARCHED;
        let is_due = now_ms >= booking.checked_ms + SEARCH_MS.max(turns as u64 * BUDGET_MS);
        // An offer counts as a task without an end, but an idle framework declines it at once. The booking would
        // leave each agent just before that is free.
        let is_unrequested = |it: &Task| {
            it.id().is_none() && self.all.frameworks.get(it.client.framework).requests.is_none()
        };
        let has_offer = |agent| self.tasks_on(agent).iter().any(is_unrequested);
        let is_due = is_due && !booking.agents().any(has_offer);
        let is_forced = !suits || booking.is_outdated;
        // A search would take the room that stops free on its agents for its own.
        let beside = booking.agents().filter_map(|agent| self.changes.booked.get(&agent)).flatten();
        let is_paused = suits
            && beside.filter_map(|it| self.booking(Some(*it))).any(|it| it.is_stopping(now_ms));
        if !is_paused && (is_forced || is_due && self.changes.budget > SEARCHED / 2) {
            let found = self.search(&self.claim(ask, Some(own)), booking.count);
            let Ok((seats, at_ms)) = found else { return self.use_booking(own, booking.count) };
            let mut moved = Booking { seats: seats.into(), at_ms, ..booking.clone() };
            let is_alike = (at_ms == UNKNOWN) == (booking.at_ms == UNKNOWN) && !booking.is_outdated;
            let is_same = is_alike && moved.seats == booking.seats;
            moved.promised_ms = if is_same { at_ms.min(booking.promised_ms) } else { at_ms };
            (moved.checked_ms, moved.is_outdated, moved.stopping_ms) = (now_ms, false, 0);
            self.take_booking(own);
            self.check_booking(&moved);
            self.displace(&moved);
            self.add_booking(moved, Some(own));
            if !is_same {
                self.note_released(&booking);
            }
        }
        self.stop_for(ask, Some(own));
        match self.booking(Some(own)).cloned() {
            // A booking whose time has just become unknown may be too old already.
            Some(booking) if now_ms >= self.lapse_ms(&booking) => self.lapse(ask, own),
            Some(booking) => self.watch(&booking),
            None => {}
        }
    }

    /// Ends a booking that has waited too long. Its request books nothing for some time.
    fn lapse(&mut self, ask: usize, own: usize) {
        let until_ms = self.all.now_ms.saturating_add(self.hold_ms(ask).max(LATE_MS));
        let memo = &mut self.changes.asks[ask].memo;
        (memo.paused_ms, memo.lapses) = (until_ms, memo.lapses + 1);
        self.use_booking(own, u32::MAX);
    }

    /// Plans the round that ends a booking if its tasks have not started.
    fn watch(&mut self, booking: &Booking) {
        self.wake(self.lapse_ms(booking).max(self.all.now_ms + 1));
        if booking.at_ms == UNKNOWN {
            self.watch_ends(booking.agents());
        }
    }

    /// Returns booked room for a small task with a time limit, although it delays a gang. Where nearly all work is in
    /// gangs, nearly all free room is booked, and the few small tasks would wait for hours.
    pub(super) fn find_passing(&self, ask: usize) -> Option<Found> {
        let (total, need) = (&self.changes.total, self.changes.asks[ask].need);
        let is_rare =
            !self.changes.bookings.is_empty() && self.all.line.alone.share_of(total) < PASSING;
        let claim = is_rare.then(|| self.claim(ask, None)).filter(|it| it.ends_ms != UNKNOWN)?;
        let may_pass = |it: &Booking| {
            let is_open = it.tasks.gang && it.at_ms != UNKNOWN && !it.is_stopping(self.all.now_ms);
            let left = PASSING * it.need.times(it.count).share_of(total) - it.passed;
            let is_equal = !it.is_guaranteed && !it.rank().outranks(&claim.rank);
            is_open && is_equal && need.share_of(total) <= left
        };
        let passed = self.bookings().filter(|(_, it)| may_pass(it));
        let seats = passed.flat_map(|(place, it)| it.agents().map(move |agent| (place, agent)));
        let seats =
            seats.filter(|(_, on)| self.view(*on).0.contains(&need) && self.suits(ask, *on));
        let mut seats = seats.filter(|(_, on)| self.binding(&claim, *on).count() == 1);
        seats.find_map(|(place, agent)| {
            let most = self.allowed(ask, agent).fold(1, u32::min);
            let available =
                self.available(&claim, agent, &self.allowance(&claim), Terms::Passing(place));
            let (tasks, used) = self.request(ask).tasks.fit(&available, most);
            (tasks > 0).then_some((agent, tasks, used, Terms::Passing(place)))
        })
    }

    /// Charges a task to the booking that it passes. The next round searches again for that.
    pub(super) fn note_passed(&mut self, place: usize, task: &Task) {
        let share = task.amounts.share_of(&self.changes.total);
        if let Some(booking) = &mut self.changes.bookings[place] {
            (booking.passed, booking.is_outdated) = (booking.passed + share, true);
            booking.at_ms = booking.at_ms.max(task.ends_ms);
        }
        self.wake(self.all.now_ms + 1);
    }

    /// Returns for how long a request keeps room whose time is unknown. It doubles after each lapse.
    fn hold_ms(&self, ask: usize) -> u64 {
        let lapses = self.changes.asks[ask].memo.lapses;
        milliseconds(self.all.options.gang_hold).saturating_mul(1 << lapses.min(16))
    }

    /// Returns when a booking ends if its tasks have not started, so that others get a turn.
    fn lapse_ms(&self, booking: &Booking) -> u64 {
        if booking.implied == Some(Implied::Probe(Reach::Remaining)) {
            return booking.since_ms.saturating_add(self.all.line.probes.longest_wait_ms());
        }
        let hold_ms = booking.ask.map_or(0, |ask| self.hold_ms(ask));
        match booking.at_ms {
            UNKNOWN => booking.since_ms.saturating_add(hold_ms),
            _ => booking.promised_ms.saturating_add(hold_ms.max(LATE_MS)),
        }
    }

    /// Books the earliest room for one task of a request, or for a gang. Returns false if it gets none.
    pub(super) fn book(&mut self, ask: usize) -> bool {
        let (memo, now_ms) = (self.changes.asks[ask].memo, self.all.now_ms);
        let (claim, wanted) = (self.claim(ask, None), self.at_once(ask));
        let is_firm = claim.rank.priority != Priority::Low;
        let has_waited = memo.since_ms.saturating_add(PATIENCE_MS) <= now_ms as i64;
        let is_inherited = memo.since_ms < 0;
        let is_due = (is_firm || has_waited || is_inherited) && now_ms >= memo.paused_ms;
        // One booking keeps the quotas of a role from the requests behind it.
        let has_quota = |it: &Booking| it.seats.is_empty() && it.top == *claim.rank.top;
        let is_closed = self.changes.is_closed || !self.may_book(ask);
        if !is_due || is_closed || self.ahead(&claim).any(has_quota) {
            return false;
        }
        let known = memo.vain.filter(|(_, until_ms)| now_ms < *until_ms);
        let found = match known {
            Some((vain, _)) => Err(vain),
            None if self.changes.budget == 0 => Err(Vain::Closed(true)),
            None => self.search(&claim, wanted).inspect_err(|vain| {
                let pause_ms = if *vain == Vain::Never { self.retry_ms() } else { SEARCH_MS };
                self.changes.asks[ask].memo.vain = Some((*vain, now_ms + pause_ms));
            }),
        };
        self.continue_probe(ask, found.as_ref().map(|it| it.1).map_err(|it| *it));
        match found {
            Ok((_, UNKNOWN)) if self.all.options.gang_hold.is_zero() => {}
            Ok((seats, UNKNOWN)) if self.lets_fill(ask, &seats) => {}
            Ok((seats, at_ms)) => {
                let booking = Booking {
                    count: wanted,
                    has_backlog: self.has_backlog(&claim),
                    ..self.new_booking(&claim, seats, at_ms)
                };
                self.check_booking(&booking);
                self.displace(&booking);
                self.watch(&booking);
                // An earlier booking of the request may have lent this room. Only the next round can take it back.
                let is_lent = |task: &Task| task.detail.lender == Some(booking.serial);
                if booking.agents().flat_map(|agent| self.tasks_on(agent)).any(is_lent) {
                    self.wake(now_ms + 1);
                }
                self.changes.asks[ask].memo.vain = None;
                self.add_booking(booking, None);
                self.charge(ask, wanted);
                return true;
            }
            Err(Vain::Never) if is_inherited && now_ms < RETURN_MS && wanted > 1 => {
                self.await_agents(ask)
            }
            Err(Vain::Never) => {}
            // A probe may have no use for the agents, and must not keep them from others.
            Err(Vain::Closed(_)) if self.request(ask).is_tentative() => {}
            Err(Vain::Closed(true)) => self.changes.is_closed = true,
            Err(Vain::Closed(false)) => self.changes.closed.push(ask),
        }
        false
    }

    /// Returns whether further tasks of the account wait behind those of a claim.
    pub(super) fn has_backlog(&self, &Claim { ask, by }: &Claim<'_>) -> bool {
        let waits = || {
            self.changes.asks[ask].left > self.at_once(ask)
                || self.changes.order.account_of(ask).any(|other| other != ask)
        };
        self.booking(by.own).map_or_else(waits, |it| it.has_backlog)
    }

    /// Keeps all agents that suit a gang, because those that it lacks may be about to return to a new master.
    fn await_agents(&mut self, ask: usize) {
        let agents = self.all.agents.iter().filter(|(agent, _)| self.suits(ask, *agent));
        let seats = agents.map(|(agent, _)| (agent, self.count(ask, &self.whole(ask, agent))));
        let seats = seats.filter(|(_, tasks)| *tasks > 0).collect();
        let booking = self.new_booking(&self.claim(ask, None), seats, UNKNOWN);
        // The next round ends it, because it is not for the tasks that wait.
        self.add_booking(Booking { ask: None, serial: 0, ..booking }, None);
        self.changes.asks[ask].memo.vain = None;
        self.wake(RETURN_MS);
    }

    /// Returns the time after which a search without a result is repeated. It grows with their number, so that all
    /// requests get a part of the time for searches.
    pub(super) fn retry_ms(&self) -> u64 {
        let now_ms = self.all.now_ms;
        let memos = self.changes.asks.iter().map(|ask| &ask.memo);
        let vain =
            memos.filter(|it| it.stops_ms > now_ms || it.vain.is_some_and(|it| it.1 > now_ms));
        SEARCH_MS * (1 + 2 * vain.count() * self.all.agents.len() / SEARCHED) as u64
    }

    /// Subtracts a search of all agents from the time for searches. Returns false, and plans a round, if none was left.
    pub(super) fn spend(&mut self) -> bool {
        let has_time = self.changes.budget > 0;
        self.changes.budget = self.changes.budget.saturating_sub(self.all.agents.len());
        if !has_time {
            self.wake(self.all.now_ms + BUDGET_MS);
        }
        has_time
    }

    /// Returns the value for [`Booking::claims`].
    pub(super) fn claims(&self, booking: &Booking) -> [ResourceQuantities; 2] {
        if self.changes.ledger.is_empty() {
            return Default::default();
        }
        let all = open_amounts(&booking.tasks.need).times(booking.count.into());
        let is_firm = booking.tasks.priority != Priority::Low && !booking.is_guaranteed;
        let mut claims = [all.clone(), if is_firm { all } else { ResourceQuantities::new() }];
        for task in booking.agents().flat_map(|agent| self.tasks_on(agent)) {
            let lasts = booking.ask.is_some_and(|ask| self.lasts(ask, task));
            if self.counts_on(booking, task, task.ends_ms <= booking.at_ms && !lasts) {
                let amounts = open_amounts(&task.detail.resources);
                if task.detail.top == booking.top {
                    claims[0] -= &amounts;
                }
                if !task.is_low {
                    claims[1] -= &amounts;
                }
            }
        }
        let reserved = self.reserved(booking);
        claims.iter_mut().for_each(|claim| *claim -= &reserved);
        claims
    }

    /// Returns the amounts of a booking that reservations of its role provide. These count for its quota already, and
    /// only serve the tasks on their agent.
    pub(super) fn reserved(&self, booking: &Booking) -> ResourceQuantities {
        let mut all = ResourceQuantities::new();
        for (agent, tasks) in booking.seats.iter().filter(|it| !self.agent(it.0).is_plain) {
            let mut reserved = open_amounts(&booking.tasks.need).times((*tasks).into());
            let mut unreserved = reserved.clone();
            unreserved -= &super::outlook::reserved_for(&booking.tasks.role, self.agent(*agent));
            reserved -= &unreserved;
            all += &reserved;
        }
        all
    }

    pub(super) fn new_booking(&self, claim: &Claim<'_>, seats: Vec<Seat>, at_ms: u64) -> Booking {
        let (request, now_ms) = (self.request(claim.ask), self.all.now_ms);
        Booking {
            framework: self.changes.asks[claim.ask].client.framework,
            serial: request.serial,
            tasks: Arc::new(request.tasks.clone()),
            count: seats.iter().map(|(_, tasks)| tasks).sum(),
            seats: seats.into(),
            ask: Some(claim.ask),
            implied: request.implied,
            top: request.top.clone(),
            need: request.amounts,
            at_ms,
            promised_ms: at_ms,
            since_ms: now_ms,
            checked_ms: now_ms,
            stopping_ms: 0,
            has_backlog: false,
            passed: 0.0,
            is_outdated: false,
            is_guaranteed: claim.rank.is_guaranteed,
            claims: Default::default(),
        }
    }

    /// Ends the bookings whose seats a new one takes.
    pub(super) fn displace(&mut self, booking: &Booking) {
        let places = booking.agents().filter_map(|agent| self.changes.booked.get(&agent));
        for place in places.flatten().copied().collect::<Vec<usize>>() {
            let other = self.changes.bookings[place].as_ref();
            if other.is_some_and(|other| booking.rank().outranks(&other.rank())) {
                self.use_booking(place, u32::MAX);
            }
        }
    }

    /// Adds a booking at the end, or at a position that is vacant.
    pub(super) fn add_booking(&mut self, mut booking: Booking, place: Option<usize>) {
        if let Some(ask) = booking.ask {
            booking.is_guaranteed = self.guaranteed(ask) >= booking.count;
            let ask = &mut self.changes.asks[ask];
            (ask.left, ask.booked) = (ask.left - booking.count, ask.booked + booking.count);
        }
        booking.claims = self.claims(&booking);
        let changes = &mut *self.changes;
        if booking.is_guaranteed {
            *changes.guaranteed.entry(booking.top.clone()).or_default() += &booking.amounts();
        }
        let place = place.unwrap_or_else(|| {
            changes.bookings.push(None);
            changes.bookings.len() - 1
        });
        booking.agents().for_each(|agent| changes.booked.entry(agent).or_default().push(place));
        (changes.bookings[place], changes.can_start) = (Some(booking), false);
    }

    /// Removes a booking, whose tasks count as waiting again.
    pub(super) fn take_booking(&mut self, place: usize) -> Option<Booking> {
        let changes = &mut *self.changes;
        let booking = changes.bookings[place].take()?;
        for agent in booking.agents() {
            changes.booked.entry(agent).or_default().retain(|it| *it != place);
        }
        if booking.is_guaranteed {
            *changes.guaranteed.entry(booking.top.clone()).or_default() -= &booking.amounts();
        }
        if let Some(ask) = booking.ask.map(|ask| &mut changes.asks[ask]) {
            (ask.left, ask.booked) = (ask.left + booking.count, ask.booked - booking.count);
        }
        Some(booking)
    }

    /// Subtracts tasks from a booking, which ends if none is left. They count as waiting again.
    pub(super) fn use_booking(&mut self, place: usize, tasks: u32) {
        let Some(mut booking) = self.take_booking(place) else { return };
        self.note_released(&booking);
        if tasks < booking.count {
            booking.reduce(booking.count - tasks);
            self.add_booking(booking, Some(place));
        }
    }

    pub(super) fn note_released(&mut self, booking: &Booking) {
        let agents: Vec<AgentIndex> = booking.agents().collect();
        self.changes.released.extend(&agents);
        self.changes.has_released = true;
        self.reopen(&agents);
    }
}
