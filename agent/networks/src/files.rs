//! Files that describe the network of a container.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV6};

use nix::net::if_::if_nametoindex;

use crate::{NAME_SERVER, Network, SEARCH_DOMAIN, pasta};

/// Configuration of the resolver.
const RESOLV_CONF: &str = "/etc/resolv.conf";
/// Configuration with the real name servers, if `systemd-resolved` forwards requests to them.
const BEHIND_RESOLVED: &str = "/run/systemd/resolve/resolv.conf";

impl Network {
    /// Returns the names and contents of the files in `/etc` for a container with this host name.
    pub fn files(&self, hostname: &str) -> [(&'static str, String); 3] {
        // Programs announce the address of their host name, and other machines only reach that of the service.
        let service = self.own_service();
        let service = service.filter(|own| own.names.iter().any(|name| name == hostname));
        let own = service.map(|own| own.address.into()).or_else(|| self.inner_address());
        let own = own.map(|address| format!("{address}\t{hostname}\n"));
        let own = own.unwrap_or_else(|| format!("127.0.1.1\t{hostname}\n"));
        let hosts = format!("127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost\n{own}");
        [
            ("hosts", hosts),
            ("hostname", format!("{hostname}\n")),
            ("resolv.conf", self.resolv_conf.clone()),
        ]
    }

    /// Returns whether the container sends queries to the name server at this address.
    pub fn has_name_server(&self, address: Ipv4Addr) -> bool {
        servers(&self.resolv_conf).contains(&IpAddr::V4(address))
    }
}

/// Returns the content of `/etc/resolv.conf` for a container of an ordinary user without a resolver. If only the
/// machine can reach its name servers, `pasta` passes requests on to them.
pub fn resolv_conf_of_user(conf: String) -> String {
    match servers(&conf).is_empty() {
        true => format!("nameserver {}\n{conf}", pasta::NAME_SERVER),
        false => conf,
    }
}

/// Returns the content of `/etc/resolv.conf` for a container with a [`Resolver`](crate::Resolver). It keeps the search
/// domains and options of `conf`.
pub fn resolv_conf_with_services(conf: &str) -> String {
    let (mut search, mut others) = (Vec::new(), String::new());
    for line in conf.lines() {
        let mut words = line.split_whitespace();
        match words.next() {
            // Resolvers use only the last of these lines.
            Some("search" | "domain") => search = words.collect(),
            Some("nameserver") | None => {}
            Some(_) => others.extend([line, "\n"]),
        }
    }
    search.retain(|domain| ![".", SEARCH_DOMAIN].contains(domain));
    search.insert(0, SEARCH_DOMAIN);
    format!("nameserver {}\nsearch {}\n{others}", NAME_SERVER.ip(), search.join(" "))
}

/// Returns the name servers that programs of this machine ask.
pub fn name_servers_of_machine() -> Vec<SocketAddr> {
    let mut servers = name_servers(&read(RESOLV_CONF));
    if servers.is_empty() {
        servers.push((Ipv4Addr::LOCALHOST, NAME_SERVER.port()).into()); // the default of resolvers
    }
    servers
}

/// Returns the name servers in the content of `/etc/resolv.conf`.
pub fn name_servers(conf: &str) -> Vec<SocketAddr> {
    let port = NAME_SERVER.port();
    let address = |word: &str| match word.split_once('%') {
        None => Some(SocketAddr::new(word.parse().ok()?, port)),
        Some((ip, interface)) => {
            let scope = interface.parse::<u32>().or_else(|_| if_nametoindex(interface)).ok()?;
            Some(SocketAddrV6::new(ip.parse().ok()?, port, 0, scope).into())
        }
    };
    conf.lines().filter_map(listed).filter_map(address).collect()
}

/// Returns the content of `/etc/resolv.conf` for containers: that of the machine, without name
/// servers that only the machine can reach.
pub fn resolv_conf() -> String {
    let own = read(RESOLV_CONF);
    let behind = servers(&own).is_empty().then(|| read(BEHIND_RESOLVED));
    reachable(&behind.filter(|it| !servers(it).is_empty()).unwrap_or(own))
}

fn read(path: &str) -> String {
    let text = fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&text).into_owned() // comments may have another encoding
}

/// Returns the name servers that containers can reach.
fn servers(text: &str) -> Vec<IpAddr> {
    text.lines().filter_map(server).collect()
}

/// Returns the name server in a line, if containers can reach it. Link-local addresses belong to an interface of the
/// machine.
fn server(line: &str) -> Option<IpAddr> {
    match listed(line)?.parse::<IpAddr>().ok()? {
        IpAddr::V6(ip) if ip.is_unicast_link_local() => None,
        ip => (!ip.is_loopback() && !ip.is_unspecified()).then_some(ip),
    }
}

/// Returns the address of the name server in a line.
fn listed(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace();
    words.next().filter(|word| *word == "nameserver")?;
    words.next()?.split(['#', ';']).next()
}

fn reachable(text: &str) -> String {
    let kept = text.lines().filter(|line| {
        let is_server = line.trim_start().starts_with("nameserver");
        !line.trim_start().starts_with(['#', ';']) && (!is_server || server(line).is_some())
    });
    kept.flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_use_name_servers_that_they_can_reach() {
        let text = "# comment\nnameserver 127.0.0.53\nnameserver 10.0.0.2\nsearch example.org\n";
        assert_eq!(servers(text), [IpAddr::from([10, 0, 0, 2])]);
        assert_eq!(reachable(text), "nameserver 10.0.0.2\nsearch example.org\n");
        assert!(servers("nameserver ::1\noptions edns0").is_empty());
        let passed_on = resolv_conf_of_user("search a\n".to_owned());
        assert_eq!(passed_on, "nameserver 10.0.2.3\nsearch a\n");
        assert_eq!(resolv_conf_of_user(text.to_owned()), text);
    }

    #[test]
    fn services_come_before_the_search_domains_of_the_machine() {
        for (conf, expected) in [
            ("", "tepui.internal\n"),
            ("nameserver 10.0.0.2\nsearch .\noptions edns0", "tepui.internal\noptions edns0\n"),
            ("domain old\n\nsearch\tcorp.example lan", "tepui.internal corp.example lan\n"),
            ("search a\ndomain b", "tepui.internal b\n"),
            ("nameserver 127.0.0.11\nsearch tepui.internal a", "tepui.internal a\n"),
        ] {
            let expected = format!("nameserver 127.0.0.11\nsearch {expected}");
            assert_eq!(resolv_conf_with_services(conf), expected);
        }
    }

    #[test]
    fn forwarder_asks_servers_that_only_the_machine_reaches() {
        let conf = "nameserver 127.0.0.53#stub\n# nameserver 10.0.0.1\nnameserver fe80::1%lo\n\
                    nameserver fe80::1%missing0\nnameserver wrong\nnameserver ::1";
        let servers: Vec<String> = name_servers(conf).iter().map(ToString::to_string).collect();
        assert_eq!(servers, ["127.0.0.53:53", "[fe80::1%1]:53", "[::1]:53"]);
    }

    #[test]
    fn container_finds_itself_by_name() {
        let files = Network::default().files("web");
        assert!(files[0].1.ends_with("127.0.1.1\tweb\n"), "{files:?}");
        assert_eq!(files[1], ("hostname", "web\n".to_owned()));
    }
}
