//! Decides when and where hosts are started, and when idle ones are stopped.

use std::time::Duration;

use api::master::{AgentState, AgentSummary};
use types::{Offer, Resource, Resources};

use super::actor::{Actor, ActorNumber, Class, State};
use super::host::{Host, Phase};
use super::{Fleet, Gathering, HostNumber, Output};

/// Number of consecutive hosts that may end before they register. After that, waiting actors fail.
const FALSE_STARTS_MAX: u32 = 5;
/// Delay after the first failed start. It doubles with each.
const AFTER_FALSE_START: Duration = Duration::from_millis(200);

/// Maximum time that actors wait for the initial hosts over which they are spread.
const GATHERING: Duration = Duration::from_secs(3);

/// An offer with the hosts to be started on it.
pub(super) struct Room {
    pub(super) offer: Offer,
    pub(super) left: Resources,
    hosts: Vec<(HostNumber, Resources)>,
}

impl Fleet {
    /// Starts hosts on offers, for waiting actors and up to the minimum number of hosts. Prefers
    /// agents without a host.
    pub fn offers(&mut self, offers: Vec<Offer>, now: Duration) -> Vec<Output> {
        let room = |offer: Offer| Room { left: offer.resources.clone(), offer, hosts: Vec::new() };
        let mut rooms: Vec<Room> = offers.into_iter().map(room).collect();
        if self.gathering == Gathering::ToBegin {
            self.gathering = Gathering::Since(now);
        }
        self.gather(now);
        self.fill();
        if now >= self.not_before && !self.is_gathering() {
            self.place_teams(&mut rooms, now);
        }
        while now >= self.not_before
            && self.hosts.len() < self.limits.most as usize
            && let Some((index, total)) = self.next_host(&rooms)
        {
            self.launch(&mut rooms[index], total, now);
            self.gather(now);
            self.fill();
        }
        for Room { offer, hosts, .. } in rooms {
            self.outputs.push(Output::Launch { offer, hosts });
        }
        self.done()
    }

    /// Adds a host with these resources to an offer, and returns its number.
    pub(super) fn launch(
        &mut self,
        room: &mut Room,
        total: Resources,
        now: Duration,
    ) -> HostNumber {
        let number = self.next_host;
        self.next_host += 1;
        room.left -= &total;
        room.hosts.push((number, total.clone()));
        let host = Host::new(&room.offer, total, now);
        self.hosts.insert(number, host);
        number
    }

    /// Returns the index of the offer for the next host, and the host's resources.
    fn next_host(&self, rooms: &[Room]) -> Option<(usize, Resources)> {
        if self.is_gathering() {
            let fair = self.limits.least.div_ceil(self.active_agents().max(1)) as usize;
            let fits = |room: &Room| {
                let few = self.hosts_on(&room.offer) < fair;
                few.then(|| self.size(&room.left, &Resources::new()))?
            };
            return self.emptiest(rooms, fits);
        }
        for (number, class) in &self.classes {
            if class.waiting.is_empty() || class.team.is_some() {
                continue;
            }
            let siblings = self.siblings(*number);
            let fits = |room: &Room| {
                let offer = &room.offer;
                let will_do = class.takes(offer) && siblings.allow(offer);
                will_do.then(|| self.size(&room.left, class.need()))?
            };
            if let Some(found) = self.emptiest(rooms, fits) {
                return Some(found);
            }
        }
        let any = |room: &Room| self.size(&room.left, &Resources::new());
        (self.missing() > 0).then(|| self.emptiest(rooms, any))?
    }

    /// Returns the offer whose agent has the fewest hosts. Agents with an unreachable host are
    /// skipped: the new one might be unreachable too, and its actors would wait until the agent is
    /// given up.
    fn emptiest(
        &self,
        rooms: &[Room],
        fits: impl Fn(&Room) -> Option<Resources>,
    ) -> Option<(usize, Resources)> {
        let crowd = |room: &Room| self.hosts_on(&room.offer);
        let places = rooms.iter().enumerate();
        let places = places.filter(|(_, room)| !self.is_silent(&room.offer));
        let fitting = places.filter_map(|(index, room)| Some((crowd(room), index, fits(room)?)));
        let (_, index, total) = fitting.min_by_key(|(crowd, index, _)| (*crowd, *index))?;
        Some((index, total))
    }

    /// Returns the hosts on the agent of an offer.
    fn neighbours(&self, offer: &Offer) -> impl Iterator<Item = &Host> {
        let here = |host: &&Host| host.place.agent_id == offer.agent_id;
        self.hosts.values().filter(here)
    }

    fn hosts_on(&self, offer: &Offer) -> usize {
        self.neighbours(offer).count()
    }

    /// Returns whether the agent of an offer has an unreachable host.
    pub(super) fn is_silent(&self, offer: &Offer) -> bool {
        let silent = |host: &Host| matches!(host.phase, Phase::Silent(_));
        self.neighbours(offer).any(silent)
    }

    /// Returns the number of agents that make offers. As long as they are unknown, the minimum
    /// number of hosts.
    fn active_agents(&self) -> u32 {
        let active = |agent: &&AgentSummary| agent.state == AgentState::Active;
        match &self.agents {
            Some(agents) => agents.iter().filter(active).count() as u32,
            None => self.limits.least,
        }
    }

    /// Returns whether actors still wait for the initial hosts.
    pub(super) fn is_gathering(&self) -> bool {
        self.limits.least > 0 && self.gathering != Gathering::Over
    }

