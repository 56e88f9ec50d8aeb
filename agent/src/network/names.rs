//! Names of services: tells programs in containers, and on the machine if an operator wants that, at which addresses
//! they find them.
//!
//! A container with a network of its own asks a name server, which the forwarder serves. Other containers have a file
//! of their own for `/etc/hosts`, which the agent creates before the launch, and updates when services are added or
//! removed.

use std::cell::{Cell, LazyCell};
use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use api::services::{APP, SERVICE};
use containers::{HostsFile, ProcessPlacement};
use forwarder::{ContainerNetwork, Viewer};
use networks::{NAME_SERVER, Names, Network, OwnService, Resolver, ServiceRange, ServiceRanges};
use networks::{SocketServer, update_machine, update_services};
use types::{ContainerId, ExecutorKind, FrameworkId};

use super::forwarder::Forwarding;
use crate::Options;
use crate::agent_state::{AgentState, Executor};
use crate::containerizer::Requirement;
use crate::service_names::viewer;

/// Directory in the work directory for files of containers, which is hidden from tasks.
const DIRECTORY: &str = "forwarder";
/// Extension of the files for `/etc/hosts`.
const EXTENSION: &str = "hosts";
/// Link to the file with the names of services for the machine, so that the next agent can remove them.
const MACHINE: &str = "machine-names";

/// Addresses and names of services on this machine.
#[derive(Debug)]
pub(crate) struct ServiceNames {
    /// Absolute path of [`DIRECTORY`].
    directory: PathBuf,
    /// Identifies this agent when it claims `local`.
    agent: Names,
    /// Addresses for containers with a network of their own. `None`: the agent has no forwarder, so services have no
    /// addresses.
    on_bridge: Option<ServiceRange>,
    /// Path of `--machine-names`. `None`: only containers get the names.
    machine_file: Option<PathBuf>,
    /// Addresses for programs that use the network of the machine. `None`: other agents have claimed all.
    local: OnceLock<Option<(ServiceRange, UnixListener)>>,
    /// True while files are being updated.
    is_updating: bool,
    /// True if services have changed meanwhile, or a file was created.
    is_outdated: Cell<bool>,
}

impl ServiceNames {
    /// Creates the state for the agent that listens on `port`.
    pub(crate) fn new(options: &Options, port: u16) -> Self {
        let directory = options.work_dir.join(DIRECTORY);
        let (networks, forwarder) = (options.containerizer.networks(), options.forwarder.as_ref());
        ServiceNames {
            directory: std::path::absolute(&directory).unwrap_or(directory),
            agent: networks.map_or_else(|| Names::new(port.into()), |it| it.names.clone()),
            on_bridge: forwarder.map(|it| it.services),
            machine_file: forwarder.and_then(|it| it.machine_names.clone()),
            local: OnceLock::new(),
            is_updating: false,
            is_outdated: Cell::new(false),
        }
    }

    /// Returns the addresses of services for programs that use the network of the machine.
    pub(super) fn local_services(&self) -> Option<ServiceRange> {
        self.on_bridge?;
        let claimed = self.local.get_or_init(|| ServiceRange::claim(&self.agent));
        claimed.as_ref().map(|(range, _)| *range)
    }

    /// Returns the addresses of services on a machine with a bridge.
    pub(super) fn service_ranges(&self) -> Option<ServiceRanges> {
        let (machine, bridge) = (self.local_services()?, self.on_bridge?);
        Some(ServiceRanges { bridge, machine })
    }

    /// Returns the resolver for the connected network of a new container, without other name servers. `None`: the
    /// container gets a file for `/etc/hosts` instead.
    pub(super) fn resolver(
        &self,
        executor: &Executor,
        network: &Network,
        forwarding: &Forwarding,
    ) -> Option<Resolver> {
        let (mut services, upstream, nft) = (self.on_bridge?, Vec::new(), networks::nft_path());
        if network.bridge.is_none() && nft.is_none() {
            // Without rules, the name server takes port 53 of the container.
            if network.ports.iter().any(|port| port.container_port == NAME_SERVER.port()) {
                return None;
            }
            services = ServiceRange::OF_CONTAINER;
        }
        let own = executor.info.framework_id.as_ref().zip(service_of(executor));
        let own = own.and_then(|(framework_id, id)| forwarding.service(framework_id, id));
        let own = own.map(|service| {
            // Frameworks choose names, and a line break would add a line to `/etc/hosts`.
            let names = service.info.names.iter().filter(|it| !it.contains(char::is_whitespace));
            OwnService {
                address: services.address(service.number),
                names: names.cloned().collect(),
            }
        });
        Some(Resolver { services, own, upstream, nft })
    }

