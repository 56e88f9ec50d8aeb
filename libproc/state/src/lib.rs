//! Versioned variables that survive crashes, for the state of a distributed system.
//!
//! Fetch a [`Variable`] by name, change its value and store it. Storing fails if another client
//! stored the variable since it was fetched (optimistic concurrency). A [`Storage`] holds the
//! variables:
//!
//! | storage | use it for |
//! | --- | --- |
//! | [`MemoryStorage`] | tests, simulations and state that may be lost with the process |
//! | [`FileStorage`] | a single process on one machine: a transactional file |
//! | [`LogStorage`] | processes on many machines, without an external service: values of any size, all held in memory; one writer at a time |
//! | [`remote::RemoteStorage`] | processes on many machines that use variables held by another process, such as the master |
//! | [`zookeeper::ZooKeeperStorage`] | processes on many machines with a ZooKeeper ensemble; values below 1 MB |
//! | `PostgresStorage` of the crate `state-postgres` | more variables than fit into memory, and many writers |
//!
//! A [`Snapshot`] is a file with all variables of a storage as of one moment.
//!
//! All storages are linearizable: each operation takes effect at one instant between its call and
//! its response. `check` (feature `check`) verifies this for a recorded history.
//!
//! ```
//! use serde::{Deserialize, Serialize};
//! use state::{MemoryStorage, State};
//!
//! #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
//! struct Registry {
//!     agents: Vec<String>,
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), state::Error> {
//! let state = State::new(MemoryStorage::default());
//! let variable = state.fetch::<Registry>("registry").await?;
//! let mut registry = variable.value().cloned().unwrap_or_default();
//! registry.agents.push("10.0.0.1".to_owned());
//! let stale = variable.clone();
//! let stored = state.store(variable.mutate(registry.clone())).await?;
//! assert!(stored.is_some());
//! // A copy fetched before that is stale and is not stored.
//! assert!(state.store(stale.mutate(registry)).await?.is_none());
//! # Ok(())
//! # }
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

#[cfg(feature = "check")]
pub mod check;
mod encoded;
mod entry;
mod file;
pub mod grouping;
mod log;
mod memory;
mod owned;
mod reading;
pub mod remote;
mod snapshot;
mod storage;
mod variable;
#[cfg(feature = "zookeeper")]
pub mod zookeeper;

pub use encoded::Encoded;
pub use entry::{Entry, NAME_MAX, Version};
pub use file::FileStorage;
pub use log::{
    COMMIT_MAX, Cached, LogStorage, LogStorageOptions, Writing, is_of_variables,
    variables_of_stopped_log,
};
pub use memory::MemoryStorage;
pub use reading::{Extent, Page, Scan};
pub use snapshot::{Snapshot, SnapshotError, SnapshotInfo, SnapshotReader, SnapshotWriter};
pub use storage::{Change, Storage, StorageError};
pub use variable::{Error, State, Transaction, Variable};
