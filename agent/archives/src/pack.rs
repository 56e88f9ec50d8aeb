//! Packs files and directories into tar archives.

use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, Cursor, Read, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Component, Path, PathBuf};

use nix::fcntl::OFlag;
use rustix::fs::{FsWord, SeekFrom, seek, statfs};
use tar::{Builder, EntryType, Header};

use crate::Shown;

/// Maximum size of a file that is read before its header is written, in bytes. If it cannot be read, the archive
/// continues without it.
const BUFFERED_MAX: u64 = 1 << 20;
/// Types of file systems that contain the state of the kernel, not files.
const KERNEL: [FsWord; 2] = [0x9fa0, 0x6265_6572]; // proc and sysfs

/// The reason why an archive could not be completed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PackError {
    /// A large file could not be read to its end, or has become shorter meanwhile.
    #[error("could not read '{}': {error}", Shown(path))]
    Read {
        /// The file.
        path: PathBuf,
        /// The reason.
        #[source]
        error: io::Error,
    },
    /// The archive cannot be written.
    #[error("could not write the archive: {0}")]
    Write(#[source] io::Error),
}

/// Packs files and directories, as `tar` does: symbolic links in directories are packed as links. Names can have any
/// bytes.
pub struct Packer<W: Write> {
    archive: Builder<W>,
    /// Whether the holes of sparse files are left out. Not all programs can unpack these.
    sparse: bool,
    /// Whether times and owners are left out.
    content_only: bool,
    /// Files that could not be read, with the reason, and are missing in the archive.
    pub missing: Vec<String>,
    /// Sockets, pipes and devices, which have no content to pack.
    pub skipped: Vec<PathBuf>,
    /// Symbolic links that lead out of the packed directory. Elsewhere, their targets may not exist.
    pub leading_out: Vec<PathBuf>,
}

impl<W: Write> Packer<W> {
    /// Starts an archive.
    pub fn new(to: W) -> Packer<W> {
        Packer {
            archive: Builder::new(to),
            sparse: false,
            content_only: false,
            missing: Vec::new(),
            skipped: Vec::new(),
            leading_out: Vec::new(),
        }
    }

    /// Leaves out the holes of sparse files in directories. [`untar`](crate::untar) and GNU tar can unpack them.
    #[must_use]
    pub fn sparse(self) -> Packer<W> {
        Packer { sparse: true, ..self }
    }

    /// Leaves out times and owners, so that equal files give equal archives on every machine. [`untar`](crate::untar)
    /// then gives files the time of unpacking: with a fixed time, web servers would report changed files as unchanged.
    #[must_use]
    pub fn content_only(self) -> Packer<W> {
        Packer { content_only: true, ..self }
    }

    /// Adds a file with this content and mode, without a time or an owner.
    ///
    /// # Errors
    /// The archive cannot be written.
    pub fn add_bytes(&mut self, content: &[u8], mode: u32, name: &Path) -> Result<(), PackError> {
        let mut header = Header::new_gnu();
        header.set_entry_type(EntryType::Regular);
        header.set_mode(mode);
        header.set_size(content.len() as u64);
        remove_time_and_owner(&mut header);
        self.append(header, name, content).map_err(|fault| match fault {
            Fault::Missing(error) | Fault::Cut(error) | Fault::Write(error) => {
                PackError::Write(error)
            }
        })
    }

