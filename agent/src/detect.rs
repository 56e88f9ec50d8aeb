//! Detects the resources of the machine by the rules of Apache Mesos.

use std::{fs, io, num::NonZero, path::Path, thread};

use nix::{sys::statvfs::statvfs, unistd::gethostname};

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
/// Memory reserved for the system in MiB. If the machine has less than twice that, half of its
/// memory.
const MEMORY_KEPT_MIB: u64 = 1024;
/// Disk space reserved for the system in MiB. If the disk has less than twice that, half of it.
const DISK_KEPT_MIB: u64 = 5 * 1024;
/// Range of ports to offer.
const PORTS: (u16, u16) = (31000, 32000);
/// Files with the memory limit of a control group: prefix in `/proc/self/cgroup`, mount point, and
/// name. For version 2 and version 1.
const CGROUP_LIMITS: [(&str, &str, &str); 2] = [
    ("0::", "/sys/fs/cgroup", "memory.max"),
    (":memory:", "/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
];

/// Resources of the machine.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Detected {
    /// Number of processors, limited by the affinity and the control group of this process.
    pub cpus: f64,
    /// Memory in MiB, without the part reserved for the system.
    pub mem_mib: u64,
    /// Space of the disk with the work directory in MiB, without the part reserved for the system.
    pub disk_mib: u64,
    /// First and last port.
    pub ports: (u16, u16),
}

/// Detects the resources. `work_directory` must exist.
///
/// # Errors
/// The memory or the disk cannot be measured.
pub fn detect(work_directory: &Path) -> io::Result<Detected> {
    let memory = total_memory(&fs::read_to_string("/proc/meminfo")?)
        .ok_or_else(|| io::Error::other("/proc/meminfo has no MemTotal"))?;
    let memory = cgroup_memory().map_or(memory, |limit| limit.min(memory));
    Ok(Detected {
        cpus: thread::available_parallelism().map_or(1, NonZero::get) as f64,
        mem_mib: keep(memory / MIB, MEMORY_KEPT_MIB),
        disk_mib: keep(disk(work_directory)?.total / MIB, DISK_KEPT_MIB),
        ports: PORTS,
    })
}

/// Returns the host name of the machine.
///
/// # Errors
/// The host name is not valid UTF-8.
pub fn hostname() -> io::Result<String> {
    gethostname()?.into_string().map_err(|_| io::Error::other("the host name is not valid UTF-8"))
}

/// Returns the used part of the disk with `directory`, in millionths. As in `df`, reserved space
/// counts as neither used nor free.
///
/// # Errors
/// The directory does not exist.
pub fn disk_usage_ppm(directory: &Path) -> io::Result<u32> {
    Ok(disk(directory)?.usage_ppm())
}

/// Returns the free space of the disk with `directory` in bytes.
///
/// # Errors
/// The disk cannot be measured.
pub(crate) fn disk_available(directory: &Path) -> io::Result<u64> {
    Ok(disk(directory)?.available)
}

/// Disk sizes in bytes.
struct Disk {
    total: u64,
    used: u64,
    available: u64,
}

impl Disk {
    fn usage_ppm(&self) -> u32 {
        let usable = u128::from(self.used) + u128::from(self.available);
        (u128::from(self.used) * 1_000_000 / usable.max(1)) as u32
    }
}

fn disk(directory: &Path) -> io::Result<Disk> {
    let status = statvfs(directory)?;
    let bytes = |blocks: u64| blocks.saturating_mul(status.fragment_size());
    let used = bytes(status.blocks().saturating_sub(status.blocks_free()));
    Ok(Disk { total: bytes(status.blocks()), used, available: bytes(status.blocks_available()) })
}

/// Subtracts the part reserved for the system: `kept`, or half of the total on a small machine.
fn keep(total: u64, kept: u64) -> u64 {
    match total >= 2 * kept {
        true => total - kept,
        false => total / 2,
    }
}

/// Parses the total memory from `/proc/meminfo`, in bytes.
fn total_memory(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * KIB)
}

/// Returns the lowest memory limit of the current control group and its parents, in bytes.
fn cgroup_memory() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let limits = CGROUP_LIMITS.iter().flat_map(|(marker, mount, file)| {
        let groups = groups.lines();
        // In a container, the own group is the root of the mount, whatever its path is.
        let group = groups.filter_map(|line| Some(line.split_once(marker)?.1)).next().unwrap_or("");
        let ancestors: Vec<_> = Path::new(group.trim_start_matches('/')).ancestors().collect();
        ancestors.into_iter().map(move |group| Path::new(mount).join(group).join(file))
    });
    limits.filter_map(|file| parse_limit(&fs::read_to_string(file).ok()?)).min()
}

/// Parses a limit. `None`: unlimited, which version 1 writes as a huge number.
fn parse_limit(text: &str) -> Option<u64> {
    text.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_of_the_memory_is_reserved_for_the_system() {
        for (total, left) in
            [(16 * 1024, 15 * 1024), (2048, 1024), (2047, 1023), (1024, 512), (0, 0)]
        {
            assert_eq!(keep(total, MEMORY_KEPT_MIB), left, "{total}");
        }
        assert_eq!(keep(10 * 1024, DISK_KEPT_MIB), 5 * 1024);
        assert_eq!(keep(8 * 1024, DISK_KEPT_MIB), 4 * 1024);
    }

    #[test]
    fn reserved_space_is_neither_used_nor_free() {
        for (used, available, ppm) in [(60, 20, 750_000), (60, 0, 1_000_000), (0, 0, 0)] {
            assert_eq!(Disk { total: 250, used, available }.usage_ppm(), ppm);
        }
    }

    #[test]
    fn meminfo_is_read_in_kib() {
        let meminfo = "MemFree:  1 kB\nMemTotal:       2048 kB\n";
        assert_eq!(total_memory(meminfo), Some(2048 * 1024));
        assert_eq!(total_memory("MemFree: 1 kB\n"), None);
    }

    #[test]
    fn absent_limit_is_unlimited() {
        assert_eq!(parse_limit("max\n"), None);
        assert_eq!(parse_limit("1048576\n"), Some(MIB));
    }

    #[test]
    fn detected_resources_are_not_empty() {
        let detected = detect(Path::new("/")).unwrap();
        assert!(detected.cpus >= 1.0 && detected.mem_mib > 0 && detected.disk_mib > 0);
        assert_eq!(detected.ports, (31000, 32000));
        assert!(disk_usage_ppm(Path::new("/")).unwrap() <= 1_000_000);
        assert!(!hostname().unwrap().is_empty());
    }
}
