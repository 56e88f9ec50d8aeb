//! The ACCEPT that starts a slot: it reserves and creates what the home lacks, and releases the surplus. This covers
//! the first start, a new size of the app, and whatever a crash has left over.

use sdk::placement::Unplaced;
use types::{DiskInfo, Offer, Operation, Persistence, Resource, ResourceQuantities, Resources};
use types::{Role, Scalar, VolumeMode};

use super::Home;
use super::pool::{Pool, invalid};
use crate::app::DataVolume;

/// Operations and resources for the start of a slot.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::scheduler) struct Start {
    /// Operations before the launch.
    pub(in crate::scheduler) operations: Vec<Operation>,
    /// Resources of the task, without ports.
    pub(in crate::scheduler) used: Resources,
    /// Resources of the offer that are not reserved for the slot, for its ports.
    pub(in crate::scheduler) left: Resources,
}

/// Requirements of a slot.
#[derive(Debug, Clone, Copy)]
pub(in crate::scheduler) struct Needs<'a> {
    /// Resources without ports and volumes.
    pub(in crate::scheduler) plain: &'a Resources,
    /// The volumes to mount, with the sizes that they should have.
    pub(in crate::scheduler) volumes: &'a [DataVolume],
}

/// Plans the start of a slot with resources of its home that are offered to `role`. `principal`: that of the framework,
/// which the master compares.
///
/// # Errors
/// Fails if a resource is missing, and returns which one.
pub(in crate::scheduler) fn start(
    home: &Home,
    needs: Needs<'_>,
    (role, offered): (&Role, &Resources),
    principal: Option<&str>,
) -> Result<Start, Unplaced> {
    let reservation = home.reservation(role, principal);
    let mut pool = Pool {
        left: offered.non_revocable(),
        reserve: Resources::new(),
        reservation: &reservation,
    };
    let (mut used, mut create, mut resize) = (Resources::new(), Resources::new(), Vec::new());
    for volume in needs.volumes {
        let is_it = |it: &&Resource| home.volume_of(it) == Some(volume.name.as_str());
        let mount = types::Volume {
            mode: VolumeMode::ReadWrite,
            container_path: volume.path.clone(),
            host_path: None,
        };
        if let Some(found) = pool.left.iter().find(is_it).cloned() {
            let (mut larger, operation) = pool.enlarge(found, volume)?;
            if let Some(disk) = &mut larger.disk {
                disk.volume = Some(mount); // the definition can have another path now
            }
            used += Resources::try_from(vec![larger]).map_err(invalid)?;
            resize.extend(operation);
            continue;
        }
        if home.has_data && home.knows(volume) {
            return Err(Unplaced::Resources(format!("the volume {:?}", volume.name)));
        }
        let persistence = Persistence {
            id: home.volume_id(&volume.name),
            principal: principal.map(str::to_owned),
        };
        for mut disk in pool.claim_for(volume)?.iter().cloned() {
            let source = disk.disk.take().and_then(|disk| disk.source);
            disk.disk = Some(Box::new(DiskInfo {
                persistence: Some(persistence.clone()),
                volume: Some(mount.clone()),
                source,
            }));
            create += Resources::try_from(vec![disk]).map_err(invalid)?;
        }
    }
    for resource in needs.plain.iter() {
        let amount = resource.value.as_scalar().unwrap_or_default();
        used += pool.claim(&resource.name, amount, None)?;
    }
    used += &create;
    let surplus = pool.left.filter(|it| home.has(it) && !it.is_persistent_volume());
    let reserve = Operation::Reserve { resources: pool.reserve };
    let others =
        [Operation::Create { volumes: create }, Operation::Unreserve { resources: surplus }];
    let operations = std::iter::once(reserve).chain(resize).chain(others);
    Ok(Start {
        operations: operations.filter(has_effect).collect(),
        used,
        left: pool.left.filter(|it| !home.has(it)),
    })
}

/// Returns the resources to request for a slot: all that is held for it, and what these lack of its needs. Offers only
/// contain labelled resources if a request names them.
pub(in crate::scheduler) fn completed(home: &Home, held: Resources, needs: Needs<'_>) -> Resources {
    let amounts = ResourceQuantities::from(&held.filter(|it| !it.is_persistent_volume()));
    let missing = needs.plain.iter().map(|wanted| match wanted.value.as_scalar() {
        Some(amount) => Resource::scalar(wanted.name.clone(), amount - amounts.get(&wanted.name)),
        None => wanted.clone(), // ports are not reserved
    });
    let larger = needs.volumes.iter().filter_map(|volume| {
        let mut held = held.iter();
        let found = held.find(|it| home.volume_of(it) == Some(volume.name.as_str()))?;
        let before = found.value.as_scalar().unwrap_or_default();
        let more = Scalar::from_units(volume.size_mib) - before;
        Some(Resource { reservations: Vec::new(), ..found.space(more) })
    });
    let missing = missing.chain(larger).filter(|it| !it.value.is_empty());
    let missing: Vec<Resource> = missing.collect();
    held + Resources::try_from(missing).unwrap_or_default() // parts of valid resources are valid
}

