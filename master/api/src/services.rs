//! Services whose ports all machines publish, and the routes to their tasks.
//!
//! Schedulers describe their services to the master, which numbers them and sends the routes to all agents. A task
//! belongs to a service if its discovery information says so: see [`SERVICE`].

mod terms;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use types::{AgentId, FrameworkId, Labels, Port};

use crate::agent::TaskOf;

pub use terms::{HeldRoutes, Scope, Scopes, Terms, scopes_digest};

/// Label in the discovery information of a task: the id of its service.
pub const SERVICE: &str = "tepui.service";
/// Label in the discovery information of a task without [`SERVICE`]: the id of its app, such as `/shop/worker`. The
/// task finds the services of that group by their short names.
pub const APP: &str = "tepui.app";
/// Label of a port in the discovery information of a task: the port of the service that it serves, such as 80.
pub const TARGET: &str = "tepui.port";
/// Label in the discovery information of a task: status codes of its check that mean that it is ready, separated by
/// commas.
pub const READY: &str = "tepui.ready";
/// Label of a task: maximum time to wait for its connections before it is ended, such as `30s`.
pub const DRAIN: &str = "tepui.drain";
/// Label of a port in the discovery information of a task, or of a task for all ports with a [`TARGET`]. `true`:
/// connections begin with a header of the PROXY protocol, which contains the address of the client.
pub const PROXY: &str = "tepui.proxy";

/// Returns whether connections to a port of a task begin with a header: see [`PROXY`]. `task`: labels of the task.
pub fn has_proxy_header(task: &Labels, port: &Port) -> bool {
    let value = port.labels.get(PROXY).or_else(|| task.get(PROXY));
    port.labels.get(TARGET).is_some() && value == Some("true")
}

/// A service, as its scheduler describes it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServiceInfo {
    /// Id of the service, unique for its framework: a path such as `/shop/web`.
    pub id: String,
    /// Names of the service within its group, such as `web`. Other groups use complete names, such as `web.shop.tepui`.
    #[serde(default)]
    pub names: Vec<String>,
    /// Ports of the service.
    pub ports: Vec<ServicePort>,
}

impl ServiceInfo {
    /// Returns whether the service has neither names nor ports. That stands for a removed one.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.ports.is_empty()
    }
}

/// A port of a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServicePort {
    /// Port that its tasks serve: see [`TARGET`].
    pub port: u16,
    /// Port on which all machines listen. `None`: clients only reach the port at the names of the service.
    pub published: Option<u16>,
    /// Where machines listen.
    #[serde(default)]
    pub listen_on: ListenOn,
    /// Protocol of the port.
    #[serde(default)]
    pub protocol: Protocol,
}

impl ServicePort {
    /// Returns the port on which all machines listen. `None`: there is none.
    pub fn on_machines(&self) -> Option<PortOfMachines> {
        let (number, protocol) = (self.published?, self.protocol);
        Some(PortOfMachines { number, protocol })
    }
}

/// Protocol of a port.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[expect(missing_docs, reason = "self-explanatory")]
pub enum Protocol {
    #[default]
    Tcp,
    Udp,
}

/// A port on which all machines listen, such as `8000` or `53/udp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PortOfMachines {
    /// Number of the port.
    pub number: u16,
    /// Protocol of the port.
    pub protocol: Protocol,
}

impl fmt::Display for PortOfMachines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.protocol {
            Protocol::Tcp => write!(f, "{}", self.number),
            Protocol::Udp => write!(f, "{}/udp", self.number),
        }
    }
}

/// The reason why a service cannot publish a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PortUser {
    /// A master listens on it.
    Master,
    /// An agent listens on it.
    Agent,
    /// Forwarders listen on it.
    Forwarder,
    /// A scheduler listens on it.
    Scheduler,
    /// A service of another framework publishes it.
    Service,
    /// A service of another role has published it recently.
    FormerService,
}

impl PortUser {
    /// Returns the reason and the next step for users, to follow the name of the port.
    pub fn refusal(self) -> String {
        let (why, or) = match self {
            PortUser::Master => ("belongs to the masters", ""),
            PortUser::Agent => ("belongs to an agent", ""),
            PortUser::Forwarder => ("belongs to the forwarders of the agents", ""),
            PortUser::Scheduler => {
                ("belongs to a scheduler", ", or start that scheduler with another --port")
            }
            PortUser::Service => ("is published by an app of another scheduler", ""),
            PortUser::FormerService => (
                "is kept for another role, which has published it recently",
                ", or try again in an hour",
            ),
        };
        format!("{why}: choose another port{or}")
    }
}

