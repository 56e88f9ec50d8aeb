//! The [overflow](crate::forms::overflow) in the journal. Finding, changing and writing an item visit no other items.

use std::collections::{BTreeMap, BTreeSet};

use small_code::{SortedMap, SortedSet};
use state::{Change, Entry, Version};

use super::Journal;
use crate::forms::overflow::{self, Summary};
use crate::forms::post::entity_of;
use crate::forms::record::{Names, encode, set};
use crate::forms::task::entry_name;
use crate::forms::timing::{Timer, is_set_back};
use crate::forms::work::{Amount, StoredWork, WorkKind};

/// Number of items from which reading all of them would cost far more than handling a message.
const COSTLY_ITEMS: usize = 256;

#[derive(Debug, Clone, Default)]
pub(crate) struct Overflow {
    items: SortedMap<String, StoredWork>,
    /// Due times and names of the items with timers.
    timers: SortedSet<(u64, String)>,
    /// Names of the steps and tasks by their ids.
    ids: BTreeMap<String, String>,
    amounts: SortedMap<WorkKind, Amount>,
    /// The timers that were moved for a clock that was set back: when each was set, and its name.
    moved: SortedSet<(u64, String)>,
    /// None of the other timers was set after this time, in milliseconds since 1970. `None`: there are none.
    set_ms: Option<u64>,
    /// The delay of no moved timer begins after this time, in milliseconds since 1970.
    moved_start_ms: u64,
    /// Versions of the variables by the names of their items, including the write in progress.
    versions: SortedMap<String, Version>,
    /// Like `versions`, with the names and versions of the entries in the queue of tasks.
    queued: SortedMap<String, (String, Version)>,
    /// Names of the items that have changed since the last write.
    unwritten: BTreeSet<String>,
    /// The changed items as they were at the [checkpoint](Journal::checkpoint). `None`: there is no checkpoint.
    saved: Option<SortedMap<String, Saved>>,
}

/// The entries for one name in the maps of an [`Overflow`]. `None`: that map had no entry.
#[derive(Debug, Clone)]
struct Saved {
    item: Option<StoredWork>,
    version: Option<Version>,
    queued: Option<(String, Version)>,
}

impl Overflow {
    /// Adds an item that was read from the store. `queued`: its entry in the queue of tasks.
    pub(crate) fn load(
        &mut self,
        name: String,
        work: StoredWork,
        version: Version,
        queued: Option<Entry>,
    ) {
        self.insert(&name, work);
        self.queued.extend(queued.map(|entry| (name.clone(), (entry.name, entry.version))));
        self.versions.insert(name, version);
    }

    pub(super) fn items(&self) -> &SortedMap<String, StoredWork> {
        &self.items
    }

    pub(super) fn by_id(&self, id: &str) -> Option<(&String, &StoredWork)> {
        self.items.get_key_value(self.ids.get(id)?)
    }

    pub(super) fn next_due_ms(&self) -> Option<u64> {
        self.timers.first().map(|(due_ms, _)| *due_ms)
    }

    pub(super) fn due_by(&self, time_ms: u64) -> impl Iterator<Item = (&String, &StoredWork)> {
        let due = self.timers.iter().take_while(move |(due_ms, _)| *due_ms <= time_ms);
        due.map(|(_, name)| (name, &self.items[name]))
    }

    pub(super) fn amount(&self, kind: WorkKind) -> Amount {
        self.amounts.get(&kind).copied().unwrap_or_default()
    }

    pub(super) fn bytes(&self) -> usize {
        self.amounts.values().map(|amount| amount.bytes).sum()
    }

    /// Returns true if the clock may have been set back since a timer was set or last moved.
    pub(super) fn is_ahead_of_clock(&self, now_ms: u64) -> bool {
        self.moved_start_ms > now_ms
            || self.set_ms.is_some_and(|set_ms| is_set_back(set_ms, now_ms))
    }

    /// Returns copies of the items whose due times may have to change because the clock shows this time.
    pub(super) fn affected_by_clock(&self, now_ms: u64) -> Vec<(String, StoredWork)> {
        let copy = |(_, name): &(u64, String)| (name.clone(), self.items[name].clone());
        if self.is_ahead_of_clock(now_ms) {
            return self.timers.iter().map(copy).collect();
        }
        self.moved
            .iter()
            .take_while(|(set_ms, _)| !is_set_back(*set_ms, now_ms))
            .map(copy)
            .collect()
    }

    /// Recomputes `set_ms` and `moved_start_ms`, which do not fall when a timer is removed. Visits all items.
    pub(super) fn refresh_times(&mut self) {
        let timers = self.items.values().filter_map(StoredWork::timer);
        self.set_ms = timers.clone().filter(|it| !it.is_moved()).filter_map(Timer::set_ms).max();
        self.moved_start_ms = timers.filter_map(Timer::moved_start_ms).max().unwrap_or(0);
    }

