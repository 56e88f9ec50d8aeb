//! A node with a storage whose commits a test can delay.

use std::sync::Arc;

use entities::Store;
use futures_util::future::{BoxFuture, FutureExt as _};
use libproc::{AskError, Node};
use state::{Change, Entry, MemoryStorage, Storage, StorageError};
use tokio::sync::watch;

/// How commits of accounts are handled.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Gate {
    Open,
    /// Commits wait until the gate opens.
    Shut,
    /// All commits wait until the gate opens, also those of leases.
    Lost,
    /// Commits are applied, but reported as having an unknown outcome.
    Silent,
}

/// A storage whose commits can be delayed.
struct Gated {
    storage: MemoryStorage,
    gate: watch::Receiver<Gate>,
}

impl Storage for Gated {
    fn get(&self, name: &str) -> BoxFuture<'static, Result<Option<Entry>, StorageError>> {
        self.storage.get(name)
    }
    fn names(&self) -> BoxFuture<'static, Result<Vec<String>, StorageError>> {
        self.storage.names()
    }
    fn commit(&self, changes: Vec<Change>) -> BoxFuture<'static, Result<bool, StorageError>> {
        let (storage, mut gate) = (self.storage.clone(), self.gate.clone());
        let is_lease = changes[0].name().starts_with("leases/");
        async move {
            let is_open = |gate: &Gate| match gate {
                Gate::Open | Gate::Silent => true,
                Gate::Shut => is_lease,
                Gate::Lost => false,
            };
            gate.wait_for(is_open).await.unwrap();
            let committed = storage.commit(changes).await;
            match *gate.borrow() {
                Gate::Silent if !is_lease => {
                    Err(StorageError::Unknown(Arc::new(AskError::Timeout)))
                }
                _ => committed,
            }
        }
        .boxed()
    }
}

/// Runs a test with a paused clock, which advances to the next timer when all tasks are idle.
pub(crate) fn run(test: impl AsyncFnOnce(Node, Store, watch::Sender<Gate>, MemoryStorage)) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .unwrap();
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let node = Node::bind("127.0.0.1:0").await.unwrap();
        let (set, gate) = watch::channel(Gate::Open);
        let storage = MemoryStorage::default();
        let gated = Gated { storage: storage.clone(), gate };
        let store = Store::with(&node, gated);
        test(node.clone(), store, set, storage).await;
        node.shutdown().await;
    });
}
