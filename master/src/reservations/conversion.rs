//! Rules for operations that change reservations and volumes. Pure.

use api::authority::NotAllowed;
use types::{AgentInfo, Conversion, DiskInfo, DiskSourceKind, Operation, Resource, ResourceError};
use types::{Resources, Role};

/// Who requests an operation.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Requested<'a> {
    /// A framework, for resources that it was offered for this role.
    ByFramework { role: &'a Role, principal: Option<&'a str> },
    /// An operator.
    ByOperator { principal: Option<&'a str> },
}

/// The reason why an operation is rejected. Some texts are those of Apache Mesos.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ConversionError {
    /// The agent would forget such operations when it restarts.
    #[error(
        "the agent {0} does not support reservations and volumes, because it keeps no checkpoints"
    )]
    Unsupported(String),
    /// The resources contradict themselves, or the operation does not support them.
    #[error(transparent)]
    Resources(#[from] ResourceError),
    /// The role would keep resources that are guaranteed to others.
    #[error("the offered resources are guaranteed to other roles, so they cannot be reserved")]
    Lent,
    /// The operation names no resources.
    #[error("the operation names no resources")]
    Nothing,
    /// Only disk space that is reserved can become a volume, and volumes keep their reservation.
    #[error(
        "A dynamically reserved persistent volume {0} cannot be unreserved directly. Please destroy the persistent \
         volume first then unreserve the resource"
    )]
    UnreservesVolume(String),
    /// A framework can only reserve resources for the role of its offer.
    #[error(
        "A reserve operation was attempted for a resource with role '{reserved}', but the resource was allocated to \
         role '{offered}'"
    )]
    OtherRole { reserved: String, offered: Role },
    /// The reservation or volume belongs to another principal than that of the request.
    #[error(
        "{operation} was requested by the principal '{principal}', but its resources name {named}: set their principal \
         to '{principal}'"
    )]
    OtherPrincipal { operation: &'static str, principal: String, named: String },
    /// Volumes for several tasks at once are not supported.
    #[error("the volume '{0}' is shared, which is not supported: create it without `shared`")]
    Shared(String),
    /// The disk cannot contain volumes.
    #[error("volumes on disks of the types BLOCK and RAW are not supported: use PATH or MOUNT")]
    Disk,
    /// A volume on a MOUNT disk uses the whole disk, so its size cannot change.
    #[error("the volume '{0}' is on a disk of the type MOUNT, and always has the size of the disk")]
    WholeDisk(String),
    /// The role has a volume with this id on the agent.
    #[error("Persistence ID '{0}' already exists on the agent: choose another id")]
    VolumeExists(String),
    /// The resources are not offered, or not free.
    #[error("{operation} needs {needed}, but only {available} is available")]
    NotAvailable { operation: &'static str, needed: Resources, available: Resources },
    /// The framework lacks a permission.
    #[error(transparent)]
    NotAllowed(#[from] NotAllowed),
    /// The volume has a name, and only a deletion by that name deletes it.
    #[error(transparent)]
    Named(Box<api::claims::Refusal>),
    /// The description of the agent would be too large.
    #[error("the agent has too many reservations and volumes: release some")]
    TooMany,
}

/// Maximum size of the resources of an agent as JSON, in bytes. They have to fit into its record in the registry.
const MAX_RESOURCES_BYTES: usize = 512 << 10;

/// Checks an operation on an agent whose resources are `total` at present. Returns how it changes them. The caller has
/// to check that the consumed resources are available.
pub(crate) fn check(
    operation: &Operation,
    requested: Requested<'_>,
    agent: &AgentInfo,
    total: &Resources,
) -> Result<Conversion, ConversionError> {
    if !agent.volumes {
        return Err(ConversionError::Unsupported(agent.hostname.clone()));
    }
    let resized;
    let named = match operation {
        Operation::Reserve { resources } | Operation::Unreserve { resources } => resources,
        Operation::Create { volumes } | Operation::Destroy { volumes } => volumes,
        Operation::Resize { volume, .. } => {
            resized = Resources::try_from(vec![volume.clone()])?;
            &resized
        }
        Operation::Launch { .. } | Operation::LaunchGroup { .. } => {
            return Err(ConversionError::Nothing);
        }
    };
    named.validate()?;
    for resource in named {
        check_resource(operation, resource, requested, total)?;
    }
    let conversion = operation.conversion()?;
    let conversion = conversion.filter(|it| !it.consumed.is_empty());
    let conversion = conversion.ok_or(ConversionError::Nothing)?;
    if matches!(operation, Operation::Unreserve { .. } | Operation::Destroy { .. }) {
        return Ok(conversion); // the way out of too many
    }
    let after = total - &conversion.consumed + &conversion.converted;
    let bytes = serde_json::to_vec(&after).map_or(usize::MAX, |json| json.len());
    if bytes > MAX_RESOURCES_BYTES {
        return Err(ConversionError::TooMany);
    }
    Ok(conversion)
}

fn check_resource(
    operation: &Operation,
    resource: &Resource,
    requested: Requested<'_>,
    total: &Resources,
) -> Result<(), ConversionError> {
    match operation {
        Operation::Reserve { .. } => {
            let reservation = resource.reservations.last();
            if let (Some(reservation), Requested::ByFramework { role, .. }) =
                (reservation, requested)
                && reservation.role != *role
            {
                return Err(ConversionError::OtherRole {
                    reserved: reservation.role.to_string(),
                    offered: role.clone(),
                });
            }
            // Operators may enlarge the reservations of others, which also makes room for larger volumes.
            let is_same = |it: &Resource| it.reservations == resource.reservations;
            if matches!(requested, Requested::ByOperator { .. }) && total.iter().any(is_same) {
                return Ok(());
            }
            let principal = reservation.and_then(|it| it.principal.as_deref());
            requested.check_principal(operation.name(), principal)
        }
        Operation::Unreserve { .. } if resource.is_persistent_volume() => {
            Err(ConversionError::UnreservesVolume(resource.to_string()))
        }
        Operation::Create { .. } => {
            let Some((disk, volume)) = volume_of(resource) else {
                return Ok(()); // refused because it is not a volume
            };
            if resource.shared {
                return Err(ConversionError::Shared(volume.id.clone()));
            }
            let kind = disk.source.as_ref().map(|source| source.kind);
            if matches!(kind, Some(DiskSourceKind::Block | DiskSourceKind::Raw)) {
                return Err(ConversionError::Disk);
            }
            let same = |other: &Resource| {
                other.reservation_role() == resource.reservation_role()
                    && volume_of(other).is_some_and(|(_, other)| other.id == volume.id)
            };
            if total.iter().any(same) {
                return Err(ConversionError::VolumeExists(volume.id.clone()));
            }
            requested.check_principal(operation.name(), volume.principal.as_deref())
        }
        Operation::Resize { .. } => match volume_of(resource) {
            Some((disk, volume)) if disk.is_mount() => {
                Err(ConversionError::WholeDisk(volume.id.clone()))
            }
            Some(_) | None => Ok(()),
        },
        Operation::Unreserve { .. }
        | Operation::Destroy { .. }
        | Operation::Launch { .. }
        | Operation::LaunchGroup { .. } => Ok(()),
    }
}

fn volume_of(resource: &Resource) -> Option<(&DiskInfo, &types::Persistence)> {
    let disk = resource.disk.as_deref()?;
    Some((disk, disk.persistence.as_ref()?))
}

impl Requested<'_> {
    /// Checks that a new reservation or volume has the principal of the request, if that has one.
    fn check_principal(
        self,
        operation: &'static str,
        named: Option<&str>,
    ) -> Result<(), ConversionError> {
        let (Self::ByFramework { principal, .. } | Self::ByOperator { principal }) = self;
        match principal {
            Some(principal) if named != Some(principal) => Err(ConversionError::OtherPrincipal {
                operation,
                principal: principal.to_owned(),
                named: named.map_or_else(|| "none".to_owned(), |named| format!("'{named}'")),
            }),
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use types::Reservation;

    use super::*;

    fn role(text: &str) -> Role {
        Role::new(text).unwrap()
    }

    fn reserved(text: &str, principal: Option<&str>) -> Resources {
        let plain: Resources = text.parse().unwrap();
        let principal = principal.map(str::to_owned);
        let reservation = Reservation::dynamic(role("db"), principal);
        plain.push_reservation(&reservation).unwrap()
    }

    fn volume(id: &str) -> Resources {
        let reservation = Reservation::dynamic(role("db"), None);
        let volume = Resource::persistent_volume(id, 10, "data", reservation).unwrap();
        Resources::try_from(vec![volume]).unwrap()
    }

    fn checked(operation: &Operation, by: Option<&str>) -> Result<Conversion, ConversionError> {
        let total = "cpus:4;disk:100".parse::<Resources>().unwrap() + volume("old");
        let agent = AgentInfo::new("host", 5051, total.clone());
        let role = role("db");
        let requested = Requested::ByFramework { role: &role, principal: by };
        check(operation, requested, &agent, &total)
    }

    #[test]
    fn valid_operations_have_a_conversion() {
        let resources = reserved("cpus:1", Some("ops"));
        let reserve = Operation::Reserve { resources };
        let conversion = checked(&reserve, Some("ops")).unwrap();
        assert_eq!(conversion.consumed.to_string(), "cpus:1");
        let volumes = volume("new");
        let created = checked(&Operation::Create { volumes }, None).unwrap();
        assert_eq!(created.consumed, reserved("disk:10", None));
        let volumes = volume("old");
        assert!(checked(&Operation::Destroy { volumes }, None).is_ok());
    }

    #[test]
    fn operator_can_enlarge_the_reservation_of_another_principal() {
        let total = &"cpus:4".parse().unwrap() + &reserved("cpus:1", Some("shop"));
        let agent = AgentInfo::new("host", 5051, total.clone());
        let principal = Some("ops");
        let is_allowed = |owner, requested| {
            let resources = reserved("cpus:2", Some(owner));
            check(&Operation::Reserve { resources }, requested, &agent, &total).is_ok()
        };
        let operator = Requested::ByOperator { principal };
        assert!(is_allowed("shop", operator) && is_allowed("ops", operator));
        assert!(!is_allowed("web", operator));
        let role = role("db");
        let role = &role;
        assert!(!is_allowed("shop", Requested::ByFramework { role, principal }));
    }

    /// Returns a volume on a disk of this kind.
    fn volume_on(kind: DiskSourceKind, id: &str) -> Resource {
        let mut volume = volume(id).iter().next().unwrap().clone();
        if let Some(disk) = &mut volume.disk {
            disk.source = Some(types::DiskSource::directory(kind, "/srv/disk"));
        }
        volume
    }

    #[test]
    fn volumes_can_be_on_disks_of_their_own() {
        let created = |kind| {
            let volumes = Resources::try_from(vec![volume_on(kind, "new")]).unwrap();
            checked(&Operation::Create { volumes }, None)
        };
        for kind in [DiskSourceKind::Path, DiskSourceKind::Mount] {
            let consumed = created(kind).unwrap().consumed;
            assert!(consumed.to_string().contains(":/srv/disk"), "{consumed}");
        }
        assert_eq!(created(DiskSourceKind::Block), Err(ConversionError::Disk));
        let resized = |kind| {
            let (volume, size) = (volume_on(kind, "new"), types::Scalar::from_units(20));
            checked(&Operation::Resize { volume, size }, None)
        };
        assert!(resized(DiskSourceKind::Path).is_ok());
        let whole = resized(DiskSourceKind::Mount).unwrap_err().to_string();
        assert!(whole.contains("has the size of the disk"), "{whole}");
    }

    #[test]
    fn invalid_operations_are_rejected_with_reason() {
        let reason = |operation: Operation, by| checked(&operation, by).unwrap_err().to_string();
        let reserve = |resources| Operation::Reserve { resources };
        let none = reason(reserve(reserved("cpus:1", None)), Some("ops"));
        assert!(none.ends_with("name none: set their principal to 'ops'"), "{none}");
        let mut other = Reservation::dynamic(role("web"), None);
        let plain: Resources = "cpus:1".parse().unwrap();
        let resources = plain.push_reservation(&other).unwrap();
        let of_other = reason(reserve(resources), None);
        assert!(of_other.contains("with role 'web'"), "{of_other}");
        other.role = role("db");
        assert_eq!(reason(reserve(Resources::new()), None), "the operation names no resources");
        let volumes = volume("old");
        let twice = reason(Operation::Create { volumes }, None);
        assert!(twice.contains("'old' already exists"), "{twice}");
        let resources = volume("old");
        let kept = reason(Operation::Unreserve { resources }, None);
        assert!(kept.contains("destroy the persistent volume first"), "{kept}");
        let mut shared = volume("new").iter().next().unwrap().clone();
        shared.shared = true;
        let volumes = Resources::try_from(vec![shared]).unwrap();
        let shared = reason(Operation::Create { volumes }, None);
        assert!(shared.contains("is shared"), "{shared}");
    }
}
