//! `tepui compose up`: starts or updates the services of a project, and waits until they are ready.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use api::work::Wait;
use client::earlier;
use libproc::env::Instant;
use serde_json::Value;
use services::app::App;
use services::compose::Project;
use services::outcome::{Observer, Outcome};
use services::path::PathId;
use services::protocol::{Apply, Deployments, Foresee, List, Recreate, Remove};
use services::scheduler::{Deployed, Impossibles, LeftVolumes};
use services::view::AppView;

use super::images::{self, Pull};
use super::project::{ProjectFlags, target, warn};
use super::users::{self, RunAsFlag};
use super::{deployed, secrets, volumes};
use crate::client::Client as Master;
use crate::commands::services::{
    ChangeFlags, Client, ServicesFlag, closed, finish_apps, for_submitter, print_preview, url,
};
use crate::schedulers::SchedulerFlag as _;
use crate::{commands, exit, output};

/// Interval at which the services are checked.
const LOOK: Duration = Duration::from_millis(200);
/// Time after which it is printed what services wait for.
const PATIENCE: Duration = Duration::from_secs(3);
/// Maximum time to wait until machines listen on published ports.
const LISTEN: Duration = Duration::from_secs(20);
/// Advice after [`LISTEN`] for services that never open this port.
const UNCHECKED: &str = "if the program does not use that port, add `healthcheck: {disable: true}`";

/// Starts or updates the services, and waits until they are ready or complete.
///
/// Services that the file no longer contains keep running, unless --remove-orphans is set.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose up
  tepui compose up -d                 # returns at once
  tepui compose up web                # and the services that it depends on
  tepui compose up --scale=worker=5
  tepui compose up --pull=always web  # after a new image was pushed under the same tag
  tepui compose up --dry-run          # what would change, field by field
")]
pub(super) struct Args {
    /// Services to start, with those that they depend on [default: all]
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    /// Return without waiting for the services
    #[arg(long, short)]
    detach: bool,
    /// Number of instances of a service, in place of that in the file. Repeatable
    #[arg(long, value_name = "SERVICE=COUNT", value_parser = scale)]
    scale: Vec<(String, u32)>,
    /// Start only the named services
    #[arg(long, requires = "chosen")]
    no_deps: bool,
    /// Replace all instances, also of services that have not changed
    #[arg(long)]
    force_recreate: bool,
    /// When agents pull images. The choice holds for these services until their `image` changes, or until `down` [default:
    /// the `pull_policy` of each]
    #[arg(long, value_name = "WHEN")]
    pull: Option<Pull>,
    #[command(flatten)]
    run_as: RunAsFlag,
    /// Change the user of services, although the files in their volumes belong to the former one
    #[arg(long)]
    force: bool,
    /// End services that the file no longer contains
    #[arg(long)]
    remove_orphans: bool,
    /// Refuse a file with keys that have no effect here
    #[arg(long)]
    strict: bool,
    /// Only print what would change
    #[arg(long)]
    dry_run: bool,
    /// Print the changes as JSON
    #[arg(long, requires = "dry_run")]
    json: bool,
    /// Agents do not build images
    #[arg(long, hide = true)]
    build: bool,
    /// Has no effect, as agents do not build images
    #[arg(long, hide = true)]
    no_build: bool,
    /// Has no effect, as this is the default
    #[arg(long, hide = true, conflicts_with = "detach")]
    wait: bool,
    /// True if another command starts the services, which is no reason to pull their images again.
    #[arg(skip)]
    is_indirect: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

fn scale(text: &str) -> Result<(String, u32), String> {
    let parts = text.split_once('=');
    let parts = parts.and_then(|(name, count)| Some((name.to_owned(), count.parse().ok()?)));
    parts.ok_or_else(|| "expected a service and a number, such as web=3".to_owned())
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    if args.build {
        bail!(
            "agents do not build images: run `docker compose build --push`, and then this command with --pull=always instead of --build"
        );
    }
    args.with_exit_code(commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        up(&client, flags, args).await
    }))
}

