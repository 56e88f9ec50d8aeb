//! Writes files in sandboxes, without following links to other places and only on behalf of their
//! owner.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, fchown};
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::sys::stat::{Mode, mkdirat};

use super::{Sandbox, SandboxError};

/// Permissions of new files and directories.
const FILE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o755;

impl Sandbox {
    /// Writes at `offset` of a file. The path is relative to the sandbox. The file and its parents
    /// are created if missing, and belong to the owner of the sandbox. With `offset` 0, the file is
    /// truncated first.
    ///
    /// # Errors
    /// The path is not a file, belongs to another user, leads outside the sandbox, or cannot be
    /// written.
    pub fn write(&self, path: &Path, offset: u64, data: &[u8]) -> Result<(), SandboxError> {
        self.make_above(path)?;
        let file = self.open_to_write(path, OFlag::empty())?;
        let failed = || SandboxError::io("write", path);
        if offset == 0 {
            file.set_len(0).map_err(failed())?;
        }
        file.write_all_at(data, offset).map_err(failed())
    }

    /// Sets the permissions of a file. Special bits such as setuid are ignored.
    ///
    /// # Errors
    /// As for [`write`](Sandbox::write).
    pub fn set_mode(&self, path: &Path, mode: u32) -> Result<(), SandboxError> {
        use std::os::unix::fs::PermissionsExt as _;
        let file = self.open_to_write(path, OFlag::empty())?;
        let permissions = std::fs::Permissions::from_mode(mode & 0o777);
        file.set_permissions(permissions).map_err(SandboxError::io("change", path))
    }

    /// Creates a directory and its missing parents, and sets its permissions if `mode` is given.
    /// Special bits such as setuid are ignored.
    ///
    /// # Errors
    /// The path is not a directory, belongs to another user, leads outside the sandbox, or cannot
    /// be created.
    pub fn make_directory(&self, path: &Path, mode: Option<u32>) -> Result<(), SandboxError> {
        use std::os::unix::fs::PermissionsExt as _;
        self.make_above(&path.join("any"))?;
        let directory = self.open(path, OFlag::O_DIRECTORY)?;
        let Some(mode) = mode else { return Ok(()) };
        let failed = || SandboxError::io("change", path);
        let owner = std::fs::metadata(self.directory()).map_err(failed())?.uid();
        if directory.metadata().map_err(failed())?.uid() != owner {
            return Err(failed()(io::ErrorKind::PermissionDenied.into()));
        }
        let permissions = std::fs::Permissions::from_mode(mode & 0o777);
        directory.set_permissions(permissions).map_err(failed())
    }

    /// Appends to a file, which is created if missing.
    ///
    /// # Errors
    /// As for [`write`](Sandbox::write).
    pub(crate) fn append(&self, path: &Path, data: &[u8]) -> Result<(), SandboxError> {
        let mut file = self.open_to_write(path, OFlag::O_APPEND)?;
        file.write_all(data).map_err(SandboxError::io("write", path))
    }

    fn open_to_write(&self, path: &Path, flags: OFlag) -> Result<File, SandboxError> {
        let flags = flags | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_WRONLY;
        let file = self.open_or_create(path, flags | OFlag::O_CREAT, FILE_MODE)?;
        let metadata = file.metadata().map_err(SandboxError::io("look at", path))?;
        if !metadata.is_file() {
            return Err(SandboxError::Kind { path: path.into(), expected: "file" });
        }
        let root = std::fs::metadata(self.directory());
        let root = root.map_err(SandboxError::io("look at", self.directory()))?;
        if metadata.uid() == root.uid() {
            return Ok(file);
        }
        // A new file may be given to the owner. An existing one belongs to another user and was
        // linked here.
        if metadata.len() > 0 || metadata.nlink() > 1 {
            let denied = io::Error::from(io::ErrorKind::PermissionDenied);
            return Err(SandboxError::io("write", path)(denied));
        }
        fchown(&file, Some(root.uid()), Some(root.gid()))
            .map_err(SandboxError::io("change the owner of", path))?;
        Ok(file)
    }

    /// Creates the missing parents of a path.
    fn make_above(&self, path: &Path) -> Result<(), SandboxError> {
        let mut above = PathBuf::new();
        for part in path.parent().into_iter().flat_map(Path::components) {
            let Component::Normal(name) = part else {
                continue; // paths that lead outside fail when the file is opened
            };
            let directory = self.open(&above, OFlag::O_DIRECTORY)?;
            let made = mkdirat(&directory, name, Mode::from_bits_truncate(DIRECTORY_MODE));
            above.push(name);
            match made {
                Err(Errno::EEXIST) => continue,
                made => {
                    made.map_err(|errno| SandboxError::io("create", &above)(errno.into()))?;
                }
            }
            let made = self.open(&above, OFlag::O_DIRECTORY)?;
            let root = std::fs::metadata(self.directory());
            let root = root.map_err(SandboxError::io("look at", self.directory()))?;
            fchown(&made, Some(root.uid()), Some(root.gid()))
                .map_err(SandboxError::io("change the owner of", &above))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use nix::unistd::mkfifo;

    use super::*;

    #[test]
    fn mount_point_is_created_with_its_parents() {
        let directory = tempfile::tempdir().unwrap();
        let sandbox = Sandbox::at(directory.path());
        let path = Path::new("a/b/file");
        for (offset, data) in [(0, "longer than"), (0, "one"), (3, "two")] {
            sandbox.write(path, offset, data.as_bytes()).unwrap();
        }
        sandbox.set_mode(path, 0o6755).unwrap();
        sandbox.append(path, b"three").unwrap();
        let file = directory.path().join(path);
        assert_eq!(fs::read_to_string(&file).unwrap(), "onetwothree");
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o7777, 0o755);
    }

    #[test]
    fn directory_mode_is_set_even_if_it_exists() {
        let directory = tempfile::tempdir().unwrap();
        let sandbox = Sandbox::at(directory.path());
        let path = Path::new("a/empty");
        for (mode, expected) in [(None, 0o755), (Some(0o2750), 0o750)] {
            sandbox.make_directory(path, mode).unwrap();
            let metadata = fs::metadata(directory.path().join(path)).unwrap();
            assert_eq!((metadata.is_dir(), metadata.mode() & 0o7777), (true, expected));
        }
        sandbox.write(Path::new("file"), 0, b"x").unwrap();
        for bad in ["file", "file/below", "../out", "/etc"] {
            assert!(sandbox.make_directory(Path::new(bad), None).is_err(), "{bad}");
        }
    }

    #[test]
    fn mount_points_never_follow_links_or_open_pipes() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().join("box");
        fs::create_dir(&root).unwrap();
        fs::write(directory.path().join("secret"), "secret").unwrap();
        symlink("../secret", root.join("link")).unwrap();
        symlink("..", root.join("up")).unwrap();
        mkfifo(&root.join("pipe"), Mode::S_IRWXU).unwrap();
        let sandbox = Sandbox::at(&root);
        for path in ["link", "up/secret", "../secret", "up/new/file", "pipe", ""] {
            assert!(sandbox.write(Path::new(path), 0, b"x").is_err(), "{path}");
        }
        assert_eq!(fs::read_to_string(directory.path().join("secret")).unwrap(), "secret");
        assert!(!directory.path().join("new").exists());
    }
}
