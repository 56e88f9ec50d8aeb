//! A single resource: a name, a value and further properties.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{DiskInfo, DiskSource, Reservation, ReservationKind, ResourceError, ResourceName};
use crate::{Role, Scalar, Value, Volume};

/// Maximum number of reservations of a resource: one for each level of a role.
pub const MAX_RESERVATIONS: usize = crate::role::MAX_ROLE_LEVELS;

/// Maximum size of a text in bytes.
const MAX_TEXT_BYTES: usize = 4_096;

/// An amount or a set of values, with the same properties.
///
/// The order of the fields determines the order of resources in a list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Resource {
    /// Name of the resource.
    pub name: ResourceName,
    /// Reservations. Each one refines the previous one. Empty: unreserved.
    pub reservations: Vec<Reservation>,
    /// Properties of a disk, for volumes and special devices.
    pub disk: Option<Box<DiskInfo>>,
    /// True if the resource may be revoked at any time.
    pub revocable: bool,
    /// True if several tasks may use the resource at the same time.
    pub shared: bool,
    /// Id of the resource provider. `None`: the agent itself.
    pub provider: Option<Arc<str>>,
    /// Amount or set of values.
    pub value: Value,
}

impl Resource {
    /// Creates an unreserved resource without special properties.
    pub fn new(name: ResourceName, value: Value) -> Self {
        Self {
            name,
            reservations: Vec::new(),
            disk: None,
            revocable: false,
            shared: false,
            provider: None,
            value,
        }
    }

    /// Creates an unreserved amount.
    pub fn scalar(name: ResourceName, amount: Scalar) -> Self {
        Self::new(name, Value::Scalar(amount))
    }

    /// Creates an amount of unreserved disk space on a disk of its own.
    pub fn on_disk(source: DiskSource, amount: Scalar) -> Self {
        let disk = DiskInfo { source: Some(source), ..DiskInfo::default() };
        Self { disk: Some(Box::new(disk)), ..Self::scalar(ResourceName::DISK, amount) }
    }

    /// Returns whether the resource is unreserved.
    pub fn is_unreserved(&self) -> bool {
        self.reservations.is_empty()
    }

    /// Returns the role to which the resource is reserved. `None`: unreserved.
    pub fn reservation_role(&self) -> Option<&Role> {
        self.reservations.last().map(|reservation| &reservation.role)
    }

    /// Returns whether the resource is dynamically reserved.
    pub fn is_dynamically_reserved(&self) -> bool {
        self.reservations.last().is_some_and(|r| r.kind == ReservationKind::Dynamic)
    }

    /// Returns whether the resource has a refined reservation.
    pub fn has_refined_reservation(&self) -> bool {
        self.reservations.len() > 1
    }

