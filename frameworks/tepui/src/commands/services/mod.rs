//! `tepui services`: the scheduler for long-running services, and its clients.

mod apply;
mod change;
mod client;
mod deploying;
mod edit;
mod events;
mod explain;
mod logs;
mod preview;
mod published;
mod run;
mod show;
mod start;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

pub(super) use change::{ChangeFlags, finish_apps};
pub(super) use client::{Client, ServicesFlag};
pub(super) use deploy::published::url;
pub(crate) use explain::explain;
pub(super) use preview::print as print_preview;

pub(super) use show::{json_of, state_of};

/// Examples at the end of the help.
const EXAMPLES: &str = "\
Examples:
  tepui services start --state=/var/lib/tepui/services    # the scheduler, until it is told to end
  tepui services run web --instances=3 --ports=http 'python3 -m http.server $PORT0'
  tepui services apply shop.json                          # apps and groups in a file, with all fields
  tepui services edit web                                 # changes an app in your editor
  tepui services list
  tepui services show web                                 # its instances, and what it waits for
  tepui services logs -f web                              # what all its instances print
  tepui services scale web 5
  tepui services rollback web
  tepui services remove web
";

/// Runs services, or the scheduler that keeps them running.
///
/// An app is a command with a number of instances. Instances that end are replaced, and changes
/// replace them step by step. Apps have ids such as /shop/web, where /shop is a group.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Start(start::Args),
    Run(Box<run::Args>),
    Apply(apply::Args),
    Export(edit::ExportArgs),
    Edit(edit::EditArgs),
    #[command(alias = "ls")]
    List(show::ListArgs),
    #[command(aliases = ["status", "inspect", "describe"])]
    Show(show::ShowArgs),
    Logs(logs::Args),
    Scale(change::ScaleArgs),
    Restart(change::RestartArgs),
    Rollback(change::RollbackArgs),
    #[command(aliases = ["rm", "delete"])]
    Remove(change::RemoveArgs),
    Abandon(change::AbandonArgs),
    Reattach(change::ReattachArgs),
    Deployments(show::DeploymentsArgs),
    Events(events::Args),
}

impl Args {
    /// Returns whether the command is a daemon: it runs until it is stopped.
    pub(crate) fn is_daemon(&self) -> bool {
        matches!(self.command, Command::Start(_))
    }

    /// Returns the app that a command creates.
    #[cfg(test)]
    pub(crate) fn app(&self) -> Result<serde_json::Value> {
        match &self.command {
            Command::Run(args) => run::app(args),
            other => panic!("{other:?} creates no app"),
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
        Command::Run(args) => run::run(*args),
        Command::Apply(args) => apply::run(&args),
        Command::Export(args) => edit::export(&args),
        Command::Edit(args) => edit::edit(&args),
        Command::List(args) => show::list(&args),
        Command::Show(args) => show::show(&args),
        Command::Logs(args) => logs::run(&args),
        Command::Scale(args) => change::scale(&args),
        Command::Restart(args) => change::restart(&args),
        Command::Rollback(args) => change::roll_back(&args),
        Command::Remove(args) => change::remove(&args),
        Command::Abandon(args) => change::abandon(&args),
        Command::Reattach(args) => change::reattach(&args),
        Command::Deployments(args) => show::deployments(&args),
        Command::Events(args) => events::run(&args),
    }
}
