//! The [work outside the record](crate::forms::pending) in the journal.

use std::collections::BTreeSet;
use std::sync::Arc;

use small_code::{SortedMap, SortedSet};
use state::{Change, Version};

use super::Journal;
use crate::forms::level::Level;
use crate::forms::owed::{OwedPost, owed_posts};
use crate::forms::pending::{Pending, PendingId};
use crate::forms::post::entity_of;
use crate::forms::record::{encode, set};
use crate::forms::timer_action::TimerAction;
use crate::forms::timing::Delay;
use crate::forms::work::{Amount, StoredWork};

#[derive(Debug, Clone)]
struct Item {
    work: Arc<Pending>,
    /// `None`: no write has included it yet.
    version: Option<Version>,
}

impl Item {
    /// Returns the count and the bytes that this item adds to [`PendingWork::disconnect_posts`].
    fn disconnect_amount(&self) -> Amount {
        let Pending { action, on_disconnect } = &*self.work;
        match on_disconnect.is_some() || action.follows_disconnect {
            true => Amount { count: usize::from(on_disconnect.is_some()), bytes: action.size() },
            false => Amount::default(),
        }
    }

    /// Returns the name of a disconnect post, if it has one.
    fn name(&self) -> Option<String> {
        self.work.on_disconnect.as_ref()?.name.clone()
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct PendingWork {
    items: SortedMap<PendingId, Item>,
    /// The changes since the last write, in their order, each with the removed item. `None`: it was added.
    changes: Vec<(PendingId, Option<Item>)>,
    /// Size of all items in bytes.
    bytes: usize,
    /// The disconnect posts of subscribers. The bytes include the large arguments of those in their grace period.
    disconnect_posts: Amount,
    /// The disconnect posts that have names, sorted by name.
    named: SortedSet<(String, PendingId)>,
    /// Sequences of the timers that this instance has made from disconnect posts below level 4, where the store cannot
    /// record that. May include timers that have ended.
    released: SortedSet<u64>,
    /// The changed items as they were at the [checkpoint](Journal::checkpoint). `None`: there is no checkpoint.
    saved: Option<SortedMap<PendingId, Option<Item>>>,
}

impl PendingWork {
    /// Returns a copy without the items, and begins to save those that change.
    pub(super) fn checkpoint(&mut self) -> PendingWork {
        let (changes, released) = (self.changes.clone(), self.released.clone());
        self.saved = Some(SortedMap::new());
        changes.iter().for_each(|(id, _)| self.save(*id)); // the next write changes their versions
        PendingWork { changes, released, ..PendingWork::default() }
    }

    pub(super) fn release_checkpoint(&mut self) {
        self.saved = None;
    }

    pub(super) fn rolled_back(mut self, checkpoint: PendingWork) -> PendingWork {
        for (id, item) in self.saved.take().unwrap_or_default() {
            self.take(id);
            if let Some(item) = item {
                self.insert(id, item);
            }
        }
        PendingWork { changes: checkpoint.changes, released: checkpoint.released, ..self }
    }

    fn save(&mut self, id: PendingId) {
        if let Some(saved) = &mut self.saved {
            saved.entry(id).or_insert_with(|| self.items.get(&id).cloned());
        }
    }

    fn insert(&mut self, id: PendingId, item: Item) {
        self.save(id);
        self.bytes += item.work.action.size();
        self.disconnect_posts += item.disconnect_amount();
        self.named.extend(item.name().map(|name| (name, id)));
        self.items.insert(id, item);
    }

    fn take(&mut self, id: PendingId) -> Option<Item> {
        self.save(id);
        let item = self.items.remove(&id)?;
        self.bytes -= item.work.action.size();
        self.disconnect_posts -= item.disconnect_amount();
        if let Some(name) = item.name() {
            self.named.remove(&(name, id));
        }
        Some(item)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn change_count(&self) -> usize {
        self.changes.len()
    }

    /// Keeps only the first `count` changes.
    pub(super) fn undo(&mut self, count: usize) {
        while self.changes.len() > count {
            match self.changes.pop() {
                Some((id, Some(removed))) => self.insert(id, removed),
                Some((id, None)) => drop(self.take(id)),
                None => {}
            }
        }
    }
}

impl Journal {
    /// Adds work that was read from the store. Call it before the first handler.
    pub(crate) fn load_pending(&mut self, id: PendingId, version: Version, work: Pending) {
        self.pending.insert(id, Item { work: Arc::new(work), version: Some(version) });
    }

    pub(super) fn next_pending_id(&self) -> PendingId {
        PendingId(self.epoch(), self.length)
    }

    pub(crate) fn add_pending(&mut self, work: Pending) -> PendingId {
        let id = self.next_pending_id();
        self.length += 1;
        self.unwritten_bytes += work.action.size();
        self.pending.insert(id, Item { work: Arc::new(work), version: None });
        self.pending.changes.push((id, None));
        id
    }

    /// Returns `None` if the work was already removed.
    pub(crate) fn remove_pending(&mut self, id: PendingId) -> Option<Arc<Pending>> {
        let item = self.pending.take(id)?;
        self.length += 1;
        self.pending.changes.push((id, Some(item.clone())));
        Some(item.work)
    }

    pub(super) fn pending_work(&self, id: PendingId) -> Option<&Pending> {
        self.pending.items.get(&id).map(|item| &*item.work)
    }

    /// Returns the size of the work outside the record in bytes, without that of the timers with these names and of
    /// [`pending_disconnect_posts`](Journal::pending_disconnect_posts).
    pub(crate) fn pending_bytes(&self, without: &BTreeSet<String>) -> usize {
        let work_of = |name: &String| self.pending_work(self.work(name)?.pending()?);
        let removed =
            without.iter().filter_map(work_of).filter(|work| !work.action.follows_disconnect);
        let removed: usize = removed.map(|work| work.action.size()).sum();
        self.pending.bytes - self.pending_disconnect_posts().bytes - removed
    }

    /// Returns the part of this work that counts toward the limit for disconnect posts, which begins with level 4.
    pub(super) fn pending_disconnect_posts(&self) -> Amount {
        if self.level.get() >= Level::Four {
            self.pending.disconnect_posts
        } else {
            Amount::default()
        }
    }

    pub(crate) fn has_disconnect_posts(&self) -> bool {
        self.pending.disconnect_posts.count > 0
    }

    /// Returns the disconnect posts in the order of their creation.
    pub(crate) fn disconnect_posts(&self) -> Vec<PendingId> {
        let items = self.pending.items.iter();
        items.filter(|(_, item)| item.work.on_disconnect.is_some()).map(|(id, _)| *id).collect()
    }

    /// Returns the first disconnect post whose timer would have this name.
    pub(crate) fn disconnect_post_named(&self, name: &str) -> Option<PendingId> {
        let (found, id) = self.pending.named.range((name.to_owned(), PendingId(0, 0))..).next()?;
        (found == name).then_some(*id)
    }

    /// Sets the timer for the disconnect post of a subscriber that has left. Call it between handlers.
    pub(crate) fn set_released_timer(&mut self, name: &str, action: TimerAction, delay: Delay) {
        let follows_disconnect = self.level.get() >= Level::Four;
        self.set_action(name, Some((TimerAction { follows_disconnect, ..action }, delay)));
        if !follows_disconnect {
            let released = &mut self.pending.released;
            released.insert(self.sequence);
            if released.len() > 2 * self.record.work.len() {
                let current = self.record.work.values().map(|work| work.stored_timer().sequence());
                *released = current.filter(|sequence| released.contains(sequence)).collect();
            }
        }
    }

    /// Returns true for a disconnect post whose subscriber has left.
    pub(crate) fn is_released(&self, work: &StoredWork) -> bool {
        work.follows_disconnect() || self.pending.released.contains(&work.stored_timer().sequence())
    }

    /// See [`owed_posts`].
    pub(crate) fn owed_posts(&self) -> Vec<OwedPost> {
        let overflow = self.overflow.iter().flat_map(|overflow| overflow.items());
        let in_grace =
            self.record.work.iter().chain(overflow).filter(|(_, work)| self.is_released(work));
        let work = in_grace.filter_map(|(name, _)| self.whole_work(name)).collect();
        let pending = self.pending.items.values().map(|item| &*item.work);
        owed_posts(entity_of(&self.names.record), work, pending)
    }

    /// Removes the disconnect posts whose timers would have this name.
    pub(crate) fn cancel_disconnect_posts(&mut self, name: &str) {
        while self.has_disconnect_posts()
            && let Some(id) = self.disconnect_post_named(name)
        {
            self.remove_pending(id);
        }
    }

    /// Adds the changes of this work to a write.
    pub(super) fn write_pending(&mut self, changes: &mut Vec<Change>) {
        if self.is_deleted {
            for id in Vec::from_iter(self.pending.items.keys().copied()) {
                let item = self.pending.take(id);
                self.pending.changes.push((id, item));
            }
        }
        for (id, removed) in std::mem::take(&mut self.pending.changes) {
            let name = id.name(&self.names.pending());
            match (removed, self.pending.items.get_mut(&id)) {
                (Some(Item { version: Some(expected), .. }), _) => {
                    changes.push(Change::Expunge { name, expected });
                }
                (None, Some(item)) => {
                    let version = *item.version.insert(Version::fresh());
                    changes.push(set(&name, version, encode(&*item.work), None));
                }
                (Some(_), _) | (None, None) => {} // it was added and removed between two writes
            }
        }
    }
}
