//! Assigns the calls for any member of a team to idle members.

use libproc::Upid;
use small_code::SortedSet;

use super::{Action, Entry, Lane, Owner, Queues, Repeat, Route, State, Ticket};
use crate::error::SpawnError;

/// The hash of the members, and the caller. Each caller has its own pool, so it does not matter which share a process.
pub(super) type PoolId = (u64, Owner);

/// Exists while it has unfinished calls.
#[derive(Default)]
pub(super) struct Pool {
    /// The keys of the members that have not ended.
    members: Vec<Upid>,
    /// The calls without a member.
    pub(super) waiting: SortedSet<Ticket>,
    /// Number of all its calls.
    pub(super) calls: usize,
    /// Includes all idle members.
    idle: SortedSet<Upid>,
    /// Members whose own next call waits for older calls of this pool, by its ticket.
    blocked: SortedSet<(Ticket, Upid)>,
    /// Position of the member at which the next search for an idle one begins.
    turn: usize,
}

impl<T: Clone> Queues<T> {
    /// Like [`add`](Queues::add), for one of the `members`, of which there must be some. Callers with different values
    /// of `spread` begin with different members.
    pub(in crate::calls) fn add_for_any(
        &mut self,
        (team, members, spread): (u64, &dyn Fn() -> Vec<Route>, usize),
        (bytes, repeat, owner): (usize, Repeat, Owner),
        make: impl Fn(Ticket) -> T,
    ) -> T {
        let (ticket, id) = (self.next, (team, owner));
        self.next += 1;
        if self.pools.get(&id).is_none_or(|pool| pool.members.is_empty()) {
            let routes = members();
            routes.iter().for_each(|route| self.lane_of(route).pools.push(id));
            let pool = self.pools.entry(id).or_default();
            pool.members = routes.into_iter().map(|route| route.key).collect();
            pool.idle.extend(pool.members.iter().cloned());
            pool.turn = spread + ticket as usize;
        }
        let call = make(ticket);
        self.insert(
            ticket,
            Entry { pool: Some(id), ..Entry::new(call.clone(), (bytes, 1), repeat, owner) },
        );
        self.settle();
        call
    }

    /// Returns a pool of the lane in which an older call of the same caller waits.
    pub(super) fn pool_before(&self, lane: &Lane, ticket: Ticket) -> Option<PoolId> {
        let mut own =
            lane.pools.iter().copied().filter(|(_, owner)| *owner == self.calls[&ticket].owner);
        own.find(|id| self.pools[id].waiting.first().is_some_and(|oldest| *oldest < ticket))
    }

    /// Gives an open lane the oldest call of the pools for which it is idle. Called if it cannot send a call of its
    /// own.
    pub(super) fn serve_pools(&mut self, key: &Upid) {
        let lane = &self.lanes[key];
        let first = lane.waiting.first().copied();
        if let Some((first, id)) =
            first.and_then(|first| Some((first, self.pool_before(lane, first)?)))
        {
            self.pools.entry(id).or_default().blocked.insert((first, key.clone()));
        }
        let mut oldest = first;
        for id in lane.pools.iter().filter(|(_, owner)| !lane.busy.contains_key(owner)) {
            let pool = self.pools.entry(*id).or_default();
            match pool.waiting.first() {
                Some(ticket) => oldest = oldest.into_iter().chain([*ticket]).min(),
                None => _ = pool.idle.insert(key.clone()),
            }
        }
        if let Some(ticket) = oldest.filter(|_| oldest != first)
            && let Some(entry) = self.remove(ticket)
        {
            self.insert(ticket, Entry { lane: Some(key.clone()), ..entry });
        }
    }

    /// Returns a lane that may be able to continue because a pool has changed. Removes the pools without calls.
    pub(super) fn next_for_pools(&mut self) -> Option<Upid> {
        for (id, pool) in self.pools.extract_if(.., |_, pool| pool.calls == 0) {
            for key in pool.members {
                self.lanes
                    .entry(key.clone())
                    .and_modify(|lane| lane.pools.retain(|other| *other != id));
                self.changed.push_back(key);
            }
        }
        self.changed.pop_front().or_else(|| self.pools.values_mut().find_map(Pool::next_lane))
    }

    /// Gives the calls of a lost member to others, because it still waits for its restart.
    pub(in crate::calls) fn return_to_pools(&mut self, key: &Upid) {
        for ticket in self.lanes.get(key).map(|lane| lane.waiting.clone()).unwrap_or_default() {
            if self.has_members(self.calls[&ticket].pool)
                && let Some(entry) = self.remove(ticket)
            {
                self.insert(ticket, Entry { state: State::Waiting, lane: None, ..entry });
            }
        }
        self.settle();
    }

    /// Removes a member that has ended. The calls of a pool fail with `error` if it was the last one.
    pub(super) fn leave_pools(&mut self, key: &Upid, error: &SpawnError) {
        let ids = self.lanes.get_mut(key).map(|lane| std::mem::take(&mut lane.pools));
        for id in ids.unwrap_or_default() {
            let pool = self.pools.entry(id).or_default();
            pool.members.retain(|member| member != key);
            if pool.members.is_empty() {
                for ticket in pool.waiting.clone() {
                    let entry = self.remove(ticket);
                    self.actions.extend(entry.map(|entry| Action::Fail(entry.call, error.clone())));
                }
            }
        }
    }

    /// Returns true if a call that has not reached its member can go to another one.
    pub(super) fn has_members(&self, id: Option<PoolId>) -> bool {
        id.is_some_and(|id| !self.pools[&id].members.is_empty())
    }
}

impl Pool {
    fn next_lane(&mut self) -> Option<Upid> {
        let oldest = self.waiting.first();
        if self.blocked.first().is_some_and(|(own, _)| oldest.is_none_or(|oldest| own < oldest)) {
            return self.blocked.pop_first().map(|(_, key)| key);
        }
        oldest?;
        let start = &self.members[self.turn.checked_rem(self.members.len())?];
        let key = self.idle.range(start..).chain(&self.idle).next()?.clone();
        self.turn += 1;
        self.idle.remove(&key).then_some(key)
    }
}
