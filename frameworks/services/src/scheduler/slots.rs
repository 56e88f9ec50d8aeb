//! Apps with persistent volumes: each instance has a numbered slot, whose data stays on one machine.
//!
//! A slot starts when its last instance has ended, and only at its home: the agent with its volumes. The reservations
//! and volumes of a home follow from what its agent offers, so a crash between two steps needs no repair. The home of a
//! slot with named volumes is on their machine, and only reserves its CPUs and memory.

mod choice;
mod constraints;
mod fitting;
mod handover;
mod holdings;
mod home;
mod listing;
mod machines;
mod mounts;
mod moves;
mod obstacle;
mod owners;
mod pool;
mod records;
mod release;
mod requests;
mod start;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use api::master::AgentState;
use sdk::placement::{Constraint, Survey};
use sdk::{Calls, Kept};
use small_code::SortedMap;
use types::{AgentId, Offer, Resource, ResourceLimits, Resources, Role, Scalar};

use super::launch::{Batch, Room};
use super::named::Unmountable;
use super::service::variable;
use super::{ServiceScheduler, task};
use crate::app::{App, Completes};
use crate::deployment::Definition;
use crate::instance::{AgentDetails, Instance, InstanceId};
use crate::path::PathId;

pub use home::{Fate, Home};
pub(super) use listing::is_connected;
pub(super) use machines::AWAITED_MS;
use machines::Machine;
pub(super) use moves::{Occupant, is_reached, moves};
pub use obstacle::AbsentSlot;
pub use owners::{AppVolume, Unused};
pub use release::LeftVolumes;
use start::{Needs, Start, start};

/// Agents of earlier releases ignore reservations and volumes.
static SUPPORTS_VOLUMES: LazyLock<Constraint> = LazyLock::new(Constraint::supports_volumes);

/// Role of slots if the scheduler has the role `*`, for which nothing can be reserved.
pub const SLOT_ROLE: &str = "services";

/// Variable that exists while the stored homes are those of a snapshot, until all agents have reported their volumes.
pub const RESTORED: &str = "restored-homes";

/// The homes of slots, and their agents.
#[derive(Debug, Default)]
pub(super) struct Slots {
    /// Homes by the variables that store them.
    homes: SortedMap<String, Home>,
    /// Homes that agents have and `homes` does not account for, by the variables that store them.
    found: SortedMap<String, Home>,
    /// Time since which each deleted home has not been listed, by the steady clock.
    deleted_ms: BTreeMap<String, u64>,
    /// What the master has listed for the agents of homes.
    machines: SortedMap<AgentId, Machine>,
    /// Agents with free space on additional disks, each as an offer of all that no task uses.
    disks: Vec<Offer>,
    /// Amounts that the role of slots can still get within its quota. Only current during a deployment of an app with
    /// slots.
    pub(super) limits_left: ResourceLimits,
    /// Number of times that the master has listed its agents.
    surveys: usize,
    /// Time of the first of these lists, by the steady clock.
    first_survey_ms: Option<u64>,
    /// True once the stored homes have been compared with the volumes of the agents. No slot starts before.
    pub(super) knows_disks: bool,
    /// Host names of the agents that have been away since the homes were restored from a snapshot. They may have newer
    /// data, so no slot with data starts. `None`: the homes are current.
    unseen_since_restore: Option<Vec<String>>,
    /// True if a deployment of an app with slots has begun since the last list.
    is_stale: bool,
    /// True if the master has an earlier version, which ignores reservations and volumes.
    pub(super) lacks_master: bool,
}

/// A place for a slot: the index of the offer, the home, and the resources to use.
struct Found {
    room: usize,
    home: Home,
    start: Start,
    ports: Resources,
}

impl Slots {
    /// Reads the homes that an earlier scheduler has stored.
    ///
    /// # Errors
    /// Fails if one cannot be decoded.
    pub(super) fn restore(&mut self, kept: &mut Kept) -> Result<(), state::Error> {
        self.homes.extend(kept.take_all::<Home>("slot/")?);
        // The restore of a snapshot assumes data in all homes.
        self.homes.values_mut().for_each(|home| home.has_data &= !home.volumes.is_empty());
        self.found.extend(kept.take_all::<Home>("found/")?);
        self.unseen_since_restore = kept.take::<bool>(RESTORED)?.map(|_| Vec::new());
        Ok(())
    }

