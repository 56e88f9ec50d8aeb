//! The disk space of named volumes, and the operations that change it. Pure.

use types::{DiskInfo, Labels, Operation, Persistence, Reservation, Resource, ResourceName};
use types::{Resources, Role, Scalar, Volume, VolumeMode};

/// Label of the reservations for named volumes. Tasks that do not name such resources exactly never get them.
const LABEL: &str = "tepui.volumes";
/// Step in MiB in which a volume without a limit reserves space.
const STEP_MIB: u64 = 1_024;

/// Returns the space in MiB that a volume without a limit reserves for files of this size.
pub(super) fn for_files(bytes: u64) -> Scalar {
    Scalar::from_units(bytes.div_ceil(STEP_MIB << 20).max(1) * STEP_MIB)
}

/// Describes a new volume in the work directory. `is_static`: its space is configured for the role.
pub(super) fn new_volume(role: &Role, id: &str, size: Scalar, is_static: bool) -> Resource {
    let reservation = if is_static {
        Reservation::fixed(role.clone())
    } else {
        let labels = Labels::new().with(LABEL, "true");
        Reservation { labels, ..Reservation::dynamic(role.clone(), None) }
    };
    let container_path = "volume".to_owned(); // required, but each mount has its own
    let disk = DiskInfo {
        persistence: Some(Persistence { id: id.to_owned(), principal: None }),
        volume: Some(Volume { mode: VolumeMode::ReadWrite, container_path, host_path: None }),
        source: None,
    };
    Resource {
        disk: Some(Box::new(disk)),
        reservations: vec![reservation],
        ..Resource::scalar(ResourceName::DISK, size)
    }
}

/// Returns the space for new volumes of a role in these resources: the unreserved, and that which is configured for the
/// role.
pub(super) fn free(available: &Resources, role: &Role) -> [Scalar; 2] {
    let amount = |reservations: &[Reservation]| {
        let is_usable = |it: &&Resource| {
            it.name == ResourceName::DISK
                && it.disk.is_none()
                && !it.revocable
                && it.reservations == reservations
        };
        available.iter().filter(is_usable).filter_map(|it| it.value.as_scalar()).sum()
    };
    [amount(&[]), amount(&[Reservation::fixed(role.clone())])]
}

fn size_of(volume: &Resource) -> Scalar {
    volume.value.as_scalar().unwrap_or_default()
}

/// Returns the space that has to be reserved before it becomes a part of volumes, or released afterwards.
fn dynamic(space: impl Iterator<Item = Resource>) -> Option<Resources> {
    let space: Vec<Resource> = space.filter(Resource::is_dynamically_reserved).collect();
    Some(Resources::sum_of(&space)).filter(|space| !space.is_empty())
}

/// Returns the operations that create volumes.
pub(super) fn create(volumes: &[Resource]) -> Vec<Operation> {
    let space = dynamic(volumes.iter().map(|it| it.space(size_of(it))));
    let reserve = space.map(|resources| Operation::Reserve { resources });
    let create = Operation::Create { volumes: Resources::sum_of(volumes) };
    reserve.into_iter().chain((!volumes.is_empty()).then_some(create)).collect()
}

/// Returns the operations that give a volume another size.
pub(super) fn resize(volume: &Resource, size: Scalar) -> Vec<Operation> {
    let before = size_of(volume);
    let space = |amount| dynamic([volume.space(amount)].into_iter());
    let resize = Some(Operation::Resize { volume: volume.clone(), size });
    let steps = match size.cmp(&before) {
        std::cmp::Ordering::Equal => [None, None],
        std::cmp::Ordering::Greater => {
            [space(size - before).map(|resources| Operation::Reserve { resources }), resize]
        }
        std::cmp::Ordering::Less => {
            [resize, space(before - size).map(|resources| Operation::Unreserve { resources })]
        }
    };
    steps.into_iter().flatten().collect()
}

/// Returns the operations that delete a volume and release its space.
pub(super) fn destroy(volume: &Resource) -> Vec<Operation> {
    let destroy = Operation::Destroy { volumes: Resources::sum_of([volume]) };
    let space = dynamic([volume.space(size_of(volume))].into_iter());
    [destroy].into_iter().chain(space.map(|resources| Operation::Unreserve { resources })).collect()
}

/// Returns the operation that releases space which was reserved for a named volume, and is not a part of one. That
/// remains if a master exits between two operations. `None`: there is none.
pub(super) fn release_rest(total: &Resources) -> Option<Operation> {
    let resources = total.filter(|it| {
        let is_ours = it.reservations.last().is_some_and(|last| last.labels.get(LABEL).is_some());
        is_ours && !it.is_persistent_volume()
    });
    (!resources.is_empty()).then_some(Operation::Unreserve { resources })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_returns_all_space_that_it_has_taken() {
        let role: Role = "shop".parse().unwrap();
        let apply = |total: &Resources, operations: Vec<Operation>| {
            operations.iter().fold(total.clone(), |total, it| total.apply(it).unwrap())
        };
        for (is_static, total) in [(false, "disk:100"), (true, "disk(shop):100")] {
            let total: Resources = total.parse().unwrap();
            let volume = |mib| new_volume(&role, "a", Scalar::from_units(mib), is_static);
            let mut now = apply(&total, create(&[volume(10)]));
            for (before, after) in [(10, 30), (30, 20)] {
                now = apply(&now, resize(&volume(before), Scalar::from_units(after)));
                assert_eq!(free(&now, &role)[usize::from(is_static)].units(), 100 - after);
                assert_eq!(release_rest(&now), None);
            }
            assert_eq!(apply(&now, destroy(&volume(20))), total);
            let interrupted = now.apply(&destroy(&volume(20))[0]).unwrap();
            assert_eq!(apply(&interrupted, Vec::from_iter(release_rest(&interrupted))), total);
        }
    }
}
