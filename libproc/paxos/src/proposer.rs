//! The proposer: keeps a window of proposed entries, which are chosen in order.
//!
//! On a slow link, entries can take longer than any timeout, and further copies would congest it. So an entry is only
//! sent again after its receiver has replied to a later heartbeat.

use crate::{
    Action, Append, Ballot, Config, Entry, Failure, Member, Message, Millis, NodeId, Output,
    Position, Replica, Ticket, replica::Role,
};

/// Maximum size in bytes of the entries in one message, unless there is only one. Heartbeats wait behind entries, so
/// each message and its reply must show in time that their senders are alive.
const MESSAGE_BYTES: usize = 256 << 10;

/// The moment at which entries were sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub(crate) struct Sent {
    at: Millis,
    /// The last heartbeat before them.
    round: u64,
}

/// A proposed entry that is not chosen yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Flight {
    votes: u32,
    pub(crate) ticket: Option<Ticket>,
    sent: Sent,
}

/// A request waiting for the window.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Request {
    pub(crate) ticket: Ticket,
    action: Action,
}

impl Replica {
    /// Processes appends, if this replica is the leader.
    pub(crate) fn append(&mut self, appends: Vec<Append>) {
        for Append { ticket, data } in appends {
            if data.len() > self.setup.options.append_bytes {
                self.refuse(ticket, Failure::TooLong { limit: self.setup.options.append_bytes });
                continue;
            }
            self.enqueue(ticket, Action::Append(data));
        }
        self.pump();
    }

    /// Processes a truncation, if this replica is the leader.
    pub(crate) fn truncate(&mut self, ticket: Ticket, to: Position) {
        if to > self.commit.next() {
            return self.refuse(ticket, Failure::NotYetWritten { end: self.commit });
        }
        self.enqueue(ticket, Action::Truncate { to });
        self.pump();
    }

    fn enqueue(&mut self, ticket: Ticket, action: Action) {
        let failure = match &mut self.role {
            Role::Leading(leader) if !leader.is_elected(self.commit) => Failure::NotLeader(None),
            Role::Leading(leader) if leader.queue.len() >= self.setup.options.queue => {
                Failure::Busy
            }
            Role::Leading(_) if !self.configs.latest().is_some_and(|c| c.has(self.me)) => {
                Failure::NotLeader(None)
            }
            Role::Leading(leader) => {
                leader.queue.push_back(Request { ticket, action });
                return;
            }
            Role::Follower { leader, .. } => Failure::NotLeader(*leader),
            Role::PreVoting(_) | Role::Preparing(_) => Failure::NotLeader(None),
        };
        self.refuse(ticket, failure);
    }

    /// Proposes waiting requests, as many as the window allows.
    pub(crate) fn pump(&mut self) {
        let options = &self.setup.options;
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        if leader.changing.as_ref().is_some_and(|changing| !changing.allows_proposals()) {
            return;
        }
        let mut batch = Vec::new();
        let mut bytes = leader.bytes;
        while let Some(waiting) = leader.queue.front() {
            let count = leader.flights.len() + batch.len();
            let weight = waiting.action.weight();
            let full = count as u64 >= options.window || bytes + weight > options.window_bytes;
            if count > 0 && full {
                break;
            }
            bytes += weight;
            let Request { ticket, action } = leader.queue.pop_front().expect("there is a front");
            batch.push((action, Some(ticket)));
        }
        if !batch.is_empty() {
            self.propose(batch);
        }
    }

    /// Starts phase 2 for actions at the next positions.
    pub(crate) fn propose(&mut self, batch: Vec<(Action, Option<Ticket>)>) {
        self.note_commit();
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        let (ballot, first) = (leader.ballot, leader.next);
        let sent = Sent { at: self.now, round: leader.round };
        let mut actions = Vec::with_capacity(batch.len());
        for (action, ticket) in batch {
            leader.bytes += action.weight();
            leader.flights.push_back(Flight { votes: 0, ticket, sent });
            leader.next = leader.next.next();
            actions.push(action);
        }
        let last = leader.next.previous();
        for (position, action) in (first.0..).map(Position).zip(&actions) {
            self.accept_one(position, Entry { ballot, action: action.clone() });
        }
        self.vote_myself(ballot, first, last);
        for node in self.others() {
            self.send_accepts(node, ballot, first, &actions);
        }
    }

