//! `tepui compose rm`: removes services that have ended.

use std::process::ExitCode;

use anyhow::Result;
use services::protocol::Remove;
use services::scheduler::LeftVolumes;
use services::view::AppView;

use super::down::wait_for;
use super::project::ProjectFlags;
use super::{deployed, stop};
use crate::commands::services::{Client, ServicesFlag};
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
        let views = deployed::views(&client, &project, &chosen).await?.into_iter();
        let (running, others): (Vec<_>, _) = views.partition(|it| !args.stop && is_running(it));
        for name in running.iter().filter(|_| !chosen.is_empty()).map(stop::name) {
            output::note(&format!("{name} is running: add --stop to remove it"));
        }
        remove(&client, others).await
    })
}

fn is_running(view: &AppView) -> bool {
    view.app.instances > view.complete && (view.final_failure().is_none() || !view.tasks.is_empty())
}

/// Ends and removes services, and keeps their volumes.
///
/// # Errors
/// Fails if the scheduler does not answer or refuses.
pub(super) async fn remove(client: &Client, views: Vec<AppView>) -> Result<ExitCode> {
    if views.is_empty() {
        output::note("there is no service to remove");
    }
    stop::end(client, views.clone(), |_| Ok(())).await?;
    for view in &views {
        let (path, volumes) = (view.app.id.clone(), Some(LeftVolumes::Kept));
        wait_for(client, client.ask(Remove { path, force: true, volumes }).await?.id).await?;
        output::line(&format!("{} is removed", stop::name(view)))?;
    }
    Ok(ExitCode::SUCCESS)
}
