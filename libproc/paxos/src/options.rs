//! Timeouts and limits of a replica, with their defaults.

use crate::Millis;
use serde::{Deserialize, Serialize};

/// Timeouts and limits. Use the same values for all replicas of a log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Options {
    /// Interval between heartbeats of a leader.
    pub heartbeat_ms: Millis,
    /// Time without a heartbeat after which a follower starts an election. A leader steps down
    /// after 75 % of this time without replies from a quorum, or later if followers were slow
    /// recently. Should be several heartbeat intervals, so that a lost message does not cause an
    /// election.
    pub election_ms: Millis,
    /// Maximum random addition to `election_ms`, so that not all followers become candidates at
    /// once.
    pub jitter_ms: Millis,
    /// Minimum time after which an unconfirmed entry or request is sent again.
    pub resend_ms: Millis,
    /// Maximum number of entries that are proposed but not chosen yet.
    pub window: u64,
    /// Maximum size of these entries in bytes. A single larger entry is allowed.
    pub window_bytes: usize,
    /// Maximum number of requests waiting for the window. Further ones are rejected as busy.
    pub queue: usize,
    /// Maximum size of the data in an append, in bytes.
    pub append_bytes: usize,
    /// Maximum distance from the last chosen position at which a replica accepts entries. Bounds
    /// the size of a promise.
    pub ahead: u64,
    /// Maximum size in bytes of accepted entries that are not known to be chosen. The next entry is
    /// always accepted.
    pub ahead_bytes: usize,
    /// Number of chosen entries kept in memory, for followers that lag slightly.
    pub keep: u64,
    /// Maximum size of these entries in bytes.
    pub keep_bytes: usize,
    /// Maximum number of entries in a reply to a replica that catches up.
    pub fetch: u64,
    /// Maximum size of these entries in bytes. A single larger entry is allowed.
    pub fetch_bytes: usize,
    /// Time after which a change of members is given up if the new members have not caught up.
    pub change_ms: Millis,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            heartbeat_ms: Millis(100),
            election_ms: Millis(500),
            jitter_ms: Millis(300),
            resend_ms: Millis(200),
            window: 64,
            window_bytes: 4 << 20,
            queue: 65_536,
            append_bytes: 4 << 20,
            ahead: 256,
            ahead_bytes: 8 << 20,
            keep: 1_024,
            keep_bytes: 8 << 20,
            fetch: 4_096,
            fetch_bytes: 4 << 20,
            change_ms: Millis(5_000),
        }
    }
}

/// Maximum number of members. Votes are stored as bits of a 32-bit number.
pub const MEMBERS_MAX: usize = 31;

/// Maximum number of non-voting replicas that receive heartbeats.
pub(crate) const LEARNERS_MAX: usize = 16;

/// Maximum number of pending reads per replica.
pub(crate) const READS_MAX: usize = 65_536;
