//! Decides whether a role gets what it claims. Pure.

use api::claims::{NamedVolume, Refusal, VolumeSource, VolumeState, Wanted, WantedVolume, find};
use small_code::{SortedMap, SortedSet};
use types::{AgentId, Operation, Resource, ResourceQuantities, Role, Scalar};
use types::{VolumeFiles, VolumeLabel, VolumeMount, VolumeWriter, check_volume_name};

use super::disks::id_of;
use super::placement::{self, Machine, Placed};
use super::space;
use crate::cluster::PortClaim;
use crate::reservations::limits;
use crate::roles::quota::Quotas;

/// Maximum number of named volumes. Their list has to fit into one message.
const VOLUMES_MAX: usize = 20_000;
/// Maximum size of the texts in a label, in bytes.
const LABEL_BYTES_MAX: usize = 8 << 10;

/// The state of the cluster, as far as a claim depends on it.
pub(super) struct Facts<'a> {
    /// Volumes of the role and of those above it.
    pub(super) volumes: Vec<NamedVolume>,
    /// Number of volumes of all roles.
    pub(super) volume_count: usize,
    pub(super) machines: Vec<Machine<'a>>,
    pub(super) ports: &'a [PortClaim],
    pub(super) quotas: &'a Quotas,
    /// Returns what counts for the quota of a role.
    pub(super) used: &'a dyn Fn(&Role) -> ResourceQuantities,
    /// True while agents may still report volumes of which the registry has no record.
    pub(super) is_settling: bool,
}

/// The changes for a claim.
#[derive(Debug, Default)]
pub(super) struct Admitted {
    /// The volumes afterwards, in the order of the claim.
    pub(super) volumes: Vec<NamedVolume>,
    /// Indices of those that are new, or have a new label.
    pub(super) changed: Vec<usize>,
    /// Volumes without data on removed machines, whose names new ones take.
    pub(super) replaced: Vec<NamedVolume>,
    pub(super) operations: SortedMap<AgentId, Vec<Operation>>,
}

/// Returns the changes that grant a whole claim. `creator`: name of the client. `new_id` returns the id for a new
/// volume with a name.
pub(super) fn admit(
    (wanted, creator): (&Wanted, Option<&str>),
    facts: &Facts<'_>,
    mut new_id: impl FnMut(&str) -> String,
) -> Result<Admitted, Refusal> {
    check_ports(wanted, facts.ports)?;
    check_volumes(wanted)?;
    let role = wanted.role.for_volumes();
    // Also by former names, so that a refusal can name the new one.
    let mut by_name: SortedMap<&str, Vec<&NamedVolume>> = SortedMap::new();
    for volume in &facts.volumes {
        by_name.entry(volume.name()).or_default().push(volume);
        for name in &volume.label.former_names {
            by_name.entry(name).or_default().push(volume);
        }
    }
    let label_of = |one: &WantedVolume| {
        let mut label = VolumeLabel::new(&one.name);
        (label.project, label.user) = (wanted.project.clone(), wanted.user.clone());
        (label.paths, label.origin) = (one.paths.clone(), one.origin.clone());
        label.services.clone_from(&one.services);
        (label.is_limited, label.revision) = (one.size.is_some(), 1);
        label.creator = creator.map(str::to_owned);
        one.writers.iter().for_each(|writer| label.add_writer(writer));
        label
    };
    let mut admitted = Admitted::default();
    // `None`: the volume is new.
    let mut found: Vec<Option<NamedVolume>> = Vec::new();
    for (index, one) in wanted.volumes.iter().enumerate() {
        let same_name = by_name.get(one.name.as_str()).map_or(&[][..], Vec::as_slice);
        found.push(match (existing(&role, one, same_name)?, &one.source) {
            (Some(volume), VolumeSource::Create)
                if volume.state == VolumeState::MachineRemoved && !volume.has_data() =>
            {
                admitted.replaced.push(volume.clone());
                None
            }
            (Some(volume), _) => {
                volume.check_user(wanted.user.as_deref())?;
                Some(admitted.update(index, volume, (wanted, one), &facts.machines))
            }
            (None, VolumeSource::Adopt { agent_id, id }) => {
                admitted.changed.push(index);
                Some(adopt(&role, (agent_id, id), label_of(one), facts)?)
            }
            (None, _) => None,
        });
    }
    let all = || wanted.volumes.iter().zip(&found);
    let new: Vec<&WantedVolume> =
        all().filter(|(_, it)| it.is_none()).map(|(one, _)| one).collect();
    check_new(wanted, &new, facts)?;
    let size_of = |one: &WantedVolume| one.size.unwrap_or_else(|| space::for_files(0));
    let placed = all().map(|(one, found)| match found {
        Some(volume) => Placed::Existing(volume),
        None => Placed::New(&one.name, size_of(one)),
    });
    let placed: Vec<Placed<'_>> = placed.collect();
    let places = placement::place(&role, &placed, &wanted.mounters, &facts.machines)?;
    let mut created: SortedMap<&AgentId, Vec<Resource>> = SortedMap::new();
    for (index, place) in places {
        let (one, machine) = (&wanted.volumes[index], &facts.machines[place.machine]);
        let (id, size) = (new_id(&one.name), size_of(one));
        let resource = space::new_volume(&role, &id, size, place.is_static);
        created.entry(machine.id).or_default().push(resource);
        let machine = (machine.id.clone(), machine.info.hostname.clone());
        let mut volume = NamedVolume::new(role.clone(), id, machine, label_of(one));
        volume.size = size;
        found[index] = Some(volume);
        admitted.changed.push(index);
    }
    for (agent_id, volumes) in created {
        admitted.operations.entry(agent_id.clone()).or_default().extend(space::create(&volumes));
    }
    admitted.volumes = found.into_iter().flatten().collect();
    let operations = admitted.operations.values().flatten();
    let conversions: Vec<_> = operations.filter_map(|it| it.conversion().ok()?).collect();
    limits::admit(facts.quotas, &Vec::from_iter(&conversions), facts.used)?;
    Ok(admitted)
}

