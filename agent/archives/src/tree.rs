//! The directory that an archive is unpacked into.

mod hiding;

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Read, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown, lchown, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{Mode, UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::mkfifo;
use tar::{Entry, EntryType, Header};

use crate::ArchiveError;
use crate::draft::{Draft, Temporary};
use crate::sparse::Sparse;

/// Bytes that are copied at once.
const COPY_BYTES: usize = 64 << 10;
/// Permissions of files and directories that the archive does not describe.
const FILE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o755;

/// Settings for unpacking.
#[derive(Clone, Copy)]
pub struct Settings<'a> {
    /// Sets the owners that the archive has. Only root can.
    pub owners: bool,
    /// Bits that are taken from the modes in the archive.
    pub mode_mask: u32,
    /// Lets a later file replace a directory together with its content.
    pub replace_directories: bool,
    /// Gives files their names when they are complete. Before that, and after an error, existing files stay as they
    /// are.
    pub whole_files: bool,
    /// Number of leading directories that are removed from all names in the archive.
    pub strip_components: usize,
    /// Maximum number of bytes in all files.
    pub bytes_max: u64,
    /// Called with the number of bytes after each write. An error ends the unpacking.
    pub written: &'a dyn Fn(u64) -> io::Result<()>,
}

impl Default for Settings<'_> {
    fn default() -> Self {
        Settings {
            owners: false,
            mode_mask: 0o777,
            replace_directories: false,
            whole_files: false,
            strip_components: 0,
            bytes_max: u64::MAX,
            written: &|_| Ok(()),
        }
    }
}

/// Attributes of a file or directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Attributes {
    /// Permission bits. `None`: those of new files.
    mode: Option<u32>,
    /// User and group. `None`: those of this process.
    owner: Option<(u32, u32)>,
    /// Time of the last change. `None`: now.
    modified: Option<SystemTime>,
}

/// A directory while an archive is unpacked into it.
///
/// Attributes of directories are set by [`finish`](Tree::finish): until then they can be written to.
pub struct Tree<'a> {
    settings: Settings<'a>,
    /// Absolute path without links.
    root: PathBuf,
    /// Directories that were created or described by the archive. `None`: only created, for a file in them.
    directories: BTreeMap<PathBuf, Option<Attributes>>,
    /// The directory of the last entry, as named by the archive and on disk.
    last: Option<(PathBuf, PathBuf)>,
    /// Bytes that may still be written.
    left: u64,
}

