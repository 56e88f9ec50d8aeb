//! Reads files in sandboxes, without following links to other places.
//!
//! The kernel checks the path while opening it (`openat2` with `RESOLVE_BENEATH`, Linux 5.6). With
//! a separate check, a task could insert a link in between.

use std::{
    fs::{self, File},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{FileExt, MetadataExt},
    },
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    fcntl::{OFlag, OpenHow, ResolveFlag, openat2},
    sys::stat::{Mode, SFlag, fstat, lstat},
};
use small_code::SortIndirect;

use super::{Sandbox, SandboxError};

/// Maximum number of bytes to read at once.
pub const READ_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of entries to list, since a task can create millions.
const ENTRIES_MAX: usize = 100_000;
/// Number of bytes at the end of a log that are searched for the last message.
const LAST_WORDS_BYTES_MAX: usize = 4_096;

/// Part of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// Content. Shorter than requested at the end of the file.
    pub data: Vec<u8>,
    /// Size of the whole file in bytes.
    pub size: u64,
}

/// Entry of a directory.
///
/// The size, mode, owner and time of a symbolic link are those of its target, which is what a reader of the
/// link gets. Only a link that is broken or leads out of the sandbox is described by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// File name. Bytes that are not valid UTF-8 are replaced.
    pub name: String,
    /// Kind of the entry itself.
    pub kind: EntryKind,
    /// Kind of the file that a link leads to. `None`: not a link, or its target cannot be read.
    pub target: Option<EntryKind>,
    /// Size in bytes.
    pub size: u64,
    /// Permission bits, as chmod(1) counts them.
    pub mode: u32,
    /// User id of the owner.
    pub uid: u32,
    /// Group id of the owner.
    pub gid: u32,
    /// Number of hard links.
    pub links: u64,
    /// Time of the last change, in seconds since 1970.
    pub modified_s: i64,
}

/// Type of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Link,
    /// A pipe, a socket or a device.
    Other,
}

impl Sandbox {
    /// Reads at most `limit` bytes of a file from `offset`, and at most [`READ_BYTES_MAX`]. The
    /// path is relative to the sandbox.
    ///
    /// # Errors
    /// The path is not a file, leads outside the sandbox, or cannot be read.
    pub fn read(&self, path: &Path, offset: u64, limit: usize) -> Result<Chunk, SandboxError> {
        // Without this flag, opening a pipe would wait for a writer.
        let file = self.open(path, OFlag::O_NONBLOCK | OFlag::O_NOCTTY)?;
        let failed = || SandboxError::io("read", path);
        let metadata = file.metadata().map_err(failed())?;
        if !metadata.is_file() {
            return Err(SandboxError::Kind { path: path.into(), expected: "file" });
        }
        let size = metadata.size();
        let rest = usize::try_from(size.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut data = vec![0; rest.min(limit).min(READ_BYTES_MAX)];
        let mut length = 0;
        while length < data.len() {
            match file.read_at(&mut data[length..], offset + length as u64) {
                Ok(0) => break, // truncated meanwhile
                Ok(more) => length += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(failed()(error)),
            }
        }
        data.truncate(length);
        Ok(Chunk { data, size })
    }

    /// Returns the last message that a helper process wrote to `stderr`, without its prefix `who`.
    pub(crate) fn last_output(&self, who: &str) -> Option<String> {
        let log = Path::new("stderr");
        let size = self.read(log, 0, 0).ok()?.size;
        let start = size.saturating_sub(LAST_WORDS_BYTES_MAX as u64);
        let end = self.read(log, start, LAST_WORDS_BYTES_MAX).ok()?;
        let text = String::from_utf8_lossy(&end.data).into_owned();
        let mut lines = text.lines().rev();
        lines.find_map(|line| Some(line.strip_prefix(who)?.strip_prefix(": ")?.to_owned()))
    }

    /// Lists a directory, sorted by name. The path is relative to the sandbox; an empty path lists
    /// the sandbox itself. The list is limited to 100,000 entries, and omits the times of the output.
    ///
    /// # Errors
    /// The path is not a directory, leads outside the sandbox, or cannot be read.
    pub fn list(&self, path: &Path) -> Result<Vec<Entry>, SandboxError> {
        let directory = self.open(path, OFlag::O_DIRECTORY)?;
        let failed = || SandboxError::io("list", path);
        // Uses the descriptor, since the path may lead elsewhere by now.
        let opened = PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd()));
        let mut entries = Vec::new();
        for entry in fs::read_dir(&opened).map_err(failed())?.take(ENTRIES_MAX) {
            let name = entry.map_err(failed())?.file_name();
            if name.as_encoded_bytes().starts_with(containers::OUTPUT_TIMES.as_bytes()) {
                continue;
            }
            let Ok(own) = lstat(&opened.join(&name)) else {
                continue; // removed meanwhile
            };
            let kind_of_entry = kind(own.st_mode);
            let target = (kind_of_entry == EntryKind::Link)
                .then(|| self.open(&path.join(&name), OFlag::O_PATH).ok())
                .flatten()
                .and_then(|target| fstat(&target).ok());
            let stat = target.unwrap_or(own);
            entries.push(Entry {
                name: name.to_string_lossy().into_owned(),
                kind: kind_of_entry,
                target: target.map(|target| kind(target.st_mode)),
                size: stat.st_size as u64,
                mode: stat.st_mode & 0o7777,
                uid: stat.st_uid,
                gid: stat.st_gid,
                links: stat.st_nlink,
                modified_s: stat.st_mtime,
            });
        }
        entries.sort_indirect_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    pub(super) fn open(&self, path: &Path, flags: OFlag) -> Result<File, SandboxError> {
        self.open_or_create(path, flags, 0)
    }

