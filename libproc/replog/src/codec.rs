//! Converts the protocol's records into records of the store, and back.
//!
//! The protocol produces a sequence of records. The store keeps only the last record of each key:
//! one per slot for the entries, and one for each kind of metadata. Three points need care:
//!
//! - Accepting an entry implies promising its ballot. If that ballot was not promised before, the
//!   promise is written as a separate record, because the entry may be truncated later.
//! - A replica that starts to recover discards all entries that it accepted but does not know to be
//!   chosen. Entries are therefore written with a *generation*, which is incremented at that point.
//!   Entries of older generations are only valid up to the last position known to be chosen then.
//! - All configurations are kept in one record, without those that apply only to truncated
//!   positions.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use paxos::{
    Ballot, Base, Config, Damage, Damaged, Durable, Entry, NodeId, Position, Record, Span, Status,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use small_code::{SortedMap, SortedSet};

use crate::store::{self, Key, Lost, Recovered, StoreError, StoreReader};

const STARTED: u64 = 1;
const STATUS: u64 = 2;
const PROMISED: u64 = 3;
const COMMITTED: u64 = 4;
const CONFIGS: u64 = 5;
const BASE: u64 = 6;
const DAMAGED: u64 = 7;
const BOOK: u64 = 8;

/// Maximum number of separate damaged spans. If there are more, they are merged into one.
const SPANS_MAX: usize = 1024;

/// Converts records between protocol and store.
#[derive(Debug, Default)]
pub(crate) struct RecordCodec {
    promised: Ballot,
    commit: Position,
    configs: SortedMap<Position, Config>,
    generation: u64,
    /// Last position known to be chosen when the current generation started.
    certain: Position,
}

/// Stored form of a replica's status.
#[derive(Serialize, Deserialize)]
struct StoredStatus {
    generation: u64,
    certain: Position,
    status: Record,
}

/// State of a replica, restored from its store.
pub(crate) struct Restored {
    pub(crate) codec: RecordCodec,
    pub(crate) durable: Durable,
    /// Addresses of replicas that were stored.
    pub(crate) book: BTreeMap<NodeId, SocketAddr>,
}

impl RecordCodec {
    /// Returns the records of the store for a record of the protocol.
    pub(crate) fn write(&mut self, record: &Record) -> Vec<store::Record> {
        match record {
            Record::Started(_) => vec![meta(STARTED, record)],
            Record::Status { status, .. } => {
                if *status == Status::Recovering {
                    self.generation += 1;
                    self.certain = self.commit;
                }
                let kept = StoredStatus {
                    generation: self.generation,
                    certain: self.certain,
                    status: record.clone(),
                };
                vec![meta(STATUS, &kept)]
            }
            Record::Promised(ballot) => {
                self.promised = self.promised.max(*ballot);
                vec![meta(PROMISED, &self.promised)]
            }
            Record::Accepted { position, entry } => {
                let mut records = Vec::with_capacity(2);
                if entry.ballot > self.promised {
                    self.promised = entry.ballot;
                    records.push(meta(PROMISED, &self.promised));
                }
                records.push(store::Record {
                    key: Key::Slot(position.0),
                    body: encode(&(self.generation, entry)),
                });
                records
            }
            Record::Committed(position) => {
                self.commit = self.commit.max(*position);
                vec![meta(COMMITTED, &self.commit)]
            }
            Record::Configured { from, config } => {
                self.configs.insert(*from, config.clone());
                vec![self.configs()]
            }
            Record::Base(base) => {
                self.commit = self.commit.max(base.begin.previous());
                self.configs.retain(|from, _| *from > base.begin);
                vec![meta(BASE, base), self.configs(), meta(COMMITTED, &self.commit)]
            }
            Record::Damaged(damaged) => vec![meta(DAMAGED, damaged)],
        }
    }

    fn configs(&self) -> store::Record {
        meta(CONFIGS, &self.configs.iter().collect::<Vec<_>>())
    }

    /// Returns the record with the addresses of the replicas.
    pub(crate) fn book(book: &BTreeMap<NodeId, SocketAddr>) -> store::Record {
        meta(BOOK, book)
    }

