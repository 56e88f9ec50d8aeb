//! Published ports of services: keeps the routes of all agents up to date, also while schedulers are away.
//!
//! Changes of services are sent to all agents at once, so that names exist before the tasks that use them. Changes of
//! tasks are collected for a moment. Agents report a digest of their routes regularly, and get all routes if it
//! differs.
//!
//! A master does not remove routes that it may not know yet: see [`Terms`].

mod daemons;
mod ports;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use api::agent::{ChangeRoutes, SetRoutes, TaskOf};
use api::master::{GetServices, ReportRoutes, SetServices};
use api::services::{
    Backend, Changes, HeldRoutes, MachinePort, OtherMachines, PortOfMachines, PortReport,
    PortState, PortUser, Protocol, PublishedSummary, Routes, Scopes, Service, ServicePort,
    ServiceSummary, Terms, scopes_digest,
};
use libproc::env::Instant;
use libproc::prelude::*;
use small_code::{Collect as _, SortIndirect as _, SortedMap, SortedSet};
use types::{AgentId, FrameworkId, FrameworkInfo, Role};

use crate::cluster::{ServiceChanges, ServiceMembers, ServiceRecord, Services};
use crate::process::MasterProcess;
use crate::registry::Operation;
use ports::Ports;

/// Interval at which the ports of daemons and the [`Terms`] of agents are checked.
const REVIEW: Duration = Duration::from_secs(1);
/// Number of reviews after which the routes are computed again, even if no change was noticed.
const REVIEWS_PER_REFRESH: u64 = 60;
/// Maximum number of agents whose terms a review checks. The others get theirs later, at the latest with their next
/// report.
const REVIEWED_MAX: usize = 1_000;
/// Time for which changes are collected.
const COLLECT: Duration = Duration::from_millis(100);
/// Changes are collected for at least this many times as long as the last update took. So updates use less than a tenth
/// of the master's time, even if services have very many instances.
const PART: u32 = 10;
/// Maximum number of published ports that an agent reports.
const PORTS_MAX: usize = 60_000;

/// Services with published ports, and what agents know about them.
#[derive(Debug, Default)]
pub(crate) struct Routing {
    services: Services,
    /// Routes that agents have received.
    sent: Routes,
    /// Scopes of the services in `sent`, and their digest.
    scopes: (Scopes, u64),
    /// Frameworks that have described their services to this master, or have stored ones.
    described: BTreeSet<FrameworkId>,
    ports: Ports,
    /// Latest reports of agents.
    reports: SortedMap<AgentId, Report>,
    /// Instances of services when the routes were last computed.
    members: SortedMap<FrameworkId, ServiceMembers>,
    /// True if services or forwarders have changed, or unreachable tasks have ended.
    is_outdated: bool,
    /// True while changes are collected.
    is_running: bool,
    /// Time that the last update has taken.
    took: Duration,
    /// True while reviews are scheduled.
    is_reviewing: bool,
    /// Number of reviews so far.
    reviews: u64,
    /// When this master last waited for agents. `None`: it never did.
    learned: Option<Instant>,
}

#[derive(Debug, PartialEq)]
struct Report {
    forwarder: Option<SocketAddr>,
    /// In order of the ports.
    ports: Vec<PortReport>,
    /// `None`: the agent has an earlier version, which ignores terms.
    held: Option<HeldRoutes>,
    /// Terms of the routes that the agent has.
    terms: Terms,
}

impl Report {
    /// Returns whether the agent listens on a published TCP port.
    fn has_open(&self, number: u16) -> bool {
        let protocol = Protocol::Tcp;
        self.state(PortOfMachines { number, protocol }) == Some(&PortState::Open)
    }

    fn state(&self, port: PortOfMachines) -> Option<&PortState> {
        let index = self.ports.binary_search_by_key(&port, |it| it.port);
        Some(&self.ports[index.ok()?].state)
    }
}

impl Routing {
    /// Continues with stored services.
    pub(crate) fn restored(records: impl IntoIterator<Item = ServiceRecord>) -> Routing {
        let services = Services::restored(records);
        let mut routing = Routing {
            sent: Routes::new(services.iter().map(ServiceRecord::routed), []),
            described: services.frameworks().into_iter().cloned().collect_set(),
            services,
            is_outdated: true,
            ..Routing::default()
        };
        routing.update_scopes();
        routing
    }

