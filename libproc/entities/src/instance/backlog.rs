//! The output and the handlers of an entity that wait until its changes are stored.

use std::collections::VecDeque;

use delivery::RequestId;
use libproc::Context;
use small_code::SortedMap;

use crate::instance::entity::Entity;
use crate::instance::once::Asker;
use crate::instance::shell::Shell;
use crate::instance::waits::open_posts::WorkToken;
use crate::instance::writing::Held;

type Begin<A> = Box<dyn FnOnce(&mut Shell<A>, Option<WorkToken>, &mut Context<Shell<A>>) + Send>;

/// An `async` handler that waits for the store.
pub(crate) struct Queued<A: Entity> {
    /// The work of the post or reminder that has led to it. `None`: it has another cause.
    pub(crate) work: Option<WorkToken>,
    pub(crate) begin: Begin<A>,
}

pub(crate) struct Backlog<A: Entity> {
    /// Replies and messages, each with the length of the journal that must be stored first.
    held: VecDeque<(u64, Held<A>)>,
    /// `async` handlers that have not begun.
    queued: VecDeque<Queued<A>>,
    /// The askers of requests whose replies were promised for later.
    askers: SortedMap<u128, Vec<Asker>>,
}

impl<A: Entity> Backlog<A> {
    pub(crate) fn new() -> Backlog<A> {
        Backlog { held: VecDeque::new(), queued: VecDeque::new(), askers: SortedMap::new() }
    }

    pub(crate) fn hold(&mut self, length: u64, act: Held<A>) {
        self.held.push_back((length, act));
    }

    pub(crate) fn held_count(&self) -> usize {
        self.held.len()
    }

    /// Returns the next action that can run now that this length of the journal is stored.
    pub(crate) fn release(&mut self, stored: u64) -> Option<Held<A>> {
        self.held.pop_front_if(|(length, _)| *length <= stored).map(|(_, act)| act)
    }

    /// Keeps only the first `count` actions, as far as they are within this length of the journal.
    pub(crate) fn undo(&mut self, count: usize, length: u64) {
        self.held.truncate(count);
        self.held.retain(|(after, _)| *after <= length);
    }

    pub(crate) fn take_held(&mut self) -> VecDeque<(u64, Held<A>)> {
        std::mem::take(&mut self.held)
    }

    pub(crate) fn queue(&mut self, handler: Queued<A>) {
        self.queued.push_back(handler);
    }

    pub(crate) fn queued(&self) -> &VecDeque<Queued<A>> {
        &self.queued
    }

    pub(crate) fn next_queued(&mut self) -> Option<Queued<A>> {
        self.queued.pop_front()
    }

    pub(crate) fn add_asker(&mut self, request: RequestId, asker: Asker) {
        self.askers.entry(request.to_bits()).or_default().push(asker);
    }

    pub(crate) fn has_askers(&self, request: RequestId) -> bool {
        self.askers.contains_key(&request.to_bits())
    }

    pub(crate) fn has_any_askers(&self) -> bool {
        !self.askers.is_empty()
    }

    pub(crate) fn take_all_askers(&mut self) -> impl Iterator<Item = Asker> + use<A> {
        std::mem::take(&mut self.askers).into_values().flatten()
    }

    pub(crate) fn take_askers(&mut self, request: RequestId) -> Vec<Asker> {
        self.askers.remove(&request.to_bits()).unwrap_or_default()
    }
}
