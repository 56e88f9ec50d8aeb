//! Logs that have lost their quorum: which members are left, and whether the log can continue from one
//! replica.

use std::net::SocketAddr;

use paxos::{Member, NodeId, Position, Status};
use serde::{Deserialize, Serialize};

use crate::protocol::ReplicaStatus;

/// Condition under which a replica declares all other members lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consent {
    /// Only reports the state of the members.
    No,
    /// Continues if all other members answer and have lost their data.
    IfAllLost,
    /// Continues even if members do not answer. If these are still running, the log splits in two.
    Yes,
}

/// State of the members of a log, as seen by one of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The replica that was asked.
    pub survivor: Member,
    /// Last position up to which its entries are known to be chosen.
    pub commit: Position,
    /// Last position with an accepted entry.
    pub end: Position,
    /// The other members.
    pub others: Vec<OtherMember>,
    /// Whether the log can continue from this replica.
    pub verdict: Verdict,
}

/// Another member of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherMember {
    /// Id of the replica.
    pub node: NodeId,
    /// Address of the replica. `None`: unknown.
    pub address: Option<SocketAddr>,
    /// State of the replica.
    pub state: MemberState,
}

/// State of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberState {
    /// The member runs with its data.
    Votes,
    /// The member runs, but has lost its data.
    Lost,
    /// The member does not answer.
    Silent,
}

/// Whether a log can continue from one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// A quorum of the members is running, so the log does not need to be recovered.
    QuorumRuns,
    /// This other member has a longer log, from which the log should continue.
    LongerLog(NodeId),
    /// The log can continue from this replica, with [`Consent`].
    Possible,
    /// The log continues from this replica. Replicas that start without data join by themselves.
    Continues,
}

impl Loss {
    /// Assesses the answers of the other members. `electing`: number of votes to elect a leader.
    pub(crate) fn assess(
        mine: &ReplicaStatus,
        electing: usize,
        answers: &[(NodeId, Option<ReplicaStatus>)],
    ) -> Loss {
        let state = |answer: &Option<ReplicaStatus>| match answer.as_ref().map(|seen| seen.status) {
            Some(Status::Voting | Status::Repairing) => MemberState::Votes,
            Some(Status::Empty | Status::Starting | Status::Recovering) => MemberState::Lost,
            None => MemberState::Silent,
        };
        let others = answers.iter().map(|(node, answer)| OtherMember {
            node: *node,
            address: mine.book.get(node).copied(),
            state: state(answer),
        });
        let others: Vec<OtherMember> = others.collect();
        let voting = answers.iter().filter(|(_, answer)| state(answer) == MemberState::Votes);
        let seen = voting.clone().filter_map(|(_, answer)| answer.as_ref());
        let led = mine.leadership.leader.is_some()
            || seen.clone().any(|seen| seen.leadership.leader.is_some());
        let votes = seen.count() + usize::from(state(&Some(mine.clone())) == MemberState::Votes);
        let longer = voting
            .filter_map(|(node, answer)| Some((answer.as_ref()?.commit, *node)))
            .max()
            .filter(|(commit, _)| *commit > mine.commit);
        let verdict = match longer {
            _ if led || votes >= electing => Verdict::QuorumRuns,
            Some((_, node)) => Verdict::LongerLog(node),
            None => Verdict::Possible,
        };
        Loss { survivor: mine.member, commit: mine.commit, end: mine.end, others, verdict }
    }

    /// Returns true if the log may continue with this consent.
    pub(crate) fn is_allowed(&self, consent: Consent) -> bool {
        let all_lost = || self.others.iter().all(|other| other.state == MemberState::Lost);
        self.verdict == Verdict::Possible
            && match consent {
                Consent::No => false,
                Consent::IfAllLost => all_lost(),
                Consent::Yes => true,
            }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use paxos::{ClusterId, Epoch, Life};

    use super::*;
    use crate::protocol::Leadership;

    fn status(node: u64, status: Status, commit: u64, leader: Option<u64>) -> ReplicaStatus {
        ReplicaStatus {
            cluster: ClusterId(1),
            member: Member { node: NodeId(node), life: Life(1) },
            status,
            leadership: Leadership { leader: leader.map(NodeId), address: None, leading: None },
            begin: Position::FIRST,
            commit: Position(commit),
            end: Position(commit),
            epoch: Epoch(1),
            members: Vec::new(),
            book: BTreeMap::new(),
            damaged: Vec::new(),
            full: false,
            unwritten: 0,
            slowest_write_ms: None,
        }
    }

    /// Assesses a log with replica 1 and the given others.
    fn assess(electing: usize, others: Vec<Option<ReplicaStatus>>) -> Loss {
        let mine = status(1, Status::Voting, 10, None);
        let others: Vec<_> = (2..).map(NodeId).zip(others).collect();
        Loss::assess(&mine, electing, &others)
    }

    #[test]
    fn living_quorum_is_never_replaced() {
        let two = assess(2, vec![Some(status(2, Status::Voting, 1, None)), None]);
        assert_eq!(two.verdict, Verdict::QuorumRuns);
        // It may be cut off from this replica only.
        let led = status(2, Status::Voting, 1, Some(3));
        let led = assess(3, vec![Some(led), None, None, None]);
        assert_eq!(led.verdict, Verdict::QuorumRuns);
        assert!(!led.is_allowed(Consent::Yes));
    }

    #[test]
    fn silent_members_require_explicit_consent() {
        let lost = || Some(status(2, Status::Recovering, 0, None));
        let one_silent = assess(2, vec![lost(), None]);
        assert_eq!(one_silent.verdict, Verdict::Possible);
        assert_eq!(one_silent.others[1].state, MemberState::Silent);
        assert!(!one_silent.is_allowed(Consent::IfAllLost));
        assert!(one_silent.is_allowed(Consent::Yes));
        let all_lost = assess(2, vec![lost(), lost()]);
        assert!(all_lost.is_allowed(Consent::IfAllLost));
        assert!(!all_lost.is_allowed(Consent::No));
    }

    #[test]
    fn longest_log_is_continued() {
        let longer = status(2, Status::Voting, 11, None);
        let loss = assess(3, vec![Some(longer), None, None, None]);
        assert_eq!(loss.verdict, Verdict::LongerLog(NodeId(2)));
        assert!(!loss.is_allowed(Consent::Yes));
    }
}
