//! The actor types of a program. Every host registers them, and starts actors by the name of their
//! kind.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use durable::hosting::EntityKinds;
use libproc::{Node, SpawnOnError, Spawnable, Upid};

/// The kinds of a program.
#[derive(Clone, Default)]
pub(crate) struct Kinds {
    actors: BTreeMap<&'static str, Kind>,
    pub(crate) entities: EntityKinds,
}

#[derive(Clone, Copy)]
struct Kind {
    offer: fn(&Node),
    spawn: fn(&Node, &str, &[u8], usize) -> Result<Upid, SpawnOnError>,
}

impl Kinds {
    pub(crate) fn add<A: Spawnable>(&mut self) {
        let (offer, spawn) = (Node::offer::<A>, spawn::<A>);
        self.actors.insert(A::KIND, Kind { offer, spawn });
    }

    pub(crate) fn has_actors(&self) -> bool {
        !self.actors.is_empty()
    }

    pub(crate) fn has(&self, kind: &str) -> bool {
        self.actors.contains_key(kind)
    }

    /// Registers all kinds on a node, so that the program and actors on other nodes can start them
    /// there.
    pub(crate) fn offer(&self, node: &Node) {
        self.actors.values().for_each(|kind| (kind.offer)(node));
    }

    /// Creates an actor from encoded arguments, and pins it to a thread of the node.
    pub(crate) fn spawn(
        &self,
        node: &Node,
        kind: &str,
        id: &str,
        args: &[u8],
        thread: usize,
    ) -> Result<Upid, SpawnOnError> {
        let unknown = || SpawnOnError::UnknownKind(kind.to_owned());
        (self.actors.get(kind).ok_or_else(unknown)?.spawn)(node, id, args, thread)
    }
}

fn spawn<A: Spawnable>(
    node: &Node,
    id: &str,
    args: &[u8],
    thread: usize,
) -> Result<Upid, SpawnOnError> {
    let invalid = |_| SpawnOnError::BadArgs(A::KIND.to_owned());
    let args: A::Args = libproc::decode(args).map_err(invalid)?;
    let actor = catch_unwind(AssertUnwindSafe(|| A::from_args(args))).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        SpawnOnError::Crashed(text.unwrap_or("no message").to_owned())
    })?;
    Ok(node.spawn_pinned(id, thread, || actor)?.upid().clone())
}
