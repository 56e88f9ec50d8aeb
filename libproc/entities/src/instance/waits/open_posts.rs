//! Posts whose handlers have returned without storing anything, and still wait for an ask, a future or a timer.
//!
//! Such a post stays in the store, so that the next instance handles it if this one ends. It is removed together
//! with the first change that its own work stores, or when that work is over. Performs no I/O.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use crate::forms::post::StoredPost;

/// Maximum number of open posts of an entity. Less than a page, so that each page has other posts.
const OPEN_MAX: usize = 32;

/// Held by each ask, future and `async` handler that a post or a reminder has started. Keeps that post or reminder
/// open.
#[derive(Clone, Default)]
pub(crate) struct WorkToken(Arc<()>);

/// Weak [`WorkToken`] of a timer. It keeps the post open only while its reply is missing, because an entity may have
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
    /// Returns `None` if the post has no other work and is closed.
    pub(crate) fn begin(self) -> Option<WorkToken> {
        self.0.upgrade().map(WorkToken)
    }
}

pub(crate) struct OpenPost {
    pub(crate) stored: Box<StoredPost>,
    pub(crate) work: WorkToken,
    /// True until a handler with `as answer` has replied.
    pub(crate) owes_reply: bool,
    /// True if the handler continues in [`Scope::run_async`](crate::Scope::run_async).
    pub(crate) runs_async: bool,
}

impl OpenPost {
    pub(crate) fn has_work(&self) -> bool {
        self.work.is_in_progress() || (self.owes_reply && Arc::weak_count(&self.work.0) > 0)
    }
}

#[derive(Default)]
pub(crate) struct OpenPosts {
    open: Vec<OpenPost>,
    /// Names of the open posts, and of closed ones that a page may still contain.
    known: BTreeSet<String>,
    /// Names of closed posts whose removal is stored.
    removed: Vec<String>,
}

impl OpenPosts {
    pub(crate) fn open(&mut self, post: OpenPost) {
        self.known.insert(post.stored.name.clone());
        self.open.push(post);
    }

    /// Returns true if this instance has begun the post with this name.
    pub(crate) fn knows(&self, name: &str) -> bool {
        self.known.contains(name)
    }

    /// Returns true if the post with this name is open.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.open.iter().any(|post| post.stored.name == name)
    }

    /// Returns true if later posts must wait.
    pub(crate) fn blocks_inbox(&self) -> bool {
        self.open.len() >= OPEN_MAX || self.open.iter().any(|it| it.owes_reply || it.runs_async)
    }

    pub(crate) fn replied(&mut self, name: &str) {
        let posts = self.open.iter_mut().filter(|it| it.stored.name == name);
        posts.for_each(|post| post.owes_reply = false);
    }

    /// Closes the post that this work belongs to, if it is still open.
    pub(crate) fn close(&mut self, work: &WorkToken) -> Option<Box<StoredPost>> {
        self.close_if(|post| post.work.is_same(work))
    }

    /// Returns true if the post that this work belongs to is open, and has no reply yet.
    pub(crate) fn owes_reply(&self, work: &WorkToken) -> bool {
        let mut posts = self.open.iter();
        posts.any(|it| it.owes_reply && it.work.is_same(work))
    }

    /// Closes a post whose work is over.
    pub(crate) fn close_completed(&mut self) -> Option<Box<StoredPost>> {
        self.close_if(|post| !post.has_work())
    }

    fn close_if(&mut self, is_closed: impl Fn(&OpenPost) -> bool) -> Option<Box<StoredPost>> {
        let position = self.open.iter().position(is_closed)?;
        Some(self.open.remove(position).stored)
    }

    /// Called when the removal of a closed post is stored.
    pub(crate) fn removed(&mut self, name: String) {
        self.removed.push(name);
    }

    /// Called before a page is read, which cannot contain the posts that were removed until now.
    pub(crate) fn begin_page(&mut self) {
        for name in self.removed.drain(..) {
            self.known.remove(&name);
        }
    }
}
