//! Files of the fetcher cache, in a directory that only the agent can access. They are exchanged
//! with sandboxes as hard links, without copying.
//!
//! The owner of a sandbox can change it at any time. So a file is opened once, checked, and then
//! linked through its descriptor instead of its path.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Gid, Mode, OFlags, Uid};

/// Directory of the cache.
#[derive(Debug)]
pub(crate) struct CacheDir {
    directory: PathBuf,
}

impl CacheDir {
    /// Creates or empties the directory. It must be on the same file system as `work_dir`, since
    /// hard links cannot cross file systems.
    pub(crate) fn open(directory: PathBuf, work_dir: &Path) -> io::Result<CacheDir> {
        match fs::remove_dir_all(&directory) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700).create(&directory)?;
        let (probe, link) = (directory.join("probe"), work_dir.join(".fetcher-probe"));
        fs::write(&probe, "")?;
        let _ = fs::remove_file(&link); // left by an agent that was killed here
        let linked = fs::hard_link(&probe, &link);
        let _ = fs::remove_file(&link);
        linked?;
        fs::remove_file(&probe)?;
        Ok(CacheDir { directory })
    }

    fn file(&self, number: u64) -> PathBuf {
        self.directory.join(number.to_string())
    }

    /// Links a file from a sandbox into the cache, and returns its size. Afterwards, only root or a
    /// process that has the file open can change it.
    pub(crate) fn adopt(
        &self,
        (sandbox, name): (&Path, &str),
        number: u64,
        executable: bool,
    ) -> io::Result<u64> {
        let sandbox = enter(sandbox)?;
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = rustix::fs::openat(&sandbox, name, flags, Mode::empty())?;
        let (about, owner) = (rustix::fs::fstat(&file)?, rustix::fs::fstat(&sandbox)?);
        let plain = FileType::from_raw_mode(about.st_mode) == FileType::RegularFile;
        if !plain || about.st_nlink != 1 || about.st_uid != owner.st_uid {
            let text = "the file was replaced and may belong to another user";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
        }
        let own = format!("/proc/self/fd/{}", file.as_raw_fd());
        let to = self.file(number);
        rustix::fs::linkat(CWD, own, CWD, &to, AtFlags::SYMLINK_FOLLOW)?;
        let me = (nix::unistd::geteuid(), nix::unistd::getegid());
        if about.st_uid != me.0.as_raw() {
            let (uid, gid) = (Uid::from_raw(me.0.as_raw()), Gid::from_raw(me.1.as_raw()));
            rustix::fs::fchown(&file, Some(uid), Some(gid))?;
        }
        let mode = if executable { 0o555 } else { 0o444 };
        rustix::fs::fchmod(&file, Mode::from_raw_mode(mode))?;
        Ok(u64::try_from(about.st_size).unwrap_or_default())
    }

    /// Links a file that the agent has created into the cache.
    pub(crate) fn add(&self, file: &fs::File, number: u64) -> io::Result<()> {
        let own = format!("/proc/self/fd/{}", file.as_raw_fd());
        rustix::fs::linkat(CWD, own, CWD, self.file(number), AtFlags::SYMLINK_FOLLOW)?;
        Ok(())
    }

    /// Links a cached file into a sandbox, under a new name.
    pub(crate) fn lend(&self, number: u64, (sandbox, name): (&Path, &str)) -> io::Result<()> {
        let sandbox = enter(sandbox)?;
        rustix::fs::linkat(CWD, self.file(number), &sandbox, name, AtFlags::empty())?;
        Ok(())
    }

    /// Removes a file. Sandboxes keep their links.
    pub(crate) fn remove(&self, number: u64) {
        if let Err(error) = fs::remove_file(self.file(number)) {
            tracing::warn!(%error, file = number, "could not remove a file from the cache");
        }
    }
}

pub(super) fn enter(sandbox: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::RDONLY | OFlags::CLOEXEC;
    Ok(rustix::fs::open(sandbox, flags, Mode::empty())?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, symlink};

    use super::*;

    fn places() -> (tempfile::TempDir, CacheDir, PathBuf) {
        let work = tempfile::tempdir().unwrap();
        let cache_dir = CacheDir::open(work.path().join("fetch"), work.path()).unwrap();
        let sandbox = work.path().join("sandbox");
        fs::create_dir(&sandbox).unwrap();
        (work, cache_dir, sandbox)
    }

    #[test]
    fn message_with_a_file_is_decoded_without_a_copy() {
        let (_work, cache_dir, sandbox) = places();
        fs::write(sandbox.join("a"), "hello").unwrap();
        assert_eq!(cache_dir.adopt((&sandbox, "a"), 1, false).unwrap(), 5);
        cache_dir.lend(1, (&sandbox, "b")).unwrap();
        let inode = |name: &str| fs::metadata(sandbox.join(name)).unwrap().ino();
        assert_eq!(inode("a"), inode("b"));
        cache_dir.remove(1);
        assert_eq!(fs::read_to_string(sandbox.join("b")).unwrap(), "hello");
    }

    #[test]
    fn only_regular_files_of_the_sandbox_are_trimmed() {
        let (work, cache_dir, sandbox) = places();
        let secret = work.path().join("secret");
        fs::write(&secret, "secret").unwrap();
        symlink(&secret, sandbox.join("link")).unwrap();
        fs::hard_link(&secret, sandbox.join("same")).unwrap();
        fs::create_dir(sandbox.join("directory")).unwrap();
        for name in ["link", "same", "directory", "nothing"] {
            assert!(cache_dir.adopt((&sandbox, name), 1, false).is_err(), "{name}");
        }
        assert!(cache_dir.lend(1, (&sandbox, "link")).is_err());
    }
}
