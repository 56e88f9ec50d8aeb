//! The recent outcomes of promises, which a deletion *spares* because their callers may still fetch them.
//!
//! A caller is absent between two repeats, while it reserves memory, and while its host is replaced. So a deletion
//! copies these outcomes to a batch that expires soon, before it erases them. Hosts of 0.1.7 use the batch that expires
//! last, which has the erased value.

use state::{Change, Version};

use crate::forms::record::{BATCHES, Names, Replied, encode_replies, set};
use crate::storage::erasing::Erase;
use crate::storage::replies::batch_name;

/// Time after the end of a promise for which a deletion spares its outcome, in milliseconds.
pub(crate) const SPARED_MS: u64 = 180_000;
/// Follows the time in the name of a batch of spared outcomes.
const MARK: &str = "-spared";

/// Returns true if the variable with this name is a batch of spared outcomes.
pub(crate) fn is_spared(name: &str) -> bool {
    name.starts_with(BATCHES) && name.rsplit_once('/').is_some_and(|(_, last)| last.contains(MARK))
}

/// Returns the change that copies the recent outcomes among these replies. `None`: there are none.
pub(crate) fn spare<'a>(
    replies: impl Iterator<Item = &'a Replied>,
    names: &Names,
    now_ms: u64,
) -> Option<Change> {
    let is_recent = |it: &&Replied| it.spared_until_ms > Some(now_ms) && Erase::All.covers(it);
    let spared: Vec<_> = replies.filter(is_recent).cloned().collect();
    let until_ms = spared.iter().filter_map(|it| it.spared_until_ms).max()?;
    let (version, value) = (Version::fresh(), encode_replies(&spared));
    Some(set(&batch_name(names, until_ms, MARK, version, &value), version, value, None))
}