/// Returns the operations that release a home: its reservations, and with `destroys` its volumes.
pub(in crate::scheduler) fn release(home: &Home, offer: &Offer, destroys: bool) -> Vec<Operation> {
    let own = offer.resources.filter(|it| home.has(it));
    let volumes = own.filter(|it| destroys && it.is_persistent_volume());
    let plain = own.filter(|it| !it.is_persistent_volume());
    let destroy = Operation::Destroy { volumes };
    // The disk space of a destroyed volume is still reserved.
    let emptied = destroy.conversion().ok().flatten();
    let emptied = emptied.map_or_else(Resources::new, |it| it.converted);
    let reserved = (plain + emptied).filter(Resource::is_dynamically_reserved);
    let operations = [destroy, Operation::Unreserve { resources: reserved }];
    operations.into_iter().filter(has_effect).collect()
}

fn has_effect(operation: &Operation) -> bool {
    match operation {
        Operation::Reserve { resources } | Operation::Unreserve { resources } => {
            !resources.is_empty()
        }
        Operation::Create { volumes } | Operation::Destroy { volumes } => !volumes.is_empty(),
        Operation::Launch { .. } | Operation::LaunchGroup { .. } | Operation::Resize { .. } => true,
    }
}

#[cfg(test)]
mod tests {
    use types::{AgentId, DiskSource, DiskSourceKind, TaskRequest};

    use super::super::home::Fate;
    use super::*;
    use crate::app::{DiskChoice, DiskKind};

    const VOLUME: u64 = 100;

    fn home() -> Home {
        let data = DataVolume {
            name: "data".to_owned(),
            path: "/data".to_owned(),
            size_mib: VOLUME,
            disk: DiskChoice::default(),
        };
        Home {
            app: "/db".parse().unwrap(),
            slot: 1,
            mark: "x".to_owned(),
            agent_id: AgentId::new("agent").unwrap(),
            hostname: "host".to_owned(),
            volumes: vec![data],
            user: None,
            has_data: false,
            fate: Fate::Kept,
            origin: None,
            named: Vec::new(),
        }
    }

    fn offer(resources: Resources) -> Offer {
        Offer { role: Role::new("services").unwrap(), ..sdk::testing::offer("agent", resources) }
    }

    fn need(cpus: f64) -> Resources {
        Resources::new().cpus(cpus).mem_mib(64)
    }

    /// Plans a start on an agent with these resources.
    fn start_on(home: &Home, cpus: f64, agent: &Resources) -> Result<Start, Unplaced> {
        let needs = Needs { plain: &need(cpus), volumes: &home.volumes };
        let role = Role::new("services").unwrap();
        start(home, needs, (&role, agent), None)
    }

    /// Returns an offer after some operations, as the master would make it.
    fn after(mut resources: Resources, operations: &[Operation]) -> Resources {
        for operation in operations {
            resources = resources.apply(operation).unwrap();
        }
        resources
    }

    fn names(start: &Start) -> Vec<&str> {
        start.operations.iter().map(Operation::name).collect()
    }

    #[test]
    fn first_start_reserves_and_creates_and_later_ones_only_launch() {
        let whole = Resources::new().cpus(4.0).mem_mib(1_000).disk_mib(1_000).ports(1..=9);
        let first = start_on(&home(), 1.0, &whole).unwrap();
        assert_eq!(names(&first), ["RESERVE", "CREATE"]);
        let machine = after(whole, &first.operations);
        assert!(machine.contains(&first.used));
        assert_eq!(first.used.total_disk_mib(), Scalar::from_units(VOLUME));
        assert_eq!(first.left.total_ports().len(), 9);
        let again = start_on(&home(), 1.0, &machine).unwrap();
        assert_eq!((names(&again), &again.used), (vec![], &first.used));
        let mut elsewhere = home();
        elsewhere.volumes[0].path = "/srv/data".to_owned();
        let moved = start_on(&elsewhere, 1.0, &machine).unwrap();
        assert_eq!(names(&moved), [""; 0]);
        let mut disks = moved.used.iter().filter_map(|it| it.disk.as_ref());
        let mount = disks.next().unwrap().volume.as_ref().unwrap();
        assert_eq!(mount.container_path, "/srv/data");
        // A new size only changes the difference.
        let grown = start_on(&home(), 2.0, &machine).unwrap();
        assert_eq!(names(&grown), ["RESERVE"]);
        let machine = after(machine, &grown.operations);
        let less = start_on(&home(), 0.5, &machine).unwrap();
        assert_eq!(names(&less), ["UNRESERVE"]);
        let released = release(&home(), &offer(machine.clone()), false);
        let rest = after(machine.clone(), &released);
        assert_eq!(rest.filter(|it| home().has(it)).total_disk_mib(), Scalar::from_units(VOLUME));
        assert!(rest.filter(Resource::is_unreserved).total_cpus() == Scalar::from_units(4));
        let gone = after(machine.clone(), &release(&home(), &offer(machine), true));
        assert!(gone.iter().all(Resource::is_unreserved));
    }

