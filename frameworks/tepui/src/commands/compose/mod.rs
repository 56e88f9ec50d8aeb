//! `tepui compose`: runs the services of Compose files on the cluster.

mod build;
mod config;
mod cp;
mod deployed;
mod down;
mod exec;
mod flags;
mod logs;
mod ls;
mod port;
mod project;
mod ps;
mod pull;
mod restart;
mod rm;
mod run;
mod scale;
mod stop;
mod up;

pub(super) use deploy::compose::role;
pub(super) use project::note_kept_directories;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

use self::project::ProjectFlags;
pub(super) use up::apply;

/// Runs the services of a Compose file on the cluster.
///
/// A project is a group of services, and has the name of its directory. `-f`, `-p` and the other options of the project
/// stand before the command, as in `docker compose`. docs/COMPOSE.md lists what becomes of each key of the file.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose up                    # starts or updates the services, and waits until they are ready
  tepui compose ps
  tepui compose logs -f web
  tepui compose exec db psql -U postgres
  tepui compose run web rake db:migrate     # a container of its own for one command
  tepui compose down                  # ends the services; their volumes are kept
  tepui compose -f compose.yaml -f production.yaml -p shop up --scale=web=3
")]
pub(crate) struct Args {
    #[command(flatten)]
    project: ProjectFlags,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Up(up::Args),
    Build(build::Args),
    Down(down::Args),
    Ps(ps::Args),
    Logs(logs::Args),
    #[command(alias = "convert")]
    Config(config::Args),
    Restart(restart::Args),
    Stop(stop::StopArgs),
    Start(stop::StartArgs),
    Pull(pull::Args),
    Scale(scale::Args),
    Rm(rm::Args),
    Exec(exec::Args),
    Run(run::Args),
    Cp(cp::Args),
    Port(port::Args),
    #[command(alias = "list")]
    Ls(ls::Args),
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the file is invalid, or the cluster does not answer or refuses.
pub(crate) fn run(args: Args) -> Result<ExitCode> {
    let project = &args.project;
    match args.command {
        Command::Up(args) => up::run(project, &args),
        Command::Build(args) => build::run(project, &args),
        Command::Down(args) => down::run(project, &args),
        Command::Ps(args) => ps::run(project, &args),
        Command::Logs(args) => logs::run(project, &args),
        Command::Config(args) => config::run(project, &args),
        Command::Restart(args) => restart::run(project, &args),
        Command::Stop(args) => stop::stop(project, &args),
        Command::Start(args) => stop::start(project, &args),
        Command::Pull(args) => pull::run(project, &args),
        Command::Scale(args) => scale::run(project, &args),
        Command::Rm(args) => rm::run(project, &args),
        Command::Exec(args) => exec::run(project, args),
        Command::Run(args) => run::run(project, args),
        Command::Cp(args) => cp::run(project, args),
        Command::Port(args) => port::run(project, &args),
        Command::Ls(args) => ls::run(&args),
    }
}
