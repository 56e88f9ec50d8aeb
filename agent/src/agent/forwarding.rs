//! Published ports of services and containers: starts the forwarder of this machine, tells it where connections lead, and
//! lets connections end before their task does.
//!
//! The forwarder is started when there is a service or a published port for the first time. It is a process of its own, which
//! continues while the agent restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command as Program;
use std::sync::Arc;
use std::time::Duration;

use api::agent::{ChangeRoutes, KillTask, SetRoutes, TaskOf};
use api::master::{AgentProblem, ReportRoutes};
use api::services::{Changes, HeldRoutes, Place, Routes, Scopes, Service};
use forwarder::{Command, Event, Forwarder, Instance, Published};
use libproc::prelude::*;
use networks::ServiceRange;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use types::{Task, TaskState};

use crate::agent::Agent;
use crate::agent::watching_forwarder::ForwarderHealth;
use crate::agent_state::Executor;
use crate::published_ports::{
    PortOfMachine, ReadyTasks, at_entry, at_names, drain_limit, instance_of, needs_udp_port,
    opened, place, published, published_by, report, serves,
};

/// File in the work directory with the latest routes.
const ROUTES: &str = "routes";
/// Time for which changes of the routes are collected before they are written.
const SAVE: Duration = Duration::from_secs(1);
/// Pause before the forwarder is started again after it has exited.
const RESTART: Duration = Duration::from_secs(1);
/// Maximum time for the forwarder to start and to open the ports of a container.
const OPEN: Duration = Duration::from_secs(20);
/// Additional time for the forwarder to report that the connections of a task have ended.
const SLACK: Duration = Duration::from_secs(2);

/// The forwarder and what it was told.
#[derive(Debug, Default)]
pub(crate) struct Forwarding {
    /// `None`: it is not needed yet, or has exited.
    pub(super) forwarder: Option<Forwarder>,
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
    /// Tasks that are ended when their connections have ended.
    ending: BTreeMap<Arc<str>, KillTask>,
    /// True while changed routes wait to be written.
    is_saving: bool,
    /// True if the forwarder lacks file descriptors.
    is_full: bool,
    pub(super) health: ForwarderHealth,
}

/// Ports of a container that is being launched.
#[derive(Debug)]
struct Opening {
    ports: Vec<Published>,
    result: oneshot::Sender<Result<(), String>>,
}

/// Content of the file with the latest routes.
#[derive(Serialize, Deserialize)]
struct Saved {
    services: Vec<Service>,
    places: Vec<Place>,
    #[serde(default)]
    scopes: Scopes,
    #[serde(default)]
    withheld: BTreeSet<u16>,
}

impl Agent {
    /// Continues with the routes of the previous agent, so that published ports work before a master is found.
    pub(crate) fn restore_routes(&mut self, ctx: &mut Context<Self>) {
        if self.options.forwarder.is_none() {
            return;
        }
        self.replace_names_file();
        if let Ok(text) = fs::read(self.routes_file()) {
            match serde_json::from_slice::<Saved>(&text) {
                Ok(saved) => {
                    self.forwarding.routes = Routes::new(saved.services, saved.places);
                    self.forwarding.scopes = saved.scopes;
                    self.forwarding.withheld = saved.withheld;
                }
                Err(error) => {
                    tracing::warn!(%error, "ignoring the damaged file with the routes of services: the master sends them again");
                }
            }
        }
        self.start_forwarder_if_needed(ctx);
    }

    fn routes_file(&self) -> PathBuf {
        self.options.work_dir.join(ROUTES)
    }

    fn start_forwarder_if_needed(&mut self, ctx: &mut Context<Self>) {
        let is_needed =
            !self.forwarding.routes.services().is_empty() || !self.all_ports().is_empty();
        if self.forwarding.forwarder.is_some() || self.stopping.is_some() {
            return;
        }
        if !is_needed {
            return self.change_forwarder_health(ctx, ForwarderHealth::reset);
        }
        let Some(options) = &self.options.forwarder else {
            return;
        };
        let mut program = Program::new(&options.program);
        program.arg0("tepui").args(&options.arguments);
        program.envs(options.variables.iter().cloned());
        let (forwarder, mut events) = match Forwarder::start(program) {
            Ok(started) => started,
            Err(error) => {
                tracing::error!(%error, "could not start the forwarder: trying again");
                self.change_forwarder_health(ctx, ForwarderHealth::failed);
                ctx.after(RESTART, Self::start_forwarder_if_needed);
                return;
            }
        };
        self.forwarding.forwarder = Some(forwarder);
        self.watch_forwarder(ctx);
        let local = ctx.local();
        tokio::task::spawn_local(async move {
            while let Some(event) = events.recv().await {
                local.run(move |agent, ctx| agent.handle_forwarder_event(event, ctx));
            }
            local.run(Self::forwarder_exited);
        });
    }

