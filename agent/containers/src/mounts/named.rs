//! Parts of named volumes, and their first content from the sandbox.
//!
//! Containers decide what their volumes and sandboxes contain. So no symbolic link is followed here: it could lead to
//! files of the machine.

use std::{
    fs, io,
    os::fd::OwnedFd,
    path::{Component, Path},
};

use nix::{
    errno::Errno,
    fcntl::{AtFlags, OFlag, openat},
    sys::stat::{Mode, SFlag, fstat, mkdirat},
    unistd::{Gid, Uid, fchownat},
};

use super::{filling, hold, path_of, volumes::Source};
use crate::{NamedMount, Volume, secrets::Owner};

/// Returns the part of a volume that is to be mounted. `sandbox`: its path for this process.
pub(super) fn open(
    volume: &Volume,
    (root, path): &Source,
    sandbox: &Path,
    owner: &Owner,
) -> Result<Source, String> {
    let whole = || Ok((root.try_clone().map_err(|error| error.to_string())?, path.clone()));
    let Some(named) = &volume.named else {
        return whole();
    };
    let ids = match (&named.fill_from, &owner.mapped) {
        (None, _) => None,
        (Some(_), None) => Some(owner.ids()?),
        // The files are copied in the user namespace of the container.
        (Some(_), Some(_)) => Some(owner.user.ids()?.map_or((0, 0), |ids| (ids.uid, ids.gid))),
    };
    let sandbox = hold(sandbox)?;
    owner.as_root(|| prepare(named, root, (&sandbox, ids)))?;
    let Some(subpath) = &named.subpath else {
        return whole();
    };
    Ok((open_below(root, subpath, false).map_err(not_found(subpath))?, path.join(subpath)))
}

/// Fills a new volume from the sandbox, and creates its subpath. `ids`: the owner of such files.
fn prepare(
    named: &NamedMount,
    root: &OwnedFd,
    (sandbox, ids): (&OwnedFd, Option<(u32, u32)>),
) -> Result<(), String> {
    let volume = path_of(root);
    if let Some((from, ids)) = named.fill_from.as_ref().zip(ids) {
        filling::fill_for(ids, &volume, || open_below(sandbox, from, false))
            .map_err(|error| format!("could not fill a volume from {}: {error}", from.display()))?;
    } else if (named.no_copy || named.subpath.is_some())
        && fs::read_dir(&volume).is_ok_and(|mut files| files.next().is_none())
    {
        // No directory of an image provides the mode.
        let opened = filling::make_readable(&volume);
        opened.map_err(|error| format!("could not set the mode of a volume: {error}"))?;
    }
    match &named.subpath {
        Some(subpath) => open_below(root, subpath, true).map(drop).map_err(not_found(subpath)),
        None => Ok(()),
    }
}

fn not_found(subpath: &Path) -> impl FnOnce(io::Error) -> String {
    move |error| format!("could not mount the subpath {} of a volume: {error}", subpath.display())
}

/// Creates a directory at a relative path in `base`, for the owner of its parent.
///
/// # Errors
/// It could not be created, or the path contains a symbolic link.
pub fn make_directory_below(base: &Path, path: &Path) -> io::Result<()> {
    open_below(&hold(base).map_err(io::Error::other)?, path, true).map(drop)
}

/// Opens a relative path in a directory. `creates`: missing directories are created, for the owner of their parent.
fn open_below(directory: &OwnedFd, path: &Path, creates: bool) -> io::Result<OwnedFd> {
    let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let mut held = directory.try_clone()?;
    for part in path.components().filter(|part| *part != Component::CurDir) {
        let Component::Normal(name) = part else {
            return Err(io::Error::other("the path leads out of its directory"));
        };
        if creates && openat(&held, name, flags, Mode::empty()).is_err_and(|it| it == Errno::ENOENT)
        {
            match mkdirat(&held, name, Mode::from_bits_truncate(0o755)) {
                Err(Errno::EEXIST) => {} // another container was faster
                made => {
                    let above = made.and_then(|()| fstat(&held))?;
                    let (uid, gid) = (Uid::from_raw(above.st_uid), Gid::from_raw(above.st_gid));
                    fchownat(&held, name, Some(uid), Some(gid), AtFlags::AT_SYMLINK_NOFOLLOW)?;
                }
            }
        }
        held = openat(&held, name, flags, Mode::empty())?;
        if fstat(&held)?.st_mode & SFlag::S_IFMT.bits() == SFlag::S_IFLNK.bits() {
            let name = name.display();
            return Err(io::Error::other(format!("{name} is a symbolic link: name its target")));
        }
    }
    Ok(held)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn subpath_is_created_and_never_follows_a_link() {
        let (volume, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let root = hold(volume.path()).unwrap();
        let open = |path: &str| open_below(&root, Path::new(path), true).map(drop);
        open("./a/b").unwrap();
        assert!(volume.path().join("a/b").is_dir());
        symlink(outside.path(), volume.path().join("a/link")).unwrap();
        for path in ["a/link", "a/link/new", "a/../..", "/etc"] {
            assert!(open(path).is_err(), "{path}");
        }
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
    }
}