    /// Makes the next update compute the routes again.
    pub(crate) fn invalidate(&mut self) {
        self.is_outdated = true;
    }

    fn update_scopes(&mut self) {
        let records = self.services.iter();
        let scopes: Scopes = records.map(|it| (it.service.number, it.scope.clone())).collect_map();
        let digest = scopes_digest(&scopes);
        self.scopes = (scopes, digest);
    }

    /// Returns a message that changes the routes of an agent.
    fn message(&self, changes: Changes) -> ChangeRoutes {
        let scope = |it: &Service| Some((it.number, self.scopes.0.get(&it.number)?.clone()));
        ChangeRoutes {
            scopes: changes.services.iter().filter_map(scope).collect_map(),
            services: changes.services,
            added: changes.added,
            removed: changes.removed,
        }
    }

    /// Returns a message that adds all routes to those of an agent.
    fn additions(&self) -> ChangeRoutes {
        self.message(Routes::default().changes_to(&self.sent))
    }
}

/// Returns the role of a framework's services: its first one. Others are for reservations.
fn role_of(framework: &FrameworkInfo) -> Role {
    framework.roles.first().cloned().unwrap_or_default()
}

impl Handler<SetServices> for MasterProcess {
    type Result = Later<Result<(), String>>;
    fn handle(&mut self, message: SetServices, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let SetServices { framework_id, services, complete } = message;
        let caller = ctx.sender().cloned();
        let known = self.authorize_framework(&framework_id, "SetServices", caller.as_ref(), ctx);
        let Some(role) = known.map(|framework| role_of(&framework.info)) else {
            answer.send(Err("the framework is not subscribed".to_owned()));
            return later;
        };
        self.review_ports(ctx);
        match self.routing.services.set((&framework_id, &role), services, complete) {
            Ok(changes) => {
                self.routing.described.insert(framework_id);
                let stored = self.store_services(changes, ctx);
                ctx.defer(stored, move |this, outcome, ctx| {
                    this.begin_routing(ctx);
                    answer.send(outcome.map_err(|error| error.to_string()));
                });
            }
            Err(error) => answer.send(Err(error.to_string())),
        }
        later
    }
}

impl Handler<ReportRoutes> for MasterProcess {
    type Result = ();
    fn handle(&mut self, message: ReportRoutes, ctx: &mut Context<Self>) {
        let ReportRoutes { agent_id, forwarder, digest, mut ports, held } = message;
        if !self.authorize_agent(&agent_id, "ReportRoutes", ctx) {
            return;
        }
        ports.truncate(PORTS_MAX);
        ports.sort_indirect_by_key(|it| it.port);
        let known = self.routing.reports.get(&agent_id);
        self.routing.is_outdated |= known.is_none_or(|known| known.forwarder != forwarder);
        let mut report = Report { forwarder, ports, held, terms: Terms::default() };
        report.terms = self.terms_for(&agent_id, &report);
        let mut is_current = digest == self.routing.sent.digest();
        if let Some(held) = &report.held {
            is_current &=
                held.scopes == self.routing.scopes.1 && held.withheld == report.terms.withheld;
            for (id, number) in &held.frameworks {
                if report.terms.kept_frameworks.contains(id) {
                    self.routing.services.skip_number(*number);
                }
            }
        }
        self.routing.reports.insert(agent_id.clone(), report);
        if !is_current {
            self.send_all_routes(&agent_id, ctx);
            self.begin_routing(ctx);
        }
    }
}

impl Handler<GetServices> for MasterProcess {
    type Result = Reply<Vec<ServiceSummary>>;
    fn handle(&mut self, message: GetServices, ctx: &mut Context<Self>) -> Self::Result {
        if !self.shows(&self.requester(ctx), &message.framework_id) {
            return Reply(Vec::new());
        }
        let services = self.routing.services.iter();
        let services = services.filter(|it| it.service.framework_id == message.framework_id);
        Reply(services.map(|record| self.service_summary(record, message.machines_max)).collect())
    }
}

