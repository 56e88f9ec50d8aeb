//! The first content of volumes.
//!
//! Files are copied into a directory in the volume, and moved up when they are complete. So the next container repeats
//! a copy that was interrupted, and never deletes a file that a program has written.
//!
//! An image fills a volume whenever that is empty. An upload fills it once: the new volume has a mark, which the copy
//! removes.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{
        DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, lchown,
        symlink,
    },
    path::Path,
};

use nix::{
    errno::Errno,
    fcntl::OFlag,
    sys::wait::{WaitStatus, waitpid},
    unistd::{ForkResult, Gid, Uid, geteuid, setgid, setgroups, setuid},
};

use super::path_of;
use crate::init::{exit, fork};

/// Directory in a volume with an unfinished copy.
const COPYING: &str = ".tepui-copying";
/// Directory in a volume with the files of a complete copy that have not been moved up yet.
const COPIED: &str = ".tepui-copied";

/// File in a new volume that waits for the files of an upload.
const UNFILLED: &str = ".tepui-unfilled";

/// Mode of a new volume in Docker.
const READABLE: u32 = 0o755;

/// When a volume gets files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum When {
    Empty,
    /// It contains only [`UNFILLED`].
    Marked,
}

/// Owner of copied files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owners {
    OfImage,
    /// The user of this process. Files that it cannot read are left out.
    Caller,
    /// This user and group.
    Fixed(u32, u32),
}

/// Prepares an empty directory that is about to be mounted over a directory of the image, as other container engines do
/// with new volumes: it gets the owner and the mode of that directory, and with `content` also its files. A container
/// that only reads, or whose directory belongs to its root, does not take a volume from another user.
///
/// # Errors
/// A file could not be read or written.
pub(super) fn fill(volume: &Path, covered: &Path, content: bool, reads: bool) -> io::Result<()> {
    let Ok(about) = fs::metadata(covered) else {
        return Ok(()); // the image does not have it
    };
    if !about.is_dir() || !volume.is_dir() {
        return Ok(());
    }
    fill_if(When::Empty, volume, || {
        if content {
            copy_aside(covered, volume, Owners::OfImage)?;
        }
        let root = geteuid().as_raw();
        if (reads || about.uid() == root) && fs::metadata(volume)?.uid() != root {
            return Ok(());
        }
        // A mount point that the image lacks looks like this.
        if about.uid() == root && about.mode() & 0o7777 == READABLE {
            return make_readable(volume);
        }
        std::os::unix::fs::chown(volume, Some(about.uid()), Some(about.gid()))?;
        fs::set_permissions(volume, about.permissions())
    })
}

/// Lets all users of a container read a volume, and keeps its other permissions.
pub(super) fn make_readable(volume: &Path) -> io::Result<()> {
    fs::set_permissions(volume, fs::Permissions::from_mode(fs::metadata(volume)?.mode() | READABLE))
}

/// Copies a directory to a volume that [waits for it](mark_unfilled). The volume and its files belong to this user and
/// group afterwards. `open` is only called if the directory is needed.
///
/// # Errors
/// A file could not be read or written.
pub(super) fn fill_for(
    (uid, gid): (u32, u32),
    volume: &Path,
    open: impl FnOnce() -> io::Result<std::os::fd::OwnedFd>,
) -> io::Result<()> {
    fill_if(When::Marked, volume, || {
        let files = open()?;
        copy_aside(&path_of(&files), volume, Owners::Fixed(uid, gid))?;
        std::os::unix::fs::chown(volume, Some(uid), Some(gid))?;
        fs::set_permissions(volume, fs::metadata(path_of(&files))?.permissions())
    })
}

/// Marks a new volume, so that the first container with [`fill_from`](crate::NamedMount::fill_from) fills it.
///
/// # Errors
/// The mark could not be created.
pub fn mark_unfilled(volume: &Path) -> io::Result<()> {
    let about = fs::metadata(volume)?;
    match File::create_new(volume.join(UNFILLED)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        mark => std::os::unix::fs::fchown(mark?, Some(about.uid()), Some(about.gid())),
    }
}

/// Returns whether a volume needs no files of an upload. `false` if it cannot be read.
pub fn is_filled(volume: &Path) -> bool {
    let lacks = |name: &&str| {
        volume.join(name).symlink_metadata().is_err_and(|it| it.kind() == io::ErrorKind::NotFound)
    };
    // A copy removes them in this order.
    volume.is_dir() && [UNFILLED, COPYING, COPIED].iter().all(lacks)
}

/// Calls `fill` if a volume is to get files, and moves up those that it has copied with [`copy_aside`].
fn fill_if(when: When, volume: &Path, fill: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    // Several containers can have the same volume. The others wait until it has all files.
    let lock = File::open(volume)?;
    lock.lock()?;
    let (copying, copied) = (volume.join(COPYING), volume.join(COPIED));
    if copying.symlink_metadata().is_ok_and(|found| found.is_dir()) {
        fs::remove_dir_all(&copying)?;
    }
    let mark = volume.join(UNFILLED);
    let is_marked = when == When::Marked && mark.symlink_metadata().is_ok_and(|it| it.is_file());
    let entries = fs::read_dir(volume)?.take(2).count();
    if (when == When::Empty && entries == 0) || (is_marked && entries == 1) {
        fill()?;
        if copying.exists() {
            fs::rename(&copying, &copied)?;
        }
    }
    if is_marked {
        fs::remove_file(mark)?;
    }
    let Ok(files) = open_directory(&copied) else {
        return Ok(());
    };
    for entry in fs::read_dir(path_of(&files))? {
        let entry = entry?;
        let target = volume.join(entry.file_name());
        if target.symlink_metadata().is_err() {
            fs::rename(entry.path(), target)?;
        }
    }
    fs::remove_dir_all(copied)
}

