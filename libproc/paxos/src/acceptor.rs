//! The acceptor: promises ballots and accepts entries, for the proposer with the highest ballot.

use crate::{
    Action, Ballot, Entry, Member, Message, Position, Record, Replica, Space, Span, Violation,
    replica::{Effect, Role},
    timing::transfer_time,
};

/// Reply of an acceptor in phase 1.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Promise {
    /// Last position known to be chosen.
    pub(crate) commit: Position,
    /// Accepted entries, starting at the position requested by the candidate.
    pub(crate) entries: Vec<(Position, Entry)>,
    /// Positions whose entries this acceptor has lost, so it abstains from votes on them.
    pub(crate) damaged: Vec<Span>,
}

impl Replica {
    /// Handles phase 1 of the candidate `from`.
    pub(crate) fn prepare(&mut self, from: Member, ballot: Ballot, first: Position) {
        if !self.votes() {
            return self.ignore(from, ballot);
        }
        if ballot < self.promised {
            let promised = self.promised;
            return self.answer(from.node, Message::Rejected { ballot, promised });
        }
        // Remembered even if no promise follows, so that this replica's next ballot is higher.
        self.highest_ballot_seen = self.highest_ballot_seen.max(ballot);
        if !self.can_report_from(first) && self.is_damaged(first) {
            return self.answer(from.node, Message::Failed { ballot }); // nor fetch them here
        }
        if !self.can_report_from(first) {
            return self.answer(from.node, Message::Behind { ballot, commit: self.commit });
        }
        if self.space == Space::Full && ballot > self.promised {
            return self.answer(from.node, Message::Failed { ballot });
        }
        if ballot > self.promised {
            self.raise(ballot);
            self.wait_for_candidate();
            self.after.hold(Effect::Promised(ballot));
        } else if self.now < self.promising_until {
            return self.wait_for_candidate();
        }
        let Promise { commit, entries, damaged } = self.promise_from(first);
        self.promising_until = self.now.plus(transfer_time(entries.iter().map(|(_, entry)| entry)));
        self.answer(from.node, Message::Promised { ballot, commit, entries, damaged });
    }

    /// Returns a promise with all accepted entries starting at `first`.
    pub(crate) fn promise_from(&self, first: Position) -> Promise {
        let entries = self.window.from(first).map(|(at, entry)| (at, entry.clone())).collect();
        let spans = self.damage.spans.iter().filter(|span| span.last >= first);
        Promise { commit: self.commit, entries, damaged: spans.copied().collect() }
    }

    /// Returns true if all entries starting at `first` are in memory and fit into a message.
    /// Entries that are not chosen yet always fit (see [`room_for`](Self::room_for)), so a
    /// candidate that has caught up gets a full reply.
    fn can_report_from(&self, first: Position) -> bool {
        let options = &self.setup.options;
        let limit = options.ahead_bytes.saturating_add(options.append_bytes);
        first >= self.window.first()
            && (self.window.bytes() <= limit || self.bytes_from(first) <= limit)
    }

    fn bytes_from(&self, first: Position) -> usize {
        self.window.from(first).map(|(_, entry)| entry.action.weight()).sum()
    }

    /// Returns true if the limits for entries after the last chosen one allow accepting at
    /// `position`.
    fn room_for(&self, position: Position) -> bool {
        let options = &self.setup.options;
        let next = self.commit.next();
        if position <= next || self.window.bytes() <= options.ahead_bytes {
            return position.since(next) < options.ahead;
        }
        let before = self.window.from(next).take_while(|(at, _)| *at < position);
        let bytes: usize = before.map(|(_, entry)| entry.action.weight()).sum();
        position.since(next) < options.ahead && bytes <= options.ahead_bytes
    }

    /// Handles phase 2 of the leader `from`. Accepting implies promising.
    pub(crate) fn accept(
        &mut self,
        from: Member,
        ballot: Ballot,
        first: Position,
        actions: Vec<Action>,
        commit: Position,
    ) {
        if !self.votes() {
            self.peer_commit(from.node, commit);
            return self.ignore(from, ballot);
        }
        if ballot < self.promised {
            let promised = self.promised;
            return self.answer(from.node, Message::Rejected { ballot, promised });
        }
        if self.space == Space::Full {
            return self.answer(from.node, Message::Failed { ballot });
        }
        self.follow(from, ballot);
        let mut last = first.previous();
        for action in actions {
            if !self.room_for(last.next()) {
                break;
            }
            last = last.next();
            self.accept_one(last, Entry { ballot, action });
        }
        self.learn_up_to(from.node, ballot, commit);
        if last >= first {
            let (commit, begin) = (self.commit, self.begin);
            self.answer(from.node, Message::Accepted { ballot, first, last, commit, begin });
        }
    }

    /// Accepts an entry, unless the position is already chosen or has the same entry.
    pub(crate) fn accept_one(&mut self, position: Position, entry: Entry) {
        if position <= self.commit {
            return; // chosen: any higher ballot proposes the same entry
        }
        if let Some(old) = self.window.get(position) {
            if old.ballot == entry.ballot && old.action == entry.action {
                return;
            }
            if old.ballot >= entry.ballot {
                return self
                    .halt(Violation::TwoValuesOfOneBallot { position, ballot: entry.ballot });
            }
        }
        self.write_entry(position, entry);
    }

    /// Stores an entry, and the promise of its ballot.
    pub(crate) fn write_entry(&mut self, position: Position, entry: Entry) {
        #[cfg(feature = "sim")]
        let raise = self.flaw != Some(crate::flaw::Flaw::AcceptWithoutPromise);
        #[cfg(not(feature = "sim"))]
        let raise = true;
        if raise {
            self.promised = self.promised.max(entry.ballot);
        }
        self.window.set(position, entry.clone());
        self.persist(Record::Accepted { position, entry });
        self.repaired(position);
    }

    /// Promises `ballot` if it is higher than the current promise.
    pub(crate) fn raise(&mut self, ballot: Ballot) {
        if ballot > self.promised {
            self.promised = ballot;
            self.persist(Record::Promised(ballot));
            self.give_up_lower_ballot(ballot);
        }
    }

    /// Follows `from`, which leads with `ballot`, and ends this replica's own candidacy or
    /// leadership.
    pub(crate) fn follow(&mut self, from: Member, ballot: Ballot) {
        self.heard = self.now;
        #[cfg(feature = "sim")]
        if self.flaw == Some(crate::flaw::Flaw::AcceptWithoutPromise) {
            return self.become_follower(Some(from.node));
        }
        self.raise(ballot);
        self.become_follower(Some(from.node));
    }

    pub(crate) fn ignore(&mut self, from: Member, ballot: Ballot) {
        let (status, commit) = (self.status(), self.held());
        self.answer(from.node, Message::Ignored { ballot, status, commit });
    }

    /// Ends this replica's candidacy or leadership after it has promised a higher ballot.
    fn give_up_lower_ballot(&mut self, ballot: Ballot) {
        let mine = match &self.role {
            Role::Follower { .. } | Role::PreVoting(_) => return,
            Role::Preparing(campaign) => campaign.ballot,
            Role::Leading(leader) => leader.ballot,
        };
        if mine < ballot {
            self.become_follower(None);
        }
    }

    /// Counts this replica's own vote in phase 2 once its entries are durable.
    pub(crate) fn vote_myself(&mut self, ballot: Ballot, first: Position, last: Position) {
        self.after.hold(Effect::Accepted { ballot, first, last });
    }
}