    fn home(&self, app: &PathId, slot: u32) -> Option<&Home> {
        self.homes.get(&variable::slot(app, slot))
    }

    /// Returns the homes that the slots of an app use.
    pub(crate) fn of_app(&self, app: &PathId) -> impl Iterator<Item = &Home> {
        let homes = self.homes.values();
        homes.filter(move |home| home.app == *app && home.fate == Fate::Kept)
    }

    /// Returns a mark that no other home of a slot has: usually the time in seconds, plus an offset for each
    /// `scheduler`.
    fn new_mark(&self, scheduler: &str, app: &PathId, slot: u32, now_ms: u64) -> String {
        let name = format!("{}.{slot}", app.joined("_"));
        let is_taken = |mark: &String| {
            let mut same = self.records().filter(|(_, it)| it.mark == *mark);
            same.any(|(_, it)| it.name() == name || it.origin.as_ref() == Some(&name))
        };
        // An FNV-1a hash, so that two schedulers choose different marks in the same second.
        let offset = scheduler
            .bytes()
            .fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        let marks = (now_ms / 1_000..).map(|seconds| offset.wrapping_add(seconds as u32));
        let mut marks = marks.map(|mark| format!("{mark:08x}"));
        marks.find(|mark| !is_taken(mark)).unwrap_or_default()
    }

    /// Returns what the agent of a home has reserved for it, and its volumes.
    fn held_by(&self, home: &Home) -> Resources {
        let machine = self.machines.get(&home.agent_id);
        machine.map_or_else(Resources::new, |it| it.holdings.of(home))
    }

    /// Returns the size of a volume in MiB. `None`: its agent does not have it, or is not listed.
    fn size_of(&self, home: &Home, volume: &str) -> Option<u64> {
        let held = self.held_by(home);
        let found = held.iter().find(|it| home.volume_of(it) == Some(volume));
        found?.value.as_scalar().map(Scalar::units)
    }

    fn is_listed(&self, agent_id: &AgentId) -> bool {
        let machine = self.machines.get(agent_id);
        machine.is_some_and(|machine| machine.is_listed)
    }

    /// Notes what a start reserves and creates. The next list of the master has it, too.
    fn started(&mut self, home: &Home, offer: &Offer, used: &Resources, since_ms: u64) {
        let agent = self.machines.entry(home.agent_id.clone());
        let machine = agent.or_insert_with(|| Machine {
            state: AgentState::Active,
            since_ms,
            holdings: holdings::Holdings::default(),
            free: Resources::new(),
            blocked: None,
            place: AgentDetails {
                agent_id: offer.agent_id.clone(),
                hostname: offer.hostname.clone(),
                address: offer.agent_address.clone(),
                attributes: offer.attributes.clone(),
            },
            is_listed: false,
        });
        let is_used = |name: &str| used.iter().any(|it| home.volume_of(it) == Some(name));
        let is_replaced = |it: &Resource| home.volume_of(it).is_none_or(is_used);
        let now = used.filter(|it| home.has(it));
        let before = machine.holdings.replace(home, is_replaced, &now);
        machine.free += before.as_configured();
        machine.free -= now.as_configured();
    }

    /// Takes the home of a slot away, so that the slot starts elsewhere.
    fn part(&mut self, app: &PathId, slot: u32, fate: Fate, calls: &mut Calls) {
        self.retire(&variable::slot(app, slot), fate, calls);
    }

    /// Notes that a task has run at the home of a slot.
    pub(super) fn ran(&mut self, app: &PathId, slot: u32, calls: &mut Calls) {
        let home = self.home(app, slot).filter(|it| !it.has_data && !it.volumes.is_empty());
        if let Some(home) = home.cloned() {
            let has_data = true;
            self.put(Home { has_data, ..home }, calls);
        }
    }
}