impl MasterProcess {
    /// Sends changed services to agents and schedulers, and stores them.
    fn store_services(
        &mut self,
        changes: ServiceChanges,
        ctx: &Context<Self>,
    ) -> impl Future<Output = crate::registrar::StoreResult> + Send + use<> {
        if !changes.is_empty() {
            self.routing.is_outdated = true;
            self.routing.update_scopes();
            self.send_services(&changes, ctx);
        }
        self.update_claims();
        self.registrar.apply(Operation::SetServices(changes))
    }

    fn send_services(&mut self, changes: &ServiceChanges, ctx: &Context<Self>) {
        let sent = &self.routing.sent;
        let removed = changes.removed.iter();
        let removed = removed.filter_map(|number| sent.services().get(number).cloned());
        let removed = removed.map(|mut service| {
            service.info.names.clear();
            service.info.ports.clear();
            service
        });
        let changed = changes.changed.iter().map(ServiceRecord::routed);
        let services: Vec<Service> = changed.chain(removed).collect();
        let ended = services.iter().filter(|it| it.info.is_empty());
        let ended = ended.map(|it| it.number).collect::<SortedSet<_>>();
        let backends = sent.backends().iter();
        let changes = Changes {
            services,
            added: Vec::new(),
            removed: backends.filter(|it| ended.contains(&it.service)).cloned().collect(),
        };
        self.routing.sent.apply(changes.clone());
        self.send_changes(changes, ctx);
    }

    fn send_changes(&self, changes: Changes, ctx: &Context<Self>) {
        for (id, report) in &self.routing.reports {
            if !changes.services.is_empty() && !report.terms.kept_frameworks.is_empty() {
                self.send_all_routes(id, ctx); // a kept service may have the same number or port
            } else if let Some(agent) = self.cluster.connected_agent(id) {
                ctx.tell(&agent.pid, self.routing.message(changes.clone()));
            }
        }
    }

    /// Replaces the routes of an agent, on the terms in its report.
    fn send_all_routes(&self, id: &AgentId, ctx: &Context<Self>) {
        let agent = self.cluster.connected_agent(id);
        let Some((agent, report)) = agent.zip(self.routing.reports.get(id)) else {
            return;
        };
        if report.held.is_none() && report.terms.keeps_places {
            ctx.tell(&agent.pid, self.routing.additions());
            return;
        }
        let sent = &self.routing.sent;
        let routes = SetRoutes {
            services: sent.services().values().cloned().collect(),
            places: sent.backends().iter().cloned().collect(),
            scopes: self.routing.scopes.0.clone(),
            terms: report.terms.clone(),
        };
        ctx.tell(&agent.pid, routes);
    }

    /// Sends the routes to an agent that gets a task before its first report has arrived.
    pub(crate) fn send_routes_before_task(&self, id: &AgentId, ctx: &Context<Self>) {
        if !self.routing.reports.contains_key(id)
            && !self.routing.sent.services().is_empty()
            && let Some(agent) = self.cluster.agent(id).filter(|agent| agent.info.forwards)
        {
            ctx.tell(&agent.pid, self.routing.additions());
        }
    }

    /// Returns how the routes of an agent differ from those of this master.
    fn terms_for(&self, id: &AgentId, report: &Report) -> Terms {
        let mut terms = Terms::default();
        // The last agent reports its forwarder a moment after its tasks.
        let has_just_learned = self.routing.learned.is_some_and(|at| at.elapsed() < REVIEW * 2);
        terms.keeps_places = self.is_learning() || has_just_learned;
        let Some(held) = &report.held else {
            return terms;
        };
        let frameworks = held.frameworks.keys();
        terms.kept_frameworks =
            frameworks.filter(|id| self.may_have_lost(id)).cloned().collect_set();
        if let Some(agent) = self.cluster.agent(id) {
            let address = agent.pid.upid().address();
            self.routing.ports.withhold(&mut terms, address, report);
        }
        terms
    }

    /// Returns whether a framework may have services of which this master has no record, as between the loss of the
    /// registry and its restoration.
    fn may_have_lost(&self, id: &FrameworkId) -> bool {
        if self.routing.described.contains(id) || self.cluster.is_completed(id) {
            return false;
        }
        let framework = self.cluster.framework(id);
        let has_tasks = framework.is_some_and(|it| it.members().iter().next().is_some());
        let is_new = self.started.elapsed() < self.options.agent_reregister_timeout;
        has_tasks || is_new
    }

