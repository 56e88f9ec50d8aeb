//! `tepui compose stop` and `start`: end the instances of services for a while.

use std::process::ExitCode;

use anyhow::Result;
use deploy::compose;

use super::flags::{TimeoutFlag, WaitFlags};
use super::project::ProjectFlags;
use crate::commands;
use crate::commands::services::{Client, ServicesFlag};
use crate::workstation::Here;

/// Ends the instances of services, and waits for that. `tepui compose start` starts them again.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose stop web
  tepui compose stop                  # all services of the project
")]
pub(super) struct StopArgs {
    /// Services to end [default: all]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    timeout: TimeoutFlag,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

/// Starts services that `tepui compose stop` has ended, as they were, and waits until they are ready.
///
/// Changes of the file are not applied: `tepui compose up` does that.
#[derive(Debug, clap::Args)]
pub(super) struct StartArgs {
    /// Services to start [default: all that were ended]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn stop(flags: &ProjectFlags, args: &StopArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let (project, chosen) = flags.paths(&args.services)?;
        Box::pin(compose::stop(&client, &Here, &project, &chosen, args.timeout.timeout)).await?;
        Ok(ExitCode::SUCCESS)
    })
}

pub(super) fn start(flags: &ProjectFlags, args: &StartArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let (project, _) = flags.paths(&args.services)?;
        if let Some(started) =
            Box::pin(compose::start(&client, &Here, &project, &args.services)).await?
        {
            compose::wait(&client, &Here, &started, args.waiting.options()).await?;
        }
        Ok(ExitCode::SUCCESS)
    })
}
