//! Takes the resources of a slot from what its home offers.

use sdk::placement::Unplaced;
use types::{DiskSource, Operation, Reservation, Resource, ResourceError, ResourceName, Resources};
use types::{Scalar, Value};

use crate::app::{DataVolume, DiskKind};

/// Resources of an offer, while a start is planned.
pub(super) struct Pool<'a> {
    pub(super) left: Resources,
    /// Resources to reserve, as they are afterwards.
    pub(super) reserve: Resources,
    pub(super) reservation: &'a Reservation,
}

impl Pool<'_> {
    /// Takes a volume, with more space if it should be larger. Returns the volume and the operation that enlarges it.
    pub(super) fn enlarge(
        &mut self,
        found: Resource,
        wanted: &DataVolume,
    ) -> Result<(Resource, Option<Operation>), Unplaced> {
        self.left -= &Resources::try_from(vec![found.clone()]).map_err(invalid)?;
        let before = found.value.as_scalar().unwrap_or_default();
        let size = Scalar::from_units(wanted.size_mib);
        if size <= before || wanted.disk.kind == DiskKind::Mount {
            return Ok((found, None));
        }
        let source = found.disk.as_ref().and_then(|disk| disk.source.as_ref());
        let is_alike = |it: &Resource| it.reservations == found.reservations;
        let own = self.pick(&ResourceName::DISK, size - before, source, is_alike);
        let is_reserved_here = found.reservations.last() == Some(self.reservation);
        let free = self.pick(&ResourceName::DISK, size - before - total(&own), source, |it| {
            is_reserved_here && it.is_unreserved()
        });
        if total(&own) + total(&free) < size - before {
            let more = size - before;
            return Err(Unplaced::Resources(format!(
                "disk:{more} for the volume {:?}",
                wanted.name
            )));
        }
        self.left -= &own;
        self.left -= &free;
        self.reserve += free.push_reservation(self.reservation).map_err(invalid)?;
        let larger = Resource { value: Value::Scalar(size), ..found.clone() };
        let volume = found;
        Ok((larger, Some(Operation::Resize { volume, size })))
    }

    /// Takes the space for a new volume from a suitable disk.
    pub(super) fn claim_for(&mut self, volume: &DataVolume) -> Result<Resources, Unplaced> {
        if volume.disk.kind == DiskKind::Root {
            let size = Scalar::from_units(volume.size_mib);
            return self.claim(&ResourceName::DISK, size, None);
        }
        let disks = volume.disks(&self.left).into_iter();
        let mut claimed =
            disks.map(|(amount, source)| self.claim(&ResourceName::DISK, amount, Some(&source)));
        let missing = || {
            let disk = volume.missing_disk();
            Unplaced::Resources(disk.map_or_else(String::new, |it| it.to_string()))
        };
        claimed.find_map(Result::ok).ok_or_else(missing)
    }

    /// Takes an amount of a resource: of what is reserved for the slot already, and then of what is not reserved. If
    /// there is too little, all of it is taken of what the operator has reserved for the role. `disk`: the disk with
    /// the space. `None`: the work directory of the agent, or a resource other than disk space.
    pub(super) fn claim(
        &mut self,
        name: &ResourceName,
        amount: Scalar,
        disk: Option<&DiskSource>,
    ) -> Result<Resources, Unplaced> {
        let own =
            self.pick(name, amount, disk, |it| it.reservations.last() == Some(self.reservation));
        let free = self.pick(name, amount - total(&own), disk, Resource::is_unreserved);
        if total(&own) + total(&free) == amount {
            let reserved = free.push_reservation(self.reservation).map_err(invalid)?;
            self.left -= &own;
            self.left -= &free;
            self.reserve += &reserved;
            return Ok(own + reserved);
        }
        let role = Some(&self.reservation.role);
        let is_fixed =
            |it: &Resource| it.reservation_role() == role && !it.is_dynamically_reserved();
        let fixed = self.pick(name, amount, disk, is_fixed);
        if total(&fixed) < amount {
            return Err(Unplaced::Resources(format!("{name}:{amount}")));
        }
        self.left -= &fixed;
        Ok(fixed)
    }

    /// Returns up to an amount of the resources that fit.
    fn pick(
        &self,
        name: &ResourceName,
        amount: Scalar,
        disk: Option<&DiskSource>,
        fits: impl Fn(&Resource) -> bool,
    ) -> Resources {
        let is_there = |it: &Resource| {
            let info = it.disk.as_ref();
            info.and_then(|info| info.source.as_ref()) == disk && !it.is_persistent_volume()
        };
        let is_plain = |it: &&Resource| it.name == *name && is_there(it) && !it.shared;
        let (mut missing, mut picked) = (amount, Vec::new());
        for resource in self.left.iter().filter(is_plain).filter(|it| fits(it)) {
            let part = resource.value.as_scalar().unwrap_or_default().min(missing);
            if !part.is_zero() {
                missing -= part;
                picked.push(Resource { value: Value::Scalar(part), ..resource.clone() });
            }
        }
        Resources::try_from(picked).unwrap_or_default() // parts of valid resources are valid
    }
}

fn total(resources: &Resources) -> Scalar {
    resources.iter().filter_map(|it| it.value.as_scalar()).sum()
}

pub(super) fn invalid(error: ResourceError) -> Unplaced {
    Unplaced::Resources(error.to_string())
}
