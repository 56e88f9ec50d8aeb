//! Services with published ports: their numbers, and which of them has which port. Pure.

use std::collections::BTreeSet;

use api::services::{PortOfMachines, PortUser, Protocol, Scope, Service, ServiceInfo, ServicePort};
use serde::{Deserialize, Serialize};
use small_code::{Collect as _, SortedMap, SortedSet};
use types::{FrameworkId, Role};

/// Maximum number of services: each has an address whose last two bytes are its number.
const SERVICES_MAX: usize = 60_000;
/// Maximum number of ports of a service.
const PORTS_MAX: usize = 1_000;
/// Maximum length of the id of a service in bytes.
const ID_BYTES_MAX: usize = 1_000;
/// Maximum length of all names of a service in bytes.
const NAMES_BYTES_MAX: usize = 4_000;
/// Time in milliseconds for which a role keeps a port that it no longer publishes. Meanwhile it can restore its app,
/// and its clients do not reach another team.
const KEEP_MS: u64 = 60 * 60 * 1_000;

/// Time in milliseconds for which a claimed port waits for its service.
const CLAIM_MS: u64 = 2 * 60 * 1_000;

/// A service, and the ports that it did not get. A removed service has a record without names and ports while it keeps
/// ports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServiceRecord {
    pub(crate) service: Service,
    /// Published ports that a daemon or another service had when the framework last described the service.
    #[serde(default)]
    pub(crate) refused: SortedSet<PortOfMachines>,
    #[serde(default)]
    pub(crate) scope: Scope,
    /// Ports that the service no longer publishes, and until when its role keeps them, in milliseconds since 1970.
    #[serde(default)]
    kept: Vec<(PortOfMachines, u64)>,
}

/// A port that is in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PortClaim {
    pub(crate) port: PortOfMachines,
    pub(crate) user: PortUser,
    /// Framework and role of the service. `None`: a daemon has the port.
    owner: Option<(FrameworkId, Role)>,
}

impl PortClaim {
    /// Returns whether the claim prevents a framework from publishing the port. Frameworks resolve conflicts among
    /// their own services themselves.
    pub(crate) fn excludes(&self, framework_id: &FrameworkId, role: &Role) -> bool {
        self.owner.as_ref().is_none_or(|(owner, its_role)| {
            owner != framework_id && (self.user == PortUser::Service || its_role != role)
        })
    }
}

/// The reason why services cannot be changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ServicesError {
    /// All numbers are in use.
    #[error("the cluster has {SERVICES_MAX} services, which is the maximum: remove some")]
    Full,
    /// The description of a service is too large.
    #[error("the service {0} has too many ports or names, or its id is too long")]
    TooLarge(String),
}

/// Differences between two sets of services, to store them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServiceChanges {
    pub(crate) changed: Vec<ServiceRecord>,
    /// Numbers of removed services.
    pub(crate) removed: Vec<u16>,
}

/// All services with published ports, by number.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Services {
    records: SortedMap<u16, ServiceRecord>,
    /// Number that was assigned last. Numbers of removed services are used again as late as possible.
    last: u16,
    /// TCP ports of the cluster's daemons.
    daemons: SortedMap<u16, PortUser>,
    /// Ports that frameworks have claimed and do not publish yet, and until when, in milliseconds since 1970.
    claimed: SortedMap<PortOfMachines, (FrameworkId, Role, u64)>,
    /// Time of the last [`advance`](Services::advance), in milliseconds since 1970.
    now_ms: u64,
}

impl Services {
    /// Creates the services from stored records.
    pub(crate) fn restored(records: impl IntoIterator<Item = ServiceRecord>) -> Services {
        let records = records.into_iter();
        let records = records.map(|it| (it.service.number, it)).collect::<SortedMap<_, _>>();
        let last = records.keys().next_back().copied().unwrap_or_default();
        Services { records, last, ..Services::default() }
    }

    /// Returns whether there are neither services nor kept ports.
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the services, by number.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &ServiceRecord> {
        let records = self.records.values();
        records.filter(|record| !record.service.info.is_empty())
    }

