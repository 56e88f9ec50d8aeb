//! Tracks every spout tuple until all tuples derived from it are processed.
//!
//! As in Storm, each transfer of a tuple between two tasks is an edge with a random number. The
//! spout keeps the XOR of all numbers: each is added once when the edge starts and once when it is
//! completed. The result is zero when no edge is left. So tracking needs constant memory per spout
//! tuple.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The place of a tuple in the tree of a spout tuple.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Root {
    /// The task of the spout.
    pub(super) spout: u32,
    pub(super) tree: u64,
    /// The number of the tuple's edge.
    pub(super) way: u64,
}

/// Generates random edge numbers.
#[derive(Default)]
pub(super) struct Ways {
    state: RandomState,
    made: u64,
}

impl Ways {
    pub(super) fn next(&mut self) -> u64 {
        self.made += 1;
        self.state.hash_one(self.made)
    }
}

/// The spout tuples that are not processed yet.
#[derive(Default)]
pub(super) struct Trees {
    open: HashMap<u64, Tree>,
    made: u64,
}

struct Tree {
    /// The id that the spout assigned to the tuple.
    id: Value,
    ways: u64,
    due_ms: u64,
}

impl Trees {
    /// Creates a tree that times out at `due_ms`. Its first edges must then be
    /// [added](Trees::processed).
    pub(super) fn add(&mut self, id: Value, due_ms: u64) -> u64 {
        self.made += 1;
        let tree = Tree { id, ways: 0, due_ms };
        self.open.insert(self.made, tree);
        self.made
    }

    /// Adds the XOR of started and completed edges. Returns the id of the spout tuple if no edge is
    /// left.
    pub(super) fn processed(&mut self, tree: u64, ways: u64) -> Option<Value> {
        let open = self.open.get_mut(&tree)?;
        open.ways ^= ways;
        match open.ways {
            0 => self.remove(tree),
            _ => None,
        }
    }

    /// Removes a tree, and returns the id of its spout tuple.
    pub(super) fn remove(&mut self, tree: u64) -> Option<Value> {
        Some(self.open.remove(&tree)?.id)
    }

    /// Removes trees that have timed out, and returns the ids of their spout tuples.
    pub(super) fn expired(&mut self, now_ms: u64) -> Vec<Value> {
        let late = self.open.extract_if(|_, tree| tree.due_ms <= now_ms);
        late.map(|(_, tree)| tree.id).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }
}

/// Tuples that a bolt has received and not acknowledged yet.
#[derive(Default)]
pub(super) struct Inputs {
    open: HashMap<u64, Vec<Root>>,
    made: u64,
}

impl Inputs {
    /// Adds a tuple, and returns the number that identifies it to the bolt.
    pub(super) fn take(&mut self, roots: Vec<Root>) -> u64 {
        self.made += 1;
        self.open.insert(self.made, roots);
        self.made
    }

    /// Returns the roots of a new tuple derived from these inputs, with a new edge in each tree.
    pub(super) fn derive(&mut self, from: &[u64], ways: &mut Ways) -> Vec<Root> {
        let mut grown: Vec<Root> = Vec::new();
        for input in from {
            for root in self.open.get_mut(input).into_iter().flatten() {
                let way = ways.next();
                root.way ^= way;
                let is_same =
                    |other: &&mut Root| (other.spout, other.tree) == (root.spout, root.tree);
                match grown.iter_mut().find(is_same) {
                    Some(same) => same.way ^= way,
                    None => grown.push(Root { way, ..*root }),
                }
            }
        }
        grown
    }

    /// Removes an acknowledged tuple. Returns its completed edges, combined with those of the
    /// tuples derived from it.
    pub(super) fn answer(&mut self, input: u64) -> Vec<Root> {
        self.open.remove(&input).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn tuple_without_subscribers_is_complete_immediately() {
        let mut trees = Trees::default();
        let tree = trees.add("a".into(), 10);
        assert_eq!(trees.processed(tree, 0), Some("a".into()));
        assert_eq!(trees.processed(tree, 0), None);
    }

    #[test]
    fn expired_trees_are_returned_once() {
        let mut trees = Trees::default();
        trees.add("a".into(), 10);
        trees.add("b".into(), 20);
        assert_eq!(trees.expired(10), [Value::from("a")]);
        assert_eq!(trees.expired(10), [] as [Value; 0]);
        assert_eq!(trees.len(), 1);
    }

    proptest! {
        /// Bolts derive tuples from one or several others, and acknowledge them in any order. The
        /// tree must be complete after the last acknowledgement, and not earlier.
        #[test]
        fn tree_is_complete_after_the_last_acknowledgement(
            steps in prop::collection::vec((any::<prop::sample::Index>(), any::<prop::sample::Index>(), 0..4_u8), 1..60),
        ) {
            let (mut trees, mut inputs, mut ways) = (Trees::default(), Inputs::default(), Ways::default());
            let tree = trees.add("a".into(), 10);
            let way = ways.next();
            prop_assert_eq!(trees.processed(tree, way), None);
            let mut open = vec![inputs.take(vec![Root { spout: 1, tree, way }])];
            for (one, other, what) in steps {
                if what == 0 && open.len() > 1 {
                    let answered = open.swap_remove(one.index(open.len()));
                    for root in inputs.answer(answered) {
                        prop_assert_eq!(trees.processed(root.tree, root.way), None);
                    }
                } else {
                    let from = [open[one.index(open.len())], open[other.index(open.len())]];
                    let from = if what == 1 && from[0] != from[1] { &from[..] } else { &from[..1] };
                    let roots = inputs.derive(from, &mut ways);
                    open.push(inputs.take(roots));
                }
            }
            let mut ends = Vec::new();
            for (left, input) in open.iter().enumerate() {
                for root in inputs.answer(*input) {
                    let end = trees.processed(root.tree, root.way);
                    prop_assert_eq!(end.is_some(), left + 1 == open.len());
                    ends.extend(end);
                }
            }
            prop_assert_eq!(ends, vec![Value::from("a")]);
        }
    }
}
