//! Networks that containers request.

use std::net::Ipv4Addr;

use mesos_api::{ContainerInfo, DockerInfo, DockerNetwork, DockerPortMapping};
use mesos_api::{Labels, Message as _, NetworkInfo, PortMapping};
use networks::{Protocol, PublishedPort};

use super::{ContainerOwner, FieldError, Setting, refuse};
use crate::containerizer::{NetworkRequest, remedy};

/// Names of the bridge of the agent: that of Docker, and that of DC/OS.
const BRIDGE: [&str; 2] = ["bridge", "mesos-bridge"];
/// First part of the key of a label in `NetworkInfo`. Port and protocol follow, and the value is the
/// address of the machine at which the port is published.
const HOST_IP: &str = "host_ip";

/// Returns the network that a container requests. `None`: that of the machine.
///
/// # Errors
/// The request is invalid.
pub(super) fn requested(
    info: Option<&ContainerInfo>,
) -> Result<Option<NetworkRequest>, FieldError> {
    let Some(info) = info else { return Ok(None) };
    let docker = info.docker.as_ref();
    let mode = docker.map_or(DockerNetwork::Host, |docker| docker.network);
    let ports = docker.map_or(Ok(Vec::new()), docker_ports);
    let mut ports = ports.map_err(|error| error.under("docker"))?;
    match mode {
        DockerNetwork::Bridge => {
            let labels = info.network_infos.first().and_then(|it| it.labels.as_ref());
            for port in &mut ports {
                port.host_ip =
                    host_ip(labels, port).map_err(|error| error.under("network_infos"))?;
            }
            return Ok(Some(NetworkRequest::Bridge(ports)));
        }
        DockerNetwork::None => return Ok(Some(NetworkRequest::Isolated)),
        DockerNetwork::Host | DockerNetwork::User => {}
    }
    let named = info.network_infos.iter().filter(|it| it.name.is_some());
    let named: Vec<&NetworkInfo> = named.collect();
    let request = match named[..] {
        [] if mode == DockerNetwork::User => {
            refuse("the network USER requires the name of a network")
        }
        [] => Ok(None),
        [network] => by_name(network, ports).map(Some),
        [..] => refuse("a container can join only one network"),
    };
    request.map_err(|error| error.under("network_infos"))
}

fn docker_ports(docker: &DockerInfo) -> Result<Vec<PublishedPort>, FieldError> {
    let ports = docker.port_mappings.iter().map(docker_port);
    let ports = ports.collect::<Result<Vec<_>, _>>();
    let ports = match docker.network {
        DockerNetwork::Bridge | DockerNetwork::User => ports,
        DockerNetwork::Host | DockerNetwork::None if docker.port_mappings.is_empty() => ports,
        DockerNetwork::Host | DockerNetwork::None => {
            refuse("ports can only be published with the networks BRIDGE and USER")
        }
    };
    let ports = ports.map_err(|error| error.under("port_mappings"))?;
    Ok(ports.concat())
}

fn by_name(
    network: &NetworkInfo,
    mut ports: Vec<PublishedPort>,
) -> Result<NetworkRequest, FieldError> {
    let name = network.name.clone().unwrap_or_default();
    let is_bridge = BRIDGE.contains(&name.as_str());
    let mut addresses = network.ip_addresses.iter();
    if is_bridge && addresses.any(|address| address.ip_address.is_some()) {
        let refused = refuse("the agent assigns the addresses of its bridge: request none");
        return refused.map_err(|error| error.under("ip_addresses"));
    }
    for mapping in &network.port_mappings {
        ports.extend(port(mapping).map_err(|error| error.under("port_mappings"))?);
    }
    for port in &mut ports {
        port.host_ip = host_ip(network.labels.as_ref(), port)?;
    }
    if is_bridge {
        return Ok(NetworkRequest::Bridge(ports));
    }
    Ok(NetworkRequest::Named {
        name,
        ports,
        request: String::from_utf8_lossy(&network.to_json()).into_owned(),
    })
}

