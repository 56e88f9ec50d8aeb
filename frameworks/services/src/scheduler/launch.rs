//! Launches instances on offers, spread over the agents.

use std::collections::BTreeMap;
use std::sync::Arc;

use sdk::placement::{Fleet, Unplaced};
use sdk::rolling::Target;
use sdk::{Calls, Task, TaskSpec};
use small_code::SortedMap;
use types::{AgentId, Filters, Offer, Operation, Priority, Resources, Role};

use super::reconcile::is_replaced;
use super::requests::request_name;
use super::service::variable;
use super::{ServiceScheduler, peers, task};
use crate::app::App;
use crate::deployment::Definition;
use crate::instance::{AgentDetails, Health, Instance, InstanceId};
use crate::path::PathId;
use crate::version::Version;

/// Maximum number of tasks launched on one offer, and maximum size of their commands and variables
/// in bytes. They have to fit into one message; more tasks are launched on the next offer.
const LAUNCHES_MAX: usize = 1_000;
const MESSAGE_MAX: usize = 4 << 20;

/// An offer, with the tasks that are to be launched on it.
pub(super) struct Room {
    pub(super) offer: Offer,
    /// Operations before the launch of the tasks.
    pub(super) operations: Vec<Operation>,
    tasks: Vec<Task>,
    bytes: usize,
}

impl Room {
    fn request(&self) -> Option<&str> {
        self.offer.request.as_ref().map(|tasks| tasks.request.as_str())
    }

    pub(super) fn is_full(&self) -> bool {
        self.tasks.len() >= LAUNCHES_MAX || self.bytes >= MESSAGE_MAX
    }
}

/// An app with instances to launch, and where its other instances run.
pub(super) struct Batch {
    pub(super) app: Arc<App>,
    config: Version,
    pub(super) spec: TaskSpec,
    /// True if instances get no port.
    pub(super) portless: bool,
    instances_by_agent: BTreeMap<AgentId, u32>,
    /// Number of instances that are never stopped to make room.
    lasting: u32,
    pub(super) fleet: Fleet,
}

impl Batch {
    /// Returns the number of instances on an agent.
    pub(super) fn count_on(&self, agent_id: &AgentId) -> u32 {
        self.instances_by_agent.get(agent_id).copied().unwrap_or(0)
    }
}

impl ServiceScheduler {
    /// Launches as many instances as fit into the offers.
    pub(super) fn fill(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let room = |offer| Room { offer, operations: Vec::new(), tasks: Vec::new(), bytes: 0 };
        let mut rooms: Vec<Room> = offers.into_iter().map(room).collect();
        self.release_homes(&mut rooms);
        let before = self.counters;
        self.launch_requested(&mut rooms, calls);
        let pending: Vec<PathId> = self.pending.iter().cloned().collect();
        for app in pending {
            self.launch_missing(&app, &mut rooms, calls);
        }
        if self.counters != before {
            self.store_counters(calls);
        }
        for room in rooms {
            // The remaining resources fit no waiting app. Freed resources are offered again in any
            // case.
            let filters = match room.is_full() {
                true => Filters::NONE,
                false => Filters::default(),
            };
            if !room.operations.is_empty() {
                calls.operate(&[&room.offer], room.operations, filters);
            }
            calls.accept_with_filters(&room.offer, room.tasks, filters);
            if !self.pending.is_empty() {
                self.offered.remember(room.offer, calls.now_ms());
            }
        }
    }

    /// Launches instances on the offers that were made for their apps, so that no other app takes the room that was
    /// kept for a replacement.
    fn launch_requested(&mut self, rooms: &mut [Room], calls: &mut Calls) {
        let names = self.pending.iter().map(|app| (request_name(app), app.clone()));
        let apps: SortedMap<String, PathId> = names.collect();
        rooms.sort_by(|one, other| one.request().cmp(&other.request()));
        for own in rooms.chunk_by_mut(|one, other| one.request() == other.request()) {
            let app = own[0].request().and_then(|name| apps.get(name));
            // Slots choose their machines among all offers.
            let has_no_slots =
                |app: &&PathId| self.aim(app).is_some_and(|(_, it)| !it.app.keeps_data());
            if let Some(app) = app.filter(has_no_slots) {
                self.launch_missing(app, own, calls);
            }
        }
    }

