//! Leading: followers, heartbeats, and the end of a leadership.
//!
//! # Replies before the disk is done
//! A reply to a heartbeat confirms two facts. *The sender follows this leader* keeps the leadership
//! alive and allows reads. It promises nothing for the future, so it is sent at once, and a disk
//! that stalls for longer than an election timeout does not end a leadership. *The sender has
//! stored everything up to this position* is needed for changing the members, so it is sent when it
//! is durable, if necessary in a second reply.
//!
//! A replica may therefore confirm that it follows, and forget this in a crash. This is safe:
//! - **Writing** depends on ballots. A leader that wrongly believes to have followers cannot get
//!   entries chosen, because votes for entries are only sent when they are durable.
//! - **Reading** requires that no later leader had an entry chosen before the heartbeat was sent.
//!   Such a leader was elected by a quorum, which includes a replica that replied to this
//!   heartbeat. The promise of that replica was durable before it was given, so even after a crash
//!   it would have rejected the heartbeat. What it forgets later only concerns later leaders. No
//!   lease is granted, so nothing is claimed about the time after the heartbeat.

use std::collections::VecDeque;

use small_code::SortedMap;

use crate::{
    Action, Ballot, Config, Failure, Life, Member, Message, Millis, NodeId, Output, Position,
    Replica,
    change::Changing,
    options::LEARNERS_MAX,
    proposer::{Flight, Request, Sent},
    reads::Waiting,
    replica::Role,
};

/// State of a leader.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Leader {
    pub(crate) ballot: Ballot,
    /// Last position that was found in phase 1 and must be proposed again. Requests are served once
    /// it is chosen.
    pub(crate) tail: Position,
    /// True if the entry at `tail` changes the members. Phase 1 is then repeated with the new
    /// members.
    pub(crate) again: bool,
    pub(crate) next: Position,
    /// Proposed entries that are not chosen yet, in order.
    pub(crate) flights: VecDeque<Flight>,
    pub(crate) bytes: usize,
    pub(crate) queue: VecDeque<Request>,
    pub(crate) followers: SortedMap<Member, Follower>,
    pub(crate) learners: SortedMap<NodeId, Learner>,
    pub(crate) round: u64,
    rounds: VecDeque<(u64, Millis)>,
    beat_at: Millis,
    since: Millis,
    pub(crate) reads: VecDeque<Waiting>,
    pub(crate) changing: Option<Changing>,
}

/// What a leader knows about a follower.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Follower {
    /// Last heartbeat to which it replied.
    pub(crate) round: u64,
    /// Time at which that heartbeat was sent, or a later time if the follower has since accepted entries while much
    /// data was in flight.
    pub(crate) contact: Millis,
    /// The last time that entries were sent to it again.
    pub(crate) resent: Sent,
    /// Last position up to which it has durably stored all entries.
    pub(crate) commit: Position,
}

/// A replica that does not vote but receives the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Learner {
    pub(crate) life: Life,
    pub(crate) commit: Position,
    heard: Millis,
}

impl Leader {
    pub(crate) fn is_elected(&self, commit: Position) -> bool {
        commit >= self.tail && !self.again
    }

    /// Returns the last position at which this leader has proposed an entry.
    pub(crate) fn proposed(&self) -> Position {
        self.next.previous().max(self.tail)
    }

    pub(crate) fn deadline(&self) -> Millis {
        self.beat_at
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.flights.is_empty()
    }

    fn sent(&self, round: u64) -> Option<Millis> {
        self.rounds.iter().find(|(number, _)| *number == round).map(|(_, at)| *at)
    }

    /// Returns the number of other members of `config` that replied to heartbeat `round` or a later
    /// one.
    pub(crate) fn answered(&self, config: &Config, me: Member, round: u64) -> usize {
        let others = config.members().iter().filter(|member| **member != me);
        others.filter(|member| self.followers.get(member).is_some_and(|f| f.round >= round)).count()
    }
}