    /// Returns the number of a service, also of a removed one that keeps ports.
    pub(crate) fn number(&self, framework_id: &FrameworkId, id: &str) -> Option<u16> {
        let mut all = self.records.values().map(|record| &record.service);
        let found = all.find(|it| it.framework_id == *framework_id && it.info.id == id);
        found.map(|service| service.number)
    }

    /// Gives new services numbers above this one, which agents still use for a service without a record.
    pub(crate) fn skip_number(&mut self, number: u16) {
        self.last = self.last.max(number);
    }

    /// Returns the frameworks that have services or keep ports.
    pub(crate) fn frameworks(&self) -> SortedSet<&FrameworkId> {
        let records = self.records.values();
        records.map(|it| &it.service.framework_id).collect::<SortedSet<_>>()
    }

    /// Returns the service that has a published port.
    pub(crate) fn holder(&self, port: PortOfMachines) -> Option<&Service> {
        let has = |record: &&ServiceRecord| record.has(port);
        self.iter().find(has).map(|record| &record.service)
    }

    /// Returns why a service cannot begin to publish a port, with the other service if there is one. `None`: the port
    /// is free.
    pub(crate) fn obstacle(
        &self,
        port: PortOfMachines,
        of: &ServiceRecord,
    ) -> Option<(PortUser, Option<&Service>)> {
        if let Some(daemon) = self.daemon(port) {
            return Some((daemon, None));
        }
        if let Some(holder) = self.holder(port) {
            return Some((PortUser::Service, Some(holder)));
        }
        if self.claimed.get(&port).is_some_and(|(owner, ..)| *owner != of.service.framework_id) {
            return Some((PortUser::Service, None));
        }
        let keeper = self.records.values().find(|other| {
            other.kept.iter().any(|(kept, _)| *kept == port)
                && other.scope.role != of.scope.role
                && other.service.framework_id != of.service.framework_id
        })?;
        Some((PortUser::FormerService, Some(&keeper.service)))
    }

    fn daemon(&self, port: PortOfMachines) -> Option<PortUser> {
        let user = self.daemons.get(&port.number).copied();
        user.filter(|_| port.protocol == Protocol::Tcp)
    }

    /// Returns all ports that are in use, those of daemons first.
    pub(crate) fn claims(&self) -> Vec<PortClaim> {
        let mut claims = Vec::new();
        for (&number, &user) in &self.daemons {
            let (protocol, owner) = (Protocol::Tcp, None);
            let port = PortOfMachines { number, protocol };
            claims.push(PortClaim { port, user, owner });
        }
        for record in self.records.values() {
            let held = record.ports().map(|port| (port, PortUser::Service));
            let kept = record.kept.iter();
            let kept = kept.map(|(port, _)| (*port, PortUser::FormerService));
            let (id, role) = (&record.service.framework_id, &record.scope.role);
            claims.extend(held.chain(kept).map(|(port, user)| PortClaim {
                port,
                user,
                owner: Some((id.clone(), role.clone())),
            }));
        }
        claims.extend(self.claimed.iter().map(|(port, (id, role, _))| PortClaim {
            port: *port,
            user: PortUser::Service,
            owner: Some((id.clone(), role.clone())),
        }));
        claims
    }

    /// Keeps ports for a framework until it publishes them. No [claim](PortClaim::excludes) may exclude it from them.
    pub(crate) fn claim(&mut self, (id, role): (&FrameworkId, &Role), ports: &[PortOfMachines]) {
        let held = self.iter().flat_map(ServiceRecord::ports).collect::<SortedSet<_>>();
        for port in ports.iter().filter(|port| !held.contains(port)) {
            self.claimed.insert(*port, (id.clone(), role.clone(), self.now_ms + CLAIM_MS));
        }
    }

    /// Returns the ports that both a service and a daemon have.
    pub(crate) fn contested(&self) -> BTreeSet<u16> {
        let ports = self.iter().flat_map(ServiceRecord::ports);
        let ports = ports.filter(|port| self.daemon(*port).is_some());
        ports.map(|port| port.number).collect_set()
    }

