//! Reads the original destination of datagrams that a firewall rule has redirected. The kernel has a socket option for
//! that only for TCP, so this queries its table of connections through netlink.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::libc;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};

use crate::netlink::{ANSWER_BYTES_MAX, Attributes, HEADER_BYTES, request};
use crate::{SocketKind, SocketServer};

/// Type of a request for one connection: `IPCTNL_MSG_CT_GET` of the subsystem `NFNL_SUBSYS_CTNETLINK`.
const GET: u16 = (1 << 8) | 1;
/// Header of requests and answers, `struct nfgenmsg`: family, version and an unused id.
const IPV4: [u8; 4] = [libc::AF_INET as u8, 0, 0, 0];
/// Flag in the type of an attribute that contains others.
const NESTED: u16 = 1 << 15;

// Attributes, named as in `linux/netfilter/nfnetlink_conntrack.h`.
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_IP_V4_SRC: u16 = 1;
const CTA_IP_V4_DST: u16 = 2;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTO_SRC_PORT: u16 = 2;
const CTA_PROTO_DST_PORT: u16 = 3;

/// The connections that the kernel tracks in one network. Queries need root, or the user that owns the network.
#[derive(Debug)]
pub struct ConnectionTable(OwnedFd);

impl ConnectionTable {
    /// Opens the table of a container's network. `None`: that of the calling thread.
    ///
    /// # Errors
    /// The container has ended, or the kernel does not support netlink for netfilter.
    pub fn open(within: Option<&SocketServer>) -> io::Result<ConnectionTable> {
        let socket = match within {
            Some(server) => server.socket(SocketKind::ConnectionTable),
            None => ConnectionTable::socket(),
        };
        socket.map(ConnectionTable)
    }

    pub(crate) fn socket() -> io::Result<OwnedFd> {
        let (family, protocol) = (AddressFamily::Netlink, SockProtocol::NetlinkNetFilter);
        Ok(socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?)
    }

    /// Returns the address to which `client` has sent a datagram that arrived at `local`. The kernel gives each
    /// destination of a client another source port, so the answer is unique. Does not block.
    ///
    /// # Errors
    /// [`ErrorKind::NotFound`] if the entry has expired. Other errors if the kernel lacks `nf_conntrack_netlink`.
    pub fn original_destination(
        &mut self,
        client: SocketAddrV4,
        local: SocketAddrV4,
    ) -> io::Result<SocketAddrV4> {
        let reply = Attributes::default().nested(NESTED | CTA_TUPLE_REPLY, &tuple(local, client));
        let socket = self.0.as_raw_fd();
        // The kernel has queued its answer when `send` returns.
        send(socket, &request(GET, 0, &IPV4, &reply), MsgFlags::empty())?;
        let mut answer = [0; ANSWER_BYTES_MAX];
        let length = recv(socket, &mut answer, MsgFlags::MSG_DONTWAIT)?;
        parse(&answer[..length]).unwrap_or_else(|| Err(ErrorKind::InvalidData.into()))
    }
}

/// Describes one direction of an exchange of datagrams.
fn tuple(from: SocketAddrV4, to: SocketAddrV4) -> Attributes {
    let addresses = Attributes::default()
        .bytes(CTA_IP_V4_SRC, &from.ip().octets())
        .bytes(CTA_IP_V4_DST, &to.ip().octets());
    let ports = Attributes::default()
        .bytes(CTA_PROTO_NUM, &[libc::IPPROTO_UDP as u8])
        .bytes(CTA_PROTO_SRC_PORT, &from.port().to_be_bytes())
        .bytes(CTA_PROTO_DST_PORT, &to.port().to_be_bytes());
    Attributes::default()
        .nested(NESTED | CTA_TUPLE_IP, &addresses)
        .nested(NESTED | CTA_TUPLE_PROTO, &ports)
}

/// Returns the original destination in an answer, or the error of the kernel. `None`: the answer is malformed.
fn parse(answer: &[u8]) -> Option<io::Result<SocketAddrV4>> {
    let (header, body) = answer.split_first_chunk::<HEADER_BYTES>()?;
    if i32::from(u16::from_ne_bytes([header[4], header[5]])) == libc::NLMSG_ERROR {
        let number = i32::from_ne_bytes(*body.first_chunk()?);
        return Some(Err(io::Error::from_raw_os_error(-number)));
    }
    let original = attribute(body.get(IPV4.len()..)?, CTA_TUPLE_ORIG)?;
    let ip = attribute(attribute(original, CTA_TUPLE_IP)?, CTA_IP_V4_DST)?;
    let port = attribute(attribute(original, CTA_TUPLE_PROTO)?, CTA_PROTO_DST_PORT)?;
    let ip = Ipv4Addr::from(*ip.first_chunk::<4>()?);
    Some(Ok(SocketAddrV4::new(ip, u16::from_be_bytes(*port.first_chunk()?))))
}

/// Returns the value of the first attribute of a type.
fn attribute(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    loop {
        let [a, b, c, d] = *attributes.first_chunk::<4>()?;
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let value = attributes.get(4..length)?;
        if u16::from_ne_bytes([c, d]) & !NESTED == kind {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

#[cfg(test)]
mod tests {
    use std::net::{SocketAddr, UdpSocket};
    use std::time::Duration;

    use super::*;
    use crate::ServiceRange;
    use crate::entries::tests::in_container;

    #[test]
    fn datagrams_of_one_socket_keep_their_destinations() {
        in_container(|entries| {
            let (range, entry) = (ServiceRange::OF_CONTAINER, entries.services.unwrap().datagrams);
            let client = UdpSocket::bind("0.0.0.0:0").unwrap();
            let patience = Some(Duration::from_secs(30));
            entry.set_read_timeout(patience).unwrap();
            client.set_read_timeout(patience).unwrap();
            let mut table = ConnectionTable::open(None).unwrap();
            for (service, port) in [(1, 8125), (300, 8125), (1, 53), (1, 8125)] {
                let to = SocketAddrV4::new(ServiceRange::ON_BRIDGE.address(service), port);
                client.send_to(b"?", to).unwrap();
                let (_, SocketAddr::V4(from)) = entry.recv_from(&mut [0]).unwrap() else {
                    panic!("the entry has an IPv4 address");
                };
                assert_eq!(table.original_destination(from, range.entry()).unwrap(), to);
                entry.send_to(b"!", from).unwrap();
                assert_eq!(client.recv_from(&mut [0]).unwrap().1, SocketAddr::V4(to));
            }
            let unknown = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 9);
            let error = table.original_destination(unknown, range.entry());
            assert_eq!(error.unwrap_err().kind(), ErrorKind::NotFound);
        });
    }
}
