//! Decides when each call of a node is sent, and whether it is repeated. Pure.
//!
//! Each actor has a *lane*, in which its calls wait in the order of their tickets. A lane sends while few bytes wait in
//! the mailbox of its actor. If the actor cannot be reached, the lane waits for the outcomes of all calls that it has
//! sent, finds the actor again, and continues with the oldest call. So repeated calls keep their order too.
//!
//! A call to any member of a team waits in a *pool*, until a member has finished the older calls of its caller.

mod pools;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::ops::Range;

use libproc::{AskError, Upid};
use small_code::{SortedMap, SortedSet};
use tokio::time::Instant;

use crate::error::SpawnError;
use crate::fleet::{ActorNumber, End};
use pools::{Pool, PoolId};

/// Bytes of calls that one node sends ahead to one actor. The last call may exceed them.
pub(super) const WINDOW: usize = 4 << 20;
/// The window for a member that shares a call with another one on its host. A slower member gets a copy of its own.
const TEAM_WINDOW: usize = 16 * WINDOW;
/// Bytes that each call counts in addition to its message, for its bookkeeping.
const OVERHEAD: usize = 256;
/// Maximum number of times that a call is repeated because the actor has ended or was lost while handling it, or
/// dropped it. Fewer than the failures after which an actor is not restarted, since the call may be the cause.
const DROPPED_MAX: u32 = 3;

/// The number of a call to one actor. Later calls have higher ones.
pub(super) type Ticket = u64;

/// The actor that makes a call. `None`: `main`, or code with a handle of the node.
pub(super) type Owner = Option<ActorNumber>;

/// The receiver of a call.
#[derive(Clone)]
pub(crate) struct Route {
    /// Its first address, which identifies it after restarts too.
    pub(crate) key: Upid,
    /// Its latest known address.
    pub(crate) address: Upid,
}

/// The failures after which a call is sent again. Each variant includes the ones before.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Repeat {
    /// The actor was not at its address.
    Absent,
    /// Its mailbox has rejected the call.
    Rejected,
    /// It was lost, or has dropped the call, which it may have handled.
    Lost,
}

/// Where and when a call was sent.
#[derive(Clone)]
pub(crate) struct Attempt {
    pub(crate) to: Upid,
    pub(crate) sent: Instant,
}

pub(super) enum Action<T> {
    /// Send one message to these actors of one node.
    Send(Vec<Sending<T>>),
    /// Find the actor of a lane, and call [`Queues::located`].
    Locate(Search),
    Fail(T, SpawnError),
}

pub(super) struct Sending<T> {
    pub(super) call: T,
    pub(super) to: Upid,
    /// True if the actor has not finished all earlier calls.
    pub(super) follows: bool,
}

pub(crate) struct Search {
    pub(crate) route: Route,
    /// Number of searches since the actor has last answered.
    pub(crate) earlier: u32,
    /// The last attempt whose connection broke, and which may still be at work.
    pub(crate) broken: Option<Attempt>,
}

pub(super) struct Queues<T> {
    next: Ticket,
    calls: HashMap<Ticket, Entry<T>>,
    lanes: HashMap<Upid, Lane>,
    pools: SortedMap<PoolId, Pool>,
    waiting_bytes: usize,
    abandoned: BTreeSet<String>,
    /// Lanes that may be able to continue.
    changed: VecDeque<Upid>,
    /// Have to be carried out in this order.
    pub(super) actions: VecDeque<Action<T>>,
}

struct Entry<T> {
    call: T,
    /// Bytes in the window of its lane.
    weight: usize,
    /// Bytes in the queue, where the members of a team share the message.
    share: usize,
    repeat: Repeat,
    owner: Owner,
    dropped: u32,
    /// The calls with the same message to the same node.
    group: Range<Ticket>,
    /// `None`: it waits in its pool.
    lane: Option<Upid>,
    pool: Option<PoolId>,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Waiting,
    /// Its connection broke. It is sent again only if the actor turns out to be lost.
    Broken,
    Sent,
    /// It has left the mailbox.
    Begun,
    /// The actor will reply later, and handles other calls meanwhile.
    Deferred,
}

struct Lane {
    address: Upid,
    phase: Phase,
    waiting: SortedSet<Ticket>,
    /// Weight of the calls that are `Sent`.
    sent_bytes: usize,
    /// Numbers of its calls: all, and those that are `Sent` or `Begun`.
    calls: usize,
    active: usize,
    /// Numbers of the calls that keep the actor from being idle for the pools of their callers.
    busy: HashMap<Owner, usize>,
    pools: Vec<PoolId>,
    searches: u32,
    broken: Option<Attempt>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Open,
    /// A call has not reached the actor. The lane waits for the outcomes of the others.
    Stalled,
    Locating,
}

