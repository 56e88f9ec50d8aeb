//! Elections: when to become a candidate, pre-votes, and phase 1.
//!
//! A follower that has not heard from a leader for a while waits for an additional random time. It
//! then asks the others whether they would promise its ballot, so that a candidate that cannot win
//! disturbs nobody. Only then does it start phase 1. Followers that hear from a leader refuse the
//! pre-vote.
//!
//! Phase 1 has no timeout, because it takes as long as the disks do. It ends with a quorum or with
//! a higher ballot. An acceptor counts its own timeout from the moment its promise is durable.

use std::collections::BTreeSet;

use small_code::{SortedMap, SortedSet};

use crate::{
    Action, Ballot, Entry, Epoch, Member, Message, Millis, NodeId, Output, Position, Replica,
    Space,
    acceptor::Promise,
    replica::{Effect, Role},
};

/// Maximum distance from the last chosen position to an entry in a promise. Much larger than a
/// window, and small enough to iterate over.
const SPREAD_MAX: u64 = 65_536;

/// A replica that asks for pre-votes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PreVote {
    pub(crate) ballot: Ballot,
    granted: SortedSet<Member>,
    pub(crate) until: Millis,
}

/// A candidate in phase 1.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Campaign {
    pub(crate) ballot: Ballot,
    /// Configuration whose promises count.
    epoch: Epoch,
    /// First position for which promises are requested.
    from: Position,
    promises: SortedMap<Member, Promise>,
    /// True if this replica has lost a chosen entry. It then waits for all members, one of which
    /// may have the entry.
    waits_for_all: bool,
    pub(crate) resend_at: Millis,
}

impl Campaign {
    /// Returns the last position that may have an entry, according to the promises.
    fn top(&self, commit: Position) -> Position {
        let entries = self.promises.values().filter_map(|promise| promise.entries.last());
        let top = entries.map(|(at, _)| *at).max().unwrap_or(commit).max(commit);
        let spans = self.promises.values().flat_map(|promise| &promise.damaged);
        let near = spans.map(|span| span.last).filter(|last| last.since(top) <= SPREAD_MAX);
        near.max().unwrap_or(top).max(top)
    }

    /// Returns the number of acceptors that vote on `position`.
    fn voters_on(&self, position: Position) -> usize {
        let speaks = |promise: &&Promise| !promise.damaged.iter().any(|span| span.has(position));
        self.promises.values().filter(speaks).count()
    }

    /// Returns the number of acceptors that vote on all positions after `top`.
    fn voters_after(&self, top: Position) -> usize {
        let speaks = |promise: &&Promise| promise.damaged.iter().all(|span| span.last <= top);
        self.promises.values().filter(speaks).count()
    }

    /// Returns the action to be proposed at `position`: the one accepted under the highest ballot,
    /// or `Nop`.
    fn pick(&self, position: Position) -> Action {
        let found = self.promises.values().filter_map(|promise| {
            let index = promise.entries.binary_search_by_key(&position, |(at, _)| *at).ok()?;
            Some(&promise.entries[index].1)
        });
        let highest = found.max_by_key(|entry| entry.ballot);
        highest.map_or(Action::Nop, |Entry { action, .. }| action.clone())
    }
}

impl Replica {
    /// Returns true if this replica may become a candidate.
    pub(crate) fn may_be_candidate(&self) -> bool {
        self.ready
            && self.votes()
            && self.space == Space::Available
            && self.config().is_some_and(|config| config.has(self.me))
    }

    pub(crate) fn tick_election(&mut self) {
        let options = &self.setup.options;
        match &mut self.role {
            Role::Follower { election_at: Some(at), .. } if self.now >= *at => {
                self.ask_for_pre_votes()
            }
            Role::Follower { election_at: None, .. } => {
                let silence = self.now.since(self.heard);
                if silence >= options.election_ms && self.may_be_candidate() {
                    self.become_follower(None);
                    self.start_election_later();
                }
            }
            Role::PreVoting(pre_vote) if self.now >= pre_vote.until => self.start_election_later(),
            Role::Preparing(campaign) if self.now >= campaign.resend_at => {
                campaign.resend_at = self.now.plus(options.resend_ms);
                campaign.waits_for_all = false;
                self.ask_again();
                self.decide();
            }
            Role::Follower { .. } | Role::PreVoting(_) | Role::Preparing(_) | Role::Leading(_) => {}
        }
    }

