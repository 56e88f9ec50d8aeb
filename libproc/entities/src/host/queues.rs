//! Starts the steps that wait for a permit, the oldest first, and removes the permits that are no longer used.
//!
//! Every host does this for its kind. Only the [permits](crate::storage::permits) enforce the limit, so hosts need not
//! agree: the one whose attempt has ended or whose step was queued is simply the first to notice.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use small_code::{SortedMap, SortedSet};
use state::{Change, Entry, StorageError, Version};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::forms::level::Level;
use crate::forms::queued::{PERMITS, QUEUED, permit_name, prefix_of, step_of};
use crate::instance::method::StepOptions;
use crate::node::joining::join_all;
use crate::routing::protocol::{Admission, Admit};
use crate::routing::router::Router;
use crate::storage::entity_store::EntityStore;
use crate::storage::erasing::commit_each;
use crate::storage::lease::{Lease, is_over};

/// Interval at which all queues and permits of a kind are checked.
const SWEEP: Duration = Duration::from_secs(5);
/// Time after the end of a lease for which its permits remain. Its host has dropped their attempts by then.
const ABANDONED: Duration = Duration::from_secs(15);
/// Timeout for admitting a step, and the time for which it is skipped if that fails.
const ADMIT: Duration = Duration::from_secs(3);
const SKIPPED: Duration = Duration::from_secs(1);
/// Pause after another host has taken a slot first.
const CONFLICT: Duration = Duration::from_millis(10);
/// Maximum number of steps that are admitted at once.
const ADMITTED_MAX: usize = 64;

pub(super) struct Queues {
    store: Arc<EntityStore>,
    router: Arc<Router>,
    steps: &'static [StepOptions],
    lease: watch::Receiver<Option<Arc<Lease>>>,
    /// See [`ABANDONED`].
    abandoned_after: Duration,
    /// When each permit of another host was first seen without its lease.
    abandoned: SortedMap<Version, Instant>,
    /// The entries that could not be admitted, each with the end of its pause. They must not block their queue.
    skipped: SortedMap<String, Instant>,
}

impl Queues {
    /// `is_exclusive`: no other process can be using the store.
    pub(super) fn new(
        (store, router): (Arc<EntityStore>, Arc<Router>),
        steps: &'static [StepOptions],
        lease: watch::Receiver<Option<Arc<Lease>>>,
        is_exclusive: bool,
    ) -> Queues {
        let (abandoned, skipped) = Default::default();
        let abandoned_after = if is_exclusive { Duration::ZERO } else { ABANDONED };
        Queues { store, router, steps, lease, abandoned_after, abandoned, skipped }
    }

