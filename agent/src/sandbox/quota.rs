//! Project quotas of the file system, which limit single sandboxes.
//!
//! They work on ext4 and XFS mounted with `prjquota`, if the agent is root on Linux 5.14 or newer.
//! Writes beyond the quota fail at once. On ext4, processes with `CAP_SYS_RESOURCE` can exceed it,
//! so sandboxes are still measured; but the file system knows their size without a scan.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use nix::errno::Errno;
use nix::libc::{self, c_int, c_long};
use rustix::ioctl::{Getter, Opcode, Setter, ioctl, opcode};

/// Attributes of a file: `struct fsxattr` of `linux/fs.h`.
#[repr(C)]
#[derive(Clone, Copy)]
struct Attributes {
    flags: u32,
    extent_size: u32,
    extents: u32,
    project: u32,
    copied_extent_size: u32,
    padding: [u8; 8],
}

/// Codes of `FS_IOC_FSGETXATTR` and `FS_IOC_FSSETXATTR`.
const GET_ATTRIBUTES: Opcode = opcode::read::<Attributes>(b'X', 31);
const SET_ATTRIBUTES: Opcode = opcode::write::<Attributes>(b'X', 32);
/// Flag that new files inherit the project of their directory: `FS_XFLAG_PROJINHERIT`.
const INHERITED: u32 = 0x200;
/// Type of project quotas: `PRJQUOTA`.
const PROJECTS: c_int = 2;
/// Unit of limits in bytes: `QIF_DQBLKSIZE`.
const BLOCK_BYTES: u64 = 1 << 10;
/// A quota without any settings.
const EMPTY: libc::dqblk = libc::dqblk {
    dqb_bhardlimit: 0,
    dqb_bsoftlimit: 0,
    dqb_curspace: 0,
    dqb_ihardlimit: 0,
    dqb_isoftlimit: 0,
    dqb_curinodes: 0,
    dqb_btime: 0,
    dqb_itime: 0,
    dqb_valid: 0,
};

/// Limits the total size of files in a directory. `None`: unlimited.
///
/// The directory must be empty at the first call, since existing files are not counted. No cleanup
/// is needed when it is removed: the limit has no effect until another directory gets the same
/// inode number and its own limit.
///
/// # Errors
/// The file system does not support project quotas, or the process lacks the privilege.
pub(crate) fn limit(directory: &Path, bytes: Option<u64>) -> io::Result<()> {
    let directory = File::open(directory)?;
    let project = project(&directory.metadata()?)?;
    let mut attributes = attributes(&directory)?;
    if attributes.project != project {
        // Fails without quota support: then the project must not be set, or `used` would return a
        // meaningless number.
        account(&directory, project)?;
        attributes.project = project;
        attributes.flags |= INHERITED;
        set_attributes(&directory, attributes)?;
    }
    let limit = libc::dqblk {
        dqb_bhardlimit: bytes.unwrap_or(0).div_ceil(BLOCK_BYTES),
        dqb_valid: libc::QIF_BLIMITS,
        ..EMPTY
    };
    quotactl(&directory, libc::Q_SETQUOTA, project, limit).map(drop)
}

/// Returns the size of a directory in bytes, if the file system counts it.
pub(crate) fn used(directory: &Path) -> Option<u64> {
    let directory = File::open(directory).ok()?;
    let project = project(&directory.metadata().ok()?).ok()?;
    let attributes = attributes(&directory).ok()?;
    let kept = attributes.project == project && attributes.flags & INHERITED != 0;
    kept.then(|| account(&directory, project).ok()).flatten()
}

/// Returns the project id of a directory: its inode number, which is unique while the directory
/// exists.
fn project(directory: &Metadata) -> io::Result<u32> {
    let number = u32::try_from(directory.ino());
    number.map_err(|_| io::Error::other("the inode number does not fit into a project id"))
}

