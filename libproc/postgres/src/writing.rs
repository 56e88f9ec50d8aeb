//! Writes batches of commits, and keeps their outcome definite.
//!
//! Each batch must follow the previous one of its lane in the table `writers`. After an unknown outcome, the lane
//! *settles*: it moves this counter on, so that the late batch is refused, and reads wait for that. Since this is a
//! write, it also waits for synchronous standbys, which may not have the batch yet. A counter that is too low reveals
//! lost batches.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use state::grouping::first_group;
use state::{Change, StorageError, Version};
use tokio::time::Instant;
use tokio_postgres::types::Type;

use crate::constraints;
use crate::lane::{BATCH_MAX, Commit, Lane};
use crate::statement::{Failure, Purpose, Statement, UNIQUE_VIOLATION};

/// Maximum size of a batch of several commits, in bytes.
const BATCH_BYTES: usize = 1 << 20;
/// Size in bytes for which the timeout of a batch grows by one second.
const BYTES_PER_SECOND: usize = 256 << 10;
/// Maximum number of times that a batch is sent, if it collides with other batches.
const ATTEMPTS: usize = 5;
/// Interval at which a lane shows that its counter is still needed.
const KEEP: Duration = Duration::from_secs(3600);
/// SQLSTATE of a batch that does not follow the previous one.
const OUT_OF_ORDER: &str = "TP001";
/// SQLSTATEs of collisions: unique violation, serialization failure and deadlock.
const COLLISIONS: [&str; 3] = [UNIQUE_VIOLATION, "40001", "40P01"];
/// Class of the SQLSTATEs of a missing function and a missing privilege.
const UNUSABLE: &str = "42";
/// Maximum number of changes for which `commit_batch_of_one` is quicker than `commit_batch`.
const SINGLE_MAX: usize = 6;
const DISK_FULL: &str = "53100";
const LOCK_TIMEOUT: &str = "55P03";

/// A lane's row in the table `writers`.
pub(crate) struct Counter {
    id: i64,
    /// The number that the database has confirmed last. 0: the lane has not written yet.
    confirmed: i64,
    /// The highest number that was sent.
    sent: i64,
    is_in_doubt: bool,
    settled: Instant,
    /// Number of lost batches that were reported.
    lost: i64,
}

impl Counter {
    pub(crate) fn new() -> Counter {
        let id = getrandom::u64().expect("the system provides random numbers").cast_signed();
        Counter { id, confirmed: 0, sent: 0, is_in_doubt: false, settled: Instant::now(), lost: 0 }
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    pub(crate) fn has_written(&self) -> bool {
        self.confirmed > 0
    }
}

impl Lane {
    /// Writes the first commits that form a batch, and answers them.
    pub(crate) async fn write(&mut self, commits: &mut VecDeque<Commit>) {
        let is_alone = commits.front().is_some_and(|(changes, _)| self.shared.is_blocked(changes));
        let most = if is_alone { 1 } else { BATCH_MAX };
        let changes = commits.iter().take(most).map(|(changes, _)| changes.as_slice());
        let length = first_group(changes, BATCH_BYTES);
        let mut batches = vec![commits.drain(..length).collect::<Vec<_>>()];
        while let Some(mut batch) = batches.pop().filter(|batch| !batch.is_empty()) {
            let sent = self.send(&batch).await;
            self.note_blocked(&batch, sent.as_ref().err());
            let stale = match sent {
                // One commit may be the cause, for example with a state that an index of the user refuses.
                Err(Failure::Refused(_)) if batch.len() > 1 => {
                    let second = batch.split_off(batch.len() / 2);
                    batches.extend([second, batch]);
                    continue;
                }
                sent => sent.map_err(error_of),
            };
            for (number, (_, reply)) in (0..).zip(batch) {
                let outcome = stale.as_ref().map(|stale| !stale.contains(&number));
                drop(reply.send(outcome.map_err(Clone::clone)));
            }
        }
    }

    /// Chooses the lane for the next commits of the JSON copies in a batch. A copy changes its lane only when no
    /// earlier attempt can still be applied.
    fn note_blocked(&self, batch: &[Commit], failure: Option<&Failure>) {
        let changes = batch.iter().flat_map(|(changes, _)| changes);
        let names = changes.filter(|change| is_copy(change)).map(Change::name);
        let mut blocked = self.shared.blocked();
        match failure {
            Some(Failure::Aborted(code, _))
                if code == LOCK_TIMEOUT && !self.counter.is_in_doubt =>
            {
                blocked.extend(names.map(str::to_owned));
            }
            None | Some(Failure::Refused(_)) if !blocked.is_empty() => {
                for name in names {
                    blocked.remove(name);
                }
            }
            _ => {}
        }
    }

