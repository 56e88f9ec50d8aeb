//! What a claimant may have of an agent, and what keeps it from there.
//!
//! Every offer is a part of what [`Walk::available`] returns, whether its framework sends requests or not.

use std::ops::{ControlFlow, Deref};

use types::{Priority, Resource, ResourceLimits, Resources, Role, Siblings, TaskRequest, Value};

use super::bookings::Booking;
use super::ledger::{Ledger, reduced, stricter};
use super::{Amounts, Task, Terms, UNKNOWN, Walk};
use crate::Allocator;
use crate::agents::{Agent, AgentIndex, Locality};
use crate::frameworks::{Framework, FrameworkIndex, Takes};
use crate::quotas::cut;

/// Reason why a task cannot start on an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The agent is not offered: it is disconnected, deactivated or being drained.
    Inactive,
    /// The agent runs all tasks as a user that the framework may not act as.
    User,
    /// The agent has GPUs, and is kept for frameworks that use them.
    Gpus,
    /// The agent is in another region, and the framework does not accept that.
    Region,
    /// The constraint with this index, or the offer constraints of the framework, do not allow the agent.
    Constraint(Option<usize>),
    /// The agent would be large enough, but too much of it is reserved for other roles.
    Reserved,
    /// The agent is too small, even if nothing runs there.
    TooSmall,
    /// Too much of the agent is used or offered.
    Full,
    /// The task would delay a booking.
    Booked,
    /// The limit of the role is reached.
    Limit,
    /// The free resources are guaranteed to other roles.
    Guaranteed,
    /// Maintenance of the agent begins before a task would end.
    Maintenance,
    /// The framework has declined the agent, and is not offered it again for this number of milliseconds.
    Declined(u64),
}

/// A request, or a framework that only waits for offers, with its rights against bookings and tasks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Claimant<'a> {
    pub(super) role: &'a Role,
    pub(crate) takes: Takes,
    /// The request and its framework. `None`: the framework is offered the rest of an agent.
    pub(super) request: Option<(FrameworkIndex, &'a TaskRequest)>,
    /// Position of the booking whose tasks are meant. `None`: tasks without a booking.
    pub(super) own: Option<usize>,
    pub(super) rank: Rank<'a>,
    /// When a task ends at the latest if it starts now, or [`UNKNOWN`].
    pub(super) ends_ms: u64,
}

impl<'a> Claimant<'a> {
    /// Returns the claimant for the frameworks of a role that send no requests. `top`: the first-level role.
    pub(crate) fn silent(role: &'a Role, top: &'a Role, is_guaranteed: bool) -> Self {
        let implied = Some(super::Implied::Turn);
        let rank = Rank { serial: 0, top, priority: Priority::Normal, is_guaranteed, implied };
        Self { role, takes: Takes::ALL, request: None, own: None, rank, ends_ms: UNKNOWN }
    }

    /// Returns whether the claimant is a service, which cannot wait for a single job whose start is unknown.
    pub(super) fn is_exempt_from(&self, booking: &Booking) -> bool {
        let is_service = self.request.is_some_and(|(_, tasks)| tasks.spread);
        is_service && booking.at_ms == UNKNOWN && !booking.tasks.gang
    }
}

/// A claimant that has a request in the walk.
#[derive(Debug, Clone, Copy)]
pub(super) struct Claim<'a> {
    /// Position of the request in the walk.
    pub(super) ask: usize,
    pub(super) by: Claimant<'a>,
}

impl<'a> Deref for Claim<'a> {
    type Target = Claimant<'a>;

    fn deref(&self) -> &Self::Target {
        &self.by
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Rank<'a> {
    pub(super) serial: u64,
    pub(super) top: &'a Role,
    pub(super) priority: Priority,
    pub(super) is_guaranteed: bool,
    /// `None`: the framework has sent the request.
    pub(super) implied: Option<super::Implied>,
}

impl Rank<'_> {
    /// Returns whether a request may take the seats of another one. This is a strict order, or two requests would take
    /// a booking from each other for ever.
    pub(super) fn outranks(&self, other: &Rank<'_>) -> bool {
        if self.top != other.top {
            return self.is_guaranteed && !other.is_guaranteed;
        }
        let is_urgent = self.priority == Priority::High && other.priority != Priority::High;
        is_urgent && self.is_guaranteed >= other.is_guaranteed
    }
}

