//! Lists the work that waits or has failed, and retries or discards it. Needs neither hosts nor the types of the
//! entities.

mod timers;

use std::time::Duration;

use small_code::{SortIndirect as _, SortedSet};
use state::{Change, Entry, StorageError};

use crate::forms::key::{escape, unescape};
use crate::forms::order::Order;
use crate::forms::post::{self, FAILED, Post, StoredPost, WORK};
use crate::forms::record::{self, Names, RECORDS, decode};
use crate::forms::timer_action::TimerAction;
use crate::forms::work::{StoredWork, WorkKind};
use crate::host::store::Store;
use crate::node::joining::try_join_all;
use crate::storage::entity_store::EntityStore;
use crate::storage::stuck::{Noted, STUCK, Work};
use crate::storage::timer_index;

/// Age from which work is listed although it has not failed. Younger work is usually in progress.
const LATE: Duration = Duration::from_secs(10);
/// Number of names that are listed at once.
const PAGE: usize = 256;
/// Maximum number of outdated notes that a listing skips, in addition to one for each requested row. Hosts remove them.
const OUTDATED_MAX: usize = 4 * PAGE;

/// Work of an entity that is late or has failed. Returned by [`Store::waiting`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Waiting {
    /// Kind of the entity.
    pub kind: String,
    /// Key of the entity.
    pub key: String,
    /// Type of the work.
    pub what: Work,
    /// Name of the message, the step or the timer. Empty for a start.
    pub name: String,
    /// Sender of a post, as `KIND/KEY`. `None` for other work.
    pub from: Option<String>,
    /// Time since the work was posted, became due or first failed. `None`: an earlier release has posted it, or it
    /// is a pending timer.
    pub age: Option<Duration>,
    /// Number of recorded attempts. Those of a post are recorded if it fails, or after its host has ended.
    pub attempts: u32,
    /// Reason of the last failure. `None`: the work is only late.
    pub error: Option<String>,
    /// True for a failed post that its entity has cancelled or replaced since. A retry only deletes it.
    pub is_cancelled: bool,
    /// Name of the timer in the record. `None`: the work has none.
    timer: Option<String>,
    /// Removes the post or the note. `None`: the work has neither.
    removal: Option<Change>,
    /// `None`: the work is not a post, or has the format of a later release.
    stored: Option<StoredPost>,
    /// Set for a timer or a step that is listed because of its method.
    pending: Option<TimerAction>,
}

impl Waiting {
    /// Returns a text that tells this work from the other work of its entity. It is the same in each listing.
    pub fn id(&self) -> &str {
        self.timer.as_deref().or(self.removal.as_ref().map(Change::name)).unwrap_or_default()
    }

    /// Returns true if the work was set aside or pauses, so that [`Store::retry`] applies. Hosts attempt other work by
    /// themselves.
    pub fn can_retry(&self) -> bool {
        match self.what {
            Work::FailedPost => self.stored.is_some(),
            Work::Timer | Work::Step => self.removal.is_some(),
            _ => false,
        }
    }

    fn new((kind, key): (&str, &str), what: Work, name: String) -> Waiting {
        Waiting {
            kind: kind.to_owned(),
            key: unescape(key),
            what,
            name,
            from: None,
            age: None,
            attempts: 0,
            error: None,
            is_cancelled: false,
            timer: None,
            removal: None,
            stored: None,
            pending: None,
        }
    }

    fn of_work(entity: (&str, &str), name: &str, work: &StoredWork) -> Waiting {
        let what = match work.kind() {
            WorkKind::Step => Work::Step,
            WorkKind::Reminder
            | WorkKind::Timer
            | WorkKind::Promise
            | WorkKind::Task
            | WorkKind::DisconnectPost => Work::Timer,
        };
        let shown = work.call().map_or(name, |call| &call.message);
        Waiting {
            attempts: work.attempts().unwrap_or(0),
            timer: Some(name.to_owned()),
            ..Waiting::new(entity, what, shown.to_owned())
        }
    }

    fn of_post(entry: &Entry, now_ms: u64) -> Waiting {
        let what = if entry.name.starts_with(FAILED) { Work::FailedPost } else { Work::Post };
        let mut row = Waiting::new(post::entity_of(&entry.name), what, String::new());
        row.removal = Some(Change::Expunge { name: entry.name.clone(), expected: entry.version });
        row.stored = StoredPost::of(entry);
        match decode::<Post>(&entry.value) {
            Ok(post) => {
                row.age = (post.posted_ms > 0).then(|| age(post.posted_ms, now_ms));
                row.attempts = post.attempts.max(u32::from(post.error.is_some()));
                row.from = Some(unescape(&post.from));
                (row.name, row.error) = (post.message, post.error);
            }
            Err(error) => row.error = Some(format!("the stored post cannot be read: {error}")),
        }
        row
    }