impl<'a> Tree<'a> {
    /// Prepares a directory, which must exist.
    ///
    /// # Errors
    /// The directory does not exist.
    pub fn new(root: &Path, settings: Settings<'a>) -> Result<Tree<'a>, ArchiveError> {
        Ok(Tree {
            root: fs::canonicalize(root).map_err(ArchiveError::write(root))?,
            directories: BTreeMap::new(),
            last: None,
            left: settings.bytes_max,
            settings,
        })
    }

    /// Adds an entry of a tar archive. It replaces an earlier one of the same name. Returns its path on disk;
    /// `None` for the directory itself.
    ///
    /// # Errors
    /// The entry is damaged or of another kind, leads outside the directory, or cannot be written.
    pub fn add(
        &mut self,
        entry: &mut Entry<'_, impl Read>,
    ) -> Result<Option<PathBuf>, ArchiveError> {
        let mut sparse = Sparse::of(entry).map_err(ArchiveError::Read)?;
        let named = sparse.as_mut().and_then(|sparse| sparse.name.take());
        let name = match named {
            Some(name) => name,
            None => entry.path().map_err(ArchiveError::Read)?.into_owned(),
        };
        let Some(path) = self.place(&name)? else {
            return Ok(None);
        };
        let attributes = self.attributes(entry.header());
        let is_directory = entry.path_bytes().ends_with(b"/"); // how old archives mark them
        match entry.header().entry_type() {
            EntryType::Directory => self.add_directory(&path, attributes)?,
            EntryType::Regular | EntryType::Continuous if is_directory => {
                self.add_directory(&path, attributes)?;
            }
            EntryType::Regular | EntryType::Continuous => {
                let mut draft = self.create(&path)?;
                let (file, length) = (&mut draft.file, entry.size());
                match &mut sparse {
                    Some(sparse) => self.fill_regions(&path, file, entry, sparse)?,
                    None => self.fill(&path, file, entry, length)?,
                }
                set_attributes(file, attributes, FILE_MODE).map_err(ArchiveError::write(&path))?;
                self.complete(&path, &draft)?;
            }
            EntryType::GNUSparse => {
                let failed = ArchiveError::write(&path);
                let parent = path.parent().unwrap_or(Path::new(""));
                let temporary = Temporary::new(parent);
                entry.unpack(&temporary.0).map_err(&failed)?; // with holes
                let file = File::open(&temporary.0);
                file.and_then(|file| set_attributes(&file, attributes, FILE_MODE))
                    .map_err(&failed)?;
                self.make_way(&path)?;
                fs::rename(&temporary.0, &path).map_err(failed)?;
            }
            kind @ (EntryType::Symlink | EntryType::Link) => {
                let target = entry.link_name().map_err(ArchiveError::Read)?;
                let target = target.unwrap_or_default().into_owned();
                match kind {
                    EntryType::Symlink => self.link_to(&path, &target, attributes)?,
                    _ => self.link_same(&name, &path, &target)?,
                }
            }
            kind => {
                let kind = format!("{kind:?}");
                return Err(ArchiveError::Kind { path: name, kind });
            }
        }
        Ok(Some(path))
    }

    /// Adds a named pipe, which [`add`](Tree::add) refuses.
    ///
    /// # Errors
    /// The name leads outside, or the pipe cannot be created.
    pub fn add_pipe(&mut self, entry: &mut Entry<'_, impl Read>) -> Result<(), ArchiveError> {
        let name = entry.path().map_err(ArchiveError::Read)?.into_owned();
        let Some(path) = self.place(&name)? else {
            return Ok(());
        };
        let Attributes { mode, owner, .. } = self.attributes(entry.header());
        self.make_way(&path)?;
        let made = mkfifo(&path, Mode::S_IRWXU).map_err(io::Error::from);
        made.and_then(|()| {
            if let Some((user, group)) = owner {
                lchown(&path, Some(user), Some(group))?;
            }
            let mode = mode.unwrap_or(FILE_MODE);
            fs::set_permissions(&path, Permissions::from_mode(mode))
        })
        .map_err(ArchiveError::write(&path))
    }

    /// Returns the path on disk of an entry, whose directory is created if it is missing. `None` for the directory
    /// that the archive is unpacked into.
    ///
    /// # Errors
    /// The name leads outside, or the directory cannot be created.
    pub fn place(&mut self, name: &Path) -> Result<Option<PathBuf>, ArchiveError> {
        let path = below(name).ok_or_else(|| ArchiveError::Outside(name.to_owned()))?;
        let path: PathBuf = path.iter().skip(self.settings.strip_components).collect();
        let Some(last) = path.file_name() else {
            return Ok(None);
        };
        let parent = path.parent().unwrap_or(Path::new(""));
        if let Some((known, directory)) = &self.last
            && known == parent
        {
            return Ok(Some(directory.join(last)));
        }
        let directory = self.enter(parent, name)?;
        let path = directory.join(last);
        self.last = Some((parent.to_owned(), directory));
        Ok(Some(path))
    }

    /// Returns the path on disk of a directory, and creates what is missing of it.
    fn enter(&mut self, directory: &Path, name: &Path) -> Result<PathBuf, ArchiveError> {
        let mut path = self.root.clone();
        for part in directory.components() {
            path.push(part);
            let found = fs::symlink_metadata(&path).ok();
            if found.as_ref().is_some_and(fs::Metadata::is_symlink) {
                path = fs::canonicalize(&path).map_err(ArchiveError::write(name))?;
                if !path.starts_with(&self.root) {
                    return Err(ArchiveError::Outside(name.to_owned()));
                }
            }
            if !found.is_some_and(|found| found.is_dir()) && !path.is_dir() {
                self.create_directory(&path)?;
                self.directories.entry(path.clone()).or_default();
            }
        }
        Ok(path)
    }

    /// Creates a directory. It replaces anything but a directory.
    fn create_directory(&mut self, path: &Path) -> Result<(), ArchiveError> {
        let failed = ArchiveError::write(path);
        let found = fs::symlink_metadata(path).ok();
        match &found {
            Some(found) if found.is_dir() => return Ok(()),
            Some(_) => fs::remove_file(path).map_err(&failed)?,
            None => {}
        }
        self.last = None;
        fs::create_dir(path).map_err(&failed)?;
        match found.is_some_and(|found| hiding::is_whiteout(&found)) {
            true => hiding::make_opaque(path).map_err(&failed),
            false => Ok(()),
        }
    }

    fn add_directory(&mut self, path: &Path, attributes: Attributes) -> Result<(), ArchiveError> {
        self.create_directory(path)?;
        self.directories.insert(path.to_owned(), Some(attributes));
        Ok(())
    }

    /// Adds a directory with a mode. `None`: 755.
    pub(crate) fn directory(&mut self, path: &Path, mode: Option<u32>) -> Result<(), ArchiveError> {
        let mode = mode.map(|mode| mode & self.settings.mode_mask);
        let attributes = Attributes { mode, ..Attributes::default() };
        self.add_directory(path, attributes)
    }

    /// Adds a file with a mode. `None`: 644.
    pub(crate) fn file(
        &mut self,
        path: &Path,
        mode: Option<u32>,
        content: &mut impl Read,
    ) -> Result<(), ArchiveError> {
        let mut draft = self.create(path)?;
        self.fill(path, &mut draft.file, content, u64::MAX)?;
        let mode = mode.unwrap_or(FILE_MODE) & self.settings.mode_mask;
        let set = draft.file.set_permissions(Permissions::from_mode(mode));
        set.map_err(ArchiveError::write(path))?;
        self.complete(path, &draft)
    }

    /// Adds a symbolic link.
    pub(crate) fn symlink(&mut self, path: &Path, target: &Path) -> Result<(), ArchiveError> {
        self.link_to(path, target, Attributes::default())
    }

    /// Removes an earlier entry of the same name.
    fn make_way(&mut self, path: &Path) -> Result<(), ArchiveError> {
        let removed = match fs::symlink_metadata(path) {
            Err(_) => return Ok(()),
            Ok(found) if !found.is_dir() => fs::remove_file(path),
            Ok(_) if self.settings.replace_directories => fs::remove_dir_all(path),
            Ok(_) => fs::remove_dir(path),
        };
        self.last = None;
        self.directories.retain(|known, _| !known.starts_with(path));
        removed.map_err(ArchiveError::write(path))
    }

    /// Creates an empty file that only this process can read until it is complete.
    fn create(&mut self, path: &Path) -> Result<Draft, ArchiveError> {
        let created = match self.settings.whole_files {
            true => Draft::new(path.parent().unwrap_or(Path::new("")), 0o600),
            false => {
                self.make_way(path)?;
                Draft::with_final_name(path, 0o600)
            }
        };
        created.map_err(ArchiveError::write(path))
    }

    /// Gives a complete file its name, unless it has it already.
    fn complete(&mut self, path: &Path, draft: &Draft) -> Result<(), ArchiveError> {
        if !self.settings.whole_files {
            return Ok(());
        }
        match fs::symlink_metadata(path) {
            Ok(found) if found.is_dir() => self.make_way(path)?,
            Ok(found) if found.is_symlink() => self.last = None, // it may have led to the last directory
            Ok(_) | Err(_) => {}
        }
        draft.place(path, true).map_err(ArchiveError::write(path))
    }

    /// Copies at most `length` bytes.
    fn fill(
        &mut self,
        path: &Path,
        file: &mut File,
        content: &mut impl Read,
        length: u64,
    ) -> Result<(), ArchiveError> {
        let mut buffer = vec![0; COPY_BYTES];
        let mut rest = length;
        while rest > 0 {
            let most = usize::try_from(rest).map_or(COPY_BYTES, |rest| rest.min(COPY_BYTES));
            let count = match content.read(&mut buffer[..most]) {
                Ok(0) => break,
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(ArchiveError::Read(error)),
            };
            rest -= count as u64;
            let left = self.left.checked_sub(count as u64);
            self.left = left.ok_or(ArchiveError::TooLarge(self.settings.bytes_max))?;
            file.write_all(&buffer[..count])
                .and_then(|()| (self.settings.written)(count as u64))
                .map_err(ArchiveError::write(path))?;
        }
        match rest > 0 && length != u64::MAX {
            true => Err(ArchiveError::Read(io::ErrorKind::UnexpectedEof.into())),
            false => Ok(()),
        }
    }

    /// Copies the data of a sparse file to where it belongs.
    fn fill_regions(
        &mut self,
        path: &Path,
        file: &mut File,
        content: &mut impl Read,
        sparse: &mut Sparse,
    ) -> Result<(), ArchiveError> {
        let regions = sparse.regions(content).map_err(ArchiveError::Read)?;
        for (offset, length) in regions {
            let seek = file.seek(SeekFrom::Start(offset));
            seek.map_err(ArchiveError::write(path))?;
            self.fill(path, file, content, length)?;
        }
        file.set_len(sparse.size).map_err(ArchiveError::write(path))
    }

    fn link_to(
        &mut self,
        path: &Path,
        target: &Path,
        attributes: Attributes,
    ) -> Result<(), ArchiveError> {
        self.make_way(path)?;
        self.last = None;
        let made = symlink(target, path).and_then(|()| {
            if let Some((user, group)) = attributes.owner {
                lchown(path, Some(user), Some(group))?;
            }
            let Some(modified) = attributes.modified else {
                return Ok(());
            };
            let since = modified.duration_since(SystemTime::UNIX_EPOCH);
            let time = TimeSpec::from_duration(since.unwrap_or_default());
            let itself = UtimensatFlags::NoFollowSymlink;
            Ok(utimensat(AT_FDCWD, path, &time, &time, itself)?)
        });
        made.map_err(ArchiveError::write(path))
    }

    /// Creates a hard link to a file that was unpacked before it. A leading `/` is the root of the archive.
    fn link_same(&mut self, name: &Path, path: &Path, target: &Path) -> Result<(), ArchiveError> {
        let Some(existing) = self.place(target)? else {
            return Err(ArchiveError::Outside(target.to_owned()));
        };
        let Ok(source) = fs::symlink_metadata(&existing) else {
            return Err(ArchiveError::Target { path: name.to_owned(), target: target.to_owned() });
        };
        let same = fs::symlink_metadata(path)
            .is_ok_and(|found| (found.dev(), found.ino()) == (source.dev(), source.ino()));
        if same {
            return Ok(());
        }
        self.make_way(path)?;
        fs::hard_link(&existing, path).map_err(ArchiveError::write(path))
    }

    fn attributes(&self, header: &Header) -> Attributes {
        let id = |id: io::Result<u64>| id.ok().and_then(|id| u32::try_from(id).ok());
        let owner = id(header.uid()).zip(id(header.gid()));
        let seconds = header.mtime().ok();
        Attributes {
            mode: header.mode().ok().map(|mode| mode & self.settings.mode_mask),
            owner: owner.filter(|_| self.settings.owners),
            modified: seconds
                .and_then(|s| SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(s))),
        }
    }

