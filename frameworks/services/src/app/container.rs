//! The container of an app.

use std::collections::BTreeMap;

use mesos_api::{BadContainerOption, ContainerOptions};
use serde::{Deserialize, Serialize};

use super::{App, External, Flaw, Persistent, PullConfig};

/// Mode of the network of the agent, which is the default.
pub const HOST: &str = "host";

/// Mode of the network that publishes ports of containers on their agent.
pub const BRIDGED: &str = "container/bridge";

/// Mode of a CNI network, which containers join by its name.
pub const JOINED: &str = "container";

/// Container of an app.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Container {
    /// `MESOS` or `DOCKER`.
    #[serde(rename = "type", default = "docker")]
    pub kind: String,
    /// Image and Docker settings. `None`: the agent's own file system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docker: Option<Docker>,
    /// Directories of the agent that are mounted into the container.
    #[serde(default)]
    pub volumes: Vec<Volume>,
    /// Ports of the container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub port_mappings: Vec<PortMapping>,
}

/// An image, and settings of Docker.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Docker {
    /// Name of the image.
    pub image: String,
    /// `BRIDGE` or `HOST`, before Marathon 1.5. `None`: see the networks of the app.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
    /// Ports of the container, before Marathon 1.5. Used if `Container` lists none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub port_mappings: Vec<PortMapping>,
    /// Command line flags for Docker.
    #[serde(default)]
    pub parameters: Vec<Parameter>,
    /// True if the container runs with all privileges of the agent.
    #[serde(default)]
    pub privileged: bool,
    /// True if the image is pulled even if the agent has it.
    #[serde(default)]
    pub force_pull_image: bool,
    /// Credentials for the registry. `None`: those of the agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull_config: Option<PullConfig>,
}

/// A command line flag for Docker.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "self-explanatory")]
pub struct Parameter {
    pub key: String,
    pub value: String,
}

/// A file or directory of the agent that is mounted into the container.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Volume {
    /// Path in the container.
    pub container_path: String,
    /// Path on the agent, or the path of a persistent volume, which is then mounted here.
    #[serde(default)]
    pub host_path: Option<String>,
    /// `RO` or `RW`.
    #[serde(default = "read_write")]
    pub mode: String,
    /// Entry in the secrets of the app, which becomes the content of a file at this path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// Keeps the data when the instance ends. `None`: the volume is not persistent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persistent: Option<Persistent>,
    /// The named volume that is mounted here. `None`: the source is one of the other fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<External>,
}

/// A port of a container.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PortMapping {
    /// Port inside the container.
    pub container_port: u16,
    /// Port on the agent; any free one if 0 or `None`.
    pub host_port: Option<u16>,
    /// Service port, for load balancers; assigned by the scheduler if 0.
    pub service_port: u16,
    /// `tcp`, `udp`, or both, separated by a comma.
    pub protocol: String,
    /// Name of the port.
    pub name: Option<String>,
    /// Labels of the port.
    pub labels: BTreeMap<String, String>,
}

/// A network that an app joins.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Network {
    /// `host`, `container` or `container/bridge`.
    pub mode: String,
    /// Name of the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

fn docker() -> String {
    "DOCKER".to_owned()
}

fn read_write() -> String {
    "RW".to_owned()
}

impl Default for PortMapping {
    fn default() -> PortMapping {
        PortMapping {
            container_port: 0,
            host_port: None,
            service_port: 0,
            protocol: "tcp".to_owned(),
            name: None,
            labels: BTreeMap::new(),
        }
    }
}

impl App {
    /// Returns the image and its settings. `None`: instances see the files of their agent.
    pub fn docker(&self) -> Option<&Docker> {
        self.container.as_ref()?.docker.as_ref()
    }
}

impl Docker {
    /// Returns the errors in the parameters.
    pub(super) fn flaws(&self) -> impl Iterator<Item = Flaw> {
        let parameters = self.parameters.iter().enumerate();
        parameters.filter_map(|(place, Parameter { key, value })| {
            let at = |field: &str| format!("/container/docker/parameters({place})/{field}");
            Some(match ContainerOptions::parse([(&**key, &**value)]).err()? {
                BadContainerOption::Name(_) => {
                    let names = ContainerOptions::NAMES;
                    let text = format!("not supported. The options of `docker run` are {names}");
                    Flaw::new(at("key"), text)
                }
                error => Flaw::new(at("value"), error),
            })
        })
    }
}

impl Volume {
    /// Returns a volume without a source.
    pub(crate) fn at(container_path: &str, is_read_only: bool) -> Volume {
        Volume {
            container_path: container_path.to_owned(),
            host_path: None,
            mode: if is_read_only { "RO" } else { "RW" }.to_owned(),
            secret: None,
            persistent: None,
            external: None,
        }
    }
}

impl Network {
    /// Returns the networks of an app that has only this mode.
    pub(crate) fn only(mode: &str) -> Vec<Network> {
        let mode = mode.to_owned();
        vec![Network { mode, name: None }]
    }
}

impl Container {
    /// Returns the ports, wherever the definition lists them.
    pub(crate) fn mappings(&self) -> &[PortMapping] {
        match (&*self.port_mappings, &self.docker) {
            ([], Some(docker)) => &docker.port_mappings,
            (ports, _) => ports,
        }
    }

    pub(crate) fn mappings_mut(&mut self) -> &mut [PortMapping] {
        match (&mut *self.port_mappings, &mut self.docker) {
            ([], Some(docker)) => &mut docker.port_mappings,
            (ports, _) => ports,
        }
    }
}