/// Returns the address at which a port is published. `None`: all addresses of the machine.
fn host_ip(labels: Option<&Labels>, port: &PublishedPort) -> Result<Option<Ipv4Addr>, FieldError> {
    let key = format!("{HOST_IP}/{}/{}", port.host_port, port.protocol);
    let mut labels = labels.iter().flat_map(|labels| &labels.labels);
    let Some(label) = labels.find(|label| label.key == key) else {
        return Ok(None);
    };
    let value = label.value.as_deref().unwrap_or_default();
    let parsed = value.parse().map(Some);
    parsed.map_err(|_| {
        let why = format!("{key}={value}: expected an IPv4 address of the machine");
        FieldError::because(why).under("labels")
    })
}

fn port(mapping: &PortMapping) -> Result<Vec<PublishedPort>, FieldError> {
    let PortMapping { host_port, container_port, protocol } = mapping;
    published(*host_port, *container_port, protocol.as_deref())
}

fn docker_port(mapping: &DockerPortMapping) -> Result<Vec<PublishedPort>, FieldError> {
    let DockerPortMapping { host_port, container_port, protocol } = mapping;
    published(*host_port, *container_port, protocol.as_deref())
}

/// Returns a published port for each protocol, which are separated by commas.
fn published(
    host_port: u32,
    container_port: u32,
    protocols: Option<&str>,
) -> Result<Vec<PublishedPort>, FieldError> {
    let number = |name: &str, port: u32| match u16::try_from(port) {
        Ok(port @ 1..) => Ok(port),
        Ok(0) | Err(_) => refuse(format!("invalid {name} {port}: expected a port from 1 to 65535")),
    };
    let host_port = number("host_port", host_port)?;
    let container_port = number("container_port", container_port)?;
    let protocols = protocols.unwrap_or("tcp").split(',');
    let port = |protocol: &str| {
        let protocol = protocol.trim().parse::<Protocol>();
        let protocol = protocol.map_err(FieldError::because)?;
        Ok(PublishedPort { host_ip: None, host_port, container_port, protocol })
    };
    protocols.map(port).collect()
}

/// Accepts a field that is checked together with others, by [`requested`].
pub(super) fn with_other_fields<T>(_: &T, _: &Setting<'_>) -> Result<(), FieldError> {
    Ok(())
}

/// Checks `DockerInfo.network`.
pub(super) fn docker_network(
    asked: &DockerNetwork,
    setting: &Setting<'_>,
) -> Result<(), FieldError> {
    match asked {
        DockerNetwork::Host => Ok(()),
        DockerNetwork::Bridge | DockerNetwork::None => may_have_own(setting),
        DockerNetwork::User => may_share(setting),
    }
}

/// Checks `NetworkInfo.name`.
pub(super) fn network_name(
    asked: &Option<String>,
    setting: &Setting<'_>,
) -> Result<(), FieldError> {
    match asked {
        None => Ok(()),
        Some(name) if BRIDGE.contains(&name.as_str()) => may_have_own(setting),
        Some(_) => may_share(setting),
    }
}

/// Checks whether a container can have a network of its own.
fn may_have_own(setting: &Setting<'_>) -> Result<(), FieldError> {
    if setting.whose == ContainerOwner::Member {
        return refuse("tasks of a group share the network of their executor: set it there");
    }
    if !setting.able.networks {
        return refuse(format!("networks of containers require Linux containers: {}", remedy()));
    }
    // The tasks of an executor would have to join its user namespace.
    if !setting.able.bridge && setting.whose == ContainerOwner::Executor {
        return refuse("the network of an executor requires an agent that runs as root");
    }
    Ok(())
}

