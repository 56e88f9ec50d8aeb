//! Tasks that may never end: which ones no booking waits for, and how much of the cluster their frameworks get.
//!
//! Frameworks without requests do not say how long their tasks run. Such a task is expected to end until it is twice as
//! old as the longest recent one of its role. A framework whose tasks do not end never returns what it has got, so it
//! only gets its present share of the cluster, whatever others have used in the past.

use super::{Task, UNKNOWN, Walk};
use crate::Allocator;
use crate::agents::AgentIndex;
use crate::ranking::Standing;
use crate::roles::ClientIndex;

/// Longest duration of a task that is learned, in milliseconds. Longer tasks are services that were stopped.
const DURATION_MAX_MS: u64 = 24 * 3_600_000;
/// Number of further ends after which the longest duration has fallen to about a third.
const MEMORY: u64 = 256;

impl Allocator {
    /// Learns the duration of a task of a framework without requests, which has ended.
    pub(crate) fn note_duration(&mut self, client: ClientIndex, started_ms: i64) {
        let (now_ms, owner) = (self.now_ms, self.frameworks.get(client.framework));
        let took_ms = (now_ms as i64).saturating_sub(started_ms).max(0) as u64;
        if owner.requests.is_none() && took_ms <= DURATION_MAX_MS {
            self.roles.demand_mut(client).ended_ms = Some(now_ms);
            let longest_ms = self.roles.longest_task_ms_mut(client.node);
            *longest_ms = took_ms.max(*longest_ms - *longest_ms / MEMORY);
        }
    }

    pub(super) fn has_nothing(&self, client: ClientIndex) -> bool {
        self.roles.standing(client).is_none_or(|it| it.used(&self.totals) == 0.0)
    }

    /// Returns the age up to which the tasks of a client without requests are expected to end, in milliseconds.
    pub(super) fn patience_ms(&self, client: ClientIndex) -> u64 {
        2 * self.roles.node(client.node).longest_task_ms
    }
}

