//! Container settings of an instance, as Apache Mesos describes them.

use mesos_api::{
    ContainerInfo, ContainerType, DockerInfo, DockerNetwork, DockerPortMapping, Label, Labels,
    NetworkInfo, PortMapping, Volume, VolumeMode,
};
use sdk::BRIDGE;

use crate::app::{self, App, Docker, HOST_IP, NeededPort};

/// Returns the container of an instance that has these ports, without the options of `docker run`, which its
/// `TaskSpec` adds. `None`: it needs none.
pub(super) fn describe(app: &App, ports: &[u16]) -> Option<ContainerInfo> {
    let Some(container) = &app.container else {
        return network(app, ports).map(|network| ContainerInfo {
            kind: ContainerType::Mesos,
            network_infos: vec![network],
            ..ContainerInfo::default()
        });
    };
    let volumes = container.volumes.iter();
    // The others are secrets, named volumes and resources of the task.
    let is_plain = |it: &&app::Volume| {
        let is_own = it.secret.is_none() && it.persistent.is_none() && it.external.is_none();
        is_own && !app.is_mount_of_data(it)
    };
    let volumes = volumes.filter(is_plain);
    let volumes = volumes.map(volume).collect();
    let docker = container.docker.as_ref();
    if container.kind == "DOCKER" {
        // A `DockerPortMapping` has no field for the address of the agent, so labels of the network carry it.
        let labels = network(app, ports).and_then(|it| it.labels);
        let name = app.joined_network().map(str::to_owned);
        let is_needed = name.is_some() || labels.is_some();
        let network = is_needed.then(|| NetworkInfo { name, labels, ..NetworkInfo::default() });
        return Some(ContainerInfo {
            kind: ContainerType::Docker,
            docker: docker.map(|docker| by_docker(app, docker, ports)),
            network_infos: network.into_iter().collect(),
            volumes,
            ..ContainerInfo::default()
        });
    }
    Some(ContainerInfo {
        kind: ContainerType::Mesos,
        mesos: app.task_image().and_then(|(it, pulls)| ContainerInfo::in_image(&it, !pulls).mesos),
        network_infos: network(app, ports).into_iter().collect(),
        volumes,
        ..ContainerInfo::default()
    })
}

/// Returns the network of an instance, with its published ports. `None`: it uses that of its agent.
fn network(app: &App, ports: &[u16]) -> Option<NetworkInfo> {
    let name = match app.joined_network() {
        None if !app.is_bridged() => return None,
        joined => joined.unwrap_or(BRIDGE),
    };
    let needed = app.needed_ports();
    let published = needed.iter().zip(ports);
    let published = published.filter(|(needed, _)| needed.published);
    let mapping = |(needed, port): (&NeededPort, &u16)| PortMapping {
        host_port: (*port).into(),
        container_port: needed.container.unwrap_or(*port).into(),
        protocol: Some(needed.protocol.clone()),
    };
    let label = |(needed, port): (&NeededPort, &u16)| {
        let ip = needed.agent_address()?;
        let protocols = needed.protocol.split(',');
        let labels = protocols.map(|protocol| Label {
            key: format!("{HOST_IP}/{port}/{protocol}"),
            value: Some(ip.to_owned()),
        });
        Some(labels.collect::<Vec<_>>())
    };
    let labels: Vec<Vec<Label>> = published.clone().filter_map(label).collect();
    Some(NetworkInfo {
        port_mappings: published.map(mapping).collect(),
        labels: (!labels.is_empty()).then(|| Labels { labels: labels.concat() }),
        name: Some(name.to_owned()),
        ..NetworkInfo::default()
    })
}

fn by_docker(app: &App, docker: &Docker, ports: &[u16]) -> DockerInfo {
    let network = match docker.network.as_deref() {
        _ if app.joined_network().is_some() => DockerNetwork::User,
        _ if app.is_bridged() => DockerNetwork::Bridge,
        Some("NONE") => DockerNetwork::None,
        Some("USER") => DockerNetwork::User,
        Some(_) | None => DockerNetwork::Host,
    };
    let mapping = |(needed, port): (&NeededPort, &u16)| DockerPortMapping {
        host_port: (*port).into(),
        container_port: needed.container.unwrap_or(*port).into(),
        protocol: Some(needed.protocol.clone()),
    };
    let (image, pulls) = app.task_image().unwrap_or_default();
    DockerInfo {
        image,
        port_mappings: match network {
            DockerNetwork::Host => Vec::new(), // uses the ports of the agent directly
            DockerNetwork::Bridge | DockerNetwork::None | DockerNetwork::User => {
                let needed = app.needed_ports();
                let published = needed.iter().zip(ports);
                let published = published.filter(|(needed, _)| needed.published);
                published.map(mapping).collect()
            }
        },
        network,
        privileged: docker.privileged,
        force_pull_image: Some(pulls),
        ..DockerInfo::default()
    }
}

