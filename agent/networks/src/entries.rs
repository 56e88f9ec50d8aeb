//! The way from a container to the name server and to services. It lies inside the network of the container, so it
//! needs no root, and the firewall of the machine does not apply.
//!
//! Rules in that network lead queries and connections to sockets there, the *entries*. They are opened before the
//! program starts, and the [socket server](crate::SocketServer) keeps them. So clients wait while no forwarder serves
//! them.

use std::fmt::Write as _;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4, TcpListener, UdpSocket};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::netlink::Netlink;
use crate::nft::load_rules_with;
use crate::sockets::CLIENTS;
use crate::{ServiceRange, Subnet};

/// Address of the name server in containers. Configurations for Docker contain it, such as the `resolver` of nginx.
pub const NAME_SERVER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, 11), 53);
/// First search domain of containers. Without it, resolvers would prefer `db.corp.example` to the service `db`.
pub const SEARCH_DOMAIN: &str = "tepui.internal";

/// How a container finds names and reaches services.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Resolver {
    /// Addresses of services.
    pub services: ServiceRange,
    /// The service of which the container is an instance. `None`: it has no address of a service.
    pub own: Option<OwnService>,
    /// Name servers for other names. Empty: those of the machine.
    pub upstream: Vec<IpAddr>,
    /// The program `nft`, as the agent has found it. The process that creates a container has the `PATH` of the task.
    /// `None`: it is not installed.
    pub nft: Option<PathBuf>,
}

/// The address of a service in one of its instances, where it belongs to the loopback interface. So the program can
/// listen at its name, and other services reach the address that it announces.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OwnService {
    /// Address of the service.
    pub address: Ipv4Addr,
    /// Names within the group.
    pub names: Vec<String>,
}

/// Sockets at one address.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) connections: TcpListener,
    pub(crate) datagrams: UdpSocket,
}

impl Entry {
    fn open(address: SocketAddrV4) -> Result<Entry, String> {
        let failed = |error: io::Error| format!("could not listen on {address}: {error}");
        Ok(Entry {
            connections: TcpListener::bind(address).map_err(failed)?,
            datagrams: UdpSocket::bind(address).map_err(failed)?,
        })
    }
}

/// The entries of a container's network.
#[derive(Debug, Default)]
pub(crate) struct Entries {
    /// `None`: the network has no rules.
    pub(crate) services: Option<Entry>,
    /// `None`: the container has no [`Resolver`].
    pub(crate) names: Option<Entry>,
    /// Whether answers reach a [`SocketKind::ClientDatagrams`](crate::SocketKind::ClientDatagrams).
    pub(crate) returns_datagrams: bool,
}

impl Entries {
    /// Loads the rules into the network of the calling thread, and opens its entries. `outward`: address of the
    /// interface with the default route. `None`: the network has only the loopback interface.
    ///
    /// # Errors
    /// `nft` is missing, or the kernel refuses. The text contains the reason.
    pub(crate) fn open(resolver: &Resolver, outward: Option<Ipv4Addr>) -> Result<Entries, String> {
        let rules = rules(resolver, outward);
        let load_rules = |rules: &str| load_rules_with(resolver.nft.as_deref(), rules);
        // Kernels can lack the nftables expressions `ct mark` and `socket`. The other rules work without them.
        let answers = rules.clone() + &rules_for_answers();
        let own = resolver.own.as_ref().map(|own| own.address);
        let all = own.zip(outward).map(|(own, to)| answers.clone() + &rules_for_arrivals(own, to));
        let returns_datagrams = outward.is_some()
            && all.iter().chain([&answers]).any(|rules| load_rules(rules).is_ok());
        if !returns_datagrams {
            load_rules(&rules)?;
        }
        let configure = || -> io::Result<()> {
            let netlink = Netlink::open()?;
            if let Some(OwnService { address, .. }) = resolver.own {
                netlink.set_address("lo", address, Subnet::of(address, 32))?;
            }
            // Rules only see packets that have a route.
            if outward.is_none() && resolver.services != ServiceRange::OF_CONTAINER {
                netlink.add_route("lo", resolver.services.address(0), 16)?;
            }
            Ok(())
        };
        configure().map_err(|error| format!("could not add the addresses of services: {error}"))?;
        let entries = ServiceRange::OF_CONTAINER;
        Ok(Entries {
            services: Some(Entry::open(entries.entry())?),
            names: Some(Entry::open(entries.name_entry())?),
            returns_datagrams,
        })
    }