    fn of_note(variable: &str, Noted { stuck, removal, .. }: Noted, now_ms: u64) -> Waiting {
        let name = if stuck.step.is_empty() { stuck.name.clone() } else { stuck.step };
        Waiting {
            timer: matches!(stuck.what, Work::Timer | Work::Step).then_some(stuck.name),
            age: Some(age(stuck.since_ms, now_ms)),
            attempts: stuck.attempts,
            error: Some(stuck.error),
            removal: Some(removal),
            ..Waiting::new(post::entity_of(variable), stuck.what, name)
        }
    }
}

fn age(since_ms: u64, now_ms: u64) -> Duration {
    Duration::from_millis(now_ms.saturating_sub(since_ms))
}

impl EntityStore {
    /// Returns true for the post of a timer that was cancelled after it had failed.
    async fn is_cancelled(&self, stored: &StoredPost) -> Result<bool, StorageError> {
        let Some(mark) = &stored.post.mark else { return Ok(false) };
        let (kind, key) = post::entity_of(&stored.name);
        let record = record::read(self.storage.get(&Names::record(kind, key)).await?);
        Ok(record.is_ok_and(|record| mark.is_cancelled(&record)))
    }

    /// Reads the row of a post or a note. `None`: it is not listed.
    async fn row(&self, variable: &str) -> Result<Option<Waiting>, StorageError> {
        if variable.starts_with(STUCK) {
            let noted = self.stuck(variable).await?.filter(|noted| noted.is_current);
            return Ok(noted.map(|noted| Waiting::of_note(variable, noted, self.now_ms())));
        }
        let entry = self.storage.get(variable).await?;
        let mut row = entry.map(|entry| Waiting::of_post(&entry, self.now_ms()));
        if let Some(Waiting { stored: Some(stored), error: Some(error), is_cancelled, .. }) =
            &mut row
            && self.is_cancelled(stored).await?
        {
            *is_cancelled = true;
            error.push_str(" (cancelled or replaced since then, so a retry only deletes it)");
        }
        Ok(row.filter(|row| row.error.is_some() || row.age.is_none_or(|age| age >= LATE)))
    }

    /// Returns up to `most` rows of the variables with this prefix.
    async fn rows(&self, prefix: &str, most: usize) -> Result<Vec<Waiting>, StorageError> {
        let (mut rows, mut after, mut outdated) = (Vec::new(), String::new(), 0);
        loop {
            let mut names = self.storage.names_after(prefix, &after, PAGE).await?;
            let mut next = names.get(PAGE - 1).cloned();
            if prefix.starts_with(WORK) {
                // Only the first post of each sender.
                next = next.map(|last| match post::is_post(&last) {
                    true => post::after_sender(&last),
                    false => last,
                });
                names.retain(|name| post::is_post(name));
                names.dedup_by(|a, b| post::sender_of(a) == post::sender_of(b));
            }
            let page = try_join_all(names.iter().map(|name| self.row(name))).await?;
            if prefix.starts_with(STUCK) {
                outdated += page.iter().filter(|row| row.is_none()).count();
            }
            rows.extend(page.into_iter().flatten());
            rows.truncate(most);
            match next.filter(|_| rows.len() < most && outdated < most.saturating_add(OUTDATED_MAX))
            {
                Some(next) => after = next,
                None => return Ok(rows),
            }
        }
    }

    /// Returns the timers of an entity that are late. See [`listed_work`](EntityStore::listed_work) for `most`.
    async fn late_timers(
        &self,
        kind: &str,
        key: &str,
        most: usize,
    ) -> Result<Vec<Waiting>, StorageError> {
        let record = record::read(self.storage.get(&Names::record(kind, key)).await?)?;
        let row = |(name, work): (&String, &StoredWork)| {
            let age = Some(age(work.due_ms()?, self.now_ms()));
            (age >= Some(LATE))
                .then(|| Waiting { age, ..Waiting::of_work((kind, key), name, work) })
        };
        if record.next_due_ms().is_none_or(|due_ms| age(due_ms, self.now_ms()) < LATE) {
            return Ok(Vec::new());
        }
        let listed = self.listed_work(&Names::new(kind, key), &record, most).await?;
        Ok(listed.iter().filter_map(row).collect())
    }

    /// Lists the work of the entities whose `KIND/KEY/` begins with `scope`. `reminded` are those among them that may
    /// have a late timer.
    async fn waiting(
        &self,
        scope: &str,
        with_timers: &[(String, String)],
        most: usize,
    ) -> Result<Vec<Waiting>, StorageError> {
        let prefixes = [STUCK, FAILED, WORK].map(|prefix| format!("{prefix}{scope}"));
        let listed = try_join_all(prefixes.iter().map(|prefix| self.rows(prefix, most))).await?;
        let mut rows: Vec<Waiting> = listed.into_iter().flatten().collect();
        let name = |row: &Waiting| (row.kind.clone(), row.key.clone(), row.timer.clone());
        let noted: SortedSet<_> = rows.iter().filter(|it| it.from.is_none()).map(name).collect();
        for page in with_timers.chunks(PAGE) {
            let late = page.iter().map(|(kind, key)| self.late_timers(kind, key, most));
            let late = try_join_all(late).await?.into_iter().flatten();
            rows.extend(late.filter(|row| !noted.contains(&name(row))));
        }
        rows.sort_indirect_by_key(|row| std::cmp::Reverse((row.error.is_some(), row.age)));
        rows.truncate(most);
        Ok(rows)
    }
}

