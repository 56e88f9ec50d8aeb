//! `tepui demo`: runs a job on a temporary cluster, or measures the gain of sharing a cluster.

mod chart;
mod sharing;

use std::process::ExitCode;

use anyhow::Result;
use clap::builder::RangedU64ValueParser;
use local::AGENTS_MAX;
use os::executable;

use crate::commands::up;
use crate::output;
use crate::security::DaemonSecurityFlags;

/// Starts a temporary cluster, counts the words of some books on it, and stops it.
///
/// `tepui demo sharing` runs the same jobs on separate partitions and on a shared cluster, and
/// compares them.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui demo
  tepui demo --agents=5
  tepui demo --http
  tepui demo sharing --svg=sharing.svg
")]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: Option<What>,
    /// Number of agents
    #[arg(long, default_value = "3", value_name = "COUNT",
          value_parser = RangedU64ValueParser::<u16>::new().range(1..=u64::from(AGENTS_MAX)))]
    agents: u16,
    /// Use the v1 HTTP API of the master
    #[arg(long)]
    http: bool,
    #[command(flatten)]
    security: DaemonSecurityFlags,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    Sharing(sharing::Args),
}

/// Runs the demo.
///
/// # Errors
/// Fails if the cluster cannot be started, or the job fails.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    if let Some(What::Sharing(args)) = &args.what {
        return sharing::run(args);
    }
    let tepui = executable().to_string_lossy().into_owned();
    let mut command = vec![tepui, "example".to_owned(), "wordcount".to_owned()];
    if args.http {
        command.push("--http".to_owned());
    }
    let code = super::alone(up::session(args.agents, &args.security, command))?;
    output::note("\nThe cluster has been removed. Start one that keeps running with `tepui up`.");
    Ok(code)
}
