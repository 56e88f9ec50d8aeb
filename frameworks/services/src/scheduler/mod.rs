//! The scheduler of services: compares the definitions of apps with their running instances, and
//! starts or ends instances to match. It has no I/O: all effects are calls to the framework API.
//!
//! ```text
//! change ──▶ deployment ──▶ step ──▶ target of each app
//!                                       │  compared with its instances
//!                 offers ──▶ launch ◀───┴───▶ kill
//! ```
//! An app outside of any deployment has a target, too: its number of instances. Each decision about
//! an instance is stored before it is sent, so that after a crash no instance is forgotten or
//! started twice.

mod admission;
mod applying;
mod asking_agents;
mod audited;
mod backoff;
mod change;
mod claiming;
mod conditions;
mod container;
mod deploy;
mod deployments;
mod draft;
mod fixed_ports;
mod format;
mod graph;
mod image_notes;
mod launch;
mod named;
mod once;
mod orders;
mod peers;
mod pinning;
mod plan;
mod ports;
mod preview;
mod projects;
mod publishing;
mod reconcile;
mod recover;
mod refused;
mod removed;
mod requests;
mod service;
mod shared_names;
mod slots;
mod starting;
mod status;
mod task;
#[cfg(test)]
mod tests;
mod unused;
mod updates;
mod uploads;
mod vacating;
mod why;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use api::claims::{NamedVolume, Refusal, Wanted};
use api::master::AgentSummary;
use api::services::{ServiceInfo, ServiceSummary};
use sdk::attempt::take_back;
use sdk::placement::Survey;
use sdk::work::Timers;
use sdk::{Calls, FailedTask, Framework, Kept, NotPublished, Subscribed, TaskUpdate};
use small_code::SortedMap;
use types::{AgentId, FrameworkId, Offer, Role, TaskId, TaskRequest, TaskState};

use self::deployments::Deployments;
use self::named::NamedVolumes;
use self::projects::Projects;
use self::publishing::PublishedApps;
use self::removed::RemovedApps;
use self::slots::Slots;
use self::unused::LastOffers;
use self::vacating::Missing;
use crate::deployment::{Deployment, DeploymentId, Group};
use crate::instance::{Instance, InstanceId};
use crate::journal::Journal;
use crate::launchers::Launchers;
use crate::path::{PathId, entries_in};
use crate::version::Version;

pub(crate) use applying::{Mode, apply};
pub use change::{APPS_MAX, Change, Deployed, Impossibles};
pub use named::{Unmountable, VolumeOptions, claim_for};
pub(crate) use named::{abandon, claim_for_tasks, reattach, refresh_known_volumes};
pub use preview::{AppChange, GroupChange, Preview};
pub use refused::Refused;
pub use service::{Failure, Service};
pub use slots::{AbsentSlot, AppVolume, Fate, Home, LeftVolumes, RESTORED, SLOT_ROLE, Unused};
pub(crate) use why::{explain, lines, lines_of_apps};

/// Interval at which the list of agents is fetched.
const SURVEY: Duration = Duration::from_secs(5);

/// The scheduler of services: its apps and their instances.
#[derive(Debug)]
pub struct ServiceScheduler {
    role: Role,
    framework_id: Option<FrameworkId>,
    services: BTreeMap<PathId, Service>,
    groups: BTreeMap<PathId, Group>,
    instances: BTreeMap<InstanceId, Instance>,
    /// Failures of instances that are not started again. These are marked as complete, because they have no task any
    /// more.
    failed: SortedMap<InstanceId, Failure>,
    /// Times at which kill requests are repeated, by the steady clock.
    reminders: SortedMap<InstanceId, u64>,
    pub(crate) deployments: Deployments,
    removed: RemovedApps,
    counters: Counters,
    /// Format of the stored state.
    format: u32,
    projects: Projects,
    /// Times between SIGTERM and SIGKILL that clients have set for running instances. Not stored.
    stop_timeouts: SortedMap<InstanceId, Duration>,
    /// Apps with instances to launch, and the total number of these instances.
    pending: BTreeSet<PathId>,
    due: u64,
    survey: Survey,
    /// Agents with instances that the master does not reach.
    missing: Missing,
    /// Agents that were connected when the master listed them last.
    connected: HashSet<AgentId>,
    /// Earliest time at which an agent that connects causes a request for all tasks, by the steady clock.
    reconcile_ms: u64,
    /// Latest offer of each agent while some app waits, without the resources that were used.
    offered: LastOffers,
    /// Homes of instances with persistent volumes.
    slots: Slots,
    named: NamedVolumes,
    /// Apps to reconcile at a later time.
    timers: Timers<PathId>,
    /// Apps whose ports all machines publish.
    published: PublishedApps,
    uploads: sdk::NeededUploads,
    journal: Journal,
    pub(crate) launchers: Launchers,
}

