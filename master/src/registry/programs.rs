//! Keys of deployed programs. Each is a record of its own, which earlier versions ignore and keep.

use api::programs::ProgramKey;
use serde::{Deserialize, Serialize};
use small_code::SortedMap;
use types::Role;

use super::{Edit, Record, RegistryError};

/// Prefix of the names of programs.
pub(super) const PROGRAMS: &str = "programs/";

/// Maximum number of programs. Bounds the size of the registry to a few MiB more.
const PROGRAMS_MAX: usize = 10_000;

/// Record of a program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProgramRecord {
    pub(crate) role: Role,
    pub(crate) name: String,
    /// User whose tasks receive the key.
    pub(crate) user: String,
    pub(crate) key: ProgramKey,
}

/// The programs, by the names of their records.
#[derive(Debug, Default)]
pub(crate) struct Programs(SortedMap<String, ProgramRecord>);

impl Programs {
    pub(crate) fn get(&self, role: &Role, name: &str) -> Option<&ProgramRecord> {
        let found = self.0.get(&record_name(role, name));
        found.filter(|program| program.role == *role)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &ProgramRecord> {
        self.0.values()
    }

    /// Adds a stored program.
    pub(super) fn restore(&mut self, program: ProgramRecord) {
        let name = record_name(&program.role, &program.name);
        self.0.insert(name, program);
    }

    /// Adds a program. An existing one keeps its key and its user.
    pub(super) fn add(
        &mut self,
        program: ProgramRecord,
        edits: &mut Vec<Edit>,
    ) -> Result<(), RegistryError> {
        let name = record_name(&program.role, &program.name);
        if self.0.contains_key(&name) {
            return Ok(());
        }
        if self.0.len() >= PROGRAMS_MAX {
            return Err(RegistryError::TooManyPrograms(PROGRAMS_MAX));
        }
        super::fits(&program)?;
        self.0.insert(name.clone(), program.clone());
        let record = Some(Record::Program(program));
        edits.push(Edit { name, record });
        Ok(())
    }

    pub(super) fn remove(&mut self, role: &Role, name: &str, edits: &mut Vec<Edit>) {
        let removed = self.0.remove_entry(&record_name(role, name));
        edits.extend(removed.map(|(name, _)| Edit { name, record: None }));
    }
}

/// Returns the name of a record. It is unique, because the name of a program contains no `/`.
fn record_name(role: &Role, name: &str) -> String {
    format!("{PROGRAMS}{role}/{name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn program(number: usize, key: u8) -> ProgramRecord {
        ProgramRecord {
            role: Role::any(),
            name: number.to_string(),
            user: "nobody".to_owned(),
            key: ProgramKey::new([key; 32]),
        }
    }

    #[test]
    fn full_registry_refuses_only_new_programs() {
        let (mut programs, mut edits) = (Programs::default(), Vec::new());
        for number in 0..PROGRAMS_MAX {
            programs.restore(program(number, 1));
        }
        let refused = programs.add(program(PROGRAMS_MAX, 1), &mut edits);
        assert_eq!(refused, Err(RegistryError::TooManyPrograms(10_000)));
        assert_eq!(programs.add(program(7, 2), &mut edits), Ok(()));
        assert_eq!(programs.get(&Role::any(), "7"), Some(&program(7, 1)));
        assert_eq!(edits, []);
        programs.remove(&Role::any(), "7", &mut edits);
        assert_eq!(programs.add(program(PROGRAMS_MAX, 1), &mut edits), Ok(()));
    }
}
