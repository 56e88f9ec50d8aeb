//! `tepui compose exec`: runs a command beside an instance of a service.

use std::process::ExitCode;

use anyhow::Result;

use super::deployed;
use super::project::ProjectFlags;
use crate::commands::{self, exec};

/// Runs a command in the container of a service. It gets standard input, and a terminal if this is one.
#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(after_help = "\
Examples:
  tepui compose exec web sh
  tepui compose exec db psql -U postgres
  tepui compose exec -T db pg_dump -U postgres > backup.sql
  tepui compose exec -T db psql -U postgres < backup.sql
")]
pub(super) struct Args {
    /// Use no terminal, so that standard output and standard error stay separate
    #[arg(long, short = 'T')]
    no_tty: bool,
    #[command(flatten)]
    exec: exec::Args,
}

pub(super) fn run(flags: &ProjectFlags, args: Args) -> Result<ExitCode> {
    let (project, apps) = flags.paths(&[args.exec.task().to_owned()])?;
    let app = apps.first().map(ToString::to_string).unwrap_or_default();
    let framework = commands::alone(deployed::framework_of_tasks(args.exec.scope(), &project))?;
    exec::run(&args.exec.in_app(&app, framework, !args.no_tty))
}