/// Resources of an agent, in as much detail as a request needs.
#[derive(Debug, Clone)]
pub(super) struct Space {
    pub(super) amounts: Amounts,
    /// `None`: the amounts decide.
    exact: Option<Resources>,
}

impl Space {
    pub(super) fn add(&mut self, task: &Task) {
        self.amounts += task.amounts;
        self.exact.iter_mut().for_each(|exact| *exact += &task.detail.resources);
    }

    pub(super) fn subtract(&mut self, task: &Task) {
        self.amounts -= task.amounts;
        self.exact.iter_mut().for_each(|exact| *exact -= &task.detail.resources);
    }

    /// Subtracts the seats of a booking. `now`: the resources that are free already.
    fn subtract_seats(&mut self, booking: &Booking, agent: AgentIndex, now: &Self) {
        let count = booking.on(agent);
        self.amounts -= booking.need.times(count);
        if let (Some(exact), Some(now)) = (&mut self.exact, &now.exact) {
            *exact -= &needed_of(exact, now, &booking.tasks, count);
        }
    }

    /// Keeps only the resources that another space has too.
    fn intersect(&mut self, other: &Self) {
        self.amounts = self.amounts.least(&other.amounts);
        if let (Some(exact), Some(other)) = (&mut self.exact, &other.exact) {
            *exact -= &(&*exact - other);
        }
    }
}

/// Returns the part of some resources that the reservations, a framework's capabilities and an allowance permit.
fn usable(
    resources: &Resources,
    role: &Role,
    takes: Takes,
    allowance: &ResourceLimits,
) -> Resources {
    let is_usable = |it: &Resource| takes.allow(it) && it.is_allocatable_to(role);
    let usable = if resources.iter().all(is_usable) {
        resources.clone()
    } else {
        resources.filter(is_usable)
    };
    cut(&usable, allowance).unwrap_or(usable)
}

/// Returns the part of some resources that tasks need. They need all of an amount that is too small for them. If
/// they take any ports, they prefer those that are not free `now`.
fn needed_of(resources: &Resources, now: &Resources, tasks: &TaskRequest, count: u32) -> Resources {
    let usable = resources.allocatable_to(&tasks.role);
    let (need, mut left) = (tasks.need_of(count), usable.clone());
    for wanted in &need {
        let part = need.filter(|it| it == wanted);
        left -= &left.find(&part, &tasks.role).unwrap_or_else(|| match wanted.value {
            Value::Scalar(_) => left.filter(|it| it.name == wanted.name),
            Value::Ranges(_) | Value::Set(_) => part,
        });
    }
    let (ports, mut later) = (u64::from(tasks.ports) * u64::from(count), &left - now);
    let late_ports = ports.min(later.total_ports().len());
    left -= &later.take_ports(late_ports).unwrap_or_default();
    left.take_ports((ports - late_ports).min(left.total_ports().len()));
    usable - &left
}

impl Allocator {
    /// Reports why a framework is not offered an agent for a role, until `report` breaks.
    pub(crate) fn exclusions(
        &self,
        (owner, role): (&Framework, &Role),
        agent: &Agent,
        mut report: impl FnMut(Obstacle) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let is_kept =
            agent.has_gpus && !agent.traits.shares_gpus && self.options.gpus_for_gpu_frameworks;
        if !agent.active {
            report(Obstacle::Inactive)?;
        }
        if is_kept && !owner.takes.gpus {
            report(Obstacle::Gpus)?;
        }
        if agent.locality == Locality::Remote && !owner.takes.remote {
            report(Obstacle::Region)?;
        }
        if !owner.wants(role, &agent.traits) {
            report(Obstacle::Constraint(None))?;
        }
        ControlFlow::Continue(())
    }
}

