//! `tepui actors remove`: ends the hosts and the store of a program.

use anyhow::Result;
use deploy::actors::{Data, remove};

use super::deployed::Cluster;
use crate::commands::services::ServicesFlag;

/// Ends a deployed program, and keeps or deletes its data.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui actors remove bank --keep-data      # the next `deploy` continues with the data, and a new token
  tepui actors remove bank --delete-data
")]
pub(super) struct Args {
    /// Name of the program
    program: String,
    /// Keep the data for the next `deploy`
    #[arg(long, alias = "keep-volumes", conflicts_with = "delete_data")]
    keep_data: bool,
    /// Delete the data for good
    #[arg(long, alias = "delete-volumes")]
    delete_data: bool,
    #[command(flatten)]
    services: ServicesFlag,
}

pub(super) async fn run(args: &Args) -> Result<()> {
    let cluster = Cluster::connect(&args.services).await?;
    let data = args.keep_data.then_some(Data::Kept).or(args.delete_data.then_some(Data::Deleted));
    remove(cluster.site(), &args.program, data).await
}
