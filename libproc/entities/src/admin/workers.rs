//! The side of a [worker](crate::instance::timers): it claims queued steps, and reports their ends.

use std::sync::Arc;
use std::time::Duration;

use libproc::AskError;
use small_code::SortedMap;
use state::{Change, Entry, StorageError};
use tokio::time::{Instant, sleep};

use crate::admin::tasks::TaskChanges;
use crate::forms::key::{escape, unescape};
use crate::forms::queued::{QUEUED, prefix_of, step_of, time_ms_of, topic};
use crate::forms::trace::StoredTrace;
use crate::host::store::Store;
use crate::instance::timers::attempt::{Attempt, StepOutcome};
use crate::routing::error::EntityError;
use crate::routing::protocol::{FromWorker, ToWorker};
use crate::storage::erasing::commit_each;

/// Timeout for reaching an entity.
const ASK: Duration = Duration::from_secs(3);
/// Interval at which a running attempt is checked, and pause before a request is repeated.
const PAUSE: Duration = Duration::from_secs(1);
/// Number of the first entries among which a worker chooses after another worker was faster.
const CHOICE: usize = 32;
/// Maximum size of a result in bytes. The rest of a message is for its names.
const RESULT_MAX: usize = (16 << 20) - (64 << 10);

/// The queue of one step, for one worker.
#[doc(hidden)]
pub struct StepQueue {
    store: Store,
    kind: &'static str,
    prefix: String,
    worker: Arc<str>,
    version: String,
    /// The entries whose claims have no answer, each with the time of its next claim. The worker may have these steps.
    unanswered: SortedMap<String, (Instant, Entry)>,
    /// Entries whose steps no longer wait. Usually another worker was faster, and they are already removed.
    obsolete: Vec<Entry>,
    /// Last time at which another worker was faster. `None`: never.
    collided: Option<Instant>,
}

/// The result of [`StepQueue::claim`].
#[doc(hidden)]
pub enum Claim {
    Assigned(Assignment),
    /// No step waits that could be reached.
    Empty,
    /// The first steps wait for workers of another version.
    OtherVersion,
}

/// An attempt that a worker must run, with the encoded arguments of its step.
#[doc(hidden)]
pub struct Assignment {
    pub attempt: Attempt,
    pub body: Vec<u8>,
}

#[doc(hidden)]
impl Store {
    pub fn worker_version(&self) -> &str {
        &self.program().worker_version
    }

    pub fn step_changes(&self, kind: &str, step: &str) -> TaskChanges {
        self.changes_of_queue(topic(kind, step))
    }

    /// Returns for how long each of the first entries in the queue of a step has waited.
    pub async fn queued_ages(
        &self,
        kind: &str,
        step: &str,
        most: usize,
    ) -> Result<Vec<Duration>, StorageError> {
        let store = self.entity_store();
        let names = store.storage.names_after(&prefix_of(QUEUED, kind, step), "", most).await?;
        let age =
            |name: &String| Duration::from_millis(store.now_ms().saturating_sub(time_ms_of(name)));
        Ok(names.iter().map(age).collect())
    }

    /// Lists an entity that cannot start its workers as failed work, with the number of failures and their reason.
    /// The entry ends with `None`, or when the entity restarts.
    pub async fn set_failed_start(
        &self,
        (kind, key): (&str, &str),
        failure: Option<(u32, String)>,
    ) -> Result<(), StorageError> {
        self.entity_store().set_failed_start((kind, &escape(key)), failure).await
    }

    /// Removes the cancelled steps among the first entries of a queue.
    pub async fn dequeue_cancelled(
        &self,
        kind: &'static str,
        step: &str,
    ) -> Result<(), StorageError> {
        // No entity assigns a step to a worker with this version.
        Box::pin(self.step_queue((kind, step), "", "(none)").claim()).await.map(drop)
    }

    /// `worker` is the id of a task in the store.
    pub fn step_queue(
        &self,
        (kind, step): (&'static str, &str),
        worker: &str,
        version: &str,
    ) -> StepQueue {
        StepQueue {
            store: self.clone(),
            kind,
            prefix: prefix_of(QUEUED, kind, step),
            worker: worker.into(),
            version: version.to_owned(),
            unanswered: SortedMap::new(),
            obsolete: Vec::new(),
            collided: None,
        }
    }
}

impl StepQueue {
    /// Claims one of the oldest steps.
    pub async fn claim(&mut self) -> Result<Claim, StorageError> {
        self.claim_beside(None).await
    }

