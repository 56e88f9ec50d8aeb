//! Ballots: numbers that identify a proposer and determine which one prevails.

use crate::{Incarnation, NodeId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A ballot number. Ordered by round, node and incarnation. Unique, since it contains the proposer
/// and its start.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Ballot {
    /// Increased by each candidate above all rounds it has seen.
    pub round: u64,
    /// Id of the proposer.
    pub node: NodeId,
    /// Start of the proposer.
    pub incarnation: Incarnation,
}

impl Ballot {
    /// Lower than the ballot of any proposer.
    pub const ZERO: Self = Self { round: 0, node: NodeId(0), incarnation: Incarnation(0) };

    /// Not lower than any ballot.
    pub const MAX: Self =
        Self { round: u64::MAX, node: NodeId(u64::MAX), incarnation: Incarnation(u64::MAX) };

    /// Returns the lowest ballot of `node` that is higher than `self`.
    pub fn above(self, node: NodeId, incarnation: Incarnation) -> Self {
        Self { round: self.round.saturating_add(1), node, incarnation }
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.round, self.node, self.incarnation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ballot_above_another_is_higher() {
        let high = Ballot { round: 4, node: NodeId(9), incarnation: Incarnation(9) };
        assert!(high.above(NodeId(0), Incarnation(0)) > high);
    }

    #[test]
    fn restarted_node_uses_other_ballots() {
        let first = Ballot::ZERO.above(NodeId(1), Incarnation(1));
        let second = Ballot::ZERO.above(NodeId(1), Incarnation(2));
        assert!(first < second);
    }
}
