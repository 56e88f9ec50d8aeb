//! Builds apps from the description of a task, and describes their instances as tasks.

use std::collections::BTreeMap;
use std::time::Duration;

use api::services::TARGET;
use sdk::placement::Constraint;
use sdk::{BRIDGE, Command, EveryOption, PublishedPort, TaskSpec};
use serde_json::Value;
use small_code::Collect as _;
use types::Priority;

use super::{
    App, BRIDGED, Container, DEFAULT_PORT, DataVolume, Docker, HealthCheck, HealthProtocol, JOINED,
    Network, PUBLISH, Parameter, Persistent, PortDefinition, PortMapping, SecretSource, Variable,
    Volume,
};
use crate::path::PathId;

impl App {
    /// Returns an app whose instances are such tasks. They have no time limit. Without ports, the app gets the default
    /// one.
    pub fn from_spec(id: PathId, instances: u32, spec: &TaskSpec, command: &Command) -> App {
        // All fields are listed, so that a new one cannot be forgotten here.
        let TaskSpec {
            need,
            ports,
            port_names,
            publish,
            image,
            force_pull,
            volumes,
            network,
            env,
            secrets,
            constraints,
            run_as,
            timeout: _,
            urgency,
            options,
        } = spec.clone();
        let EveryOption { container, stop_timeout, pull_secret, volumes: named } = options.into();
        let (cmd, args) = match command.clone() {
            Command::Shell(line) => (Some(line), None),
            Command::Image(words) | Command::Argv(words) => {
                (None, Some(words).filter(|it| !it.is_empty()))
            }
        };
        let mut app = App {
            id,
            instances,
            cmd,
            args,
            cpus: need.total_cpus().as_f64(),
            mem: need.total_mem_mib().as_f64(),
            disk: need.total_disk_mib().as_f64(),
            gpus: u32::try_from(need.total_gpus().units()).unwrap_or(u32::MAX),
            constraints,
            user: run_as,
            task_kill_grace_period_seconds: stop_timeout.map(|it| it.as_secs_f64()),
            preemptible: instances * u32::from(urgency == Priority::Low),
            urgent: urgency == Priority::High,
            ..App::default()
        };
        app.set_variables(env);
        if let Some(image) = image {
            app.set_image(image, force_pull, container);
        }
        let secret = pull_secret.map(|name| app.secret_entry(&name));
        if let Some(docker) = app.container.as_mut().and_then(|it| it.docker.as_mut()) {
            docker.pull_config = secret.map(|secret| super::PullConfig { secret });
        }
        for volume in volumes {
            app.add_directory(&volume.host_path, &volume.container_path, volume.read_only);
        }
        named.into_iter().for_each(|mount| app.add_mount(mount));
        for (place, name) in secrets {
            app.add_secret(&place, &name);
        }
        let mut names = port_names;
        let all = names.len().max(ports as usize);
        let published = PublishedPort::count_offered(&publish) as usize;
        names.resize(all.saturating_sub(published), None);
        app.set_ports(names, &publish, command);
        match network {
            Some(name) if name == BRIDGE => app.networks = Network::only(BRIDGED),
            Some(name) => {
                let (mode, name) = (JOINED.to_owned(), Some(name));
                app.networks = vec![Network { mode, name }];
            }
            None => {}
        }
        app.with_networks()
    }

    /// Describes the first instance as a task. Leaves out ports, which follow the rules of Marathon, and persistent and
    /// named volumes.
    pub fn task_spec(&self) -> TaskSpec {
        let docker = self.docker();
        let bridge = self.is_bridged().then_some(BRIDGE);
        let texts = self.env.iter().filter_map(|(name, value)| match value {
            Variable::Text(text) => Some((name.clone(), text.clone())),
            Variable::Secret { .. } => None,
        });
        let secrets = self.given_secrets().into_iter();
        let secrets = secrets.map(|(place, name)| (place, name.to_owned()));
        let forwards = self.service().is_some();
        let forwards = forwards.then(Constraint::forwards_connections);
        let directories = self.volumes().iter().filter_map(|volume| {
            let host_path = volume.host_path.clone();
            Some(sdk::Volume {
                host_path: host_path.filter(|_| !self.is_mount_of_data(volume))?,
                container_path: volume.container_path.clone(),
                read_only: volume.mode == "RO",
            })
        });
        let parameters = docker.into_iter().flat_map(|it| it.parameters.clone());
        let seconds = self.task_kill_grace_period_seconds;
        let options = EveryOption {
            container: parameters.map(|it| (it.key, it.value)).collect(),
            stop_timeout: seconds.and_then(|it| Duration::try_from_secs_f64(it).ok()),
            pull_secret: self.image_secret().map(str::to_owned),
            volumes: Vec::new(), // they depend on the instance
        };
        let (image, force_pull) = self.task_image().unzip();
        let mut spec = TaskSpec {
            need: self.need(),
            ports: 0,
            port_names: Vec::new(),
            publish: Vec::new(),
            image,
            force_pull: force_pull == Some(true),
            volumes: directories.collect(),
            network: self.joined_network().or(bridge).map(str::to_owned),
            env: texts.collect_map(),
            secrets: secrets.collect_map(),
            constraints: self.constraints.iter().cloned().chain(forwards).collect(),
            run_as: self.user.clone(),
            timeout: None,
            urgency: self.urgency(0),
            options: options.into(),
        };
        spec.require_agents_for(self.file_uris());
        if self.has_named_volumes() {
            spec.constraints.push(Constraint::requires(types::Ability::NamedVolumes));
        }
        spec
    }