    /// Restores the state from a store.
    ///
    /// # Errors
    /// When the store cannot be read, or contains records of another program.
    pub(crate) fn restore(recovered: &Recovered) -> Result<Restored, StoreError> {
        use crate::store::LogStore as _;
        let reader = recovered.store.reader();
        let mut durable = Durable::default();
        let mut codec = RecordCodec::default();
        if let Some(incarnation) = read::<Record>(&reader, STARTED)? {
            durable.apply(incarnation);
        }
        if let Some(promised) = read::<Ballot>(&reader, PROMISED)? {
            codec.promised = promised;
            durable.apply(Record::Promised(promised));
        }
        if let Some(kept) = read::<StoredStatus>(&reader, STATUS)? {
            (codec.generation, codec.certain) = (kept.generation, kept.certain);
            durable.apply(kept.status);
        }
        if let Some(base) = read::<Base>(&reader, BASE)? {
            durable.apply(Record::Base(base));
        }
        if let Some(configs) = read::<Vec<(Position, Config)>>(&reader, CONFIGS)? {
            for (from, config) in configs {
                codec.configs.insert(from, config.clone());
                durable.apply(Record::Configured { from, config });
            }
        }
        if let Some(commit) = read::<Position>(&reader, COMMITTED)? {
            durable.apply(Record::Committed(commit));
        }
        codec.commit = durable.commit();
        let mut unreadable = SortedSet::new();
        for slot in reader.slots_from(codec.commit.next().0) {
            let body = match reader.read(Key::Slot(slot)) {
                Ok(body) => body.unwrap_or_default(),
                // The damage is in a segment that was not verified at startup.
                Err(StoreError::Damaged(damage)) => {
                    tracing::error!(%damage, "a record of the log is damaged, recovering it from other replicas");
                    unreadable.insert(Position(slot));
                    continue;
                }
                Err(error) => return Err(error),
            };
            if let Some(entry) = codec.decoder().entry(slot, &body)? {
                let position = Position(slot);
                durable.apply(Record::Accepted { position, entry });
            }
        }
        if let Some(damaged) = read::<Damaged>(&reader, DAMAGED)? {
            durable.apply(Record::Damaged(damaged));
        }
        for damage in damage_from_losses(&recovered.lost, &reader, &durable)? {
            durable.damaged(damage);
        }
        if !unreadable.is_empty() {
            durable.damaged(Damage::Entries(spans(unreadable)));
        }
        let book = read(&reader, BOOK)?.unwrap_or_default();
        Ok(Restored { codec, durable, book })
    }

    /// Returns a decoder for entries, for readers on other threads.
    pub(crate) fn decoder(&self) -> Decoder {
        Decoder { generation: self.generation, certain: self.certain }
    }
}

/// Decodes entries; see [`RecordCodec::decoder`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Decoder {
    generation: u64,
    certain: Position,
}

impl Decoder {
    /// Decodes the entry of a slot. Returns `None` if it was discarded by a recovery.
    ///
    /// # Errors
    /// When it cannot be decoded.
    pub(crate) fn entry(&self, slot: u64, body: &[u8]) -> Result<Option<Entry>, StoreError> {
        let (generation, entry): (u64, Entry) = decode(body, &format!("slot {slot}"))?;
        let counts = generation == self.generation || Position(slot) <= self.certain;
        Ok(counts.then_some(entry))
    }
}

/// Converts the losses found by a store into damage for the protocol.
fn damage_from_losses(
    lost: &[Lost],
    reader: &StoreReader,
    durable: &Durable,
) -> Result<Vec<Damage>, StoreError> {
    if lost.is_empty() {
        return Ok(Vec::new());
    }
    let (begin, commit) = (durable.begin(), durable.commit());
    let mut positions = SortedSet::new();
    let mut forgot = false;
    let mut beyond = false;
    for lost in lost {
        match lost.damage.key {
            Some(Key::Slot(slot)) => drop(positions.insert(Position(slot))),
            Some(Key::Meta(_)) => forgot = true,
            None => {
                forgot |= !lost.metas_are_whole;
                beyond = true;
                // Entries known to be chosen when the lost part was written are stored before it
                // and are not written again. Any later entry may have had a newer version in the
                // lost part.
                let noted = lost.before.get(&COMMITTED);
                let noted = noted.map(|body| decode::<Position>(body, "metadata"));
                let noted = noted.transpose()?.unwrap_or(begin.previous());
                let mut at = noted.max(begin.previous()).next();
                while at <= commit {
                    let there = reader.position(Key::Slot(at.0));
                    if there.is_none_or(|there| there < lost.position) {
                        positions.insert(at);
                    }
                    at = at.next();
                }
            }
        }
    }
    // In addition, every chosen entry that is missing counts as damaged.
    let there: SortedSet<u64> = reader.slots_from(begin.0).into_iter().collect();
    positions.extend((begin.0..=commit.0).filter(|slot| !there.contains(slot)).map(Position));
    positions.retain(|position| *position >= begin);
    let mut spans = spans(positions);
    if beyond {
        spans.push(Span::new(commit.next().max(begin), Position::MAX));
    }
    let mut damage = Vec::new();
    if forgot {
        damage.push(Damage::Promise);
    }
    if !spans.is_empty() {
        damage.push(Damage::Entries(spans));
    }
    Ok(damage)
}

