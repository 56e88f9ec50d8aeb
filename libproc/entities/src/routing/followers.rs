//! Reports the changes of entities to the processes that follow their kind.

use std::any::TypeId;
use std::collections::HashMap;
use std::sync::{Arc, Weak};

use libproc::prelude::*;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::forms::stored_state::StoredState;

protocol! {
    /// Messages from entities to those who follow their kind.
    pub(crate) protocol Following {
        /// The entity with this key has stored events, or was deleted.
        message Stored { key: String };
    }
}

/// Returns the name of the group of processes that follow a kind.
pub(crate) fn followers(kind: &str) -> String {
    [kind, ".followers"].concat()
}

/// Reports that an entity has stored events.
pub(crate) fn report(node: &Node, kind: &str, key: &str) {
    let followers = node.group::<Following>(&followers(kind));
    for follower in followers {
        let key = key.to_owned();
        node.tell(&follower, Stored { key });
    }
}

/// A stored state, or the reason why this program would misread it. A large state is freed to make room for others.
pub(crate) type Latest = Result<Weak<StoredState>, String>;

/// Connects the watchers of an entity to their common reader, which ends when this is dropped.
pub(crate) struct Feed {
    /// Number of requests for a read. Each report and each new watcher adds one.
    pub(crate) requested: watch::Sender<u64>,
    /// Value of `requested` before the last successful read began.
    pub(crate) served: watch::Receiver<u64>,
    pub(crate) latest: watch::Receiver<Latest>,
}

impl Feed {
    pub(crate) fn request_read(&self) {
        self.requested.send_modify(|requests| *requests += 1);
    }
}

/// The feed of each escaped key.
pub(crate) type Keys = Arc<Mutex<HashMap<String, Weak<Feed>>>>;

/// The follower and the watched keys of each type of entities, from its first watcher on.
#[derive(Default)]
pub(crate) struct Watched(pub(crate) Mutex<HashMap<TypeId, (Pid<Following>, Keys)>>);
