//! Checks of the machine of a daemon. `tepui check` runs them before a daemon starts, and daemons repeat them for
//! `tepui status`.

use std::fmt;
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

use libproc::protocol;
use rustix::fs::{StatVfsMountFlags, statvfs};
use serde::{Deserialize, Serialize};

/// Free space below which daemons soon stop working, in MiB. On a small disk, a tenth of its size is enough.
const FULL_MIB: u64 = 64;
/// Free space below which to warn, in MiB.
const LOW_MIB: u64 = 1024;

/// Id of the process that checks a master.
pub const SELF_CHECK: &str = "checker";

protocol! {
    /// Messages to the process [`SELF_CHECK`], from the leading master.
    pub protocol Checking {
        /// Checks the machine and the keys now.
        message CheckMachine {} -> MasterCheck;
    }
}

/// A fault of a machine. Its text says what to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Finding {
    /// The machine does not have the address of the daemon.
    AddressMissing {
        /// The address as text, whatever the encoding.
        ip: String,
    },
    /// The file system is mounted without write access.
    DiskReadOnly {
        /// The directory of the daemon.
        directory: String,
    },
    /// Writes fail, or will fail soon.
    DiskFull {
        /// The directory of the daemon.
        directory: String,
        /// Free space in MiB.
        free_mib: u64,
    },
    /// The file system has no free inode.
    InodesUsedUp {
        /// The directory of the daemon.
        directory: String,
    },
    /// Little space is left.
    DiskLow {
        /// The directory of the daemon.
        directory: String,
        /// Free space in MiB.
        free_mib: u64,
    },
    /// A finding of a later release.
    #[serde(other)]
    Unknown,
}

/// The result of the check of a master.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MasterCheck {
    /// The faults of its machine.
    pub findings: Vec<Finding>,
    /// Fingerprints of its keys for secrets. The first key encrypts. Empty: it has no usable key file.
    pub key_ids: Vec<String>,
}

impl Finding {
    /// Code of [`Finding::AddressMissing`].
    pub const ADDRESS: &'static str = "address";

    /// Returns a stable name for scripts.
    pub fn code(&self) -> &'static str {
        match self {
            Finding::AddressMissing { .. } => Finding::ADDRESS,
            Finding::DiskReadOnly { .. } => "disk-not-writable",
            Finding::DiskFull { .. } | Finding::InodesUsedUp { .. } => "disk-full",
            Finding::DiskLow { .. } => "disk-low",
            Finding::Unknown => "machine",
        }
    }

    /// Returns true if the daemon still works, and has time left.
    pub fn is_warning(&self) -> bool {
        matches!(self, Finding::DiskLow { .. } | Finding::Unknown)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Finding::AddressMissing { ip } => write!(
                f,
                "this machine does not have the address {ip}, so others cannot reach the daemon or its tasks: \
                 restore the address, or start the daemon with one of the machine's own"
            ),
            Finding::DiskReadOnly { directory } => {
                write!(f, "{directory} is read-only: mount its file system with write access")
            }
            Finding::DiskFull { directory, free_mib }
            | Finding::DiskLow { directory, free_mib } => {
                write!(f, "only {free_mib} MiB are free in {directory}: free some space")
            }
            Finding::InodesUsedUp { directory } => {
                write!(f, "no more files can be created in {directory}: delete some")
            }
            Finding::Unknown => f.write_str("its machine has a fault: run `tepui check` there"),
        }
    }
}

/// Checks that this machine has an address.
pub fn check_address(ip: IpAddr) -> Option<Finding> {
    // Other errors, such as too many open files, say nothing about the address.
    let error = UdpSocket::bind((ip, 0)).err()?;
    let is_missing = error.kind() == ErrorKind::AddrNotAvailable;
    is_missing.then(|| Finding::AddressMissing { ip: ip.to_string() })
}

/// Checks the file system with a directory, without writing to it. Blocks while the disk does not answer.
pub fn check_disk(directory: &Path) -> Option<Finding> {
    let status = statvfs(directory).ok()?;
    let mib = |blocks: u64| blocks.saturating_mul(status.f_frsize) >> 20;
    let disk = Disk {
        is_read_only: status.f_flag.contains(StatVfsMountFlags::RDONLY),
        total_mib: mib(status.f_blocks),
        free_mib: mib(status.f_bavail),
        // Some file systems have no fixed number of inodes.
        has_free_inodes: status.f_files == 0 || status.f_favail > 0,
    };
    disk.finding(directory.display().to_string())
}

#[derive(Clone, Copy)]
struct Disk {
    is_read_only: bool,
    total_mib: u64,
    free_mib: u64,
    has_free_inodes: bool,
}

impl Disk {
    /// Returns the most serious fault.
    fn finding(self, directory: String) -> Option<Finding> {
        let free_mib = self.free_mib;
        if self.is_read_only {
            Some(Finding::DiskReadOnly { directory })
        } else if free_mib < (self.total_mib / 10).clamp(1, FULL_MIB) {
            Some(Finding::DiskFull { directory, free_mib })
        } else if !self.has_free_inodes {
            Some(Finding::InodesUsedUp { directory })
        } else {
            (free_mib < LOW_MIB).then_some(Finding::DiskLow { directory, free_mib })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_serious_fault_of_a_disk_is_found() {
        let good =
            Disk { is_read_only: false, total_mib: 9_000, free_mib: 1024, has_free_inodes: true };
        for (disk, expected) in [
            (good, None),
            (Disk { free_mib: 1023, ..good }, Some("disk-low")),
            (Disk { free_mib: 64, ..good }, Some("disk-low")),
            (Disk { free_mib: 63, ..good }, Some("disk-full")),
            (Disk { free_mib: 10, total_mib: 100, ..good }, Some("disk-low")),
            (Disk { free_mib: 0, total_mib: 4, ..good }, Some("disk-full")),
            (Disk { free_mib: 500, has_free_inodes: false, ..good }, Some("disk-full")),
            (Disk { free_mib: 0, is_read_only: true, ..good }, Some("disk-not-writable")),
        ] {
            assert_eq!(disk.finding("/data".to_owned()).as_ref().map(Finding::code), expected);
        }
    }

    #[test]
    fn findings_of_later_releases_are_decoded() {
        let later = serde_json::json!({"kind": "too-hot", "degrees": 90});
        let known = Finding::DiskFull { directory: "/data".to_owned(), free_mib: 3 };
        let bytes = rmp_serde::to_vec_named(&(later, &known)).unwrap();
        let decoded: Vec<Finding> = rmp_serde::from_slice(&bytes).unwrap();
        assert_eq!(decoded, [Finding::Unknown, known]);
    }
}
