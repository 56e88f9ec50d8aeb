//! An index of the open promises, so that neither a method nor a waiting request visits all of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use delivery::RequestId;
use small_code::SortedMap;

use super::Journal;
use crate::forms::fingerprint::Fingerprint;
use crate::forms::work::{StoredWork, name};

#[derive(Debug, Clone, Default)]
pub(super) struct PromiseIndex {
    ids: Arc<BTreeSet<u128>>,
    /// Ids of the promises by those of their requests.
    by_request: SortedMap<u128, u128>,
}

/// Returns the ids of a promise and of its request, if it has one. `None` for other work.
pub(super) fn ids_of(name: &str, work: &StoredWork) -> Option<(u128, Option<u128>)> {
    let StoredWork::Promise { caller, .. } = work else { return None };
    Some((name::promise(name)?, caller.as_ref().map(|(request, _)| request.to_bits())))
}

impl PromiseIndex {
    pub(super) fn insert(&mut self, (id, request): (u128, Option<u128>)) {
        Arc::make_mut(&mut self.ids).insert(id);
        self.by_request.extend(request.map(|request| (request, id)));
    }

    pub(super) fn remove(&mut self, (id, request): (u128, Option<u128>)) {
        Arc::make_mut(&mut self.ids).remove(&id);
        if let Some(request) = request {
            self.by_request.remove(&request);
        }
    }
}

impl Journal {
    fn promise_index(&mut self) -> &PromiseIndex {
        let index = self.promise_index.take().unwrap_or_else(|| {
            let mut index = Box::<PromiseIndex>::default();
            let all = self.promises().filter_map(|(name, work)| ids_of(name, work));
            all.for_each(|ids| index.insert(ids));
            index
        });
        self.promise_index.insert(index)
    }

    /// Returns the ids of the open promises. Drop them before the next change, which would copy them otherwise.
    pub(crate) fn open_promises(&mut self) -> Arc<BTreeSet<u128>> {
        self.promise_index().ids.clone()
    }

    /// Returns the message of a request whose promise is open.
    pub(crate) fn promised_message(&mut self, request: RequestId) -> Option<&Fingerprint> {
        let id = *self.promise_index().by_request.get(&request.to_bits())?;
        match self.work(&name::of_promise(id))? {
            StoredWork::Promise { caller: Some((_, message)), .. } => Some(message),
            _ => None,
        }
    }
}
