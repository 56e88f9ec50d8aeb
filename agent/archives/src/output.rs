//! Writes files that a user has named as the place for a result.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Seek as _, Write};
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use nix::fcntl::OFlag;
use rustix::fs::{FallocateFlags, XattrFlags, fallocate, fgetxattr, flistxattr, fsetxattr};
use rustix::io::Errno;

use crate::draft::Draft;

/// Path that stands for standard output.
const STDOUT: &str = "-";
/// Maximum number of symbolic links in a path, as in Linux.
const LINKS_MAX: usize = 40;
/// Maximum size of the extended attributes of a file, and of their names, in bytes, as in Linux.
const ATTRIBUTES_MAX: usize = 64 << 10;

/// Who can read a new file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// All users that the umask permits.
    Shared,
    /// Only its owner. An existing file keeps its mode, unless other users can read it. The content is on disk when
    /// [`OutputFile::finish`] returns.
    Private,
}

/// A file that a user has named as the place for a result.
///
/// An ordinary file is replaced when the new content is complete, and keeps its owner, mode and access control list.
/// Before that, and after an error, it has its old content. Symbolic links are followed. Devices, pipes and terminals
/// are written to. The path `-` is standard output.
///
/// ```
/// use std::io::Write as _;
/// use archives::{Access, OutputFile};
///
/// # fn example() -> std::io::Result<()> {
/// let mut file = OutputFile::create("result.csv".as_ref(), Access::Shared)?;
/// file.write_all(b"1\n")?;
/// file.finish()
/// # }
/// ```
#[derive(Debug)]
pub struct OutputFile(Target);

#[derive(Debug)]
enum Target {
    /// A device, a pipe or an open file. `is_stdout`: it is the standard output of this process.
    Stream { file: File, is_stdout: bool },
    /// An ordinary file, new or existing.
    File(Box<Replacement>),
}

/// New content for an ordinary file.
#[derive(Debug)]
struct Replacement {
    /// Path without symbolic links at its end.
    path: PathBuf,
    draft: Draft,
    existing: Option<Metadata>,
    access: Access,
    /// Requested permissions. `None`: those of the existing file, or of a new one.
    mode: Option<u32>,
    /// Requested time of the last change. `None`: now.
    modified: Option<SystemTime>,
}

impl OutputFile {
    /// Opens a file for writing. An existing one is replaced by [`finish`](OutputFile::finish).
    ///
    /// # Errors
    /// The path is a directory, or cannot be written.
    pub fn create(path: &Path, access: Access) -> io::Result<OutputFile> {
        OutputFile::open(path, access, true)
    }

    /// Creates a file. Devices and pipes may exist.
    ///
    /// # Errors
    /// As for [`create`](OutputFile::create), and if an ordinary file exists.
    pub fn create_new(path: &Path, access: Access) -> io::Result<OutputFile> {
        OutputFile::open(path, access, false)
    }

    fn open(path: &Path, access: Access, replace: bool) -> io::Result<OutputFile> {
        if path == Path::new(STDOUT) {
            return stdout();
        }
        let (path, existing) = follow(path)?;
        if let Some(number) = own_descriptor(&path) {
            match number {
                1 => return stdout(),
                2 => return stream(io::stderr().as_fd().try_clone_to_owned()?.into()),
                _ => {} // opened again, which has the same effect for pipes
            }
        }
        let mut writing = File::options();
        writing.write(true).custom_flags(OFlag::O_NOCTTY.bits());
        match &existing {
            Some(found) if found.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
            Some(found) if !found.is_file() => return stream(writing.open(&path)?),
            Some(_) if is_magic_link(&path) => return stream(writing.append(true).open(&path)?),
            Some(_) if !replace => return Err(io::ErrorKind::AlreadyExists.into()),
            // Private files may be read-only, to protect them from other programs.
            Some(_) if access == Access::Shared => drop(writing.open(&path)?),
            Some(_) | None => {}
        }
        let mode = match access {
            Access::Shared if existing.is_none() => 0o666,
            Access::Shared | Access::Private => 0o600,
        };
        let directory = path.parent().unwrap_or(Path::new(""));
        let draft = match Draft::new(directory, mode) {
            // The file can be writable even if its directory is not.
            Err(_) if existing.is_some() => Draft::new(&std::env::temp_dir(), 0o600)?,
            draft => draft?,
        };
        Ok(OutputFile(Target::File(Box::new(Replacement {
            path,
            draft,
            existing,
            access,
            mode: None,
            modified: None,
        }))))
    }

    /// Returns whether this is the standard output of the process, where no other text may appear.
    pub fn is_stdout(&self) -> bool {
        matches!(self.0, Target::Stream { is_stdout, .. } if is_stdout)
    }

    /// Sets the permissions and the time of the last change that an ordinary file gets. `None`: those of the existing
    /// file, or of a new one.
    pub(crate) fn set_attributes(&mut self, mode: Option<u32>, modified: Option<SystemTime>) {
        if let Target::File(file) = &mut self.0 {
            (file.mode, file.modified) = (mode, modified);
        }
    }

    /// Gives the file its name and its attributes. Without this call, nothing changes.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn finish(self) -> io::Result<()> {
        match self.0 {
            Target::Stream { .. } => Ok(()),
            Target::File(file) => file.place(),
        }
    }
}

