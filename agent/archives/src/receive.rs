//! Puts copied files in their place, by the rules of `docker cp`.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use tar::{Entry, EntryType};

use crate::Tar;
use crate::{Access, ArchiveError, OutputFile, Settings, Shown, Tree};

/// Bytes with which an archive shows whether it contains a directory: at most two long names, and three headers.
const START_BYTES_MAX: usize = 16 << 10;

/// Which missing directories above the destination are created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingDirectories {
    /// None, as with `docker cp`.
    Refused,
    /// Those above a copied directory, but not above a file.
    CreatedForDirectories,
    /// All, including a destination that ends with a slash.
    Created,
}

/// Returns the name under which a file or directory is packed to be copied. Paths such as `dir/.` stand for the content
/// of a directory, which is packed as `.`.
pub fn name_of(path: &Path) -> PathBuf {
    let text = path.as_os_str().as_bytes();
    let mut parts = text.rsplit(|byte| *byte == b'/');
    match parts.find(|part| !part.is_empty()) {
        None | Some(b"." | b"..") => PathBuf::from("."),
        Some(name) => PathBuf::from(OsStr::from_bytes(name)),
    }
}

/// Copies a file or directory to `to`, or into this directory. `from` is an archive that a [`Packer`](crate::Packer)
/// has written, with a name of [`name_of`].
///
/// | copied | `to` does not exist | is a file | is a directory |
/// | --- | --- | --- | --- |
/// | file | becomes the file | is replaced | gets the file |
/// | directory | becomes the directory | error | gets the directory |
/// | content of a directory | becomes the directory | error | gets the content |
///
/// # Errors
/// The destination does not fit, or a file cannot be written. Then it has its old content.
pub fn receive(
    mut from: impl Read,
    to: &Path,
    missing: MissingDirectories,
) -> Result<(), ArchiveError> {
    receive_entries(&mut Tar::new(&mut from), to, missing)?;
    // The end of the archive: its sender must be able to write it.
    io::copy(&mut from, &mut io::sink()).map_err(ArchiveError::Read)?;
    Ok(())
}

fn receive_entries(
    archive: &mut Tar<impl Read>,
    to: &Path,
    missing: MissingDirectories,
) -> Result<(), ArchiveError> {
    let mut entries = archive.entries().map_err(ArchiveError::Read)?;
    let mut first = first(&mut entries)?;
    let name = first.path().map_err(ArchiveError::Read)?.into_owned();
    if !first.header().entry_type().is_dir() {
        return receive_file(&mut first, &name, to, missing);
    }
    let (directory, is_new) = directory_for(&name, to, missing)?;
    let parts = name.components();
    let parts = parts.filter(|part| matches!(part, Component::Normal(_)));
    let settings =
        Settings { whole_files: true, strip_components: parts.count(), ..Settings::default() };
    let mut tree = Tree::new(&directory, settings)?;
    if is_new {
        tree.describe_root(first.header());
    }
    for entry in entries {
        tree.add(&mut entry.map_err(ArchiveError::Read)?)?;
    }
    tree.finish()
}

/// Returns the copied file or directory itself, with which the archive begins.
fn first<'a, R: Read + 'a>(
    entries: &mut impl Iterator<Item = io::Result<Entry<'a, R>>>,
) -> Result<Entry<'a, R>, ArchiveError> {
    let missing = || Err(io::ErrorKind::UnexpectedEof.into());
    let first = entries.next().unwrap_or_else(missing);
    let first = first.map_err(ArchiveError::Read)?;
    match first.header().entry_type() {
        EntryType::Directory | EntryType::Regular | EntryType::Continuous => Ok(first),
        kind => Err(ArchiveError::Kind {
            path: first.path().map_err(ArchiveError::Read)?.into_owned(),
            kind: format!("{kind:?}"),
        }),
    }
}

/// Writes the content of a copied file to a stream; or, if it is a directory, its archive.
///
/// # Errors
/// The stream cannot be written, or a file is not complete.
pub fn receive_to_stream(from: impl Read, to: &mut impl Write) -> Result<(), ArchiveError> {
    let mut from = Recorder { from, start: Some(Vec::new()) };
    let written = ArchiveError::write(Path::new("standard output"));
    if !copy_content(&mut Tar::new(&mut from), to)? {
        let start = from.start.take().unwrap_or_default();
        to.write_all(&start).map_err(&written)?;
        io::copy(&mut from, to).map_err(&written)?;
    }
    to.flush().map_err(&written)?;
    io::copy(&mut from, &mut io::sink()).map_err(ArchiveError::Read)?;
    Ok(())
}

