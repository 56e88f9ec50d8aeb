//! Errors of archives.

use std::io;
use std::path::PathBuf;

use crate::{ENTRIES_MAX, Shown};

/// The reason why an archive cannot be unpacked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// A name or a link leads out of the directory.
    #[error("'{}' leads outside the directory it is unpacked into", Shown(.0))]
    Outside(PathBuf),
    /// The entry is a device, a pipe or of an unknown kind.
    #[error("'{}' is of the kind {kind}, neither file nor directory", Shown(path))]
    Kind {
        /// The entry.
        path: PathBuf,
        /// Type of the entry.
        kind: String,
    },
    /// The target of a hard link is not in the archive, or comes after the link.
    #[error(
        "'{}' is a hard link to '{}', which does not come before it in the archive",
        Shown(path),
        Shown(target)
    )]
    Target {
        /// The entry.
        path: PathBuf,
        /// The missing target.
        target: PathBuf,
    },
    /// The archive has too many entries.
    #[error("it has more than {ENTRIES_MAX} entries")]
    Entries,
    /// The content is larger than [`Settings::bytes_max`](crate::Settings::bytes_max).
    #[error("its files have more than {0} bytes")]
    TooLarge(u64),
    /// The archive cannot be read, or is damaged.
    #[error("{0}")]
    Read(#[source] io::Error),
    /// The destination does not fit the copied file or directory.
    #[error("{0}")]
    Destination(String),
    /// An entry cannot be written.
    #[error("could not write '{}': {error}", Shown(path))]
    Write {
        /// The entry.
        path: PathBuf,
        /// The answer of the system.
        #[source]
        error: io::Error,
    },
}

impl ArchiveError {
    /// Returns a function that adds the path to an error.
    pub(crate) fn write(path: &std::path::Path) -> impl Fn(io::Error) -> ArchiveError {
        move |error| ArchiveError::Write { path: path.to_owned(), error }
    }
}
