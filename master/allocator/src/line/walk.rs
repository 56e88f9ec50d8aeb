//! The walk along the line: gives each request its turn, and offers the room that is free now.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use types::{
    OfferedTasks, Priority, ResourceLimits, ResourceQuantities, Resources, Role, Siblings,
};

use super::bookings::{Booking, Vain};
use super::ledger::{Ledger, count, reduced};
use super::order::Order;
use super::room::{Claim, Claimant, Rank};
use super::seats::{Chosen, Seat};
use super::tasks::{self, Kind};
use super::victims::Victims;
use super::{Amounts, Task, UNKNOWN};
use crate::Allocator;
use crate::agents::{Agent, AgentIndex};
use crate::frameworks::Framework;
use crate::quotas::open_amounts;
use crate::requests::Request;
use crate::roles::ClientIndex;
use crate::schedule::milliseconds;

/// Number of agents that searches may read within [`BUDGET_MS`](super::BUDGET_MS): four searches among 10,000 agents.
pub(super) const SEARCHED: usize = 40_000;
/// Largest share of the cluster that a step gives to a request with rivals, unless a single task is larger.
const STEP: f64 = 1.0 / 256.0;
/// Time after which a request books room although only tasks with a better place in line take it, in milliseconds.
const OVERTAKEN_MS: i64 = 10_000;
/// Number of passes after which tasks are spread less evenly, so that a walk ends soon.
const EVEN_PASSES: u32 = 8;

/// A walk. It reads the allocator, and only writes its changes.
pub(crate) struct Walk<'a> {
    pub(crate) all: &'a Allocator,
    pub(crate) changes: &'a mut Changes,
}

/// Everything that a walk has given away so far. Agents, standings and quotas are copies, so a round can carry out each
/// offer at once.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) asks: Vec<Ask>,
    pub(crate) offers: Vec<Offer>,
    pub(crate) stops: Vec<Victims>,
    /// `None`: the booking has ended.
    pub(crate) bookings: Vec<Option<Booking>>,
    /// Agents of bookings that have ended.
    pub(crate) released: Vec<AgentIndex>,
    /// True if a booking has moved or ended since all booked tasks last tried to start.
    pub(super) has_released: bool,
    /// When the next round is needed, in milliseconds. `None`: only after a change.
    pub(crate) wake_ms: Option<u64>,
    /// Positions of the bookings on each agent.
    pub(super) booked: BTreeMap<AgentIndex, Vec<usize>>,
    /// Amounts of bookings within a guarantee, by first-level role.
    pub(super) guaranteed: BTreeMap<Role, ResourceQuantities>,
    pub(super) order: Order,
    pub(super) ledger: Ledger,
    /// Amounts that count for shares.
    pub(super) total: Amounts,
    /// Number of agents that searches may still read.
    pub(crate) budget: usize,
    /// Requests that could not be booked. Those behind them do not book agents that suit them.
    pub(super) closed: Vec<usize>,
    /// True if one of them closes all agents.
    pub(super) is_closed: bool,
    /// Agents that the walk has changed: free amounts, free resources, and tasks.
    views: BTreeMap<AgentIndex, (Amounts, Resources, Vec<Task>)>,
    /// Agents with free room, the fullest first: those that have changed since the last round, and all. `None`: not
    /// needed yet.
    open: [Option<Vec<(Amounts, AgentIndex)>>; 2],
    /// Least amounts that any request needs.
    least: Amounts,
    /// Needs that fit on no agent of each list in `open`, by the constraints on agents that they have.
    misses: [HashMap<Arc<str>, Vec<Amounts>>; 2],
    /// All requests before this position cannot start.
    witness: usize,
    /// True if the request at that position can start, and nothing was given away since that was found.
    pub(super) can_start: bool,
    /// All requests before this position cannot stop tasks.
    claimant: usize,
    /// Account and priority whose requests were all tried last, and the number of offers at that time.
    tried_instead: Option<(usize, Priority, usize)>,
}

