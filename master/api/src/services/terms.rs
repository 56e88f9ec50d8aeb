//! Additions to the routes: the roles of services, and the parts that an agent keeps or leaves out.
//!
//! They travel beside [`Service`], because agents of earlier versions compare a digest of its JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use small_code::Collect;
use types::{FrameworkId, Role};

use super::{Backend, Routes, Service, ServicePort, digest};

/// Tasks that find a service by its usual names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Scope {
    /// Role of the service's framework.
    pub role: Role,
    /// True if only tasks of this role and of those below it find the service. False for services that an earlier
    /// version has created: other tasks find them after their own.
    pub is_private: bool,
}

impl Scope {
    /// Creates a scope.
    pub fn new(role: Role, is_private: bool) -> Scope {
        Scope { role, is_private }
    }
}

/// Scopes of services, by number.
pub type Scopes = BTreeMap<u16, Scope>;

/// Returns a number that differs if the scopes differ.
pub fn scopes_digest(scopes: &Scopes) -> u64 {
    digest(scopes)
}

/// Ways in which the routes of one agent differ from those of the master.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Terms {
    /// Frameworks whose services the agent keeps, because the master has no record of them, such as after it lost its
    /// disk.
    pub kept_frameworks: BTreeSet<FrameworkId>,
    /// True if the agent keeps its routes to tasks, because the master still waits for agents to report theirs.
    pub keeps_places: bool,
    /// Published TCP ports that the agent does not open, because a daemon on its machine needs them.
    pub withheld: BTreeSet<u16>,
}

/// Summary of an agent's routes, from which the master derives their [`Terms`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HeldRoutes {
    /// Frameworks that have services, each with the highest number of these.
    pub frameworks: BTreeMap<FrameworkId, u16>,
    /// Result of [`scopes_digest`].
    pub scopes: u64,
    /// Latest [`Terms::withheld`].
    pub withheld: BTreeSet<u16>,
}

impl HeldRoutes {
    /// Summarizes the routes of an agent.
    pub fn new(routes: &Routes, scopes: &Scopes, withheld: &BTreeSet<u16>) -> HeldRoutes {
        let mut frameworks = BTreeMap::new();
        for service in routes.services().values() {
            frameworks.insert(service.framework_id.clone(), service.number);
        }
        HeldRoutes { frameworks, scopes: scopes_digest(scopes), withheld: withheld.clone() }
    }
}

impl Routes {
    /// Returns the routes of a master, with the parts of an agent's routes that `terms` keep. The master's services
    /// take precedence for numbers and published ports.
    #[must_use]
    pub fn keeping(mut self, held: &Routes, terms: &Terms) -> Routes {
        let ports = |service: &Service| -> Vec<_> {
            let ports = service.info.ports.iter();
            ports.filter_map(ServicePort::on_machines).collect()
        };
        let published = self.services.values().flat_map(ports).collect_set();
        let is_kept = |service: &&Service| {
            terms.kept_frameworks.contains(&service.framework_id)
                && !self.services.contains_key(&service.number)
                && !ports(service).iter().any(|port| published.contains(port))
        };
        let services: Vec<Service> = held.services.values().filter(is_kept).cloned().collect();
        let kept = services.iter().map(|service| service.number).collect_set();
        // The master may have given the number to another service.
        let is_same = |number: &u16| match (self.services.get(number), held.services.get(number)) {
            (Some(new), Some(old)) => {
                new.framework_id == old.framework_id && new.info.id == old.info.id
            }
            _ => false,
        };
        let stays = |backend: &&Backend| {
            kept.contains(&backend.service) || terms.keeps_places && is_same(&backend.service)
        };
        let added = held.backends.iter().filter(stays).cloned().collect();
        self.apply(super::Changes { services, added, removed: Vec::new() });
        self
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{backend, service};
    use super::*;

    #[test]
    fn master_that_waits_for_agents_replaces_services_but_not_tasks() {
        let mut renamed = service(3, 8003);
        renamed.info.id = "/other".to_owned();
        let held = Routes::new(
            [service(1, 8000), service(2, 8002), service(3, 8003)],
            [backend(1, 1), backend(2, 2), backend(3, 3)],
        );
        let services = [service(2, 8002), renamed, service(4, 8000)];
        let of_master = Routes::new(services.clone(), [backend(4, 4)]);
        let terms = Terms { keeps_places: true, ..Terms::default() };
        let expected = Routes::new(services, [backend(2, 2), backend(4, 4)]);
        assert_eq!(of_master.clone().keeping(&held, &terms), expected);
        let complete = of_master.clone().keeping(&held, &Terms::default());
        assert_eq!(complete, of_master);
    }

    #[test]
    fn services_that_the_master_has_lost_stay_unless_they_conflict() {
        let held = Routes::new(
            [service(1, 8001), service(2, 8002), service(3, 8003)],
            [backend(1, 1), backend(2, 2), backend(3, 3)],
        );
        let terms =
            Terms { kept_frameworks: [FrameworkId::new("f").unwrap()].into(), ..Terms::default() };
        assert_eq!(Routes::default().keeping(&held, &terms), held);
        let new = Service { framework_id: FrameworkId::new("new").unwrap(), ..service(1, 8002) };
        let merged = Routes::new([new.clone()], []).keeping(&held, &terms);
        assert_eq!(merged, Routes::new([new, service(3, 8003)], [backend(3, 3)]));
    }
}