    pub(super) async fn run(mut self) {
        let (changed, mut next_sweep) =
            (self.store.permits.changed(self.router.kind()), Instant::now());
        while let Ok(Some(lease)) =
            self.lease.wait_for(Option::is_some).await.map(|lease| lease.clone())
        {
            let is_sweep = Instant::now() >= next_sweep;
            if is_sweep {
                next_sweep = Instant::now() + SWEEP;
            }
            let pause = self.round(&lease.id, is_sweep).await.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot start queued steps, retrying");
                SKIPPED
            });
            let _ = timeout_at(next_sweep.min(Instant::now() + pause), changed.notified()).await;
        }
    }

    /// Serves each queue once, and returns the pause before the next round.
    async fn round(&mut self, lease: &str, is_sweep: bool) -> Result<Duration, StorageError> {
        if self.store.level() < Level::Three {
            return Ok(SWEEP);
        }
        let limited = self.steps.iter().filter(|step| step.concurrency.is_some());
        let mut steps: BTreeSet<String> = limited.map(|step| step.name.to_owned()).collect();
        // Another version may have had other limits.
        for root in [QUEUED, PERMITS].into_iter().filter(|_| is_sweep) {
            let (prefix, mut after) = (format!("{root}{}/", self.router.kind()), String::new());
            while let Some(name) = self.store.storage.names_after(&prefix, &after, 1).await?.pop() {
                let step = name[prefix.len()..].split('/').next().unwrap_or_default();
                after = format!("{prefix}{step}/~");
                steps.insert(step.to_owned());
            }
        }
        self.skipped.retain(|_, until| *until > Instant::now());
        self.abandoned.retain(|_, since| since.elapsed() < 10 * ABANDONED);
        let mut pause = SWEEP;
        // Workers read their queues by themselves.
        steps.retain(|step| !self.steps.iter().any(|own| own.name == step && own.needs.is_some()));
        for step in steps {
            let slots = self.free_slots(&step, lease, is_sweep).await?;
            pause = pause.min(self.admit(&step, slots).await?);
        }
        Ok(if self.skipped.is_empty() { pause } else { pause.min(SKIPPED) })
    }

    /// Removes the unused permits of a step, and returns the names of some free ones. `None`: the step needs none.
    async fn free_slots(
        &mut self,
        step: &str,
        lease: &str,
        is_sweep: bool,
    ) -> Result<Vec<Option<String>>, StorageError> {
        let prefix = prefix_of(PERMITS, self.router.kind(), step);
        let (mut taken, mut removals, mut ended) = (SortedSet::new(), Vec::new(), SortedMap::new());
        for permit in self.store.storage.page(&prefix, "", usize::MAX).await?.entries {
            let is_foreign = is_sweep && permit.value != lease.as_bytes();
            if self.store.permits.is_unused(&permit, lease)
                || is_foreign && self.is_abandoned(&permit, &mut ended).await?
            {
                removals.push(Change::Expunge { name: permit.name, expected: permit.version });
            } else {
                taken.insert(permit.name);
            }
        }
        commit_each(&*self.store.storage, &removals).await?;
        Ok(match self.steps.iter().find(|own| own.name == step).and_then(|own| own.concurrency) {
            Some(limit) => {
                let free = (0..limit)
                    .map(|slot| permit_name(&prefix, slot))
                    .filter(|name| !taken.contains(name));
                free.take(ADMITTED_MAX).map(Some).collect()
            }
            None => vec![None; ADMITTED_MAX],
        })
    }

    /// `ended` caches which leases have ended.
    async fn is_abandoned(
        &mut self,
        permit: &Entry,
        ended: &mut SortedMap<String, bool>,
    ) -> Result<bool, StorageError> {
        let lease = String::from_utf8_lossy(&permit.value).into_owned();
        if !ended.contains_key(&lease) {
            ended.insert(lease.clone(), is_over(&self.store, &lease).await?);
        }
        Ok(ended[&lease]
            && self.abandoned.entry(permit.version).or_insert_with(Instant::now).elapsed()
                >= self.abandoned_after)
    }

    /// Offers each slot to one of the first steps in a queue. Returns the pause before the next offer.
    async fn admit(
        &mut self,
        step: &str,
        slots: Vec<Option<String>>,
    ) -> Result<Duration, StorageError> {
        if slots.is_empty() {
            return Ok(SWEEP);
        }
        let (queue, storage) = (prefix_of(QUEUED, self.router.kind(), step), &*self.store.storage);
        let mut entries = storage.page(&queue, "", slots.len() + self.skipped.len()).await?.entries;
        entries.retain(|entry| !self.skipped.contains_key(&entry.name));
        let offers = entries.iter().zip(slots).map(|(entry, permit)| {
            let (key, step) = step_of(&entry.name);
            let admit = Admit { key: key.to_owned(), step: step.to_owned(), permit };
            self.router.ask_host_of(key, admit, Instant::now() + ADMIT)
        });
        let (answers, mut pause, mut removals) =
            (join_all(Vec::from_iter(offers)).await, SWEEP, Vec::new());
        for (Entry { name, version, .. }, answer) in entries.into_iter().zip(answers) {
            pause = pause.min(match answer {
                Ok((_, Admission::SlotTaken)) => CONFLICT,
                Ok((_, Admission::Dequeued)) => {
                    removals.push(Change::Expunge { name, expected: version });
                    Duration::ZERO
                }
                Ok((_, Admission::Postponed)) => {
                    self.skipped.insert(name, Instant::now() + SKIPPED);
                    Duration::ZERO
                }
                // Each such offer delays the others by its timeout.
                Err(_) => {
                    self.skipped.insert(name, Instant::now() + 10 * ADMIT);
                    Duration::ZERO
                }
            });
        }
        commit_each(storage, &removals).await.map(|()| pause)
    }
}
