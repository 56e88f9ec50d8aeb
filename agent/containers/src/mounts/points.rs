//! Targets of mounts.

use std::{
    fs::{self, Permissions},
    io::ErrorKind,
    os::unix::fs::PermissionsExt as _,
    path::{Component, Path, PathBuf},
};

use nix::{
    errno::Errno,
    fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2},
};

use crate::{Container, Ids, Image, joining::as_user};

/// Creates the target of a mount below `base`, if it is missing. Symbolic links are refused, unless
/// `base` is the root of the container. Then only those are refused that lead through the open files
/// in `/proc`, and so to files of the machine. `user`: creates the missing parts. `None`: this process does.
pub(crate) fn make_point(
    base: &Path,
    below: &Path,
    directory: bool,
    user: Option<&Ids>,
) -> Result<PathBuf, String> {
    let is_root = base == Path::new("/");
    let bad =
        |why: &str| format!("could not use {} as the target of a volume: {why}", below.display());
    let mut point = base.to_owned();
    let mut parts = below.components().peekable();
    while let Some(part) = parts.next() {
        match part {
            Component::Normal(name) => point.push(name),
            Component::RootDir | Component::CurDir => continue,
            Component::ParentDir | Component::Prefix(_) => return Err(bad("it leads outside")),
        }
        match point.symlink_metadata() {
            Ok(found) if found.is_symlink() && !is_root => {
                return Err(bad("it contains a symbolic link"));
            }
            Ok(found) if found.is_symlink() && leads_through_open_files(&point) => {
                return Err(bad("the image contains a link to /proc there"));
            }
            Ok(_) => continue,
            Err(_) => {}
        }
        let is_directory = directory || parts.peek().is_some();
        let make = |path: &Path| {
            let made = match is_directory {
                true => fs::create_dir(path),
                false => fs::File::create_new(path).map(drop),
            };
            made.map_err(|error| match error.kind() {
                ErrorKind::ReadOnlyFilesystem => bad(
                    "it does not exist in the read-only volume that contains it. Create it in the source of that volume, \
                     or make that volume writable",
                ),
                ErrorKind::PermissionDenied => bad(&format!(
                    "{error}. Create it in the source of the volume that contains it"
                )),
                _ => bad(&error.to_string()),
            })
        };
        match user {
            Some(user) => as_user(user, base, || make(point.strip_prefix(base).unwrap_or(&point)))?,
            None => make(&point)?,
        }
    }
    Ok(point)
}

/// Creates directories that the task or the image names, but the image does not contain, as other container runtimes
/// do. Errors are reported by the task that uses the directory.
pub(super) fn make_directories(container: &Container, image: &Image) {
    let directories = container.changes.directory.iter().chain(&image.directory);
    for directory in directories.chain(&image.volumes) {
        let missing = directory.ancestors().take_while(|path| !path.exists());
        let missing: Vec<_> = missing.collect();
        for path in missing.into_iter().rev() {
            let made = fs::create_dir(path);
            let _ = made.and_then(|()| fs::set_permissions(path, Permissions::from_mode(0o755)));
        }
    }
}

fn leads_through_open_files(link: &Path) -> bool {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_NO_MAGICLINKS);
    matches!(openat2(AT_FDCWD, link, how), Err(Errno::ELOOP))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_through_open_files_are_found() {
        let directory = tempfile::tempdir().unwrap();
        let leads = |name: &str, target: &str| {
            let link = directory.path().join(name);
            std::os::unix::fs::symlink(target, &link).unwrap();
            leads_through_open_files(&link)
        };
        assert!(leads("open", "/proc/self/cwd/etc"));
        assert!(leads("chain", "open"));
        assert!(!leads("plain", "/etc"));
        assert!(!leads("missing", "/missing"));
    }

    #[test]
    fn volume_mount_point_is_created_only_in_the_sandbox() {
        let sandbox = tempfile::tempdir().unwrap();
        let base = sandbox.path();
        let made = make_point(base, Path::new("a/b"), true, None).unwrap();
        assert!(made == base.join("a/b") && made.is_dir());
        assert!(make_point(base, Path::new("a/file"), false, None).unwrap().is_file());
        assert!(make_point(base, Path::new("a/b"), true, None).is_ok());
        std::os::unix::fs::symlink("/etc", base.join("link")).unwrap();
        assert!(make_point(base, Path::new("link/x"), true, None).unwrap_err().contains("link"));
        assert!(make_point(base, Path::new("../x"), true, None).is_err());
    }
}
