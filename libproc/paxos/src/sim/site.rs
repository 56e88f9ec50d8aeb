//! A simulated machine: a replica that may be running, its disk and its clock.

use super::disk::Disk;
use crate::{Life, Member, Millis, NodeId, Position, Replica, Span, Status};

/// A simulated machine.
#[derive(Clone, Debug)]
pub(crate) struct Site {
    pub(crate) node: NodeId,
    pub(crate) replica: Option<Replica>,
    pub(crate) disk: Disk,
    /// Number of starts, to ignore events scheduled before a restart.
    pub(crate) start: u32,
    /// Time of its timer event, in simulated microseconds.
    pub(crate) timer_at: u64,
    /// The process is suspended until this time.
    pub(crate) paused_until: u64,
    /// Last position learned by its application.
    pub(crate) learned: Position,
    /// The life whose promises are lost, until the replica is a member with another life.
    pub(crate) forgot: Option<Life>,
    /// True if the machine stays down for the rest of the run.
    pub(crate) retired: bool,
    clock_offset_ms: u64,
    clock_permille: u64,
}

impl Site {
    pub(crate) fn new(node: NodeId, clock_offset_ms: u64, clock_permille: u64) -> Self {
        Self {
            node,
            replica: None,
            disk: Disk::default(),
            start: 0,
            timer_at: u64::MAX,
            paused_until: 0,
            learned: Position::ZERO,
            forgot: None,
            retired: false,
            clock_offset_ms,
            clock_permille,
        }
    }

    /// Returns the time shown by its clock.
    pub(crate) fn clock(&self, time_us: u64) -> Millis {
        Millis(time_us / 1_000 * self.clock_permille / 1_000 + self.clock_offset_ms)
    }

    /// Returns when its clock will show `millis`.
    pub(crate) fn when(&self, millis: Millis) -> u64 {
        let shown = millis.0.saturating_sub(self.clock_offset_ms);
        shown.saturating_mul(1_000).div_ceil(self.clock_permille).saturating_mul(1_000)
    }

    /// Returns its id and the life stored on its disk.
    pub(crate) fn member(&self) -> Member {
        Member { node: self.node, life: self.disk.durable.life() }
    }

    /// Returns the damaged positions.
    pub(crate) fn damage(&self) -> impl Iterator<Item = &Span> {
        let running = self.replica.as_ref().map_or(&[][..], |replica| replica.damage());
        self.disk.durable.damage().iter().chain(running)
    }

    pub(crate) fn is_healthy(&self) -> bool {
        let status = self.replica.as_ref().map(Replica::status);
        self.forgot.is_none() && self.damage().next().is_none() && status == Some(Status::Voting)
    }
}