    /// Opens a file, and creates it with this mode if the flags say so.
    pub(super) fn open_or_create(
        &self,
        path: &Path,
        flags: OFlag,
        mode: u32,
    ) -> Result<File, SandboxError> {
        let root = File::open(self.directory())
            .map_err(SandboxError::io("open sandbox", self.directory()))?;
        let how = OpenHow::new()
            .flags(flags | OFlag::O_CLOEXEC)
            .mode(Mode::from_bits_truncate(mode))
            .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_MAGICLINKS);
        let path = match path.as_os_str().is_empty() {
            true => Path::new("."),
            false => path,
        };
        // If a file is renamed at the same time, the kernel asks to try again.
        let opened = (0..16).find_map(|_| match openat2(&root, path, how) {
            Err(Errno::EAGAIN | Errno::EINTR) => None,
            result => Some(result),
        });
        match opened.unwrap_or(Err(Errno::EAGAIN)) {
            Ok(file) => Ok(File::from(file)),
            Err(Errno::EXDEV) => Err(SandboxError::Outside(path.into())),
            Err(Errno::ENOTDIR) if flags.contains(OFlag::O_DIRECTORY) => {
                Err(SandboxError::Kind { path: path.into(), expected: "directory" })
            }
            // A socket, or a device without a driver.
            Err(Errno::ENXIO) => Err(SandboxError::Kind { path: path.into(), expected: "file" }),
            Err(errno) => Err(SandboxError::io("open", path)(errno.into())),
        }
    }
}

