//! The fair order of requests.
//!
//! Requests within the guarantee of their role come first. Then the order descends the tree of roles, frameworks and
//! accounts, each time to the lowest standing: the present share, plus three times its average over the last hours,
//! divided by the weight. Within a role, urgent requests come first and preemptible ones last. Within an account, the
//! list of the framework counts.

use std::cmp::Reverse;
use std::collections::HashMap;

use types::Priority;

use super::Implied;
use super::walk::{Ask, Walk};
use crate::Allocator;
use crate::ranking::Standing;
use crate::roles::{ClientIndex, NodeIndex};
use crate::schedule::milliseconds;
use crate::share::Weight;

/// Weight of the past share, as a multiple of that of the present one.
const PAST: f64 = 3.0;
/// Minimum time between two updates of the past shares, in milliseconds.
const REMEMBER_MS: u64 = 1_000;
/// Position of the root in [`Order::groups`].
const ROOT: usize = 0;

/// A competitor at some level of the tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Who<'a> {
    /// A role with those below it.
    Role(NodeIndex),
    /// The frameworks of a role, which compete with the roles below it.
    Own(NodeIndex),
    Client(ClientIndex),
    Account(ClientIndex, Option<&'a str>),
}

/// Position of each group.
type Known<'a> = HashMap<Who<'a>, usize>;

/// Sort key of a group among its siblings: class of its first request, standing, age of that request, position of the
/// group.
type Key = (u8, u64, i64, usize);

#[derive(Debug, Default)]
struct Group {
    parent: usize,
    /// True if priorities order the group among its siblings.
    is_in_role: bool,
    standing: f64,
    weight: f64,
    /// Groups below it that have requests, the first one last.
    children: Vec<Key>,
    /// Requests of an account, the first one last.
    asks: Vec<usize>,
    /// Position in the list of its parent. `None`: it has no requests.
    key: Option<Key>,
}

/// The requests that have not had their last turn in a walk.
#[derive(Debug, Default)]
pub(crate) struct Order {
    /// Parents come before their children.
    groups: Vec<Group>,
    /// Account of each request.
    accounts: Vec<usize>,
}

impl Order {
    /// Returns whether the walk has not needed an order yet.
    pub(super) fn is_unused(&self) -> bool {
        self.groups.is_empty()
    }

    /// Returns the first request.
    pub(super) fn first(&self) -> Option<usize> {
        self.first_below(ROOT)
    }

    fn first_below(&self, mut group: usize) -> Option<usize> {
        while let Some((.., child)) = self.groups.get(group)?.children.last() {
            group = *child;
        }
        self.groups[group].asks.last().copied()
    }

    /// Returns the requests in the account of a request, the first one first.
    pub(super) fn account_of(&self, ask: usize) -> impl Iterator<Item = usize> {
        self.groups[self.accounts[ask]].asks.iter().rev().copied()
    }

    /// Returns a number for the account of a request.
    pub(super) fn account(&self, ask: usize) -> usize {
        self.accounts[ask]
    }

    /// Returns whether a request competes with those of other accounts.
    pub(super) fn has_rivals(&self, ask: usize) -> bool {
        let parent = |group: &usize| (*group != ROOT).then(|| self.groups[*group].parent);
        let mut path = std::iter::successors(Some(self.accounts[ask]), parent);
        path.any(|group| self.groups[group].children.len() > 1)
    }
}