fn check_ports(wanted: &Wanted, taken: &[PortClaim]) -> Result<(), Refusal> {
    if wanted.ports.is_empty() {
        return Ok(());
    }
    let Some(framework_id) = &wanted.framework_id else {
        return Err(Refusal::Denied("only a framework can claim ports".to_owned()));
    };
    let ports = wanted.ports.iter().collect::<SortedSet<_>>();
    let mut taken = taken.iter().filter(|it| ports.contains(&it.port));
    match taken.find(|it| it.excludes(framework_id, &wanted.role)) {
        Some(taken) => Err(Refusal::Port { port: taken.port, user: taken.user }),
        None => Ok(()),
    }
}

/// Checks the parts of a claim that do not depend on the cluster.
fn check_volumes(wanted: &Wanted) -> Result<(), Refusal> {
    let (mut names, mut adopted) = (SortedSet::new(), SortedSet::new());
    for one in &wanted.volumes {
        check_volume_name(&one.name)?;
        let texts = one.paths.iter().chain(&one.origin).chain(&wanted.project).chain(&wanted.user);
        let services = one.services.iter().map(|it| it.name.len() + 1);
        let is_long = |it: &VolumeWriter| {
            let texts = [&it.app, &it.image, &it.digest].into_iter().chain(&it.volumes);
            texts.map(|it| it.len() + 1).sum::<usize>() > LABEL_BYTES_MAX
        };
        let is_adopted_twice = match &one.source {
            VolumeSource::Adopt { agent_id, id } => !adopted.insert((agent_id, id)),
            _ => false,
        };
        let why = if !names.insert(&one.name) || is_adopted_twice {
            "is claimed twice"
        } else if one.size.is_some_and(Scalar::is_zero) {
            "has the size 0: choose a larger one, or none"
        } else if texts.map(String::len).chain(services).sum::<usize>() > LABEL_BYTES_MAX
            || one.writers.iter().any(is_long)
        {
            "has too many or too long paths"
        } else {
            continue;
        };
        return Err(Refusal::Denied(format!("the volume {} {why}", one.name)));
    }
    Ok(())
}

/// Returns the volume that has the wanted name. `None`: the claim makes one.
fn existing<'a>(
    role: &Role,
    one: &WantedVolume,
    same_name: &[&'a NamedVolume],
) -> Result<Option<&'a NamedVolume>, Refusal> {
    let mut same_name = same_name.iter().copied();
    let volume = match &one.source {
        VolumeSource::Create | VolumeSource::Adopt { .. } => {
            same_name.find(|it| it.role == *role && it.name() == one.name)
        }
        _ => Some(find(same_name, role, &VolumeMount::new(&one.name, ""))?),
    };
    let Some(volume) = volume else { return Ok(None) };
    if volume.state == VolumeState::Duplicate {
        volume.check_ready()?;
    }
    if volume.label.is_abandoned {
        let name = &one.name;
        return Err(Refusal::Denied(format!(
            "the volume {name} is abandoned: to use it again, give it a name with `tepui volumes {name} --rename=NEW`"
        )));
    }
    match &one.source {
        VolumeSource::Adopt { id, .. } if *id != volume.id => {
            Err(Refusal::NameTaken { name: one.name.clone(), host: volume.hostname.clone() })
        }
        _ => Ok(Some(volume)),
    }
}