    fn forwarder_exited(&mut self, ctx: &mut Context<Self>) {
        tracing::error!("the forwarder has exited: its connections are broken");
        self.forwarding.forwarder = None;
        self.change_forwarder_health(ctx, ForwarderHealth::failed);
        self.forwarding.instances.clear();
        for kill in std::mem::take(&mut self.forwarding.ending).into_values() {
            self.kill_task_now(kill, ctx);
        }
        ctx.after(RESTART, Self::start_forwarder_if_needed);
    }

    fn tell_forwarder(&self, command: Command) {
        if let Some(forwarder) = &self.forwarding.forwarder {
            forwarder.send(command);
        }
    }

    fn handle_forwarder_event(&mut self, event: Event, ctx: &mut Context<Self>) {
        match event {
            Event::Ready { port } => {
                let address = SocketAddr::new(self.at.ip(), port);
                tracing::info!(%address, "forwarder started");
                self.forwarding.address = Some(address);
                self.forwarding.health.watchdog.ready();
                self.tell_forwarder(Command::Ping);
                self.tell_forwarder(Command::SetAddress(address));
                self.forwarding.instances.clear();
                self.update_instances();
                let places = self.forwarding.routes.places().iter().map(place);
                self.tell_forwarder(Command::SetPlaces(places.collect()));
                self.forwarding.ports = self.all_ports();
                let ports = self.forwarding.ports.clone();
                self.tell_forwarder(Command::SetPorts(ports));
                self.report_routes(ctx);
            }
            Event::Ports(states) => {
                self.forwarding.states = states;
                self.report_opened_ports();
                self.report_routes(ctx);
            }
            Event::Drained { instance } => {
                if let Some(kill) = self.forwarding.ending.remove(&instance) {
                    self.kill_task_now(kill, ctx);
                }
            }
            Event::Full(full) => {
                self.forwarding.is_full = full;
                self.report_health(ctx);
            }
            Event::Pong => self.change_forwarder_health(ctx, |it| it.watchdog.answered()),
            Event::Unreachable(peers) => {
                self.forwarding.health.unreachable = peers;
                self.report_health(ctx); // also if unchanged: the master decides again which machines are down
            }
            _ => {} // of a later version
        }
    }

    /// Returns the tasks that serve services.
    pub(super) fn places(&self) -> impl Iterator<Item = &Place> {
        self.forwarding.routes.places().iter()
    }

    /// Returns a problem of the forwarder, for operators.
    pub(crate) fn forwarder_problem(&self) -> Option<AgentProblem> {
        self.forwarding.is_full.then(|| AgentProblem {
            code: "connections".to_owned(),
            text: "too many connections to services for the limit of open files: raise it, such as with LimitNOFILE= of \
                   systemd"
                .to_owned(),
            blocks_tasks: false,
        })
    }

    /// Returns the services of the cluster.
    pub(crate) fn services(&self) -> impl Iterator<Item = &Service> {
        self.forwarding.routes.services().values()
    }

    /// Returns the scopes of the services.
    pub(crate) fn scopes(&self) -> &Scopes {
        &self.forwarding.scopes
    }

    /// Returns the ports of this machine that the forwarder has to open.
    fn all_ports(&self) -> Vec<Published> {
        let ip = self.options.listen_ip(self.at);
        let mut ports = published(&self.forwarding.routes, ip);
        let withheld = &self.forwarding.withheld;
        ports.retain(|it| it.protocol != forwarder::Protocol::Tcp || !withheld.contains(&it.port));
        let containers = self.state.living().filter_map(Executor::publishing);
        ports.extend(containers.flat_map(published_by));
        ports.extend(self.name_relay_ports());
        if self.forwarding.routes.services().is_empty() {
            return ports;
        }
        if let Some(range) = self.local_services() {
            // With firewall rules, one socket receives the connections to all services. A socket for each port would prevent
            // containers from publishing the same port.
            match self.has_rules() {
                true => ports.extend(at_entry(range, None)),
                false => ports.extend(at_names(self.services(), range, None)),
            }
        }
        // The container of a running task exists.
        let is_running = |it: &&Executor| {
            let mut tasks = it.tasks.values();
            tasks.any(|task| task.state == TaskState::Running)
        };
        for executor in self.state.living().filter(is_running) {
            let network = executor.network.as_ref();
            let Some((network, server)) = network.and_then(|it| Some((it, it.sockets.as_ref()?)))
            else {
                continue;
            };
            let range = ServiceRange::OF_CONTAINER;
            if networks::is_installed() {
                ports.extend(at_entry(range, Some(server)));
                continue;
            }
            let mut listed = at_names(self.services(), range, Some(server));
            listed.retain(|it| {
                let tasks = executor.tasks.values().map(|task| &**task);
                it.protocol == forwarder::Protocol::Tcp || !needs_udp_port(tasks, network, it.port)
            });
            ports.extend(listed);
        }
        ports
    }

