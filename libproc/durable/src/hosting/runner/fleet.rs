//! The machines of a program without a cluster, and the faults that a test gives them. Performs no I/O.
//!
//! Times are in milliseconds since 1970.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;

use small_code::SortedMap;

use super::machine::Machine;
use crate::methods::tasks::Phase;

/// Durations of silence after which a machine is unreachable, and its attempts are lost. A cluster has these defaults.
const UNREACHABLE_MS: u64 = 75_000;
const LOST_MS: u64 = UNREACHABLE_MS + 300_000;

/// A machine and its faults.
pub(crate) struct Agent {
    pub(super) machine: Machine,
    /// The deadline of its drain. `None`: it is not drained.
    pub(crate) drained_ms: Option<u64>,
    /// The period in which it does not respond.
    pub(crate) silent_ms: Range<u64>,
}

impl Agent {
    pub(super) fn takes_tasks(&self, now_ms: u64) -> bool {
        self.drained_ms.is_none() && !self.silent_ms.contains(&now_ms)
    }

    fn is_silent_for(&self, time_ms: u64, now_ms: u64) -> bool {
        self.silent_ms.contains(&now_ms) && now_ms - self.silent_ms.start >= time_ms
    }
}

#[derive(Default)]
pub(crate) struct Fleet {
    /// The machines by their hostnames.
    pub(crate) agents: SortedMap<String, Agent>,
    /// The hostname of each volume. A volume outlasts the absence of its machine.
    pub(super) volumes: BTreeMap<String, String>,
    /// A loopback address for each hostname that was ever listed.
    pub(super) addresses: SortedMap<String, IpAddr>,
}

impl Fleet {
    /// Replaces the machines, and ends all faults.
    pub(crate) fn set(&mut self, machines: Vec<Machine>) {
        self.agents.clear();
        for machine in machines {
            let (hostname, count) = (machine.hostname.clone(), self.addresses.len() as u32);
            let address = Ipv4Addr::from_bits(Ipv4Addr::LOCALHOST.to_bits() + count);
            self.addresses.entry(hostname.clone()).or_insert(address.into());
            self.agents.insert(hostname, Agent { machine, drained_ms: None, silent_ms: 0..0 });
        }
    }

    pub(super) fn is_silent(&self, hostname: &str, now_ms: u64) -> bool {
        self.agents.get(hostname).is_some_and(|agent| agent.silent_ms.contains(&now_ms))
    }

    /// Returns true if the attempts on a machine are lost.
    pub(super) fn is_lost(&self, hostname: &str, now_ms: u64) -> bool {
        self.agents.get(hostname).is_none_or(|agent| {
            agent.is_silent_for(LOST_MS, now_ms) || agent.drained_ms.is_some_and(|it| it <= now_ms)
        })
    }

    /// Returns the phase that a fault gives the attempts on a machine. `None`: no fault has been noticed.
    pub(super) fn phase(&self, hostname: &str, now_ms: u64) -> Option<Phase> {
        let agent = self.agents.get(hostname)?;
        let unreachable = agent.is_silent_for(UNREACHABLE_MS, now_ms).then_some(Phase::Unreachable);
        unreachable.or(agent.drained_ms.map(|_| Phase::Draining))
    }

    /// Returns the next time at which a fault may change its effect.
    pub(super) fn next_change_ms(&self, now_ms: u64) -> Option<u64> {
        let times = self.agents.values().flat_map(|Agent { drained_ms, silent_ms, .. }| {
            let Range { start, end } = *silent_ms;
            [drained_ms.unwrap_or(0), start + UNREACHABLE_MS, start + LOST_MS, end]
        });
        times.filter(|time_ms| *time_ms > now_ms).min()
    }
}
