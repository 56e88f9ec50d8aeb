//! `tepui compose rm`: removes services that have ended.

use std::process::ExitCode;

use anyhow::Result;
use deploy::compose::{self, is_running, name_of};

use super::project::ProjectFlags;
use crate::commands::services::{Client, ServicesFlag};
use crate::workstation::Here;
use crate::{commands, output};

/// Removes services that were stopped or are complete. Their volumes are kept for the next `up`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose rm
  tepui compose rm -s worker          # also if it is running
")]
pub(super) struct Args {
    /// Services to remove [default: all]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    /// End running services, and remove them too
    #[arg(long, short)]
    stop: bool,
    /// Has no effect: no question is asked, because no volume is deleted
    #[arg(long, short)]
    force: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let (project, chosen) = flags.paths(&args.services)?;
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let views = compose::views(&client, &project, &chosen).await?.into_iter();
        let (running, others): (Vec<_>, _) = views.partition(|it| !args.stop && is_running(it));
        for name in running.iter().filter(|_| !chosen.is_empty()).map(name_of) {
            output::note(&format!("{name} is running: add --stop to remove it"));
        }
        compose::remove(&client, &Here, others, None).await?;
        Ok(ExitCode::SUCCESS)
    })
}
