//! The durable state of a replica, and effects that wait for it.
//!
//! [`Durable`] is the result of replaying all records. [`AfterWrite`] holds back effects, such as
//! replies, until the records before them are durable.

use std::collections::VecDeque;

use small_code::SortedMap;

use crate::{
    Ballot, Base, Config, Configs, Damage, Damaged, Entry, Incarnation, Life, Position, Record,
    Snapshot, Span, Status, WriteNumber,
};

/// State of a replica, as restored from its storage.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Durable {
    pub(crate) incarnation: Incarnation,
    pub(crate) life: Life,
    pub(crate) status: Status,
    pub(crate) starting: Option<Config>,
    pub(crate) promised: Ballot,
    pub(crate) begin: Position,
    pub(crate) commit: Position,
    pub(crate) configs: Configs,
    pub(crate) snapshot: Option<Snapshot>,
    /// Accepted entries after `commit`.
    pub(crate) entries: SortedMap<Position, Entry>,
    pub(crate) damage: Damaged,
    /// True if the storage has lost promises.
    pub(crate) forgot: bool,
}

impl Default for Durable {
    fn default() -> Self {
        Self {
            incarnation: Incarnation(0),
            life: Life(0),
            status: Status::Empty,
            starting: None,
            promised: Ballot::ZERO,
            begin: Position::FIRST,
            commit: Position::ZERO,
            configs: Configs::default(),
            snapshot: None,
            entries: SortedMap::new(),
            damage: Damaged::default(),
            forgot: false,
        }
    }
}

impl Durable {
    /// Applies a record. All records must be applied in the order in which they were written.
    /// Accepted entries up to a later `Committed` may be omitted.
    pub fn apply(&mut self, record: Record) {
        match record {
            Record::Started(incarnation) => self.incarnation = self.incarnation.max(incarnation),
            Record::Status { status, life, starting } => {
                (self.status, self.life, self.starting) = (status, life, starting);
                if let Status::Recovering = status {
                    self.entries.clear();
                    self.forgot = false;
                }
            }
            Record::Promised(ballot) => self.promised = self.promised.max(ballot),
            Record::Accepted { position, entry } => {
                self.promised = self.promised.max(entry.ballot);
                if position > self.commit {
                    self.entries.insert(position, entry);
                }
            }
            Record::Committed(position) => {
                self.commit = self.commit.max(position);
                self.entries = self.entries.split_off(&self.commit.next());
            }
            Record::Configured { from, config } => {
                // The members from here on depend on all previous entries, so these must be chosen.
                // Without that knowledge, no replica could learn them from this one after a crash.
                self.configs.insert(from, config);
                self.apply(Record::Committed(from.previous()));
            }
            Record::Base(base) => {
                self.begin = base.begin;
                self.configs.insert(base.begin, base.config);
                self.configs.trim(base.begin);
                self.snapshot = base.snapshot;
                self.apply(Record::Committed(base.begin.previous()));
            }
            Record::Damaged(damage) => self.damage = damage,
        }
    }

    /// Reports damage that is not described by a replayed [`Record::Damaged`].
    pub fn damaged(&mut self, damage: Damage) {
        match damage {
            Damage::Entries(spans) => {
                for span in &spans {
                    self.entries.retain(|position, _| !span.has(*position));
                }
                self.damage.spans.extend(spans);
                self.damage.ballot = Ballot::MAX;
            }
            Damage::Promise => self.forgot = true,
        }
    }

    /// Returns records equivalent to all applied ones, without the entries up to
    /// [`commit`](Self::commit).
    pub fn checkpoint(&self) -> Vec<Record> {
        let mut records = vec![Record::Started(self.incarnation), Record::Promised(self.promised)];
        records.push(Record::Status {
            status: self.status,
            life: self.life,
            starting: self.starting.clone(),
        });
        if let Some(config) = self.configs.at(self.begin) {
            let (begin, config, snapshot) = (self.begin, config.clone(), self.snapshot.clone());
            records.push(Record::Base(Base { begin, config, snapshot }));
        }
        records.extend(
            self.configs
                .iter()
                .filter(|(from, _)| *from > self.begin)
                .map(|(from, config)| Record::Configured { from, config: config.clone() }),
        );
        records.push(Record::Committed(self.commit));
        records.extend(self.entries.iter().map(|(position, entry)| Record::Accepted {
            position: *position,
            entry: entry.clone(),
        }));
        if !self.damage.spans.is_empty() {
            records.push(Record::Damaged(self.damage.clone()));
        }
        records
    }

    /// Returns the status.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Returns the current life.
    pub fn life(&self) -> Life {
        self.life
    }