    /// Sends a batch, again after a collision. Returns the numbers of the commits that have expected another version.
    async fn send(&mut self, batch: &[Commit]) -> Result<Vec<i32>, Failure> {
        let numbered = (0..).zip(batch);
        let mut changes: Vec<(i32, &Change)> = numbered
            .flat_map(|(number, (changes, _))| changes.iter().map(move |it| (number, it)))
            .collect();
        let count = changes.len();
        changes.retain(|(_, change)| !constraints::requires_none(change));
        let schema = &self.database.schema;
        let mut sql = format!("SELECT {schema}.commit_batch($1, $2, $3, $4, $5, $6, $7, $8)");
        if changes.len() < count {
            // A commit with copies locks the table first, so no constraint is added before it ends.
            sql = format!("{sql} WHERE NOT {}", constraints::exist(schema));
        }
        changes.sort_unstable_by_key(|(_, change)| change.name());
        let has_copies = changes.iter().any(|(_, change)| is_copy(change));
        let purpose = if has_copies { Purpose::CommitWithCopies } else { Purpose::Commit };
        let checks_absence = |it: &Change| matches!(it, Change::Check { expected: None, .. });
        let is_simple = matches!(batch, [(changes, _)] if !changes.iter().any(checks_absence));
        let mut single = (is_simple
            && !has_copies
            && count == changes.len()
            && count <= SINGLE_MAX
            && self.shared.has_single.load(Ordering::Relaxed))
        .then(|| format!("SELECT {schema}.commit_batch_of_one($1, $2, $3, $4, $5, $6, $7, $8)"));
        let bytes: usize = changes.iter().map(|(_, change)| change.size()).sum();
        let patience = self.patience + Duration::from_secs((bytes / BYTES_PER_SECOND) as u64);
        let (mut commits, mut actions, mut names) = (Vec::new(), Vec::<i16>::new(), Vec::new());
        let (mut expected, mut versions, mut contents) = (Vec::new(), Vec::new(), Vec::new());
        for (number, change) in changes {
            let (action, entry) = match change {
                Change::Set { entry, .. } => (0, Some(entry)),
                Change::Expunge { .. } => (1, None),
                Change::Check { .. } => (2, None),
            };
            commits.push(number);
            actions.push(action);
            names.push(change.name().as_bytes());
            expected.push(change.expected().map(Version::to_bytes));
            versions.push(entry.map(|entry| entry.version.to_bytes()));
            contents.push(entry.map(|entry| &entry.value[..]));
        }
        let (expected, versions) = (slices(&expected), slices(&versions));
        let mut attempts = 0;
        loop {
            if self.counter.is_in_doubt || self.counter.confirmed == 0 {
                self.settle().await?;
            }
            let Counter { id, confirmed, .. } = self.counter;
            self.counter.sent = self.counter.sent.max(confirmed + 1);
            let parameters = [
                (&id as _, Type::INT8),
                (&confirmed as _, Type::INT8),
                (&commits as _, Type::INT4_ARRAY),
                (&actions as _, Type::INT2_ARRAY),
                (&names as _, Type::BYTEA_ARRAY),
                (&expected as _, Type::BYTEA_ARRAY),
                (&versions as _, Type::BYTEA_ARRAY),
                (&contents as _, Type::BYTEA_ARRAY),
            ];
            attempts += 1;
            let (sql, checks_settings) = (single.as_ref().unwrap_or(&sql), single.is_some());
            let statement =
                Statement { sql, parameters: &parameters, purpose, checks_settings, patience };
            let outcome = self.execute(statement).await;
            let is_declined = |_: &mut String| match &outcome {
                Ok(rows) => rows[0].get::<_, Option<Vec<i32>>>(0).is_none(),
                Err(failure) => {
                    matches!(failure, Failure::Aborted(code, _) if code.starts_with(UNUSABLE))
                }
            };
            if single.take_if(is_declined).is_some() {
                self.shared.has_single.store(false, Ordering::Relaxed);
                continue;
            }
            match outcome {
                Ok(rows) if rows.is_empty() => {
                    let reason =
                        "the table `states` has a new constraint, which must see each state";
                    return Err(Failure::Refused(reason.to_owned()));
                }
                Ok(rows) => {
                    self.counter.confirmed += 1;
                    return Ok(rows[0].get(0));
                }
                Err(Failure::Aborted(code, _)) if is_repeated(&code) && attempts < ATTEMPTS => {
                    self.set_doubt(code == OUT_OF_ORDER);
                }
                Err(failure) => {
                    self.set_doubt(matches!(failure, Failure::Unknown(_)));
                    return Err(failure);
                }
            }
        }
    }