/// A request in a walk.
#[derive(Debug)]
pub(crate) struct Ask {
    pub(crate) client: ClientIndex,
    /// Position in the list of the framework.
    pub(crate) place: usize,
    pub(crate) memo: Memo,
    /// Number of tasks without an offer or a booking.
    pub(super) left: u32,
    /// Number of tasks with a booking.
    pub(super) booked: u32,
    pub(super) need: Amounts,
    pub(super) priority: Priority,
    pub(super) is_plain: bool,
    pub(super) most_per_agent: u32,
    /// Part of the cluster that a framework with lasting tasks can still get. `None`: only the order limits it.
    pub(super) most_share: Option<f64>,
    search: Search,
    /// Number of tasks that the walk has offered room for, by agent.
    pub(super) offered: BTreeMap<AgentIndex, u32>,
    /// Replaces [`Request::others`] after the walk has changed them.
    pub(super) others: Option<Vec<(usize, Siblings)>>,
}

/// State of a request between rounds. Times are in milliseconds.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Memo {
    /// True if the request can only have room on agents that have changed since the last round.
    pub(crate) is_settled: bool,
    /// Since when the tasks wait. Negative if that is longer than the allocator exists.
    pub(crate) since_ms: i64,
    /// When the allocator has received the request.
    pub(crate) seen_ms: u64,
    /// Number of its bookings in a row that have lapsed.
    pub(super) lapses: u32,
    /// Until when it books nothing, after a lapse.
    pub(super) paused_ms: u64,
    /// Result of the last search for later room, if it found none, and until when that is believed.
    pub(super) vain: Option<(Vain, u64)>,
    /// Earliest time of the next search for victims.
    pub(super) stops_ms: u64,
}

/// Progress of the search for free room. Room only shrinks during a walk, so the search never returns to an agent.
#[derive(Debug, Clone, Copy, Default)]
struct Search {
    cursor: usize,
    /// Tasks that are spread only get agents with at most this number of them.
    level: u32,
    /// Lowest level at which an agent of this pass would get a task.
    next_level: Option<u32>,
    passes: u32,
    /// True if a task was placed in this pass, after which constraints may allow earlier agents.
    has_placed: bool,
    /// True if an agent had enough free amounts and was allowed by the constraints on agents.
    was_close: bool,
    /// True if quotas refused free room, or may change the rank of the request.
    depends_on_quotas: bool,
    has_failed: bool,
}

/// Room for tasks of a request on an agent.
#[derive(Debug, Clone)]
pub(crate) struct Offer {
    pub(crate) ask: usize,
    pub(crate) agent: AgentIndex,
    /// `None`: the request is implied.
    pub(crate) tasks: Option<OfferedTasks>,
    pub(crate) record: Task,
}

/// Free room: an agent, a number of tasks, their resources, and how they get it.
pub(super) type Found = (AgentIndex, u32, Resources, Terms);

/// A claim, and what quotas leave to it.
type Rights<'a> = (Claim<'a>, ResourceLimits);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Terms {
    /// The tasks delay no booking.
    Free,
    /// The request with this serial number has booked the room, and may stop the tasks.
    Lent(u64),
    /// The tasks delay the booking at this position.
    Passing(usize),
    /// The room was kept for the tasks, so bookings and guarantees have counted it as used.
    Kept,
}

impl Memo {
    /// Returns whether the last search has found that the tasks have no room even when others have ended.
    pub(super) fn is_hopeless(&self) -> bool {
        matches!(self.vain, Some((Vain::Never, _)))
    }
}

impl Ask {
    pub(super) fn new(client: ClientIndex, place: usize, request: &Request) -> Self {
        Self {
            client,
            place,
            memo: request.memo,
            left: request.left(),
            booked: 0,
            need: request.amounts,
            priority: request.tasks.priority,
            is_plain: request.is_plain,
            most_per_agent: if request.excludes_itself() { 1 } else { u32::MAX },
            most_share: None,
            search: Search::default(),
            offered: BTreeMap::new(),
            others: None,
        }
    }

    /// Stores the results of a round in the request.
    pub(crate) fn store(self, request: &mut Request) {
        let is_settled = self.search.has_failed && !self.search.depends_on_quotas;
        request.memo = Memo { is_settled, ..self.memo };
        if request.implied.is_none() {
            self.offered.into_iter().for_each(|(agent, tasks)| request.offered.add(agent, tasks));
        }
        self.others.into_iter().for_each(|others| request.others = others);
    }
}