impl Replacement {
    fn place(self) -> io::Result<()> {
        let Replacement { path, draft, existing, access, mode, modified } = self;
        let mut in_place = false;
        if let Some(existing) = &existing {
            // The other names of the file have to lead to the new content, too.
            in_place = existing.nlink() > 1 || !keep_attributes(&path, existing, &draft.file);
        }
        let private = |mode: u32| match mode & 0o007 {
            0 => mode,
            _ => 0o600,
        };
        let kept = existing.as_ref().map(|found| found.mode() & 0o7777);
        let mode = mode.or(kept.map(|mode| match access {
            Access::Private => private(mode),
            Access::Shared => mode,
        }));
        if let Some(mode) = mode {
            draft.file.set_permissions(Permissions::from_mode(mode))?;
        }
        if let Some(modified) = modified {
            draft.file.set_modified(modified)?;
        }
        if access == Access::Private {
            draft.file.sync_all()?;
        }
        let placed = match in_place {
            true => Err(io::ErrorKind::CrossesDevices.into()),
            false => draft.place(&path, existing.is_some()),
        };
        match placed {
            // The file is a mount point, or in a directory that cannot be written.
            Err(_) if existing.is_some() => overwrite(&path, draft.file, mode)?,
            placed => placed?,
        }
        match access {
            Access::Shared => Ok(()),
            Access::Private => sync_directory(&path),
        }
    }
}

impl Write for OutputFile {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        match &mut self.0 {
            Target::Stream { file, .. } => file.write(buffer),
            Target::File(file) => file.draft.file.write(buffer),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(()) // files have no buffer
    }
}

/// Writes a whole file: see [`OutputFile`].
///
/// # Errors
/// The file cannot be written. Then it has its old content.
pub fn write_file(path: &Path, access: Access, content: &[u8]) -> io::Result<()> {
    let mut file = OutputFile::create(path, access)?;
    file.write_all(content)?;
    file.finish()
}

fn stdout() -> io::Result<OutputFile> {
    io::stdout().flush()?;
    let file = io::stdout().as_fd().try_clone_to_owned()?.into();
    Ok(OutputFile(Target::Stream { file, is_stdout: true }))
}

fn stream(file: File) -> io::Result<OutputFile> {
    Ok(OutputFile(Target::Stream { file, is_stdout: false }))
}

/// Follows the symbolic links at the end of a path. Returns the path that they lead to, and what exists there.
fn follow(path: &Path) -> io::Result<(PathBuf, Option<Metadata>)> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        let found = match fs::symlink_metadata(&path) {
            Ok(found) => found,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                // A path with a slash at its end is a directory.
                return match path.file_name() {
                    Some(_) if !path.as_os_str().as_bytes().ends_with(b"/") => Ok((path, None)),
                    Some(_) | None => Err(error),
                };
            }
            Err(error) => return Err(error),
        };
        if !found.is_symlink() || is_magic_link(&path) {
            let found = fs::metadata(&path)?;
            return Ok((path, Some(found)));
        }
        let target = fs::read_link(&path)?;
        path = path.parent().unwrap_or(Path::new("")).join(target);
    }
    Err(Errno::LOOP.into())
}

/// Returns whether a path is one of the links in `/proc` that lead to open files. Their targets are not always paths.
fn is_magic_link(path: &Path) -> bool {
    let parent = path.parent().and_then(|parent| parent.canonicalize().ok());
    parent.is_some_and(|parent| parent.starts_with("/proc"))
        && path.symlink_metadata().is_ok_and(|found| found.is_symlink())
}

/// Returns the number of the open file of this process that a path such as `/dev/stdout` or `/dev/fd/1` leads to.
fn own_descriptor(path: &Path) -> Option<u32> {
    let own = Path::new("/proc/self/fd").canonicalize().ok()?;
    let parent = path.parent()?.canonicalize().ok()?;
    let name = path.file_name()?.to_str()?;
    (parent == own).then(|| name.parse().ok())?
}

/// Gives a new file the owner and the extended attributes of an existing one, such as its access control list. Returns
/// whether it has the same owner now.
fn keep_attributes(path: &Path, existing: &Metadata, new: &File) -> bool {
    let Ok(own) = new.metadata() else {
        return false;
    };
    let owner = (existing.uid(), existing.gid());
    if (own.uid(), own.gid()) != owner && fchown(new, Some(owner.0), Some(owner.1)).is_err() {
        return false;
    }
    if let Ok(old) = File::open(path) {
        let mut names = vec![0; ATTRIBUTES_MAX];
        let length = flistxattr(&old, &mut names[..]).unwrap_or(0); // not supported
        for name in names[..length].split(|byte| *byte == 0) {
            let mut value = vec![0; ATTRIBUTES_MAX];
            if !name.is_empty()
                && let Ok(length) = fgetxattr(&old, name, &mut value[..])
            {
                // Only the system may set some of them.
                let _ = fsetxattr(new, name, &value[..length], XattrFlags::empty());
            }
        }
    }
    true
}

/// Copies complete content into an existing file. Its space is reserved first, so that a full disk changes nothing.
fn overwrite(path: &Path, mut from: File, mode: Option<u32>) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    let (before, length) = (file.metadata()?.len(), from.metadata()?.len());
    if length > before
        && let Err(error @ (Errno::NOSPC | Errno::DQUOT | Errno::FBIG)) =
            fallocate(&file, FallocateFlags::empty(), 0, length)
    {
        file.set_len(before)?;
        return Err(error.into());
    }
    from.rewind()?;
    io::copy(&mut from, &mut file)?;
    file.set_len(length)?;
    if let Some(mode) =
        mode.filter(|mode| file.metadata().is_ok_and(|now| now.mode() & 0o7777 != *mode))
    {
        file.set_permissions(Permissions::from_mode(mode))?;
    }
    file.sync_all()
}

fn sync_directory(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|path| !path.as_os_str().is_empty());
    match File::open(directory.unwrap_or(Path::new("."))) {
        Ok(directory) => directory.sync_all(),
        Err(_) => Ok(()), // a directory without read permission cannot be synced
    }
}

#[cfg(test)]
mod tests;
