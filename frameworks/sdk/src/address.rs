//! Addresses of masters as users write them.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use api::MASTER_PORT;
use tokio::net::TcpStream;
use tokio::time::timeout;

use election::Leader;

use crate::error::Error;

/// Address of a master, whose host may still have to be resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MasterAddress {
    /// Process id.
    pub(crate) id: String,
    /// Hostname or IP address.
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl MasterAddress {
    /// Parses `host:port` with an optional `id@` in front. The port is optional.
    pub(crate) fn parse(text: &str) -> Result<MasterAddress, Error> {
        let invalid = || Error::InvalidMaster(text.chars().take(100).collect());
        let text = text.trim();
        let (id, place) = text.rsplit_once('@').unwrap_or((api::MASTER, text));
        let bare: Option<IpAddr> = place.trim_matches(['[', ']']).parse().ok();
        let (host, port) = match (bare, place.rsplit_once(':')) {
            (Some(ip), _) => (ip.to_string(), MASTER_PORT),
            (None, Some((host, port))) => {
                let host = host.trim_matches(['[', ']']).to_owned();
                (host, port.parse().map_err(|_| invalid())?)
            }
            (None, None) => (place.to_owned(), MASTER_PORT),
        };
        let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':');
        if id.is_empty() || host.is_empty() || port == 0 || !host.chars().all(good) {
            return Err(invalid());
        }
        let id = id.to_owned();
        Ok(MasterAddress { id, host, port })
    }

    /// Returns the address of the leading master.
    pub(crate) fn of(leader: &Leader) -> MasterAddress {
        let upid = leader.pid.upid();
        MasterAddress { id: upid.id().to_string(), ..upid.address().into() }
    }

    /// Resolves the address. IPv4 comes first, because most masters listen there.
    pub(crate) async fn look_up(&self) -> Result<SocketAddr, Error> {
        Ok(self.look_up_all().await?[0])
    }

    /// Returns false if the host has no address, or its port refuses connections.
    pub(crate) async fn may_listen(&self) -> bool {
        let Ok(address) = self.look_up().await else {
            return false;
        };
        let connected = timeout(Duration::from_secs(1), TcpStream::connect(address)).await;
        !matches!(connected, Ok(Err(why)) if why.kind() == std::io::ErrorKind::ConnectionRefused)
    }

    /// Returns all addresses of the host, at least one, and those of IPv4 first.
    pub(crate) async fn look_up_all(&self) -> Result<Vec<SocketAddr>, Error> {
        if let Ok(ip) = self.host.parse() {
            return Ok(vec![SocketAddr::new(ip, self.port)]);
        }
        let failed = |source| Error::Lookup { master: self.to_string(), source };
        let found = tokio::net::lookup_host((self.host.as_str(), self.port)).await;
        let mut found: Vec<_> = found.map_err(failed)?.collect();
        if found.is_empty() {
            return Err(failed(std::io::Error::other("the host has no address")));
        }
        found.sort_by_key(SocketAddr::is_ipv6);
        Ok(found)
    }
}

impl From<SocketAddr> for MasterAddress {
    fn from(address: SocketAddr) -> MasterAddress {
        MasterAddress {
            id: api::MASTER.to_owned(),
            host: address.ip().to_string(),
            port: address.port(),
        }
    }
}

impl std::fmt::Display for MasterAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn master_location_formats_are_parsed() {
        for (text, id, host, port) in [
            ("127.0.0.1:5050", "master", "127.0.0.1", 5050),
            ("localhost:7", "master", "localhost", 7),
            ("master@10.0.0.1:5050", "master", "10.0.0.1", 5050),
            ("other@[::1]:9", "other", "::1", 9),
            ("::1", "master", "::1", 5050),
            (" node-1.example ", "master", "node-1.example", 5050),
        ] {
            let read = MasterAddress::parse(text).unwrap();
            assert_eq!((read.id.as_str(), read.host.as_str(), read.port), (id, host, port));
        }
    }

    #[test]
    fn invalid_addresses_are_errors() {
        for text in ["", ":", "host:", ":1", "host:0", "host:99999", "@h:1", "zk://a:1,b:2/mesos"] {
            assert!(MasterAddress::parse(text).is_err(), "{text}");
        }
    }
}
