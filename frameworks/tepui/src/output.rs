//! Output on stdout: text and JSON, with colours only on terminals. All text is escaped: only bytes of tasks and files
//! are printed as they are.

mod queue;

use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, anyhow};
use archives::{Access, OutputFile, Shown};
use serde::Serialize;

use crate::escaping;
use queue::write;
pub(crate) use queue::{Queue, written};

/// The two output streams of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

impl Stream {
    /// Returns the file name in the sandbox, which is also the name in JSON.
    pub(crate) fn file(self) -> &'static str {
        match self {
            Stream::Stdout => sdk::STDOUT,
            Stream::Stderr => sdk::STDERR,
        }
    }
}

/// True while the last line of our stdout has no newline.
static STDOUT_IS_OPEN: AtomicBool = AtomicBool::new(false);
/// True while the last line of our stderr has no newline.
static STDERR_IS_OPEN: AtomicBool = AtomicBool::new(false);
/// True once a part of a task's output could not be delivered.
static HAS_GAP: AtomicBool = AtomicBool::new(false);

/// Records that the output of a task is delivered incompletely, so that the command fails at its end.
pub(crate) fn record_gap() {
    HAS_GAP.store(true, Ordering::Relaxed);
}

/// Returns an error if the output of a task was delivered incompletely.
pub(crate) fn check_no_gap() -> Result<()> {
    match HAS_GAP.load(Ordering::Relaxed) {
        true => Err(anyhow!(
            "a part of the output is missing: agents keep only the end of stdout and stderr, so let the task write \
             large output to a file, or ask only for its last lines"
        )),
        false => Ok(()),
    }
}

/// An error of a write to our stdout or stderr. Distinguishes closed output, with which a command succeeds, from a
/// closed connection, with which it fails.
#[derive(Debug)]
pub(crate) struct OutputError(pub(crate) io::Error);

impl std::fmt::Display for OutputError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for OutputError {}

/// True if stdout is a terminal.
pub(crate) fn is_terminal() -> bool {
    io::stdout().is_terminal()
}

/// True if stdout is a terminal whose user wants colours.
pub(crate) fn has_colours() -> bool {
    is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Prints a line.
///
/// # Errors
/// Fails if stdout is closed.
pub(crate) fn line(text: &str) -> Result<()> {
    let text = escaping::lines(text, text.contains('\x1b') && has_colours());
    write(Stream::Stdout, format!("{text}\n").as_bytes())?;
    STDOUT_IS_OPEN.store(false, Ordering::Relaxed);
    Ok(())
}

/// Prints a line between outputs of tasks. Ends the line before it if the task did not.
///
/// # Errors
/// Fails if stdout is closed.
pub(crate) fn heading(text: &str) -> Result<()> {
    let errors_are_open = STDERR_IS_OPEN.load(Ordering::Relaxed);
    if errors_are_open && is_terminal() && io::stderr().is_terminal() {
        error_bytes(b"\n")?;
    }
    if STDOUT_IS_OPEN.load(Ordering::Relaxed) {
        line("")?;
    }
    line(text)
}

/// Prints a line on stderr, and ignores errors.
///
/// Ends unfinished output first, also on a terminal that shows stdout and stderr.
pub(crate) fn note(text: &str) {
    let mut open = STDERR_IS_OPEN.swap(false, Ordering::Relaxed);
    if STDOUT_IS_OPEN.load(Ordering::Relaxed) && is_terminal() && io::stderr().is_terminal() {
        STDOUT_IS_OPEN.store(false, Ordering::Relaxed);
        open = true;
    }
    let newline = if open { "\n" } else { "" };
    let _ =
        write(Stream::Stderr, format!("{newline}{}\n", escaping::lines(text, false)).as_bytes());
}

/// Prints an error that does not end the command.
///
/// # Errors
/// Fails with the same error if it is an [`OutputError`]: further output could not be written either.
pub(crate) fn note_error(error: anyhow::Error) -> Result<()> {
    if error.is::<OutputError>() {
        return Err(error);
    }
    note(&format!("tepui: {error:#}"));
    Ok(())
}

/// Asks the user of a terminal whether to continue. Returns true without a terminal: scripts cannot answer.
///
/// # Errors
/// Fails if the answer cannot be read.
pub(crate) fn confirm(text: &str) -> Result<bool> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(true);
    }
    let text = escaping::lines(text, false);
    error_bytes(format!("{text} Continue? [y/N] ").as_bytes())?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    STDERR_IS_OPEN.store(false, Ordering::Relaxed);
    Ok(is_yes(&answer))
}

fn is_yes(answer: &str) -> bool {
    ["y", "yes"].contains(&answer.trim().to_lowercase().as_str())
}

/// Prints bytes as they are.
///
/// # Errors
/// Fails if stdout is closed.
pub(crate) fn bytes(bytes: &[u8]) -> Result<()> {
    write(Stream::Stdout, bytes)?;
    track(&STDOUT_IS_OPEN, bytes);
    Ok(())
}

/// Prints bytes on stderr as they are.
///
/// # Errors
/// Fails if stderr is closed.
pub(crate) fn error_bytes(bytes: &[u8]) -> Result<()> {
    write(Stream::Stderr, bytes)?;
    track(&STDERR_IS_OPEN, bytes);
    Ok(())
}

fn track(open: &AtomicBool, printed: &[u8]) {
    if let Some(last) = printed.last() {
        open.store(*last != b'\n', Ordering::Relaxed);
    }
}

/// What to do with an existing file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Existing {
    Kept,
    Replaced,
}

/// Writes a file that the user has named: see [`OutputFile`]. Returns true if it is standard output, where no other
/// text may appear.
///
/// # Errors
/// Fails if it cannot be written, or exists and is to be kept.
pub(crate) fn file(
    path: &Path,
    access: Access,
    existing: Existing,
    content: &[u8],
) -> Result<bool> {
    let mut file = create(path, access, existing)?;
    if file.is_stdout() {
        bytes(content)?;
        return Ok(true);
    }
    let written = file.write_all(content).and_then(|()| file.finish());
    written.map_err(|error| not_written(path, &error))?;
    Ok(false)
}

/// Like [`file()`], for content that is written piece by piece.
///
/// # Errors
/// Fails if it cannot be created, or exists and is to be kept.
pub(crate) fn create(path: &Path, access: Access, existing: Existing) -> Result<OutputFile> {
    let created = match existing {
        Existing::Kept => OutputFile::create_new(path, access),
        Existing::Replaced => OutputFile::create(path, access),
    };
    created.map_err(|error| not_written(path, &error))
}

/// Returns an error with the name of a file. The cause is only a text: the closed end of a pipe is a success on
/// standard output, but not here.
pub(crate) fn not_written(path: &Path, error: &io::Error) -> anyhow::Error {
    let path = Shown(path);
    match error.kind() {
        io::ErrorKind::AlreadyExists => {
            anyhow!("{path} exists already: name another file, or remove it first")
        }
        _ => anyhow!("could not write {path}: {error}"),
    }
}

/// Prints a value as JSON: indented on a terminal, else on one line.
///
/// # Errors
/// Fails if stdout is closed.
pub(crate) fn json<T: Serialize + ?Sized>(value: &T) -> Result<()> {
    let text = if is_terminal() {
        serde_json::to_string_pretty(value)?
    } else {
        serde_json::to_string(value)?
    };
    line(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_yes_confirms() {
        assert!(is_yes("y\n") && is_yes("Yes\n"));
        assert!(!is_yes("\n") && !is_yes("") && !is_yes("no\n") && !is_yes("yesterday"));
    }
}
