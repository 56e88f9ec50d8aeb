//! Networks of containers: addresses on the bridge of the agent, and ports that are published on the
//! machine.
//!
//! The network of a container is part of the record of its executor. The firewall rules are computed
//! from these records, and `nft` loads them. The kernel applies them while no agent runs. Without root there are neither
//! bridge nor rules: the forwarder opens the ports, also while no agent runs.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use forwarder::Published;
use libproc::Context;
use networks::cni::{self, NetworkConfig, PluginNetwork};
use networks::{Bridge, BridgePort, Network, PublishedPort, SocketServer};
use tokio::sync::oneshot;
use types::{ContainerId, ExecutorId, FrameworkId};

use crate::agent::Agent;
use crate::agent::naming::{DIRECTORY, service_of};
use crate::agent::watching_firewall::{FirewallWatch, Tested};
use crate::agent_state::{Executor, RejectReason};
use crate::containerizer::{ContainerRequest, NetworkOptions, NetworkRequest};
use crate::published_ports::{published_by, to_name_server};

/// Routes of the machine.
const ROUTES: &str = "/proc/net/route";

/// Pause before a container is disconnected again from a CNI network whose plugin has failed.
const DISCONNECT_RETRY: Duration = Duration::from_secs(300);

/// Result of loading the firewall rules.
type Loaded = Result<(), String>;

/// The bridge of the agent and its firewall rules.
#[derive(Debug, Default)]
pub(crate) struct Networking {
    /// Bridge. `None`: no container has needed it since the start of the agent.
    bridge: Option<Bridge>,
    /// Address that was assigned last. `None`: none since the start of the agent.
    last: Option<Ipv4Addr>,
    /// True if containers of the previous agent were running on the bridge.
    is_inherited: bool,
    pub(super) firewall: FirewallWatch,
    rules: RuleState,
    /// True if the rules have changed while they were being loaded.
    outdated: bool,
    /// Containers that wait until the rules with their ports are loaded.
    waiting: Vec<oneshot::Sender<Loaded>>,
    /// Number of running attempts to disconnect containers from CNI networks. A stopping agent waits for them.
    disconnecting: usize,
}

impl Networking {
    /// Returns whether ended containers are being disconnected from CNI networks, or firewall rules loaded or tested. Rules
    /// that are loaded after the agent has removed its table would create it again.
    pub(crate) fn is_busy(&self) -> bool {
        self.disconnecting > 0 || self.rules == RuleState::Loading || self.firewall.is_checking
    }
}

/// State of the firewall rules.
#[derive(Debug, Default, PartialEq, Eq)]
enum RuleState {
    /// No rules were loaded since the start of the agent.
    #[default]
    Missing,
    /// `nft` is running, or will be started when all messages that have arrived are handled.
    Loading,
    Loaded,
}

impl Agent {
    /// Assigns a network to the container of an executor, if it requests one.
    ///
    /// # Errors
    /// A port is in use, or the bridge cannot be created.
    pub(crate) fn assign_network(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
    ) -> Result<(), String> {
        let Some(executor) = self.state.executor(framework_id, executor_id) else {
            return Ok(());
        };
        let container_id = executor.container_id.to_string();
        let requested = executor.settings.own();
        let Some(request) = requested.and_then(|it| it.network.clone()) else {
            return Ok(());
        };
        if executor.info.command.is_some() && self.at.ip().is_loopback() {
            return Err(
                "the executor could not reach the agent from a network of its own, because the \
                 agent listens only on the loopback interface: start the agent with --ip"
                    .to_owned(),
            );
        }
        let name = match &request {
            NetworkRequest::Named { name, .. } => name,
            NetworkRequest::Isolated | NetworkRequest::Bridge(_) => "bridge",
        };
        let mut network = Network {
            resolv_conf: self.resolv_conf(name),
            ..Network::default()
        };
        let server = self.socket_server(&container_id);
        let serves = service_of(executor).is_some();
        match request {
            NetworkRequest::Isolated => {}
            NetworkRequest::Bridge(ports) => {
                self.check_ports(&ports)?;
                network.ports = ports;
                if self.options.containerizer.abilities().bridge {
                    network.bridge = Some(self.bridge_port()?);
                    let relay = || self.name_relay();
                    network.resolv_conf =
                        networks::resolv_conf_on_bridge(network.resolv_conf, relay);
                } else {
                    network.resolv_conf = networks::resolv_conf_of_user(network.resolv_conf);
                    network.sockets = Some(server.clone());
                }
            }
            NetworkRequest::Named {
                name,
                ports,
                request,
            } => {
                self.check_ports(&ports)?;
                let config = self.plugin_network(&name, !ports.is_empty())?;
                network.ports = ports;
                network.plugins = Some(PluginNetwork {
                    directory: self.networks_directory().join(&container_id),
                    programs: self.plugin_directories(),
                    container_id,
                    config,
                    request,
                });
            }
        }
        let needs_server = match self.options.containerizer.abilities().bridge {
            true => serves,                     // for connections with the address of a client
            false => network.sockets.is_none(), // for health checks
        };
        network.inner = needs_server.then_some(server);
        if let Some(executor) = self.state.executor_mut(framework_id, executor_id) {
            executor.network = Some(network);
        }
        Ok(())
    }

