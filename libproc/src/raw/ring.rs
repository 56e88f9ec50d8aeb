//! The queue that holds the envelopes of a mailbox, and the processes that wait for a turn.
//!
//! [`Ring::push_with`] constructs an entry in its place. `VecDeque::push_back` takes an entry that
//! was constructed elsewhere, and copies it in larger units than those in which its fields were just
//! written. The processor cannot forward such stores and waits for the cache: a fifth of the time of
//! a local message.
//!
//! # Invariants
//! 1. `places.len()` is a power of two, so at least 1, and `head < places.len()`.
//! 2. `len <= places.len()`.
//! 3. The `len` places from `head` on, wrapping around at the end, are initialized. All others are
//!    not, and are never read or dropped.
//!
//! Methods that remove an entry update `head` and `len` before the entry is returned or dropped, and
//! methods that add one update `len` after it was written. So the invariants also hold if an entry
//! panics while it is constructed or dropped.

use std::mem::MaybeUninit;

/// A double-ended queue.
pub(crate) struct Ring<T> {
    places: Box<[MaybeUninit<T>]>,
    head: usize,
    len: usize,
}

impl<T> Ring<T> {
    /// Creates an empty queue with room for `capacity` entries, rounded up to a power of two.
    pub(crate) fn with_capacity(capacity: usize) -> Ring<T> {
        Ring { places: Box::new_uninit_slice(capacity.next_power_of_two()), head: 0, len: 0 }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline]
    pub(crate) fn capacity(&self) -> usize {
        self.places.len()
    }

    /// Returns the place `distance` places after `head`. Always less than `places.len()`, by
    /// invariant 1.
    #[inline]
    fn place(&self, distance: usize) -> usize {
        self.head.wrapping_add(distance) & (self.places.len() - 1)
    }

    /// Adds the entry that `make` returns at the end. `make` is compiled into the caller and writes
    /// directly to the place of the entry.
    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn push_with(&mut self, make: impl FnOnce() -> T) {
        if self.len == self.places.len() {
            self.grow();
        }
        let at = self.place(self.len);
        // SAFETY: `place` returns an index within bounds.
        unsafe { self.places.get_unchecked_mut(at) }.write(make());
        self.len += 1;
    }

    #[inline]
    pub(crate) fn push_back(&mut self, entry: T) {
        self.push_with(|| entry);
    }

    pub(crate) fn push_front(&mut self, entry: T) {
        if self.len == self.places.len() {
            self.grow();
        }
        self.head = self.place(self.places.len() - 1);
        self.places[self.head].write(entry);
        self.len += 1;
    }

    #[cfg_attr(not(debug_assertions), inline(always))]
    pub(crate) fn pop_front(&mut self) -> Option<T> {
        if self.len == 0 {
            return None;
        }
        let at = self.head;
        self.head = self.place(1);
        self.len -= 1;
        // SAFETY: `head` is within bounds by invariant 1. Its place was initialized by invariant 3,
        // and no longer counts as such, so the entry is read only once.
        Some(unsafe { self.places.get_unchecked(at).assume_init_read() })
    }

    pub(crate) fn pop_back(&mut self) -> Option<T> {
        self.len = self.len.checked_sub(1)?;
        let at = self.place(self.len);
        // SAFETY: the last place was initialized by invariant 3, and no longer counts as such.
        Some(unsafe { self.places[at].assume_init_read() })
    }

    /// Moves all entries of `other` to the end.
    pub(crate) fn append(&mut self, other: &mut Ring<T>) {
        if self.is_empty() {
            return std::mem::swap(self, other);
        }
        while let Some(entry) = other.pop_front() {
            self.push_back(entry);
        }
    }

    /// If the queue is empty, makes its first place the next one, which is the most likely to be in the cache.
    #[inline]
    pub(crate) fn rewind(&mut self) {
        if self.len == 0 {
            self.head = 0;
        }
    }

    /// Drops all entries. The next one is written to the first place.
    pub(crate) fn clear(&mut self) {
        while let Some(entry) = self.pop_front() {
            drop(entry);
        }
        self.head = 0;
    }

    /// Removes the entries from the position `at` on, and returns them.
    pub(crate) fn split_off(&mut self, at: usize) -> Ring<T> {
        let mut rest = Ring::with_capacity(self.len.saturating_sub(at));
        while self.len > at
            && let Some(entry) = self.pop_back()
        {
            rest.push_front(entry);
        }
        rest
    }

