//! `tepui compose up`: starts or updates the services of a project, and waits until they are ready.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use serde_json::Value;
use services::app::App;
use services::compose::Project;
use services::path::PathId;
use services::protocol::{Deploy, Rehearse};
use services::request::{Existing, Request};
use services::scheduler::Impossibles;
use services::view::AppView;
use types::small_code::Collect;

use super::built::{self, Building};
use super::images::{self, When};
use super::project::{ProjectFlags, target, warn};
use super::stop::{self, TimeoutFlag};
use super::uploads::Outgoing;
use super::users::{self, RunAsFlag};
use super::waiting::{Deploying, WaitFlags, wait};
use super::{deployed, secrets, volumes};
use crate::client::Client as Master;
use crate::commands::services::{
    ChangeFlags, Client, ServicesFlag, finish_apps, for_submitter, print_notes, print_preview,
};
use crate::schedulers::SchedulerFlag as _;
use crate::{commands, exit, output};

/// Starts or updates the services, and waits until they are ready or complete.
///
/// Services that the file no longer contains keep running, unless --remove-orphans is set.
#[derive(Debug, clap::Args)]
// In Docker, -V renews volumes. It must not print the version and report success.
#[command(disable_version_flag = true)]
#[command(after_help = "\
Examples:
  tepui compose up
  tepui compose up -d                 # returns at once
  tepui compose up web                # and the services that it depends on
  tepui compose up --scale=worker=5
  tepui compose up --pull=always db   # a new image under the same tag, also for a service with volumes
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
    #[arg(long, value_name = "SERVICE=COUNT", value_parser = super::scale::parse)]
    scale: Vec<(String, u32)>,
    /// Start only the named services
    #[arg(long, requires = "chosen")]
    no_deps: bool,
    /// Replace all instances, also of services that have not changed
    #[arg(long)]
    force_recreate: bool,
    /// Do not apply changes of the file to services that exist
    #[arg(long, conflicts_with = "force_recreate")]
    no_recreate: bool,
    /// When services get the images that their tags refer to now [default: those without volumes, and those with
    /// `pull_policy: always`]
    #[arg(long, value_name = "WHEN")]
    pull: Option<When>,
    #[command(flatten)]
    timeout: TimeoutFlag,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    run_as: RunAsFlag,
    /// Change the user of services, although the files in their volumes belong to the former one
    #[arg(long)]
    force: bool,
    /// Create volumes that take the place of others with data, such as after a change of their key or name. That data is kept
    #[arg(long)]
    new_volumes: bool,
    /// End services that the file no longer contains
    #[arg(long)]
    remove_orphans: bool,
    /// Refuse a file with keys that have no effect here, or with other warnings
    #[arg(long)]
    strict: bool,
    /// Only print what would change
    #[arg(long)]
    dry_run: bool,
    /// Print the changes as JSON
    #[arg(long, requires = "dry_run")]
    json: bool,
    /// Also build the images of services that have an `image`, instead of pulling them
    #[arg(long)]
    build: bool,
    /// Build nothing: use the images that this machine has built, or else those that the cluster runs
    #[arg(long, conflicts_with = "build")]
    no_build: bool,
    /// True if another command starts the services, which is no reason to build their images again.
    #[arg(skip)]
    is_indirect: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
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
        match start(&client, &flags, &args, &[]).await? {
            Started::Preview(code) => Ok(code),
            Started::Deployment(started, _) => {
                let apps = started.apps.iter().filter_map(|id| id.parse().ok()).collect_set();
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

    fn building(&self) -> Building {
        match self {
            Args { build: true, .. } => Building::All,
            Args { no_build: true, .. } => Building::Nothing,
            Args { is_indirect: true, .. } => Building::Missing,
            Args { pull: Some(When::Always), .. } => Building::Unpullable,
            Args { .. } => Building::Usual,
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
            no_recreate: false,
            pull: None,
            timeout: TimeoutFlag::default(),
            waiting: WaitFlags::default(),
            run_as: RunAsFlag::default(),
            force: false,
            new_volumes: false,
            remove_orphans: false,
            strict: false,
            dry_run: false,
            json: false,
            build: false,
            no_build: false,
            is_indirect: false,
            scheduler: scheduler.clone(),
        }
    }
}

/// What a command has started.
enum Started {
    /// Nothing: it has printed what would change.
    Preview(ExitCode),
    Deployment(Deploying, Box<(Project, Master)>),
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
    let (run_as, pull) = (run_as.clone(), Some(When::Missing));
    let args = Args { services, run_as, pull, is_indirect: true, ..Args::with(scheduler) };
    match start(client, flags, &args, &[]).await? {
        Started::Preview(_) => Ok(()),
        Started::Deployment(started, _) => wait((client, scheduler), &started, &args.waiting).await,
    }
}

async fn up(client: &Client, flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    let (started, (project, master)) = match start(client, flags, args, &[]).await? {
        Started::Preview(code) => return Ok(code),
        Started::Deployment(started, rest) => (started, *rest),
    };
    if args.detach && !args.waiting.wait {
        let (group, id) = (&started.group, started.last.id);
        output::line(&format!("{group}: deployment {id}"))?;
        return Ok(ExitCode::SUCCESS);
    }
    wait((client, &args.scheduler), &started, &args.waiting).await?;
    let mut views = deployed::views(client, &project, &[]).await?;
    views.retain(|view| started.apps.contains(view.app.id.as_str()));
    images::warn_about_instances(client, &master, &views).await?;
    if output::is_terminal() {
        output::note(
            "`tepui compose logs -f` follows the output, and `tepui compose down` ends the services",
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Sends the services of a project to the scheduler. `peers` are selected beside the named ones, because they share an image.
async fn start(
    client: &Client,
    flags: &ProjectFlags,
    args: &Args,
    peers: &[String],
) -> Result<Started> {
    let master = Master::new(args.scheduler.master()).await?;
    let target = target(&master).await?;
    let (project, mut converted) =
        flags.convert(&[&args.services, peers].concat(), args.no_deps, target)?;
    let mut state = deployed::State::read(client, &project).await?;
    let role = deployed::role(client, &master).await?;
    volumes::find_data((&master, &role), (&project, &mut converted), (&mut state, target)).await?;
    warn(&converted, args.strict)?;
    converted.store_in(&role);
    let files = (&project, &mut converted);
    let building = (args.building(), &args.services[..]);
    let uploads =
        Outgoing::prepare((&master, &role), files, (Some(client), &state.views), building).await?;
    let mut apps = std::mem::take(&mut converted.apps);
    args.run_as.apply(&mut apps, &state, &project);
    for (name, instances) in &args.scale {
        let id = project.app_of(name);
        let app = apps.iter_mut().find(|app| app.id.as_str() == id);
        let app = app.with_context(|| format!("--scale={name}: there is no such service"))?;
        app.instances = *instances;
    }
    let mut ids = apps.iter().map(|app| app.id.to_string()).collect_set();
    let group: PathId = project.group().parse()?;
    let mut changed = apps.clone();
    changed.retain(|app| !args.no_recreate || state.views.iter().all(|it| it.app.id != app.id));
    let lacks_link = state.warn_about_links(&project, &changed);
    if args.no_deps {
        for app in &mut apps {
            // Only an app that is waiting to start drops dependencies that exist. For a running one, that would change its definition.
            let view = |id: &PathId| state.views.iter().find(|view| view.app.id == *id);
            let is_waiting =
                view(&app.id).is_some_and(|it| it.tasks.is_empty() && it.lacks_instances());
            let is_kept =
                |need: &PathId| ids.contains(need.as_str()) || !is_waiting && view(need).is_some();
            app.dependencies.retain(is_kept);
            app.start_conditions.retain(|need, _| is_kept(need));
        }
    }
    if args.no_recreate {
        check_kept_dependencies(&apps, &state.views)?;
    }
    // A list, not a group, so that other apps in the group stay.
    let json: Value = apps.iter().map(App::to_json).collect();
    let json = for_submitter(client, json.to_string()).await;
    let mut request = Request::new(json, true, Impossibles::Refused); // the last `up` counts
    request.project = Some(project.name.clone());
    request.is_dry_run = args.dry_run;
    request.images.extend(uploads.images.clone().into_iter().map(|(name, it)| (name, Ok(it))));
    request.remove = orphans(&project, &state.views, args);
    let allowed = volumes::Allowed { new_volumes: args.new_volumes, orphans: args.remove_orphans };
    let checked = volumes::check((&master, &role), (&project, &apps), (&state, target), allowed);
    request.volumes = checked.await?;
    request.existing = match (args.force_recreate, args.no_recreate) {
        (true, _) => Existing::Recreated,
        (_, true) => Existing::Kept,
        _ => Existing::Updated,
    };
    images::set_policy(&mut request, &project, &args.services, args.pull.unwrap_or(When::Policy));
    // A change that is refused must leave no directories or secrets behind.
    let rehearsed = client.ask(Rehearse { request: request.clone() }).await?;
    // Services that change because of a shared image must get their definitions from the file, too.
    let changing = rehearsed.preview.apps.iter().filter(|it| it.after.is_some());
    let following = Vec::from_iter(changing.filter(|it| !ids.contains(it.app.as_str())));
    let mut behind = built::left_behind(&apps, &state.views);
    behind
        .extend(state.views.iter().filter(|view| following.iter().any(|it| it.app == view.app.id)));
    behind.retain(|view| project.has_app(view.app.id.as_str()));
    if !behind.is_empty()
        && peers.is_empty()
        && !(args.services.is_empty() || args.no_recreate || args.is_indirect)
    {
        let peers = Vec::from_iter(behind.into_iter().map(stop::name));
        output::note(&format!("also updating {}, because of the same image", peers.join(", ")));
        return Box::pin(start(client, flags, args, &peers)).await;
    }
    print_notes(&rehearsed.notes);
    let lacks_secret = secrets::warn_about_missing((&master, &role), &apps, &converted.files).await;
    if args.strict && (lacks_secret || lacks_link || rehearsed.notes.iter().any(|it| it.is_warning))
    {
        bail!("nothing was changed: --strict allows no warnings");
    }
    let preview = &rehearsed.preview;
    if !args.force {
        let scheduler = deployed::scheduler(client, &master).await?;
        let default = scheduler.and_then(|it| it.user);
        for app in preview.apps.iter().filter_map(|it| it.after.as_ref()) {
            users::check(app, &state, &project, default.as_deref())?;
        }
    }
    // Other services with the same images can change too.
    ids.extend(preview.apps.iter().filter(|it| it.after.is_some()).map(|it| it.app.to_string()));
    let ended = preview.apps.iter().filter(|it| it.ended > 0);
    let ended = ended.map(|it| it.app.clone()).collect_set();
    let is_replaced = |view: &&AppView| ended.contains(&view.app.id);
    let replaced: Vec<AppView> = state.views.iter().filter(is_replaced).cloned().collect();
    images::warn_about_losses(client, &master, &project, &replaced).await?;
    if args.dry_run {
        return print_preview(preview, args.json).map(Started::Preview);
    }
    volumes::warn_if_temporary(&master, preview.apps.iter().filter_map(|it| it.after.as_ref()))
        .await?;
    volumes::make_directories(&converted)?;
    uploads.send().await?;
    secrets::store(&master, &converted.files).await?;
    args.timeout.set(client, &replaced).await?;
    if !request.remove.is_empty() {
        output::note(&format!("removing {}. Their volumes are kept", listed(&request.remove)));
    }
    request.images = rehearsed.images;
    let mut applied = client.ask(Deploy { request }).await?;
    applied.notes.retain(|it| !rehearsed.notes.contains(it));
    print_notes(&applied.notes);
    let last = applied.deployed.context("the scheduler has started no deployment")?;
    let views = deployed::views(client, &project, &[]).await?;
    let applied = views.iter().filter(|it| ids.contains(it.app.id.as_str()));
    users::warn(applied);
    // An unchanged service can be newer than the deployment that this command joins.
    let own = state.views.iter().map(|it| it.version).chain([last.version]).max();
    let deploying = Deploying { group, apps: ids, last, own };
    Ok(Started::Deployment(deploying, Box::new((project, master))))
}

/// Checks that the services that exist, and stay as they are, report the states for which new ones wait.
fn check_kept_dependencies(apps: &[App], views: &[AppView]) -> Result<()> {
    let kept = views.iter().map(|view| (&view.app.id, &view.app)).collect_map();
    for app in apps.iter().filter(|app| !kept.contains_key(&app.id)) {
        for (need, condition) in &app.start_conditions {
            if kept.get(need).is_some_and(|it| !it.can_be_awaited(condition.state)) {
                bail!(
                    "nothing was changed: {need} was started before {} had its condition in `depends_on`, and cannot meet it: \
                     leave out --no-recreate",
                    app.id
                );
            }
        }
    }
    Ok(())
}

/// Returns the apps of a project that its file does not contain, if they are to be removed. Otherwise warns about them.
fn orphans(project: &Project, views: &[AppView], args: &Args) -> Vec<PathId> {
    let all = views.iter().map(|view| &view.app.id);
    let orphans: Vec<PathId> = all.filter(|id| !project.has_app(id.as_str())).cloned().collect();
    if args.remove_orphans {
        return orphans;
    }
    if !orphans.is_empty() && args.services.is_empty() {
        output::note(&format!(
            "warning: not in the file, but still running: {}. --remove-orphans ends them",
            listed(&orphans)
        ));
    }
    Vec::new()
}

fn listed(apps: &[PathId]) -> String {
    apps.iter().map(PathId::as_str).collect::<Vec<_>>().join(", ")
}