/// Returns the bytes used by a project.
fn account(within: &File, project: u32) -> io::Result<u64> {
    match quotactl(within, libc::Q_GETQUOTA, project, EMPTY) {
        Ok(account) => Ok(account.dqb_curspace),
        // XFS creates the record with the first file.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(error) => Err(error),
    }
}

#[expect(unsafe_code, reason = "no crate has a safe wrapper for this call")]
fn quotactl(
    within: &File,
    what: c_int,
    project: u32,
    mut account: libc::dqblk,
) -> io::Result<libc::dqblk> {
    let command = c_long::from((what << 8) | PROJECTS);
    let project = c_long::from(project);
    // SAFETY: both commands read or write one `dqblk`, which lives until the call returns.
    let result = unsafe {
        let account = &raw mut account;
        libc::syscall(libc::SYS_quotactl_fd, within.as_raw_fd(), command, project, account)
    };
    Errno::result(result)?;
    Ok(account)
}

#[expect(unsafe_code, reason = "no crate has a safe wrapper for this call")]
fn attributes(file: &File) -> io::Result<Attributes> {
    // SAFETY: the call writes one `fsxattr`, which has the layout of `Attributes`.
    let attributes = unsafe { ioctl(file, Getter::<GET_ATTRIBUTES, Attributes>::new()) };
    Ok(attributes?)
}

#[expect(unsafe_code, reason = "no crate has a safe wrapper for this call")]
fn set_attributes(file: &File, attributes: Attributes) -> io::Result<()> {
    // SAFETY: the call reads one `fsxattr`, which has the layout of `Attributes`.
    let set = unsafe { ioctl(file, Setter::<SET_ATTRIBUTES, Attributes>::new(attributes)) };
    Ok(set?)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    /// Requires a directory in `QUOTA_DIR` on a suitable file system, created with `mkfs.ext4 -O
    /// quota,project -E quotatype=prjquota` or `mkfs.xfs`, and mounted with `prjquota`.
    #[test]
    fn writes_beyond_the_directory_quota_fail() {
        let elsewhere = tempfile::tempdir().unwrap();
        let named = std::env::var_os("QUOTA_DIR").map(std::path::PathBuf::from);
        if named.is_none() && limit(elsewhere.path(), None).is_err() {
            assert_eq!(used(elsewhere.path()), None);
            eprintln!("NOT TRIED: this file system keeps no accounts of projects");
            return;
        }
        let place = named.as_deref().unwrap_or(elsewhere.path());
        fs::set_permissions(place, PermissionsExt::from_mode(0o755)).unwrap();
        let (one, other) = (place.join("one"), place.join("other"));
        for directory in [&one, &other] {
            fs::create_dir(directory).unwrap();
        }
        assert_eq!(used(&one), None);
        limit(&one, Some(1 << 20)).unwrap();
        limit(&other, Some(4 << 20)).unwrap();
        fs::create_dir(one.join("inner")).unwrap();
        fs::write(one.join("inner/file"), vec![7; 512 << 10]).unwrap();
        let kept = used(&one).unwrap();
        assert!((512 << 10..640 << 10).contains(&kept), "{kept}");

        // Root may exceed the quota on ext4, so another user writes.
        let write = |directory: &Path| {
            std::os::unix::fs::chown(directory, Some(65_534), None).unwrap();
            let script = "head -c 2097152 /dev/zero > more";
            let mut shell = std::process::Command::new("sh");
            let shell = shell.args(["-c", script]).current_dir(directory);
            std::os::unix::process::CommandExt::uid(shell, 65_534).output().unwrap()
        };
        let refused = write(&one);
        assert!(!refused.status.success(), "{refused:?}");
        assert!(used(&one).unwrap() <= 1 << 20);
        assert!(write(&other).status.success(), "it has a quota of its own");
        limit(&one, None).unwrap();
        assert!(write(&one).status.success(), "it has no quota any more");
    }
}
