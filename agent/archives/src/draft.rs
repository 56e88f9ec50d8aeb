//! Files that get their name when they are complete.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use nix::fcntl::OFlag;
use rustix::fs::{AtFlags, CWD, RenameFlags, linkat, renameat_with};
use rustix::io::Errno;

/// A file that is being written.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) file: File,
    name: Name,
}

#[derive(Debug)]
enum Name {
    /// The file disappears with the process.
    None,
    /// The file system does not support files without a name.
    Temporary(Temporary),
    Final,
}

/// A temporary name, which is removed on drop.
#[derive(Debug)]
pub(crate) struct Temporary(pub(crate) PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0); // it has been renamed
    }
}

impl Temporary {
    /// Returns an unused name in a directory. It is short, since the final name may have the maximum length.
    pub(crate) fn new(directory: &Path) -> Temporary {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        loop {
            let number = NEXT.fetch_add(1, Ordering::Relaxed);
            let name = format!(".tepui-{}-{number}.part", std::process::id());
            let path = directory.join(name);
            if path.symlink_metadata().is_err() {
                return Temporary(path);
            }
        }
    }
}

impl Draft {
    /// Creates an empty file for a directory. `mode` is limited by the umask.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn new(directory: &Path, mode: u32) -> io::Result<Draft> {
        let directory = match directory.as_os_str().is_empty() {
            true => Path::new("."),
            false => directory,
        };
        let mut options = File::options();
        options.read(true).write(true).mode(mode);
        let unnamed = options.clone().custom_flags(OFlag::O_TMPFILE.bits()).open(directory);
        if let Ok(file) = unnamed
            && descriptor(&file).symlink_metadata().is_ok()
        {
            let name = Name::None;
            return Ok(Draft { file, name });
        }
        let temporary = Temporary::new(directory);
        let file = options.create_new(true).open(&temporary.0)?;
        let name = Name::Temporary(temporary);
        Ok(Draft { file, name })
    }

    /// Creates a new file that has its final name from the beginning.
    ///
    /// # Errors
    /// The file exists, or cannot be created.
    pub(crate) fn with_final_name(path: &Path, mode: u32) -> io::Result<Draft> {
        let mut options = File::options();
        let file = options.write(true).create_new(true).mode(mode).open(path)?;
        let name = Name::Final;
        Ok(Draft { file, name })
    }

    /// Gives the file its name. `replace`: it may replace an existing file or link.
    ///
    /// # Errors
    /// The file cannot be created, or exists and must not be replaced.
    pub(crate) fn place(&self, path: &Path, replace: bool) -> io::Result<()> {
        match &self.name {
            Name::Final => Ok(()),
            Name::Temporary(Temporary(temporary)) => rename(temporary, path, replace),
            Name::None => match link(&self.file, path) {
                Err(error) if replace && error.kind() == io::ErrorKind::AlreadyExists => {
                    let parent = path.parent().unwrap_or(Path::new(""));
                    let temporary = Temporary::new(parent);
                    link(&self.file, &temporary.0)?;
                    rename(&temporary.0, path, true)
                }
                linked => linked,
            },
        }
    }
}

fn rename(from: &Path, to: &Path, replace: bool) -> io::Result<()> {
    if replace {
        return fs::rename(from, to);
    }
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        // Some file systems only have hard links to create a name exclusively.
        Err(Errno::INVAL) => fs::hard_link(from, to),
        renamed => Ok(renamed?),
    }
}

/// Gives an unnamed file a name.
fn link(file: &File, path: &Path) -> io::Result<()> {
    let from = descriptor(file);
    Ok(linkat(CWD, &from, CWD, path, AtFlags::SYMLINK_FOLLOW)?)
}

/// Returns the path of an open file. Containers may lack `/proc`.
fn descriptor(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}
