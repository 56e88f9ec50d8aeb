//! Published ports: ports of the machine that lead to a container.

use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::str::FromStr;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::socket::sockopt::ReuseAddr;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, SockaddrIn, bind, setsockopt, socket};
use serde::{Deserialize, Serialize};

use crate::holder::{Holder, holder_of};

/// Maximum time to wait for a port that may become free. The forwarder opens the ports of services until the first
/// container is connected to the bridge, and needs a moment to close them.
const CLOSING: Duration = Duration::from_millis(500);
/// Pause before a port is tried again.
const PAUSE: Duration = Duration::from_millis(10);

/// Protocol of a port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[expect(missing_docs, reason = "self-explanatory")]
pub enum Protocol {
    #[default]
    Tcp,
    Udp,
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
        })
    }
}

impl FromStr for Protocol {
    type Err = String;

    fn from_str(text: &str) -> Result<Protocol, String> {
        match text.to_ascii_lowercase().as_str() {
            "tcp" => Ok(Protocol::Tcp),
            "udp" => Ok(Protocol::Udp),
            _ => Err(format!("unknown protocol {text:?}: expected tcp or udp")),
        }
    }
}

/// A port of the machine that leads to a port of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedPort {
    /// Address of the machine. `None`: all of its addresses.
    #[serde(default)]
    pub host_ip: Option<Ipv4Addr>,
    /// Port of the machine.
    pub host_port: u16,
    /// Port of the container.
    pub container_port: u16,
    /// Protocol.
    pub protocol: Protocol,
}

impl PublishedPort {
    /// Returns whether both use the same port of the machine.
    pub fn conflicts_with(&self, other: &PublishedPort) -> bool {
        let same_ip = match (self.host_ip, other.host_ip) {
            (Some(one), Some(other)) => one == other,
            (None, _) | (_, None) => true,
        };
        same_ip && (self.host_port, self.protocol) == (other.host_port, other.protocol)
    }

    /// Returns whether a program listens on the port of the machine. The forwarder does not count, because it may close
    /// the port.
    pub fn has_listener(&self) -> bool {
        let ip = self.host_ip.unwrap_or(Ipv4Addr::UNSPECIFIED);
        !is_closing(holder_of(self.protocol, ip.into(), self.host_port).as_ref())
    }

    /// Occupies the port on the machine, so that no other program can use it. It is free again when
    /// the socket is closed.
    pub(crate) fn reserve(&self) -> Result<OwnedFd, String> {
        let address =
            SocketAddrV4::new(self.host_ip.unwrap_or(Ipv4Addr::UNSPECIFIED), self.host_port);
        let reserve = || match self.protocol {
            Protocol::Tcp => reserve_tcp(address),
            Protocol::Udp => UdpSocket::bind(address).map(OwnedFd::from),
        };
        let holder = || holder_of(self.protocol, (*address.ip()).into(), self.host_port);
        when_free(reserve, holder).map_err(|(error, holder)| self.explain(&error, holder.as_ref()))
    }

    fn explain(&self, error: &io::Error, holder: Option<&Holder>) -> String {
        let PublishedPort { host_port, protocol, .. } = self;
        match (error.kind(), self.host_ip) {
            (io::ErrorKind::AddrInUse, _) => {
                let who = match holder.and_then(Holder::program) {
                    Some((name, pid)) => format!(" ({name}, process {pid})"),
                    None => String::new(),
                };
                format!(
                    "port {host_port}/{protocol} of this machine is used by another program{who}: \
                     publish another port"
                )
            }
            (io::ErrorKind::AddrNotAvailable, Some(ip)) => {
                format!("could not publish port {host_port}: this machine has no address {ip}")
            }
            _ => format!("could not publish port {host_port}/{protocol}: {error}"),
        }
    }
}

/// Repeats `reserve` while the port may soon be free.
fn when_free<T>(
    reserve: impl Fn() -> io::Result<T>,
    holder: impl FnOnce() -> Option<Holder>,
) -> Result<T, (io::Error, Option<Holder>)> {
    match reserve() {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
        other => return other.map_err(|error| (error, None)),
    }
    let until = Instant::now() + CLOSING;
    let holder = holder();
    loop {
        // At least once: the port may have been closed during the search for its holder, which is then unknown.
        match reserve() {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => return Err((error, holder)),
            Err(error) if !is_closing(holder.as_ref()) || Instant::now() >= until => {
                return Err((error, holder));
            }
            Err(_) => thread::sleep(PAUSE),
            Ok(reserved) => return Ok(reserved),
        }
    }
}