impl Changes {
    /// Begins with the requests that wait. `changed`: the agents that have changed since the last round.
    pub(crate) fn new(all: &Allocator, changed: &[AgentIndex]) -> Self {
        let mut asks = Vec::new();
        for (framework, owner) in all.frameworks.indexed().filter(|(_, it)| it.active) {
            let mut last: Option<(&Role, Option<_>)> = None;
            let requests = owner.in_line().iter().enumerate();
            for (place, request) in
                requests.filter(|it| it.1.implied.is_none() || all.line.has_implied)
            {
                let role = &request.tasks.role;
                let find = || (role, all.roles.find(role).filter(|_| owner.is_willing(role)));
                last = last.filter(|(last, _)| *last == role).or_else(|| Some(find()));
                if let Some((_, Some(node))) = last.filter(|_| request.left() > 0) {
                    asks.push(Ask::new(ClientIndex { framework, node }, place, request));
                }
            }
        }
        let changed = changed.iter().filter(|_| !asks.is_empty());
        let mut changed: Vec<_> = changed.map(|it| (all.agents.get(*it).amounts, *it)).collect();
        changed.sort_unstable();
        Self {
            open: [Some(changed), None],
            asks,
            ledger: Ledger::new(&all.quotas, all.quotas.sums()),
            total: *all.totals.amounts(),
            budget: SEARCHED.max(2 * all.agents.len()),
            ..Self::default()
        }
    }

    pub(crate) fn has_bookings(&self) -> bool {
        self.bookings.iter().any(Option::is_some)
    }

    /// Returns the bookings on an agent.
    pub(crate) fn bookings_on(&self, agent: AgentIndex) -> impl Iterator<Item = &Booking> {
        let places = self.booked.get(&agent).into_iter().flatten();
        places.filter_map(|it| self.bookings[*it].as_ref())
    }

    /// Subtracts an offer from the quotas and the agents of the walk.
    pub(crate) fn note_offer(&mut self, agent: AgentIndex, record: &Task) {
        self.ledger.add(record);
        self.can_start = false;

        if let Some((amounts, free, tasks)) = self.views.get_mut(&agent) {
            *amounts -= record.amounts;
            *free -= &record.detail.resources;
            tasks::insert(tasks, record.clone());
        }
    }
}

impl<'a> Walk<'a> {
    /// Starts the tasks of bookings, or moves these, and orders the other requests.
    pub(crate) fn begin(&mut self) {
        let needs = self.changes.asks.iter().map(|ask| &ask.need);
        self.changes.least = needs.fold(Amounts::MAX, Amounts::least);
        self.limit_lasting();
        self.serve_bookings();
        if !self.changes.offers.is_empty() {
            self.begin_order(); // before a round adds these offers to the shares
        }
    }

    /// Returns the request whose turn it is. `None`: the walk has ended, because no request can start or stop tasks.
    /// `is_contested`: others than requests would take free room.
    pub(crate) fn next(&mut self, is_contested: bool) -> Option<usize> {
        if !is_contested && !self.can_any_start() && !self.may_any_stop() {
            return None;
        }
        if self.changes.order.is_unused() {
            self.begin_order();
        }
        self.changes.order.first()
    }

    /// Gives a request its turn.
    pub(crate) fn serve(&mut self, ask: usize, is_contested: bool) {
        let is_served = self.start(ask, None)
            || self.stop_for(ask, None)
            // Without others that would take the room, nothing has to be booked.
            || (is_contested || self.can_any_start())
                && (self.start_instead(ask) || self.book(ask));
        if !is_served {
            self.pass(ask);
        }
    }

    /// Books room for the oldest request that smaller tasks have just overtaken, if nothing is booked and their owners
    /// have no more waiting. Such owners keep the lower share for hours, while most of the room that the request needs
    /// is idle.
    pub(crate) fn book_overtaken(&mut self) {
        let Changes { offers, asks, order, .. } = &*self.changes;
        if offers.is_empty() || self.bookings().next().is_some() {
            return;
        }
        let served: BTreeSet<usize> = offers.iter().map(|it| order.account(it.ask)).collect();
        let waits = |ask: &usize| asks[*ask].left > 0 && !self.request(*ask).is_tentative();
        let waiting: Vec<usize> = (0..asks.len()).filter(waits).collect();
        if waiting.iter().any(|ask| served.contains(&order.account(*ask))) {
            return;
        }
        let size = |ask: usize| {
            let tasks = &self.request(ask).tasks;
            asks[ask].need.times(if tasks.gang { tasks.count } else { 1 })
        };
        let is_overtaken = |ask: &usize| {
            asks[*ask].memo.since_ms.saturating_add(OVERTAKEN_MS) <= self.all.now_ms as i64
                && offers.iter().any(|it| !size(it.ask).contains(&size(*ask)))
        };
        let mut overtaken: Vec<usize> = waiting.into_iter().filter(is_overtaken).collect();
        overtaken.sort_by_key(|it| asks[*it].memo.since_ms);
        overtaken.into_iter().any(|ask| self.book(ask));
    }

