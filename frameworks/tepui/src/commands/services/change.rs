//! `tepui services scale`, `restart`, `rollback` and `remove`: change existing apps.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use actors::deployment::HOSTS;
use anyhow::{Result, bail};
use api::work::Wait;
use client::earlier;
use deploy::actors::excluded_build;
use libproc::env::Instant;
use serde_json::json;
use services::deployment::DeploymentId;
use services::outcome::{Observer, Outcome, Progress, has_away, judged};
use services::path::PathId;
use services::protocol::{Abandon, AbandonSlot, Deployments, List, ReattachVolume, Remove};
use services::protocol::{Restart, RollBack, Scale, Show, Undo, Volumes};
use services::scheduler::{Deployed, LeftVolumes};
use services::version::Version;
use small_code::SortedSet;

use super::client::{Client, ServicesFlag};
use super::published;
use crate::{commands, flags, output};

/// Interval at which a deployment is polled.
const LOOK: Duration = Duration::from_millis(250);

/// Options of all commands that change apps.
#[derive(Debug, Clone, clap::Args)]
pub(in crate::commands) struct ChangeFlags {
    /// Change the app even if a deployment is changing it. The deployment continues with its other apps
    #[arg(long)]
    pub(in crate::commands) force: bool,
    /// Wait until the change is done, and print what it waits for. Exits with 1 if the instances fail again and again,
    /// or an unchanged app is not ready
    #[arg(long)]
    wait: bool,
    /// Print the version and the deployment as JSON
    #[arg(long)]
    pub(in crate::commands) json: bool,
    #[command(flatten)]
    pub(in crate::commands) services: ServicesFlag,
}

impl ChangeFlags {
    /// Returns these options with --wait.
    pub(in crate::commands) fn waiting(&self) -> ChangeFlags {
        ChangeFlags { wait: true, ..self.clone() }
    }
}

/// Sets the number of instances of an app.
#[derive(Debug, clap::Args)]
pub(super) struct ScaleArgs {
    /// Id of the app
    #[arg(value_name = "APP", value_parser = flags::value::<PathId>)]
    app: PathId,
    /// Number of instances
    #[arg(value_name = "COUNT")]
    instances: u32,
    #[command(flatten)]
    change: ChangeFlags,
}

/// Replaces all instances of an app, or of the apps in a group, step by step.
#[derive(Debug, clap::Args)]
pub(super) struct RestartArgs {
    /// Id of the app or group
    #[arg(value_name = "APP", value_parser = flags::value::<PathId>)]
    app: PathId,
    #[command(flatten)]
    change: ChangeFlags,
}

/// Restores an earlier version of an app, or the state before a running deployment. Also brings back removed apps.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui services rollback web                               # the previous definition
  tepui services rollback web --to=2026-01-31T12:00:00.000Z
  tepui services rollback --deployment=17
  tepui services rollback shop                              # a failing update of the group, or its removed apps
")]
pub(super) struct RollbackArgs {
    /// Id of the app or group
    #[arg(value_name = "APP", value_parser = flags::value::<PathId>,
          required_unless_present = "deployment")]
    app: Option<PathId>,
    /// Version to restore [default: the last one with another definition]
    #[arg(long, value_name = "VERSION", value_parser = flags::value::<Version>)]
    to: Option<Version>,
    /// Deployment to cancel
    #[arg(long, value_name = "ID", value_parser = flags::value::<DeploymentId>,
          conflicts_with_all = ["app", "to"])]
    deployment: Option<DeploymentId>,
    /// Keep what the deployment has changed so far
    #[arg(long, requires = "deployment")]
    leave: bool,
    #[command(flatten)]
    change: ChangeFlags,
}

/// Removes apps, or groups with all of their apps.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui services remove web
  tepui services remove shop                 # the group with all of its apps
  tepui services remove /                    # all apps
  tepui services remove db --keep-volumes    # a later app with the same id has the data again
