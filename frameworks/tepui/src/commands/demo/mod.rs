//! `tepui demo`: shows what tepui does, on a temporary cluster.

mod bank;
mod chart;
mod clusters;
mod deployment;
mod failover;
mod fair_share;
mod loads;
mod messages;
mod newcomer;
mod sharing;
mod tour;

use std::process::ExitCode;

use anyhow::{Result, anyhow};
use clap::builder::RangedU64ValueParser;
use local::AGENTS_MAX;
use os::executable;

use crate::commands::up;
use crate::output;
use crate::security::DaemonSecurityFlags;

/// Shows actors, fair sharing and the loss of a machine on a temporary cluster, and checks the results.
///
/// Measures messages per second, runs two frameworks that compete for the cluster, and kills an agent
/// while stateful actors transfer money. Takes less than a minute, and fails if a result is wrong.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui demo
  tepui demo --keep                  # then open the page of the actors in a browser
  tepui demo --agents=5
  tepui demo wordcount --http
  tepui demo sharing --svg=sharing.svg
")]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: Option<What>,
    /// Keep the cluster running until Ctrl-C, and print the address of the page of the actors
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    cluster: ClusterFlags,
}

#[derive(Debug, clap::Args)]
struct ClusterFlags {
    /// Number of agents
    #[arg(long, default_value = "3", value_name = "COUNT",
          value_parser = RangedU64ValueParser::<u16>::new().range(1..=u64::from(AGENTS_MAX)))]
    agents: u16,
    /// Connect the frameworks that use the SDK through the v1 HTTP API of the master
    #[arg(long)]
    http: bool,
    #[command(flatten)]
    security: DaemonSecurityFlags,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Counts the words of some books on a temporary cluster
    #[command(after_help = "\
Examples:
  tepui demo wordcount
  tepui demo wordcount --agents=5
")]
    Wordcount(Box<ClusterFlags>),
    Sharing(sharing::Args),
    /// Runs a host of a program of the demo. Its agents start it
    #[command(hide = true)]
    Host {
        #[arg(default_value = bank::NAME)]
        program: String,
    },
}

/// Runs the demo.
///
/// # Errors
/// Fails if the cluster cannot be started, or a result is wrong.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    match &args.what {
        None => super::alone(tour::run(args)).map(|()| ExitCode::SUCCESS),
        Some(What::Wordcount(flags)) => count_words(flags),
        Some(What::Sharing(args)) => sharing::run(args),
        Some(What::Host { program }) => {
            let app = if program == newcomer::NAME { newcomer::app() } else { bank::app() };
            app.serve().map_err(|failure| anyhow!("{failure}"))?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn count_words(flags: &ClusterFlags) -> Result<ExitCode> {
    let tepui = executable().to_string_lossy().into_owned();
    let mut command = vec![tepui, "example".to_owned(), "wordcount".to_owned()];
    if flags.http {
        command.push("--http".to_owned());
    }
    let code = super::alone(up::session(flags.agents, &flags.security, command))?;
    output::note("\nThe cluster has been removed. Start one that keeps running with `tepui up`.");
    Ok(code)
}
