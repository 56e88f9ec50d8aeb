//! `tepui jobs`: the job queue and its clients.

mod apps;
mod change;
mod client;
mod explain;
mod file;
mod interactive;
mod kill;
mod mpi_run;
mod named;
mod output;
mod ranks;
mod run;
mod show;
mod standing;
mod start;
mod submit;
mod time_limit;
mod usage;
mod user;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

pub(crate) use explain::{add_stalled, explain, explain_open, framework, remove_refused_remedies};
pub(crate) use mpi_run::run_mpi;

/// Examples at the end of the help.
const EXAMPLES: &str = "\
Examples:
  tepui jobs start --state=/var/lib/tepui/jobs     # the queue, until it is told to end
  tepui jobs submit --array=1-100 'crunch part-$TEPUI_JOB_INDEX'
  tepui jobs submit --after=17 -- ./report --all   # when job 17 has succeeded
  tepui jobs run -- make test                      # waits, prints, exits as it does
  tepui jobs list --state=queued
  tepui jobs show 17                               # names what it waits for
  tepui jobs logs 17_3
  tepui jobs wait 17 18
";

/// Runs a job queue, or uses one.
///
/// A job is a command that runs when there is room for it. Its result is remembered, and it can be
/// repeated after a failure. An array is a job with many runs: 17_3 is index 3 of job 17.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Start(start::Args),
    Submit(Box<submit::Args>),
    Run(Box<run::Args>),
    #[command(alias = "ls")]
    List(show::ListArgs),
    #[command(visible_alias = "get-job", aliases = ["status", "inspect", "describe"])]
    Show(show::ShowArgs),
    Logs(output::LogsArgs),
    GetFile(output::GetFileArgs),
    ListFiles(output::ListFilesArgs),
    #[command(aliases = ["stop", "cancel"])]
    Kill(kill::Args),
    Wait(show::WaitArgs),
    /// Keeps the waiting runs of jobs from starting, until they are released.
    Hold(change::Jobs),
    /// Lets the runs of held jobs start.
    Release(change::Jobs),
    Update(change::UpdateArgs),
    Usage(usage::Args),
    Apps(apps::Args),
}

impl Args {
    /// Returns whether the command is a daemon: it runs until it is stopped.
    pub(crate) fn is_daemon(&self) -> bool {
        matches!(self.command, Command::Start(_))
    }

    /// Returns the job that a command submits.
    #[cfg(test)]
    pub(crate) fn submitted(&self) -> Result<::jobs::spec::Spec> {
        match &self.command {
            Command::Submit(args) => args.spec(),
            other => panic!("{other:?} submits no job"),
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the queue does not answer, or refuses.
pub(crate) fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Start(args) => start::run(&args),
        Command::Submit(args) => submit::run(*args),
        Command::Run(args) => run::run(*args),
        Command::List(args) => show::list(&args),
        Command::Show(args) => show::show(&args),
        Command::Logs(args) => output::logs(&args),
        Command::GetFile(args) => output::get_file(&args),
        Command::ListFiles(args) => output::list_files(&args),
        Command::Kill(args) => kill::run(&args),
        Command::Wait(args) => show::wait(&args),
        Command::Hold(args) => change::hold(&args, true),
        Command::Release(args) => change::hold(&args, false),
        Command::Update(args) => change::update(&args),
        Command::Usage(args) => usage::run(&args),
        Command::Apps(args) => apps::run(&args),
    }
}
