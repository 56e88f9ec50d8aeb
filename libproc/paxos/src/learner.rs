//! The learner: determines which entries are chosen, in order, and applies their effects.

use crate::{
    Action, Ballot, Base, Config, Entry, NodeId, Output, Position, Record, Replica, Status,
    Violation, replica::Effect,
};

impl Replica {
    /// Learns all entries up to `commit`, which the leader `source` reports as chosen under
    /// `ballot`.
    pub(crate) fn learn_up_to(&mut self, source: NodeId, ballot: Ballot, commit: Position) {
        while self.commit < commit && self.halted.is_none() {
            let next = self.commit.next();
            let Some(entry) = self.window.get(next) else {
                break;
            };
            // An entry accepted under another ballot may differ from the one that this leader
            // proposed.
            #[cfg(feature = "sim")]
            let unchecked = self.flaw == Some(crate::flaw::Flaw::LearnUnchecked);
            #[cfg(not(feature = "sim"))]
            let unchecked = false;
            if entry.ballot != ballot && !unchecked {
                break;
            }
            let action = entry.action.clone();
            self.choose(next, action);
        }
        self.note_commit();
        if self.commit < commit {
            self.peer_commit(source, commit);
        }
    }

    /// Learns the next entry from another replica, which knows that it is chosen.
    pub(crate) fn learn(&mut self, position: Position, entry: Entry) {
        debug_assert_eq!(position, self.commit.next(), "entries are learned in order");
        let action = entry.action.clone();
        match self.window.get(position) {
            Some(mine) if mine.action == entry.action && mine.ballot >= entry.ballot => {}
            Some(_) | None => self.write_entry(position, entry),
        }
        self.choose(position, action);
    }

    /// Marks the action at the next position as chosen.
    pub(crate) fn choose(&mut self, position: Position, action: Action) {
        if position != self.commit.next() {
            return self.halt(Violation::OutOfOrder { position, commit: self.commit });
        }
        self.commit = position;
        match &action {
            Action::Nop | Action::Append(_) => {}
            Action::Truncate { to } => self.truncate_to((*to).min(position)),
            Action::Configure(config) => self.configured(position.next(), config.clone()),
        }
        self.out.push(Output::Chosen { position, action });
        self.forget_old();
    }

    /// Records the last chosen position, together with the next write.
    pub(crate) fn note_commit(&mut self) {
        if self.noted < self.commit {
            self.noted = self.commit;
            self.persist(Record::Committed(self.commit));
        }
    }

    fn truncate_to(&mut self, to: Position) {
        #[cfg(feature = "sim")]
        let to = match self.flaw {
            Some(crate::flaw::Flaw::TruncateOffByOne) => to.next(),
            _ => to,
        };
        if to <= self.begin {
            return;
        }
        let Some(config) = self.configs.at(to).cloned() else {
            return self.halt(Violation::NoConfig { position: to });
        };
        self.begin = to;
        self.configs.trim(to);
        self.note_commit();
        let base = Base { begin: to, config, snapshot: self.snapshot.clone() };
        self.persist(Record::Base(base));
        self.window.drop_before(to.min(self.commit.next()));
        self.repaired_before(to);
        self.after.hold(Effect::Report(Output::Truncated(to)));
    }

    fn configured(&mut self, from: Position, config: Config) {
        self.configs.insert(from, config.clone());
        self.persist(Record::Configured { from, config: config.clone() });
        self.vote_if_member(&config);
    }

    /// Starts to vote if this replica is a member of `config`.
    pub(crate) fn vote_if_member(&mut self, config: &Config) {
        if self.status == Status::Recovering && config.has(self.me) {
            self.turn(Status::Voting);
        }
    }

    /// Moves the beginning of the log to `base`, skipping all entries before it.
    pub(crate) fn install(&mut self, base: Base) {
        if base.begin <= self.commit.next() {
            return;
        }
        self.begin = base.begin;
        self.commit = base.begin.previous();
        self.noted = self.commit;
        self.configs.insert(base.begin, base.config.clone());
        self.configs.trim(base.begin);
        self.snapshot = base.snapshot.clone();
        self.window.drop_before(base.begin);
        self.persist(Record::Base(base.clone()));
        self.repaired_before(base.begin);
        self.out.push(Output::Install(base.clone()));
        self.after.hold(Effect::Report(Output::Truncated(base.begin)));
        self.vote_if_member(&base.config);
    }

    /// Removes old entries from memory that are unlikely to be requested.
    fn forget_old(&mut self) {
        let options = &self.setup.options;
        let keep = Position(self.commit.0.saturating_sub(options.keep)).next();
        self.window.drop_before(keep);
        while self.window.bytes() > options.keep_bytes && self.window.first() <= self.commit {
            self.window.drop_before(self.window.first().next());
        }
    }
}
