//! `tepui compose down`: ends the services of a project.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use services::compose::PROJECT;
use services::deployment::DeploymentId;
use services::path::PathId;
use services::protocol::{Deployments, ForgetProject, Remove};
use services::scheduler::LeftVolumes;

use super::deletion::Plan;
use super::project::ProjectFlags;
use super::stop::TimeoutFlag;
use super::{deployed, rm, secrets, stop};
use crate::client::Client as Master;
use crate::commands::services::{Client, ServicesFlag};
use crate::schedulers::SchedulerFlag as _;
use crate::{commands, output};

/// Interval at which the end of the services is checked.
const LOOK: Duration = Duration::from_millis(200);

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
    /// Delete the volumes that the file declares with their data, and the stored secrets and configs. Waits until they are deleted
    #[arg(long, short)]
    volumes: bool,
    /// With -v, also delete the volumes of the project that the file or its active profiles do not declare. All services end
    /// in any case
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
    let path: PathId = project.group().parse()?;
    commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        let state = deployed::State::read(&client, &project).await?;
        if !chosen.is_empty() {
            let mut views = state.views;
            views.retain(|view| chosen.contains(&view.app.id));
            args.timeout.set(&client, &views).await?;
            return rm::remove(&client, views).await;
        }
        let mut deletion = None;
        if args.volumes {
            let master = Master::new(args.scheduler.master()).await?;
            let role = deployed::role(&client, &master).await?;
            let plan = Plan::new((&master, &role), &project, &state, args.remove_orphans).await?;
            deletion = Some((master, role, plan));
        }
        let views = state.views;
        let apps = views.iter().map(|view| &view.app);
        for app in apps.filter(|app| !app.labels.contains_key(PROJECT)) {
            output::note(&format!(
                "warning: {0} is not a service of the project, but ends with its group: `tepui services rollback {0}` restores it",
                app.id
            ));
        }
        let runs = !views.is_empty();
        args.timeout.set(&client, &stop::running(&views)).await?;
        // Errors are ignored here: the removal reports them, too.
        let _ = stop::end(&client, views, |_| Ok(())).await;
        let left = match &deletion {
            Some((.., plan)) if plan.covers_group() => LeftVolumes::Deleted,
            _ => LeftVolumes::Kept,
        };
        let remove = Remove { path: path.clone(), force: true, volumes: Some(left) };
        match client.ask(remove).await {
            Ok(deployed) => {
                wait_for(&client, deployed.id).await?;
                if runs {
                    output::line(&format!("{path} has ended"))?;
                }
            }
            Err(error) if error.kind() == &client::ErrorKind::NotFound => {
                output::note(&format!("{path} has no services"));
            }
            Err(error) => return Err(error.into()),
        }
        if let Some((master, role, plan)) = deletion {
            secrets::remove(&master, &role, &project.name).await?;
            let forgets = state.record.is_some() && plan.covers_project();
            plan.finish(&client, &master, &project).await?;
            if forgets {
                client.ask(ForgetProject { group: path }).await?;
            }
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
