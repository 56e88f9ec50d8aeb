//! A sorted map whose methods behave like those of `BTreeMap`.
//!
//! This code is compiled for each type of map. It therefore uses loops and `match` where an iterator adapter or a
//! method of `Option` would add more functions.
#![allow(clippy::manual_map, clippy::question_mark, reason = "less generated code")]

mod entry;
mod iterators;
#[cfg(test)]
mod tests;
mod traits;

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::{Bound, RangeBounds};

pub use entry::{Entry, OccupiedEntry, VacantEntry};
pub use iterators::{IntoIter, IntoKeys, Iter, IterMut, Keys, Range, Values, ValuesMut};

/// A sorted vector, divided into chunks so that an insertion moves few entries.
///
/// It generates much less code than a `BTreeMap`. Prefer a `BTreeMap` for millions of entries.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    /// Only an empty map can have an empty chunk, which saves an allocation at the next insertion.
    chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

/// The place of an entry, or the end of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    chunk: usize,
    index: usize,
}

const START: Position = Position { chunk: 0, index: 0 };

/// Returns the length at which a chunk is split. It grows with the map, because a split moves the list of chunks.
#[inline]
fn split_length(entry_bytes: usize, chunks: usize) -> usize {
    (2048 / entry_bytes.max(1)).clamp(8, 64).max(chunks.isqrt() / 4).next_power_of_two()
}

impl<K, V> SortedMap<K, V> {
    /// Returns an empty map, without allocating.
    pub const fn new() -> Self {
        SortedMap { chunks: Vec::new(), len: 0 }
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns true if there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Removes all entries, and frees their memory.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// Returns the position of `key`, or as an error the position at which to insert it.
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        if self.len == 0 {
            return Err(START);
        }
        let chunks = self.chunks.as_slice();
        // Finds the last chunk that does not begin after the key.
        let (mut chunk, mut end) = (0, chunks.len());
        while end - chunk > 1 {
            let middle = (chunk + end) / 2;
            match key.cmp(chunks[middle].as_slice()[0].0.borrow()) {
                Ordering::Less => end = middle,
                _ => chunk = middle,
            }
        }
        let entries = chunks[chunk].as_slice();
        let (mut index, mut end) = (0, entries.len());
        while index < end {
            let middle = (index + end) / 2;
            match key.cmp(entries[middle].0.borrow()) {
                Ordering::Less => end = middle,
                Ordering::Equal => return Ok(Position { chunk, index: middle }),
                Ordering::Greater => index = middle + 1,
            }
        }
        Err(Position { chunk, index })
    }

    /// Returns the position after the last entry.
    fn end(&self) -> Position {
        match self.chunks.as_slice() {
            [] => START,
            [before @ .., last] => Position { chunk: before.len(), index: last.len() },
        }
    }

    fn at(&self, at: Position) -> &(K, V) {
        &self.chunks.as_slice()[at.chunk].as_slice()[at.index]
    }

    fn value_at(&mut self, at: Position) -> &mut V {
        &mut self.chunks.as_mut_slice()[at.chunk].as_mut_slice()[at.index].1
    }

    /// Returns the position of the new entry, which differs from `at` after a split.
    fn insert_at(&mut self, mut at: Position, entry: (K, V)) -> Position {
        if self.chunks.is_empty() {
            self.chunks.insert(0, Vec::new());
        }
        let chunks = self.chunks.as_mut_slice();
        let (count, length) = (chunks.len(), chunks[at.chunk].len());
        if length == chunks[at.chunk].capacity()
            && length >= split_length(size_of::<(K, V)>(), count)
        {
            // Ascending keys leave full chunks behind.
            let kept =
                if at.chunk + 1 == count && at.index == length { length } else { length / 2 };
            let rest = chunks[at.chunk].split_off(kept);
            self.chunks.insert(at.chunk + 1, rest);
            if at.index >= kept {
                at = Position { chunk: at.chunk + 1, index: at.index - kept };
            }
        }
        self.chunks.as_mut_slice()[at.chunk].insert(at.index, entry);
        self.len += 1;
        at
    }