    /// Repeats the request to members that have not promised yet.
    fn ask_again(&mut self) {
        let Role::Preparing(Campaign { ballot, from, promises, .. }) = &self.role else {
            return;
        };
        let (ballot, from) = (*ballot, *from);
        let promised: BTreeSet<NodeId> = promises.keys().map(|member| member.node).collect();
        for node in self.others() {
            if !promised.contains(&node) {
                self.send(node, Message::Prepare { ballot, from });
            }
        }
    }

    /// Becomes a candidate after a random time, unless a leader is heard before.
    fn start_election_later(&mut self) {
        let jitter = self.random % self.setup.options.jitter_ms.0.max(1);
        let election_at = Some(self.now.plus(Millis(jitter)));
        self.role = Role::Follower { leader: None, election_at };
    }

    fn ask_for_pre_votes(&mut self) {
        if !self.may_be_candidate() || !self.after.is_settled() {
            self.role = Role::Follower { leader: None, election_at: None };
            self.heard = self.now;
            return;
        }
        let ballot = self.next_ballot();
        let until = self.now.plus(self.setup.options.election_ms);
        self.role = Role::PreVoting(PreVote { ballot, granted: SortedSet::new(), until });
        for node in self.others() {
            self.send(node, Message::PreVote { ballot, commit: self.commit });
        }
        self.pre_voted(self.me, ballot);
    }

    pub(crate) fn next_ballot(&self) -> Ballot {
        self.promised.max(self.highest_ballot_seen).above(self.me.node, self.incarnation)
    }

    /// Replies whether this replica would promise `ballot`.
    pub(crate) fn pre_vote(&mut self, from: Member, ballot: Ballot, commit: Position) {
        if !self.votes() {
            return self.ignore(from, ballot);
        }
        if commit.next() < self.window.first() && !self.is_damaged(commit.next()) {
            return self.answer(from.node, Message::Behind { ballot, commit: self.commit });
        }
        let quiet = self.now.since(self.heard) >= self.setup.options.election_ms;
        let hears_a_leader = match &self.role {
            Role::Leading(_) => true,
            Role::Follower { leader, .. } => leader.is_some() && !quiet,
            Role::PreVoting(_) | Role::Preparing(_) => false,
        };
        if ballot <= self.promised || hears_a_leader {
            let promised = self.promised;
            return self.answer(from.node, Message::PreVoteRefused { ballot, promised });
        }
        self.answer(from.node, Message::PreVoted { ballot });
    }

    pub(crate) fn pre_voted(&mut self, from: Member, ballot: Ballot) {
        let Some(config) = self.configs.latest() else {
            return;
        };
        let Role::PreVoting(pre_vote) = &mut self.role else {
            return;
        };
        if pre_vote.ballot != ballot || !config.has(from) {
            return;
        }
        pre_vote.granted.insert(from);
        if pre_vote.granted.len() >= config.electing() {
            self.start_election();
        }
    }

    pub(crate) fn pre_vote_refused(&mut self, ballot: Ballot, promised: Ballot) {
        if matches!(&self.role, Role::PreVoting(pre_vote) if pre_vote.ballot == ballot) {
            self.highest_ballot_seen = self.highest_ballot_seen.max(promised);
        }
    }

    /// Becomes a candidate and starts phase 1.
    pub(crate) fn start_election(&mut self) {
        if !self.may_be_candidate() || matches!(self.role, Role::Leading(_)) {
            return;
        }
        let Some(epoch) = self.config().map(crate::Config::epoch) else {
            return;
        };
        let ballot = self.next_ballot();
        self.become_follower(None);
        self.raise(ballot);
        let from = self.held().next();
        let options = &self.setup.options;
        self.role = Role::Preparing(Campaign {
            ballot,
            epoch,
            from,
            promises: SortedMap::new(),
            waits_for_all: from <= self.commit,
            resend_at: self.now.plus(options.resend_ms),
        });
        self.after.hold(Effect::Promised(ballot));
        for node in self.others() {
            self.send(node, Message::Prepare { ballot, from });
        }
    }

    /// Starts an election at the request of the leader, which resigns.
    pub(crate) fn take_over(&mut self, _: Member, ballot: Ballot) {
        if ballot >= self.promised && !matches!(self.role, Role::Leading(_) | Role::Preparing(_)) {
            self.start_election();
        }
    }

    /// Handles a promise of this replica that is durable now. A candidate counts it as its own.
    pub(crate) fn promise_stored(&mut self, ballot: Ballot) {
        let Role::Preparing(campaign) = &self.role else {
            return self.wait_for_candidate();
        };
        let promise = self.promise_from(campaign.from);
        self.promised(self.me, ballot, promise);
    }