/// Checks whether a container can join a network of plugins.
fn may_share(setting: &Setting<'_>) -> Result<(), FieldError> {
    may_have_own(setting)?;
    match setting.able.bridge {
        true => Ok(()),
        false => refuse("only agents that run as root have this network: use the network bridge"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn requested_by(mut container: Value) -> Result<Option<NetworkRequest>, String> {
        container["type"] = json!("MESOS");
        let info = ContainerInfo::from_json(container.to_string().as_bytes()).unwrap();
        requested(Some(&info)).map_err(|error| error.to_string())
    }

    fn published_port(host_port: u16, protocol: Protocol) -> PublishedPort {
        PublishedPort { host_ip: None, host_port, container_port: 80, protocol }
    }

    #[test]
    fn bridge_is_requested_by_docker_and_by_name() {
        let mapping = json!([{"host_port": 8080, "container_port": 80, "protocol": "tcp,udp"}]);
        let both = [Protocol::Tcp, Protocol::Udp].map(|it| published_port(8080, it));
        let expected = Ok(Some(NetworkRequest::Bridge(both.to_vec())));
        let docker = json!({"image": "a", "network": "BRIDGE", "port_mappings": mapping});
        assert_eq!(requested_by(json!({"docker": docker})), expected);
        for name in BRIDGE {
            let network = json!({"name": name, "port_mappings": mapping});
            assert_eq!(requested_by(json!({"network_infos": [network]})), expected);
        }
        let none = json!({"docker": {"image": "a", "network": "NONE"}});
        assert_eq!(requested_by(none), Ok(Some(NetworkRequest::Isolated)));
        let user = json!({"image": "a", "network": "USER", "port_mappings": mapping});
        let request = requested_by(json!({"docker": user, "network_infos": [{"name": "overlay"}]}));
        let Ok(Some(NetworkRequest::Named { name, ports, .. })) = request else {
            panic!("{request:?}")
        };
        assert_eq!((name.as_str(), ports), ("overlay", both.to_vec()));
    }

    #[test]
    fn networks_without_a_name_are_those_of_the_machine() {
        let mapping = json!([{"host_port": 8080, "container_port": 80}]);
        let unnamed = json!({"network_infos": [{"port_mappings": mapping, "groups": ["a"]}]});
        assert_eq!(requested_by(unnamed), Ok(None));
        assert_eq!(requested_by(json!({"docker": {"image": "a"}})), Ok(None));
        assert_eq!(requested(None), Ok(None));
    }

    #[test]
    fn port_can_be_published_at_one_address() {
        let network = |address: &str| {
            let labels = json!({"labels": [{"key": "host_ip/8080/tcp", "value": address}]});
            let mapping = json!([{"host_port": 8080, "container_port": 80}]);
            json!({"network_infos": [{"name": "bridge", "port_mappings": mapping, "labels": labels}]})
        };
        let port = PublishedPort {
            host_ip: Some(Ipv4Addr::LOCALHOST),
            ..published_port(8080, Protocol::Tcp)
        };
        let expected = Ok(Some(NetworkRequest::Bridge(vec![port])));
        assert_eq!(requested_by(network("127.0.0.1")), expected);
        let refused = requested_by(network("here")).unwrap_err();
        assert!(refused.starts_with("network_infos.labels: "), "{refused}");
    }

    #[test]
    fn invalid_requests_are_rejected_with_their_field() {
        let rejected = |container: Value, field: &str| {
            let error = requested_by(container).unwrap_err();
            assert!(error.starts_with(field), "{error}");
        };
        let mapping = |host: u32, protocol: &str| json!([{"host_port": host, "container_port": 80, "protocol": protocol}]);
        let docker = |network: &str, mapping: Value| json!({"docker": {"image": "a", "network": network, "port_mappings": mapping}});
        rejected(docker("HOST", mapping(1, "tcp")), "docker.port_mappings: ");
        rejected(docker("USER", mapping(1, "tcp")), "network_infos: ");
        let field = "docker.port_mappings: invalid host_port 0";
        rejected(docker("BRIDGE", mapping(0, "tcp")), field);
        let field = "docker.port_mappings: unknown protocol";
        rejected(docker("BRIDGE", mapping(1, "sctp")), field);
        let bridge = json!({"name": "bridge"});
        let field = "network_infos: ";
        rejected(json!({"network_infos": [bridge, bridge]}), field);
        let address = json!({"name": "bridge", "ip_addresses": [{"ip_address": "10.0.0.7"}]});
        rejected(json!({"network_infos": [address]}), "network_infos.ip_addresses: ");
    }
}
