//! `tepui actors export` and `delete`: resolve an entity that its program cannot read.

use anyhow::Result;
use durable::admin::EntityName;

use super::way::{self, Need, Way, WayFlags};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Name of the program
    program: String,
    /// Kind and key of the entity
    #[arg(value_name = "KIND/KEY")]
    entity: EntityName,
    #[command(flatten)]
    way: WayFlags,
}

pub(super) async fn export(args: &Args) -> Result<()> {
    let export = async |way: &Way| way.terminal()?.export(&args.entity).await;
    way::run(&args.way, &args.program, Need::Read, export).await
}

pub(super) async fn delete(args: &Args) -> Result<()> {
    let delete = async |way: &Way| way.terminal()?.delete(&args.entity).await;
    way::run(&args.way, &args.program, Need::Change, delete).await
}