    /// Returns a copy without the items, and begins to save those that change.
    pub(super) fn checkpoint(&mut self) -> Overflow {
        let Overflow { set_ms, moved_start_ms, .. } = *self;
        let unwritten = self.unwritten.clone();
        self.saved = Some(SortedMap::new());
        unwritten.iter().for_each(|name| self.save(name)); // the next write changes their versions
        Overflow { set_ms, moved_start_ms, unwritten, ..Overflow::default() }
    }

    pub(super) fn release_checkpoint(&mut self) {
        self.saved = None;
    }

    pub(super) fn rolled_back(mut self, checkpoint: Overflow) -> Overflow {
        let saved = self.saved.take().unwrap_or_default();
        for name in saved.keys() {
            self.remove(name);
            self.versions.remove(name);
            self.queued.remove(name);
        }
        for (name, Saved { item, version, queued }) in saved {
            if let Some(work) = item {
                self.insert(&name, work);
            }
            self.versions.extend(version.map(|version| (name.clone(), version)));
            self.queued.extend(queued.map(|entry| (name, entry)));
        }
        let Overflow { set_ms, moved_start_ms, unwritten, .. } = checkpoint;
        Overflow { set_ms, moved_start_ms, unwritten, ..self }
    }

    fn save(&mut self, name: &str) {
        let Some(saved) = &mut self.saved else { return };
        saved.entry(name.to_owned()).or_insert_with(|| Saved {
            item: self.items.get(name).cloned(),
            version: self.versions.get(name).copied(),
            queued: self.queued.get(name).cloned(),
        });
    }

    /// Sets or removes an item, and returns the previous one.
    pub(super) fn swap(&mut self, name: &str, work: Option<StoredWork>) -> Option<StoredWork> {
        self.save(name);
        self.unwritten.insert(name.to_owned());
        let before = self.remove(name);
        if let Some(work) = work {
            self.insert(name, work);
        }
        before
    }

    fn insert(&mut self, name: &str, work: StoredWork) {
        if let Some(timer) = work.timer() {
            self.timers.insert((timer.due_ms, name.to_owned()));
            if let Some((set_ms, start_ms)) = timer.set_ms().zip(timer.moved_start_ms()) {
                self.moved.insert((set_ms, name.to_owned()));
                self.moved_start_ms = self.moved_start_ms.max(start_ms);
            } else {
                self.set_ms = self.set_ms.max(timer.set_ms());
            }
        }
        self.ids.extend(work.id().map(|id| (id.to_owned(), name.to_owned())));
        *self.amounts.entry(work.kind()).or_default() += Amount::of(name, &work);
        self.items.insert(name.to_owned(), work);
    }

    fn remove(&mut self, name: &str) -> Option<StoredWork> {
        let (name, work) = self.items.remove_entry(name)?;
        *self.amounts.entry(work.kind()).or_default() -= Amount::of(&name, &work);
        if let Some(id) = work.id() {
            self.ids.remove(id);
        }
        if let Some(timer) = work.timer() {
            if let Some(set_ms) = timer.set_ms().filter(|_| timer.is_moved()) {
                self.moved.remove(&(set_ms, name.clone()));
            }
            self.timers.remove(&(timer.due_ms, name));
        }
        Some(work)
    }

    fn summary(&self) -> Option<Box<Summary>> {
        let (count, due_ms) = (self.items.len(), self.next_due_ms());
        let set_ms = due_ms.and(self.set_ms.max(self.moved.last().map(|(set_ms, _)| *set_ms)));
        let next = self.timers.first().map(|(_, name)| overflow::digest(name));
        (count > 0).then(|| Box::new(Summary { count, due_ms, set_ms, next }))
    }

    fn write(&mut self, names: &Names, changes: &mut Vec<Change>) {
        let (prefix, (kind, key)) = (names.overflow(), entity_of(&names.record));
        for name in std::mem::take(&mut self.unwritten) {
            let (variable, work) = (overflow::variable(&prefix, &name), self.items.get(&name));
            let task = work.and_then(StoredWork::task_id).map(entry_name);
            if task.as_ref() != self.queued.get(&name).map(|(entry, _)| entry) {
                let before = self.queued.remove(&name);
                changes.extend(before.map(|(name, expected)| Change::Expunge { name, expected }));
                if let Some(task) = task {
                    let version = Version::fresh();
                    changes.push(set(&task, version, encode(&(kind, key, &name)), None));
                    self.queued.insert(name.clone(), (task, version));
                }
            }
            if let Some(work) = work {
                let (version, value) = (Version::fresh(), overflow::value(&name, work));
                changes.push(set(&variable, version, value, self.versions.insert(name, version)));
            } else if let Some(expected) = self.versions.remove(&name) {
                changes.push(Change::Expunge { name: variable, expected });
            }
        }
    }
}