    /// Returns the server that creates sockets in the network of a container.
    pub(super) fn socket_server(&self, container_id: &str) -> SocketServer {
        SocketServer::at(self.directory.join(container_id))
    }

    /// Returns the addresses of services in `/etc/hosts` of a container. `None`: it asks a name server, or cannot reach
    /// them.
    fn services_for(&self, network: Option<&Network>) -> Option<ServiceRange> {
        match network {
            None => self.local_services(),
            Some(network) if network.resolver.is_some() => None,
            Some(network) if network.sockets.is_some() => Some(ServiceRange::OF_CONTAINER),
            Some(network) if network.bridge.is_some() => Some(self.service_ranges()?.bridge),
            Some(_) => None,
        }
    }

    fn hosts_path(&self, container_id: &ContainerId) -> PathBuf {
        self.directory.join(format!("{container_id}.{EXTENSION}"))
    }

    /// Returns the file with the services for a container that is being launched. `None`: it does not get one. Commands
    /// without a container get one if they belong to an app.
    pub(crate) fn new_hosts_file(
        &self,
        framework_id: &FrameworkId,
        executor: &Executor,
        forwarding: &Forwarding,
    ) -> Option<HostsFile> {
        let is_isolated = executor.network.is_some()
            || executor.requirement_at_launch() == Requirement::Isolation;
        let is_wanted = match executor.info.kind {
            ExecutorKind::Command => is_isolated || app_of(executor).is_some(),
            ExecutorKind::Custom => is_isolated,
            ExecutorKind::Default => false,
        };
        if !is_wanted {
            return None;
        }
        let range = self.services_for(executor.network.as_ref())?;
        let services =
            forwarding.directory().hosts_lines(Some(&viewer_of(framework_id, executor)), range);
        let path = self.hosts_path(&executor.container_id);
        Some(HostsFile { path, services })
    }

