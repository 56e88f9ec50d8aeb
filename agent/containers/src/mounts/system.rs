//! Kernel file systems and devices that every container with an image has.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
};

use nix::{
    fcntl::AT_FDCWD,
    mount::MsFlags,
    sys::stat::{FchmodatFlags, Mode, SFlag, fchmodat, makedev, mknod},
};

use super::{QUIET, attach, bind, hold, make_point};
use crate::{Container, UserNamespace, rootless::SystemFiles};

/// Devices that every program expects.
pub(crate) const DEVICES: [(&str, u64, u64); 6] = [
    ("null", 1, 3),
    ("zero", 1, 5),
    ("full", 1, 7),
    ("random", 1, 8),
    ("urandom", 1, 9),
    ("tty", 5, 0),
];

/// Id of the group `tty`, which owns terminals.
const TERMINAL_GROUP: u32 = 5;

/// Parts of `/proc` through which root could change the machine.
const OF_THE_MACHINE: [&str; 5] =
    ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// Mounts kernel file systems and basic devices. `machine` are those of the machine, if the container
/// cannot have its own.
pub(super) fn system_directories(
    container: &Container,
    machine: Option<&SystemFiles>,
) -> Result<(), String> {
    let top = Path::new("/");
    let at = |name: &str| make_point(top, Path::new(name), true, None);
    attach(Some("proc"), &at("/proc")?, Some("proc"), QUIET, None)?;
    match machine {
        Some(machine) => bind(&machine.sys, &at("/sys")?, true)?,
        None => {
            attach(Some("sysfs"), &at("/sys")?, Some("sysfs"), QUIET | MsFlags::MS_RDONLY, None)?
        }
    }
    for name in OF_THE_MACHINE {
        let path = Path::new(name);
        if let Ok(itself) = hold(path) {
            bind(&itself, path, true)?;
        }
    }
    let nosuid = MsFlags::MS_NOSUID;
    attach(Some("tmpfs"), &at("/dev")?, Some("tmpfs"), nosuid, Some("mode=755,size=64k"))?;
    for (i, (name, major, minor)) in DEVICES.into_iter().enumerate() {
        let path = Path::new("/dev").join(name);
        if let Some(device) = machine.and_then(|machine| machine.devices.get(i)) {
            bind(device, &make_point(top, &path, false, None)?, false)?;
            continue;
        }
        let mode = Mode::from_bits_truncate(0o666);
        mknod(&path, SFlag::S_IFCHR, mode, makedev(major, minor))
            .and_then(|()| fchmodat(AT_FDCWD, &path, mode, FchmodatFlags::FollowSymlink))
            .map_err(|errno| {
                format!("could not make {}: {}", path.display(), io::Error::from(errno))
            })?;
    }
    let links = [
        ("/proc/self/fd", "/dev/fd"),
        ("/proc/self/fd/0", "/dev/stdin"),
        ("/proc/self/fd/1", "/dev/stdout"),
        ("/proc/self/fd/2", "/dev/stderr"),
        ("pts/ptmx", "/dev/ptmx"),
    ];
    for (target, link) in links {
        symlink(target, link).map_err(|error| format!("could not make {link}: {error}"))?;
    }
    let terminals = MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
    let group = match (container.user_namespace, container.mapped_ids) {
        (Some(UserNamespace { others: None, .. }), _) => None, // the group does not exist there
        (_, Some(mapped)) => mapped.gid(TERMINAL_GROUP),
        (_, None) => Some(TERMINAL_GROUP),
    };
    let group = group.map(|gid| format!(",gid={gid}")).unwrap_or_default();
    let own = format!("newinstance,ptmxmode=0666,mode=0620{group}");
    attach(Some("devpts"), &at("/dev/pts")?, Some("devpts"), terminals, Some(&own))?;
    at("/dev/shm")?;
    shared_memory(container)?;
    if !Path::new("/tmp").exists() {
        let path = at("/tmp")?;
        fs::set_permissions(path, Permissions::from_mode(0o1777))
            .map_err(|error| format!("could not open /tmp: {error}"))?;
    }
    Ok(())
}

/// Mounts `/dev/shm`.
pub(super) fn shared_memory(container: &Container) -> Result<(), String> {
    let size = container.shm_bytes.map_or(String::new(), |bytes| format!(",size={bytes}"));
    let (options, quiet) = (format!("mode=1777{size}"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV);
    attach(Some("shm"), Path::new("/dev/shm"), Some("tmpfs"), quiet, Some(&options))
}
