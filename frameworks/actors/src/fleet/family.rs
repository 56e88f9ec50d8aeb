//! Actors that were spawned by other actors. They are stopped when their parent ends or restarts, because their
//! addresses were part of its state.

use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use small_code::{SortedMap, SortedSet};

use super::{ActorNumber, Fleet};

/// An actor between one of its starts and the following end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Parent {
    pub(crate) actor: ActorNumber,
    /// Number of its restarts before this start.
    pub(crate) restarts: u64,
}

#[derive(Debug, Default)]
pub(super) struct Families {
    children: SortedMap<ActorNumber, SortedSet<ActorNumber>>,
    parents: SortedMap<ActorNumber, ActorNumber>,
}

impl Families {
    /// Forgets an actor that has ended permanently.
    pub(super) fn forget(&mut self, actor: ActorNumber) {
        if let Some(parent) = self.parents.remove(&actor)
            && let Some(children) = self.children.get_mut(&parent)
        {
            children.remove(&actor);
        }
    }
}

impl Fleet {
    /// Returns false if the parent has ended or restarted, so that it must not get children.
    pub(crate) fn is_alive(&self, parent: Parent) -> bool {
        self.restarts(parent.actor) == Ok(parent.restarts)
    }

    /// Makes new actors the children of a parent that [is alive](Fleet::is_alive).
    pub(crate) fn adopt(&mut self, parent: Parent, children: Range<ActorNumber>) {
        self.families.parents.extend(children.clone().map(|child| (child, parent.actor)));
        self.families.children.entry(parent.actor).or_default().extend(children);
    }

    /// Stops all descendants of an actor that no longer runs.
    pub(super) fn stop_children(&mut self, parent: ActorNumber, now: Duration) {
        let mut left = self.families.children.remove(&parent).unwrap_or_default();
        while let Some(child) = left.pop_first() {
            left.extend(self.families.children.remove(&child).unwrap_or_default());
            self.begin_stop(child, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::fleet::tests::{SECOND, cpus, fleet, offer};
    use crate::fleet::{End, Limits, Output};

    #[test]
    fn restart_stops_starting_and_waiting_descendants_and_refuses_late_ones() {
        let (mut fleet, parent) = (fleet(Limits::default()), Parent { actor: 0, restarts: 0 });
        let (kind, args) = (Arc::from("worker"), vec![Arc::from([]); 3]);
        fleet.spawn(&kind, &cpus(0.5), &[], args, SECOND).unwrap();
        fleet.offers(vec![offer("a", 1.0)], SECOND);
        fleet.joined(0, SECOND);
        assert!(fleet.is_alive(parent));
        fleet.adopt(parent, 1..2);
        fleet.adopt(Parent { actor: 1, restarts: 0 }, 2..3);
        let outputs = fleet.ended(0, vec![(0, Some("panicked".to_owned()))], SECOND);
        assert_eq!(outputs, [Output::Stop(0, 1), Output::Gone(2, End::Stopped)]);
        assert!(!fleet.is_alive(parent));
        assert!(fleet.started(0, vec![(1, None)], SECOND).contains(&Output::Stop(0, 1)));
        fleet.ended(0, vec![(1, None)], SECOND);
        assert!(fleet.families.parents.is_empty() && fleet.families.children.is_empty());
    }
}
