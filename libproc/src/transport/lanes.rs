//! Decides which call or reply may send its next piece. Pure.
//!
//! Items that share a lane are sent one after the other. All others take turns, so a large one delays a small one by
//! one piece.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;

use small_code::SortedMap;

pub(super) struct Lanes<K, T> {
    items: SortedMap<u64, Item<K, T>>,
    /// The numbers of the items in each lane, oldest first.
    lanes: HashMap<K, VecDeque<u64>>,
    /// The items that are the first in all their lanes, in the order of their turns.
    ready: VecDeque<u64>,
    last: u64,
}

struct Item<K, T> {
    content: T,
    lanes: Vec<K>,
    /// Number of its lanes in which another item is the first.
    blocked: usize,
}

impl<K, T> Default for Lanes<K, T> {
    fn default() -> Self {
        Lanes { items: SortedMap::new(), lanes: HashMap::new(), ready: VecDeque::new(), last: 0 }
    }
}

impl<K: Clone + Eq + Hash, T> Lanes<K, T> {
    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(super) fn has(&self, lane: &K) -> bool {
        self.lanes.contains_key(lane)
    }

    pub(super) fn push(&mut self, mut lanes: Vec<K>, content: T) {
        self.last += 1;
        let mut blocked = 0;
        lanes.retain(|key| {
            let lane = self.lanes.entry(key.clone()).or_default();
            let is_new = lane.back() != Some(&self.last);
            if is_new {
                blocked += usize::from(!lane.is_empty());
                lane.push_back(self.last);
            }
            is_new
        });
        if blocked == 0 {
            self.ready.push_back(self.last);
        }
        self.items.insert(self.last, Item { content, lanes, blocked });
    }

    /// Returns the item whose turn it is, with its number.
    pub(super) fn current(&mut self) -> Option<(u64, &mut T)> {
        let number = *self.ready.front()?;
        Some((number, &mut self.items.get_mut(&number)?.content))
    }

    /// Ends the turn of the current item.
    pub(super) fn rotate(&mut self) {
        self.ready.rotate_left(1);
    }

    /// Removes the current item.
    pub(super) fn finish(&mut self) -> Option<T> {
        let item = self.items.remove(&self.ready.pop_front()?)?;
        for key in &item.lanes {
            let lane = self.lanes.get_mut(key).expect("an item is in each of its lanes");
            lane.pop_front();
            let Some(number) = lane.front() else {
                self.lanes.remove(key);
                continue;
            };
            let next = self.items.get_mut(number).expect("lanes contain only unfinished items");
            next.blocked -= 1;
            if next.blocked == 0 {
                self.ready.push_back(*number);
            }
        }
        Some(item.content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_take_turns_unless_they_share_a_lane() {
        let mut lanes = Lanes::default();
        for (keys, pieces) in [("a", "AAA"), ("b", "B"), ("aba", "TT"), ("b", "b"), ("c", "CC")] {
            lanes.push(keys.chars().collect(), pieces.to_owned());
        }
        let mut sent = String::new();
        while let Some((_, pieces)) = lanes.current() {
            sent.extend(pieces.pop());
            match pieces.is_empty() {
                true => drop(lanes.finish()),
                false => lanes.rotate(),
            }
        }
        assert_eq!(sent, "ABCACATTb");
        assert!(lanes.is_empty() && !lanes.has(&'a'));
    }
}