    /// Returns directories that were only created for what is in them, relative to the root, from the top down.
    pub fn undescribed(&self) -> impl Iterator<Item = &Path> {
        let created = self.directories.iter();
        let created = created.filter(|(_, attributes)| attributes.is_none());
        created.filter_map(|(path, _)| path.strip_prefix(&self.root).ok())
    }

    /// Gives a directory the owner and the mode of another one.
    ///
    /// # Errors
    /// The directory has been removed.
    pub fn describe(&mut self, directory: &Path, like: &fs::Metadata) -> Result<(), ArchiveError> {
        let attributes = Attributes {
            mode: Some(like.mode() & 0o7777),
            owner: self.settings.owners.then(|| (like.uid(), like.gid())),
            modified: like.modified().ok(),
        };
        let path = self.root.join(directory);
        self.directories.insert(path, Some(attributes));
        Ok(())
    }

    /// Gives the directory that the archive is unpacked into the attributes of an entry.
    pub(crate) fn describe_root(&mut self, header: &Header) {
        let attributes = self.attributes(header);
        self.directories.insert(self.root.clone(), Some(attributes));
    }

    /// Sets the attributes of directories, from the innermost.
    ///
    /// # Errors
    /// The attributes cannot be set.
    pub fn finish(self) -> Result<(), ArchiveError> {
        for (path, attributes) in self.directories.iter().rev() {
            let Some(attributes) = attributes else {
                continue;
            };
            let directory = File::open(path);
            directory
                .and_then(|directory| set_attributes(&directory, *attributes, DIRECTORY_MODE))
                .map_err(ArchiveError::write(path))?;
        }
        Ok(())
    }
}

fn set_attributes(file: &File, attributes: Attributes, default_mode: u32) -> io::Result<()> {
    if let Some((user, group)) = attributes.owner {
        fchown(file, Some(user), Some(group))?; // before the mode: it clears the setuid bit
    }
    if let Some(modified) = attributes.modified {
        file.set_modified(modified)?;
    }
    let mode = attributes.mode.unwrap_or(default_mode);
    file.set_permissions(Permissions::from_mode(mode))
}

/// Returns a path without a leading `/` or `./`. `None`: it leads up.
fn below(path: &Path) -> Option<PathBuf> {
    let mut below = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(part) => below.push(part),
            Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
            Component::ParentDir => return None,
        }
    }
    Some(below)
}