/// Returns a persistent volume of an agent that is connected.
fn resource_of<'a>(machine: &Machine<'a>, role: &Role, id: &str) -> Option<&'a Resource> {
    let wanted = Some((role.clone(), id.to_owned()));
    let mut resources = machine.info.resources.iter().filter(|it| it.persistence_id() == Some(id));
    resources.find(|it| id_of(it) == wanted).filter(|_| machine.available.is_some())
}

/// Gives a name to a persistent volume.
fn adopt(
    role: &Role,
    (agent_id, id): (&AgentId, &str),
    mut label: VolumeLabel,
    facts: &Facts<'_>,
) -> Result<NamedVolume, Refusal> {
    let name = label.name.clone();
    let machine = facts.machines.iter().find(|machine| machine.id == agent_id);
    if let Some(away) = machine.filter(|machine| machine.available.is_none()) {
        let host = &away.info.hostname;
        return Err(Refusal::Failed(format!(
            "the data for the volume {name} is on {host}, which is away: try again when it has returned"
        )));
    }
    let has_name = facts.volumes.iter().any(|it| it.id == id && it.role == *role);
    let found = machine.and_then(|it| Some((it, resource_of(it, role, id)?)));
    let Some((machine, resource)) = found.filter(|_| !has_name) else {
        return Err(Refusal::NotAdoptable { name, id: id.to_owned() });
    };
    let holding = machine.holdings.iter().find(|holding| holding.has_id(role, id));
    label.starts = u64::from(holding.is_some_and(|it| it.files != VolumeFiles::Unused));
    label.is_limited |= resource.disk.as_ref().is_some_and(|disk| disk.is_mount());
    let machine = (agent_id.clone(), machine.info.hostname.clone());
    let mut volume = NamedVolume::new(role.clone(), id, machine, label);
    volume.size = resource.value.as_scalar().unwrap_or_default();
    Ok(volume)
}

impl Admitted {
    /// Returns an existing volume after a claim. Every claim records its writers, and projects record where they write
    /// to a volume that belongs to no project. Only its own project changes the rest.
    fn update(
        &mut self,
        index: usize,
        before: &NamedVolume,
        (wanted, one): (&Wanted, &WantedVolume),
        machines: &[Machine<'_>],
    ) -> NamedVolume {
        let mut volume = before.clone();
        one.writers.iter().for_each(|writer| volume.label.add_writer(writer));
        let is_declared = one.source == VolumeSource::Create;
        if is_declared && volume.label.is_renamed && wanted.project.is_some() {
            (volume.label.project, volume.label.is_renamed) = (wanted.project.clone(), false);
        }
        let is_own = is_declared && volume.label.project == wanted.project;
        let is_guest = volume.label.project.is_none() && wanted.project.is_some();
        if (is_own || is_guest && !one.writers.is_empty()) && !one.paths.is_empty() {
            volume.label.paths.clone_from(&one.paths);
            volume.label.services.clone_from(&one.services);
        }
        volume.label.is_limited |= is_own && one.size.is_some();
        if let Some(size) = one.size.filter(|size| is_own && *size > volume.size)
            && let Some(machine) = machines.iter().find(|it| *it.id == volume.agent_id)
            && let Some(resource) = resource_of(machine, &volume.role, &volume.id)
        {
            let operations = self.operations.entry(volume.agent_id.clone()).or_default();
            operations.extend(space::resize(resource, size));
            volume.size = size;
        }
        if volume != *before {
            volume.label.revision += 1;
            self.changed.push(index);
        }
        volume
    }
}

/// Checks that the role may get new volumes, and that none of them takes the place of one with data.
fn check_new(wanted: &Wanted, new: &[&WantedVolume], facts: &Facts<'_>) -> Result<(), Refusal> {
    if new.is_empty() {
        return Ok(());
    }
    if facts.is_settling {
        return Err(Refusal::NotYet);
    }
    if facts.volume_count + new.len() > VOLUMES_MAX {
        let why = format!("a cluster can have {VOLUMES_MAX} named volumes: delete some");
        return Err(Refusal::Denied(why));
    }
    let role = wanted.role.for_volumes();
    let own = || facts.volumes.iter().filter(|volume| volume.role == role);
    if let Some(large) = own().find(|volume| volume.is_outgrown()) {
        let (name, host) = (large.name().to_owned(), large.hostname.clone());
        return Err(Refusal::Outgrown { role: role.clone(), name, host });
    }
    wanted.check_left_data(new, own())
}

#[cfg(test)]
mod tests;
