//! Resource limits of containers, as settings of control groups.

use devices::Rule;
use serde::{Deserialize, Serialize};

use super::{Controller, Version};

/// Period for processor quotas, in microseconds.
const PERIOD_US: u64 = 100_000;
/// Minimum quota that the kernel accepts, in microseconds.
const QUOTA_US_MIN: u64 = 1_000;
/// Minimum memory limit. No program can start with less.
pub const MEMORY_BYTES_MIN: u64 = 32 << 20;

/// Resource limits of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Share of processors when they are all busy, in thousandths of one.
    pub cpus: u64,
    /// Maximum number of processors, in thousandths of one. `None`: unlimited.
    pub cpus_max: Option<u64>,
    /// Guaranteed memory in bytes.
    pub memory: u64,
    /// Maximum memory in bytes. `None`: unlimited.
    pub memory_max: Option<u64>,
    /// Whether the memory limit includes swap.
    pub count_swap: bool,
    /// Maximum number of processes and threads. `None`: unlimited.
    pub pids_max: Option<u64>,
    /// Assigned processors. `None`: all.
    pub cpuset: Option<Cpuset>,
    /// I/O weight relative to other containers, from 10 to 1000.
    pub io_weight: Option<u16>,
    /// Accessible devices. `None`: all.
    pub devices: Option<Vec<Rule>>,
    /// Whether a task may use more than it requested, unless it has an explicit limit.
    #[serde(default)]
    pub only_explicit: bool,
}

/// Processors and the memory nodes next to them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cpuset {
    /// List of processors, as `0-3,8`.
    pub cpus: String,
    /// List of memory nodes, as `0-3,8`.
    pub mems: String,
}

impl Limits {
    /// Returns the files of a controller and their values, in the order in which they must be
    /// written.
    pub(super) fn settings(
        &self,
        controller: Controller,
        version: Version,
    ) -> Vec<(&'static str, String)> {
        match (controller, version) {
            (Controller::Cpu, Version::V1) => {
                let quota = self.quota_us().map_or("-1".to_owned(), |us| us.to_string());
                vec![
                    ("cpu.shares", (self.cpus * 1024 / 1000).max(2).to_string()),
                    ("cpu.cfs_period_us", PERIOD_US.to_string()),
                    ("cpu.cfs_quota_us", quota),
                ]
            }
            (Controller::Cpu, Version::V2) => {
                let quota = self.quota_us().map_or("max".to_owned(), |us| us.to_string());
                let weight = (self.cpus / 10).clamp(1, 10_000);
                vec![
                    ("cpu.weight", weight.to_string()),
                    ("cpu.max", format!("{quota} {PERIOD_US}")),
                ]
            }
            (Controller::Memory, Version::V1) => self.memory_v1(),
            (Controller::Memory, Version::V2) => self.memory_v2(),
            (Controller::Pids, _) => {
                let most = self.pids_max.map_or("max".to_owned(), |most| most.to_string());
                vec![("pids.max", most)]
            }
            (Controller::Cpuset, _) => match &self.cpuset {
                Some(Cpuset { cpus, mems }) => {
                    vec![("cpuset.cpus", cpus.clone()), ("cpuset.mems", mems.clone())]
                }
                None => Vec::new(),
            },
            (Controller::Devices, Version::V1) => match &self.devices {
                Some(devices) => {
                    let allowed = devices.iter().flat_map(Rule::lines);
                    let allowed = allowed.map(|line| ("devices.allow", line));
                    std::iter::once(("devices.deny", "a".to_owned())).chain(allowed).collect()
                }
                None => Vec::new(),
            },
            // Device rules of version 2 are a program, and not a file. The weight is written
            // separately, since its file depends on the I/O scheduler.
            (Controller::Devices, Version::V2) | (Controller::Cpuacct | Controller::Io, _) => {
                Vec::new()
            }
        }
    }

    fn quota_us(&self) -> Option<u64> {
        let most = self.cpus_max?;
        Some((most.saturating_mul(PERIOD_US) / 1000).max(QUOTA_US_MIN))
    }

    /// Returns the memory limit in bytes, at least what a program needs to start.
    pub fn memory_limit(&self) -> Option<u64> {
        self.memory_max.map(|most| most.max(MEMORY_BYTES_MIN))
    }