/// Ports that the services of a framework cannot begin to publish.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TakenPorts {
    /// Version of the list at this master.
    pub version: u64,
    /// The ports, each with the reason.
    pub ports: Vec<(PortOfMachines, PortUser)>,
}

impl TakenPorts {
    /// Creates a list.
    pub fn new(version: u64, ports: Vec<(PortOfMachines, PortUser)>) -> TakenPorts {
        TakenPorts { version, ports }
    }

    /// Returns why a port is taken. `None`: it is free.
    pub fn user_of(&self, port: PortOfMachines) -> Option<PortUser> {
        let found = self.ports.iter().find(|(taken, _)| *taken == port);
        found.map(|(_, user)| *user)
    }
}

/// Addresses of a machine on which it listens.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ListenOn {
    /// The address of the agent, and the loopback address.
    #[default]
    Machine,
    /// The loopback address: only programs on the same machine can connect.
    Loopback,
}

/// A service with the number that the master has given it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Service {
    /// Number of the service. It does not change.
    pub number: u16,
    /// Framework that runs the service.
    pub framework_id: FrameworkId,
    /// Id and ports.
    pub info: ServiceInfo,
}

/// A task that serves a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Backend {
    /// Number of the service.
    pub service: u16,
    /// The task.
    pub task: TaskOf,
    /// Address of the forwarder on its machine.
    pub forwarder: SocketAddr,
}

/// Former name of [`Backend`].
#[deprecated(note = "renamed to `Backend`")]
pub type Place = Backend;

/// Whether a machine listens on a published port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortReport {
    /// The published port.
    pub port: PortOfMachines,
    /// State of the port.
    pub state: PortState,
}

/// State of a published port on a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PortState {
    /// The machine listens.
    Open,
    /// Another agent on the same machine listens.
    Beside,
    /// The machine does not listen. The text says why, such as "used by java (process 812)".
    Closed(String),
}

/// A service and its ports, for operators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSummary {
    /// The service.
    pub service: Service,
    /// Its published ports.
    pub ports: Vec<PublishedSummary>,
}

/// A published port, for operators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedSummary {
    /// The published port.
    pub port: PortOfMachines,
    /// Id of the service that had published the port before, or `a daemon`. `None`: there is no conflict.
    pub taken_by: Option<String>,
    /// Kind of the conflict. `None`: there is none, or the master has an earlier version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_by: Option<PortUser>,
    /// State of the port on each machine, or on some of them: see `others`.
    pub machines: Vec<MachinePort>,
    /// Number of machines that are not listed in `machines`.
    #[serde(default)]
    pub others: OtherMachines,
}

/// Number of machines that are not listed for a published port, because there are too many.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherMachines {
    /// Number of machines that listen on the port.
    pub open: u32,
    /// Number of machines that do not listen on the port.
    pub closed: u32,
    /// Number of machines whose agent has not reported the state of the port yet, or does not support published ports.
    pub unknown: u32,
}

/// A published port on a machine, for operators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachinePort {
    /// The agent of the machine.
    pub agent_id: AgentId,
    /// Hostname of the machine.
    pub hostname: String,
    /// State of the port. `None`: the agent has not reported it yet, or cannot publish ports.
    pub state: Option<PortState>,
}

/// Services, and the tasks that serve them. Master and agents have the same routes, and compare them by their digest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routes {
    services: BTreeMap<u16, Service>,
    backends: BTreeSet<Backend>,
    /// Sum of the digests of all entries, which does not depend on their order.
    digest: u64,
}

/// Differences between two versions of the routes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// Services that are new or have changed. Without names and ports: removed ones.
    pub services: Vec<Service>,
    /// New tasks.
    pub added: Vec<Backend>,
    /// Tasks that have ended.
    pub removed: Vec<Backend>,
}

impl Routes {
    /// Creates routes with these entries.
    pub fn new(
        services: impl IntoIterator<Item = Service>,
        backends: impl IntoIterator<Item = Backend>,
    ) -> Routes {
        let mut routes = Routes::default();
        routes.apply(Changes {
            services: services.into_iter().collect(),
            added: backends.into_iter().collect(),
            removed: Vec::new(),
        });
        routes
    }

