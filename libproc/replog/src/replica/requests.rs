//! Requests of clients: appending, reading the end of the log, changing the members.

use std::time::Duration;

use libproc::prelude::*;
use libproc::text::Chain;
use paxos::{Ballot, Change, Failure, Input, Position, Ticket};
use small_code::SortedMap;

use super::{ReplicaProcess, Tickets, is_ready};
use crate::error::Refused;
use crate::loss::Loss;
use crate::protocol::{
    Append, AskEnd, Bounds, Introduced, Reconfiguration, Reconfigure, Resign, StartWriting,
    Started, Truncate, WriterId,
};

/// How long a client that wants to write waits for the election of a leader.
const ELECTION_PATIENCE: Duration = Duration::from_secs(10);

/// Pending requests.
#[derive(Debug, Default)]
pub(super) struct Requests {
    tickets: Tickets,
    /// Appends collected in this turn, passed to the protocol at its end.
    pub(super) incoming: Vec<paxos::Append>,
    writes: SortedMap<Ticket, Answer<Result<Position, Refused>>>,
    ends: SortedMap<Ticket, Answer<Result<Bounds, Refused>>>,
    changes: SortedMap<Ticket, Answer<Result<(), Refused>>>,
    /// Requests to continue the log from this replica, with their results.
    continuing: SortedMap<Ticket, (Loss, Answer<Result<Loss, Refused>>)>,
    /// Readers waiting until this replica has learned a position.
    readable: Vec<(Position, Answer<Result<Bounds, Refused>>)>,
    /// Clients that become the writer when a leader is elected.
    candidates: Vec<(u64, Answer<Result<Started, Refused>>)>,
    candidate: u64,
    /// Writers waiting until the entries of previous writers are chosen.
    starting: Vec<(WriterId, Answer<Result<Started, Refused>>)>,
    /// Number of the current writer under this leader.
    writer: u64,
}

impl Requests {
    /// Returns the id for a new request.
    pub(super) fn ticket(&mut self) -> Ticket {
        self.tickets.next()
    }

    /// Replies with `loss` when the new configuration of the log is stored.
    pub(super) fn continue_when_stored(
        &mut self,
        ticket: Ticket,
        loss: Loss,
        answer: Answer<Result<Loss, Refused>>,
    ) {
        self.continuing.insert(ticket, (loss, answer));
    }
}

impl ReplicaProcess {
    fn not_leader(&self) -> Refused {
        let leadership = self.leadership();
        Refused::NotLeader { leader: leadership.leader, address: leadership.address }
    }

    /// Returns the ballot if this replica is the leader and serves requests.
    fn term(&self) -> Option<Ballot> {
        self.leadership().leading
    }

    /// Returns an error unless `writer` is the current writer.
    fn check_writer(&self, writer: WriterId) -> Result<(), Refused> {
        match self.term() {
            None => Err(self.not_leader()),
            Some(ballot) if ballot == writer.ballot && self.requests.writer == writer.number => {
                Ok(())
            }
            Some(_) => Err(Refused::Superseded),
        }
    }

    /// Passes the appends collected in this turn to the protocol.
    pub(super) fn submit_appends(&mut self, ctx: &mut Context<Self>) {
        let incoming = std::mem::take(&mut self.requests.incoming);
        if !incoming.is_empty() {
            self.feed(Input::Append(incoming), ctx);
        }
    }

    pub(super) fn elected(&mut self, ballot: Ballot) {
        for (_, answer) in std::mem::take(&mut self.requests.candidates) {
            self.start_writing(ballot, answer);
        }
    }

    /// Another replica leads: refers clients that want to write to it.
    pub(super) fn lost_to_another(&mut self) {
        for (_, answer) in std::mem::take(&mut self.requests.candidates) {
            answer.send(Err(self.not_leader()));
        }
    }

    /// Makes a client the writer, once the entries of previous writers are chosen.
    fn start_writing(&mut self, ballot: Ballot, answer: Answer<Result<Started, Refused>>) {
        self.requests.writer += 1;
        let number = self.requests.writer;
        self.requests.starting.push((WriterId { ballot, number }, answer));
        self.answer_starts();
    }

    fn answer_starts(&mut self) {
        if !self.requests.writes.is_empty() || self.requests.starting.is_empty() {
            return;
        }
        let (term, end) = (self.term(), self.core.end());
        for (writer, answer) in std::mem::take(&mut self.requests.starting) {
            let is_it = term == Some(writer.ballot) && self.requests.writer == writer.number;
            answer.send(match is_it {
                true => Ok(Started { writer, end }),
                false => Err(Refused::Superseded),
            });
        }
    }

    /// Replies to a request that the protocol has finished.
    pub(super) fn done(&mut self, ticket: Ticket, outcome: Result<Position, Refused>) {
        if let Some(answer) = self.requests.writes.remove(&ticket) {
            answer.send(outcome);
            self.answer_starts();
        } else if let Some(answer) = self.requests.changes.remove(&ticket) {
            answer.send(outcome.map(drop));
        } else if let Some((loss, answer)) = self.requests.continuing.remove(&ticket) {
            answer.send(outcome.map(|_| loss));
        } else if let Some(answer) = self.requests.ends.remove(&ticket) {
            let refused = outcome.err().unwrap_or(Refused::Unknown);
            answer.send(Err(refused));
        }
    }

