//! Replaces the variables of a store without entities by those of a snapshot.
//!
//! The variable [`STAGE`] records whether a replicated store may be used. It is missing in a new log, and in stores
//! that need no creation.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use small_code::{SortedMap, SortedSet};
use state::{Change, Entry, Storage, StorageError, Version};
use tokio::time::sleep;

use crate::forms::key::unescape;
use crate::forms::level::is_marker;
use crate::forms::queued::PERMITS;
use crate::forms::record::{RECORDS, Record, set};
use crate::storage::lease::{self, LEASES};

pub(crate) const STAGE: &str = "store/stage";
/// Values of [`STAGE`].
pub(crate) const LOADING: &[u8] = b"loading";
pub(crate) const OPEN: &[u8] = b"open";
/// Beginnings of the names of posts that wait, and of posts that have failed.
pub(crate) const POSTS: [&str; 2] = ["work/", "failed/"];
/// Beginnings of the names of the variables that do not belong into a snapshot.
pub(crate) const UNSAVED: [&str; 3] = [STAGE, LEASES, PERMITS];
/// Size in bytes at which a commit of a load is complete.
pub(crate) const PART: u64 = 4 << 20;

/// Error: the store has this entity, or posts for it, as `KIND/KEY`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NotEmpty(pub(crate) String);

impl NotEmpty {
    /// Returns the error for a variable that is a stored entity, or a post. `None`: it is neither.
    pub(crate) fn of(entry: &Entry) -> Option<NotEmpty> {
        let has_data = match entry.name.starts_with(RECORDS) {
            true if is_marker(&entry.name) => false,
            true => !Record::from_bytes(&entry.value).is_ok_and(|record| record.is_blank()),
            false => POSTS.iter().any(|prefix| entry.name.starts_with(prefix)),
        };
        let (kind, key) = crate::forms::post::entity_of(&entry.name);
        has_data.then(|| NotEmpty(unescape(&format!("{kind}/{key}"))))
    }
}

/// Returns true if a store with this value of [`STAGE`] must not serve requests.
pub(crate) fn is_blank(stage: Option<&Entry>, needs_creation: bool) -> bool {
    stage.map_or(needs_creation, |stage| stage.value != OPEN)
}

/// Returns true if a variable belongs into a snapshot.
pub(crate) fn is_saved(name: &str) -> bool {
    !UNSAVED.iter().any(|prefix| name.starts_with(prefix))
}

/// The changes of a load.
struct Plan {
    changes: Vec<Change>,
    /// Time after the changes for which entities that were running may still reply.
    pause: Duration,
}

/// Returns the changes that replace the variables `old` by `new`.
fn plan(old: &[Entry], new: Vec<Entry>, is_blank: bool) -> Result<Plan, NotEmpty> {
    // Entities that are running without having stored anything must stop, so their hosts lose their leases.
    let mut leases = SortedSet::new();
    for entry in old {
        match NotEmpty::of(entry) {
            Some(not_empty) if !is_blank => return Err(not_empty),
            None if entry.name.starts_with(RECORDS) => {
                let owner = Record::from_bytes(&entry.value).ok().and_then(|record| record.owner);
                leases.extend(owner.map(|owner| owner.lease));
            }
            Some(_) | None => {}
        }
    }
    let revoked = old.iter().filter(|entry| leases.contains(&entry.name));
    let pause = revoked.clone().map(lease::expiry_of).max().unwrap_or_default();
    let replaced = old.iter().filter(|entry| is_saved(&entry.name)).chain(revoked);
    let mut replaced: SortedMap<&str, Version> =
        replaced.map(|entry| (&*entry.name, entry.version)).collect();
    let mut changes = Vec::new();
    for entry in new.into_iter().filter(|entry| is_saved(&entry.name)) {
        // A new version locks out the instance that was running when the snapshot was taken.
        let (expected, version) = (replaced.remove(&*entry.name), Version::fresh());
        let entry = Entry { version, ..entry };
        changes.push(Change::Set { entry, expected });
    }
    changes.extend(
        replaced
            .into_iter()
            .map(|(name, expected)| Change::Expunge { name: name.to_owned(), expected }),
    );
    Ok(Plan { changes, pause })
}

