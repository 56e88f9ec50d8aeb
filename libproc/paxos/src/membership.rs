//! Members: configurations, quorums, and how one configuration follows another.
//!
//! # Rules
//! A configuration is an entry of the log. An entry [`Action::Configure`](crate::Action::Configure)
//! at position *s* applies to the positions after *s*, up to the next such entry. The configuration
//! of a position therefore depends only on the entries before it. In addition:
//!
//! 1. A leader proposes nothing after *s* until *s* is chosen.
//! 2. Entries are learned in order: a replica knows that *p* is chosen only if it knows all entries
//!    before *p*.
//! 3. A leader that **proposes *s* again**, because it found the entry in phase 1, repeats phase 1
//!    with a higher ballot and the members of the new configuration before it proposes anything
//!    after *s*. A leader that proposed *s* itself continues with its ballot.
//! 4. Votes belong to a [`Member`]: a node *in one life*. A replica that has lost its promises
//!    starts another life. It is not a member of any configuration until it is added again.
//!
//! # Why it is safe
//! *Claim: if leader n learns v at p, every leader k > n that proposes at p proposes v.* The proof
//! is by induction over positions, and for each position over ballots. Assume that the claim holds
//! for all positions below p. Then all leaders above n that reach p agree on the entries before p,
//! and therefore on the configuration C of p. Leader k has completed phase 1 in C: either directly,
//! or, according to rule 3, because it proposed the last `Configure` before p itself.
//!
//! In the first case, the phase 1 quorum of k intersects the accepting quorum of n, because both
//! together have more than |C| members. A replica in the intersection accepted v at p under n
//! before it promised k. It reports v, or an entry with a ballot between n and k, which is also v
//! by induction over ballots. The entry with the highest ballot is proposed again.
//!
//! In the second case, let s < p be the position of that entry, which k did not find in phase 1. So
//! no ballot below k had an entry chosen at s, or ever can. According to rules 1 and 2, no leader
//! below k ever learned anything after s. Then n < k cannot have learned v at p, which contradicts
//! the assumption. ∎
//!
//! A life that has ended is like a member that crashed permanently: its messages that still arrive
//! were true when they were sent. Its successor is a different member (rule 4). Losing promises is
//! therefore equivalent to a crash followed by the addition of a new member, and needs no separate
//! proof. Consecutive configurations need not overlap, so any number of members can change at once.
//!
//! # Why nothing is lost
//! Before a leader proposes a `Configure`, it waits until an accepting quorum of the *new* members
//! has durably stored all previous entries. It reports the change as complete when an accepting
//! quorum of them has also stored the entry itself. From then on, the old members can be stopped.

use crate::{Epoch, Life, NodeId, Position, options::MEMBERS_MAX};
use serde::{Deserialize, Serialize};
use small_code::SortedMap;

/// A replica in one of its lives. Votes belong to members.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Member {
    /// Id of the replica.
    pub node: NodeId,
    /// The life in which it votes.
    pub life: Life,
}

/// The voting members, and the number of votes required.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "Parts", into = "Parts")]
pub struct Config {
    epoch: Epoch,
    members: Vec<Member>,
    electing: usize,
    accepting: usize,
}

#[derive(Serialize, Deserialize)]
struct Parts {
    epoch: Epoch,
    members: Vec<Member>,
    electing: usize,
    accepting: usize,
}

/// Number of votes required for elections and for entries. Every electing quorum must intersect
/// every accepting quorum (Howard, Malkhi, Spiegelman: *Flexible Paxos*, 2016). Quorums of the same
/// kind need not intersect.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Quorums {
    /// More than half of the members, for both.
    Majority,
    /// Fixed numbers.
    Of {
        /// Number of promises required to become the leader.
        electing: usize,
        /// Number of votes required to choose an entry.
        accepting: usize,
    },
}

/// The reason why a configuration is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The number of members is zero or too high.
    #[error("a log must have 1 to {MEMBERS_MAX} replicas, not {0}")]
    Size(usize),
    /// A node occurs twice.
    #[error("replica {0} is listed twice")]
    Twice(NodeId),
    /// The quorums do not intersect, so an election could miss accepted entries.
    #[error(
        "quorums of {electing} to elect and {accepting} to accept need not intersect among {members} replicas: their sum must be higher than the number of replicas"
    )]
    Quorums {
        /// Number of promises required to become the leader.
        electing: usize,
        /// Number of votes required to choose an entry.
        accepting: usize,
        /// Number of members.
        members: usize,
    },
    /// The node to be removed or replaced is not a member.
    #[error("replica {0} is not a member")]
    NotMember(NodeId),
    /// The node to be added is already a member.
    #[error("replica {0} is already a member")]
    Already(NodeId),
}