/// Returns whether a port may soon be free. `None`: no program listens on the port, but it is bound.
fn is_closing(holder: Option<&Holder>) -> bool {
    holder.is_none_or(Holder::is_forwarder)
}

/// Binds a TCP socket without listening, so that it accepts no connections. Closed connections of an ended server do
/// not prevent it.
fn reserve_tcp(address: SocketAddrV4) -> io::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC;
    let reserved = socket(AddressFamily::Inet, SockType::Stream, flags, None)?;
    setsockopt(&reserved, ReuseAddr, &true)?;
    bind(reserved.as_raw_fd(), &SockaddrIn::from(address))?;
    // Otherwise other servers could listen on the port.
    setsockopt(&reserved, ReuseAddr, &false)?;
    Ok(reserved)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::io::Read as _;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// Address of the servers in these tests. Other programs do not use it, and so do not take its free ports.
    const OWN: Ipv4Addr = Ipv4Addr::new(127, 80, 79, 82);

    fn port(host_ip: Option<Ipv4Addr>, host_port: u16) -> PublishedPort {
        PublishedPort { host_ip, host_port, container_port: 80, protocol: Protocol::Tcp }
    }

    #[test]
    fn ports_conflict_on_the_same_address_only() {
        let local = Some(Ipv4Addr::LOCALHOST);
        let other = Some(Ipv4Addr::new(127, 0, 0, 2));
        assert!(port(None, 1).conflicts_with(&port(local, 1)));
        assert!(port(local, 1).conflicts_with(&port(local, 1)));
        assert!(!port(local, 1).conflicts_with(&port(other, 1)));
        assert!(!port(None, 1).conflicts_with(&port(None, 2)));
        let udp = PublishedPort { protocol: Protocol::Udp, ..port(None, 1) };
        assert!(!port(None, 1).conflicts_with(&udp));
    }

    #[test]
    fn only_ports_of_a_forwarder_or_nobody_are_awaited() {
        let known = |line: &str| Holder::Known(7, line.split(' ').map(str::to_owned).collect());
        assert!(is_closing(None));
        assert!(is_closing(Some(&known("/usr/bin/tepui forwarder --cluster c"))));
        assert!(!is_closing(Some(&known("/usr/bin/postgres -p 5432"))));
        assert!(!is_closing(Some(&Holder::Unknown)));
    }

    #[test]
    fn port_that_closes_during_the_search_for_its_holder_is_free() {
        let is_closed = Cell::new(false);
        let reserve = || match is_closed.get() {
            true => Ok(()),
            false => Err(io::ErrorKind::AddrInUse.into()),
        };
        let (_, holder) = when_free(reserve, || Some(Holder::Unknown)).unwrap_err();
        assert_eq!(holder, Some(Holder::Unknown));
        let holder = || {
            is_closed.set(true);
            Some(Holder::Unknown)
        };
        when_free(reserve, holder).unwrap();
    }

    #[test]
    fn port_is_free_when_its_server_has_ended() {
        let server = TcpListener::bind((OWN, 0)).unwrap();
        let address = server.local_addr().unwrap();
        let mut client = TcpStream::connect(address).unwrap();
        // The kernel remembers the connection for a minute, because the server closes it first.
        drop(server.accept().unwrap());
        assert_eq!(client.read(&mut [0]).unwrap(), 0);
        drop((client, server));
        let port = port(Some(OWN), address.port());
        port.reserve().unwrap();
    }

    #[test]
    fn reserved_port_cannot_be_used_until_it_is_released() {
        let free = TcpListener::bind((OWN, 0)).unwrap();
        let number = free.local_addr().unwrap().port();
        let port = port(Some(OWN), number);
        let refused = port.reserve().unwrap_err();
        let me = format!("process {})", std::process::id());
        assert!(refused.contains("used by another program ("), "{refused}");
        assert!(refused.contains(&me), "{refused}");
        drop(free);
        let reserved = port.reserve().unwrap();
        assert!(TcpListener::bind((OWN, number)).is_err());
        drop(reserved);
        TcpListener::bind((OWN, number)).unwrap();
    }
}
