//! The iterators of a map. All of them begin at the smallest key.

use std::{slice, vec};

use super::{Position, SortedMap};

impl<K, V> SortedMap<K, V> {
    /// Returns the entries.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter {
            range: Range { front: &[], middle: self.chunks.as_slice(), back: &[] },
            left: self.len,
        }
    }

    /// Returns the keys.
    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys { range: self.iter().range, left: self.len }
    }

    /// Returns the values.
    pub fn values(&self) -> Values<'_, K, V> {
        Values { range: self.iter().range, left: self.len }
    }

    /// Returns the entries, for changing their values.
    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut { entries: [].iter_mut(), chunks: self.chunks.as_mut_slice().iter_mut() }
    }

    /// Returns the values, for changing them.
    pub fn values_mut(&mut self) -> ValuesMut<'_, K, V> {
        ValuesMut(self.iter_mut())
    }

    /// Consumes the map, and returns its keys.
    pub fn into_keys(self) -> IntoKeys<K, V> {
        IntoKeys(self.into_iter())
    }

    /// Consumes the map, and returns its values.
    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> + ExactSizeIterator {
        self.into_iter().map(|(_, value)| value)
    }
}

/// Consecutive entries: the end of a chunk, whole chunks, and the beginning of a chunk.
pub struct Range<'a, K, V> {
    front: &'a [(K, V)],
    middle: &'a [Vec<(K, V)>],
    back: &'a [(K, V)],
}

impl<'a, K, V> Range<'a, K, V> {
    pub(super) fn new(chunks: &'a [Vec<(K, V)>], from: Position, to: Position) -> Self {
        let mut range = Range { front: &[], middle: &[], back: &[] };
        if from.chunk < to.chunk {
            let first = chunks[from.chunk].as_slice();
            range.front = &first[from.index..first.len()];
            range.middle = &chunks[from.chunk + 1..to.chunk];
            range.back = &chunks[to.chunk].as_slice()[0..to.index];
        } else if from < to {
            range.front = &chunks[from.chunk].as_slice()[from.index..to.index];
        }
        range
    }
}

impl<K, V> Clone for Range<'_, K, V> {
    fn clone(&self) -> Self {
        Range { ..*self }
    }
}

impl<'a, K, V> Iterator for Range<'a, K, V> {
    type Item = (&'a K, &'a V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match (self.front, self.middle, self.back) {
                ([(key, value), rest @ ..], _, _) => {
                    self.front = rest;
                    return Some((key, value));
                }
                ([], [chunk, rest @ ..], _) => (self.front, self.middle) = (chunk.as_slice(), rest),
                ([], [], []) => return None,
                ([], [], back) => (self.front, self.back) = (back, &[]),
            }
        }
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl<K, V> DoubleEndedIterator for Range<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        loop {
            match (self.front, self.middle, self.back) {
                (_, _, [rest @ .., (key, value)]) => {
                    self.back = rest;
                    return Some((key, value));
                }
                (_, [rest @ .., chunk], []) => (self.middle, self.back) = (rest, chunk.as_slice()),
                ([], [], []) => return None,
                (front, [], []) => (self.front, self.back) = (&[], front),
            }
        }
    }
}

/// Defines an iterator over all entries that returns a part of each, and knows how many are left.
macro_rules! counted {
    ($(#[$doc:meta])* $name:ident<$a:lifetime>: $entry:pat => $part:expr, $item:ty) => {
        $(#[$doc])*
        pub struct $name<$a, K, V> {
            range: Range<$a, K, V>,
            left: usize,
        }

        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                $name { range: self.range.clone(), left: self.left }
            }
        }

        impl<$a, K, V> Iterator for $name<$a, K, V> {
            type Item = $item;

            #[inline]
            fn next(&mut self) -> Option<$item> {
                let Some($entry) = self.range.next() else { return None };
                self.left -= 1;
                Some($part)
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                (self.left, Some(self.left))
            }

            fn last(mut self) -> Option<$item> {
                self.next_back()
            }
        }

        impl<$a, K, V> DoubleEndedIterator for $name<$a, K, V> {
            fn next_back(&mut self) -> Option<$item> {
                let Some($entry) = self.range.next_back() else { return None };
                self.left -= 1;
                Some($part)
            }
        }

        impl<K, V> ExactSizeIterator for $name<'_, K, V> {}
    };
}

counted! {
    /// See [`SortedMap::iter`].
    Iter<'a>: entry => entry, (&'a K, &'a V)
}

counted! {
    /// See [`SortedMap::keys`].
    Keys<'a>: (key, _) => key, &'a K
}

counted! {
    /// See [`SortedMap::values`].
    Values<'a>: (_, value) => value, &'a V
}

/// See [`SortedMap::iter_mut`].
pub struct IterMut<'a, K, V> {
    entries: slice::IterMut<'a, (K, V)>,
    chunks: slice::IterMut<'a, Vec<(K, V)>>,
}

impl<'a, K, V> Iterator for IterMut<'a, K, V> {
    type Item = (&'a K, &'a mut V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.entries.next() {
                return Some((key, value));
            }
            let Some(chunk) = self.chunks.next() else { return None };
            self.entries = chunk.as_mut_slice().iter_mut();
        }
    }
}

/// See [`SortedMap::values_mut`].
pub struct ValuesMut<'a, K, V>(IterMut<'a, K, V>);

impl<'a, K, V> Iterator for ValuesMut<'a, K, V> {
    type Item = &'a mut V;

    fn next(&mut self) -> Option<&'a mut V> {
        let Some((_, value)) = self.0.next() else { return None };
        Some(value)
    }
}

/// The entries of a map that was consumed.
pub type IntoIter<K, V> = vec::IntoIter<(K, V)>;

/// See [`SortedMap::into_keys`].
pub struct IntoKeys<K, V>(IntoIter<K, V>);

impl<K, V> Iterator for IntoKeys<K, V> {
    type Item = K;

    fn next(&mut self) -> Option<K> {
        let Some((key, _)) = self.0.next() else { return None };
        Some(key)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(mut self) -> IntoIter<K, V> {
        let (mut entries, mut chunks) = (Vec::new(), self.chunks.as_mut_slice());
        while let [chunk, rest @ ..] = chunks {
            let mut chunk = std::mem::take(chunk);
            if entries.is_empty() {
                entries = chunk
            } else {
                entries.append(&mut chunk)
            }
            chunks = rest;
        }
        entries.into_iter()
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> IterMut<'a, K, V> {
        self.iter_mut()
    }
}
