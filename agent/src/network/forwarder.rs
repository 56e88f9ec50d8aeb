//! Published ports of services and containers: tells the forwarder of this machine where connections lead, lets
//! connections end before their task does, and replaces a forwarder that hangs.
//!
//! The forwarder is started when there is a service, a published port or a container with a network for the first time.
//! It is a process of its own, which continues while the agent restarts.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command as Program;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use api::agent::{ChangeRoutes, KillTask, SetRoutes, TaskOf};
use api::master::{AgentProblem, ReportRoutes, UnreachablePeer};
use api::services::{Backend, Changes, HeldRoutes, Routes, Scopes, Service};
use forwarder::{BlockedPorts, Command, ContainerNetwork, Directory, Event, Forwarder, Instance};
use forwarder::{NamedService, PeerFailure, Published, Unreachable, Verdict, Watchdog};
use networks::{ServiceRange, advice_for_ports};
use serde::{Deserialize, Serialize};
use small_code::SortedMap;
use tokio::sync::{mpsc, oneshot};
use types::{AgentId, FrameworkId, Task, TaskState};

use super::containers::{ContainerNetworks, Loaded};
use super::names::{ServiceNames, service_of, with_name_server};
use crate::ForwarderOptions;
use crate::agent_state::{AgentState, Executor};
use crate::published_ports::{
    PortOfMachine, ReadyTasks, at_entry, at_names, backend, drain_limit, instance_of, is_host,
    is_needed_inside, opened, published, published_by, report, serves,
};
use crate::service_names::named;

/// File in the work directory with the latest routes.
const ROUTES: &str = "routes";
/// Maximum number of blocked ports that a problem lists. The master shortens longer texts.
const LISTED_MAX: usize = 4;

/// The forwarder and what it was told.
#[derive(Debug, Default)]
pub(crate) struct Forwarding {
    /// `None`: it is not needed yet, or has exited.
    forwarder: Option<Forwarder>,
    /// True once the running forwarder has the names of services. Before, it would answer that they do not exist.
    is_ready: bool,
    /// Address for other forwarders. `None`: not known yet.
    address: Option<SocketAddr>,
    routes: Routes,
    scopes: Scopes,
    /// Published TCP ports that a daemon on this machine needs.
    withheld: BTreeSet<u16>,
    /// Published ports that the forwarder was told to open.
    ports: Vec<Published>,
    /// States of these ports.
    states: Vec<PortOfMachine>,
    /// Containers that start when their ports are open.
    opening: Vec<Opening>,
    ready: ReadyTasks,
    instances: Vec<Instance>,
    /// Ids of the instances that are hosts of deployed programs.
    hosts: Vec<Arc<str>>,
    /// Containers for which the forwarder is the name server.
    containers: Vec<ContainerNetwork>,
    /// Tasks that are ended when their connections have ended.
    ending: SortedMap<Arc<str>, KillTask>,
    /// True while changed routes wait to be written.
    is_saving: bool,
    /// True if the forwarder lacks file descriptors.
    is_full: bool,
    watchdog: Watchdog,
    /// True while a check of the watchdog is scheduled.
    is_watching: bool,
    /// Forwarders of other machines that it cannot reach.
    unreachable: Vec<Unreachable>,
    /// `None`: other machines reach all published ports.
    blocked: Option<BlockedPorts>,
}

/// What the agent has to do after a change of [`Forwarding`].
#[derive(Debug)]
pub(crate) enum Action {
    ReportRoutes,
    ReportHealth,
    UpdatePorts,
    UpdateNames,
    /// Call [`Forwarding::save`] after a pause.
    Save,
    /// Call [`Forwarding::check`] after a pause.
    Check,
    /// Report [`Event::Drained`] for an instance if the forwarder has not done so within this time.
    AwaitDrain(Arc<str>, Duration),
    Kill(KillTask),
}

/// Ports of a container that is being launched.
#[derive(Debug)]
struct Opening {
    ports: Vec<Published>,
    result: oneshot::Sender<Loaded>,
}

/// Format of the file with the routes.
const ROUTES_FORMAT: u32 = 1;