/// Converts positions into spans, or into a single span if there are too many.
fn spans(positions: SortedSet<Position>) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    for position in positions {
        match spans.last_mut() {
            Some(span) if span.last.next() == position => span.last = position,
            _ => spans.push(Span::new(position, position)),
        }
    }
    match (spans.first(), spans.last()) {
        (Some(first), Some(last)) if spans.len() > SPANS_MAX => {
            vec![Span::new(first.first, last.last)]
        }
        _ => spans,
    }
}

fn meta<T: Serialize>(number: u64, value: &T) -> store::Record {
    let (key, body) = (Key::Meta(number), encode(value));
    store::Record { key, body }
}

fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    rmp_serde::to_vec(value).expect("plain data can be written to memory")
}

fn read<T: DeserializeOwned>(reader: &StoreReader, number: u64) -> Result<Option<T>, StoreError> {
    let body = reader.read(Key::Meta(number))?;
    body.map(|body| decode(&body, &format!("metadata {number}"))).transpose()
}

/// Decodes a record. Its checksum is valid, so a failure means that another program wrote it.
fn decode<T: DeserializeOwned>(body: &[u8], what: &str) -> Result<T, StoreError> {
    libproc::decode(body).map_err(|error| StoreError::Foreign {
        file: what.to_owned(),
        why: format!("it was not written by this program: {error}"),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use paxos::{Action, Incarnation, Life};

    use super::*;
    use crate::store::{Identity, LogStore as _, MemoryDisk, SegmentedStore, StoreOptions};

    const IDENTITY: Identity = Identity { cluster: 1, node: 1 };

    fn ballot(round: u64) -> Ballot {
        Ballot { round, node: NodeId(1), incarnation: Incarnation(1) }
    }

    fn accepted(position: u64, round: u64) -> Record {
        let action = Action::Append(format!("{position}/{round}").into());
        let (position, ballot) = (Position(position), ballot(round));
        let entry = Entry { ballot, action };
        Record::Accepted { position, entry }
    }

    fn status(status: Status) -> Record {
        Record::Status { status, life: Life(1), starting: None }
    }

    /// Writes records to a store and returns the state restored from it.
    fn restored(records: &[Record]) -> Durable {
        let disk = MemoryDisk::new();
        let options = StoreOptions { segment_bytes: 12 << 10 };
        let mut store = SegmentedStore::init(Arc::new(disk.clone()), IDENTITY, options).unwrap();
        let mut codec = RecordCodec::default();
        for record in records {
            store.append(&codec.write(record)).unwrap();
        }
        drop(store);
        let recovered = SegmentedStore::open(Arc::new(disk), IDENTITY).unwrap();
        RecordCodec::restore(&recovered).unwrap().durable
    }

    fn applied(records: &[Record]) -> Durable {
        let mut durable = Durable::default();
        for record in records {
            durable.apply(record.clone());
        }
        durable
    }

    #[test]
    fn restored_state_equals_applied_records() {
        let mut records = vec![
            Record::Started(Incarnation(7)),
            status(Status::Voting),
            Record::Promised(ballot(2)),
        ];
        // Fills several segments, so that metadata is repeated at their beginning.
        for position in 1..500 {
            records.push(accepted(position, 3));
            if position % 7 == 0 {
                records.push(Record::Committed(Position(position - 3)));
            }
        }
        assert_eq!(restored(&records), applied(&records));
    }

    #[test]
    fn accepting_stores_the_promise() {
        let records = [Record::Promised(ballot(2)), accepted(1, 5)];
        assert_eq!(restored(&records).promised(), ballot(5));
        let base = Base {
            begin: Position(2),
            config: Config::new(
                [paxos::Member { node: NodeId(1), life: Life(1) }],
                paxos::Quorums::Majority,
            )
            .unwrap(),
            snapshot: None,
        };
        let records = [accepted(1, 5), Record::Base(base)];
        assert_eq!(restored(&records).promised(), ballot(5));
    }

    #[test]
    fn recovery_discards_unchosen_entries() {
        let records = [
            status(Status::Voting),
            accepted(1, 1),
            accepted(2, 1),
            accepted(3, 1),
            Record::Committed(Position(1)),
            status(Status::Recovering),
            accepted(2, 4),
        ];
        let durable = restored(&records);
        assert_eq!(durable, applied(&records));
        assert_eq!(durable.end(), Position(2));
    }
}
