//! Networks of apps, and the fields that described them before Marathon 1.5.

use super::{App, BRIDGED, Container, HOST, Network, PortMapping};

impl App {
    /// Returns the definition with `networks` and `container.portMappings` in place of `network` and `portMappings` of
    /// `container.docker`, as Marathon translates them.
    pub(crate) fn with_networks(mut self) -> App {
        let is_bridged = self.is_bridged();
        if let Some(container) = &mut self.container
            && let Some(docker) = &mut container.docker
        {
            let ports = std::mem::take(&mut docker.port_mappings);
            if container.port_mappings.is_empty() {
                container.port_mappings = ports;
            }
            // Other values are only in definitions of early releases.
            docker.network.take_if(|network| ["HOST", "BRIDGE"].contains(&network.as_str()));
        }
        if is_bridged {
            self.networks = Network::only(BRIDGED);
            let ports = self.container.iter_mut().flat_map(Container::mappings_mut);
            for port in ports {
                port.host_port.get_or_insert(0);
            }
        } else if self.networks.is_empty() {
            self.networks = Network::only(HOST);
        }
        self
    }

    /// Returns whether instances are on the bridge of their agent, which publishes their ports.
    pub fn is_bridged(&self) -> bool {
        let docker = self.docker();
        self.joined_network().is_none()
            && (docker.is_some_and(|docker| docker.network.as_deref() == Some("BRIDGE"))
                || self.networks.iter().any(|network| network.mode == BRIDGED))
    }

    /// Returns the name of the CNI network that instances join. `None`: they use that of their agent, or its bridge.
    pub fn joined_network(&self) -> Option<&str> {
        let mut joined = self.networks.iter().filter(|it| it.mode == super::JOINED);
        joined.next()?.name.as_deref()
    }

    /// Returns whether each instance has a network namespace of its own, with its own ports.
    pub fn has_own_network(&self) -> bool {
        self.is_bridged() || self.joined_network().is_some()
    }

    /// Returns the ports of containers with a network of their own. If the definition only lists ports of the agent,
    /// containers use the same numbers.
    pub(crate) fn container_ports(&self) -> Vec<PortMapping> {
        let ports = self.needed_ports().into_iter();
        let mapping = |port: super::NeededPort| PortMapping {
            container_port: port.container.unwrap_or(0),
            host_port: port.published.then(|| port.host.unwrap_or(0)),
            service_port: port.service,
            protocol: port.protocol,
            name: port.name,
            labels: port.labels,
        };
        ports.map(mapping).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::app::{App, read_app, update_app};
    use crate::path::PathId;
    use crate::version::Version;

    fn read(more: Value) -> App {
        let mut app = json!({"id": "/a", "cmd": "run"});
        crate::view::extend(&mut app, more);
        read_app(app, &PathId::root()).unwrap()
    }

    fn told(app: &App) -> Value {
        crate::view::definition_json(app, Version(1))
    }

    fn docker(more: Value) -> Value {
        let mut docker = json!({"image": "redis"});
        crate::view::extend(&mut docker, more);
        json!({"container": {"type": "DOCKER", "docker": docker}})
    }

    /// Marathon's tables of networks in `docs/networking.md`.
    #[test]
    fn networks_are_reported_as_by_marathon() {
        let ports = json!([{"containerPort": 80}]);
        let host = json!([{"mode": "host"}]);
        let bridge = json!([{"mode": "container/bridge"}]);
        for (more, networks) in [
            (json!({}), &host),
            (json!({"networks": []}), &host),
            (json!({"networks": [{"mode": "host"}]}), &host),
            (docker(json!({})), &host),
            (docker(json!({"network": "HOST"})), &host),
            (docker(json!({"network": "BRIDGE"})), &bridge),
            (docker(json!({"network": "BRIDGE", "portMappings": ports})), &bridge),
            (json!({"networks": bridge}), &bridge),
        ] {
            let told = told(&read(more.clone()));
            assert_eq!(told["networks"], *networks, "{more}");
            let old = &told["container"]["docker"];
            assert!(old.get("network").is_none() && old.get("portMappings").is_none());
            // Ports of the agent or of the container, never both.
            let is_bridged = *networks == bridge;
            assert_eq!(told.get("portDefinitions").is_none(), is_bridged, "{more}");
            let mapped = &told["container"]["portMappings"][0];
            assert_eq!(mapped["hostPort"] == json!(0), is_bridged, "{more}");
        }
    }

    #[test]
    fn stored_definitions_of_earlier_releases_are_translated() {
        let mut old = read(json!({}));
        old.networks.clear();
        assert_eq!(told(&old)["networks"][0]["mode"], "host");
        assert!(old.runs_like(&read(json!({}))));
        let ports = json!([{"containerPort": 80}]);
        let more = docker(json!({"network": "BRIDGE", "portMappings": ports}));
        let new = read(more);
        let mut old = new.clone();
        old.networks.clear();
        let container = old.container.as_mut().unwrap();
        let docker = container.docker.as_mut().unwrap();
        docker.network = Some("BRIDGE".to_owned());
        docker.port_mappings = std::mem::take(&mut container.port_mappings);
        docker.port_mappings[0].host_port = None;
        assert!(old.runs_like(&new) && new.runs_like(&old));
        assert_eq!(told(&old), told(&new));
    }

    #[test]
    fn updates_of_the_container_keep_the_network_unless_they_name_one() {
        let ports = json!([{"containerPort": 80}]);
        let bridged = read(docker(json!({"network": "BRIDGE", "portMappings": ports})));
        let mut sent_back = told(&bridged);
        sent_back["container"]["docker"]["image"] = json!("redis:8");
        let newer = update_app(&bridged, sent_back).unwrap();
        assert!(newer.is_bridged());
        assert_eq!(newer.needed_ports(), bridged.needed_ports());
        let host = update_app(&bridged, docker(json!({"network": "HOST"}))).unwrap();
        assert!(!host.has_own_network());
        let again = update_app(&host, docker(json!({"network": "BRIDGE"}))).unwrap();
        assert!(again.is_bridged());
    }
}
