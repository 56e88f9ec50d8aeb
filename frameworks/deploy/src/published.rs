//! Ports of apps on which all machines listen: how they are described, and where clients reach them.

use std::net::IpAddr;

use api::services::{
    ListenOn, MachinePort, PortOfMachines, PortState, PortUser, Protocol, PublishedSummary,
    ServicePort,
};
use services::view::AppView;

/// Maximum number of machines that are named because they do not listen.
const NAMED: usize = 3;

/// Usual ports of databases, queues and other programs that do not serve HTTP.
const PORTS_WITHOUT_HTTP: [u16; 19] = [
    22, 25, 53, 389, 465, 1433, 1521, 1883, 2181, 3306, 4222, 5432, 5672, 6379, 6432, 9042, 9092,
    11211, 27017,
];

/// Returns the machines that should listen, each once: several agents can run on one machine.
fn machines(port: &PublishedSummary) -> impl Iterator<Item = &MachinePort> {
    let machines = port.machines.iter();
    machines.filter(|machine| machine.state != Some(PortState::Beside))
}

fn open(port: &PublishedSummary) -> impl Iterator<Item = &MachinePort> {
    machines(port).filter(|machine| machine.state == Some(PortState::Open))
}

/// Returns the number of machines that listen, including those that are not listed.
fn count_open(port: &PublishedSummary) -> usize {
    open(port).count() + port.others.open as usize
}

/// Describes a published port, and which machines do not listen.
pub fn described(port: &PublishedSummary) -> String {
    let number = port.port;
    if let Some(user) = port.used_by.filter(|user| *user != PortUser::Service) {
        return format!("{number} {}", user.refusal());
    }
    if let Some(other) = &port.taken_by {
        return format!(
            "{number} is published by {other} of another scheduler: choose another port"
        );
    }
    let others = port.others;
    let all = machines(port).count() + (others.open + others.closed + others.unknown) as usize;
    let open = count_open(port);
    if all == 0 {
        return format!("{number}: the machines have not reported yet");
    }
    let mut text = format!("{number} on {open} of {all} machines");
    let closed = machines(port).filter_map(|machine| match &machine.state {
        Some(PortState::Closed(why)) => Some(format!("{}: {why}", machine.hostname)),
        Some(PortState::Open | PortState::Beside) | None => None,
    });
    let closed: Vec<String> = closed.collect();
    for why in closed.iter().take(NAMED) {
        text.push_str(&format!(". {why}"));
    }
    let more = closed.len().saturating_sub(NAMED) + others.closed as usize;
    if more > 0 {
        text.push_str(&format!(". {more} more do not listen"));
    }
    text
}

/// Returns the URL of an app, or its address if it does not serve HTTP. `None`: it publishes no port, or no machine
/// listens yet.
pub fn url(view: &AppView) -> Option<String> {
    let port = first_port(view)?;
    let scheme = scheme(port.port.protocol, port_of_instances(view, port.port));
    Some(format!("{scheme}{}", address_of(view, port)?))
}

/// Returns the beginning of the URL of a published port. Empty if the program does not serve HTTP. `port`: the port on
/// which the program listens.
fn scheme(protocol: Protocol, port: Option<u16>) -> &'static str {
    let is_other = port.is_some_and(|port| PORTS_WITHOUT_HTTP.contains(&port));
    match protocol {
        Protocol::Tcp if !is_other => "http://",
        Protocol::Tcp | Protocol::Udp => "",
    }
}

/// Returns the port on which instances listen for connections to a published port.
fn port_of_instances(view: &AppView, published: PortOfMachines) -> Option<u16> {
    Some(of_service(view, published)?.port)
}

fn of_service(view: &AppView, published: PortOfMachines) -> Option<ServicePort> {
    view.app.service()?.ports.into_iter().find(|it| it.on_machines() == Some(published))
}

/// Returns whether a port is published on the loopback address only.
fn is_private(view: &AppView, port: &PublishedSummary) -> bool {
    of_service(view, port.port).is_some_and(|it| it.listen_on == ListenOn::Loopback)
}

/// Returns the address of a published port. `None`: no machine listens yet.
pub fn address_of(view: &AppView, port: &PublishedSummary) -> Option<String> {
    let first = open(port).next()?;
    // Agents of `tepui up` have hostnames such as 127.0.0.2, but machines only listen on 127.0.0.1.
    let is_local = first.hostname.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let host = if is_local || is_private(view, port) { "127.0.0.1" } else { &first.hostname };
    Some(format!("{host}:{}", port.port))
}

