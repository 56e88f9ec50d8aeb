//! The registrar: applies operations to the registry, and reports when they are stored.
//!
//! A registry in memory is lost with the master. Otherwise `writer` stores changes as [`State`](state::State),
//! many at once, and `recovery` reads the registry when a master starts. A new master first writes a new epoch,
//! on which all changes depend. So an earlier master that does not know of it cannot change anything.

mod recovery;
mod writer;

use std::future::Future;
use std::time::Duration;

use libproc::metrics::Timer;

use crate::registry::{Operation, Registry, RegistryError};

pub use recovery::RecoveryError;
pub(crate) use recovery::{Recovered, recover};
pub(crate) use writer::Writer;

/// Result of an operation.
pub(crate) type StoreResult = Result<(), RegistrarError>;

/// The reason why an operation was not stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum RegistrarError {
    /// The registry rejects the operation. Nothing has changed.
    #[error("the registry rejected the operation")]
    Refused(#[from] RegistryError),
    /// The registry could not be written, or another master leads. This master ends.
    #[error("the registry could not be stored")]
    NotStored,
}

/// Applies operations to the registry, in order.
#[derive(Debug)]
pub(crate) struct Registrar {
    registry: Registry,
    /// `None`: the registry is in memory only.
    writer: Option<Writer>,
    is_new: bool,
}

impl Registrar {
    /// Creates a registry in memory.
    pub(crate) fn in_memory(limits: crate::registry::RegistryLimits) -> Self {
        Self { registry: Registry::new(limits), writer: None, is_new: false }
    }

    /// Continues with a stored registry.
    pub(crate) fn stored(recovered: Recovered) -> Self {
        Self {
            registry: recovered.registry,
            writer: Some(recovered.writer),
            is_new: recovered.is_new,
        }
    }

    /// Returns whether this is the first master with its stored registry.
    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the registry, including changes that are not stored yet.
    pub(crate) fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Returns whether the registry survives the master.
    pub(crate) fn is_stored(&self) -> bool {
        self.writer.is_some()
    }

    /// Returns the storage of the registry, which also has the states of schedulers. `None`: it is in memory only.
    pub(crate) fn state(&self) -> Option<&state::State> {
        self.writer.as_ref().map(|writer| &writer.state)
    }

    /// Starts storing changes, and records the duration of each write. Calls `failed` if one fails.
    pub(crate) fn begin(&mut self, took: Timer, failed: impl FnOnce() + Send + 'static) {
        if let Some(writer) = &mut self.writer {
            writer.begin(took, failed);
        }
    }

    /// Returns the time that reading the registry has taken.
    pub(crate) fn fetch_took(&self) -> Duration {
        self.writer.as_ref().map_or(Duration::ZERO, Writer::fetch_took)
    }

    /// Returns the number of operations that are not stored yet.
    pub(crate) fn queued(&self) -> usize {
        self.writer.as_ref().map_or(0, Writer::queued)
    }

    /// Returns the size of the stored registry in bytes. It is 0 if the registry is in memory only.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.writer.as_ref().map_or(0, Writer::stored_bytes)
    }

    /// Applies an operation. The result is available when the change is stored.
    pub(crate) fn apply(
        &mut self,
        operation: Operation,
    ) -> impl Future<Output = StoreResult> + Send + use<> {
        let applied = self.registry.apply(operation);
        // This must happen now: operations are stored in the order of the calls.
        let stored = applied.map(|edits| {
            let writer = self.writer.as_ref();
            let writer = writer.filter(|writer| !edits.is_empty() || writer.is_busy());
            writer.map(|writer| writer.store(edits))
        });
        async move {
            match stored? {
                None => Ok(()),
                // The writer ends only with the master.
                Some(stored) => stored.await.unwrap_or(Err(RegistrarError::NotStored)),
            }
        }
    }
}
