//! The invariants of a round, which debug builds and simulations check.
//!
//! The checks start from the finished offers and bookings, and do not use the functions that search for room.

use types::{Priority, Resources};

use super::ledger::{Ledger, reduced};
use super::{Amounts, Booking, Claimant, Task, Terms, Walk};
use crate::agents::AgentIndex;
use crate::quotas::open_amounts;

impl Walk<'_> {
    /// Checks an offer before it is made: its resources are free, and no booking or quota keeps them from the claimant.
    pub(crate) fn check_offer(
        &self,
        to: &Claimant<'_>,
        on: AgentIndex,
        offer: &Resources,
        terms: Terms,
    ) {
        if !self.all.is_checked {
            return;
        }
        let (agent, ledger) = (&self.agent(on).id, &self.changes.ledger);
        assert!(self.view(on).1.contains(offer), "{offer} of {agent} is offered twice");
        let (top, is_low) = (to.rank.top, to.rank.priority == Priority::Low);
        let (mut limit, mut unguaranteed) = (ledger.within_limit(top), ledger.unguaranteed(top));
        for (place, booking) in self.bookings().filter(|_| terms != Terms::Kept) {
            let may_pass = to.rank.outranks(&booking.rank()) || to.is_exempt_from(booking);
            if may_pass || booking.begins_after(to.ends_ms) {
                continue;
            }
            let is_lent = match terms {
                Terms::Free | Terms::Kept => false,
                Terms::Lent(lender) => is_low && lender == booking.serial,
                Terms::Passing(passed) => passed == place,
            };
            // Of two bookings that need the same room or quota, the older one or the one with victims starts first.
            let own = self
                .booking(to.own)
                .filter(|own| to.own <= Some(place) || own.is_stopping(self.all.now_ms));
            assert!(
                is_lent
                    || own.is_some_and(|it| it.on(on) > 0)
                    || self.can_spare(booking, on, offer),
                "{offer} of {agent} is booked room: {to:?} delays {booking:?}"
            );
            if own.is_none() && booking.top == *top {
                limit = reduced(&limit, &booking.claims[0]);
            }
            if own.is_none() {
                unguaranteed = ledger.left_beside(unguaranteed, booking);
            }
        }
        let amounts = open_amounts(offer);
        assert!(limit.allow(&amounts), "{offer} exceeds what its limit leaves to {to:?}");
        assert!(
            is_low || terms == Terms::Kept || unguaranteed.allow(&amounts),
            "{offer} exceeds what guarantees leave to {to:?}"
        );
    }

    /// Returns whether a booking needs nothing of an offer.
    fn can_spare(&self, booking: &Booking, on: AgentIndex, offer: &Resources) -> bool {
        let (seats, tasks) = (booking.on(on), &booking.tasks);
        if seats == 0 {
            return true;
        }
        let then =
            self.free_after(on, |it| self.counts_on(booking, it, booking.begins_after(it.ends_ms)));
        // No other port can replace a fixed one that is still in use.
        let fixed = tasks.need.filter(|it| it.value.as_scalar().is_none());
        let mut spare = Amounts::of(&(then.allocatable_to(&tasks.role) + &fixed));
        spare -= booking.need.times(seats);
        spare.contains(&Amounts::of(&offer.allocatable_to(&tasks.role).non_revocable()))
            && offer - &fixed == *offer
            && tasks.fit(&(&then - offer), seats).0 == tasks.fit(&then, seats).0
    }

    /// Returns the resources of an agent that are free when some of its tasks have ended.
    fn free_after(&self, on: AgentIndex, ends: impl Fn(&Task) -> bool) -> Resources {
        let ending = self.tasks_on(on).iter().filter(|it| ends(it));
        ending.fold(self.view(on).1.clone(), |free, task| free + &task.detail.resources)
    }

    /// Checks that the seats of a new or moved booking are free at the time that it promises.
    pub(super) fn check_booking(&self, booking: &Booking) {
        if !self.all.is_checked || booking.at_ms == super::UNKNOWN {
            return;
        }
        for &(on, seats) in booking.seats.iter() {
            let then =
                self.free_after(on, |it| self.counts_on(booking, it, it.ends_ms <= booking.at_ms));
            assert!(
                Amounts::of(&then).contains(&booking.need.times(seats)),
                "{} is not free in time for {booking:?}",
                self.agent(on).id
            );
        }
    }

    /// Checks a round whose offers are carried out: no task gets room twice, the agents and limits allow each booking,
    /// and the walk has counted the quotas correctly.
    pub(crate) fn check_round(&self) {
        if !self.all.is_checked {
            return;
        }
        for (number, ask) in self.changes.asks.iter().enumerate() {
            let (request, given) =
                (self.request(number), ask.booked + ask.offered.values().sum::<u32>());
            assert!(
                request.implied.is_some() || given <= request.left(),
                "a task gets room twice: {ask:?}"
            );
        }
        let ledger = &self.changes.ledger;
        // The bookings of a disconnected framework are reviewed when it returns.
        for (_, booking) in self.bookings().filter(|(_, it)| it.ask.is_some()) {
            let fits = |&(on, seats): &(AgentIndex, u32)| {
                self.agent(on).active
                    && self.agent(on).total_amounts.contains(&booking.need.times(seats))
            };
            assert!(booking.seats.iter().all(fits), "the agents can never run {booking:?}");
            // Quotas do not keep a role from its reservations.
            let is_plain =
                !booking.seats.is_empty() && booking.agents().all(|it| self.agent(it).is_plain);
            let quota = ledger.roles.get(&booking.top).filter(|_| is_plain);
            assert!(
                quota.is_none_or(|(it, _)| it.limits.allow(&booking.amounts())),
                "the limit never allows {booking:?}"
            );
        }
        let counted = Ledger::new(&self.all.quotas, self.all.quotas.sums());
        let mut usages = ledger.roles.values().zip(counted.roles.values());
        assert!(
            ledger.open == counted.open
                && usages.all(|(one, other)| one.1.consumed == other.1.consumed),
            "the quotas were miscounted: {ledger:?} instead of {counted:?}"
        );
    }
}