    fn can_any_start(&mut self) -> bool {
        while !self.changes.can_start && self.changes.witness < self.changes.asks.len() {
            let ask = self.changes.witness;
            self.changes.can_start =
                self.changes.asks[ask].left > 0 && self.find(ask, None).is_some();
            self.changes.witness += usize::from(!self.changes.can_start);
        }
        self.changes.can_start
    }

    fn may_any_stop(&mut self) -> bool {
        let waits = |ask: &usize| self.changes.asks[*ask].left > 0 && self.may_claim(*ask);
        let asks = self.changes.claimant..self.changes.asks.len();
        let first = asks.filter(waits).find(|it| self.has_turns(*it));
        self.changes.claimant = first.unwrap_or(usize::MAX);
        first.is_some()
    }

    /// Starts other tasks of an account that has a booking already. It books again only if it can start nothing.
    fn start_instead(&mut self, ask: usize) -> bool {
        let Changes { order, asks, .. } = &*self.changes;
        let priority = asks[ask].priority;
        let is_own =
            |it: usize| order.account(it) == order.account(ask) && asks[it].priority >= priority;
        let attempt = Some((order.account(ask), priority, self.changes.offers.len()));
        if attempt == self.changes.tried_instead
            || !self.bookings().any(|(_, booking)| booking.ask.is_some_and(is_own))
        {
            return false;
        }
        let equals = order.account_of(ask).take_while(|it| asks[*it].priority == priority);
        let equals: Vec<usize> = equals.collect();
        self.changes.tried_instead = attempt;
        equals.into_iter().any(|other| self.start(other, None))
    }

    /// Offers room to the tasks of a booking, or to others of a request. Returns false if there is none.
    pub(super) fn start(&mut self, ask: usize, own: Option<usize>) -> bool {
        let Some(found) = self.find(ask, own) else {
            return false;
        };
        let claim = self.claim(ask, own);
        let started = found.iter().map(|(_, tasks, ..)| tasks).sum();
        found.into_iter().for_each(|found| self.offer(&claim, found));
        if let Some(own) = own {
            self.use_booking(own, started);
        }
        let asked = &mut self.changes.asks[ask];
        asked.left = asked.left.saturating_sub(started); // an implied request can get more than its estimate
        (asked.memo.lapses, asked.memo.vain, asked.search.has_placed) = (0, None, true);
        self.charge(ask, started);
        true
    }

    /// Returns free room: on one agent, or for all tasks of a gang.
    fn find(&mut self, ask: usize, own: Option<usize>) -> Option<Vec<Found>> {
        let booking = self.booking(own);
        let wanted = booking.map_or(self.changes.asks[ask].left, |it| it.count);
        if self.request(ask).tasks.gang {
            return self.find_together(&self.claim(ask, own), wanted);
        }
        if let Some(booking) = booking {
            let rights = self.rights(ask, own);
            if let Some(found) = booking.agents().find_map(|on| self.find_on(&rights, on, wanted)) {
                return Some(vec![found]);
            }
            // The booking may be the reason why the quotas refuse the other tasks of the request.
            if !self.changes.ledger.is_empty() {
                self.changes.asks[ask].search = Search::default();
            }
        }
        let passing = |this: &Self| own.is_none().then(|| this.find_passing(ask)).flatten();
        self.find_alone(ask, own, wanted).or_else(|| passing(self)).map(|found| vec![found])
    }

