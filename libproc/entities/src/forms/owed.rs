//! Decides which stored posts an entity sends when it is deleted.

use serde_bytes::ByteBuf;
use small_code::{SortIndirect as _, SortedSet};

use crate::forms::key::Kind;
use crate::forms::pending::Pending;
use crate::forms::post::Continuation;
use crate::forms::timer_action::{Task, TimerAction};
use crate::forms::work::StoredWork;

/// A disconnect post to another entity.
pub(crate) struct OwedPost {
    pub(crate) kind: Kind,
    /// Escaped key of the receiver.
    pub(crate) key: String,
    pub(crate) message: String,
    pub(crate) body: ByteBuf,
    pub(crate) then: Option<Continuation>,
}

/// Returns the disconnect posts of the entity `own` to others: those in their grace period by due time, and then those
/// of its subscribers. Of the posts with one name, only the last one counts. `work` has the posts in their grace
/// period, with their arguments.
pub(crate) fn owed_posts<'a>(
    own: (&str, &str),
    mut work: Vec<StoredWork>,
    pending: impl DoubleEndedIterator<Item = &'a Pending>,
) -> Vec<OwedPost> {
    work.sort_indirect_by_key(|work| work.timer().map(|timer| (timer.due_ms, timer.sequence())));
    let mut names = SortedSet::new();
    let held = Vec::from_iter(pending.rev().filter_map(|Pending { action, on_disconnect }| {
        let name = on_disconnect.as_ref()?.name.as_ref();
        name.is_none_or(|name| names.insert(name)).then(|| action.clone())
    }));
    let owed = |TimerAction { task, message, body, then, .. }| match task {
        Task::Post { kind, key } if (kind, key.as_str()) != own => {
            Some(OwedPost { kind, key, message, body, then })
        }
        _ => None,
    };
    work.iter()
        .filter_map(StoredWork::action)
        .chain(held.into_iter().rev())
        .filter_map(owed)
        .collect()
}