    /// Opens only the name server, at its real address. The program cannot listen on port 53 of all addresses then.
    ///
    /// # Errors
    /// The thread lacks the privilege.
    pub(crate) fn without_rules() -> Result<Entries, String> {
        Ok(Entries { names: Some(Entry::open(NAME_SERVER)?), ..Entries::default() })
    }
}

/// Returns the rules for the network of a container.
fn rules(resolver: &Resolver, outward: Option<Ipv4Addr>) -> String {
    let (entries, range) = (ServiceRange::OF_CONTAINER, resolver.services);
    let (server, port, names) = (NAME_SERVER.ip(), NAME_SERVER.port(), entries.name_entry());
    let own = resolver.own.as_ref().map(|own| own.address);
    let spare_own = own.map(|own| format!("ip daddr {own} accept")).unwrap_or_default();
    let (services, first, local) = (range.rule(entries.entry()), range.address(0), names.ip());
    let mut text = format!(
        "table ip services {{
  chain output {{
    type nat hook output priority -100; policy accept;
    ip daddr {server} meta l4proto {{ tcp, udp }} th dport {port} dnat to {names}
    {spare_own}
    {services}
    ip daddr {first}/16 icmp type echo-request dnat to {local}
  }}\n"
    );
    // Some programs also connect from the address on which they listen.
    if let Some((own, outward)) = own.zip(outward) {
        let _ = write!(
            text,
            "  chain postrouting {{
    type nat hook postrouting priority 100; policy accept;
    oifname != \"lo\" ip saddr {own} snat to {outward}
  }}\n"
        );
    }
    text + "}\n"
}

/// Returns rules that lead clients of the address `outward` to a program that only listens at `own`, the address of its
/// service. The firewall of the machine sends clients of published ports to `outward`.
///
/// `socket` searches by the destination of a packet, so that is changed for the search, and then restored.
fn rules_for_arrivals(own: Ipv4Addr, outward: Ipv4Addr) -> String {
    format!(
        "table ip services {{
  chain arrivals {{
    type nat hook prerouting priority -100; policy accept;
    ip daddr != {outward} accept
    meta l4proto != {{ tcp, udp }} accept
    ip daddr set {own} socket wildcard 0 ip daddr set {outward} dnat to {own}
    ip daddr set {outward}
  }}
}}\n"
    )
}

/// Returns rules that give answers the mark of their datagram. The kernel has a setting for that only for TCP.
fn rules_for_answers() -> String {
    format!(
        "table ip services {{
  chain answers {{
    type route hook output priority -150; policy accept;
    meta l4proto udp meta mark {CLIENTS} ct mark set {CLIENTS}
    meta l4proto udp ct mark {CLIENTS} meta mark set {CLIENTS}
  }}
}}\n"
    )
}

#[cfg(test)]
pub(crate) mod tests {
    use std::fs::File;
    use std::net::{SocketAddr, TcpStream};
    use std::os::fd::AsFd as _;
    use std::time::Duration;

    use nix::sched::{CloneFlags, setns, unshare};

    use super::*;
    use crate::netlink::Pair;
    use crate::{is_installed, nft_path, prepare_namespace};