    /// Checks what changes without an event, and sends new terms to agents.
    fn review_routes(&mut self, ctx: &mut Context<Self>) {
        self.routing.reviews += 1;
        self.routing.is_outdated |= self.routing.reviews.is_multiple_of(REVIEWS_PER_REFRESH);
        if self.is_learning() {
            self.routing.learned = Some(Instant::now());
        }
        self.review_ports(ctx);
        let cluster = &self.cluster;
        self.routing.described.retain(|id| cluster.framework(id).is_some());
        let mut has_terms = false;
        let mut changed = Vec::new();
        let turns = self.routing.reports.len() / REVIEWED_MAX + 1;
        let turn = self.routing.reviews as usize % turns;
        for (index, (id, report)) in self.routing.reports.iter().enumerate() {
            let is_special = report.terms != Terms::default();
            has_terms |= is_special;
            if index % turns == turn && (is_special || self.routing.ports.has_conflict()) {
                let terms = self.terms_for(id, report);
                changed.extend((terms != report.terms).then(|| (id.clone(), terms)));
            }
        }
        for (id, terms) in changed {
            if let Some(report) = self.routing.reports.get_mut(&id) {
                report.terms = terms;
            }
            self.send_all_routes(&id, ctx);
        }
        let routing = &mut self.routing;
        routing.is_reviewing =
            has_terms || routing.ports.is_watched() || !routing.services.is_empty();
        if routing.is_reviewing {
            ctx.after(REVIEW, Self::review_routes);
        }
    }

    /// Sends changed routes to all agents from now on, as long as there are services.
    pub(crate) fn begin_routing(&mut self, ctx: &mut Context<Self>) {
        if !self.routing.is_reviewing {
            self.review_routes(ctx);
        }
        self.collect_changes(ctx);
    }

    fn collect_changes(&mut self, ctx: &mut Context<Self>) {
        let has_work = !self.routing.services.is_empty() || self.routing.is_outdated;
        if has_work && !self.routing.is_running {
            self.routing.is_running = true;
            let collect = COLLECT.max(self.routing.took * PART);
            ctx.after(collect, |this, ctx| {
                this.routing.is_running = false;
                let began = Instant::now();
                this.send_changed_routes(ctx);
                this.routing.took = began.elapsed();
                this.collect_changes(ctx);
            });
        }
    }

    fn send_changed_routes(&mut self, ctx: &mut Context<Self>) {
        let mut ended: Vec<FrameworkId> = Vec::new();
        let mut has_changed = self.routing.is_outdated;
        for id in self.routing.services.frameworks() {
            match self.cluster.framework(id) {
                Some(framework) => {
                    let known = self.routing.members.get(id);
                    let is_known = |known| framework.members().are_unchanged(known);
                    has_changed |= !known.is_some_and(is_known);
                }
                None => ended.push(id.clone()),
            }
        }
        for id in ended {
            let changes = self.routing.services.remove_framework(&id);
            drop(self.store_services(changes, ctx));
            has_changed = true;
        }
        if !has_changed {
            return;
        }
        self.routing.is_outdated = false;
        let cluster = &self.cluster;
        let frameworks = self.routing.services.frameworks();
        let frameworks = frameworks.into_iter().filter_map(|id| cluster.framework(id));
        let members = frameworks.map(|it| (it.id.clone(), it.members().clone()));
        self.routing.members = members.collect();
        self.routing.reports.retain(|id, _| cluster.agent(id).is_some());
        let next = self.current_routes();
        let changes = self.routing.sent.changes_to(&next);
        if changes.is_empty() {
            return;
        }
        self.routing.sent = next;
        let (added, removed) = (changes.added.len(), changes.removed.len());
        tracing::debug!(added, removed, "routes have changed");
        self.send_changes(changes, ctx);
    }

