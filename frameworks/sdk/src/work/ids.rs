//! Ids of the tasks of a queue: `QUEUE.NUMBER.ATTEMPT.ITEM`.
//!
//! The numbers identify the attempt. The name of the item is only there for people, so its characters can be replaced
//! and its end cut off. The format must not change: restarted frameworks ask for their tasks by id.

use libproc::__private::fnv1a;
use types::TaskId;

/// Maximum length of the names of queue and item in a task id, in bytes.
const QUEUE_MAX: usize = 64;
const ITEM_MAX: usize = 32;

/// Returns the task id of an attempt.
pub(super) fn task_id(queue: &str, number: u64, attempt: u32, item: &str) -> TaskId {
    let item: String = item.chars().map(plain).take(ITEM_MAX).collect();
    TaskId::new(format!("{}.{number}.{attempt}.{item}", prefix(queue)))
        .expect("letters, digits, dots and dashes are an id")
}

/// Returns the item number and the attempt. `None`: the task does not belong to this queue.
pub(super) fn parse(queue: &str, task_id: &TaskId) -> Option<(u64, u32)> {
    let mut parts = task_id.as_str().splitn(4, '.');
    if parts.next()? != prefix(queue) {
        return None;
    }
    let (number, attempt) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    parts.next().map(|_| (number, attempt))
}

/// Returns the name of a stored value of a queue.
pub(super) fn variable(queue: &str, rest: &str) -> String {
    format!("{}/{rest}", prefix(queue))
}

/// Returns the name of a stored value of an item. Values are sorted by the number of their item.
pub(super) fn variable_of(queue: &str, kind: &str, number: u64) -> String {
    variable(queue, &format!("{kind}/{number:020}"))
}

/// Returns the number of the item that a stored value belongs to.
pub(super) fn number_of(variable: &str) -> Option<u64> {
    variable.rsplit('/').next()?.parse().ok()
}

/// Returns a token for timers that no other queue of the framework has.
pub(super) fn token(queue: &str) -> u64 {
    fnv1a(queue) | (1 << 63) // frameworks use small numbers
}

/// Returns the name of a queue in task ids. It gets a hash if characters are missing, so that it is unique.
fn prefix(queue: &str) -> String {
    let name: String = queue.chars().map(plain).take(QUEUE_MAX).collect();
    if name == queue && !name.is_empty() { name } else { format!("{name}-{:016x}", fnv1a(queue)) }
}

fn plain(c: char) -> char {
    if c.is_ascii_alphanumeric() || c == '_' { c } else { '-' }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn task_ids_are_readable() {
        let id = task_id("commands", 17, 2, "make -C src/lib");
        assert_eq!(id.as_str(), "commands.17.2.make--C-src-lib");
        assert_eq!(parse("commands", &id), Some((17, 2)));
        for other in ["commands", "commands.1", "commands.1.2", "commands.x.2.a"] {
            assert_eq!(parse("commands", &TaskId::new(other).unwrap()), None);
        }
    }

    proptest! {
        #[test]
        fn every_text_gives_a_task_id_of_one_queue(
            queue in ".*", other in ".*", item in ".*", number: u64, attempt: u32
        ) {
            let id = task_id(&queue, number, attempt, &item);
            prop_assert_eq!(parse(&queue, &id), Some((number, attempt)));
            prop_assert!(other == queue || parse(&other, &id).is_none());
        }
    }
}
