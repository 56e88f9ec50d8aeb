//! `tepui compose run`: runs one command in a new container of a service.

use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::process::ExitCode;

use anyhow::{Context as _, Result, anyhow, bail};
use api::claims::NamedVolume;
use api::master::Claim;
use libproc::env;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rand::Rng as _;
use sdk::{Command, TaskSpec};
use services::app::{App, AwaitedState};
use services::compose::Project;
use services::protocol::ClaimVolumes;
use services::request::Claimed;
use services::scheduler::{VolumeOptions, claim_for};
use types::{FrameworkCapability, FrameworkInfo, Role};

use super::built::Building;
use super::project::{ProjectFlags, target, warn};
use super::uploads::Outgoing;
use super::users::RunAsFlag;
use super::{deployed, images, secrets, up, volumes};
use crate::client::{Client as Master, MASTER_LOST};
use crate::commands;
use crate::commands::run::FAILOVER;
use crate::commands::services::{Client, ServicesFlag, for_submitter, print_notes};
use crate::exit;
use crate::misplaced::is_line;
use crate::output;
use crate::run::attachments::{Attachments, holding};
use crate::run::printer::Style;
use crate::run::runner::RunSpec;
use crate::run::session::CommandRun;
use crate::schedulers::SchedulerFlag as _;
use crate::variables::EnvFlags;

/// Runs a command in a new container with the image, variables, files and named volumes of a service, and exits with its exit code.
///
/// The services that it depends on are started first. The ports of the service are not published. The command gets
/// standard input, which requires /bin/sh in the image, unless that input is /dev/null.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose run web rake db:migrate
  tepui compose run --rm web sh       # a shell, if this is a terminal
  tepui compose run -T --no-deps web env
")]
pub(super) struct Args {
    /// Service whose container is used
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Command to run. Put `--` before one that begins with an option of this command, such as --help [default: that of the service]
    #[arg(value_name = "COMMAND", trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
    /// Use no terminal
    #[arg(long, short = 'T')]
    no_tty: bool,
    /// Program and first arguments before the command, or '' for none [default: the entrypoint of the service]
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    #[command(flatten)]
    env: EnvFlags,
    /// User of the image to run as [default: that of the service]
    #[arg(long, short, value_name = "USER[:GROUP]")]
    user: Option<String>,
    #[command(flatten)]
    run_as: RunAsFlag,
    /// Directory in which the command starts [default: that of the service]
    #[arg(long, short, value_name = "PATH")]
    workdir: Option<String>,
    /// Do not start the services that it depends on
    #[arg(long)]
    no_deps: bool,
    /// Run without the named volumes of the service, on any machine
    #[arg(long)]
    no_volumes: bool,
    /// Create volumes that take the place of others with data, as with `up`
    #[arg(long, conflicts_with = "no_volumes")]
    new_volumes: bool,
    /// Has no effect: the command always gets standard input
    #[arg(long, short, hide = true)]
    interactive: bool,
    /// Has no effect: the command gets a terminal if this is one
    #[arg(long, short, hide = true, conflicts_with = "no_tty")]
    tty: bool,
    /// Build the image of the service first
    #[arg(long)]
    build: bool,
    /// Has no effect: the container is always removed
    #[arg(long, hide = true)]
    rm: bool,
    #[command(flatten)]
    scheduler: ServicesFlag,
}