/// Content of the file with the latest routes.
#[derive(Serialize, Deserialize)]
struct Saved {
    /// 0: the file of an earlier version, which has the format 1.
    #[serde(default)]
    format: u32,
    services: Vec<Service>,
    #[serde(rename = "places")]
    backends: Vec<Backend>,
    #[serde(default)]
    scopes: Scopes,
    #[serde(default)]
    withheld: BTreeSet<u16>,
}

impl Forwarding {
    /// Continues with the routes of the previous agent, so that published ports work before a master is found.
    pub(crate) fn restore(&mut self, work_dir: &Path) {
        let Ok(text) = fs::read(work_dir.join(ROUTES)) else {
            return;
        };
        match serde_json::from_slice::<Saved>(&text) {
            Ok(Saved { format, .. }) if format > ROUTES_FORMAT => {
                tracing::warn!(
                    format,
                    "ignoring the routes of a later version: the master sends them again"
                );
            }
            Ok(saved) => {
                self.routes = Routes::new(saved.services, saved.backends);
                self.scopes = saved.scopes;
                self.withheld = saved.withheld;
            }
            Err(error) => {
                tracing::warn!(%error, "ignoring the damaged file with the routes of services: the master sends them again");
            }
        }
    }

    /// Returns a future that writes the routes for the next agent.
    pub(crate) fn save(&mut self, work_dir: &Path) -> impl Future<Output = io::Result<()>> + use<> {
        self.is_saving = false;
        let saved = Saved {
            format: ROUTES_FORMAT,
            services: self.services().cloned().collect(),
            backends: self.routes.backends().iter().cloned().collect(),
            scopes: self.scopes.clone(),
            withheld: self.withheld.clone(),
        };
        let file = work_dir.join(ROUTES);
        libproc::blocking(move || {
            let temporary = file.with_extension("new");
            fs::write(&temporary, serde_json::to_vec(&saved)?)?;
            fs::rename(temporary, file)
        })
    }

    pub(crate) fn is_running(&self) -> bool {
        self.forwarder.is_some()
    }

    /// Starts the forwarder, and returns its events.
    pub(crate) fn start(
        &mut self,
        options: &ForwarderOptions,
    ) -> io::Result<(mpsc::UnboundedReceiver<Event>, Option<Action>)> {
        let mut program = Program::new(&options.program);
        program.arg0("tepui").args(&options.arguments);
        program.envs(options.variables.iter().cloned());
        let (forwarder, events) = Forwarder::start(program)?;
        self.forwarder = Some(forwarder);
        let is_first = !std::mem::replace(&mut self.is_watching, true);
        Ok((events, is_first.then_some(Action::Check)))
    }

    /// Ends the forwarder with the agent, which does not return.
    pub(crate) fn end(&self, work_dir: &Path) {
        self.send(Command::Exit);
        let _ = fs::remove_file(work_dir.join(ROUTES)); // fails if there were no services
    }

    fn send(&self, command: Command) {
        if let Some(forwarder) = &self.forwarder {
            forwarder.send(command);
        }
    }

    /// Configures a forwarder that has started at `address`.
    pub(crate) fn ready(&mut self, address: SocketAddr, state: &AgentState, ports: Vec<Published>) {
        tracing::info!(%address, "forwarder started");
        self.address = Some(address);
        self.watchdog.ready();
        self.send(Command::Ping);
        self.send(Command::SetAddress(address));
        self.instances.clear();
        self.hosts.clear();
        self.update_instances(state, address.ip());
        let backends = self.routes.backends().iter().map(backend);
        self.send(Command::SetBackends(backends.collect()));
        self.ports.clone_from(&ports);
        self.send(Command::SetPorts(ports));
        self.send(Command::SetNames(self.named()));
        self.is_ready = true;
        self.containers.clear();
        self.update_containers(state);
    }

    /// Tells the forwarder for which containers it is the name server, if that has changed.
    pub(crate) fn update_containers(&mut self, state: &AgentState) {
        let containers: Vec<ContainerNetwork> = with_name_server(state).collect();
        if self.is_ready && containers != self.containers {
            self.containers.clone_from(&containers);
            self.send(Command::SetContainers(containers));
        }
    }