    /// Sets the time and the ports of daemons, and frees ports that were kept for long enough. Returns the differences.
    pub(crate) fn advance(
        &mut self,
        now_ms: u64,
        daemons: SortedMap<u16, PortUser>,
    ) -> ServiceChanges {
        let is_over = |it: &ServiceRecord| it.kept.iter().any(|(_, until)| *until <= now_ms);
        let has_changed = daemons != self.daemons || self.records.values().any(is_over);
        (self.now_ms, self.daemons) = (now_ms, daemons);
        self.claimed.retain(|_, (.., until_ms)| *until_ms > now_ms);
        if has_changed { self.replace(self.clone()) } else { ServiceChanges::default() }
    }

    /// Changes the services of a framework. A service without names and ports is removed, and with `complete` also
    /// those that are not in the list. Returns the differences.
    ///
    /// # Errors
    /// A service is too large, or there are too many.
    pub(crate) fn set(
        &mut self,
        (framework_id, role): (&FrameworkId, &Role),
        services: Vec<ServiceInfo>,
        complete: bool,
    ) -> Result<ServiceChanges, ServicesError> {
        let mut next = self.clone();
        let listed = services.iter().map(|it| it.id.as_str()).collect::<SortedSet<_>>();
        let is_dropped = |it: &&Service| {
            complete && it.framework_id == *framework_id && !listed.contains(it.info.id.as_str())
        };
        let dropped = self.iter().map(|it| &it.service).filter(is_dropped);
        let removal = |service: &Service| ServiceInfo {
            id: service.info.id.clone(),
            names: Vec::new(),
            ports: Vec::new(),
        };
        let removals: Vec<ServiceInfo> = dropped.map(removal).collect();
        for info in removals.into_iter().chain(services) {
            next.set_one(framework_id, role, info)?;
        }
        next.retry_ports(framework_id);
        Ok(self.replace(next))
    }

    /// Removes the services of a framework that has ended. Their ports are free at once.
    pub(crate) fn remove_framework(&mut self, framework_id: &FrameworkId) -> ServiceChanges {
        let mut next = self.clone();
        let records = &mut next.records;
        records.retain(|_, record| record.service.framework_id != *framework_id);
        next.claimed.retain(|_, (owner, ..)| owner != framework_id);
        self.replace(next)
    }

    /// Continues with `next`, after freeing its ports. Returns the differences.
    fn replace(&mut self, mut next: Services) -> ServiceChanges {
        let now_ms = next.now_ms;
        for record in next.records.values_mut() {
            record.kept.retain(|(_, until_ms)| *until_ms > now_ms);
        }
        let held = next.iter().flat_map(ServiceRecord::ports).collect::<SortedSet<_>>();
        next.claimed.retain(|port, _| !held.contains(port));
        next.records.retain(|_, record| {
            record.kept.retain(|(port, _)| !held.contains(port));
            !record.service.info.is_empty() || !record.kept.is_empty()
        });
        let changes = self.changes_to(&next);
        *self = next;
        changes
    }

    fn set_one(
        &mut self,
        id: &FrameworkId,
        role: &Role,
        info: ServiceInfo,
    ) -> Result<(), ServicesError> {
        let names: usize = info.names.iter().map(String::len).sum();
        let is_large = info.ports.len() > PORTS_MAX || names > NAMES_BYTES_MAX;
        if is_large || info.id.len() > ID_BYTES_MAX {
            let name = info.id.chars().take(50).collect();
            return Err(ServicesError::TooLarge(name));
        }
        let former = self.number(id, &info.id);
        let former = former.and_then(|number| self.records.remove(&number));
        let number = match &former {
            Some(former) => former.service.number,
            None if info.is_empty() => return Ok(()),
            None => self.free_number()?,
        };
        let existing = former.as_ref().filter(|it| !it.service.info.is_empty());
        let is_private = existing.is_none_or(|it| it.scope.is_private);
        let had = former.iter().flat_map(ServiceRecord::ports).collect::<SortedSet<_>>();
        let published = info.ports.iter().filter_map(ServicePort::on_machines);
        let wanted = published.collect::<SortedSet<_>>();
        let given_up = had.difference(&wanted);
        let mut kept: Vec<_> = given_up.map(|port| (*port, self.now_ms + KEEP_MS)).collect();
        kept.extend(former.into_iter().flat_map(|it| it.kept));
        kept.truncate(PORTS_MAX);
        let mut record = ServiceRecord {
            refused: SortedSet::new(),
            scope: Scope::new(role.clone(), is_private),
            kept,
            service: Service { number, framework_id: id.clone(), info },
        };
        let new = wanted.difference(&had).copied();
        record.refused =
            new.filter(|port| self.obstacle(*port, &record).is_some()).collect::<SortedSet<_>>();
        self.records.insert(number, record);
        Ok(())
    }