fn volume(volume: &app::Volume) -> Volume {
    Volume {
        container_path: volume.container_path.clone(),
        host_path: volume.host_path.clone(),
        mode: match volume.mode.as_str() {
            "RO" => VolumeMode::Ro,
            _ => VolumeMode::Rw,
        },
        ..Volume::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn described(mut app: serde_json::Value, ports: &[u16]) -> ContainerInfo {
        crate::view::extend(&mut app, json!({"id": "/a", "cmd": "x"}));
        let app = crate::app::read_app(app, &crate::path::PathId::root()).unwrap();
        describe(&app, ports).unwrap()
    }

    #[test]
    fn both_container_types_use_the_image() {
        let container = |kind: &str| {
            let container = json!({"type": kind, "docker": {"image": "redis", "forcePullImage": true},
                                   "portMappings": [{"containerPort": 80}]});
            described(json!({"container": container}), &[31_000])
        };
        let mesos = container("MESOS");
        let image = mesos.mesos.unwrap().image.unwrap();
        assert_eq!((image.docker.unwrap().name.as_str(), image.cached), ("redis", false));
        assert!(mesos.docker.is_none() && mesos.network_infos.is_empty());
        let docker = container("DOCKER").docker.unwrap();
        assert_eq!((docker.image.as_str(), docker.network), ("redis", DockerNetwork::Host));
        assert!(docker.port_mappings.is_empty());
    }

    #[test]
    fn apps_join_networks_by_name_and_publish_only_ports_of_the_agent() {
        let networks = json!([{"mode": "container", "name": "overlay"}]);
        let mappings = json!([{"containerPort": 80}, {"containerPort": 443, "hostPort": 0}]);
        let container = |kind: &str| {
            let container =
                json!({"type": kind, "docker": {"image": "nginx"}, "portMappings": mappings});
            described(json!({"container": container, "networks": networks}), &[80, 31_000])
        };
        let mesos = container("MESOS").network_infos.remove(0);
        assert_eq!(mesos.name.as_deref(), Some("overlay"));
        let ports = mesos.port_mappings.iter();
        let ports: Vec<_> = ports.map(|it| (it.host_port, it.container_port)).collect();
        assert_eq!(ports, [(31_000, 443)]);
        let docker = container("DOCKER");
        assert_eq!(docker.network_infos[0].name.as_deref(), Some("overlay"));
        let docker = docker.docker.unwrap();
        assert_eq!(docker.network, DockerNetwork::User);
        assert_eq!(docker.port_mappings.len(), 1);
    }

    #[test]
    fn port_for_local_programs_is_not_open_to_others_on_the_agent() {
        for (published, host_port, kind, expected) in [
            ("127.0.0.1:5432", 0, "MESOS", Some("127.0.0.1")),
            ("127.0.0.2:5432", 0, "DOCKER", Some("127.0.0.1")),
            ("127.0.0.1:5432", 31_000, "MESOS", None),
            ("0.0.0.0:5432", 0, "MESOS", None),
            ("5432", 0, "DOCKER", None),
        ] {
            let port = json!({"containerPort": 5432, "hostPort": host_port, "labels": {app::PUBLISH: published}});
            let container =
                json!({"type": kind, "docker": {"image": "pg"}, "portMappings": [port]});
            let app = json!({"container": container, "networks": [{"mode": "container/bridge"}]});
            let labels = described(app, &[31_000]).network_infos.pop().and_then(|it| it.labels);
            let address = labels.and_then(|mut it| it.labels.pop()?.value);
            assert_eq!(address.as_deref(), expected, "{published} {kind}");
        }
    }

    #[test]
    fn bridged_apps_publish_container_ports() {
        let networks = json!([{"mode": "container/bridge"}]);
        let mappings =
            json!([{"containerPort": 80, "labels": {"host_ip": "127.0.0.1"}}, {"protocol": "udp"}]);
        let container = |kind: &str| json!({"type": kind, "docker": {"image": "redis"}, "portMappings": mappings});
        let mesos = described(
            json!({"container": container("MESOS"), "networks": networks}),
            &[31_000, 31_001],
        );
        let network = &mesos.network_infos[0];
        let ports = network.port_mappings.iter();
        let ports: Vec<_> = ports.map(|it| (it.host_port, it.container_port)).collect();
        assert_eq!(ports, [(31_000, 80), (31_001, 31_001)]);
        let labels = &network.labels.as_ref().unwrap().labels;
        assert_eq!(labels[0].key, "host_ip/31000/tcp");
        let docker = json!({"container": container("DOCKER"), "networks": networks});
        let docker = described(docker, &[31_000, 31_001]).docker.unwrap();
        assert_eq!(docker.network, DockerNetwork::Bridge);
        assert_eq!(docker.port_mappings[0].container_port, 80);
        let old = json!({"type": "DOCKER", "docker": {"image": "redis", "network": "BRIDGE",
                         "portMappings": [{"containerPort": 6379, "hostPort": 0}]}});
        let old = described(json!({"container": old}), &[31_000]).docker.unwrap();
        assert_eq!(old.port_mappings[0].container_port, 6379);
    }
}
