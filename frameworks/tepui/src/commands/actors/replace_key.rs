//! `tepui actors replace-key`: gives a deployed program a new key.

use anyhow::Result;

use super::deployed::Cluster;
use crate::commands::services::ServicesFlag;
use crate::output;

/// Replaces the key and the tokens of a deployed program, for example after a member has left.
///
/// Restarts its hosts, replicas and workers, so the program does not answer meanwhile. Its data and options are kept.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui actors replace-key bank
  tepui actors token bank > bank.header    # the new token for HTTP clients
")]
pub(super) struct Args {
    /// Name of the program
    program: String,
    #[command(flatten)]
    services: ServicesFlag,
}

pub(super) async fn run(args: &Args) -> Result<()> {
    let (cluster, name) = (Cluster::connect(&args.services).await?, &args.program);
    let apps = cluster.deployed(name).await?;
    Box::pin(cluster.site().replace_key(&apps)).await?;
    output::line(&format!("{name} has a new key. `tepui actors token {name}` prints its new token"))
}