    /// Writes the file of a container that is being launched, so that it gets all later updates, also while its image
    /// is pulled.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) fn create_hosts_file(&self, place: &ProcessPlacement) -> Result<(), String> {
        let container = match place {
            ProcessPlacement::New(container) if container.hosts.is_some() => container,
            ProcessPlacement::New(_) | ProcessPlacement::Here | ProcessPlacement::Inside(_) => {
                return Ok(());
            }
        };
        self.make_directory(); // if this fails, writing reports the reason
        // A running update may have lines from before the container had a network.
        self.is_outdated.set(self.is_updating);
        let created = container.create_hosts_file();
        created.map_err(|error| format!("could not write the names of services: {error}"))
    }

    fn make_directory(&self) {
        let mut builder = DirBuilder::new();
        let _ = builder.recursive(true).mode(0o700).create(&self.directory);
    }

    /// Returns the file with the services of a running container. `None`: it has none.
    pub(crate) fn hosts_file(&self, container_id: &ContainerId) -> Option<HostsFile> {
        let path = self.hosts_path(container_id);
        let services = String::new(); // written already
        path.exists().then_some(HostsFile { path, services })
    }

    /// Deletes the file of an ended container.
    pub(crate) fn remove_hosts_file(&self, container_id: &ContainerId) {
        let _ = fs::remove_file(self.hosts_path(container_id)); // most containers have none
    }

    /// Returns a future that updates the files of all containers, and that of the machine, after a change of services.
    /// Call [`end_update`](Self::end_update) after it. `None`: there are no files, or an update is running.
    pub(crate) fn begin_update(
        &mut self,
        state: &AgentState,
        forwarding: &Forwarding,
    ) -> Option<impl Future<Output = ()> + use<>> {
        self.on_bridge?;
        if self.is_updating {
            self.is_outdated.set(true);
            return None;
        }
        let directory = LazyCell::new(|| forwarding.directory());
        let of_machine = self.machine_file.clone().zip(self.local_services());
        let of_machine =
            of_machine.map(|(path, own)| (path, directory.hosts_lines(None, own), Some(own)));
        let of_containers = state.living().filter_map(|executor| {
            let framework_id = executor.info.framework_id.as_ref()?;
            let path = self.hosts_path(&executor.container_id);
            let range = self.services_for(executor.network.as_ref())?;
            let viewer = viewer_of(framework_id, executor);
            Some((path, directory.hosts_lines(Some(&viewer), range), None))
        });
        let files: Vec<(PathBuf, String, Option<ServiceRange>)> =
            of_machine.into_iter().chain(of_containers).collect();
        self.is_updating = !files.is_empty();
        let updating = libproc::blocking(move || {
            for (path, lines, of_machine) in files {
                let updated = match of_machine {
                    Some(own) => update_machine(&path, &lines, own),
                    None => update_services(&path, &lines),
                };
                match updated {
                    // Containers that have no file, or are not launched yet.
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    Err(error) => {
                        tracing::warn!(path = %path.display(), %error, "could not update the names of services");
                    }
                    Ok(()) => {}
                }
            }
        });
        self.is_updating.then_some(updating)
    }

    /// Records the end of an update. Returns true if another one is needed.
    pub(crate) fn end_update(&mut self) -> bool {
        self.is_updating = false;
        self.is_outdated.take()
    }

    /// Removes the names of services from the `--machine-names` file of the previous agent, unless this agent uses the
    /// same.
    pub(crate) fn replace_machine_file(&self) {
        let file = self.machine_file.as_ref();
        let file = file.map(|path| std::path::absolute(path).unwrap_or_else(|_| path.clone()));
        let link = self.directory.join(MACHINE);
        let earlier = fs::read_link(&link).ok();
        if earlier == file {
            return;
        }
        if let Some(earlier) = earlier {
            self.remove_names_from(&earlier);
            let _ = fs::remove_file(&link); // creating the new one reports the reason
        }
        if let Some(file) = file {
            self.make_directory();
            if let Err(error) = symlink(file, &link) {
                tracing::warn!(link = %link.display(), %error, "could not save which file contains the names of services: they \
                     remain there if the agent is restarted without --machine-names");
            }
        }
    }

    /// Removes the names of services from the machine, when the agent does not return.
    pub(crate) fn remove_from_machine(&self) {
        if let Some(path) = &self.machine_file {
            self.remove_names_from(path);
            let _ = fs::remove_file(self.directory.join(MACHINE));
        }
    }

    fn remove_names_from(&self, path: &Path) {
        if let Some(own) = self.local_services()
            && let Err(error) = update_machine(path, "", own)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(path = %path.display(), %error, "could not remove the names of services: delete the lines that end \
                 with `# service of tepui`");
        }
    }
}

/// Returns the containers for which the forwarder is the name server.
pub(crate) fn with_name_server(state: &AgentState) -> impl Iterator<Item = ContainerNetwork> {
    state.living().filter_map(|executor| {
        let network = executor.network.as_ref()?;
        let Resolver { services, upstream, .. } = network.resolver.as_ref()?;
        Some(ContainerNetwork {
            server: network.socket_server()?.clone(),
            services: *services,
            viewer: viewer_of(executor.info.framework_id.as_ref()?, executor),
            upstream: upstream.iter().map(|ip| SocketAddr::new(*ip, NAME_SERVER.port())).collect(),
        })
    })
}

fn viewer_of(framework_id: &FrameworkId, executor: &Executor) -> Viewer {
    viewer(framework_id, &executor.role(), app_of(executor))
}

/// Returns the service of a command. `None`: it belongs to none.
pub(super) fn service_of(executor: &Executor) -> Option<&str> {
    label(executor, SERVICE)
}

/// Returns the app of a command, whether that is a service or not. `None`: it belongs to none.
fn app_of(executor: &Executor) -> Option<&str> {
    service_of(executor).or_else(|| label(executor, APP))
}

fn label<'a>(executor: &'a Executor, name: &str) -> Option<&'a str> {
    let tasks = executor.tasks.values();
    let mut discoveries = tasks.filter_map(|task| task.discovery.as_ref());
    discoveries.find_map(|discovery| discovery.labels.get(name))
}
