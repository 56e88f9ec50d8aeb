//! Decides whether the disks of an agent have room for new tasks. Has no clock and no I/O.
//!
//! Like kubelet, an agent needs free space and free inodes on each of its disks. When it has run
//! short of them, it needs half as much again before it continues, so that it does not alternate
//! between both states.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::str::FromStr;

use types::parse_bytes;

/// The whole disk, in millionths.
const WHOLE_PPM: u64 = 1_000_000;
/// Maximum part of a disk that [`MinFreeDisk::Bytes`] requires, in millionths.
const PART_MAX_PPM: u64 = WHOLE_PPM / 10;
/// Part of the inodes that must be free, in millionths.
const INODES_PPM: u64 = WHOLE_PPM / 20;
/// Maximum number of inodes that must be free.
const INODES_MAX: u64 = 10_000;

/// Free space in bytes below which writes of tasks probably fail.
pub(crate) const EXHAUSTED_BYTES: u64 = 1 << 20;

/// Free disk space that an agent needs to take new tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MinFreeDisk {
    /// Size in bytes. On a small disk, a tenth of it is enough.
    Bytes(u64),
    /// Part of the disk, in millionths.
    Ppm(u32),
}

/// The file system with a directory of the agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Disk {
    pub(crate) directory: PathBuf,
    pub(crate) total_bytes: u64,
    pub(crate) free_bytes: u64,
    /// 0: the file system has no fixed number of inodes.
    pub(crate) total_inodes: u64,
    pub(crate) free_inodes: u64,
    /// Why a file could not be written. `None`: it could, or this was not tried.
    pub(crate) error: Option<(io::ErrorKind, String)>,
}

/// A disk without room for new tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FullDisk {
    directory: PathBuf,
    shortage: Shortage,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Shortage {
    Bytes { free: u64, total: u64, needed: u64 },
    Inodes { free: u64, needed: u64 },
    NotWritable(io::ErrorKind, String),
}

impl MinFreeDisk {
    /// Returns the first disk without room for new tasks. `before`: the result of the last call.
    pub(crate) fn full_disk(self, disks: &[Disk], before: Option<&FullDisk>) -> Option<FullDisk> {
        disks.iter().find_map(|disk| {
            let was_full = before.is_some_and(|before| before.directory == disk.directory);
            Some(FullDisk {
                directory: disk.directory.clone(),
                shortage: self.shortage(disk, was_full)?,
            })
        })
    }

    fn shortage(self, disk: &Disk, was_full: bool) -> Option<Shortage> {
        let needed = |least: u64| match was_full {
            true => least + least / 2,
            false => least,
        };
        let (free, total) = (disk.free_bytes, disk.total_bytes);
        let bytes = needed(match self {
            MinFreeDisk::Bytes(bytes) => bytes.min(part(total, PART_MAX_PPM)),
            MinFreeDisk::Ppm(ppm) => part(total, ppm.into()),
        });
        let inodes = needed(part(disk.total_inodes, INODES_PPM).min(INODES_MAX));
        if free < bytes {
            let needed = bytes;
            return Some(Shortage::Bytes { free, total, needed });
        }
        if disk.free_inodes < inodes {
            return Some(Shortage::Inodes { free: disk.free_inodes, needed: inodes });
        }
        let (kind, error) = disk.error.clone()?;
        Some(Shortage::NotWritable(kind, error))
    }
}

fn part(total: u64, ppm: u64) -> u64 {
    let part = u128::from(total) * u128::from(ppm) / u128::from(WHOLE_PPM);
    u64::try_from(part).unwrap_or(u64::MAX)
}

impl Default for MinFreeDisk {
    /// 1 GiB, or a tenth of a small disk.
    fn default() -> MinFreeDisk {
        MinFreeDisk::Bytes(1 << 30)
    }
}

impl FromStr for MinFreeDisk {
    type Err = String;

    /// Parses a size such as `1GB`, or a part of the disk such as `5%`.
    fn from_str(text: &str) -> Result<MinFreeDisk, String> {
        let Some(percent) = text.trim().strip_suffix('%') else {
            let bytes = parse_bytes(text).map_err(|error| error.to_string())?;
            return Ok(MinFreeDisk::Bytes(bytes));
        };
        let percent = percent.trim().parse::<f64>().ok();
        match percent.filter(|percent| (0.0..=100.0).contains(percent)) {
            Some(percent) => Ok(MinFreeDisk::Ppm((percent * 10_000.0) as u32)),
            None => Err(format!("{text:?} is not a percentage from 0% to 100%")),
        }
    }
}

