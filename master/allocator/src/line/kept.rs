//! Kept room: the resources of an ended task stay allocated to its framework, and are offered for its replacement
//! before the line moves. Shares, quotas and bookings therefore treat them as used.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use types::{AgentId, FrameworkId, Resources, Role, TaskId, TaskRequest};

use super::walk::{Found, Terms};
use super::{Booking, Changes, Claimant, Walk, top_of};
use crate::agents::AgentIndex;
use crate::frameworks::FrameworkIndex;
use crate::roles::ClientIndex;
use crate::schedule::milliseconds;
use crate::{Allocation, Allocator, RequestEntry};

/// Resources that are kept for the replacement of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeptRoom {
    /// Agent of the task.
    pub agent: AgentId,
    /// Role for which the resources count.
    pub role: Role,
    /// The resources.
    pub resources: Resources,
    /// Maximum time for which they are still kept, in milliseconds.
    pub left_ms: u64,
}

/// Progress of a framework's reaction to the end of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reaction {
    /// The framework has not acknowledged the end.
    Pending,
    /// The framework has acknowledged the end, but its requests are older than that.
    Acknowledged,
    /// Its requests have a replacement that cannot start yet.
    Announced,
    /// Its requests only have replacements that can start.
    Requested,
    /// Its requests have no replacement.
    Unwanted,
}

#[derive(Debug, Clone)]
struct Room {
    framework: FrameworkId,
    agent: AgentIndex,
    client: ClientIndex,
    role: Role,
    resources: Resources,
    /// Name of the request for the replacement. `None`: any request in the role.
    request: Option<String>,
    until_ms: u64,
    /// Maximum time for which room is kept, in milliseconds.
    longest_ms: u64,
    reaction: Reaction,
}

impl Room {
    fn is_for(&self, tasks: &TaskRequest) -> bool {
        tasks.role == self.role && self.request.as_deref().is_none_or(|it| it == tasks.name)
    }
}

/// A recent offer of kept room. A replacement inherits the time that was left, and regains the rest while it runs.
/// A crash loop could otherwise keep room idle forever.
#[derive(Debug, Clone)]
struct Handover {
    agent: AgentIndex,
    client: ClientIndex,
    request: Option<String>,
    at_ms: u64,
    /// When the replacement has regained the full time.
    regained_ms: u64,
}

/// All kept room.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeptRooms {
    /// The room, by the tasks that have left it.
    rooms: BTreeMap<(FrameworkIndex, TaskId), Room>,
    /// Handovers whose replacements have not regained the full time, the oldest first.
    handovers: Vec<Handover>,
}

impl KeptRooms {
    pub(crate) fn is_on(&self, agent: AgentIndex) -> bool {
        self.rooms.values().any(|room| room.agent == agent)
    }

    pub(crate) fn next_expiry_ms(&self) -> Option<u64> {
        self.rooms.values().map(|room| room.until_ms).min()
    }

    /// Takes the room on an agent. The caller frees all its resources.
    pub(crate) fn remove_agent(&mut self, agent: AgentIndex) -> Self {
        let on_agent = self.rooms.iter().filter(|(_, room)| room.agent == agent);
        let taken = on_agent.map(|(key, room)| (key.clone(), room.clone())).collect();
        self.rooms.retain(|_, room| room.agent != agent);
        self.handovers.retain(|it| it.agent != agent);
        Self { rooms: taken, handovers: Vec::new() }
    }

    /// Returns the resources that a client keeps on an agent.
    pub(crate) fn of(&self, client: ClientIndex, agent: AgentIndex) -> Resources {
        let own = self.rooms.values().filter(|room| (room.client, room.agent) == (client, agent));
        own.fold(Resources::new(), |all, room| all + &room.resources)
    }

    /// Forgets the room of a framework. The caller frees all its resources.
    pub(crate) fn remove_framework(&mut self, framework: FrameworkIndex) {
        self.rooms.retain(|(owner, _), _| *owner != framework);
        self.handovers.retain(|it| it.client.framework != framework);
    }

    /// Reads the new requests of a framework. Returns true if they decide about any room.
    pub(crate) fn note_requests(&mut self, of: FrameworkIndex, list: &[RequestEntry]) -> bool {
        let own = self.rooms.values_mut().filter(|room| room.client.framework == of);
        let mut has_any = false;
        for room in own.filter(|room| room.reaction != Reaction::Pending) {
            let named = || list.iter().map(|it| &it.tasks).filter(|it| room.is_for(it));
            room.reaction = if named().any(|it| it.waits_for.is_some()) {
                Reaction::Announced
            } else if named().any(|it| it.count > 0) {
                Reaction::Requested
            } else {
                Reaction::Unwanted
            };
            has_any = true;
        }
        has_any
    }
}

