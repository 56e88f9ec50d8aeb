//! Sockets in the network of a container, for programs outside of it.
//!
//! The *socket server* of a container creates them: for the forwarder, which leads connections to the container, and
//! for health checks. A socket keeps the network in which it was created. If the container belongs to an ordinary user,
//! the server is a process, because only processes in its user namespace can create sockets there. Otherwise it is a
//! thread.
//!
//! Sockets for the forwarder can have the address of a client, which the network does not have. Their packets are
//! marked, and a routing rule delivers the answers to them. The network of the machine does not need to know that.

use std::convert::Infallible;
use std::fs::{self, DirBuilder, File};
use std::io::{
    self, BufRead as _, BufReader, ErrorKind, IoSlice, IoSliceMut, Read as _, Write as _,
};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use nix::sys::signal::SigSet;
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::{IpTransparent, Mark};
use rustix::net::sockopt::{Timeout, set_socket_passcred, set_socket_timeout};
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, Shutdown, SocketFlags, SocketType, connect, recvmsg, send,
    sendmsg, shutdown, socket_with,
};
use serde::{Deserialize, Serialize};

use crate::entries::{Entries, Entry};
use crate::netlink::Netlink;
use crate::{ConnectionTable, Network, Resolver, ServiceRange, Subnet, nft_path, pasta};

/// Maximum time for a socket server to answer. It answers when the network of its container is connected.
const ANSWER: Duration = Duration::from_secs(5);
/// Maximum time for a client to send its request.
const REQUEST: Duration = Duration::from_secs(1);
/// First character of the answer to a container whose network is ready. A warning can follow.
const READY: char = '+';
/// First character of the answer if that has failed. The reason follows.
const FAILED: char = '-';
/// Last character of an answer.
const END: char = '\0';

/// Warning for an instance of a service in a network without rules.
const WITHOUT_RULES: &str = "other services are only reached at their listed ports, and not at a port on which this \
                             container listens itself: install the package nftables on the agent";

/// Mark of packets that belong to a [`SocketKind::Client`].
pub(crate) const CLIENTS: u32 = 0x7e901;
/// Number of the routing table for their answers.
const CLIENTS_TABLE: u8 = 79;
/// Settings of a network: whether answers have the mark of the connection, also if no program accepts it.
const MARK_ANSWERS: [&str; 2] =
    ["/proc/sys/net/ipv4/tcp_fwmark_accept", "/proc/sys/net/ipv4/fwmark_reflect"];
/// Pause of a server without free file descriptors.
const FULL_PAUSE: Duration = Duration::from_millis(100);

/// The server that creates sockets in the network of a container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SocketServer {
    /// Unix socket, in a directory to which only its user has access.
    path: PathBuf,
}

/// What a container with a [`SocketServer`] can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Only its own programs.
    Itself,
    /// Other machines and services.
    Others,
    /// Also programs that listen on the loopback interface of its machine.
    OthersAndMachine,
}

/// Type of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum SocketKind {
    /// TCP over IPv4.
    Tcp = b'4',
    /// TCP over IPv6.
    TcpV6 = b'6',
    /// TCP over IPv4, with any address: that of the client of a connection. Missing if the kernel does not support it.
    Client = b'c',
    /// UDP over IPv4.
    Udp = b'u',
    /// UDP over IPv4, with any address: that of the sender of a datagram. Missing if answers would not reach it.
    ClientDatagrams = b'C',
    /// The socket at which DNS queries of the container arrive over TCP. It listens already. Missing without a
    /// [`Resolver`].
    Names = b'n',
    /// The socket at which they arrive over UDP. It is bound already.
    NameDatagrams = b'N',
    /// The socket at which connections of the container to services arrive: see [`ServiceRange::entry`]. It listens
    /// already. Missing without `nft`.
    Services = b's',
    /// The socket at which datagrams of the container to services arrive. It is bound already. Missing without `nft`.
    ServiceDatagrams = b'd',
    /// The netlink socket of a [`ConnectionTable`].
    ConnectionTable = b't',
}