/// Last assigned numbers, which must be unique.
#[derive(Debug, Clone, Copy, Default, PartialEq, serde::Serialize, serde::Deserialize)]
struct Counters {
    instance: u64,
    deployment: u64,
    version: Version,
}

impl ServiceScheduler {
    /// Creates a scheduler without apps, for a framework with this role.
    pub fn new(role: Role) -> ServiceScheduler {
        ServiceScheduler {
            named: NamedVolumes::new(&role),
            role,
            framework_id: None,
            services: BTreeMap::new(),
            groups: BTreeMap::new(),
            instances: BTreeMap::new(),
            failed: SortedMap::new(),
            reminders: SortedMap::new(),
            deployments: Deployments::default(),
            removed: RemovedApps::default(),
            counters: Counters::default(),
            format: 1,
            projects: Projects::default(),
            stop_timeouts: SortedMap::new(),
            pending: BTreeSet::new(),
            due: 0,
            survey: Survey::default(),
            missing: Missing::default(),
            connected: HashSet::new(),
            reconcile_ms: 0,
            offered: LastOffers::default(),
            slots: Slots::default(),
            timers: Timers::default(),
            published: PublishedApps::default(),
            uploads: sdk::NeededUploads::default(),
            journal: Journal::default(),
            launchers: Launchers::new(),
        }
    }

    /// Returns the ID of the framework, once the master has assigned it.
    pub fn framework_id(&self) -> Option<&FrameworkId> {
        self.framework_id.as_ref()
    }

    /// Returns the role of the framework.
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// Returns an app, unless it does not exist or is being removed.
    pub fn service(&self, app: &PathId) -> Option<&Service> {
        self.services.get(app).filter(|it| it.wanted.is_some())
    }

    /// Returns the apps of a group and of all groups inside it.
    pub fn services_in(&self, group: &PathId) -> impl Iterator<Item = &Service> {
        let inside = entries_in(&self.services, group);
        inside.map(|(_, it)| it).filter(|it| it.wanted.is_some())
    }

    /// Returns the groups that have a definition.
    pub fn groups(&self) -> &BTreeMap<PathId, Group> {
        &self.groups
    }

    /// Returns an instance.
    pub fn instance(&self, id: InstanceId) -> Option<&Instance> {
        self.instances.get(&id)
    }

    /// Returns all instances, oldest first.
    pub fn instances(&self) -> &BTreeMap<InstanceId, Instance> {
        &self.instances
    }

    /// Returns the instance that a task belongs to.
    pub fn of_task(&self, task_id: &str) -> Option<(InstanceId, &Instance)> {
        let id = InstanceId::of_task(task_id)?;
        let instance = self.instances.get(&id)?;
        let is_it = id.task_id(&instance.app).as_str() == task_id;
        is_it.then_some((id, instance))
    }

    /// Returns the deployments in progress.
    pub fn deployments(&self) -> &BTreeMap<DeploymentId, Deployment> {
        self.deployments.all()
    }

    /// Returns the recent events.
    pub fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Returns the recent events, to add more.
    pub fn journal_mut(&mut self) -> &mut Journal {
        &mut self.journal
    }

    /// Returns a version that no other change has.
    fn next_version(&mut self, calls: &Calls) -> Version {
        let next = self.counters.version.0 + 1;
        self.counters.version = Version(next.max(calls.now_ms()));
        self.counters.version
    }

