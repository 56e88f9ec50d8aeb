//! Networks of containers: addresses on the bridge of the agent, and ports that are published on the
//! machine.
//!
//! The network of a container is part of the record of its executor. The firewall rules are computed from these
//! records, and `nft` loads them. The kernel applies them while no agent runs. Without root there are neither bridge
//! nor rules: the forwarder opens the ports, also while no agent runs.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use networks::cni::{self, NetworkConfig, PluginNetwork};
use networks::{Bridge, BridgePort, Network, PortMaps, PublishedPort, ServiceRanges};
use small_code::Collect as _;
use tokio::sync::oneshot;
use types::ContainerId;

use super::firewall::{FirewallWatch, Tested};
use super::forwarder::Forwarding;
use super::names::{ServiceNames, service_of};
use crate::Options;
use crate::agent_state::{AgentState, Executor, RejectReason};
use crate::containerizer::{ContainerRequest, NetworkOptions, NetworkRequest};

/// Routes of the machine.
const ROUTES: &str = "/proc/net/route";

/// Pause before a container is disconnected again from a CNI network whose plugin has failed.
pub(crate) const DISCONNECT_RETRY: Duration = Duration::from_secs(300);

/// Result of publishing the ports of a container, by firewall rules or by the forwarder.
pub(crate) type Loaded = Result<(), String>;

/// The bridge of the agent, its firewall rules, and the CNI networks.
#[derive(Debug, Default)]
pub(crate) struct ContainerNetworks {
    /// `None`: containers have no networks of their own.
    options: Option<NetworkOptions>,
    /// True if the agent may create a bridge, which requires root.
    can_bridge: bool,
    /// Directory with the files of containers in CNI networks.
    directory: PathBuf,
    /// Bridge. `None`: no container has needed it since the start of the agent.
    bridge: Option<Bridge>,
    /// Address that was assigned last. `None`: none since the start of the agent.
    last: Option<Ipv4Addr>,
    /// True if containers of the previous agent were running on the bridge.
    is_inherited: bool,
    pub(crate) firewall: FirewallWatch,
    rules: RuleState,
    /// Content of the rules that are loaded, or being loaded. `None`: the table has to be replaced.
    table: Option<(Option<ServiceRanges>, PortMaps)>,
    /// True if the rules have changed while they were being loaded.
    outdated: bool,
    /// Containers that wait until the rules with their ports are loaded.
    waiting: Vec<oneshot::Sender<Loaded>>,
    /// Containers whose ports are in the rules that are being loaded.
    loading: Vec<oneshot::Sender<Loaded>>,
    /// Number of running attempts to disconnect containers from CNI networks. A stopping agent waits for them.
    disconnecting: usize,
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

impl ContainerNetworks {
    pub(crate) fn new(options: &Options) -> Self {
        ContainerNetworks {
            options: options.containerizer.networks().cloned(),
            can_bridge: options.containerizer.abilities().bridge,
            directory: options.work_dir.join("networks"),
            ..Self::default()
        }
    }

    /// Returns whether ended containers are being disconnected from CNI networks, or firewall rules loaded or tested.
    /// Rules that are loaded after the agent has removed its table would create it again.
    pub(crate) fn is_busy(&self) -> bool {
        self.disconnecting > 0 || self.rules == RuleState::Loading || self.firewall.is_checking()
    }

