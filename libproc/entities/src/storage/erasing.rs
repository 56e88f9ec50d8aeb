//! Erases the values of stored replies when their entity is deleted, because they are copies of its data. Their ids
//! remain, so a repeat is not handled again.

use futures_util::future::try_join_all;
use state::{Storage, StorageError, Version};

use crate::forms::record::{Names, Replied, decode, encode_replies, set};

/// Stored in place of a value. MessagePack never uses this byte, so earlier releases fail to decode it.
pub(crate) const ERASED: &[u8] = &[0xc1];
/// Number of batches that are read at once.
const PAGE: usize = 256;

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

    /// Erases values in the stored batches of an entity. Called before the commit that deletes it.
    pub(crate) async fn in_batches(
        self,
        storage: &dyn Storage,
        names: &Names,
    ) -> Result<(), StorageError> {
        let mut after = String::new();
        loop {
            let page = storage.page(&names.batches, &after, PAGE).await?;
            let mut erased = Vec::new();
            for entry in page.entries {
                let damaged = |_| StorageError::Damaged(entry.name.clone());
                let mut replies: Vec<Replied> = decode(&entry.value).map_err(damaged)?;
                if self.apply(replies.iter_mut()) {
                    // Fails only if the batch has expired and was removed.
                    let change = set(
                        &entry.name,
                        Version::fresh(),
                        encode_replies(&replies),
                        Some(entry.version),
                    );
                    erased.push(storage.commit(vec![change]));
                }
            }
            try_join_all(erased).await?;
            match page.next {
                Some(next) => after = next,
                None => return Ok(()),
            }
        }
    }
}
