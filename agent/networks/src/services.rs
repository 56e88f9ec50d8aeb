//! Addresses of services.
//!
//! Each service has a number, and with it an address in a [`ServiceRange`]. Nothing listens on most ports of these addresses.
//! Instead, a firewall rule leads all connections and datagrams to one port of the forwarder, the *entry*, which reads their
//! original destination from the kernel. Without `nft`, the forwarder listens on the ports that services list.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::RangeInclusive;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};

use serde::{Deserialize, Serialize};

use crate::holder::listening_addresses;
use crate::{Names, Subnet, load_rules};

/// Number that no service has. Its address is that of the entry.
const ENTRY: u16 = u16::MAX - 1;
/// Port of the entry. No program uses it.
const ENTRY_PORT: u16 = 1;
/// Port of the relay for DNS, at the address of the entry. Port 53 would conflict with name servers of the machine.
const RELAY_PORT: u16 = 2;
/// Beginning of the name of the abstract socket that claims a range. The first address follows.
const CLAIM: &str = "tepui/services/";
/// Second bytes of the ranges that agents claim. Some systems use addresses with smaller ones, such as 127.0.1.1.
const CLAIMED: RangeInclusive<u8> = 32..=239;

/// Addresses for all services: 65,536 consecutive ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ServiceRange(Ipv4Addr);

impl ServiceRange {
    /// Range for containers that have a network to themselves.
    pub const OF_CONTAINER: ServiceRange = ServiceRange(Ipv4Addr::new(127, 18, 0, 0));

    /// Usual range for containers on the bridge of an agent. It is reserved for benchmarks, so company networks rarely use
    /// it.
    pub const ON_BRIDGE: ServiceRange = ServiceRange(Ipv4Addr::new(198, 18, 0, 0));

    /// Chooses a range for programs that use the network of their machine, which no other agent there has. It is claimed
    /// until the returned socket is closed. Agents begin with different ranges, and usually get the same one again.
    /// `None`: all ranges are claimed.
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

    /// Returns the range with these addresses, for containers on the bridge of an agent. `None`: the subnet does not have
    /// 65,536 addresses.
    pub fn of_subnet(subnet: Subnet) -> Option<ServiceRange> {
        let first = Ipv4Addr::from_bits(subnet.gateway().to_bits() - 1);
        (subnet.bits() == 16).then_some(ServiceRange(first))
    }

    /// Returns the address of a service.
    pub fn address(self, number: u16) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.0.to_bits() | u32::from(number))
    }

    /// Returns the address at which connections to services arrive.
    pub fn entry(self) -> SocketAddrV4 {
        SocketAddrV4::new(self.address(ENTRY), ENTRY_PORT)
    }

    /// Returns the address that containers use as their name server if they cannot reach that of the machine.
    pub fn name_server(self) -> Ipv4Addr {
        self.address(ENTRY)
    }

    /// Returns the address at which the forwarder receives the DNS queries of containers.
    pub fn name_relay(self) -> SocketAddrV4 {
        SocketAddrV4::new(self.address(ENTRY), RELAY_PORT)
    }

    /// Returns the condition of a firewall rule that excludes the ranges of all agents for programs in the network of the
    /// machine.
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

/// Lets programs in the network of the calling process connect to any port of a service. Only for a container that has the
/// network to itself.
pub(crate) fn lead_to_services_here() -> Result<(), String> {
    load_rules(&rules_of_container())
}

fn rules_of_container() -> String {
    let range = ServiceRange::OF_CONTAINER;
    let rule = range.rule(range.entry());
    format!(
        "table ip services {{
  chain output {{
    type nat hook output priority -100; policy accept;
    {rule}
  }}
}}\n"
    )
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
        assert_eq!(claim().0, range);
        // The forwarder continues when the agent ends.
        let other = second.0;
        let listener = TcpListener::bind((other.address(300), 0)).unwrap();
        drop(second);
        assert!(ServiceRange::used().contains(&other));
        drop(listener);
    }

    #[test]
    fn rules_spare_the_entry() {
        let rule = "ip daddr 127.18.0.0/16 ip daddr != 127.18.255.254 meta l4proto { tcp, udp } dnat to 127.18.255.254:1\n";
        assert!(rules_of_container().contains(rule));
    }
}
