//! Names in the domain and their records, computed from the state of the scheduler.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use small_code::SortedMap;

use crate::instance::{Instance, InstanceId};
use crate::path::PathId;
use crate::scheduler::ServiceScheduler;

/// Maximum length of a part of a domain name, in bytes.
const LABEL_MAX: usize = 63;

/// All records of a domain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Zone {
    /// Domain, such as `marathon.mesos`.
    pub domain: String,
    /// Serial number of the zone, which grows with each change.
    pub serial: u32,
    /// Addresses by name.
    pub addresses: BTreeMap<String, BTreeSet<IpAddr>>,
    /// SRV records by name.
    pub services: BTreeMap<String, Vec<Endpoint>>,
}

/// Target of an SRV record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// Name of the instance.
    pub target: String,
    /// Port of the instance.
    pub port: u16,
}

impl Zone {
    /// Returns the records of all instances that are ready for requests.
    pub fn of(scheduler: &ServiceScheduler, domain: &str) -> Zone {
        let mut zone = Zone {
            domain: domain.to_owned(),
            serial: scheduler.journal().last() as u32,
            ..Zone::default()
        };
        // Different IDs can give the same name. Clients must not reach the wrong app, so it then leads to none.
        let mut apps: SortedMap<String, usize> = SortedMap::new();
        for service in scheduler.services_in(&PathId::root()) {
            *apps.entry(name_of(&service.path)).or_default() += 1;
        }
        let ready = scheduler.instances().iter().filter(|(_, instance)| instance.is_ready());
        for (id, instance) in ready {
            let Some(ip) = instance.place.ip() else {
                continue;
            };
            let name = name_of(&instance.app);
            if apps.get(&name).is_none_or(|apps| *apps == 1) {
                zone.add(scheduler, (*id, instance), &name, ip);
            }
        }
        zone
    }

    fn add(
        &mut self,
        scheduler: &ServiceScheduler,
        of: (InstanceId, &Instance),
        app: &str,
        ip: IpAddr,
    ) {
        let ((id, instance), domain) = (of, self.domain.clone());
        let own = format!("{}.{app}.{domain}", id.0);
        for name in [format!("{app}.{domain}"), own.clone()] {
            self.addresses.entry(name).or_default().insert(ip);
        }
        let service = scheduler.service(&instance.app);
        let definition = service.and_then(|service| service.definition_of(instance));
        let ports = definition.map(|app| app.needed_ports()).unwrap_or_default();
        let ports = instance.ports.iter().zip(ports);
        for (port, needed) in ports.filter(|(_, needed)| needed.published) {
            let endpoint = Endpoint { target: own.clone(), port: *port };
            for protocol in needed.protocol.split(',') {
                let all = format!("_{}._{protocol}.{domain}", cut(app, LABEL_MAX - 1));
                let named =
                    needed.name.as_ref().map(|name| format!("_{name}.{all}").to_lowercase());
                for name in std::iter::once(all).chain(named) {
                    self.services.entry(name).or_default().push(endpoint.clone());
                }
            }
        }
    }

    /// Returns whether the name exists, with records of any type or as a parent of other names.
    pub fn has(&self, name: &str) -> bool {
        let below = |known: &String| {
            known.strip_suffix(name).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        };
        name == self.domain
            || self.addresses.contains_key(name)
            || self.services.contains_key(name)
            || self.addresses.keys().chain(self.services.keys()).any(below)
    }
}

/// Returns the name of an app in the domain: the parts of its ID in reverse order, joined by
/// hyphens and cut to 63 bytes, as in Mesos-DNS.
pub fn name_of(app: &PathId) -> String {
    let name = app.reversed("-").replace('.', "-");
    cut(&name, LABEL_MAX).to_owned()
}

fn cut(name: &str, most: usize) -> &str {
    name.get(..most).unwrap_or(name).trim_end_matches('-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_are_cut() {
        let path: PathId = format!("/{}/c-d/a.b", "x".repeat(54)).parse().unwrap();
        let name = name_of(&path);
        assert_eq!(name, format!("a-b-c-d-{}", "x".repeat(54)));
        let path: PathId = format!("/y/{}/c-d/a.b", "x".repeat(54)).parse().unwrap();
        assert_eq!(name_of(&path), name, "what is left ends with no hyphen");
        assert_eq!(cut(&name, LABEL_MAX - 1).len(), 62);
    }
}
