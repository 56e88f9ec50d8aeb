//! Maps and histories of which a snapshot costs one reference count.
//!
//! A snapshot shares all records with the original. The first change of a record after a snapshot copies that
//! record and the few tree nodes above it. So other threads can write pages from a snapshot while the master
//! continues.

use std::fmt;
use std::ops::Index;
use std::sync::Arc;

use equivalent::Comparable;
use imbl::shared_ptr::DefaultSharedPtr;

/// A record in a [`SnapshotMap`].
pub(crate) trait Record: Clone {
    /// Called before a change, to drop cached values.
    fn touched(&mut self) {}
}

/// Records by key, in the order of the keys.
#[derive(Clone)]
pub(crate) struct SnapshotMap<K, V>(imbl::OrdMap<K, Arc<V>>);

impl<K: Ord + Clone, V: Record> SnapshotMap<K, V> {
    pub(crate) fn new() -> Self {
        Self(imbl::OrdMap::new())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains_key(&self, key: &impl Comparable<K>) -> bool {
        self.0.contains_key(key)
    }

    pub(crate) fn get(&self, key: &impl Comparable<K>) -> Option<&V> {
        self.0.get(key).map(Arc::as_ref)
    }

    /// Returns a record for changes.
    pub(crate) fn get_mut(&mut self, key: &impl Comparable<K>) -> Option<&mut V> {
        let record = Arc::make_mut(self.0.get_mut(key)?);
        record.touched();
        Some(record)
    }

    pub(crate) fn insert(&mut self, key: K, mut record: V) -> Option<V> {
        record.touched();
        self.insert_shared(key, Arc::new(record))
    }

    /// Inserts a record with its cached values. Returns the record that it has replaced.
    pub(crate) fn insert_shared(&mut self, key: K, record: Arc<V>) -> Option<V> {
        self.0.insert(key, record).map(Arc::unwrap_or_clone)
    }

    pub(crate) fn remove(&mut self, key: &impl Comparable<K>) -> Option<V> {
        self.0.remove(key).map(Arc::unwrap_or_clone)
    }

    pub(crate) fn keys(&self) -> imbl::ordmap::Keys<'_, K, Arc<V>, DefaultSharedPtr> {
        self.0.keys()
    }

    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        Iter(self.0.iter())
    }

    pub(crate) fn values(&self) -> Values<'_, K, V> {
        Values(self.iter())
    }
}

/// Iterator over keys and records.
pub(crate) struct Iter<'a, K, V>(imbl::ordmap::Iter<'a, K, Arc<V>, DefaultSharedPtr>);

/// Iterator over records.
pub(crate) struct Values<'a, K, V>(Iter<'a, K, V>);

impl<'a, K: Ord, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(|(key, record)| (key, record.as_ref()))
    }
}

impl<'a, K: Ord, V> Iterator for Values<'a, K, V> {
    type Item = &'a V;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(|(_, record)| record)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len(), Some(self.len()))
    }
}

impl<K: Ord, V> ExactSizeIterator for Values<'_, K, V> {
    fn len(&self) -> usize {
        self.0.0.len()
    }
}

impl<'a, K: Ord + Clone, V: Record> IntoIterator for &'a SnapshotMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<Q: Comparable<K>, K: Ord + Clone, V: Record> Index<&Q> for SnapshotMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has this key")
    }
}

impl<K: Ord + Clone + fmt::Debug, V: Record + fmt::Debug> fmt::Debug for SnapshotMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

/// Records in the order in which they were added.
#[derive(Clone)]
pub(crate) struct History<V>(imbl::Vector<Arc<V>>);