    fn free_number(&mut self) -> Result<u16, ServicesError> {
        if self.records.len() >= SERVICES_MAX {
            self.records.retain(|_, it| !it.service.info.is_empty());
        }
        if self.records.len() >= SERVICES_MAX {
            return Err(ServicesError::Full);
        }
        loop {
            self.last = match self.last as usize {
                SERVICES_MAX.. => 1,
                last => last as u16 + 1,
            };
            if !self.records.contains_key(&self.last) {
                return Ok(self.last);
            }
        }
    }

    /// Gives the services of a framework the ports that a later one in the same list has given up.
    fn retry_ports(&mut self, framework_id: &FrameworkId) {
        let refused = |record: &ServiceRecord| {
            let number = record.service.number;
            record.refused.iter().map(move |port| (number, *port)).collect::<Vec<_>>()
        };
        let own = self.iter().filter(|record| record.service.framework_id == *framework_id);
        let refused: Vec<(u16, PortOfMachines)> = own.flat_map(refused).collect();
        for (number, port) in refused {
            let record = self.records.get(&number);
            if record.is_some_and(|it| self.obstacle(port, it).is_none())
                && let Some(record) = self.records.get_mut(&number)
            {
                record.refused.remove(&port);
            }
        }
    }

    fn changes_to(&self, next: &Services) -> ServiceChanges {
        let is_new =
            |record: &&ServiceRecord| self.records.get(&record.service.number) != Some(*record);
        let removed = self.records.keys().filter(|number| !next.records.contains_key(number));
        ServiceChanges {
            changed: next.records.values().filter(is_new).cloned().collect(),
            removed: removed.copied().collect(),
        }
    }
}

impl ServiceRecord {
    /// Returns the published ports that the service has.
    fn ports(&self) -> impl Iterator<Item = PortOfMachines> {
        let ports = self.service.info.ports.iter();
        let ports = ports.filter_map(ServicePort::on_machines);
        ports.filter(|port| !self.refused.contains(port))
    }

    /// Returns whether the service has this published port.
    fn has(&self, port: PortOfMachines) -> bool {
        self.ports().any(|own| own == port)
    }

    /// Returns the service for agents: without the published ports that it did not get.
    pub(crate) fn routed(&self) -> Service {
        let mut service = self.service.clone();
        for port in &mut service.info.ports {
            if let Some(refused) = port.on_machines()
                && self.refused.contains(&refused)
            {
                port.published = None;
            }
        }
        service
    }
}

impl ServiceChanges {
    /// Returns whether nothing has changed.
    pub(crate) fn is_empty(&self) -> bool {
        self.changed.is_empty() && self.removed.is_empty()
    }
}

#[cfg(test)]
mod tests {

    use api::services::ListenOn;
    use proptest::prelude::*;

    use super::*;

    fn framework(name: &str) -> FrameworkId {
        FrameworkId::new(name).unwrap()
    }

    /// Returns a role with the name of a framework.
    fn role(framework_id: &FrameworkId) -> Role {
        Role::new(framework_id.as_str()).unwrap()
    }