    pub(super) fn refused(&mut self, ticket: Ticket, failure: Failure) {
        let refused = match failure {
            Failure::NotLeader(_) => self.not_leader(),
            Failure::Busy => Refused::Busy,
            Failure::Full => Refused::Full,
            Failure::TooLong { limit } => Refused::TooLarge { max: limit as u64 },
            other => Refused::Impossible(Chain(&other).to_string()),
        };
        self.done(ticket, Err(refused));
    }

    pub(super) fn readable(&mut self, ticket: Ticket, position: Position) {
        if let Some(answer) = self.requests.ends.remove(&ticket) {
            self.requests.readable.push((position, answer));
        }
    }

    /// Replies to readers waiting for a position up to `commit`.
    pub(super) fn readers_at(&mut self, commit: Position) {
        if self.requests.readable.is_empty() {
            return;
        }
        let begin = self.core.begin();
        for (end, answer) in std::mem::take(&mut self.requests.readable) {
            match end <= commit {
                true => answer.send(Ok(Bounds { begin, end })),
                false => self.requests.readable.push((end, answer)),
            }
        }
    }

    /// Makes a client wait for a leader, and starts an election if there is none.
    fn stand(&mut self, answer: Answer<Result<Started, Refused>>, ctx: &mut Context<Self>) {
        self.requests.candidate += 1;
        let number = self.requests.candidate;
        self.requests.candidates.push((number, answer));
        ctx.after(ELECTION_PATIENCE, move |this, _| {
            let waiting = &mut this.requests.candidates;
            if let Some(at) = waiting.iter().position(|(other, _)| *other == number) {
                let (_, answer) = waiting.swap_remove(at);
                answer.send(Err(this.not_leader()));
            }
        });
        // Otherwise the log is still starting, or the replica is being repaired.
        if is_ready(self.core.status()) {
            self.feed(Input::Campaign, ctx);
        }
    }
}

impl Handler<StartWriting> for ReplicaProcess {
    type Result = Later<Result<Started, Refused>>;
    fn handle(&mut self, message: StartWriting, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        match (self.term(), self.core.leader()) {
            (Some(ballot), _) => self.start_writing(ballot, answer),
            (None, None) if self.pending.is_full() => answer.send(Err(Refused::Full)),
            (None, None) if message.campaign => {
                self.stand(answer, ctx);
            }
            (None, _) => answer.send(Err(self.not_leader())),
        }
        later
    }
}

impl Handler<Append> for ReplicaProcess {
    type Result = Later<Result<Position, Refused>>;
    fn handle(&mut self, Append { writer, data }: Append, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        match self.check_writer(writer) {
            Ok(()) => {
                let ticket = self.requests.tickets.next();
                self.requests.writes.insert(ticket, answer);
                self.requests.incoming.push(paxos::Append { ticket, data });
                self.gather(ctx);
            }
            Err(refused) => answer.send(Err(refused)),
        }
        later
    }
}

impl Handler<Truncate> for ReplicaProcess {
    type Result = Later<Result<Position, Refused>>;
    fn handle(&mut self, message: Truncate, ctx: &mut Context<Self>) -> Self::Result {
        let Truncate { writer, to } = message;
        let (answer, later) = Later::new();
        match self.check_writer(writer) {
            Ok(()) => {
                // Earlier appends go first.
                self.submit_appends(ctx);
                let ticket = self.requests.tickets.next();
                self.requests.writes.insert(ticket, answer);
                self.feed(Input::Truncate { ticket, to }, ctx);
            }
            Err(refused) => answer.send(Err(refused)),
        }
        later
    }
}

impl Handler<AskEnd> for ReplicaProcess {
    type Result = Later<Result<Bounds, Refused>>;
    fn handle(&mut self, _: AskEnd, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let ticket = self.requests.tickets.next();
        self.requests.ends.insert(ticket, answer);
        self.feed(Input::Read { ticket }, ctx);
        later
    }
}

impl Handler<Resign> for ReplicaProcess {
    type Result = ();
    fn handle(&mut self, _: Resign, ctx: &mut Context<Self>) {
        if self.term().is_some() {
            self.feed(Input::Resign, ctx);
        }
    }
}

impl Handler<Reconfigure> for ReplicaProcess {
    type Result = Later<Result<(), Refused>>;
    fn handle(&mut self, message: Reconfigure, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        if self.term().is_none() {
            answer.send(Err(self.not_leader()));
            return later;
        }
        let (change, comes) = match message.change {
            Reconfiguration::Add { node, address } => (Change::Add(node), Some((node, address))),
            Reconfiguration::Remove { node } => (Change::Remove(node), None),
            Reconfiguration::Replace { old, new, address } => {
                (Change::Replace { old, new }, Some((new, address)))
            }
            Reconfiguration::Quorums(quorums) => (Change::Quorums(quorums), None),
        };
        if let Some((node, address)) = comes {
            if self.network.note(node, address) {
                self.store_addresses();
            }
            let (cluster, book) = (self.options.cluster, self.network.book().clone());
            for node in book.keys().filter(|node| **node != self.options.node) {
                if let Some(pid) = self.network.pid(*node) {
                    let book = book.clone();
                    ctx.tell(pid, Introduced { cluster, book });
                }
            }
        }
        let ticket = self.requests.tickets.next();
        self.requests.changes.insert(ticket, answer);
        self.feed(Input::Change { ticket, change }, ctx);
        later
    }
}
