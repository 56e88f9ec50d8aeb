//! New volumes over directories of an image.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{MetadataExt as _, lchown, symlink},
    path::Path,
};

use nix::{
    errno::Errno,
    sys::wait::{WaitStatus, waitpid},
    unistd::{ForkResult, Gid, Uid, geteuid, setgid, setgroups, setuid},
};

use crate::init::{exit, fork};

/// Owner of copied files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owners {
    OfImage,
    /// The user of this process. Files that it cannot read are left out.
    Caller,
}

/// Prepares an empty directory that is about to be mounted over a directory of the image, as other container engines
/// do with new volumes: it gets the owner and the mode of that directory, and with `content` also its files.
///
/// # Errors
/// A file could not be read or written.
pub(super) fn fill(volume: &Path, covered: &Path, content: bool) -> io::Result<()> {
    let Ok(about) = fs::metadata(covered) else {
        return Ok(()); // the image does not have it
    };
    if !about.is_dir() || !volume.is_dir() {
        return Ok(());
    }
    // Several containers can have the same volume. The others wait until it has all files.
    let lock = File::open(volume)?;
    lock.lock()?;
    if fs::read_dir(volume)?.next().is_some() {
        return Ok(());
    }
    if content {
        copy(covered, volume, Owners::OfImage)?;
    }
    std::os::unix::fs::chown(volume, Some(about.uid()), Some(about.gid()))?;
    fs::set_permissions(volume, about.permissions())
}

/// Copies the files of a directory of the image to an empty volume, for a task with a user of its own. A child process does
/// that as this user, who may change the volume meanwhile and must not gain the rights of root through it.
///
/// # Errors
/// A file could not be written.
pub(super) fn fill_as((uid, gid): (u32, u32), volume: &Path, covered: &Path) -> io::Result<()> {
    let has_files = fs::read_dir(covered).is_ok_and(|mut files| files.next().is_some());
    if !has_files || !volume.is_dir() {
        return Ok(());
    }
    let lock = File::open(volume)?; // as in `fill`
    lock.lock()?;
    if fs::read_dir(volume)?.next().is_some() {
        return Ok(());
    }
    let work = || {
        if geteuid().as_raw() != uid {
            setgroups(&[])?;
            setgid(Gid::from_raw(gid))?;
            setuid(Uid::from_raw(uid))?;
        }
        unless_denied(copy(covered, volume, Owners::Caller))
    };
    let child = match fork()? {
        ForkResult::Parent { child } => child,
        ForkResult::Child => exit(match work() {
            Ok(()) => 0,
            Err(error) => error.raw_os_error().unwrap_or(Errno::EIO as i32),
        }),
    };
    loop {
        return match waitpid(child, None) {
            Err(Errno::EINTR) => continue,
            Ok(WaitStatus::Exited(_, 0)) => Ok(()),
            Ok(WaitStatus::Exited(_, number)) => Err(io::Error::from_raw_os_error(number)),
            Ok(_) => Err(io::Error::other("the process that copies the files was killed")),
            Err(errno) => Err(errno.into()),
        };
    }
}

fn unless_denied(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        result => result,
    }
}

fn copy(from: &Path, onto: &Path, owners: Owners) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copied = copy_entry(&entry.path(), &onto.join(entry.file_name()), owners);
        match owners {
            Owners::OfImage => copied?,
            Owners::Caller => unless_denied(copied)?,
        }
    }
    Ok(())
}

/// Copies a file, link or directory, with its mode and the time of its last change.
fn copy_entry(source: &Path, target: &Path, owners: Owners) -> io::Result<()> {
    let about = source.symlink_metadata()?;
    if about.is_dir() {
        fs::create_dir(target)?;
        copy(source, target, owners)?;
    } else if about.is_symlink() {
        symlink(fs::read_link(source)?, target)?;
    } else if about.is_file() {
        fs::copy(source, target)?;
    } else {
        return Ok(()); // sockets and pipes of a program that ran while the image was built
    }
    if owners == Owners::OfImage {
        lchown(target, Some(about.uid()), Some(about.gid()))?;
    }
    if about.is_symlink() {
        return Ok(());
    }
    File::open(target)?.set_modified(about.modified()?)?;
    fs::set_permissions(target, about.permissions())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_an_empty_volume_gets_the_content_of_the_image() {
        let directory = tempfile::tempdir().unwrap();
        let [image, volume, other] = ["image", "volume", "other"].map(|name| {
            let path = directory.path().join(name);
            fs::create_dir(&path).unwrap();
            path
        });
        fs::create_dir(image.join("a")).unwrap();
        fs::write(image.join("a/file"), "content").unwrap();
        symlink("a/file", image.join("link")).unwrap();
        fs::set_permissions(&image, fs::Permissions::from_mode(0o1750)).unwrap();
        fill(&volume, &image, true).unwrap();
        assert_eq!(fs::read_to_string(volume.join("link")).unwrap(), "content");
        assert_eq!(fs::metadata(&volume).unwrap().mode() & 0o7777, 0o1750);
        fs::write(other.join("mine"), "").unwrap();
        fill(&other, &image, true).unwrap();
        assert!(!other.join("a").exists());
    }

    #[test]
    fn user_of_a_task_gets_only_the_files_that_it_can_read() {
        if !geteuid().is_root() {
            return eprintln!("NOT TRIED: needs root");
        }
        let directory = tempfile::tempdir().unwrap();
        let at = |path: &str| directory.path().join(path);
        let set_mode = |path: &str, mode| {
            fs::set_permissions(at(path), fs::Permissions::from_mode(mode)).unwrap();
        };
        for name in ["", "image", "volume", "of-root"] {
            fs::create_dir_all(at(name)).unwrap();
            set_mode(name, 0o755);
        }
        for (name, mode) in [("image/public", 0o644), ("image/private", 0o600)] {
            fs::write(at(name), "content").unwrap();
            set_mode(name, mode);
        }
        lchown(at("volume"), Some(7), Some(7)).unwrap();
        for volume in ["volume", "of-root"] {
            fill_as((7, 7), &at(volume), &at("image")).unwrap();
        }
        assert_eq!(fs::metadata(at("volume/public")).unwrap().uid(), 7);
        assert!(!at("volume/private").exists() && !at("of-root/public").exists());
    }
}
