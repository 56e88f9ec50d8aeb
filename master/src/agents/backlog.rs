//! Work that a process does in portions, so that its other messages are handled in between. Pure.

use std::collections::VecDeque;

/// Items in the order of their arrival, each with its cost.
///
/// When [`push`](Self::push) returns true, the caller takes one portion after another, until it gets an empty one.
#[derive(Debug)]
pub(crate) struct Backlog<T> {
    items: VecDeque<(T, usize)>,
    /// True while the caller takes portions.
    is_active: bool,
}

impl<T> Default for Backlog<T> {
    fn default() -> Self {
        Self { items: VecDeque::new(), is_active: false }
    }
}

impl<T> Backlog<T> {
    /// Adds an item. Returns true if the caller has to begin taking portions.
    pub(crate) fn push(&mut self, item: T, cost: usize) -> bool {
        self.items.push_back((item, cost));
        !std::mem::replace(&mut self.is_active, true)
    }

    /// Removes the oldest items whose costs add up to at most `budget`. An item that exceeds the budget is a portion of
    /// its own.
    pub(crate) fn take_portion(&mut self, budget: usize) -> Vec<T> {
        if self.items.is_empty() {
            *self = Self::default(); // also frees the memory of a burst
            return Vec::new();
        }
        let mut spent = 0;
        let fitting = self.items.iter().take_while(|(_, cost)| {
            spent += cost;
            spent <= budget
        });
        let count = fitting.count().max(1);
        self.items.drain(..count).map(|(item, _)| item).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn portions_keep_order_and_budget() {
        let mut backlog = Backlog::default();
        for cost in [4, 6, 1, 50, 3, 3] {
            backlog.push(cost, cost);
        }
        let portions = [(); 5].map(|()| backlog.take_portion(10));
        assert_eq!(portions, [vec![4, 6], vec![1], vec![50], vec![3, 3], vec![]]);
    }

    #[test]
    fn portions_begin_again_only_after_an_empty_one() {
        let mut backlog = Backlog::default();
        assert!(backlog.push('a', 1));
        assert_eq!(backlog.take_portion(2), ['a']);
        assert!(!backlog.push('b', 1) && !backlog.push('c', 1));
        assert_eq!(backlog.take_portion(2), ['b', 'c']);
        assert!(backlog.take_portion(2).is_empty());
        assert!(backlog.push('d', 1));
    }
}
