//! Configures interfaces, addresses and routes through netlink, the interface of the kernel for
//! that. It takes a fraction of the time that the program `ip` needs.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd as _, BorrowedFd, OwnedFd};

use nix::errno::Errno;
use nix::libc::{self, c_int};
use nix::net::if_::if_nametoindex;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};

use crate::Subnet;

/// Length of the header of a message, `struct nlmsghdr`.
pub(crate) const HEADER_BYTES: usize = 16;
/// Maximum length of an answer. An error repeats the request.
pub(crate) const ANSWER_BYTES_MAX: usize = 4096;
/// Attribute of a pair of interfaces (veth) that describes the second one.
const VETH_INFO_PEER: u16 = 1;
/// Attribute of a port of a bridge: whether frames may leave through the port they came from.
const IFLA_BRPORT_MODE: u16 = 4;

/// Attribute of a routing rule: mark of the packets to which it applies.
const FRA_FWMARK: u16 = 10;
/// Action of a routing rule: use another routing table.
const FR_ACT_TO_TBL: u8 = 1;

/// Netlink socket. It configures the network namespace in which it was opened.
#[derive(Debug)]
pub(crate) struct Netlink(OwnedFd);

/// A pair of connected interfaces: a port of a bridge, and the interface of a container.
pub(crate) struct Pair<'a> {
    /// Name of the port.
    pub(crate) port: &'a str,
    /// Index of the bridge. `None`: the interface does not belong to a bridge.
    pub(crate) bridge: Option<u32>,
    /// Name of the interface in the container.
    pub(crate) interface: &'a str,
    /// Hardware address of the interface in the container.
    pub(crate) hardware: [u8; 6],
    /// Network namespace of the container.
    pub(crate) namespace: BorrowedFd<'a>,
}

impl Netlink {
    pub(crate) fn open() -> io::Result<Netlink> {
        let (family, kind) = (AddressFamily::Netlink, SockType::Raw);
        let opened = socket(family, kind, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkRoute);
        Ok(Netlink(opened?))
    }

    /// Enables an interface.
    pub(crate) fn enable(&self, interface: &str) -> nix::Result<()> {
        let attributes = Attributes::default().text(libc::IFLA_IFNAME, interface);
        self.ask(libc::RTM_NEWLINK, 0, &link(true), &attributes)
    }

    /// Creates an enabled bridge, unless it exists.
    pub(crate) fn create_bridge(&self, name: &str, hardware: [u8; 6]) -> nix::Result<()> {
        let kind = Attributes::default().text(libc::IFLA_INFO_KIND, "bridge");
        let attributes = Attributes::default()
            .text(libc::IFLA_IFNAME, name)
            .bytes(libc::IFLA_ADDRESS, &hardware)
            .nested(libc::IFLA_LINKINFO, &kind);
        self.ask(libc::RTM_NEWLINK, libc::NLM_F_CREATE, &link(true), &attributes)
    }

    /// Creates a pair of interfaces, and enables the port. The kernel refuses to enable the other one before both
    /// exist.
    pub(crate) fn create_pair(&self, pair: &Pair<'_>) -> nix::Result<()> {
        let other = Attributes(link(false).to_vec())
            .text(libc::IFLA_IFNAME, pair.interface)
            .bytes(libc::IFLA_ADDRESS, &pair.hardware)
            .number(libc::IFLA_NET_NS_FD, pair.namespace.as_raw_fd() as u32);
        let kind = Attributes::default()
            .text(libc::IFLA_INFO_KIND, "veth")
            .nested(libc::IFLA_INFO_DATA, &Attributes::default().nested(VETH_INFO_PEER, &other));
        let mut attributes = Attributes::default()
            .text(libc::IFLA_IFNAME, pair.port)
            .nested(libc::IFLA_LINKINFO, &kind);
        if let Some(bridge) = pair.bridge {
            attributes = attributes.number(libc::IFLA_MASTER, bridge);
        }
        let flags = libc::NLM_F_CREATE | libc::NLM_F_EXCL;
        self.ask(libc::RTM_NEWLINK, flags, &link(true), &attributes)
    }

