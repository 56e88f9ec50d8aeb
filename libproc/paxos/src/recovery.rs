//! Starting a new log, and bringing replicas that do not vote into an existing one.
//!
//! **New log** (`Empty` → `Starting` → `Voting`). The replicas tell each other their lives. When
//! all of them are empty, each one stores the same first configuration, which contains all lives.
//! When all have stored it, they vote. This requires all replicas, not just a quorum: a replica
//! that loses its disk meanwhile gets another life, which does not match the stored configuration.
//! A log that may contain data is therefore never started again while one of its disks still
//! exists.
//!
//! **Existing log** (`Empty` → `Recovering` → `Voting`). The replica copies the log and waits until
//! it becomes a member. Either an operator adds it, or the leader does, if a previous life of it
//! was a member.

use std::collections::BTreeSet;

use small_code::SortedMap;

use crate::{
    Config, Failure, Life, Member, Message, Millis, NodeId, Output, Position, Record, RejectReason,
    Replica, Report, RequestId, Space, Status, replica::Role,
};

/// Status reports from other replicas.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Recovery {
    reports: SortedMap<NodeId, (Life, Report)>,
    ask_at: Millis,
    stuck: bool,
}

impl Replica {
    /// Returns true if this replica does not vote, so that it asks the others for their status.
    fn asks_for_status(&self) -> bool {
        match self.status {
            Status::Empty | Status::Starting | Status::Recovering => true,
            Status::Voting | Status::Repairing => {
                !self.config().is_some_and(|config| config.has(self.me))
            }
        }
    }

    pub(crate) fn recovery_deadline(&self) -> Millis {
        if self.asks_for_status() { self.recovery.ask_at } else { Millis::NEVER }
    }

    pub(crate) fn tick_recovery(&mut self) {
        if !self.asks_for_status() || self.now < self.recovery.ask_at {
            return;
        }
        self.recovery.ask_at = self.now.plus(self.setup.options.resend_ms);
        for node in self.peers() {
            self.ask_status(node);
        }
        self.advance_status(); // a log with one replica has no others
    }

    fn ask_status(&mut self, node: NodeId) {
        let (request, report) = (self.next_request(), self.report());
        self.answer(node, Message::AskStatus { request, report });
    }

    /// Returns the replicas to contact: the configured ones and the members.
    pub(crate) fn peers(&self) -> Vec<NodeId> {
        let members = self.config().map_or(&[][..], Config::members);
        let mut peers: BTreeSet<NodeId> = members.iter().map(|member| member.node).collect();
        peers.extend(&self.setup.peers);
        peers.remove(&self.me.node);
        peers.into_iter().collect()
    }

    fn report(&self) -> Report {
        let config = self.config().or(self.starting.as_ref()).cloned();
        let leader = self.leader();
        Report { status: self.status(), config, commit: self.held(), leader }
    }

    pub(crate) fn asked_status(&mut self, from: Member, request: RequestId, report: Report) {
        let mine = self.report();
        self.answer(from.node, Message::StatusIs { request, report: mine });
        self.heard_report(from, report);
    }

    pub(crate) fn status_is(&mut self, from: Member, request: RequestId, report: Report) {
        if request.incarnation == self.incarnation {
            self.heard_report(from, report);
        }
    }

    fn heard_report(&mut self, from: Member, report: Report) {
        let commit = report.commit;
        if self.asks_for_status() && self.peers().contains(&from.node) {
            let report = report.clone();
            self.recovery.reports.insert(from.node, (from.life, report));
            self.advance_status();
        }
        match self.status {
            Status::Empty | Status::Starting => {}
            Status::Recovering | Status::Voting | Status::Repairing => {
                self.listens(from, commit);
                self.readmit_after_loss(from, &report);
                self.peer_commit(from.node, commit);
            }
        }
    }

    /// Proceeds to the next status if the reports of the others allow it.
    fn advance_status(&mut self) {
        match self.status {
            Status::Empty => self.advance_empty(),
            Status::Starting => self.advance_starting(),
            Status::Recovering | Status::Voting | Status::Repairing => {}
        }
    }

