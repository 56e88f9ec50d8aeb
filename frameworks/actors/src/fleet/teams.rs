//! Teams: actors that start together, or not at all.
//!
//! A team that waits holds nothing: no room on hosts, and no host of its own. It requests the missing hosts as a gang,
//! and takes room only when there is enough for all members. So two teams cannot each hold a part of what they need.
//! Its members are started when all of their hosts have registered. From then on they are ordinary actors.

use std::sync::Arc;
use std::time::Duration;

use sdk::placement::Constraint;
use small_code::SortedSet;
use types::{Offer, Resources, TaskRequest};

use super::actor::{Class, ClassNumber, State};
use super::filling::Siblings;
use super::host::Host;
use super::launching::Room;
use super::{ActorNumber, End, Fleet, HostNumber, Impossible, Output, SMALLER_AFTER};

/// Time after which the master has the smallest request of a waiting team.
const STALLED_AFTER: Duration = SMALLER_AFTER.saturating_add(Duration::from_secs(1));

/// A host, an offer or an agent on which members could run.
pub(super) struct Site<'a> {
    pub(super) place: &'a Offer,
    /// Number of members for which it has resources.
    pub(super) capacity: u32,
    /// Number of actors that it already has.
    pub(super) crowd: usize,
}

/// Distributes up to `count` members over `sites`, each to the emptiest one that the constraints allow. Returns the
/// number of members for each site.
pub(super) fn distribute(sites: &[Site<'_>], siblings: &mut Siblings, count: u32) -> Vec<u32> {
    let mut shares = vec![0; sites.len()];
    let with_room = (0..sites.len()).filter(|index| sites[*index].capacity > 0);
    let mut open: SortedSet<_> = with_room.map(|index| (sites[index].crowd, index)).collect();
    for _ in 0..count {
        let mut allowed = open.iter().copied();
        let Some((crowd, index)) = allowed.find(|(_, index)| siblings.allow(sites[*index].place))
        else {
            break;
        };
        open.remove(&(crowd, index));
        siblings.add(sites[index].place);
        shares[index] += 1;
        if shares[index] < sites[index].capacity {
            open.insert((crowd + 1, index));
        }
    }
    shares
}

/// The part of a waiting team for which the present hosts have room.
struct Seats {
    /// Hosts, with the number of members for each.
    hosts: Vec<(HostNumber, u32)>,
    /// Number of members without room.
    missing: u32,
    /// Includes the members on `hosts`.
    siblings: Siblings,
}

/// Returns the resources of `count` actors.
fn times(need: &Resources, count: u32) -> Resources {
    TaskRequest::new("", need.clone(), count).need_of(count)
}

/// Returns the name of the request for the hosts of a team. `None`: the class is not a team, or that has started.
fn request_name(class: &Class) -> Option<String> {
    Some(format!("team {} {}", class.kind(), class.team.as_ref()?.start))
}

impl Fleet {
    /// Like [`spawn`](Fleet::spawn), for actors that start together or not at all.
    ///
    /// # Errors
    /// Returns [`Impossible`] if the known agents could not run all of them at the same time.
    pub fn spawn_team(
        &mut self,
        kind: &Arc<str>,
        need: &Resources,
        constraints: &[Constraint],
        args: Vec<Arc<[u8]>>,
        now: Duration,
    ) -> Result<(ActorNumber, Vec<Output>), Impossible> {
        self.add_actors((kind, need, constraints), args, true, now)
    }

    /// Returns the maximum number of actors on a host of the usual size.
    pub(super) fn members_per_host(&self, need: &Resources) -> u32 {
        self.full_size(need).count(need).max(1)
    }

    /// Returns the teams that have not started.
    fn teams(&self) -> Vec<ClassNumber> {
        let teams = self.classes.iter().filter(|(_, it)| it.team.is_some());
        teams.map(|(number, _)| *number).collect()
    }

    /// Returns the members of a team that has not started.
    fn members(&self, number: ClassNumber) -> impl Iterator<Item = ActorNumber> + Clone + use<> {
        let team = self.classes.get(&number).and_then(|it| it.team.clone());
        team.unwrap_or_default()
    }

    fn seats(&self, number: ClassNumber, class: &Class) -> Seats {
        let hosts = self.hosts.iter();
        let hosts = hosts.filter(|(_, host)| host.is_of_use() && class.takes(&host.place));
        let hosts = hosts.filter(|(_, host)| !self.is_retiring(host));
        let (mut numbers, mut sites) = (Vec::new(), Vec::new());
        for (number, host) in hosts {
            numbers.push(*number);
            sites.push(Site {
                place: &host.place,
                capacity: host.free.count(class.need()),
                crowd: host.actors.len(),
            });
        }
        let (mut siblings, count) = (self.siblings(number), class.waiting.len() as u32);
        let shares = distribute(&sites, &mut siblings, count);
        Seats {
            missing: count - shares.iter().sum::<u32>(),
            hosts: numbers.into_iter().zip(shares).collect(),
            siblings,
        }
    }

    /// Returns the request for the hosts that a waiting team lacks. `None`: the program may not start that many now.
    pub(super) fn team_request(&self, number: ClassNumber, now: Duration) -> Option<TaskRequest> {
        let class = self.classes.get(&number)?;
        let missing = self.seats(number, class).missing;
        let hosts = missing.div_ceil(self.members_per_host(class.need()));
        if hosts == 0 || self.hosts.len() + hosts as usize > self.limits.most as usize {
            return None;
        }
        // The master applies constraints to the tasks of a request, so each task has to stand for one member then. Room
        // for single members is also better than none.
        let compares = class.constraints.iter().any(Constraint::is_of_siblings);
        let (need, count) = match compares || self.waited(class, now) >= SMALLER_AFTER {
            true => (class.need().clone(), missing),
            false => (self.full_size(class.need()), hosts),
        };
        let name = request_name(class)?;
        Some(TaskRequest {
            constraints: class.constraints.clone(),
            gang: true,
            ..TaskRequest::new(name, need, count)
        })
    }

    /// Returns the names of the requests of teams that wait although they have asked for no more than their members
    /// need.
    pub(crate) fn stalled_teams(&self, now: Duration) -> Vec<String> {
        let teams = self.classes.values().filter(|class| class.team.is_some());
        let stalled = teams.filter(|class| self.waited(class, now) >= STALLED_AFTER);
        stalled.filter_map(request_name).collect()
    }

    /// Ends a waiting team, because the master can never grant its request.
    pub(crate) fn refuse_team(&mut self, request: &str, why: &str) -> Vec<Output> {
        let mut classes = self.classes.values();
        let team = classes.find(|class| request_name(class).as_deref() == Some(request));
        for member in team.map(|team| team.waiting.clone()).unwrap_or_default() {
            self.remove(member, End::Impossible(format!("its team can never start: {why}")));
        }
        self.done()
    }

    /// Places the waiting teams that fit as a whole: on the present hosts, and on new ones in `rooms`.
    pub(super) fn place_teams(&mut self, rooms: &mut [Room], now: Duration) {
        for number in self.teams() {
            self.place_team(number, rooms, now);
        }
        self.start_teams();
    }

    fn place_team(&mut self, number: ClassNumber, rooms: &mut [Room], now: Duration) {
        let Some(class) = self.classes.get(&number) else {
            return;
        };
        if class.waiting.is_empty() {
            return;
        }
        let (need, mut seats) = (class.need().clone(), self.seats(number, class));
        let mut sites = Vec::new();
        for Room { offer, left, .. } in rooms.iter() {
            let suits = class.takes(offer) && !self.is_silent(offer);
            sites.push(Site {
                place: offer,
                capacity: if suits { left.count(&need) } else { 0 },
                crowd: 0,
            });
        }
        let shares = distribute(&sites, &mut seats.siblings, seats.missing);
        let each = self.members_per_host(&need);
        let new: u32 = shares.iter().map(|share| share.div_ceil(each)).sum();
        let is_allowed = new == 0 || self.hosts.len() + new as usize <= self.limits.most as usize;
        if shares.iter().sum::<u32>() < seats.missing || !is_allowed {
            return;
        }
        for (room, share) in rooms.iter_mut().zip(shares) {
            // A host gets more than its members need only from what no other member needs.
            room.left -= &times(&need, share);
            for first in (0..share).step_by(each as usize) {
                let members = each.min(share - first);
                let least = times(&need, members);
                room.left += &least;
                let total = self.size(&room.left, &least).unwrap_or(least);
                seats.hosts.push((self.launch(room, total, now), members));
            }
        }
        self.reserve(number, &seats.hosts, &need);
    }

    /// Assigns the members of a team to hosts. Neighbouring ranks share a host.
    fn reserve(&mut self, number: ClassNumber, hosts: &[(HostNumber, u32)], need: &Resources) {
        let seats = hosts.iter();
        let seats = seats.flat_map(|(host, count)| std::iter::repeat_n(*host, *count as usize));
        for (member, at) in self.members(number).zip(seats) {
            if let Some(actor) = self.actors.get_mut(&member)
                && let Some(host) = self.hosts.get_mut(&at)
            {
                actor.state = State::Reserved(at);
                host.enter(member, need);
            }
        }
        if let Some(class) = self.classes.get_mut(&number) {
            class.waiting.clear();
        }
    }

    /// Starts the teams whose hosts have all registered.
    pub(super) fn start_teams(&mut self) {
        for number in self.teams() {
            let is_ready = |member| {
                let host = self.actors.get(&member).and_then(|it| it.state.host());
                let host = host.and_then(|host| self.hosts.get(&host));
                host.is_some_and(Host::is_up)
            };
            if !self.members(number).all(is_ready) {
                continue;
            }
            for member in self.members(number) {
                if let Some(actor) = self.actors.get_mut(&member)
                    && let State::Reserved(host) = actor.state
                {
                    actor.state = State::Placed(host);
                    self.to_start.entry(host).or_default().push(member);
                }
            }
            if let Some(class) = self.classes.get_mut(&number) {
                class.team = None;
            }
        }
    }

    /// Returns the teams to the queue that have reserved room on a host that has ended.
    pub(super) fn displace_teams(&mut self, host: HostNumber, now: Duration) {
        for number in self.teams() {
            let state = |member| self.actors.get(&member).map(|it| it.state);
            let mut states = self.members(number).filter_map(state);
            if states.any(|state| state == State::Reserved(host)) {
                for member in self.members(number) {
                    self.displace(member, now);
                }
            }
        }
    }

    /// Ends the team of an actor if it has not started. Returns false if there is no such team.
    pub(super) fn stop_team_of(&mut self, actor: ActorNumber, now: Duration) -> bool {
        let Some(class) = self.actors.get(&actor).map(|it| it.class) else {
            return false;
        };
        for member in self.members(class) {
            self.vacate(member, now);
            self.remove(member, End::Stopped);
        }
        !self.actors.contains_key(&actor)
    }
}

#[cfg(test)]
mod tests;
