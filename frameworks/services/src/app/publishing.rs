//! Addresses of apps: ports on which all machines listen, as with `tepui services run -p 8000:80`, and names for other
//! tasks. Both are labels, which earlier schedulers keep without effect.

use std::net::Ipv4Addr;

use api::services::{
    DRAIN, ListenOn, PROXY, PortOfMachines, Protocol, ServiceInfo, ServicePort, TARGET,
};
use types::parse_duration;

use super::{App, Flaw, NeededPort};
use crate::project::{PROJECT, SERVICE};

/// Label of a port: the port on which all machines listen, such as `8000`, or `127.0.0.1:8000` for programs on the same
/// machine only.
pub const PUBLISH: &str = "tepui.publish";
/// Label of an app: names besides the last part of its id, separated by commas. With this label, even an empty one,
/// other tasks find the app by name although it publishes no port. Names with dots count only within the group of the
/// app.
pub const NAMES: &str = "tepui.names";
/// Label of an app with a network of its own: ports that other tasks reach at its names, separated by commas.
pub const PORTS: &str = "tepui.ports";
/// Label of a port with the address of the agent at which it is published.
pub(crate) const HOST_IP: &str = "host_ip";

const EXPECTED: &str =
    "expected a port, such as 8000, or 127.0.0.1:8000 for programs on the same machine only";
/// Names by which a task finds its own machine, whatever services exist.
const OWN_MACHINE: [&str; 3] = ["localhost", "ip6-localhost", "ip6-loopback"];
/// Maximum length of a name in bytes. Ids of apps have the same limit.
const NAME_BYTES_MAX: usize = 200;

impl NeededPort {
    /// Returns the address of the agent at which each instance has this port. `None`: all of its addresses.
    ///
    /// The agent's port leads to the same program as the published one, so it must not be open to more clients than
    /// that.
    pub fn agent_address(&self) -> Option<&str> {
        let published = self.service_port().ok().flatten();
        let is_private = published.is_some_and(|it| it.listen_on == ListenOn::Loopback);
        let given = self.labels.get(HOST_IP).map(String::as_str);
        given.or((is_private && self.host.is_none()).then_some("127.0.0.1"))
    }

    /// Returns the port of the service that instances serve, and on which port all machines listen. `None`: neither
    /// other tasks nor other machines find the port.
    ///
    /// # Errors
    /// Fails if the labels are invalid.
    pub fn service_port(&self) -> Result<Option<ServicePort>, &'static str> {
        let target = self.labels.get(TARGET);
        let target = target.map(|target| port(target).ok_or("expected a port, such as 80"));
        let target = target.transpose()?;
        check_proxy(self.labels.get(PROXY))?;
        let protocol = match self.protocol.as_str() {
            "udp" => Protocol::Udp,
            _ => Protocol::Tcp,
        };
        let Some(published) = self.labels.get(PUBLISH) else {
            let port = |port| ServicePort { protocol, ..unpublished(port) };
            return Ok(target.map(port));
        };
        let (listen_on, published) = match published.rsplit_once(':') {
            None => (ListenOn::Machine, published.as_str()),
            Some((ip, port)) => match ip.parse::<Ipv4Addr>() {
                Ok(ip) if ip.is_loopback() => (ListenOn::Loopback, port),
                Ok(ip) if ip.is_unspecified() => (ListenOn::Machine, port),
                Ok(_) | Err(_) => return Err(EXPECTED),
            },
        };
        let published = port(published).ok_or(EXPECTED)?;
        Ok(Some(ServicePort {
            port: target.or(self.container).unwrap_or(published),
            published: Some(published),
            listen_on,
            protocol,
        }))
    }
}

/// Checks the value of a label for the PROXY protocol.
fn check_proxy(label: Option<&String>) -> Result<(), &'static str> {
    match label.map(String::as_str) {
        Some("true" | "false") | None => Ok(()),
        Some(_) => Err("tepui.proxy: expected true or false"),
    }
}

impl App {
    /// Returns the names of the app, and the ports that are reached at these or on all machines. `None`: the app has no
    /// address. Invalid labels are ignored: see [`App::validate`].
    pub fn service(&self) -> Option<ServiceInfo> {
        let needed = self.needed_ports();
        let needed = needed.iter().filter_map(|port| port.service_port().ok()?);
        let mut ports: Vec<ServicePort> = needed.collect();
        for port in words(self.labels.get(PORTS)).filter_map(port) {
            let has = |known: &ServicePort| (known.port, known.protocol) == (port, Protocol::Tcp);
            if !ports.iter().any(has) {
                ports.push(unpublished(port));
            }
        }
        let others = self.labels.get(NAMES);
        if ports.is_empty() && others.is_none() {
            return None;
        }
        let mut names: Vec<String> = Vec::new();
        // The name that Docker Compose gives to the first container of a service.
        let container = self.labels.get(PROJECT).zip(self.labels.get(SERVICE));
        let container = container.map(|(project, service)| format!("{project}-{service}-1"));
        let others = words(others).chain(container.as_deref());
        let others = others.filter(|name| name_error(name).is_none());
        for name in self.id.names().next_back().into_iter().chain(others) {
            if !names.iter().any(|known| known == name) {
                names.push(name.to_owned());
            }
        }
        Some(ServiceInfo { id: self.id.to_string(), names, ports })
    }

