//! The process of a replica: connects the protocol to disk, network and timers.
//!
//! [`paxos::Replica`] makes all decisions. This process passes messages, timers and finished writes
//! to it, and executes its outputs.
//!
//! # States
//! [`ReplicaStatus::status`] tells whether a replica votes. It is logged with every change.
//!
//! | status | meaning | next status |
//! | --- | --- | --- |
//! | `Empty` | no data | `Starting` when all replicas of a new log are running, `Recovering` if the log exists already |
//! | `Starting` | has stored the first list of members | `Voting` when all members have stored it |
//! | `Recovering` | new, or has lost its promises; copies the log without voting | `Voting` when it is a member: added by an operator, or by the leader if it was one before |
//! | `Voting` | votes, and may lead | |
//! | `Repairing` | votes, except on the entries that it has lost | `Voting` when these are copied from other replicas |
//!
//! The log accepts appends while a majority of its members votes and one of them leads.
//!
//! # An append
//! 1. All requests of a turn are passed to the protocol together at its end (`gather`).
//! 2. The records to be stored are collected and written with one flush on a blocking thread
//!    (`commits`). The next batch is collected meanwhile.
//! 3. When the batch is durable, the protocol is notified and releases the replies that depend on
//!    it.
//!
//! # Disk errors
//! - **Full disk**: appends are rejected, and the write is retried every half second.
//! - **Damaged record**: the protocol copies the entry from other replicas. If promises are lost,
//!   the replica continues as `Recovering`.
//! - **Failed write or flush**: the content of the disk is unknown, so the program exits with code
//!   74 (see [`BrokenDisk`]). The next start recovers, as described in [`store`](crate::store).

mod commits;
mod metrics;
mod reading;
mod requests;
mod survivor;
mod verifying;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use libproc::env::{self, Instant};
use libproc::prelude::*;
use paxos::{
    Durable, Entry, Input, Millis, NodeId, Output, Position, Replica, Setup, Span, Status, Ticket,
    WriteNumber,
};
use rand::Rng;
use rand::rngs::StdRng;
use small_code::SortedMap;

use crate::codec::RecordCodec;
use crate::network::Network;
use crate::options::{BrokenDisk, LogOptions};
use crate::protocol::{Introduced, Leadership, ReplicaStatus, Replication, SetAddress, Told};
use crate::store::{LogStore, StoreReader};

use commits::Pending;
use requests::Requests;

/// Process of a replica: see the [module](self).
pub(crate) struct ReplicaProcess {
    options: LogOptions,
    core: Replica,
    /// Outputs of the protocol's start, executed when the process starts.
    first: Vec<Output>,
    started: Instant,
    chance: StdRng,
    codec: RecordCodec,
    network: Network,
    /// `None` while a batch is being written.
    store: Option<Box<dyn LogStore>>,
    reader: StoreReader,
    pending: Pending,
    /// Segments that were not verified at startup.
    unread: VecDeque<u64>,
    /// Entries whose records are not durable yet, so readers do not find them in the store.
    writing: SortedMap<Position, (WriteNumber, Entry)>,
    requests: Requests,
    /// Requests waiting for chosen entries after a position.
    more: Vec<(Position, Answer<Position>)>,
    /// Requests waiting for the leadership to change.
    changes: Vec<(Option<Leadership>, Answer<Leadership>)>,
    /// Time at which the current timer fires.
    alarm: Option<Instant>,
    /// True if the end of this turn is scheduled, which flushes requests and records.
    gathering: bool,
}

/// Data for starting a replica.
pub(crate) struct ReplicaSetup {
    pub(crate) options: LogOptions,
    pub(crate) store: Box<dyn LogStore>,
    pub(crate) codec: RecordCodec,
    pub(crate) durable: Durable,
    pub(crate) book: BTreeMap<NodeId, std::net::SocketAddr>,
    /// True if the store found damage, which the protocol has been told.
    pub(crate) damaged: bool,
    /// Segments that were not verified at startup.
    pub(crate) unread: Vec<u64>,
}

impl ReplicaProcess {
    pub(crate) fn new(beginning: ReplicaSetup) -> ReplicaProcess {
        let ReplicaSetup { options, store, codec, durable, book, damaged, unread } = beginning;
        let setup = Setup {
            cluster: options.cluster,
            node: options.node,
            peers: options.replicas.keys().copied().collect(),
            quorums: options.quorums,
            options: options.protocol.clone(),
        };
        let (core, first) = Replica::start(setup, durable, env::unix_ms(), Millis(0));
        ReplicaProcess {
            network: Network::new(&options.name, options.replicas.clone(), book),
            options,
            core,
            first,
            started: Instant::now(),
            chance: env::rng(),
            codec,
            reader: store.reader(),
            store: Some(store),
            pending: Pending::new(damaged),
            unread: unread.into(),
            writing: SortedMap::new(),
            requests: Requests::default(),
            more: Vec::new(),
            changes: Vec::new(),
            alarm: None,
            gathering: false,
        }
    }

