//! Letters whose handlers have returned without storing anything, and still wait for an ask, a future or a timer.
//!
//! Such a letter stays in the store, so that the next instance handles it if this one ends. It is removed together
//! with the first change that its own work stores, or when that work is over. Performs no I/O.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use crate::mail::Posted;

/// Maximum number of open letters of an entity. Less than a page, so that each page has other letters.
const OPEN_MAX: usize = 32;

/// Held by each ask, future and `async` handler that a letter or a reminder has started. Keeps that letter or reminder
/// open.
#[derive(Clone, Default)]
pub(crate) struct WorkToken(Arc<()>);

/// Weak [`WorkToken`] of a timer. It keeps the letter open only while its reply is missing, because an entity may have
/// any number of long timers.
pub(crate) struct TimerToken(Weak<()>);

impl WorkToken {
    /// Returns true if an ask, a future or an `async` handler holds this token too.
    pub(crate) fn is_in_progress(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub(crate) fn is_same(&self, other: &WorkToken) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) fn for_timer(&self) -> TimerToken {
        TimerToken(Arc::downgrade(&self.0))
    }
}

impl TimerToken {
    /// Returns `None` if the letter has no other work and is closed.
    pub(crate) fn begin(self) -> Option<WorkToken> {
        self.0.upgrade().map(WorkToken)
    }
}

pub(crate) struct OpenLetter {
    pub(crate) posted: Box<Posted>,
    pub(crate) work: WorkToken,
    /// True until a handler with `as answer` has replied.
    pub(crate) owes_reply: bool,
    /// True if the handler continues in [`Scope::run_async`](crate::Scope::run_async).
    pub(crate) runs_async: bool,
}

impl OpenLetter {
    pub(crate) fn has_work(&self) -> bool {
        self.work.is_in_progress() || (self.owes_reply && Arc::weak_count(&self.work.0) > 0)
    }
}

#[derive(Default)]
pub(crate) struct OpenLetters {
    open: Vec<OpenLetter>,
    /// Names of the open letters, and of closed ones that a page may still contain.
    known: BTreeSet<String>,
    /// Names of closed letters whose removal is stored.
    removed: Vec<String>,
}

impl OpenLetters {
    pub(crate) fn open(&mut self, letter: OpenLetter) {
        self.known.insert(letter.posted.name.clone());
        self.open.push(letter);
    }

    /// Returns true if this instance has begun the letter with this name.
    pub(crate) fn knows(&self, name: &str) -> bool {
        self.known.contains(name)
    }

    /// Returns true if the letter with this name is open.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.open.iter().any(|letter| letter.posted.name == name)
    }

    /// Returns true if later letters must wait.
    pub(crate) fn blocks_mail(&self) -> bool {
        self.open.len() >= OPEN_MAX || self.open.iter().any(|it| it.owes_reply || it.runs_async)
    }

    pub(crate) fn replied(&mut self, name: &str) {
        let letters = self.open.iter_mut().filter(|it| it.posted.name == name);
        letters.for_each(|letter| letter.owes_reply = false);
    }

    /// Closes the letter that this work belongs to, if it is still open.
    pub(crate) fn close(&mut self, work: &WorkToken) -> Option<Box<Posted>> {
        self.close_if(|letter| letter.work.is_same(work))
    }

    /// Returns true if the letter that this work belongs to is open, and has no reply yet.
    pub(crate) fn owes_reply(&self, work: &WorkToken) -> bool {
        let mut letters = self.open.iter();
        letters.any(|it| it.owes_reply && it.work.is_same(work))
    }

    /// Closes a letter whose work is over.
    pub(crate) fn close_completed(&mut self) -> Option<Box<Posted>> {
        self.close_if(|letter| !letter.has_work())
    }

    fn close_if(&mut self, is_closed: impl Fn(&OpenLetter) -> bool) -> Option<Box<Posted>> {
        let position = self.open.iter().position(is_closed)?;
        Some(self.open.remove(position).posted)
    }

    /// Called when the removal of a closed letter is stored.
    pub(crate) fn removed(&mut self, name: String) {
        self.removed.push(name);
    }

    /// Called before a page is read, which cannot contain the letters that were removed until now.
    pub(crate) fn begin_page(&mut self) {
        for name in self.removed.drain(..) {
            self.known.remove(&name);
        }
    }
}
