//! Addresses of masters and other nodes, as users write them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::str::FromStr;
use std::time::Duration;

use election::Masters;
use libproc::{Pid, Upid};
use tokio::net::TcpStream;

use crate::error::ErrorKind::Invalid;
use crate::error::Result;

/// Maximum time for one of several addresses to accept a connection.
const CONNECTING: Duration = Duration::from_secs(1);

/// Parses an address that names several masters. `None`: it names one.
///
/// # Errors
/// Fails if the address is invalid.
pub fn elected(text: &str) -> Result<Option<Masters>> {
    if !text.contains(',') && !text.starts_with("zk://") {
        return Ok(None);
    }
    let masters: Masters = parse(text)?;
    Ok((!matches!(masters, Masters::One(_))).then_some(masters))
}

/// Parses what a user has written.
pub(crate) fn parse<T: FromStr<Err: ToString>>(text: &str) -> Result<T> {
    let parsed = text.parse();
    parsed.map_err(|error: T::Err| Invalid.error(error.to_string()))
}

/// Parses the masters that a daemon follows: several, or one whose name can get another address.
/// `None`: the address of the master is fixed.
///
/// # Errors
/// Fails if the address is invalid.
pub fn followed(text: &str) -> Result<Option<Masters>> {
    let one = || text.parse().ok().filter(|masters: &Masters| !masters.is_fixed());
    Ok(elected(text)?.or_else(one))
}

/// Returns the address of one of these masters, or of their ZooKeeper.
///
/// # Errors
/// Fails if its hostname cannot be resolved.
pub async fn look_up_one(masters: &Masters) -> Result<SocketAddr> {
    let found = masters.look_up_one().await;
    found.map_err(|error| Invalid.caused(&format!("could not look up {masters}"), &error))
}

/// Returns the address of a process by its id and the address of its node.
///
/// # Panics
/// Panics if the id is invalid.
pub fn pid_at<P>(id: &str, address: SocketAddr) -> Pid<P> {
    let upid = Upid::new(id, address).expect("the ids of masters and agents are ids");
    upid.to_string().parse().expect("a printed address reads back")
}

/// Resolves the address of a server, as [`resolve`] does. If its name has several addresses, returns the first one that
/// accepts connections.
///
/// # Errors
/// Fails if the address is invalid, or its hostname cannot be resolved.
pub async fn reachable(text: &str, default_port: u16) -> Result<SocketAddr> {
    let addresses = resolve_all(text, default_port)?;
    if addresses.len() > 1 {
        for address in &addresses {
            let connecting = tokio::time::timeout(CONNECTING, TcpStream::connect(address));
            if matches!(connecting.await, Ok(Ok(_))) {
                return Ok(*address);
            }
        }
    }
    Ok(addresses[0])
}

/// Resolves an address: `ip:port`, `host:port` or `host`, also with `http://` or `master@` before
/// it.
///
/// # Errors
/// Fails if the address is invalid, or its hostname cannot be resolved.
pub fn resolve(text: &str, default_port: u16) -> Result<SocketAddr> {
    Ok(resolve_all(text, default_port)?[0])
}

/// Returns all addresses of a name, at least one.
fn resolve_all(text: &str, default_port: u16) -> Result<Vec<SocketAddr>> {
    if text.starts_with("zk://") {
        return Err(Invalid.error(format!(
            "`{text}`: expected the host:port of a single node, not a ZooKeeper URL"
        )));
    }
    let bare = text.strip_prefix("http://").unwrap_or(text).trim_end_matches('/');
    let bare = bare.rsplit_once('@').map_or(bare, |(_, address)| address);
    if let Ok(address) = bare.parse::<SocketAddr>() {
        return Ok(vec![address]);
    }
    if let Ok(ip) = bare.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, default_port)]);
    }
    let (host, port) = match bare.split_once(':') {
        Some((host, port)) => (host, port.parse().ok()),
        None => (bare, Some(default_port)),
    };
    let Some(port) = port.filter(|_| !host.is_empty()) else {
        return Err(Invalid.error(format!("`{text}` is not an address like host:port")));
    };
    let found = (host, port).to_socket_addrs();
    let unknown = |error| Invalid.caused(&format!("could not find the host `{host}`"), &error);
    let mut found: Vec<SocketAddr> = found.map_err(unknown)?.collect();
    found.sort_by_key(SocketAddr::is_ipv6); // nodes listen on IPv4 unless told otherwise
    if found.is_empty() {
        return Err(Invalid.error(format!("the host `{host}` has no address")));
    }
    Ok(found)
}

/// Returns the address of this machine on the way to another one. Without a route, returns the unspecified address.
pub fn ip_towards(other: SocketAddr) -> IpAddr {
    if other.ip().is_loopback() {
        return other.ip();
    }
    let any: IpAddr = match other {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    sdk::source_ip(other).unwrap_or(any)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_several_forms() {
        let address = |text: &str| resolve(text, 5050).unwrap().to_string();
        assert_eq!(address("10.0.0.1:80"), "10.0.0.1:80");
        assert_eq!(address("10.0.0.1"), "10.0.0.1:5050");
        assert_eq!(address("master@10.0.0.1:80"), "10.0.0.1:80");
        assert_eq!(address("http://10.0.0.1:80/"), "10.0.0.1:80");
        assert_eq!(address("localhost:80"), "127.0.0.1:80");
        assert_eq!(address("[::1]:80"), "[::1]:80");
    }

    #[test]
    fn invalid_address_is_refused_with_reason() {
        for bad in ["", ":5050", "host:port", "zk://h:2181/mesos", "1.2.3.4:99999"] {
            assert!(resolve(bad, 5050).is_err(), "{bad}");
        }
        let error = resolve("zk://h:2181/mesos", 5050).unwrap_err();
        assert!(error.to_string().contains("ZooKeeper"), "{error}");
    }

    #[test]
    fn client_of_loopback_master_binds_to_loopback() {
        let master = "127.0.0.1:5050".parse().unwrap();
        assert_eq!(ip_towards(master), IpAddr::V4(Ipv4Addr::LOCALHOST));
    }
}
