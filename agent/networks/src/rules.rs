//! Firewall rules for the bridge of an agent.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use crate::{Names, Network, PublishedPort, ServiceRange, Subnet};

/// Addresses of services on a machine. All connections to them arrive at the [entry](ServiceRange::entry) of `machine`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceRanges {
    /// Addresses for containers on the bridge without a [`Resolver`](crate::Resolver), which earlier agents have
    /// started.
    pub bridge: ServiceRange,
    /// Addresses for programs in the network of the machine.
    pub machine: ServiceRange,
}

/// The published ports in the firewall table of an agent, as elements of its two maps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PortMaps {
    everywhere: BTreeSet<String>,
    on_one_address: BTreeSet<String>,
}

impl PortMaps {
    /// Returns the ports of the containers with these networks.
    pub fn of<'a>(networks: impl IntoIterator<Item = &'a Network>) -> PortMaps {
        let published = networks.into_iter().flat_map(|network| {
            let to = network.bridge.as_ref().map(|bridge| bridge.address);
            let ports = network.ports.iter();
            ports.filter_map(move |port| Some((port, to?)))
        });
        let mut maps = PortMaps::default();
        for (port, to) in published {
            let PublishedPort { host_ip, host_port, container_port, protocol } = port;
            let element = format!("{protocol} . {host_port} : {to} . {container_port}");
            match host_ip {
                Some(ip) => maps.on_one_address.insert(format!("{ip} . {element}")),
                None => maps.everywhere.insert(element),
            };
        }
        maps
    }

    /// Returns the commands that add the new ports to a table with the ports `before`. `None`: no port is new, or some
    /// have to be removed.
    ///
    /// They are several times faster than [`rules`]: after a transaction that deletes anything, `nft` waits for a grace
    /// period of the kernel (RCU).
    pub fn additions(&self, before: &PortMaps, names: &Names) -> Option<String> {
        let mut text = String::new();
        for (map, now, before) in [
            ("ports", &self.everywhere, &before.everywhere),
            ("ports_of_address", &self.on_one_address, &before.on_one_address),
        ] {
            if !now.is_superset(before) {
                return None;
            }
            for element in now.difference(before) {
                let _ = writeln!(text, "add element ip {} {map} {{ {element} }}", names.table());
            }
        }
        (!text.is_empty()).then_some(text)
    }
}

/// Returns the commands that replace the firewall table of an agent, for `nft -f`. They depend only
/// on the networks of its containers, in any order.
///
/// - Published ports lead to containers, from the machine itself and from other machines.
/// - Other machines reach containers only through published ports, also if they have a route to the bridge. The kernel
///   translates addresses before it discards their packets to 127.0.0.1, so these are not translated.
/// - The machine answers for containers (masquerading): other machines do not know their addresses.
///   This also applies to requests from 127.0.0.1, and from a container to its own published port.
/// - Containers cannot reach services that listen on the loopback interface of the machine.
/// - Connections to services of the cluster lead to the forwarder: see [`ServiceRange`]. This includes those of
///   programs in the network of the machine, because a container can have published the same port.
pub fn rules<'a>(
    names: &Names,
    subnet: Subnet,
    services: Option<&ServiceRanges>,
    networks: impl IntoIterator<Item = &'a Network>,
) -> String {
    let PortMaps { everywhere, on_one_address } = PortMaps::of(networks);
    let (table, bridge) = (names.table(), names.bridge());
    let mut text = format!("table ip {table}\ndelete table ip {table}\ntable ip {table} {{\n");
    let port = "inet_proto . inet_service";
    map(&mut text, "ports", port, everywhere);
    let address = format!("ipv4_addr . {port}");
    map(&mut text, "ports_of_address", &address, on_one_address);
    let not_claimed = ServiceRange::not_claimed();
    for (hook, exception) in [("prerouting", "\n    ip daddr 127.0.0.0/8 accept"), ("output", "")] {
        let _ = write!(
            text,
            "  chain {hook} {{
    type nat hook {hook} priority -100; policy accept;{exception}
    fib daddr type local dnat ip to ip daddr . meta l4proto . th dport map @ports_of_address
    fib daddr type local {not_claimed} dnat ip to meta l4proto . th dport map @ports
  }}\n"
        );
    }
    if let Some(ServiceRanges { bridge: of_bridge, machine }) = services {
        let entry = machine.entry();
        let (from_bridge, from_machine) = (of_bridge.rule(entry), machine.rule(entry));
        let _ = write!(
            text,
            "  chain services {{
    type nat hook prerouting priority -101; policy accept;
    iifname \"{bridge}\" {from_bridge}
  }}
  chain services_of_machine {{
    type nat hook output priority -101; policy accept;
    {from_machine}
  }}\n"
        );
    }
    let _ = write!(
        text,
        "  chain postrouting {{
    type nat hook postrouting priority 100; policy accept;
    oifname \"{bridge}\" ip saddr 127.0.0.0/8 masquerade
    oifname \"{bridge}\" ip saddr {subnet} ct status dnat masquerade
    oifname != \"{bridge}\" ip saddr {subnet} masquerade
  }}
  chain forward {{
    type filter hook forward priority 0; policy accept;
    oifname != \"{bridge}\" accept
    iifname \"{bridge}\" accept
    ct state established,related accept
    ct status dnat accept
    drop
  }}
  chain loopback {{
    type filter hook prerouting priority -300; policy accept;
    iifname \"{bridge}\" ip daddr 127.0.0.0/8 drop
  }}
}}\n"
    );
    text
}

