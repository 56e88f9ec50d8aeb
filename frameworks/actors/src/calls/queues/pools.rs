//! Assigns the calls for any member of a team to idle members.

use std::collections::BTreeSet;

use libproc::Upid;

use super::{Action, Entry, Lane, Queues, Repeat, Route, Ticket};
use crate::error::SpawnError;

/// Identifies a set of members.
pub(crate) type PoolId = u64;

/// Exists while it has unfinished calls.
#[derive(Default)]
pub(super) struct Pool {
    /// The keys of the members that have not ended.
    members: Vec<Upid>,
    /// The calls without a member.
    pub(super) waiting: BTreeSet<Ticket>,
    /// Number of all its calls.
    pub(super) calls: usize,
    /// Includes all idle members.
    idle: BTreeSet<Upid>,
    /// Members whose own next call waits for older calls of this pool, by its ticket.
    blocked: BTreeSet<(Ticket, Upid)>,
    /// Position of the member at which the next search for an idle one begins.
    turn: usize,
}

impl<T: Clone> Queues<T> {
    /// Like [`add`](Queues::add), for one of the `members`, of which there must be some. Callers with different values
    /// of `spread` begin with different members.
    pub(in crate::calls) fn add_for_any(
        &mut self,
        (id, members, spread): (PoolId, &dyn Fn() -> Vec<Route>, usize),
        (bytes, repeat): (usize, Repeat),
        make: impl Fn(Ticket) -> T,
    ) -> T {
        let ticket = self.next;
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
            Entry { pool: Some(id), ..Entry::new(call.clone(), (bytes, 1), repeat) },
        );
        self.settle();
        call
    }

    pub(super) fn oldest_in_pools(&self, lane: &Lane) -> Option<(Ticket, PoolId)> {
        lane.pools.iter().filter_map(|id| Some((*self.pools[id].waiting.first()?, *id))).min()
    }

    /// Gives an open lane the oldest call of its pools if it is idle. Called if it cannot send a call of its own.
    pub(super) fn serve_pools(&mut self, key: &Upid) {
        let lane = &self.lanes[key];
        let is_idle = lane.active == 0 && lane.pooled == 0;
        match (self.oldest_in_pools(lane), lane.waiting.first()) {
            (Some((ticket, _)), _) if is_idle => {
                if let Some(entry) = self.remove(ticket) {
                    self.insert(ticket, Entry { lane: Some(key.clone()), ..entry });
                }
            }
            (Some((ticket, id)), Some(own)) if ticket < *own => {
                self.pools.entry(id).or_default().blocked.insert((*own, key.clone()));
            }
            (None, _) if is_idle => {
                for id in &lane.pools {
                    self.pools.entry(*id).or_default().idle.insert(key.clone());
                }
            }
            _ => {}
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
        self.idle.take(&key)
    }
}