/// Returns the port that is shown first: one for web browsers on other machines, if possible.
fn first_port(view: &AppView) -> Option<&PublishedSummary> {
    view.published.iter().min_by_key(|it| (it.port.protocol != Protocol::Tcp, is_private(view, it)))
}

/// Describes the first port on which no machine listens. `None`: there is none.
pub fn closed<'a>(mut ports: impl Iterator<Item = &'a PublishedSummary>) -> Option<String> {
    let closed = ports.find(|port| open(port).next().is_none())?;
    Some(format!("no machine listens: port {}", described(closed)))
}

/// Returns where clients reach an app. `None`: no machine listens yet.
pub fn address(view: &AppView) -> Option<String> {
    let (url, port) = (url(view)?, first_port(view)?);
    let (number, others) = (port.port, count_open(port) - 1);
    let others = match others {
        0 => String::new(),
        1 => format!(", and port {number} of another machine"),
        others => format!(", and port {number} of {others} other machines"),
    };
    let id = view.app.id.as_str().trim_start_matches('/');
    // Without a check, the program may not listen yet, or never.
    let is_checked = !view.app.health_checks.is_empty() || !view.app.readiness_checks.is_empty();
    let state = if is_checked { "ready" } else { "running, without a health check" };
    if port.port.protocol == Protocol::Udp {
        return Some(format!("{id} is {state}: {url}{others}"));
    }
    let behind = port_of_instances(view, number)?;
    let behind_name = match behind {
        80 => String::new(),
        port => format!(":{port}"),
    };
    let scheme = scheme(number.protocol, Some(behind));
    let end = if scheme.is_empty() { "" } else { "/" };
    // Tasks of all groups find apps at the top level by their short name.
    let name = match view.app.id.reversed(".") {
        name if name.contains('.') => format!("{name}.tepui"),
        name => name,
    };
    Some(format!("{id} is {state}: {url}{others}; in tasks {scheme}{name}{behind_name}{end}"))
}

#[cfg(test)]
mod tests {
    use api::services::OtherMachines;
    use types::AgentId;

    use super::*;

    fn port(states: &[Option<PortState>]) -> PublishedSummary {
        let machine = |(number, state): (usize, &Option<PortState>)| MachinePort {
            agent_id: AgentId::new(format!("a{number}")).unwrap(),
            hostname: format!("n{number}"),
            state: state.clone(),
        };
        PublishedSummary {
            port: PortOfMachines { number: 8000, protocol: Protocol::Tcp },
            taken_by: None,
            used_by: None,
            machines: (1..).zip(states).map(machine).collect(),
            others: OtherMachines::default(),
        }
    }

    #[test]
    fn databases_have_no_url() {
        assert_eq!(scheme(Protocol::Tcp, Some(80)), "http://");
        assert_eq!(scheme(Protocol::Tcp, None), "http://");
        assert_eq!(scheme(Protocol::Tcp, Some(5432)), "");
        assert_eq!(scheme(Protocol::Udp, Some(80)), "");
    }

    #[test]
    fn machines_that_do_not_listen_are_named() {
        let (open, beside) = (Some(PortState::Open), Some(PortState::Beside));
        let used = Some(PortState::Closed("used by java (process 812)".to_owned()));
        for (states, text) in [
            (vec![open.clone(), beside, open.clone()], "8000 on 2 of 2 machines"),
            (vec![open, used, None], "8000 on 1 of 3 machines. n2: used by java (process 812)"),
            (vec![], "8000: the machines have not reported yet"),
        ] {
            assert_eq!(described(&port(&states)), text);
        }
        let mut many = port(&[Some(PortState::Open), Some(PortState::Closed("busy".to_owned()))]);
        many.others = OtherMachines { open: 900, closed: 7, unknown: 1 };
        let text = "8000 on 901 of 910 machines. n2: busy. 7 more do not listen";
        assert_eq!(described(&many), text);
        let open = port(&[Some(PortState::Open)]);
        let used = port(&[Some(PortState::Closed("used by java".to_owned()))]);
        assert_eq!(closed([&open].into_iter()), None);
        let text = "no machine listens: port 8000 on 0 of 1 machines. n1: used by java";
        assert_eq!(closed([&open, &used].into_iter()).as_deref(), Some(text));
        let taken = PublishedSummary { taken_by: Some("/web".to_owned()), ..port(&[]) };
        assert!(described(&taken).contains("by /web of another scheduler"));
    }
}
