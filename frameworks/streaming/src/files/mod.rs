//! File systems for the input and output of jobs: local directories, and HDFS through WebHDFS.

mod glob;
mod hadoop_conf;
mod local;
mod sites;
mod uri;
mod webhdfs;

use std::io::{self, Read};
use std::sync::Arc;

pub(crate) use self::glob::expand;
pub(crate) use self::hadoop_conf::Conf;
pub(crate) use self::sites::Sites;
pub(crate) use self::uri::Uri;

/// An error of a file operation. The texts are Hadoop's, because programs compare them.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    #[error("No such file or directory")]
    Missing,
    #[error("File exists")]
    Exists,
    #[error("Is a directory")]
    IsDirectory,
    #[error("Is not a directory")]
    NotDirectory,
    #[error("Permission denied")]
    Denied,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Refused(String),
}

/// The status of a file or a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Status {
    /// The last component of the path.
    pub(crate) name: String,
    pub(crate) is_directory: bool,
    /// Size in bytes. 0 for a directory.
    pub(crate) length: u64,
    /// Modification time in milliseconds since 1970.
    pub(crate) modified_ms: i64,
    pub(crate) owner: String,
    pub(crate) group: String,
    /// Permission bits of owner, group and others, and the sticky bit.
    pub(crate) mode: u32,
    /// Number of replicas. 0 for a directory.
    pub(crate) replication: u32,
    /// Block size in bytes. 0 for a directory.
    pub(crate) block_size: u64,
}

/// A file system. Paths are absolute.
pub(crate) trait FileSystem: Send + Sync {
    /// Returns the status of a file or directory.
    fn status(&self, path: &str) -> Result<Status, FileError>;
    /// Returns the entries of a directory, sorted by name.
    fn list(&self, path: &str) -> Result<Vec<Status>, FileError>;
    /// Opens a file for reading at `offset`.
    fn read(&self, path: &str, offset: u64) -> Result<Box<dyn Read + Send>, FileError>;
    /// Writes everything from `from` to a file, and replaces an existing one.
    fn write(&self, path: &str, from: &mut dyn Read) -> Result<(), FileError>;
    /// Creates a directory and missing parent directories.
    fn make_directory(&self, path: &str) -> Result<(), FileError>;
    /// Moves a file or directory. The target must not exist.
    fn rename(&self, from: &str, to: &str) -> Result<(), FileError>;
    /// Removes a file, or a directory with its contents.
    fn remove(&self, path: &str) -> Result<(), FileError>;
}

/// A path on its file system.
#[derive(Clone)]
pub(crate) struct Location {
    /// The path as the user wrote it.
    pub(crate) uri: Uri,
    system: Arc<dyn FileSystem>,
    /// Directory for relative paths.
    base: String,
}

impl std::fmt::Debug for Location {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.path())
    }
}

impl Location {
    fn path(&self) -> String {
        match self.uri.path.starts_with('/') {
            true => self.uri.path.clone(),
            false => format!("{}/{}", self.base.trim_end_matches('/'), self.uri.path),
        }
    }

    /// Returns another path on the same file system.
    pub(crate) fn at(&self, uri: Uri) -> Location {
        Location { uri, ..self.clone() }
    }

    pub(crate) fn child(&self, name: &str) -> Location {
        self.at(self.uri.child(name))
    }

    /// True if both paths are on the same file system, so that a rename is enough to move a file.
    pub(crate) fn shares_system(&self, other: &Location) -> bool {
        Arc::ptr_eq(&self.system, &other.system)
    }

    pub(crate) fn status(&self) -> Result<Status, FileError> {
        self.system.status(&self.path())
    }

    /// Returns the status of the file or directory. `None`: it does not exist.
    pub(crate) fn find(&self) -> Result<Option<Status>, FileError> {
        match self.status() {
            Ok(status) => Ok(Some(status)),
            Err(FileError::Missing) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the entries of the directory, sorted by name.
    pub(crate) fn list(&self) -> Result<Vec<(Location, Status)>, FileError> {
        let list = self.system.list(&self.path())?;
        let child = |status: Status| (self.child(&status.name), status);
        Ok(list.into_iter().map(child).collect())
    }

    pub(crate) fn read(&self, offset: u64) -> Result<Box<dyn Read + Send>, FileError> {
        self.system.read(&self.path(), offset)
    }

    pub(crate) fn write(&self, mut from: impl Read) -> Result<(), FileError> {
        self.system.write(&self.path(), &mut from)
    }

    pub(crate) fn make_directory(&self) -> Result<(), FileError> {
        self.system.make_directory(&self.path())
    }

    pub(crate) fn rename(&self, to: &Location) -> Result<(), FileError> {
        self.system.rename(&self.path(), &to.path())
    }

    pub(crate) fn remove(&self) -> Result<(), FileError> {
        self.system.remove(&self.path())
    }
}
