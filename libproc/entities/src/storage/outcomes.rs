//! Reads and removes [shared outcomes](crate::forms::outcome).

use std::time::Duration;

use bytes::Bytes;
use state::{Change, Entry, Storage, StorageError};
use tokio::time::timeout;

use crate::forms::outcome::{OUTCOMES, READERS};
use crate::forms::post::{FAILED, Post, StoredPost, WORK, is_post, key_of};
use crate::forms::record::{decode, encode};
use crate::storage::entity_store::EntityStore;
use crate::storage::sweeping::Swept;

/// Timeout for reading an outcome. All other readers on the node wait for it.
const READ: Duration = Duration::from_secs(10);
/// Maximum number of outcomes in one step of a sweep. Each costs a read and at least one commit.
const SWEPT: usize = 32;
/// Maximum number of posts that one commit checks.
const PAGE: usize = 256;

impl EntityStore {
    /// Reads the shared outcome to which a post refers. `None`: the post contains its whole message, or the post and
    /// its outcome have been removed meanwhile.
    pub(crate) async fn outcome_of(&self, post: &Post) -> Result<Option<Bytes>, StorageError> {
        let Some(shared) = &post.shared else { return Ok(None) };
        let mut last = self.last_outcome.lock().await;
        if last.as_ref().is_none_or(|last| last.name != shared.variable) {
            let read = timeout(READ, self.storage.get(&shared.variable)).await;
            *last = read.map_err(|error| StorageError::failed("read an outcome", error))??;
        }
        Ok(last.as_ref().map(|last| last.value.clone()))
    }

    /// Returns a copy of a variable in which a post has its whole message. `None`: its outcome no longer exists.
    pub(crate) async fn with_outcome(&self, entry: &Entry) -> Result<Option<Entry>, StorageError> {
        let stored = is_post(&entry.name).then(|| StoredPost::of(entry)).flatten();
        let Some(post) = stored.map(|it| it.post).filter(|post| post.shared.is_some()) else {
            return Ok(Some(entry.clone()));
        };
        Ok(self.outcome_of(&post).await?.map(|outcome| {
            let whole = Post { body: post.body_with(Some(&outcome)).into(), shared: None, ..post };
            Entry { value: encode(&whole).into(), ..entry.clone() }
        }))
    }
}

/// Returns true if one of these posts waits or has failed. Reads could miss a post that moves between its two names, so
/// a commit checks both.
async fn has_any(storage: &dyn Storage, posts: &[String]) -> Result<bool, StorageError> {
    for page in posts.chunks(PAGE) {
        let names = page.iter().flat_map(|name| [name.clone(), name.replacen(WORK, FAILED, 1)]);
        let checks = names.map(|name| Change::Check { name, expected: None }).collect();
        if !storage.commit(checks).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Removes the outcomes without posts from one page of a kind, of the keys for which `is_own` returns true.
pub(crate) async fn sweep(
    storage: &dyn Storage,
    (kind, after): (&str, &str),
    is_own: impl Fn(&str) -> bool,
) -> Result<Swept, StorageError> {
    let mut names = storage.names_after(&format!("{READERS}{kind}/"), after, SWEPT).await?;
    let (next, mut removed) = (names.get(SWEPT - 1).cloned(), 0);
    names.retain(|name| is_own(key_of(name)));
    for name in &names {
        if let Some(readers) = storage.get(name).await?
            && let Ok(posts) = decode::<Vec<String>>(&readers.value)
            && !has_any(storage, &posts).await?
        {
            let outcome = storage.get(&readers.name.replacen(READERS, OUTCOMES, 1)).await?;
            let removal = |it: Entry| Change::Expunge { name: it.name, expected: it.version };
            storage.commit(outcome.into_iter().chain([readers]).map(removal).collect()).await?;
            removed += 1;
        }
    }
    Ok(Swept { next, was_worthwhile: removed > 0 && 4 * removed >= names.len() })
}