    fn launch_missing(&mut self, path: &PathId, rooms: &mut [Room], calls: &mut Calls) {
        let Some(mut batch) = self.batch(path, calls.steady_ms()) else {
            return;
        };
        if batch.app.keeps_data() {
            return self.start_slots(batch, rooms, calls);
        }
        let mut due = self.services.get(path).map_or(0, |service| service.due);
        while due > 0
            && let Some((place, used)) = choose(&batch, rooms, &self.role)
        {
            rooms[place].offer.resources -= &used;
            self.launch(&mut batch, &mut rooms[place], used, None, calls);
            due -= 1;
        }
        self.set_due(path, due, calls.now_ms());
        if let Some(service) = self.services.get_mut(path) {
            service.missing = due;
        }
    }

    /// Returns the missing instances of an app as a batch. `now_ms`: time of the steady clock.
    pub(super) fn batch(&self, path: &PathId, now_ms: u64) -> Option<Batch> {
        let (aim, definition) = self.aim(path)?;
        let (app, mut spec) = (definition.app.clone(), definition.app.task_spec());
        let lasting = self.lasting(path, definition);
        spec.urgency = app.urgency(lasting);
        let (mut instances_by_agent, mut fleet) = (BTreeMap::new(), Fleet::default());
        let members = &self.services.get(path)?.members;
        for (id, instance) in members
            .iter()
            .filter_map(|id| Some((id, self.instances.get(id).filter(|it| !it.complete)?)))
        {
            *instances_by_agent.entry(instance.place.agent_id.clone()).or_insert(0) += 1;
            // The machine of an unreachable agent may have returned with another agent, which has to take the
            // replacement.
            let is_away = instance.unseen_ms.is_some() || self.is_missing(instance);
            let is_given_up = instance.killing && is_away;
            let counts = !is_given_up && !is_replaced(instance, &app, now_ms);
            if spec.has_siblings() && counts && !is_former(instance, aim, definition) {
                fleet.add(id.0.to_string(), &as_offer(&instance.place));
            }
        }
        Some(Batch {
            spec,
            portless: self.runs_without_port(&app),
            config: definition.config,
            app,
            instances_by_agent,
            lasting,
            fleet,
        })
    }

    /// Returns the number of instances of an app that are never stopped to make room.
    pub(super) fn lasting(&self, path: &PathId, definition: &Definition) -> u32 {
        let members = self.services.get(path).map(|service| &service.members);
        let members = members.into_iter().flatten();
        let instances = members.filter_map(|id| self.instances.get(id));
        let lasting = instances.filter(|instance| {
            !instance.preemptible && !instance.killing && instance.config == definition.config
        });
        lasting.count() as u32
    }

    /// Launches an instance. `used`: resources that the offer has no more, or gets by the operations.
    pub(super) fn launch(
        &mut self,
        batch: &mut Batch,
        room: &mut Room,
        used: Resources,
        slot: Option<u32>,
        calls: &mut Calls,
    ) {
        self.counters.instance += 1;
        let id = InstanceId(self.counters.instance);
        let (app, offer) = (&batch.app, &room.offer);
        let ports = match batch.portless {
            true => Vec::new(),
            false => task::ports(app, &used),
        };
        let instance = Instance {
            app: app.id.clone(),
            config: batch.config,
            place: AgentDetails {
                agent_id: offer.agent_id.clone(),
                hostname: offer.hostname.clone(),
                address: offer.agent_address.clone(),
                attributes: offer.attributes.clone(),
            },
            ports,
            launched_ms: calls.now_ms(),
            started_ms: None,
            healthy: None,
            health: Health::default(),
            is_checked: !app.health_checks.is_empty(),
            ready_codes: app
                .readiness_checks
                .iter()
                .flat_map(|check| check.http_status_codes_for_ready.clone())
                .collect(),
            was_ready: false,
            killing: false,
            unseen_ms: None,
            leaving: false,
            complete: false,
            preemptible: batch.spec.urgency == Priority::Low,
            slot,
        };
        batch.lasting += u32::from(!instance.preemptible);
        batch.spec.urgency = app.urgency(batch.lasting);
        calls.store(variable::instance(id), &instance);
        let mut task = task::describe(app, id, &instance, &used).request(request_name(&app.id));
        // The resources of a slot are reserved for it already.
        if slot.is_none() {
            task = task.keep_room_for(request_name(&app.id));
        }
        for mount in slot.into_iter().flat_map(|slot| self.named.mounts(app, slot)) {
            task = task.mount(&mount);
        }
        room.bytes += app.bytes();
        if let Some(peers) = self.peers_variable(app) {
            room.bytes += peers.len();
            task = task.env(peers::VARIABLE, peers);
        }
        room.tasks.push(task);
        *batch.instances_by_agent.entry(offer.agent_id.clone()).or_insert(0) += 1;
        if batch.spec.has_siblings() {
            batch.fleet.add(id.0.to_string(), offer);
        }
        if let Some(service) = self.services.get_mut(&app.id) {
            service.members.insert(id);
        }
        self.instances.insert(id, instance);
    }
}