impl<'a> Walk<'a> {
    /// Reports everything but resources that keeps the tasks of a request from an agent, until `report` breaks.
    /// Constraints that compare them with each other are left out.
    pub(super) fn refusals(
        &self,
        ask: usize,
        index: AgentIndex,
        mut report: impl FnMut(Obstacle) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let (request, agent, now_ms) = (self.request(ask), self.agent(index), self.all.now_ms);
        self.all.exclusions((self.owner(ask), &request.tasks.role), agent, &mut report)?;
        let mut test =
            |is_met: bool, it| if is_met { ControlFlow::Continue(()) } else { report(it) };
        let user = agent.traits.only_user.as_ref();
        test(user.is_none_or(|it| !request.forbidden_users.contains(it)), Obstacle::User)?;
        for (place, constraint) in request.tasks.constraints.iter().enumerate() {
            let (alone, mut others) = (Siblings::default(), self.others(ask).iter());
            let others = others.find(|(of, _)| *of == place).map_or(&alone, |(_, others)| others);
            let fits =
                constraint.is_of_siblings() || constraint.fits_agent(agent.properties(), others);
            test(fits, Obstacle::Constraint(Some(place)))?;
        }
        test(!agent.goes_down_within(request.tasks.time_limit, now_ms), Obstacle::Maintenance)?;
        let client = self.changes.asks[ask].client;
        let declined_ms = match request.implied {
            None => request.declined.get(&index).map_or(0, |it| it.until_ms),
            Some(_) => self.all.filters.covered_until_ms(index, client, &request.amounts),
        };
        test(declined_ms <= now_ms, Obstacle::Declined(declined_ms.saturating_sub(now_ms)))
    }

    pub(super) fn suits(&self, ask: usize, index: AgentIndex) -> bool {
        self.is_estimated_for(ask, index)
            && self.refusals(ask, index, |_| ControlFlow::Break(())).is_continue()
    }

    /// Returns the free resources of an agent.
    pub(super) fn free(&self, ask: usize, index: AgentIndex) -> Space {
        let (amounts, free, _) = self.view(index);
        self.space(ask, index, amounts, free)
    }

    /// Returns all resources of an agent.
    pub(super) fn whole(&self, ask: usize, index: AgentIndex) -> Space {
        let agent = self.agent(index);
        self.space(ask, index, agent.total_amounts, &agent.total)
    }

    fn space(&self, ask: usize, index: AgentIndex, amounts: Amounts, exact: &Resources) -> Space {
        let is_plain = self.changes.asks[ask].is_plain && self.agent(index).is_plain;
        Space { amounts, exact: (!is_plain).then(|| exact.clone()) }
    }

    /// Returns how many tasks of a request fit into some resources of an agent.
    pub(super) fn count(&self, ask: usize, space: &Space) -> u32 {
        let asked = &self.changes.asks[ask];
        let most = space.amounts.count(&asked.need).min(asked.most_per_agent);
        match &space.exact {
            Some(exact) if most > 0 => self.fit(ask, exact, &ResourceLimits::new(), most).0,
            _ => most,
        }
    }

    /// Returns how many tasks fit into resources and an allowance for their unreserved part, at most `most`, and what
    /// they use.
    pub(super) fn fit(
        &self,
        ask: usize,
        free: &Resources,
        allowance: &ResourceLimits,
        most: u32,
    ) -> (u32, Resources) {
        let tasks = &self.request(ask).tasks;
        let takes = self.owner(ask).takes;
        tasks.fit(&usable(free, &tasks.role, takes, allowance), most)
    }

    /// Returns what a claimant may have of an agent now: the free resources that it can use, without those that
    /// bookings need unless these lend them, and within its [allowance](Walk::allowance).
    pub(crate) fn available(
        &self,
        to: &Claimant<'_>,
        on: AgentIndex,
        allowance: &ResourceLimits,
        terms: Terms,
    ) -> Resources {
        let (amounts, free, _) = self.view(on);
        let mut space = Space { amounts, exact: Some(free.clone()) };
        if terms == Terms::Free {
            space = self.unbooked(to, on, space, &[]);
        }
        usable(&space.exact.unwrap_or_default(), to.role, to.takes, allowance)
    }

