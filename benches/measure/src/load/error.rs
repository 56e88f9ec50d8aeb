//! The errors of a measurement.

use std::{fmt, io};

use serde::{Deserialize, Serialize};

/// The reason why a measurement has no result.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Error {
    /// A setting is out of range.
    InvalidSetting(String),
    /// The operation returns a `Result` within a `Result`, which needs [`try_run`](super::Load::try_run).
    NestedResult,
    /// Operations have failed or timed out.
    #[non_exhaustive]
    Failed {
        /// Name of the operation.
        name: String,
        /// Number of failed operations.
        failed: u64,
        /// Number of successful operations.
        succeeded: u64,
        /// The first error.
        first: String,
    },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::InvalidSetting(problem) => write!(f, "invalid load: {problem}"),
            Error::NestedResult => f.write_str(
                "the reply of the operation is a `Result`, whose errors `run` cannot see: use `try_run`",
            ),
            Error::Failed { name, failed, succeeded, first } => {
                let all = failed + succeeded;
                write!(f, "could not measure {name}: {failed} of {all} operations failed: {first}")
            }
        }
    }
}

/// Prints the message, because `main` shows its error in this format.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Error {}

impl From<Error> for io::Error {
    fn from(error: Error) -> io::Error {
        io::Error::other(error)
    }
}
