//! Ports of services, in the short and the long form.

use std::ops::RangeInclusive;

use serde_json::{Value, json};

use super::budget::Budget;
use super::values::{Fields, text, text_of};
use crate::app::Flaw;

const EXPECTED: &str =
    "expected a port such as \"8000:80\", \"127.0.0.1:8000:80\", \"80\" or \"53:53/udp\"";

/// Approximate memory of a port in the long form.
const PORT_BYTES: usize = 400;

/// Published ports that stand for any free one.
const ANY: [&str; 2] = ["", "0"];

/// Ports of servers that clients often use without naming them, by the name of the image.
const USUAL: [(&str, u16); 12] = [
    ("elasticsearch", 9200),
    ("mariadb", 3306),
    ("memcached", 11211),
    ("minio", 9000),
    ("mongo", 27017),
    ("mysql", 3306),
    ("nats", 4222),
    ("postgis", 5432),
    ("postgres", 5432),
    ("rabbitmq", 5672),
    ("redis", 6379),
    ("valkey", 6379),
];

/// Returns the port on which the program of an image usually listens. `None`: unknown.
pub(super) fn usual(image: &str) -> Option<u16> {
    let name = image.rsplit('/').next()?;
    let name = name.split([':', '@']).next()?;
    let mut known = USUAL.iter().filter(|(known, _)| *known == name);
    known.next().map(|(_, port)| *port)
}

/// Converts a list of ports to the long form, with an entry for each port of a range.
///
/// # Errors
/// Returns the first invalid port.
pub(super) fn long_forms(value: &Value, at: &str, budget: &Budget) -> Result<Value, Flaw> {
    let Value::Array(items) = value else {
        return Err(Flaw::new(at, "expected a list of ports"));
    };
    let mut ports = Vec::new();
    for (place, item) in items.iter().enumerate() {
        let at = format!("{at}({place})");
        match item {
            Value::Object(fields) => ports.push(Value::Object(completed(fields, &at)?)),
            item => {
                let text = text(item, &at)?;
                let short = short_form(&text).ok_or_else(|| Flaw::new(&at, EXPECTED))?;
                budget.spend(short.len() * PORT_BYTES).map_err(|error| Flaw::new(&at, error))?;
                ports.extend(short);
            }
        }
    }
    Ok(ports.into())
}

/// Adds the default protocol to a long form, and writes its ports as Docker Compose does.
fn completed(fields: &Fields, at: &str) -> Result<Fields, Flaw> {
    let mut fields = fields.clone();
    let target = fields.get("target").and_then(text_of);
    let target = target.and_then(|text| text.parse::<u16>().ok());
    let target = target.filter(|port| *port > 0);
    let missing = || Flaw::new(format!("{at}/target"), "expected the port in the container");
    fields.insert("target".to_owned(), json!(target.ok_or_else(missing)?));
    let published = fields.remove("published").and_then(|it| text_of(&it));
    if let Some(published) = published.filter(|text| !ANY.contains(&text.as_str())) {
        let wrong = || Flaw::new(format!("{at}/published"), "expected a port such as 8000");
        range(&published).ok_or_else(wrong)?;
        fields.insert("published".to_owned(), json!(published));
    }
    let protocol = fields.entry("protocol").or_insert(json!("tcp"));
    if let Some(text) = protocol.as_str() {
        *protocol = json!(text.to_ascii_lowercase());
    }
    Ok(fields)
}

