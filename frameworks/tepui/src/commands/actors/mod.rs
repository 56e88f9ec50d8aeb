//! `tepui actors`: deploys, shows and scales programs with actors.

mod backup;
mod database;
mod deploy;
mod deployed;
mod entity;
mod gateway;
mod kept_files;
mod keys;
mod level;
mod listed;
mod remove;
mod replace_key;
mod replica;
mod show;
mod token;
mod way;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;

/// Examples at the end of the help.
const EXAMPLES: &str = "\
Examples:
  tepui actors deploy target/release/bank -p 8000    # runs its entities on the cluster, or upgrades them
  tepui actors ask bank account/ada Deposit '{\"amount\": 100}'
  tepui actors show bank account/ada                 # the state of an entity
  tepui actors show bank --waiting                   # posts and timers that are late or have failed
  tepui actors keys bank --store=file:bank.data      # the entities of `cargo run`
  tepui actors backup bank bank.backup
  tepui example primes --power=10                    # a program with ten thousand actors
  tepui actors list                                  # in another terminal: programs and their hosts
  tepui actors show primes                           # its actors
  tepui actors scale primes 5                        # keeps at least five hosts from now on
  tepui actors list --json | jq '.[].hosts[].actors'
";

/// Deploys, shows and scales programs that run their actors on the cluster.
///
/// The entities of a deployed program keep their state, and run until you remove it: see docs/ACTORS.md.
/// libproc/durable/README.md explains how to write one. Other actors run as long as `main`: see
/// frameworks/actors/README.md.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Deploy(Box<deploy::Args>),
    List(show::ListArgs),
    Show(show::ShowArgs),
    Keys(keys::Args),
    /// Prints what an entity has stored as JSON, even if its program cannot read it. Needs no host.
    Export(entity::Args),
    /// Deletes an entity that is not running, such as one that its program cannot read.
    ///
    /// Hosts that have failed to start it try again within 30 seconds. Waiting posts then reach its default state.
    Delete(entity::Args),
    Scale(show::ScaleArgs),
    Ask(gateway::AskArgs),
    Token(token::Args),
    ReplaceKey(replace_key::Args),
    RaiseLevel(level::Args),
    Backup(backup::BackupArgs),
    Restore(backup::RestoreArgs),
    Remove(remove::Args),
    Init(database::InitArgs),
    #[command(hide = true)]
    Store(replica::Args),
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the cluster does not answer or refuses, or the program does not exist.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    let done = match &args.command {
        Command::Deploy(args) => super::alone(deploy::run(args)),
        Command::List(args) => super::alone(show::list(args)),
        Command::Show(args) => super::alone(show::show(args)),
        Command::Keys(args) => super::alone(keys::run(args)),
        Command::Export(args) => super::alone(entity::export(args)),
        Command::Delete(args) => super::alone(entity::delete(args)),
        Command::Scale(args) => super::alone(show::scale(args)),
        Command::Ask(args) => super::alone(gateway::ask(args)),
        Command::Token(args) => super::alone(token::run(args)),
        Command::ReplaceKey(args) => super::alone(replace_key::run(args)),
        Command::RaiseLevel(args) => super::alone(level::raise(args)),
        Command::Backup(args) => super::alone(backup::backup(args)),
        Command::Restore(args) => super::alone(backup::restore(args)),
        Command::Remove(args) => super::alone(remove::run(args)),
        Command::Init(args) => super::alone(database::init(args)),
        Command::Store(args) => super::alone(replica::run(args)),
    };
    done.map(|()| ExitCode::SUCCESS)
}
