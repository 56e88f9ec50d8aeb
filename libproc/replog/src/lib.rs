//! A replicated log: an appended entry is stored durably by a majority of replicas, and all readers
//! see the entries in the same order.
//!
//! The protocol is implemented by the crate `paxos`, which performs no I/O. This crate adds
//! [storage](store), network and timers, and runs each replica as a process of libproc.
//!
//! ```
//! use libproc::Node;
//! use paxos::{NodeId, Position};
//! use replog::{Log, LogOptions, Place, store::MemoryDisk};
//!
//! # libproc::run_alone(async {
//! let node = Node::bind("127.0.0.1:0").await?;
//! let alone = [(NodeId(1), node.address())].into();
//! let disk = Place::Disk(std::sync::Arc::new(MemoryDisk::new()));
//! let log = Log::open(&node, LogOptions::new("example", NodeId(1), alone, disk)).await.unwrap();
//!
//! let mut writer = log.writer();
//! writer.start().await.unwrap();
//! let position = writer.append("hello").await.unwrap();
//!
//! let reader = log.reader();
//! let read = reader.read(position, position).await.unwrap();
//! assert_eq!(read[0].data, "hello");
//! node.shutdown().await;
//! # Ok(())
//! # }).unwrap();
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod codec;
mod error;
mod log;
mod loss;
mod network;
mod options;
mod protocol;
mod reader;
mod replica;
mod stopped;
pub mod store;
mod writer;

pub use error::{LogError, Refused};
pub use log::Log;
pub use loss::{Consent, Loss, MemberState, OtherMember, Verdict};
pub use options::{BrokenDisk, LogOptions, NAME, Place, UNKNOWN_ADDRESS, cluster_of};
pub use protocol::{
    Appended, Bounds, Entries, Leadership, Reconfiguration, ReplicaStatus, Replication, Started,
    WriterId,
};
pub use reader::{Follower, Reader};
pub use stopped::StoppedLog;
pub use writer::Writer;

/// Types of the protocol that appear in the API of a log.
pub use paxos::{
    Ballot, ClusterId, Epoch, Member, Millis, NodeId, Position, Quorums, Span, Status,
};
