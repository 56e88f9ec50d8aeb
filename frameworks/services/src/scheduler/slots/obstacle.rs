//! Why a slot cannot start. An instance is only replaced if nothing here would stop its successor.

use api::master::AgentState;
use sdk::Calls;
use sdk::placement::Unplaced;
use serde::{Deserialize, Serialize};
use types::{ResourceName, ResourceQuantities, Resources, Scalar};

use super::start::{Needs, start};
use super::{Home, Slots, is_connected, moves};
use crate::app::App;
use crate::instance::Instance;
use crate::path::PathId;
use crate::scheduler::named::Unmountable;
use crate::scheduler::service::Service;
use crate::scheduler::{ServiceScheduler, task};

/// The reason why a slot cannot start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// The list of agents is missing, incomplete, or older than the deployment.
    NoListing,
    /// Other volumes were found for the slot, and no user has chosen.
    Undecided,
    /// The homes were restored from a snapshot, and the machine with this name has not reported its volumes since.
    Restored(String),
    /// The slot cannot mount its named volumes.
    Named(Unmountable),
    /// The master does not list the agent.
    NotRegistered,
    /// The agent is not active. Contains its state, and since when it has had that, by the steady clock.
    Inactive(AgentState, u64),
    /// The agent takes no tasks because of this problem.
    Blocked(String),
    /// The agent no longer has the volume with this name.
    Lost(String),
    /// The agent lacks these resources.
    Room(String),
    /// The role would exceed the limit of its quota, because the slot needs this much more of a resource.
    Limit(ResourceName, Scalar),
}

/// An instance of an app whose volumes cannot be reached: their machine is away, or has lost them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AbsentSlot {
    /// ID of the app.
    pub app: PathId,
    /// Number of the instance, from 1.
    pub slot: u32,
    /// Host name of the machine.
    pub hostname: String,
}

impl Slots {
    /// Returns why it is uncertain which volumes are the newest of a slot. The slot must not start then, whatever is
    /// offered.
    pub(super) fn doubt(&self, app: &PathId, slot: u32) -> Option<Obstacle> {
        if !self.found_for(app, slot).is_empty() {
            return Some(Obstacle::Undecided);
        }
        let unseen = self.unseen_since_restore.as_ref();
        if let Some(host) = unseen.and_then(|all| all.first())
            && self.home(app, slot).is_some_and(|home| home.has_data)
        {
            return Some(Obstacle::Restored(host.clone()));
        }
        (!self.knows_disks).then_some(Obstacle::NoListing)
    }
}

impl ServiceScheduler {
    /// Returns why the agent of a home takes no tasks. `None` until the master has listed its agents.
    pub(super) fn machine_obstacle(&self, home: &Home) -> Option<Obstacle> {
        match self.slots.machines.get(&home.agent_id) {
            None => (self.slots.surveys > 0).then_some(Obstacle::NotRegistered),
            Some(it) if it.state != AgentState::Active => {
                Some(Obstacle::Inactive(it.state, it.since_ms))
            }
            Some(it) => it.blocked.clone().map(Obstacle::Blocked),
        }
    }

    /// Returns the slots that do not run until their data returns, or a user abandons it.
    pub(crate) fn absent_slots(&self) -> Vec<AbsentSlot> {
        let homes = self.slots.homes.values();
        let has_data = |home: &Home| home.has_data || home.volumes.is_empty(); // in named volumes
        let absent =
            homes.filter(|home| has_data(home) && self.is_in_use(home) && self.is_absent(home));
        let described = absent.map(|home| AbsentSlot {
            app: home.app.clone(),
            slot: home.slot,
            hostname: home.hostname.clone(),
        });
        described.collect()
    }

    fn is_absent(&self, home: &Home) -> bool {
        match self.machine_obstacle(home) {
            _ if self.is_running(&home.app, home.slot) => false, // the list of agents may be older than its start
            Some(Obstacle::NotRegistered) => true,
            Some(Obstacle::Inactive(state, _)) => !is_connected(state),
            _ => self
                .wanted(&home.app)
                .is_ok_and(|app| matches!(self.lack(home, &app, &[]), Some(Obstacle::Lost(_)))),
        }
    }

