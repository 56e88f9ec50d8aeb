//! Delayed posts and steps in the journal. Each has a reminder with its name, which says when it is due.

use super::Journal;
use crate::scheduled::Scheduled;

impl Journal {
    pub(crate) fn scheduled(&self, name: &str) -> Option<&Scheduled> {
        self.record.scheduled.get(name)
    }

    /// Returns the size of all delayed posts and steps in bytes, without those for which `is_replaced` returns true.
    pub(crate) fn scheduled_bytes(&self, is_replaced: impl Fn(&str) -> bool) -> usize {
        let kept = self.record.scheduled.iter().filter(|(name, _)| !is_replaced(name));
        kept.map(|(name, scheduled)| name.len() + scheduled.size()).sum()
    }

    /// Sets a delayed post or a step with the time at which it is due, in milliseconds since 1970. `None` removes it.
    pub(crate) fn schedule(&mut self, name: &str, scheduled: Option<(Scheduled, u64)>) {
        let (scheduled, due_ms) = scheduled.unzip();
        let is_set = scheduled.is_some();
        let before = match scheduled {
            Some(scheduled) => self.record.scheduled.insert(name.to_owned(), scheduled),
            None => self.record.scheduled.remove(name),
        };
        if is_set || before.is_some() {
            self.length += 1;
            self.begun.scheduled.push((name.to_owned(), before));
            self.remind(name, due_ms);
        }
    }

    pub(super) fn undo_scheduled(&mut self) {
        while let Some((name, before)) = self.begun.scheduled.pop() {
            match before {
                Some(scheduled) => self.record.scheduled.insert(name, scheduled),
                None => self.record.scheduled.remove(&name),
            };
        }
    }
}