/// Opens a directory in a volume. Another container may have put a link in its place, which is refused.
fn open_directory(path: &Path) -> io::Result<std::os::fd::OwnedFd> {
    let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW;
    Ok(File::options().read(true).custom_flags(flags.bits()).open(path)?.into())
}

/// Copies the files of a directory to [`COPYING`] in a volume.
fn copy_aside(from: &Path, volume: &Path, owners: Owners) -> io::Result<()> {
    if fs::read_dir(from)?.next().is_none() {
        return Ok(());
    }
    let copying = volume.join(COPYING);
    fs::DirBuilder::new().mode(0o700).create(&copying)?;
    copy(from, &path_of(&open_directory(&copying)?), owners)
}

/// Copies the files of a directory of the image to an empty volume, for a task with a user of its own. A child process
/// does that as this user, who may change the volume meanwhile and must not gain the rights of root through it.
///
/// # Errors
/// A file could not be written.
pub(super) fn fill_as((uid, gid): (u32, u32), volume: &Path, covered: &Path) -> io::Result<()> {
    let has_files = fs::read_dir(covered).is_ok_and(|mut files| files.next().is_some());
    if !has_files || !volume.is_dir() {
        return Ok(());
    }
    fill_if(When::Empty, volume, || copy_as((uid, gid), volume, covered))
}

fn copy_as((uid, gid): (u32, u32), volume: &Path, covered: &Path) -> io::Result<()> {
    let work = || {
        if geteuid().as_raw() != uid {
            setgroups(&[])?;
            setgid(Gid::from_raw(gid))?;
            setuid(Uid::from_raw(uid))?;
        }
        unless_denied(copy_aside(covered, volume, Owners::Caller))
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
            Owners::OfImage | Owners::Fixed(..) => copied?,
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
    match owners {
        Owners::OfImage => lchown(target, Some(about.uid()), Some(about.gid()))?,
        Owners::Fixed(uid, gid) => lchown(target, Some(uid), Some(gid))?,
        Owners::Caller => {}
    }
    if about.is_symlink() {
        return Ok(());
    }
    File::open(target)?.set_modified(about.modified()?)?;
    fs::set_permissions(target, about.permissions())
}

#[cfg(test)]
mod tests {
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
        fill(&volume, &image, true, false).unwrap();
        assert_eq!(fs::read_to_string(volume.join("link")).unwrap(), "content");
        assert_eq!(fs::metadata(&volume).unwrap().mode() & 0o7777, 0o1750);
        fs::write(other.join("mine"), "").unwrap();
        fill(&other, &image, true, false).unwrap();
        assert!(!other.join("a").exists());
    }

    #[test]
    fn second_container_does_not_take_an_empty_volume() {
        if !geteuid().is_root() {
            return eprintln!("NOT TRIED: needs root");
        }
        for (first, second, reads, expected) in [
            ((7, 0o700), (0, 0o755), false, (7, 0o700)),
            ((7, 0o755), (8, 0o750), true, (7, 0o755)),
            ((0, 0o1777), (0, 0o755), false, (0, 0o1777)),
            ((0, 0o755), (7, 0o700), false, (7, 0o700)),
        ] {
            let (image, volume) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            for ((uid, mode), reads) in [(first, false), (second, reads)] {
                lchown(&image, Some(uid), None).unwrap();
                fs::set_permissions(&image, fs::Permissions::from_mode(mode)).unwrap();
                fill(volume.path(), image.path(), true, reads).unwrap();
            }
            let about = fs::metadata(&volume).unwrap();
            assert_eq!((about.uid(), about.mode() & 0o7777), expected);
        }
    }

    #[test]
    fn interrupted_copy_is_repeated_or_completed() {
        for (left, expected) in [(COPYING, "of image"), (COPIED, "copied")] {
            let (image, volume) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            let (image, volume) = (image.path(), volume.path());
            fs::write(image.join("file"), "of image").unwrap();
            fs::create_dir(volume.join(left)).unwrap();
            fs::write(volume.join(left).join("file"), "copied").unwrap();
            fill(volume, image, true, false).unwrap();
            assert_eq!(fs::read_to_string(volume.join("file")).unwrap(), expected);
            assert_eq!(fs::read_dir(volume).unwrap().count(), 1, "{left}");
        }
    }

    #[test]
    fn upload_fills_a_volume_once_even_if_it_is_empty_later() {
        let (upload, volume) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (upload, volume) = (upload.path(), volume.path());
        let ids = (geteuid().as_raw(), Gid::effective().as_raw());
        fs::write(upload.join("job"), "").unwrap();
        mark_unfilled(volume).unwrap();
        fill_for(ids, volume, || Err(io::Error::other("interrupted"))).unwrap_err();
        fs::create_dir(volume.join(COPYING)).unwrap();
        assert!(!is_filled(volume));
        fill_for(ids, volume, || open_directory(upload)).unwrap();
        fs::remove_file(volume.join("job")).unwrap();
        assert!(is_filled(volume));
        fill_for(ids, volume, || open_directory(upload)).unwrap();
        assert_eq!(fs::read_dir(volume).unwrap().count(), 0);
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