impl SocketKind {
    fn of(byte: u8) -> Option<SocketKind> {
        let all = [
            SocketKind::Tcp,
            SocketKind::TcpV6,
            SocketKind::Client,
            SocketKind::Udp,
            SocketKind::ClientDatagrams,
            SocketKind::Names,
            SocketKind::NameDatagrams,
            SocketKind::Services,
            SocketKind::ServiceDatagrams,
            SocketKind::ConnectionTable,
        ];
        all.into_iter().find(|kind| *kind as u8 == byte)
    }

    fn open(self, offer: &Offer) -> io::Result<OwnedFd> {
        let Entries { services, names, returns_datagrams } = &offer.entries;
        let connections = |entry: &Option<Entry>| -> io::Result<OwnedFd> {
            entry.as_ref().ok_or(ErrorKind::NotFound)?.connections.as_fd().try_clone_to_owned()
        };
        let datagrams = |entry: &Option<Entry>| -> io::Result<OwnedFd> {
            entry.as_ref().ok_or(ErrorKind::NotFound)?.datagrams.as_fd().try_clone_to_owned()
        };
        let (family, kind) = match self {
            SocketKind::Tcp => (AddressFamily::INET, SocketType::STREAM),
            SocketKind::TcpV6 => (AddressFamily::INET6, SocketType::STREAM),
            SocketKind::Udp => (AddressFamily::INET, SocketType::DGRAM),
            SocketKind::Client if offer.has_clients => (AddressFamily::INET, SocketType::STREAM),
            SocketKind::ClientDatagrams if offer.has_clients && *returns_datagrams => {
                (AddressFamily::INET, SocketType::DGRAM)
            }
            SocketKind::Client | SocketKind::ClientDatagrams => {
                return Err(ErrorKind::Unsupported.into());
            }
            SocketKind::Services => return connections(services),
            SocketKind::ServiceDatagrams => return datagrams(services),
            SocketKind::Names => return connections(names),
            SocketKind::NameDatagrams => return datagrams(names),
            SocketKind::ConnectionTable => return ConnectionTable::socket(),
        };
        let socket = socket_with(family, kind, SocketFlags::CLOEXEC, None)?;
        if matches!(self, SocketKind::Client | SocketKind::ClientDatagrams) {
            setsockopt(&socket, IpTransparent, &true)?;
            setsockopt(&socket, Mark, &CLIENTS)?;
        }
        Ok(socket)
    }
}

/// What a socket server can create besides ordinary sockets.
#[derive(Debug)]
struct Offer {
    entries: Entries,
    /// Whether [`SocketKind::Client`] works.
    has_clients: bool,
}

impl Offer {
    /// Prepares the network of the calling thread.
    fn new(entries: Entries) -> Offer {
        let prepare = || {
            for setting in MARK_ANSWERS {
                fs::write(setting, "1")?;
            }
            Netlink::open()?.deliver_marked(CLIENTS, CLIENTS_TABLE)?;
            io::Result::Ok(())
        };
        Offer { entries, has_clients: prepare().is_ok() }
    }

    /// Answers requests for sockets until the listener is shut down.
    fn serve(&self, listener: &UnixListener) {
        loop {
            match listener.accept() {
                Ok((stream, _)) => drop(send_socket(&stream, self)), // fails if the client has disconnected
                Err(error) if error.kind() == ErrorKind::InvalidInput => return,
                Err(_) => thread::sleep(FULL_PAUSE),
            }
        }
    }
}

/// The socket server of a container that belongs to root. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct ServerThread(UnixListener);

impl Drop for ServerThread {
    fn drop(&mut self) {
        let _ = shutdown(&self.0, Shutdown::Both); // `accept` then fails
    }
}

impl SocketServer {
    /// Returns the server with this Unix socket, which does not have to exist yet.
    pub fn at(path: PathBuf) -> SocketServer {
        SocketServer { path }
    }

    /// Creates a socket in the network of the container.
    ///
    /// # Errors
    /// The container has ended or is still starting. [`ErrorKind::UnexpectedEof`]: it has no such socket.
    pub fn socket(&self, kind: SocketKind) -> io::Result<OwnedFd> {
        let mut stream = with_short(&self.path, |path| UnixStream::connect(path))?;
        stream.set_read_timeout(Some(ANSWER))?;
        stream.write_all(&[kind as u8])?;
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let (mut byte, flags) = ([0], RecvFlags::CMSG_CLOEXEC);
        recvmsg(&stream, &mut [IoSliceMut::new(&mut byte)], &mut control, flags)?;
        let files = control.drain().filter_map(|message| match message {
            RecvAncillaryMessage::ScmRights(files) => Some(files),
            _ => None,
        });
        let mut files = files.flatten();
        files.next().ok_or_else(|| ErrorKind::UnexpectedEof.into())
    }

