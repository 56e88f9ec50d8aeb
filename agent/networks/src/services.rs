//! Addresses of services.
//!
//! Each service has a number, and with it an address in a [`ServiceRange`]. Nothing listens on most ports of these
//! addresses. Instead, a firewall rule leads all connections and datagrams to one port of the forwarder, the *entry*,
//! which reads their original destination from the kernel. Without `nft`, the forwarder listens on the ports that
//! services list.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::RangeInclusive;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};

use serde::{Deserialize, Serialize};

use crate::holder::listening_addresses;
use crate::{Names, Subnet};

/// Number that no service has. Its address is that of the entry.
const ENTRY: u16 = u16::MAX - 1;
/// Port of the entry. No program uses it.
const ENTRY_PORT: u16 = 1;
/// Port of the name server, at the address of the entry. Port 53 would conflict with a name server in the container.
const NAMES_PORT: u16 = 2;
/// Beginning of the name of the abstract socket that claims a range. The first address follows.
const CLAIM: &str = "tepui/services/";
/// Second bytes of the ranges that agents claim. Some systems use addresses with smaller ones, such as 127.0.1.1.
const CLAIMED: RangeInclusive<u8> = 32..=239;

/// Addresses for all services: 65,536 consecutive ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServiceRange(Ipv4Addr);

impl ServiceRange {
    /// Range on the loopback interface of a container. It has the entries of the container, and without `nft` the
    /// addresses of services.
    pub const OF_CONTAINER: ServiceRange = ServiceRange(Ipv4Addr::new(127, 18, 0, 0));

    /// Usual range for containers with a network of their own. It is reserved for benchmarks, so company networks
    /// rarely use it.
    pub const ON_BRIDGE: ServiceRange = ServiceRange(Ipv4Addr::new(198, 18, 0, 0));

    /// Chooses a range for programs that use the network of their machine, which no other agent there has. It is
    /// claimed until the returned socket is closed. Agents begin with different ranges, and usually get the same one
    /// again. `None`: all ranges are claimed.
    pub fn claim(agent: &Names) -> Option<(ServiceRange, UnixListener)> {
        let count = CLAIMED.len();
        let first = agent.seed() as usize % count;
        let mut ranges = CLAIMED.cycle().skip(first).take(count);
        ranges.find_map(|second| {
            let range = ServiceRange(Ipv4Addr::new(127, second, 0, 0));
            let name = format!("{CLAIM}{}", range.0);
            let address = SocketAddr::from_abstract_name(name).ok()?;
            Some((range, UnixListener::bind_addr(&address).ok()?))
        })
    }

    /// Returns the ranges of the agents on this machine: they are claimed, or the forwarder still listens there.
    pub(crate) fn used() -> BTreeSet<ServiceRange> {
        let sockets = fs::read("/proc/net/unix").unwrap_or_default();
        let sockets = String::from_utf8_lossy(&sockets); // names of sockets are bytes
        let claims = sockets.lines().filter_map(|line| line.split_once(CLAIM));
        let claims = claims.filter_map(|(_, address)| address.parse::<Ipv4Addr>().ok());
        let listening = listening_addresses().into_iter();
        let listening = listening.filter(|address| {
            let [first, second, ..] = address.octets();
            first == 127 && CLAIMED.contains(&second)
        });
        let first_one = |address: Ipv4Addr| Ipv4Addr::from_bits(address.to_bits() & !0xFFFF);
        let all = claims.chain(listening);
        all.map(|address| ServiceRange(first_one(address))).collect()
    }

    /// Returns whether an address belongs to the range.
    pub(crate) fn contains(self, address: Ipv4Addr) -> bool {
        self.0.to_bits() >> 16 == address.to_bits() >> 16
    }

    /// Returns the range with these addresses, for containers with a network of their own. `None`: the subnet does not
    /// have 65,536 addresses.
    pub fn of_subnet(subnet: Subnet) -> Option<ServiceRange> {
        let first = Ipv4Addr::from_bits(subnet.gateway().to_bits() - 1);
        (subnet.bits() == 16).then_some(ServiceRange(first))
    }

    /// Returns the address of a service.
    pub fn address(self, number: u16) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.0.to_bits() | u32::from(number))
    }

    /// Returns the number of the service with an address. `None`: the address is outside of the range.
    pub fn number_of(self, address: Ipv4Addr) -> Option<u16> {
        self.contains(address).then_some(address.to_bits() as u16)
    }

    /// Returns the address at which connections to services arrive.
    pub fn entry(self) -> SocketAddrV4 {
        SocketAddrV4::new(self.address(ENTRY), ENTRY_PORT)
    }

    /// Returns the address at which DNS queries arrive.
    pub(crate) fn name_entry(self) -> SocketAddrV4 {
        SocketAddrV4::new(self.address(ENTRY), NAMES_PORT)
    }

    /// Returns the condition of a firewall rule that excludes the ranges of all agents for programs in the network of
    /// the machine.
    pub(crate) fn not_claimed() -> String {
        let (first, last) = CLAIMED.into_inner();
        format!("ip daddr != 127.{first}.0.0-127.{last}.255.255")
    }

    /// Returns the firewall rule that leads connections and datagrams to `entry`.
    pub(crate) fn rule(self, entry: SocketAddrV4) -> String {
        let (first, own) = (self.0, self.address(ENTRY));
        format!("ip daddr {first}/16 ip daddr != {own} meta l4proto {{ tcp, udp }} dnat to {entry}")
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn services_have_an_address_in_each_range() {
        let range = ServiceRange::of_subnet("198.18.0.0/16".parse().unwrap()).unwrap();
        assert_eq!(range.address(300).to_string(), "198.18.1.44");
        assert_eq!(ServiceRange::of_subnet("10.0.0.0/24".parse().unwrap()), None);
    }

    #[test]
    fn agents_on_a_machine_claim_different_ranges() {
        let claim = || ServiceRange::claim(&Names::new(7)).unwrap();
        let (first, second) = (claim(), claim());
        assert_ne!(first.0, second.0);
        assert!(ServiceRange::used().is_superset(&[first.0, second.0].into()));
        let range = first.0;
        drop(first);
        // A child process of another test has a copy of the socket until it executes its program.
        test_rig::eventually("the range is claimed again", || claim().0 == range);
        // The forwarder continues when the agent ends.
        let other = second.0;
        let listener = TcpListener::bind((other.address(300), 0)).unwrap();
        drop(second);
        assert!(ServiceRange::used().contains(&other));
        drop(listener);
    }
}
