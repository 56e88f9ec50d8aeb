//! Files with secrets in a container. They are on a file system in memory, which ends with the container.

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, umount2};
use nix::unistd::{getegid, geteuid};

use crate::joining::TargetUser;
use crate::mounts::{QUIET, attach, bind, hold, make_point};
use crate::{Ids, MappedNamespace, SecretFile, UserNamespace, read_text};

/// Directory that is covered while the files are created. Every machine and container has it.
const COVERED: &str = "/dev/shm";

/// Directory for secrets in containers that see the files of the machine. It is the only one that is created
/// on the machine if it is missing, and it stays empty there.
const ON_MACHINE: &str = "/run/secrets";

/// The user of a container, who owns its files with secrets.
pub(crate) struct Owner {
    pub(crate) user: TargetUser,
    pub(crate) namespace: Option<UserNamespace>,
    /// User namespace that the container enters last. `None`: it has none, or is in `namespace` already.
    pub(crate) mapped: Option<MappedNamespace>,
    /// User of the machine whose rights apply to its paths. `None`: those of this process.
    pub(crate) confined_to: Option<Ids>,
    /// True if the other users of the container can read the files. Only its own processes see them.
    pub(crate) shares: bool,
}

impl Owner {
    /// Returns the ids of the user and the group. Must be called in the container.
    pub(crate) fn ids(&self) -> Result<(u32, u32), String> {
        let Some(ids) = self.user.ids()? else {
            return Ok((geteuid().as_raw(), getegid().as_raw()));
        };
        match (&self.namespace, &self.mapped) {
            (Some(namespace), _) => Ok(namespace.owner(&ids, self.user.is_of_machine())),
            (None, Some(mapped)) => mapped.ids().on_machine(ids.uid, ids.gid),
            (None, None) => Ok((ids.uid, ids.gid)),
        }
    }

    /// Calls `work` with the rights of the root of the container. With mapped ids, that is done by a child process.
    pub(crate) fn as_root(&self, work: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
        match &self.mapped {
            Some(mapped) => mapped.run(work),
            None => work(),
        }
    }

    /// Creates the target of a mount in a container whose root is its image.
    pub(crate) fn make_point(&self, path: &Path, directory: bool) -> Result<PathBuf, String> {
        let make = |user| make_point(Path::new("/"), path, directory, user);
        let Some(mapped) = &self.mapped else {
            return make(self.confined_to.as_ref());
        };
        mapped.run(|| make(None).map(drop))?; // also in directories of the other users of the image
        make(None)
    }
}

/// Creates the files, and mounts each at the path that `point` returns for its target. Only `owner` can read
/// them, unless it shares them. Must be called in the mount namespace of the container.
///
/// # Errors
/// A file or a mount could not be created. The text names the file, not its content.
pub(crate) fn place(
    files: &[SecretFile],
    owner: &Owner,
    point: &dyn Fn(&Path) -> Result<PathBuf, String>,
) -> Result<(), String> {
    if files.is_empty() {
        return Ok(());
    }
    let mode = if owner.shares { 0o444 } else { 0o400 };
    let owner = owner.ids()?;
    let points = files.iter().map(|file| point(&file.target));
    let points = points.collect::<Result<Vec<_>, _>>()?;
    let store = Path::new(COVERED);
    let mounted = |options| attach(Some("tmpfs"), store, Some("tmpfs"), QUIET, Some(options));
    // Linux before 6.4 cannot exclude a file system from swapping.
    mounted("mode=700,noswap").or_else(|_| mounted("mode=700"))?;
    for (number, (file, point)) in files.iter().zip(&points).enumerate() {
        let path = store.join(number.to_string());
        write(&path, &file.content, owner, mode).map_err(|error| {
            let target = file.target.display();
            format!("could not create the file {target} with a secret: {error}")
        })?;
        bind(&hold(&path)?, point, true)?;
    }
    umount2(store, MntFlags::MNT_DETACH).map_err(|errno| {
        let error = io::Error::from(errno);
        format!("could not unmount {COVERED}: {error}")
    })
}

fn write(path: &Path, content: &[u8], (uid, gid): (u32, u32), mode: u32) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(content)?;
    file.set_permissions(Permissions::from_mode(mode))?; // whatever the umask is
    fchown(&file, Some(uid), Some(gid))
}

/// Creates `/run/secrets` on the machine if a file needs it. Must be called before volumes can cover it.
pub(crate) fn prepare_machine(files: &[SecretFile]) -> Result<(), String> {
    if !files.iter().any(|file| file.target.starts_with(ON_MACHINE)) {
        return Ok(());
    }
    fs::create_dir_all(ON_MACHINE).map_err(|error| {
        format!("could not create {ON_MACHINE}: {error}: use a path in the sandbox, such as ./name")
    })
}

/// Returns the path for a file in a container that sees the files of the machine. Missing files are created in
/// the sandbox and in `/run/secrets` only.
pub(crate) fn point_on_machine(
    sandbox: &Path,
    path: &Path,
    owner: &Owner,
) -> Result<PathBuf, String> {
    if path.is_relative() {
        return make_point(sandbox, path, false, owner.confined_to.as_ref());
    }
    if let Ok(below) = path.strip_prefix(ON_MACHINE) {
        let directory = Path::new(ON_MACHINE);
        if !is_own_mount(directory) {
            // A volume may have covered the directory of the machine.
            make_point(Path::new("/"), directory, true, owner.confined_to.as_ref())
                .map_err(|why| format!("{why}: use a path in the sandbox, such as ./name"))?;
            let options = Some("mode=755,size=64k");
            attach(Some(MARK), directory, Some("tmpfs"), QUIET, options)?;
        }
        return make_point(directory, below, false, None);
    }
    match path.is_file() {
        true => Ok(path.to_owned()),
        false => Err(format!(
            "the file {} for a secret does not exist on the machine, and is not created there: use a path in \
             {ON_MACHINE}, a relative path, or an image",
            path.display()
        )),
    }
}

/// Source of the mount at `/run/secrets`, to recognize it.
const MARK: &str = "tepui-secrets";

/// Returns whether the directory is the mount of this container.
fn is_own_mount(directory: &Path) -> bool {
    let mounts = read_text("/proc/self/mounts").unwrap_or_default();
    let own = format!("{MARK} {} ", directory.display());
    mounts.lines().any(|line| line.starts_with(&own))
}