    /// Returns whether the resource is a persistent volume.
    pub fn is_persistent_volume(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.persistence.is_some())
    }

    /// Returns whether the resource may be allocated to `role`: it is unreserved, or reserved to
    /// that role or one above it.
    pub fn is_allocatable_to(&self, role: &Role) -> bool {
        self.reservation_role().is_none_or(|reserved| role.is_within(reserved))
    }

    /// Reduces the amount to `target`. Returns whether it is not higher than that now.
    ///
    /// Resources that cannot be divided, and those whose value is not an amount, are not changed.
    pub fn shrink(&mut self, target: Scalar) -> bool {
        match self.value {
            Value::Scalar(amount) if amount <= target => true,
            Value::Scalar(_) if self.is_divisible() => {
                self.value = Value::Scalar(target);
                true
            }
            Value::Scalar(_) | Value::Ranges(_) | Value::Set(_) => false,
        }
    }

    /// Checks that the properties are consistent.
    ///
    /// # Errors
    ///
    /// Fails when one of these rules is violated: predefined names require a type, GPUs must be
    /// whole, reservations must refine each other, only disks have disk properties, only persistent
    /// volumes are shared, persistent volumes are not revocable, ids and paths of volumes must be
    /// valid, and texts must not be too long.
    pub fn validate(&self) -> Result<(), ResourceError> {
        let name = || self.name.to_string();
        self.validate_value()?;
        self.validate_reservations()?;
        self.validate_disk()?;
        if self.shared && !self.is_persistent_volume() {
            return Err(ResourceError::Shared(name()));
        }
        if self.revocable && (!self.is_unreserved() || self.is_persistent_volume()) {
            return Err(ResourceError::Revocable(name()));
        }
        let principals = self.reservations.iter().filter_map(|r| r.principal.as_ref());
        let texts = principals.map(String::as_str).chain(self.provider.as_deref());
        if let Some(text) = texts.into_iter().find(|text| text.len() > MAX_TEXT_BYTES) {
            let (length, max) = (text.len(), MAX_TEXT_BYTES);
            return Err(ResourceError::TooLong { name: name(), length, max });
        }
        Ok(())
    }

    /// The id of a volume is used as the name of a directory, and its path must be inside a
    /// sandbox.
    fn validate_disk(&self) -> Result<(), ResourceError> {
        let Some(disk) = &self.disk else {
            return Ok(());
        };
        let name = || self.name.to_string();
        if self.name != ResourceName::DISK {
            return Err(ResourceError::DiskInfo(name()));
        }
        let long = disk.texts().find(|text| text.len() > MAX_TEXT_BYTES);
        if let Some(length) = long.map(str::len) {
            return Err(ResourceError::TooLong { name: name(), length, max: MAX_TEXT_BYTES });
        }
        if let Some(persistence) = &disk.persistence {
            crate::ids::check(&persistence.id).map_err(ResourceError::VolumeId)?;
        }
        let leaves = |volume: &Volume| volume.container_path.split('/').any(|part| part == "..");
        match disk.volume.as_ref().filter(|v| v.container_path.is_empty() || leaves(v)) {
            Some(volume) => Err(ResourceError::VolumePath(volume.container_path.clone())),
            None => Ok(()),
        }
    }

    fn validate_value(&self) -> Result<(), ResourceError> {
        let amounts =
            [ResourceName::CPUS, ResourceName::MEM, ResourceName::DISK, ResourceName::GPUS];
        let well_known = match &self.name {
            name if amounts.contains(name) => Some("SCALAR"),
            name if *name == ResourceName::PORTS => Some("RANGES"),
            _ => None,
        };
        let found = self.value.type_name();
        if well_known.is_some_and(|expected| expected != found) {
            return Err(ResourceError::Type { name: self.name.to_string(), found });
        }
        let whole = self.value.as_scalar().is_none_or(Scalar::is_whole);
        if self.name == ResourceName::GPUS && !whole {
            return Err(ResourceError::FractionalGpus);
        }
        Ok(())
    }

    fn validate_reservations(&self) -> Result<(), ResourceError> {
        if self.reservations.len() > MAX_RESERVATIONS {
            return Err(ResourceError::TooMany { max: MAX_RESERVATIONS });
        }
        if self.reservations.iter().any(|reservation| reservation.role.is_any()) {
            return Err(ResourceError::ReservedToAny);
        }
        for pair in self.reservations.windows(2) {
            let (base, refined) = (&pair[0], &pair[1]);
            if refined.kind == ReservationKind::Static {
                return Err(ResourceError::StaticRefinement);
            }
            if !refined.role.is_strictly_below(&base.role) {
                return Err(ResourceError::Refinement {
                    base: base.role.to_string(),
                    refined: refined.role.to_string(),
                });
            }
        }
        Ok(())
    }

    /// Returns whether resources with the same description can be merged. Persistent volumes, whole
    /// devices and copies of shared resources are kept separate.
    pub(crate) fn is_divisible(&self) -> bool {
        !self.shared && self.disk.as_ref().is_none_or(|disk| disk.is_divisible())
    }

    /// Compares everything except the value. Consistent with the order of resources.
    pub(crate) fn compare_description(&self, other: &Resource) -> Ordering {
        self.name
            .cmp(&other.name)
            .then_with(|| self.reservations.cmp(&other.reservations))
            .then_with(|| self.disk.cmp(&other.disk))
            .then_with(|| self.revocable.cmp(&other.revocable))
            .then_with(|| self.shared.cmp(&other.shared))
            .then_with(|| self.provider.cmp(&other.provider))
            .then_with(|| self.value.kind().cmp(&other.value.kind()))
    }
}

impl fmt::Display for Resource {
    /// Formats a resource like `cpus:4`, or `cpus(role):4` with a static reservation. Other
    /// reservations, disk properties and flags are included as well.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.name)?;
        match self.reservations.as_slice() {
            [] => {}
            [one] if *one == Reservation::fixed(one.role.clone()) => write!(f, "({})", one.role)?,
            several => {
                f.write_str("(reservations: [")?;
                for (i, reservation) in several.iter().enumerate() {
                    let comma = if i == 0 { "" } else { "," };
                    write!(f, "{comma}{reservation}")?;
                }
                f.write_str("])")?;
            }
        }
        if let Some(disk) = &self.disk {
            write!(f, "[{disk}]")?;
        }
        if self.revocable {
            f.write_str("{REV}")?;
        }
        if self.shared {
            f.write_str("<SHARED>")?;
        }
        write!(f, ":{}", self.value)
    }
}