    /// Returns what the agent of a home lacks for an instance of `app`. `ports`: those of the predecessor, which become
    /// free.
    pub(super) fn lack(&self, home: &Home, app: &App, ports: &[u16]) -> Option<Obstacle> {
        let machine = self.slots.machines.get(&home.agent_id);
        let machine = machine.filter(|it| it.is_listed)?;
        let held = self.slots.held_by(home);
        let volumes = app.data_volumes();
        let missing = home.missing_volume(&volumes, &held);
        if let Some(lost) = missing.filter(|_| home.has_data) {
            return Some(Obstacle::Lost(lost.name.clone()));
        }
        let needs = Needs { plain: &app.task_spec().need, volumes: &volumes };
        let ports = ports.iter().map(|port| u64::from(*port));
        let ports: Resources = ports.map(|it| Resources::new().ports(it..=it)).sum();
        let (role, free) = (self.slot_role(), &machine.free + &held + ports);
        match start(home, needs, (&role, &free), None) {
            Err(Unplaced::Resources(what)) => Some(Obstacle::Room(what)),
            Err(_) => None,
            Ok(_) if self.runs_without_port(app) => None,
            Ok(start) => match task::take_ports(app, &start.left, &role) {
                None => Some(Obstacle::Room("its ports".to_owned())),
                Some(_) => None,
            },
        }
    }

    /// Returns why a slot could not start with a definition. `ports`: those of its present instance.
    fn obstacle(&self, app: &App, slot: u32, ports: &[u16]) -> Option<Obstacle> {
        self.slots.doubt(&app.id, slot).or_else(|| {
            let home = self.home_with_data(app, slot);
            let machine = home.and_then(|home| self.machine_obstacle(home));
            let named = || self.machine_for(app, slot).err().map(Obstacle::Named);
            machine.or_else(named).or_else(|| self.lack(home?, app, ports))
        })
    }

    /// Returns why an instance must not be ended for another definition of its app.
    pub(super) fn obstacle_after(&self, instance: &Instance, app: &App) -> Option<Obstacle> {
        let slot = instance.slot?;
        match self.slots.is_stale {
            true => Some(Obstacle::NoListing),
            false => {
                let obstacle = self.obstacle(app, slot, &instance.ports);
                obstacle.or_else(|| self.over_limit(self.slots.home(&app.id, slot)?, app))
            }
        }
    }

    /// Returns what an instance of `app` needs beyond the resources of a home and beyond the quota of the role.
    fn over_limit(&self, home: &Home, app: &App) -> Option<Obstacle> {
        let mut more = ResourceQuantities::from(&app.task_spec().need);
        let volumes = app.data_volumes();
        for volume in &volumes {
            more.add(&ResourceName::DISK, Scalar::from_units(volume.size_mib));
        }
        let is_mounted = |name: &str| volumes.iter().any(|it| it.name == name);
        let held = self.slots.held_by(home);
        more -= &held.filter(|it| home.volume_of(it).is_none_or(is_mounted));
        let left = &self.slots.limits_left;
        let mut more = more.iter();
        let (name, more) =
            more.find(|(name, more)| left.get(name).is_some_and(|left| *more > left))?;
        Some(Obstacle::Limit(name.clone(), more))
    }