    fn set_doubt(&mut self, is_in_doubt: bool) {
        let was = std::mem::replace(&mut self.counter.is_in_doubt, is_in_doubt);
        self.shared
            .in_doubt
            .send_modify(|lanes| *lanes = *lanes + usize::from(is_in_doubt) - usize::from(was));
    }

    /// Moves the counter beyond all batches that were sent, and reports those that were lost. No commit is sent, so the
    /// outcome of a failure is never unknown.
    pub(crate) async fn settle(&mut self) -> Result<(), Failure> {
        self.counter.sent += 1;
        let Counter { id, confirmed, sent, .. } = self.counter;
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let sql = format!("SELECT {}.settle($1, $2, $3, $4)", self.database.schema);
        let parameters = [
            (&id as _, Type::INT8),
            (&host.trim() as _, Type::TEXT),
            (&confirmed as _, Type::INT8),
            (&sent as _, Type::INT8),
        ];
        let statement = Statement {
            sql: &sql,
            parameters: &parameters,
            purpose: Purpose::Commit,
            checks_settings: false,
            patience: self.patience,
        };
        let lost: i64 = match self.execute(statement).await {
            Ok(rows) => rows[0].get(0),
            Err(Failure::Unknown(error)) => {
                self.set_doubt(true);
                return Err(Failure::Unsent(error));
            }
            // No commit has caused this, and an earlier batch may still be applied.
            Err(failure @ Failure::Refused(_)) => {
                return Err(Failure::Unsent(failure.into_error(&self.database)));
            }
            Err(failure) => return Err(failure),
        };
        let new = lost - std::mem::replace(&mut self.counter.lost, lost);
        if new > 0 {
            tracing::error!(
                "the database lost {new} confirmed batches of this host: a standby without them was promoted, or a backup \
                 was restored"
            );
            self.shared.losses.fetch_add(1, Ordering::SeqCst);
        }
        (self.counter.confirmed, self.counter.settled) = (sent, Instant::now());
        self.set_doubt(false);
        Ok(())
    }

    /// Called while the lane has no requests. Settles if the counter is not the expected one.
    pub(crate) async fn check_counter(&mut self) {
        let Counter { id, confirmed, is_in_doubt, settled, .. } = self.counter;
        if !is_in_doubt && confirmed == 0 {
            return;
        }
        let sql = format!(
            "SELECT FROM {}.writers WHERE id = {id} AND batch = {confirmed}",
            self.database.schema
        );
        if is_in_doubt
            || settled.elapsed() > KEEP
            || self.query(&sql, &[]).await.is_ok_and(|rows| rows.is_empty())
        {
            // The next call tries again.
            drop(self.settle().await);
        }
    }
}

fn slices(versions: &[Option<[u8; 16]>]) -> Vec<Option<&[u8]>> {
    versions.iter().map(|version| version.as_ref().map(<[u8; 16]>::as_slice)).collect()
}

/// Returns true for a change that a trigger copies to the table `states`.
pub(crate) fn is_copy(change: &Change) -> bool {
    change.name().starts_with("json/") && !constraints::requires_none(change)
}

/// Returns true for an SQLSTATE after which a batch is sent again at once.
pub(crate) fn is_repeated(code: &str) -> bool {
    code == OUT_OF_ORDER || COLLISIONS.contains(&code)
}

fn error_of(failure: Failure) -> StorageError {
    match failure {
        Failure::Aborted(code, error) if code == DISK_FULL => {
            tracing::error!("{error}");
            StorageError::Full
        }
        // This kind tells callers that another attempt is pointless.
        Failure::Refused(reason) => StorageError::failed(
            "write to the database",
            io::Error::new(io::ErrorKind::InvalidInput, reason),
        ),
        Failure::Unsent(error) | Failure::Aborted(_, error) => {
            StorageError::failed("write to the database", error)
        }
        Failure::Unknown(error) => StorageError::Unknown(Arc::new(error)),
    }
}