    /// Lets a container reach itself through a port of the bridge (hairpin mode).
    pub(crate) fn allow_hairpin(&self, port: &str) -> nix::Result<()> {
        let mode = Attributes::default().bytes(IFLA_BRPORT_MODE, &[1]);
        let kind = Attributes::default()
            .text(libc::IFLA_INFO_SLAVE_KIND, "bridge")
            .nested(libc::IFLA_INFO_SLAVE_DATA, &mode);
        let attributes =
            Attributes::default().text(libc::IFLA_IFNAME, port).nested(libc::IFLA_LINKINFO, &kind);
        self.ask(libc::RTM_NEWLINK, 0, &link(false), &attributes)
    }

    /// Deletes an interface. No effect if it does not exist.
    pub(crate) fn delete(&self, interface: &str) -> nix::Result<()> {
        let attributes = Attributes::default().text(libc::IFLA_IFNAME, interface);
        match self.ask(libc::RTM_DELLINK, 0, &link(false), &attributes) {
            Err(Errno::ENODEV) => Ok(()),
            other => other,
        }
    }

    /// Gives an interface an address. The interface must belong to the namespace of the calling
    /// thread.
    pub(crate) fn set_address(
        &self,
        interface: &str,
        address: Ipv4Addr,
        subnet: Subnet,
    ) -> nix::Result<()> {
        let index = if_nametoindex(interface)?;
        // struct ifaddrmsg: family, prefix length, flags, scope, index
        let mut header = vec![libc::AF_INET as u8, subnet.bits(), 0, 0];
        header.extend(index.to_ne_bytes());
        let attributes = Attributes::default()
            .bytes(libc::IFA_LOCAL, &address.octets())
            .bytes(libc::IFA_ADDRESS, &address.octets());
        let flags = libc::NLM_F_CREATE | libc::NLM_F_REPLACE;
        self.ask(libc::RTM_NEWADDR, flags, &header, &attributes)
    }

    /// Adds a default route.
    pub(crate) fn add_default_route(&self, gateway: Ipv4Addr) -> nix::Result<()> {
        // struct rtmsg: family, lengths of destination and source, type of service, table,
        // protocol, scope, type, flags
        let header = [
            libc::AF_INET as u8,
            0,
            0,
            0,
            libc::RT_TABLE_MAIN,
            libc::RTPROT_BOOT,
            libc::RT_SCOPE_UNIVERSE,
            libc::RTN_UNICAST,
            0,
            0,
            0,
            0,
        ];
        let attributes = Attributes::default().bytes(libc::RTA_GATEWAY, &gateway.octets());
        self.ask(libc::RTM_NEWROUTE, libc::NLM_F_CREATE, &header, &attributes)
    }

    /// Adds a route to addresses that an interface reaches without a gateway.
    pub(crate) fn add_route(&self, interface: &str, first: Ipv4Addr, bits: u8) -> nix::Result<()> {
        let mut header = [0; 12]; // struct rtmsg, as for the default route
        (header[0], header[1]) = (libc::AF_INET as u8, bits);
        let kind = [libc::RT_TABLE_MAIN, libc::RTPROT_BOOT, libc::RT_SCOPE_LINK, libc::RTN_UNICAST];
        header[4..8].copy_from_slice(&kind);
        let attributes = Attributes::default()
            .bytes(libc::RTA_DST, &first.octets())
            .number(libc::RTA_OIF, if_nametoindex(interface)?);
        self.ask(libc::RTM_NEWROUTE, libc::NLM_F_CREATE, &header, &attributes)
    }

    /// Delivers packets with this mark to programs in the network, whatever their address is. `table`: number of a
    /// routing table that nothing else uses.
    pub(crate) fn deliver_marked(&self, mark: u32, table: u8) -> nix::Result<()> {
        let loopback = if_nametoindex("lo")?;
        // struct rtmsg, as for the default route
        let route = [
            libc::AF_INET as u8,
            0,
            0,
            0,
            table,
            libc::RTPROT_BOOT,
            libc::RT_SCOPE_HOST,
            libc::RTN_LOCAL,
            0,
            0,
            0,
            0,
        ];
        let attributes = Attributes::default().number(libc::RTA_OIF, loopback);
        self.ask(libc::RTM_NEWROUTE, libc::NLM_F_CREATE, &route, &attributes)?;
        // struct fib_rule_hdr: family, lengths of destination and source, type of service, table, reserved, action,
        // flags
        let mut rule = [0; 12];
        (rule[0], rule[4], rule[7]) = (libc::AF_INET as u8, table, FR_ACT_TO_TBL);
        let attributes = Attributes::default().number(FRA_FWMARK, mark);
        self.ask(libc::RTM_NEWRULE, libc::NLM_F_CREATE, &rule, &attributes)
    }

