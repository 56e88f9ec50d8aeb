//! Additional statistics of containers, for monitoring.

use super::usage::{alone, number};
use super::{Cgroup, Controller, Version};

/// Additional memory statistics, in bytes unless stated otherwise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryDetails {
    /// Limit. `None`: unlimited.
    pub limit: Option<u64>,
    /// Swap usage.
    pub swap: Option<u64>,
    /// Usage of memory and swap.
    pub with_swap: Option<u64>,
    /// Memory-mapped files.
    pub mapped: Option<u64>,
    /// Memory that can be neither swapped nor reclaimed.
    pub unevictable: Option<u64>,
    /// Kernel buffers for TCP.
    pub tcp: Option<u64>,
    /// Number of times that the usage reached the limit.
    pub limit_met: Option<u64>,
}

/// I/O statistics of a block device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeviceIo {
    /// Major and minor device number.
    pub device: (u64, u64),
    /// Bytes read.
    pub read_bytes: u64,
    /// Bytes written.
    pub written_bytes: u64,
    /// Number of read operations.
    pub reads: u64,
    /// Number of write operations.
    pub writes: u64,
}

/// Time that processes were stalled for lack of a resource, in microseconds. Available in version 2
/// only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StallTimes {
    /// Waiting for a processor.
    pub cpu_us: Option<u64>,
    /// Waiting for memory.
    pub memory_us: Option<u64>,
    /// Waiting for I/O.
    pub io_us: Option<u64>,
}

/// Version 1 reports this value if there is no limit: the maximum of its counter, in whole pages.
const NO_LIMIT: u64 = 1 << 62;

impl Cgroup {
    /// Reads additional memory statistics.
    pub fn memory_details(&self) -> Option<MemoryDetails> {
        let read = |file| self.read(Controller::Memory, file);
        let one = |file| read(file).and_then(|text| alone(&text));
        let stat = read("memory.stat")?;
        let of_stat = |key| number(&stat, key);
        Some(match self.seats.get(&Controller::Memory)?.version {
            Version::V1 => MemoryDetails {
                limit: one("memory.limit_in_bytes").filter(|limit| *limit < NO_LIMIT),
                swap: of_stat("total_swap"),
                with_swap: one("memory.memsw.usage_in_bytes"),
                mapped: of_stat("total_mapped_file"),
                unevictable: of_stat("total_unevictable"),
                tcp: one("memory.kmem.tcp.usage_in_bytes"),
                limit_met: one("memory.failcnt"),
            },
            Version::V2 => {
                let swap = one("memory.swap.current");
                let events = read("memory.events").unwrap_or_default();
                MemoryDetails {
                    limit: one("memory.max"),
                    swap,
                    with_swap: swap.zip(one("memory.current")).map(|(swap, memory)| swap + memory),
                    mapped: of_stat("file_mapped"),
                    unevictable: of_stat("unevictable"),
                    tcp: of_stat("sock"),
                    limit_met: number(&events, "max"),
                }
            }
        })
    }

    /// Reads the I/O statistics of block devices.
    pub fn io(&self) -> Vec<DeviceIo> {
        let read = |file| self.read(Controller::Io, file).unwrap_or_default();
        match self.seats.get(&Controller::Io).map(|seat| seat.version) {
            Some(Version::V1) => io_v1(
                &read("blkio.throttle.io_service_bytes_recursive"),
                &read("blkio.throttle.io_serviced_recursive"),
            ),
            Some(Version::V2) => io_v2(&read("io.stat")),
            None => Vec::new(),
        }
    }

    /// Reads the stall times.
    pub fn stalls(&self) -> StallTimes {
        // Version 2 has these files in every group, whatever its controllers.
        let mut of_two = self.seats.iter();
        let of_two = of_two.find(|(_, seat)| seat.version == Version::V2);
        let Some((controller, _)) = of_two else {
            return StallTimes::default();
        };
        let total = |file| self.read(*controller, file).and_then(|text| stalled(&text));
        StallTimes {
            cpu_us: total("cpu.pressure"),
            memory_us: total("memory.pressure"),
            io_us: total("io.pressure"),
        }
    }
}

/// Parses `some avg10=0.00 avg60=0.00 avg300=0.00 total=16309`.
fn stalled(text: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix("some "))?;
    let total = line.split(' ').find_map(|word| word.strip_prefix("total="));
    total?.parse().ok()
}

fn device(text: &str) -> Option<(u64, u64)> {
    let (major, minor) = text.split_once(':')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// Parses lines such as `8:0 Read 4096`: one text with bytes, one with numbers of operations.
fn io_v1(bytes: &str, counts: &str) -> Vec<DeviceIo> {
    let mut devices: Vec<DeviceIo> = Vec::new();
    let lines = bytes.lines().map(|line| (line, true));
    let lines = lines.chain(counts.lines().map(|line| (line, false)));
    for (line, is_bytes) in lines {
        let mut words = line.split(' ');
        let (Some(device), Some(what), Some(Ok(value))) =
            (words.next().and_then(device), words.next(), words.next().map(str::parse))
        else {
            continue; // total over all devices
        };
        let known = devices.iter().position(|known| known.device == device);
        let at = known.unwrap_or_else(|| {
            devices.push(DeviceIo { device, ..DeviceIo::default() });
            devices.len() - 1
        });
        match (what, is_bytes) {
            ("Read", true) => devices[at].read_bytes = value,
            ("Write", true) => devices[at].written_bytes = value,
            ("Read", false) => devices[at].reads = value,
            ("Write", false) => devices[at].writes = value,
            _ => {} // other breakdowns of the same total
        }
    }
    devices
}

/// Parses lines such as `8:0 rbytes=4096 wbytes=0 rios=1 wios=0 dbytes=0 dios=0`.
fn io_v2(text: &str) -> Vec<DeviceIo> {
    let read = |line: &str| {
        let (name, values) = line.split_once(' ')?;
        let value = |key: &str| {
            let mut values = values.split(' ');
            let value = values.find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
            value.and_then(|value| value.parse().ok()).unwrap_or(0)
        };
        Some(DeviceIo {
            device: device(name)?,
            read_bytes: value("rbytes"),
            written_bytes: value("wbytes"),
            reads: value("rios"),
            writes: value("wios"),
        })
    };
    text.lines().filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_statistics_agree_in_both_cgroup_versions() {
        let expected = [DeviceIo {
            device: (8, 16),
            read_bytes: 4096,
            written_bytes: 8192,
            reads: 1,
            writes: 2,
        }];
        let bytes = "8:16 Read 4096\n8:16 Write 8192\n8:16 Sync 9\n8:16 Total 12288\nTotal 12288\n";
        let counts = "8:16 Read 1\n8:16 Write 2\n8:16 Discard 0\nTotal 3\n";
        assert_eq!(io_v1(bytes, counts), expected);
        let text = "8:16 rbytes=4096 wbytes=8192 rios=1 wios=2 dbytes=0 dios=0\n";
        assert_eq!(io_v2(text), expected);
        assert_eq!((io_v1("Total 0\n", ""), io_v2("8:x\n")), (vec![], vec![]));
    }

    #[test]
    fn pressure_totals_are_read() {
        let text = "some avg10=0.00 avg60=0.00 avg300=0.00 total=16309\n\
                    full avg10=0.00 avg60=0.00 avg300=0.00 total=3766\n";
        assert_eq!((stalled(text), stalled("")), (Some(16309), None));
    }
}
