//! Reports the changes of entities to the processes that follow their kind.

use std::collections::HashMap;
use std::sync::Arc;

use libproc::prelude::*;
use parking_lot::Mutex;
use tokio::sync::watch;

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

/// Notifies the watchers of each escaped key.
pub(crate) type Keys = Arc<Mutex<HashMap<String, watch::Sender<()>>>>;

/// The watched keys of each kind. A kind has a follower from its first watcher on.
#[derive(Default)]
pub(crate) struct Watched(pub(crate) Mutex<HashMap<&'static str, Keys>>);