    fn now(&self) -> Millis {
        let elapsed = self.started.elapsed().as_millis();
        Millis(u64::try_from(elapsed).unwrap_or(u64::MAX))
    }

    /// Passes an input to the protocol and executes the outputs.
    fn feed(&mut self, input: Input, ctx: &mut Context<Self>) {
        let outputs = self.core.step(self.now(), input);
        self.execute(outputs, ctx);
    }

    fn execute(&mut self, outputs: Vec<Output>, ctx: &mut Context<Self>) {
        for output in outputs {
            match output {
                Output::Persist(number, record) => self.persist(number, record),
                Output::Send(envelope) => {
                    if let Some(pid) = self.network.pid(envelope.to) {
                        ctx.tell(pid, Told { envelope });
                    }
                }
                Output::Load { to, request, span, bytes } => {
                    self.load(to, request, span, bytes, ctx)
                }
                Output::Elected { ballot, next } => {
                    tracing::info!(%ballot, %next, "elected as leader of the log");
                    self.elected(ballot);
                }
                Output::Demoted { ballot } => {
                    tracing::info!(%ballot, "lost the leadership of the log");
                }
                Output::Follows(leader) => {
                    let leader = leader.map(|leader| leader.0);
                    tracing::debug!(leader, "following a leader");
                    if leader.is_some() {
                        self.lost_to_another();
                    }
                }
                Output::Appended { ticket, position } => self.done(ticket, Ok(position)),
                Output::Refused { ticket, failure } => self.refused(ticket, failure),
                Output::Unknown { ticket } => {
                    self.done(ticket, Err(crate::error::Refused::Unknown));
                }
                Output::Readable { ticket, position } => self.readable(ticket, position),
                Output::Changed { ticket, config } => {
                    tracing::info!(epoch = %config.epoch(), "the members of the log have changed");
                    self.done(ticket, Ok(Position::ZERO));
                }
                // Readers are notified through the commit position and read the entries themselves.
                Output::Chosen { .. } | Output::Install(_) | Output::Truncated(_) => {}
                Output::StatusIs(status) => tracing::info!(?status, "replica status changed"),
                Output::Stuck(failure) => {
                    tracing::error!(%failure, "replica needs manual recovery");
                }
                Output::Stranger { from, cluster, refusal } => {
                    tracing::warn!(node = %from.node, %cluster, %refusal, "rejected a message of an unknown replica");
                }
                Output::Halted(violation @ paxos::Violation::LeftBehind) => {
                    tracing::error!(%violation, "stopping the replica");
                    ctx.fail(violation.to_string());
                }
                Output::Halted(violation) => {
                    tracing::error!(%violation, "protocol invariant violated, stopping the replica");
                    ctx.fail(violation.to_string());
                }
            }
        }
        self.notify_waiting();
        self.gather(ctx);
        self.set_alarm(ctx);
    }

    /// Schedules the end of this turn, at which all collected requests and records are processed
    /// together.
    fn gather(&mut self, ctx: &mut Context<Self>) {
        let something = !self.requests.incoming.is_empty() || self.pending.wants_commit();
        if self.gathering || !something {
            return;
        }
        self.gathering = true;
        ctx.local().run(|this, ctx| {
            this.gathering = false;
            this.submit_appends(ctx);
            this.commit(ctx);
        });
    }

    /// Sets a timer for the next deadline of the protocol.
    fn set_alarm(&mut self, ctx: &mut Context<Self>) {
        let deadline = self.core.deadline();
        if deadline == Millis::NEVER {
            return;
        }
        let due = self.started + Duration::from_millis(deadline.0);
        if self.alarm.is_some_and(|alarm| alarm <= due) {
            return;
        }
        self.alarm = Some(due);
        let wait = due.saturating_duration_since(Instant::now());
        ctx.after(wait, move |this, ctx| {
            // Otherwise an earlier timer has replaced this one.
            if this.alarm == Some(due) {
                this.alarm = None;
                this.tick(ctx);
            }
        });
    }

    fn tick(&mut self, ctx: &mut Context<Self>) {
        if self.core.deadline() <= self.now() {
            let random = self.chance.random();
            self.feed(Input::Tick { random }, ctx);
        }
        self.set_alarm(ctx);
    }

    fn leadership(&self) -> Leadership {
        let leader = self.core.leader();
        Leadership {
            leader,
            address: leader.and_then(|leader| self.network.address(leader)),
            leading: leader
                .filter(|leader| *leader == self.options.node)
                .and_then(|_| self.core.leading()),
        }
    }

