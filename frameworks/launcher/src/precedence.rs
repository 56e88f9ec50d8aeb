//! Decides when the tasks of a program leave free room to its hosts and replicas. Performs no I/O.
//!
//! In a full cluster, tasks would otherwise take the room of each crashed host, until the program is down.

use std::time::Duration;

use tokio::time::Instant;

/// Time for which a missing instance precedes tasks in any case. The master does not know of it during the delay after
/// its crash.
const UNCONDITIONAL: Duration = Duration::from_secs(5);
/// Time in which an instance can take the room of the last task. If it does not, the tasks were not in its way.
const LAST_ROOM: Duration = Duration::from_secs(2);

/// State of the hosts and replicas of a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Instances {
    Complete,
    /// One is missing, and the end of tasks is not known to help.
    Missing,
    /// One is missing, and will have room when some tasks have ended.
    Blocked,
}

#[derive(Debug, Default)]
pub(crate) struct Precedence {
    /// `None`: no instance is missing.
    missing_since: Option<Instant>,
    /// Last time at which a task of the program was running. `None`: never.
    busy_at: Option<Instant>,
}

impl Precedence {
    /// Returns true if no task may start now. `is_busy`: a task of the program is running.
    pub(crate) fn holds(&mut self, instances: Instances, is_busy: bool, now: Instant) -> bool {
        self.busy_at = is_busy.then_some(now).or(self.busy_at);
        if instances == Instances::Complete {
            self.missing_since = None;
            return false;
        }
        let may_be_in_the_way = self.busy_at.is_some_and(|at| now - at < LAST_ROOM);
        now - *self.missing_since.get_or_insert(now) < UNCONDITIONAL
            || instances == Instances::Blocked && may_be_in_the_way
    }
}

#[cfg(test)]
mod tests {
    use super::Instances::{Blocked, Complete, Missing};
    use super::*;

    #[test]
    fn tasks_wait_only_while_that_can_help_an_instance() {
        let (mut precedence, start) = (Precedence::default(), Instant::now());
        for (second, instances, is_busy, expected) in [
            (0, Complete, true, false),
            (1, Missing, true, true),
            (7, Missing, true, false), // it fits nowhere, or keeps crashing
            (3600, Blocked, true, true),
            (3601, Blocked, false, true),
            (3603, Blocked, false, false), // other work is in its way
            (3604, Complete, false, false),
            (3605, Missing, false, true),
        ] {
            let now = start + Duration::from_secs(second);
            assert_eq!(precedence.holds(instances, is_busy, now), expected, "{second}");
        }
    }
}
