//! Chooses the machines of new volumes. Pure.
//!
//! Services with a common volume run on one machine, and so do all that are connected through them.

use api::claims::{Mounter, NamedVolume, Refusal};
use small_code::{SortIndirect as _, SortedMap};
use types::{Ability, AgentId, AgentInfo, AgentProperties, Attributes, Constraint, ResourceName};
use types::{Holding, ResourceQuantities, Resources, Role, Scalar, Siblings};

use super::space;

/// An agent that has volumes or could get some.
#[derive(Debug)]
pub(super) struct Machine<'a> {
    pub(super) id: &'a AgentId,
    pub(super) info: &'a AgentInfo,
    /// Resources that no task uses. `None`: the agent is away.
    pub(super) available: Option<Resources>,
    /// False if the agent gets no new tasks.
    pub(super) is_active: bool,
    /// Reservations and volumes in the last report of the agent.
    pub(super) holdings: &'a [Holding],
}

/// A volume of a claim.
#[derive(Debug)]
pub(super) enum Placed<'a> {
    Existing(&'a NamedVolume),
    /// Name and size in MiB.
    New(&'a str, Scalar),
}

impl Placed<'_> {
    fn name(&self) -> &str {
        match self {
            Placed::Existing(volume) => volume.name(),
            Placed::New(name, _) => name,
        }
    }
}

/// The place of a new volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    /// Index of the machine.
    pub(super) machine: usize,
    /// True if the volume takes space that is configured for its role.
    pub(super) is_static: bool,
}

/// Volumes that have to be on one machine, by their index, and the services that mount them.
#[derive(Debug, Default)]
struct Group<'a> {
    volumes: Vec<usize>,
    mounters: Vec<&'a Mounter>,
}

/// A machine, after the groups so far.
struct Room<'a> {
    machine: &'a Machine<'a>,
    attributes: Attributes,
    /// Amounts that the role could get on the empty machine.
    total: ResourceQuantities,
    /// Amounts that are free for the role.
    free: ResourceQuantities,
    /// Result of [`space::free`].
    disk: [Scalar; 2],
    /// Number of groups of this claim.
    groups: usize,
    /// Number of mounters of this claim, by their service.
    instances: SortedMap<String, usize>,
}

struct Placer<'a> {
    volumes: &'a [Placed<'a>],
    rooms: Vec<Room<'a>>,
    /// Places of the instances so far, by service and constraint.
    siblings: SortedMap<(&'a str, String), Siblings>,
}

