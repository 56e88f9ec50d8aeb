//! A simulated disk: writes records in order, syncs them in groups, and loses data in crashes.

use crate::{Base, Damage, Durable, Entry, Position, Record, Span, WriteNumber};
use std::collections::{BTreeMap, VecDeque};

/// Storage of one replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    /// State according to the durable records.
    pub(crate) durable: Durable,
    /// Durable entries that are not truncated.
    pub(crate) log: BTreeMap<Position, Entry>,
    /// Records that were written but not synced.
    unsynced: VecDeque<(WriteNumber, Record)>,
    /// Number of the last record written since the start.
    written: WriteNumber,
    /// Reported damage, with the last record written before the report. Removed when a later record
    /// responds to it.
    told: Vec<(WriteNumber, Vec<Span>)>,
    /// Last record of the sync in progress.
    pub(crate) syncing: Option<WriteNumber>,
}

impl Disk {
    pub(crate) fn write(&mut self, number: WriteNumber, record: Record) {
        self.written = number;
        self.unsynced.push_back((number, record));
    }

    /// Starts to sync all written records. Returns `None` if there are none, or if a sync is in
    /// progress.
    pub(crate) fn sync(&mut self) -> Option<WriteNumber> {
        let (last, _) = self.unsynced.back()?;
        if self.syncing.is_some() {
            return None;
        }
        self.syncing = Some(*last);
        self.syncing
    }

    /// Finishes the sync in progress.
    pub(crate) fn synced(&mut self) -> Option<WriteNumber> {
        let last = self.syncing.take()?;
        while let Some((number, record)) = self.unsynced.pop_front_if(|(n, _)| *n <= last) {
            if let Record::Damaged(_) | Record::Status { .. } = record {
                self.told.retain(|(before, _)| *before >= number);
            }
            self.keep(record);
        }
        Some(last)
    }

    /// Loses all records that were not synced, except the first `survivors` ones.
    pub(crate) fn crash(&mut self, survivors: u64) {
        self.syncing = None;
        self.written = WriteNumber(0);
        let survivors = usize::try_from(survivors).unwrap_or(usize::MAX).min(self.unsynced.len());
        for (number, record) in std::mem::take(&mut self.unsynced).into_iter().take(survivors) {
            if let Record::Damaged(_) | Record::Status { .. } = record {
                self.told.retain(|(before, _)| *before >= number);
            }
            self.keep(record);
        }
        for (_, spans) in std::mem::take(&mut self.told) {
            self.durable.damaged(Damage::Entries(spans));
        }
    }

    /// Returns the number of records that were not synced.
    pub(crate) fn unsynced(&self) -> u64 {
        self.unsynced.len() as u64
    }

    fn keep(&mut self, record: Record) {
        match &record {
            Record::Accepted { position, entry } => {
                self.log.insert(*position, entry.clone());
            }
            Record::Base(Base { begin, .. }) => self.log = self.log.split_off(begin),
            _ => {}
        }
        self.durable.apply(record);
    }

    /// Returns the consecutive entries at the beginning of `span`, including those not synced yet.
    pub(crate) fn read(&self, span: Span, bytes: usize) -> Vec<Entry> {
        let mut late = BTreeMap::new();
        for (_, record) in &self.unsynced {
            if let Record::Accepted { position, entry } = record {
                late.insert(*position, entry);
            }
        }
        let (mut entries, mut weight) = (Vec::new(), 0);
        for position in (span.first.0..=span.last.0).map(Position) {
            let Some(entry) = late.get(&position).copied().or_else(|| self.log.get(&position))
            else {
                break;
            };
            weight += entry.action.weight();
            if weight > bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        entries
    }

    /// Loses durable entries.
    pub(crate) fn lose(&mut self, spans: Vec<Span>) {
        for span in &spans {
            self.log.retain(|position, _| !span.has(*position));
        }
        let last = self.unsynced.back().map_or(self.written, |(number, _)| *number);
        self.told.push((last, spans.clone()));
        self.durable.damaged(Damage::Entries(spans));
    }
}
