//! Ports of containers that are published on the machine.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::str::FromStr;

use mesos_api::{Label, Labels, NetworkInfo, PortMapping};
use serde::{Deserialize, Serialize};

/// Name of the network whose containers can publish ports on their machine.
pub const BRIDGE: &str = "bridge";

/// A port of a container that is published on the machine, written as for `docker run -p`:
/// `[[IP:]HOST-PORT:]PORT[/udp]`.
///
/// ```
/// let web: sdk::PublishedPort = "8080:80".parse().unwrap();
/// assert_eq!((web.host_port, web.container_port), (Some(8080), 80));
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PublishedPort {
    /// Address of the machine. `None`: all of its addresses.
    pub host_ip: Option<Ipv4Addr>,
    /// Port of the machine, which does not have to be part of an offer. `None`: a port of the offer.
    pub host_port: Option<u16>,
    /// Port of the container.
    pub container_port: u16,
    /// True for UDP, false for TCP.
    pub udp: bool,
}

/// The text does not describe a published port.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid port {text:?}: {why}")]
pub struct BadPort {
    text: String,
    why: &'static str,
}

const EXPECTED: &str = "expected the port of the container, such as 80, or also that of the machine, such as 8080:80, \
                        127.0.0.1:8080:80 or 53:53/udp";
const ONLY_V4: &str = "ports are published on IPv4 addresses only";
const NO_SCTP: &str = "only ports of tcp and udp can be published";
const UNEVEN: &str = "a range of the machine needs a range of the container with as many ports, such as 8000-8002:80-82";
const ONE: &str = "expected one port, not a range";

impl PublishedPort {
    /// Parses a published port or a range of them: `8000-8002:80-82`.
    ///
    /// # Errors
    /// Returns the reason why the text is invalid, or why its form of `docker run` is not supported.
    pub fn parse_range(text: &str) -> Result<Vec<PublishedPort>, BadPort> {
        ports(text).map_err(|why| BadPort { text: text.to_owned(), why })
    }

    /// Returns the number of ports that a task needs of an offer.
    pub fn count_offered(ports: &[PublishedPort]) -> u32 {
        ports.iter().filter(|port| port.host_port.is_none()).count() as u32
    }

    /// Returns the port of the machine for each published port. `offered`: the ports among the
    /// resources of the task, the last of which belong to published ports.
    pub fn host_ports(ports: &[PublishedPort], offered: &[u16]) -> Vec<u16> {
        let own = offered.len().saturating_sub(PublishedPort::count_offered(ports) as usize);
        let mut offered = offered[own..].iter().copied();
        let number = |port: &PublishedPort| port.host_port.or_else(|| offered.next()).unwrap_or(0);
        ports.iter().map(number).collect()
    }

    fn protocol(&self) -> &'static str {
        if self.udp { "udp" } else { "tcp" }
    }
}

/// Returns the network of a task that publishes ports. Its other ports have the same number in the
/// container and on the machine.
pub(crate) fn network(ports: &[PublishedPort], offered: &[u16]) -> NetworkInfo {
    let host_ports = PublishedPort::host_ports(ports, offered);
    let own = offered.iter().filter(|port| !host_ports.contains(port));
    let own = own.map(|port| PortMapping {
        host_port: (*port).into(),
        container_port: (*port).into(),
        protocol: Some("tcp,udp".to_owned()),
    });
    let published = ports.iter().zip(&host_ports);
    let published = published.map(|(port, host_port)| PortMapping {
        host_port: (*host_port).into(),
        container_port: port.container_port.into(),
        protocol: Some(port.protocol().to_owned()),
    });
    let label = |(port, host_port): (&PublishedPort, &u16)| {
        let value = port.host_ip?.to_string();
        Some(Label { key: format!("host_ip/{host_port}/{}", port.protocol()), value: Some(value) })
    };
    let labels: Vec<Label> = ports.iter().zip(&host_ports).filter_map(label).collect();
    NetworkInfo {
        name: Some(BRIDGE.to_owned()),
        port_mappings: own.chain(published).collect(),
        labels: (!labels.is_empty()).then_some(Labels { labels }),
        ..NetworkInfo::default()
    }
}

impl fmt::Display for PublishedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(ip) = self.host_ip {
            write!(f, "{ip}:")?;
        }
        match self.host_port {
            Some(port) => write!(f, "{port}:")?,
            None if self.host_ip.is_some() => f.write_str(":")?,
            None => {}
        }
        write!(f, "{}", self.container_port)?;
        f.write_str(if self.udp { "/udp" } else { "" })
    }
}