    /// Lets the forwarder open and close ports after a change of services or containers.
    pub(crate) fn update_ports(&mut self, ctx: &mut Context<Self>) {
        if self.options.forwarder.is_none() {
            return;
        }
        self.start_forwarder_if_needed(ctx);
        let ports = self.all_ports();
        if ports != self.forwarding.ports {
            self.forwarding.ports.clone_from(&ports);
            self.tell_forwarder(Command::SetPorts(ports));
        }
    }

    /// Opens the published ports of a container that is being launched, and returns a receiver for the result. `None`: the
    /// container has no published ports.
    pub(crate) fn open_ports(
        &mut self,
        ports: Vec<Published>,
        ctx: &mut Context<Self>,
    ) -> Option<oneshot::Receiver<Result<(), String>>> {
        if ports.is_empty() {
            return None;
        }
        let (result, opened) = oneshot::channel();
        let late = ports.clone();
        self.forwarding.opening.push(Opening { ports, result });
        self.update_ports(ctx);
        // The forwarder may have opened them already, after a change of another container or service.
        self.report_opened_ports();
        ctx.after(OPEN, move |agent, _| {
            let opening = agent.forwarding.opening.iter();
            let place = opening.take_while(|it| it.ports != late).count();
            if place < agent.forwarding.opening.len() {
                let Opening { result, .. } = agent.forwarding.opening.remove(place);
                let why = "the agent could not open the published ports in time: see its log";
                let _ = result.send(Err(why.to_owned())); // the container may have ended
            }
        });
        Some(opened)
    }

    /// Continues the launch of containers whose ports were opened or refused.
    fn report_opened_ports(&mut self) {
        for opening in std::mem::take(&mut self.forwarding.opening) {
            match opened(&opening.ports, &self.forwarding.states) {
                Some(result) => drop(opening.result.send(result)), // the container may have ended
                None => self.forwarding.opening.push(opening),
            }
        }
    }

    /// Tells the forwarder which tasks accept connections, if that has changed.
    pub(crate) fn update_instances(&mut self) {
        if self.forwarding.forwarder.is_none() {
            return;
        }
        let frameworks = self.state.frameworks();
        let executors = frameworks.flat_map(|(_, framework)| self.state.executors_of(framework));
        let tasks = executors.flat_map(|executor| {
            let tasks = executor.tasks.values();
            tasks.map(|task| (&**task, executor.network.as_ref()))
        });
        let instances = self.forwarding.ready.instances(tasks, self.at.ip());
        if instances != self.forwarding.instances {
            self.forwarding.instances.clone_from(&instances);
            self.tell_forwarder(Command::SetInstances(instances));
        }
    }

    /// Reports the routes and the states of published ports, if a master has registered the agent.
    pub(crate) fn report_routes(&self, ctx: &Context<Self>) {
        let Some(agent_id) = self.info.id.clone() else {
            return;
        };
        if self.options.forwarder.is_none() || !self.registration.is_registered() {
            return;
        }
        let message = ReportRoutes {
            agent_id,
            forwarder: self.forwarding.address,
            digest: self.forwarding.routes.digest(),
            held: Some(HeldRoutes::new(
                &self.forwarding.routes,
                &self.forwarding.scopes,
                &self.forwarding.withheld,
            )),
            ports: self.forwarding.states.iter().filter_map(report).collect(),
        };
        ctx.tell(&self.options.master, message);
    }