    /// Returns the ports that each instance needs on its own machine, each with its address. `None`: all addresses.
    pub(crate) fn fixed_ports(&self) -> Vec<(Option<Ipv4Addr>, PortOfMachines)> {
        let mut fixed = Vec::new();
        for port in self.needed_ports() {
            let Some(number) = port.host else { continue };
            let ip = port.agent_address().and_then(|ip| ip.parse::<Ipv4Addr>().ok());
            fixed.extend(port.protocol.split(',').map(|name| {
                let protocol = if name.trim() == "udp" { Protocol::Udp } else { Protocol::Tcp };
                (ip.filter(|ip| !ip.is_unspecified()), PortOfMachines { number, protocol })
            }));
        }
        fixed
    }

    /// Returns the loopback addresses of published ports for which machines listen on 127.0.0.1 instead.
    pub(crate) fn replaced_addresses(&self) -> Vec<Ipv4Addr> {
        let ip = |port: &NeededPort| port.labels.get(PUBLISH)?.rsplit_once(':')?.0.parse().ok();
        let mut ips: Vec<Ipv4Addr> = self.needed_ports().iter().filter_map(ip).collect();
        ips.retain(|ip| ip.is_loopback() && *ip != Ipv4Addr::LOCALHOST);
        ips
    }

    pub(super) fn flaws_of_published_ports(&self) -> Vec<Flaw> {
        let mut flaws = Vec::new();
        let ports = self.needed_ports();
        for (place, port) in ports.iter().enumerate() {
            let path = format!("/ports({place})/labels");
            match port.service_port() {
                Err(error) => flaws.push(Flaw::new(path, error)),
                Ok(Some(_)) if port.protocol.contains(',') => {
                    let error = "a port that is published on all machines has one protocol: add a port for the other one";
                    flaws.push(Flaw::new(path, error));
                }
                Ok(_) => {}
            }
        }
        let ports = self.service().map_or_else(Vec::new, |service| service.ports);
        let published = ports.iter().filter_map(ServicePort::on_machines);
        let published: Vec<PortOfMachines> = published.collect();
        let twice = published.iter().enumerate();
        let twice = twice.filter(|(place, port)| published[..*place].contains(port));
        flaws.extend(
            twice.take(1).map(|(_, port)| {
                Flaw::new("/ports", format!("the port {port} is published twice"))
            }),
        );
        if let Err(error) = check_proxy(self.labels.get(PROXY)) {
            flaws.push(Flaw::new("/labels", error));
        }
        let drain = self.labels.get(DRAIN);
        if drain.is_some_and(|text| parse_duration(text).is_err()) {
            let error = "expected the maximum time for connections to end, such as 30s";
            flaws.push(Flaw::new(format!("/labels/{DRAIN}"), error));
        }
        let hides_internet = |name: &str| {
            (name.contains('.') && self.id.parent().is_root()).then(|| {
                format!("invalid name {name:?}: names with dots count only within a group. Move the app into one")
            })
        };
        let mut names = words(self.labels.get(NAMES));
        if let Some(error) =
            names.find_map(|name| name_error(name).or_else(|| hides_internet(name)))
        {
            flaws.push(Flaw::new(format!("/labels/{NAMES}"), error));
        }
        if self.labels.contains_key(PORTS) && !self.has_own_network() {
            let error = "the app uses the network of its machine, where other programs may have these ports: set networks \
                         to [{\"mode\": \"container/bridge\"}]";
            flaws.push(Flaw::new(format!("/labels/{PORTS}"), error));
        }
        if let Some(wrong) = words(self.labels.get(PORTS)).find(|text| port(text).is_none()) {
            let error = format!("invalid port {wrong:?}: expected ports such as 80,443");
            flaws.push(Flaw::new(format!("/labels/{PORTS}"), error));
        }
        flaws
    }
}

/// Parses a port other than 0.
pub(crate) fn port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port > 0)
}

fn unpublished(port: u16) -> ServicePort {
    ServicePort { port, published: None, listen_on: ListenOn::default(), protocol: Protocol::Tcp }
}

/// Returns the words of a label that are separated by commas.
pub(crate) fn words(label: Option<&String>) -> impl Iterator<Item = &str> {
    let words = label.into_iter().flat_map(|text| text.split(','));
    words.map(str::trim).filter(|word| !word.is_empty())
}