impl Allocator {
    /// Keeps allocated resources of an ended task, or of its executor, for at most the time `longest`. Call this
    /// instead of freeing them. `request`: the name of the request for the replacement, or `None` for any request in
    /// the role. A task that is itself a replacement only gets the time that its predecessor left, plus the time since
    /// then. Call this before [`end_task`](Self::end_task), which forgets when the task started.
    ///
    /// After [`acknowledge_end`](Self::acknowledge_end), a framework without requests is offered the room. For others,
    /// each further list of requests decides: a replacement that can start is offered the room, one that
    /// [waits for something](TaskRequest::waits_for) keeps it, and otherwise it is freed.
    pub fn keep_room(
        &mut self,
        kept: Allocation,
        task: TaskId,
        request: Option<&str>,
        longest: Duration,
        now_ms: u64,
    ) {
        self.advance(now_ms);
        let Allocation { framework, role, agent, mut resources, .. } = kept;
        let found = self.find(&framework, &agent, &role).filter(|_| !resources.is_empty());
        let Some((agent, client)) = found else { return };
        let longest_ms = milliseconds(longest);
        let inherited = self.handover_before((agent, client), &task, request);
        let spent_ms = inherited.map_or(0, |it| it.regained_ms.saturating_sub(now_ms));
        let mut until_ms = now_ms.saturating_add(longest_ms.saturating_sub(spent_ms));
        let key = (client.framework, task);
        match self.kept.rooms.remove(&key) {
            Some(it)
                if (it.agent, it.client, it.reaction) == (agent, client, Reaction::Pending) =>
            {
                resources += &it.resources;
                until_ms = it.until_ms;
            }
            Some(earlier) => self.free_room(&earlier), // the framework has reused the id
            None => {}
        }
        let (request, reaction) = (request.map(str::to_owned), Reaction::Pending);
        let room = Room {
            framework,
            agent,
            client,
            role,
            resources,
            request,
            until_ms,
            longest_ms,
            reaction,
        };
        self.kept.rooms.insert(key, room);
    }

    /// Returns the last handover whose room a task may have started in.
    fn handover_before(
        &self,
        (agent, client): (AgentIndex, ClientIndex),
        task: &TaskId,
        request: Option<&str>,
    ) -> Option<&Handover> {
        let (_, task) = self.agents.get(agent).tasks.task(client, task)?;
        let started_ms = u64::try_from(task.detail.started_ms).ok()?;
        self.kept.handovers.iter().rfind(|it| {
            (it.agent, it.client, it.request.as_deref()) == (agent, client, request)
                && it.at_ms <= started_ms
        })
    }

    /// Records that a framework has handled the end of a task whose room is [kept](Self::keep_room).
    pub fn acknowledge_end(&mut self, framework: &FrameworkId, task: TaskId) {
        let key = self.frameworks.find(framework).map(|index| (index, task));
        if let Some(room) = key.and_then(|key| self.kept.rooms.get_mut(&key)) {
            room.reaction = Reaction::Acknowledged;
            self.line.is_due = true;
        }
    }

    /// Returns all room that is [kept](Self::keep_room).
    pub fn kept_rooms(&self, now_ms: u64) -> Vec<KeptRoom> {
        let rooms = self.kept.rooms.values().map(|room| KeptRoom {
            agent: self.agents.get(room.agent).id.clone(),
            role: room.role.clone(),
            resources: room.resources.clone(),
            left_ms: room.until_ms.saturating_sub(now_ms),
        });
        rooms.collect()
    }

    /// Keeps room again after the entry of its agent was replaced, if it is still free.
    pub(crate) fn restore_kept(&mut self, agent: AgentIndex, kept: KeptRooms) {
        for ((_, task), room) in kept.rooms {
            if self.agents.get(agent).free.contains(&room.resources) {
                // A framework that has not subscribed yet may have been removed with the agent.
                let framework = self.frameworks.ensure(&room.framework);
                let client = self.ensure_client(framework, &room.role);
                self.charge(agent, client, &room.resources);
                self.agents.get_mut(agent).find_free();
                self.kept.rooms.insert((framework, task), Room { agent, client, ..room });
            }
        }
    }

    /// Offers kept room for replacements, and frees the room that none will use.
    pub(crate) fn hand_over_kept_rooms(&mut self) -> Vec<Allocation> {
        self.kept.handovers.retain(|it| it.regained_ms > self.now_ms);
        let (mut rooms, mut offers) = (std::mem::take(&mut self.kept.rooms), Vec::new());
        let before = rooms.len();
        rooms.retain(|_, room| self.hand_over(room, &mut offers));
        self.kept.rooms = rooms;
        if before > 0 {
            self.prepare_line();
        }
        offers
    }