    fn advance_empty(&mut self) {
        if self.recovery.reports.values().any(|(_, report)| report.status.has_begun()) {
            return self.recover();
        }
        let everyone = self.peers();
        let heard = |node: &NodeId| self.recovery.reports.contains_key(node);
        if !self.setup.peers.contains(&self.me.node) || !everyone.iter().all(heard) {
            return;
        }
        let lives = self.recovery.reports.iter().map(|(node, (life, _))| (*node, *life));
        let members = lives.map(|(node, life)| Member { node, life }).chain([self.me]);
        let config = match Config::new(members, self.setup.quorums) {
            Ok(config) => config,
            Err(error) => return self.stuck(error.into()),
        };
        for (node, (_, report)) in &self.recovery.reports {
            if report.status == Status::Starting && report.config.as_ref() != Some(&config) {
                let node = *node;
                return self.stuck(Failure::BegunBefore(node));
            }
        }
        self.starting = Some(config);
        self.turn(Status::Starting);
    }

    fn advance_starting(&mut self) {
        let Some(config) = self.starting.clone() else {
            return;
        };
        for (_, report) in self.recovery.reports.values() {
            if report.status.has_begun() {
                let counted = report.config.as_ref().is_some_and(|config| config.has(self.me));
                return if counted { self.begin_to_vote(config) } else { self.recover() };
            }
        }
        let others = config.members().iter().filter(|member| **member != self.me);
        let mut all = true;
        for member in others {
            match self.recovery.reports.get(&member.node) {
                Some((life, _)) if *life != member.life => {
                    let node = member.node;
                    return self.stuck(Failure::BegunBefore(node));
                }
                Some((_, report)) => {
                    all &= report.status == Status::Starting
                        && report.config.as_ref() == Some(&config);
                }
                None => all = false,
            }
        }
        if all {
            self.begin_to_vote(config);
        }
    }

    fn begin_to_vote(&mut self, config: Config) {
        self.configs.insert(Position::FIRST, config.clone());
        self.persist(Record::Configured { from: Position::FIRST, config });
        self.starting = None;
        self.turn(Status::Voting);
    }

    /// Called when a log exists that this replica does not belong to yet.
    fn recover(&mut self) {
        let reports = self.recovery.reports.values();
        let known = reports.filter_map(|(_, report)| report.config.as_ref()?.life(self.me.node));
        if let Some(known) = known.max().filter(|known| *known >= self.me.life) {
            self.me.life = Life(known.0.saturating_add(1));
        }
        self.starting = None;
        self.turn(Status::Recovering);
        let commits: Vec<_> =
            self.recovery.reports.iter().map(|(n, (_, r))| (*n, r.commit)).collect();
        for (node, commit) in commits {
            self.peer_commit(node, commit);
        }
    }

    pub(crate) fn stuck(&mut self, failure: Failure) {
        if !std::mem::replace(&mut self.recovery.stuck, true) {
            self.out.push(Output::Stuck(failure));
        }
    }

    pub(crate) fn turn(&mut self, status: Status) {
        self.status = status;
        self.heard = self.now;
        self.recovery = Recovery::default();
        self.recovery.ask_at = self.now;
        self.persist_status();
        self.out.push(Output::StatusIs(self.status()));
    }

    /// Handles the rejection of a message by another replica.
    pub(crate) fn handle_rejection(&mut self, from: Member, refusal: RejectReason) {
        match refusal {
            // This replica may have been removed. It will learn that from the log.
            RejectReason::Stranger => self.ask_status(from.node),
            // Its state is outdated, for example because an old disk was restored.
            RejectReason::Life(life) if life > self.me.life => {
                self.become_follower(None);
                self.forget(life);
            }
            RejectReason::Life(_) | RejectReason::Cluster | RejectReason::Forged => {}
        }
    }

    pub(crate) fn set_space(&mut self, space: Space) {
        self.space = space;
        if space == Space::Full && matches!(self.role, Role::Leading(_)) {
            self.resign();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterId, Durable, Options, Quorums, Setup};

    #[test]
    fn restarted_member_votes_again() {
        let member = |node, life| Member { node: NodeId(node), life: Life(life) };
        let config =
            |life| Config::new([member(1, 1), member(2, life)], Quorums::Majority).unwrap();
        let setup = Setup {
            cluster: ClusterId(1),
            node: NodeId(2),
            peers: BTreeSet::from([NodeId(1)]),
            quorums: Quorums::Majority,
            options: Options::default(),
        };
        for (life, status) in [(7, Status::Voting), (8, Status::Recovering)] {
            let mut durable = Durable::default();
            durable.apply(Record::Status {
                status: Status::Recovering,
                life: Life(life),
                starting: None,
            });
            for (from, life) in [(Position::FIRST, 3), (Position(5), 7)] {
                let config = config(life);
                durable.apply(Record::Configured { from, config });
            }
            let (replica, _) = Replica::start(setup.clone(), durable, 1, Millis(0));
            assert_eq!(replica.status(), status);
        }
    }
}