/// Returns the constraint for a single agent.
fn at(agent_id: &AgentId) -> Constraint {
    let constraint = Constraint::new("@agent", "IS", Some(agent_id.as_str()));
    constraint.expect("a field, an operator and a value")
}

impl ServiceScheduler {
    /// Returns the instances of an app with slots. `replaces`: those of earlier versions are outdated.
    pub(super) fn occupants(
        &self,
        definition: &Definition,
        replaces: bool,
    ) -> Vec<Occupant<InstanceId>> {
        let members = self.services.get(&definition.app.id).map(|it| &it.members);
        let occupant = |id: &InstanceId| {
            let instance = self.instances.get(id)?;
            let outdated = replaces && instance.config != definition.config;
            let serves = instance.is_ready() && definition.app.completes != Some(Completes::Must);
            Some(Occupant {
                id: *id,
                slot: instance.slot,
                ready: self.has_succeeded(*id) || serves && !self.is_missing(instance),
                outdated,
                stuck: outdated && self.obstacle_after(instance, &definition.app).is_some(),
                leaving: instance.leaving,
                ending: instance.killing,
            })
        };
        members.into_iter().flatten().filter_map(occupant).collect()
    }

    /// Returns the home of an instance. `None`: it has no persistent volumes.
    pub(super) fn home_of(&self, instance: &Instance) -> Option<&Home> {
        self.slots.home(&instance.app, instance.slot?)
    }

    /// Returns the volumes of an instance: path in the container, and the name, or the ID of a persistent one.
    pub(crate) fn volumes_of(&self, instance: &Instance) -> Vec<(String, String)> {
        let volumes = self.home_of(instance).into_iter().flat_map(|home| {
            let volumes = self.mounted_by(instance);
            let volumes = volumes.unwrap_or_else(|| home.volumes.clone()).into_iter();
            volumes.map(|it| (it.path, home.volume_id(&it.name)))
        });
        let app = self.services.get(&instance.app).and_then(|it| it.definition_of(instance));
        let named = app.zip(instance.slot).map(|(app, slot)| app.named_mounts(slot));
        volumes.chain(named.into_iter().flatten().map(|it| (it.path, it.name))).collect()
    }

    /// Starts the free slots of an app whose homes are offered.
    pub(super) fn start_slots(&mut self, mut batch: Batch, rooms: &mut [Room], calls: &mut Calls) {
        let path = batch.app.id.clone();
        let Some((aim, definition)) = self.aim(&path).filter(|_| !self.slots.lacks_master) else {
            return;
        };
        let occupants = self.occupants(definition, aim.replace);
        let free = moves(aim.instances, aim.limits.healthy_min, &occupants).start;
        let mut due = self.services.get(&path).map_or(0, |service| service.due);
        for slot in free {
            if due == 0 {
                break;
            }
            let Some(found) = self.find(&batch, slot, rooms, calls.now_ms()) else {
                continue;
            };
            let Found { room, home, start, ports } = found;
            self.slots.started(&home, &rooms[room].offer, &start.used, calls.steady_ms());
            let known = self.slots.home(&path, slot);
            if known.is_some_and(|known| known.mark != home.mark) {
                // The earlier home has no data.
                self.slots.part(&path, slot, Fate::Deleted, calls);
            }
            if self.slots.home(&path, slot) != Some(&home) {
                self.slots.put(home, calls);
            }
            let room = &mut rooms[room];
            room.operations.extend(start.operations);
            room.offer.resources = &start.left - &ports;
            self.launch(&mut batch, room, start.used + ports, Some(slot), calls);
            due -= 1;
        }
        self.set_due(&path, due, calls.now_ms());
        if let Some(service) = self.services.get_mut(&path) {
            service.missing = due;
        }
    }