    /// Connects to an address in the network of the container.
    ///
    /// # Errors
    /// As for [`SocketServer::socket`], or no program accepts the connection within `longest`.
    pub fn connect(&self, to: SocketAddr, longest: Duration) -> io::Result<TcpStream> {
        let socket = self.socket(match to {
            SocketAddr::V4(_) => SocketKind::Tcp,
            SocketAddr::V6(_) => SocketKind::TcpV6,
        })?;
        set_socket_timeout(&socket, Timeout::Send, Some(longest))?; // also limits the time to connect
        connect(&socket, &to)?;
        set_socket_timeout(&socket, Timeout::Send, None)?;
        Ok(TcpStream::from(socket))
    }

    /// Starts a thread that creates sockets in a network. Only for root.
    ///
    /// # Errors
    /// The Unix socket or the thread cannot be created.
    pub(crate) fn start(&self, network: OwnedFd, entries: Entries) -> io::Result<ServerThread> {
        let listener = self.listen()?;
        let server = ServerThread(listener.try_clone()?);
        let thread = thread::Builder::new().name("sockets".to_owned());
        thread.spawn(move || {
            // Signals are for the process, whose main thread handles them.
            let _ = SigSet::all().thread_block();
            if setns(network, CloneFlags::CLONE_NEWNET).is_ok() {
                Offer::new(entries).serve(&listener);
            }
        })?;
        Ok(server)
    }

    /// Deletes the Unix socket of an ended container.
    pub fn remove(&self) {
        let _ = fs::remove_file(&self.path); // missing if the container has not started
    }

    /// Connects the network of a container, and creates sockets there until the calling process ends, which must have a
    /// single thread. `link` leads to the first process of the container, which gets the result: see [`ServerLink`].
    ///
    /// # Errors
    /// The container has ended, or the Unix socket cannot be created.
    pub fn serve(
        &self,
        link: &UnixStream,
        network: &Network,
        reach: Reach,
    ) -> io::Result<Infallible> {
        let prepared = self.prepare(link, network, reach);
        let answer = match &prepared {
            Ok((.., warning)) => format!("{READY}{warning}{END}"),
            Err(error) => format!("{FAILED}{error}{END}"),
        };
        let mut link = link;
        link.write_all(answer.as_bytes())?;
        let (listener, entries, _) = prepared?;
        Offer::new(entries).serve(&listener);
        Err(ErrorKind::UnexpectedEof.into())
    }

    /// Moves the calling process to the network of the container, once that exists. Returns a warning if it is not
    /// connected to other machines or to services.
    fn prepare(
        &self,
        link: &UnixStream,
        of_container: &Network,
        reach: Reach,
    ) -> io::Result<(UnixListener, Entries, String)> {
        let forwards_names = of_container.has_name_server(pasta::NAME_SERVER);
        let listener = self.listen()?;
        let pid = sender(link)?;
        let own = ["user", "net"].map(|kind| File::open(format!("/proc/{pid}/ns/{kind}")));
        let [user, network] = own;
        let (user, network) = (user?, network?);
        let connected = match reach {
            Reach::Itself => None,
            Reach::Others => Some(pasta::connect(pid, false, forwards_names)),
            Reach::OthersAndMachine => Some(pasta::connect(pid, true, forwards_names)),
        };
        setns(user, CloneFlags::CLONE_NEWUSER)?; // only possible with a single thread
        setns(network, CloneFlags::CLONE_NEWNET)?;
        let mut warnings = Vec::new();
        let outward = match connected {
            None => return Ok((listener, Entries::default(), String::new())),
            Some(Ok(mut errors)) => {
                thread::spawn(move || io::copy(&mut errors, &mut io::sink()));
                Some(pasta::ADDRESS)
            }
            Some(Err(why)) => {
                // The address under which published ports lead to the container.
                Netlink::open()?.set_address(
                    "lo",
                    pasta::ADDRESS,
                    Subnet::of(pasta::ADDRESS, 32),
                )?;
                warnings.push(format!(
                    "no connections to other machines from a network of its own: {why}"
                ));
                None
            }
        };
        let entries = match &of_container.resolver {
            Some(resolver) => Entries::open(resolver, outward).or_else(|why| {
                if resolver.nft.is_some() {
                    warnings.push(format!("no connections to services: {why}"));
                } else if resolver.own.is_some() {
                    warnings.push(WITHOUT_RULES.to_owned());
                }
                Entries::without_rules().map_err(io::Error::other)
            })?,
            None => {
                let services = ServiceRange::OF_CONTAINER;
                let resolver =
                    Resolver { services, own: None, upstream: Vec::new(), nft: nft_path() };
                Entries { names: None, ..Entries::open(&resolver, outward).unwrap_or_default() }
            }
        };
        Ok((listener, entries, warnings.join("; ")))
    }