    /// Returns the bookings on an agent that a request must not delay.
    pub(super) fn binding(
        &self,
        of: &Claimant<'_>,
        on: AgentIndex,
    ) -> impl Iterator<Item = &Booking> {
        let places = self.changes.booked.get(&on).into_iter().flatten();
        places.filter_map(move |place| self.binds(of, *place, Some(on)))
    }

    /// Returns the bookings to which a request must leave their part of the quotas.
    pub(super) fn ahead(&self, claim: &Claimant<'_>) -> impl Iterator<Item = &Booking> {
        (0..self.changes.bookings.len()).filter_map(move |place| self.binds(claim, place, None))
    }

    /// Returns the booking at a position if it binds a request: on an agent, or for quotas if that is `None`.
    fn binds(
        &self,
        claim: &Claimant<'_>,
        at: usize,
        agent: Option<AgentIndex>,
    ) -> Option<&Booking> {
        let booking = self.booking(Some(at))?;
        // Where two bookings need the same, one does not wait, or both might wait for ever: that for which tasks are
        // being stopped, or else the older one.
        let order = |it: &Booking, place| (!it.is_stopping(self.all.now_ms), place);
        let own = self.booking(claim.own);
        let own = own.filter(|own| order(own, claim.own) <= order(booking, Some(at)));
        let is_own = own.is_some_and(|own| agent.is_none_or(|agent| own.on(agent) > 0));
        let is_ahead = !is_own && !claim.rank.outranks(&booking.rank());
        let is_exempt = claim.is_exempt_from(booking);
        (booking.rank().outranks(&claim.rank) || is_ahead && !is_exempt).then_some(booking)
    }

    /// Returns how many tasks can start on an agent without delaying a booking, if the tasks at the positions `gone`
    /// have ended.
    pub(super) fn room(&self, claim: &Claim<'_>, index: AgentIndex, gone: &[usize]) -> u32 {
        let (mut free, tasks) = (self.free(claim.ask, index), self.tasks_on(index));
        gone.iter().for_each(|place| free.add(&tasks[*place]));
        self.count(claim.ask, &self.unbooked(claim, index, free, gone))
    }

    /// Returns the part of the free resources of an agent that a claimant can use without delaying a booking. `gone`:
    /// the positions of tasks whose resources count as free already.
    fn unbooked(
        &self,
        claim: &Claimant<'_>,
        index: AgentIndex,
        free: Space,
        gone: &[usize],
    ) -> Space {
        let (mut left, tasks) = (free.clone(), self.tasks_on(index));
        let is_delayed = |it: &&Booking| claim.ends_ms > self.deadline_ms(claim, it);
        for booking in self.binding(claim, index).filter(is_delayed) {
            let mut then = free.clone();
            for (_, task) in tasks.iter().enumerate().filter(|(place, _)| !gone.contains(place)) {
                if self.counts_on(booking, task, booking.begins_after(task.ends_ms)) {
                    then.add(task);
                }
            }
            // Later victims were not added, so the seats that they free are not subtracted.
            let is_stopping = booking.is_stopping(self.all.now_ms);
            let is_due = |it: &&Booking| !is_stopping || it.stopping_ms <= booking.stopping_ms;
            self.binding(claim, index)
                .filter(is_due)
                .for_each(|it| then.subtract_seats(it, index, &free));
            left.intersect(&then);
        }
        left
    }

    /// Returns whether a booking gets the room of a task. `ends_in_time`: the task ends by itself before the booking
    /// begins.
    ///
    /// After its victims are chosen, a booking counts only on tasks that are being stopped. If it counted on others,
    /// the room of the first victim would be offered again before the last one has ended, and the stops would repeat
    /// for ever. Victims of other bookings do not count if they may end later than its own.
    pub(super) fn counts_on(&self, booking: &Booking, task: &Task, ends_in_time: bool) -> bool {
        if booking.is_stopping(self.all.now_ms) {
            return task.is_stopping
                && (self.all.now_ms + 1..=booking.stopping_ms).contains(&task.ends_ms);
        }
        ends_in_time || self.may_stop(&booking.rank(), task)
    }