impl Journal {
    /// Adds the overflow that was read from the store. Call it before the first handler.
    pub(crate) fn load_overflow(&mut self, overflow: Overflow) {
        for work in overflow.items.values() {
            self.sequence = self.sequence.max(work.stored_timer().sequence());
            self.has_had_tasks |= work.task_id().is_some();
        }
        // An operator may have dropped the next timer.
        let stored_ms = self.record.overflow.as_ref().and_then(|summary| summary.due_ms);
        self.length += u64::from(stored_ms != overflow.next_due_ms());
        self.overflow = Some(Box::new(overflow));
    }

    /// Returns true if the entity has so much work that it should not stop merely because it is idle.
    pub(crate) fn is_costly_to_open(&self) -> bool {
        self.overflow.as_ref().is_some_and(|overflow| overflow.items.len() >= COSTLY_ITEMS)
    }

    pub(super) fn overflow_mut(&mut self) -> &mut Overflow {
        self.overflow.get_or_insert_default()
    }

    /// Adds the changes of the overflow to a write, and updates its summary.
    pub(super) fn write_overflow(&mut self, changes: &mut Vec<Change>) {
        let Some(overflow) = &mut self.overflow else { return };
        if self.is_deleted {
            for name in Vec::from_iter(overflow.items.keys().cloned()) {
                overflow.swap(&name, None);
            }
        }
        if !overflow.unwritten.is_empty() {
            overflow.write(&self.names, changes);
        }
        self.record.overflow = overflow.summary();
        self.overflow.take_if(|overflow| overflow.items.is_empty() && overflow.saved.is_none());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::forms::level::{Level, SharedLevel};
    use crate::forms::overflow::{OVERFLOW, RECORD_ITEMS_MAX};
    use crate::forms::pending::INLINE_MAX;
    use crate::forms::timer_action::{Task, TimerAction};
    use crate::forms::timing::Delay;
    use crate::forms::work::StepState;
    use crate::storage::erasing::Erase;
    use crate::storage::journal::tests::journal;

    fn task(id: &str) -> Task {
        Task::Command { id: id.to_owned(), on_start: None, hostname: None, watch: None }
    }

    fn step(id: &str) -> Task {
        Task::Step { idempotency_key: id.to_owned(), worker: None }
    }

    fn add(journal: &mut Journal, name: &str, task: Task) {
        let action = TimerAction::new(task, "Run".to_owned(), vec![0; 100], None);
        journal.set_action(name, Some((action, Delay::new(900_000, 5000))));
    }

    fn write(journal: &mut Journal) -> Arc<[Change]> {
        let write = journal.write(|| None).unwrap();
        journal.written(&write);
        write.changes
    }

    fn filled(count: usize, kind: fn(&str) -> Task) -> Journal {
        let mut journal = journal();
        for name in (0..count).map(|number| format!("{number:05}")) {
            add(&mut journal, &name, kind(&name));
        }
        write(&mut journal);
        journal
    }

    fn written_bytes(journal: &mut Journal) -> usize {
        let bytes = |change: &Change| match change {
            Change::Set { entry, .. } => entry.name.len() + entry.value.len(),
            other => other.name().len(),
        };
        write(journal).iter().map(bytes).sum()
    }

    #[test]
    fn written_bytes_of_an_item_do_not_depend_on_the_number_of_items() {
        for kind in [task, step] {
            let [few, many] = [1000, 10_000].map(|count| {
                let mut journal = filled(count, kind);
                add(&mut journal, "new", kind("new"));
                let added = written_bytes(&mut journal);
                let since = journal.new_untimed(900_000);
                journal.set_step_state("new", StepState::Queued { since, attempts: 0 });
                journal.set_work("00500", None);
                added + written_bytes(&mut journal)
            });
            assert!(few == many && many < 20_000, "{few} and {many} bytes");
        }
    }

    #[test]
    fn level_three_has_no_overflow() {
        let mut journal = filled(RECORD_ITEMS_MAX, task);
        journal.set_level(Arc::new(SharedLevel::new(Level::Three)));
        add(&mut journal, "new", task("new"));
        assert!(write(&mut journal).iter().all(|change| !change.name().starts_with(OVERFLOW)));
    }

    #[test]
    fn storage_with_small_commits_has_no_overflow() {
        let mut journal = filled(RECORD_ITEMS_MAX, task);
        journal.set_limits_commits(true);
        add(&mut journal, "new", task("new"));
        assert!(write(&mut journal).iter().all(|change| !change.name().starts_with(OVERFLOW)));
    }

    #[test]
    fn replaced_task_leaves_the_queue() {
        let mut journal = filled(40, task);
        add(&mut journal, "00039", task("new"));
        let changes = write(&mut journal);
        let queue = changes.iter().filter(|change| change.name().starts_with("tasks/"));
        let queue =
            Vec::from_iter(queue.map(|change| (change.name(), change.expected().is_none())));
        assert_eq!(queue, [("tasks/00039", false), ("tasks/new", true)]);
        assert!(journal.work_by_id("00039").is_none() && journal.work_by_id("new").is_some());
    }

    #[test]
    fn undone_items_return_to_their_places() {
        let mut journal = filled(40, step);
        let contents = |journal: &Journal| {
            let Overflow { items, timers, ids, amounts, .. } =
                journal.overflow.as_deref().unwrap().clone();
            (journal.record.clone(), items, timers, ids, amounts)
        };
        let before = contents(&journal);
        for name in ["00000", "00039", "new"] {
            journal.set_work(name, None);
            add(&mut journal, name, step(&format!("second {name}")));
        }
        journal.undo(true);
        assert_eq!(contents(&journal), before);
    }

    /// Adds a task whose arguments are pending work.
    fn add_large(journal: &mut Journal, name: &str) {
        let id = journal.length().to_string();
        let action = TimerAction::new(task(&id), "Run".to_owned(), vec![0; INLINE_MAX + 1], None);
        journal.set_action(name, Some((action, Delay::new(950_000, 5000))));
    }

    #[test]
    fn refused_write_restores_all_work_and_its_versions() {
        let changes: [fn(&mut Journal); 7] = [
            |journal| add_large(journal, "new"),
            |journal| add_large(journal, "stored"),
            |journal| journal.set_work("unwritten", None),
            |journal| journal.set_work("00039", None),
            |journal| _ = journal.follow_clock(100_000, None),
            |journal| journal.delete(Erase::Reads, 0),
            |journal| journal.undo(true),
        ];
        let contents = |it: &Journal| format!("{:?}", (&it.record, &it.overflow, &it.pending));
        let mut journal = filled(40, step);
        add_large(&mut journal, "stored");
        write(&mut journal);
        add_large(&mut journal, "unwritten");
        journal.set_work("00038", None);
        journal.begin();
        let before = contents(&journal);
        for first in 0..changes.len() {
            for second in 0..changes.len() {
                let checkpoint = journal.checkpoint();
                changes[first](&mut journal);
                changes[second](&mut journal);
                journal.write(|| None).unwrap();
                journal.roll_back(checkpoint);
                assert!(contents(&journal) == before, "changes {first} and {second}");
            }
        }
    }

    #[test]
    fn checkpoint_copies_only_the_items_that_change() {
        let mut journal = filled(100, task);
        add_large(&mut journal, "large");
        write(&mut journal);
        let mut checkpoint = journal.checkpoint();
        assert!(checkpoint.overflow_mut().items.is_empty() && checkpoint.pending.bytes() == 0);
        journal.set_work("00099", None);
        write(&mut journal);
        assert_eq!(journal.overflow_mut().saved.as_ref().unwrap().len(), 1);
        journal.release_checkpoint();
        journal.set_work("00098", None);
        assert!(journal.overflow_mut().saved.is_none());
    }

    #[test]
    fn timers_follow_the_clock_back_and_forth() {
        let mut journal = filled(40, step);
        for (now_ms, due_ms) in [(100_000, 105_000), (50_000, 55_000), (901_000, 905_000)] {
            assert!(journal.follow_clock(now_ms, None));
            write(&mut journal);
            assert_eq!([due_ms - 1, due_ms].map(|ms| journal.due_timers(ms).len()), [0, 40]);
            assert_eq!(journal.record.overflow.as_ref().unwrap().due_ms, Some(due_ms));
            assert_eq!(journal.record.overflow.as_ref().unwrap().set_ms, Some(900_000));
            assert_eq!(journal.overflow_mut().affected_by_clock(now_ms + 1), []);
        }
    }

    #[test]
    fn step_that_changes_its_state_is_not_removed() {
        let mut journal = filled(40, step);
        journal.set_work("00000", None);
        add(&mut journal, "00039", step("new"));
        let since = journal.new_untimed(900_000);
        journal.set_step_state("00038", StepState::Queued { since, attempts: 0 });
        assert_eq!(Vec::from_iter(journal.removed_ids()), ["00000", "00039"]);
    }
}