    /// Returns the position in [`Changes::open`] of the agents on which a request may have room.
    fn list(&mut self, is_settled: bool) -> usize {
        if !is_settled && self.changes.open[1].is_none() {
            let Changes { views, least, .. } = &mut *self.changes;
            let mut open = Vec::new();
            for (free, agent) in self.all.agents.free() {
                let free = views.get(agent).map_or(*free, |view| view.0);
                open.extend(free.contains(least).then_some((free, *agent)));
            }
            open.sort_unstable();
            self.changes.open[1] = Some(open);
        }
        usize::from(!is_settled)
    }

    /// Returns whether quotas refuse some tasks of a request on all open agents.
    fn exceeds(&self, ask: usize, allowance: &ResourceLimits, tasks: u32) -> bool {
        self.all.agents.are_plain() && count(allowance, &self.request(ask).need) < tasks
    }

    /// Returns the first agent with room: the fullest one, or the emptiest of those with the fewest tasks if they are
    /// spread.
    fn find_alone(&mut self, ask: usize, own: Option<usize>, wanted: u32) -> Option<Found> {
        let Ask { mut search, need, memo, .. } = self.changes.asks[ask];
        if search.has_failed {
            return None;
        }
        let (list, request) = (self.list(memo.is_settled), self.request(ask));
        let open = self.changes.open[list].as_deref().unwrap_or_default();
        let has_missed = |rules: &str| {
            let mut misses = self.changes.misses[list].get(rules).into_iter().flatten();
            misses.any(|it| need.contains(it))
        };
        let is_hopeless = open.len() > 64 && (has_missed("") || has_missed(&request.rules));
        let (mut rights, mut found) = (None, None);
        if !memo.is_settled && !request.tasks.spread && search.cursor == 0 {
            search.cursor = open.partition_point(|(free, _)| *free < need);
        }
        while !is_hopeless && found.is_none() {
            if search.cursor == open.len() {
                let has_placed = std::mem::take(&mut search.has_placed);
                let more = (1 << search.passes.saturating_sub(EVEN_PASSES).min(20)) - 1;
                match search.next_level.take() {
                    Some(level) => search.level = level.saturating_add(more),
                    None if has_placed && !request.others.is_empty() => {}
                    None => break,
                }
                (search.cursor, search.passes) = (0, search.passes + 1);
                continue;
            }
            let from_end = open.len() - 1 - search.cursor;
            let (free, agent) = &open[if request.tasks.spread { from_end } else { search.cursor }];
            if free.contains(&need) && request.allows(self.agent(*agent)) {
                search.was_close = true;
                let rights = &*rights.get_or_insert_with(|| self.rights(ask, own));
                search.depends_on_quotas |= !self.changes.ledger.is_empty();
                if self.exceeds(ask, &rights.1, 1) {
                    break;
                }
                let mut most = wanted.min(self.step(ask));
                if request.tasks.spread {
                    let offered = self.changes.asks[ask].offered.get(agent);
                    let here = request.here(*agent) + offered.copied().unwrap_or(0);
                    most = most.min(search.level.saturating_add(1).saturating_sub(here));
                    if most == 0 && self.find_on(rights, *agent, 1).is_some() {
                        search.next_level = Some(search.next_level.map_or(here, |it| it.min(here)));
                    }
                }
                found = self.find_on(rights, *agent, most);
            }
            search.cursor += usize::from(found.is_none());
        }
        search.has_failed = found.is_none();
        if !search.was_close && !is_hopeless && open.len() > 64 {
            self.changes.misses[list].entry(request.rules.clone()).or_default().push(need);
        }
        self.changes.asks[ask].search = search;
        found
    }

    /// Returns the maximum number of tasks for one step, after which the order is updated.
    fn step(&self, ask: usize) -> u32 {
        if self.changes.order.is_unused() || !self.changes.order.has_rivals(ask) {
            return u32::MAX;
        }
        ((STEP / self.changes.asks[ask].need.share_of(&self.changes.total)) as u32).max(1)
    }