    /// Returns the services, by number.
    pub fn services(&self) -> &BTreeMap<u16, Service> {
        &self.services
    }

    /// Returns the tasks of all services.
    pub fn backends(&self) -> &BTreeSet<Backend> {
        &self.backends
    }

    /// Former name of [`backends`](Self::backends).
    #[deprecated(note = "renamed to `backends`")]
    pub fn places(&self) -> &BTreeSet<Backend> {
        &self.backends
    }

    /// Returns a number that differs if the routes differ.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Applies changes. Entries that are already known, or already removed, have no effect.
    pub fn apply(&mut self, changes: Changes) {
        for backend in changes.removed {
            if self.backends.remove(&backend) {
                self.digest = self.digest.wrapping_sub(digest(&backend));
            }
        }
        for backend in changes.added {
            let added = digest(&backend);
            if self.backends.insert(backend) {
                self.digest = self.digest.wrapping_add(added);
            }
        }
        for service in changes.services {
            if let Some(former) = self.services.remove(&service.number) {
                self.digest = self.digest.wrapping_sub(digest(&former));
            }
            if !service.info.is_empty() {
                self.digest = self.digest.wrapping_add(digest(&service));
                self.services.insert(service.number, service);
            }
        }
    }

    /// Returns the changes that lead from these routes to `next`.
    pub fn changes_to(&self, next: &Routes) -> Changes {
        let is_new = |service: &&Service| self.services.get(&service.number) != Some(service);
        let is_gone = |service: &&Service| !next.services.contains_key(&service.number);
        let changed = next.services.values().filter(is_new).cloned();
        let removed = self.services.values().filter(is_gone).cloned();
        let removed = removed.map(|mut service| {
            service.info.names.clear();
            service.info.ports.clear();
            service
        });
        Changes {
            services: changed.chain(removed).collect(),
            added: next.backends.difference(&self.backends).cloned().collect(),
            removed: self.backends.difference(&next.backends).cloned().collect(),
        }
    }
}

impl Changes {
    /// Returns whether nothing has changed.
    pub fn is_empty(&self) -> bool {
        self.services.is_empty() && self.added.is_empty() && self.removed.is_empty()
    }
}

/// Returns a digest that all versions and machines compute in the same way.
fn digest(entry: &impl Serialize) -> u64 {
    let text = serde_json::to_vec(entry).expect("plain data encodes into memory");
    let digest = Sha256::digest(text);
    let first = digest.iter().take(8);
    first.fold(0, |number, byte| number << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use types::TaskId;

    use super::*;

    pub(super) fn service(number: u16, published: u16) -> Service {
        Service {
            number,
            framework_id: FrameworkId::new("f").unwrap(),
            info: ServiceInfo {
                id: format!("/{number}"),
                names: vec![number.to_string()],
                ports: vec![ServicePort {
                    port: 80,
                    published: Some(published),
                    listen_on: ListenOn::Machine,
                    protocol: Protocol::Tcp,
                }],
            },
        }
    }

    pub(super) fn backend(service: u16, task: u8) -> Backend {
        let framework_id = FrameworkId::new("f").unwrap();
        Backend {
            service,
            task: TaskOf::new(&framework_id, &TaskId::new(format!("t{task}")).unwrap()),
            forwarder: ([10, 0, 0, task], 5052).into(),
        }
    }

    #[test]
    fn changes_lead_to_the_same_routes() {
        let one = Routes::new([service(1, 8000), service(2, 8001)], [backend(1, 1), backend(2, 2)]);
        let other =
            Routes::new([service(3, 8000), service(2, 9000)], [backend(2, 2), backend(2, 3)]);
        for (from, to) in [(&one, &other), (&other, &one), (&Routes::default(), &one)] {
            let changes = from.changes_to(to);
            let mut changed = from.clone();
            changed.apply(changes.clone());
            assert_eq!(&changed, to);
            changed.apply(changes);
            assert_eq!(&changed, to, "changes can be repeated");
            assert!(changed.changes_to(to).is_empty());
            assert_ne!(from.digest(), to.digest());
        }
        let reversed =
            Routes::new([service(2, 8001), service(1, 8000)], [backend(2, 2), backend(1, 1)]);
        assert_eq!(reversed.digest(), one.digest());
    }
}
