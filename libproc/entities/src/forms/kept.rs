//! Notes about the files that the tasks of an entity have kept. The entity *holds* such a file until it releases the
//! file or is deleted. Performs no I/O.
//!
//! An entity appends notes to `kept/KIND/KEY/` in its own commits, and never reads them. So the number of its files
//! does not slow it down. Earlier releases ignore the notes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use state::{Change, Entry, StorageError, Version};

use crate::forms::record::{Names, RECORDS, decode, encode, set};

/// Beginning of the names of all notes.
pub(crate) const KEPT: &str = "kept/";

/// One note. The texts are the addresses of files.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Note {
    Kept(String),
    /// Cancels one earlier `Kept`. Several tasks can keep equal files.
    Released(String),
    /// Cancels all earlier notes.
    Deleted,
}

impl Note {
    /// Returns the change that stores this note. `epoch` and `number` order the notes of the entity.
    pub(crate) fn addition(&self, entity: &Names, epoch: u64, number: u64) -> Change {
        let name = format!("{}{epoch:016x}-{number:016x}", prefix_of(entity));
        set(&name, Version::fresh(), encode(self), None)
    }
}

/// Returns the beginning of the names of an entity's notes.
pub(crate) fn prefix_of(entity: &Names) -> String {
    entity.record.replacen(RECORDS, KEPT, 1) + "/"
}

/// Finds the held files in notes, which it receives in the order of their names.
#[derive(Default)]
pub(crate) struct Ledger {
    held: BTreeSet<String>,
    /// The current entity, as the beginning of the names of its notes.
    entity: String,
    /// For each file that this entity holds, the removals of the notes that say so.
    open: BTreeMap<String, Vec<Change>>,
    /// Removals of notes that have no effect. Each group must be committed at once, and after the groups before it.
    pub(crate) obsolete: Vec<Vec<Change>>,
}

impl Ledger {
    pub(crate) fn add(
        &mut self,
        Entry { name, version, value }: Entry,
    ) -> Result<(), StorageError> {
        let note = decode(&value).map_err(|_| StorageError::Damaged(name.clone()))?;
        let (entity, _) = name.rsplit_once('/').unwrap_or_default();
        if self.entity != entity {
            self.end_entity();
            entity.clone_into(&mut self.entity);
        }
        let removal = Change::Expunge { name, expected: version };
        match note {
            Note::Kept(address) => self.open.entry(address).or_default().push(removal),
            Note::Released(address) => {
                let cancelled = self.open.get_mut(&address).and_then(Vec::pop);
                self.obsolete.push(cancelled.into_iter().chain([removal]).collect());
            }
            Note::Deleted => {
                let cancelled = std::mem::take(&mut self.open).into_values().flatten();
                self.obsolete.extend(cancelled.chain([removal]).map(|it| vec![it]));
            }
        }
        Ok(())
    }

    fn end_entity(&mut self) {
        let open = std::mem::take(&mut self.open).into_iter();
        self.held.extend(open.filter(|(_, notes)| !notes.is_empty()).map(|(address, _)| address));
    }

    /// Returns the addresses of the held files.
    pub(crate) fn finish(mut self) -> BTreeSet<String> {
        self.end_entity();
        self.held
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng as _, SeedableRng as _};

    use super::*;

    fn read(notes: &BTreeMap<String, Entry>) -> Ledger {
        let mut ledger = Ledger::default();
        notes.values().for_each(|entry| ledger.add(entry.clone()).unwrap());
        ledger
    }

    #[test]
    fn held_files_match_a_model_also_while_obsolete_notes_are_removed() {
        let (mut random, mut notes) = (StdRng::seed_from_u64(1), BTreeMap::new());
        let mut model = BTreeMap::<(&str, String), u32>::new();
        for number in 0..2000 {
            let key = ["a", "a-b", "a0"][random.random_range(0..3)];
            let file = random.random_range(0..4).to_string();
            let count = model.entry((key, file.clone())).or_default();
            let note = match random.random_range(0..10) {
                0..4 => {
                    *count += 1;
                    Note::Kept(file)
                }
                4..9 => {
                    *count = count.saturating_sub(1);
                    Note::Released(file)
                }
                _ => {
                    model.retain(|(owner, _), _| *owner != key);
                    Note::Deleted
                }
            };
            let added = note.addition(&Names::new("job", key), number / 100, number % 100);
            let Change::Set { entry, .. } = added else { panic!("a note is added") };
            notes.insert(entry.name.clone(), entry);
            let obsolete = read(&notes).obsolete;
            for removal in obsolete.iter().take(random.random_range(0..3)).flatten() {
                notes.remove(removal.name()).unwrap();
            }
            let held = model.iter().filter(|(_, count)| **count > 0).map(|((_, file), _)| file);
            assert_eq!(read(&notes).finish(), held.cloned().collect());
        }
        for removal in read(&notes).obsolete.concat() {
            notes.remove(removal.name());
        }
        assert_eq!(notes.len() as u32, model.values().sum::<u32>());
    }
}