    /// Returns why slots of an app do not start, or keep an earlier version.
    pub(in crate::scheduler) fn slot_waits(&self, service: &Service, calls: &Calls) -> Vec<String> {
        let aim = self.aim(&service.path);
        let Some((aim, definition)) = aim.filter(|(_, it)| it.app.keeps_data()) else {
            return Vec::new();
        };
        if service.due > 0 && self.slots.lacks_master {
            return vec![api::problems::too_old("the master")];
        }
        let (app, path) = (&*definition.app, &service.path);
        let choices = (1..=aim.instances).filter_map(|slot| self.slots.choice(path, slot));
        let mut waits: Vec<String> = choices.collect();
        let occupants = self.occupants(definition, aim.replace);
        let free = moves(aim.instances, aim.limits.healthy_min, &occupants).start;
        let free = free.into_iter().filter(|_| service.due > 0);
        waits.extend(free.filter_map(|slot| match self.obstacle(app, slot, &[])? {
            Obstacle::NoListing => Some(format!(
                "{}.{slot} waits for the agents to report their volumes",
                path.joined("_")
            )),
            Obstacle::Named(why) => Some(format!("{}.{slot} waits: {why}", path.joined("_"))),
            obstacle => waits_for(self.slots.home(path, slot)?, &obstacle, calls.steady_ms()),
        }));
        let stuck = occupants.iter().filter(|it| it.stuck && !it.ending);
        waits.extend(stuck.filter_map(|occupant| {
            let instance = self.instances.get(&occupant.id)?;
            keeps_version(self.home_of(instance)?, &self.obstacle_after(instance, app)?)
        }));
        waits
    }
}

/// Describes the state of an agent that is not active.
fn described(state: AgentState) -> &'static str {
    match state {
        AgentState::Draining | AgentState::Drained => "is being drained",
        AgentState::Deactivated => "is deactivated",
        AgentState::Active | AgentState::Disconnected | AgentState::Unreachable => "is away",
    }
}

/// Describes what a free slot waits for. `None`: this is reported elsewhere.
fn waits_for(home: &Home, obstacle: &Obstacle, now_ms: u64) -> Option<String> {
    let (name, host) = (home.name(), &home.hostname);
    Some(match obstacle {
        // The master explains missing resources.
        Obstacle::NoListing | Obstacle::Undecided | Obstacle::Room(_) | Obstacle::Limit(..) => {
            return None;
        }
        Obstacle::Named(why) => format!("{name} waits: {why}"),
        Obstacle::Restored(away) => format!(
            "{name} waits for {away}, which may have newer data than the restored snapshot names. Start its agent, or continue \
             with the data on {host}: `tepui admin gone {away}`"
        ),
        Obstacle::NotRegistered => format!(
            "{name} waits for {host}, which has its data and is not registered. Start its agent again, or start {name} \
             without data: `tepui services abandon {name}`"
        ),
        Obstacle::Inactive(state, since_ms) => format!(
            "{name} waits for {host}, which has its data and {} for {} min",
            described(*state),
            now_ms.saturating_sub(*since_ms) / 60_000
        ),
        Obstacle::Blocked(problem) => {
            format!("{name} waits for {host}, which has its data and takes no new tasks: {problem}")
        }
        Obstacle::Lost(volume) => format!(
            "{name} has lost its data: {host} no longer has its volume {volume:?}. Restore it, or start {name} without data: \
             `tepui services abandon {name}`"
        ),
    })
}

/// Describes why an instance is not replaced. `None`: this is brief, or reported elsewhere.
fn keeps_version(home: &Home, obstacle: &Obstacle) -> Option<String> {
    let (name, host) = (home.name(), &home.hostname);
    let until = match obstacle {
        Obstacle::NoListing | Obstacle::Undecided => return None,
        Obstacle::Named(why) => return Some(format!("{name} keeps its former version: {why}")),
        Obstacle::Restored(away) => {
            format!("is known to have the newest data: {away} is away since the restore")
        }
        Obstacle::NotRegistered => "is registered again".to_owned(),
        Obstacle::Inactive(AgentState::Deactivated, _) => {
            format!("is active again: `tepui admin activate {host}`")
        }
        Obstacle::Inactive(state, _) => format!("is active again: it {}", described(*state)),
        Obstacle::Blocked(problem) => format!("takes new tasks again: {problem}"),
        Obstacle::Lost(volume) => format!("has the volume {volume:?} again"),
        Obstacle::Room(lacks) => format!("has {lacks} free"),
        Obstacle::Limit(resource, more) => {
            return Some(format!(
                "{name} keeps its former version until the limit of its role allows {resource}:{more} more: see \
                 `tepui admin quota`"
            ));
        }
    };
    Some(format!("{name} keeps its former version until {host} {until}"))
}
