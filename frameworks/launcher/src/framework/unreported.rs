//! Remembers the tasks with `at_most_once` that were launched, and that their program still had as waiting when it was
//! removed or its tasks were turned off. Nothing else shows that they have started, so their ids outlast the launcher.
//! The next launcher reports them as lost.

use std::sync::Arc;

use durable::tasks::exchange::{Added, key};
use durable::tasks::{Exit, Task};
use sdk::{Calls, Kept};
use serde::{Deserialize, Serialize};

use super::{Known, Launcher, Stage};

const PREFIX: &str = "unreported/";
/// The latest format of [`Unreported`].
const FORMAT: u32 = 1;

/// The stored form. It has no data of the task, because the program may have been deleted.
#[derive(Serialize, Deserialize)]
struct Unreported {
    id: String,
}

fn name(id: &str) -> String {
    [PREFIX, key(id)].concat()
}

/// Returns true if this variable of a launcher's state must be kept after the launcher has ended.
pub(crate) fn outlasts_launcher(variable: &str) -> bool {
    variable.contains(PREFIX)
}

impl Launcher {
    pub(super) fn restore_unreported(&mut self, kept: &mut Kept) -> Result<(), state::Error> {
        let all = kept.take_all_up_to::<Unreported, FORMAT>(PREFIX)?;
        self.unreported.extend(all.into_iter().map(|(_, task)| task.id));
        Ok(())
    }

    /// Called before all tasks are forgotten without an order.
    pub(super) fn store_unreported(&mut self, calls: &mut Calls) {
        let could_repeat = |known: &&Known| {
            known.added.task.at_most_once && known.confirmed == 0 && !self.is_unlaunched(known)
        };
        let tasks = self.tasks.values().filter(could_repeat);
        for id in Vec::from_iter(tasks.map(|known| known.added.id.clone())) {
            if self.unreported.insert(id.clone()) {
                calls.store_in_format(name(&id), FORMAT, &Unreported { id });
            }
        }
    }

    /// Marks unreported tasks as lost once they have stopped, so that the next report has their exits.
    pub(super) fn end_unreported(&mut self) {
        let ended = self.unreported.iter().filter(|id| !self.tasks.contains_key(key(id)));
        for id in Vec::from_iter(ended.cloned()) {
            let added = Added {
                id,
                entity: String::new(),
                name: None,
                task: Task::shell(""),
                attempts: 0,
                is_watched: false,
            };
            self.insert(Arc::new(added), Stage::Ended(Box::new((None, Exit::lost())), None));
        }
    }

    /// Called when the store of the program no longer has this task.
    pub(super) fn remove_unreported(&mut self, id: &str, calls: &mut Calls) {
        if self.unreported.remove(id) {
            calls.expunge(name(id));
        }
    }
}
