//! Model of a small configuration: its state, and all events that can happen next.
//!
//! The network loses and reorders messages, but does not duplicate them, which the simulator does.
//! Writes are durable immediately, except those lost in a crash. Time does not advance: the checker
//! decides which replica becomes a candidate.

use crate::durable::AfterWrite;
use crate::replica::Role;
use crate::{
    Action, Append, Ballot, Change, ClusterId, Config, Damage, Durable, Envelope, Input, Life,
    Member, Message, Millis, NodeId, Options, Output, Position, Quorums, Record, Replica, Setup,
    Span, Status, Ticket,
};
use stateright::{Model, Property};
use std::collections::{BTreeMap, BTreeSet};

/// Number of faults and requests that may still occur.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Budget {
    pub(super) campaigns: u8,
    pub(super) appends: u8,
    pub(super) crashes: u8,
    /// Entries lost in a crash.
    pub(super) damages: u8,
    /// Promises lost in a crash.
    pub(super) forgets: u8,
    pub(super) truncations: u8,
    /// Changes of the members: replica 4 replaces replica 3.
    pub(super) changes: u8,
    /// Heartbeats from which followers learn.
    pub(super) beats: u8,
}

#[derive(Clone)]
pub(super) struct Small {
    pub(super) members: u64,
    pub(super) spares: u64,
    pub(super) quorums: Quorums,
    pub(super) budget: Budget,
    /// Number of replicas that may become candidates and append entries.
    pub(super) proposers: u64,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct State {
    replicas: Vec<Replica>,
    disks: Vec<Durable>,
    wire: BTreeSet<Envelope>,
    left: Budget,
    starts: u64,
    chosen: BTreeMap<Position, Action>,
    /// Last position acknowledged by each leader.
    acknowledged: BTreeMap<Ballot, Position>,
    pub(super) wrong: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Step {
    Deliver(Envelope),
    Campaign(usize),
    Append(usize),
    Truncate(usize),
    Change(usize),
    Beat(usize),
    Crash(usize),
    CrashDamaged(usize, Position),
    CrashForgetting(usize),
}

impl Small {
    pub(super) fn new(members: u64, budget: Budget) -> Self {
        Self { members, spares: 0, quorums: Quorums::Majority, budget, proposers: 2 }
    }

    fn setup(&self, node: u64) -> Setup {
        Setup {
            cluster: ClusterId(1),
            node: NodeId(node),
            peers: (1..=self.members).map(NodeId).collect(),
            quorums: self.quorums,
            options: Options { window: 2, ahead: 4, keep: 1, ..Options::default() },
        }
    }

    fn apply(&self, state: &mut State, site: usize, input: Input) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            let outputs = state.replicas[site].step(Millis(0), input);
            self.execute(state, site, outputs, &mut inputs);
        }
    }

    fn execute(
        &self,
        state: &mut State,
        site: usize,
        outputs: Vec<Output>,
        inputs: &mut Vec<Input>,
    ) {
        for output in outputs {
            match output {
                Output::Persist(number, record) => {
                    state.disks[site].apply(record);
                    inputs.retain(|input| !matches!(input, Input::Persisted(_)));
                    inputs.insert(0, Input::Persisted(number));
                }
                Output::Send(envelope) => {
                    state.wire.insert(envelope);
                }
                Output::Chosen { position, action } => {
                    let known = state.chosen.entry(position).or_insert_with(|| action.clone());
                    if *known != action {
                        state.wrong = Some(format!("{known:?} and {action:?} at {position}"));
                    }
                }
                Output::Appended { position, .. } => {
                    let ballot = state.replicas[site].leading().unwrap_or_default();
                    state.acknowledged.insert(ballot, position);
                }
                Output::Elected { next, ballot } => {
                    let mut before = state.acknowledged.range(..ballot);
                    if before.any(|(_, last)| next <= *last) {
                        state.wrong = Some(format!("elected at {next}"));
                    }
                }
                Output::Halted(violation) => state.wrong = Some(violation.to_string()),
                Output::Load { .. }
                | Output::Demoted { .. }
                | Output::Follows(_)
                | Output::Refused { .. }
                | Output::Unknown { .. }
                | Output::Readable { .. }
                | Output::Changed { .. }
                | Output::Install(_)
                | Output::Truncated(_)
                | Output::StatusIs(_)
                | Output::Stuck(_)
                | Output::Stranger { .. } => {}
            }
        }
        if let Some(violation) = state.replicas[site].check() {
            state.wrong = Some(violation.to_string());
        }
    }

    fn restart(&self, state: &mut State, site: usize) {
        state.starts += 1;
        let durable = state.disks[site].clone();
        let setup = self.setup(site as u64 + 1);
        let (replica, outputs) = Replica::start(setup, durable, state.starts, Millis(0));
        state.replicas[site] = replica;
        let mut inputs = Vec::new();
        self.execute(state, site, outputs, &mut inputs);
        for input in inputs {
            self.apply(state, site, input);
        }
    }