    /// Returns the content of `/etc/resolv.conf` for containers in a network.
    fn resolv_conf(&self, network: &str) -> String {
        let options = self.options.containerizer.networks();
        let entries = options.map_or(&[][..], |options| &options.dns);
        let own = entries
            .iter()
            .find(|it| it.network.as_deref() == Some(network));
        let entry = own.or_else(|| entries.iter().find(|it| it.network.is_none()));
        entry.map_or_else(networks::resolv_conf, |entry| entry.resolv_conf.clone())
    }

    /// Returns the address at which containers on the bridge reach the name server of the machine. `None`: they cannot.
    fn name_relay(&self) -> Option<Ipv4Addr> {
        let ranges = networks::name_server_of_machine().and_then(|_| self.service_ranges());
        if ranges.is_none() {
            tracing::warn!(
                "a container can reach no name server of /etc/resolv.conf: set one with --default_container_dns"
            );
        }
        Some(ranges?.bridge.name_server())
    }

    /// Returns whether a container reaches its name server through the forwarder.
    fn needs_name_relay(&self, network: &Network) -> bool {
        let mut options = self.options.forwarder.iter();
        network.bridge.is_some()
            && options.any(|it| network.has_name_server(it.services.name_server()))
    }

    /// Returns whether any container reaches its name server through the forwarder.
    pub(super) fn relays_names(&self) -> bool {
        let mut networks = self.state.living().filter_map(|it| it.network.as_ref());
        networks.any(|network| self.needs_name_relay(network))
    }

    /// Returns the ports that the forwarder opens for these containers.
    pub(super) fn name_relay_ports(&self) -> Vec<Published> {
        let server = self.relays_names().then(networks::name_server_of_machine);
        let ports = server
            .flatten()
            .and_then(|server| Some(to_name_server(self.local_services()?, server)));
        ports.map(Vec::from).unwrap_or_default()
    }

    /// Returns the bridge. `None`: no container uses it.
    pub(super) fn used_bridge(&self) -> Option<&Bridge> {
        let is_used = self.state.living().any(|it| address(it).is_some());
        self.networking.bridge.as_ref().filter(|_| is_used)
    }

    /// Returns the server that creates sockets in the network of a container.
    fn socket_server(&self, container_id: &str) -> SocketServer {
        let directory = self.options.work_dir.join(DIRECTORY);
        let directory = std::path::absolute(&directory).unwrap_or(directory);
        SocketServer::at(directory.join(container_id))
    }

    /// Returns the directory with the files of containers in CNI networks.
    fn networks_directory(&self) -> PathBuf {
        self.options.work_dir.join("networks")
    }

    fn plugin_directories(&self) -> Vec<PathBuf> {
        let options = self.options.containerizer.networks();
        options.map_or_else(Vec::new, |options| options.cni_plugins.clone())
    }

    /// Finds the configuration of a CNI network. `publishes`: it has to publish ports.
    fn plugin_network(&self, name: &str, publishes: bool) -> Result<NetworkConfig, String> {
        let options = self.options.containerizer.networks();
        let directory = options.and_then(|options| options.cni_config.as_deref());
        let found = directory.map(|directory| NetworkConfig::find(directory, name, publishes));
        found.transpose()?.flatten().ok_or_else(|| {
            let mut known = vec!["bridge".to_owned()];
            known.extend(directory.into_iter().flat_map(cni::names));
            format!(
                "unknown network {name:?}: this agent has {}",
                known.join(", ")
            )
        })
    }

    /// Checks whether the agent has the network that a container requests.
    pub(crate) fn has_network(
        &self,
        request: Option<ContainerRequest>,
    ) -> Result<(), RejectReason> {
        let network = request.and_then(|request| request.network);
        let Some(NetworkRequest::Named { name, ports, .. }) = network else {
            return Ok(());
        };
        let found = self.plugin_network(&name, !ports.is_empty());
        found.map(drop).map_err(RejectReason::Invalid)
    }

    /// Checks that no other container has published one of these ports.
    fn check_ports(&self, ports: &[PublishedPort]) -> Result<(), String> {
        let conflict = self.state.living().find_map(|executor| {
            let mut taken = executor.publishing()?.ports.iter();
            let port = taken.find(|taken| ports.iter().any(|port| port.conflicts_with(taken)))?;
            Some((port, executor))
        });
        let Some((port, executor)) = conflict else {
            return Ok(());
        };
        let task = executor.tasks.keys().next();
        let task = task.map_or(executor.info.executor_id.as_str(), |task| task.as_str());
        let (port, host) = (port.host_port, &self.info.hostname);
        Err(format!(
            "port {port} of {host} is used by the task {task}: publish another port, or let the \
             cluster choose one (-p CONTAINER-PORT)"
        ))
    }

