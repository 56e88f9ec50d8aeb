//! `tepui cron`: the scheduler for commands that run by the clock, and its clients.

mod add;
mod client;
mod explain;
mod import;
mod logs;
mod show;
mod start;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

pub(crate) use explain::explain;

/// Examples at the end of the help.
const EXAMPLES: &str = "\
Examples:
  tepui cron start --state=/var/lib/tepui/cron     # the timetable, until it is told to end
  tepui cron add backup --schedule=R/2026-12-18T03:00:00/P1D --zone=Europe/Berlin ./backup
  tepui cron add report --after=backup -- ./report --all
  crontab -l | tepui cron import                   # takes over a crontab
  tepui cron list
  tepui cron show report                           # its runs, and what it waits for
  tepui cron logs backup                           # what its last run has printed
  tepui cron run backup                            # at once, besides its schedule
  tepui cron disable backup
  tepui cron kill backup                           # what runs of it
  tepui cron remove report
";

/// Runs commands by the clock, or after other jobs.
///
/// A job has a name, a command, and a schedule or the names of other jobs to run after. Every time
/// of a schedule has exactly one run, also across crashes of the scheduler. Failed runs are
/// repeated.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Start(start::Args),
    Add(Box<add::Args>),
    Import(import::Args),
    #[command(alias = "ls")]
    List(show::ListArgs),
    #[command(aliases = ["status", "inspect", "describe"])]
    Show(show::ShowArgs),
    Logs(logs::Args),
    Run(show::RunArgs),
    Enable(show::EnableArgs),
    Disable(show::DisableArgs),
    #[command(alias = "stop")]
    Kill(show::KillArgs),
    #[command(aliases = ["rm", "delete"])]
    Remove(show::RemoveArgs),
}

impl Args {
    /// Returns whether the command is a daemon: it runs until it is stopped.
    pub(crate) fn is_daemon(&self) -> bool {
        matches!(self.command, Command::Start(_))
    }

    /// Returns the job that a command adds.
    #[cfg(test)]
    pub(crate) fn added(&self) -> Result<::cron::spec::Spec> {
        match &self.command {
            Command::Add(args) => Ok(args.job()?.0),
            other => panic!("{other:?} adds no job"),
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the scheduler does not answer, or refuses.
pub(crate) fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Start(args) => start::run(&args),
        Command::Add(args) => add::run(&args),
        Command::Import(args) => import::run(&args),
        Command::List(args) => show::list(&args),
        Command::Show(args) => show::show(&args),
        Command::Logs(args) => logs::run(&args),
        Command::Run(args) => show::run(args),
        Command::Enable(args) => show::enable(&args),
        Command::Disable(args) => show::disable(&args),
        Command::Kill(args) => show::kill(&args),
        Command::Remove(args) => show::remove(&args),
    }
}