    /// Handles all events of the forwarder but [`Event::Ready`].
    pub(crate) fn handle(&mut self, event: Event) -> Option<Action> {
        match event {
            Event::Ports(states) => {
                self.states = states;
                self.report_opened_ports();
                Some(Action::ReportRoutes)
            }
            Event::Drained { instance } => self.ending.remove(&instance).map(Action::Kill),
            Event::Full(full) => {
                self.is_full = full;
                Some(Action::ReportHealth)
            }
            Event::Pong => self.change_health(|it| it.watchdog.answered()),
            Event::Unreachable(peers) => {
                self.unreachable = peers;
                Some(Action::ReportHealth) // also if unchanged: the master decides again which machines are down
            }
            Event::Blocked(ports) => self.change_health(|it| it.blocked = ports),
            _ => None, // of a later version
        }
    }

    /// Records that the forwarder has exited, or could not be started.
    pub(crate) fn failed(&mut self) -> Vec<Action> {
        (self.forwarder, self.is_ready) = (None, false);
        self.instances.clear();
        let report = self.change_health(|it| {
            it.watchdog.failed();
            it.unreachable.clear();
            it.blocked = None;
        });
        let kills = std::mem::take(&mut self.ending).into_values();
        report.into_iter().chain(kills.map(Action::Kill)).collect()
    }

    /// Forgets earlier failures, because no forwarder is needed.
    pub(crate) fn forget_failures(&mut self) -> Option<Action> {
        self.change_health(|it| it.watchdog = Watchdog::default())
    }

    /// Pings the forwarder, and kills one that hangs. Repeats as long as one runs.
    pub(crate) fn check(&mut self) -> Vec<Action> {
        self.is_watching = self.is_running();
        let report = self.change_health(|it| {
            let Some(forwarder) = &it.forwarder else {
                return;
            };
            match it.watchdog.check(|| forwarder.is_busy()) {
                Verdict::Wait => {}
                Verdict::Ping => forwarder.send(Command::Ping),
                Verdict::Kill => {
                    tracing::error!("the forwarder does not answer: replacing it");
                    forwarder.kill();
                }
            }
        });
        let again = self.is_watching.then_some(Action::Check);
        report.into_iter().chain(again).collect()
    }

    /// Applies a change, which is reported if it adds or solves a problem.
    fn change_health(&mut self, change: impl FnOnce(&mut Self)) -> Option<Action> {
        let health =
            |it: &Self| (it.watchdog.is_failing(), it.unreachable.len(), it.blocked.clone());
        let before = health(self);
        change(self);
        (health(self) != before).then_some(Action::ReportHealth)
    }

    /// Returns the problems of the forwarder, for operators.
    pub(crate) fn problems(&self) -> impl Iterator<Item = AgentProblem> {
        let full = self.is_full.then_some((
            "connections",
            "too many connections to services for the limit of open files: raise it, such as with LimitNOFILE= of systemd",
        ));
        let failing = self.watchdog.is_failing().then_some((
            "forwarder",
            "its forwarder hangs or exits, so published ports and the lookups of containers do not work there. The agent starts \
             it again; its log has the reason",
        ));
        let blocked = self.blocked.as_ref().map(|blocked| ("ports", explain(blocked)));
        let all = full.into_iter().chain(failing).map(|(code, text)| (code, text.to_owned()));
        let all = all.chain(blocked);
        all.map(|(code, text)| AgentProblem { code: code.to_owned(), text, blocks_tasks: false })
    }

    /// Returns the forwarders that this machine cannot reach, for the master.
    pub(crate) fn unreachable_peers(&self) -> Vec<UnreachablePeer> {
        let peers = self.unreachable.iter().filter_map(|peer| {
            let mut backends = self.routes.backends().iter();
            let task = &backends.find(|it| it.forwarder == peer.forwarder)?.task;
            let denied = peer.failure == PeerFailure::Denied;
            Some(UnreachablePeer::new(peer.forwarder, task.clone(), denied))
        });
        peers.collect()
    }

    fn services(&self) -> impl Iterator<Item = &Service> {
        self.routes.services().values()
    }

    pub(crate) fn has_services(&self) -> bool {
        !self.routes.services().is_empty()
    }

    /// Returns the service of a framework with this id.
    pub(super) fn service(&self, framework_id: &FrameworkId, id: &str) -> Option<&Service> {
        self.services().find(|it| it.framework_id == *framework_id && it.info.id == id)
    }