/// Parses `[[IP:][PORT[-PORT]]:]PORT[-PORT][/PROTOCOL]`. `None`: it has another form.
fn short_form(text: &str) -> Option<Vec<Value>> {
    let (ports, protocol) = text.rsplit_once('/').unwrap_or((text, "tcp"));
    let protocol = if protocol.is_empty() { "tcp" } else { protocol };
    let (host, container) = match ports.rsplit_once(':') {
        Some((host, container)) => (Some(host), container),
        None => (None, ports),
    };
    let (ip, published) = match host.map(|host| (host, host.rsplit_once(':'))) {
        None => (None, None),
        Some((host, None)) => (None, Some(host)),
        Some((_, Some((ip, published)))) => (Some(ip), Some(published)),
    };
    let ip = ip.map(|ip| ip.trim_start_matches('[').trim_end_matches(']'));
    let ip = ip.filter(|ip| !ip.is_empty());
    if let Some(ip) = ip {
        ip.parse::<std::net::IpAddr>().ok()?;
    }
    let published = published.filter(|ports| !ANY.contains(ports));
    let targets = range(container)?;
    let count = targets.len();
    let published = match published.map(|ports| Some((ports, range(ports)?))) {
        None => vec![None; count],
        Some(None) => return None,
        Some(Some((_, ports))) if ports.len() == count => {
            ports.map(|port| Some(port.to_string())).collect()
        }
        // Any port of the range.
        Some(Some((text, _))) if count == 1 => vec![Some(text.to_owned())],
        Some(Some(_)) => return None,
    };
    let port = |(target, published): (u16, Option<String>)| {
        let protocol = protocol.to_ascii_lowercase();
        let mut port = json!({"mode": "ingress", "target": target, "protocol": protocol});
        if let Some(published) = published {
            port["published"] = json!(published);
        }
        if let Some(ip) = ip {
            port["host_ip"] = json!(ip);
        }
        port
    };
    Some(targets.zip(published).map(port).collect())
}

/// Parses `80` or `80-89`.
pub(super) fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let port = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0);
    let (first, last) = (port(first)?, port(last)?);
    (first <= last).then_some(first..=last)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(port: Value) -> Result<String, String> {
        let ports =
            long_forms(&json!([port]), "/ports", &Budget::default()).map_err(|flaw| flaw.error)?;
        let shown = |port: &Value| {
            let text = |name: &str| port.get(name).and_then(text_of).unwrap_or_default();
            let (ip, published) = (text("host_ip"), text("published"));
            format!("{ip} {published} {} {}", text("target"), text("protocol"))
        };
        let ports: Vec<String> = ports.as_array().unwrap().iter().map(shown).collect();
        Ok(ports.join("; "))
    }

    /// The examples of the specification.
    #[test]
    fn short_forms_are_expanded() {
        for (short, expected) in [
            ("3000", "  3000 tcp"),
            ("3000-3001", "  3000 tcp;   3001 tcp"),
            ("8000:8000", " 8000 8000 tcp"),
            ("9090-9091:8080-8081", " 9090 8080 tcp;  9091 8081 tcp"),
            ("49100:22", " 49100 22 tcp"),
            ("8000-9000:80", " 8000-9000 80 tcp"),
            ("127.0.0.1:8001:8001", "127.0.0.1 8001 8001 tcp"),
            ("127.0.0.1::80", "127.0.0.1  80 tcp"),
            (":8000:80", " 8000 80 tcp"),
            ("127.0.0.1:0:80", "127.0.0.1  80 tcp"),
            ("::1:6000:6000", "::1 6000 6000 tcp"),
            ("[::1]:6001:6001", "::1 6001 6001 tcp"),
            ("6060:6060/udp", " 6060 6060 udp"),
        ] {
            assert_eq!(read(json!(short)).as_deref(), Ok(expected), "{short}");
        }
        assert_eq!(read(json!(80)).as_deref(), Ok("  80 tcp"));
        let long = json!({"name": "web", "target": "80", "published": 8080, "protocol": "TCP"});
        assert_eq!(read(long).as_deref(), Ok(" 8080 80 tcp"));
    }

    #[test]
    fn servers_have_their_usual_port() {
        assert_eq!(usual("ghcr.io/immich-app/postgres:14@sha256:ab"), Some(5432));
        assert_eq!(usual("redis"), Some(6379));
        assert_eq!(usual("localhost:5000/web"), None);
    }

    #[test]
    fn invalid_ports_are_refused() {
        for wrong in ["", "http", "80:", "0", "70000", "1-2:1-3", "2-1", "127.0.0.1:80", "a:1:2"] {
            assert!(read(json!(wrong)).is_err(), "{wrong}");
        }
        assert!(read(json!({"published": 80})).unwrap_err().contains("in the container"));
        assert!(read(json!({"target": 80, "published": "x"})).is_err());
    }
}
