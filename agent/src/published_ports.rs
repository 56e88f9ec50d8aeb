//! Ports that the forwarder of this machine opens for services and containers, and the tasks that serve services. Pure.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use api::agent::TaskOf;
use api::programs;
use api::services::{
    self, DRAIN, ListenOn, PortOfMachines, PortReport, PortState, READY, Routes, SERVICE, Service,
    ServicePort, TARGET, has_proxy_header,
};
pub(crate) use forwarder::PortState as PortOfMachine;
use forwarder::{Backend, Destination, Instance, Listening, Program, Published};
use mesos_api::convert::{checked_status_code, checks_of};
use networks::{Network, Protocol, PublishedPort, ServiceRange, SocketServer};
use small_code::{Collect as _, SortIndirect as _, SortedSet};
use types::{Readiness, Task, TaskState, parse_duration};

/// Maximum time to wait for the connections of a task before it is ended, unless the task sets another one.
const DRAIN_DEFAULT: Duration = Duration::from_secs(10);

const PROTOCOLS: [forwarder::Protocol; 2] = [forwarder::Protocol::Tcp, forwarder::Protocol::Udp];

/// Addresses that stand for all addresses of a machine.
const ALL_ADDRESSES: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::UNSPECIFIED), IpAddr::V6(Ipv6Addr::UNSPECIFIED)];

/// Returns the id of a task for forwarders.
pub(crate) fn instance_of(of: &TaskOf) -> Arc<str> {
    format!("{}/{}", of.framework_id, of.task_id).into()
}

/// Returns the published ports of services. `ip`: address of the agent.
pub(crate) fn published(routes: &Routes, ip: IpAddr) -> Vec<Published> {
    let loopback = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let port = |number: u16, port: &ServicePort| {
        let ips = match port.listen_on {
            ListenOn::Machine if ip.is_unspecified() => SortedSet::from(ALL_ADDRESSES),
            ListenOn::Machine => loopback.into_iter().chain([ip]).collect::<SortedSet<_>>(),
            ListenOn::Loopback => SortedSet::from(loopback),
        };
        Some(Published {
            port: port.published?,
            protocol: protocol_of(port),
            ips: ips.into_iter().collect(),
            to: Destination::Service { number, port: port.port },
            within: None,
        })
    };
    let services = routes.services().values();
    let ports = services.flat_map(|service| {
        let ports = service.info.ports.iter();
        ports.filter_map(|it| port(service.number, it))
    });
    ports.collect()
}

fn protocol_of(port: &ServicePort) -> forwarder::Protocol {
    match port.protocol {
        services::Protocol::Tcp => forwarder::Protocol::Tcp,
        services::Protocol::Udp => forwarder::Protocol::Udp,
    }
}

/// Returns the listed ports of services at their addresses, on which only programs of this machine connect. `within`:
/// the container whose network has the addresses.
pub(crate) fn at_names<'a>(
    services: impl IntoIterator<Item = &'a Service>,
    range: ServiceRange,
    within: Option<&SocketServer>,
) -> Vec<Published> {
    let of_service = |service: &Service| {
        let ip = IpAddr::from(range.address(service.number));
        let number = service.number;
        let port = |port: &ServicePort| Published {
            port: port.port,
            protocol: protocol_of(port),
            ips: vec![ip],
            to: Destination::Name { number, port: port.port },
            within: within.cloned(),
        };
        let ports = service.info.ports.iter();
        ports.map(port).collect::<Vec<_>>()
    };
    let mut ports: Vec<Published> = services.into_iter().flat_map(of_service).collect();
    ports.sort_indirect();
    ports.dedup(); // several published ports can lead to the same port of a service
    ports
}

/// Returns the ports at which connections and datagrams to all services arrive. `within`: as for [`at_names`].
pub(crate) fn at_entry(range: ServiceRange, within: Option<&SocketServer>) -> [Published; 2] {
    PROTOCOLS.map(|protocol| Published {
        port: range.entry().port(),
        protocol,
        ips: vec![IpAddr::from(*range.entry().ip())],
        to: Destination::AnyService,
        within: within.cloned(),
    })
}

/// Returns whether the program in a container needs a port itself, which a socket of the forwarder in its network would
/// keep it from binding. `own`: the service of the container.
pub(crate) fn is_needed_inside(port: &Published, own: Option<&Service>, network: &Network) -> bool {
    let wanted = (Protocol::from(port.protocol), port.port);
    let mut listed = own.into_iter().flat_map(|service| &service.info.ports);
    network.ports.iter().any(|it| (it.protocol, it.container_port) == wanted)
        || listed.any(|it| (protocol_of(it), it.port) == (port.protocol, port.port))
}

