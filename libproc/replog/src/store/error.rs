//! Errors of a store.

use std::io;

use super::Damage;

/// The reason why a store operation failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// An I/O error.
    #[error("cannot {doing} {file}")]
    Io {
        /// What was attempted.
        doing: &'static str,
        /// Path of the file.
        file: String,
        /// Error of the operating system.
        source: io::Error,
    },
    /// Another process has opened the directory.
    #[error("{directory} is in use by another process")]
    InUse {
        /// Path of the directory.
        directory: String,
    },
    /// The file belongs to another replica, log or program.
    #[error("{file} does not belong to this replica: {why}")]
    Foreign {
        /// Path of the file.
        file: String,
        /// How this was detected.
        why: String,
    },
    /// The file was written by an unsupported version of this program.
    #[error("{file} has format version {found}, but only version {known} is supported")]
    Version {
        /// Path of the file.
        file: String,
        /// Format version of the file.
        found: u32,
        /// Supported format version.
        known: u32,
    },
    /// The directory does not exist or is empty.
    #[error("{directory} contains no log: create one with `tepui log init`")]
    Missing {
        /// Path of the directory.
        directory: String,
    },
    /// The directory already contains a log.
    #[error("{directory} already contains a log")]
    Exists {
        /// Path of the directory.
        directory: String,
    },
    /// The disk is full. Nothing was written.
    #[error("no space is left on the disk with {directory}")]
    Full {
        /// Path of the directory.
        directory: String,
    },
    /// A record exceeds the size limit. Nothing was written.
    #[error("a record of {length} bytes is too large: at most {max} bytes fit into a segment")]
    TooLarge {
        /// Size of the record in bytes.
        length: usize,
        /// Maximum size in bytes.
        max: usize,
    },
    /// A record is damaged.
    #[error("{0}")]
    Damaged(Damage),
    /// A previous operation failed with a fatal error.
    #[error("a previous write failed, so the content of the disk is unknown: restart the program")]
    Poisoned,
}

impl StoreError {
    /// Returns true if the content of the disk is unknown after this error, so that the process
    /// must exit.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        matches!(self, StoreError::Io { .. } | StoreError::Poisoned)
    }

    pub(crate) fn io(
        doing: &'static str,
        file: impl Into<String>,
    ) -> impl FnOnce(io::Error) -> StoreError {
        let file = file.into();
        move |source| StoreError::Io { doing, file, source }
    }
}

/// Returns true if the disk or the user's quota is exhausted.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
