//! Task ids as keys of a [map](super::SnapshotMap).

use std::cmp::Ordering;

use equivalent::{Comparable, Equivalent};
use types::TaskId;

/// A task id that is compared from its end. The ids of a framework have a common prefix, so most
/// comparisons need only the last bytes, which are part of the key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ByEnd {
    end: u64,
    id: TaskId,
}

/// Returns the last eight bytes of an id, or the whole id if it is shorter.
fn end(id: &TaskId) -> u64 {
    let bytes = id.as_str().as_bytes();
    match bytes.last_chunk() {
        Some(end) => u64::from_be_bytes(*end),
        None => bytes.iter().fold(0, |end, byte| end << 8 | u64::from(*byte)),
    }
}

impl From<TaskId> for ByEnd {
    fn from(id: TaskId) -> ByEnd {
        ByEnd { end: end(&id), id }
    }
}

impl Equivalent<ByEnd> for TaskId {
    fn equivalent(&self, key: &ByEnd) -> bool {
        *self == key.id
    }
}

impl Comparable<ByEnd> for TaskId {
    fn compare(&self, key: &ByEnd) -> Ordering {
        (end(self), self).cmp(&(key.end, &key.id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_with_common_parts_are_distinct() {
        let texts = [
            "a",
            "aa",
            "b",
            "web.1",
            "web.10",
            "a-long-beginning.1",
            "another-beginning.1",
            "a-long-beginning.2",
            "12345678",
            "012345678",
        ];
        let ids = texts.map(|text| TaskId::new(text).unwrap());
        let keys = ids.clone().map(ByEnd::from);
        for (id, own) in ids.iter().zip(&keys) {
            for key in &keys {
                assert_eq!(id.compare(key), own.cmp(key));
                assert_eq!(id.equivalent(key), own == key);
            }
        }
    }
}