    /// Returns true if the room is still kept.
    fn hand_over(&mut self, room: &Room, offers: &mut Vec<Allocation>) -> bool {
        if room.reaction == Reaction::Unwanted || !self.agents.get(room.agent).active {
            self.free_room(room);
            return false;
        }
        let owner = self.frameworks.get(room.client.framework);
        let is_expired = self.now_ms >= room.until_ms;
        // An offer for an outdated request would be declined, for example during the delay after a crash.
        let (has_reacted, is_waiting) = match &owner.requests {
            Some(requests) => (
                matches!(room.reaction, Reaction::Announced | Reaction::Requested),
                requests.iter().any(|it| room.is_for(&it.tasks) && it.left() > 0),
            ),
            // A scheduler that has reconnected is about to send its requests again.
            None => {
                (room.reaction == Reaction::Acknowledged, !owner.runs_batch && !owner.runs_services)
            }
        };
        let is_ready = is_waiting && owner.is_willing(&room.role) && (has_reacted || is_expired);
        if !is_ready && !is_expired {
            return true;
        }
        self.free_room(room);
        let offer = is_ready.then(|| self.offer_room(room)).flatten();
        let is_kept = offer.is_none() && room.reaction == Reaction::Announced && !is_expired;
        if is_kept {
            self.charge(room.agent, room.client, &room.resources);
            self.agents.get_mut(room.agent).find_free();
        }
        if let Some(offer) = offer {
            let left_ms = room.until_ms.saturating_sub(self.now_ms);
            self.kept.handovers.push(Handover {
                agent: room.agent,
                client: room.client,
                request: room.request.clone(),
                at_ms: self.now_ms,
                regained_ms: self.now_ms.saturating_add(room.longest_ms.saturating_sub(left_ms)),
            });
            offers.push(offer);
        }
        is_kept
    }

    fn free_room(&mut self, room: &Room) {
        self.uncharge(room.agent, room.client, &room.resources);
        self.agents.add_candidate(room.agent);
    }

    /// Offers room that has just been freed to its framework. `None`: no replacement can use it.
    fn offer_room(&mut self, room: &Room) -> Option<Allocation> {
        self.prepare_line();
        let mut changes = Changes::new(self, &[]);
        let mut walk = Walk { all: self, changes: &mut changes };
        let former = walk.inherited(room);
        let owner = self.frameworks.get(room.client.framework);
        if owner.requests.is_none() {
            let agent = self.agents.get(room.agent);
            let is_excluded =
                self.exclusions((owner, &room.role), agent, |_| ControlFlow::Break(()));
            if is_excluded.is_break() || former.is_empty() {
                return None;
            }
            let mut record = self.silent_offer(room.client, former);
            record.is_stoppable = false;
            return Some(self.grant(room.agent, record));
        }
        walk.serve_replacement(room, &former);
        let offer = changes.offers.pop()?;
        let ask = changes.asks.swap_remove(offer.ask);
        let request = self.frameworks.request_mut((room.client.framework, ask.place));
        ask.store(request);
        self.named_tasks.is_outdated |= self.named_tasks.is_used;
        Some(Allocation { request: offer.tasks, ..self.grant(room.agent, offer.record) })
    }
}

impl Walk<'_> {
    /// Returns the part of freed room that its framework may have again.
    fn inherited(&self, room: &Room) -> Resources {
        let (top, takes) =
            (top_of(&room.role), self.all.frameworks.get(room.client.framework).takes);
        let claimant = Claimant { takes, ..Claimant::silent(&room.role, &top, false) };
        let limit = self.changes.ledger.within_limit(&top);
        let available = self.available(&claimant, room.agent, &limit, Terms::Kept);
        // The agent may have become smaller, and a task describes its volumes differently than an offer.
        &available - &(&available - &room.resources)
    }

    /// Makes one offer for the first replacement that has room. `former`: the free resources that its predecessor had.
    fn serve_replacement(&mut self, room: &Room, former: &Resources) {
        let is_own = |it: &Booking| it.framework == room.client.framework && room.is_for(&it.tasks);
        for mut booking in self.all.line.bookings.iter().filter(|it| !is_own(it)).cloned() {
            booking.ask = None;
            self.add_booking(booking, None);
        }
        for ask in 0..self.changes.asks.len() {
            if self.changes.asks[ask].client == room.client
                && room.is_for(&self.request(ask).tasks)
                && let Some(found) = self.find_for_replacement(ask, room.agent, former)
            {
                return self.offer(&self.claim(ask, None), found);
            }
        }
    }

    /// Tasks that fit into the `former` resources only have to stay within the limit of their role. A larger task must
    /// also respect bookings and guarantees.
    fn find_for_replacement(
        &self,
        ask: usize,
        on: AgentIndex,
        former: &Resources,
    ) -> Option<Found> {
        let (request, claim) = (self.request(ask), self.claim(ask, None));
        if request.tasks.gang || !self.suits(ask, on) {
            return None;
        }
        let most = request.left().min(self.changes.asks[ask].most_per_agent);
        let most = self.allowed(ask, on).fold(most, u32::min);
        let within = |resources: &Resources, most, terms| {
            let (tasks, used) = request.tasks.fit(resources, most);
            (tasks > 0).then_some((on, tasks, used, terms))
        };
        within(former, most, Terms::Kept).or_else(|| {
            let available = self.available(&claim, on, &self.allowance(&claim), Terms::Free);
            within(&available, most.min(1), Terms::Free)
        })
    }
}