impl<V: Record> History<V> {
    pub(crate) fn new() -> Self {
        Self(imbl::Vector::new())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn push_back(&mut self, mut record: V) {
        record.touched();
        self.0.push_back(Arc::new(record));
    }

    /// Inserts records into a history that is sorted by a key. New records precede old ones with the same key. Only
    /// the records after the first new one are moved.
    pub(crate) fn merge(&mut self, records: Vec<V>, key: impl Fn(&V) -> u64) {
        let Some(first) = records.iter().map(&key).min() else {
            return;
        };
        let mut later = Vec::new();
        while self.0.back().is_some_and(|last| key(last) >= first) {
            later.extend(self.0.pop_back());
        }
        let new = records.into_iter().map(|mut record| {
            record.touched();
            Arc::new(record)
        });
        let mut end: Vec<Arc<V>> = new.chain(later.into_iter().rev()).collect();
        end.sort_by_key(|record| key(record));
        self.0.extend(end);
    }

    /// Removes the oldest record, and returns it.
    pub(crate) fn pop_front(&mut self) -> Option<Arc<V>> {
        self.0.pop_front()
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&V) -> bool) {
        // Removing a record rebuilds the whole vector, which is slow but rare. `Vector::retain` of
        // imbl 7.0.2 reads freed memory if elements were removed from the front before.
        if !self.iter().all(&mut keep) {
            let kept = self.0.iter().filter(|record| keep(record));
            self.0 = kept.cloned().collect();
        }
    }

    /// Changes the first record that matches, if there is one.
    pub(crate) fn change(&mut self, is_it: impl Fn(&V) -> bool, change: impl FnOnce(&mut V)) {
        let at = self.0.iter().position(|record| is_it(record));
        if let Some(record) = at.and_then(|at| self.0.get_mut(at)) {
            let record = Arc::make_mut(record);
            record.touched();
            change(record);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &V> {
        self.0.iter().map(Arc::as_ref)
    }
}

impl<V: fmt::Debug> fmt::Debug for History<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.0).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Clone, PartialEq)]
    struct Note {
        text: &'static str,
        touched: u32,
    }

    impl Record for Note {
        fn touched(&mut self) {
            self.touched += 1;
        }
    }

    fn note(text: &'static str) -> Note {
        Note { text, touched: 0 }
    }

    #[test]
    fn clone_is_independent() {
        let mut map = SnapshotMap::new();
        for key in 0..1_000 {
            assert_eq!(map.insert(key, note("old")), None);
        }
        let before = map.clone();
        map.get_mut(&7).expect("the key exists").text = "new";
        assert_eq!(map.remove(&8).map(|note| note.text), Some("old"));
        assert_eq!(map[&7].text, "new");
        assert_eq!((map.len(), before.len()), (999, 1_000));
        assert!(before.values().all(|note| note.text == "old"));
        assert!(before.keys().copied().eq(0..1_000), "in order");
        let mut history = History::new();
        history.push_back(note("a"));
        history.push_back(note("b"));
        let before = history.clone();
        history.pop_front();
        history.retain(|note| note.text != "b");
        assert_eq!((history.len(), before.len()), (0, 2));
    }

    #[test]
    fn long_history_keeps_selected_items() {
        let mut history = History::new();
        for _ in 0..100 {
            history.push_back(note("first"));
        }
        for _ in 0..100 {
            history.push_back(note("second"));
        }
        history.pop_front();
        history.retain(|note| note.text == "second");
        assert_eq!(history.len(), 100);
        assert!(history.iter().all(|note| note.text == "second"));
    }

    #[test]
    fn merged_history_equals_a_sorted_list() {
        #[derive(Debug, Clone, PartialEq)]
        struct Numbered(u64, u64);
        impl Record for Numbered {}

        let (mut history, mut list) = (History::new(), Vec::new());
        for round in 0..400 {
            let key = |index: u64| round * 2 + (round * 7919 + index * 104_729) % 300;
            let new: Vec<_> = (0..round % 5).map(|at| Numbered(key(at), round)).collect();
            history.merge(new.clone(), |record| record.0);
            list.splice(..0, new);
            list.sort_by_key(|record| record.0);
            while history.len() > 200 {
                assert_eq!(history.pop_front().as_deref(), Some(&list.remove(0)));
            }
            assert!(history.iter().eq(&list), "round {round}");
        }
    }

    #[test]
    fn changed_record_is_marked() {
        let mut map = SnapshotMap::new();
        map.insert("k", note("old"));
        assert_eq!(map[&"k"].touched, 1);
        map.get_mut(&"k");
        assert_eq!(map[&"k"].touched, 2);
        assert!(map.get_mut(&"other").is_none());
    }
}
