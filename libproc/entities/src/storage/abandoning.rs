//! Removes work from the record of an entity on behalf of an operator, without a host that could run it.

use state::{Change, StorageError};

use crate::forms::owed::owed_posts;
use crate::forms::pending::Pending;
use crate::forms::post::{Post, entity_of};
use crate::forms::record::{Names, Record, decode};
use crate::forms::task::entry_name;
use crate::forms::timer_action::{Task, TimerAction};
use crate::forms::timer_mark::TimerMark;
use crate::forms::work::StoredWork;
use crate::storage::entity_store::EntityStore;
use crate::storage::replies::Replies;

/// Time for which replies are kept, in milliseconds. Only the type of the entity has the exact one.
pub(crate) const REPLIES_MS: u64 = 24 * 3_600_000;

impl EntityStore {
    /// Returns an action of a record with its arguments, and the change that removes them if they are outside it.
    pub(crate) async fn whole_action(
        &self,
        names: &Names,
        action: &TimerAction,
    ) -> Result<(TimerAction, Option<Change>), StorageError> {
        let found = match action.pending {
            Some(id) => self.storage.get(&id.name(&names.pending())).await?,
            None => None,
        };
        let Some(entry) = found else { return Ok((action.clone(), None)) };
        let work: Pending =
            decode(&entry.value).map_err(|_| StorageError::Damaged(entry.name.clone()))?;
        Ok((work.action, Some(Change::Expunge { name: entry.name, expected: entry.version })))
    }

    /// Returns the change that removes a task from the queue, which kills it. `None` for other actions.
    pub(crate) async fn dequeue(
        &self,
        action: &TimerAction,
    ) -> Result<Option<Change>, StorageError> {
        let Some(id) = action.task_id() else { return Ok(None) };
        let entry = self.storage.get(&entry_name(id)).await?;
        Ok(entry.map(|entry| Change::Expunge { name: entry.name, expected: entry.version }))
    }

    /// Returns the changes that send the [owed posts](owed_posts) of an entity that is deleted.
    pub(crate) fn send_owed_posts(
        &self,
        names: &Names,
        record: &mut Record,
        work: Vec<StoredWork>,
        pending: &[Pending],
    ) -> Vec<Change> {
        let (own, level, mut changes) = (entity_of(&names.record), self.level(), Vec::new());
        // The numbers are between those of the entity's own posts and those of `abandon`.
        let first = (libproc::env::random() as u64 >> 3) | 1 << 62;
        for (number, mut owed) in (first..).zip(owed_posts(own, work, pending.iter())) {
            if let Some(then) = owed.then.as_mut().filter(|then| then.needs_mark(own, level)) {
                then.mark = Some(Box::new(TimerMark::for_reply(record, true)));
            }
            let from = format!("{}/{}", own.0, own.1);
            let post = Post::new(from, owed.message, owed.body.into_vec(), self.now_ms());
            let post = post.followed_by(owed.then).at_level(level);
            changes.push(post.addition((owed.kind, &owed.key), record.epoch, number));
        }
        changes
    }

    /// Gives the caller of a promise its error: adds a reply to `record`, or returns a post. No effect on other
    /// actions.
    pub(crate) fn abandon(
        &self,
        names: &Names,
        record: &mut Record,
        action: TimerAction,
    ) -> Option<Change> {
        let TimerAction { task: Task::Promise { caller }, body, then, trace, .. } = action else {
            return None;
        };
        if let Some((request, message)) = caller {
            let (replies, reply) = (Replies::new(REPLIES_MS, Vec::new()), body.to_vec());
            replies.remember(record, (request, Some(message)), reply, self.now_ms());
        }
        let (then, (kind, key)) = (then?, entity_of(&names.record));
        let post =
            Post::new(format!("{kind}/{key}"), &then.message, then.body_with(&body), self.now_ms());
        let post = Post { mark: then.mark, trace, ..post };
        // The number is beyond those of the entity's own posts.
        let number = libproc::env::random() as u64 | 1 << 63;
        Some(post.at_level(self.level()).addition((then.kind, &then.key), record.epoch, number))
    }
}
