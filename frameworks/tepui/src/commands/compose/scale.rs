//! `tepui compose scale`: changes the number of instances of services.

use std::process::ExitCode;

use anyhow::Result;
use deploy::compose::{self, WaitOptions};

use super::project::ProjectFlags;
use crate::commands;
use crate::commands::services::{Client, ServicesFlag};
use crate::workstation::Here;

/// Sets the number of instances of services until the next `up`, and waits until they are ready.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose scale web=3 worker=10
")]
pub(super) struct Args {
    /// Services, and their numbers of instances
    #[arg(value_name = "SERVICE=COUNT", value_parser = parse, required = true)]
    counts: Vec<(String, u32)>,
    /// Has no effect: only the named services change
    #[arg(long)]
    no_deps: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

/// Parses a service and its number of instances.
pub(super) fn parse(text: &str) -> Result<(String, u32), String> {
    let parts = text.split_once('=');
    let parts = parts.and_then(|(name, count)| Some((name.to_owned(), count.parse().ok()?)));
    parts.ok_or_else(|| "expected a service and a number, such as web=3".to_owned())
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let names: Vec<String> = args.counts.iter().map(|(name, _)| name.clone()).collect();
    let (project, _) = flags.paths(&names)?;
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        for deploying in compose::scale(&client, &project, &args.counts).await? {
            compose::wait(&client, &Here, &deploying, WaitOptions::default()).await?;
        }
        Ok(ExitCode::SUCCESS)
    })
}