/// Applies a Compose file for `tepui services apply`.
///
/// # Errors
/// Fails if the file is invalid, or the cluster does not answer or refuses.
pub(in crate::commands) fn apply(
    files: &[PathBuf],
    change: &ChangeFlags,
    dry_run: bool,
    remove_orphans: bool,
) -> Result<ExitCode> {
    if files.iter().any(|file| file == Path::new("-")) {
        bail!("this is a Compose file: use `tepui compose -f - up`");
    }
    let flags = ProjectFlags::of_files(files);
    let args = Args {
        dry_run,
        json: change.json,
        force: change.force,
        remove_orphans,
        ..Args::with(&change.services)
    };
    args.with_exit_code(commands::alone(async {
        let client = Client::new(&args.scheduler).await?;
        match start(&client, &flags, &args).await? {
            Started::Preview(code) => Ok(code),
            Started::Deployment(started) => {
                let apps = started.apps.iter().filter_map(|id| id.parse().ok()).collect();
                finish_apps(&client, started.last, apps, change).await
            }
        }
    }))
}

impl Args {
    /// Gives the errors of a dry run another exit code than its changes.
    fn with_exit_code(&self, result: Result<ExitCode>) -> Result<ExitCode> {
        match self.dry_run {
            true => exit::of_comparison(result),
            false => result,
        }
    }

    /// Returns the defaults for a scheduler.
    fn with(scheduler: &ServicesFlag) -> Args {
        Args {
            services: Vec::new(),
            detach: false,
            scale: Vec::new(),
            no_deps: false,
            force_recreate: false,
            pull: None,
            run_as: RunAsFlag::default(),
            force: false,
            remove_orphans: false,
            strict: false,
            dry_run: false,
            json: false,
            build: false,
            no_build: false,
            wait: false,
            is_indirect: false,
            scheduler: scheduler.clone(),
        }
    }
}

/// What a command has started.
enum Started {
    /// Nothing: it has printed what would change.
    Preview(ExitCode),
    Deployment(Deploying),
}

/// The last deployment of a change, and the apps that it contains.
struct Deploying {
    project: Box<Project>,
    master: Box<Master>,
    group: PathId,
    apps: BTreeSet<String>,
    last: Deployed,
}

/// Starts some services and those that they depend on, and waits until they are ready.
///
/// # Errors
/// Fails if the file is invalid, or the cluster does not answer or refuses.
pub(super) async fn up_services(
    client: &Client,
    flags: &ProjectFlags,
    services: Vec<String>,
    (scheduler, run_as): (&ServicesFlag, &RunAsFlag),
) -> Result<()> {
    let args =
        Args { services, run_as: run_as.clone(), is_indirect: true, ..Args::with(scheduler) };
    match start(client, flags, &args).await? {
        Started::Preview(_) => Ok(()),
        Started::Deployment(started) => wait(client, &started).await,
    }
}