impl<T> Default for Queues<T> {
    fn default() -> Self {
        Queues {
            next: 0,
            calls: HashMap::new(),
            lanes: HashMap::new(),
            pools: SortedMap::new(),
            waiting_bytes: 0,
            abandoned: BTreeSet::new(),
            changed: VecDeque::new(),
            actions: VecDeque::new(),
        }
    }
}

impl<T> Entry<T> {
    fn new(call: T, (bytes, receivers): (usize, usize), repeat: Repeat, owner: Owner) -> Entry<T> {
        let (weight, share) = (bytes + OVERHEAD, bytes / receivers + OVERHEAD);
        Entry {
            call,
            weight,
            share,
            repeat,
            owner,
            dropped: 0,
            group: 0..0,
            lane: None,
            pool: None,
            state: State::Waiting,
        }
    }
}

impl<T: Clone> Queues<T> {
    /// Returns the bytes of the calls that have not been sent.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    pub(super) fn is_waiting(&self, ticket: Ticket) -> bool {
        self.calls.get(&ticket).is_some_and(|entry| entry.state == State::Waiting)
    }

    /// Adds a call with a message of this size for each route. Returns the calls, which `make` creates, in that order.
    pub(super) fn add(
        &mut self,
        routes: &[Route],
        (bytes, repeat, owner): (usize, Repeat, Owner),
        make: impl Fn(Ticket) -> T,
    ) -> Vec<T> {
        let node_of = |rank: &usize| routes[*rank].address.address();
        let (mut ranks, mut calls) = (Vec::from_iter(0..routes.len()), vec![None; routes.len()]);
        ranks.sort_by_key(node_of);
        for ranks in ranks.chunk_by(|one, next| node_of(one) == node_of(next)) {
            let group = self.next..self.next + ranks.len() as u64;
            self.next = group.end;
            for (ticket, rank) in group.clone().zip(ranks) {
                let entry = Entry::new(make(ticket), (bytes, routes.len()), repeat, owner);
                calls[*rank] = Some(entry.call.clone());
                self.lane_of(&routes[*rank]);
                let lane = Some(routes[*rank].key.clone());
                self.insert(ticket, Entry { lane, group: group.clone(), ..entry });
            }
        }
        self.settle();
        calls.into_iter().flatten().collect()
    }

    /// Records that a call has `Begun`, or is `Deferred`.
    pub(super) fn progressed(&mut self, ticket: Ticket, state: State) {
        if let Some(entry) = self.remove(ticket) {
            let state =
                if entry.state < State::Sent { entry.state } else { entry.state.max(state) };
            self.insert(ticket, Entry { state, ..entry });
            self.settle();
        }
    }

    /// Removes a call that has its reply.
    pub(super) fn answered(&mut self, ticket: Ticket) -> Option<T> {
        let entry = self.remove(ticket)?;
        if let Some(lane) = entry.lane.and_then(|key| self.lanes.get_mut(&key)) {
            lane.searches = 0;
        }
        self.settle();
        Some(entry.call)
    }

    /// Repeats or fails a call whose attempt has failed.
    pub(super) fn failed(&mut self, ticket: Ticket, attempt: &Attempt, mut error: AskError) {
        let Some(mut entry) = self.remove(ticket) else { return };
        let cause = match error {
            AskError::NoProcess | AskError::Refused => Some(Repeat::Absent),
            AskError::Busy => Some(Repeat::Rejected),
            AskError::Lost | AskError::Unreachable => Some(Repeat::Lost),
            _ => None,
        };
        entry.dropped += u32::from(cause == Some(Repeat::Lost));
        let is_repeated =
            cause.is_some_and(|cause| cause <= entry.repeat) && entry.dropped <= DROPPED_MAX;
        let is_broken = error == AskError::Unreachable;
        let lane = entry.lane.as_ref().and_then(|key| self.lanes.get_mut(key));
        if let Some(lane) = lane.filter(|_| is_repeated || is_broken) {
            if lane.phase == Phase::Open {
                lane.phase = Phase::Stalled;
            }
            if is_broken {
                lane.broken = Some(attempt.clone());
            }
        }
        if !is_repeated {
            if entry.dropped > DROPPED_MAX {
                error = AskError::Lost;
            }
            self.actions.push_back(Action::Fail(entry.call, SpawnError::Answer(error)));
        } else if is_broken {
            self.insert(ticket, Entry { state: State::Broken, ..entry });
        } else {
            let lane = entry.lane.take().filter(|_| !self.has_members(entry.pool));
            self.insert(ticket, Entry { state: State::Waiting, lane, ..entry });
        }
        self.settle();
    }

    /// Handles the result of [`Action::Locate`]. The error `Unreachable` means that the actor has kept running.
    pub(super) fn located(&mut self, key: &Upid, address: Result<Upid, SpawnError>) {
        let Some(lane) = self.lanes.get_mut(key) else { return };
        self.changed.push_back(key.clone());
        if lane.broken.is_some() {
            lane.phase = Phase::Stalled; // the connection of a deferred call broke during the search
            return self.settle();
        }
        lane.phase = Phase::Open;
        let error = address.map(|address| lane.address = address).err();
        let is_running = error == Some(SpawnError::Answer(AskError::Unreachable));
        for ticket in lane.waiting.clone() {
            let Some(mut entry) = self.remove(ticket) else { continue };
            let fails = if is_running {
                entry.state == State::Broken
            } else {
                !self.has_members(entry.pool)
            };
            match &error {
                Some(error) if fails => {
                    self.actions.push_back(Action::Fail(entry.call, error.clone()))
                }
                _ => {
                    let lane = entry.lane.take().filter(|_| !self.has_members(entry.pool));
                    self.insert(ticket, Entry { state: State::Waiting, lane, ..entry });
                }
            }
        }
        if let Some(error) = error.filter(|_| !is_running) {
            self.leave_pools(key, &error);
        }
        self.settle();
    }

    /// Fails a call, unless it was sent.
    pub(super) fn withdraw(&mut self, ticket: Ticket, error: SpawnError) {
        if self.is_waiting(ticket)
            && let Some(entry) = self.remove(ticket)
        {
            self.actions.push_back(Action::Fail(entry.call, error));
            self.settle();
        }
    }

    /// Records that the caller no longer waits for a call. It is still sent, but not handled a second time.
    pub(super) fn detach(&mut self, ticket: Ticket) {
        let Some(entry) = self.remove(ticket) else { return };
        match entry.dropped > 0 && entry.state < State::Sent {
            true => {
                self.actions.push_back(Action::Fail(entry.call, SpawnError::Answer(AskError::Lost)))
            }
            false => self.insert(ticket, Entry { repeat: Repeat::Absent, ..entry }),
        }
        self.settle();
    }

    /// Replaces the ids of the actors that were stopped in a method that has not returned, and fails their calls. The
    /// blocked thread holds these calls, so only their callers can end them.
    pub(super) fn set_abandoned(&mut self, ids: BTreeSet<String>) {
        let is_held =
            |entry: &Entry<T>| entry.lane.as_ref().is_some_and(|key| ids.contains(key.id()));
        let held = self.calls.iter().filter(|(_, entry)| is_held(entry));
        for ticket in SortedSet::from_iter(held.map(|(ticket, _)| *ticket)) {
            let entry = self.remove(ticket);
            self.actions.extend(
                entry.map(|entry| Action::Fail(entry.call, SpawnError::Gone(End::Stopped))),
            );
        }
        self.abandoned = ids;
        self.settle();
    }

    /// Updates the lanes that only pools keep. Others learn about the move of their actor when a call fails.
    pub(super) fn redirect(&mut self, successor_of: impl Fn(&Upid) -> Option<Upid>) {
        for lane in self.lanes.values_mut().filter(|lane| lane.calls == 0) {
            if let Some(successor) = successor_of(&lane.address) {
                lane.address = successor;
            }
        }
    }

    fn lane_of(&mut self, route: &Route) -> &mut Lane {
        let lane = self.lanes.entry(route.key.clone()).or_insert_with(|| Lane {
            address: route.address.clone(),
            phase: Phase::Open,
            waiting: SortedSet::new(),
            sent_bytes: 0,
            calls: 0,
            active: 0,
            busy: HashMap::new(),
            pools: Vec::new(),
            searches: 0,
            broken: None,
        });
        if lane.calls == 0 {
            lane.address.clone_from(&route.address);
        }
        lane
    }

    fn insert(&mut self, ticket: Ticket, entry: Entry<T>) {
        self.count(ticket, &entry, 1);
        self.calls.insert(ticket, entry);
    }

    fn remove(&mut self, ticket: Ticket) -> Option<Entry<T>> {
        let entry = self.calls.remove(&ticket)?;
        self.count(ticket, &entry, -1);
        Some(entry)
    }

    /// Adds a call to the sums and sets of its lane and pool if `sign` is 1, and takes it out if it is -1.
    fn count(&mut self, ticket: Ticket, entry: &Entry<T>, sign: isize) {
        let add = |sum: &mut usize, amount: usize| {
            *sum = sum.strict_add_signed(sign * amount.cast_signed())
        };
        let list = |set: &mut SortedSet<Ticket>| {
            if sign > 0 { set.insert(ticket) } else { set.remove(&ticket) }
        };
        if entry.state < State::Sent {
            add(&mut self.waiting_bytes, entry.share);
        }
        if let Some(pool) = entry.pool.and_then(|id| self.pools.get_mut(&id)) {
            add(&mut pool.calls, 1);
            if entry.lane.is_none() {
                list(&mut pool.waiting);
            }
        }
        let Some(key) = &entry.lane else { return };
        let lane = self.lanes.get_mut(key).expect("a lane exists while it has calls");
        add(&mut lane.calls, 1);
        let is_active = matches!(entry.state, State::Sent | State::Begun);
        add(&mut lane.active, is_active.into());
        if is_active || (entry.pool.is_some() && entry.state < State::Sent) {
            let busy = lane.busy.entry(entry.owner).or_default();
            add(busy, 1);
            if *busy == 0 {
                lane.busy.remove(&entry.owner);
            }
        }
        match entry.state {
            State::Waiting | State::Broken => _ = list(&mut lane.waiting),
            State::Sent => add(&mut lane.sent_bytes, entry.weight),
            State::Begun | State::Deferred => {}
        }
        if self.changed.back() != Some(key) {
            self.changed.push_back(key.clone());
        }
    }

    /// Sends everything that may be sent, and removes unused lanes and pools.
    fn settle(&mut self) {
        while let Some(key) = self.changed.pop_front().or_else(|| self.next_for_pools()) {
            self.advance(&key);
        }
    }

    /// Takes the next step of a lane.
    fn advance(&mut self, key: &Upid) {
        let Some(lane) = self.lanes.get_mut(key) else { return };
        match lane.phase {
            Phase::Locating => {}
            _ if lane.calls == 0 && lane.pools.is_empty() => drop(self.lanes.remove(key)),
            Phase::Open if self.abandoned.contains(key.id()) => {
                lane.phase = Phase::Stalled;
                self.changed.push_back(key.clone());
            }
            Phase::Stalled if lane.active > 0 => {}
            Phase::Stalled => {
                let route = Route { key: key.clone(), address: lane.address.clone() };
                let search = Search { route, earlier: lane.searches, broken: lane.broken.take() };
                (lane.phase, lane.searches) = (Phase::Locating, lane.searches.saturating_add(1));
                self.actions.push_back(Action::Locate(search));
            }
            Phase::Open => {
                let first = lane.waiting.first().copied();
                match first.filter(|first| self.may_send(*first, WINDOW).is_some()) {
                    Some(first) => self.send(first),
                    None => self.serve_pools(key),
                }
            }
        }
    }

    /// Returns the lane of a call if this is its oldest one, and it has sent less than `window` bytes ahead.
    fn may_send(&self, ticket: Ticket, window: usize) -> Option<&Lane> {
        let lane = &self.lanes[self.calls.get(&ticket)?.lane.as_ref()?];
        let is_next =
            lane.waiting.first() == Some(&ticket) && self.pool_before(lane, ticket).is_none();
        // However large a call is, a team's member may have one of them in its mailbox.
        let has_room = lane.sent_bytes < window || (window > WINDOW && lane.active == 1);
        let is_open = lane.phase == Phase::Open && !self.abandoned.contains(lane.address.id());
        (is_open && is_next && has_room).then_some(lane)
    }

    /// Sends a call, together with those of its group that can share the message.
    fn send(&mut self, first: Ticket) {
        let (mut sendings, mut node) = (Vec::new(), None);
        for ticket in [first].into_iter().chain(self.calls[&first].group.clone()) {
            let Some(lane) = self.may_send(ticket, TEAM_WINDOW) else { continue };
            let (to, follows) = (lane.address.clone(), lane.active > 0);
            if *node.get_or_insert(to.address()) == to.address()
                && let Some(entry) = self.remove(ticket)
            {
                sendings.push(Sending { call: entry.call.clone(), to, follows });
                self.insert(ticket, Entry { state: State::Sent, ..entry });
            }
        }
        self.actions.push_back(Action::Send(sendings));
    }
}