    fn task_ids(&self) -> impl Iterator<Item = (TaskId, &Instance)> {
        let all = self.instances.iter().filter(|(_, it)| !it.complete);
        all.map(|(id, instance)| (id.task_id(&instance.app), instance))
    }
}

impl Framework for ServiceScheduler {
    fn on_restored(&mut self, kept: Kept, calls: &mut Calls) -> Result<(), state::Error> {
        self.recover(kept, calls)
    }

    fn on_subscribed(&mut self, subscribed: Subscribed, calls: &mut Calls) {
        self.framework_id = Some(subscribed.framework_id);
        // Masters that take requests support volumes, too.
        self.slots.lacks_master = !subscribed.master.takes_requests;
        // After a crash the master may not know instances that were about to be launched, and may
        // know others that were given up.
        let tasks = self.task_ids().map(|(task_id, instance)| {
            let agent_id = instance.place.agent_id.clone();
            (task_id, agent_id, instance.killing)
        });
        take_back(tasks, calls);
        calls.reconcile([]);
    }

    fn requests(&self, calls: &Calls) -> Option<Vec<TaskRequest>> {
        let mut requests = ServiceScheduler::requests(self);
        requests.extend(self.delayed_replacements(calls.steady_ms()));
        Some(requests)
    }

    fn work_status(&self, calls: &Calls) -> Vec<api::work::WorkStatus> {
        self.needing_attention(calls)
    }

    fn services(&self) -> Option<Arc<[ServiceInfo]>> {
        Some(self.published.list())
    }

    fn uploads(&self) -> Option<Arc<[types::UploadDigest]>> {
        self.uploads.list()
    }

    fn on_published(&mut self, published: Result<(), NotPublished>, _: &mut Calls) {
        self.published.answered(published);
    }

    fn on_services(&mut self, services: Vec<ServiceSummary>, _: &mut Calls) {
        self.published.reported(services);
    }

    fn on_taken_ports(&mut self, ports: api::services::TakenPorts, _: &mut Calls) {
        self.published.set_taken(ports);
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        self.fill(offers, calls);
    }

    fn on_update(&mut self, update: TaskUpdate, calls: &mut Calls) {
        if update.state == TaskState::Running
            && let Some((_, instance)) = self.of_task(update.task_id.as_str())
        {
            let agent_id = instance.place.agent_id.clone();
            self.missing.unconfirmed.remove(&agent_id);
        }
        self.updated(&update, calls);
    }

    fn explains(&self, update: &TaskUpdate) -> bool {
        updates::wants_explaining(update)
    }

    fn on_failed(&mut self, failed: FailedTask, _: &mut Calls) {
        self.explained(&failed);
    }

    fn watches_agents(&self) -> Option<Duration> {
        Some(SURVEY)
    }

    fn watches_limits(&self) -> Option<Role> {
        self.deployed_with_data().next().map(|_| self.slot_role())
    }

    fn on_limits(&mut self, left: types::ResourceLimits, _: &mut Calls) {
        self.slots.limits_left = left;
    }

    fn watches_volumes(&self) -> bool {
        true
    }

    fn on_volumes(&mut self, volumes: Vec<NamedVolume>, calls: &mut Calls) {
        self.see_volumes(volumes, calls);
    }

    fn on_claimed(
        &mut self,
        wanted: Wanted,
        answer: Result<Vec<NamedVolume>, Refusal>,
        calls: &mut Calls,
    ) {
        self.claimed(wanted, answer, calls);
    }

    fn on_agents(&mut self, agents: Vec<AgentSummary>, calls: &mut Calls) {
        self.leave_drained(&agents, calls);
        self.see_homes(&agents, calls);
        self.claim_unbound(calls);
        self.reconcile_absent(&agents, calls);
        self.reconcile_returned(&agents, calls);
        self.survey = Survey::of(agents);
        self.list_uploads();
    }

    fn on_timer(&mut self, _: u64, calls: &mut Calls) {
        for app in self.timers.ring(calls) {
            self.touch(&app, calls);
        }
    }

    fn on_interrupted(&mut self, _: sdk::Interrupt, calls: &mut Calls) {
        calls.leave(); // instances keep running until the next scheduler takes over
    }
}
