//! Limits what the files of a project expand to. Variables, ranges of ports and includes can multiply a small file.

use std::cell::Cell;

/// Maximum size after the expansion, in MiB.
const MIB_MAX: usize = 64;

/// Counts the bytes of a project, or of a file with variables.
#[derive(Debug, Default)]
pub(super) struct Budget(Cell<usize>);

impl Budget {
    /// # Errors
    /// The limit is exceeded, now or before.
    pub(super) fn spend(&self, bytes: usize) -> Result<(), String> {
        self.0.set(self.0.get().saturating_add(bytes));
        match self.0.get() <= MIB_MAX << 20 {
            true => Ok(()),
            false => Err(format!(
                "variables, ranges of ports and included files expand to more than {MIB_MAX} MiB: use fewer of them"
            )),
        }
    }

    /// Looks up a variable, and counts its value. Beyond the limit, each is empty, and [`spend`](Budget::spend) fails.
    pub(super) fn value(&self, look_up: impl FnOnce() -> Option<String>) -> Option<String> {
        if self.spend(0).is_err() {
            return Some(String::new());
        }
        look_up().inspect(|value| drop(self.spend(value.len())))
    }
}
