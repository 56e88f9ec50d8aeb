//! `tepui compose port`: where a port of a service is published.

use std::process::ExitCode;

use anyhow::{Result, bail};
use api::services::ServicePort;
use services::protocol::Show;
use services::view::AppView;

use super::deployed;
use super::project::ProjectFlags;
use crate::commands::services::{Client, ServicesFlag, address_of};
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
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let (project, apps) = flags.paths(std::slice::from_ref(&args.service))?;
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        deployed::views(&client, &project, &[]).await?;
        for app in apps {
            let view = client.ask(Show { app }).await?;
            let addresses = addresses(&view, args.port);
            if addresses.is_empty() {
                let (service, port) = (&args.service, args.port);
                bail!(
                    "{service} does not publish port {port}, or no machine listens yet: `tepui compose ps` prints the addresses"
                );
            }
            addresses.iter().try_for_each(|line| output::line(line))?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns the address for all instances, or else that of each one.
fn addresses(view: &AppView, port: u16) -> Vec<String> {
    let service = view.app.service();
    let mut ports = service.iter().flat_map(|service| &service.ports);
    let published = ports.find(|it| it.port == port).and_then(ServicePort::on_machines);
    if let Some(published) = published {
        let mut summaries = view.published.iter();
        let summary = summaries.find(|summary| summary.port == published);
        return summary.and_then(address_of).into_iter().collect();
    }
    let needed = view.app.needed_ports();
    let Some(place) = needed.iter().position(|it| it.container == Some(port)) else {
        return Vec::new();
    };
    let tasks = view.tasks.iter();
    tasks.filter_map(|task| Some(format!("{}:{}", task.host, task.ports.get(place)?))).collect()
}
