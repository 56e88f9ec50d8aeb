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
use crate::node::reply_sizes;

/// Time for which an outcome waits for a caller that does not return, and the interval at which that is checked.
const KEPT: Duration = Duration::from_secs(180);
const CHECK: Duration = Duration::from_secs(5);

/// The kind and the key of an entity.
type Owner = (&'static str, Arc<str>);

struct Outcome {
    value: Bytes,
    message: Fingerprint,
    /// Number of callers with this request id that have not fetched it.
    callers: usize,
    expiry: Instant,
}

/// `None`: no task removes expired outcomes, because there are none.
#[derive(Default)]
pub(crate) struct Announced(Mutex<Option<SortedMap<(Owner, u128), Outcome>>>);

impl Announced {
    /// Keeps an outcome for one more caller.
    pub(crate) fn add(
        self: &Arc<Self>,
        node: &Node,
        (owner, request): (Owner, RequestId),
        message: Fingerprint,
        value: Bytes,
    ) {
        let mut outcomes = self.0.lock();
        let outcomes = outcomes.get_or_insert_with(|| {
            run_in_background(node, self.clone().remove_expired());
            SortedMap::new()
        });
        let new = || Outcome { value, message, callers: 0, expiry: Instant::now() + KEPT };
        outcomes.entry((owner, request.to_bits())).or_insert_with(new).callers += 1;
    }

    /// Returns the answer for a repeated request that has reserved this `room`. `None`: no outcome waits for it.
    pub(crate) fn fetch(
        &self,
        (owner, request): (Owner, RequestId),
        message: &dyn Fn() -> Fingerprint,
        room: Option<NonZeroU8>,
    ) -> Option<Encoded> {
        let (mut outcomes, key) = (self.0.lock(), (owner, request.to_bits()));
        let outcomes = outcomes.as_mut()?;
        let outcome = outcomes.get_mut(&key).filter(|it| !it.message.differs_from(&message()))?;
        if let Err(error) = reply_sizes::check(outcome.value.len(), room) {
            return Some(Err(error));
        }
        outcome.callers -= 1;
        let value = match outcome.callers {
            0 => outcomes.remove(&key)?.value,
            _ => outcome.value.clone(),
        };
        Some(Ok(value.into()))
    }

    /// Drops the outcomes of an entity that stops to save memory. Its callers get the stored replies instead.
    pub(crate) fn release(&self, owner: &Owner) {
        if let Some(outcomes) = &mut *self.0.lock() {
            outcomes.retain(|(own, _), _| own != owner);
        }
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