/// Returns the published ports of a container that the forwarder has to open. Those of a container on the bridge work
/// with firewall rules for IPv4, and need the forwarder only for clients with IPv6.
pub(crate) fn published_by(network: &Network) -> Vec<Published> {
    let ips = |port: &PublishedPort| match (port.host_ip, &network.sockets) {
        (Some(ip), Some(_)) => vec![ip.into()],
        (Some(_), None) => Vec::new(),
        (None, Some(_)) => ALL_ADDRESSES.to_vec(),
        (None, None) => vec![Ipv6Addr::UNSPECIFIED.into()],
    };
    let address = match &network.plugins {
        Some(_) => None, // plugins publish the ports
        None => network.inner_address(),
    };
    let port = |port: &PublishedPort| {
        let to = Program {
            addresses: vec![SocketAddr::new(address?, port.container_port)],
            network: network.sockets.clone(),
            clients: network.socket_server().cloned(),
            own: own_address(network),
            proxy: false,
        };
        Some(Published {
            port: port.host_port,
            protocol: match port.protocol {
                Protocol::Tcp => forwarder::Protocol::Tcp,
                Protocol::Udp => forwarder::Protocol::Udp,
            },
            ips: ips(port),
            to: Destination::Program(to),
            within: None,
        })
    };
    let ports = network.ports.iter().filter_map(port);
    ports.filter(|port| !port.ips.is_empty()).collect()
}

/// Returns whether the forwarder has opened the ports of a container. `None`: it has not tried all of them yet.
///
/// # Errors
/// A port cannot be opened. The text contains the reason.
pub(crate) fn opened(ports: &[Published], states: &[PortOfMachine]) -> Option<Result<(), String>> {
    for port in ports {
        let state = states.iter().find(|state| state.published == *port)?;
        let number = port.port;
        let why = match &state.listening {
            Listening::Here => continue,
            Listening::Beside => "another agent on this machine uses it".to_owned(),
            Listening::Occupied { program } => match program {
                Some((name, pid)) => format!("it is used by {name} (process {pid})"),
                None => "it is used by another program".to_owned(),
            },
            Listening::Refused(why) => why.clone(),
        };
        return Some(Err(format!(
            "could not publish port {number} of this machine: {why}. Publish another port"
        )));
    }
    Some(Ok(()))
}

/// Returns a task that serves a service, for the forwarder.
pub(crate) fn backend(backend: &api::services::Backend) -> Backend {
    Backend {
        service: backend.service,
        instance: instance_of(&backend.task),
        forwarder: backend.forwarder,
    }
}

/// Returns the state of the published port of a service, for the master. `None`: the port belongs to a container.
pub(crate) fn report(state: &PortOfMachine) -> Option<PortReport> {
    let Destination::Service { .. } = state.published.to else {
        return None;
    };
    let port = PortOfMachines {
        number: state.published.port,
        protocol: match state.published.protocol {
            forwarder::Protocol::Tcp => services::Protocol::Tcp,
            forwarder::Protocol::Udp => services::Protocol::Udp,
        },
    };
    Some(PortReport {
        port,
        state: match &state.listening {
            Listening::Here => PortState::Open,
            Listening::Beside => PortState::Beside,
            Listening::Occupied { program: Some((name, pid)) } => {
                PortState::Closed(format!("used by {name} (process {pid})"))
            }
            Listening::Occupied { program: None } => {
                PortState::Closed("used by a program of another user".to_owned())
            }
            Listening::Refused(why) => PortState::Closed(why.clone()),
        },
    })
}

/// Tasks that have passed their readiness check, which counts only once.
#[derive(Debug, Default)]
pub(crate) struct ReadyTasks(SortedSet<TaskOf>);

impl ReadyTasks {
    /// Returns the tasks of this machine that serve services, with the networks of their containers. `ip`: address of
    /// the agent.
    pub(crate) fn instances<'a>(
        &mut self,
        tasks: impl IntoIterator<Item = (&'a Task, Option<&'a Network>)>,
        ip: IpAddr,
    ) -> Vec<Instance> {
        let mut known = std::mem::take(&mut self.0);
        let mut instances = Vec::new();
        for (task, network) in tasks {
            if task.state.is_terminal() || !serves(task) {
                continue;
            }
            let of = TaskOf::from(task);
            let was_ready = known.remove(&of) || has_passed(task);
            if was_ready {
                self.0.insert(of.clone());
            }
            let readiness = Readiness {
                is_checked: checks_of(&task.opaque).health.is_some(),
                healthy: task.statuses.last().and_then(|status| status.healthy),
                awaits_readiness: ready_codes(task).is_some() && !was_ready,
            };
            instances.push(Instance {
                id: instance_of(&of),
                ready: task.state == TaskState::Running && readiness.is_ready(),
                running: task.state == TaskState::Running,
                ports: ports(task, network, ip),
                others: network.and_then(others),
            });
        }
        instances
    }
}