/// Parses the forms of `docker run -p`. Returns the reason if that is not possible.
fn ports(text: &str) -> Result<Vec<PublishedPort>, &'static str> {
    let (numbers, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let udp = match protocol.to_ascii_lowercase().as_str() {
        "tcp" => false,
        "udp" => true,
        "sctp" => return Err(NO_SCTP),
        _ => return Err(EXPECTED),
    };
    if numbers.starts_with('[') {
        return Err(ONLY_V4);
    }
    let (host, container) = match numbers.rsplit_once(':') {
        None => (None, numbers),
        Some((host, container)) => (Some(host), container),
    };
    let (ip, host) = match host.and_then(|host| host.rsplit_once(':')) {
        Some((ip, port)) => (Some(ip), Some(port).filter(|port| !port.is_empty())),
        None => (None, host),
    };
    let ip: Option<IpAddr> = ip.map(str::parse).transpose().map_err(|_| EXPECTED)?;
    let host_ip = match ip {
        Some(IpAddr::V6(_)) => return Err(ONLY_V4),
        Some(IpAddr::V4(ip)) => Some(ip).filter(|ip| !ip.is_unspecified()), // 0.0.0.0 are all addresses
        None => None,
    };
    let container = range(container).ok_or(EXPECTED)?;
    let host = host.map(|host| range(host).ok_or(EXPECTED)).transpose()?;
    if host.as_ref().is_some_and(|host| host.len() != container.len()) {
        return Err(UNEVEN);
    }
    let port = |(place, container_port): (usize, u16)| PublishedPort {
        host_ip,
        host_port: host.as_ref().map(|host| host.start() + place as u16),
        container_port,
        udp,
    };
    Ok(container.enumerate().map(port).collect())
}

/// Parses a port, or the first and the last one of a range.
fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let port = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0);
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = port(first)?..=port(last)?;
    (!range.is_empty()).then_some(range)
}

impl FromStr for PublishedPort {
    type Err = BadPort;

    fn from_str(text: &str) -> Result<PublishedPort, BadPort> {
        match PublishedPort::parse_range(text)?.as_slice() {
            [port] => Ok(port.clone()),
            _ => Err(BadPort { text: text.to_owned(), why: ONE }),
        }
    }
}

impl TryFrom<String> for PublishedPort {
    type Error = BadPort;

    fn try_from(text: String) -> Result<PublishedPort, BadPort> {
        text.parse()
    }
}

impl From<PublishedPort> for String {
    fn from(port: PublishedPort) -> String {
        port.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(text: &str) -> PublishedPort {
        text.parse().unwrap()
    }

    #[test]
    fn published_ports_are_written_as_for_docker() {
        let texts = ["80", "8080:80", "53:53/udp", "127.0.0.1:8080:80", "127.0.0.1::80"];
        for text in texts {
            assert_eq!(port(text).to_string(), text);
        }
        assert_eq!(port("80/tcp"), port("80"));
        assert_eq!(port("53:53/UDP"), port("53:53/udp"));
        assert_eq!(port("0.0.0.0:8080:80"), port("8080:80"));
        assert_eq!(port("127.0.0.1::80").host_port, None);
        for text in ["", "http", "0:80", "80:", "8080:80/sctp", "host:8080:80", "1:2:3:4", "99999"]
        {
            assert!(text.parse::<PublishedPort>().is_err(), "{text}");
        }
    }

    #[test]
    fn ranges_have_a_port_for_each_pair() {
        let range = |text: &str| -> Result<String, &'static str> {
            let ports = PublishedPort::parse_range(text).map_err(|error| error.why)?;
            let texts = ports.iter().map(ToString::to_string).collect::<Vec<_>>();
            Ok(texts.join(" "))
        };
        for (text, ports) in [
            ("8000-8002:80-82", "8000:80 8001:81 8002:82"),
            ("80-81/udp", "80/udp 81/udp"),
            ("127.0.0.1:7000-7001:90-91", "127.0.0.1:7000:90 127.0.0.1:7001:91"),
            ("127.0.0.1::80-81", "127.0.0.1::80 127.0.0.1::81"),
            ("80:80", "80:80"),
        ] {
            assert_eq!(range(text).as_deref(), Ok(ports));
        }
        for (text, why) in [
            ("8000-8010:80", UNEVEN),
            ("[::1]:8000:80", ONLY_V4),
            ("[::1]::80", ONLY_V4),
            ("::1:8000:80", ONLY_V4),
            ("8000:80/sctp", NO_SCTP),
            ("82-80", EXPECTED),
            ("80-", EXPECTED),
            ("localhost:80:80", EXPECTED),
        ] {
            assert_eq!(range(text), Err(why), "{text}");
        }
        assert!("80-81".parse::<PublishedPort>().is_err());
    }

    #[test]
    fn missing_host_ports_are_taken_from_the_offer() {
        let ports = [port("80"), port("127.0.0.1:8080:81"), port("53/udp")];
        assert_eq!(PublishedPort::count_offered(&ports), 2);
        let network = network(&ports, &[31_000, 31_001, 31_002]);
        let mappings = network.port_mappings.iter();
        let mappings: Vec<_> = mappings
            .map(|it| (it.host_port, it.container_port, it.protocol.as_deref().unwrap()))
            .collect();
        let expected = [
            (31_000, 31_000, "tcp,udp"),
            (31_001, 80, "tcp"),
            (8080, 81, "tcp"),
            (31_002, 53, "udp"),
        ];
        assert_eq!(mappings, expected);
        let labels = network.labels.unwrap().labels;
        assert_eq!(labels[0].key, "host_ip/8080/tcp");
    }
}
