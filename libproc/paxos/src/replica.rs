//! The state of a replica, and the function that changes it.

use crate::{
    Ballot, Config, Configs, Damaged, Durable, Entry, Envelope, Epoch, Failure, Incarnation, Input,
    Leader, Life, Member, Message, Millis, NodeId, Output, Position, PreVote, Record, RequestId,
    Setup, Snapshot, Space, Span, Status, Ticket, Violation,
    catch_up::CatchUp,
    durable::AfterWrite,
    election::Campaign,
    reads::Reads,
    recovery::Recovery,
    timing::{Clock, QuorumTimeout},
    window::Window,
};

/// Role of a replica.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Role {
    /// Follows a leader, or waits until `election_at` to start an election if no leader is heard.
    Follower { leader: Option<NodeId>, election_at: Option<Millis> },
    /// Asks for pre-votes.
    PreVoting(PreVote),
    /// Candidate in phase 1.
    Preparing(Campaign),
    /// Leader.
    Leading(Box<Leader>),
}

/// An effect that is held back until records are durable.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Effect {
    /// Sends a message.
    Send(NodeId, Message),
    /// A promise of this replica is durable, to itself or to another candidate.
    Promised(Ballot),
    /// Counts this replica's own votes in phase 2.
    Accepted { ballot: Ballot, first: Position, last: Position },
    /// Reports an output.
    Report(Output),
    /// The start is recorded, so this replica may use its ballots.
    Ready,
}

/// A replica of a log: acceptor, learner and, when elected, proposer.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Replica {
    pub(crate) setup: Setup,
    pub(crate) me: Member,
    pub(crate) incarnation: Incarnation,
    pub(crate) status: Status,
    pub(crate) starting: Option<Config>,
    pub(crate) promised: Ballot,
    pub(crate) begin: Position,
    pub(crate) commit: Position,
    /// Last chosen position that was recorded.
    pub(crate) noted: Position,
    pub(crate) configs: Configs,
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) window: Window,
    pub(crate) damage: Damaged,
    pub(crate) after: AfterWrite<Effect>,
    pub(crate) ready: bool,
    pub(crate) space: Space,
    pub(crate) role: Role,
    /// Time of the last message from a leader.
    pub(crate) heard: Millis,
    /// The last promise is not repeated before this time, because it may still be on its way.
    pub(crate) promising_until: Millis,
    /// Highest ballot heard of. The next ballot of this replica must be higher.
    pub(crate) highest_ballot_seen: Ballot,
    pub(crate) catch_up: CatchUp,
    pub(crate) recovery: Recovery,
    pub(crate) reads: Reads,
    pub(crate) requests: u64,
    pub(crate) halted: Option<Violation>,
    clock: Clock,
    /// Time without pauses, as measured by `clock`. All timeouts refer to it.
    pub(crate) now: Millis,
    pub(crate) quorum_timeout: QuorumTimeout,
    pub(crate) random: u64,
    pub(crate) out: Vec<Output>,
    #[cfg(feature = "sim")]
    pub(crate) flaw: Option<crate::flaw::Flaw>,
}

impl Replica {
    /// Starts a replica with the state restored from its storage. `fresh` must be a number that was
    /// never used for this replica before, such as the current time in milliseconds or a random
    /// number.
    pub fn start(setup: Setup, durable: Durable, fresh: u64, now: Millis) -> (Self, Vec<Output>) {
        Self::start_inner(setup, durable, fresh, now, |_| {})
    }

    /// Starts a replica with an intentional bug.
    #[cfg(feature = "sim")]
    pub(crate) fn start_with(
        setup: Setup,
        durable: Durable,
        fresh: u64,
        now: Millis,
        flaw: Option<crate::flaw::Flaw>,
    ) -> (Self, Vec<Output>) {
        Self::start_inner(setup, durable, fresh, now, |replica| replica.flaw = flaw)
    }

