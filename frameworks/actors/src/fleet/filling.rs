//! Assigns waiting actors to hosts: to the host with the fewest actors that has enough resources
//! and satisfies the constraints.

use std::time::Duration;

use sdk::placement::{self, Constraint};
use small_code::SortedSet;
use types::Offer;

use super::actor::{Class, ClassNumber, State};
use super::{Fleet, HostNumber};

impl Fleet {
    /// Assigns waiting actors to hosts with free resources. Does nothing until the initial hosts,
    /// over which actors are spread, have been launched.
    pub(super) fn fill(&mut self) {
        if self.is_gathering() {
            return;
        }
        // Without offers no host is launched, so the time is not used.
        self.place_teams(&mut [], Duration::ZERO);
        let waiting = self.classes.iter();
        let waiting = waiting.filter(|(_, it)| !it.waiting.is_empty() && it.team.is_none());
        let waiting: Vec<ClassNumber> = waiting.map(|(number, _)| *number).collect();
        for number in waiting {
            self.fill_class(number);
        }
    }

    fn fill_class(&mut self, number: ClassNumber) {
        let mut open = self.open_to(number);
        if open.is_empty() {
            return;
        }
        let mut siblings = self.siblings(number);
        let Some(class) = self.classes.get_mut(&number) else {
            return;
        };
        let need = class.key.1.clone();
        while let Some(actor) = class.waiting.first().copied() {
            let allowed = |(_, host): &&(usize, HostNumber)| {
                let host = self.hosts.get(host);
                host.is_some_and(|host| siblings.allow(&host.place))
            };
            let Some((crowd, chosen)) = open.iter().find(allowed).copied() else {
                return;
            };
            open.remove(&(crowd, chosen));
            let (Some(host), Some(placed)) =
                (self.hosts.get_mut(&chosen), self.actors.get_mut(&actor))
            else {
                return;
            };
            class.waiting.remove(&actor);
            placed.state = State::Placed(chosen);
            host.enter(actor, &need);
            siblings.add(&host.place);
            if host.is_up() {
                self.to_start.entry(chosen).or_default().push(actor);
            }
            if host.free.contains(&need) {
                open.insert((crowd + 1, chosen));
            }
        }
    }

    /// Returns the hosts that can run an actor of this class, the emptiest first.
    fn open_to(&self, number: ClassNumber) -> SortedSet<(usize, HostNumber)> {
        let Some(class) = self.classes.get(&number) else {
            return SortedSet::new();
        };
        let open = self.hosts.iter().filter(|(_, host)| {
            let fits = host.free.contains(class.need()) && class.takes(&host.place);
            host.is_of_use() && fits && self.may_share(number, host) && !self.is_retiring(host)
        });
        open.map(|(number, host)| (host.actors.len(), *number)).collect()
    }

    /// Returns where the siblings of a class run: all actors of the same kind.
    pub(super) fn siblings(&self, number: ClassNumber) -> Siblings {
        let Some(class) = self.classes.get(&number) else {
            return Siblings(Vec::new());
        };
        let among = class.constraints.iter().filter(|c| !c.is_of_agent());
        let mut siblings =
            Siblings(among.map(|c| (c.clone(), placement::Siblings::default())).collect());
        if siblings.0.is_empty() {
            return siblings;
        }
        for actor in self.actors.values() {
            let same = |other: &Class| other.kind() == class.kind();
            if let Some(host) = actor.state.host()
                && self.classes.get(&actor.class).is_some_and(same)
                && let Some(host) = self.hosts.get(&host)
            {
                siblings.add(&host.place);
            }
        }
        siblings
    }
}

impl Class {
    /// Returns whether the agent satisfies the constraints that do not depend on other actors.
    pub(super) fn takes(&self, place: &Offer) -> bool {
        let mut of_agent = self.constraints.iter().filter(|c| c.is_of_agent());
        of_agent.all(|constraint| constraint.fits(place, &placement::Siblings::default()))
    }
}

/// Constraints that depend on the placement of siblings, with the siblings.
pub(super) struct Siblings(Vec<(Constraint, placement::Siblings)>);

impl Siblings {
    /// Returns one constraint, without any sibling.
    pub(super) fn none(constraint: &Constraint) -> Siblings {
        Siblings(vec![(constraint.clone(), placement::Siblings::default())])
    }

    pub(super) fn allow(&self, place: &Offer) -> bool {
        let mut constraints = self.0.iter();
        constraints.all(|(constraint, siblings)| constraint.fits(place, siblings))
    }

    pub(super) fn add(&mut self, place: &Offer) {
        for (constraint, siblings) in &mut self.0 {
            siblings.add(constraint, place);
        }
    }
}