/// A change of the members or quorums.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Change {
    /// Adds a member. It must be running, and have caught up.
    Add(NodeId),
    /// Removes a member.
    Remove(NodeId),
    /// Replaces a member by another node.
    Replace {
        /// The member to be removed.
        old: NodeId,
        /// The node to be added. It must be running, and have caught up.
        new: NodeId,
    },
    /// Changes the sizes of the quorums.
    Quorums(Quorums),
}

impl Change {
    /// Returns the node to be added, if any.
    pub fn comes(self) -> Option<NodeId> {
        match self {
            Change::Add(node) | Change::Replace { new: node, .. } => Some(node),
            Change::Remove(_) | Change::Quorums(_) => None,
        }
    }
}

impl Config {
    /// Creates the first configuration of a log.
    ///
    /// # Errors
    /// When the members or quorums are invalid.
    pub fn new(
        members: impl IntoIterator<Item = Member>,
        quorums: Quorums,
    ) -> Result<Self, ConfigError> {
        Self::with_epoch(Epoch(1), members.into_iter().collect(), quorums)
    }

    fn with_epoch(
        epoch: Epoch,
        mut members: Vec<Member>,
        quorums: Quorums,
    ) -> Result<Self, ConfigError> {
        members.sort_unstable();
        let size = members.len();
        if size == 0 || size > MEMBERS_MAX {
            return Err(ConfigError::Size(size));
        }
        if let Some(pair) = members.windows(2).find(|pair| pair[0].node == pair[1].node) {
            return Err(ConfigError::Twice(pair[0].node));
        }
        let (electing, accepting) = match quorums {
            Quorums::Majority => (size / 2 + 1, size / 2 + 1),
            Quorums::Of { electing, accepting } => (electing, accepting),
        };
        let possible = 1..=size;
        let meet = electing.saturating_add(accepting) > size;
        if !possible.contains(&electing) || !possible.contains(&accepting) || !meet {
            return Err(ConfigError::Quorums { electing, accepting, members: size });
        }
        Ok(Self { epoch, members, electing, accepting })
    }

    /// Returns the number of the configuration.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the members, sorted by node.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns the number of promises required to become the leader.
    pub fn electing(&self) -> usize {
        self.electing
    }

    /// Returns the number of votes required to choose an entry.
    pub fn accepting(&self) -> usize {
        self.accepting
    }

    /// Returns the life in which `node` votes. `None` if it is not a member.
    pub fn life(&self, node: NodeId) -> Option<Life> {
        let index = self.members.binary_search_by_key(&node, |member| member.node).ok()?;
        Some(self.members[index].life)
    }

    /// Returns true if `member` votes.
    pub fn has(&self, member: Member) -> bool {
        self.index(member).is_some()
    }

    /// Returns the index of `member` in [`members`](Self::members).
    pub(crate) fn index(&self, member: Member) -> Option<usize> {
        self.members.iter().position(|other| *other == member)
    }

    /// Returns the configuration after `change`. `life`: life of the node to be added.
    ///
    /// # Errors
    /// When the new configuration is invalid.
    pub fn change(&self, change: Change, life: Life) -> Result<Self, ConfigError> {
        let mut members = self.members.clone();
        let mut quorums = self.quorums();
        match change {
            Change::Add(node) => self.add(&mut members, Member { node, life })?,
            Change::Remove(node) => self.remove(&mut members, node)?,
            Change::Replace { old, new } => {
                self.remove(&mut members, old)?;
                self.add(&mut members, Member { node: new, life })?;
            }
            Change::Quorums(wanted) => quorums = wanted,
        }
        Self::with_epoch(Epoch(self.epoch.0 + 1), members, quorums)
    }

    /// Returns the configuration that readmits `member`, which has lost the promises of its
    /// previous life.
    pub(crate) fn readmitted(&self, member: Member) -> Result<Self, ConfigError> {
        let mut members = self.members.clone();
        members.retain(|other| other.node != member.node);
        if members.len() == self.members.len() {
            return Err(ConfigError::NotMember(member.node));
        }
        members.push(member);
        Self::with_epoch(Epoch(self.epoch.0 + 1), members, self.quorums())
    }

    /// Returns the configuration in which `member` is the only one, because all others are lost.
    pub(crate) fn alone(&self, member: Member) -> Self {
        Self {
            epoch: self.epoch.next_generation(),
            members: vec![member],
            electing: 1,
            accepting: 1,
        }
    }