/// Returns the place of each new volume, by its index. `role`: that of the volumes.
pub(super) fn place(
    role: &Role,
    volumes: &[Placed<'_>],
    mounters: &[Mounter],
    machines: &[Machine<'_>],
) -> Result<SortedMap<usize, Place>, Refusal> {
    let rooms = machines.iter().map(|machine| Room::new(machine, role)).collect();
    let mut placer = Placer { volumes, rooms, siblings: SortedMap::new() };
    let mut groups = groups(volumes, mounters)?;
    // Existing volumes first: the others have a choice.
    groups.sort_indirect_by_key(|group| placer.existing(group).next().is_none());
    let mut places = SortedMap::new();
    for group in &groups {
        let machine = match placer.existing(group).next() {
            Some(first) => placer.home_of(group, first)?,
            None => Some(placer.choose(group)?),
        };
        if let Some(machine) = machine {
            places.extend(placer.occupy(group, machine)?);
        }
    }
    Ok(places)
}

/// Joins the volumes that a service mounts together.
fn groups<'a>(volumes: &[Placed<'_>], mounters: &'a [Mounter]) -> Result<Vec<Group<'a>>, Refusal> {
    let indices = volumes.iter().map(Placed::name).zip(0..).collect::<SortedMap<_, _>>();
    let mut parents: Vec<usize> = (0..volumes.len()).collect();
    let root = |parents: &mut [usize], mut index: usize| {
        while parents[index] != index {
            parents[index] = parents[parents[index]];
            index = parents[index];
        }
        index
    };
    let mut firsts = Vec::new();
    for mounter in mounters {
        let mut first = None;
        for name in &mounter.volumes {
            let index = *indices.get(name.as_str()).ok_or_else(|| {
                Refusal::Denied(format!("{} mounts {name}, which is not claimed", mounter.service))
            })?;
            let joined = root(&mut parents, index);
            parents[joined] = *first.get_or_insert(joined);
        }
        firsts.extend(first.map(|first| (first, mounter)));
    }
    let mut groups: SortedMap<usize, Group<'a>> = SortedMap::new();
    for index in 0..volumes.len() {
        groups.entry(root(&mut parents, index)).or_default().volumes.push(index);
    }
    for (first, mounter) in firsts {
        groups.entry(root(&mut parents, first)).or_default().mounters.push(mounter);
    }
    Ok(groups.into_values().collect())
}

impl<'a> Room<'a> {
    fn new(machine: &'a Machine<'a>, role: &Role) -> Room<'a> {
        let available = machine.available.clone().unwrap_or_default();
        Room {
            machine,
            attributes: machine.info.attributes_in_offer(),
            total: (&machine.info.resources.allocatable_to(role)).into(),
            free: (&available.allocatable_to(role)).into(),
            disk: space::free(&available, role),
            groups: 0,
            instances: SortedMap::new(),
        }
    }

    fn properties(&self) -> AgentProperties<'_> {
        let (id, hostname) = (self.machine.id, self.machine.info.hostname.as_str());
        AgentProperties { id, hostname, attributes: &self.attributes }
    }

    fn supports_volumes(&self) -> bool {
        self.machine.info.volumes && self.machine.info.abilities.has(Ability::NamedVolumes)
    }

    fn most_disk(&self) -> Scalar {
        self.disk[0].max(self.disk[1])
    }
}

impl Group<'_> {
    fn need(&self) -> ResourceQuantities {
        let mut need = ResourceQuantities::new();
        self.mounters.iter().for_each(|mounter| need += &mounter.need);
        need
    }
}

impl<'a> Placer<'a> {
    fn existing(&self, group: &Group<'_>) -> impl Iterator<Item = &'a NamedVolume> + use<'a> {
        let volumes = group.volumes.iter().filter_map(|index| match self.volumes[*index] {
            Placed::Existing(volume) => Some(volume),
            Placed::New(..) => None,
        });
        volumes.collect::<Vec<_>>().into_iter()
    }

    /// Returns index and size of the new volumes of a group.
    fn new_volumes(&self, group: &Group<'_>) -> Vec<(usize, Scalar)> {
        let sized = group.volumes.iter().filter_map(|index| match self.volumes[*index] {
            Placed::New(_, size) => Some((*index, size)),
            Placed::Existing(_) => None,
        });
        sized.collect()
    }

    /// Returns the machine of a group with existing volumes. `None`: it was removed, and the group has no new volume.
    fn home_of(&self, group: &Group<'_>, first: &NamedVolume) -> Result<Option<usize>, Refusal> {
        let place = |volume: &NamedVolume| (volume.name().to_owned(), volume.hostname.clone());
        let (name, host) = place(first);
        if let Some(other) = self.existing(group).find(|it| it.agent_id != first.agent_id) {
            let mut services: Vec<_> = group.mounters.iter().map(|it| it.service.clone()).collect();
            services.dedup();
            return Err(Refusal::Apart { services, one: (name, host), other: place(other) });
        }
        let index = self.rooms.iter().position(|room| *room.machine.id == first.agent_id);
        let room = index.map(|index| &self.rooms[index]);
        let is_here = room.is_some_and(|room| room.machine.available.is_some());
        if !is_here && !self.new_volumes(group).is_empty() {
            return Err(Refusal::NotReady { name, host, state: first.state });
        }
        let Some(room) = room else { return Ok(None) };
        if !room.supports_volumes() {
            return Err(Refusal::Unsupported { host: Some(host) });
        }
        for mounter in &group.mounters {
            let mut constraints = mounter.constraints.iter().filter(|it| it.is_of_agent());
            if let Some(constraint) = constraints.find(|it| !self.allows(mounter, it, room)) {
                let (service, constraint) = (mounter.service.clone(), constraint.to_string());
                return Err(Refusal::Excluded { service, constraint, name, host });
            }
        }
        Ok(index)
    }

