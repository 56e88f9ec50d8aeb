//! Log files of tasks: shortened while they are written, and read as one continuous log.
//!
//! Executors, health checks and the supervisor of a task keep these files open. So the open file must remain, and only
//! its beginning can be removed: see [`cutting`].
//!
//! An extended attribute stores the offset of each file in the whole log, so that readers can
//! continue after a file was shortened. The removed beginning becomes a hole in the file.
//!
//! Each file begins with a whole line, unless the line is longer than a file. File systems only remove whole blocks, so
//! the rest of the last block is overwritten with blanks.

mod cutting;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use containers::LOG_START as START;
use nix::fcntl::OFlag;
use rustix::fs::{SeekFrom, XattrFlags, fgetxattr, fsetxattr, seek};

use super::{Sandbox, SandboxError};

/// Extended attribute with the number of blanks at the beginning of a file, in decimal. They replace text that is in
/// the file before it.
const BLANKS: &str = "user.tepui.blanks";
/// Maximum number of older files, since each name is checked.
const FILES_MAX: usize = 100;

/// Locked exclusively while a file is shortened and its offset is not up to date, and shared by
/// readers.
static CUTTING: RwLock<()> = RwLock::new(());

/// Limits for the log of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLimits {
    /// Maximum size of a file in bytes.
    pub file_bytes: u64,
    /// Maximum number of files for each output, including the current one.
    pub files: usize,
}

impl Default for LogLimits {
    /// Five files of 10 MiB.
    fn default() -> LogLimits {
        LogLimits { file_bytes: 10 << 20, files: 5 }
    }
}

/// Part of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogChunk {
    /// Content.
    pub data: Vec<u8>,
    /// Offset in the whole log. Higher than requested if that part was removed.
    pub offset: u64,
    /// Size of the whole log, including removed parts.
    pub size: u64,
}

impl Sandbox {
    /// Reads at most `limit` bytes of a log from `offset`, in whichever file they are.
    ///
    /// # Errors
    /// As for [`read`](Sandbox::read).
    pub fn read_log(
        &self,
        path: &Path,
        offset: u64,
        limit: usize,
    ) -> Result<LogChunk, SandboxError> {
        let _still = CUTTING.read().unwrap_or_else(PoisonError::into_inner);
        let file = self.open_log(path, OFlag::O_RDONLY)?;
        let length = size(&file, path)?;
        let start = start(&file);
        let (kept, size) = (start + removed(&file, length), start + length);
        if offset >= kept {
            let offset = offset.min(size);
            let data = self.read(path, offset - start, limit)?.data;
            return Ok(LogChunk { data, offset, size });
        }
        // The newest file comes first, so the last one that ends after the offset contains it. If
        // that part was removed, this is the oldest remaining file.
        let mut holding = (path.to_owned(), start, kept);
        for number in 1..=FILES_MAX {
            let older = numbered(path, number);
            let Ok(file) = self.open_log(&older, OFlag::O_RDONLY) else {
                break;
            };
            let start = self::start(&file);
            if start + self::size(&file, &older)? <= offset {
                break;
            }
            holding = (older, start, start);
        }
        let (path, start, kept) = holding;
        let offset = offset.max(kept);
        let data = self.read(&path, offset - start, limit)?.data;
        Ok(LogChunk { data, offset, size })
    }

    /// Keeps a log from `offset` on for a reader, and makes the task wait for that reader. No effect if the log does
    /// not exist.
    pub(crate) fn hold_log(&self, path: &Path, offset: u64) {
        if let Ok(file) = self.open_log(path, OFlag::O_RDONLY) {
            containers::set_reader(&file, offset);
        }
    }

    /// Returns true if some output could not be written to a log.
    pub(crate) fn has_lost_output(&self, path: &Path) -> bool {
        self.open_log(path, OFlag::O_RDONLY).is_ok_and(|file| containers::has_lost_output(&file))
    }

    /// Returns true if a log was created less than `age` ago.
    pub(crate) fn is_new_log(&self, path: &Path, age: Duration) -> bool {
        let created = |file: File| file.metadata().ok()?.created().ok()?.elapsed().ok();
        self.open_log(path, OFlag::O_RDONLY).ok().and_then(created).is_some_and(|it| it < age)
    }

    /// Opens a log file that has no other hard links.
    fn open_log(&self, path: &Path, flags: OFlag) -> Result<File, SandboxError> {
        let flags = flags | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_NOFOLLOW;
        let file = self.open(path, flags)?;
        let metadata = file.metadata().map_err(SandboxError::io("look at", path))?;
        match metadata.is_file() && metadata.nlink() == 1 {
            true => Ok(file),
            false => Err(SandboxError::Kind { path: path.into(), expected: "file" }),
        }
    }
}

/// Returns the name of an older file, as `stdout.1` for `stdout`.
fn numbered(path: &Path, number: usize) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{number}"));
    name.into()
}

fn size(file: &File, path: &Path) -> Result<u64, SandboxError> {
    let metadata = file.metadata();
    Ok(metadata.map_err(SandboxError::io("look at", path))?.len())
}

/// Returns the offset of a file in the whole log. Zero without an attribute.
fn start(file: &File) -> u64 {
    number(file, START)
}

fn set_start(file: &File, start: u64) {
    set_number(file, START, start);
}

fn number(file: &File, attribute: &str) -> u64 {
    let mut text = [0; 20]; // maximum length of a number
    let length = fgetxattr(file, attribute, &mut text[..]).unwrap_or(0);
    let text = std::str::from_utf8(&text[..length]).unwrap_or_default();
    // A task may write an invalid attribute, which only affects readers of its own log.
    text.parse::<u64>().map_or(0, |number| number.min(u64::MAX / 2))
}

fn set_number(file: &File, attribute: &str, number: u64) {
    let text = number.to_string();
    // Without attributes, readers start again with the new file.
    let _ = fsetxattr(file, attribute, text.as_bytes(), XattrFlags::empty());
}

/// Returns the number of bytes at the beginning of a file of size `length` that have been removed or overwritten.
fn removed(file: &File, length: u64) -> u64 {
    // File systems without support for holes have none.
    let hole = seek(file, SeekFrom::Data(0)).map_or(0, |data| data.min(length));
    match hole {
        0 => blanks(file),
        hole => hole + zeros(file, hole),
    }
}

/// Returns the number of zeros after a hole, which ends in the middle of a block. No line begins with them.
fn zeros(file: &File, hole: u64) -> u64 {
    let mut bytes = vec![0; cutting::BLOCK as usize];
    let length = file.read_at(&mut bytes, hole).unwrap_or(0);
    let text = bytes[..length].iter().position(|byte| *byte != 0);
    text.unwrap_or(0) as u64
}

/// Returns the number of blanks at the beginning of a file. Zero if the task has replaced them.
fn blanks(file: &File) -> u64 {
    let count = number(file, BLANKS).min(cutting::BLOCK);
    let mut bytes = vec![0; count as usize];
    let is_read = file.read_exact_at(&mut bytes, 0).is_ok();
    match is_read && bytes == blank(count) {
        true => count,
        false => 0,
    }
}

/// Returns a line of spaces.
fn blank(count: u64) -> Vec<u8> {
    let mut line = vec![b' '; count as usize];
    if let Some(last) = line.last_mut() {
        *last = b'\n';
    }
    line
}
