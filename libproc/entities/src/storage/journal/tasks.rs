//! The entries in the [queue of tasks](crate::forms::task), which follow from the record, and the notes about kept
//! files.

use small_code::SortedSet;
use state::{Change, Version};

use super::{Journal, Stored};
use crate::forms::kept::Note;
use crate::forms::post::entity_of;
use crate::forms::record::{encode, set};
use crate::forms::task::entry_name;

impl Journal {
    /// Returns true if the entity has had a task since it started.
    pub(crate) fn has_had_tasks(&self) -> bool {
        self.has_had_tasks
    }

    /// Adds a note about a kept file to the next write.
    pub(crate) fn note_file(&mut self, note: &Note) {
        self.add(note.addition(&self.names, self.epoch(), self.length));
    }

    /// Adds the changes of the queue to a write.
    pub(super) fn write_tasks(&self, stored: &mut Stored, changes: &mut Vec<Change>) {
        let ids: SortedSet<&str> =
            self.record.work.values().filter_map(|it| it.task_id()).collect();
        for (id, expected) in stored.tasks.extract_if(.., |id, _| !ids.contains(id.as_str())) {
            changes.push(Change::Expunge { name: entry_name(&id), expected });
        }
        for id in ids {
            if !stored.tasks.contains_key(id) {
                let version = *stored.tasks.entry(id.to_owned()).or_insert(Version::fresh());
                changes.push(set(
                    &entry_name(id),
                    version,
                    encode(&entity_of(&self.names.record)),
                    None,
                ));
            }
        }
    }
}
