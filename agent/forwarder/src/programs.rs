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
    /// Creates sockets with the addresses of clients, so that the program knows these. `None`: it sees an address of its
    /// machine.
    #[serde(default)]
    pub clients: Option<SocketServer>,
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

    /// Connects to the first address that accepts the connection.
    pub(crate) async fn connect(&self, client: SocketAddr) -> io::Result<TcpStream> {
        let mut last = ErrorKind::AddrNotAvailable.into();
        for address in &self.addresses {
            // Programs often trust loopback addresses, so clients outside of the container do not get one.
            if let (Some(server), IpAddr::V4(ip)) = (&self.clients, client.ip().to_canonical())
                && !ip.is_loopback()
                && let Ok(socket) = open(server, SocketKind::Client).await
            {
                match dial_as(socket, ip, *address).await {
                    Ok(stream) => return Ok(stream),
                    // Not tried again from the machine: a program that starts to listen now would see its address.
                    Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                        last = error;
                        continue;
                    }
                    Err(_) => {}
                }
            }
            let connected = match &self.network {
                None => dial(*address).await,
                Some(network) => dial_within(network, *address).await,
            };
            match connected {
                Ok(stream) => return Ok(stream),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Creates a socket that exchanges datagrams with the first address.
    pub(crate) async fn exchange_datagrams(&self) -> io::Result<UdpSocket> {
        let address = self.addresses.first().ok_or(ErrorKind::AddrNotAvailable)?;
        let socket = match &self.network {
            Some(network) => std::net::UdpSocket::from(open(network, SocketKind::Udp).await?),
            None => {
                let any = match address.ip() {
                    IpAddr::V4(_) => IpAddr::from([0; 4]),
                    IpAddr::V6(_) => IpAddr::from([0; 16]),
                };
                std::net::UdpSocket::bind((any, 0))?
            }
        };
        socket.set_nonblocking(true)?;
        let socket = UdpSocket::from_std(socket)?;
        socket.connect(address).await?;
        Ok(socket)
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
