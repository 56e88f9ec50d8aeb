//! `tepui compose restart`: replaces the instances of services.

use std::process::ExitCode;

use anyhow::Result;
use services::path::PathId;
use services::protocol::{Restart, RestartAll};

use super::project::ProjectFlags;
use super::{deployed, images};
use crate::commands;
use crate::commands::services::{ChangeFlags, Client, finish};

/// Replaces the instances of services, step by step, in the order of their dependencies. Completed services run again.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose restart web
  tepui compose restart --wait        # all services
")]
pub(super) struct Args {
    /// Services to restart [default: all]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    change: ChangeFlags,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let (project, mut apps) = flags.paths(&args.services)?;
    commands::alone(async {
        let client = Client::new(&args.change.services).await?;
        let views = deployed::views(&client, &project, &apps).await?;
        images::confirm_losses(&client, &args.change.services, &project, &views).await?;
        if apps.is_empty() && !views.is_empty() {
            apps.push(project.group().parse()?);
        }
        if apps.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        let force = args.change.force;
        let deployed = match <[PathId; 1]>::try_from(apps) {
            // Schedulers of earlier versions do not support `RestartAll`.
            Ok([app]) => client.ask(Restart { app, force }).await?,
            Err(apps) => client.ask(RestartAll { apps, force }).await?,
        };
        finish(&client, deployed, &args.change).await
    })
}
