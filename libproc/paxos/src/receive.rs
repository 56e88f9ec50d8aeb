//! Processing of messages from other replicas.

use crate::{Envelope, Message, Output, RejectReason, Replica, acceptor::Promise};

impl Replica {
    /// Processes a message.
    pub(crate) fn receive(&mut self, envelope: Envelope) {
        if envelope.to != self.me.node {
            return; // misdirected: the sender will repeat it
        }
        if let Some(refusal) = self.refusal(&envelope) {
            let Envelope { from, cluster, message, .. } = envelope;
            if !matches!(message, Message::Refused { .. }) {
                self.out.push(Output::Stranger { from, cluster, refusal });
                self.send(from.node, Message::Refused { refusal });
            }
            return;
        }
        let from = envelope.from;
        if self.is_left_behind(from, envelope.epoch) {
            return self.stop_left_behind();
        }
        match envelope.message {
            Message::PreVote { ballot, commit } => self.pre_vote(from, ballot, commit),
            Message::PreVoted { ballot } => self.pre_voted(from, ballot),
            Message::PreVoteRefused { ballot, promised } => self.pre_vote_refused(ballot, promised),
            Message::Prepare { ballot, from: first } => self.prepare(from, ballot, first),
            Message::Promised { ballot, commit, entries, damaged } => {
                self.promised(from, ballot, Promise { commit, entries, damaged });
            }
            Message::Accept { ballot, first, actions, commit } => {
                self.accept(from, ballot, first, actions, commit);
            }
            Message::Accepted { ballot, first, last, .. } => {
                self.accepted(from, ballot, first, last);
            }
            Message::Heartbeat { ballot, round, commit } => {
                self.heartbeat(from, ballot, round, commit);
            }
            Message::Followed { ballot, round, commit } => {
                self.followed(from, ballot, round, commit);
            }
            Message::Rejected { ballot, promised } => self.rejected(ballot, promised),
            Message::Ignored { ballot, commit, .. } => self.ignored(from, ballot, commit),
            Message::Behind { ballot, commit } => self.behind(from, ballot, commit),
            Message::Failed { .. } => {} // treated like a missing reply
            Message::Fetch { request, span } => self.fetch(from, request, span),
            Message::Fetched { request, first, entries, commit, leading } => {
                self.fetched(from, request, first, entries, commit, leading);
            }
            Message::Truncated { request, base } => self.truncated(from, request, base),
            Message::FetchRefused { request } => self.fetch_refused(from, request),
            Message::AskRead { request } => self.asked_to_read(from, request),
            Message::ReadAt { request, position } => self.read_at(from, request, position),
            Message::ReadRefused { request } => self.read_refused(request),
            Message::AskStatus { request, report } => self.asked_status(from, request, report),
            Message::StatusIs { request, report } => self.status_is(from, request, report),
            Message::TakeOver { ballot } => self.take_over(from, ballot),
            Message::Refused { refusal } => self.handle_rejection(from, refusal),
        }
    }

    /// Returns the reason for rejecting a message, or `None` if it is valid.
    fn refusal(&self, envelope: &Envelope) -> Option<RejectReason> {
        let Envelope { cluster, epoch, from, message, .. } = envelope;
        if *cluster != self.setup.cluster {
            return Some(RejectReason::Cluster);
        }
        if message.ballot_of_proposer().is_some_and(|ballot| ballot.node != from.node) {
            return Some(RejectReason::Forged);
        }
        if message.is_open_to_all() {
            return None;
        }
        let config = self.config()?;
        if *epoch > config.epoch() {
            // The sender knows a later configuration. Requests are accepted from any proposer, and
            // replies are counted by member.
            return None;
        }
        match config.life(from.node) {
            None => Some(RejectReason::Stranger),
            Some(life) if from.life < life => Some(RejectReason::Life(life)),
            Some(_) => None,
        }
    }
}
