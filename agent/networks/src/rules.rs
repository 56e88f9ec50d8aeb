//! Firewall rules for the bridge of an agent.

use std::fmt::Write as _;

use crate::{Names, Network, PublishedPort, ServiceRange, Subnet};

/// Addresses of services on a machine. All connections to them arrive at the [entry](ServiceRange::entry) of `machine`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceRanges {
    /// Addresses for containers on the bridge without a [`Resolver`](crate::Resolver), which earlier agents have started.
    pub bridge: ServiceRange,
    /// Addresses for programs in the network of the machine.
    pub machine: ServiceRange,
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
/// - Connections to services of the cluster lead to the forwarder: see [`ServiceRange`]. This includes those of programs in
///   the network of the machine, because a container can have published the same port.
pub fn rules<'a>(
    names: &Names,
    subnet: Subnet,
    services: Option<&ServiceRanges>,
    networks: impl IntoIterator<Item = &'a Network>,
) -> String {
    let published = networks.into_iter().flat_map(|network| {
        let to = network.bridge.as_ref().map(|bridge| bridge.address);
        let ports = network.ports.iter();
        ports.filter_map(move |port| Some((port, to?)))
    });
    let (mut everywhere, mut on_one_address) = (Vec::new(), Vec::new());
    for (port, to) in published {
        let PublishedPort { host_ip, host_port, container_port, protocol } = port;
        let element = format!("{protocol} . {host_port} : {to} . {container_port}");
        match host_ip {
            Some(ip) => on_one_address.push(format!("{ip} . {element}")),
            None => everywhere.push(element),
        }
    }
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
fn map(text: &mut String, name: &str, key: &str, mut elements: Vec<String>) {
    elements.sort_unstable();
    let _ = write!(text, "  map {name} {{\n    type {key} : ipv4_addr . inet_service\n");
    if !elements.is_empty() {
        let _ = writeln!(text, "    elements = {{ {} }}", elements.join(", "));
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