    fn named(&self) -> Vec<NamedService> {
        self.services().map(|service| named(service, &self.scopes)).collect()
    }

    /// Returns the names of all services, for files such as `/etc/hosts`.
    pub(super) fn directory(&self) -> Directory {
        Directory::new(self.named())
    }

    /// Returns the ports of this machine that the forwarder has to open.
    pub(crate) fn wanted_ports(
        &self,
        options: &ForwarderOptions,
        state: &AgentState,
        (networks, names): (&ContainerNetworks, &ServiceNames),
    ) -> Vec<Published> {
        let mut ports = published(&self.routes, options.ip);
        let withheld = &self.withheld;
        ports.retain(|it| it.protocol != forwarder::Protocol::Tcp || !withheld.contains(&it.port));
        let containers = state.living().filter_map(Executor::publishing);
        ports.extend(containers.flat_map(published_by));
        if !self.has_services() {
            return ports;
        }
        if let Some(range) = names.local_services() {
            // With firewall rules, one socket receives the connections to all services. A socket for each port would
            // prevent containers from publishing the same port.
            match networks.has_rules() {
                true => ports.extend(at_entry(range, None)),
                false => ports.extend(at_names(self.services(), range, None)),
            }
        }
        // The container of a running task exists.
        let is_running = |it: &&Executor| {
            let mut tasks = it.tasks.values();
            tasks.any(|task| task.state == TaskState::Running)
        };
        for executor in state.living().filter(is_running) {
            let network = executor.network.as_ref();
            let Some((network, server)) = network.and_then(|it| Some((it, it.sockets.as_ref()?)))
            else {
                continue;
            };
            let range = ServiceRange::OF_CONTAINER;
            match &network.resolver {
                Some(resolver) if resolver.services != range => continue, // see `update_containers`
                None if networks::is_installed() => {
                    ports.extend(at_entry(range, Some(server))); // an earlier agent has started it
                    continue;
                }
                Some(_) | None => {}
            }
            let own = executor.info.framework_id.as_ref().zip(service_of(executor));
            let own = own.and_then(|(framework_id, id)| self.service(framework_id, id));
            let listed = at_names(self.services(), range, Some(server)).into_iter();
            ports.extend(listed.filter(|port| !is_needed_inside(port, own, network)));
        }
        ports
    }

    /// Lets the forwarder open these ports, and close all others.
    pub(crate) fn set_ports(&mut self, ports: Vec<Published>) {
        if ports != self.ports {
            self.ports.clone_from(&ports);
            self.send(Command::SetPorts(ports));
        }
    }

    /// Returns a receiver that completes when the ports of a container are open, or one is refused.
    pub(crate) fn await_ports(&mut self, ports: Vec<Published>) -> oneshot::Receiver<Loaded> {
        let (result, opened) = oneshot::channel();
        self.opening.push(Opening { ports, result });
        // The forwarder may have opened them already, after a change of another container or service.
        self.report_opened_ports();
        opened
    }

    /// Fails the launch of a container if it still waits for these ports.
    pub(crate) fn ports_timed_out(&mut self, ports: &[Published]) {
        if let Some(index) = self.opening.iter().position(|it| it.ports == ports) {
            let why = "the agent could not open the published ports in time: see its log";
            let _ = self.opening.remove(index).result.send(Err(why.to_owned())); // the container may have ended
        }
    }

    /// Continues the launch of containers whose ports were opened or refused.
    fn report_opened_ports(&mut self) {
        for opening in std::mem::take(&mut self.opening) {
            match opened(&opening.ports, &self.states) {
                Some(result) => drop(opening.result.send(result)), // the container may have ended
                None => self.opening.push(opening),
            }
        }
    }

    /// Tells the forwarder which tasks accept connections, if that has changed. `ip`: address of the agent.
    pub(crate) fn update_instances(&mut self, state: &AgentState, ip: IpAddr) {
        if !self.is_running() {
            return;
        }
        let executors = state.frameworks().flat_map(|(_, it)| state.executors_of(it));
        let tasks = executors.flat_map(|executor| {
            let tasks = executor.tasks.values();
            tasks.map(|task| (&**task, executor.network.as_ref()))
        });
        let mut hosts = Vec::new();
        let tasks = tasks.inspect(|&(task, _)| {
            hosts.extend(is_host(task).then(|| instance_of(&TaskOf::from(task))));
        });
        let instances = self.ready.instances(tasks, ip);
        if hosts != self.hosts {
            self.hosts.clone_from(&hosts);
            self.send(Command::SetHosts(hosts));
        }
        if instances != self.instances {
            self.instances.clone_from(&instances);
            self.send(Command::SetInstances(instances));
        }
    }

