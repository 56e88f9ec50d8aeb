//! Sockets that are bound to a port of this machine.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use networks::{SocketKind, SocketServer};
use rustix::io::ioctl_fionbio;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, listen, socket_with, sockopt};
use serde::{Deserialize, Serialize};

use crate::socket_options;

/// Maximum number of connections that wait to be accepted.
const BACKLOG: i32 = 4096;

/// Protocol of a port. Encoded differently than [`networks::Protocol`]: an agent that was started before an upgrade may
/// start the forwarder of the new version.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[expect(missing_docs, reason = "self-explanatory")]
pub enum Protocol {
    #[default]
    Tcp,
    Udp,
}

impl From<Protocol> for networks::Protocol {
    fn from(protocol: Protocol) -> networks::Protocol {
        match protocol {
            Protocol::Tcp => networks::Protocol::Tcp,
            Protocol::Udp => networks::Protocol::Udp,
        }
    }
}

/// A socket that receives connections or datagrams.
#[derive(Debug)]
pub(crate) enum Bound {
    Tcp(TcpListener),
    Udp(UdpSocket),
}

impl Bound {
    /// Listens in the network of a container.
    pub(crate) fn open_within(
        network: &SocketServer,
        protocol: Protocol,
        address: SocketAddr,
    ) -> io::Result<Bound> {
        let socket = network.socket(match protocol {
            Protocol::Tcp => SocketKind::Tcp,
            Protocol::Udp => SocketKind::Udp,
        })?;
        ioctl_fionbio(&socket, true)?;
        if protocol == Protocol::Tcp {
            sockopt::set_socket_reuseaddr(&socket, true)?; // for the same reason as in `open`
        }
        bind(&socket, &address)?;
        if protocol == Protocol::Tcp {
            listen(&socket, BACKLOG)?;
        }
        Ok(Bound::of(protocol, socket))
    }

    /// Returns the socket at which connections or datagrams of a container to services arrive.
    pub(crate) fn services_of(network: &SocketServer, protocol: Protocol) -> io::Result<Bound> {
        let socket = network.socket(match protocol {
            Protocol::Tcp => SocketKind::Services,
            Protocol::Udp => SocketKind::ServiceDatagrams,
        })?;
        ioctl_fionbio(&socket, true)?;
        Ok(Bound::of(protocol, socket))
    }

    /// Binds a socket to an address. IPv6 addresses do not include those of IPv4.
    pub(crate) fn open(protocol: Protocol, address: SocketAddr) -> io::Result<Bound> {
        Bound::bind(protocol, address, false)
    }

    /// Binds a socket to a port that `others`, sockets of this process, use at other addresses. One of these can be the
    /// unspecified address, such as 0.0.0.0: the kernel prefers the socket with the exact address.
    pub(crate) fn open_beside(
        others: &[&Bound],
        protocol: Protocol,
        address: SocketAddr,
    ) -> io::Result<Bound> {
        // Only while the socket is bound. Otherwise other programs of this user could share the port.
        let share = |shares| {
            let mut others = others.iter();
            others.try_for_each(|it| sockopt::set_socket_reuseport(it, shares))
        };
        share(true)?;
        let opened = Bound::bind(protocol, address, true);
        share(false)?;
        opened
    }

    fn bind(protocol: Protocol, address: SocketAddr, shares: bool) -> io::Result<Bound> {
        let family = match address {
            SocketAddr::V4(_) => AddressFamily::INET,
            SocketAddr::V6(_) => AddressFamily::INET6,
        };
        let kind = match protocol {
            Protocol::Tcp => SocketType::STREAM,
            Protocol::Udp => SocketType::DGRAM,
        };
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = socket_with(family, kind, flags, None)?;
        if address.is_ipv6() {
            sockopt::set_ipv6_v6only(&socket, true)?;
        }
        if protocol == Protocol::Tcp {
            // Otherwise the closed connections of an earlier server would prevent it for a minute.
            sockopt::set_socket_reuseaddr(&socket, true)?;
        }
        if shares {
            sockopt::set_socket_reuseport(&socket, true)?;
        }
        bind(&socket, &address)?;
        if protocol == Protocol::Tcp {
            listen(&socket, BACKLOG)?;
        }
        if shares {
            sockopt::set_socket_reuseport(&socket, false)?;
        }
        Ok(Bound::of(protocol, socket))
    }

    /// Wraps a socket that is already bound, and sets the options that its connections inherit.
    pub(crate) fn of(protocol: Protocol, socket: OwnedFd) -> Bound {
        match protocol {
            Protocol::Tcp => {
                socket_options::set(&socket);
                Bound::Tcp(socket.into())
            }
            Protocol::Udp => Bound::Udp(socket.into()),
        }
    }

    pub(crate) fn protocol(&self) -> Protocol {
        match self {
            Bound::Tcp(_) => Protocol::Tcp,
            Bound::Udp(_) => Protocol::Udp,
        }
    }

    pub(crate) fn address(&self) -> io::Result<SocketAddr> {
        match self {
            Bound::Tcp(socket) => socket.local_addr(),
            Bound::Udp(socket) => socket.local_addr(),
        }
    }

    pub(crate) fn try_clone(&self) -> io::Result<Bound> {
        Ok(Bound::of(self.protocol(), self.as_fd().try_clone_to_owned()?))
    }
}

impl AsFd for Bound {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Bound::Tcp(socket) => socket.as_fd(),
            Bound::Udp(socket) => socket.as_fd(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocols_are_encoded_as_in_earlier_versions() {
        let encoded = rmp_serde::to_vec_named(&[Protocol::Tcp, Protocol::Udp]).unwrap();
        assert_eq!(encoded, b"\x92\xa3Tcp\xa3Udp");
    }
}