    /// Replies to requests whose condition is fulfilled.
    fn notify_waiting(&mut self) {
        let commit = self.core.commit();
        self.readers_at(commit);
        if self.more.iter().any(|(known, _)| *known < commit) {
            for (known, answer) in std::mem::take(&mut self.more) {
                match known < commit {
                    true => answer.send(commit),
                    false => self.more.push((known, answer)),
                }
            }
        }
        if self.changes.is_empty() {
            return;
        }
        let leadership = self.leadership();
        for (known, answer) in std::mem::take(&mut self.changes) {
            match known == Some(leadership) {
                false => answer.send(leadership),
                true => self.changes.push((known, answer)),
            }
        }
    }

    fn status(&self) -> ReplicaStatus {
        let config = self.core.config();
        ReplicaStatus {
            cluster: self.options.cluster,
            member: self.core.member(),
            status: self.core.status(),
            leadership: self.leadership(),
            begin: self.core.begin(),
            commit: self.core.commit(),
            end: self.core.end(),
            epoch: config.map(paxos::Config::epoch).unwrap_or_default(),
            members: config.map(|config| config.members().to_vec()).unwrap_or_default(),
            book: self.network.book().clone(),
            damaged: self.core.damage().to_vec(),
            full: self.pending.is_full(),
            unwritten: self.pending.count() as u64,
            slowest_write_ms: Some(self.pending.slowest_write().as_millis() as u64),
        }
    }

    /// Stores the addresses of the replicas for the next start.
    fn store_addresses(&mut self) {
        self.pending.add([RecordCodec::book(self.network.book())]);
    }

    /// Handles a disk that failed to write: see [`BrokenDisk`].
    fn give_up(&mut self, error: &crate::store::StoreError, ctx: &mut Context<Self>) {
        let cause = std::error::Error::source(error).map(ToString::to_string);
        tracing::error!(%error, cause, "cannot write the log, stopping the replica");
        match self.options.broken_disk {
            BrokenDisk::EndsProgram => {
                let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
                eprintln!("error: cannot write the log: {error}{cause}");
                std::process::exit(BROKEN_DISK);
            }
            BrokenDisk::EndsReplica => ctx.fail(error.to_string()),
        }
    }
}

/// Exit code when the disk fails: `EX_IOERR` of sysexits.h.
const BROKEN_DISK: i32 = 74;

impl Actor for ReplicaProcess {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.started = Instant::now();
        self.pending.write_times = metrics::register(ctx);
        let first = std::mem::take(&mut self.first);
        self.store_addresses();
        self.execute(first, ctx);
        self.verify_next(ctx);
    }

    fn stopped(&mut self, _: &mut Context<Self>) {
        // Marks the end of the log for the next start. If this fails, the next start determines it.
        if let Some(store) = &mut self.store {
            let _ = store.update_watermark();
        }
    }
}

impl Process for ReplicaProcess {
    type Protocol = Replication;
    const STARTS_TRACES: bool = false;
}

impl Handler<Told> for ReplicaProcess {
    type Result = ();
    fn handle(&mut self, Told { envelope }: Told, ctx: &mut Context<Self>) {
        let node = envelope.from.node;
        if envelope.cluster == self.options.cluster
            && let Some(sender) = ctx.sender()
            && sender.id() == self.options.name
        {
            let address = sender.address();
            if !self.network.admits(node, address) {
                return;
            }
            if self.network.heard_from(node, address) {
                self.store_addresses();
            }
        }
        self.feed(Input::Receive(envelope), ctx);
    }
}

impl Handler<Introduced> for ReplicaProcess {
    type Result = ();
    fn handle(&mut self, Introduced { cluster, book }: Introduced, ctx: &mut Context<Self>) {
        if cluster != self.options.cluster {
            return;
        }
        let mut news = false;
        for (node, address) in book {
            news |= self.network.note(node, address);
        }
        if news {
            self.store_addresses();
            self.gather(ctx);
        }
    }
}

impl Handler<SetAddress> for ReplicaProcess {
    type Result = ();
    fn handle(&mut self, set: SetAddress, ctx: &mut Context<Self>) {
        let SetAddress { node, address, is_pinned } = set;
        if node != self.options.node && self.network.set(node, address, is_pinned) {
            tracing::info!(replica = node.0, %address, "replica has a new address");
            self.store_addresses();
            self.gather(ctx);
        }
    }
}

/// Returns true if a replica with this status can serve reads and writes.
fn is_ready(status: Status) -> bool {
    matches!(status, Status::Voting | Status::Repairing)
}

/// Generates ids for requests to the protocol.
#[derive(Debug, Default)]
struct Tickets(u64);

impl Tickets {
    fn next(&mut self) -> Ticket {
        self.0 += 1;
        Ticket(self.0)
    }
}

/// Returns the positions of a span, which may contain more than a `Range` can count.
fn positions(span: Span) -> impl Iterator<Item = Position> {
    (span.first.0..=span.last.0).map(Position)
}
