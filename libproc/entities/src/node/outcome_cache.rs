//! A cache of the large outcomes of promises whose callers are reserving memory for them.
//!
//! Without it, each of these callers would cause a read of the store, and after a deletion also a start of the entity.

use std::num::NonZeroU8;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libproc::Node;
use parking_lot::Mutex;
use small_code::SortedMap;
use tokio::time::sleep;

use crate::forms::value::Encoded;
use crate::node::background::spawn_worker;
use crate::node::reply_sizes;

/// Time after which an outcome that was not fetched leaves the cache. Its caller then reads it from the store.
const KEPT: Duration = Duration::from_secs(60);
/// The cache takes about this fraction of the host's memory at most.
const MEMORY_SHARE: usize = 8;

/// The kind and the escaped key of an entity, and the bits of a request id.
type Caller = (&'static str, String, u128);

/// Callers with the same outcome share one `Arc`.
#[derive(Default)]
pub(crate) struct OutcomeCache(Mutex<SortedMap<Caller, Arc<Bytes>>>);

impl OutcomeCache {
    /// Keeps an outcome for a while, if a host with `memory` bytes has room.
    pub(crate) fn add(
        self: &Arc<Self>,
        node: &Node,
        memory: usize,
        caller: Caller,
        outcome: &Bytes,
    ) {
        self.insert(memory, caller.clone(), outcome);
        let cache = self.clone();
        let expire = async move {
            sleep(KEPT).await;
            cache.0.lock().remove(&caller);
        };
        spawn_worker(node, Box::pin(expire));
    }

    fn insert(&self, memory: usize, caller: Caller, outcome: &Bytes) {
        let mut cached = self.0.lock();
        let shared = cached.values().find(|it| it.as_ptr() == outcome.as_ptr()).cloned();
        let bytes = || cached.values().map(|it| it.len() / Arc::strong_count(it)).sum::<usize>();
        if shared.is_some() || bytes() < memory / MEMORY_SHARE {
            cached.insert(caller, shared.unwrap_or_else(|| Arc::new(outcome.clone())));
        }
    }

    /// Returns the answer for a caller that has reserved this `room`. `None`: its outcome is not cached.
    pub(crate) fn take(&self, caller: &Caller, room: Option<NonZeroU8>) -> Option<Encoded> {
        let mut cached = self.0.lock();
        match reply_sizes::check(cached.get(caller)?.len(), room) {
            Ok(()) => cached.remove(caller).map(|outcome| Ok(outcome.to_vec())),
            Err(error) => Some(Err(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use libproc::AskError;

    use super::*;

    #[test]
    fn full_cache_takes_a_shared_outcome_but_no_further_one() {
        let (outcomes, cache) =
            ([0, 1, 2].map(|it| Bytes::from(vec![it; 60_000])), OutcomeCache::default());
        let caller = |request| ("job", "a".to_owned(), request);
        for (index, request) in [0, 0, 1, 2, 0].into_iter().zip(0..) {
            cache.insert(800_000, caller(request), &outcomes[index]);
        }
        assert_eq!(
            cache.take(&caller(0), reply_sizes::room(0)),
            Some(Err(AskError::NeedsRoom(60_000)))
        );
        let taken = [0, 1, 2, 3, 4, 0].map(|it| Some(cache.take(&caller(it), None)?.unwrap()[0]));
        assert_eq!(taken, [Some(0), Some(0), Some(1), None, Some(0), None]);
    }
}
