//! `tepui actors keys`: lists the entities of a program, from its store.

use anyhow::Result;

use super::way::{self, Need, Way, WayFlags};

/// Lists the entities of a program as KIND/KEY: those that have stored something, or are running.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui actors keys bank
  tepui actors keys bank account | wc -l
")]
pub(super) struct Args {
    /// Name of the program
    program: String,
    /// List only entities of this kind
    kind: Option<String>,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    way: WayFlags,
}

pub(super) async fn run(args: &Args) -> Result<()> {
    let list = async |way: &Way| way.terminal()?.keys(args.kind.as_deref(), args.json).await;
    way::run(&args.way, &args.program, Need::Read, list).await
}