pub(super) fn run(flags: &ProjectFlags, args: Args) -> Result<ExitCode> {
    exit::of_command(commands::alone(async {
        let master = Master::patient(args.scheduler.master(), MASTER_LOST).await?;
        let service = std::slice::from_ref(&args.service);
        let target = target(&master).await?;
        let (project, mut converted) = flags.convert(service, true, target)?;
        // A command that needs no other service also works on a cluster without a scheduler.
        let client = Client::new(&args.scheduler).await;
        let (mut state, role) = match &client {
            Err(_) if deployed::schedulers(&master).await? == 0 => {
                (deployed::State::default(), Role::any())
            }
            Err(error) => bail!("{error:#}"),
            Ok(client) => (
                deployed::State::read(client, &project).await?,
                deployed::role(client, &master).await?,
            ),
        };
        volumes::find_data((&master, &role), (&project, &mut converted), (&mut state, target))
            .await?;
        warn(&converted, false)?;
        converted.store_in(&role);
        let building = if args.build { Building::All } else { Building::Missing };
        let files = (&project, &mut converted);
        let uploads = Outgoing::prepare(
            (&master, &role),
            files,
            (client.as_ref().ok(), &state.views),
            (building, service),
        )
        .await?;
        let mut apps = std::mem::take(&mut converted.apps);
        args.run_as.apply(&mut apps, &state, &project);
        images::use_deployed(&mut apps, &state);
        state.warn_about_links(&project, &apps);
        let app = apps.into_iter().next();
        let mut app = app.context("the file has no such service")?;
        app.validate()?;
        app.leave_volumes_of_instances(args.no_volumes);
        let apps = (&project, std::slice::from_ref(&app));
        let allowed = volumes::Allowed { new_volumes: args.new_volumes, orphans: true };
        let options = volumes::check((&master, &role), apps, (&state, target), allowed).await?;
        let attachments = args.attachments();
        let mut work = work(&args, &app, &attachments)?;
        if !args.no_deps {
            note_complete_needs(&app, &state);
            let is_optional = |need: &String| {
                let mut conditions = app.start_conditions.iter();
                conditions.any(|(id, it)| it.optional && id.as_str() == project.app_of(need))
            };
            let needs = unready_needs(&args, &app, &project, &state);
            let (optional, required): (Vec<_>, Vec<_>) = needs.into_iter().partition(is_optional);
            let start = async |needs| {
                let client = client.as_ref().map_err(|error| anyhow!("{error:#}"))?;
                up::up_services(client, flags, needs, (&args.scheduler, &args.run_as)).await
            };
            if !required.is_empty() {
                start(required).await?;
            }
            if !optional.is_empty()
                && let Err(error) = start(optional).await
            {
                output::note(&format!(
                    "warning: the command runs without an optional dependency: {error:#}"
                ));
            }
        }
        if app.has_named_volumes() {
            let claimed = claim(client.as_ref().ok(), (&master, &role), &app, options).await?;
            print_notes(&claimed.notes);
            app.pin(&claimed.digest.unwrap_or_default());
            work.spec.image = app.task_spec().image;
            mount(&mut work.spec, &app, &claimed.volumes)?;
        }
        volumes::make_directories(&converted)?;
        uploads.send().await?;
        secrets::store(&master, &converted.files).await?;
        start(master, role, work, attachments).await
    }))
}

impl Args {
    fn attachments(&self) -> Attachments {
        let is_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
        let terminal = is_terminal && !self.no_tty;
        Attachments { files: Vec::new(), input: has_input(), terminal }
    }
}

/// Returns whether standard input can have data: it is neither /dev/null nor an empty pipe without a writer.
fn has_input() -> bool {
    let stdin = io::stdin();
    let file = stdin.as_fd().try_clone_to_owned().map(std::fs::File::from);
    let about = file.and_then(|file| file.metadata());
    let is_stream = about.is_ok_and(|about| !about.file_type().is_char_device());
    let mut polled = [PollFd::new(stdin.as_fd(), PollFlags::POLLIN)];
    let is_polled = poll(&mut polled, PollTimeout::ZERO).is_ok();
    let has_ended = is_polled && polled[0].revents() == Some(PollFlags::POLLHUP);
    stdin.is_terminal() || is_stream && !has_ended
}

