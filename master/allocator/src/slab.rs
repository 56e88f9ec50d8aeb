//! A slab: stores values under small indices, which are reused.

use std::marker::PhantomData;
use std::ops::{Index as At, IndexMut as AtMut};
use std::sync::Arc;

/// Number of values in a page of a [`SharedSlab`]. Searches read values faster if they are adjacent in memory.
const PAGE: usize = 64;

/// Index of a value. Each type of value has its own.
pub(crate) struct Index<T>(u32, PhantomData<fn() -> T>);

/// Values by index. The same calls return the same indices.
#[derive(Debug, Clone)]
pub(crate) struct Slab<T> {
    entries: Vec<Option<T>>,
    vacant: Vec<u32>,
}

impl<T> Slab<T> {
    pub(crate) fn insert(&mut self, entry: T) -> Index<T> {
        match self.vacant.pop() {
            Some(number) => {
                self.entries[number as usize] = Some(entry);
                Index::new(number)
            }
            None => {
                let number = u32::try_from(self.entries.len()).expect("fewer than 2^32 entries");
                self.entries.push(Some(entry));
                Index::new(number)
            }
        }
    }

    pub(crate) fn remove(&mut self, index: Index<T>) -> T {
        let entry = self.entries[index.0 as usize].take().expect("the entry exists");
        self.vacant.push(index.0);
        entry
    }

    pub(crate) fn indices(&self) -> impl Iterator<Item = Index<T>> {
        let numbers = self.entries.iter().zip(0..);
        numbers.filter(|(entry, _)| entry.is_some()).map(|(_, number)| Index::new(number))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Index<T>, &T)> {
        let numbers = self.entries.iter().zip(0..);
        numbers.filter_map(|(entry, number)| Some((Index::new(number), entry.as_ref()?)))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (Index<T>, &mut T)> {
        let numbers = self.entries.iter_mut().zip(0..);
        numbers.filter_map(|(entry, number)| Some((Index::new(number), entry.as_mut()?)))
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len() - self.vacant.len()
    }
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self { entries: Vec::new(), vacant: Vec::new() }
    }
}

impl<T> At<Index<T>> for Slab<T> {
    type Output = T;

    fn index(&self, index: Index<T>) -> &T {
        self.entries[index.0 as usize].as_ref().expect("the entry of an index exists")
    }
}

impl<T> AtMut<Index<T>> for Slab<T> {
    fn index_mut(&mut self, index: Index<T>) -> &mut T {
        self.entries[index.0 as usize].as_mut().expect("the entry of an index exists")
    }
}

/// A slab whose clones share each page of values until one of them changes it.
#[derive(Debug, Clone)]
pub(crate) struct SharedSlab<T> {
    pages: Vec<Arc<Vec<Option<T>>>>,
    numbers: Slab<()>,
}

impl<T: Clone> SharedSlab<T> {
    pub(crate) fn insert(&mut self, entry: T) -> Index<T> {
        let index = Index::new(self.numbers.insert(()).0);
        let (page, place) = (index.number() / PAGE, index.number() % PAGE);
        self.pages.resize_with(self.pages.len().max(page + 1), Arc::default);
        let page = Arc::make_mut(&mut self.pages[page]);
        page.resize(page.len().max(place + 1), None);
        page[place] = Some(entry);
        index
    }

    pub(crate) fn remove(&mut self, index: Index<T>) -> T {
        self.numbers.remove(Index::new(index.0));
        self.slot(index).take().expect("the entry exists")
    }

    pub(crate) fn get(&self, index: Index<T>) -> Option<&T> {
        self.pages[index.number() / PAGE][index.number() % PAGE].as_ref()
    }

    pub(crate) fn get_mut(&mut self, index: Index<T>) -> Option<&mut T> {
        self.slot(index).as_mut()
    }

    fn slot(&mut self, index: Index<T>) -> &mut Option<T> {
        &mut Arc::make_mut(&mut self.pages[index.number() / PAGE])[index.number() % PAGE]
    }

    pub(crate) fn indices(&self) -> impl Iterator<Item = Index<T>> {
        self.numbers.indices().map(|it| Index::new(it.0))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Index<T>, &T)> {
        self.indices().filter_map(|index| Some((index, self.get(index)?)))
    }

    pub(crate) fn len(&self) -> usize {
        self.numbers.len()
    }
}

impl<T> Default for SharedSlab<T> {
    fn default() -> Self {
        Self { pages: Vec::new(), numbers: Slab::default() }
    }
}

impl<T> Index<T> {
    fn new(number: u32) -> Self {
        Self(number, PhantomData)
    }

    pub(crate) fn number(self) -> usize {
        self.0 as usize
    }
}

impl<T> std::fmt::Debug for Index<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl<T> Clone for Index<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Index<T> {}

impl<T> PartialEq for Index<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl<T> Eq for Index<T> {}

impl<T> PartialOrd for Index<T> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for Index<T> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.0.cmp(&other.0)
    }
}

impl<T> std::hash::Hash for Index<T> {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indices_are_reused() {
        let mut slab = Slab::default();
        let (a, b) = (slab.insert("a"), slab.insert("b"));
        assert_eq!(slab.remove(a), "a");
        assert_eq!(slab.len(), 1);
        let c = slab.insert("c");
        assert_eq!(c, a);
        assert_eq!(slab.iter().map(|(_, entry)| *entry).collect::<Vec<_>>(), ["c", "b"]);
        assert_eq!(slab.indices().collect::<Vec<_>>(), [c, b]);
    }

    #[test]
    fn clones_of_a_shared_slab_change_independently() {
        let mut slab = SharedSlab::default();
        let indices: Vec<_> = (0..3 * PAGE).map(|it| slab.insert(it)).collect();
        let copy = slab.clone();
        assert_eq!(slab.remove(indices[PAGE]), PAGE);
        assert_eq!((slab.get(indices[PAGE]), slab.len()), (None, 3 * PAGE - 1));
        assert_eq!(slab.insert(7), indices[PAGE]);
        *slab.get_mut(indices[0]).unwrap() = 9;
        assert!(copy.iter().map(|(_, it)| *it).eq(0..3 * PAGE));
        assert!(Arc::ptr_eq(&slab.pages[2], &copy.pages[2]));
    }
}