/// # Waiting work
/// Inspect and resolve posts, timers and starts that are late or have failed.
impl Store {
    /// Returns up to `most` items of work that have failed, or are at least ten seconds late: failures first, and then
    /// the oldest first. Of the posts that wait between two entities, only the first one is returned. If an entity has
    /// more than `most` timers, steps and tasks, late ones other than the oldest may be missing.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    pub async fn waiting(&self, most: usize) -> Result<Vec<Waiting>, StorageError> {
        let (store, mut with_timers) = (self.entity_store(), Vec::new());
        let late_ms = store.now_ms().saturating_sub(LATE.as_millis() as u64);
        for kind in self.kinds().await? {
            let keys = timer_index::due_by(&*store.storage, &kind, late_ms, most).await?;
            with_timers.extend(keys.into_iter().map(|key| (kind.clone(), key)));
        }
        store.waiting("", &with_timers, most).await
    }

    /// Returns the time until a post or a timer is due. `None`: there is none. Reads the whole store, so it is for
    /// tests.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    #[doc(hidden)]
    pub async fn next_work(&self) -> Result<Option<Duration>, StorageError> {
        let store = self.entity_store();
        let due_ms = |entry: Entry| match entry.name.starts_with(RECORDS) {
            true => record::read(Some(entry)).ok()?.next_due_ms(),
            false => (entry.name.starts_with(WORK) && post::is_post(&entry.name)).then_some(0),
        };
        let first = store.storage.entries().await?.into_iter().filter_map(due_ms).min();
        Ok(first.map(|due_ms| age(store.now_ms(), due_ms)))
    }

    /// Like [`waiting`](Store::waiting), for one entity.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be read.
    pub async fn waiting_for(
        &self,
        kind: &str,
        key: &str,
        most: usize,
    ) -> Result<Vec<Waiting>, StorageError> {
        let entity = [(kind.to_owned(), escape(key).into_owned())];
        self.entity_store().waiting(&format!("{kind}/{}/", entity[0].1), &entity, most).await
    }

    /// Returns up to `most` failed posts to the entity with this kind and key, or to all entities.
    #[doc(hidden)]
    pub async fn waiting_failed_posts(
        &self,
        receiver: Option<(&str, &str)>,
        most: usize,
    ) -> Result<Vec<Waiting>, StorageError> {
        let scope = receiver.map(|(kind, key)| format!("{kind}/{}/", escape(key)));
        self.entity_store().rows(&format!("{FAILED}{}", scope.unwrap_or_default()), most).await
    }

    /// Retries a failed post, or ends the pause of a timer that has failed. The entity runs it within seconds,
    /// unless it has cancelled or replaced the timer.
    /// Returns false if the work has changed since it was listed, or [cannot be retried](Waiting::can_retry).
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be written. Calling this again is safe.
    pub async fn retry(&self, work: &Waiting) -> Result<bool, StorageError> {
        let now_ms = self.entity_store().now_ms();
        let changes = match &work.stored {
            _ if !work.can_retry() => return Ok(false),
            Some(post) => post.retried(now_ms).into(),
            None => order(work, Order::Retry, now_ms),
        };
        self.entity_store().storage.commit(changes).await
    }

    /// Deletes a post, or lets an entity delete its timer within seconds. A start is no longer listed or attempted
    /// until the entity is needed again. Returns false if the work has changed since it was listed.
    ///
    /// # Errors
    /// [`StorageError`] if the store cannot be written. Calling this again is safe.
    pub async fn discard(&self, work: &Waiting) -> Result<bool, StorageError> {
        if work.pending.is_some() {
            return self.entity_store().drop_timer(work).await;
        }
        let changes = match work.what {
            Work::Timer | Work::Step => order(work, Order::Discard, self.entity_store().now_ms()),
            _ => work.removal.iter().cloned().collect(),
        };
        self.entity_store().storage.commit(changes).await
    }
}

/// Returns the changes that post an order about a timer, and remove its note.
fn order(work: &Waiting, order: Order, now_ms: u64) -> Vec<Change> {
    let receiver = (&*work.kind, &*escape(&work.key));
    let name = work.timer.as_deref().unwrap_or_default();
    work.removal.iter().cloned().chain([order.addition(receiver, name, now_ms)]).collect()
}
