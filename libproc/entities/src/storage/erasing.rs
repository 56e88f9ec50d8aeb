//! Erases the values of stored replies when their entity is deleted, because they are copies of its data. Their ids
//! remain, so a repeat is not handled again. The recent outcomes of promises are [spared](crate::storage::spared).

use state::{Change, Storage, StorageError, Version};

use crate::forms::record::{Names, Replied, decode, encode_replies, set};
use crate::node::joining::{join_all, try_join_all};
use crate::storage::entity_store::EntityStore;
use crate::storage::replies::{FEW, next_page};
use crate::storage::spared::{is_spared, spare};

/// Stored in place of a value. MessagePack never uses this byte, so earlier releases fail to decode it.
pub(crate) const ERASED: &[u8] = &[0xc1];
/// Maximum number of batches that are read or written at once.
const PAGE: usize = 256;
/// Maximum number of batches in the commit that deletes their entity. Bounds its duration.
const ATOMIC_MAX: usize = 4096;

/// The replies whose values are erased.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Erase {
    /// Replies to requests that have changed nothing.
    Reads,
    All,
}

impl Erase {
    pub(crate) fn covers(self, replied: &Replied) -> bool {
        // `()` and `true` reveal nothing that the id does not.
        let has_data = !matches!(replied.reply[..], [] | [0xc0..=0xc3]);
        has_data && (self == Erase::All || replied.is_read)
    }

    /// Returns true if a value was erased.
    pub(crate) fn apply<'a>(self, replies: impl Iterator<Item = &'a mut Replied>) -> bool {
        let covered = replies.filter(|replied| self.covers(replied));
        covered.map(|replied| replied.reply = ERASED.to_vec().into()).count() > 0
    }
}

impl EntityStore {
    /// Erases values in the stored batches of an entity, before the commit that deletes it. If the storage can refuse
    /// that `deletion`, adds the changes to it instead, and returns those that must follow it because they do not fit.
    pub(crate) async fn erase_batches(
        &self,
        erase: Erase,
        names: &Names,
        deletion: &mut Vec<Change>,
    ) -> Result<Vec<Change>, StorageError> {
        let has_copy = deletion.iter().any(|change| change.name().starts_with("json/"));
        let can_be_refused = has_copy && self.read_constraints().await?.is_some();
        let (mut next, mut most, mut erased) = (Some(String::new()), FEW, Vec::new());
        while let Some(after) = next {
            let (page, _permit) = self.page_of_batches(names, &after, most).await?;
            most = next_page(&page.entries).min(PAGE);
            let mut copies = Vec::new();
            for entry in page.entries.into_iter().filter(|entry| !is_spared(&entry.name)) {
                let damaged = |_| StorageError::Damaged(entry.name.clone());
                let mut replies: Vec<Replied> = decode(&entry.value).map_err(damaged)?;
                let copy = spare(replies.iter(), names, self.now_ms());
                if erase.apply(replies.iter_mut()) {
                    let value = encode_replies(&replies);
                    let erasure = set(&entry.name, Version::fresh(), value, Some(entry.version));
                    // In one commit with the erasure, the copy needs almost no room. A second erasure has no effect.
                    if let Some(copy) = copy {
                        let changes =
                            if can_be_refused { vec![copy] } else { vec![copy, erasure.clone()] };
                        copies.push(self.storage.commit(changes));
                    }
                    erased.push(erasure);
                }
            }
            for copied in join_all(copies).await {
                match copied {
                    Ok(_) | Err(StorageError::Full) => {} // a deletion must be able to make room
                    Err(error) => return Err(error),
                }
            }
            if !can_be_refused {
                commit_each(&*self.storage, &erased).await?;
                erased.clear();
            }
            next = page.next;
        }
        // The remaining batches expire first.
        deletion.extend(erased.split_off(erased.len().saturating_sub(ATOMIC_MAX)));
        Ok(erased)
    }
}

/// Commits each change separately. A commit has no effect if its variable was changed or removed meanwhile.
pub(crate) async fn commit_each(
    storage: &dyn Storage,
    erased: &[Change],
) -> Result<(), StorageError> {
    for page in erased.chunks(PAGE) {
        let commits: Vec<_> =
            page.iter().map(|change| storage.commit(vec![change.clone()])).collect();
        try_join_all(commits).await?;
    }
    Ok(())
}
