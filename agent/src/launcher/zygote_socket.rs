//! Sockets through which a new agent finds the zygotes of earlier agents. They are in a directory
//! that only the agent's user can access.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind},
    os::{
        fd::{AsFd, AsRawFd, BorrowedFd, RawFd},
        unix::{
            fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
            net::{UnixListener, UnixStream},
        },
    },
    path::{Path, PathBuf},
};

use nix::libc;
use small_code::SortIndirect;

/// Socket of a zygote. Dropping it removes the file.
#[derive(Debug)]
pub(super) struct ZygoteSocket {
    listener: UnixListener,
    /// The socket's file, to recognize it after the directory was moved.
    place: File,
    path: PathBuf,
}

impl ZygoteSocket {
    /// Creates a socket at `path`.
    ///
    /// # Errors
    /// The directory does not exist, or the path is in use.
    pub(super) fn open(path: &Path) -> io::Result<ZygoteSocket> {
        let listener = shortened(path, |short| UnixListener::bind(short))?;
        listener.set_nonblocking(true)?;
        let place = shortened(path, |short| {
            let mut place = File::options();
            place.read(true).custom_flags(libc::O_PATH).open(short)
        })?;
        let path = path.to_owned();
        Ok(ZygoteSocket { listener, place, path })
    }

    /// Accepts a connection from an agent, if there is one.
    pub(super) fn accept(&self) -> Option<UnixStream> {
        let (socket, _) = self.listener.accept().ok()?;
        socket.set_nonblocking(true).ok()?;
        Some(socket)
    }

    /// Returns whether the socket's file was deleted, usually with the work directory. Then no
    /// agent can connect.
    pub(super) fn is_lost(&self) -> bool {
        self.place.metadata().is_ok_and(|place| place.nlink() == 0)
    }

    /// Returns the descriptor that becomes readable when an agent connects.
    pub(super) fn as_fd(&self) -> BorrowedFd<'_> {
        self.listener.as_fd()
    }

    /// Returns the descriptors that children must close.
    pub(super) fn descriptors(&self) -> [RawFd; 2] {
        [self.listener.as_raw_fd(), self.place.as_raw_fd()]
    }
}

impl Drop for ZygoteSocket {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path); // otherwise removed by the next agent
    }
}

/// Creates the directory for sockets.
///
/// # Errors
/// The directory cannot be created, or the path is in use.
pub(super) fn make_directory(directory: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && directory.is_dir() => Ok(()),
        made => made,
    }
}

/// Connects to all zygotes in a directory. Removes sockets without a listener.
///
/// # Errors
/// The directory cannot be read.
pub(super) fn connect_all(directory: &Path) -> io::Result<Vec<(PathBuf, UnixStream)>> {
    let mut answered = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        match shortened(&path, |short| UnixStream::connect(short)) {
            Ok(socket) => answered.push((path, socket)),
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => fs::remove_file(&path)?,
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "ignoring a file that is not the socket of a launcher")
            }
        }
    }
    answered.sort_indirect_by(|(a, _), (b, _)| a.cmp(b));
    Ok(answered)
}

/// Calls `then` with a shorter name for `path`: socket paths are limited to 107 bytes.
fn shortened<T>(path: &Path, then: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(ErrorKind::InvalidInput.into());
    };
    let directory = File::open(directory)?;
    let short = format!("/proc/self/fd/{}", directory.as_raw_fd());
    then(&Path::new(&short).join(name))
}

#[cfg(test)]
mod tests {
    use nix::sys::stat::{Mode, SFlag, mknod};

    use super::*;

    #[test]
    fn stale_sockets_are_removed_at_any_depth() {
        let work = tempfile::tempdir().unwrap();
        let deep = work.path().join("x".repeat(200));
        make_directory(&deep).unwrap();
        make_directory(&deep).unwrap();
        let zygote_socket = ZygoteSocket::open(&deep.join("a")).unwrap();
        assert!(zygote_socket.accept().is_none());
        // A socket without a listener, as a killed zygote leaves it.
        let path = deep.join("b");
        mknod(&path, SFlag::S_IFSOCK, Mode::S_IRWXU, 0).unwrap();
        let knocked = connect_all(&deep).unwrap();
        assert_eq!(knocked.len(), 1);
        assert!(zygote_socket.accept().is_some() && !path.exists());
        drop(zygote_socket);
        assert!(connect_all(&deep).unwrap().is_empty());
    }

    #[test]
    fn socket_works_after_a_move_but_not_after_deletion() {
        let work = tempfile::tempdir().unwrap();
        let made = work.path().join("made");
        make_directory(&made).unwrap();
        let zygote_socket = ZygoteSocket::open(&made.join("a")).unwrap();
        let moved = work.path().join("moved");
        fs::rename(&made, &moved).unwrap();
        assert_eq!(connect_all(&moved).unwrap().len(), 1);
        assert!(!zygote_socket.is_lost());
        fs::remove_dir_all(&moved).unwrap();
        assert!(zygote_socket.is_lost());
    }
}