/// Returns the services that a service depends on, or none if all of them are ready, and meet its conditions.
fn unready_needs(
    args: &Args,
    waiting: &App,
    project: &Project,
    state: &deployed::State,
) -> Vec<String> {
    let mut services = project.services().filter(|(name, _)| **name == args.service);
    let needs = services.find_map(|(_, service)| service.get("depends_on")?.as_object());
    let needs: Vec<String> = needs.into_iter().flat_map(|it| it.keys().cloned()).collect();
    let is_ready = |need: &String| {
        let app = project.app_of(need);
        let mut views = state.views.iter().filter(|view| view.app.id.as_str() == app);
        views.any(|view| {
            let condition = waiting.start_conditions.get(&view.app.id);
            let state = condition.map_or(AwaitedState::Started, |it| it.state);
            let is_met = state != AwaitedState::Complete || view.complete >= view.app.instances;
            view.app.instances > 0
                && !view.lacks_instances()
                && view.app.can_be_awaited(state)
                && is_met
        })
    };
    // A complete migration does not show that its database runs.
    let ids = Vec::from_iter(needs.iter().filter_map(|it| project.app_of(it).parse().ok()));
    match needs.iter().all(is_ready)
        && super::stop::stopped_with_needs(&state.views, &ids).is_empty()
    {
        true => Vec::new(),
        false => needs,
    }
}

/// Names the dependencies that have completed earlier. They may have changed in the file since, which only `up` applies.
fn note_complete_needs(app: &App, state: &deployed::State) {
    let needs = state.views.iter().filter(|view| app.start_conditions.contains_key(&view.app.id));
    for view in needs.filter(|view| view.complete >= view.app.instances.max(1)) {
        let name = super::stop::name(view);
        output::note(&format!(
            "{name} has completed earlier: if it has changed since, `tepui compose up {name}` runs it again"
        ));
    }
}

/// Claims the named volumes of a service. `client`: its scheduler, which knows the volumes of earlier releases, and looks up
/// images.
async fn claim(
    client: Option<&Client>,
    (master, role): (&Master, &Role),
    app: &App,
    options: VolumeOptions,
) -> Result<Claimed> {
    let (dependencies, start_conditions) = Default::default();
    let app = App { instances: 1, dependencies, start_conditions, ..app.clone() };
    if let Some(client) = client {
        let json = for_submitter(client, app.to_json().to_string()).await;
        return Ok(client.ask(ClaimVolumes { json, options }).await?);
    }
    let mut wanted = claim_for(role, &[&app]);
    wanted.user = app.user.or_else(|| master.submitter());
    wanted.allows_new_volumes = options.allows_new;
    options.complete(&mut wanted);
    let mut claimed = Claimed::default();
    claimed.volumes = master.ask(Claim { wanted }).await??;
    Ok(claimed)
}

/// Mounts the named volumes of a service in a task, and places it on their machine.
fn mount(spec: &mut TaskSpec, app: &App, claimed: &[NamedVolume]) -> Result<()> {
    for mut mount in app.named_mounts(1) {
        let volume = claimed.iter().find(|it| it.name() == mount.name);
        let volume =
            volume.with_context(|| format!("the master has not granted {}", mount.name))?;
        volume.check_ready()?;
        if !spec.constraints.contains(&volume.constraint()) {
            spec.constraints.push(volume.constraint());
        }
        mount.id = Some(volume.id.clone());
        spec.options.volumes.push(mount);
    }
    Ok(())
}

/// Describes the task.
fn work(args: &Args, app: &App, attachments: &Attachments) -> Result<RunSpec> {
    let mut spec = app.task_spec();
    spec.env.extend(args.env.all()?);
    let words = match (args.command.is_empty(), &args.entrypoint) {
        (true, None) => app.args.clone().unwrap_or_default(),
        _ => args.command.clone(),
    };
    let entrypoint = match &args.entrypoint {
        Some(line) if line.is_empty() || is_line(line) => {
            Some(shlex::split(line).context("--entrypoint has a quote that is not closed")?)
        }
        Some(program) => Some(vec![program.clone()]),
        None => app.entrypoint.clone(),
    };
    let command = match entrypoint {
        Some(entrypoint) => Command::Argv([entrypoint, words].concat()),
        None => Command::Image(words),
    };
    for (name, value) in [("user", &args.user), ("workdir", &args.workdir)] {
        if let Some(value) = value.as_ref().filter(|it| !it.is_empty()) {
            spec.options.set_container(name, value);
        }
    }
    spec.validate(&command)?;
    Ok(RunSpec {
        name: format!("{}-run", args.service),
        spec,
        command: match attachments.is_nothing() {
            true => command.clone(),
            false => holding(),
        },
        uses_entrypoint: matches!(&command, Command::Image(words) if !words.is_empty()),
        wanted: command,
        typed: (args.command.clone(), Vec::new()),
        files: app.files(),
        instances: 1,
        mark: format!("{:06x}", env::rng().random_range(0..1 << 24)),
        service: Some(app.id.to_string()),
    })
}