    fn start_inner(
        setup: Setup,
        durable: Durable,
        fresh: u64,
        now: Millis,
        prepare: impl FnOnce(&mut Self),
    ) -> (Self, Vec<Output>) {
        let incarnation = Incarnation(durable.incarnation.0.saturating_add(1).max(fresh));
        let life = if durable.life == Life(0) { Life(fresh.max(1)) } else { durable.life };
        let mut setup = setup;
        let options = &mut setup.options;
        options.ahead = options.ahead.max(options.window);
        options.ahead_bytes = options.ahead_bytes.max(options.window_bytes);
        let mut window = Window::new(durable.commit.next());
        for (position, entry) in durable.entries {
            window.set(position, entry);
        }
        let mut replica = Self {
            me: Member { node: setup.node, life },
            clock: Clock::new(now, setup.options.heartbeat_ms),
            quorum_timeout: QuorumTimeout::default(),
            setup,
            incarnation,
            status: durable.status,
            starting: durable.starting,
            promised: durable.promised,
            begin: durable.begin,
            commit: durable.commit,
            noted: durable.commit,
            configs: durable.configs,
            snapshot: durable.snapshot,
            window,
            damage: durable.damage,
            after: AfterWrite::new(),
            ready: false,
            space: Space::Available,
            role: Role::Follower { leader: None, election_at: None },
            heard: now,
            promising_until: now,
            highest_ballot_seen: Ballot::ZERO,
            catch_up: CatchUp::default(),
            recovery: Recovery::default(),
            reads: Reads::default(),
            requests: 0,
            halted: None,
            now,
            random: fresh,
            out: Vec::new(),
            #[cfg(feature = "sim")]
            flaw: None,
        };
        prepare(&mut replica);
        replica.persist(Record::Started(incarnation));
        if durable.life == Life(0) {
            replica.persist_status();
        }
        replica.begin_with_damage(durable.forgot);
        // The replica may have crashed after it became a member, but before it recorded that it
        // votes.
        if let Some(config) = replica.config().cloned() {
            replica.vote_if_member(&config);
        }
        replica.after.hold(Effect::Ready);
        let outputs = replica.finish();
        (replica, outputs)
    }

    /// Processes an input. Returns the outputs to be executed, in order. `now` must never decrease.
    pub fn step(&mut self, now: Millis, input: Input) -> Vec<Output> {
        if self.halted.is_some() {
            return Vec::new();
        }
        self.now = self.now.plus(self.clock.advance(now));
        match input {
            Input::Tick { random } => {
                self.random = random;
                self.tick();
            }
            Input::Persisted(number) => {
                self.after.persisted(number);
                self.advance_change();
            }
            Input::Receive(envelope) => self.receive(envelope),
            Input::Append(appends) => self.append(appends),
            Input::Truncate { ticket, to } => self.truncate(ticket, to),
            Input::Read { ticket } => self.read(ticket),
            Input::Change { ticket, change } => self.change(ticket, change),
            Input::Loaded { to, request, first, entries } => {
                self.loaded(to, request, first, entries);
            }
            Input::Damaged(damage) => self.damaged(damage),
            Input::Space(space) => self.set_space(space),
            Input::Snapshot(snapshot) => self.keep_snapshot(snapshot),
            Input::Resign => self.resign(),
            Input::Campaign => self.start_election(),
            Input::ContinueAlone { ticket } => self.continue_alone(ticket),
        }
        self.finish()
    }

    /// Returns when the next [`Input::Tick`] is due. A later step counts as a pause of this
    /// replica, which postpones its timeouts.
    pub fn deadline(&self) -> Millis {
        if self.halted.is_some() {
            return Millis::NEVER;
        }
        let role = match &self.role {
            Role::Follower { election_at: Some(at), .. } => *at,
            Role::Follower { .. } if self.may_be_candidate() => {
                self.heard.plus(self.setup.options.election_ms)
            }
            Role::Follower { .. } => Millis::NEVER,
            Role::PreVoting(pre_vote) => pre_vote.until,
            Role::Preparing(campaign) => campaign.resend_at,
            Role::Leading(leader) => leader.deadline(),
        };
        let others =
            self.catch_up.deadline().min(self.recovery_deadline()).min(self.reads.deadline());
        self.clock.deadline(role.min(others).since(self.now))
    }

    fn tick(&mut self) {
        match &self.role {
            Role::Follower { .. } | Role::PreVoting(_) | Role::Preparing(_) => self.tick_election(),
            Role::Leading(_) => self.tick_leader(),
        }
        self.tick_catch_up();
        self.tick_recovery();
        self.tick_reads();
    }