    /// Returns the definition in Marathon's JSON, as [`read_app`](super::read_app) accepts it.
    pub fn to_json(&self) -> Value {
        /// Removes missing fields. Marathon's JSON expresses the two flags for defaults by leaving out a field.
        fn trim(json: &mut Value) {
            if let Value::Array(items) = json {
                items.iter_mut().for_each(trim);
            }
            let Value::Object(fields) = json else { return };
            for (flag, field) in
                [("defaultPort", "portDefinitions"), ("defaultDelay", "delaySeconds")]
            {
                if fields.get(flag) == Some(&Value::Bool(true)) {
                    fields.retain(|name, _| name != flag && name != field);
                }
            }
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(trim);
        }
        let mut json = serde_json::to_value(self).unwrap_or_default();
        trim(&mut json);
        json
    }

    /// Returns the container, and adds one if the app has none.
    pub(crate) fn container_mut(&mut self) -> &mut Container {
        self.container.get_or_insert_with(|| Container {
            kind: "MESOS".to_owned(),
            docker: None,
            volumes: Vec::new(),
            port_mappings: Vec::new(),
        })
    }

    pub(crate) fn set_variables(&mut self, variables: BTreeMap<String, String>) {
        let text = |(name, value)| (name, Variable::Text(value));
        self.env.extend(variables.into_iter().map(text));
    }

    /// Sets the image, with options of `docker run`.
    pub(crate) fn set_image(&mut self, image: String, pulls: bool, options: Vec<(String, String)>) {
        let parameter = |(key, value)| Parameter { key, value };
        self.container_mut().docker = Some(Docker {
            image,
            force_pull_image: pulls,
            parameters: options.into_iter().map(parameter).collect(),
            ..Docker::default()
        });
    }

    /// Mounts a path of the agent at `target`.
    pub(crate) fn add_directory(&mut self, path: &str, target: &str, is_read_only: bool) {
        self.container_mut()
            .volumes
            .push(Volume { host_path: Some(path.to_owned()), ..Volume::at(target, is_read_only) });
    }

    /// Adds a persistent volume, and sets the strategies that apps with one need.
    pub fn add_data(&mut self, volume: &DataVolume) {
        let words = |it: &String| it.splitn(3, ':').map(str::to_owned).collect();
        let persistent = Persistent {
            kind: volume.disk.kind,
            size: volume.size_mib,
            max_size: volume.disk.max_mib,
            constraints: volume.disk.constraints.iter().map(words).collect(),
        };
        self.container_mut()
            .volumes
            .push(Volume { persistent: Some(persistent), ..Volume::at(&volume.name, false) });
        if volume.path != volume.name {
            self.add_directory(&volume.name, &volume.path, false);
        }
        *self = std::mem::take(self).with_data_strategies([false; 2]);
    }

    /// Gives instances a secret of the cluster. `place`: the name of a variable, or a path with a `/`.
    pub(crate) fn add_secret(&mut self, place: &str, name: &str) {
        let secret = self.secret_entry(name);
        if place.contains('/') {
            self.container_mut()
                .volumes
                .push(Volume { secret: Some(secret), ..Volume::at(place, true) });
        } else {
            let variable = Variable::Secret { secret };
            self.env.insert(place.to_owned(), variable);
        }
    }

    /// Adds a secret to [`App::secrets`], and returns the name of its entry.
    pub(crate) fn secret_entry(&mut self, name: &str) -> String {
        let source = name.to_owned();
        self.secrets.insert(name.to_owned(), SecretSource { source });
        name.to_owned()
    }

