//! Resource usage of containers.

use std::fmt::{self, Write as _};

use serde::{Deserialize, Serialize};

use super::{DeviceIo, MemoryDetails, MemoryPressure, StallTimes};

/// Memory usage in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Memory {
    /// Current usage.
    pub used: u64,
    /// Peak usage.
    pub peak: u64,
    /// Limit. `None`: unlimited.
    pub limit: Option<u64>,
    /// Private memory of processes.
    pub anonymous: u64,
    /// File cache, which can be reclaimed.
    pub files: u64,
    /// Shared memory and `tmpfs` files.
    pub shared: u64,
    /// Kernel memory, such as page tables and sockets.
    pub kernel: u64,
    /// Number of processes that were killed because memory ran out.
    pub oom_kills: u64,
}

/// Processor time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cpu {
    /// Total, in microseconds.
    pub total_us: u64,
    /// Time in programs, in microseconds.
    pub user_us: u64,
    /// Time in the kernel, in microseconds.
    pub system_us: u64,
    /// Number of 100 ms periods in which processes ran.
    pub periods: u64,
    /// Number of these periods in which the quota was used up.
    pub throttled: u64,
    /// Total time that processes were throttled, in microseconds.
    pub throttled_us: u64,
}

/// Resource usage. Values without a controller are missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Memory.
    pub memory: Option<Memory>,
    /// Processors.
    pub cpu: Option<Cpu>,
    /// Number of processes and threads.
    pub pids: Option<u64>,
    /// Additional memory statistics.
    pub details: Option<MemoryDetails>,
    /// I/O statistics, by block device.
    pub io: Vec<DeviceIo>,
    /// Stall times.
    pub stalls: StallTimes,
    /// Memory pressure events, if they are counted by [`Alarms`](super::Alarms).
    pub shortage: Option<MemoryPressure>,
}

/// Returns the number after `key`, in lines of keys and numbers.
pub(super) fn number(text: &str, key: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' '));
    line?.trim().parse().ok()
}

/// Parses a file with a single number. `None`: `max`.
pub(super) fn alone(text: &str) -> Option<u64> {
    text.trim().parse().ok()
}

impl Memory {
    /// Adds the breakdown from `memory.stat` of version 1.
    pub(super) fn with_stat_v1(self, stat: &str) -> Memory {
        let get = |key| number(stat, key).unwrap_or(0);
        let shared = get("total_shmem");
        Memory {
            anonymous: get("total_rss"),
            files: get("total_cache").saturating_sub(shared),
            shared,
            ..self
        }
    }

    /// Adds the breakdown from `memory.stat` of version 2.
    pub(super) fn with_stat_v2(self, stat: &str) -> Memory {
        let get = |key| number(stat, key).unwrap_or(0);
        let shared = get("shmem");
        Memory {
            anonymous: get("anon"),
            files: get("file").saturating_sub(shared),
            shared,
            kernel: get("kernel"),
            ..self
        }
    }
}

/// Formats a number of bytes for people.
struct Bytes(u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Bytes(bytes) = self;
        match bytes {
            0..0x400 => write!(f, "{bytes} B"),
            0x400..0x10_0000 => write!(f, "{:.1} KiB", *bytes as f64 / 1024.0),
            _ => write!(f, "{:.1} MiB", *bytes as f64 / 1024.0 / 1024.0),
        }
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let limit = self.limit.map_or("no limit".to_owned(), |limit| Bytes(limit).to_string());
        write!(f, "{} used at most of {limit}", Bytes(self.peak))?;
        let parts = [
            ("its processes", self.anonymous),
            ("shared memory and tmpfs", self.shared),
            ("files", self.files),
            ("the kernel for it", self.kernel),
        ];
        let mut list = String::new();
        for (what, bytes) in parts.into_iter().filter(|(_, bytes)| *bytes > 0) {
            let comma = if list.is_empty() { "" } else { ", " };
            write!(list, "{comma}{what} {}", Bytes(bytes))?;
        }
        match list.is_empty() {
            true => Ok(()),
            false => write!(f, " ({list})"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_does_not_match_a_longer_key() {
        let text = "rss_huge 4\nrss 5\nbad x\n";
        assert_eq!(
            [number(text, "rss"), number(text, "bad"), number(text, "r")],
            [Some(5), None, None]
        );
        assert_eq!([alone("max\n"), alone("7\n")], [None, Some(7)]);
    }

    #[test]
    fn memory_statistics_are_broken_down() {
        let memory = Memory { peak: 64 << 20, limit: Some(64 << 20), ..Memory::default() };
        assert_eq!(memory.to_string(), "64.0 MiB used at most of 64.0 MiB");
        let memory =
            memory.with_stat_v1("total_cache 3072\ntotal_rss 66060288\ntotal_shmem 1024\n");
        let expected = "64.0 MiB used at most of 64.0 MiB (its processes 63.0 MiB, shared memory \
                        and tmpfs 1.0 KiB, files 2.0 KiB)";
        assert_eq!(memory.to_string(), expected);
    }
}