")]
pub(super) struct RemoveArgs {
    /// Ids of the apps or groups
    #[arg(value_name = "PATH", required = true, value_parser = flags::value::<PathId>)]
    paths: Vec<PathId>,
    /// Keep the data of persistent volumes for a later app with the same id
    #[arg(long, conflicts_with = "delete_volumes")]
    keep_volumes: bool,
    /// Delete persistent volumes with their data
    #[arg(long)]
    delete_volumes: bool,
    #[command(flatten)]
    change: ChangeFlags,
}

/// Starts an instance without its data, on any machine. Its volumes stay on the machine that has them.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui services show db                     # what each instance waits for
  tepui services abandon db.1                # its machine does not return, or has lost the volume
")]
pub(super) struct AbandonArgs {
    /// App and number of the instance, such as db.1
    #[arg(value_name = "APP.NUMBER", value_parser = slot)]
    slot: (PathId, u32),
    #[command(flatten)]
    services: ServicesFlag,
}

/// Starts an instance with a volume that no instance uses, and the data in it.
///
/// The instance starts on the machine that has the volume. If it is running, it is stopped first. It abandons its other
/// volumes, which you can reattach later. If it waits for a choice between volumes, you can also name its present one.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui volumes                                                       # also lists unused volumes
  tepui services reattach db.1.data-6b2ce011
  tepui services reattach db.1.data-6b2ce011 --host=n2                # one of several copies of a disk
  tepui services reattach shop_db.1.data-6b2ce011 --to=shop/postgres  # the app has another id now
")]
pub(super) struct ReattachArgs {
    /// Id of the volume, or the name of an abandoned named volume
    #[arg(value_name = "VOLUME")]
    volume: String,
    /// App whose instance with the same number gets the volume. It need not exist yet [default: the app that had it]
    #[arg(long, value_name = "APP", value_parser = flags::value::<PathId>)]
    to: Option<PathId>,
    /// Host name or agent id of the machine, if several have a copy of the volume
    #[arg(long)]
    host: Option<String>,
    #[command(flatten)]
    services: ServicesFlag,
}

/// Parses the name of a slot.
fn slot(text: &str) -> Result<(PathId, u32), String> {
    let parts = text.rsplit_once('.');
    let number = parts.and_then(|(_, number)| number.parse().ok());
    let (Some((app, _)), Some(number)) = (parts, number) else {
        return Err("expected an app and the number of its instance, such as db.1".to_owned());
    };
    // Names of instances have underscores in place of slashes.
    Ok((flags::value(&app.replace('_', "/"))?, number))
}

pub(super) fn abandon(args: &AbandonArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.services).await?;
        let (app, slot) = args.slot.clone();
        let name = format!("{}.{slot}", app.as_str().trim_start_matches('/'));
        let question = format!(
            "{name} starts with empty volumes, on any machine. If its machine is only cut off, the former instance runs there \
             until the connection returns."
        );
        if !output::confirm(&question)? {
            bail!("nothing was changed: `tepui services show {app}` says what {name} waits for");
        }
        client.ask(AbandonSlot { app, slot }).await?;
        output::note(&format!(
            "tepui: {name} starts without its data, which stays on the previous machine. `tepui volumes` lists the abandoned \
             volume, and `tepui services reattach VOLUME` uses it again"
        ));
        Ok(ExitCode::SUCCESS)
    })
}

pub(super) fn reattach(args: &ReattachArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.services).await?;
        let (volume, to, host) = (args.volume.clone(), args.to.clone(), args.host.clone());
        if to.as_ref().is_some_and(PathId::is_root) {
            bail!("--to names an app, such as shop/db");
        }
        if to.is_some() || host.is_some() {
            let volumes = client.ask(Volumes {}).await?;
            if volumes.iter().any(|it| it.agent_id.is_none()) {
                bail!("the scheduler of services does not support --to and --host: upgrade it");
            }
        }
        let (name, host) = client.ask(ReattachVolume { volume, to, host }).await?;
        let again = if args.to.is_some() { "" } else { " again" };
        output::line(&format!("{name} has this volume{again}, on {host}"))?;
        Ok(ExitCode::SUCCESS)
    })
}