    /// Returns the room on an agent for at most `most` tasks.
    fn find_on(&self, (claim, allowance): &Rights<'_>, on: AgentIndex, most: u32) -> Option<Found> {
        let (room, terms) = self.room_or_lent(claim, on);
        let (ask, is_implied) =
            (&self.changes.asks[claim.ask], self.request(claim.ask).implied.is_some());
        let most = match ask.most_share {
            _ if !is_implied => most,
            _ if self.was_passed_around(claim, on) => 0,
            Some(share) => ((share / ask.need.share_of(&self.changes.total)) as u32).max(1),
            None => room,
        };
        let mut most = self.allowed(claim.ask, on).fold(most.min(room), u32::min);
        if claim.rank.is_guaranteed && claim.own.is_none() {
            most = most.min(self.guaranteed(claim.ask)); // further tasks have a lower rank
        }
        let available = (most > 0).then(|| self.available(claim, on, allowance, terms))?;
        let (tasks, used) = self.request(claim.ask).tasks.fit(&available, most);
        let used = if is_implied && tasks > 0 {
            self.widened(claim, (on, tasks), available)
        } else {
            used
        };
        (tasks > 0).then_some((on, tasks, used, terms))
    }

    /// Returns the number of tasks that have room on an agent, and on which terms.
    pub(super) fn room_or_lent(&self, claim: &Claim<'_>, agent: AgentIndex) -> (u32, Terms) {
        let is_large = self.view(agent).0.contains(&self.changes.asks[claim.ask].need);
        if !is_large || !self.suits(claim.ask, agent) {
            return (0, Terms::Free);
        }
        match (self.room(claim, agent, &[]), self.lender(claim, agent)) {
            (0, Some(it)) => {
                (self.count(claim.ask, &self.free(claim.ask, agent)), Terms::Lent(it.serial))
            }
            (room, _) => (room, Terms::Free),
        }
    }

    /// Returns how many more tasks each constraint that compares them allows on an agent.
    pub(super) fn allowed(&self, ask: usize, agent: AgentIndex) -> impl Iterator<Item = u32> {
        let (constraints, agent) = (&self.request(ask).tasks.constraints, self.agent(agent));
        let others = self.others(ask).iter();
        others.map(move |(place, others)| constraints[*place].room_on(agent.properties(), others))
    }

    /// Returns room for all tasks of a gang, on as few agents as possible.
    fn find_together(&mut self, claim: &Claim<'_>, wanted: u32) -> Option<Vec<Found>> {
        let ask = claim.ask;
        let Ask { search, need, memo, .. } = self.changes.asks[ask];
        if search.has_failed && claim.own.is_none() {
            return None;
        }
        self.changes.asks[ask].search.has_failed = true;
        let mut changed = self.changes.open[0].iter().flatten();
        let is_new = !memo.is_settled || changed.any(|(free, _)| free.contains(&need));
        if !is_new {
            return None;
        }
        let (list, allowance) = (self.list(false), self.allowance(claim));
        let open = self.changes.open[list].as_deref().unwrap_or_default();
        let open = &open[open.partition_point(|(free, _)| *free < need)..];
        let open = open.iter().filter(|(free, _)| free.contains(&need));
        let room: u64 = open.clone().map(|(free, _)| u64::from(free.count(&need))).sum();
        let is_close = room >= wanted.into();
        self.changes.asks[ask].search.depends_on_quotas =
            is_close && !self.changes.ledger.is_empty();
        if !is_close || self.exceeds(ask, &allowance, wanted) {
            return None;
        }
        let rooms = open.map(|(_, agent)| (self.room_or_lent(claim, *agent), *agent));
        let mut rooms: Vec<_> = rooms.filter(|((room, _), _)| *room > 0).collect();
        // Quotas may only allow the agents that have reservations.
        let needs_reservations = !self.all.agents.are_plain() && !allowance.is_empty();
        if needs_reservations {
            for ((room, terms), agent) in &mut rooms {
                let available = self.available(claim, *agent, &allowance, *terms);
                *room = self.request(ask).tasks.fit(&available, wanted.min(*room)).0;
            }
            rooms.retain(|((room, _), _)| *room > 0);
        }
        rooms.sort_by_key(|((room, terms), agent)| {
            let is_own = self.booking(claim.own).is_some_and(|it| it.on(*agent) > 0);
            (*terms != Terms::Free, !is_own, std::cmp::Reverse(*room.min(&wanted)))
        });
        let openings: Vec<Seat> = rooms.iter().map(|((room, _), agent)| (*agent, *room)).collect();
        let take = |seats: Chosen| -> Option<Vec<Found>> {
            let mut left = allowance.clone();
            let found = seats.into_iter().map(|(place, tasks)| {
                let ((_, terms), agent) = rooms[place];
                let resources = self.take_seat(claim, (agent, tasks), &left)?;
                left = reduced(&left, &open_amounts(&resources));
                Some((agent, tasks, resources, terms))
            });
            found.collect()
        };
        let seats = self.seat(claim, &openings, wanted);
        let mut found = take(seats.or_else(|| self.booked_seats(claim, &openings))?);
        let has_reservation = |(agent, _): &Seat| {
            !super::outlook::reserved_for(&self.request(ask).tasks.role, self.agent(*agent))
                .is_empty()
        };
        if found.is_none() && needs_reservations && openings.iter().any(has_reservation) {
            found = self.booked_seats(claim, &openings).and_then(take).or_else(|| {
                self.seats_on_reservations(claim, &openings, wanted, &allowance)
                    .into_iter()
                    .find_map(take)
            });
        }
        self.changes.asks[ask].search.has_failed = found.is_none();
        found
    }