/// Runs the task to its end.
async fn start(
    client: Master,
    role: Role,
    work: RunSpec,
    attachments: Attachments,
) -> Result<ExitCode> {
    let mut info = FrameworkInfo::new(format!("run {}", work.name)).role(role);
    info.user = work.spec.run_as.clone().or_else(|| client.submitter());
    info.principal = client.principal();
    info.failover_timeout = FAILOVER;
    if !work.spec.need.total_gpus().is_zero() {
        info.capabilities.insert(FrameworkCapability::GpuResources);
    }
    let master = client.line();
    let session = CommandRun::start(client, master, work, info, Style::Plain)?;
    session.attachments(attachments).run(false).await
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use serde_json::{Value, json};
    use services::app::read_app;
    use services::path::PathId;

    use super::*;

    #[derive(Debug, clap::Parser)]
    struct Wrapped {
        #[command(flatten)]
        args: Args,
    }

    fn work_of(words: &[&str], app: Value) -> Result<RunSpec> {
        let args = Wrapped::parse_from([&["run"], words].concat()).args;
        let app = read_app(app, &PathId::root())?;
        work(&args, &app, &Attachments::default())
    }

    fn app(volumes: Value) -> Value {
        let docker = json!({"image": "shop", "parameters": [{"key": "user", "value": "www"}]});
        json!({
            "id": "/shop/web", "args": ["serve"], "env": {"A": "1", "B": "1"},
            "container": {"type": "MESOS", "docker": docker, "volumes": volumes},
        })
    }

    #[test]
    fn entrypoint_can_be_empty_or_have_arguments() {
        let mut cleared = app(json!([]));
        cleared["entrypoint"] = json!([]);
        for (words, app, expected) in [
            (&["web"][..], cleared.clone(), "serve"),
            (&["web", "env"], cleared, "env"),
            (&["--entrypoint=", "web", "env"], app(json!([])), "env"),
            (&["--entrypoint=sh -c", "web", "a b"], app(json!([])), "sh,-c,a b"),
            (&["--entrypoint=/bin/sh -c", "web", "a"], app(json!([])), "/bin/sh,-c,a"),
            (&["--entrypoint=/opt/My App/run", "web"], app(json!([])), "/opt/My App/run"),
            (&["--entrypoint=sh", "web", "-c", "a b"], app(json!([])), "sh,-c,a b"),
        ] {
            let expected = Command::Argv(expected.split(',').map(str::to_owned).collect());
            assert_eq!(work_of(words, app).unwrap().command, expected);
        }
    }

    #[test]
    fn command_runs_with_the_settings_of_the_service() {
        let volume = json!({"containerPath": "/app", "hostPath": "/srv", "mode": "RO"});
        let words = ["-T", "-eB=2", "-u=root", "web", "rake", "-T"];
        let work = work_of(&words, app(json!([volume]))).unwrap();
        let words = ["rake", "-T"].map(str::to_owned);
        assert_eq!(work.command, Command::Image(words.to_vec()));
        assert_eq!((&*work.spec.env["A"], &*work.spec.env["B"]), ("1", "2"));
        assert!(work.spec.volumes[0].read_only && work.uses_entrypoint);
        assert_eq!(work.spec.options.container, [("user".to_owned(), "root".to_owned())]);
        assert_eq!(work.service.as_deref(), Some("/shop/web"));
        let default = work_of(&["web"], app(json!([]))).unwrap();
        assert_eq!(default.command, Command::Image(vec!["serve".to_owned()]));
        let other = work_of(&["--entrypoint=sh", "web"], app(json!([]))).unwrap();
        assert_eq!(other.command, Command::Argv(vec!["sh".to_owned()]));
    }
}
