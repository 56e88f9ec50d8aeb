//! Appends the output of a program to its log file, and records the time of each piece.
//!
//! The times are in a file of their own, because other software reads `stdout` and `stderr`. Notes of the agent and the
//! output of health checks are written to the log files directly, so no record refers to them.

use std::{
    env, fmt,
    fs::{self, File, Permissions},
    io::{self, Seek as _, Write as _},
    os::{
        fd::{AsFd, AsRawFd as _},
        unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    },
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use nix::{
    fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2},
    sys::stat::Mode,
};

use super::reader::reader_of;

/// Name of the file beside `stdout` and `stderr` that has a line for each [`OutputPiece`].
pub const OUTPUT_TIMES: &str = ".output-times";
/// Extended attribute with the offset of a rotated file in the whole log, in decimal.
pub const LOG_START: &str = "user.tepui.start";
/// Number of digits of a time. It is fixed, so that the rest of a line is not mistaken for a record.
const TIME_DIGITS: usize = 16;
/// Maximum time from the rotation of a file until the agent has updated its [`LOG_START`].
const ROTATION: Duration = Duration::from_secs(1);

/// Bit in the mode of a log that has lost output. This *sticky bit* means nothing else for a file, and needs no space.
const LOSS: u32 = 0o1000;
/// Bytes by which a task may get ahead of its [reader](super::reader).
const AHEAD_MAX: u64 = 32 << 20;

/// A piece of output, as a line of [`OUTPUT_TIMES`]: its fields in this order, separated by spaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutputPiece {
    /// Time of the piece, in microseconds since 1970.
    pub time_us: u64,
    /// 1 for standard output, 2 for standard error.
    pub descriptor: u8,
    /// Offset in the whole log, including rotated parts.
    pub offset: u64,
    /// Length in bytes.
    pub length: u32,
    /// Number of bytes of its first line that are in earlier pieces.
    pub continued: u32,
}

impl OutputPiece {
    /// Parses a line without its newline. `None`: it is incomplete or invalid.
    pub fn parse(line: &[u8]) -> Option<OutputPiece> {
        let mut fields = std::str::from_utf8(line).ok()?.split(' ');
        Some(OutputPiece {
            time_us: fields.next().filter(|time| time.len() == TIME_DIGITS)?.parse().ok()?,
            descriptor: fields.next()?.parse().ok().filter(|number| [1, 2].contains(number))?,
            offset: fields.next()?.parse().ok().filter(|offset| *offset <= u64::MAX / 2)?,
            length: fields.next()?.parse().ok()?,
            continued: fields.next()?.parse().ok()?,
        })
    }
}

impl fmt::Display for OutputPiece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let OutputPiece { time_us, descriptor, offset, length, continued } = self;
        write!(f, "{time_us:0TIME_DIGITS$} {descriptor} {offset} {length} {continued}")
    }
}

/// The file `stdout` or `stderr` of a task.
#[derive(Debug)]
pub struct OutputLog {
    file: File,
    descriptor: u8,
    /// The file [`OUTPUT_TIMES`]. `None`: no times are recorded.
    times: Option<File>,
    position: Position,
    /// Length of the last line in bytes, if it has no newline yet.
    continued: u32,
}

impl OutputLog {
    /// Opens a log, and records times if it is a file in the sandbox, which is the working directory of this process.
    /// `descriptor` is its number in the task.
    ///
    /// # Errors
    /// The process has no file descriptors left.
    pub fn timed(file: impl AsFd, descriptor: u8) -> io::Result<OutputLog> {
        let mut log = OutputLog::untimed(file, descriptor)?;
        // Health checks share the offset of the inherited file.
        if let Some(path) = log.path()
            && let Ok(own) = File::options().append(true).open(path_of(&log.file))
        {
            log.times = open_times(&path, &own).ok();
            log.file = own;
        }
        Ok(log)
    }

    pub(super) fn untimed(file: impl AsFd, descriptor: u8) -> io::Result<OutputLog> {
        let file = file.as_fd().try_clone_to_owned()?.into();
        Ok(OutputLog { file, descriptor, times: None, position: Position::default(), continued: 0 })
    }

    /// Returns false for a terminal, a pipe or a device.
    pub(super) fn is_file(&self) -> bool {
        self.file.metadata().is_ok_and(|found| found.is_file())
    }

    /// Returns the path, relative to the sandbox. `None`: the log is not a file in it.
    pub(super) fn path(&self) -> Option<PathBuf> {
        let path = fs::read_link(path_of(&self.file)).ok().filter(|_| self.is_file())?;
        Some(path.strip_prefix(env::current_dir().ok()?).ok()?.to_owned())
    }

    /// Returns true if the task must wait for its [reader](super::reader).
    pub(super) fn is_ahead(&self) -> bool {
        let end = self.position.end;
        end > AHEAD_MAX && reader_of(&self.file).is_some_and(|offset| offset < end - AHEAD_MAX)
    }

