//! `cx.cluster()`: tells a spawned actor which program it belongs to, and which of its starts it is.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use libproc::{AsyncContext, Context, Node, Process, Upid};

use crate::directory::Directory;
use crate::fleet::Parent;
use crate::kinds::Kinds;

thread_local! {
    /// The spawned actors of this thread, which they never leave.
    static ACTORS: RefCell<BTreeMap<Upid, (Parent, Weak<Kinds>)>> = const { RefCell::new(BTreeMap::new()) };
}

/// Records an actor of this thread, before its first turn.
pub(crate) fn register(upid: &Upid, parent: Parent, kinds: &Arc<Kinds>) {
    ACTORS.with_borrow_mut(|actors| actors.insert(upid.clone(), (parent, Arc::downgrade(kinds))));
}

/// Forgets an actor of this thread that has ended.
pub(crate) fn forget(upid: &Upid) {
    ACTORS.with_borrow_mut(|actors| actors.remove(upid));
}

/// Adds [`cluster`](ContextExt::cluster) to the contexts of actors.
pub trait ContextExt {
    /// Returns a handle with which this actor calls and spawns others. The actors that it spawns are its children: they
    /// are stopped when it ends or restarts.
    fn cluster(&self) -> Directory;
}

impl<A: Process> ContextExt for Context<A> {
    fn cluster(&self) -> Directory {
        directory(self.node(), self.upid())
    }
}

impl<A: Process> ContextExt for AsyncContext<A> {
    fn cluster(&self) -> Directory {
        directory(self.node(), self.upid())
    }
}

fn directory(node: &Node, upid: &Upid) -> Directory {
    let (parent, kinds) = ACTORS.with_borrow(|actors| actors.get(upid).cloned()).unzip();
    Directory::of(node).owned_by(parent, kinds.and_then(|kinds| kinds.upgrade()))
}