impl Learner {
    pub(crate) fn new(life: Life, commit: Position, heard: Millis) -> Self {
        Self { life, commit, heard }
    }
}

impl Replica {
    /// Becomes the leader with `ballot`. Proposes `actions` again, which were found in phase 1,
    /// starting after the last chosen position.
    pub(crate) fn lead(&mut self, ballot: Ballot, actions: Vec<Action>) {
        let tail = self.commit.plus(actions.len() as u64);
        let again = matches!(actions.last(), Some(Action::Configure(_)));
        self.role = Role::Leading(Box::new(Leader {
            ballot,
            tail,
            again,
            next: self.commit.next(),
            flights: VecDeque::new(),
            bytes: 0,
            queue: VecDeque::new(),
            followers: SortedMap::new(),
            learners: SortedMap::new(),
            round: 0,
            rounds: VecDeque::new(),
            beat_at: self.now.plus(self.setup.options.heartbeat_ms),
            since: self.now,
            reads: VecDeque::new(),
            changing: None,
        }));
        self.heard = self.now;
        self.catch_up.stop();
        if !again && self.damage.ballot < ballot {
            self.lost_nothing_after(tail, ballot);
        }
        self.send_heartbeat();
        if actions.is_empty() {
            self.elected();
        } else {
            self.propose(actions.into_iter().map(|action| (action, None)).collect());
        }
    }

    pub(crate) fn elected(&mut self) {
        let Role::Leading(leader) = &self.role else {
            return;
        };
        if leader.again {
            // The members have changed: the promises of the new ones are needed for the following
            // positions.
            self.become_follower(None);
            return self.start_election();
        }
        let (ballot, next) = (leader.ballot, leader.next);
        self.out.push(Output::Elected { ballot, next });
    }

    pub(crate) fn tick_leader(&mut self) {
        let options = &self.setup.options;
        let Some(config) = self.configs.latest() else {
            return;
        };
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        let patience = self.quorum_timeout.get(options.election_ms, self.now);
        let mut contacts: Vec<Millis> = config
            .members()
            .iter()
            .map(|member| {
                if *member == self.me {
                    return self.now;
                }
                leader.followers.get(member).map_or(leader.since, |f| f.contact.max(leader.since))
            })
            .collect();
        contacts.sort_unstable();
        let quorum = contacts[contacts.len() - config.accepting()];
        if self.now.since(quorum) > patience {
            self.quorum_timeout.expire(leader.ballot);
            return self.become_follower(None); // a quorum may follow another leader
        }
        let lost = self.damage.spans.first().is_some_and(|span| span.first <= self.commit);
        if lost && self.now.since(leader.since) > Millis(4 * options.election_ms.0) {
            // No other replica knows that the lost entry is chosen. Phase 1 finds it.
            self.become_follower(None);
            return self.start_election();
        }
        if self.now >= leader.beat_at {
            let old = Millis(options.election_ms.0 * 10);
            leader.learners.retain(|_, learner| self.now.since(learner.heard) < old);
            // Heartbeats sent for reads do not count.
            leader.beat_at = self.now.plus(options.heartbeat_ms);
            self.note_commit();
            self.send_heartbeat();
            self.resend();
            self.advance_change();
            self.ask_for_more();
        }
    }

    /// Sends a heartbeat to all members and learners.
    pub(crate) fn send_heartbeat(&mut self) {
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        leader.round += 1;
        leader.rounds.push_back((leader.round, self.now));
        while leader.rounds.len() > 64 {
            leader.rounds.pop_front();
        }
        let (ballot, round, commit) = (leader.ballot, leader.round, self.commit);
        let learners: Vec<NodeId> = leader.learners.keys().copied().collect();
        let mut to = self.others();
        to.extend(learners.into_iter().filter(|node| !to.contains(node)).collect::<Vec<_>>());
        for node in to {
            self.send(node, Message::Heartbeat { ballot, round, commit });
        }
    }

