//! Sandboxes: the directories of executor runs, and safe access to their files.
//!
//! Tasks can put anything into their sandbox at any time: links that lead outside, pipes that block
//! readers, unreadable directories. All code that accesses a sandbox must expect that.

pub mod gc;
mod logs;
pub(crate) mod quota;
mod read;
mod remove;
mod spread;
mod write;

pub use logs::{LogChunk, LogLimits};
pub use read::{Chunk, Entry, EntryKind, READ_BYTES_MAX};
pub use remove::remove;

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt, MetadataExt as _, OpenOptionsExt as _, chown, fchown, symlink},
    path::{Path, PathBuf},
};

use nix::unistd::User;

use crate::team_ids::user_name;

/// Name of the symbolic link to the latest run.
const LATEST: &str = "latest";
/// File with the credentials of an executor, until the executor has read it.
const CREDENTIALS: &str = ".credentials";
/// Maximum length of a file name in bytes, as in Linux.
const NAME_BYTES_MAX: usize = 255;

/// Reason why a sandbox cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SandboxError {
    /// The id is not a valid directory name.
    #[error("{0:?} cannot be the name of a directory")]
    Name(String),
    /// The user does not exist.
    #[error("user {0:?} is unknown")]
    User(String),
    /// The path leads outside the sandbox, directly or through a symbolic link.
    #[error("path {} leads outside the sandbox", .0.display())]
    Outside(PathBuf),
    /// The path is not of the expected type.
    #[error("path {} is not a {expected}", path.display())]
    Kind {
        /// Requested path.
        path: PathBuf,
        /// Expected type.
        expected: &'static str,
    },
    /// A system call failed.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// Failed step.
        action: &'static str,
        /// Path of the file.
        path: PathBuf,
        /// Error of the system.
        #[source]
        source: io::Error,
    },
}

impl SandboxError {
    fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SandboxError {
        let path = path.to_path_buf();
        move |source| SandboxError::Io { action, path, source }
    }
}

/// Ids that determine the path of a sandbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner<'a> {
    /// Id of the agent.
    pub agent: &'a str,
    /// Id of the framework.
    pub framework: &'a str,
    /// Id of the executor.
    pub executor: &'a str,
    /// Id of the container.
    pub container: &'a str,
}

/// The directory of one run of an executor. The layout is that of Apache Mesos:
/// `slaves/<agent>/frameworks/<framework>/executors/<executor>/runs/<container>` in the work
/// directory, with a link `runs/latest`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sandbox {
    directory: PathBuf,
}

impl Sandbox {
    /// Returns the sandbox of `owner`, which may not exist yet.
    ///
    /// # Errors
    /// An id is not a valid directory name.
    pub fn of(work_directory: &Path, owner: Owner<'_>) -> Result<Sandbox, SandboxError> {
        let mut directory = work_directory.to_path_buf();
        for (kind, id) in [
            ("slaves", owner.agent),
            ("frameworks", owner.framework),
            ("executors", owner.executor),
            ("runs", owner.container),
        ] {
            check_name(id)?;
            directory.push(kind);
            directory.push(id);
        }
        Ok(Sandbox { directory })
    }

    /// Returns the sandbox in `directory`.
    pub fn at(directory: impl Into<PathBuf>) -> Sandbox {
        Sandbox { directory: directory.into() }
    }

    /// Finds the last run of an executor on disk, also if an earlier agent started it.
    pub(crate) fn latest(
        work_directory: &Path,
        framework: &str,
        executor: &str,
    ) -> Option<Sandbox> {
        check_name(framework).and(check_name(executor)).ok()?;
        let agents = fs::read_dir(work_directory.join("slaves")).ok()?;
        let of_agent = |agent: io::Result<fs::DirEntry>| {
            let executors = agent.ok()?.path().join("frameworks").join(framework);
            let runs = executors.join("executors").join(executor).join("runs");
            let directory = runs.join(fs::read_link(runs.join(LATEST)).ok()?);
            let made = fs::symlink_metadata(&directory).ok()?.modified().ok()?;
            Some((made, directory))
        };
        let (_, directory) = agents.filter_map(of_agent).max()?;
        Some(Sandbox { directory })
    }

    /// Returns the path of the directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the user that owns the sandbox. `None`: root, or an unknown user.
    pub(crate) fn owner(&self) -> Option<String> {
        self.account().map(|account| user_name(&account).to_owned())
    }

    /// Like [`owner`](Sandbox::owner), but distinguishes the accounts of teams.
    pub(crate) fn account(&self) -> Option<String> {
        let uid = fs::metadata(&self.directory).ok()?.uid();
        let user = containers::account_with_id(uid);
        user.filter(|user| !user.uid.is_root()).map(|user| user.name)
    }

    /// Creates the directory and its parents, and updates `latest`. Only its owner has access:
    /// `user`, or the agent's user. If it exists, only the owner is changed.
    ///
    /// # Errors
    /// The user does not exist, or the directory cannot be created.
    pub fn create(&self, user: Option<&str>) -> Result<(), SandboxError> {
        self.make(user)?;
        self.link_latest(self.directory.parent().unwrap_or(Path::new(".")))
    }

