//! `tepui actors remove`: ends the hosts and the store of a program.

use std::time::Duration;

use actors::deployment::{HOSTS, STORE};
use anyhow::{Result, bail};
use sdk::programs;
use services::protocol::Remove;
use services::scheduler::LeftVolumes;

use super::deployed::{Apps, Cluster};
use crate::commands::compose;
use crate::commands::services::ServicesFlag;
use crate::output;

/// Maximum time for the instances of an app to end. Includes the time until the master gives up a silent agent.
const ENDING: Duration = Duration::from_secs(120);

/// Ends a deployed program, and keeps or deletes its data.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui actors remove bank --keep-data      # the next `deploy` continues with the data and the token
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

/// What happens to the volumes and the key of a removed program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Data {
    Kept,
    Deleted,
}

pub(super) async fn run(args: &Args) -> Result<()> {
    let (name, cluster) = (&args.program, Cluster::connect(&args.services).await?);
    let apps = cluster.apps(name).await?;
    if apps.is_unlabelled() {
        let store = apps.id(STORE)?;
        bail!(
            "{store} has left volumes, and the scheduler has no record of their program: see `tepui volumes`, or deploy {name} \
             on them"
        );
    }
    // Also refuses clients that may not act as the user of the program.
    let has_key = cluster.key(name).await?.is_some();
    if apps.is_empty() && !has_key {
        if args.delete_data {
            apps.check_no_copies()?;
        }
        bail!("{name} is not deployed: see `tepui actors list`");
    }
    if let Some(url) = apps.database() {
        if args.delete_data {
            bail!(
                "the data of {name} is in PostgreSQL: leave --delete-data out, and then drop its schema with DROP SCHEMA … CASCADE"
            );
        }
        // Nothing of the program stays on the cluster.
        remove(&cluster, &apps, Data::Deleted).await?;
        return output::line(&format!(
            "{name} has ended, and its data stays in PostgreSQL. To continue with it and a new token, deploy with --store='{url}'"
        ));
    }
    if args.keep_data {
        remove(&cluster, &apps, Data::Kept).await?;
        return output::line(&format!(
            "{name} has ended. Its data is kept for the next `tepui actors deploy`"
        ));
    }
    if !args.delete_data {
        bail!(
            "{name} has a store: add --keep-data, or --delete-data to delete its entities for good"
        );
    }
    if !output::confirm(&format!("This deletes all entities of {name} for good."))? {
        bail!("nothing was removed: --keep-data keeps the data for the next `tepui actors deploy`");
    }
    remove(&cluster, &apps, Data::Deleted).await?;
    // Not a failure: an abandoned volume is often on a machine that never returns.
    match apps.check_no_copies() {
        Ok(()) => output::line(&format!("{name} has ended, and its data is deleted")),
        Err(copies) => output::line(&copies.to_string()),
    }
}

/// Ends the hosts, which need the store until they have stopped, and then the store. Other apps of the group continue.
pub(super) async fn remove(cluster: &Cluster, apps: &Apps, data: Data) -> Result<()> {
    let volumes = match data {
        Data::Kept => LeftVolumes::Kept,
        Data::Deleted => LeftVolumes::Deleted,
    };
    let has_store = apps.store.is_some() || data == Data::Deleted && !apps.volumes.is_empty();
    for (part, exists) in [(HOSTS, apps.hosts.is_some()), (STORE, has_store)] {
        if !exists {
            continue;
        }
        let path = apps.id(part)?;
        let remove = Remove { path: path.clone(), force: true, volumes: Some(volumes) };
        let change = cluster.services.ask(remove).await?;
        if !cluster.await_end(change, ENDING).await? {
            bail!(
                "{path} has not ended after {} s: see `tepui services deployments`, and run this command again",
                ENDING.as_secs()
            );
        }
    }
    if data == Data::Deleted {
        let removed = programs::remove(&cluster.master.sdk(), &cluster.role, &apps.name).await;
        removed.map_err(|error| cluster.key_error(&apps.name, error))?;
        compose::await_deletion(
            &cluster.services,
            &cluster.master,
            &crate::workstation::Here,
            &apps.group,
            &apps.volumes,
        )
        .await?;
    }
    Ok(())
}
