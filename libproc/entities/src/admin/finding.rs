//! Finds entities by their entries in an [index](crate::forms::index).

use std::time::Duration;

use futures_util::stream::{StreamExt as _, iter};
use tokio::time::sleep;

use crate::admin::check::error::CheckError;
use crate::forms::index::prefix_of;
use crate::forms::key::unescape;
use crate::forms::record::Names;
use crate::host::store::Store;
use crate::instance::entity::Entity;
use crate::instance::kind;
use crate::instance::shell::Shell;

/// Size of the stored states at which a page ends, in bytes.
const PAGE_BYTES: usize = 4 << 20;
/// Number of states that are read at once.
const READS: usize = 16;
/// Interval at which [`Store::await_indexes`] reads the catalog.
const POLL: Duration = Duration::from_millis(10);

/// Entities with their keys, and the position of the next ones. `None`: there are no more.
type Found<A> = (Vec<(String, A)>, Option<String>);

#[doc(hidden)]
impl Store {
    /// Waits until all indexes of a kind are complete.
    pub async fn await_indexes(&self, kind: &str, indexes: &[&str]) {
        let is_ready = async || {
            let catalog = self.entity_store().catalog(kind).await;
            catalog.is_ok_and(|(catalog, _)| catalog.position(indexes).is_none())
        };
        while !indexes.is_empty() && !is_ready().await {
            sleep(POLL).await;
        }
    }

    /// Returns up to `most` entities whose entries begin with `value`, which is `NAME/HASH/`, and sort after a
    /// position. `None`: the index is not complete.
    ///
    /// # Errors
    /// If the store or one of the states cannot be read.
    pub async fn find<A: Entity>(
        &self,
        value: &str,
        after: &str,
        most: usize,
    ) -> Result<Option<Found<A>>, CheckError> {
        let store = self.entity_store();
        if !store.catalog(A::KIND).await?.0.is_ready(crate::forms::index::index_of(value)) {
            return Ok(None);
        }
        let (prefix, readable) = (prefix_of(A::KIND) + value, kind::readable::<A>());
        let (mut items, mut bytes, mut after) = (Vec::new(), 0, format!("{prefix}{after}"));
        loop {
            // One more, to know whether this is the last page.
            let wanted = most - items.len();
            let names = store.storage.names_after(&prefix, &after, wanted + 1).await?;
            let read = Vec::from_iter(names.iter().take(wanted).map(|name| {
                let (names, readable) =
                    (Names::new(A::KIND, name.rsplit('/').next().unwrap_or_default()), &readable);
                async move { store.read(&names, readable).await }
            }));
            let (mut states, mut count) = (iter(read).buffered(READS), 0);
            while bytes < PAGE_BYTES
                && let Some(past) = states.next().await
            {
                after.clone_from(&names[count]);
                count += 1;
                let (order, key) = after[prefix.len()..].split_once('/').unwrap_or_default();
                let undecodable = |error| CheckError::Undecodable {
                    kind: A::KIND.to_owned(),
                    key: unescape(key),
                    error,
                };
                let Some(past) = past?.map_err(undecodable)? else { continue };
                let state =
                    Shell::<A>::replay(&past).map_err(|error| undecodable(error.to_string()))?;
                // The entity may have changed since its entry was listed.
                if state.index_entries().contains(&format!("{value}{order}")) {
                    bytes += past.snapshot.map_or(0, |it| it.len())
                        + past.events.iter().map(|it| it.len()).sum::<usize>();
                    items.push((unescape(key), state));
                }
            }
            if count == names.len() || items.len() == most || bytes >= PAGE_BYTES {
                return Ok(Some((
                    items,
                    (count < names.len()).then(|| after[prefix.len()..].to_owned()),
                )));
            }
        }
    }
}
