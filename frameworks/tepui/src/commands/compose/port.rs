//! `tepui compose port`: where a port of a service is published.

use std::process::ExitCode;

use anyhow::{Result, bail};
use api::services::PortOfMachines;
use deploy::published::address_of;
use services::app::NeededPort;
use services::protocol::Show;
use services::view::AppView;

use super::project::ProjectFlags;
use crate::commands::services::{Client, ServicesFlag};
use crate::{commands, output};

/// Prints the addresses at which a port of a service is published.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose port web 80           # such as 127.0.0.1:8000
")]
pub(super) struct Args {
    /// Service with the port
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Port in the container
    #[arg(value_name = "PORT")]
    port: u16,
    /// Protocol of the port [default: tcp, or udp if the service only publishes that]
    #[arg(long, value_parser = ["tcp", "udp"])]
    protocol: Option<String>,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let (project, apps) = flags.paths(std::slice::from_ref(&args.service))?;
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        deploy::compose::views(&client, &project, &[]).await?;
        for app in apps {
            let view = client.ask(Show { app }).await?;
            let addresses = addresses(&view, args.port, args.protocol.as_deref());
            if addresses.is_empty() {
                let (service, port) = (&args.service, args.port);
                bail!(
                    "{service} does not publish port {port}, or no machine listens yet: `tepui services show {}` prints its ports",
                    view.app.id
                );
            }
            addresses.iter().try_for_each(|line| output::line(line))?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the address for all instances, or else that of each one.
fn addresses(view: &AppView, port: u16, protocol: Option<&str>) -> Vec<String> {
    let needed = view.app.needed_ports();
    let Some(place) = choose(&needed, port, protocol) else { return Vec::new() };
    if let Some(published) = on_machines(&needed[place]) {
        let summary = view.published.iter().find(|summary| summary.port == published);
        return summary.and_then(|it| address_of(view, it)).into_iter().collect();
    }
    let ip = needed[place].agent_address();
    let tasks = view.tasks.iter();
    tasks
        .filter_map(|it| Some(format!("{}:{}", ip.unwrap_or(&it.host), it.ports.get(place)?)))
        .collect()
}

fn on_machines(port: &NeededPort) -> Option<PortOfMachines> {
    port.service_port().ok()??.on_machines()
}

/// Returns the index of the entry for a port in the container. Prefers TCP, and then a port that all machines publish.
fn choose(needed: &[NeededPort], port: u16, protocol: Option<&str>) -> Option<usize> {
    let is_wanted = |it: &NeededPort| {
        let served = it.service_port().ok().flatten().map(|it| it.port);
        served.or(it.container) == Some(port)
            && protocol.is_none_or(|name| it.protocol.contains(name))
    };
    let wanted = needed.iter().enumerate().filter(|(_, it)| is_wanted(it));
    Some(wanted.min_by_key(|(_, it)| (!it.protocol.contains("tcp"), on_machines(it).is_none()))?.0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use services::app::{PUBLISH, read_app};
    use services::path::PathId;

    use super::*;

    #[test]
    fn tcp_is_chosen_unless_udp_is_asked_for_or_alone() {
        let ports = json!([
            {"containerPort": 80, "protocol": "udp", "labels": {PUBLISH: "8000"}},
            {"containerPort": 80},
            {"containerPort": 53, "protocol": "udp"},
            {"containerPort": 443},
            {"containerPort": 443, "labels": {PUBLISH: "8443"}},
        ]);
        let container = json!({"docker": {"image": "web"}, "portMappings": ports});
        let app =
            json!({"id": "/a", "container": container, "networks": [{"mode": "container/bridge"}]});
        let needed = read_app(app, &PathId::root()).unwrap().needed_ports();
        for (port, protocol, expected) in [
            (80, None, Some(1)),
            (80, Some("udp"), Some(0)),
            (53, None, Some(2)),
            (53, Some("tcp"), None),
            (443, None, Some(4)),
        ] {
            assert_eq!(choose(&needed, port, protocol), expected, "{port} {protocol:?}");
        }
    }
}