    /// Sends a request and waits for its result.
    fn ask(
        &self,
        kind: u16,
        flags: c_int,
        header: &[u8],
        attributes: &Attributes,
    ) -> nix::Result<()> {
        let message = request(kind, libc::NLM_F_ACK | flags, header, attributes);
        let socket = self.0.as_raw_fd();
        send(socket, &message, MsgFlags::empty())?;
        let mut answer = [0; ANSWER_BYTES_MAX];
        let length = recv(socket, &mut answer, MsgFlags::empty())?;
        // Every answer to a request with NLM_F_ACK is a `struct nlmsgerr`, which begins with an
        // error number: 0 for success.
        let error = answer[..length].get(HEADER_BYTES..HEADER_BYTES + 4);
        let error = error.and_then(|bytes| bytes.try_into().ok());
        match error.map(i32::from_ne_bytes) {
            Some(0) => Ok(()),
            Some(error) => Err(Errno::from_raw(-error)),
            None => Err(Errno::EBADMSG),
        }
    }
}

/// Encodes a request.
pub(crate) fn request(
    kind: u16,
    flags: c_int,
    header: &[u8],
    Attributes(attributes): &Attributes,
) -> Vec<u8> {
    let length = (HEADER_BYTES + header.len() + attributes.len()) as u32;
    let flags = (libc::NLM_F_REQUEST | flags) as u16;
    let mut message = Vec::with_capacity(length as usize);
    message.extend(length.to_ne_bytes());
    message.extend(kind.to_ne_bytes());
    message.extend(flags.to_ne_bytes());
    message.extend([0; 8]); // sequence number and sender: there is only one request at a time
    message.extend(header);
    message.extend(attributes);
    message
}

/// Returns the header of requests for interfaces, `struct ifinfomsg`. `enabled`: enables the
/// interface, and otherwise leaves its state unchanged.
fn link(enabled: bool) -> [u8; 16] {
    let mut header = [0; 16];
    if enabled {
        let flag = (libc::IFF_UP as u32).to_ne_bytes();
        header[8..12].copy_from_slice(&flag); // flags
        header[12..].copy_from_slice(&flag); // flags to change
    }
    header
}

/// Attributes of a request, each with its length and type.
#[derive(Debug, Default)]
pub(crate) struct Attributes(Vec<u8>);

impl Attributes {
    pub(crate) fn bytes(mut self, kind: u16, value: &[u8]) -> Attributes {
        let length = (4 + value.len()) as u16;
        self.0.extend(length.to_ne_bytes());
        self.0.extend(kind.to_ne_bytes());
        self.0.extend(value);
        self.0.resize(self.0.len().next_multiple_of(4), 0);
        self
    }

    fn text(self, kind: u16, value: &str) -> Attributes {
        self.bytes(kind, &[value.as_bytes(), &[0]].concat())
    }

    fn number(self, kind: u16, value: u32) -> Attributes {
        self.bytes(kind, &value.to_ne_bytes())
    }

    pub(crate) fn nested(self, kind: u16, inner: &Attributes) -> Attributes {
        self.bytes(kind, &inner.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_aligned() {
        let Attributes(bytes) = Attributes::default().text(3, "lo").number(10, 7);
        let mut expected = Vec::new();
        expected.extend(7_u16.to_ne_bytes());
        expected.extend(3_u16.to_ne_bytes());
        expected.extend(*b"lo\0\0");
        expected.extend(8_u16.to_ne_bytes());
        expected.extend(10_u16.to_ne_bytes());
        expected.extend(7_u32.to_ne_bytes());
        assert_eq!(bytes, expected);
    }
}