    /// Returns the guaranteed memory in bytes, at least what a program needs to start.
    pub fn memory_low(&self) -> u64 {
        self.memory.max(MEMORY_BYTES_MIN)
    }

    fn memory_v1(&self) -> Vec<(&'static str, String)> {
        let text = |bytes: Option<u64>| bytes.map_or("-1".to_owned(), |bytes| bytes.to_string());
        let soft = self.memory_low();
        let most = text(self.memory_limit());
        let mut settings = vec![
            ("memory.soft_limit_in_bytes", soft.to_string()),
            ("memory.limit_in_bytes", most.clone()),
        ];
        if self.count_swap {
            settings.push(("memory.memsw.limit_in_bytes", most));
        }
        settings
    }

    fn memory_v2(&self) -> Vec<(&'static str, String)> {
        let soft = self.memory_low();
        let most = self.memory_limit().map_or("max".to_owned(), |bytes| bytes.to_string());
        let mut settings = vec![
            ("memory.low", soft.to_string()),
            ("memory.max", most),
            // If one process runs out of memory, all are killed: a task without one of its
            // processes is broken.
            ("memory.oom.group", "1".to_owned()),
        ];
        if self.count_swap && self.memory_max.is_some() {
            settings.push(("memory.swap.max", "0".to_owned()));
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits() -> Limits {
        Limits {
            cpus: 500,
            cpus_max: Some(1500),
            memory: 64 << 20,
            memory_max: Some(128 << 20),
            count_swap: true,
            pids_max: Some(100),
            ..Limits::default()
        }
    }

    fn written(limits: &Limits, controller: Controller, version: Version) -> Vec<String> {
        let settings = limits.settings(controller, version).into_iter();
        settings.map(|(file, value)| format!("{file}={value}")).collect()
    }

    #[test]
    fn cpu_request_and_limit_become_weight_and_quota() {
        let v1 = ["cpu.shares=512", "cpu.cfs_period_us=100000", "cpu.cfs_quota_us=150000"];
        assert_eq!(written(&limits(), Controller::Cpu, Version::V1), v1);
        let v2 = ["cpu.weight=50", "cpu.max=150000 100000"];
        assert_eq!(written(&limits(), Controller::Cpu, Version::V2), v2);
    }

    #[test]
    fn memory_request_and_limit_become_soft_and_hard_limit() {
        let v1 = [
            "memory.soft_limit_in_bytes=67108864",
            "memory.limit_in_bytes=134217728",
            "memory.memsw.limit_in_bytes=134217728",
        ];
        assert_eq!(written(&limits(), Controller::Memory, Version::V1), v1);
        let v2 = [
            "memory.low=67108864",
            "memory.max=134217728",
            "memory.oom.group=1",
            "memory.swap.max=0",
        ];
        assert_eq!(written(&limits(), Controller::Memory, Version::V2), v2);
    }

    #[test]
    fn extreme_cpu_values_are_clamped_to_the_minimum() {
        let tiny = Limits { cpus_max: Some(0), memory_max: Some(1), ..Limits::default() };
        let v1 = ["cpu.shares=2", "cpu.cfs_period_us=100000", "cpu.cfs_quota_us=1000"];
        assert_eq!(written(&tiny, Controller::Cpu, Version::V1), v1);
        assert_eq!(tiny.memory_limit(), Some(MEMORY_BYTES_MIN));
        assert_eq!(written(&tiny, Controller::Cpu, Version::V2)[0], "cpu.weight=1");
        let huge = Limits { cpus: u64::MAX / 1024, cpus_max: Some(u64::MAX), ..Limits::default() };
        assert_eq!(written(&huge, Controller::Cpu, Version::V2)[0], "cpu.weight=10000");
        assert_eq!(written(&huge, Controller::Cpu, Version::V1).len(), 3);
    }

    #[test]
    fn absent_limits_set_nothing() {
        let free = Limits::default();
        assert_eq!(written(&free, Controller::Pids, Version::V2), ["pids.max=max"]);
        let memory = written(&free, Controller::Memory, Version::V1);
        assert_eq!(memory[1], "memory.limit_in_bytes=-1");
        for controller in [Controller::Cpuset, Controller::Io, Controller::Devices] {
            assert!(written(&free, controller, Version::V1).is_empty());
        }
    }
}