impl FullDisk {
    /// Returns a stable name of the problem, for scripts.
    pub(crate) fn code(&self) -> &'static str {
        match &self.shortage {
            Shortage::Bytes { .. } | Shortage::Inodes { .. } => "disk-full",
            Shortage::NotWritable(kind, _) if is_full(*kind) => "disk-full",
            Shortage::NotWritable(..) => "disk-not-writable",
        }
    }
}

/// Returns true for errors because of missing space.
pub(crate) fn is_full(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

impl fmt::Display for FullDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let directory = self.directory.display();
        match &self.shortage {
            Shortage::Bytes { free, total, needed } => {
                match *free < EXHAUSTED_BYTES {
                    true => write!(f, "no space is left on the disk with {directory}")?,
                    false => write!(f, "the disk with {directory} is full")?,
                }
                write!(
                    f,
                    ": {} of {} are free, and new tasks need {}; delete files or extend the disk",
                    Size(*free),
                    Size(*total),
                    Size(*needed)
                )
            }
            Shortage::Inodes { free, needed } => write!(
                f,
                "the disk with {directory} has too many files: {free} inodes are free, and new tasks \
                 need {needed}; delete files"
            ),
            Shortage::NotWritable(_, error) => write!(
                f,
                "files in {directory} cannot be written: {error}; check the disk and its quotas"
            ),
        }
    }
}

/// A size with two or three digits, for people.
struct Size(u64);

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = [("TB", 40), ("GB", 30), ("MB", 20), ("KB", 10)];
        let unit = units.iter().find(|(_, shift)| self.0 >> shift > 0);
        let Some((unit, shift)) = unit else {
            return write!(f, "{} B", self.0);
        };
        let number = self.0 as f64 / (1_u64 << shift) as f64;
        match number < 10.0 {
            true => write!(f, "{number:.1} {unit}"),
            false => write!(f, "{number:.0} {unit}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1 << 30;

    fn disk(free_bytes: u64, total_bytes: u64) -> Disk {
        Disk {
            directory: "/work".into(),
            total_bytes,
            free_bytes,
            total_inodes: 0,
            free_inodes: 0,
            error: None,
        }
    }

    #[test]
    fn full_disk_needs_more_space_than_before_to_recover() {
        let rule = MinFreeDisk::default();
        assert_eq!(rule.full_disk(&[disk(GB, 500 * GB)], None), None);
        let full = rule.full_disk(&[disk(GB - 1, 500 * GB)], None).unwrap();
        assert_eq!(full.code(), "disk-full");
        assert_eq!(
            full.to_string(),
            "the disk with /work is full: 1024 MB of 500 GB are free, and new tasks need 1.0 GB; \
             delete files or extend the disk"
        );
        for (free, recovered) in [(GB, false), (GB * 3 / 2 - 1, false), (GB * 3 / 2, true)] {
            let now = rule.full_disk(&[disk(free, 500 * GB)], Some(&full));
            assert_eq!(now.is_none(), recovered, "{free}");
        }
    }

    #[test]
    fn small_disk_needs_a_tenth_of_its_space() {
        let is_full = |rule: &str, free| {
            let rule: MinFreeDisk = rule.parse().unwrap();
            rule.full_disk(&[disk(free, 1_000_000)], None).is_some()
        };
        assert!(is_full("1GB", 99_999) && !is_full("1GB", 100_000));
        assert!(is_full("50%", 499_999) && !is_full("50%", 500_000));
        assert!(!is_full("0%", 0) && !is_full("0B", 0));
        for wrong in ["", "5", "-1%", "101%", "%", "much"] {
            assert!(wrong.parse::<MinFreeDisk>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn missing_inodes_and_failed_writes_are_reported() {
        let rule = MinFreeDisk::default();
        let crowded = Disk { total_inodes: 1_000, free_inodes: 49, ..disk(GB, 2 * GB) };
        let full = rule.full_disk(&[disk(GB, GB), crowded], None).unwrap();
        assert!(full.to_string().contains("49 inodes are free"), "{full}");
        for (kind, code) in [
            (io::ErrorKind::QuotaExceeded, "disk-full"),
            (io::ErrorKind::ReadOnlyFilesystem, "disk-not-writable"),
        ] {
            let broken = Disk { error: Some((kind, "no".to_owned())), ..disk(GB, GB) };
            let full = rule.full_disk(&[broken], None).unwrap();
            assert_eq!(full.code(), code);
        }
    }
}
