//! Removes the beginning of a log file while a task writes to it.
//!
//! The kernel does this between two writes of the task, so that nothing else is lost:
//!
//! - On ext4 and XFS, the beginning is copied to `stdout.1` and so on, and then cut out of the file.
//! - On other file systems, it becomes a hole, which takes no space. The whole log stays in one file, whose size does
//!   not change.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, fchown};
use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use containers::reader_of;
use nix::errno::Errno;
use nix::fcntl::{OFlag, renameat};
use nix::unistd::{UnlinkatFlags, unlinkat};
use rustix::fs::{FallocateFlags, fallocate};

use super::{BLANKS, CUTTING, FILES_MAX, LogLimits, blank, removed};
use super::{numbered, set_number, set_start, size, start};
use crate::sandbox::{Sandbox, SandboxError};

/// Unit for the size of files in bytes. Also the largest block size of a file system that can cut files.
pub(super) const BLOCK: u64 = 64 << 10;
/// Minimum size of older files in bytes: the usual block size.
const FILE_MIN: u64 = 4 << 10;

impl Sandbox {
    /// Shortens the log file of a task if it has exceeded its limit. Keeps what its marked reader has not read.
    ///
    /// # Errors
    /// The path is not a file, leads outside the sandbox, or cannot be written. The error is of the
    /// kind [`Unsupported`](io::ErrorKind::Unsupported) if the file system supports neither method.
    pub fn cut_log(&self, path: &Path, limits: LogLimits) -> Result<(), SandboxError> {
        let piece = limits.file_bytes.next_multiple_of(BLOCK).max(BLOCK);
        let file = self.open_log(path, OFlag::O_RDWR)?;
        let read = reader_of(&file).map_or(u64::MAX, |offset| offset.saturating_sub(start(&file)));
        let length = size(&file, path)?.min(read);
        if length <= piece {
            return Ok(());
        }
        let kept = limits.files.saturating_sub(1).min(FILES_MAX) as u64;
        // A file cannot be cut up to its end, so some data always remains.
        let whole = (length - 1) / piece;
        let above = path.parent().unwrap_or(Path::new(""));
        let directory = self.open(above, OFlag::O_DIRECTORY)?;
        // Offsets at which the copies begin, and the end of the last one.
        let mut ends = match whole.saturating_sub(kept) {
            0 => vec![removed(&file, length)],
            first => vec![line_start(&file, 0, first * piece)],
        };
        for number in whole.saturating_sub(kept) + 1..=whole {
            let last = ends.last().copied().unwrap_or_default();
            ends.push(line_start(&file, last, number * piece));
        }
        // Removed first, to make space for copies of the rest.
        let forgotten = if whole > kept { ends[0] } else { 0 };
        let hollowed = match forgotten {
            0 => Ok(()),
            _ => punch_hole(&file, forgotten),
        };
        let Some(block) = self.cut_block(&directory, path)? else {
            hollowed.map_err(SandboxError::io("cut", path))?;
            if forgotten > 0 {
                self.make_room(&directory, path, 0, 0); // left by an agent on another file system
            }
            return Ok(());
        };
        if let Some(end) = ends.last_mut().filter(|end| **end < block) {
            *end = whole * piece; // less cannot be cut
        }
        let mut copies = Vec::new();
        for (number, region) in ends.windows(2).enumerate() {
            let name = temporary(path, number as u64);
            match self.copy(&directory, &file, (region[0], region[1] - region[0]), &name) {
                Ok(copy) => copies.push((copy, name)),
                Err(error) => {
                    remove(&directory, &name);
                    copies.iter().for_each(|(_, name)| remove(&directory, name));
                    return Err(error);
                }
            }
        }
        let _alone = CUTTING.write().unwrap_or_else(PoisonError::into_inner);
        let end = ends.last().copied().unwrap_or_default();
        let (begins, cut) = (start(&file), end - end % block);
        if let Err(errno) = fallocate(&file, FallocateFlags::COLLAPSE_RANGE, 0, cut) {
            // The task may have truncated the file itself.
            copies.iter().for_each(|(_, name)| remove(&directory, name));
            return Err(SandboxError::io("cut", path)(errno.into()));
        }
        set_start(&file, begins + cut);
        let blanks = end - cut;
        set_number(&file, BLANKS, blanks);
        file.write_all_at(&blank(blanks), 0).map_err(SandboxError::io("cut", path))?;
        self.make_room(&directory, path, copies.len(), kept as usize);
        let count = copies.len();
        for (index, (copy, name)) in copies.into_iter().enumerate() {
            set_start(&copy, begins + ends[index]);
            let to = numbered(path, count - index);
            rename(&directory, &name, &to).map_err(SandboxError::io("cut", path))?;
        }
        Ok(())
    }

