//! Finds handlers that change the state without storing it.
//!
//! That encodes the state twice more. So builds without debug assertions only check methods with `&self`, and only if
//! their state has interior mutability.

use crate::instance::entity::Entity;

/// Maximum size of a state that debug builds compare for every handler, in bytes.
const STATE_MAX: usize = 16 << 10;

#[derive(Default)]
pub(crate) struct Audit {
    /// The state after the last stored change of the current handler. `None`: the handler is not checked.
    expected: Option<Vec<u8>>,
    /// True if the state was too large once, or could not be encoded.
    is_off: bool,
    /// True if the state has no interior mutability, and has not changed since that was found.
    is_frozen: bool,
}

impl Audit {
    /// Called before a handler.
    pub(crate) fn begin<A: Entity>(&mut self, state: &A) {
        // Entities that store nothing have events without data, and change their state directly.
        let is_stored = size_of::<A::Event>() > 0 || A::METHODS.is_some();
        if cfg!(debug_assertions) && is_stored && !self.is_off {
            let encoded = rmp_serde::to_vec_named(state).ok();
            self.expected = encoded.filter(|encoded| encoded.len() <= STATE_MAX);
            self.is_off = self.expected.is_none();
        }
    }

    /// Called before a method with `&self`.
    pub(crate) fn begin_read<A: Entity>(&mut self, state: &A) {
        if self.is_frozen || self.expected.is_some() {
            return;
        }
        self.is_frozen = !A::HAS_CELL && !values::has_interior_mutability(state);
        if !self.is_frozen {
            self.expected = rmp_serde::to_vec_named(state).ok();
        }
    }

    /// Called after a change that is stored.
    pub(crate) fn accept<A: Entity>(&mut self, state: &A) {
        self.is_frozen = false;
        if self.expected.take().is_some() {
            self.begin(state);
        }
    }

    /// Called before an event is applied.
    ///
    /// # Panics
    /// If the state has changed in another way.
    pub(crate) fn check<A: Entity>(&self, state: &A) {
        let Some(expected) = &self.expected else { return };
        let advice = match A::METHODS {
            Some(_) => "change it in a method with `&mut self`",
            None => "change it with `scope.keep`",
        };
        assert!(
            rmp_serde::to_vec_named(state).is_ok_and(|found| found == *expected),
            "a handler has changed the state of `{}`, and the next start would lose that: {advice}, or mark the field \
             with `#[serde(skip)]`",
            A::KIND
        );
    }

    /// Called after a handler. Like [`check`](Audit::check).
    pub(crate) fn finish<A: Entity>(&mut self, state: &A) {
        self.check(state);
        self.cancel();
    }

    /// Ends the check of a handler whose state no longer matters.
    pub(crate) fn cancel(&mut self) {
        self.expected = None;
    }
}