    /// Gives another candidate time to be elected.
    pub(crate) fn wait_for_candidate(&mut self) {
        self.heard = self.now;
        if matches!(self.role, Role::PreVoting(_) | Role::Follower { election_at: Some(_), .. }) {
            self.become_follower(None);
        }
    }

    pub(crate) fn promised(&mut self, from: Member, ballot: Ballot, promise: Promise) {
        let limit = promise.commit.max(self.commit).plus(SPREAD_MAX);
        let Some(config) = self.configs.latest() else {
            return;
        };
        let Role::Preparing(campaign) = &mut self.role else {
            return;
        };
        let orderly = promise.entries.windows(2).all(|pair| pair[0].0 < pair[1].0)
            && promise.entries.last().is_none_or(|(at, _)| *at <= limit);
        if campaign.ballot != ballot || !config.has(from) || !orderly {
            return;
        }
        campaign.promises.insert(from, promise);
        self.decide();
    }

    /// Becomes the leader if the promises suffice.
    fn decide(&mut self) {
        let Some(config) = self.config() else { return };
        let Role::Preparing(campaign) = &self.role else {
            return;
        };
        if campaign.epoch != config.epoch() {
            return self.start_election(); // the members have changed meanwhile
        }
        let quorum = config.electing();
        let (found, all) = self.restore_from_promises(campaign, quorum);
        if campaign.waits_for_all && campaign.promises.len() < config.members().len() && !all {
            return;
        }
        let top = campaign.top(self.commit);
        if campaign.promises.len() < quorum || campaign.voters_after(top) < quorum {
            return;
        }
        let mut actions = Vec::new();
        let mut position = self.commit.next();
        while position <= top {
            if campaign.voters_on(position) < quorum {
                return;
            }
            let action = campaign.pick(position);
            position = position.next();
            let governs = matches!(action, Action::Configure(_));
            actions.push(action);
            if governs {
                break; // other members vote on the following positions
            }
        }
        let ballot = campaign.ballot;
        for (position, action) in found {
            self.write_entry(position, Entry { ballot, action });
        }
        self.lead(ballot, actions);
    }

    /// Returns chosen entries that this replica has lost, as found in the promises. This is
    /// necessary if no other replica knows that they are chosen, so that they cannot be fetched.
    /// The second value is true if all of them were found.
    fn restore_from_promises(
        &self,
        campaign: &Campaign,
        quorum: usize,
    ) -> (Vec<(Position, Action)>, bool) {
        let (mut found, mut all) = (Vec::new(), true);
        for span in &self.damage.spans {
            let mut position = span.first.max(campaign.from);
            while position <= span.last.min(self.commit) {
                if campaign.voters_on(position) >= quorum {
                    found.push((position, campaign.pick(position)));
                } else {
                    all = false;
                }
                position = position.next();
            }
        }
        (found, all)
    }

    /// Handles the rejection of this replica's ballot, because another one has promised a higher
    /// ballot.
    pub(crate) fn rejected(&mut self, ballot: Ballot, promised: Ballot) {
        let mine = match &self.role {
            Role::Preparing(campaign) => campaign.ballot,
            Role::Leading(leader) => leader.ballot,
            Role::Follower { .. } | Role::PreVoting(_) => return,
        };
        if mine != ballot || promised <= ballot {
            return;
        }
        self.highest_ballot_seen = self.highest_ballot_seen.max(promised);
        self.become_follower(None);
        self.heard = self.now; // gives the other candidate time to be elected
    }

    /// Postpones the candidacy in order to catch up, because another replica knows more chosen
    /// entries.
    pub(crate) fn behind(&mut self, from: Member, ballot: Ballot, commit: Position) {
        let mine = match &self.role {
            Role::PreVoting(pre_vote) => pre_vote.ballot,
            Role::Preparing(campaign) => campaign.ballot,
            Role::Follower { .. } | Role::Leading(_) => return,
        };
        if mine == ballot {
            let election_at = Some(self.now.plus(self.setup.options.resend_ms));
            self.role = Role::Follower { leader: None, election_at };
            self.peer_commit(from.node, commit);
        }
    }

    /// Ends this replica's candidacy or leadership, and follows `leader` if it is known.
    pub(crate) fn become_follower(&mut self, leader: Option<NodeId>) {
        let follower = Role::Follower { leader, election_at: None };
        let old = match &self.role {
            Role::Follower { leader: old, .. } => *old,
            Role::PreVoting(_) | Role::Preparing(_) | Role::Leading(_) => None,
        };
        let was = std::mem::replace(&mut self.role, follower);
        if let Role::Leading(leader) = was {
            self.retire(*leader);
        }
        if old != leader {
            self.out.push(Output::Follows(leader));
        }
    }
}