    /// Adds a file, or a directory with everything in it. A link at the end of `source` is followed.
    ///
    /// # Errors
    /// The archive cannot be completed. Files that cannot be opened are listed in [`missing`](Packer::missing) instead.
    pub fn add(&mut self, source: &Path, name: &Path) -> Result<(), PackError> {
        let mut left = vec![(source.to_owned(), name.to_owned())];
        let mut found = fs::metadata(source);
        // A single file may be received as a stream, which has no holes.
        let sparse = std::mem::replace(&mut self.sparse, false);
        while let Some((path, name)) = left.pop() {
            let added = match found {
                Ok(found) => self.add_one(source, (&path, &name), &found, &mut left),
                Err(error) => Err(Fault::Missing(error)),
            };
            match added {
                Ok(()) => {}
                Err(Fault::Missing(error)) => {
                    let text = format!("could not read '{}': {error}", Shown(&path));
                    self.missing.push(text);
                }
                Err(Fault::Cut(error)) => return Err(PackError::Read { path, error }),
                Err(Fault::Write(error)) => return Err(PackError::Write(error)),
            }
            self.sparse = sparse;
            let next = left.last().map(|(path, _)| fs::symlink_metadata(path));
            found = next.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()));
        }
        Ok(())
    }

    /// Ends the archive.
    ///
    /// # Errors
    /// The archive cannot be written.
    pub fn finish(self) -> Result<W, PackError> {
        let mut to = self.archive.into_inner().map_err(PackError::Write)?;
        to.flush().map_err(PackError::Write)?;
        Ok(to)
    }

    /// Adds one file at or below `source`, or a directory whose entries it appends to `left`.
    fn add_one(
        &mut self,
        source: &Path,
        (path, name): (&Path, &Path),
        found: &Metadata,
        left: &mut Vec<(PathBuf, PathBuf)>,
    ) -> Result<(), Fault> {
        let mut header = Header::new_gnu();
        header.set_metadata(found);
        header.set_mode(found.mode() & 0o7777);
        header.set_mtime(u64::try_from(found.mtime()).unwrap_or(0));
        if self.content_only {
            remove_time_and_owner(&mut header);
        }
        if found.is_file() {
            return self.add_file(path, name, header);
        }
        header.set_size(0);
        if found.is_symlink() {
            let target = fs::read_link(path).map_err(Fault::Missing)?;
            let below = path.strip_prefix(source).unwrap_or(path);
            if leads_out(below, &target) {
                self.leading_out.push(path.to_owned());
            }
            self.long(EntryType::GNULongLink, &mut header, target.as_os_str())?;
            return self.append(header, name, io::empty());
        }
        if !found.is_dir() {
            self.skipped.push(path.to_owned());
            return Ok(());
        }
        if statfs(path).is_ok_and(|found| KERNEL.contains(&found.f_type)) {
            self.skipped.push(path.to_owned());
            return Ok(());
        }
        let mut named = name.as_os_str().to_owned();
        named.push("/");
        self.append(header, Path::new(&named), io::empty())?;
        let mut entries = Vec::new();
        for entry in fs::read_dir(path).map_err(Fault::Missing)? {
            let entry = entry.map_err(Fault::Missing)?.file_name();
            entries.push((path.join(&entry), name.join(&entry)));
        }
        entries.sort_unstable_by(|a, b| b.cmp(a)); // the last one is taken first
        left.append(&mut entries);
        Ok(())
    }

    fn add_file(&mut self, path: &Path, name: &Path, mut header: Header) -> Result<(), Fault> {
        // The file may have been replaced by a pipe meanwhile, which must not block.
        let flags = OFlag::O_NONBLOCK | OFlag::O_NOCTTY;
        let file = File::options().read(true).custom_flags(flags.bits()).open(path);
        let file = file.map_err(Fault::Missing)?;
        let found = file.metadata().map_err(Fault::Missing)?;
        let size = found.len(); // data that is appended from now on is not packed
        if size <= BUFFERED_MAX {
            // Files of the kernel have content, but no size.
            let most = if size == 0 { BUFFERED_MAX } else { size };
            let mut data = Vec::with_capacity(size as usize);
            let read = file.take(most).read_to_end(&mut data);
            read.map_err(Fault::Missing)?;
            header.set_size(data.len() as u64);
            return self.append(header, name, &data[..]);
        }
        let has_holes = found.blocks() * 512 < size;
        if let Some(regions) = (self.sparse && has_holes).then(|| regions(&file, size)).flatten() {
            let map: Vec<String> =
                regions.iter().map(|(at, length)| format!("{at},{length}")).collect();
            let (map, size, count) = (map.join(","), size.to_string(), regions.len().to_string());
            let extensions = [
                ("GNU.sparse.size", size.as_bytes()),
                ("GNU.sparse.numblocks", count.as_bytes()),
                ("GNU.sparse.map", map.as_bytes()),
            ];
            self.archive.append_pax_extensions(extensions).map_err(Fault::Write)?;
            header.set_size(regions.iter().map(|(_, length)| length).sum());
            return self.append(header, name, Exactly::new(&file, regions));
        }
        header.set_size(size);
        self.append(header, name, Exactly::new(&file, vec![(0, size)]))
    }

    /// Appends an entry. Names are not changed, because GNU tar packs them with all their bytes, too.
    fn append(
        &mut self,
        mut header: Header,
        name: &Path,
        mut content: impl Read,
    ) -> Result<(), Fault> {
        self.long(EntryType::GNULongName, &mut header, name.as_os_str())?;
        header.set_cksum();
        let mut fault = None;
        let content = Noted { content: &mut content, fault: &mut fault };
        let appended = self.archive.append(&header, content);
        match (appended, fault) {
            (Err(_), Some(error)) => Err(Fault::Cut(error)),
            (appended, _) => appended.map_err(Fault::Write),
        }
    }

    /// Sets the name of an entry or the target of a link. If it is too long for the header, it gets one of its own.
    fn long(&mut self, kind: EntryType, header: &mut Header, text: &OsStr) -> Result<(), Fault> {
        let text = text.as_bytes();
        let old = header.as_old_mut();
        let field = match kind {
            EntryType::GNULongLink => &mut old.linkname,
            _ => &mut old.name,
        };
        let length = text.len().min(field.len());
        field[..length].copy_from_slice(&text[..length]);
        if text.len() < field.len() {
            return Ok(());
        }
        let mut long = Header::new_gnu();
        long.as_old_mut().name[..13].copy_from_slice(b"././@LongLink");
        long.set_mode(0o644);
        long.set_entry_type(kind);
        long.set_size(text.len() as u64 + 1);
        long.set_cksum();
        let text = Cursor::new(text).chain(&b"\0"[..]);
        self.archive.append(&long, text).map_err(Fault::Write)
    }
}