    fn remove_at(&mut self, at: Position) -> (K, V) {
        let chunk = &mut self.chunks.as_mut_slice()[at.chunk];
        let entry = chunk.remove(at.index);
        self.len -= 1;
        if chunk.is_empty() && self.len > 0 {
            self.chunks.remove(at.chunk);
        } else if chunk.capacity() > 4 * chunk.len() + 16 {
            chunk.shrink_to_fit();
        }
        entry
    }

    /// Sets the value of `key`, and returns its previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V>
    where
        K: Ord,
    {
        match self.search(&key) {
            Ok(at) => Some(std::mem::replace(self.value_at(at), value)),
            Err(at) => {
                self.insert_at(at, (key, value));
                None
            }
        }
    }

    /// Returns true if `key` has a value.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).is_ok()
    }

    /// Returns the value of `key`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let Ok(at) = self.search(key) else { return None };
        Some(&self.at(at).1)
    }

    /// Returns the stored key that equals `key`, with its value.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let Ok(at) = self.search(key) else { return None };
        let (key, value) = self.at(at);
        Some((key, value))
    }

    /// Returns the value of `key`, for changing it.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let Ok(at) = self.search(key) else { return None };
        Some(self.value_at(at))
    }

    /// Removes `key`, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Ok(at) = self.search(key) else { return None };
        Some(self.remove_at(at).1)
    }

    /// Removes `key`, and returns its entry.
    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let Ok(at) = self.search(key) else { return None };
        Some(self.remove_at(at))
    }

    /// Returns the entry with the smallest key.
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// Returns the entry with the largest key.
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    /// Removes the entry with the smallest key.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.len == 0 { None } else { Some(self.remove_at(START)) }
    }

    /// Removes the entry with the largest key.
    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let end = self.end();
        if self.len == 0 {
            None
        } else {
            Some(self.remove_at(Position { index: end.index - 1, ..end }))
        }
    }

    /// Removes the first entry from `at` on that is `chosen`. Sets `at` to the entry after it.
    fn remove_next(
        &mut self,
        at: &mut Position,
        chosen: &mut dyn FnMut(&K, &mut V) -> bool,
    ) -> Option<(K, V)> {
        while at.chunk < self.chunks.len() {
            let entries = self.chunks.as_mut_slice()[at.chunk].as_mut_slice();
            while at.index < entries.len() {
                let (key, value) = &mut entries[at.index];
                if chosen(key, value) {
                    return Some(self.remove_at(*at));
                }
                at.index += 1;
            }
            *at = Position { chunk: at.chunk + 1, index: 0 };
        }
        None
    }

    /// Removes the entries for which `keep` returns false. Visits them in ascending order.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        let mut at = START;
        while self.remove_next(&mut at, &mut |key, value| !keep(key, value)).is_some() {}
    }

    /// Removes and returns the entries that are `chosen`, as far as the iterator is consumed.
    pub fn extract_if(
        &mut self,
        _: std::ops::RangeFull,
        mut chosen: impl FnMut(&K, &mut V) -> bool,
    ) -> impl Iterator<Item = (K, V)> {
        let mut at = START;
        std::iter::from_fn(move || self.remove_next(&mut at, &mut chosen))
    }

    /// Returns the position before `key`, or with `is_after` the position after it.
    fn beside<Q: Ord + ?Sized>(&self, key: &Q, is_after: bool) -> Position
    where
        K: Borrow<Q>,
    {
        match self.search(key) {
            Ok(at) if is_after => Position { index: at.index + 1, ..at },
            Ok(at) | Err(at) => at,
        }
    }

    /// Removes and returns the entries from `key` on. Takes time in proportion to the entries before it.
    pub fn split_off(&mut self, key: &K) -> Self
    where
        K: Ord,
    {
        let mut before = Self::new();
        while self.len > 0 && self.at(START).0 < *key {
            before.insert_at(before.end(), self.remove_at(START));
        }
        std::mem::replace(self, before)
    }

    /// Returns the entries with keys in `range`, in ascending order.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let front = match range.start_bound() {
            Bound::Included(key) => self.beside(key, false),
            Bound::Excluded(key) => self.beside(key, true),
            Bound::Unbounded => START,
        };
        let back = match range.end_bound() {
            Bound::Included(key) => self.beside(key, true),
            Bound::Excluded(key) => self.beside(key, false),
            Bound::Unbounded => self.end(),
        };
        Range::new(&self.chunks, front, back)
    }
}