    pub(super) fn offer(&mut self, claim: &Claim<'a>, (agent, count, resources, terms): Found) {
        self.check_offer(claim, agent, &resources, terms);
        *self.changes.asks[claim.ask].offered.entry(agent).or_default() += count;
        self.view_mut(agent);
        if self.request(claim.ask).implied.is_some() {
            let record = self.all.silent_offer(self.changes.asks[claim.ask].client, resources);
            self.changes.note_offer(agent, &record);
            return self.changes.offers.push(Offer { ask: claim.ask, agent, tasks: None, record });
        }
        let lender = if let Terms::Lent(serial) = terms { Some(serial) } else { None };
        let (ask, now_ms) = (claim.ask, self.all.now_ms);
        let tasks = &self.request(ask).tasks;
        let is_low = tasks.priority == Priority::Low;
        let is_owed = || !self.allowances(claim)[1].allow(&open_amounts(&resources));
        let unlimited = Claim { ask, by: Claimant { ends_ms: UNKNOWN, ..claim.by } };
        let is_needed_later = self.agent(agent).has_maintenance(now_ms)
            || lender.is_none() && self.room(&unlimited, agent, &[]) < count;
        let checked = tasks.constraints.iter().filter(|it| it.other_task().is_some());
        let offered = OfferedTasks {
            request: tasks.name.clone(),
            count,
            checked: checked.cloned().collect(),
            lent: is_low && (lender.is_some() || is_owed()),
            time_limit: tasks.time_limit.filter(|_| is_needed_later),
        };
        let mut record = Task::offer(self.changes.asks[ask].client, &tasks.role, resources);
        (record.ends_ms, record.is_low, record.is_stoppable) = (claim.ends_ms, is_low, is_low);
        let detail = Arc::make_mut(&mut record.detail);
        detail.kind = Kind::Offer(tasks.name.clone(), count);
        (detail.account, detail.lender) = (tasks.account.clone(), lender);
        detail.gang = tasks.gang.then(|| tasks.name.clone());
        if let Terms::Passing(place) = terms {
            self.note_passed(place, &record);
        }
        self.changes.note_offer(agent, &record);
        let (is_named, at) = (self.all.named_tasks.is_used, self.agent(agent));
        for other in if is_named { 0..self.changes.asks.len() } else { ask..ask + 1 } {
            let Request { others, tasks, .. } = self.request(other);
            let others = self.changes.asks[other].others.get_or_insert_with(|| others.clone());
            for (place, others) in others {
                if Request::counts(&tasks.constraints[*place], &offered, other == ask) {
                    others.add_on(&tasks.constraints[*place], at.properties(), count as usize);
                }
            }
        }
        self.changes.offers.push(Offer { ask, agent, tasks: Some(offered), record });
    }

    /// Lets all requests try agents again, which have become free or are no longer booked.
    pub(super) fn reopen(&mut self, agents: &[AgentIndex]) {
        let more: Vec<_> = agents.iter().map(|agent| (self.view(*agent).0, *agent)).collect();
        let Changes { open, asks, misses, witness, can_start, .. } = &mut *self.changes;
        open[0].get_or_insert_default().extend(more);
        asks.iter_mut().for_each(|ask| ask.search = Search::default());
        (*misses, *witness, *can_start) = Default::default();
        self.changes.tried_instead = None;
        for ask in 0..self.changes.asks.len() {
            if self.changes.asks[ask].left > 0 {
                self.requeue(ask);
            }
        }
    }

