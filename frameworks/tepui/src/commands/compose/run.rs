//! `tepui compose run`: runs one command in a new container of a service.

use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use deploy::compose::{self, RunOptions};
use libproc::env;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rand::Rng as _;
use sdk::Command;
use services::app::App;
use services::compose::Project;
use types::{FrameworkCapability, FrameworkInfo};

use super::flags::RunAsFlag;
use super::project::ProjectFlags;
use crate::client::{Client as Master, MASTER_LOST};
use crate::commands;
use crate::commands::run::FAILOVER;
use crate::commands::services::{Client, ServicesFlag};
use crate::exit;
use crate::misplaced::is_line;
use crate::output;
use crate::run::attachments::{Attachments, holding};
use crate::run::printer::Style;
use crate::run::runner::RunSpec;
use crate::run::session::CommandRun;
use crate::schedulers::SchedulerFlag as _;
use crate::variables::EnvFlags;
use crate::workstation::Here;

/// Runs a command in a new container with the image, variables, files and named volumes of a service, and exits with
/// its exit code.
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
    /// Command to run. Put `--` before one that begins with an option of this command, such as --help [default: that of
    /// the service]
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
    /// Create new volumes although others with data would no longer be used, as with `up`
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
    let mut options = RunOptions::default();
    options.service = args.service.clone();
    options.no_deps = args.no_deps;
    options.no_volumes = args.no_volumes;
    options.new_volumes = args.new_volumes;
    options.build = args.build;
    options.user = args.run_as.choice();
    let terminal = io::stdin().is_terminal() && io::stdout().is_terminal() && !args.no_tty;
    let attachments = Attachments { input: has_input(), terminal, ..Attachments::default() };
    exit::of_command(commands::alone(async {
        let project = flags.load()?;
        let describe = |app: &App| {
            note_directories(&project, &args.service, app);
            work(&args, app, &attachments)
        };
        Box::pin(execute(&args.scheduler, &project, &options, &attachments, &describe)).await
    }))
}

/// Runs a task of a service to its end. `describe`: returns the task for the definition of the service.
pub(super) async fn execute(
    flag: &ServicesFlag,
    project: &Project,
    options: &RunOptions,
    attachments: &Attachments,
    describe: &dyn Fn(&App) -> Result<RunSpec>,
) -> Result<ExitCode> {
    let cluster = Master::patient(flag.master(), MASTER_LOST).await?;
    let scheduler = Client::new(flag).await;
    let plan = compose::run(&cluster, &scheduler, &Here, project, options).await?;
    let mut work = describe(&plan.app)?;
    let role = Box::pin(plan.carry_out(&mut work.spec)).await?;
    let mut info = FrameworkInfo::new(format!("run {}", work.name)).role(role);
    info.user = work.spec.run_as.clone().or_else(|| cluster.submitter());
    info.principal = cluster.principal();
    info = sdk::without_successor(info, FAILOVER);
    if !work.spec.need.total_gpus().is_zero() {
        info.capabilities.insert(FrameworkCapability::GpuResources);
    }
    let session = CommandRun::start(cluster.clone(), cluster.line(), work, info, Style::Plain)?;
    session.attachments(attachments.clone()).run(false).await
}

/// Names the directories whose new files do not arrive on this machine.
fn note_directories(project: &Project, service: &str, app: &App) {
    for (mount, volume) in app.externals().filter(|(mount, _)| mount.mode != "RO") {
        let (path, name) = (&mount.container_path, &volume.name);
        if project.is_volume_of_path(name) {
            output::note(&format!(
                "files in {path} are kept in the volume {name}: `tepui compose cp {service}:{path} .` fetches them"
            ));
        }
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

/// Describes a task of a service that only waits.
pub(super) fn waiting(service: &str, app: &App) -> RunSpec {
    RunSpec {
        name: format!("{service}-run"),
        spec: app.task_spec(),
        command: holding(),
        wanted: holding(),
        uses_entrypoint: false,
        typed: Default::default(),
        files: app.files(),
        instances: 1,
        mark: format!("{:06x}", env::rng().random_range(0..1 << 24)),
        service: Some(app.id.to_string()),
    }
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
        spec,
        command: match attachments.is_nothing() {
            true => command.clone(),
            false => holding(),
        },
        uses_entrypoint: matches!(&command, Command::Image(words) if !words.is_empty()),
        wanted: command,
        typed: (args.command.clone(), Vec::new()),
        ..waiting(&args.service, app)
    })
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