    /// Like [`claim`](StepQueue::claim), while the result of an attempt is being delivered.
    pub async fn claim_beside(&mut self, ended: Option<&Attempt>) -> Result<Claim, StorageError> {
        let due = self.unanswered.values().filter(|(from, _)| *from <= Instant::now());
        let mut entries = Vec::from_iter(due.map(|(_, entry)| entry.clone()).take(1));
        // With short steps, all workers would otherwise claim the same one again.
        let is_contended =
            entries.is_empty() && self.collided.is_some_and(|at| at.elapsed() < PAUSE);
        let storage = self.store.entity_store().storage.clone();
        let page = storage
            .page(&self.prefix, "", CHOICE + self.unanswered.len() + self.obsolete.len())
            .await?
            .entries;
        let (remaining, page) = page.into_iter().partition(|it| self.obsolete.contains(it));
        self.obsolete.clear();
        self.remove(remaining).await;
        entries.extend(page.into_iter().filter(|it| !self.unanswered.contains_key(&it.name)));
        // Its entity would take the claim for a repeat, and assign the same attempt again.
        entries.retain(|it| ended.is_none_or(|ended| ended.idempotency_key != step_of(&it.name).1));
        let any = |entries: &[Entry]| libproc::env::random() as usize % entries.len().max(1);
        let (mut index, mut found) = (if is_contended { any(&entries) } else { 0 }, Claim::Empty);
        while index < entries.len() {
            let entry = entries.remove(index);
            let is_fresh = self.unanswered.remove(&entry.name).is_none();
            let removable = is_fresh.then(|| (entry.name.clone(), entry.version));
            let (attempt, version) = (self.attempt(&entry), self.version.clone());
            let answer =
                attempt.ask_as_worker(FromWorker::Claim { version, entry: removable }, ASK).await;
            match answer {
                Ok((_, ToWorker::OtherVersion)) => found = Claim::OtherVersion,
                Ok((_, ToWorker::Assigned { attempt: number, body, trace, is_dequeued })) => {
                    if !is_dequeued {
                        self.remove(vec![entry]).await;
                    }
                    let attempt = Attempt { number, trace, ..attempt };
                    return Ok(Claim::Assigned(Assignment { attempt, body: body.into_vec() }));
                }
                Ok((_, ToWorker::Unassigned)) => {
                    self.obsolete.push(entry);
                    (index, self.collided) = (any(&entries), Some(Instant::now()));
                    continue;
                }
                Err(error) => {
                    tracing::debug!(%error, entry.name, "cannot claim a step, retrying");
                    self.unanswered.insert(entry.name.clone(), (Instant::now() + 3 * ASK, entry));
                }
            }
            index = 0;
        }
        let obsolete = std::mem::take(&mut self.obsolete);
        self.remove(obsolete).await;
        Ok(found)
    }

    /// Removes entries of the queue. If this fails, the next claim of an entry does it.
    async fn remove(&self, entries: Vec<Entry>) {
        let removal = |entry: Entry| Change::Expunge { name: entry.name, expected: entry.version };
        let removals = Vec::from_iter(entries.into_iter().map(removal));
        let _ = commit_each(&*self.store.entity_store().storage, &removals).await;
    }

    fn attempt(&self, entry: &Entry) -> Attempt {
        let ((key, step), store) = (step_of(&entry.name), self.store.entity_store());
        Attempt {
            kind: self.kind,
            entity_key: unescape(key).into(),
            idempotency_key: step.to_owned(),
            number: 0,
            trace: StoredTrace::NONE,
            context: self.store.program().context.clone(),
            node: self.store.node().clone(),
            worker: Some((self.worker.clone(), store.router(self.store.node(), self.kind))),
        }
    }
}

impl Assignment {
    /// Completes when the entity has answered that it no longer wants this attempt.
    pub async fn cancelled(&self) {
        loop {
            sleep(PAUSE).await;
            let check = FromWorker::Check { attempt: self.attempt.number };
            if let Ok((_, ToWorker::Unassigned)) = self.attempt.ask_as_worker(check, ASK).await {
                return;
            }
        }
    }

    /// Completes when the entity has stored the outcome, or no longer wants it.
    pub async fn finish(&self, outcome: StepOutcome, took: Duration) {
        let too_large =
            || Err("its result exceeds 16 MiB: store it elsewhere, and return its name".to_owned());
        let mut outcome = match outcome {
            Ok(result) if result.len() > RESULT_MAX => too_large(),
            outcome => outcome.map(Into::into),
        };
        loop {
            let finish =
                FromWorker::Finish { attempt: self.attempt.number, outcome: outcome.clone(), took };
            match self.attempt.ask_as_worker(finish, 10 * ASK).await {
                Ok(_) => return,
                Err(EntityError::Ask(AskError::TooLarge)) => outcome = too_large(),
                Err(error) => {
                    tracing::warn!(%error, "cannot deliver the result of a step, retrying")
                }
            }
            sleep(PAUSE).await;
        }
    }
}