/// Returns whether a task serves a service.
pub(crate) fn serves(task: &Task) -> bool {
    let discovery = task.discovery.as_ref();
    discovery.is_some_and(|discovery| discovery.labels.get(SERVICE).is_some())
}

/// Returns whether a task is a host of a deployed program with a published port.
pub(crate) fn is_host(task: &Task) -> bool {
    let has = |label: &str| task.labels.get(label).is_some();
    serves(task) && has(programs::LABEL) && !has(programs::REPLICAS_LABEL)
}

/// Returns the maximum time to wait for the connections of a task before it is ended.
pub(crate) fn drain_limit(task: &Task) -> Duration {
    let label = task.labels.get(DRAIN);
    let limit = label.and_then(|text| parse_duration(text).ok());
    limit.unwrap_or(DRAIN_DEFAULT)
}

/// Returns the status codes of the readiness check that mean that the task is ready. `None`: it has no such check.
fn ready_codes(task: &Task) -> Option<&str> {
    task.discovery.as_ref()?.labels.get(READY)
}

/// Returns whether the last readiness check has succeeded.
fn has_passed(task: &Task) -> bool {
    let code = task.statuses.last().and_then(checked_status_code);
    let Some((codes, code)) = ready_codes(task).zip(code) else {
        return false;
    };
    codes.split(',').any(|ready| ready.parse() == Ok(code))
}

/// Returns the program of a container with its own network, whose ports do not have to be listed.
fn others(network: &Network) -> Option<Program> {
    Some(Program {
        addresses: vec![SocketAddr::new(network.inner_address()?, 0)],
        network: network.sockets.clone(),
        clients: network.socket_server().cloned(),
        own: own_address(network),
        proxy: false,
    })
}

/// Returns the address of the service in one of its containers.
fn own_address(network: &Network) -> Option<Ipv4Addr> {
    Some(network.own_service()?.address)
}

/// Returns the program of a task for each port that it serves.
fn ports(
    task: &Task,
    network: Option<&Network>,
    ip: IpAddr,
) -> BTreeMap<(forwarder::Protocol, u16), Program> {
    let discovery = task.discovery.iter();
    let ports = discovery.flat_map(|discovery| &discovery.ports);
    let own = network.and_then(Network::inner_address);
    let sockets = network.and_then(|network| network.sockets.clone());
    let clients = network.and_then(|network| network.socket_server().cloned());
    let address = |port: &types::Port| {
        let target: u16 = port.labels.get(TARGET)?.parse().ok()?;
        let protocol = match port.protocol.as_deref() {
            Some("udp") => forwarder::Protocol::Udp,
            Some(_) | None => forwarder::Protocol::Tcp,
        };
        let addresses = match own {
            Some(own) => vec![SocketAddr::new(own, target)],
            // Programs listen on all addresses, on the loopback address, or on that of the machine.
            None => {
                let ips = [Ipv4Addr::LOCALHOST.into(), ip];
                let ips = ips.into_iter().filter(|ip| !ip.is_unspecified());
                let ips = ips.collect::<SortedSet<_>>();
                ips.into_iter().map(|ip| SocketAddr::new(ip, port.number)).collect()
            }
        };
        let program = Program {
            addresses,
            network: sockets.clone(),
            clients: clients.clone(),
            own: network.and_then(own_address),
            proxy: has_proxy_header(&task.labels, port),
        };
        Some(((protocol, target), program))
    };
    ports.filter_map(address).collect_map()
}

#[cfg(test)]
mod tests {

    use std::collections::BTreeSet;

    use api::services::PROXY;
    use types::{
        AgentId, CommandInfo, DiscoveryInfo, FrameworkId, Labels, Port, Resources, Role, Source,
        TaskId, TaskInfo, TaskStatus, Visibility,
    };

    use super::*;