async fn up(client: &Client, flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let started = match start(client, flags, args).await? {
        Started::Preview(code) => return Ok(code),
        Started::Deployment(started) => started,
    };
    if args.detach {
        let (group, id) = (&started.group, started.last.id);
        output::line(&format!("{group}: deployment {id}"))?;
        return Ok(ExitCode::SUCCESS);
    }
    wait(client, &started).await?;
    let mut views = deployed::views(client, &started.project, &[]).await?;
    views.retain(|view| started.apps.contains(view.app.id.as_str()));
    images::warn_about_instances(client, &started.master, &views).await?;
    if output::is_terminal() {
        output::note(
            "`tepui compose logs -f` follows the output, and `tepui compose down` ends the services",
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Sends the services of a project to the scheduler.
async fn start(client: &Client, flags: &ProjectFlags, args: &Args) -> Result<Started> {
    let master = Master::new(args.scheduler.master()).await?;
    let target = target(&master).await?;
    let (project, mut converted) = flags.convert(&args.services, args.no_deps, target)?;
    warn(&converted, args.strict)?;
    let state = deployed::State::read(client, &project).await?;
    let existing = volumes::check(&project, &converted, &state, target)?;
    if !converted.files.is_empty() {
        converted.store_in(&deployed::role(client, &master).await?);
    }
    let mut apps = std::mem::take(&mut converted.apps);
    apps.iter_mut().for_each(|app| existing.keep_names(app));
    args.run_as.apply(&mut apps, &state, &project);
    let not_pulled = images::choose(&mut apps, &state.views, args.pull, !args.is_indirect);
    for (name, instances) in &args.scale {
        let id = project.app_of(name);
        let app = apps.iter_mut().find(|app| app.id.as_str() == id);
        let app = app.with_context(|| format!("--scale={name}: there is no such service"))?;
        let mut volumes = converted.volumes.iter();
        let own = volumes.find(|it| it.service == *name && it.directory.is_none());
        if let Some(volume) = own.filter(|_| *instances > 1) {
            output::note(&format!(
                "warning: --scale={name}: each instance has a volume {} of its own, instead of a common one",
                volume.key
            ));
        }
        app.instances = *instances;
    }
    let ids: BTreeSet<String> = apps.iter().map(|app| app.id.to_string()).collect();
    let group: PathId = project.group().parse()?;
    if args.no_deps {
        let is_known = |need: &PathId| {
            ids.contains(need.as_str()) || state.views.iter().any(|view| view.app.id == *need)
        };
        for app in &mut apps {
            app.dependencies.retain(is_known);
            app.start_conditions.retain(|need, _| is_known(need));
        }
    }
    // A list, not a group, so that other apps in the group stay.
    let json: Value = apps.iter().map(App::to_json).collect();
    let json = for_submitter(client, json.to_string()).await;
    let (force, impossible) = (true, Impossibles::Refused); // the last `up` counts
    let foresee = Foresee { json: json.clone(), force, impossible };
    // A change that is refused must leave no directories or secrets behind.
    let preview = client.ask(foresee.clone()).await;
    if let Ok(preview) = &preview
        && !args.force
        && !converted.volumes.is_empty()
    {
        let scheduler = deployed::scheduler(client, &master).await?;
        let default = scheduler.and_then(|it| it.user);
        for app in preview.apps.iter().filter_map(|it| it.after.as_ref()) {
            users::check(app, &state, &converted.volumes, default.as_deref())?;
        }
    }
    if args.dry_run {
        let printed = print_preview(client, foresee, args.json).await;
        return printed.map(Started::Preview);
    }
    let preview = preview?;
    let is_replaced = |view: &&AppView| {
        let mut changes = preview.apps.iter();
        let is_ended = changes.any(|it| it.app == view.app.id && it.ended > 0);
        is_ended || args.force_recreate && ids.contains(view.app.id.as_str())
    };
    let replaced: Vec<AppView> = state.views.iter().filter(is_replaced).cloned().collect();
    images::warn_about_losses(client, &master, &project, &replaced).await?;
    volumes::warn_if_temporary(&master, &converted).await?;
    volumes::make_directories(&converted)?;
    secrets::store(&master, &converted.files).await?;
    secrets::warn_about_missing(&master, &apps).await;
    let last = match args.force_recreate {
        true => client.ask(Recreate { json, force }).await?,
        false => {
            let apply = Apply { json, force, impossible };
            client.ask(apply).await?
        }
    };
    let views = deployed::views(client, &project, &[]).await?;
    let applied = views.iter().filter(|it| ids.contains(it.app.id.as_str()));
    users::warn(applied);
    if !args.is_indirect {
        images::note_not_pulled(&not_pulled);
    }
    if args.services.is_empty() {
        let all = views.into_iter().map(|view| view.app.id);
        let orphans = all.filter(|id| !project.has_app(id.as_str()));
        remove_orphans(client, orphans.collect(), args.remove_orphans).await?;
    }
    Ok(Started::Deployment(Deploying {
        project: Box::new(project),
        master: Box::new(master),
        group,
        apps: ids,
        last,
    }))
}

/// Removes apps that the file does not contain, or names them.
async fn remove_orphans(client: &Client, orphans: Vec<PathId>, is_asked: bool) -> Result<()> {
    let names: Vec<&str> = orphans.iter().map(PathId::as_str).collect();
    let names = names.join(", ");
    match (names.is_empty(), is_asked) {
        (true, _) => return Ok(()),
        (false, true) => output::note(&format!("removing {names}. Their volumes are kept")),
        (false, false) => output::note(&format!(
            "warning: not in the file, but still running: {names}. --remove-orphans ends them"
        )),
    }
    for path in orphans.into_iter().filter(|_| is_asked) {
        let remove = Remove { path, force: true, volumes: Some(LeftVolumes::Kept) };
        client.ask(remove).await?;
    }
    Ok(())
}

/// Waits until all services work, and prints each one when it does.
async fn wait(client: &Client, started: &Deploying) -> Result<()> {
    let Deploying { group, apps, last, .. } = started;
    let (since, mut observer) = (Instant::now(), Observer::default());
    let (mut printed, mut told) = (BTreeSet::new(), BTreeSet::new());
    let names = apps.iter().map(|id| short(id, group).len());
    let width = names.max().unwrap_or(0);
    loop {
        let deployments = client.ask_patiently(Deployments {}).await?;
        let is_complete = !deployments.iter().any(|deployment| deployment.id == last.id);
        let all = List { group: group.clone() };
        let mut views = client.ask_patiently(all).await?;
        views.retain(|view| apps.contains(view.app.id.as_str()));
        // Includes services that have not changed, but not those that others have changed since.
        let judged = views.iter().filter(|view| view.version <= last.version);
        let outcome = observer.look(judged, last.version, is_complete, since.elapsed());
        let (works, is_late) = (outcome == Outcome::Works, since.elapsed() > LISTEN);
        for view in &views {
            let id = view.app.id.as_str();
            let name = short(id, group);
            if printed.contains(id) {
                continue;
            }
            if let Some(state) = state(view, works, is_late) {
                output::line(&format!("{name:width$}  {state}"))?;
                printed.insert(id.to_owned());
                continue;
            }
            let reasons = earlier::reasons(&view.reasons, &view.waits);
            for note in notes(&reasons, since.elapsed()) {
                let line = format!("{name:width$}  {note}");
                if told.insert(line.clone()) {
                    output::note(&line);
                }
            }
        }
        match outcome {
            Outcome::Works if printed.len() >= views.len() => {
                views.retain(|view| view.app.instances > 0);
                let ports = views.iter().filter_map(|view| view.published.first());
                return closed(ports).map_or(Ok(()), |closed| Err(anyhow!(closed)));
            }
            Outcome::Fails(app, reason) | Outcome::Unready(app, reason) => {
                let name = short(app.as_str(), group);
                bail!("{name} {reason}. `tepui compose logs {name}` prints its output")
            }
            _ => {}
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Returns what is printed about a service that has not been ready for some time.
fn notes(reasons: &[Wait], waited: Duration) -> Vec<&str> {
    let shown = reasons.iter().filter(|it| it.code != Wait::TURN && waited > PATIENCE);
    let is_closed = waited > LISTEN && reasons.iter().any(|it| it.code == Wait::PORT);
    shown.map(|it| it.text.as_str()).chain(is_closed.then_some(UNCHECKED)).collect()
}

/// Returns the name of an app within its group.
fn short<'a>(id: &'a str, group: &PathId) -> &'a str {
    let inner = id.strip_prefix(group.as_str());
    inner.map_or(id, |inner| inner.trim_start_matches('/'))
}

/// Describes a service that works. `None`: it does not yet, or no machine listens on its port. `works`: all services have run
/// for a while. `is_late`: machines should listen by now.
fn state(view: &AppView, works: bool, is_late: bool) -> Option<String> {
    let instances = view.app.instances;
    let is_current = view.tasks.iter().all(|task| task.config == view.config);
    let is_checked = !view.app.health_checks.is_empty();
    let text = match url(view) {
        _ if !is_current || view.lacks_instances() => {
            return (works && is_late).then(|| "started, but not ready yet".to_owned());
        }
        _ if instances == 0 => "stopped".to_owned(),
        _ if view.complete >= instances => "complete".to_owned(),
        // Its program may still exit.
        _ if !is_checked && !works => return None,
        Some(url) => format!("ready at {url}"),
        None if view.published.is_empty() => "ready".to_owned(),
        None if !is_late => return None,
        None => "ready, but no machine listens on its port".to_owned(),
    };
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_follow_codes_whatever_the_texts_are() {
        for text in ["", "/db, which is deployed first", "to accept connections"] {
            let reasons =
                [Wait::TURN, Wait::STARTING, Wait::PORT].map(|code| Wait::new(code, text));
            assert_eq!(notes(&reasons, PATIENCE), [""; 0]);
            assert_eq!(notes(&reasons[..2], 2 * LISTEN), [text]);
            assert_eq!(notes(&reasons, 2 * LISTEN), [text, text, UNCHECKED]);
        }
    }
}