    fn info(id: &str, published: &[u16]) -> ServiceInfo {
        let port = |published: &u16| ServicePort {
            port: 80,
            published: Some(*published),
            listen_on: ListenOn::Machine,
            protocol: Protocol::Tcp,
        };
        ServiceInfo {
            id: id.to_owned(),
            names: Vec::new(),
            ports: published.iter().map(port).collect(),
        }
    }

    fn tcp(number: u16) -> PortOfMachines {
        let protocol = Protocol::Tcp;
        PortOfMachines { number, protocol }
    }

    #[test]
    fn service_keeps_its_number_while_it_exists() {
        let (mut services, one) = (Services::default(), framework("one"));
        let changes =
            services.set((&one, &role(&one)), vec![info("/a", &[1]), info("/b", &[2])], true);
        assert_eq!(changes.unwrap().changed.len(), 2);
        let number = |services: &Services, id| services.number(&one, id);
        services.set((&one, &role(&one)), vec![info("/a", &[3])], false).unwrap();
        assert_eq!(number(&services, "/a"), Some(1));
        let changes =
            services.set((&one, &role(&one)), vec![info("/b", &[2]), info("/c", &[4])], true);
        assert!(changes.unwrap().changed[0].service.info.is_empty());
        assert_eq!([number(&services, "/b"), number(&services, "/c")], [Some(2), Some(3)]);
        let restored = Services::restored(services.records.values().cloned());
        assert_eq!(restored, services);
        assert_eq!(services.advance(KEEP_MS, SortedMap::new()).removed, [1]);
    }

    #[test]
    fn role_keeps_a_port_for_a_while_after_its_last_use() {
        let (shop, data) = (framework("shop"), framework("data"));
        let holder = |services: &Services| services.holder(tcp(8000)).map(|it| it.info.id.clone());
        for changed in [vec![], vec![info("/web", &[8001])]] {
            let mut services = Services::default();
            let web = vec![info("/web", &[8000])];
            services.set((&shop, &role(&shop)), web, true).unwrap();
            let dash = vec![info("/dash", &[8000])];
            services.set((&data, &role(&data)), dash, true).unwrap();
            services.set((&shop, &role(&shop)), changed, true).unwrap();
            let mut services = Services::restored(services.records.into_values());
            services.advance(KEEP_MS - 1, SortedMap::new());
            assert_eq!(holder(&services), None);
            let mut same_role = services.clone();
            let (other, new) = (framework("other"), vec![info("/new", &[8000])]);
            same_role.set((&other, &role(&shop)), new, true).unwrap();
            assert_eq!(holder(&same_role).as_deref(), Some("/new"));
            services.advance(KEEP_MS, SortedMap::new());
            assert_eq!(holder(&services), None, "a refused service does not wait for the port");
            services.set((&data, &role(&data)), vec![info("/dash", &[8000])], true).unwrap();
            assert_eq!(holder(&services).as_deref(), Some("/dash"));
        }
    }

    #[test]
    fn port_of_a_daemon_stays_only_with_a_service_that_had_it_before() {
        let (mut services, one) = (Services::default(), framework("one"));
        let owner = (&one, &Role::any());
        services.set(owner, vec![info("/a", &[8080])], true).unwrap();
        let daemons = [(5050, PortUser::Master), (8080, PortUser::Scheduler)];
        services.advance(0, daemons.into());
        let mut datagrams = info("/b", &[5050]);
        datagrams.ports[0].protocol = Protocol::Udp;
        let all = vec![info("/a", &[8080, 5050]), datagrams];
        services.set(owner, all, true).unwrap();
        let refused: Vec<_> = services.iter().flat_map(|it| &it.refused).collect();
        assert_eq!(refused, [&tcp(5050)]);
        assert_eq!(services.contested(), BTreeSet::from([8080]));
    }

