//! Where a program writes its entries.

use std::collections::HashMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use time::OffsetDateTime;

use super::{Entry, Outcome, Purpose};

/// Time in which a repeated access to the same object is not recorded again, in milliseconds.
const REPEATED_MS: u64 = 600_000;
/// Maximum number of accesses to remember. Bounds the memory of a program with many clients.
const ACCESSES_MAX: usize = 1_000;

/// The audit log of this program. Not set: its entries are part of the program's log.
static FILE: OnceLock<Mutex<LogFile>> = OnceLock::new();
/// Recent accesses.
static ACCESSES: Mutex<Option<Accesses>> = Mutex::new(None);

/// Writes the audit log of this program to a file, to which several programs can write. Only the first call has an
/// effect.
///
/// # Errors
/// The file cannot be written.
pub fn write_to(path: &Path) -> io::Result<()> {
    let file = LogFile::open(path.to_owned())?;
    let _ = FILE.set(Mutex::new(file));
    Ok(())
}

/// Writes an entry.
pub fn record(entry: &Entry, purpose: Purpose) {
    let can_repeat = purpose == Purpose::Access && entry.outcome != Outcome::Refused;
    if can_repeat && !locked(&ACCESSES).get_or_insert_default().is_new(entry) {
        return;
    }
    let json = entry.json();
    if let Some(file) = FILE.get() {
        match locked(file).write(&json) {
            Ok(()) => return,
            Err(error) => tracing::error!(%error, "the audit log cannot be written"),
        }
    }
    let (operator, change) = (&entry.by, text(entry));
    match (purpose, entry.outcome) {
        (_, Outcome::Refused) => {
            tracing::warn!(%operator, change, entry = json, "change by an operator refused");
        }
        (_, Outcome::Failed) => {
            tracing::info!(%operator, change, entry = json, "change by an operator rejected");
        }
        (Purpose::Access, Outcome::Done) => {
            tracing::info!(%operator, access = change, entry = json, "accessed by a user");
        }
        (_, Outcome::Done) => {
            tracing::info!(%operator, change, entry = json, "changed by an operator");
        }
    }
}

/// Returns the action in words, such as `drain agent 1b9d6bcd-S3`.
fn text(entry: &Entry) -> String {
    format!("{} {}", entry.action.replace('_', " "), entry.on)
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a time as `2026-03-01T09:12:44.000Z`.
pub(super) fn time_text(at_ms: u64) -> String {
    let seconds = i64::try_from(at_ms / 1_000).ok();
    let time = seconds.and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok());
    let time = time.unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let (year, month, day) = (time.year(), u8::from(time.month()), time.day());
    let (hour, minute, second) = time.to_hms();
    let ms = at_ms % 1_000;
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z")
}

/// A file to which lines are appended. It is opened again after another program has renamed or removed it, as
/// logrotate(8) does.
#[derive(Debug)]
struct LogFile {
    path: PathBuf,
    file: File,
}

impl LogFile {
    fn open(path: PathBuf) -> io::Result<LogFile> {
        let mut options = OpenOptions::new();
        // Names and addresses of users are only for the administrator.
        let file = options.append(true).create(true).mode(0o600).open(&path)?;
        Ok(LogFile { path, file })
    }

    fn write(&mut self, line: &str) -> io::Result<()> {
        let own = self.file.metadata()?;
        let present = std::fs::metadata(&self.path);
        let is_own = |file: std::fs::Metadata| (file.dev(), file.ino()) == (own.dev(), own.ino());
        if !present.is_ok_and(is_own) {
            *self = LogFile::open(std::mem::take(&mut self.path))?;
        }
        // A single call, so that lines of several programs do not mix.
        self.file.write_all(format!("{line}\n").as_bytes())
    }
}

/// Recent accesses, with their times.
#[derive(Debug, Default)]
struct Accesses(HashMap<String, u64>);

impl Accesses {
    /// Returns whether an access was not recorded recently.
    fn is_new(&mut self, entry: &Entry) -> bool {
        let Entry { at_ms: now_ms, by, action, on, outcome, .. } = entry;
        let is_recent = |at_ms: &u64| now_ms.abs_diff(*at_ms) < REPEATED_MS;
        let key = format!("{by:?} {action} {outcome:?} {on}");
        if self.0.get(&key).is_some_and(is_recent) {
            return false;
        }
        if self.0.len() >= ACCESSES_MAX {
            self.0.retain(|_, at_ms| is_recent(at_ms));
        }
        if self.0.len() >= ACCESSES_MAX {
            self.0.clear();
        }
        self.0.insert(key, *now_ms);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::{Action, Identity};

    fn entry(on: &str, at_ms: u64) -> Entry {
        let action = Action::access("read_file", on);
        Entry { at_ms, ..Entry::new(Identity::default(), "agent", action, Ok(())) }
    }

    #[test]
    fn repeated_access_is_recorded_once_in_ten_minutes() {
        let mut accesses = Accesses::default();
        assert!(accesses.is_new(&entry("a", 0)));
        assert!(!accesses.is_new(&entry("a", REPEATED_MS - 1)));
        assert!(accesses.is_new(&entry("b", 1)));
        assert!(accesses.is_new(&entry("a", REPEATED_MS)));
        for number in 0..ACCESSES_MAX * 2 {
            assert!(accesses.is_new(&entry(&number.to_string(), 1)));
        }
        assert!(accesses.0.len() <= ACCESSES_MAX);
    }

    #[test]
    fn renamed_file_is_replaced_by_a_new_one() {
        let directory = std::env::temp_dir().join(format!("tepui-audit-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let path = directory.join("audit.log");
        let mut file = LogFile::open(path.clone()).unwrap();
        file.write("one").unwrap();
        std::fs::rename(&path, directory.join("audit.log.1")).unwrap();
        file.write("two").unwrap();
        file.write("three").unwrap();
        let text = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
        assert_eq!(text("audit.log.1"), "one\n");
        assert_eq!(text("audit.log"), "two\nthree\n");
        std::fs::remove_dir_all(&directory).unwrap();
    }
}