    /// Creates a sandbox that is not a run of an executor, and so has no `latest`.
    pub(crate) fn make(&self, user: Option<&str>) -> Result<(), SandboxError> {
        let owner = match user {
            Some(name) => Some(find_user(name)?),
            None => None,
        };
        let directory = self.directory.as_path();
        let runs = directory.parent().unwrap_or(Path::new("."));
        spread::create_dir_all(runs).map_err(SandboxError::io("create", runs))?;
        match DirBuilder::new().mode(0o750).create(directory) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            result => result.map_err(SandboxError::io("create", directory))?,
        }
        if let Some(owner) = owner {
            chown(directory, Some(owner.uid.as_raw()), Some(owner.gid.as_raw()))
                .map_err(SandboxError::io("change the owner of", directory))?;
        }
        Ok(())
    }

    /// Stores a secret in a new sandbox, before any process uses it. Only the owner can read the
    /// file: `user`, or the agent's user.
    ///
    /// # Errors
    /// The user does not exist, or the file exists.
    pub fn entrust(&self, secret: &[u8], user: Option<&str>) -> Result<PathBuf, SandboxError> {
        let path = self.directory.join(CREDENTIALS);
        let made = File::options().write(true).create_new(true).mode(0o600).open(&path);
        let mut file = made.map_err(SandboxError::io("create", &path))?;
        if let Some(name) = user {
            let owner = find_user(name)?;
            fchown(&file, Some(owner.uid.as_raw()), Some(owner.gid.as_raw()))
                .map_err(SandboxError::io("change the owner of", &path))?;
        }
        file.write_all(secret).map_err(SandboxError::io("write", &path))?;
        Ok(path)
    }

    /// Replaces `latest` atomically.
    fn link_latest(&self, runs: &Path) -> Result<(), SandboxError> {
        let Some(container) = self.directory.file_name() else {
            return Ok(()); // the root directory has no parent
        };
        let mut name = std::ffi::OsString::from(".latest.");
        name.push(container);
        let (next, latest) = (runs.join(name), runs.join(LATEST));
        match symlink(container, &latest) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            first => return first.map_err(SandboxError::io("create", &latest)),
        }
        let _ = fs::remove_file(&next); // left by an agent that was killed here
        symlink(container, &next).map_err(SandboxError::io("create", &next))?;
        fs::rename(&next, &latest).map_err(SandboxError::io("replace", &latest))
    }
}

/// Checks that an id is a valid directory name.
fn check_name(id: &str) -> Result<(), SandboxError> {
    let special = matches!(id, "" | "." | "..") || id == LATEST;
    match special || id.contains(['/', '\0']) || id.len() > NAME_BYTES_MAX {
        true => Err(SandboxError::Name(id.to_string())),
        false => Ok(()),
    }
}

fn find_user(name: &str) -> Result<User, SandboxError> {
    match containers::account_named(name) {
        Ok(Some(user)) => Ok(user),
        Ok(None) => Err(SandboxError::User(name.to_string())),
        Err(errno) => Err(SandboxError::io("look up", Path::new(name))(errno.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(container: &str) -> Owner<'_> {
        Owner { agent: "S1", framework: "F1", executor: "e", container }
    }

    #[test]
    fn sandbox_layout_matches_mesos() {
        let work = tempfile::tempdir().unwrap();
        for container in ["one", "two"] {
            let sandbox = Sandbox::of(work.path(), owner(container)).unwrap();
            sandbox.create(None).unwrap();
            let runs = work.path().join("slaves/S1/frameworks/F1/executors/e/runs");
            assert_eq!(sandbox.directory(), runs.join(container));
            assert_eq!(fs::read_link(runs.join("latest")).unwrap(), Path::new(container));
        }
    }

    #[test]
    fn last_run_of_an_executor_is_found_on_disk() {
        let work = tempfile::tempdir().unwrap();
        let latest = |framework, executor| Sandbox::latest(work.path(), framework, executor);
        assert_eq!(latest("F1", "e"), None);
        for container in ["one", "two"] {
            let sandbox = Sandbox::of(work.path(), owner(container)).unwrap();
            sandbox.create(None).unwrap();
            assert_eq!(latest("F1", "e"), Some(sandbox));
        }
        assert_eq!((latest("F2", "e"), latest("F1", "..")), (None, None));
    }

    #[test]
    fn creating_a_sandbox_twice_keeps_its_files() {
        let work = tempfile::tempdir().unwrap();
        let sandbox = Sandbox::of(work.path(), owner("one")).unwrap();
        sandbox.create(None).unwrap();
        fs::write(sandbox.directory().join("file"), "kept").unwrap();
        sandbox.create(None).unwrap();
        assert!(sandbox.directory().join("file").exists());
    }

    #[test]
    fn ids_invalid_as_directory_names_are_rejected() {
        let long = "x".repeat(256);
        for id in ["", ".", "..", "a/b", "/", "a\0b", "latest", &long] {
            let result = Sandbox::of(Path::new("/work"), owner(id));
            assert!(matches!(result, Err(SandboxError::Name(name)) if name == id));
        }
    }

    #[test]
    fn unknown_user_is_an_error_and_creates_no_sandbox() {
        let work = tempfile::tempdir().unwrap();
        let sandbox = Sandbox::of(work.path(), owner("one")).unwrap();
        let result = sandbox.create(Some("no such user"));
        assert!(matches!(result, Err(SandboxError::User(name)) if name == "no such user"));
        assert!(!work.path().join("slaves").exists());
    }
}
