//! The large outcomes of promises whose callers are still reserving memory for them.
//!
//! Such a caller first gets only the size, and then repeats its request. The entity may be deleted in between, which
//! erases its stored replies. So its host keeps one copy of the outcome until all those callers have fetched it. If the
//! host has no room for that copy, it postpones the erasure instead. Copies are preferred, because a postponed erasure
//! is lost with its host.

use std::num::NonZeroU8;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use delivery::RequestId;
use libproc::Node;
use parking_lot::Mutex;
use small_code::{SortedMap, SortedSet};
use state::{Change, Storage};
use tokio::time::{Instant, sleep};

use crate::forms::fingerprint::Fingerprint;
use crate::forms::value::Encoded;
use crate::node::background::run_in_background;
use crate::node::reply_sizes;
use crate::storage::erasing::commit_each;

/// Time for which an outcome waits for a caller that does not return, and the interval at which that is checked.
const KEPT: Duration = Duration::from_secs(180);
const CHECK: Duration = Duration::from_secs(5);
/// The outcomes may take this fraction of the host's memory.
const MEMORY_SHARE: usize = 8;

/// The kind and the key of an entity, and the bits of a [`RequestId`].
type Caller = (&'static str, Arc<str>, u128);
type Outcomes = SortedMap<Caller, Outcome>;

struct Outcome {
    /// Shared by all requests with the same outcome. `None`: only the store has it.
    value: Option<Arc<Bytes>>,
    message: Fingerprint,
    /// Number of callers with this request id that have not fetched it.
    callers: usize,
    expiry: Instant,
}

/// The change that erases the values in a batch of replies.
pub(crate) struct Erasure {
    /// The bits of the request ids in the batch.
    pub(crate) requests: SortedSet<u128>,
    pub(crate) change: Change,
}

impl Erasure {
    fn must_wait(&self, outcomes: &Outcomes) -> bool {
        outcomes
            .iter()
            .any(|((.., request), it)| it.value.is_none() && self.requests.contains(request))
    }
}

#[derive(Default)]
struct Waiting {
    outcomes: Outcomes,
    erasures: Vec<Erasure>,
}

/// `None`: no task removes expired outcomes, because there are none.
#[derive(Default)]
pub(crate) struct Announced(Mutex<Option<Waiting>>);

/// Returns the copy of a value for a host with `memory` bytes. `None`: there is no room for it.
fn copy_of(value: &Bytes, outcomes: &Outcomes, memory: usize) -> Option<Arc<Bytes>> {
    let mut bytes = 0;
    for kept in outcomes.values().filter_map(|outcome| outcome.value.as_ref()) {
        if kept.as_ptr() == value.as_ptr() {
            return Some(kept.clone());
        }
        bytes += kept.len() / Arc::strong_count(kept);
    }
    // A small outcome may be in the entity's record, whose erasure cannot be postponed.
    let has_room = bytes < memory / MEMORY_SHARE || value.len() <= reply_sizes::SMALL;
    has_room.then(|| Arc::new(value.clone()))
}

impl Announced {
    /// Keeps an outcome for one more caller, on a host with `memory` bytes.
    pub(crate) fn add(
        self: &Arc<Self>,
        (node, storage, memory): (&Node, &Arc<dyn Storage>, usize),
        (kind, key, request): (&'static str, Arc<str>, RequestId),
        message: Fingerprint,
        value: &Bytes,
    ) {
        let mut waiting = self.0.lock();
        let Waiting { outcomes, .. } = waiting.get_or_insert_with(|| {
            run_in_background(node, self.clone().remove_expired(storage.clone()));
            Waiting::default()
        });
        let value = copy_of(value, outcomes, memory);
        let new = || Outcome { value, message, callers: 0, expiry: Instant::now() + KEPT };
        outcomes.entry((kind, key, request.to_bits())).or_insert_with(new).callers += 1;
    }

    /// Returns the answer for a repeated request that has reserved this `room`. `None`: it needs the stored reply.
    pub(crate) fn fetch(
        &self,
        (kind, key, request): (&'static str, Arc<str>, RequestId),
        message: &dyn Fn() -> Fingerprint,
        room: Option<NonZeroU8>,
    ) -> Option<Encoded> {
        let (mut waiting, key) = (self.0.lock(), (kind, key, request.to_bits()));
        let outcomes = &mut waiting.as_mut()?.outcomes;
        let outcome = outcomes.get_mut(&key).filter(|it| !it.message.differs_from(&message()))?;
        // An outcome without a copy stays until it expires, because reading it from the store can fail.
        let value = outcome.value.as_ref()?;
        if let Err(error) = reply_sizes::check(value.len(), room) {
            return Some(Err(error));
        }
        let value = value.to_vec();
        outcome.callers -= 1;
        if outcome.callers == 0 {
            outcomes.remove(&key);
        }
        Some(Ok(value))
    }

    /// Returns true if an erasure would remove the only copy of an outcome that a caller may still fetch.
    pub(crate) fn delays(&self, erasure: &Erasure) -> bool {
        self.0.lock().as_ref().is_some_and(|waiting| erasure.must_wait(&waiting.outcomes))
    }

    /// Commits erasures once their outcomes have expired. Returns their changes instead if no outcome is left.
    pub(crate) fn postpone(&self, mut erasures: Vec<Erasure>) -> Vec<Change> {
        if let Some(waiting) = self.0.lock().as_mut() {
            waiting.erasures.append(&mut erasures);
        }
        erasures.into_iter().map(|erasure| erasure.change).collect()
    }

    async fn remove_expired(self: Arc<Self>, storage: Arc<dyn Storage>) {
        let (mut due, mut is_empty) = (Vec::new(), false);
        while !(is_empty && due.is_empty()) {
            sleep(CHECK).await;
            is_empty = is_empty || self.expire(&mut due);
            match commit_each(&*storage, &due).await {
                Ok(()) => due.clear(),
                Err(error) => tracing::debug!(%error, "cannot erase replies, retrying"),
            }
        }
    }

    /// Removes the expired outcomes, and adds the changes that erase them to `due`. Returns true if none is left.
    fn expire(&self, due: &mut Vec<Change>) -> bool {
        let mut waiting = self.0.lock();
        waiting.take_if(|Waiting { outcomes, erasures }| {
            outcomes.retain(|_, outcome| outcome.expiry > Instant::now());
            due.extend(erasures.extract_if(.., |it| !it.must_wait(outcomes)).map(|it| it.change));
            outcomes.is_empty()
        });
        waiting.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_host_keeps_a_shared_outcome_but_no_further_one() {
        const MEMORY: usize = 800_000;
        let (values, mut outcomes) =
            ([60_000; 3].map(|it| Bytes::from(vec![7; it])), Outcomes::new());
        let kept = [0, 0, 0, 1, 2, 0].into_iter().zip(0..).map(|(index, request)| {
            let Some(value) = copy_of(&values[index], &outcomes, MEMORY) else { return false };
            let (message, expiry) = (Fingerprint::default(), Instant::now());
            let outcome = Outcome { value: Some(value), message, callers: 1, expiry };
            outcomes.insert(("job", "a".into(), request), outcome).is_none()
        });
        assert_eq!(Vec::from_iter(kept), [true, true, true, true, false, true]);
    }
}
