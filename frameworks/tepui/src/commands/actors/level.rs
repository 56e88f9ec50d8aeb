//! `tepui actors raise-level`: lets a program store the forms of this release.

use anyhow::Result;

use super::way::{self, Need, Way, WayFlags};

/// Raises the level of a program's store, so that it can hold all values. Builds of earlier releases can then no longer
/// serve it.
///
/// Fails while such a build runs. This cannot be undone, except by restoring an earlier backup. `tepui actors show`
/// prints the level.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Name of the program
    program: String,
    #[command(flatten)]
    way: WayFlags,
}

pub(super) async fn raise(args: &Args) -> Result<()> {
    let raise = async |way: &Way| way.terminal()?.raise_level().await;
    way::run(&args.way, &args.program, Need::Change, raise).await
}
