//! Selects the *window*: the waiting tasks that a launcher gets. It has the first ones of each class, so that tasks
//! which fit nowhere block no others. If there are too many classes, they take turns. Performs no I/O.
//!
//! The id of a task is `CLASS/RANK/KEY`, and its key begins with its time.

use entities::__private::STOPPED;
use small_code::{SortIndirect as _, SortedMap, SortedSet};

/// Number of waiting tasks in the window, and so also the maximum number of their classes.
pub(crate) const WINDOW: usize = 1000;
/// Minimum number of ids that are read for a class, and at once.
const CLASS_MIN: usize = 10;
const PAGE_MIN: usize = 64;
/// Time for which the same classes are in the window if there are too many, in milliseconds.
const TURN_MS: u64 = 5_000;

pub(crate) fn class(id: &str) -> &str {
    id.split_once('/').map_or(id, |(class, _)| class)
}

/// Returns the part of an id that sorts by priority, and then by age.
pub(crate) fn order(id: &str) -> &str {
    id.split_once('/').map_or(id, |(_, order)| order)
}

/// Returns the part of an id that is unique by itself.
pub fn key(id: &str) -> &str {
    id.rsplit_once('/').map_or(id, |(_, key)| key)
}

/// Returns when a task was started, in milliseconds since 1970.
pub(crate) fn time_ms(id: &str) -> u64 {
    key(id).get(..12).and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or(0)
}

/// Collects the window from pages of ids.
pub(super) struct Window<'a> {
    /// The tasks that have begun, and that no page has had so far.
    pub(super) unseen: SortedSet<&'a str>,
    classes: SortedMap<String, Vec<String>>,
    /// Number of waiting tasks that are read for each class.
    share: usize,
    /// The id after which the first page begins. The ids before it are read last.
    pub(super) start: String,
    has_wrapped: bool,
}

impl<'a> Window<'a> {
    /// `waiting` is the previous window.
    pub(super) fn new(waiting: &[String], begun: &'a [String], now_ms: u64) -> Window<'a> {
        let classes = SortedSet::from_iter(waiting.iter().map(|id| class(id))).len();
        let (unseen, share) = (begun.iter().map(String::as_str).collect(), WINDOW / classes.max(1));
        // Classes are hashes. Steps by the golden ratio cover them evenly, whatever their number.
        let turn = ((now_ms / TURN_MS) as u32).wrapping_mul(0x9e37_79b9);
        let start = if classes > WINDOW / 2 { format!("{turn:08x}") } else { String::new() };
        Window {
            unseen,
            classes: SortedMap::new(),
            share: share.max(CLASS_MIN),
            start,
            has_wrapped: false,
        }
    }

    /// Returns the number of ids to read at once.
    pub(super) fn page_size(&self) -> usize {
        (self.share + self.unseen.len() + 1).clamp(PAGE_MIN, 2 * WINDOW)
    }

    /// Adds a page, for which `size` ids were requested. Returns the id after which the next one begins, if any.
    pub(super) fn add(&mut self, mut page: Vec<String>, size: usize) -> Option<String> {
        page.retain(|id| !id.starts_with(STOPPED) && (!self.has_wrapped || *id < self.start));
        let last = page.last().filter(|_| page.len() >= size).cloned();
        for id in page.into_iter().filter(|id| !self.unseen.remove(id.as_str())) {
            if self.classes.len() == WINDOW && !self.classes.contains_key(class(&id)) {
                return None;
            }
            let ids = self.classes.entry(class(&id).to_owned()).or_default();
            if ids.len() < self.share {
                ids.push(id);
            }
        }
        let Some(last) = last else {
            let is_complete =
                self.start.is_empty() || std::mem::replace(&mut self.has_wrapped, true);
            return (!is_complete).then(String::new);
        };
        let is_complete = self.classes.get(class(&last)).is_some_and(|ids| ids.len() == self.share);
        Some(if is_complete { format!("{}/~", class(&last)) } else { last })
    }

    /// Returns the ids in the window, by priority and then by age.
    pub(super) fn ids(&self) -> Vec<&str> {
        let turn =
            |at| self.classes.values().filter_map(move |ids| ids.get(at).map(String::as_str));
        let longest = self.classes.values().map(Vec::len).max().unwrap_or(0);
        let mut ids = Vec::from_iter((0..longest).flat_map(turn).take(WINDOW));
        ids.sort_indirect_by_key(|id| order(id));
        ids
    }
}

#[cfg(test)]
mod tests {

    use std::collections::BTreeSet;

    use super::*;

    /// Returns the window of a queue, the tasks that were not seen, and the number of ids that were read.
    fn read(
        queue: &BTreeSet<String>,
        waiting: &[String],
        begun: &[String],
        now_ms: u64,
    ) -> (Vec<String>, usize, usize) {
        let mut window = Window::new(waiting, begun, now_ms);
        let (mut next, mut count) = (Some(window.start.clone()), 0);
        while let Some(after) = next {
            let size = window.page_size();
            let page = Vec::from_iter(queue.iter().filter(|id| **id > after).take(size).cloned());
            count += page.len();
            next = window.add(page, size);
        }
        (window.ids().into_iter().map(str::to_owned).collect(), window.unseen.len(), count)
    }

    #[test]
    fn too_many_classes_take_turns() {
        for classes in [700, 1_100, 5_000] {
            let id = |class: u32| format!("{:08x}/80/{class:012x}", class * (u32::MAX / classes));
            let queue = BTreeSet::from_iter((0..classes).map(id));
            let (mut window, mut seen) = (Vec::new(), BTreeSet::new());
            for turn in 0..10 {
                window = read(&queue, &window, &[], turn * TURN_MS).0;
                assert_eq!(window.len(), queue.len().min(WINDOW));
                seen.extend(window.clone());
            }
            assert_eq!(seen, queue);
        }
    }

    #[test]
    fn long_classes_hide_no_others_and_are_not_read_whole() {
        let ids = |class: &'static str, count| {
            (0..count).map(move |time| format!("{class}/80/{time:012x}"))
        };
        let queue =
            BTreeSet::from_iter(ids("a", 20_000).chain(ids("b", 3)).chain(ids("c", 20_000)));
        let begun = Vec::from_iter(ids("a", 100).chain(ids("gone", 1)));
        let (first, unseen, _) = read(&queue, &[], &begun, 0);
        assert_eq!((first.len(), unseen), (WINDOW, 1));
        assert!(
            ids("b", 3).all(|id| first.contains(&id)) && first.iter().all(|id| !begun.contains(id))
        );
        assert!(first.iter().map(|id| time_ms(id)).is_sorted());
        let (second, _, count) = read(&queue, &first, &begun, 0);
        assert!(count < 2 * WINDOW && second.iter().all(|id| first.contains(id)), "{count}");
        assert_eq!(read(&queue, &second, &begun, 0).0, second, "the window is stable");
    }
}
