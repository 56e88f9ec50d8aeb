//! `tepui actors raise-level`: lets a program store the forms of this release.

use anyhow::{Context as _, Result};
use entities::Level;

use super::database::StoreFlag;
use crate::commands::services::ServicesFlag;
use crate::output;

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
    store: StoreFlag,
    #[command(flatten)]
    services: ServicesFlag,
}

pub(super) async fn raise(args: &Args) -> Result<()> {
    let name = &args.program;
    let member = args.store.member(name, &args.services).await?;
    let raised = async {
        member.check().await?;
        member.guard_leases().await;
        member
            .store
            .raise_level()
            .await
            .with_context(|| format!("could not raise the level of {name}"))?;
        if let Some(storage) = &member.database {
            storage.refuse_earlier_releases().await?;
        }
        anyhow::Ok(())
    };
    let raised = raised.await;
    member.leave(raised).await?;
    output::line(&format!("the store of {name} has level {}", Level::LATEST))
}

/// Describes the level of the program `name`.
pub(super) fn described(level: Level, name: &str) -> String {
    match level < Level::LATEST {
        true => format!(
            "{level}, which earlier builds can serve. `tepui actors raise-level {name}` raises it"
        ),
        false => level.to_string(),
    }
}
