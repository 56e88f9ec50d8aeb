//! URLs of ZooKeeper ensembles: `zk://user:password@host1:port,host2:port/path`.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;

/// Port of a server without an explicit one.
const PORT: u16 = 2181;
/// Prefix of all these URLs.
const SCHEME: &str = "zk://";
/// Maximum number of servers.
const SERVERS_MAX: usize = 64;

/// Address of an ensemble, and the path below which this cluster keeps its znodes.
#[derive(Clone, PartialEq, Eq)]
pub struct ZkUrl {
    credentials: Option<(String, String)>,
    servers: Vec<String>,
    path: String,
}

/// The reason why a URL is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}: expected zk://host1:port1,host2:port2/path or zk://user:password@host1:port1/path")]
pub struct BadUrl(&'static str);

impl ZkUrl {
    /// Returns true if the text starts with `zk://`.
    pub fn is_one(text: &str) -> bool {
        text.starts_with(SCHEME)
    }

    /// Returns the servers as `host:port`, separated by commas.
    pub fn servers(&self) -> String {
        self.servers.join(",")
    }

    /// Returns the first server as `host:port`.
    #[deprecated(note = "this server may be down: use `servers`")]
    pub fn first_server(&self) -> &str {
        &self.servers[0]
    }

    /// Returns the path, starting with a slash and not ending with one.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns user and password, if given.
    pub(super) fn credentials(&self) -> Option<(&str, &str)> {
        let credentials = self.credentials.as_ref();
        credentials.map(|(user, password)| (user.as_str(), password.as_str()))
    }

    /// Returns the URL of a path below this one.
    #[must_use]
    pub fn below(&self, name: &str) -> ZkUrl {
        let path = format!("{}/{name}", self.path);
        ZkUrl { path, ..self.clone() }
    }
}

impl FromStr for ZkUrl {
    type Err = BadUrl;

    fn from_str(text: &str) -> Result<ZkUrl, BadUrl> {
        let rest = text.trim().strip_prefix(SCHEME);
        let rest = rest.ok_or(BadUrl("it does not begin with zk://"))?;
        let (place, path) = rest.split_once('/').ok_or(BadUrl("it has no path"))?;
        let (credentials, servers) = match place.rsplit_once('@') {
            None => (None, place),
            Some((credentials, servers)) => {
                let pair = credentials.split_once(':').filter(|(user, _)| !user.is_empty());
                let (user, password) = pair.ok_or(BadUrl("the user has no password"))?;
                (Some((user.to_owned(), password.to_owned())), servers)
            }
        };
        let servers: Result<Vec<_>, _> = servers.split(',').map(server).collect();
        let servers = servers?;
        if servers.len() > SERVERS_MAX {
            return Err(BadUrl("it has more than 64 servers"));
        }
        Ok(ZkUrl { credentials, servers, path: clean(path)? })
    }
}

/// Parses `host:port` or a host. IPv6 addresses are in brackets.
fn server(text: &str) -> Result<String, BadUrl> {
    let (host, port) = match text.rsplit_once(':') {
        Some(_) if text.ends_with(']') => (text, PORT),
        None => (text, PORT),
        Some((host, port)) => {
            let port = port.parse().ok().filter(|port| *port != 0);
            (host, port.ok_or(BadUrl("a port is not a number from 1 to 65535"))?)
        }
    };
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    let bracketed = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let is_host = match bracketed {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.chars().all(good),
    };
    match is_host {
        true => Ok(format!("{host}:{port}")),
        false => Err(BadUrl("a host name or address is invalid")),
    }
}

fn clean(path: &str) -> Result<String, BadUrl> {
    let path = path.trim_end_matches('/');
    let parts: Vec<&str> = path.split('/').collect();
    let good = |part: &&str| {
        !part.is_empty() && *part != "." && *part != ".." && !part.chars().any(char::is_control)
    };
    if path.is_empty() || parts[0] == "zookeeper" {
        return Err(BadUrl("the path is missing or reserved by ZooKeeper"));
    }
    match parts.iter().all(good) {
        true => Ok(format!("/{path}")),
        false => Err(BadUrl("the path has an invalid component")),
    }
}

impl fmt::Display for ZkUrl {
    /// Formats the URL without the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(SCHEME)?;
        if let Some((user, _)) = &self.credentials {
            write!(f, "{user}:***@")?;
        }
        write!(f, "{}{}", self.servers(), self.path)
    }
}

impl fmt::Debug for ZkUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_parsed_and_normalized() {
        let url: ZkUrl = "zk://a:1,b/mesos/x/".parse().unwrap();
        assert_eq!((url.servers().as_str(), url.path()), ("a:1,b:2181", "/mesos/x"));
        assert_eq!(url.credentials(), None);
        let url: ZkUrl = "zk://me:p@ss:word@10.0.0.1:2181/mesos".parse().unwrap();
        assert_eq!(url.credentials(), Some(("me", "p@ss:word")));
        assert_eq!(url.to_string(), "zk://me:***@10.0.0.1:2181/mesos");
        assert_eq!(url.below("registry").path(), "/mesos/registry");
        let url: ZkUrl = "zk://[::1]:2182,[fe80::1],b/mesos".parse().unwrap();
        assert_eq!(url.servers(), "[::1]:2182,[fe80::1]:2181,b:2181");
    }

    #[test]
    fn invalid_urls_are_rejected() {
        for text in [
            "",
            "a:1/mesos",
            "zk://a:1",
            "zk://a:1/",
            "zk:///mesos",
            "zk://a:1,,b/mesos",
            "zk://a:0/mesos",
            "zk://a:99999/mesos",
            "zk://me@a:1/mesos",
            "zk://::1:2181/mesos",
            "zk://[::g]:2181/mesos",
            "zk://[::1/mesos",
            "zk://a:1//mesos",
            "zk://a:1/x/../y",
            "zk://a:1/zookeeper/config",
        ] {
            assert!(text.parse::<ZkUrl>().is_err(), "{text}");
        }
    }
}
