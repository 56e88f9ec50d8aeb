//! `tepui compose restart`: replaces the instances of services.

use std::process::ExitCode;

use anyhow::{Result, bail};
use services::path::PathId;
use services::protocol::{Restart, RestartAll, Resume};
use types::small_code::Collect;

use super::project::ProjectFlags;
use super::stop::TimeoutFlag;
use super::{deployed, images};
use crate::commands;
use crate::commands::services::{ChangeFlags, Client, finish_apps};

/// Replaces the instances of services, step by step, in the order of their dependencies. Completed services run again.
///
/// Waits until the new instances are ready. Changes of the file and of images are not applied: `tepui compose up` does that.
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
        let views = deployed::views(&client, &project, &apps).await?;
        images::confirm_losses(&client, &args.change.services, &project, &views).await?;
        if let Some(missing) = apps.iter().find(|id| !views.iter().any(|it| it.app.id == **id)) {
            bail!("{missing} does not exist on the cluster: `tepui compose up` starts it");
        }
        args.timeout.set(&client, &views).await?;
        // The deployment of a service that has failed never ends.
        let force = args.change.force || views.iter().any(|it| it.final_failure().is_some());
        let all = views.iter().map(|it| (it.app.id.clone(), it.app.instances));
        let (stopped, running): (Vec<_>, Vec<_>) = all.partition(|(_, instances)| *instances == 0);
        let [stopped, running] =
            [stopped, running].map(|apps| apps.into_iter().map(|(id, _)| id).collect::<Vec<_>>());
        let flags = args.change.waiting();
        let last = match <[PathId; 1]>::try_from(running.clone()) {
            // As in Docker, services that were stopped start.
            _ if !stopped.is_empty() => {
                let force = force || running.is_empty();
                Some(client.ask(Resume { apps: stopped, restarted: running, force }).await?)
            }
            // Schedulers of earlier versions do not support `RestartAll`.
            Ok([app]) => Some(client.ask(Restart { app, force }).await?),
            Err(apps) if apps.is_empty() => None,
            Err(apps) => Some(client.ask(RestartAll { apps, force }).await?),
        };
        let is_started = |id: &PathId| views.iter().any(|it| it.app.id == *id);
        super::waiting::warn_about_absent_needs(&client, &project.group().parse()?, is_started)
            .await?;
        let all = views.into_iter().map(|it| it.app.id).collect_set();
        match last {
            Some(last) => finish_apps(&client, last, all, &flags).await,
            None => {
                crate::output::note(
                    "the project has no services on the cluster: `tepui compose up` starts them",
                );
                Ok(ExitCode::SUCCESS)
            }
        }
    })
}
