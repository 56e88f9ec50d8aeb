//! `tepui compose down`: ends the services of a project.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use services::deployment::DeploymentId;
use services::path::PathId;
use services::protocol::{Deployments, Remove};
use services::scheduler::{LeftVolumes, Refused};

use super::project::{ProjectFlags, target};
use super::{deployed, secrets, stop, volumes};
use crate::client::Client as Master;
use crate::commands::services::{Client, ServicesFlag};
use crate::desk::DeskFlag as _;
use crate::{commands, output};

/// Interval at which the end of the services is checked.
const LOOK: Duration = Duration::from_millis(200);

/// Ends the services of the project, and waits for that. Their volumes are kept for the next `up`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose down
  tepui compose down -v               # deletes the volumes with their data, and the files of the project
")]
pub(super) struct Args {
    /// Delete the volumes with their data, and the stored secrets and configs. Waits until they are deleted
    #[arg(long, short)]
    volumes: bool,
    /// Has no effect: all services of the project end
    #[arg(long, hide = true)]
    remove_orphans: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let project = flags.load_or_name()?;
    let path: PathId = project.group().parse()?;
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let deployed::State {
            mut views,
            volumes: before,
        } = deployed::State::read(&client, &project).await?;
        if args.volumes {
            let master = Master::new(args.scheduler.master()).await?;
            volumes::check_machines(&master, &path, &views).await?;
        }
        let runs = !views.is_empty();
        views.retain(|view| view.app.instances > view.complete);
        // Errors are ignored here: the removal reports them, too.
        let _ = stop::end(&client, views, |_| Ok(())).await;
        let left = match args.volumes {
            true => LeftVolumes::Deleted,
            false => LeftVolumes::Kept,
        };
        let remove = Remove {
            path: path.clone(),
            force: true,
            volumes: Some(left),
        };
        let missing = Refused::NoSuchApp(path.clone()).to_string();
        match client.ask(remove).await {
            Ok(deployed) => {
                wait_for(&client, deployed.id).await?;
                if runs {
                    output::line(&format!("{path} has ended"))?;
                }
            }
            // The client adds advice to the error.
            Err(error) if error.to_string().starts_with(&missing) => {
                output::note(&format!("{path} has no services"));
            }
            Err(error) => return Err(error),
        }
        if args.volumes {
            let master = Master::new(args.scheduler.master()).await?;
            let role = deployed::role(&client, &master).await?;
            secrets::remove(&master, &role, &project.name).await?;
            // On other clusters, the directory belongs to a project of the same name on this machine.
            if target(&master).await?.is_local
                && let Some(directory) = project.volumes_directory()
            {
                agent::sandbox::remove(&directory)?;
            }
            volumes::await_deletion(&client, &master, &path, &before).await?;
            output::line(&format!("{path} has no volumes left"))?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Waits until a deployment has ended.
///
/// # Errors
/// Fails if the scheduler does not answer.
pub(super) async fn wait_for(client: &Client, id: DeploymentId) -> Result<()> {
    loop {
        let open = client.ask_patiently(Deployments {}).await?;
        if !open.iter().any(|deployment| deployment.id == id) {
            return Ok(());
        }
        tokio::time::sleep(LOOK).await;
    }
}