    /// Appends output. If the disk is full, the log [has lost it](has_lost_output), and the task continues.
    pub fn append(&mut self, bytes: &[u8]) {
        let Some(times) = &mut self.times else {
            let _ = self.file.write_all(bytes).inspect_err(|_| mark_loss(&self.file));
            return;
        };
        let start = start(&self.file);
        let Ok(end) = self.file.write_all(bytes).and_then(|()| self.file.stream_position()) else {
            return mark_loss(&self.file);
        };
        let length = bytes.len() as u32;
        let measured = (start + end).saturating_sub(length.into());
        let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let piece = OutputPiece {
            time_us: since_1970.as_micros() as u64,
            descriptor: self.descriptor,
            offset: self.position.advance(measured, length, Instant::now()),
            length,
            continued: self.continued,
        };
        let _ = times.write_all(format!("{piece}\n").as_bytes());
        self.continued = match bytes.iter().rev().position(|byte| *byte == b'\n') {
            Some(rest) => rest as u32,
            None => self.continued.saturating_add(length),
        };
    }
}

/// Returns true if some output could not be written to this log.
pub fn has_lost_output(log: &File) -> bool {
    log.metadata().is_ok_and(|it| it.mode() & LOSS != 0)
}

fn mark_loss(log: &File) {
    if let Ok(metadata) = log.metadata() {
        let _ = log.set_permissions(Permissions::from_mode(metadata.mode() | LOSS)); // there is nobody else to tell
    }
}

/// The end of the last piece in the whole log.
#[derive(Debug, Default)]
struct Position {
    end: u64,
    /// Time since which measured offsets are before `end`. `None`: the last one was not.
    behind_since: Option<Instant>,
}

impl Position {
    /// Returns the offset of a new piece. A `measured` offset is too low for a moment while the agent rotates the file.
    /// If it stays lower, the task has truncated the file.
    fn advance(&mut self, measured: u64, length: u32, now: Instant) -> u64 {
        let is_rotating =
            measured < self.end && now - *self.behind_since.get_or_insert(now) < ROTATION;
        if !is_rotating {
            *self = Position { end: measured, behind_since: None };
        }
        self.end += u64::from(length);
        self.end - u64::from(length)
    }
}

/// Returns the offset of a file in the whole log.
fn start(file: &File) -> u64 {
    let mut text = [0; 20]; // maximum length of a number
    let length = rustix::fs::fgetxattr(file, LOG_START, &mut text[..]).unwrap_or(0);
    let text = std::str::from_utf8(&text[..length]).unwrap_or_default();
    text.parse::<u64>().map_or(0, |start| start.min(u64::MAX / 2))
}

/// Opens the times of the log at `path`. Other tasks can write to the sandbox and may have fewer privileges, so links
/// are refused.
fn open_times(path: &Path, log: &File) -> io::Result<File> {
    let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_APPEND;
    let how = OpenHow::new()
        .flags(flags | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC)
        .mode(Mode::from_bits_truncate(0o644))
        .resolve(ResolveFlag::RESOLVE_NO_SYMLINKS);
    let times = File::from(openat2(AT_FDCWD, &path.with_file_name(OUTPUT_TIMES), how)?);
    let (found, log) = (times.metadata()?, log.metadata()?);
    if !found.is_file() || found.nlink() > 1 {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    if found.uid() != log.uid() {
        fchown(&times, Some(log.uid()), Some(log.gid()))?;
    }
    Ok(times)
}

/// Returns a path that leads to an open file, even if it has been removed.
pub(super) fn path_of(file: &File) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_write_is_recorded() {
        let file = tempfile::NamedTempFile::new().unwrap();
        OutputLog::untimed(&file, 1).unwrap().append(b"kept");
        assert!(!has_lost_output(file.as_file()));
        let unwritable = File::open(&file).unwrap();
        OutputLog::untimed(unwritable, 1).unwrap().append(b"lost");
        assert!(has_lost_output(file.as_file()));
    }

    #[test]
    fn task_waits_until_its_reader_has_caught_up() {
        let file = tempfile::tempfile().unwrap();
        let mut log = OutputLog::untimed(&file, 1).unwrap();
        log.position.end = AHEAD_MAX + 10;
        assert!(!log.is_ahead());
        for (offset, is_ahead) in [(0, true), (9, true), (10, false)] {
            crate::set_reader(&file, offset);
            assert_eq!(log.is_ahead(), is_ahead, "{offset}");
        }
    }

    #[test]
    fn only_whole_records_are_parsed() {
        let piece = OutputPiece { time_us: 7, descriptor: 2, offset: 90, length: 12, continued: 3 };
        let line = piece.to_string();
        assert_eq!(line, "0000000000000007 2 90 12 3");
        assert_eq!(OutputPiece::parse(line.as_bytes()), Some(piece));
        for start in 1..line.len() {
            assert_eq!(OutputPiece::parse(&line.as_bytes()[start..]), None, "{start}");
        }
        assert_eq!(OutputPiece::parse(b"0000000000000007 3 90 12 3"), None);
    }

    #[test]
    fn offsets_skip_other_writers_and_survive_rotation_and_truncation() {
        let (mut position, now) = (Position::default(), Instant::now());
        assert_eq!(position.advance(100, 10, now), 100);
        assert_eq!(position.advance(150, 10, now), 150);
        // The file was cut, and its attribute is updated after two more pieces.
        assert_eq!(position.advance(20, 10, now), 160);
        assert_eq!(position.advance(30, 10, now), 170);
        assert_eq!(position.advance(180, 10, now), 180);
        // The file was truncated.
        assert_eq!(position.advance(0, 10, now + ROTATION), 190);
        assert_eq!(position.advance(10, 10, now + 2 * ROTATION), 10);
    }
}