    /// Returns a network for the container of an executor, on the agent with this host name and address. `None`: it
    /// requests none.
    ///
    /// # Errors
    /// A port is in use, or the bridge cannot be created.
    pub(crate) fn assign(
        &mut self,
        executor: &Executor,
        (host, ip): (&str, IpAddr),
        state: &AgentState,
        (names, forwarding): (&ServiceNames, &Forwarding),
    ) -> Result<Option<Network>, String> {
        let container_id = executor.container_id.to_string();
        let requested = executor.settings.own();
        let Some(request) = requested.and_then(|it| it.network.clone()) else {
            return Ok(None);
        };
        if executor.info.command.is_some() && ip.is_loopback() {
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
        let configured = self.configured_dns(name);
        let resolv_conf = configured.clone().unwrap_or_else(networks::resolv_conf);
        let mut network = Network { resolv_conf, ..Network::default() };
        let server = names.socket_server(&container_id);
        let serves = service_of(executor).is_some();
        match request {
            NetworkRequest::Isolated => {}
            NetworkRequest::Bridge(ports) => {
                check_ports(&ports, host, state)?;
                network.ports = ports;
                if self.can_bridge {
                    network.bridge = Some(self.bridge_port(state)?);
                } else {
                    network.sockets = Some(server.clone());
                }
                network.resolver = names.resolver(executor, &network, forwarding);
                if let Some(resolver) = &mut network.resolver {
                    let upstream = networks::name_servers(&configured.unwrap_or_default());
                    resolver.upstream = upstream.into_iter().map(|server| server.ip()).collect();
                    network.resolv_conf = networks::resolv_conf_with_services(&network.resolv_conf);
                } else if network.sockets.is_some() {
                    network.resolv_conf = networks::resolv_conf_of_user(network.resolv_conf);
                }
            }
            NetworkRequest::Named { name, ports, request } => {
                check_ports(&ports, host, state)?;
                let config = self.plugin_network(&name, !ports.is_empty())?;
                let options = self.options.as_ref();
                network.ports = ports;
                network.plugins = Some(PluginNetwork {
                    directory: self.directory.join(&container_id),
                    programs: options.map_or_else(Vec::new, |it| it.cni_plugins.clone()),
                    container_id,
                    config,
                    request,
                });
            }
        }
        let needs_server = match self.can_bridge {
            true => serves || network.resolver.is_some(), // also for connections with the address of a client
            false => network.sockets.is_none(),           // for health checks
        };
        network.inner = needs_server.then_some(server);
        Ok(Some(network))
    }

    /// Returns the content of `/etc/resolv.conf` that the operator has set for a network. `None`: that of the machine
    /// applies.
    fn configured_dns(&self, network: &str) -> Option<String> {
        let options = self.options.as_ref();
        let entries = options.map_or(&[][..], |options| &options.dns);
        let own = entries.iter().find(|it| it.network.as_deref() == Some(network));
        let entry = own.or_else(|| entries.iter().find(|it| it.network.is_none()));
        entry.map(|entry| entry.resolv_conf.clone())
    }

    /// Returns the bridge. `None`: no container has needed it.
    pub(crate) fn bridge(&self) -> Option<&Bridge> {
        self.bridge.as_ref()
    }

    /// Returns the bridge. `None`: no container uses it.
    pub(crate) fn used_bridge(&self, state: &AgentState) -> Option<&Bridge> {
        let is_used = state.living().any(|it| address(it).is_some());
        self.bridge.as_ref().filter(|_| is_used)
    }

    /// Finds the configuration of a CNI network. `publishes`: it has to publish ports.
    fn plugin_network(&self, name: &str, publishes: bool) -> Result<NetworkConfig, String> {
        let options = self.options.as_ref();
        let directory = options.and_then(|options| options.cni_config.as_deref());
        let found = directory.map(|directory| NetworkConfig::find(directory, name, publishes));
        found.transpose()?.flatten().ok_or_else(|| {
            let mut known = vec!["bridge".to_owned()];
            known.extend(directory.into_iter().flat_map(cni::names));
            format!("unknown network {name:?}: this agent has {}", known.join(", "))
        })
    }

    /// Checks whether the agent has the network that a container requests.
    pub(crate) fn check_request(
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

    /// Returns a free address on the bridge, which is created for the first container.
    fn bridge_port(&mut self, state: &AgentState) -> Result<BridgePort, String> {
        let bridge = match self.bridge.clone() {
            Some(bridge) => bridge,
            None => self.create_bridge()?,
        };
        let used = state.living().filter_map(address);
        let used = used.collect_set();
        let address = bridge.subnet.free_address(self.last, &used);
        let address = address.ok_or_else(|| {
            format!(
                "all addresses of the bridge are in use ({}): start the agent with a larger \
                 --bridge-subnet",
                bridge.subnet
            )
        })?;
        self.last = Some(address);
        Ok(BridgePort { names: bridge.names, subnet: bridge.subnet, address })
    }

    /// Returns whether firewall rules lead connections to services to the forwarder, or will do so in a moment.
    pub(super) fn has_rules(&self) -> bool {
        self.bridge.is_some() && self.rules != RuleState::Missing
    }

    fn create_bridge(&mut self) -> Result<Bridge, String> {
        let options = self.options.as_ref();
        let NetworkOptions { names, subnet, .. } =
            options.ok_or("this agent has no networks for containers")?;
        let chosen = || {
            let routes = fs::read_to_string(ROUTES).unwrap_or_default();
            networks::free_subnet(names, &routes).ok_or(
                "this machine has routes to all private addresses: start the agent with \
                 --bridge-subnet",
            )
        };
        let bridge = Bridge { names: names.clone(), subnet: subnet.map_or_else(chosen, Ok)? };
        bridge.create()?;
        tracing::info!(bridge = names.bridge(), subnet = %bridge.subnet, "created a bridge for containers");
        self.bridge = Some(bridge.clone());
        Ok(bridge)
    }

    /// Returns a receiver for the result of loading the rules, if a container on the bridge has to wait for it.
    pub(crate) fn await_rules(&mut self, network: &Network) -> Option<oneshot::Receiver<Loaded>> {
        (!network.ports.is_empty() || self.rules != RuleState::Loaded).then(|| {
            let (sender, receiver) = oneshot::channel();
            self.waiting.push(sender);
            receiver
        })
    }

    /// Records that the rules have changed. Returns true if the caller has to schedule
    /// [`load_rules`](Self::load_rules).
    pub(crate) fn invalidate_rules(&mut self) -> bool {
        let was_loading =
            std::mem::replace(&mut self.rules, RuleState::Loading) == RuleState::Loading;
        self.outdated |= was_loading;
        !was_loading
    }

    /// Records that another program has changed the rules, so that the next load replaces all of them.
    pub(crate) fn forget_table(&mut self) {
        self.table = None;
    }

    /// Returns a future that loads the rules, and tests the bridge if that was not done yet. `None`: there is no
    /// bridge.
    pub(crate) fn load_rules(
        &mut self,
        state: &AgentState,
        names: &ServiceNames,
    ) -> Option<impl Future<Output = Result<Option<Tested>, String>> + use<>> {
        let services = names.service_ranges();
        let Some(bridge) = &self.bridge else {
            self.rules = RuleState::Missing;
            return None;
        };
        let networks = || state.living().filter_map(Executor::publishing);
        let rules = networks::rules(&bridge.names, bridge.subnet, services.as_ref(), networks());
        let ports = PortMaps::of(networks());
        let before = self.table.take().filter(|(ranges, _)| *ranges == services);
        let additions = before.and_then(|(_, before)| ports.additions(&before, &bridge.names));
        self.table = Some((services, ports));
        self.outdated = false;
        self.loading = std::mem::take(&mut self.waiting);
        let (bridge, is_untested) = (bridge.clone(), !self.firewall.is_tested());
        let may_route = self.options.as_ref().is_some_and(|it| it.cni_config.is_some());
        let (refuses, has_earlier) = (!self.is_inherited, has_earlier_containers(state));
        Some(libproc::blocking(move || {
            // Additions fail if another program has deleted the table.
            let additions = additions.filter(|_| bridge.disabled_setting().is_none());
            if additions.is_none_or(|it| networks::load_rules(&it).is_err()) {
                bridge.activate(&rules, may_route)?;
            }
            is_untested.then(|| Tested::first(&bridge, refuses, has_earlier)).transpose()
        }))
    }

    /// Sends the result to the containers that wait for it. Returns true if the rules have changed meanwhile.
    pub(crate) fn rules_loaded(&mut self, loaded: &Loaded) -> bool {
        self.rules = RuleState::Loaded;
        if let Err(error) = loaded {
            tracing::error!(error, "could not publish ports of containers");
            (self.rules, self.table) = (RuleState::Missing, None);
        }
        for container in self.loading.drain(..) {
            let _ = container.send(loaded.clone()); // it may have ended
        }
        self.outdated
    }

    /// Returns the directories of ended containers that the previous agent has left connected to CNI networks.
    pub(crate) fn left_connected(&self, state: &AgentState) -> Vec<PathBuf> {
        let living = state.containers();
        let entries = fs::read_dir(&self.directory).into_iter().flatten();
        let left = entries.flatten().filter(|entry| {
            let name = entry.file_name();
            !living.iter().any(|living| name == living.as_str())
        });
        left.map(|entry| entry.path()).collect()
    }

    /// Restores the bridge of the previous agent. Returns false if no container uses it.
    pub(crate) fn restore_bridge(&mut self, state: &AgentState) -> bool {
        let mut networks = state.living().filter_map(|it| it.network.as_ref());
        let port = networks.find_map(|network| network.bridge.clone());
        let Some(BridgePort { names, subnet, .. }) = port.filter(|_| self.options.is_some()) else {
            return false;
        };
        let bridge = Bridge { names, subnet };
        if let Err(error) = bridge.create() {
            tracing::error!(error, "could not restore the network of containers");
        }
        self.bridge = Some(bridge);
        self.is_inherited = true;
        true
    }

    /// Returns a future that deletes the bridge and the rules of the previous agent. `None`: it has left none.
    pub(crate) fn delete_bridge(&self) -> Option<impl Future<Output = ()> + use<>> {
        let names = self.options.as_ref()?.names.clone();
        Bridge::exists(&names).then(|| libproc::blocking(move || report(networks::remove(&names))))
    }

    /// Returns a future that disconnects ended containers with these directories from CNI networks, and returns those
    /// whose plugin has failed. Call [`disconnected`](Self::disconnected) after it.
    pub(crate) fn disconnect(
        &mut self,
        mut directories: Vec<PathBuf>,
    ) -> impl Future<Output = Vec<PathBuf>> + use<> {
        self.disconnecting += 1;
        libproc::blocking(move || {
            directories.retain(|directory| {
                let failed = cni::disconnect(directory).inspect_err(|error| {
                    tracing::warn!(error, retry = ?DISCONNECT_RETRY, "could not disconnect a container from its network");
                });
                failed.is_err()
            });
            directories
        })
    }

    pub(crate) fn disconnected(&mut self) {
        self.disconnecting -= 1;
    }

    /// Deletes the bridge and the firewall rules when the agent stops, unless containers that
    /// outlive it use them.
    pub(crate) fn leave(&self, state: &AgentState, lasting: &[ContainerId]) {
        let is_connected = |id| state.executor_in(id).and_then(address).is_some();
        if let Some(bridge) = &self.bridge
            && !lasting.iter().any(is_connected)
        {
            report(networks::remove(&bridge.names));
        }
    }
}

/// Returns whether containers on the bridge reach services through the machine, because they have no resolver.
pub(crate) fn has_earlier_containers(state: &AgentState) -> bool {
    let mut networks = state.living().filter_map(|it| it.network.as_ref());
    networks.any(|network| network.bridge.is_some() && network.resolver.is_none())
}

/// Checks that no other container has published one of these ports.
fn check_ports(ports: &[PublishedPort], host: &str, state: &AgentState) -> Result<(), String> {
    let conflict = state.living().find_map(|executor| {
        let mut taken = executor.publishing()?.ports.iter();
        let port = taken.find(|taken| ports.iter().any(|port| port.conflicts_with(taken)))?;
        Some((port, executor))
    });
    let Some((port, executor)) = conflict else {
        return Ok(());
    };
    let task = executor.tasks.keys().next();
    let task = task.map_or(executor.info.executor_id.as_str(), |task| task.as_str());
    let port = port.host_port;
    Err(format!(
        "port {port} of {host} is used by the task {task}: publish another port, or let the \
             cluster choose one (-p CONTAINER-PORT)"
    ))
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
