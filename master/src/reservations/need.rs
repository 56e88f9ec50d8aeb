//! The permissions that operations on resources need. Pure.

use api::access::{Object, Permission};
use types::{Operation, Persistence, Resource, Role};

/// A permission for an object. A client needs all that an action lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Need {
    pub(crate) permission: Permission,
    /// `None`: the whole cluster.
    pub(crate) role: Option<Role>,
    /// User of the operating system that the object runs as.
    pub(crate) user: Option<String>,
    /// Principal that has made the object.
    pub(crate) principal: Option<String>,
}

impl Need {
    /// A permission for the whole cluster.
    pub(crate) fn cluster(permission: Permission) -> Need {
        Need::within(permission, None)
    }

    /// A permission for a role.
    pub(crate) fn within(permission: Permission, role: Option<Role>) -> Need {
        Need { permission, role, user: None, principal: None }
    }

    /// Returns the object of the action.
    pub(crate) fn object(&self) -> Object<'_> {
        Object {
            role: self.role.as_ref(),
            user: self.user.as_deref(),
            principal: self.principal.as_deref(),
            path: None,
        }
    }
}

/// Returns the id of a volume, and who has created it. `None`: the resource is no volume.
pub(crate) fn persistence(resource: &Resource) -> Option<&Persistence> {
    resource.disk.as_deref()?.persistence.as_ref()
}

/// Returns what a client needs for an operation on a resource.
pub(crate) fn of_resource(permission: Permission, resource: &Resource) -> Need {
    let reservation = resource.reservations.last();
    let principal = match permission {
        Permission::DestroyVolumes => persistence(resource).and_then(|it| it.principal.clone()),
        Permission::UnreserveResources => reservation.and_then(|it| it.principal.clone()),
        _ => None,
    };
    Need { principal, ..Need::within(permission, resource.reservation_role().cloned()) }
}

/// Returns what a client needs for an operation on reservations and volumes.
pub(crate) fn of_operation(operation: &Operation) -> Vec<Need> {
    let (permission, resources) = match operation {
        Operation::Reserve { resources } => (Permission::ReserveResources, resources),
        Operation::Unreserve { resources } => (Permission::UnreserveResources, resources),
        Operation::Create { volumes } => (Permission::CreateVolumes, volumes),
        Operation::Destroy { volumes } => (Permission::DestroyVolumes, volumes),
        Operation::Resize { volume, .. } => {
            return vec![of_resource(Permission::ResizeVolumes, volume)];
        }
        Operation::Launch { .. } | Operation::LaunchGroup { .. } => return Vec::new(),
    };
    let mut needs: Vec<Need> =
        resources.iter().map(|resource| of_resource(permission, resource)).collect();
    needs.dedup();
    needs
}