    /// Returns a free address on the bridge, which is created for the first container.
    fn bridge_port(&mut self) -> Result<BridgePort, String> {
        let bridge = match self.networking.bridge.clone() {
            Some(bridge) => bridge,
            None => self.create_bridge()?,
        };
        let used = self.state.living().filter_map(address);
        let used: BTreeSet<Ipv4Addr> = used.collect();
        let address = bridge.subnet.free_address(self.networking.last, &used);
        let address = address.ok_or_else(|| {
            format!(
                "all addresses of the bridge are in use ({}): start the agent with a larger \
                 --bridge-subnet",
                bridge.subnet
            )
        })?;
        self.networking.last = Some(address);
        Ok(BridgePort {
            names: bridge.names,
            subnet: bridge.subnet,
            address,
        })
    }

    /// Returns whether firewall rules lead connections to services to the forwarder, or will do so in a moment.
    pub(crate) fn has_rules(&self) -> bool {
        self.networking.bridge.is_some() && self.networking.rules != RuleState::Missing
    }

    fn create_bridge(&mut self) -> Result<Bridge, String> {
        let options = self.options.containerizer.networks();
        let NetworkOptions { names, subnet, .. } =
            options.ok_or("this agent has no networks for containers")?;
        let chosen = || {
            let routes = fs::read_to_string(ROUTES).unwrap_or_default();
            networks::free_subnet(names, &routes).ok_or(
                "this machine has routes to all private addresses: start the agent with \
                 --bridge-subnet",
            )
        };
        let bridge = Bridge {
            names: names.clone(),
            subnet: subnet.map_or_else(chosen, Ok)?,
        };
        bridge.create()?;
        tracing::info!(bridge = names.bridge(), subnet = %bridge.subnet, "created a bridge for containers");
        self.networking.bridge = Some(bridge.clone());
        Ok(bridge)
    }

    /// Publishes the ports of a container that is being launched, and returns a receiver for the result. `None`: the container
    /// can start at once.
    pub(crate) fn publish_ports(
        &mut self,
        container_id: &ContainerId,
        ctx: &mut Context<Self>,
    ) -> Option<oneshot::Receiver<Loaded>> {
        let network = self.state.executor_in(container_id)?.network.as_ref()?;
        if network.sockets.is_some() {
            return self.open_ports(published_by(network), ctx);
        }
        network.bridge.as_ref()?;
        let needs_rules = !network.ports.is_empty() || self.networking.rules != RuleState::Loaded;
        let needs_relay = self.needs_name_relay(network);
        let loaded = needs_rules.then(|| {
            let (sender, receiver) = oneshot::channel();
            self.networking.waiting.push(sender);
            self.load_rules(ctx);
            receiver
        });
        self.update_ports(ctx); // for clients with IPv6, and connections to services
        self.report_firewall(ctx);
        let relay = needs_relay.then(|| self.open_ports(self.name_relay_ports(), ctx));
        match (loaded, relay.flatten()) {
            (Some(loaded), Some(opened)) => {
                let (sender, both) = oneshot::channel();
                let results = async {
                    loaded
                        .await
                        .unwrap_or(Ok(()))
                        .and(opened.await.unwrap_or(Ok(())))
                };
                ctx.defer(results, |_, result, _| drop(sender.send(result))); // the container may have ended
                Some(both)
            }
            (loaded, opened) => loaded.or(opened),
        }
    }

    /// Removes the connection of an ended container.
    pub(crate) fn disconnect(&mut self, ended: Option<Network>, ctx: &mut Context<Self>) {
        let Some(network) = ended else { return };
        if !network.ports.is_empty() {
            self.update_ports(ctx);
            if network.bridge.is_some() {
                self.load_rules(ctx);
            }
        }
        if let Some(sockets) = network.socket_server() {
            sockets.remove();
        }
        if let Some(plugins) = network.plugins {
            self.disconnect_plugins(vec![plugins.directory], ctx);
        }
    }

    /// Loads the firewall rules once for all changes of this moment.
    pub(super) fn load_rules(&mut self, ctx: &mut Context<Self>) {
        if self.networking.rules == RuleState::Loading {
            self.networking.outdated = true;
            return;
        }
        self.networking.rules = RuleState::Loading;
        ctx.local().run(Self::load_rules_now);
    }