    /// Returns the booking whose room on an agent preemptible tasks can borrow. It stops them when it needs the room.
    pub(super) fn lender(&self, claim: &Claimant<'_>, index: AgentIndex) -> Option<&Booking> {
        let mut bookings = self.binding(claim, index);
        let only = bookings.next().filter(|_| bookings.next().is_none())?;
        let may_borrow = claim.rank.priority == Priority::Low && claim.own.is_none();
        let is_ready = only.is_stopping(self.all.now_ms) || only.at_ms <= self.all.now_ms;
        (may_borrow && !is_ready && only.serial != claim.rank.serial).then_some(only)
    }

    /// Returns the unreserved amounts that the limit of its role leaves to a request, and those that the guarantees of
    /// other roles leave to tasks that are not preemptible. Both are reduced by what bookings need.
    pub(super) fn allowances(&self, claim: &Claimant<'_>) -> [ResourceLimits; 2] {
        let (ledger, Rank { top, is_guaranteed, .. }) = (&self.changes.ledger, claim.rank);
        if ledger.is_empty() {
            return Default::default();
        }
        let (mut limit, mut unguaranteed) = (ledger.within_limit(top), ledger.unguaranteed(top));
        for booking in self.ahead(claim).filter(|it| !it.begins_after(claim.ends_ms)) {
            if booking.top == *top {
                limit = reduced(&limit, &booking.claims[0]);
            }
            unguaranteed = ledger.left_beside(unguaranteed, booking);
            // A guarantee only protects against other roles. If its own role used it up, the stops would be in vain.
            let is_reclaiming = booking.is_guaranteed && booking.is_stopping(self.all.now_ms);
            if is_reclaiming && booking.top == *top && !is_guaranteed {
                unguaranteed = reduced(&unguaranteed, &booking.amounts());
            }
        }
        [limit, unguaranteed]
    }

    /// Returns the unreserved amounts that quotas leave to a request.
    pub(crate) fn allowance(&self, claim: &Claimant<'_>) -> ResourceLimits {
        let [limit, unguaranteed] = self.allowances(claim);
        if claim.rank.priority == Priority::Low { limit } else { stricter(limit, &unguaranteed) }
    }

    /// Returns whether the priority of a request allows it to stop tasks, also without a guarantee.
    pub(super) fn can_preempt(&self, priority: Priority) -> bool {
        priority == Priority::High || priority.is_normal() && !self.all.line.scavengers.is_empty()
    }

    /// Returns whether the preemptible tasks of a first-level role give way to all others.
    pub(super) fn is_scavenger(&self, top: &Role) -> bool {
        self.all.line.scavengers.iter().any(|it| it.is_any() || it == top)
    }

    /// Returns whether a request may stop a task.
    pub(super) fn may_stop(&self, rank: &Rank<'_>, task: &Task) -> bool {
        self.may_stop_with(&self.changes.ledger, rank, task)
    }

    pub(super) fn may_stop_with(&self, ledger: &Ledger, rank: &Rank<'_>, task: &Task) -> bool {
        let is_urgent = |top: &Role| rank.priority == Priority::High && top == rank.top;
        let is_owed =
            |top: &Role| rank.is_guaranteed && top != rank.top && ledger.is_above_guarantee(top);
        let gives_way = |top: &Role| {
            self.is_scavenger(top)
                && task.is_low
                && rank.priority != Priority::Low
                && (top == rank.top || ledger.is_above_guarantee(top))
        };
        let may_preempt = rank.implied.is_none_or(super::Implied::may_preempt);
        let has_rank = |top| may_preempt && (is_urgent(top) || is_owed(top) || gives_way(top));
        task.is_stoppable && (task.detail.lender == Some(rank.serial) || has_rank(&task.detail.top))
    }
}
