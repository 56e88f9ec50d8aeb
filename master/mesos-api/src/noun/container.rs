//! Containers: requested properties and status.

use api::session::Window;

use crate::codec::macros::{enumeration, message};
use crate::{ContainerId, Image, LinuxInfo, NetworkInfo, Parameter, RLimitInfo, TtyInfo, Volume};
use crate::{DockerImage, ImageType};

message! {
    /// Requested properties of a container.
    pub struct ContainerInfo {
        1 kind "type": ContainerType,
        2 volumes: Vec<Volume>,
        /// Hostname inside the container.
        4 hostname: Option<String>,
        3 docker: Option<DockerInfo>,
        5 mesos: Option<MesosInfo>,
        7 network_infos: Vec<NetworkInfo>,
        8 linux_info: Option<LinuxInfo>,
        9 rlimit_info: Option<RLimitInfo>,
        10 tty_info: Option<TtyInfo>,
    }

    /// Properties of a Docker container.
    pub struct DockerInfo {
        1 image: String,
        2 network: DockerNetwork = DockerNetwork::Host,
        3 port_mappings: Vec<DockerPortMapping>,
        4 privileged: bool = false,
        /// Additional options for the `docker` command.
        5 parameters: Vec<Parameter>,
        /// Always pull the image.
        6 force_pull_image: Option<bool>,
        /// Deprecated.
        7 volume_driver: Option<String>,
    }

    /// Maps a port of the agent to a port of a Docker container.
    pub struct DockerPortMapping {
        1 host_port: u32,
        2 container_port: u32,
        /// `tcp` or `udp`.
        3 protocol: Option<String>,
    }

    /// Properties of a container of the built-in containerizer.
    pub struct MesosInfo {
        1 image: Option<Image>,
    }

    /// Status of a running container.
    pub struct ContainerStatus {
        4 container_id: Option<ContainerId>,
        1 network_infos: Vec<NetworkInfo>,
        2 cgroup_info: Option<CgroupInfo>,
        /// Id of its main process.
        3 executor_pid: Option<u32>,
    }

    /// Information about the control group of a container.
    pub struct CgroupInfo {
        1 net_cls: Option<NetCls>,
    }

    /// Traffic control information of a control group.
    pub struct NetCls {
        1 classid: Option<u32>,
    }
}

enumeration! {
    /// The containerizer to be used.
    pub enum ContainerType {
        Docker = 1 "DOCKER",
        Mesos = 2 "MESOS",
    }

    /// Network modes of Docker.
    pub enum DockerNetwork {
        Host = 1 "HOST",
        Bridge = 2 "BRIDGE",
        None = 3 "NONE",
        User = 4 "USER",
    }
}

impl ContainerInfo {
    /// Returns a container with an image, named as for `docker pull`. `cached`: an image that was pulled earlier may be
    /// used.
    pub fn in_image(name: &str, cached: bool) -> ContainerInfo {
        let docker = DockerImage { name: name.to_owned(), ..DockerImage::default() };
        let image = Image {
            kind: ImageType::Docker,
            docker: Some(Box::new(docker)),
            cached,
            ..Image::default()
        };
        ContainerInfo {
            kind: ContainerType::Mesos,
            mesos: Some(MesosInfo { image: Some(image) }),
            ..ContainerInfo::default()
        }
    }

    /// Returns the size of the requested terminal. `None`: the container requests none.
    pub fn terminal(&self) -> Option<Window> {
        let terminal = self.tty_info.as_ref()?;
        Some(terminal.size().unwrap_or(Window::USUAL))
    }
}
