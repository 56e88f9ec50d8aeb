//! Files that describe the network of a container.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};

use crate::Network;
use crate::pasta::NAME_SERVER;

/// Configuration of the resolver.
const RESOLV_CONF: &str = "/etc/resolv.conf";
/// Configuration with the real name servers, if `systemd-resolved` forwards requests to them.
const BEHIND_RESOLVED: &str = "/run/systemd/resolve/resolv.conf";

impl Network {
    /// Returns the names and contents of the files in `/etc` for a container with this host name.
    pub fn files(&self, hostname: &str) -> [(&'static str, String); 3] {
        let own = self.inner_address().map(|address| format!("{address}\t{hostname}\n"));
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

/// Returns the content of `/etc/resolv.conf` for a container of an ordinary user. If only the machine can reach its name
/// servers, `pasta` passes requests on to them.
pub fn resolv_conf_of_user(conf: String) -> String {
    match servers(&conf).is_empty() {
        true => format!("nameserver {NAME_SERVER}\n{conf}"),
        false => conf,
    }
}

/// Returns the content of `/etc/resolv.conf` for a container on the bridge, which has no IPv6. If it can reach none of the
/// name servers, it asks `relay`, which leads to that of the machine. `None`: there is no relay.
pub fn resolv_conf_on_bridge(conf: String, relay: impl FnOnce() -> Option<Ipv4Addr>) -> String {
    if servers(&conf).iter().any(IpAddr::is_ipv4) {
        return conf;
    }
    match relay() {
        Some(relay) => format!("nameserver {relay}\n{conf}"),
        None => conf,
    }
}

/// Returns the first name server of this machine that is not link-local. `None`: there is none.
pub fn name_server_of_machine() -> Option<IpAddr> {
    read(RESOLV_CONF).lines().find_map(listed)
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

/// Returns the name server in a line, if containers can reach it.
fn server(line: &str) -> Option<IpAddr> {
    listed(line).filter(|ip| !ip.is_loopback() && !ip.is_unspecified())
}

/// Returns the name server in a line. Link-local IPv6 addresses are left out: they belong to an interface of the machine.
fn listed(line: &str) -> Option<IpAddr> {
    let mut words = line.split_whitespace();
    words.next().filter(|word| *word == "nameserver")?;
    let address: IpAddr = words.next()?.split(['#', ';']).next()?.parse().ok()?;
    match address {
        IpAddr::V6(ip) if ip.is_unicast_link_local() => None,
        _ => Some(address),
    }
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
    fn bridge_uses_the_relay_only_without_a_reachable_server() {
        let relay = Ipv4Addr::new(198, 18, 255, 254);
        let on_bridge = |server: &str| Network {
            resolv_conf: resolv_conf_on_bridge(
                reachable(&format!("nameserver {server}\nsearch lan\n")),
                || Some(relay),
            ),
            ..Network::default()
        };
        for local in ["127.0.0.1", "::1", "0.0.0.0", "fe80::1%eth0", "fe80::1"] {
            let conf = on_bridge(local).resolv_conf;
            assert_eq!(conf, "nameserver 198.18.255.254\nsearch lan\n");
        }
        assert!(on_bridge("2001:db8::1").has_name_server(relay));
        assert!(!on_bridge("10.0.0.2").has_name_server(relay));
    }

    #[test]
    fn container_finds_itself_by_name() {
        let files = Network::default().files("web");
        assert!(files[0].1.ends_with("127.0.1.1\tweb\n"), "{files:?}");
        assert_eq!(files[1], ("hostname", "web\n".to_owned()));
    }
}
