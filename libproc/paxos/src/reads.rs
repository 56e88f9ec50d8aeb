//! Linearizable reads: determines the position that a reader must have learned (the read index in
//! section 6.4 of Ongaro's *Raft* thesis).
//!
//! The leader remembers its last chosen position, and waits until an accepting quorum has replied
//! to a heartbeat that was sent afterwards. This proves that no other leader had an entry chosen
//! before the request, because its electing quorum would intersect this one. Neither clocks nor
//! disks are involved; `leader` explains why this is safe. All pending reads share one heartbeat.

use small_code::SortedMap;

use crate::{
    Failure, Member, Message, Millis, NodeId, Output, Position, Replica, RequestId, Ticket,
    options::READS_MAX, replica::Role,
};

/// Pending requests to the leader.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Reads {
    asked: SortedMap<RequestId, (Ticket, Millis)>,
}

impl Reads {
    /// Returns the first timeout. It belongs to the request with the lowest number, as all have the
    /// same timeout.
    pub(crate) fn deadline(&self) -> Millis {
        self.asked.values().next().map_or(Millis::NEVER, |(_, until)| *until)
    }
}

/// A read waiting for replies to a heartbeat.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Waiting {
    round: u64,
    position: Position,
    reader: Reader,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Reader {
    Own(Ticket),
    Peer(NodeId, RequestId),
}

impl Replica {
    /// Determines the position for a read, by asking the leader if necessary.
    pub(crate) fn read(&mut self, ticket: Ticket) {
        match &self.role {
            Role::Leading(_) => self.read_here(Reader::Own(ticket)),
            Role::Follower { leader: Some(leader), .. } if self.reads.asked.len() < READS_MAX => {
                let leader = *leader;
                let request = self.next_request();
                let until = self.now.plus(self.setup.options.election_ms);
                self.reads.asked.insert(request, (ticket, until));
                self.send(leader, Message::AskRead { request });
            }
            Role::Follower { leader: Some(_), .. } => self.refuse(ticket, Failure::Busy),
            Role::Follower { leader: None, .. } | Role::PreVoting(_) | Role::Preparing(_) => {
                self.refuse(ticket, Failure::NotLeader(None));
            }
        }
    }

    pub(crate) fn asked_to_read(&mut self, from: Member, request: RequestId) {
        self.read_here(Reader::Peer(from.node, request));
    }

    fn read_here(&mut self, reader: Reader) {
        let votes = self.config().is_some_and(|config| config.has(self.me));
        let commit = self.commit;
        let waiting = match &mut self.role {
            Role::Leading(leader) if votes && leader.is_elected(commit) => {
                let waiting = Waiting { round: leader.round + 1, position: commit, reader };
                if leader.reads.len() >= READS_MAX {
                    return self.refuse_read(waiting);
                }
                waiting
            }
            Role::Leading(_) | Role::Follower { .. } | Role::PreVoting(_) | Role::Preparing(_) => {
                return self.refuse_read(Waiting { round: 0, position: commit, reader });
            }
        };
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        leader.reads.push_back(waiting);
        if leader.reads.len() == 1 {
            self.send_heartbeat();
        }
        self.serve_reads();
    }

    /// Finishes the reads whose heartbeat was confirmed by a quorum, and sends another heartbeat if
    /// more reads are waiting.
    pub(crate) fn serve_reads(&mut self) {
        let Some(config) = self.configs.latest() else {
            return;
        };
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        let mut done = Vec::new();
        while let Some(waiting) = leader.reads.front() {
            let sent = waiting.round <= leader.round;
            if !sent || leader.answered(config, self.me, waiting.round) + 1 < config.accepting() {
                break;
            }
            done.extend(leader.reads.pop_front());
        }
        let send_heartbeat =
            leader.reads.front().is_some_and(|waiting| waiting.round > leader.round);
        for Waiting { position, reader, .. } in done {
            match reader {
                Reader::Own(ticket) => self.out.push(Output::Readable { ticket, position }),
                Reader::Peer(node, request) => {
                    self.send(node, Message::ReadAt { request, position });
                }
            }
        }
        if send_heartbeat {
            self.send_heartbeat();
            self.serve_reads();
        }
    }

    pub(crate) fn refuse_read(&mut self, waiting: Waiting) {
        match waiting.reader {
            Reader::Own(ticket) => self.refuse(ticket, Failure::NotLeader(None)),
            Reader::Peer(node, request) => self.send(node, Message::ReadRefused { request }),
        }
    }

    pub(crate) fn read_at(&mut self, from: Member, request: RequestId, position: Position) {
        let Some((ticket, _)) = self.reads.asked.remove(&request) else {
            return;
        };
        self.out.push(Output::Readable { ticket, position });
        self.peer_commit(from.node, position);
    }

    pub(crate) fn read_refused(&mut self, request: RequestId) {
        let Some((ticket, _)) = self.reads.asked.remove(&request) else {
            return;
        };
        self.refuse(ticket, Failure::NotLeader(None));
    }

    pub(crate) fn tick_reads(&mut self) {
        while self.reads.deadline() <= self.now {
            let Some((_, (ticket, _))) = self.reads.asked.pop_first() else {
                return;
            };
            self.refuse(ticket, Failure::NotLeader(None));
        }
    }
}