    fn allows(&self, mounter: &Mounter, constraint: &Constraint, room: &Room<'_>) -> bool {
        if constraint.other_task().is_some() {
            return true; // depends on where tasks run at the time of a start
        }
        let key = || (mounter.service.as_str(), constraint.to_string());
        let siblings = constraint.is_of_siblings().then(|| self.siblings.get(&key())).flatten();
        constraint.fits_agent(room.properties(), siblings.unwrap_or(&Siblings::default()))
    }

    /// Returns the machine for a group of new volumes: among those with room and the fewest instances of its services,
    /// the one with the most free memory.
    fn choose(&self, group: &Group<'_>) -> Result<usize, Refusal> {
        let name = self.volumes[group.volumes[0]].name().to_owned();
        let rooms = self.rooms.iter().enumerate();
        let mut rooms: Vec<(usize, &Room<'_>)> =
            rooms.filter(|(_, room)| room.machine.is_active && room.supports_volumes()).collect();
        if rooms.is_empty() {
            return Err(Refusal::Unsupported { host: None });
        }
        let mut constraints = Vec::new();
        for mounter in &group.mounters {
            for constraint in &mounter.constraints {
                let before = rooms.len();
                rooms.retain(|(_, room)| self.allows(mounter, constraint, room));
                if rooms.len() < before {
                    constraints.push(constraint.to_string());
                }
            }
        }
        if rooms.is_empty() {
            return Err(Refusal::NoMachine { name, constraints });
        }
        let need = group.need();
        let disk: Scalar = self.new_volumes(group).into_iter().map(|(_, size)| size).sum();
        let amounts = need.iter().map(|(resource, needed)| (Some(resource), needed));
        for (resource, needed) in amounts.chain([(None, disk)]) {
            let has = |room: &Room<'_>| resource.map_or(room.most_disk(), |it| room.total.get(it));
            let most = rooms.iter().map(|(_, room)| has(room)).max().unwrap_or_default();
            if most < needed {
                let resource = resource.cloned().unwrap_or(ResourceName::DISK);
                return Err(Refusal::NoRoom { name, resource, needed, most });
            }
            rooms.retain(|(_, room)| has(room) >= needed);
        }
        let best = rooms.into_iter().min_by_key(|(_, room)| {
            let memory = std::cmp::Reverse(room.free.get(&ResourceName::MEM));
            let siblings = group.mounters.iter().filter_map(|it| room.instances.get(&it.service));
            (!room.free.contains(&need), siblings.sum::<usize>(), memory, room.groups)
        });
        best.map(|(index, _)| index).ok_or(Refusal::NoMachine { name, constraints })
    }

    /// Counts a group for its machine, and returns the places of its new volumes.
    fn occupy(
        &mut self,
        group: &Group<'a>,
        machine: usize,
    ) -> Result<Vec<(usize, Place)>, Refusal> {
        let new = self.new_volumes(group);
        let is_new = new.len() == group.volumes.len();
        let room = &mut self.rooms[machine];
        let mut places = Vec::new();
        for (index, needed) in new {
            let Some(kind) = [1, 0].into_iter().find(|kind| room.disk[*kind] >= needed) else {
                let (name, most) = (self.volumes[index].name().to_owned(), room.most_disk());
                return Err(Refusal::NoRoom { name, resource: ResourceName::DISK, needed, most });
            };
            room.disk[kind] -= needed;
            places.push((index, Place { machine, is_static: kind == 1 }));
        }
        room.groups += 1;
        if is_new {
            room.free -= &group.need(); // the tasks of existing volumes probably run already
        }
        for mounter in &group.mounters {
            *room.instances.entry(mounter.service.clone()).or_default() += 1;
            for constraint in mounter.constraints.iter().filter(|it| it.is_of_siblings()) {
                let key = (mounter.service.as_str(), constraint.to_string());
                self.siblings.entry(key).or_default().add_on(constraint, room.properties(), 1);
            }
        }
        Ok(places)
    }
}
