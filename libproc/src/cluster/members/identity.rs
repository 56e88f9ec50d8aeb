//! Identities that distinguish members in the gossip protocol.

use std::net::SocketAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::info::MemberInfo;
use crate::env;

/// A member with its generation.
///
/// Identities are equal if address and generation are equal, because other information changes only
/// with the generation. Only these two fields are encoded; a [`MemberRecord`] contains all of them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) address: SocketAddr,
    /// Increases when the member restarts, rejoins or changes its information. The initial value
    /// comes from the clock, so that a restarted node has a higher generation.
    pub(crate) generation: u64,
    /// Information about the member. `None` unless it was received in a card.
    #[serde(skip)]
    pub(crate) says: Option<Arc<PublishedInfo>>,
}

/// Information that a member publishes about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PublishedInfo {
    /// Incarnation of the node.
    pub(crate) incarnation: u64,
    pub(crate) info: MemberInfo,
    /// True if the member is leaving, so that it does not count as lost.
    pub(crate) leaves: bool,
    /// True if the member accepts packets as urgent messages.
    #[serde(default)]
    pub(crate) urgent: bool,
}

/// An identity with its published information, as encoded.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MemberRecord {
    pub(crate) identity: Identity,
    pub(crate) says: Arc<PublishedInfo>,
}

/// Maximum accepted generation. Leaves room for higher ones.
pub(crate) const GENERATION_MAX: u64 = 1 << 53;

impl Identity {
    /// Creates an identity of which only the address is known.
    pub(crate) fn unknown(address: SocketAddr) -> Identity {
        Identity { address, generation: 0, says: None }
    }

    /// Returns the next generation of this member with new information.
    pub(crate) fn with_info(&self, says: PublishedInfo) -> Identity {
        self.at_least(self.generation + 1, Arc::new(says))
    }

    fn at_least(&self, generation: u64, says: Arc<PublishedInfo>) -> Identity {
        Identity {
            address: self.address,
            generation: generation.max(env::unix_ms()).min(GENERATION_MAX),
            says: Some(says),
        }
    }

    /// Returns a generation of this member that is higher than its own and `generation`.
    pub(crate) fn after(&self, generation: u64) -> Option<Identity> {
        let says = self.says.clone()?;
        Some(self.at_least(generation.max(self.generation) + 1, says))
    }

    pub(crate) fn leaves(&self) -> bool {
        self.says.as_ref().is_some_and(|says| says.leaves)
    }
}

impl PartialEq for Identity {
    fn eq(&self, other: &Identity) -> bool {
        (self.address, self.generation) == (other.address, other.generation)
    }
}

impl Eq for Identity {}

impl foca::Identity for Identity {
    type Addr = SocketAddr;

    fn renew(&self) -> Option<Identity> {
        self.after(self.generation)
    }

    fn addr(&self) -> SocketAddr {
        self.address
    }

    fn win_addr_conflict(&self, adversary: &Identity) -> bool {
        self.generation > adversary.generation
    }
}

impl MemberRecord {
    /// Returns `None` if only the address of the member is known.
    pub(crate) fn of(identity: &Identity) -> Option<MemberRecord> {
        Some(MemberRecord { identity: identity.clone(), says: identity.says.clone()? })
    }

    /// Returns the identity if its values are valid.
    pub(crate) fn checked(self) -> Option<Identity> {
        let MemberRecord { mut identity, says } = self;
        identity.says = Some(says);
        (identity.is_possible() && identity.says.as_ref().is_some_and(|s| s.info.is_valid()))
            .then_some(identity)
    }
}

impl Identity {
    /// Returns true if the address could belong to a node and the generation is within limits.
    pub(crate) fn is_possible(&self) -> bool {
        let ip = self.address.ip();
        self.generation <= GENERATION_MAX
            && self.address.port() != 0
            && !ip.is_unspecified()
            && !ip.is_multicast()
    }
}