fn remove_time_and_owner(header: &mut Header) {
    header.set_uid(0);
    header.set_gid(0);
    header.as_old_mut().mtime.fill(0); // an empty field, not the year 1970
}

/// Returns whether a link leads out of a directory. `link` is its path in the directory.
fn leads_out(link: &Path, target: &Path) -> bool {
    let mut depth = link.components().count() as i64 - 1;
    target.components().any(|part| {
        depth += match part {
            Component::RootDir => return true,
            Component::ParentDir => -1,
            Component::Normal(_) => 1,
            Component::CurDir | Component::Prefix(_) => 0,
        };
        depth < 0
    })
}

/// Why a file was not packed.
enum Fault {
    /// The archive can continue without it.
    Missing(io::Error),
    /// A part of it is in the archive already.
    Cut(io::Error),
    /// The archive cannot be written.
    Write(io::Error),
}

/// Remembers an error of the content, which `tar` does not tell apart from those of the archive.
struct Noted<'a, R> {
    content: &'a mut R,
    fault: &'a mut Option<io::Error>,
}

impl<R: Read> Read for Noted<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.content.read(buffer).map_err(|error| {
            let kind = error.kind();
            if kind != io::ErrorKind::Interrupted {
                *self.fault = Some(error);
            }
            kind.into()
        })
    }
}

/// Reads regions of a file. Fails if the file ends before them.
struct Exactly<'a> {
    file: &'a File,
    /// Offset and length of each region, the next one last.
    regions: Vec<(u64, u64)>,
}

impl<'a> Exactly<'a> {
    fn new(file: &'a File, mut regions: Vec<(u64, u64)>) -> Exactly<'a> {
        regions.reverse();
        Exactly { file, regions }
    }
}

impl Read for Exactly<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.regions.last().is_some_and(|(_, length)| *length == 0) {
            self.regions.pop();
        }
        let Some((offset, left)) = self.regions.last_mut() else {
            return Ok(0);
        };
        let most = usize::try_from(*left).map_or(buffer.len(), |left| left.min(buffer.len()));
        let count = std::os::unix::fs::FileExt::read_at(self.file, &mut buffer[..most], *offset)?;
        if count == 0 && most > 0 {
            return Err(io::Error::other("it has become shorter meanwhile"));
        }
        *offset += count as u64;
        *left -= count as u64;
        Ok(count)
    }
}

/// Returns the data regions of a sparse file. `None`: the file system does not report them.
fn regions(file: &File, size: u64) -> Option<Vec<(u64, u64)>> {
    let (mut regions, mut at) = (Vec::new(), 0);
    while at < size {
        let start = match seek(file, SeekFrom::Data(at)) {
            Ok(start) => start,
            Err(rustix::io::Errno::NXIO) => break, // a hole up to the end
            Err(_) => return None,
        };
        let end = seek(file, SeekFrom::Hole(start)).ok()?.min(size);
        if start >= size {
            break;
        }
        regions.push((start, end - start));
        at = end;
    }
    Some(regions)
}
