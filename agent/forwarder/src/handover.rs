//! Hands listening sockets from a forwarder to its successor, so that no connection is refused meanwhile. The successor
//! finds its predecessor through a socket in the directory of the forwarder, to which only its user has access.
//!
//! A retired forwarder listens on another socket there, to which all later ones connect. It therefore receives
//! commands without the forwarders in between, and these end with their last connection.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, IoSlice, IoSliceMut, Write as _};
use std::mem::MaybeUninit;
use std::net::TcpListener;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use rustix::process::{Pid, getpid};

use crate::bound::{Bound, Protocol};
use crate::process::OsProcess;

/// Name of the socket.
const SOCKET: &str = "socket";
/// Beginning of the names of the sockets of retired forwarders.
const RETIRED: &str = "retired-";
/// Byte that accompanies the socket for other forwarders.
const PEERS: u8 = b'F';
/// Byte that accompanies the socket of a published TCP port.
const PUBLISHED: u8 = b'P';
/// Byte that accompanies the socket of a published UDP port.
const DATAGRAMS: u8 = b'U';
/// Byte after the last socket.
const END: u8 = b'E';
/// Maximum time for the predecessor to answer.
const PATIENCE: Duration = Duration::from_secs(5);

/// Listening sockets of a forwarder.
#[derive(Debug, Default)]
pub(crate) struct Sockets {
    /// For other forwarders.
    pub(crate) peers: Option<TcpListener>,
    /// Of published ports.
    pub(crate) published: Vec<Bound>,
}

/// Accepts a successor in this directory, which is created if it is missing.
pub(crate) fn await_successor(directory: &Path) -> io::Result<UnixListener> {
    let _ = fs::remove_file(directory.join(SOCKET)); // of the predecessor
    listen(directory, SOCKET)
}

/// Accepts the forwarders that follow the successor.
pub(crate) fn await_later_ones(directory: &Path) -> io::Result<UnixListener> {
    let id: u128 = libproc::env::random();
    listen(directory, &format!("{RETIRED}{id:x}"))
}

fn listen(directory: &Path, name: &str) -> io::Result<UnixListener> {
    let listener = in_directory(directory, name, |path| UnixListener::bind(path))?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Connects to all retired forwarders, and removes the sockets of those that have exited.
pub(crate) fn connect_to_retired(directory: &Path) -> io::Result<Vec<UnixStream>> {
    let mut streams = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        let Some(name) = name.to_str().filter(|name| name.starts_with(RETIRED)) else { continue };
        match in_directory(directory, name, |path| UnixStream::connect(path)) {
            Ok(stream) => streams.push(stream),
            Err(_) => drop(fs::remove_file(directory.join(name))),
        }
    }
    Ok(streams)
}

/// Creates the directory, if it is missing.
pub(crate) fn make_directory(directory: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && directory.is_dir() => Ok(()),
        made => made,
    }
}

/// Receives the listening sockets of the predecessor, and a connection to it. `None`: there is none.
pub(crate) fn take_over(directory: &Path) -> Option<(UnixStream, Sockets)> {
    let stream = in_directory(directory, SOCKET, |path| UnixStream::connect(path)).ok()?;
    match receive_all(&stream) {
        Ok(sockets) => Some((stream, sockets)),
        Err(error) => {
            tracing::warn!(%error, "could not take over the ports of the previous forwarder");
            if error.kind() == ErrorKind::WouldBlock {
                kill_if_hung(stream);
            }
            None
        }
    }
}

/// Kills a predecessor that has not answered in time, unless it is busy, and waits until its ports are free. No agent
/// watches it any more, so it would keep them forever.
fn kill_if_hung(stream: UnixStream) {
    let find = || {
        stream.set_nonblocking(true).ok()?;
        let peer = tokio::net::UnixStream::from_std(stream).ok()?.peer_cred();
        let pid = Pid::from_raw(peer.ok()?.pid()?)?;
        (pid != getpid()).then_some(OsProcess(pid))
    };
    let Some(process) = find().filter(|process| !process.is_busy()) else {
        return;
    };
    tracing::error!("the previous forwarder hangs: killing it");
    process.kill();
    let deadline = Instant::now() + PATIENCE;
    while !process.has_exited() && Instant::now() < deadline {
        std::thread::sleep(PATIENCE / 500);
    }
}

fn receive_all(stream: &UnixStream) -> io::Result<Sockets> {
    stream.set_read_timeout(Some(PATIENCE))?;
    let mut sockets = Sockets::default();
    loop {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut byte = [0];
        let flags = RecvFlags::CMSG_CLOEXEC;
        let received = recvmsg(stream, &mut [IoSliceMut::new(&mut byte)], &mut control, flags)?;
        match (received.bytes, byte) {
            (1, [PEERS | PUBLISHED | DATAGRAMS]) => {}
            (1, [END]) => return Ok(sockets),
            _ => return Err(ErrorKind::UnexpectedEof.into()),
        }
        for message in control.drain() {
            let RecvAncillaryMessage::ScmRights(files) = message else {
                continue;
            };
            for socket in files {
                match byte {
                    [PEERS] => sockets.peers = Some(TcpListener::from(socket)),
                    [DATAGRAMS] => sockets.published.push(Bound::of(Protocol::Udp, socket)),
                    _ => sockets.published.push(Bound::of(Protocol::Tcp, socket)),
                }
            }
        }
    }
}

/// Sends listening sockets to a successor.
pub(crate) fn hand_over(stream: &UnixStream, sockets: &Sockets) -> io::Result<()> {
    stream.set_write_timeout(Some(PATIENCE))?;
    let peers = sockets.peers.iter().map(|it| (PEERS, it.as_fd()));
    let published = sockets.published.iter().map(|it| match it {
        Bound::Tcp(_) => (PUBLISHED, it.as_fd()),
        Bound::Udp(_) => (DATAGRAMS, it.as_fd()),
    });
    for (kind, socket) in peers.chain(published) {
        let files = [socket];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&files));
        let kind = [kind];
        sendmsg(stream, &[IoSlice::new(&kind)], &mut control, SendFlags::NOSIGNAL)?;
    }
    let mut stream = stream;
    stream.write_all(&[END])
}

/// Calls `then` with a short path of a socket: paths of sockets are limited to 107 bytes.
fn in_directory<T>(
    directory: &Path,
    name: &str,
    then: impl FnOnce(&Path) -> io::Result<T>,
) -> io::Result<T> {
    let directory = File::open(directory)?;
    let short = format!("/proc/self/fd/{}/{name}", directory.as_raw_fd());
    then(Path::new(&short))
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;
    use std::thread;

    use super::*;

    #[test]
    fn successor_accepts_the_connections_that_were_waiting() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("x".repeat(120));
        make_directory(&directory).unwrap();
        make_directory(&directory).unwrap();
        assert!(take_over(&directory).is_none());
        let door = await_successor(&directory).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let _waiting = TcpStream::connect(address).unwrap();
        let successor = thread::spawn(move || take_over(&directory).unwrap().1);
        let stream = loop {
            if let Ok((stream, _)) = door.accept() {
                break stream;
            }
            thread::yield_now();
        };
        let sockets = Sockets { peers: None, published: vec![Bound::Tcp(listener)] };
        hand_over(&stream, &sockets).unwrap();
        let taken = successor.join().unwrap();
        assert!(taken.peers.is_none());
        let Bound::Tcp(listener) = &taken.published[0] else {
            panic!("{taken:?}");
        };
        assert_eq!(listener.local_addr().unwrap(), address);
        listener.accept().unwrap();
    }
}