    /// Returns the block size in which the file system can cut out the beginning of a file, by trying it on a temporary
    /// one. `None`: it cannot.
    fn cut_block(&self, directory: &File, path: &Path) -> Result<Option<u64>, SandboxError> {
        let name = temporary(path, u64::MAX);
        let file = self.make_new(directory, &name)?;
        remove(directory, &name);
        file.set_len(3 * BLOCK).map_err(SandboxError::io("write", &name))?;
        let usual = file.metadata().map_or(BLOCK, |found| found.blksize());
        let mut sizes = [usual, BLOCK].into_iter().filter(|size| *size <= BLOCK);
        Ok(sizes.find(|size| fallocate(&file, FallocateFlags::COLLAPSE_RANGE, 0, *size).is_ok()))
    }

    /// Renumbers older files by `count`, and removes those that exceed the limit.
    fn make_room(&self, directory: &File, path: &Path, count: usize, kept: usize) {
        let exists = |number: &usize| {
            let older = numbered(path, *number);
            self.open_log(&older, OFlag::O_RDONLY).is_ok()
        };
        let last = (1..=FILES_MAX).take_while(exists).last().unwrap_or(0);
        for number in (1..=last).rev() {
            let from = numbered(path, number);
            match number + count <= kept {
                // Fails if the task has removed the file.
                true => drop(rename(directory, &from, &numbered(path, number + count))),
                false => remove(directory, &from),
            }
        }
    }

    /// Copies a part of a file to a new file beside it.
    fn copy(
        &self,
        directory: &File,
        file: &File,
        (from, length): (u64, u64),
        name: &Path,
    ) -> Result<File, SandboxError> {
        let failed = || SandboxError::io("write", name);
        let mut copy = self.make_new(directory, name)?;
        let mut source = file;
        // Uses a copy within the kernel, if possible.
        let copied = source
            .seek(SeekFrom::Start(from))
            .and_then(|_| io::copy(&mut source.take(length), &mut copy));
        copied.map_err(failed())?;
        let metadata = file.metadata().map_err(failed())?;
        // Only works for root, and is only needed then.
        let _ = fchown(&copy, Some(metadata.uid()), Some(metadata.gid()));
        Ok(copy)
    }

    /// Creates a file. Replaces one that was left by an agent that was killed here.
    fn make_new(&self, directory: &File, name: &Path) -> Result<File, SandboxError> {
        remove(directory, name);
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_RDWR;
        self.open_or_create(name, flags, 0o644)
    }
}

/// Returns the offset of the last line that begins at or before `end`, and not soon after `from`. Returns `end` if
/// there is none: the line is too long for a file.
fn line_start(file: &File, from: u64, end: u64) -> u64 {
    let from = from + FILE_MIN;
    let mut bytes = vec![0; BLOCK as usize];
    let mut behind = end;
    while behind > from {
        let length = (behind - from).min(BLOCK) as usize;
        let begin = behind - length as u64;
        if file.read_exact_at(&mut bytes[..length], begin).is_err() {
            return end;
        }
        if let Some(newline) = bytes[..length].iter().rposition(|byte| *byte == b'\n') {
            return begin + newline as u64 + 1;
        }
        behind = begin;
    }
    end
}

/// Turns the first bytes of a file into a hole. Its size does not change.
fn punch_hole(file: &File, length: u64) -> io::Result<()> {
    let _alone = CUTTING.write().unwrap_or_else(PoisonError::into_inner);
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    fallocate(file, flags, 0, length).map_err(|errno| match errno {
        rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS => {
            io::ErrorKind::Unsupported.into()
        }
        errno => errno.into(),
    })
}

fn rename(directory: &File, from: &Path, to: &Path) -> io::Result<()> {
    let renamed = renameat(directory, file_name(from), directory, file_name(to));
    renamed.map_err(|errno: Errno| errno.into())
}

/// Removes a file from a directory, if it exists.
fn remove(directory: &File, name: &Path) {
    let _ = unlinkat(directory, file_name(name), UnlinkatFlags::NoRemoveDir);
}

fn file_name(path: &Path) -> &OsStr {
    path.file_name().unwrap_or_default()
}

/// Returns the temporary name of a copy.
fn temporary(path: &Path, number: u64) -> PathBuf {
    let mut name = OsString::from(".");
    name.push(file_name(path));
    name.push(format!(".{number}.part"));
    path.with_file_name(name)
}
