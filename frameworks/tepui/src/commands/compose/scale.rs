//! `tepui compose scale`: changes the number of instances of services.

use std::process::ExitCode;

use anyhow::{Result, bail};
use services::protocol::Scale;

use super::deployed;
use super::project::ProjectFlags;
use super::waiting::{Deploying, WaitFlags, wait};
use crate::commands;
use crate::commands::services::{Client, ServicesFlag};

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
    let (project, ids) = flags.paths(&names)?;
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let views = deployed::views(&client, &project, &ids).await?;
        for (id, (name, count)) in ids.iter().zip(&args.counts) {
            if !views.iter().any(|it| it.app.id == *id) {
                bail!(
                    "{name} does not exist on the cluster: `tepui compose up --scale={name}={count}` starts it"
                );
            }
        }
        let mut started = Vec::new();
        for (app, (_, instances)) in ids.into_iter().zip(&args.counts) {
            let (group, apps) = (project.group().parse()?, [app.to_string()].into());
            let last = client.ask(Scale { app, instances: *instances, force: true }).await?;
            started.push(Deploying { group, apps, last, own: None });
        }
        for deploying in &started {
            wait((&client, &args.scheduler), deploying, &WaitFlags::default()).await?;
        }
        Ok(ExitCode::SUCCESS)
    })
}