    /// Returns the promised ballot.
    pub fn promised(&self) -> Ballot {
        self.promised
    }

    /// Returns the first position that was not truncated.
    pub fn begin(&self) -> Position {
        self.begin
    }

    /// Returns the last position known to be chosen.
    pub fn commit(&self) -> Position {
        self.commit
    }

    /// Returns the last position with an accepted entry, at least `commit`.
    pub fn end(&self) -> Position {
        self.entries.keys().next_back().copied().unwrap_or(Position::ZERO).max(self.commit)
    }

    /// Returns the configurations that apply to the kept positions.
    pub fn configs(&self) -> &Configs {
        &self.configs
    }

    /// Returns the snapshot that replaces the entries before `begin`.
    pub fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_ref()
    }

    /// Returns the damaged positions.
    pub fn damage(&self) -> &[Span] {
        &self.damage.spans
    }
}

/// Holds back effects until the records written before them are durable.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct AfterWrite<T> {
    written: WriteNumber,
    durable: WriteNumber,
    waiting: VecDeque<(WriteNumber, T)>,
}

impl<T> AfterWrite<T> {
    pub(crate) fn new() -> Self {
        Self { written: WriteNumber(0), durable: WriteNumber(0), waiting: VecDeque::new() }
    }

    /// Returns the number of the next record.
    pub(crate) fn write(&mut self) -> WriteNumber {
        self.written.0 += 1;
        self.written
    }

    /// Holds back `effect` until all records written so far are durable.
    pub(crate) fn hold(&mut self, effect: T) {
        self.waiting.push_back((self.written, effect));
    }

    /// Marks all records up to `number` as durable. Higher numbers than the last one written are
    /// limited to that.
    pub(crate) fn persisted(&mut self, number: WriteNumber) {
        self.durable = self.durable.max(number.min(self.written));
    }

    /// Returns the next effect whose records are durable.
    pub(crate) fn release(&mut self) -> Option<T> {
        let due = self.waiting.front().is_some_and(|(after, _)| *after <= self.durable);
        if due { self.waiting.pop_front().map(|(_, effect)| effect) } else { None }
    }

    /// Returns the number of the last record written.
    pub(crate) fn written(&self) -> WriteNumber {
        self.written
    }

    /// Returns true if all records up to `number` are durable.
    pub(crate) fn is_durable(&self, number: WriteNumber) -> bool {
        number <= self.durable
    }

    /// Returns true if all records are durable.
    pub(crate) fn is_settled(&self) -> bool {
        self.durable == self.written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn effect_waits_only_for_preceding_records() {
        let mut after = AfterWrite::new();
        after.write();
        let first = after.write();
        after.hold("reply");
        after.write();
        assert_eq!(after.release(), None);
        after.persisted(first);
        assert_eq!(after.release(), Some("reply"));
        assert!(!after.is_settled());
    }

    #[test]
    fn stored_configuration_implies_chosen_entries() {
        use crate::{Action, Member, NodeId, Quorums};
        let ballot = Ballot { round: 1, node: NodeId(1), incarnation: Incarnation(1) };
        let member = Member { node: NodeId(1), life: Life(1) };
        let config = Config::new([member], Quorums::Majority).unwrap();
        let mut durable = Durable::default();
        durable.apply(Record::Accepted {
            position: Position(1),
            entry: Entry { ballot, action: Action::Configure(config.clone()) },
        });
        durable.apply(Record::Configured { from: Position(2), config });
        assert_eq!((durable.commit(), durable.end()), (Position(1), Position(1)));
    }

    #[test]
    fn checkpoint_replaces_all_records() {
        use crate::{Action, Config, Member, NodeId, Quorums};
        let ballot = Ballot { round: 3, node: NodeId(1), incarnation: Incarnation(2) };
        let member = Member { node: NodeId(1), life: Life(5) };
        let config = Config::new([member], Quorums::Majority).unwrap();
        let mut durable = Durable::default();
        for record in [
            Record::Started(Incarnation(4)),
            Record::Status { status: Status::Voting, life: Life(5), starting: None },
            Record::Configured { from: Position(1), config: config.clone() },
            Record::Promised(ballot),
            Record::Accepted {
                position: Position(1),
                entry: Entry { ballot, action: Action::Nop },
            },
            Record::Accepted {
                position: Position(2),
                entry: Entry { ballot, action: Action::Nop },
            },
            Record::Committed(Position(1)),
            Record::Damaged(Damaged { spans: vec![Span::new(Position(2), Position(2))], ballot }),
        ] {
            durable.apply(record);
        }
        let mut again = Durable::default();
        for record in durable.checkpoint() {
            again.apply(record);
        }
        assert_eq!(again, durable);
    }
}