fn kind(mode: u32) -> EntryKind {
    match SFlag::from_bits_truncate(mode) & SFlag::S_IFMT {
        SFlag::S_IFREG => EntryKind::File,
        SFlag::S_IFDIR => EntryKind::Directory,
        SFlag::S_IFLNK => EntryKind::Link,
        _ => EntryKind::Other,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use nix::unistd::mkfifo;

    use super::*;

    /// Creates a sandbox `box`, and beside it a file `secret`.
    fn sandbox() -> (tempfile::TempDir, Sandbox) {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("box")).unwrap();
        fs::write(directory.path().join("secret"), "secret").unwrap();
        let sandbox = Sandbox::at(directory.path().join("box"));
        fs::write(sandbox.directory().join("stdout"), "0123456789").unwrap();
        (directory, sandbox)
    }

    fn text(sandbox: &Sandbox, offset: u64, limit: usize) -> (String, u64) {
        let Chunk { data, size } = sandbox.read(Path::new("stdout"), offset, limit).unwrap();
        (String::from_utf8(data).unwrap(), size)
    }

    #[test]
    fn file_is_read_in_chunks() {
        let (_directory, sandbox) = sandbox();
        assert_eq!(text(&sandbox, 0, 4), ("0123".into(), 10));
        assert_eq!(text(&sandbox, 8, 4), ("89".into(), 10));
        assert_eq!(text(&sandbox, 10, 4), (String::new(), 10));
        assert_eq!(text(&sandbox, u64::MAX, usize::MAX), (String::new(), 10));
    }

    #[test]
    fn read_length_is_limited() {
        let (_directory, sandbox) = sandbox();
        let sparse = File::create(sandbox.directory().join("stdout")).unwrap();
        sparse.set_len(1 << 40).unwrap();
        let chunk = sandbox.read(Path::new("stdout"), 1, usize::MAX).unwrap();
        assert_eq!((chunk.data.len(), chunk.size), (READ_BYTES_MAX, 1 << 40));
    }

    #[test]
    fn paths_and_links_cannot_leave_the_sandbox() {
        let (directory, sandbox) = sandbox();
        let root = sandbox.directory();
        symlink("../secret", root.join("relative")).unwrap();
        symlink(directory.path().join("secret"), root.join("absolute")).unwrap();
        symlink("..", root.join("up")).unwrap();
        for path in ["relative", "absolute", "up/secret", "../secret", "/etc/passwd"] {
            let result = sandbox.read(Path::new(path), 0, 10);
            assert!(matches!(result, Err(SandboxError::Outside(_))), "{path}: {result:?}");
        }
        for path in ["up", "..", "/"] {
            let result = sandbox.list(Path::new(path));
            assert!(matches!(result, Err(SandboxError::Outside(_))), "{path}: {result:?}");
        }
    }

    #[test]
    fn links_within_the_sandbox_are_followed() {
        let (_directory, sandbox) = sandbox();
        symlink("stdout", sandbox.directory().join("link")).unwrap();
        assert_eq!(sandbox.read(Path::new("link"), 0, 2).unwrap().data, b"01");
    }

    #[test]
    fn special_files_are_rejected_without_blocking() {
        let (_directory, sandbox) = sandbox();
        mkfifo(&sandbox.directory().join("fifo"), Mode::S_IRWXU).unwrap();
        for path in ["fifo", "."] {
            let result = sandbox.read(Path::new(path), 0, 10);
            assert!(matches!(result, Err(SandboxError::Kind { expected: "file", .. })));
        }
        let result = sandbox.list(Path::new("stdout"));
        assert!(matches!(result, Err(SandboxError::Kind { expected: "directory", .. })));
    }

    #[test]
    fn link_is_listed_with_the_mode_and_size_of_its_target() {
        use std::os::unix::fs::PermissionsExt as _;
        let (_directory, sandbox) = sandbox();
        let root = sandbox.directory();
        fs::create_dir(root.join("day")).unwrap();
        fs::write(root.join("day/a.csv"), "1,2").unwrap();
        for (path, mode) in [("day/a.csv", 0o640), ("day", 0o750)] {
            fs::set_permissions(root.join(path), fs::Permissions::from_mode(mode)).unwrap();
        }
        symlink("day/a.csv", root.join("latest.csv")).unwrap();
        symlink("day", root.join("latest")).unwrap();
        symlink("../latest.csv", root.join("day/up.csv")).unwrap();
        symlink("../secret", root.join("out")).unwrap();
        let find = |directory: &str, name: &str| {
            let entries = sandbox.list(Path::new(directory)).unwrap();
            let found = entries.into_iter().find(|entry| entry.name == name);
            let Entry { kind, target, mode, .. } = found.unwrap();
            (kind, target, mode)
        };
        let (file, directory) = (Some(EntryKind::File), Some(EntryKind::Directory));
        assert_eq!(find("", "latest.csv"), (EntryKind::Link, file, 0o640));
        assert_eq!(find("", "latest"), (EntryKind::Link, directory, 0o750));
        assert_eq!(find("day", "up.csv"), (EntryKind::Link, file, 0o640));
        assert_eq!(find("latest", "a.csv"), (EntryKind::File, None, 0o640));
        assert_eq!(find("", "out"), (EntryKind::Link, None, 0o777));
    }

    #[test]
    fn listing_does_not_follow_links() {
        let (_directory, sandbox) = sandbox();
        symlink("/etc", sandbox.directory().join("link")).unwrap();
        fs::create_dir(sandbox.directory().join("directory")).unwrap();
        mkfifo(&sandbox.directory().join("fifo"), Mode::S_IRWXU).unwrap();
        let entries = sandbox.list(Path::new("")).unwrap();
        let entries: Vec<_> =
            entries.iter().map(|entry| (entry.name.as_str(), entry.kind)).collect();
        assert_eq!(
            entries,
            [
                ("directory", EntryKind::Directory),
                ("fifo", EntryKind::Other),
                ("link", EntryKind::Link),
                ("stdout", EntryKind::File),
            ]
        );
    }
}
