//! `tepui compose down`: ends the services of a project.

use std::process::ExitCode;

use anyhow::{Result, bail};
use deploy::compose::{self, DownOptions};

use super::flags::TimeoutFlag;
use super::project::ProjectFlags;
use crate::commands::services::{Client, ServicesFlag};
use crate::workstation::Here;
use crate::{commands, output};

/// Ends the services of the project, and waits for that. Their volumes are kept for the next `up`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose down
  tepui compose down worker           # only this service
  tepui compose down -v               # deletes the volumes of the file with their data, and the stored files
  tepui compose down -v --remove-orphans  # also the volumes of other files and profiles of the project
")]
pub(super) struct Args {
    /// Services to end [default: all]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    /// Delete the volumes that the file declares with their data, and the stored secrets and configs. Waits until they
    /// are deleted
    #[arg(long, short)]
    volumes: bool,
    /// With -v, also delete the volumes of the project that the file or its active profiles do not declare. All
    /// services end in any case
    #[arg(long)]
    remove_orphans: bool,
    /// Has no effect: agents remove unused images themselves
    #[arg(long, value_name = "local|all", value_parser = ["local", "all"])]
    rmi: Option<String>,
    #[command(flatten)]
    timeout: TimeoutFlag,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let (project, chosen) = flags.paths(&args.services)?;
    if args.volumes && !chosen.is_empty() {
        bail!(
            "volumes belong to the project, not to a service: run this command without -v, and then delete those that \
             `tepui volumes` lists by name. `tepui compose down -v` deletes all"
        );
    }
    if args.rmi.is_some() {
        output::note("--rmi has no effect: agents remove unused images when their disks fill up");
    }
    let mut options = DownOptions::default();
    options.volumes = args.volumes;
    options.remove_orphans = args.remove_orphans;
    options.timeout = args.timeout.timeout;
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        if chosen.is_empty() {
            compose::down(&client, &Here, &project, options).await?;
        } else {
            let views = compose::views(&client, &project, &chosen).await?;
            compose::remove(&client, &Here, views, options.timeout).await?;
        }
        Ok(ExitCode::SUCCESS)
    })
}