pub(crate) async fn commit(
    storage: &dyn Storage,
    changes: Vec<Change>,
) -> Result<(), StorageError> {
    match storage.commit(changes).await? {
        true => Ok(()),
        false => {
            let error = std::io::Error::other("the store was changed meanwhile: stop its hosts");
            Err(StorageError::failed("load the snapshot", error))
        }
    }
}

/// Loads variables with one commit.
pub(crate) async fn load(
    storage: &dyn Storage,
    entries: Vec<Entry>,
) -> Result<Result<(), NotEmpty>, StorageError> {
    let plan = match plan(&storage.entries().await?, entries, false) {
        Ok(plan) => plan,
        Err(not_empty) => return Ok(Err(not_empty)),
    };
    commit(storage, plan.changes).await?;
    sleep(plan.pause).await;
    Ok(Ok(()))
}

/// Loads variables with several commits, while the store serves no requests. If this is cut off, the store is
/// [blank](is_blank).
pub(crate) async fn load_in_parts(
    storage: &dyn Storage,
    entries: Vec<Entry>,
    needs_creation: bool,
) -> Result<Result<(), NotEmpty>, StorageError> {
    let old = storage.entries().await?;
    let stage = old.iter().find(|entry| entry.name == STAGE);
    let plan = match plan(&old, entries, is_blank(stage, needs_creation)) {
        Ok(plan) => plan,
        Err(not_empty) => return Ok(Err(not_empty)),
    };
    let (before, loading) = (stage.map(|stage| stage.version), Version::fresh());
    drop(old);
    commit(storage, vec![set(STAGE, loading, LOADING.to_vec(), before)]).await?;
    let (mut part, mut bytes, mut changes) = (Vec::new(), 0, plan.changes.into_iter().peekable());
    while let Some(change) = changes.next() {
        bytes += match &change {
            Change::Set { entry, .. } => entry.weight(),
            Change::Expunge { name, .. } | Change::Check { name, .. } => name.len() as u64,
        };
        part.push(change);
        if bytes >= PART || changes.peek().is_none() {
            // Fails if another leader has begun a load of its own.
            let (name, expected) = (STAGE.to_owned(), Some(loading));
            part.push(Change::Check { name, expected });
            commit(storage, std::mem::take(&mut part)).await?;
            bytes = 0;
        }
    }
    sleep(plan.pause).await;
    let open = set(STAGE, Version::fresh(), OPEN.to_vec(), Some(loading));
    commit(storage, vec![open]).await.map(Ok)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use state::MemoryStorage;

    use super::*;

    fn entry(name: &str, value: &[u8]) -> Entry {
        Entry { name: name.to_owned(), version: Version::fresh(), value: value.to_vec().into() }
    }

    #[tokio::test]
    async fn load_that_was_cut_off_leaves_a_blank_store_for_the_next_one() {
        let storage = MemoryStorage::default();
        let is_blank = async || is_blank(storage.get(STAGE).await.unwrap().as_ref(), false);
        // The second variable has the name of the first, so the second part fails.
        let large = entry("entities/cart/a", &vec![0; PART as usize]);
        assert!(load_in_parts(&storage, vec![large.clone(), large], false).await.is_err());
        assert!(is_blank().await);

        let second = vec![entry("entities/cart/b@2F", b"x"), entry("leases/1", b"x")];
        let load = || load_in_parts(&storage, second.clone(), false).map(Result::unwrap);
        assert_eq!(load().await, Ok(()));
        assert_eq!(storage.names().await.unwrap(), ["entities/cart/b@2F", STAGE]);
        assert_eq!(load().await, Err(NotEmpty("cart/b/".to_owned())));
        assert!(!is_blank().await);
    }
}
