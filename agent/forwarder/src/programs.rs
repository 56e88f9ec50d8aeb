//! Connections to programs on this machine, also to those in containers with a network of their own.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;

use networks::{SocketKind, SocketServer};
use serde::{Deserialize, Serialize};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::peers::{CONNECT, dial};
use crate::socket_options;

/// A program on this machine.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Program {
    /// Its addresses, in the order in which they are tried.
    pub addresses: Vec<SocketAddr>,
    /// The container whose network has these addresses, if only sockets of that network reach them. `None`: the machine
    /// reaches them.
    #[serde(default)]
    pub network: Option<SocketServer>,
    /// Creates sockets with the addresses of clients, so that the program knows these. `None`: it sees an address of
    /// its machine.
    #[serde(default)]
    pub clients: Option<SocketServer>,
    /// Address of its service, which only sockets of `clients` reach. It is tried last, with the port of the others.
    #[serde(default)]
    pub own: Option<Ipv4Addr>,
    /// Whether connections begin with a header of the PROXY protocol.
    #[serde(default)]
    pub proxy: bool,
}

impl Program {
    /// Returns the program with another port.
    pub(crate) fn at_port(&self, port: u16) -> Program {
        let mut program = self.clone();
        program.addresses.iter_mut().for_each(|it| it.set_port(port));
        program
    }

    /// Returns its addresses in order, each with the server whose sockets reach it. `None`: those of the machine do.
    fn places(&self) -> Vec<(SocketAddr, Option<&SocketServer>)> {
        let usual = self.addresses.iter().map(|address| (*address, self.network.as_ref()));
        let own = || {
            let address = SocketAddr::from((self.own?, self.addresses.first()?.port()));
            Some((address, Some(self.clients.as_ref()?)))
        };
        usual.chain(own()).collect()
    }

    /// Creates a socket that can have the address of a client, and returns it with this address. `None`: the program
    /// sees another one.
    async fn socket_of(&self, client: SocketAddr, kind: SocketKind) -> Option<(OwnedFd, Ipv4Addr)> {
        match client.ip().to_canonical() {
            // Programs often trust loopback addresses, so clients outside of the container do not get one.
            IpAddr::V4(ip) if !ip.is_loopback() => {
                Some((open(self.clients.as_ref()?, kind).await.ok()?, ip))
            }
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        }
    }

    /// Connects to the first address that accepts the connection.
    pub(crate) async fn connect(&self, client: SocketAddr) -> io::Result<TcpStream> {
        let mut last = ErrorKind::AddrNotAvailable.into();
        for (address, network) in self.places() {
            if let Some((socket, ip)) = self.socket_of(client, SocketKind::Client).await {
                match dial_as(socket, ip, address).await {
                    Ok(stream) => return Ok(stream),
                    // Not tried again from the machine: a program that starts to listen now would see its address.
                    Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                        last = error;
                        continue;
                    }
                    Err(_) => {}
                }
            }
            let connected = match network {
                None => dial(address).await,
                Some(network) => dial_within(network, address).await,
            };
            match connected {
                Ok(stream) => return Ok(stream),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Sends the first datagram of a client to the first address that does not refuse it, and returns the socket for
    /// further ones. Within a machine, the kernel reports a refusal at once.
    pub(crate) async fn send_first(
        &self,
        client: SocketAddr,
        data: &[u8],
    ) -> io::Result<UdpSocket> {
        let mut last = ErrorKind::AddrNotAvailable.into();
        for (address, network) in self.places() {
            let socket = match (self.socket_of(client, SocketKind::ClientDatagrams).await, network)
            {
                (Some((socket, ip)), _) => {
                    rustix::net::bind(&socket, &SocketAddr::from((ip, 0)))?;
                    std::net::UdpSocket::from(socket)
                }
                (None, Some(network)) => open(network, SocketKind::Udp).await?.into(),
                (None, None) => std::net::UdpSocket::bind(match address {
                    SocketAddr::V4(_) => (IpAddr::from([0; 4]), 0),
                    SocketAddr::V6(_) => (IpAddr::from([0; 16]), 0),
                })?,
            };
            socket.set_nonblocking(true)?;
            socket.connect(address)?;
            socket.send(data)?;
            match socket.take_error()? {
                None => return UdpSocket::from_std(socket),
                Some(error) => last = error,
            }
        }
        Err(last)
    }
}

async fn dial_within(network: &SocketServer, to: SocketAddr) -> io::Result<TcpStream> {
    let kind = match to {
        SocketAddr::V4(_) => SocketKind::Tcp,
        SocketAddr::V6(_) => SocketKind::TcpV6,
    };
    let socket = std::net::TcpStream::from(open(network, kind).await?);
    socket.set_nonblocking(true)?;
    let connecting = TcpSocket::from_std_stream(socket).connect(to);
    let stream = timeout(CONNECT, connecting).await??;
    socket_options::set_outgoing(&stream, to);
    Ok(stream)
}

/// Connects to a program with the address of its client.
async fn dial_as(socket: OwnedFd, client: Ipv4Addr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = std::net::TcpStream::from(socket);
    socket.set_nonblocking(true)?;
    let socket = TcpSocket::from_std_stream(socket);
    socket.bind(SocketAddr::new(client.into(), 0))?;
    let stream = timeout(CONNECT, socket.connect(to)).await??;
    socket_options::set_outgoing(&stream, to);
    Ok(stream)
}

/// Creates a socket in the network of a container.
async fn open(network: &SocketServer, kind: SocketKind) -> io::Result<OwnedFd> {
    let network = network.clone();
    let opened = spawn_blocking(move || network.socket(kind)).await;
    opened.map_err(io::Error::other)?
}
