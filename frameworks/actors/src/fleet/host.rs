//! A host: a task on an agent that runs actors.

use std::time::Duration;

use small_code::{SortedMap, SortedSet};
use types::{Offer, Resources};

use super::ActorNumber;

/// Number of a host within its program. Never reused.
pub type HostNumber = u64;

#[derive(Debug)]
pub(super) struct Host {
    /// The fields of the offer that constraints refer to.
    pub(super) place: Offer,
    pub(super) total: Resources,
    pub(super) free: Resources,
    pub(super) phase: Phase,
    /// When its task was launched.
    pub(super) since: Duration,
    pub(super) actors: SortedSet<ActorNumber>,
    /// Stopped actors whose method has not returned, with the resources that they still hold.
    pub(super) abandoned: SortedMap<ActorNumber, Resources>,
    /// When its last actor ended.
    pub(super) idle_since: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The task was launched, and the host has not registered yet.
    ToCome,
    Up,
    /// The host does not respond. It has certainly ended at this time.
    Silent(Duration),
    /// The host was told to end.
    Leaving,
}

impl Host {
    pub(super) fn new(offer: &Offer, total: Resources, now: Duration) -> Host {
        let place = Offer { resources: Resources::new(), ..offer.clone() };
        Host {
            place,
            free: total.clone(),
            total,
            phase: Phase::ToCome,
            since: now,
            actors: SortedSet::new(),
            abandoned: SortedMap::new(),
            idle_since: now,
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.phase == Phase::Up
    }

    pub(super) fn is_to_come(&self) -> bool {
        self.phase == Phase::ToCome
    }

    /// Returns whether actors may be assigned to it.
    pub(super) fn is_of_use(&self) -> bool {
        matches!(self.phase, Phase::ToCome | Phase::Up)
    }

    pub(super) fn enter(&mut self, actor: ActorNumber, need: &Resources) {
        self.free = &self.free - need;
        self.actors.insert(actor);
    }

    pub(super) fn leave(&mut self, actor: ActorNumber, need: &Resources, now: Duration) {
        if self.actors.remove(&actor) {
            self.free += need;
            self.idle_since = now;
        }
    }
}