/// Writes a map from ports of the machine to addresses and ports of containers.
fn map(text: &mut String, name: &str, key: &str, elements: BTreeSet<String>) {
    let _ = write!(text, "  map {name} {{\n    type {key} : ipv4_addr . inet_service\n");
    if !elements.is_empty() {
        let _ = writeln!(text, "    elements = {{ {} }}", Vec::from_iter(elements).join(", "));
    }
    text.push_str("  }\n");
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::{BridgePort, Protocol};

    fn network(last: u8, ports: &[(Option<Ipv4Addr>, u16, u16)]) -> Network {
        let ports = ports.iter();
        Network {
            bridge: Some(BridgePort {
                names: Names::new(7),
                subnet: "10.88.0.0/16".parse().unwrap(),
                address: Ipv4Addr::new(10, 88, 0, last),
            }),
            ports: ports
                .map(|(host_ip, host_port, container_port)| PublishedPort {
                    host_ip: *host_ip,
                    host_port: *host_port,
                    container_port: *container_port,
                    protocol: Protocol::Tcp,
                })
                .collect(),
            ..Network::default()
        }
    }

    #[test]
    fn new_ports_are_added_without_replacing_the_table() {
        let names = Names::new(7);
        let one = network(2, &[(None, 8080, 80)]);
        let other = network(3, &[(None, 443, 443), (Some(Ipv4Addr::LOCALHOST), 22, 22)]);
        let (first, both) = (PortMaps::of([&one]), PortMaps::of([&one, &other]));
        let add = format!("add element ip {}", names.table());
        let expected = format!(
            "{add} ports {{ tcp . 443 : 10.88.0.3 . 443 }}\n\
             {add} ports_of_address {{ 127.0.0.1 . tcp . 22 : 10.88.0.3 . 22 }}\n"
        );
        assert_eq!(both.additions(&first, &names), Some(expected));
        assert_eq!(both.additions(&both, &names), None);
        assert_eq!(first.additions(&both, &names), None);
        let successor = PortMaps::of([&network(4, &[(None, 8080, 80)])]);
        assert_eq!(successor.additions(&first, &names), None);
    }

    #[test]
    fn rules_depend_on_the_containers_and_not_on_their_order() {
        let (names, subnet) = (Names::new(7), "10.88.0.0/16".parse().unwrap());
        let one = network(2, &[(None, 8080, 80)]);
        let other = network(3, &[(None, 443, 443), (Some(Ipv4Addr::LOCALHOST), 22, 22)]);
        let text = rules(&names, subnet, None, [&one, &other]);
        assert_eq!(text, rules(&names, subnet, None, [&other, &one]));
        let elements = "elements = { tcp . 443 : 10.88.0.3 . 443, tcp . 8080 : 10.88.0.2 . 80 }";
        assert!(text.contains(elements), "{text}");
        let local = "elements = { 127.0.0.1 . tcp . 22 : 10.88.0.3 . 22 }";
        assert!(text.contains(local), "{text}");
        let range = |text: &str| ServiceRange::of_subnet(text.parse().unwrap()).unwrap();
        let services =
            ServiceRanges { bridge: range("198.18.0.0/16"), machine: range("127.40.0.0/16") };
        let text = rules(&names, subnet, Some(&services), []);
        assert!(!text.contains("elements"), "{text}");
        let lead = "meta l4proto { tcp, udp } dnat to 127.40.255.254:1";
        for range in ["198.18.0.0/16", "127.40.0.0/16"] {
            let rule = format!("ip daddr {range} ip daddr != ");
            let mut rules = text.lines().filter(|line| line.contains(&rule));
            assert!(rules.next().unwrap().ends_with(lead), "{text}");
        }
    }
}