    /// Executes the effects whose records are durable, and returns the outputs.
    fn finish(&mut self) -> Vec<Output> {
        while self.halted.is_none() {
            let Some(effect) = self.release() else { break };
            match effect {
                Effect::Send(to, message) => self.send(to, message),
                Effect::Promised(ballot) => self.promise_stored(ballot),
                Effect::Accepted { ballot, first, last } => {
                    self.accepted(self.me, ballot, first, last);
                }
                Effect::Report(output) => self.out.push(output),
                Effect::Ready => self.ready = true,
            }
        }
        debug_assert!(self.check().is_none(), "{:?} in {self:?}", self.check());
        std::mem::take(&mut self.out)
    }

    fn release(&mut self) -> Option<Effect> {
        #[cfg(feature = "sim")]
        if self.flaw == Some(crate::flaw::Flaw::AckBeforeFsync) {
            self.after.persisted(crate::WriteNumber(u64::MAX));
        }
        self.after.release()
    }

    /// Returns the configuration for the next position. `None`: unknown.
    pub fn config(&self) -> Option<&Config> {
        self.configs.latest()
    }

    /// Returns the status.
    pub fn status(&self) -> Status {
        match self.status {
            Status::Voting if !self.damage.spans.is_empty() => Status::Repairing,
            status => status,
        }
    }

    /// Returns the id and the current life of the replica.
    pub fn member(&self) -> Member {
        self.me
    }

    /// Returns the promised ballot.
    pub fn promise(&self) -> Ballot {
        self.promised
    }

    /// Returns the first position that was not truncated.
    pub fn begin(&self) -> Position {
        self.begin
    }

    /// Returns the last position up to which all entries are known to be chosen.
    pub fn commit(&self) -> Position {
        self.commit
    }

    /// Returns the last position with an entry.
    pub fn end(&self) -> Position {
        self.window.last().max(self.commit)
    }

    /// Returns the entry at `position`, if it is in memory. This includes all entries that are not
    /// chosen yet, and the latest chosen ones.
    pub fn entry(&self, position: Position) -> Option<&Entry> {
        self.window.get(position)
    }

    /// Returns the current leader. `None`: unknown. Returns this replica only after all previous
    /// entries are chosen.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Follower { leader, .. } => *leader,
            Role::Leading(leader) => leader.is_elected(self.commit).then_some(self.me.node),
            Role::PreVoting(_) | Role::Preparing(_) => None,
        }
    }

    /// Returns the ballot with which this replica leads. `None` if it is not the leader.
    pub fn leading(&self) -> Option<Ballot> {
        match &self.role {
            Role::Leading(leader) => Some(leader.ballot),
            Role::Follower { .. } | Role::PreVoting(_) | Role::Preparing(_) => None,
        }
    }

    /// Returns the damaged positions.
    pub fn damage(&self) -> &[Span] {
        &self.damage.spans
    }

    pub(crate) fn persist(&mut self, record: Record) {
        let number = self.after.write();
        self.out.push(Output::Persist(number, record));
    }

    pub(crate) fn persist_status(&mut self) {
        let (status, life, starting) = (self.status, self.me.life, self.starting.clone());
        self.persist(Record::Status { status, life, starting });
    }

    /// Sends a message immediately.
    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        let epoch = self.config().map_or(Epoch(0), Config::epoch);
        let envelope = Envelope { cluster: self.setup.cluster, epoch, from: self.me, to, message };
        self.out.push(Output::Send(envelope));
    }

    /// Sends a message when all records written so far are durable. Required for all replies that
    /// reveal promises, accepted entries or the status of this replica.
    pub(crate) fn answer(&mut self, to: NodeId, message: Message) {
        self.after.hold(Effect::Send(to, message));
    }

    /// Returns the other members.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        let members = self.config().map_or(&[][..], Config::members);
        members.iter().map(|member| member.node).filter(|node| *node != self.me.node).collect()
    }

    pub(crate) fn next_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId { incarnation: self.incarnation, number: self.requests }
    }

    /// Returns true if this replica votes. It may still abstain on damaged positions.
    pub(crate) fn votes(&self) -> bool {
        self.status == Status::Voting
    }

    pub(crate) fn halt(&mut self, violation: Violation) {
        self.halted = Some(violation.clone());
        self.out.push(Output::Halted(violation));
    }

    pub(crate) fn refuse(&mut self, ticket: Ticket, failure: Failure) {
        self.out.push(Output::Refused { ticket, failure });
    }
}
