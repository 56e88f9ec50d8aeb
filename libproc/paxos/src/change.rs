//! Changing the members, as executed by the leader. `membership` proves why it is safe.
//!
//! The leader waits until new members have nearly caught up. Then it stops proposing, waits until
//! all proposed entries are chosen and stored by a quorum of the new members, and proposes the
//! configuration alone. It continues when the configuration is chosen, and reports the change as
//! complete when a quorum of the new members has stored it.

use crate::{
    Action, Change, Config, Failure, Life, Member, Millis, NodeId, Output, Position, Replica,
    Ticket, WriteNumber, leader::Learner, replica::Role,
};

/// A change in progress.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Changing {
    /// The request. `None`: the leader readmits a replica that has lost its promises.
    ticket: Option<Ticket>,
    config: Config,
    stage: Stage,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Stage {
    /// New members are catching up.
    CatchingUp { until: Millis },
    /// Waiting until all proposed entries are chosen and stored by the new members.
    Draining { until: Millis },
    /// The configuration has been proposed.
    Proposed,
    /// The configuration is chosen, and must be stored by a quorum of the new members.
    Chosen { position: Position, written: WriteNumber },
}

impl Changing {
    /// Returns true if entries may be proposed during this stage.
    pub(crate) fn allows_proposals(&self) -> bool {
        matches!(self.stage, Stage::CatchingUp { .. } | Stage::Chosen { .. })
    }
}

impl Replica {
    /// Starts a change, if this replica leads and no other change is in progress.
    pub(crate) fn change(&mut self, ticket: Ticket, change: Change) {
        let Some(config) = self.config() else {
            return self.refuse(ticket, Failure::NotLeader(None));
        };
        let leader = match &self.role {
            Role::Leading(leader) if leader.is_elected(self.commit) => leader,
            Role::Follower { leader, .. } => {
                let leader = *leader;
                return self.refuse(ticket, Failure::NotLeader(leader));
            }
            Role::Leading(_) | Role::PreVoting(_) | Role::Preparing(_) => {
                return self.refuse(ticket, Failure::NotLeader(None));
            }
        };
        if leader.changing.is_some() {
            return self.refuse(ticket, Failure::Changing);
        }
        let life = change.comes().map(|node| (node, leader.learners.get(&node)));
        let life = match life {
            None => Life(0),
            Some((_, Some(learner))) => learner.life,
            Some((node, None)) => {
                // If the node is already a member, report that instead.
                let failure = match config.change(change, Life(0)) {
                    Err(error) => error.into(),
                    Ok(_) => Failure::NotCaughtUp(node),
                };
                return self.refuse(ticket, failure);
            }
        };
        match config.change(change, life) {
            Ok(config) => self.begin_change(Some(ticket), config),
            Err(error) => self.refuse(ticket, error.into()),
        }
    }

    /// Starts a change that readmits `member`, which has lost the promises of a previous life.
    pub(crate) fn readmit(&mut self, member: Member) {
        let Role::Leading(leader) = &self.role else {
            return;
        };
        let Some(config) = self.config() else { return };
        let forgot = config.life(member.node).is_some_and(|life| life < member.life);
        if !forgot || leader.changing.is_some() || !leader.is_elected(self.commit) {
            return;
        }
        if let Ok(config) = config.readmitted(member) {
            self.begin_change(None, config);
        }
    }

    /// Starts a change that no client has requested, unless another one is in progress.
    pub(crate) fn admit(&mut self, change: Change, life: Life) {
        let (Role::Leading(leader), Some(config)) = (&self.role, self.config()) else {
            return;
        };
        if leader.changing.is_some() || !leader.is_elected(self.commit) {
            return;
        }
        if let Ok(config) = config.change(change, life) {
            self.begin_change(None, config);
        }
    }

    fn begin_change(&mut self, ticket: Option<Ticket>, config: Config) {
        let until = self.now.plus(self.setup.options.change_ms);
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        leader.changing = Some(Changing { ticket, config, stage: Stage::CatchingUp { until } });
        self.advance_change();
    }