    /// Returns the routes and the states of published ports, for the master.
    pub(crate) fn report(&self, agent_id: AgentId) -> ReportRoutes {
        ReportRoutes {
            agent_id,
            forwarder: self.address,
            digest: self.routes.digest(),
            held: Some(HeldRoutes::new(&self.routes, &self.scopes, &self.withheld)),
            ports: self.states.iter().filter_map(report).collect(),
        }
    }

    /// Replaces the routes, except those that the terms keep.
    pub(crate) fn set_routes(&mut self, message: SetRoutes) -> Vec<Action> {
        let (terms, mut scopes) = (message.terms, message.scopes);
        let next = Routes::new(message.services, message.places).keeping(&self.routes, &terms);
        for (number, scope) in &self.scopes {
            let service = next.services().get(number);
            if service.is_some_and(|it| terms.kept_frameworks.contains(&it.framework_id)) {
                scopes.insert(*number, scope.clone());
            }
        }
        self.withheld = terms.withheld;
        self.apply(self.routes.changes_to(&next), scopes)
    }

    pub(crate) fn change_routes(&mut self, message: ChangeRoutes) -> Vec<Action> {
        let mut scopes = self.scopes.clone();
        for service in &message.services {
            scopes.remove(&service.number);
        }
        scopes.extend(message.scopes);
        let changes =
            Changes { services: message.services, added: message.added, removed: message.removed };
        self.apply(changes, scopes)
    }

    /// Applies changes of the routes. `scopes` replace the previous ones.
    fn apply(&mut self, changes: Changes, mut scopes: Scopes) -> Vec<Action> {
        let added = changes.added.iter().map(backend).collect();
        let removed = changes.removed.iter().map(backend).collect();
        let has_services = !changes.services.is_empty();
        self.routes.apply(changes);
        scopes.retain(|number, _| self.routes.services().contains_key(number));
        let mut actions = vec![Action::UpdatePorts];
        let has_new_names = has_services || scopes != self.scopes;
        actions.extend(has_new_names.then_some(Action::UpdateNames));
        actions.extend((!std::mem::replace(&mut self.is_saving, true)).then_some(Action::Save));
        self.scopes = scopes;
        if has_new_names && self.is_ready {
            self.send(Command::SetNames(self.named()));
        }
        self.send(Command::ChangeBackends { added, removed });
        actions
    }

    /// Lets the connections of a task end before it is killed. `task` is `None` if the agent does not know it.
    pub(crate) fn drain(&mut self, kill: KillTask, task: Option<&Task>) -> Option<Action> {
        let instance = instance_of(&TaskOf::new(&kill.framework_id, &kill.task_id));
        if let Some(earlier) = self.ending.get_mut(&instance) {
            *earlier = kill;
            return None;
        }
        let task = task.filter(|task| !task.state.is_terminal() && serves(task));
        let limit = task.map(drain_limit).unwrap_or_default();
        if !self.is_running() || self.address.is_none() || limit.is_zero() {
            return Some(Action::Kill(kill));
        }
        self.ending.insert(instance.clone(), kill);
        self.send(Command::Drain { instance: instance.clone(), limit });
        Some(Action::AwaitDrain(instance, limit))
    }
}

/// Describes published ports that other machines cannot reach, and how to open them.
fn explain(BlockedPorts { ports, from, firewall }: &BlockedPorts) -> String {
    let (listed, others) = ports.split_at(ports.len().min(LISTED_MAX));
    let numbers: Vec<String> = listed.iter().map(ToString::to_string).collect();
    let (noun, numbers) = (if ports.len() == 1 { "port" } else { "ports" }, numbers.join(", "));
    let more =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let advice = advice_for_ports(listed, *firewall);
    format!(
        "{from} cannot reach its published {noun} {numbers}{more}, probably because of the firewall. {advice}"
    )
}