pub(super) fn scale(args: &ScaleArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.change.services).await?;
        let (app, instances, force) = (args.app.clone(), args.instances, args.change.force);
        let scale = Scale { app: app.clone(), instances, force };
        let deployed = client.ask(scale).await?;
        if instances > 1
            && let Ok(view) = client.ask(Show { app: app.clone() }).await
        {
            let port = view.published.first().filter(|_| !view.app.data_volumes().is_empty());
            if let Some(port) = port {
                published::note_separate_data(&view.app.id, instances, port.port.number);
            }
        }
        let action = format!("scaling {app} to {instances}");
        finish(&client, deployed, &action, [app].into(), &args.change).await?;
        Ok(ExitCode::SUCCESS)
    })
}

pub(super) fn restart(args: &RestartArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.change.services).await?;
        let (app, force) = (args.app.clone(), args.change.force);
        let deployed = client.ask(Restart { app, force }).await?;
        let action = format!("restarting {}", args.app);
        finish(&client, deployed, &action, BTreeSet::new(), &args.change).await?;
        Ok(ExitCode::SUCCESS)
    })
}

pub(super) fn roll_back(args: &RollbackArgs) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&args.change.services).await?;
        let (version, force) = (args.to, args.change.force);
        let deployed = match (args.deployment, args.app.clone()) {
            (Some(id), _) if args.leave => {
                client.ask(Abandon { id }).await?;
                return Ok(ExitCode::SUCCESS);
            }
            (Some(id), _) => client.ask(Undo { id }).await?,
            (None, Some(app)) => client.ask(RollBack { app, version, force }).await?,
            (None, None) => bail!("specify an app or a --deployment"),
        };
        finish(&client, deployed, "rolling back", BTreeSet::new(), &args.change).await?;
        Ok(ExitCode::SUCCESS)
    })
}