impl Walk<'_> {
    /// Orders all requests. Their bookings, and what the walk has given them, count for their standings.
    pub(super) fn begin_order(&mut self) {
        let mut groups = vec![Group::default()];
        let mut known = Known::with_capacity(self.changes.asks.len());
        let mut accounts = Vec::with_capacity(self.changes.asks.len());
        for (number, ask) in self.changes.asks.iter().enumerate() {
            let account = self.request(number).tasks.account.as_deref();
            let who = Who::Account(ask.client, account);
            let account = self.all.group_of(who, &mut groups, &mut known);
            groups[account].asks.push(number);
            accounts.push(account);
        }
        let asks = &self.changes.asks;
        for group in &mut groups {
            group.asks.retain(|ask| asks[*ask].left > 0);
            group.asks.sort_unstable_by_key(|ask| (asks[*ask].priority, Reverse(*ask)));
        }
        self.changes.order = Order { groups, accounts };
        for ask in 0..self.changes.asks.len() {
            let Ask { booked, offered, .. } = &self.changes.asks[ask];
            self.raise(ask, booked + offered.values().sum::<u32>());
        }
        for group in (ROOT + 1..self.changes.order.groups.len()).rev() {
            self.relist(group);
        }
    }

    /// Counts tasks of a request for the standings of its groups, and removes it if none is left.
    pub(super) fn charge(&mut self, ask: usize, tasks: u32) {
        if self.changes.order.is_unused() {
            return;
        }
        self.raise(ask, tasks);
        if self.changes.asks[ask].left == 0 { self.pass(ask) } else { self.reorder(ask) }
    }

    /// Returns whether a request has further turns.
    pub(super) fn has_turns(&self, ask: usize) -> bool {
        self.changes.order.is_unused() || self.changes.order.account_of(ask).any(|it| it == ask)
    }

    /// Removes a request from the order.
    pub(super) fn pass(&mut self, ask: usize) {
        let order = &mut self.changes.order;
        let asks = &mut order.groups[order.accounts[ask]].asks;
        if let Some(place) = asks.iter().rposition(|it| *it == ask) {
            asks.remove(place);
        }
        self.reorder(ask);
    }

    /// Gives a request further turns.
    pub(super) fn requeue(&mut self, ask: usize) {
        let super::Changes { order, asks, .. } = &mut *self.changes;
        let Some(account) = order.accounts.get(ask) else { return };
        let own = &mut order.groups[*account].asks;
        let key = |ask: &usize| (asks[*ask].priority, Reverse(*ask));
        if let Err(place) = own.binary_search_by_key(&key(&ask), key) {
            own.insert(place, ask);
        }
        self.reorder(ask);
    }

    /// Returns whether the owner of a task has a higher standing than a request, at the level where they compete.
    /// Bookings do not count.
    pub(super) fn stands_higher(&self, task: &super::Task, ask: usize) -> bool {
        let of = |name: &Option<String>| self.all.standing_of_account(task.client, name.as_deref());
        let by_account = || of(&task.detail.account) - of(&self.request(ask).tasks.account);
        self.lead(task.client, 0.0, ask).unwrap_or_else(by_account) > 0.0
    }

    /// Returns whether a framework without requests that is assumed to have more tasks has a higher standing than a
    /// request.
    pub(super) fn is_below_implied(&self, ask: usize) -> bool {
        let asks = &self.changes.asks;
        let others = (0..asks.len()).filter(|it| self.request(*it).implied == Some(Implied::Tasks));
        others.filter_map(|it| self.lead(asks[it].client, 0.0, ask)).any(|lead| lead > 0.0)
    }

    /// Returns by how much the standing of a client, without a part of its share, exceeds that of a request, at the
    /// level where they compete. `None`: it is the request's own client.
    pub(super) fn lead(&self, client: ClientIndex, without: f64, ask: usize) -> Option<f64> {
        let [theirs, own] = self.all.roles.rivals(client, self.changes.asks[ask].client)?;
        let without = without * 1_000.0 / theirs.weight.thousandths() as f64;
        Some(self.all.standing(theirs) - without - self.all.standing(own))
    }

    fn raise(&mut self, ask: usize, tasks: u32) {
        let share = self.changes.asks[ask].need.times(tasks).share_of(&self.changes.total);
        raise(&mut self.changes.order.groups, self.changes.order.accounts[ask], share);
    }

    fn reorder(&mut self, ask: usize) {
        let mut group = self.changes.order.accounts[ask];
        while group != ROOT {
            self.relist(group);
            group = self.changes.order.groups[group].parent;
        }
    }

    /// Updates the position of a group among its siblings.
    fn relist(&mut self, number: usize) {
        let order = &self.changes.order;
        let Group { parent, is_in_role, standing, key: before, .. } = order.groups[number];
        let key = order.first_below(number).map(|first| {
            let Ask { priority, memo, .. } = &self.changes.asks[first];
            let class = match priority {
                // Whatever they got first would be stopped again at once.
                Priority::Low if self.is_scavenger(&self.request(first).top) => 2,
                _ if parent == ROOT => u8::from(!self.is_guaranteed(first)),
                Priority::Normal if is_in_role => 1,
                Priority::Low if is_in_role => 2,
                _ => 0,
            };
            // The bits of positive numbers are ordered as these are.
            (class, standing.to_bits(), memo.since_ms, number)
        });
        if key == before {
            return;
        }
        let groups = &mut self.changes.order.groups;
        groups[number].key = key;
        let siblings = &mut groups[parent].children;
        if let Some(before) = before {
            siblings.remove(siblings.partition_point(|it| *it > before));
        }
        if let Some(key) = key {
            siblings.insert(siblings.partition_point(|it| *it > key), key);
        }
    }
}

