//! Sorting and collecting into B-trees, with little generated code.
//!
//! The standard library compiles about 14 KB of code for each call of a sort. It does the same for each `collect` into
//! a B-tree, which sorts first. These methods take about twice as long to run, and a tenth of the code. Use those of
//! the standard library where a profile shows the difference.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// Collects into B-trees by insertion.
pub trait Collect: Iterator + Sized {
    /// Returns the items as a set.
    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }

    /// Returns the pairs as a map. A repeated key has its last value, as with `collect`.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }
}

impl<I: Iterator> Collect for I {}

/// Stable sorts that order the indexes of a slice, with one algorithm for all types, and then move its elements.
pub trait SortIndirect<T> {
    /// Like `sort_by`.
    fn sort_indirect_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like `sort_by_key`.
    fn sort_indirect_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.sort_indirect_by(|a, b| key(a).cmp(&key(b)));
    }

    /// Like `sort`.
    fn sort_indirect(&mut self)
    where
        T: Ord,
    {
        self.sort_indirect_by(T::cmp);
    }
}

impl<T> SortIndirect<T> for [T] {
    fn sort_indirect_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        for (a, b) in sorting_swaps(self.len(), &mut |a, b| compare(&self[a], &self[b])) {
            self.swap(a, b);
        }
    }
}

/// Returns the swaps that sort a slice of this length. `compare` compares the elements at two indexes.
fn sorting_swaps(
    length: usize,
    compare: &mut dyn FnMut(usize, usize) -> Ordering,
) -> Vec<(usize, usize)> {
    // For each position, the index of the element that belongs there.
    let mut sources: Vec<usize> = (0..length).collect();
    sources.sort_by(|a, b| compare(*a, *b));
    let mut swaps = Vec::new();
    for first in 0..length {
        // Follows the cycle that begins at `first`, and marks its positions as done.
        let mut position = first;
        loop {
            let source = std::mem::replace(&mut sources[position], position);
            if source == first {
                break;
            }
            swaps.push((position, source));
            position = source;
        }
    }
    swaps
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn results_equal_those_of_the_standard_library(pairs in prop::collection::vec((0..9u8, any::<u8>()), 0..40)) {
            let (mut ours, mut expected) = (pairs.clone(), pairs.clone());
            ours.sort_indirect_by_key(|pair| pair.0);
            expected.sort_by_key(|pair| pair.0);
            prop_assert_eq!(&ours, &expected);
            ours.sort_indirect();
            expected.sort_unstable();
            prop_assert_eq!(ours, expected);
            prop_assert_eq!(pairs.iter().copied().collect_map(), BTreeMap::from_iter(pairs.clone()));
            prop_assert_eq!(pairs.iter().copied().collect_set(), BTreeSet::from_iter(pairs));
        }
    }
}
