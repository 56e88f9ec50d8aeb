//! Keeps the stored homes in line with the disks of the agents.
//!
//! The stored state can be older than the disks, and disks can be copied. So volumes that no home accounts for are
//! stored as *found*, and their slot does not start until a user has chosen: see `choice.rs`.

use std::collections::{BTreeMap, HashSet};

use sdk::Calls;
use small_code::SortedMap;
use types::{AgentId, Resource};

use super::listing::{Listing, Presence};
use super::{Fate, Home, Slots};
use crate::path::PathId;
use crate::scheduler::ServiceScheduler;
use crate::scheduler::service::variable;

/// Time for which a deleted home is remembered, in milliseconds. The master stops listing a volume before its agent has
/// confirmed the deletion, and lists it again if the agent has missed the request.
const DELETED_MS: u64 = 10 * 60_000;

/// Stores a home that no slot uses, under a name that begins with `base` and that `homes` does not have yet.
fn insert(homes: &mut SortedMap<String, Home>, base: &str, home: Home, calls: &mut Calls) {
    let mut name = format!("{base}-{}", home.mark);
    while homes.contains_key(&name) {
        name.push_str("-copy");
    }
    calls.store(&name, &home);
    homes.insert(name, home);
}

impl Slots {
    /// Returns all homes with the names of their variables, also found ones.
    pub(super) fn records(&self) -> impl Iterator<Item = (&String, &Home)> {
        self.homes.iter().chain(&self.found)
    }

    /// Returns the found homes of a slot.
    pub(super) fn found_for(&self, app: &PathId, slot: u32) -> Vec<(&String, &Home)> {
        let found = self.found.iter();
        let found = found.filter(|(_, it)| it.app == *app && it.slot == slot);
        found.collect()
    }

    /// Stores a home. One that its slot uses replaces the present one.
    pub(super) fn put(&mut self, home: Home, calls: &mut Calls) {
        let name = variable::slot(&home.app, home.slot);
        if home.fate != Fate::Kept {
            return insert(&mut self.homes, &name, home, calls);
        }
        calls.store(&name, &home);
        self.homes.insert(name, home);
    }

    /// Removes the home that a variable stores.
    pub(super) fn take(&mut self, name: &str, calls: &mut Calls) -> Option<Home> {
        let home = self.homes.remove(name);
        let home = home.or_else(|| self.found.remove(name))?;
        self.deleted_ms.remove(name);
        calls.expunge(name);
        Some(home)
    }

    /// Stores the home of a variable as abandoned or deleted.
    pub(super) fn retire(&mut self, name: &str, fate: Fate, calls: &mut Calls) {
        if let Some(home) = self.take(name, calls) {
            self.put(Home { fate, ..home }, calls);
        }
    }

    /// Lets homes follow their disks to new agents, unless the new agent may have a known copy instead.
    fn follow(&mut self, listing: &Listing<'_>, calls: &mut Calls) {
        let moved = self.records().filter_map(|(name, home)| {
            let copies = || self.records().filter(|(_, it)| it.is_copy_of(home));
            if let Some(agent) = listing.namesake(home) {
                let here = copies().filter(|(_, it)| it.hostname == home.hostname);
                return (here.count() == 1).then(|| (name.clone(), agent));
            }
            let agent = listing.successor(home)?;
            (copies().count() == 1).then(|| (name.clone(), agent))
        });
        for (name, agent) in moved.collect::<Vec<_>>() {
            if let Some(home) = self.homes.get_mut(&name).or(self.found.get_mut(&name)) {
                home.agent_id.clone_from(&agent.agent_id);
                home.hostname.clone_from(&agent.hostname);
                calls.store(name, &*home);
            }
        }
    }

    /// Forgets homes that no longer exist. `kept`: variables of those that their apps still need, even if their data is
    /// lost.
    fn prune(&mut self, listing: &Listing<'_>, kept: &HashSet<String>, calls: &mut Calls) {
        let now_ms = calls.steady_ms();
        let (mut over, mut emptied, mut deleted_ms) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (name, home) in self.records() {
            let is_found = self.found.contains_key(name);
            let original = self.home(&home.app, home.slot);
            let original = original.filter(|it| home.fate != Fate::Kept && it.is_copy_of(home));
            let is_recorded = is_found && {
                let mut homes = self.homes.values();
                homes.any(|it| it.is_copy_of(home) && it.agent_id == home.agent_id)
            };
            let is_over = match (listing.presence(home), home.fate) {
                _ if is_recorded => true, // a snapshot was restored since it was found
                (Presence::Nothing, Fate::Kept) => !kept.contains(name),
                (Presence::Nothing, Fate::Abandoned) => true,
                (Presence::Nothing, Fate::Deleted) => {
                    let since_ms = self.deleted_ms.get(name).copied().unwrap_or(now_ms);
                    deleted_ms.insert(name.clone(), since_ms);
                    now_ms >= since_ms + DELETED_MS
                }
                (Presence::Reservations, _) if is_found => {
                    emptied.push(name.clone());
                    false
                }
                (Presence::Unlisted, _) if home.volumes.is_empty() => !kept.contains(name),
                // An operator has removed the machine with the copy.
                (Presence::Unlisted, _) => {
                    original.is_some_and(|it| listing.presence(it) == Presence::Volumes)
                }
                (Presence::Volumes | Presence::Reservations | Presence::Away, _) => false,
            };
            if is_over {
                over.push(name.clone());
            }
        }
        self.deleted_ms = deleted_ms;
        for name in over {
            self.take(&name, calls);
        }
        for name in emptied {
            self.retire(&name, Fate::Abandoned, calls); // releases the reservations
        }
    }
}

impl ServiceScheduler {
    /// Compares the stored homes with those that agents have.
    pub(super) fn compare_homes(&mut self, listing: &Listing<'_>, calls: &mut Calls) {
        self.slots.follow(listing, calls);
        let is_kept = |home: &Home| match home.volumes.is_empty() {
            true => self.is_in_use(home),
            false => self.services.contains_key(&home.app),
        };
        let kept = self.slots.homes.iter().filter(|(_, home)| is_kept(home));
        let kept = kept.map(|(name, _)| name.clone()).collect();
        self.slots.prune(listing, &kept, calls);
        let known = self.slots.records().map(|(_, home)| home);
        let is_named = |agent_id: &AgentId, volume: &Resource| {
            let mut named = self.named.with_id(volume.persistence_id().unwrap_or_default()).iter();
            named.any(|it| it.agent_id == *agent_id)
        };
        for home in listing.unknown(&self.slot_role(), known, is_named) {
            let base = variable::found(&home.app, home.slot);
            insert(&mut self.slots.found, &base, home, calls);
        }
        self.hand_over_named(calls);
    }
}