impl Walk<'_> {
    /// Returns whether a request cannot wait for the end of a task.
    pub(super) fn lasts(&self, ask: usize, task: &Task) -> bool {
        task.ends_ms == UNKNOWN && {
            let owner = self.all.frameworks.get(task.client.framework);
            match self.overdue_ms(task) {
                Some(overdue_ms) => overdue_ms <= self.all.now_ms,
                // A scheduler that has requested nothing from this master may run services. Only gangs wait for it.
                None => owner.runs_services || !owner.runs_batch && !self.request(ask).tasks.gang,
            }
        }
    }

    /// Returns from when a task of a framework without requests is no longer expected to end. `None`: its framework
    /// sends requests.
    fn overdue_ms(&self, task: &Task) -> Option<u64> {
        let owner = self.all.frameworks.get(task.client.framework);
        let is_silent = owner.requests.is_none() && !owner.runs_batch && !owner.runs_services;
        let overdue_ms =
            || task.detail.started_ms.saturating_add_unsigned(self.all.patience_ms(task.client));
        is_silent.then(|| overdue_ms().max(0) as u64)
    }

    /// Plans a round for when the first task on some agents is no longer expected to end, so that no booking waits for
    /// it longer.
    pub(super) fn watch_ends(&mut self, agents: impl Iterator<Item = AgentIndex>) {
        let tasks = agents.flat_map(|agent| self.tasks_on(agent));
        let tasks = tasks.filter(|it| it.ends_ms == UNKNOWN && it.id().is_some());
        let times = tasks.filter_map(|it| self.overdue_ms(it)).filter(|it| *it > self.all.now_ms);
        if let Some(first_ms) = times.min() {
            self.wake(first_ms + super::bookings::SEARCH_MS);
        }
    }

    /// Returns whether a request competes for room: its framework is known to have tasks, and nothing but room keeps
    /// them waiting.
    pub(super) fn is_rival(&self, ask: usize) -> bool {
        let request = self.request(ask);
        !request.is_tentative()
            && !self.changes.asks[ask].memo.is_hopeless()
            && self.changes.ledger.within_limit(&request.top).allow(&request.need)
    }

    /// Limits the implied requests of frameworks whose tasks do not end to their shares.
    pub(super) fn limit_lasting(&mut self) {
        let (all, mut rivals) = (self.all, None);
        for ask in 0..self.changes.asks.len() {
            let client = self.changes.asks[ask].client;
            let ended_ms = || all.roles.demand(client).and_then(|it| it.ended_ms);
            let is_recent = |ended_ms| all.now_ms <= ended_ms + all.patience_ms(client);
            let has_ends = || ended_ms().is_some_and(is_recent);
            if self.request(ask).implied.is_none() || has_ends() {
                continue;
            }
            let rivals = rivals.get_or_insert_with(|| {
                let asks = (0..self.changes.asks.len()).filter(|it| self.is_rival(*it));
                let mut clients: Vec<_> = asks.map(|it| self.changes.asks[it].client).collect();
                clients.dedup();
                clients
            });
            let each = self.changes.asks[ask].need.share_of(&self.changes.total);
            let Some(due) = self.still_due(client, rivals) else { continue };
            let due = due.max(each * f64::from(self.guaranteed(ask)));
            // The last task is granted if that comes closer to the share, and the first one in any case.
            let tasks = ((due / each).round() as u32).max(all.has_nothing(client).into());
            let ask = &mut self.changes.asks[ask];
            (ask.left, ask.most_share) = (ask.left.min(tasks), Some(due));
        }
    }

    /// Returns the part of the cluster that a client can get until it has its share, at each level of the tree of roles
    /// at which it has rivals. `None`: it has none.
    fn still_due(&self, client: ClientIndex, rivals: &[ClientIndex]) -> Option<f64> {
        let all = self.all;
        let mut pairs: Vec<_> =
            rivals.iter().filter_map(|it| all.roles.rivals(client, *it)).collect();
        pairs.sort_unstable_by_key(|pair| pair.map(|it| std::ptr::from_ref(it).addr()));
        pairs.dedup_by(|one, other| std::ptr::eq(one[1], other[1]));
        let free = 1.0 - all.roles.root().subtree.used(&all.totals);
        let weight = |it: &Standing| it.weight.thousandths() as f64;
        let levels = pairs.chunk_by(|one, other| std::ptr::eq(one[0], other[0])).map(|level| {
            let (own, members) = (level[0][0], level.iter().map(|pair| pair[1]));
            // Integers, so that the sum does not depend on the order.
            let used: u64 = members.clone().map(|it| (it.used(&all.totals) * 1e9) as u64).sum();
            let weights = weight(own) + members.map(weight).sum::<f64>();
            let pool = free + own.used(&all.totals) + used as f64 / 1e9;
            pool * weight(own) / weights - own.used(&all.totals)
        });
        levels.reduce(f64::min)
    }

    /// Returns the clients that are not offered the rest of an agent: their tasks do not end, they have their shares,
    /// and a waiting request could run there later.
    pub(crate) fn barred_on(&self, agent: AgentIndex) -> Vec<ClientIndex> {
        let asks = &self.changes.asks;
        let is_full = |ask: &usize| {
            let (ask, request) = (&asks[*ask], self.request(*ask));
            let has_share = |due| 2.0 * due < ask.need.share_of(&self.changes.total);
            request.implied.is_some() && ask.most_share.is_some_and(has_share)
        };
        let mut full: Vec<_> = (0..asks.len()).filter(is_full).map(|it| asks[it].client).collect();
        let waits = |it: usize| asks[it].left > 0 && !full.contains(&asks[it].client);
        let is_wanted = || {
            (0..asks.len()).any(|it| waits(it) && self.is_rival(it) && self.could_run(it, agent))
        };
        if !full.is_empty() && !is_wanted() {
            full.clear();
        }
        full
    }
}
