//! The large outcomes of promises whose callers are still reserving memory for them.
//!
//! Such a caller first gets only the size, and then repeats its request. The entity may be deleted in between, which
//! erases its stored replies. So its host keeps one copy of the outcome until all those callers have fetched it.

use std::num::NonZeroU8;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use delivery::RequestId;
use libproc::Node;
use parking_lot::Mutex;
use small_code::SortedMap;
use tokio::time::{Instant, sleep};

use crate::forms::fingerprint::Fingerprint;
use crate::forms::value::Encoded;
use crate::node::background::run_in_background;
use crate::node::memory::memory_percent;
use crate::node::reply_sizes;

/// Time for which an outcome waits for a caller that does not return, and the interval at which that is checked.
const KEPT: Duration = Duration::from_secs(180);
const CHECK: Duration = Duration::from_secs(5);
/// The outcomes may always take this fraction of the host's memory, and more while it uses less than this percentage.
const MEMORY_SHARE: usize = 8;
const MEMORY_PERCENT: usize = 60;

/// The kind and the key of an entity, and the bits of a [`RequestId`].
type Caller = (&'static str, Arc<str>, u128);
type Outcomes = SortedMap<Caller, Outcome>;

struct Outcome {
    /// Shared by all requests with the same outcome.
    value: Arc<Bytes>,
    message: Fingerprint,
    /// Number of callers with this request id that have not fetched it.
    callers: usize,
    expiry: Instant,
}

/// `None`: no task removes expired outcomes, because there are none.
#[derive(Default)]
pub(crate) struct Announced(Mutex<Option<Outcomes>>);

/// Returns the copy of a value for a host with `memory` bytes. `None`: there is no room for it.
fn copy_of(value: &Bytes, outcomes: &Outcomes, memory: usize) -> Option<Arc<Bytes>> {
    let mut bytes = 0;
    for Outcome { value: kept, .. } in outcomes.values() {
        if kept.as_ptr() == value.as_ptr() {
            return Some(kept.clone());
        }
        bytes += kept.len() / Arc::strong_count(kept);
    }
    let has_room = bytes < memory / MEMORY_SHARE
        || memory_percent(memory).is_some_and(|used| used < MEMORY_PERCENT);
    has_room.then(|| Arc::new(value.clone()))
}

impl Announced {
    /// Keeps an outcome for one more caller, if a host with `memory` bytes has room. Otherwise the caller gets the
    /// stored reply.
    pub(crate) fn add(
        self: &Arc<Self>,
        (node, memory): (&Node, usize),
        (kind, key, request): (&'static str, Arc<str>, RequestId),
        message: Fingerprint,
        value: &Bytes,
    ) {
        let mut outcomes = self.0.lock();
        let outcomes = outcomes.get_or_insert_with(|| {
            run_in_background(node, self.clone().remove_expired());
            SortedMap::new()
        });
        if let Some(value) = copy_of(value, outcomes, memory) {
            let new = || Outcome { value, message, callers: 0, expiry: Instant::now() + KEPT };
            outcomes.entry((kind, key, request.to_bits())).or_insert_with(new).callers += 1;
        }
    }

    /// Returns the answer for a repeated request that has reserved this `room`. `None`: no outcome waits for it.
    pub(crate) fn fetch(
        &self,
        (kind, key, request): (&'static str, Arc<str>, RequestId),
        message: &dyn Fn() -> Fingerprint,
        room: Option<NonZeroU8>,
    ) -> Option<Encoded> {
        let (mut outcomes, key) = (self.0.lock(), (kind, key, request.to_bits()));
        let outcomes = outcomes.as_mut()?;
        let outcome = outcomes.get_mut(&key).filter(|it| !it.message.differs_from(&message()))?;
        if let Err(error) = reply_sizes::check(outcome.value.len(), room) {
            return Some(Err(error));
        }
        let value = outcome.value.to_vec();
        outcome.callers -= 1;
        if outcome.callers == 0 {
            outcomes.remove(&key);
        }
        Some(Ok(value))
    }

    async fn remove_expired(self: Arc<Self>) {
        loop {
            sleep(CHECK).await;
            let mut outcomes = self.0.lock();
            outcomes.take_if(|outcomes| {
                outcomes.retain(|_, outcome| outcome.expiry > Instant::now());
                outcomes.is_empty()
            });
            if outcomes.is_none() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_host_keeps_a_shared_outcome_but_no_further_one() {
        const MEMORY: usize = 8000; // this process uses more
        let (values, mut outcomes) = ([600; 3].map(|it| Bytes::from(vec![7; it])), Outcomes::new());
        let kept = [0, 0, 0, 1, 2, 0].into_iter().zip(0..).map(|(index, request)| {
            let Some(value) = copy_of(&values[index], &outcomes, MEMORY) else { return false };
            let (message, expiry) = (Fingerprint::default(), Instant::now());
            let outcome = Outcome { value, message, callers: 1, expiry };
            outcomes.insert(("job", "a".into(), request), outcome).is_none()
        });
        assert_eq!(Vec::from_iter(kept), [true, true, true, true, false, true]);
    }
}