    pub(crate) fn followed(&mut self, from: Member, ballot: Ballot, round: u64, commit: Position) {
        self.quorum_timeout.followed(ballot, self.now);
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        if leader.ballot != ballot || round > leader.round {
            return;
        }
        let sent = leader.sent(round);
        if leader.followers.len() > 2 * crate::options::MEMBERS_MAX {
            leader.followers.clear(); // members are added again with their next reply
        }
        let follower = leader.followers.entry(from).or_default();
        follower.round = follower.round.max(round);
        follower.commit = follower.commit.max(commit);
        if let Some(sent) = sent {
            follower.contact = follower.contact.max(sent);
        }
        self.serve_reads();
        self.advance_change();
    }

    /// Handles a heartbeat of the leader `from`.
    pub(crate) fn heartbeat(&mut self, from: Member, ballot: Ballot, round: u64, commit: Position) {
        if !self.votes() {
            self.peer_commit(from.node, commit);
            return self.ignore(from, ballot);
        }
        if ballot < self.promised {
            let promised = self.promised;
            return self.answer(from.node, Message::Rejected { ballot, promised });
        }
        self.follow(from, ballot);
        self.learn_up_to(from.node, ballot, commit);
        self.ask_for_more();
        if !self.after.is_settled() {
            // Confirms that this replica follows, before its disk is done.
            let commit = Position::ZERO;
            self.send(from.node, Message::Followed { ballot, round, commit });
        }
        self.answer(from.node, Message::Followed { ballot, round, commit: self.held() });
    }

    /// Handles the reply of a replica that does not vote.
    pub(crate) fn ignored(&mut self, from: Member, ballot: Ballot, commit: Position) {
        if self.leading() == Some(ballot) {
            self.listens(from, commit);
        }
    }

    /// Records that `from` does not vote, and has durably stored everything up to `commit`.
    pub(crate) fn listens(&mut self, from: Member, commit: Position) {
        let voting = self.config().is_some_and(|config| config.has(from));
        let now = self.now;
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        if voting {
            return;
        }
        if leader.learners.len() >= LEARNERS_MAX && !leader.learners.contains_key(&from.node) {
            return;
        }
        let fresh = Learner { life: from.life, commit, heard: now };
        let learner = leader.learners.entry(from.node).or_insert_with(|| fresh.clone());
        if learner.life <= from.life {
            *learner = fresh;
        }
        self.readmit(from);
        self.advance_change();
    }

    /// Hands over the leadership to the most up-to-date follower.
    pub(crate) fn resign(&mut self) {
        let Role::Leading(leader) = &self.role else {
            return;
        };
        let Some(config) = self.config() else { return };
        let voting = leader
            .followers
            .iter()
            .filter(|(member, _)| config.has(**member) && **member != self.me);
        let heir = voting.max_by_key(|(_, follower)| (follower.commit, follower.round));
        let (ballot, heir) = (leader.ballot, heir.map(|(member, _)| member.node));
        self.become_follower(None);
        self.heard = self.now;
        if let Some(node) = heir {
            self.send(node, Message::TakeOver { ballot });
        }
    }

    /// Ends a leadership, and reports the outcome of all pending requests.
    pub(crate) fn retire(&mut self, leader: Leader) {
        let elected = leader.is_elected(self.commit);
        for ticket in leader.flights.into_iter().filter_map(|flight| flight.ticket) {
            self.out.push(Output::Unknown { ticket });
        }
        for Request { ticket, .. } in leader.queue {
            self.refuse(ticket, Failure::NotLeader(None));
        }
        for waiting in leader.reads {
            self.refuse_read(waiting);
        }
        if let Some(changing) = leader.changing {
            self.give_up_change(changing);
        }
        if elected {
            self.out.push(Output::Demoted { ballot: leader.ballot });
        }
    }
}