    fn quorums(&self) -> Quorums {
        let majority = self.members.len() / 2 + 1;
        if (self.electing, self.accepting) == (majority, majority) {
            return Quorums::Majority;
        }
        Quorums::Of { electing: self.electing, accepting: self.accepting }
    }

    fn add(&self, members: &mut Vec<Member>, member: Member) -> Result<(), ConfigError> {
        if self.life(member.node).is_some() {
            return Err(ConfigError::Already(member.node));
        }
        members.push(member);
        Ok(())
    }

    fn remove(&self, members: &mut Vec<Member>, node: NodeId) -> Result<(), ConfigError> {
        if self.life(node).is_none() {
            return Err(ConfigError::NotMember(node));
        }
        members.retain(|member| member.node != node);
        Ok(())
    }
}

impl TryFrom<Parts> for Config {
    type Error = ConfigError;

    fn try_from(parts: Parts) -> Result<Self, ConfigError> {
        let Parts { epoch, members, electing, accepting } = parts;
        Self::with_epoch(epoch, members, Quorums::Of { electing, accepting })
    }
}

impl From<Config> for Parts {
    fn from(config: Config) -> Self {
        let Config { epoch, members, electing, accepting } = config;
        Self { epoch, members, electing, accepting }
    }
}

/// The configurations of all kept positions, by the first position to which each applies.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Configs(SortedMap<Position, Config>);

impl Configs {
    /// Adds a configuration that applies to `position` and later ones.
    pub(crate) fn insert(&mut self, position: Position, config: Config) {
        self.0.insert(position, config);
    }

    /// Returns the configuration for `position`.
    pub fn at(&self, position: Position) -> Option<&Config> {
        self.0.range(..=position).next_back().map(|(_, config)| config)
    }

    /// Returns the latest configuration.
    pub fn latest(&self) -> Option<&Config> {
        self.0.values().next_back()
    }

    /// Removes configurations that only apply to positions before `begin`.
    pub(crate) fn trim(&mut self, begin: Position) {
        let Some((&first, _)) = self.0.range(..=begin).next_back() else {
            return;
        };
        self.0 = self.0.split_off(&first);
    }

    /// Returns all configurations, with the first position to which each applies.
    pub fn iter(&self) -> impl Iterator<Item = (Position, &Config)> {
        self.0.iter().map(|(position, config)| (*position, config))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(nodes: impl IntoIterator<Item = u64>) -> Vec<Member> {
        nodes.into_iter().map(|node| Member { node: NodeId(node), life: Life(1) }).collect()
    }

    #[test]
    fn disjoint_quorums_are_rejected() {
        let quorums = Quorums::Of { electing: 2, accepting: 3 };
        assert_eq!(
            Config::new(members(1..=5), quorums),
            Err(ConfigError::Quorums { electing: 2, accepting: 3, members: 5 })
        );
        assert!(Config::new(members(1..=5), Quorums::Of { electing: 4, accepting: 2 }).is_ok());
    }

    #[test]
    fn configuration_rejects_duplicate_node() {
        let twice = members([1, 2, 1]);
        assert_eq!(Config::new(twice, Quorums::Majority), Err(ConfigError::Twice(NodeId(1))));
    }

    #[test]
    fn majority_quorums_follow_member_count() {
        let three = Config::new(members(1..=3), Quorums::Majority).unwrap();
        let four = three.change(Change::Add(NodeId(4)), Life(7)).unwrap();
        assert_eq!((four.electing(), four.accepting(), four.epoch()), (3, 3, Epoch(2)));
        assert_eq!(four.life(NodeId(4)), Some(Life(7)));
        let three = four.change(Change::Remove(NodeId(1)), Life(0)).unwrap();
        assert_eq!((three.electing(), three.members().len()), (2, 3));
    }

    #[test]
    fn latest_configuration_before_a_position_applies() {
        let mut configs = Configs::default();
        let first = Config::new(members(1..=3), Quorums::Majority).unwrap();
        let second = first.change(Change::Remove(NodeId(3)), Life(0)).unwrap();
        configs.insert(Position(1), first.clone());
        configs.insert(Position(8), second.clone());
        assert_eq!(configs.at(Position(7)), Some(&first));
        assert_eq!(configs.at(Position(8)), Some(&second));
        configs.trim(Position(7));
        assert_eq!(configs.at(Position(7)), Some(&first));
        configs.trim(Position(9));
        assert_eq!(configs.iter().count(), 1);
    }
}