impl Allocator {
    /// Returns the position of a group, adding it and those above it if necessary.
    fn group_of<'a>(&self, who: Who<'a>, groups: &mut Vec<Group>, known: &mut Known<'a>) -> usize {
        if let Some(group) = known.get(&who) {
            return *group;
        }
        let of = |it: &Standing| (self.standing(it), it.weight);
        let (parent, standing) = match who {
            Who::Role(node) => match self.roles.node(node).parent {
                Some(parent) => (Who::Role(parent), Some(of(&self.roles.node(node).subtree))),
                None => return ROOT,
            },
            Who::Own(node) => (Who::Role(node), Some(of(&self.roles.node(node).own))),
            Who::Client(client) => (Who::Own(client.node), self.roles.standing(client).map(of)),
            Who::Account(client, name) => {
                (Who::Client(client), Some((self.standing_of_account(client, name), Weight::ONE)))
            }
        };
        let (standing, weight) = standing.unwrap_or_default();
        let weight = weight.thousandths() as f64 / 1_000.0;
        let parent = self.group_of(parent, groups, known);
        let is_in_role = matches!(who, Who::Client(_) | Who::Account(..));
        groups.push(Group { parent, is_in_role, standing, weight, ..Group::default() });
        known.insert(who, groups.len() - 1);
        groups.len() - 1
    }

    fn standing(&self, of: &Standing) -> f64 {
        (of.used(&self.totals) + PAST * of.past) * 1_000.0 / of.weight.thousandths() as f64
    }

    fn standing_of_account(&self, client: ClientIndex, name: Option<&str>) -> f64 {
        let account = self.roles.account(client, name);
        account.map_or(0.0, |it| it.used.share_of(self.totals.amounts()) + PAST * it.past)
    }

    /// Advances the clock, and the past shares. Call it before allocations change: they were constant since the last
    /// call.
    pub(crate) fn advance(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        let elapsed_ms = now_ms.saturating_sub(self.line.remembered_ms);
        let half_life_ms = milliseconds(self.options.share_memory);
        if elapsed_ms < REMEMBER_MS || half_life_ms == 0 {
            return;
        }
        self.line.remembered_ms = now_ms;
        self.roles.remember(kept(elapsed_ms, half_life_ms), &self.totals);
    }
}

/// Adds a share to the standings of a group and of those above it.
fn raise(groups: &mut [Group], mut group: usize, share: f64) {
    while group != ROOT {
        let Group { standing, weight, parent, .. } = &mut groups[group];
        (*standing, group) = ((*standing + share / *weight).max(0.0), *parent);
    }
}

/// Returns the part of an average that remains after some time. `powf` would not have the same result on every machine.
fn kept(elapsed_ms: u64, half_life_ms: u64) -> f64 {
    const SQUARINGS: u32 = 16;
    let exponent = std::f64::consts::LN_2 * elapsed_ms as f64 / half_life_ms as f64;
    let root = (1.0 - exponent / f64::from(1 << SQUARINGS)).max(0.0);
    (0..SQUARINGS).fold(root, |it, _| it * it)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn average_halves_in_each_half_life() {
        for (elapsed_ms, expected) in [(0, 1.0), (1_000, 0.5), (3_000, 0.125), (u64::MAX, 0.0)] {
            assert!((kept(elapsed_ms, 1_000) - expected).abs() < 1e-4, "{elapsed_ms}");
        }
    }
}
