//! Merges layers: detects whether overlayfs works here, and copies them otherwise.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, lchown, symlink};
use std::path::{Path, PathBuf};
use std::thread;

use containers::{Layers, UserNamespace};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, SFlag, mknod};
use nix::unistd::geteuid;

use crate::{ImageError, Meter, attributes, store::remove_all};

/// Extended attributes of directories that hide those of lower layers, as set by root and by other
/// users.
const OPAQUE: [&str; 2] = ["trusted.overlay.opaque", "user.overlay.opaque"];
/// Copies of files with several names, by device and inode of the file.
type Links = HashMap<(u64, u64), PathBuf>;

/// Maximum depth of directories.
const DEPTH_MAX: usize = 500;
/// Maximum length of mount options in bytes: one page.
const OPTIONS_BYTES_MAX: usize = 4095;

/// Returns the options that mount layers. `None`: they are too long, and the kernel would cut them off.
pub(crate) fn options(layers: &Layers) -> Option<String> {
    let lower: Vec<_> = layers.lower.iter().map(|path| path.display().to_string()).collect();
    let (upper, work) = (layers.upper.display(), layers.work.display());
    let options = format!("lowerdir={},upperdir={upper},workdir={work}", lower.join(":"));
    (options.len() + ",userxattr".len() <= OPTIONS_BYTES_MAX).then_some(options)
}

/// Tries to mount layers with overlayfs, which some kernels and file systems do not support.
pub(crate) fn works(root: &Path, layers: &Layers) -> bool {
    let Some(options) = options(layers).filter(|_| !layers.lower.is_empty()) else {
        return false;
    };
    let attempt = || -> nix::Result<()> {
        unshare(CloneFlags::CLONE_NEWNS)?;
        let (none, private) = (None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE);
        mount(none, "/", none, private, none)?;
        // Without real root, the second attempt may succeed.
        mount_at(root, &options).or_else(|_| mount_at(root, &format!("{options},userxattr")))
    };
    if !geteuid().is_root() {
        let options = format!("{options},userxattr");
        let attempt = || {
            unshare(CloneFlags::CLONE_NEWNS)
                .and_then(|()| mount_at(root, &options))
                .map_err(|errno| errno.to_string())
        };
        return UserNamespace::default().run(attempt).is_ok();
    }
    // The mount is in a namespace of this thread and ends with it.
    thread::scope(|scope| scope.spawn(attempt).join()).is_ok_and(|result| result.is_ok())
}

fn mount_at(root: &Path, options: &str) -> nix::Result<()> {
    let overlay = Some("overlay");
    mount(overlay, root, overlay, MsFlags::empty(), Some(options))
}

/// Copies a layer over a directory, with the same result as overlayfs.
pub(crate) fn copy(layer: &Path, onto: &Path, meter: &Meter) -> Result<(), ImageError> {
    let mut links = Links::new();
    copy_directory((layer, onto), meter, &mut links, 0).map_err(ImageError::Write)
}

fn copy_directory(
    (from, onto): (&Path, &Path),
    meter: &Meter,
    links: &mut Links,
    depth: usize,
) -> io::Result<()> {
    if depth > DEPTH_MAX {
        return Err(io::Error::other("its directories lie too deep in each other"));
    }
    let mut opaque = [0; 1];
    let mut hides = OPAQUE.into_iter().map(|name| rustix::fs::lgetxattr(from, name, &mut opaque));
    if hides.any(|read| read.is_ok()) && opaque == *b"y" {
        for entry in fs::read_dir(onto)? {
            remove(&entry?.path())?;
        }
    }
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, target) = (entry.path(), onto.join(entry.file_name()));
        let about = fs::symlink_metadata(&source)?;
        let kind = about.file_type();
        if kind.is_dir() {
            if !fs::symlink_metadata(&target).is_ok_and(|there| there.is_dir()) {
                remove(&target)?;
                fs::create_dir(&target)?;
            }
            copy_directory((&source, &target), meter, links, depth + 1)?;
        } else {
            remove(&target)?;
            if kind.is_char_device() {
                continue; // a whiteout: hides a file of a lower layer
            } else if kind.is_symlink() {
                symlink(fs::read_link(&source)?, &target)?;
            } else if kind.is_fifo() {
                mknod(&target, SFlag::S_IFIFO, Mode::empty(), 0)?;
            } else {
                // Some images have hundreds of names for one program.
                if about.nlink() > 1 {
                    match links.entry((about.dev(), about.ino())) {
                        Entry::Occupied(copy) => {
                            fs::hard_link(copy.get(), &target)?;
                            continue;
                        }
                        Entry::Vacant(new) => drop(new.insert(target.clone())),
                    }
                }
                let mut content = meter.measure(File::open(&source)?, onto);
                io::copy(&mut content, &mut File::create(&target)?)?;
            }
        }
        lchown(&target, Some(about.uid()), Some(about.gid()))?;
        if kind.is_file() {
            // Python compares the time with that in its compiled files.
            File::options().write(true).open(&target)?.set_modified(about.modified()?)?;
        }
        if !kind.is_symlink() {
            fs::set_permissions(&target, about.permissions())?;
        }
        if kind.is_file() || kind.is_dir() {
            attributes::copy(&source, &target)?;
        }
    }
    Ok(())
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(there) if there.is_dir() => remove_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;

    #[test]
    fn copied_layer_keeps_links_and_times() {
        let (layer, onto) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000);
        let program = layer.path().join("busybox");
        fs::write(&program, "program").unwrap();
        let file = File::options().write(true).open(&program).unwrap();
        file.set_modified(time).unwrap();
        let note = (b"user.note".to_vec(), b"hi".to_vec());
        attributes::set(&program, &[note]).unwrap();
        fs::hard_link(&program, layer.path().join("sh")).unwrap();
        copy(layer.path(), onto.path(), &Meter::default()).unwrap();
        let [program, shell] =
            ["busybox", "sh"].map(|name| fs::metadata(onto.path().join(name)).unwrap());
        assert_eq!(program.ino(), shell.ino());
        assert_eq!(shell.modified().unwrap(), time);
        let (mut before, mut after) = ([0; 9], [0; 9]);
        let _ = rustix::fs::lgetxattr(layer.path().join("sh"), "user.note", &mut before);
        let _ = rustix::fs::lgetxattr(onto.path().join("sh"), "user.note", &mut after);
        assert_eq!(before, after, "not all file systems support attributes");
    }
}