    #[test]
    fn service_of_an_earlier_version_is_shared_until_it_is_removed() {
        let shop = framework("shop");
        let service = Service { number: 1, framework_id: shop.clone(), info: info("/db", &[8000]) };
        let stored = serde_json::json!({"service": service, "refused": []});
        let mut services = Services::restored([serde_json::from_value(stored).unwrap()]);
        let mut set = |list| {
            services.set((&shop, &role(&shop)), list, true).unwrap();
            services.iter().next().map(|it| it.scope.clone())
        };
        let db = || vec![info("/db", &[8000])];
        assert_eq!(set(db()), Some(Scope::new(role(&shop), false)));
        assert_eq!(set(Vec::new()), None);
        assert_eq!(set(db()), Some(Scope::new(role(&shop), true)));
    }

    #[test]
    fn published_port_stays_with_its_first_service() {
        let (mut services, one, two) = (Services::default(), framework("one"), framework("two"));
        services.set((&one, &role(&one)), vec![info("/a", &[8000])], true).unwrap();
        services.set((&two, &role(&two)), vec![info("/b", &[8000, 9000])], true).unwrap();
        let holder =
            |services: &Services, port| services.holder(tcp(port)).map(|it| it.info.id.clone());
        assert_eq!(holder(&services, 8000).as_deref(), Some("/a"));
        let routed = |services: &Services| {
            let routed = services.iter().map(ServiceRecord::routed);
            let published = |service: Service| {
                let ports = service.info.ports.iter();
                ports.filter(|port| port.published.is_some()).count()
            };
            routed.map(published).collect::<Vec<_>>()
        };
        assert_eq!(routed(&services), [1, 1]);
        let mut datagrams = info("/c", &[8000]);
        datagrams.ports[0].protocol = Protocol::Udp;
        services.set((&two, &role(&two)), vec![datagrams], false).unwrap();
        assert_eq!(routed(&services), [1, 1, 1], "another protocol has its own ports");
        services.remove_framework(&one);
        assert_eq!(holder(&services, 8000), None);
    }

    #[test]
    fn claimed_port_waits_for_its_framework_for_a_while() {
        let (mut services, one, two) = (Services::default(), framework("one"), framework("two"));
        services.claim((&one, &role(&one)), &[tcp(1), tcp(2)]);
        let gets = |services: &mut Services, id: &FrameworkId, port| {
            services.set((id, &role(id)), vec![info("/a", &[port])], true).unwrap();
            services.holder(tcp(port)).is_some_and(|it| it.framework_id == *id)
        };
        assert!(!gets(&mut services, &two, 1) && gets(&mut services, &one, 1));
        assert!(!gets(&mut services, &two, 2));
        services.advance(CLAIM_MS, SortedMap::new());
        assert!(gets(&mut services, &two, 2));
    }

    proptest! {
        #[test]
        fn no_port_has_two_services_or_is_both_kept_and_published(
            steps in prop::collection::vec((0..3_u8, 0..4_u8, prop::collection::btree_set(1..6_u16, 0..4), any::<bool>()), 1..20),
        ) {
            let mut services = Services::default();
            let mut stored = SortedMap::new();
            for (framework_id, id, ports, complete) in steps {
                let ports: Vec<u16> = ports.into_iter().collect();
                let info = info(&id.to_string(), &ports);
                let framework_id = framework(&framework_id.to_string());
                let changes = services.set((&framework_id, &role(&framework_id)), vec![info], complete).unwrap();
                for number in changes.removed {
                    prop_assert!(stored.remove(&number).is_some());
                }
                stored.extend(changes.changed.into_iter().map(|it| (it.service.number, it)));
                prop_assert_eq!(&stored, &services.records);
                for port in 1..6 {
                    let wants = |it: &&ServiceRecord| {
                        it.service.framework_id == framework_id
                            && it.service.info.ports.iter().any(|it| it.published == Some(port))
                    };
                    let holders = services.iter().filter(|it| it.has(tcp(port))).count();
                    let wanted = services.iter().filter(wants).count();
                    let keeps = |it: &ServiceRecord| it.kept.iter().any(|(it, _)| *it == tcp(port));
                    let is_kept = services.records.values().any(keeps);
                    prop_assert!(holders <= usize::from(!is_kept));
                    prop_assert!(wanted == 0 || is_kept || holders == 1, "a free port is refused");
                }
            }
        }
    }
}