    /// Stops waiting for the initial hosts once they are launched, or after [`GATHERING`].
    pub(super) fn gather(&mut self, now: Duration) {
        let late = match self.gathering {
            Gathering::ToBegin => false,
            Gathering::Since(since) => now.saturating_sub(since) >= GATHERING,
            Gathering::Over => return,
        };
        if late || self.missing() == 0 {
            self.gathering = Gathering::Over;
        }
    }

    /// Returns the resources of a host on what is left of an offer:
    /// [`Limits::host`](super::Limits::host) as far as available, and at least what an actor needs.
    /// `None` if that does not fit.
    pub(super) fn size(&self, left: &Resources, need: &Resources) -> Option<Resources> {
        let mut total = need.clone();
        for wanted in self.limits.host.iter() {
            let (name, wanted) = (&wanted.name, self.limits.host.scalar(&wanted.name));
            let here = unreserved(left).scalar(name).min(wanted);
            let more = here.checked_sub(need.scalar(name)).unwrap_or_default();
            if !more.is_zero() {
                total.insert(Resource::scalar(name.clone(), more)).ok()?;
            }
        }
        (!total.is_empty() && left.contains(&total)).then_some(total)
    }

    /// Returns the resources of a host on an idle agent: [`Limits::host`](super::Limits::host), as far as an agent has
    /// as much, and at least what an actor needs.
    pub(super) fn full_size(&self, need: &Resources) -> Resources {
        let agents = self.agents.iter().flatten();
        let active: Vec<_> = agents.filter(|agent| agent.state == AgentState::Active).collect();
        let mut total = need.clone();
        for wanted in self.limits.host.iter() {
            let (name, wanted) = (&wanted.name, self.limits.host.scalar(&wanted.name));
            let largest = active.iter().map(|agent| agent.total.scalar(name)).max();
            let more = largest.unwrap_or(wanted).min(wanted);
            let more = more.checked_sub(need.scalar(name)).unwrap_or_default();
            // An amount is a valid resource.
            let _ = total.insert(Resource::scalar(name.clone(), more));
        }
        total
    }

    /// Returns whether a host was launched and has not registered yet.
    pub fn awaits(&self, number: HostNumber) -> bool {
        self.hosts.get(&number).is_some_and(Host::is_to_come)
    }

    /// Handles the registration of a host. Returns false if it is not expected, and must end.
    pub fn joined(&mut self, number: HostNumber, now: Duration) -> (bool, Vec<Output>) {
        let Some(host) = self.hosts.get_mut(&number).filter(|host| host.is_to_come()) else {
            return (false, Vec::new());
        };
        (host.phase, host.idle_since) = (Phase::Up, now);
        (self.false_starts, self.is_explained) = (0, false);
        let is_placed = |actor: &ActorNumber| {
            let actor = self.actors.get(actor);
            actor.is_some_and(|actor| actor.state == State::Placed(number))
        };
        let actors: Vec<_> = host.actors.iter().copied().filter(is_placed).collect();
        if !actors.is_empty() {
            self.to_start.insert(number, actors);
        }
        self.start_teams();
        (true, self.done())
    }

    /// Handles the end of a host that never registered. After [`FALSE_STARTS_MAX`] in a row,
    /// waiting actors fail.
    pub(super) fn false_start(&mut self, why: &str, now: Duration) {
        self.false_starts += 1;
        if !self.is_explained {
            self.why_not = why.to_owned();
        }
        let doubled = 2_u32.saturating_pow(self.false_starts.min(FALSE_STARTS_MAX) - 1);
        self.not_before = now + AFTER_FALSE_START * doubled;
        if self.false_starts >= FALSE_STARTS_MAX {
            let waits = |class: &Class| class.waiting.clone();
            let waiting: Vec<_> = self.classes.values().flat_map(waits).collect();
            for number in waiting {
                if self.actors.get(&number).is_some_and(|actor| !actor.has_run) {
                    self.remove(number, super::End::NoHosts(self.why_not.clone()));
                }
            }
        }
    }

    /// Returns whether an actor waits for a host, and too many in a row have ended before they registered.
    pub(crate) fn lacks_host(&self, number: ActorNumber) -> bool {
        let waits = |actor: &Actor| {
            let host = actor.state.host().and_then(|host| self.hosts.get(&host));
            actor.state == State::Waits || host.is_some_and(Host::is_to_come)
        };
        self.false_starts >= FALSE_STARTS_MAX && self.actors.get(&number).is_some_and(waits)
    }

    /// Ends hosts that have been idle for a while, down to the minimum number.
    pub(super) fn give_back(&mut self, now: Duration) {
        let of_use = self.hosts.values().filter(|host| host.is_of_use()).count();
        let spare = of_use.saturating_sub(self.limits.least as usize);
        let idle = self.limits.idle;
        let idle = |(_, host): &(&HostNumber, &mut Host)| {
            let empty = host.is_up() && host.actors.is_empty();
            empty && now.saturating_sub(host.idle_since) >= idle
        };
        for (number, host) in self.hosts.iter_mut().filter(idle).take(spare) {
            host.phase = Phase::Leaving;
            self.outputs.push(Output::Kill(*number));
        }
    }
}

/// Returns the unreserved part of an offer.
fn unreserved(left: &Resources) -> Resources {
    let mut plain = Resources::new();
    for resource in left.iter().filter(|resource| resource.is_unreserved()) {
        // Resources from a valid set are valid here too.
        let _ = plain.insert(resource.clone());
    }
    plain
}
