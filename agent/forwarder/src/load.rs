//! Counts the connections to an instance, and decides whether a host on this machine has room for another one. Pure.

use small_code::SortedMap;

/// A connection is active if its client has sent data in this period or the previous one. In milliseconds.
pub(crate) const PERIOD_MS: u64 = 5_000;
/// Number of active connections from which a local host counts as busy, and shares new ones with other machines.
const BUSY: usize = 16;
/// Number of active connections that a busy local host gets for each one of a remote host. Cheap calls mostly save the
/// second forwarder, and expensive ones need only a few connections to use a remote host fully.
const WEIGHT: usize = 8;
/// Number of open connections that a local host may have more than a remote one. Idle ones need memory, and a small
/// host serves only 1,024.
const SURPLUS_MAX: usize = 512;

/// The connections of this forwarder to an instance.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Load {
    pub(crate) open: usize,
    pub(crate) active: usize,
}

impl Load {
    /// Returns whether a local host with this load gets the next connection, instead of a remote one.
    pub(crate) fn has_room(self, remote: Load) -> bool {
        // A burst of streams uses only half of the surplus, which leaves the rest for later calls.
        let surplus = if self.active < BUSY { SURPLUS_MAX } else { SURPLUS_MAX / 2 };
        self.active < BUSY + WEIGHT * remote.active && self.open < remote.open + surplus
    }
}

/// Numbers of open connections, by the period in which their clients have last sent data.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    open: usize,
    /// Lacks old periods.
    by_period: SortedMap<u64, usize>,
}

impl Connections {
    pub(crate) fn add(&mut self, period: u64) {
        self.open += 1;
        self.by_period.retain(|other, _| other + 1 >= period);
        *self.by_period.entry(period).or_default() += 1;
    }

    pub(crate) fn remove(&mut self, period: u64) {
        self.open -= 1;
        self.by_period.entry(period).and_modify(|count| *count = count.saturating_sub(1));
    }

    pub(crate) fn load(&self, period: u64) -> Load {
        let recent = self.by_period.range(period.saturating_sub(1)..);
        Load { open: self.open, active: recent.map(|(_, count)| count).sum() }
    }
}
