//! Addresses of masters, as given by users.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use api::MASTER_PORT;
use state::zookeeper::{BadUrl, ZkUrl};

/// Maximum number of masters in a list.
const MASTERS_MAX: usize = 32;

/// Address of a master. The hostname may not have been resolved yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPort {
    /// Hostname or IP address.
    pub host: String,
    /// Port number.
    pub port: u16,
}

impl HostPort {
    /// Resolves the address. IPv4 addresses are preferred, because most masters use them.
    ///
    /// # Errors
    /// The hostname is unknown or has no address.
    pub async fn look_up(&self) -> std::io::Result<SocketAddr> {
        let found = self.look_up_all().await?;
        let none = || std::io::Error::other("the hostname has no address");
        found.first().copied().ok_or_else(none)
    }

    /// Returns all addresses, those of IPv4 first.
    ///
    /// # Errors
    /// The hostname is unknown.
    pub async fn look_up_all(&self) -> std::io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = self.host.parse() {
            return Ok(vec![SocketAddr::new(ip, self.port)]);
        }
        let found = tokio::net::lookup_host((self.host.as_str(), self.port)).await?;
        let mut found: Vec<_> = found.collect();
        found.sort_by_key(|address| !address.is_ipv4());
        Ok(found)
    }

    /// Returns true if the address cannot change: it is an IP address or `localhost`.
    #[must_use]
    pub fn is_fixed(&self) -> bool {
        self.host == "localhost" || self.host.parse::<IpAddr>().is_ok()
    }
}

impl From<SocketAddr> for HostPort {
    fn from(address: SocketAddr) -> HostPort {
        HostPort { host: address.ip().to_string(), port: address.port() }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for HostPort {
    type Err = BadMasters;

    /// Parses `host:port` or `host`. The default port is 5050.
    fn from_str(text: &str) -> Result<HostPort, BadMasters> {
        host_port(text)
    }
}

/// How to find the leading master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Masters {
    /// A single master.
    One(HostPort),
    /// A list of masters, which are asked for their leader.
    List(Vec<HostPort>),
    /// Masters that use ZooKeeper for their election.
    ZooKeeper(ZkUrl),
}

/// The reason why an address is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadMasters {
    /// The text starts like a ZooKeeper URL, but is invalid.
    #[error(transparent)]
    ZooKeeper(#[from] BadUrl),
    /// An address is invalid.
    #[error(
        "invalid address {0:?}: expected host:port, a list of them separated by commas, or zk://…/path"
    )]
    Address(String),
    /// The list is too long.
    #[error("too many masters: at most {MASTERS_MAX} are allowed")]
    TooMany,
}

impl FromStr for Masters {
    type Err = BadMasters;

    /// Parses `host:port`, `host1:port1,host2:port2` or `zk://host1:port1,host2:port2/path`. The
    /// default port is 5050. A prefix `master@` is ignored.
    fn from_str(text: &str) -> Result<Masters, BadMasters> {
        let text = text.trim();
        if ZkUrl::is_one(text) {
            return Ok(Masters::ZooKeeper(text.parse()?));
        }
        let mut masters = Vec::new();
        for text in text.split(',') {
            let master = host_port(text.trim())?;
            if !masters.contains(&master) {
                masters.push(master);
            }
        }
        match masters.len() {
            1 => Ok(Masters::One(masters.remove(0))),
            2..=MASTERS_MAX => Ok(Masters::List(masters)),
            _ => Err(BadMasters::TooMany),
        }
    }
}

fn host_port(text: &str) -> Result<HostPort, BadMasters> {
    let wrong = || BadMasters::Address(text.chars().take(100).collect());
    let master = text.strip_prefix("master@").unwrap_or(text);
    let bare: Option<IpAddr> = master.trim_matches(['[', ']']).parse().ok();
    let (host, port) = match (bare, master.rsplit_once(':')) {
        (Some(ip), _) => (ip.to_string(), MASTER_PORT),
        (None, Some((host, port))) => {
            let host = host.trim_matches(['[', ']']).to_owned();
            (host, port.parse().map_err(|_| wrong())?)
        }
        (None, None) => (master.to_owned(), MASTER_PORT),
    };
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':');
    if host.is_empty() || port == 0 || !host.chars().all(good) {
        return Err(wrong());
    }
    Ok(HostPort { host, port })
}

impl Masters {
    /// Returns the address of one master, or of a ZooKeeper server: the first whose hostname can be resolved. Usually,
    /// all of them are reached through the same network interface.
    ///
    /// # Errors
    /// When no hostname can be resolved. Returns the last error.
    pub async fn look_up_one(&self) -> std::io::Result<SocketAddr> {
        let masters = match self {
            Masters::One(master) => vec![master.clone()],
            Masters::List(masters) => masters.clone(),
            Masters::ZooKeeper(url) => {
                let servers = url.servers();
                let servers = servers.split(',').map(host_port);
                let servers: Result<_, _> = servers.collect();
                servers.map_err(std::io::Error::other)?
            }
        };
        let mut found = Err(std::io::Error::other("there is no address"));
        for master in masters {
            found = master.look_up().await;
            if found.is_ok() {
                break;
            }
        }
        found
    }
}

impl Masters {
    /// Returns true if this is a single master whose address cannot change.
    #[must_use]
    pub fn is_fixed(&self) -> bool {
        matches!(self, Masters::One(master) if master.is_fixed())
    }
}

impl fmt::Display for Masters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Masters::One(master) => master.fmt(f),
            Masters::List(masters) => {
                let masters: Vec<String> = masters.iter().map(HostPort::to_string).collect();
                f.write_str(&masters.join(","))
            }
            Masters::ZooKeeper(url) => url.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_masters_are_parsed() {
        for (text, read) in [
            ("10.0.0.1:7", "10.0.0.1:7"),
            ("localhost", "localhost:5050"),
            (" master@host:1 ", "host:1"),
            ("[::1]:9", "[::1]:9"),
            ("::1", "[::1]:5050"),
            ("a:1, b:2,a:1", "a:1,b:2"),
            ("a,a:5050", "a:5050"),
            ("zk://a:1,b:2/mesos", "zk://a:1,b:2/mesos"),
        ] {
            let masters: Masters = text.parse().unwrap();
            assert_eq!(masters.to_string(), read, "{text}");
        }
        let list: Masters = "a,b".parse().unwrap();
        assert!(matches!(list, Masters::List(masters) if masters.len() == 2));
    }

    #[tokio::test]
    async fn names_without_an_address_are_skipped() {
        let invalid = "x".repeat(64); // longer than a label in the DNS
        for (text, expected) in [
            (format!("{invalid}:1,127.0.0.1:2,127.0.0.1:3"), Some(2)),
            (format!("zk://{invalid}:1,127.0.0.1:2/mesos"), Some(2)),
            (format!("{invalid}:1,{invalid}:2"), None),
        ] {
            let masters: Masters = text.parse().unwrap();
            let found = masters.look_up_one().await;
            assert_eq!(found.ok().map(|it| it.port()), expected, "{text}");
        }
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for text in ["", ":", "host:", ":1", "host:0", "h:1,", "@h:1", "zk://a:1", "http://a:1"] {
            assert!(text.parse::<Masters>().is_err(), "{text}");
        }
        let many: Vec<String> = (0..=MASTERS_MAX).map(|i| format!("h{i}")).collect();
        assert_eq!(many.join(",").parse::<Masters>(), Err(BadMasters::TooMany));
    }
}