/// Returns whether an instance of a former version is being replaced. As in Marathon, constraints do not compare it
/// with new instances: its successor may start on the same agent before it ends. Instances with volumes end first.
pub(super) fn is_former(instance: &Instance, aim: Target, definition: &Definition) -> bool {
    aim.replace && instance.config != definition.config && !definition.app.keeps_data()
}

/// Returns the index of the offer with the fewest instances of the app on its agent, and the
/// resources to use. `None`: no offer fits.
fn choose(batch: &Batch, rooms: &[Room], role: &Role) -> Option<(usize, Resources)> {
    // Offers of the role for slots have no other use.
    let open = rooms.iter().enumerate();
    let open = open.filter(|(_, room)| !room.is_full() && room.offer.role == *role);
    let mut open: Vec<_> =
        open.map(|(place, room)| (batch.count_on(&room.offer.agent_id), place)).collect();
    open.sort_unstable();
    let fits = |(_, place): (_, usize)| Some((place, fits(batch, &rooms[place].offer).ok()?));
    open.into_iter().find_map(fits)
}

/// Returns the resources of an offer that an instance would use, or why it cannot run there.
pub(super) fn fits(batch: &Batch, offer: &Offer) -> Result<Resources, Unplaced> {
    let app = &batch.app;
    let usable = accepted(&offer.resources, &app.accepted_resource_roles);
    let used = batch.spec.fit(offer, &usable, &batch.fleet)?;
    let ports = match batch.portless {
        true => Some(Resources::new()),
        false => task::take_ports(app, &(&usable - &used), &offer.role),
    };
    let ports = ports.ok_or_else(|| Unplaced::Resources("its ports".to_owned()))?;
    // Two instances cannot publish the same port, even if it is not among the resources.
    let is_fixed =
        app.has_own_network() && app.needed_ports().iter().any(|port| port.host.is_some());
    if is_fixed && batch.count_on(&offer.agent_id) > 0 {
        return Err(Unplaced::Resources("its ports".to_owned()));
    }
    Ok(used + ports)
}

/// Returns the resources with one of these roles, `*` for unreserved ones; all if no role is given.
fn accepted(resources: &Resources, roles: &[String]) -> Resources {
    if roles.is_empty() {
        return resources.clone();
    }
    let mut accepted = Resources::new();
    for resource in resources.iter() {
        let role = resource.reservation_role().map_or("*", Role::as_str);
        if roles.iter().any(|accepted| accepted == role) {
            drop(accepted.insert(resource.clone())); // an offer contains only valid resources
        }
    }
    accepted
}

/// Wraps an agent in an offer, because constraints are evaluated on offers.
pub(super) fn as_offer(place: &AgentDetails) -> Offer {
    Offer {
        id: types::OfferId::new("none").expect("a plain word"),
        framework_id: types::FrameworkId::new("none").expect("a plain word"),
        agent_id: place.agent_id.clone(),
        hostname: place.hostname.clone(),
        role: Role::any(),
        resources: Resources::new(),
        attributes: place.attributes.clone(),
        executor_ids: Vec::new(),
        agent_address: String::new(),
        unavailability: None,
        request: None,
    }
}