    /// Sets the ports. `names`: those that are not published.
    fn set_ports(
        &mut self,
        names: Vec<Option<String>>,
        publish: &[PublishedPort],
        command: &Command,
    ) {
        let own = names.into_iter().map(|name| PortMapping { name, ..PortMapping::default() });
        let published = publish.iter().map(mapping);
        // Such a program needs no network of its own, which would require an agent that runs as root.
        let reads_port = |word: &String| word.contains("$PORT") || word.contains("${PORT");
        let serves_port0 = publish.iter().all(|port| port.host_port.is_some())
            && command.words().iter().any(reads_port);
        if publish.is_empty() || serves_port0 {
            let definition = |port: PortMapping| PortDefinition {
                port: 0,
                protocol: port.protocol,
                name: port.name,
                labels: port.labels,
            };
            self.port_definitions = published.chain(own).map(definition).collect();
        } else {
            self.container_mut().port_mappings = own.chain(published).collect();
            self.networks = Network::only(BRIDGED);
        }
        if self.port_definitions.is_empty() {
            self.default_port = true;
            self.port_definitions.push(PortDefinition {
                name: Some(DEFAULT_PORT.to_owned()),
                ..PortDefinition::default()
            });
        }
        // Without an image, a program in a network of its own may not listen on the port.
        if serves_port0 || self.docker().is_some() {
            self.check_published_port();
        }
    }

    /// Adds a check of the first TCP port on which all machines listen, if there is one. Connections only reach
    /// instances that are ready, so it matters when they are. A program that opens its port late, or for a time not at
    /// all, is not replaced.
    pub(crate) fn check_published_port(&mut self) {
        let mut ports = self.needed_ports().into_iter();
        let place = ports.position(|it| it.protocol == "tcp" && it.labels.contains_key(PUBLISH));
        self.health_checks.extend(place.map(|place| HealthCheck {
            protocol: HealthProtocol::Tcp,
            port_index: Some(place as u32),
            delay_seconds: 0.0,
            interval_seconds: 1.0,
            timeout_seconds: 5.0,
            max_consecutive_failures: 0,
            ..HealthCheck::default()
        }));
    }
}

/// Describes a published port. All machines listen on one with a number. Each instance gets any port of its agent.
fn mapping(port: &PublishedPort) -> PortMapping {
    let target = (TARGET, port.container_port.to_string());
    let address = match (port.host_port, port.host_ip) {
        (Some(number), Some(ip)) => Some((PUBLISH, format!("{ip}:{number}"))),
        (Some(number), None) => Some((PUBLISH, number.to_string())),
        (None, ip) => ip.map(|ip| (super::HOST_IP, ip.to_string())),
    };
    let labels = address.into_iter().chain([target]);
    PortMapping {
        container_port: port.container_port,
        protocol: if port.udp { "udp" } else { "tcp" }.to_owned(),
        labels: labels.map(|(name, it)| (name.to_owned(), it)).collect_map(),
        ..PortMapping::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::read_app;

    #[test]
    fn task_is_the_same_after_a_detour_through_an_app_and_its_json() {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let options = EveryOption {
            container: vec![pair("tmpfs", "/b"), pair("init", ""), pair("tmpfs", "/a")],
            stop_timeout: Some(Duration::from_millis(1_500)),
            pull_secret: Some("registry".to_owned()),
            volumes: Vec::new(),
        };
        let spec = TaskSpec {
            image: Some("redis".to_owned()),
            force_pull: true,
            volumes: vec!["/srv:/data:ro".parse().unwrap()],
            env: [pair("A", "b"), pair("defaultPort", "true")].into(),
            secrets: [pair("KEY", "db"), pair("/run/key", "shop/key")].into(),
            constraints: vec!["rack:GROUP_BY:3".parse().unwrap()],
            run_as: Some("www".to_owned()),
            options: options.into(),
            ..TaskSpec::default()
        };
        for (network, urgency) in [
            (None, Priority::Normal),
            (Some(BRIDGE), Priority::Low),
            (Some("overlay"), Priority::High),
        ] {
            let spec = TaskSpec { network: network.map(str::to_owned), urgency, ..spec.clone() };
            let command = Command::Image(vec!["--port".to_owned()]);
            let app = App::from_spec("/a".parse().unwrap(), 2, &spec, &command);
            assert_eq!(read_app(app.to_json(), &PathId::root()).unwrap(), app);
            assert_eq!((app.task_spec(), app.command()), (spec, command));
        }
    }

    #[test]
    fn order_of_secrets_does_not_replace_instances() {
        let app = |places: [&str; 2]| {
            let mut app = App::default();
            places.iter().for_each(|it| app.add_secret(it, "db"));
            app
        };
        assert!(app(["/a", "/b"]).runs_like(&app(["/b", "/a"])));
        assert!(!app(["/a", "/b"]).runs_like(&app(["/c", "/a"])));
    }
}
