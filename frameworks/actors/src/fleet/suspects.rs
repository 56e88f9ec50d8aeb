//! Finds the actor that ends its hosts, for example by a crash or by using too much memory.
//!
//! Actors that are lost several times in a row are divided into groups, each of which gets hosts of its own. This is
//! repeated until one actor is lost alone. Only then does a loss count as its failure.

use std::time::Duration;

use small_code::{SortedMap, SortedSet};

use super::actor::{ActorNumber, Class, ClassNumber, HEALTHY, State};
use super::host::Host;
use super::{Fleet, HostNumber};

/// Number of lost hosts in a row from which an actor is a suspect.
const LOSSES: u32 = 3;
/// Maximum number of groups into which the actors of a lost host are split, to find the one that crashes it.
const GROUPS: usize = 4;
/// Maximum time that a group waits for a host of its own. Then it shares one.
const WAIT: Duration = Duration::from_secs(10);

impl Fleet {
    /// Handles the loss of a host for those of its actors that are suspects. Returns the other actors.
    pub(super) fn lose_suspects(
        &mut self,
        host: HostNumber,
        why: &str,
        now: Duration,
    ) -> Vec<ActorNumber> {
        let all = self.hosts.get(&host).map(|host| host.actors.clone());
        let all = all.unwrap_or_default();
        let (mut others, mut starting) = (Vec::new(), Vec::new());
        let mut suspects: SortedMap<ClassNumber, Vec<ActorNumber>> = SortedMap::new();
        for number in all.iter().copied() {
            let Some(actor) = self.actors.get_mut(&number) else {
                continue;
            };
            match actor.state {
                State::Runs(_) if now.saturating_sub(actor.since) >= HEALTHY => actor.losses = 0,
                State::Placed(_) => starting.push(number),
                _ => {}
            }
            actor.losses = actor.losses.saturating_add(1);
            match actor.losses >= LOSSES && !actor.unwanted {
                true => suspects.entry(actor.class).or_default().push(number),
                false => others.push(number),
            }
        }
        if !suspects.is_empty() {
            self.warning = Some(format!(
                "host {host} was lost, like the previous hosts of its actors: {why}. One of them may be the cause: \
                 they are restarted apart"
            ));
        }
        for (class, numbers) in suspects {
            for group in numbers.chunks(numbers.len().div_ceil(GROUPS)) {
                self.set_apart(class, group, now);
            }
            for number in numbers {
                match all.len() == 1 || starting == [number] {
                    true => self.end(number, Some(format!("its host was lost: {why}")), now),
                    false => self.restart_later(number, why, now),
                }
            }
        }
        others
    }

    /// Moves actors to a new class, which does not share its hosts.
    fn set_apart(&mut self, from: ClassNumber, group: &[ActorNumber], now: Duration) {
        let Some(class) = self.classes.get_mut(&from) else {
            return;
        };
        let apart = Class {
            key: class.key.clone(),
            constraints: class.constraints.clone(),
            waiting: SortedSet::new(),
            team: None,
            count: group.len(),
            apart_until: Some(now + HEALTHY + self.limits.retries.longest),
        };
        self.leave_class(from, group.len());
        self.classes.insert(self.next_class, apart);
        for number in group {
            if let Some(actor) = self.actors.get_mut(number) {
                actor.class = self.next_class;
            }
        }
        self.next_class += 1;
    }

    /// Restarts a suspect after a delay that grows with its losses.
    fn restart_later(&mut self, number: ActorNumber, why: &str, now: Duration) {
        self.lose(number, why, now);
        if let Some(actor) = self.actors.get_mut(&number)
            && let Some(class) = self.classes.get_mut(&actor.class)
        {
            let retries = &self.limits.retries;
            let wait = retries.wait_after(actor.losses - LOSSES + 1);
            class.waiting.remove(&number);
            actor.state = State::Rests;
            self.resting.insert((now + wait.unwrap_or(retries.longest), number));
        }
    }

    /// Returns true unless the class, or that of the actors on the host, is kept apart from the other.
    pub(super) fn may_share(&self, number: ClassNumber, host: &Host) -> bool {
        let is_apart =
            |number| self.classes.get(&number).is_some_and(|it| it.apart_until.is_some());
        let first = host.actors.first().and_then(|actor| self.actors.get(actor));
        first.is_none_or(|it| it.class == number || !(is_apart(number) || is_apart(it.class)))
    }

    /// Lets groups share hosts again once they have run well. If actors have waited too long for a host, their class
    /// joins the groups that have one: one class at a time, so that a loss during its start points to it.
    pub(super) fn end_separation(&mut self, now: Duration) {
        let is_late = |class: &Class| {
            let first = class.waiting.first().and_then(|it| self.actors.get(it));
            first.is_some_and(|actor| now.saturating_sub(actor.since) >= WAIT)
        };
        let late = self.classes.iter().filter(|(_, class)| is_late(class));
        let late = late.max_by_key(|(_, class)| class.apart_until.is_some());
        let mut sharing = SortedSet::from_iter(late.map(|(number, _)| *number));
        if !sharing.is_empty() {
            let placed = self.hosts.values().filter_map(|host| host.actors.first());
            sharing.extend(placed.filter_map(|it| Some(self.actors.get(it)?.class)));
        }
        for (number, class) in &mut self.classes {
            class.apart_until.take_if(|until| *until <= now || sharing.contains(number));
        }
    }
}

#[cfg(test)]
mod tests;
