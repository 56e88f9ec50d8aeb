//! Group commit: records are collected while the previous batch is being written, and then written
//! with one flush.

use std::time::Duration;

use libproc::env::Instant;
use libproc::metrics::Timer;
use libproc::prelude::*;
use paxos::{Damage, Input, Position, Record, Space, WriteNumber};

use super::ReplicaProcess;
use crate::store::{self, LogStore, StoreError};

/// Time without a write after which the superblock is updated.
const IDLE: Duration = Duration::from_millis(10);
/// On a slow disk, this many times the duration of the last commit is waited instead, so that the
/// update does not delay the next commit.
const IDLE_COMMITS: u32 = 8;
/// Time for which a slow write is reported.
const MINUTE: Duration = Duration::from_secs(60);
/// Pause before a write to a full disk is retried.
const TRY_AGAIN: Duration = Duration::from_millis(500);

/// Records waiting to be written.
#[derive(Debug)]
pub(super) struct Pending {
    records: Vec<store::Record>,
    /// Number of the last protocol record among them.
    upto: WriteNumber,
    /// Slots before this position are dropped once the records are durable.
    begin: Option<Position>,
    /// True if the records describe all damage found by the store, which then need not report it
    /// again.
    notes_damage: bool,
    /// True if the last attempt failed because the disk was full.
    full: bool,
    /// Start and duration of the last commit.
    last: Option<(Instant, Duration)>,
    /// Duration of each write.
    pub(super) write_times: Timer,
    /// Start and duration of the slowest write that ended during the last [`MINUTE`].
    slowest: Option<(Instant, Duration)>,
    /// True while a timer is set that updates the superblock when no write follows.
    settling: bool,
    waits: bool,
}

/// A batch that is being written by another thread.
struct Batch {
    store: Box<dyn LogStore>,
    records: Vec<store::Record>,
    upto: WriteNumber,
    begin: Option<Position>,
    notes_damage: bool,
    settles: bool,
}

impl Batch {
    fn write(&mut self) -> Result<(), StoreError> {
        if !self.records.is_empty() {
            self.store.append(&self.records)?;
        }
        if let Some(begin) = self.begin {
            self.store.truncate(begin.0)?;
        }
        if self.notes_damage {
            self.store.damage_noted()?;
        }
        match self.settles {
            true => self.store.update_watermark(),
            false => Ok(()),
        }
    }
}

impl Pending {
    pub(super) fn new(notes_damage: bool) -> Pending {
        Pending {
            records: Vec::new(),
            upto: WriteNumber(0),
            begin: None,
            notes_damage,
            full: false,
            last: None,
            write_times: Timer::default(),
            slowest: None,
            settling: false,
            waits: false,
        }
    }

    pub(super) fn add(&mut self, records: impl IntoIterator<Item = store::Record>) {
        self.records.extend(records);
    }

    pub(super) fn wants_commit(&self) -> bool {
        !self.records.is_empty() && !self.waits
    }

    pub(super) fn is_full(&self) -> bool {
        self.full
    }

    /// Records the duration of a write.
    fn wrote(&mut self, began: Instant, took: Duration) {
        self.write_times.record(took);
        let is_recent = |(began, took): &(Instant, Duration)| (*began + *took).elapsed() < MINUTE;
        let slower = self.slowest.filter(is_recent).filter(|(_, other)| *other > took);
        self.slowest = slower.or(Some((began, took)));
    }

    /// Returns the duration of the slowest write during the last minute. A write that has not ended counts,
    /// too.
    pub(super) fn slowest_write(&self) -> Duration {
        let ended = self.slowest.filter(|(began, took)| (*began + *took).elapsed() < MINUTE);
        let ended = ended.map_or(Duration::ZERO, |(_, took)| took);
        let under_way = self.last.filter(|(_, took)| took.is_zero());
        let under_way = under_way.map_or(Duration::ZERO, |(began, _)| began.elapsed());
        ended.max(under_way)
    }

    pub(super) fn count(&self) -> usize {
        self.records.len()
    }
}