    /// Runs a test in a new network that has only the loopback interface, with the entries of an instance of service 7.
    pub(crate) fn in_container(test: fn(Entries)) {
        let run = move || {
            if !is_installed() || unshare(CloneFlags::CLONE_NEWNET).is_err() {
                return eprintln!("NOT TRIED: needs root and nft");
            }
            prepare_namespace().unwrap();
            let (ip, services) = (crate::pasta::ADDRESS, ServiceRange::ON_BRIDGE);
            Netlink::open().unwrap().set_address("lo", ip, Subnet::of(ip, 32)).unwrap();
            let own = Some(OwnService { address: services.address(7), names: Vec::new() });
            test(
                Entries::open(
                    &Resolver { services, own, upstream: Vec::new(), nft: nft_path() },
                    None,
                )
                .unwrap(),
            );
        };
        std::thread::spawn(run).join().unwrap(); // only this thread changes its network
    }

    #[test]
    fn machine_reaches_a_program_at_whichever_address_it_listens() {
        let run = || {
            if !is_installed() || unshare(CloneFlags::CLONE_NEWNET).is_err() {
                return eprintln!("NOT TRIED: needs root and nft");
            }
            let network = || File::open("/proc/thread-self/ns/net").unwrap();
            let enter = |network: &File| setns(network, CloneFlags::CLONE_NEWNET).unwrap();
            let (machine, of_machine) = (network(), Netlink::open().unwrap());
            unshare(CloneFlags::CLONE_NEWNET).unwrap();
            let (container, of_container) = (network(), Netlink::open().unwrap());
            let (namespace, hardware) = (container.as_fd(), [2, 0, 0, 0, 0, 1]);
            let pair = Pair { port: "port", bridge: None, interface: "eth0", hardware, namespace };
            of_machine.create_pair(&pair).unwrap();
            let (subnet, outward) = ("10.88.0.0/24".parse().unwrap(), Ipv4Addr::new(10, 88, 0, 2));
            prepare_namespace().unwrap();
            of_container.enable("eth0").unwrap();
            of_container.set_address("eth0", outward, subnet).unwrap();
            let (services, upstream) = (ServiceRange::ON_BRIDGE, Vec::new());
            let address = services.address(7);
            let own = Some(OwnService { address, names: Vec::new() });
            Entries::open(&Resolver { services, own, upstream, nft: nft_path() }, Some(outward))
                .unwrap();
            enter(&machine);
            of_machine.set_address("port", subnet.gateway(), subnet).unwrap();

            let (longest, mut buffer) = (Duration::from_secs(30), [0; 8]);
            for (port, ip) in (80..).zip([address, outward, Ipv4Addr::UNSPECIFIED]) {
                enter(&container);
                let (_listener, server) =
                    (TcpListener::bind((ip, port)).unwrap(), UdpSocket::bind((ip, port)).unwrap());
                enter(&machine);
                TcpStream::connect_timeout(&(outward, port).into(), longest).unwrap();
                let client = UdpSocket::bind("0.0.0.0:0").unwrap();
                client.connect((outward, port)).unwrap();
                for socket in [&client, &server] {
                    socket.set_read_timeout(Some(longest)).unwrap();
                }
                client.send(b"question").unwrap();
                let (_, from) = server.recv_from(&mut buffer).unwrap();
                server.send_to(b"answer", from).unwrap();
                assert_eq!(client.recv(&mut buffer).unwrap(), 6, "{ip}");
            }
        };
        std::thread::spawn(run).join().unwrap(); // only this thread changes its network
    }

    #[test]
    fn program_keeps_its_ports_and_reaches_itself_at_its_service() {
        in_container(|entries| {
            let program = TcpListener::bind("0.0.0.0:53").unwrap();
            let range = ServiceRange::ON_BRIDGE;
            for (to, listener) in [
                (*NAME_SERVER.ip(), &entries.names.unwrap().connections),
                (range.address(8), &entries.services.unwrap().connections),
                (range.address(7), &program),
            ] {
                let client = TcpStream::connect(SocketAddr::from((to, 53))).unwrap();
                let (_, from) = listener.accept().unwrap();
                assert_eq!(from.ip(), client.local_addr().unwrap().ip(), "{to}");
            }
        });
    }
}
