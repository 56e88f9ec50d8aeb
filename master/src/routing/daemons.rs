//! Ports of the cluster's own daemons, which services must not take while a daemon is down. Pure.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use api::services::PortUser;
use small_code::SortedMap;

/// TCP ports of masters, agents, forwarders and schedulers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Daemons {
    /// For each port, the kind of its first daemon, and the machines of all its daemons.
    ports: SortedMap<u16, (PortUser, BTreeSet<IpAddr>)>,
}

/// Returns one address for all loopback addresses, which belong to the same machine.
fn machine(ip: IpAddr) -> IpAddr {
    if ip.is_loopback() { Ipv4Addr::LOCALHOST.into() } else { ip }
}

impl Daemons {
    /// Collects the ports. `pages`: URLs of the schedulers' web pages.
    pub(super) fn new<'a>(
        masters: &[SocketAddr],
        agents: &[SocketAddr],
        forwarders: impl Iterator<Item = SocketAddr>,
        pages: impl Iterator<Item = &'a str>,
    ) -> Daemons {
        let mut daemons = Daemons::default();
        for master in masters {
            daemons.add(PortUser::Master, master.port(), master.ip());
        }
        for agent in agents {
            daemons.add(PortUser::Agent, agent.port(), agent.ip());
            // A forwarder only starts with the first service.
            daemons.add(PortUser::Forwarder, api::FORWARDER_PORT, agent.ip());
        }
        for forwarder in forwarders {
            daemons.add(PortUser::Forwarder, forwarder.port(), forwarder.ip());
        }
        // Only machines with an agent publish ports, so 8080 is free for services if schedulers run elsewhere. Standby
        // schedulers do not subscribe: they are expected beside the masters.
        let with_agent: BTreeSet<IpAddr> = agents.iter().map(|it| machine(it.ip())).collect();
        for scheduler in pages.filter_map(address_of) {
            for ip in masters.iter().chain([&scheduler]).map(SocketAddr::ip) {
                if with_agent.contains(&machine(ip)) {
                    daemons.add(PortUser::Scheduler, scheduler.port(), ip);
                }
            }
        }
        daemons
    }

    fn add(&mut self, user: PortUser, port: u16, ip: IpAddr) {
        let (_, machines) = self.ports.entry(port).or_insert((user, BTreeSet::new()));
        machines.insert(machine(ip));
    }

    /// Returns the kind of daemon for each port.
    pub(super) fn users(&self) -> SortedMap<u16, PortUser> {
        let ports = self.ports.iter();
        ports.map(|(port, (user, _))| (*port, *user)).collect()
    }

    /// Returns whether a daemon needs a port on the machine with this address.
    pub(super) fn need(&self, port: u16, ip: IpAddr) -> bool {
        let known = self.ports.get(&port);
        known.is_some_and(|(_, machines)| machines.contains(&machine(ip)))
    }
}

/// Returns the address in a URL such as `http://10.0.0.1:8080/`. `None`: it has a host name or no port, as URLs of
/// proxies do.
fn address_of(url: &str) -> Option<SocketAddr> {
    let (_, rest) = url.split_once("://")?;
    rest.split('/').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn daemons(master: &str, agent: &str, page: &str) -> Daemons {
        let (master, agent) = (master.parse().unwrap(), agent.parse().unwrap());
        Daemons::new(&[master], &[agent], [].into_iter(), [page].into_iter())
    }

    #[test]
    fn port_of_a_scheduler_is_taken_only_if_an_agent_could_open_it_there() {
        for (master, agent, page, is_taken) in [
            ("10.0.0.1:1", "10.0.0.2:2", "http://10.0.0.1:8080/", false),
            ("10.0.0.1:1", "10.0.0.2:2", "https://10.0.0.2:8080/", true),
            ("10.0.0.1:1", "10.0.0.1:2", "http://10.0.0.3:8080/", true),
            ("127.0.0.1:1", "127.0.0.2:2", "http://127.0.0.1:8080", true),
            ("10.0.0.1:1", "10.0.0.1:2", "http://proxy:8080/", false),
        ] {
            let users = daemons(master, agent, page).users();
            assert_eq!(users.contains_key(&8080), is_taken, "{agent}, {page}");
            assert_eq!((users[&1], users[&2]), (PortUser::Master, PortUser::Agent));
            assert_eq!(users[&api::FORWARDER_PORT], PortUser::Forwarder);
        }
    }

    #[test]
    fn daemons_need_ports_on_their_own_machines() {
        let daemons = daemons("10.0.0.1:5050", "10.0.0.2:5051", "");
        assert!(daemons.need(5050, [10, 0, 0, 1].into()));
        assert!(!daemons.need(5050, [10, 0, 0, 2].into()));
    }
}
