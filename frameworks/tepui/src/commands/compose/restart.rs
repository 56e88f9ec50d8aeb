//! `tepui compose restart`: replaces the instances of services.

use std::process::ExitCode;

use anyhow::Result;
use deploy::compose;

use super::flags::TimeoutFlag;
use super::project::ProjectFlags;
use crate::commands;
use crate::commands::services::{ChangeFlags, Client, finish_apps};
use crate::workstation::Here;

/// Replaces the instances of services, step by step, in the order of their dependencies. Completed services run again.
///
/// Waits until the new instances are ready. Changes of the file and of images are not applied: `tepui compose up` does
/// that.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose restart web
  tepui compose restart               # all services
")]
pub(super) struct Args {
    /// Services to restart [default: all]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    /// Has no effect: only the named services restart
    #[arg(long)]
    no_deps: bool,
    #[command(flatten)]
    timeout: TimeoutFlag,
    #[command(flatten)]
    change: ChangeFlags,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let (project, apps) = flags.paths(&args.services)?;
    commands::alone(async {
        let client = Client::new(&args.change.services).await?;
        let restart = compose::restart(
            &client,
            &Here,
            &project,
            &apps,
            args.timeout.timeout,
            args.change.force,
        );
        let Some(started) = Box::pin(restart).await? else { return Ok(ExitCode::SUCCESS) };
        finish_apps(&client, started.last, started.ids(), &args.change.waiting()).await
    })
}