    /// Returns the best place for a slot. One with data only has its home.
    fn find(&self, batch: &Batch, slot: u32, rooms: &[Room], now_ms: u64) -> Option<Found> {
        if self.slots.doubt(&batch.app.id, slot).is_some() {
            return None;
        }
        let (known, role) = (self.slots.home(&batch.app.id, slot), self.slot_role());
        let is_home = |room: &Room| known.is_some_and(|it| it.agent_id == room.offer.agent_id);
        let machine = self.machine_for(&batch.app, slot).ok()?;
        let is_bound = machine.is_some();
        let needs = Needs { plain: &batch.spec.need, volumes: &batch.app.data_volumes() };
        // Resources that are guaranteed to other roles cannot be reserved.
        let is_lent = |room: &Room| {
            let tasks = room.offer.request.as_ref();
            tasks.is_some_and(|tasks| tasks.lent)
        };
        let usable = rooms.iter().enumerate().filter(|(_, room)| {
            let is_open = !room.is_full() && !is_lent(room);
            is_open
                && room.offer.role == role
                && machine.is_none_or(|it| *it == room.offer.agent_id)
        });
        let mut usable: Vec<_> = usable.collect();
        usable.sort_by_key(|(_, room)| (!is_home(room), batch.count_on(&room.offer.agent_id)));
        usable.into_iter().find_map(|(index, room)| {
            let offer = &room.offer;
            if !is_bound {
                let constraints = batch.spec.constraints();
                let constraints = constraints.chain([&*SUPPORTS_VOLUMES]);
                batch.fleet.check(offer, constraints).ok()?;
            }
            let home = match known.filter(|_| is_home(room)) {
                Some(home) => home.started_by(&batch.app),
                None => {
                    let id = self.framework_id.as_ref().map_or("", |id| id.as_str());
                    let scheduler = format!("{role} {id}");
                    let named = self.named.mounts(&batch.app, slot).pop().and_then(|it| it.id);
                    let mark = match named.filter(|_| needs.volumes.is_empty()) {
                        // A scheduler that has lost its state finds the same reservation again.
                        Some(id) => self.slots.new_mark(&id, &batch.app.id, slot, 0),
                        None => self.slots.new_mark(&scheduler, &batch.app.id, slot, now_ms),
                    };
                    Home::new(&batch.app, slot, offer, mark)
                }
            };
            let start = start(&home, needs, (&offer.role, &offer.resources), None).ok()?;
            let ports = match batch.portless {
                true => Resources::new(),
                false => task::take_ports(&batch.app, &start.left, &offer.role)?,
            };
            Some(Found { room: index, home, start, ports })
        })
    }

    /// Returns the machine with the data of a slot. `None`: it has none yet.
    ///
    /// # Errors
    /// Fails if the slot cannot mount its named volumes.
    fn machine_for(&self, app: &App, slot: u32) -> Result<Option<&AgentId>, Unmountable> {
        let named = self.named.check(app, slot)?;
        let Some(home) = self.slots.home(&app.id, slot).filter(|home| home.has_data) else {
            return Ok(named);
        };
        match named.filter(|it| **it != home.agent_id) {
            None => Ok(Some(&home.agent_id)),
            Some(_) => Err(Unmountable::Elsewhere(home.hostname.clone())),
        }
    }

    /// Returns the home of a slot if it is on the machine with its data.
    fn home_with_data(&self, app: &App, slot: u32) -> Option<&Home> {
        let home = self.slots.home(&app.id, slot)?;
        (home.has_data || self.named.machine_of(app, slot) == Some(&home.agent_id)).then_some(home)
    }

    /// Returns the role for which resources of slots are reserved.
    pub(super) fn slot_role(&self) -> Role {
        self.role.for_volumes()
    }

    /// Returns the agents as an app sees them: it can use the resources that are reserved for its own slots.
    pub(super) fn survey_for(&self, app: &App) -> Cow<'_, Survey> {
        let labels: Vec<String> = self.slots.of_app(&app.id).map(Home::label).collect();
        if labels.is_empty() {
            return Cow::Borrowed(&self.survey);
        }
        let is_own = |it: &Resource| labels.iter().any(|label| home::label_of(it) == Some(label));
        Cow::Owned(self.survey.with_reserved(is_own))
    }
}