    /// Merges equivalent states: removes messages without effect, and resets counters.
    fn simplify(&self, state: &mut State) {
        for replica in &mut state.replicas {
            if replica.after.is_settled() {
                replica.after = AfterWrite::new();
            }
        }
        let replicas = &state.replicas;
        let ballot = |node: NodeId| match &replicas[site(node)].role {
            Role::Preparing(campaign) => Some(campaign.ballot),
            Role::Leading(leader) => Some(leader.ballot),
            Role::Follower { .. } | Role::PreVoting(_) => None,
        };
        // Heartbeats have no effect if followers need not learn from them.
        let silent = self.budget.beats == 0;
        state
            .wire
            .retain(|envelope| !(silent && matches!(envelope.message, Message::Heartbeat { .. })));
        state.wire.retain(|envelope| match &envelope.message {
            // A reply to a ballot that its proposer has given up.
            Message::Promised { ballot: to, .. }
            | Message::Accepted { ballot: to, .. }
            | Message::Followed { ballot: to, .. }
            | Message::Rejected { ballot: to, .. }
            | Message::Behind { ballot: to, .. }
            | Message::Ignored { ballot: to, .. } => ballot(envelope.to) == Some(*to),
            // A request that would be rejected, from a proposer that has given up its ballot.
            Message::Prepare { ballot: of, .. }
            | Message::Accept { ballot: of, .. }
            | Message::Heartbeat { ballot: of, .. } => {
                *of >= replicas[site(envelope.to)].promised
                    || ballot(envelope.from.node) == Some(*of)
            }
            Message::Refused { .. } => false,
            _ => true,
        });
    }
}

fn site(node: NodeId) -> usize {
    usize::try_from(node.0 - 1).expect("few")
}

impl Model for Small {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let members = (1..=self.members).map(|node| Member { node: NodeId(node), life: Life(1) });
        let config = Config::new(members, self.quorums).unwrap();
        let mut state = State {
            replicas: Vec::new(),
            disks: Vec::new(),
            wire: BTreeSet::new(),
            left: self.budget,
            starts: 1,
            chosen: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            wrong: None,
        };
        for node in 1..=self.members + self.spares {
            let mut disk = Durable::default();
            disk.apply(Record::Configured { from: Position::FIRST, config: config.clone() });
            let voting = node <= self.members;
            let status = if voting { Status::Voting } else { Status::Recovering };
            disk.apply(Record::Status { status, life: Life(1), starting: None });
            let (replica, _) = Replica::start(self.setup(node), disk.clone(), 1, Millis(0));
            state.disks.push(disk);
            state.replicas.push(replica);
        }
        for site in 0..state.replicas.len() {
            self.restart(&mut state, site);
        }
        state.starts = 10;
        self.simplify(&mut state);
        vec![state]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.wrong.is_some() {
            return;
        }
        steps.extend(state.wire.iter().cloned().map(Step::Deliver));
        for site in 0..state.replicas.len() {
            let replica = &state.replicas[site];
            let proposes = (site as u64) < self.proposers;
            let leads = replica.leader() == Some(replica.member().node);
            let left = &state.left;
            if proposes && left.campaigns > 0 {
                steps.push(Step::Campaign(site));
            }
            if leads && left.appends > 0 {
                steps.push(Step::Append(site));
            }
            if leads && left.truncations > 0 && replica.commit() > Position::ZERO {
                steps.push(Step::Truncate(site));
            }
            if leads && left.changes > 0 {
                steps.push(Step::Change(site));
            }
            if replica.leading().is_some() && left.beats > 0 {
                steps.push(Step::Beat(site));
            }
            if left.crashes > 0 {
                steps.push(Step::Crash(site));
            }
            if left.damages > 0 && state.disks[site].end() > Position::ZERO {
                steps.push(Step::CrashDamaged(site, state.disks[site].end()));
            }
            if left.forgets > 0 && site < 3 {
                steps.push(Step::CrashForgetting(site));
            }
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::Deliver(envelope) => {
                state.wire.remove(&envelope);
                let to = site(envelope.to);
                self.apply(&mut state, to, Input::Receive(envelope));
            }
            Step::Campaign(site) => {
                state.left.campaigns -= 1;
                self.apply(&mut state, site, Input::Campaign);
            }
            Step::Append(site) => {
                state.left.appends -= 1;
                let ticket = Ticket(u64::from(state.left.appends));
                let data = vec![state.left.appends].into();
                self.apply(&mut state, site, Input::Append(vec![Append { ticket, data }]));
            }
            Step::Truncate(site) => {
                state.left.truncations -= 1;
                let to = state.replicas[site].commit().next();
                self.apply(&mut state, site, Input::Truncate { ticket: Ticket(90), to });
            }
            Step::Change(site) => {
                state.left.changes -= 1;
                let change = Change::Replace { old: NodeId(3), new: NodeId(4) };
                // Assumes that the new member has all entries, and that the others have just
                // replied.
                let commit = state.replicas[site].commit();
                let members: Vec<_> =
                    state.replicas.iter().map(|r| (r.member(), r.held())).collect();
                let leader = &mut state.replicas[site];
                let ballot = leader.leading()?;
                leader.listens(members[3].0, commit);
                for (member, held) in &members[..3] {
                    leader.followed(*member, ballot, 0, *held);
                }
                self.apply(&mut state, site, Input::Change { ticket: Ticket(91), change });
            }
            Step::Beat(site) => {
                state.left.beats -= 1;
                state.replicas[site].send_heartbeat();
                self.apply(&mut state, site, Input::Read { ticket: Ticket(92) });
            }
            Step::Crash(site) => {
                state.left.crashes -= 1;
                self.restart(&mut state, site);
            }
            Step::CrashDamaged(site, position) => {
                state.left.damages -= 1;
                let span = Span::new(position, position);
                state.disks[site].damaged(Damage::Entries(vec![span]));
                self.restart(&mut state, site);
            }
            Step::CrashForgetting(site) => {
                state.left.forgets -= 1;
                state.disks[site].damaged(Damage::Promise);
                self.restart(&mut state, site);
            }
        }
        self.simplify(&mut state);
        if state == *last { None } else { Some(state) }
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no invariant is violated", |_, state: &State| state.wrong.is_none()),
            Property::sometimes("an append is acknowledged", |_, state: &State| {
                !state.acknowledged.is_empty()
            }),
        ]
    }
}
