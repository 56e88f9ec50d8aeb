//! Writes to standard output, which readers such as `head` may close early.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::process::ExitCode;

/// Prints a line and flushes it.
///
/// # Errors
/// Fails if the output cannot be written, for example because its reader has exited. [`exit_code`]
/// does not treat that as a failure.
pub fn line(text: impl Display) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    writeln!(stdout, "{text}")?;
    stdout.flush()
}

/// Converts the result of a program to its exit code, and prints errors.
pub fn exit_code(result: anyhow::Result<ExitCode>) -> ExitCode {
    let error = match result {
        Ok(code) => return code,
        Err(error) => error,
    };
    let closed = |cause: &io::Error| cause.kind() == io::ErrorKind::BrokenPipe;
    if error.downcast_ref().is_some_and(closed) {
        return ExitCode::SUCCESS;
    }
    let _ = writeln!(io::stderr(), "error: {error:#}"); // nothing more can be done if this fails
    ExitCode::FAILURE
}