    /// Returns the routes that follow from the services and tasks.
    fn current_routes(&self) -> Routes {
        let mut numbers: SortedMap<&FrameworkId, SortedMap<&str, u16>> = SortedMap::new();
        for ServiceRecord { service, .. } in self.routing.services.iter() {
            let of_framework = numbers.entry(&service.framework_id).or_default();
            of_framework.insert(&service.info.id, service.number);
        }
        let mut backends = Vec::new();
        for (framework_id, numbers) in numbers {
            let Some(framework) = self.cluster.framework(framework_id) else {
                continue;
            };
            for (task_id, member) in framework.members().iter() {
                let number = numbers.get(&*member.service);
                let report = self.routing.reports.get(&member.agent_id);
                let forwarder = report.and_then(|report| report.forwarder);
                backends.extend(number.zip(forwarder).map(|(number, forwarder)| Backend {
                    service: *number,
                    task: TaskOf::new(framework_id, task_id),
                    forwarder,
                }));
            }
        }
        backends.extend(self.last_backends(&backends));
        let services = self.routing.services.iter();
        Routes::new(services.map(ServiceRecord::routed), backends)
    }

    /// Returns the previous routes to unreachable tasks, for services that have no other task. Clients may still reach
    /// these tasks, even if the master does not.
    fn last_backends(&self, backends: &[Backend]) -> Vec<Backend> {
        let services = self.routing.services.iter();
        let mut unserved = services.map(|it| it.service.number).collect::<SortedSet<_>>();
        for backend in backends {
            unserved.remove(&backend.service);
        }
        let is_unreachable = |backend: &&Backend| {
            let TaskOf { framework_id, task_id } = &backend.task;
            let framework = self.cluster.framework(framework_id);
            framework.is_some_and(|it| it.unreachable_task(task_id).is_some())
        };
        let sent = self.routing.sent.backends().iter();
        let unserved = sent.filter(|backend| unserved.contains(&backend.service));
        unserved.filter(is_unreachable).cloned().collect()
    }

    fn service_summary(&self, record: &ServiceRecord, machines_max: Option<u32>) -> ServiceSummary {
        let ServiceRecord { service, refused, .. } = record;
        let published = service.info.ports.iter().filter_map(ServicePort::on_machines);
        let summary = |port: PortOfMachines| {
            // A port that has become free is only published when the framework describes its services again.
            let obstacle = refused.get(&port).map(|port| {
                self.routing.services.obstacle(*port, record).unwrap_or((PortUser::Service, None))
            });
            let name = |user, other: Option<&Service>| match (user, other) {
                (_, Some(other)) => other.info.id.clone(),
                (PortUser::Service, None) => "another app".to_owned(),
                (_, None) => "a daemon".to_owned(),
            };
            let (machines, others) = self.machines_with(port, machines_max.unwrap_or(u32::MAX));
            PublishedSummary {
                port,
                taken_by: obstacle.map(|(user, other)| name(user, other)),
                used_by: obstacle.map(|(user, _)| user),
                machines,
                others,
            }
        };
        ServiceSummary { service: service.clone(), ports: published.map(summary).collect() }
    }

    /// Returns whether connected machines listen on a port: the first `listed_max` machines in each state, and the
    /// number of the others.
    fn machines_with(
        &self,
        port: PortOfMachines,
        listed_max: u32,
    ) -> (Vec<MachinePort>, OtherMachines) {
        let withheld = PortState::Closed("kept free for a master, agent or scheduler".to_owned());
        let (mut machines, mut counts) = (Vec::new(), [0_u32; 4]);
        for agent in self.cluster.agents().filter(|agent| agent.connected) {
            let report = self.routing.reports.get(&agent.id);
            let state = report.and_then(|report| {
                if port.protocol == Protocol::Tcp && report.terms.withheld.contains(&port.number) {
                    Some(&withheld)
                } else {
                    report.state(port)
                }
            });
            let kind = match state {
                Some(PortState::Open) => 0,
                Some(PortState::Closed(_)) => 1,
                None => 2,
                Some(PortState::Beside) => 3,
            };
            counts[kind] += 1;
            if counts[kind] <= listed_max {
                machines.push(MachinePort {
                    agent_id: agent.id.clone(),
                    hostname: agent.info.hostname.clone(),
                    state: state.cloned(),
                });
            }
        }
        // Agents in the state `Beside` are not counted: another agent on the same machine is.
        let [open, closed, unknown, _] = counts.map(|count| count.saturating_sub(listed_max));
        let others = OtherMachines { open, closed, unknown };
        (machines, others)
    }
}
