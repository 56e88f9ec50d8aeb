//! Volumes of containers, and directories in memory.

use std::{
    fs, io,
    os::{
        fd::OwnedFd,
        unix::fs::{MetadataExt as _, chown},
    },
    path::{Path, PathBuf},
};

use nix::{
    mount::MsFlags,
    sys::stat::{FileStat, fstat, stat},
    unistd::geteuid,
};

use super::{QUIET, attach, bind, cover, hold, is_directory};
use crate::{Container, Ids, Tmpfs, Volume, joining::as_user};

/// Descriptor of a volume's source, and its path without symbolic links.
pub(super) type Source = (OwnedFd, PathBuf);

/// Opens the sources of persistent volumes, before they are hidden. `None`: the volume is not persistent.
pub(super) fn persistent_sources(container: &Container) -> Result<Vec<Option<Source>>, String> {
    let volumes = container.volumes.iter();
    let opened =
        volumes.map(|it| it.persistent.then(|| source_of(container, it, None)).transpose());
    opened.collect()
}

/// Opens the source of a volume. `user`: must be allowed to pass all directories that lead to it, which a mount would
/// skip.
pub(super) fn source_of(
    container: &Container,
    volume: &Volume,
    user: Option<&Ids>,
) -> Result<Source, String> {
    if fs::metadata(&volume.source).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
        return Err(missing_source(container, &volume.source));
    }
    let held = hold(&volume.source)?;
    if let Some(user) = user {
        check_reach(container, user, &volume.source, &held)?;
    }
    let path = fs::canonicalize(&volume.source).unwrap_or_else(|_| volume.source.clone());
    Ok((held, path))
}

/// Checks that a user finds the file `held` at a path. Paths in the sandbox are checked from there.
fn check_reach(
    container: &Container,
    user: &Ids,
    source: &Path,
    held: &OwnedFd,
) -> Result<(), String> {
    let id = |found: FileStat| (found.st_dev, found.st_ino);
    let path = Path::new(".").join(source.strip_prefix(&container.sandbox).unwrap_or(source));
    as_user(user, &container.sandbox, || {
        match stat(&path).is_ok_and(|found| fstat(held).map(id) == Ok(id(found))) {
            true => Ok(()),
            false => Err(format!(
                "could not mount {}: the user {} may not enter a directory above it. Allow that with `chmod o+x`, or \
                 use another directory",
                source.display(),
                container.user.as_deref().map_or("", crate::user_name)
            )),
        }
    })
}

/// Gives a file, or a directory with its content, to a user and a group. Leaves out what belongs to others than the
/// owner of this process, what has other names, and the targets of links.
pub(super) fn give_files(
    path: &Path,
    about: &fs::Metadata,
    (uid, gid): (u32, u32),
) -> io::Result<()> {
    if about.uid() != geteuid().as_raw()
        || about.is_symlink()
        || !about.is_dir() && about.nlink() > 1
    {
        return Ok(());
    }
    if about.is_dir() {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            give_files(&entry.path(), &entry.metadata()?, (uid, gid))?;
        }
    }
    chown(path, Some(uid), Some(gid))
}

/// Explains why a volume has no source. It is not created: that would let every task create directories as root.
fn missing_source(container: &Container, source: &Path) -> String {
    let path = source.display();
    match container.hidden.iter().any(|hidden| source.starts_with(hidden)) {
        true => format!(
            "could not mount {path}: the files of the agent are hidden from tasks, use another directory"
        ),
        false => format!(
            "could not mount {path}, which does not exist on the machine of the agent: create the file there, or the \
             directory with `mkdir -p {path}`"
        ),
    }
}

/// Checks that a volume can be mounted at a path of the machine. Missing directories are not created, since they would
/// remain.
pub(super) fn point_on_machine(target: &Path, is_directory: bool) -> Result<PathBuf, String> {
    if target.exists() {
        return Ok(target.to_owned());
    }
    let path = target.display();
    let remedy = match is_directory {
        true => format!("create it there with `mkdir -p {path}`"),
        false => "create an empty file there".to_owned(),
    };
    Err(format!(
        "could not mount a volume at {path}, which does not exist on the machine of the agent: use a relative path or an \
         image, or {remedy}"
    ))
}

/// Checks that a volume and its target are both directories, or both files. The kernel refuses anything else without
/// saying why.
fn check_kind(volume: &Volume, is_directory: bool, target: &Path) -> Result<(), String> {
    let (source, path) = (volume.source.display(), volume.target.display());
    match (is_directory, target.is_dir()) {
        (true, false) => Err(format!(
            "could not mount the directory {source} at {path}, which is a file: use another path in the container"
        )),
        (false, true) => Err(format!(
            "could not mount the file {source} at {path}, which is a directory: add the name of a file to the path in the \
             container"
        )),
        (true, true) | (false, false) => Ok(()),
    }
}

/// Mounts a volume. Files that are hidden in its source stay hidden.
pub(super) fn show(
    container: &Container,
    volume: &Volume,
    (held, source): &Source,
    target: &Path,
) -> Result<(), String> {
    check_kind(volume, is_directory(held), target)?;
    bind(held, target, volume.read_only)?;
    // A writable bind mount includes the mounts below its source, and so the hidden files.
    if !volume.read_only {
        return Ok(());
    }
    let below = container.hidden.iter();
    let below = below.filter_map(|hidden| hidden.strip_prefix(source).ok());
    let mut below = below.map(|rest| target.join(rest));
    below.try_for_each(|covered| match covered != target && covered.exists() {
        true => cover(&covered),
        false => Ok(()),
    })
}

/// Mounts a directory in memory.
pub(super) fn mount_tmpfs(tmpfs: &Tmpfs, target: &Path) -> Result<(), String> {
    let size = tmpfs.bytes.map(|bytes| format!(",size={bytes}"));
    let mode = tmpfs.mode.unwrap_or(0o1777);
    let options = format!("mode={mode:o}{}", size.unwrap_or_default());
    let flags = match tmpfs.executable {
        true => MsFlags::MS_NOSUID | MsFlags::MS_NODEV,
        false => QUIET,
    };
    attach(Some("tmpfs"), target, Some("tmpfs"), flags, Some(&options))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_target_on_the_machine_is_named_with_the_remedy() {
        let missing = Path::new("/proc/data");
        for (is_directory, remedy) in [(true, "`mkdir -p /proc/data`"), (false, "an empty file")] {
            let why = point_on_machine(missing, is_directory).unwrap_err();
            assert!(why.contains("at /proc/data") && why.contains(remedy), "{why}");
        }
        let there = point_on_machine(Path::new("/tmp"), true);
        assert_eq!(there.unwrap(), Path::new("/tmp"));
    }

    #[test]
    fn file_is_not_mounted_over_a_directory() {
        let volume = |source: &str, target: &str| Volume {
            source: source.into(),
            target: target.into(),
            read_only: false,
            persistent: false,
            named: None,
        };
        let check = |is_directory, source, target| {
            check_kind(&volume(source, target), is_directory, Path::new(target))
        };
        assert_eq!(check(true, "/srv", "/tmp"), Ok(()));
        assert_eq!(check(false, "/srv/hosts", "/proc/version"), Ok(()));
        let refused = check(false, "/srv/site.conf", "/tmp").unwrap_err();
        assert!(
            refused.contains("the file /srv/site.conf at /tmp, which is a directory"),
            "{refused}"
        );
        let refused = check(true, "/srv", "/proc/version").unwrap_err();
        assert!(refused.contains("at /proc/version, which is a file"), "{refused}");
    }
}
