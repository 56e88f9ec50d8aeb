//! Messages between replicas, and from clients to replicas.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use libproc::prelude::*;
use paxos::{Ballot, ClusterId, Envelope, Epoch, Member, NodeId, Position, Quorums, Span, Status};
use serde::{Deserialize, Serialize};

use crate::error::Refused;
use crate::loss::{Consent, Loss};

protocol! {
    /// Messages to a replica, from other replicas and from clients.
    pub protocol Replication {
        /// Carries a message of the consensus protocol.
        message Told { envelope: Envelope };
        /// Announces addresses of replicas that the receiver may not know.
        message Introduced { cluster: ClusterId, book: BTreeMap<NodeId, SocketAddr> };
        /// Sets the address of another replica. If it `is_pinned`, messages in the name of that replica from other
        /// addresses are ignored.
        message SetAddress { node: NodeId, address: SocketAddr, is_pinned: bool } -> ();
        /// Replaces the current writer. With `campaign`, a replica that is not the leader first
        /// tries to get elected if there is no leader.
        message StartWriting { campaign: bool } -> Result<Started, Refused>;
        /// Appends data and returns its position.
        message Append { writer: WriterId, data: Bytes } -> Result<Position, Refused>;
        /// Removes all entries before `to`. Returns the position of the truncation entry.
        message Truncate { writer: WriterId, to: Position } -> Result<Position, Refused>;
        /// Returns the chosen entries from `from` to `to`, as many as fit into a message.
        message ReadEntries { from: Position, to: Position } -> Result<Entries, Refused>;
        /// Waits until this replica knows chosen entries after `known`.
        message AwaitMore { known: Position } -> Position;
        /// Returns the bounds of the log at the time of the call, once this replica has all entries
        /// up to its end.
        message AskEnd {} -> Result<Bounds, Refused>;
        /// Waits until the leadership differs from `known`.
        message AwaitLeader { known: Option<Leadership> } -> Leadership;
        /// Returns the status of the replica.
        message Look {} -> ReplicaStatus;
        /// Hands over the leadership to the most up-to-date follower. No effect if the replica is
        /// not the leader.
        message Resign {} -> ();
        /// Changes the members or quorums. Replies when the change has taken effect.
        message Reconfigure { change: Reconfiguration } -> Result<(), Refused>;
        /// Asks the other members for their status. Declares them lost and continues the log from
        /// this replica if `consent` allows it.
        message ContinueAlone { consent: Consent } -> Result<Loss, Refused>;
    }
}

/// Identifies a writer. Valid until another writer starts or the leader changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriterId {
    /// Ballot of the leader.
    pub ballot: Ballot,
    /// Number of the writer under this leader.
    pub number: u64,
}

/// Reply to a client that became the writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Started {
    /// Id of the writer.
    pub writer: WriterId,
    /// Last position that others may have written. New entries get higher positions.
    pub end: Position,
}

/// An appended entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Appended {
    /// Position of the entry. Positions increase but have gaps, because the log also contains
    /// internal entries.
    pub position: Position,
    /// The appended data.
    pub data: Bytes,
}

/// Entries from a range of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entries {
    /// The appended entries, in order.
    pub appended: Vec<Appended>,
    /// Position at which to continue reading. All appended entries before it are included.
    pub next: Position,
}

/// First and last position of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// First position that was not truncated.
    pub begin: Position,
    /// Last position with an entry. Lower than `begin` if the log is empty.
    pub end: Position,
}

/// The leadership as known by a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leadership {
    /// Id of the leader. `None`: no leader is known.
    pub leader: Option<NodeId>,
    /// Address of the leader. `None`: unknown.
    pub address: Option<SocketAddr>,
    /// Ballot of the leader. `None` unless this replica is the leader.
    pub leading: Option<Ballot>,
}

/// Status of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// Id of the log.
    pub cluster: ClusterId,
    /// Id of the replica and of its current life.
    pub member: Member,
    /// Whether the replica votes, and if not, why.
    pub status: Status,
    /// The leadership as known by this replica.
    pub leadership: Leadership,
    /// First position that was not truncated.
    pub begin: Position,
    /// Last position up to which all entries are known to be chosen.
    pub commit: Position,
    /// Last position with an accepted entry.
    pub end: Position,
    /// Number of the current configuration.
    pub epoch: Epoch,
    /// Voting members.
    pub members: Vec<Member>,
    /// Known addresses of replicas.
    pub book: BTreeMap<NodeId, SocketAddr>,
    /// Positions whose entries were lost and not recovered yet.
    pub damaged: Vec<Span>,
    /// True if the disk is full. Appends are rejected.
    pub full: bool,
    /// Number of records waiting to be written to disk.
    pub unwritten: u64,
    /// Duration of the slowest write to disk during the last minute, in milliseconds. `None`: the replica
    /// is of an earlier version.
    #[serde(default)]
    pub slowest_write_ms: Option<u64>,
}

/// A change of the members or quorums.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reconfiguration {
    /// Adds a member. It must be running.
    Add {
        /// Id of the new member.
        node: NodeId,
        /// Address of the new member.
        address: SocketAddr,
    },
    /// Removes a member.
    Remove {
        /// Id of the member.
        node: NodeId,
    },
    /// Replaces a member by another one.
    Replace {
        /// Id of the member to remove.
        old: NodeId,
        /// Id of the new member. It must be running.
        new: NodeId,
        /// Address of the new member.
        address: SocketAddr,
    },
    /// Changes the sizes of the quorums.
    Quorums(Quorums),
}