    fn listen(&self) -> io::Result<UnixListener> {
        if let Some(directory) = self.path.parent() {
            let mut builder = DirBuilder::new();
            builder.recursive(true).mode(0o700).create(directory)?;
        }
        self.remove(); // of an earlier attempt
        with_short(&self.path, |path| UnixListener::bind(path))
    }
}

/// Connection between the first process of a container and its socket server.
#[derive(Debug)]
pub struct ServerLink(UnixStream);

impl ServerLink {
    /// Creates a connection. Returns the end of the container, and that for [`SocketServer::serve`].
    ///
    /// # Errors
    /// There are no free file descriptors.
    pub fn new() -> io::Result<(ServerLink, UnixStream)> {
        let (own, server) = UnixStream::pair()?;
        set_socket_passcred(&server, true)?; // the kernel adds the process id of the sender
        Ok((ServerLink(own), server))
    }

    /// Reports that the calling process has a new network, and waits until that is connected. Returns a warning if it
    /// only has the loopback interface.
    ///
    /// # Errors
    /// The socket server has failed. The text contains the reason.
    pub fn await_network(self) -> Result<Option<String>, String> {
        let _ = send(&self.0, &[0], SendFlags::NOSIGNAL); // fails if the answer contains the reason
        let answer = BufReader::new(self.0).split(END as u8).next();
        let answer = answer.transpose().ok().flatten().unwrap_or_default();
        let answer = String::from_utf8_lossy(&answer);
        match answer.strip_prefix(READY) {
            Some("") => Ok(None),
            Some(warning) => Ok(Some(warning.to_owned())),
            None => Err(format!(
                "could not create the network of the container: {}",
                answer.trim_start_matches(FAILED)
            )),
        }
    }
}

/// Waits for the first process of the container, and returns its id.
fn sender(link: &UnixStream) -> io::Result<i32> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmCredentials(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    let flags = RecvFlags::empty();
    recvmsg(link, &mut [IoSliceMut::new(&mut byte)], &mut control, flags)?;
    let mut pids = control.drain().filter_map(|message| match message {
        RecvAncillaryMessage::ScmCredentials(sender) => Some(sender.pid.as_raw_nonzero().get()),
        _ => None,
    });
    pids.next().ok_or_else(|| ErrorKind::UnexpectedEof.into())
}

/// Sends a socket of the requested type.
fn send_socket(mut stream: &UnixStream, offer: &Offer) -> io::Result<()> {
    stream.set_read_timeout(Some(REQUEST))?;
    let mut byte = [0];
    stream.read_exact(&mut byte)?;
    let kind = SocketKind::of(byte[0]).ok_or(ErrorKind::InvalidData)?;
    let socket = kind.open(offer)?;
    let files = [socket.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&files));
    sendmsg(stream, &[IoSlice::new(&byte)], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Calls `then` with a short path of the same file: paths of Unix sockets are limited to 107 bytes.
fn with_short<T>(path: &Path, then: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let directory = File::open(path.parent().unwrap_or(Path::new(".")))?;
    let name = path.file_name().unwrap_or_default();
    then(&Path::new("/proc/self/fd").join(directory.as_raw_fd().to_string()).join(name))
}