#[cfg(test)]
mod tests {
    //! Each test plants a fault in a walk.

    use std::time::Duration;

    use types::{Quota, Role, TaskRequest};

    use super::*;
    use crate::line::Changes;
    use crate::{AgentEntry, Allocator, FrameworkEntry, Options, TaskEntry};

    /// Runs `fault` in a walk. The first of two agents has 8 cpus, of which role `b` uses 4 for a minute. A job of role
    /// `a` has booked 6 of them, and port 80. The second agent has 5 free cpus. Role `a` has a limit of 9 cpus, and the
    /// idle role `c` is guaranteed 3.
    fn plant(fault: impl FnOnce(&mut Walk<'_>, [AgentIndex; 2])) {
        let mut all = Allocator::new(Options::default()).with_checked_rounds();
        let [a, b, c] = ["a", "b", "c"].map(|it| Role::new(it).unwrap());
        let (queue, four): (types::FrameworkId, _) =
            ("queue".parse().unwrap(), Resources::new().cpus(4.0));
        all.add_framework(FrameworkEntry::new(queue.clone(), [a.clone(), b.clone()]));
        let mut first =
            AgentEntry::new("n0".parse().unwrap(), "cpus:8;ports:[80-89]".parse().unwrap());
        first.used.insert(queue.clone(), [(b.clone(), four.clone())].into());
        let task = TaskEntry::new(queue.clone(), "task".parse().unwrap(), b, four);
        first.tasks.push(TaskEntry { time_limit: Some(Duration::from_secs(60)), ..task });
        all.add_agent(first);
        all.add_agent(AgentEntry::new("n1".parse().unwrap(), Resources::new().cpus(5.0)));
        all.set_quotas([
            (a.clone(), Quota { limits: "cpus:9".parse().unwrap(), ..Quota::default() }),
            (c, Quota { guarantees: "cpus:3".parse().unwrap(), ..Quota::default() }),
        ]);
        let job = TaskRequest::new("job", "cpus:6;ports:[80-80]".parse().unwrap(), 1);
        all.set_requests(&queue, vec![TaskRequest { role: a, ..job }.into()]);
        all.prepare_line();
        let mut walk = Walk { all: &all, changes: &mut Changes::new(&all, &[]) };
        walk.begin_order();
        assert!(walk.book(0));
        fault(&mut walk, ["n0", "n1"].map(|it| all.agents.find(&it.parse().unwrap()).unwrap()));
        walk.check_round();
    }

    fn offer(role: &str, agent: usize, resources: &str) {
        let (role, resources) = (Role::new(role).unwrap(), resources.parse().unwrap());
        let claimant = Claimant::silent(&role, &role, false);
        plant(|walk, agents| walk.check_offer(&claimant, agents[agent], &resources, Terms::Free));
    }

    /// Asserts that a check fails with a message that contains some words.
    fn assert_found(words: &str, fault: fn()) {
        let message = std::panic::catch_unwind(fault).unwrap_err().downcast::<String>().unwrap();
        assert!(message.contains(words), "{message}");
    }

    #[test]
    fn offers_of_booked_room_are_found() {
        offer("b", 0, "cpus:2;ports:[81-89]");
        assert_found("is booked room", || offer("b", 0, "cpus:3"));
        assert_found("is booked room", || offer("b", 0, "ports:[80-80]"));
    }

    #[test]
    fn offers_of_booked_quota_are_found() {
        offer("a", 1, "cpus:3");
        assert_found("what its limit leaves", || offer("a", 1, "cpus:4"));
        offer("b", 1, "cpus:4");
        assert_found("what guarantees leave", || offer("b", 1, "cpus:5"));
        assert_found("miscounted", || {
            plant(|walk, _| walk.changes.ledger.open = Default::default())
        });
    }

    #[test]
    fn double_offers_are_found() {
        assert_found("is offered twice", || offer("b", 0, "cpus:5"));
        assert_found("gets room twice", || {
            plant(|walk, [_, on]| _ = walk.changes.asks[0].offered.insert(on, 1))
        });
    }

    #[test]
    fn bookings_that_cannot_be_kept_are_found() {
        fn change(edit: fn(&mut Booking, AgentIndex)) {
            plant(|walk, [_, small]| {
                edit(walk.changes.bookings[0].as_mut().unwrap(), small);
                walk.check_booking(walk.booking(Some(0)).unwrap());
            });
        }
        assert_found("is not free in time", || change(|it, _| it.at_ms = 59_000));
        assert_found("can never run", || {
            change(|it, small| (it.seats, it.at_ms) = ([(small, 1)].into(), u64::MAX))
        });
        assert_found("never allows", || change(|it, _| it.count = 2));
    }
}
