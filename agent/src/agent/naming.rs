//! Names of services: tells programs in containers, and on the machine if an operator wants that, at which addresses they
//! find them.
//!
//! Each container has a file of its own for `/etc/hosts`, which the agent creates before the launch, and updates when
//! services are added or removed.

use std::cell::Cell;
use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use api::services::{APP, SERVICE};
use containers::{HostsFile, Place};
use libproc::Context;
use networks::{Names, Network, ServiceRange, ServiceRanges, update_machine, update_services};
use types::{ContainerId, ExecutorKind, FrameworkId};

use crate::agent::Agent;
use crate::agent_state::Executor;
use crate::containerizer::Requirement;
use crate::service_names::{Viewer, lines};

/// Directory in the work directory for files of containers, which is hidden from tasks.
pub(crate) const DIRECTORY: &str = "forwarder";
/// Extension of the files for `/etc/hosts`.
const EXTENSION: &str = "hosts";
/// Link to the file with the names of services for the machine, so that the next agent can remove them.
const MACHINE: &str = "machine-names";

/// Addresses and names of services on this machine.
#[derive(Debug, Default)]
pub(crate) struct Naming {
    /// Addresses for programs that use the network of the machine. `None`: other agents have claimed all.
    local: OnceLock<Option<(ServiceRange, UnixListener)>>,
    /// True while files are being updated.
    is_updating: bool,
    /// True if services have changed meanwhile, or a file was created.
    is_outdated: Cell<bool>,
}

impl Agent {
    /// Returns the addresses of services for programs that use the network of the machine.
    pub(crate) fn local_services(&self) -> Option<ServiceRange> {
        self.options.forwarder.as_ref()?;
        let claimed = self.naming.local.get_or_init(|| {
            let networks = self.options.containerizer.networks();
            let other = || Names::new(self.at.port().into());
            let names = networks.map_or_else(other, |networks| networks.names.clone());
            ServiceRange::claim(&names)
        });
        claimed.as_ref().map(|(range, _)| *range)
    }

    /// Returns the addresses of services on a machine with a bridge.
    pub(crate) fn service_ranges(&self) -> Option<ServiceRanges> {
        let machine = self.local_services()?;
        let bridge = self.options.forwarder.as_ref()?.services;
        Some(ServiceRanges { bridge, machine })
    }

    /// Returns the addresses of services for a container. `None`: it cannot reach them.
    fn services_for(&self, network: Option<&Network>) -> Option<ServiceRange> {
        match network {
            None => self.local_services(),
            Some(network) if network.sockets.is_some() => Some(ServiceRange::OF_CONTAINER),
            Some(network) if network.bridge.is_some() => Some(self.service_ranges()?.bridge),
            Some(_) => None,
        }
    }

    fn hosts_path(&self, container_id: &ContainerId) -> PathBuf {
        let path = self.options.work_dir.join(DIRECTORY);
        let path = path.join(format!("{container_id}.{EXTENSION}"));
        std::path::absolute(&path).unwrap_or(path)
    }

    /// Returns the file with the services for a container that is being launched. `None`: it does not get one. Commands
    /// without a container get one if they belong to an app.
    pub(crate) fn new_hosts_file(
        &self,
        framework_id: &FrameworkId,
        executor: &Executor,
    ) -> Option<HostsFile> {
        let is_isolated = executor.network.is_some()
            || executor.requirement_at_launch() == Requirement::Isolation;
        let is_wanted = match executor.info.kind {
            ExecutorKind::Command => is_isolated || app_of(executor).is_some(),
            ExecutorKind::Custom => is_isolated,
            ExecutorKind::Default => false,
        };
        if !is_wanted || !self.options.containerizer.abilities().mounts {
            return None;
        }
        let services = self.service_lines(framework_id, executor)?;
        let path = self.hosts_path(&executor.container_id);
        Some(HostsFile { path, services })
    }

    /// Writes the file of a container that is being launched, so that it gets all later updates, also while its image is pulled.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) fn create_hosts_file(&self, place: &Place) -> Result<(), String> {
        let container = match place {
            Place::New(container) if container.hosts.is_some() => container,
            Place::New(_) | Place::Here | Place::Inside(_) => return Ok(()),
        };
        self.make_directory(); // if this fails, writing reports the reason
        // A running update may have lines from before the container had a network.
        self.naming.is_outdated.set(self.naming.is_updating);
        let created = container.create_hosts_file();
        created.map_err(|error| format!("could not write the names of services: {error}"))
    }

    fn make_directory(&self) {
        let directory = self.options.work_dir.join(DIRECTORY);
        let _ = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory);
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

    fn service_lines(&self, framework_id: &FrameworkId, executor: &Executor) -> Option<String> {
        let range = self.services_for(executor.network.as_ref())?;
        let viewer = Viewer {
            framework_id,
            role: &executor.role(),
            app: app_of(executor),
        };
        Some(lines(self.services(), self.scopes(), Some(viewer), range))
    }

    /// Updates the files of all containers, and that of the machine, after a change of services.
    pub(crate) fn update_names(&mut self, ctx: &mut Context<Self>) {
        let Some(options) = &self.options.forwarder else {
            return;
        };
        if self.naming.is_updating {
            self.naming.is_outdated.set(true);
            return;
        }
        let of_machine = options.machine_names.clone();
        let of_machine = of_machine.zip(self.local_services()).map(|(path, range)| {
            let lines = lines(self.services(), self.scopes(), None, range);
            (path, lines, Some(range))
        });
        let of_containers = self.state.living().filter_map(|executor| {
            let framework_id = executor.info.framework_id.as_ref()?;
            let path = self.hosts_path(&executor.container_id);
            let lines = self.service_lines(framework_id, executor)?;
            Some((path, lines, None))
        });
        let files: Vec<(PathBuf, String, Option<ServiceRange>)> =
            of_machine.into_iter().chain(of_containers).collect();
        if files.is_empty() {
            return;
        }
        self.naming.is_updating = true;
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
        ctx.defer(updating, |agent, (), ctx| {
            agent.naming.is_updating = false;
            if agent.naming.is_outdated.take() {
                agent.update_names(ctx);
            }
        });
    }

    /// Removes the names of services from the `--machine-names` file of the previous agent, unless this agent uses the same.
    pub(crate) fn replace_names_file(&self) {
        let options = self.options.forwarder.as_ref();
        let file = options.and_then(|options| options.machine_names.as_ref());
        let file = file.map(|path| std::path::absolute(path).unwrap_or_else(|_| path.clone()));
        let link = self.options.work_dir.join(DIRECTORY).join(MACHINE);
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
    pub(crate) fn forget_names(&self) {
        let options = self.options.forwarder.as_ref();
        if let Some(path) = options.and_then(|options| options.machine_names.as_ref()) {
            self.remove_names_from(path);
            let _ = fs::remove_file(self.options.work_dir.join(DIRECTORY).join(MACHINE));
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

/// Returns the service of a command. `None`: it belongs to none.
pub(crate) fn service_of(executor: &Executor) -> Option<&str> {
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