/// Returns why this cannot be a name besides the id. `None`: it can be one.
pub(crate) fn name_error(name: &str) -> Option<String> {
    if is_own_machine(name) {
        return Some(format!(
            "invalid name {name:?}: it is the name of each task's own machine. Choose another one"
        ));
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_part = |part: &str| !part.is_empty() && part.bytes().all(is_allowed);
    let is_name = name.len() <= NAME_BYTES_MAX && name.split('.').all(is_part);
    (!is_name).then(|| {
        format!(
            "invalid name {name:?}: expected letters, digits, hyphens, underscores and single dots between them, up to \
             {NAME_BYTES_MAX} bytes"
        )
    })
}

/// Returns whether a task finds its own machine by this name.
fn is_own_machine(name: &str) -> bool {
    OWN_MACHINE.iter().any(|own| own.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::app::read_app;
    use crate::path::PathId;

    fn service(mut more: Value) -> Result<Option<ServiceInfo>, String> {
        crate::view::extend(&mut more, json!({"id": "/shop/a", "cmd": "x"}));
        let app = read_app(more, &PathId::root()).map_err(|flaws| flaws.to_string())?;
        Ok(app.service())
    }

    fn ports(definitions: Value) -> Result<Vec<ServicePort>, String> {
        let service = service(json!({"portDefinitions": definitions}))?;
        Ok(service.map_or_else(Vec::new, |service| service.ports))
    }

    #[test]
    fn published_ports_are_labels() {
        let label =
            |publish: &str| json!([{"labels": {"tepui.publish": publish, "tepui.port": "80"}}]);
        let port = |listen_on| ServicePort {
            port: 80,
            published: Some(8000),
            listen_on,
            protocol: Protocol::Tcp,
        };
        assert_eq!(ports(label("8000")), Ok(vec![port(ListenOn::Machine)]));
        assert_eq!(ports(label("127.0.0.1:8000")), Ok(vec![port(ListenOn::Loopback)]));
        assert_eq!(ports(json!([{"labels": {"a": "b"}}])), Ok(Vec::new()));
        for wrong in ["web", "0", "10.0.0.1:8000", "80:81:82"] {
            let error = ports(label(wrong)).unwrap_err();
            assert!(error.contains("labels: expected a port"), "{error}");
        }
        let twice = json!([{"labels": {"tepui.publish": "1"}}, {"labels": {"tepui.publish": "1"}}]);
        assert!(ports(twice).unwrap_err().contains("published twice"));
        let both = json!([{"labels": {"tepui.publish": "1"}}, {"protocol": "udp", "labels": {"tepui.publish": "1"}}]);
        let protocols = ports(both).unwrap().into_iter().map(|it| it.protocol);
        assert!(protocols.eq([Protocol::Tcp, Protocol::Udp]));
        let mixed = json!([{"protocol": "udp,tcp", "labels": {"tepui.publish": "1"}}]);
        assert!(ports(mixed).unwrap_err().contains("has one protocol"));
        let proxied = json!([{"labels": {"tepui.publish": "1", "tepui.proxy": "v2"}}]);
        assert!(ports(proxied).unwrap_err().contains("expected true or false"));
        let only_names = json!([{"labels": {"tepui.port": "1"}}, {"labels": {"tepui.port": "2"}}]);
        assert_eq!(ports(only_names), Ok(vec![unpublished(1), unpublished(2)]));
    }

    #[test]
    fn app_has_names_if_a_label_requests_them() {
        assert_eq!(service(json!({})), Ok(None));
        let own = json!([{"mode": "container/bridge"}]);
        let named = |names: &str, ports: &str| {
            let labels = json!({"tepui.names": names, "tepui.ports": ports});
            service(json!({"networks": own, "labels": labels}))
        };
        let named_a = named("", "").unwrap().unwrap();
        assert_eq!((named_a.names, named_a.ports), (vec!["a".to_owned()], vec![]));
        let aliases = named("db, shop_db-1,a", "5432,80").unwrap().unwrap();
        assert_eq!(aliases.names, ["a", "db", "shop_db-1"]);
        assert_eq!(aliases.ports, [unpublished(5432), unpublished(80)]);
        for (names, ports, why) in [
            ("a b", "", "invalid name \"a b\""),
            ("api..com", "", "single dots between them"),
            ("db,LocalHost", "", "each task's own machine"),
            ("", "http", "invalid port \"http\""),
        ] {
            let error = named(names, ports).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
        assert_eq!(named("xmpp.meet.jitsi", "").unwrap().unwrap().names, ["a", "xmpp.meet.jitsi"]);
        let alone = json!({"id": "/a", "cmd": "x", "labels": {NAMES: "docs.rs"}});
        let flaws = read_app(alone, &PathId::root()).unwrap_err().to_string();
        assert!(flaws.contains("only within a group"), "{flaws}");
        let of_project = service(json!({"labels": {NAMES: "", PROJECT: "my_shop", SERVICE: "a"}}));
        assert_eq!(of_project.unwrap().unwrap().names, ["a", "my_shop-a-1"]);
        let shared = service(json!({"labels": {"tepui.ports": "80"}})).unwrap_err();
        assert!(shared.contains("container/bridge"), "{shared}");
    }

    #[test]
    fn time_for_connections_is_checked() {
        let drained = |time: &str| service(json!({"labels": {"tepui.drain": time}}));
        assert_eq!(drained("30s"), Ok(None));
        for wrong in ["30", "-5s", "soon"] {
            let error = drained(wrong).unwrap_err();
            assert!(error.contains("such as 30s"), "{error}");
        }
    }
}