    fn load_rules_now(&mut self, ctx: &mut Context<Self>) {
        let services = self.service_ranges();
        let Some(bridge) = &self.networking.bridge else {
            self.networking.rules = RuleState::Missing;
            return self.stop_when_empty(ctx);
        };
        let networks = self.state.living().filter_map(Executor::publishing);
        let rules = networks::rules(&bridge.names, bridge.subnet, services.as_ref(), networks);
        self.networking.outdated = false;
        let waiting = std::mem::take(&mut self.networking.waiting);
        let untested = self.networking.firewall.tested.is_none();
        let untested = untested.then(|| bridge.clone());
        let refuses = !self.networking.is_inherited;
        let loading = libproc::blocking(move || {
            networks::load_rules(&rules)?;
            untested.map(|it| Tested::first(&it, refuses)).transpose()
        });
        ctx.defer(loading, move |agent, tested, ctx| {
            let loaded: Loaded = tested.map(|tested| {
                if let Some(tested) = tested {
                    agent.watch_firewall(tested, ctx);
                }
            });
            if let Err(error) = &loaded {
                tracing::error!(error, "could not publish ports of containers");
            }
            for container in waiting {
                let _ = container.send(loaded.clone()); // it may have ended
            }
            agent.networking.rules = match loaded {
                Ok(()) => RuleState::Loaded,
                Err(_) => RuleState::Missing,
            };
            if agent.networking.outdated {
                agent.load_rules(ctx);
            }
            agent.update_ports(ctx); // without rules, the forwarder opens the ports of services
            agent.stop_when_empty(ctx);
        });
    }

    /// Continues with the networks of the previous agent: restores the bridge and the rules if
    /// containers use them, and deletes them otherwise.
    pub(crate) fn restore_networks(&mut self, ctx: &mut Context<Self>) {
        let living = self.state.containers();
        let left = fs::read_dir(self.networks_directory())
            .into_iter()
            .flatten();
        let left = left.flatten().filter(|entry| {
            let name = entry.file_name();
            !living.iter().any(|living| name == living.as_str())
        });
        let left: Vec<PathBuf> = left.map(|entry| entry.path()).collect();
        if !left.is_empty() {
            self.disconnect_plugins(left, ctx);
        }
        let Some(options) = self.options.containerizer.networks() else {
            return;
        };
        let port = self.state.living().find_map(|executor| {
            let network = executor.network.as_ref()?;
            network.bridge.clone()
        });
        match port {
            Some(BridgePort { names, subnet, .. }) => {
                let bridge = Bridge { names, subnet };
                if let Err(error) = bridge.create() {
                    tracing::error!(error, "could not restore the network of containers");
                }
                self.networking.bridge = Some(bridge);
                self.networking.is_inherited = true;
                self.load_rules(ctx);
            }
            None if Bridge::exists(&options.names) => {
                let names = options.names.clone();
                let deleting = libproc::blocking(move || networks::remove(&names));
                ctx.defer(deleting, |_, deleted, _| report(deleted));
            }
            None => {}
        }
    }

    /// Disconnects ended containers with these directories from CNI networks. If a plugin fails, this is repeated
    /// after a pause, and by the next agent.
    fn disconnect_plugins(&mut self, directories: Vec<PathBuf>, ctx: &mut Context<Self>) {
        self.networking.disconnecting += 1;
        let disconnecting = libproc::blocking(move || {
            let mut failed = Vec::new();
            for directory in directories {
                if let Err(error) = cni::disconnect(&directory) {
                    tracing::warn!(
                        error,
                        retry = ?DISCONNECT_RETRY,
                        "could not disconnect a container from its network"
                    );
                    failed.push(directory);
                }
            }
            failed
        });
        ctx.defer(disconnecting, |agent, failed, ctx| {
            agent.networking.disconnecting -= 1;
            agent.counters.container_destroy_errors += failed.len() as u64;
            if !failed.is_empty() {
                ctx.after(DISCONNECT_RETRY, |agent, ctx| {
                    agent.disconnect_plugins(failed, ctx);
                });
            }
            agent.stop_when_empty(ctx);
        });
    }

    /// Deletes the bridge and the firewall rules when the agent stops, unless containers that
    /// outlive it use them.
    pub(crate) fn leave_networks(&self, lasting: &[ContainerId]) {
        let Some(bridge) = &self.networking.bridge else {
            return;
        };
        let lasting = lasting.iter();
        let mut lasting = lasting.filter_map(|id| address(self.state.executor_in(id)?));
        if lasting.next().is_none() {
            report(networks::remove(&bridge.names));
        }
    }
}

fn report(deleted: Loaded) {
    if let Err(error) = deleted {
        tracing::warn!(error, "could not remove the bridge of containers");
    }
}

/// Returns the address of a container on the bridge. `None`: it is not connected.
fn address(executor: &Executor) -> Option<Ipv4Addr> {
    let bridge = executor.network.as_ref()?.bridge.as_ref()?;
    Some(bridge.address)
}