    /// Applies changes of the routes. `scopes` replace the previous ones.
    fn change_routes(&mut self, changes: Changes, mut scopes: Scopes, ctx: &mut Context<Self>) {
        let added = changes.added.iter().map(place).collect();
        let removed = changes.removed.iter().map(place).collect();
        let has_services = !changes.services.is_empty();
        self.forwarding.routes.apply(changes);
        scopes.retain(|number, _| self.forwarding.routes.services().contains_key(number));
        let has_services = has_services || scopes != self.forwarding.scopes;
        self.forwarding.scopes = scopes;
        self.tell_forwarder(Command::ChangePlaces { added, removed });
        self.update_ports(ctx);
        if has_services {
            self.update_names(ctx);
        }
        if !std::mem::replace(&mut self.forwarding.is_saving, true) {
            ctx.after(SAVE, Self::save_routes);
        }
    }

    fn save_routes(&mut self, ctx: &mut Context<Self>) {
        self.forwarding.is_saving = false;
        let routes = &self.forwarding.routes;
        let saved = Saved {
            services: routes.services().values().cloned().collect(),
            places: routes.places().iter().cloned().collect(),
            scopes: self.forwarding.scopes.clone(),
            withheld: self.forwarding.withheld.clone(),
        };
        let file = self.routes_file();
        let saving = libproc::blocking(move || {
            let temporary = file.with_extension("new");
            fs::write(&temporary, serde_json::to_vec(&saved)?)?;
            fs::rename(temporary, file)
        });
        ctx.defer(saving, |_, saved, _| {
            if let Err(error) = saved {
                tracing::warn!(%error, "could not write the routes of services: after a restart, the agent needs a master to \
                     publish ports");
            }
        });
    }

    /// Lets the connections of a task end before the task does. Returns false if the task has none.
    pub(crate) fn ends_after_connections(
        &mut self,
        kill: &KillTask,
        ctx: &mut Context<Self>,
    ) -> bool {
        let of = TaskOf::new(&kill.framework_id, &kill.task_id);
        let instance = instance_of(&of);
        if let Some(earlier) = self.forwarding.ending.get_mut(&instance) {
            earlier.clone_from(kill);
            return true;
        }
        let has_connections = |task: &&Task| !task.state.is_terminal() && serves(task);
        let task = self.state.task(&of).filter(has_connections);
        let limit = task.map(drain_limit).unwrap_or_default();
        let is_running = self.forwarding.forwarder.is_some() && self.forwarding.address.is_some();
        if !is_running || limit.is_zero() {
            return false;
        }
        self.forwarding
            .ending
            .insert(instance.clone(), kill.clone());
        self.tell_forwarder(Command::Drain {
            instance: instance.clone(),
            limit,
        });
        ctx.after(limit + SLACK, move |agent, ctx| {
            if let Some(kill) = agent.forwarding.ending.remove(&instance) {
                agent.kill_task_now(kill, ctx);
            }
        });
        true
    }

    /// Ends the forwarder with the agent, which does not return.
    pub(crate) fn end_forwarder(&mut self) {
        self.tell_forwarder(Command::Exit);
        self.forget_names();
        let _ = fs::remove_file(self.routes_file()); // fails if there were no services
    }
}

impl Handler<SetRoutes> for Agent {
    type Result = ();
    fn handle(&mut self, message: SetRoutes, ctx: &mut Context<Self>) {
        if !self.obeys(ctx) {
            return;
        }
        let SetRoutes {
            services,
            places,
            mut scopes,
            terms,
        } = message;
        let held = &self.forwarding.routes;
        let next = Routes::new(services, places).keeping(held, &terms);
        for (number, scope) in &self.forwarding.scopes {
            let service = next.services().get(number);
            if service.is_some_and(|it| terms.kept_frameworks.contains(&it.framework_id)) {
                scopes.insert(*number, scope.clone());
            }
        }
        let changes = held.changes_to(&next);
        self.forwarding.withheld = terms.withheld;
        self.change_routes(changes, scopes, ctx);
    }
}

impl Handler<ChangeRoutes> for Agent {
    type Result = ();
    fn handle(&mut self, message: ChangeRoutes, ctx: &mut Context<Self>) {
        if !self.obeys(ctx) {
            return;
        }
        let ChangeRoutes {
            services,
            added,
            removed,
            scopes: changed,
        } = message;
        let mut scopes = self.forwarding.scopes.clone();
        for service in &services {
            scopes.remove(&service.number);
        }
        scopes.extend(changed);
        let changes = Changes {
            services,
            added,
            removed,
        };
        self.change_routes(changes, scopes, ctx);
    }
}