    const IP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));
    const TCP_80: (forwarder::Protocol, u16) = (forwarder::Protocol::Tcp, 80);

    fn task(labels: Labels) -> Task {
        let (task_id, agent_id) = (TaskId::new("t").unwrap(), AgentId::new("a").unwrap());
        let command = CommandInfo::shell("serve");
        let mut info = TaskInfo::command(task_id, agent_id, command, Resources::new());
        info.discovery = Some(DiscoveryInfo {
            visibility: Visibility::Framework,
            name: None,
            environment: None,
            location: None,
            version: None,
            ports: vec![Port {
                number: 31_000,
                name: None,
                protocol: None,
                visibility: None,
                labels: Labels::new().with(TARGET, "80"),
            }],
            labels,
        });
        Task::staging(&info, FrameworkId::new("f").unwrap(), Role::any(), None)
    }

    fn run(task: &mut Task, healthy: Option<bool>) {
        task.state = TaskState::Running;
        let id = task.task_id.clone();
        task.remember(&TaskStatus {
            healthy,
            ..TaskStatus::new(id, TaskState::Running, Source::Executor, 1)
        });
    }

    #[test]
    fn running_tasks_of_services_accept_connections() {
        let mut ready = ReadyTasks::default();
        let other = task(Labels::new());
        let mut task = task(Labels::new().with(SERVICE, "/web"));
        let mut instances = |task: &Task| ready.instances([(task, None), (&other, None)], IP);
        let starting = instances(&task);
        assert_eq!((starting.len(), starting[0].ready), (1, false));
        run(&mut task, None);
        let running = instances(&task);
        assert!(running[0].ready && &*running[0].id == "f/t");
        let addresses = [Ipv4Addr::LOCALHOST.into(), IP].map(|ip| SocketAddr::new(ip, 31_000));
        let addresses = BTreeSet::from(addresses);
        assert_eq!(running[0].ports[&TCP_80].addresses, addresses.into_iter().collect::<Vec<_>>());
        task.state = TaskState::Finished;
        assert!(instances(&task).is_empty());
    }

    #[test]
    fn program_in_its_own_network_is_reached_at_its_own_port() {
        let mut task = task(Labels::new().with(SERVICE, "/web"));
        run(&mut task, None);
        let own = Ipv4Addr::new(10, 88, 0, 2).into();
        let network = Network { assigned: Some(own), ..Network::default() };
        let instances = ReadyTasks::default().instances([(&task, Some(&network))], IP);
        let program = &instances[0].ports[&TCP_80];
        assert_eq!(program.addresses, [SocketAddr::new(own, 80)]);
        let network =
            Network { sockets: Some(SocketServer::at("/s".into())), ..Network::default() };
        let instances = ReadyTasks::default().instances([(&task, Some(&network))], IP);
        assert_eq!(instances[0].ports[&TCP_80].network, network.sockets);
    }

    #[test]
    fn forwarder_opens_ports_that_firewall_rules_do_not_lead_to_a_container() {
        let port = |host_ip, protocol| PublishedPort {
            host_ip,
            host_port: 8000,
            container_port: 80,
            protocol,
        };
        let local = Some(Ipv4Addr::LOCALHOST);
        let mut network = Network {
            ports: vec![port(None, Protocol::Tcp), port(local, Protocol::Udp)],
            assigned: Some(IP),
            ..Network::default()
        };
        let v6 = IpAddr::from(Ipv6Addr::UNSPECIFIED);
        let ips = |network: &Network| -> Vec<_> {
            let ports = published_by(network).into_iter();
            ports.map(|port| port.ips).collect()
        };
        assert_eq!(ips(&network), [[v6]], "the bridge only lacks IPv6");
        network.sockets = Some(SocketServer::at("/s".into()));
        let all = vec![Ipv4Addr::UNSPECIFIED.into(), v6];
        assert_eq!(ips(&network), [all, vec![Ipv4Addr::LOCALHOST.into()]]);

        let ports = published_by(&network);
        let state =
            |port: &Published, listening| PortOfMachine { published: port.clone(), listening };
        let mut states = vec![state(&ports[0], Listening::Here)];
        assert_eq!(opened(&ports, &states), None);
        states.push(state(&ports[1], Listening::Here));
        assert_eq!(opened(&ports, &states), Some(Ok(())));
        let program = Some(("java".to_owned(), 812));
        states[0].listening = Listening::Occupied { program };
        let why = opened(&ports, &states).unwrap().unwrap_err();
        assert!(why.contains("port 8000") && why.contains("java"), "{why}");
    }

    #[test]
    fn header_for_the_address_of_the_client_is_requested_by_a_label() {
        let (none, proxy) = (Labels::new(), |value| Labels::new().with(PROXY, value));
        for (of_task, of_port, expected) in [
            (none.clone(), none.clone(), false),
            (proxy("true"), none.clone(), true),
            (proxy("true"), proxy("false"), false),
            (none, proxy("true"), true),
        ] {
            let mut task = task(Labels::new().with(SERVICE, "/web"));
            task.labels = of_task;
            let port = &mut task.discovery.as_mut().unwrap().ports[0];
            port.labels = of_port.with(TARGET, "80");
            assert_eq!(ports(&task, None, IP)[&TCP_80].proxy, expected);
        }
    }

    #[test]
    fn time_for_connections_can_be_set() {
        let mut task = task(Labels::new());
        assert_eq!(drain_limit(&task), DRAIN_DEFAULT);
        task.labels = Labels::new().with(DRAIN, "2mins");
        assert_eq!(drain_limit(&task), Duration::from_secs(120));
    }
}