pub(super) fn remove(args: &RemoveArgs) -> Result<ExitCode> {
    let kept = args.keep_volumes.then_some(LeftVolumes::Kept);
    let volumes = kept.or(args.delete_volumes.then_some(LeftVolumes::Deleted));
    commands::alone(async {
        let client = Client::new(&args.change.services).await?;
        if args.delete_volumes {
            let paths: Vec<&str> = args.paths.iter().map(PathId::as_str).collect();
            let question = format!("This deletes the data of {} for good.", paths.join(", "));
            if !output::confirm(&question)? {
                bail!("nothing was removed: --keep-volumes keeps the data for a later app");
            }
        }
        let mut named = Vec::new();
        if args.delete_volumes {
            named = client.ask(Volumes {}).await?;
            named.retain(|it| it.is_named && args.paths.iter().any(|path| it.app.is_in(path)));
        }
        for name in named.iter().map(|it| &it.name).collect::<SortedSet<_>>() {
            output::note(&format!(
                "warning: the named volume {name} belongs to the role, and is kept: `tepui volumes {name} --destroy` deletes it"
            ));
        }
        for path in args.paths.iter().cloned() {
            let force = args.change.force;
            let action = format!("removing {path}");
            let remove = Remove { path, force, volumes };
            let deployed = client.ask(remove).await?;
            finish(&client, deployed, &action, BTreeSet::new(), &args.change).await?;
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Like [`finish`], for a deployment of new definitions.
pub(in crate::commands) async fn finish_apps(
    client: &Client,
    deployed: Deployed,
    affected: BTreeSet<PathId>,
    flags: &ChangeFlags,
) -> Result<ExitCode> {
    let action = match affected.first() {
        Some(app) if affected.len() == 1 => format!("deploying {app}"),
        _ => "deploying".to_owned(),
    };
    finish(client, deployed, &action, affected, flags).await?;
    Ok(ExitCode::SUCCESS)
}

/// Undoes a deployment and fails if `app` has the hosts of a program, and the level of its store excludes their build.
async fn undo_excluded_build(client: &Client, app: &PathId, deployed: Deployed) -> Result<()> {
    if !app.as_str().ends_with(HOSTS) {
        return Ok(());
    }
    let Ok(view) = client.ask(Show { app: app.clone() }).await else { return Ok(()) };
    let failure =
        view.failure.filter(|it| it.config == view.config && it.at_ms >= deployed.version.0);
    let Some(reason) = failure.as_ref().and_then(excluded_build) else { return Ok(()) };
    match client.ask(Undo { id: deployed.id }).await {
        Ok(_) => bail!("{reason}. The change of {app} was undone"),
        Err(error) => bail!("{reason}. The change of {app} could not be undone: {error}"),
    }
}

/// Prints the started deployment, and waits for its end if requested. The `affected` apps have to work, even if the
/// deployment does not change them.
async fn finish(
    client: &Client,
    deployed: Deployed,
    action: &str,
    mut affected: BTreeSet<PathId>,
    flags: &ChangeFlags,
) -> Result<()> {
    let Deployed { id, version } = deployed;
    match flags.json {
        true => {
            output::json(&json!({"deploymentId": id.to_string(), "version": version.to_string()}))?
        }
        false => output::line(&format!("{action} (deployment {id})"))?,
    }
    if !flags.wait {
        if output::is_terminal() && !flags.json {
            output::note(
                "tepui: `tepui services deployments` shows its progress, and --wait waits for its end",
            );
        }
        return Ok(());
    }
    let (mut progress, mut observer, since) =
        (Progress::default(), Observer::default(), Instant::now());
    loop {
        let all = client.ask_patiently(Deployments {}).await?;
        let deployment = all.into_iter().find(|deployment| deployment.id == id);
        if let Some(deployment) = &deployment {
            let had_failed = progress.has_failed();
            if let [app] = &deployment.apps[..] {
                undo_excluded_build(client, app, deployed).await?;
            }
            for (place, (app, waits)) in deployment.waits.iter().enumerate() {
                let reasons = deployment.reasons.get(place).map_or(&[][..], |it| &it.1);
                let news = progress.news(app, &earlier::reasons(reasons, waits));
                news.iter().for_each(|line| output::note(line));
            }
            if progress.has_failed() && !had_failed {
                output::note(&format!(
                    "tepui: it is started again until the deployment ends. `tepui services rollback --deployment={id}` undoes \
                     the change"
                ));
            }
            affected.extend(deployment.apps.iter().cloned());
        }
        let mut reasons = deployment.iter().flat_map(|it| &it.reasons).flat_map(|it| &it.1);
        if deployment.is_none()
            || progress.has_failed()
            || reasons.any(|it| it.code == Wait::FAILED)
        {
            let group = PathId::root();
            let apps = client.ask_patiently(List { group }).await?;
            for view in judged(&apps, version, &affected) {
                if has_away(view) || view.version < version && view.lacks_instances() {
                    let news =
                        progress.news(&view.app.id, &earlier::reasons(&view.reasons, &view.waits));
                    news.iter().for_each(|line| output::note(line));
                }
            }
            let judged = judged(&apps, version, &affected);
            match observer.look(judged, version, deployment.is_none(), since.elapsed()) {
                Outcome::Works => {
                    if !flags.json {
                        published::print_addresses(client, version).await?;
                    }
                    return Ok(());
                }
                Outcome::Fails(app, reason)
                    if apps.iter().any(|it| it.app.id == app && it.final_failure().is_some()) =>
                {
                    bail!("{app} {reason}. `tepui services logs {app}` prints its output")
                }
                Outcome::Fails(app, reason) => bail!(
                    "{app} {reason}. It is started again until you change or remove it; \
                     `tepui services rollback {app}` restores its earlier version, if it has one"
                ),
                Outcome::Unready(app, reason) => {
                    bail!("{app} {reason}. See `tepui services show {app}`")
                }
                _ => {}
            }
        }
        tokio::time::sleep(LOOK).await;
    }
}