/// Copies the content of a file. Returns false if it is a directory.
fn copy_content(archive: &mut Tar<impl Read>, to: &mut impl Write) -> Result<bool, ArchiveError> {
    let mut first = first(&mut archive.entries().map_err(ArchiveError::Read)?)?;
    if first.header().entry_type().is_dir() {
        return Ok(false);
    }
    let length = first.size();
    let copied = io::copy(&mut first, to);
    let copied = copied.map_err(ArchiveError::write(Path::new("standard output")))?;
    match copied < length {
        true => Err(ArchiveError::Read(io::ErrorKind::UnexpectedEof.into())),
        false => Ok(true),
    }
}

/// Keeps what was read of the beginning of an archive.
struct Recorder<R> {
    from: R,
    /// `None`: nothing is kept.
    start: Option<Vec<u8>>,
}

impl<R: Read> Read for Recorder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(buffer)?;
        match &mut self.start {
            Some(start) if start.len() < START_BYTES_MAX => {
                start.extend_from_slice(&buffer[..count]);
            }
            Some(_) | None => self.start = None, // the content of a file
        }
        Ok(count)
    }
}

/// Returns the directory that gets the content of a copied one, and whether it was created.
fn directory_for(
    name: &Path,
    to: &Path,
    missing: MissingDirectories,
) -> Result<(PathBuf, bool), ArchiveError> {
    let not_directory = |path: &Path| {
        let path = Shown(path);
        ArchiveError::Destination(format!("'{path}' is a file: cannot replace it by a directory"))
    };
    let target = match fs::metadata(to) {
        Ok(found) if found.is_dir() => to.join(name),
        Ok(_) => return Err(not_directory(to)),
        Err(_) => to.to_owned(),
    };
    match fs::metadata(&target) {
        Ok(found) if found.is_dir() => return Ok((target, false)),
        Ok(_) => return Err(not_directory(&target)),
        Err(_) => {}
    }
    let made = match missing {
        MissingDirectories::Refused => fs::create_dir(&target),
        _ => fs::create_dir_all(&target),
    };
    made.map_err(|error| explain(&target, error))?;
    Ok((target, true))
}

fn receive_file(
    entry: &mut Entry<'_, impl Read>,
    name: &Path,
    to: &Path,
    missing: MissingDirectories,
) -> Result<(), ArchiveError> {
    let ends_with_slash = to.as_os_str().as_bytes().ends_with(b"/");
    let create = missing == MissingDirectories::Created;
    let target = match to.is_dir() || ends_with_slash {
        true => to.join(name.file_name().unwrap_or_default()),
        false => to.to_owned(),
    };
    if target.is_dir() {
        let path = Shown(&target);
        let text = format!("'{path}' is a directory: cannot replace it by a file");
        return Err(ArchiveError::Destination(text));
    }
    if let (true, Some(parent)) = (create, target.parent()) {
        fs::create_dir_all(parent).map_err(ArchiveError::write(parent))?;
    }
    let length = entry.size();
    let file = OutputFile::create(&target, Access::Shared);
    let mut file = file.map_err(|error| explain(&target, error))?;
    let header = entry.header();
    let mode = header.mode().ok().map(|mode| mode & 0o777);
    let modified = header.mtime().ok().and_then(|seconds| {
        let since = std::time::Duration::from_secs(seconds);
        std::time::SystemTime::UNIX_EPOCH.checked_add(since)
    });
    file.set_attributes(mode, modified);
    let copied = io::copy(entry, &mut file).map_err(ArchiveError::write(&target))?;
    if copied < length {
        return Err(ArchiveError::Read(io::ErrorKind::UnexpectedEof.into()));
    }
    file.finish().map_err(ArchiveError::write(&target))
}

/// Names the missing directory if there is one.
fn explain(target: &Path, error: io::Error) -> ArchiveError {
    let parent = target.parent().filter(|parent| !parent.as_os_str().is_empty());
    match parent {
        Some(parent) if error.kind() == io::ErrorKind::NotFound && !parent.exists() => {
            let text = format!("the directory '{}' does not exist: create it first", Shown(parent));
            ArchiveError::Destination(text)
        }
        Some(_) | None => ArchiveError::write(target)(error),
    }
}

#[cfg(test)]
mod tests;
