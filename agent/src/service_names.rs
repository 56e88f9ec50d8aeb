//! Describes services and tasks for [`forwarder::Directory`], which decides what names stand for. Pure.

use api::services::{Scopes, Service};
use forwarder::{NamedService, Viewer};
use types::{FrameworkId, Role};

/// Returns the place of a task. `app`: id of its app, such as `/shop/web`. `None`: it belongs to none.
pub(crate) fn viewer(framework_id: &FrameworkId, role: &Role, app: Option<&str>) -> Viewer {
    let role = role.components().filter(|_| !role.is_any());
    let mut path = app.unwrap_or_default().split('/').filter(|name| !name.is_empty());
    path.next_back();
    Viewer {
        framework: framework_id.to_string(),
        role: role.map(str::to_owned).collect(),
        groups: path.map(str::to_owned).collect(),
    }
}

/// Returns the names of a service. Without a scope, as from an earlier master, all roles find it.
pub(crate) fn named(service: &Service, scopes: &Scopes) -> NamedService {
    let scope = scopes.get(&service.number).cloned().unwrap_or_default();
    NamedService {
        number: service.number,
        owner: viewer(&service.framework_id, &scope.role, Some(&service.info.id)),
        is_private: scope.is_private,
        names: service.info.names.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_and_groups_are_split_into_parts() {
        let framework = FrameworkId::new("f").unwrap();
        let nested = viewer(&framework, &Role::new("shop/eu").unwrap(), Some("/a/b/web"));
        assert_eq!([nested.role, nested.groups], [["shop", "eu"], ["a", "b"]]);
        for app in [None, Some("/web")] {
            let plain = viewer(&framework, &Role::default(), app);
            assert!(plain.role.is_empty() && plain.groups.is_empty());
        }
    }
}
