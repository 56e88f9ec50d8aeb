//! A simulated cluster. Processes events in the order of their time.

use super::{
    chance::Chance,
    checker::{Checker, Inconsistency},
    report::Outcome,
    site::Site,
    swarm::Swarm,
};
use crate::{
    ClusterId, Durable, Envelope, Input, NodeId, Output, Replica, Setup, Status, flaw::Flaw,
};
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

/// A scheduled event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Event {
    Deliver(Box<Envelope>),
    Synced { site: usize, start: u32 },
    Timer { site: usize, start: u32 },
    Restart { site: usize },
    Emptied { site: usize, start: u32 },
    Request,
    Partition,
    Crash,
    Pause,
    Rot,
    Change,
    Unrest,
    Fill,
}

/// An event with its time, and a number that orders simultaneous events.
#[derive(Clone, Debug)]
struct Due {
    at: u64,
    number: u64,
    event: Event,
}

impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Due {}

impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Due {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

/// A cluster with its network, disks and checker.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) swarm: Swarm,
    pub(crate) chance: Chance,
    flaw: Option<Flaw>,
    /// Receives a description of each step.
    trace: Option<fn(&str)>,
    /// Time since the start, in microseconds.
    pub(crate) time: u64,
    due: BinaryHeap<Reverse<Due>>,
    scheduled: u64,
    pub(crate) sites: Vec<Site>,
    /// Blocked links, by sender and receiver.
    pub(crate) cut: Vec<Vec<bool>>,
    pub(crate) checker: Checker,
    /// Number of events, by kind. A list, because there are few kinds and frequent ones come first.
    counts: Vec<(&'static str, u64)>,
    /// Time at which the last leader was elected while there were faults.
    pub(crate) elected_at: u64,
    /// A change of the members may be in progress until this time.
    pub(crate) change_until: u64,
    /// True once every member has voted. Disks may lose data from then on.
    pub(crate) begun: bool,
    /// True while faults occur.
    pub(crate) faulty: bool,
    starts: u64,
    history: u64,
    pub(crate) wrong: Option<Inconsistency>,
}

impl World {
    pub(crate) fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        let mut chance = Chance::new(seed);
        let swarm = Swarm::draw(&mut chance);
        Self::like(swarm, chance, seed, flaw)
    }

    pub(crate) fn like(swarm: Swarm, mut chance: Chance, seed: u64, flaw: Option<Flaw>) -> Self {
        let count = swarm.members + swarm.spares;
        let drift = swarm.drift;
        let sites = (1..=count)
            .map(|node| {
                let permille = chance.between(1_000 - drift, 1_001 + drift);
                Site::new(NodeId(node), chance.between(0, 1_000_000), permille)
            })
            .collect();
        let size = usize::try_from(count).expect("a few");
        Self {
            seed,
            swarm,
            chance,
            flaw,
            trace: None,
            time: 0,
            due: BinaryHeap::new(),
            scheduled: 0,
            sites,
            cut: vec![vec![false; size]; size],
            checker: Checker::default(),
            counts: Vec::new(),
            elected_at: 0,
            change_until: 0,
            begun: false,
            faulty: true,
            starts: 0,
            history: 0xcbf2_9ce4_8422_2325,
            wrong: None,
        }
    }

    /// Passes a description of each step to `trace`.
    pub(crate) fn traced(mut self, trace: fn(&str)) -> Self {
        self.trace = Some(trace);
        self
    }

    /// Simulates a part with faults, in which no invariant may be violated, and a part without, in
    /// which the log must make progress.
    pub(crate) fn run(mut self) -> Outcome {
        for site in 0..self.sites.len() {
            let at = self.chance.between(0, 200_000);
            self.at(at, Event::Restart { site });
        }
        self.plan_faults();
        let end = self.swarm.faulty_seconds * 1_000_000;
        self.run_until(end, |_| false);
        if self.wrong.is_none() {
            self.end_faults();
            let patience = end + 120_000_000;
            self.run_until(patience, Self::has_converged);
            if self.wrong.is_none() && !self.has_converged() {
                let report = self.progress();
                self.wrong = Some(format!("no progress after the end of the faults: {report}"));
            }
            self.check_disks();
        }
        self.count("appends acknowledged", self.checker.appends);
        self.count("reads answered", self.checker.read);
        Outcome {
            seed: self.seed,
            swarm: self.swarm,
            violation: self.wrong,
            simulated_ms: self.time / 1_000,
            last_election_ms: self.elected_at / 1_000,
            counts: self.counts.into_iter().collect(),
            history: self.history,
        }
    }

    fn run_until(&mut self, end: u64, done: impl Fn(&Self) -> bool) {
        let mut events = 0u64;
        while self.wrong.is_none() {
            let Some(Reverse(next)) = self.due.pop() else {
                break;
            };
            if next.at > end {
                self.due.push(Reverse(next));
                self.time = end;
                break;
            }
            self.time = self.time.max(next.at);
            self.happen(next.event);
            events += 1;
            if events.is_multiple_of(64) && done(self) {
                break;
            }
        }
        self.count("events", events);
    }

    pub(crate) fn at(&mut self, after: u64, event: Event) {
        self.scheduled += 1;
        let due = Due { at: self.time.saturating_add(after), number: self.scheduled, event };
        self.due.push(Reverse(due));
    }

    /// Schedules an event after about `ms` milliseconds. Does nothing for zero.
    pub(crate) fn at_about(&mut self, ms: u64, event: Event) {
        if ms > 0 {
            let after = self.chance.between(ms * 500, ms * 1_500);
            self.at(after, event);
        }
    }

    pub(crate) fn note(&self, what: impl FnOnce() -> String) {
        if let Some(trace) = self.trace {
            trace(&format!("{:>12.6} {}", self.time as f64 / 1e6, what()));
        }
    }

    pub(crate) fn count(&mut self, kind: &'static str, by: u64) {
        if by > 0 && kind != "messages" {
            self.note(|| format!("{by} {kind}"));
        }
        if by == 0 {
            return;
        }
        match self.counts.iter_mut().find(|(known, _)| *known == kind) {
            Some((_, count)) => *count += by,
            None => self.counts.push((kind, by)),
        }
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Deliver(envelope) => {
                let site = self.index(envelope.to);
                if self.later(site, || Event::Deliver(envelope.clone())) {
                    return;
                }
                if self.sites[site].replica.is_some() {
                    self.step(site, Input::Receive(*envelope));
                }
            }
            Event::Synced { site, start } => {
                if self.sites[site].start != start {
                    return;
                }
                if self.later(site, || Event::Synced { site, start }) {
                    return;
                }
                if let Some(last) = self.sites[site].disk.synced() {
                    self.note_begun();
                    self.step(site, Input::Persisted(last));
                }
            }
            Event::Timer { site, start } => self.timer(site, start),
            Event::Restart { site } => self.restart(site),
            Event::Emptied { site, start } => self.emptied(site, start),
            Event::Request => self.request(),
            Event::Partition => self.partition(),
            Event::Crash => self.crash(),
            Event::Pause => self.pause(),
            Event::Rot => self.rot(),
            Event::Change => self.change(),
            Event::Unrest => self.disturb(),
            Event::Fill => self.fill(),
        }
    }

    /// Postpones an event if the process is suspended. Returns true if it did.
    fn later(&mut self, site: usize, event: impl FnOnce() -> Event) -> bool {
        let until = self.sites[site].paused_until;
        if until <= self.time {
            return false;
        }
        let after = until - self.time;
        self.at(after, event());
        true
    }

    fn timer(&mut self, site: usize, start: u32) {
        let at = &mut self.sites[site];
        if at.start != start || at.replica.is_none() || at.timer_at != self.time {
            return; // another timer replaces this one
        }
        at.timer_at = at.paused_until.max(self.time);
        if self.later(site, || Event::Timer { site, start }) {
            return;
        }
        self.sites[site].timer_at = u64::MAX;
        let now = self.sites[site].clock(self.time);
        let due = self.sites[site].replica.as_ref().is_some_and(|r| r.deadline() <= now);
        if due {
            let random = self.chance.number();
            self.step(site, Input::Tick { random });
        } else {
            self.set_timer(site);
        }
    }

    pub(crate) fn index(&self, node: NodeId) -> usize {
        usize::try_from(node.0 - 1).expect("sites are few")
    }

    pub(crate) fn restart(&mut self, index: usize) {
        if self.sites[index].replica.is_some() || self.sites[index].retired {
            return;
        }
        self.starts += 1;
        let peers: BTreeSet<NodeId> = (1..=self.swarm.members).map(NodeId).collect();
        let site = &mut self.sites[index];
        let setup = Setup {
            cluster: ClusterId(1),
            node: site.node,
            peers,
            quorums: self.swarm.quorums,
            options: self.swarm.options.clone(),
        };
        let durable: Durable = site.disk.durable.clone();
        let now = site.clock(self.time);
        let (replica, outputs) = Replica::start_with(setup, durable, self.starts, now, self.flaw);
        let what = self.trace.map(|_| format!("{}: starts -> {outputs:?}", index + 1));
        site.learned = replica.commit();
        site.replica = Some(replica);
        site.start += 1;
        site.timer_at = u64::MAX;
        if let Some(what) = what {
            self.note(|| what);
        }
        self.execute(index, outputs);
    }

    pub(crate) fn step(&mut self, site: usize, input: Input) {
        let now = self.sites[site].clock(self.time);
        let Some(replica) = &mut self.sites[site].replica else {
            return;
        };
        let what = self.trace.map(|_| format!("{input:?}"));
        let outputs = replica.step(now, input);
        // The invariants of a replica only depend on its records and on what it has learned.
        let changed = |output: &Output| !matches!(output, Output::Send(_));
        if outputs.iter().any(changed)
            && let Some(violation) = replica.check()
        {
            self.wrong = Some(format!("replica {}: {violation}", site + 1));
        }
        let commit = replica.commit().0;
        if let Some(what) = what {
            self.note(|| format!("{}: {what} -> {outputs:?}", site + 1));
        }
        self.fold(site as u64 ^ (outputs.len() as u64) << 8 ^ commit << 16);
        self.execute(site, outputs);
    }

    fn fold(&mut self, what: u64) {
        for part in [self.time, what] {
            self.history = (self.history ^ part).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }

    /// Schedules the timer event of a replica for its deadline.
    pub(crate) fn set_timer(&mut self, site: usize) {
        let Some(replica) = &self.sites[site].replica else {
            return;
        };
        let deadline = replica.deadline();
        if deadline == crate::Millis::NEVER {
            return;
        }
        let at = self.sites[site].when(deadline).max(self.time);
        if at < self.sites[site].timer_at {
            self.sites[site].timer_at = at;
            let start = self.sites[site].start;
            self.at(at - self.time, Event::Timer { site, start });
        }
    }

    /// Returns a replica that considers itself the leader.
    pub(crate) fn a_leader(&self) -> Option<usize> {
        let leads = |site: &Site| site.replica.as_ref().is_some_and(|r| r.leading().is_some());
        self.sites.iter().rposition(leads)
    }

    fn note_begun(&mut self) {
        if !self.begun {
            let members = usize::try_from(self.swarm.members).expect("few");
            let votes = |site: &Site| site.disk.durable.status() == Status::Voting;
            self.begun = self.sites[..members].iter().all(votes);
            return;
        }
        let Some(config) = &self.checker.config else {
            return;
        };
        for site in &mut self.sites {
            let votes = site.disk.durable.status() == Status::Voting && config.has(site.member());
            if votes && site.forgot.is_some_and(|life| life != site.disk.durable.life()) {
                site.forgot = None;
            }
        }
    }

    /// Checks that all stored entries are the chosen ones.
    fn check_disks(&mut self) {
        for site in &self.sites {
            if self.wrong.is_some() || site.replica.is_none() {
                continue;
            }
            let durable = &site.disk.durable;
            let span = crate::Span::new(durable.begin(), durable.commit());
            // A replica that is not a member may still be recovering entries at the end of a run.
            let kept = self.checker.kept(span, &site.disk.log, durable.damage());
            let wrong = kept.err();
            self.wrong = wrong.map(|wrong| format!("replica {}: {wrong}", site.node));
        }
    }
}