    /// Advances the change as far as possible.
    pub(crate) fn advance_change(&mut self) {
        let near = self.setup.options.window;
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        let Some(changing) = &leader.changing else {
            return;
        };
        match changing.stage {
            Stage::CatchingUp { until } | Stage::Draining { until } if self.now >= until => {
                let failure = match self.newcomer_missing(self.commit) {
                    Some(node) => Failure::NotCaughtUp(node),
                    None => Failure::TooFewCaughtUp,
                };
                self.abandon_change(failure);
            }
            Stage::CatchingUp { until } => {
                let nearly = Position(self.commit.0.saturating_sub(near));
                if self.newcomer_missing(nearly).is_none() {
                    self.set_stage(Stage::Draining { until });
                    self.advance_change();
                }
            }
            Stage::Draining { .. } => {
                let held = leader.is_idle() && self.is_held(self.commit, self.after.is_settled());
                if held && self.newcomer_missing(self.commit).is_none() {
                    self.propose_change();
                }
            }
            Stage::Proposed => {}
            Stage::Chosen { position, written } => {
                if self.is_held(position, self.after.is_durable(written)) {
                    self.change_done();
                }
            }
        }
    }

    fn set_stage(&mut self, stage: Stage) {
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        if let Some(changing) = &mut leader.changing {
            changing.stage = stage;
        }
    }

    /// Returns a new member that has not stored everything up to `position`.
    fn newcomer_missing(&self, position: Position) -> Option<NodeId> {
        let Role::Leading(leader) = &self.role else {
            return None;
        };
        let (old, new) = (self.config()?, &leader.changing.as_ref()?.config);
        let holds = |member: &Member| {
            leader.learners.get(&member.node).is_some_and(|learner: &Learner| {
                learner.life == member.life && learner.commit >= position
            })
        };
        let missing = |member: &&Member| !old.has(**member) && !holds(member);
        new.members().iter().find(missing).map(|member| member.node)
    }

    /// Returns true if an accepting quorum of the next configuration has stored everything up to
    /// `position`. `mine`: whether this replica has.
    fn is_held(&self, position: Position, mine: bool) -> bool {
        let Role::Leading(leader) = &self.role else {
            return false;
        };
        let Some(Changing { config, .. }) = &leader.changing else {
            return false;
        };
        let holds = |member: &&Member| {
            if **member == self.me {
                return mine && self.held() >= position;
            }
            let follows = leader.followers.get(member).is_some_and(|f| f.commit >= position);
            let listens = leader.learners.get(&member.node);
            follows || listens.is_some_and(|l| l.life == member.life && l.commit >= position)
        };
        config.members().iter().filter(holds).count() >= config.accepting()
    }

    fn propose_change(&mut self) {
        self.set_stage(Stage::Proposed);
        let Role::Leading(leader) = &self.role else {
            return;
        };
        let Some(Changing { config, .. }) = &leader.changing else {
            return;
        };
        let action = Action::Configure(config.clone());
        self.propose(vec![(action, None)]);
    }

    /// Called when a configuration is chosen at `position`. `old`: the previous one.
    pub(crate) fn change_chosen(&mut self, position: Position, old: &Config) {
        let written = self.after.written();
        self.set_stage(Stage::Chosen { position, written });
        let now = self.now;
        let Some(new) = self.configs.latest() else {
            return;
        };
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        // Former members still receive heartbeats for a while, and new members are no longer
        // learners.
        leader.learners.retain(|node, learner| new.life(*node) != Some(learner.life));
        for member in old.members().iter().filter(|member| new.life(member.node).is_none()) {
            leader.learners.insert(member.node, Learner::new(member.life, Position::ZERO, now));
        }
        self.note_commit();
        self.send_heartbeat();
    }

    fn change_done(&mut self) {
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        let Some(Changing { ticket, config, .. }) = leader.changing.take() else {
            return;
        };
        let stays = config.has(self.me);
        if let Some(ticket) = ticket {
            self.out.push(Output::Changed { ticket, config });
        }
        if stays {
            self.pump();
        } else {
            self.resign();
        }
    }

    fn abandon_change(&mut self, failure: Failure) {
        let Role::Leading(leader) = &mut self.role else {
            return;
        };
        let Some(changing) = leader.changing.take() else {
            return;
        };
        if let Some(ticket) = changing.ticket {
            self.refuse(ticket, failure);
        }
        self.pump();
    }

    /// Ends a change because this replica is no longer the leader.
    pub(crate) fn give_up_change(&mut self, changing: Changing) {
        let Some(ticket) = changing.ticket else {
            return;
        };
        match changing.stage {
            Stage::CatchingUp { .. } | Stage::Draining { .. } => {
                self.refuse(ticket, Failure::NotLeader(None));
            }
            Stage::Proposed | Stage::Chosen { .. } => self.out.push(Output::Unknown { ticket }),
        }
    }
}
