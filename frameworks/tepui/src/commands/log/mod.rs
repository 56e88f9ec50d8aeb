//! `tepui log`: runs and inspects the replicas of a log.

mod check;
mod client;
mod content;
mod init;
mod members;
mod recover;
mod replica;
mod status;

use std::process::ExitCode;

use anyhow::Result;

use super::bench;

/// Default port of a replica.
pub(crate) const PORT: u16 = 5070;

/// Runs replicas of a log, appends and reads entries, and changes the voting replicas.
///
/// A log has replicas on several machines, usually three or five. Appended entries are on the disks
/// of a majority, in the same order everywhere.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui log replica /var/lib/log --node=1 --replicas=1=10.0.0.1:5070,2=10.0.0.2:5070,3=10.0.0.3:5070
  tepui log status --replica=10.0.0.1:5070
  tepui log append --replica=10.0.0.1:5070 'first line' 'second line'
  tepui log read --replica=10.0.0.2:5070 --follow
  tepui log check /var/lib/log

What tasks print is in `tepui logs TASK`.
")]
pub(crate) struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    Init(init::Args),
    Replica(replica::Args),
    Status(status::Args),
    Replicas(members::ListArgs),
    Add(members::AddArgs),
    Remove(members::RemoveArgs),
    Recover(recover::Args),
    Append(content::AppendArgs),
    Read(content::ReadArgs),
    Truncate(content::TruncateArgs),
    Check(check::Args),
    /// Measure a log of three replicas on one disk of this machine, and bare writes for comparison
    ///
    /// Compare only figures of the same run: machines and disks vary.
    #[command(after_help = "\
Examples:
  tepui log bench
  tepui log bench --parts=appends --seconds=10 --dir=/var/lib/bench
  tepui log bench --parts=restart,catch-up,failover --json
")]
    Bench(bench::LogArgs),
}

impl Args {
    /// Returns whether the command is a daemon: it runs until it is stopped.
    pub(crate) fn is_daemon(&self) -> bool {
        matches!(self.what, What::Replica(_))
    }
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the subcommand fails.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    match &args.what {
        What::Init(args) => init::run(args),
        What::Replica(args) => replica::run(args),
        What::Status(args) => status::run(args),
        What::Replicas(args) => members::list(args),
        What::Add(args) => members::add(args),
        What::Remove(args) => members::remove(args),
        What::Recover(args) => recover::run(args),
        What::Append(args) => content::append(args),
        What::Read(args) => content::read(args),
        What::Truncate(args) => content::truncate(args),
        What::Check(args) => check::run(args),
        What::Bench(args) => bench::log(args),
    }
}
