//! `tepui actors export` and `delete`: resolve an entity that its program cannot read.

use anyhow::{Context as _, Result, bail, ensure};

use super::database::StoreFlag;
use super::gateway::{self, EntityName};
use crate::commands::services::ServicesFlag;
use crate::output;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Name of the program
    program: String,
    /// Kind and key of the entity
    #[arg(value_name = "KIND/KEY", value_parser = gateway::entity)]
    entity: EntityName,
    #[command(flatten)]
    store: StoreFlag,
    #[command(flatten)]
    services: ServicesFlag,
}

impl Args {
    fn missing(&self) -> String {
        let (name, EntityName { kind, key }) = (&self.program, &self.entity);
        format!("{name} has not stored the entity {kind}/{key}: see `tepui actors keys {name}`")
    }
}

pub(super) async fn export(args: &Args) -> Result<()> {
    let EntityName { kind, key } = &args.entity;
    let member = args.store.member(&args.program, &args.services).await?;
    let exported = async {
        member.check().await?;
        member.store.export(kind, key).await?.with_context(|| args.missing())
    };
    let exported = exported.await;
    output::json(&member.leave(exported).await?)
}

pub(super) async fn delete(args: &Args) -> Result<()> {
    let EntityName { kind, key } = &args.entity;
    if !output::confirm(&format!(
        "This deletes the state and the timers of {kind}/{key} for good."
    ))? {
        bail!("nothing was deleted");
    }
    let member = args.store.member(&args.program, &args.services).await?;
    let deleted = async {
        member.check().await?;
        member
            .store
            .delete(kind, key)
            .await
            .with_context(|| format!("could not delete {kind}/{key}"))
    };
    let deleted = deleted.await;
    ensure!(member.leave(deleted).await?, args.missing());
    output::line(&format!("deleted {kind}/{key}"))
}