    #[test]
    fn missing_data_is_not_replaced_by_an_empty_volume() {
        let whole = Resources::new().cpus(4.0).mem_mib(1_000).disk_mib(1_000);
        let lost = Home { has_data: true, ..home() };
        let why = start_on(&lost, 1.0, &whole).unwrap_err();
        assert_eq!(why.to_string(), "no agent has the volume \"data\" free");
    }

    #[test]
    fn resources_of_the_operator_are_used_as_they_are() {
        let fixed: Resources =
            "cpus(services):4;mem(services):100;disk(services):200".parse().unwrap();
        let first = start_on(&home(), 1.0, &fixed).unwrap();
        assert_eq!(names(&first), ["CREATE"]);
        let machine = after(fixed, &first.operations);
        let again = start_on(&home(), 1.0, &machine).unwrap();
        assert_eq!((names(&again), &again.used), (vec![], &first.used));
    }

    #[test]
    fn slots_do_not_use_resources_of_each_other() {
        let whole = Resources::new().cpus(2.0).mem_mib(128).disk_mib(1_000);
        let first = start_on(&home(), 2.0, &whole).unwrap();
        let machine = after(whole, &first.operations);
        let second = Home { slot: 2, ..home() };
        let why = start_on(&second, 1.0, &machine).unwrap_err();
        assert_eq!(why.to_string(), "no agent has cpus:1 free");
    }

    #[test]
    fn later_start_requests_what_is_held_for_the_slot() {
        let whole = Resources::new().cpus(4.0).mem_mib(500).disk_mib(500);
        let first = start_on(&home(), 1.0, &whole).unwrap();
        // Other tasks use the rest of the agent, except for one CPU.
        let free = first.used.clone() + Resources::new().cpus(1.0);
        let fit = |cpus| {
            let needs = Needs { plain: &need(cpus), volumes: &home().volumes };
            let need = completed(&home(), first.used.clone(), needs);
            let role = Role::new("services").unwrap();
            let request = TaskRequest { role, ..TaskRequest::new("app /db 1", need, 1) };
            request.fit(&free, 1)
        };
        assert_eq!(fit(1.0), (1, first.used.clone()));
        assert_eq!(fit(0.5), (1, first.used.clone()), "the surplus has to be released");
        assert_eq!(fit(2.0), (1, free.clone()));
        assert_eq!(fit(2.5).0, 0);
        let port = need(1.0).ports(80..=80);
        let needs = Needs { plain: &port, volumes: &home().volumes };
        let requested = completed(&home(), first.used.clone(), needs);
        assert_eq!(requested, first.used + Resources::new().ports(80..=80));
    }

    #[test]
    fn larger_volume_takes_space_of_its_disk() {
        let on_disk = |root: &str, mib| {
            let source = DiskSource::directory(DiskSourceKind::Path, root);
            Resource::on_disk(source, Scalar::from_units(mib))
        };
        let mut whole = Resources::new().cpus(4.0).mem_mib(500).disk_mib(150);
        whole.insert(on_disk("/srv/a", 150)).unwrap();
        for kind in [DiskKind::Root, DiskKind::Path] {
            let sized = |size_mib| {
                let mut home = home();
                home.volumes[0].disk.kind = kind;
                home.volumes[0].size_mib = size_mib;
                home
            };
            let first = start_on(&sized(100), 1.0, &whole).unwrap();
            assert_eq!(names(&first), ["RESERVE", "CREATE"]);
            let machine = after(whole.clone(), &first.operations);
            let larger = start_on(&sized(140), 1.0, &machine).unwrap();
            assert_eq!(names(&larger), ["RESERVE", "GROW_VOLUME"]);
            let grown = after(machine.clone(), &larger.operations);
            assert!(grown.contains(&larger.used));
            let requested = |size| {
                let home = sized(size);
                let needs = Needs { plain: &need(1.0), volumes: &home.volumes };
                machine.contains(&completed(&home, first.used.clone(), needs))
            };
            assert!(requested(150) && !requested(151));
            let full = start_on(&sized(151), 1.0, &machine).unwrap_err();
            assert!(full.to_string().contains("disk:51"), "{full}");
            // An earlier definition does not make it smaller.
            let before = start_on(&sized(100), 1.0, &grown).unwrap();
            assert_eq!((names(&before), &before.used), (vec![], &larger.used));
            let gone = after(grown.clone(), &release(&sized(140), &offer(grown), true));
            assert_eq!(gone, whole);
        }
    }
}