    fn send_accepts(
        &mut self,
        to: NodeId,
        ballot: Ballot,
        mut first: Position,
        mut rest: &[Action],
    ) {
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|action| {
                bytes += action.weight();
                bytes <= MESSAGE_BYTES
            });
            let count = fitting.count().max(1);
            let (actions, commit) = (rest[..count].to_vec(), self.commit);
            self.send(to, Message::Accept { ballot, first, actions, commit });
            (first, rest) = (first.plus(count as u64), &rest[count..]);
        }
    }

    /// Counts the votes of `member` for these positions, whose entries it has stored durably.
    pub(crate) fn accepted(
        &mut self,
        member: Member,
        ballot: Ballot,
        first: Position,
        last: Position,
    ) {
        let Some(config) = self.configs.latest() else {
            return;
        };
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        let Some(index) = config.index(member) else {
            return;
        };
        if leader.ballot != ballot {
            return;
        }
        // The age of this reply is unknown, so counting it as contact could keep a replaced leader from stepping down.
        // It only counts while enough data is in flight to delay heartbeats.
        if leader.bytes > MESSAGE_BYTES
            && let Some(follower) = leader.followers.get_mut(&member)
        {
            // The follower may have received its last message up to one heartbeat interval ago.
            follower.contact =
                follower.contact.max(self.now.since(self.setup.options.heartbeat_ms));
        }
        let start = self.commit.next();
        let skip = usize::try_from(first.since(start)).unwrap_or(usize::MAX);
        let count = usize::try_from(last.next().since(first.max(start))).unwrap_or(usize::MAX);
        for flight in leader.flights.iter_mut().skip(skip).take(count) {
            flight.votes |= 1 << index;
        }
        self.advance();
    }

    /// Learns entries that have enough votes, in order, and proposes more.
    fn advance(&mut self) {
        let before = self.commit;
        loop {
            let Some(quorum) = self.config().map(Config::accepting) else {
                return;
            };
            let position = self.commit.next();
            let Role::Leading(leader) = &mut self.role else {
                return;
            };
            let enough = |flight: &Flight| flight.votes.count_ones() as usize >= quorum;
            if !leader.flights.front().is_some_and(enough) {
                break;
            }
            let ticket = leader.flights.pop_front().and_then(|flight| flight.ticket);
            let Some(entry) = self.window.get(position) else {
                return self.halt(crate::Violation::Lost { position });
            };
            let action = entry.action.clone();
            leader.bytes -= action.weight();
            let tail = leader.tail;
            let changes = matches!(action, Action::Configure(_));
            let old = if changes { self.config().cloned() } else { None };
            self.choose(position, action);
            if let Some(ticket) = ticket {
                self.out.push(Output::Appended { ticket, position });
            }
            if position == tail {
                self.elected();
            }
            if let Some(old) = old {
                self.change_chosen(position, &old);
            }
        }
        if before < self.commit {
            self.pump();
            self.advance_change();
        }
    }

    /// Sends entries again to members that have not accepted them in time.
    pub(crate) fn resend(&mut self) {
        let Some(config) = self.config().cloned() else {
            return;
        };
        for (index, member) in config.members().iter().enumerate() {
            if *member == self.me {
                continue;
            }
            let Some((ballot, first, actions)) = self.unaccepted(member, index) else {
                continue;
            };
            self.send_accepts(member.node, ballot, first, &actions);
            if let Role::Leading(leader) = &mut self.role
                && let Some(follower) = leader.followers.get_mut(member)
            {
                follower.resent = Sent { at: self.now, round: leader.round };
            }
        }
    }

    /// Returns the first consecutive entries that the member at `index` has not accepted in time.
    fn unaccepted(&self, member: &Member, index: usize) -> Option<(Ballot, Position, Vec<Action>)> {
        let Role::Leading(leader) = &self.role else {
            return None;
        };
        let follower = leader.followers.get(member)?;
        let late = |flight: &Flight| {
            let sent = flight.sent.max(follower.resent);
            flight.votes & (1 << index) == 0
                && follower.round > sent.round
                && self.now.since(sent.at) >= self.setup.options.resend_ms
        };
        let skip = leader.flights.iter().position(late)?;
        let first = self.commit.next().plus(skip as u64);
        let (mut actions, mut bytes) = (Vec::new(), 0);
        for (position, flight) in (first.0..).map(Position).zip(leader.flights.iter().skip(skip)) {
            let Some(entry) = self.window.get(position) else {
                break;
            };
            bytes += entry.action.weight();
            if !late(flight) || (bytes > self.setup.options.window_bytes && !actions.is_empty()) {
                break;
            }
            actions.push(entry.action.clone());
        }
        Some((leader.ballot, first, actions))
    }
}