impl ReplicaProcess {
    /// Queues a record of the protocol for writing.
    pub(super) fn persist(&mut self, number: WriteNumber, record: Record) {
        let records = self.codec.write(&record);
        self.pending.records.extend(records);
        self.pending.upto = number;
        match record {
            Record::Accepted { position, entry } => {
                self.writing.insert(position, (number, entry));
            }
            Record::Base(base) => self.pending.begin = Some(base.begin),
            Record::Damaged(_) => self.pending.notes_damage = true,
            Record::Started(_)
            | Record::Status { .. }
            | Record::Promised(_)
            | Record::Committed(_)
            | Record::Configured { .. } => {}
        }
    }

    /// Starts writing the queued records, unless a batch is being written.
    pub(super) fn commit(&mut self, ctx: &mut Context<Self>) {
        if self.pending.wants_commit() {
            self.write(false, ctx);
        }
    }

    fn write(&mut self, settles: bool, ctx: &mut Context<Self>) {
        let Some(store) = self.store.take() else {
            return;
        };
        let pending = &mut self.pending;
        let mut batch = Batch {
            store,
            records: std::mem::take(&mut pending.records),
            upto: pending.upto,
            begin: pending.begin.take(),
            notes_damage: std::mem::take(&mut pending.notes_damage),
            settles,
        };
        pending.last = Some((Instant::now(), Duration::ZERO));
        let delay = self.options.commit_delay;
        let work = async move {
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
            libproc::blocking(move || {
                let result = batch.write();
                (batch, result)
            })
            .await
        };
        ctx.defer(work, |this, (batch, result), ctx| {
            this.written(batch, result, ctx);
        });
    }

    fn written(&mut self, batch: Batch, result: Result<(), StoreError>, ctx: &mut Context<Self>) {
        let Batch { store, records, upto, begin, notes_damage, settles } = batch;
        self.store = Some(store);
        if let Some((began, took)) = &mut self.pending.last {
            *took = began.elapsed().max(Duration::from_nanos(1)); // zero: it has not ended
            let (began, took) = (*began, *took);
            self.pending.wrote(began, took);
        }
        match result {
            Ok(()) => {
                self.writing.retain(|_, (number, _)| *number > upto);
                if std::mem::take(&mut self.pending.full) {
                    tracing::info!("the disk has space again, accepting appends");
                    self.feed(Input::Space(Space::Available), ctx);
                }
                self.feed(Input::Persisted(upto), ctx);
                self.commit(ctx);
                if !settles {
                    self.schedule_idle_update(ctx);
                }
            }
            Err(error @ StoreError::Full { .. }) => {
                let later = std::mem::replace(&mut self.pending.records, records);
                self.pending.records.extend(later);
                self.pending.begin = self.pending.begin.or(begin);
                self.pending.notes_damage |= notes_damage;
                self.pending.waits = true;
                ctx.after(TRY_AGAIN, |this, ctx| {
                    this.pending.waits = false;
                    this.commit(ctx);
                });
                if !std::mem::replace(&mut self.pending.full, true) {
                    tracing::error!(%error, "rejecting appends until there is room on the disk: free some space");
                    self.feed(Input::Space(Space::Full), ctx);
                }
            }
            Err(error) => self.give_up(&error, ctx),
        }
    }

    /// Schedules an update of the superblock for when no write follows. A single timer covers all
    /// commits, so a commit neither sets nor cancels one.
    fn schedule_idle_update(&mut self, ctx: &mut Context<Self>) {
        let Some((began, took)) = self.pending.last else {
            return;
        };
        if std::mem::replace(&mut self.pending.settling, true) {
            return;
        }
        let idle_at = began + took + IDLE.max(took * IDLE_COMMITS);
        ctx.after(idle_at.saturating_duration_since(Instant::now()), move |this, ctx| {
            this.pending.settling = false;
            let is_last = this.pending.last.is_some_and(|(last, _)| last == began);
            match is_last {
                _ if this.store.is_none() => {} // called again when the current batch is written
                true => this.write(true, ctx),
                false => this.schedule_idle_update(ctx),
            }
        });
    }

    /// Reports a damaged record to the protocol, which copies it from other replicas.
    pub(super) fn found_damaged(&mut self, damage: &store::Damage, ctx: &mut Context<Self>) {
        tracing::error!(%damage, "a record of the log is damaged, recovering it from other replicas");
        let damage = match damage.key {
            Some(store::Key::Slot(slot)) => {
                Damage::Entries(vec![paxos::Span::new(Position(slot), Position(slot))])
            }
            Some(store::Key::Meta(_)) | None => Damage::Promise,
        };
        self.feed(Input::Damaged(damage), ctx);
    }
}
