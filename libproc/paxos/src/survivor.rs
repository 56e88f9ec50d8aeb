//! Continuing a log from one replica after the other members were lost for good.
//!
//! Without a quorum, the protocol can neither choose entries nor change the members. An operator can
//! declare the other members lost. The survivor then treats all entries that it has accepted as
//! chosen, and appends a configuration in which it is the only member. Entries that only the lost
//! members had accepted are missing.
//!
//! This is safe only if the other members never vote again, which no replica can verify. Each such
//! step therefore starts a new *generation* of the log ([`Epoch::generation`]):
//!
//! - A former member that returns with its old data stops as soon as it receives a message of a later
//!   generation, because its entries may differ.
//! - The leader adds the configured replicas that start without data
//!   ([`readmit_after_loss`](Replica::readmit_after_loss)).

use crate::{
    Action, Change, Entry, Epoch, Failure, Member, Output, Position, Replica, Report, Status,
    Ticket, Violation,
    replica::{Effect, Role},
};

impl Replica {
    /// Makes this replica the only member of its log.
    pub(crate) fn continue_alone(&mut self, ticket: Ticket) {
        let before = match self.config() {
            Some(config) if self.status.has_begun() => config.clone(),
            Some(_) | None => return self.refuse(ticket, Failure::NoData),
        };
        if self.held() < self.commit {
            return self.refuse(ticket, Failure::LostEntries);
        }
        if self.leader().is_some() || matches!(self.role, Role::Leading(_)) {
            return self.refuse(ticket, Failure::HasLeader);
        }
        self.become_follower(None);
        if self.status != Status::Voting {
            self.turn(Status::Voting);
        }
        let ballot = self.next_ballot();
        self.raise(ballot);
        let last = self.window.last();
        while self.commit < last && self.halted.is_none() {
            let position = self.commit.next();
            let action = match self.window.get(position).map(|entry| &entry.action) {
                // A chosen change of members would readmit lost replicas.
                Some(Action::Configure(_)) | None => Action::Nop,
                Some(action) => action.clone(),
            };
            self.decree(position, ballot, action);
        }
        let config = before.alone(self.me);
        let position = self.commit.next();
        self.decree(position, ballot, Action::Configure(config.clone()));
        self.note_commit();
        self.lost_nothing_after(self.commit, ballot);
        let done = Output::Changed { ticket, config };
        self.after.hold(Effect::Report(done));
        self.start_election();
    }

    /// Chooses an entry without the votes of others.
    fn decree(&mut self, position: Position, ballot: crate::Ballot, action: Action) {
        let entry = Entry { ballot, action: action.clone() };
        self.write_entry(position, entry);
        self.choose(position, action);
    }

    /// Returns true if this replica was declared lost, according to a message of another member.
    /// `epoch`: configuration known to the sender. Replicas of other logs do not count.
    pub(crate) fn is_left_behind(&self, from: Member, epoch: Epoch) -> bool {
        self.config().is_some_and(|config| {
            self.votes()
                && config.has(self.me)
                && config.life(from.node).is_some()
                && config.epoch().generation() < epoch.generation()
        })
    }

    /// Stops this replica, which was declared lost.
    pub(crate) fn stop_left_behind(&mut self) {
        self.halt(Violation::LeftBehind);
    }

    /// Adds a configured replica that has no vote, if this log was continued from one replica.
    pub(crate) fn readmit_after_loss(&mut self, from: Member, report: &Report) {
        let Some(config) = self.config() else { return };
        let generation = config.epoch().generation();
        let is_awaited = generation > 0
            && report.status == Status::Recovering
            && self.setup.peers.contains(&from.node)
            && config.life(from.node).is_none();
        if !is_awaited || !matches!(self.role, Role::Leading(_)) {
            return;
        }
        let known = report.config.as_ref().map(crate::Config::epoch);
        if known.is_some_and(|epoch| epoch.generation() == generation) {
            return self.admit(Change::Add(from.node), from.life);
        }
        // Replicas copy the log in order. One that has reached this position knows the current
        // generation, unless it has entries of an earlier one.
        let began =
            self.configs.iter().find(|(_, config)| config.epoch().generation() == generation);
        if known.is_some() && began.is_some_and(|(began, _)| report.commit >= began) {
            self.stuck(Failure::LeftBehind(from.node));
        }
    }
}