    pub(super) fn wake(&mut self, at_ms: u64) {
        self.changes.wake_ms = Some(self.changes.wake_ms.map_or(at_ms, |it| it.min(at_ms)));
    }

    pub(crate) fn request(&self, ask: usize) -> &'a Request {
        let Ask { client, place, .. } = self.changes.asks[ask];
        self.all.request((client.framework, place))
    }

    /// Returns the framework of a request.
    pub(super) fn owner(&self, ask: usize) -> &'a Framework {
        self.all.frameworks.get(self.changes.asks[ask].client.framework)
    }

    pub(super) fn agent(&self, index: AgentIndex) -> &'a Agent {
        self.all.agents.get(index)
    }

    /// Returns the places of the tasks that the constraints of a request compare.
    pub(super) fn others(&self, ask: usize) -> &[(usize, Siblings)] {
        self.changes.asks[ask].others.as_ref().unwrap_or(&self.request(ask).others)
    }

    /// Returns the free amounts, the free resources and the tasks of an agent.
    pub(super) fn view(&self, index: AgentIndex) -> (Amounts, &Resources, &[Task]) {
        let agent = self.agent(index);
        let view = self.changes.views.get(&index);
        view.map_or((agent.amounts, &agent.free, &agent.tasks[..]), |it| (it.0, &it.1, &it.2))
    }

    pub(super) fn view_mut(&mut self, index: AgentIndex) -> &mut (Amounts, Resources, Vec<Task>) {
        let agent = self.agent(index);
        let view = self.changes.views.entry(index);
        view.or_insert_with(|| (agent.amounts, agent.free.clone(), agent.tasks.to_vec()))
    }

    pub(super) fn tasks_on(&self, index: AgentIndex) -> &[Task] {
        self.view(index).2
    }

    /// Returns how many further tasks of a request are within the guarantee of its role.
    pub(super) fn guaranteed(&self, ask: usize) -> u32 {
        if self.changes.ledger.is_empty() || self.changes.asks[ask].priority == Priority::Low {
            return 0;
        }
        let Request { top, need, implied, .. } = self.request(ask);
        let booked = self.changes.guaranteed.get(top);
        let tasks = self.changes.ledger.within_guarantee(top).filter_map(|(name, left)| {
            let left = booked.map_or(left, |it| left - it.get(name));
            left.thousandths().checked_div(need.get(name).thousandths())
        });
        // A probe is larger in all resources, of which the tasks probably need only one.
        let is_probe = matches!(implied, Some(super::Implied::Probe(_)));
        let tasks = if is_probe { tasks.max() } else { tasks.min() };
        tasks.map_or(0, |tasks| u32::try_from(tasks).unwrap_or(u32::MAX))
    }

    /// Returns the number of tasks without a booking that need room at the same time.
    pub(super) fn at_once(&self, ask: usize) -> u32 {
        if self.request(ask).tasks.gang { self.changes.asks[ask].left } else { 1 }
    }

    pub(crate) fn is_guaranteed(&self, ask: usize) -> bool {
        !self.changes.ledger.is_empty() && self.guaranteed(ask) >= self.at_once(ask).max(1)
    }

    fn rights(&self, ask: usize, own: Option<usize>) -> Rights<'a> {
        let claim = self.claim(ask, own);
        (claim, self.allowance(&claim))
    }

    pub(super) fn claim(&self, ask: usize, own: Option<usize>) -> Claim<'a> {
        let request = self.request(ask);
        let booking = self.booking(own);
        let is_guaranteed = booking.map_or_else(|| self.is_guaranteed(ask), |it| it.is_guaranteed);
        let (serial, priority) = (request.serial, request.tasks.priority);
        let limit_ms = request.tasks.time_limit.map_or(UNKNOWN, milliseconds);
        let rank =
            Rank { serial, top: &request.top, priority, is_guaranteed, implied: request.implied };
        let by = Claimant {
            role: &request.tasks.role,
            takes: self.owner(ask).takes,
            request: Some((self.changes.asks[ask].client.framework, &request.tasks)),
            own,
            rank,
            ends_ms: self.all.now_ms.saturating_add(limit_ms),
        };
        Claim { ask, by }
    }
}