    pub(crate) fn front(&self) -> Option<&T> {
        self.iter().next()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.iter_from(0)
    }

    /// Returns the entries from the position `start` on.
    pub(crate) fn iter_from(&self, start: usize) -> impl Iterator<Item = &T> {
        (start..self.len).map(|distance| {
            // SAFETY: the first `len` places are initialized by invariant 3.
            unsafe { self.places[self.place(distance)].assume_init_ref() }
        })
    }

    #[cold]
    #[inline(never)]
    fn grow(&mut self) {
        let mut larger = Ring::with_capacity(2 * self.places.len());
        while let Some(entry) = self.pop_front() {
            larger.places[larger.len].write(entry);
            larger.len += 1;
        }
        *self = larger;
    }
}

impl<T> Default for Ring<T> {
    fn default() -> Ring<T> {
        Ring::with_capacity(1)
    }
}

impl<T> Drop for Ring<T> {
    fn drop(&mut self) {
        /// Drops the remaining entries if one of them panics.
        struct Rest<'a, T>(&'a mut Ring<T>);
        impl<T> Drop for Rest<'_, T> {
            fn drop(&mut self) {
                self.0.clear();
            }
        }
        Rest(self).0.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::rc::Rc;

    use super::*;

    /// Compares a ring with a `VecDeque` over random operations. `Rc` counts the living entries, so
    /// one that is dropped twice or never is found.
    fn agrees_with_deque(seed: u64) {
        let mut random = fastrand::Rng::with_seed(seed);
        let alive = Rc::new(());
        let mut ring = Ring::with_capacity(random.usize(0..5));
        let mut other = Ring::with_capacity(1);
        let (mut model, mut other_model) = (VecDeque::new(), VecDeque::new());
        for number in 0..400 {
            let entry = |number: u32| (number, alive.clone());
            match random.u32(0..12) {
                0..4 => {
                    ring.push_with(|| entry(number));
                    model.push_back(number);
                }
                4 => {
                    ring.push_front(entry(number));
                    model.push_front(number);
                }
                5..8 => assert_eq!(ring.pop_front().map(|(n, _)| n), model.pop_front()),
                8 => assert_eq!(ring.pop_back().map(|(n, _)| n), model.pop_back()),
                9 => {
                    other.push_back(entry(number));
                    other_model.push_back(number);
                }
                10 if random.u32(0..4) == 0 => {
                    ring.append(&mut other);
                    model.append(&mut other_model);
                }
                10 => {
                    let at = random.usize(0..10);
                    let rest = ring.split_off(at);
                    let model_rest = model.split_off(at.min(model.len()));
                    assert!(rest.iter().map(|(n, _)| n).eq(&model_rest), "seed {seed}");
                }
                11 if random.u32(0..20) == 0 => {
                    ring.clear();
                    model.clear();
                }
                _ => ring.rewind(),
            }
            assert!(ring.iter().map(|(n, _)| n).eq(&model), "seed {seed}");
            assert_eq!((ring.len(), ring.is_empty()), (model.len(), model.is_empty()));
            assert_eq!(Rc::strong_count(&alive), 1 + ring.len() + other.len());
        }
        drop((ring, other));
        assert_eq!(Rc::strong_count(&alive), 1, "seed {seed}");
    }

    #[test]
    fn ring_behaves_like_deque() {
        (0..300).for_each(agrees_with_deque);
    }

    #[test]
    fn entries_are_dropped_once_if_one_panics() {
        struct Fragile {
            _alive: Rc<()>,
            panics: bool,
        }
        impl Drop for Fragile {
            fn drop(&mut self) {
                assert!(!self.panics, "fragile");
            }
        }
        let alive = Rc::new(());
        let mut ring = Ring::with_capacity(4);
        for number in 0..6 {
            ring.push_back(Fragile { _alive: alive.clone(), panics: number == 2 });
        }
        let made = catch_unwind(AssertUnwindSafe(|| ring.push_with(|| panic!("not made"))));
        assert!(made.is_err() && ring.len() == 6);
        assert!(catch_unwind(AssertUnwindSafe(|| drop(ring))).is_err());
        assert_eq!(Rc::strong_count(&alive), 1);
    }
}
