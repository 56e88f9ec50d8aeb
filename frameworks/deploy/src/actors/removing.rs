//! `remove`: ends the hosts and the store of a program.

use std::time::Duration;

use actors::deployment::{HOSTS, STORE};
use anyhow::{Result, bail};
use futures_util::future::LocalBoxFuture;
use sdk::programs;
use services::protocol::Remove;
use services::scheduler::LeftVolumes;

use super::apps::Apps;
use super::place::Place;
use super::record;
use super::site::Site;
use crate::{Code, compose};

/// Maximum time for the instances of an app to end. Includes the time until the master gives up a silent agent.
pub(super) const ENDING: Duration = Duration::from_secs(120);

/// The fate of the volumes of a removed program. Its key is always deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Data {
    /// The next deployment continues with them.
    Kept,
    /// They are deleted for good.
    Deleted,
}

/// The changes of a removal.
enum Plan {
    /// Leaves the data in the database with this URL.
    LeaveDatabase(String),
    KeepReplicas,
    DeleteReplicas,
}

/// Decides about a removal. `recorded`: the store at an earlier removal.
fn plan(apps: &Apps, recorded: Option<&Place>, has_key: bool, data: Option<Data>) -> Result<Plan> {
    let (name, deletes) = (&apps.name, data == Some(Data::Deleted));
    if apps.is_unlabelled() && apps.database().is_none() {
        bail!(Code::OtherProject.refusal(format!(
            "{} has left volumes, and the scheduler has no record of their program: see `tepui volumes`, or deploy \
             {name} on them",
            apps.id(STORE)?
        )));
    }
    if apps.is_empty() && !has_key && (!deletes || recorded.is_none()) {
        if deletes {
            apps.check_no_copies()?;
        }
        bail!(
            Code::NoSuchService.refusal(format!("{name} is not deployed: see `tepui actors list`"))
        );
    }
    let left = recorded.and_then(Place::url).filter(|_| apps.is_empty());
    let text = match (apps.database().as_deref().or(left), data) {
        (Some(url), None | Some(Data::Kept)) => return Ok(Plan::LeaveDatabase(url.to_owned())),
        (None, Some(Data::Kept)) => return Ok(Plan::KeepReplicas),
        (None, Some(Data::Deleted)) => return Ok(Plan::DeleteReplicas),
        (Some(_), Some(Data::Deleted)) if apps.is_empty() => format!(
            "{name} has ended, and its data is in PostgreSQL: drop its schema with DROP SCHEMA … CASCADE, and run \
             `tepui services remove {}`",
            record::id(name)?
        ),
        (Some(_), Some(Data::Deleted)) => format!(
            "the data of {name} is in PostgreSQL: leave --delete-data out, and then drop its schema with DROP SCHEMA \
             … CASCADE"
        ),
        (None, None) => {
            format!(
                "{name} has a store: add --keep-data, or --delete-data to delete its entities for good"
            )
        }
    };
    bail!(Code::StoreOptions.refusal(text))
}

/// Ends a program, and waits for that. `data`: `None` is only accepted for a program with PostgreSQL.
pub fn remove<'a>(
    site: Site<'a>,
    name: &'a str,
    data: Option<Data>,
) -> LocalBoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let mut apps = site.apps(name).await?;
        let recorded = site.record(name).await?.map(|record| record.place);
        // Also refuses clients that may not act as the user of the program.
        let has_key = site.key(name).await?.is_some();
        let outcome = match plan(&apps, recorded.as_ref(), has_key, data)? {
            Plan::LeaveDatabase(url) => {
                site.remember(&apps).await?;
                apps.volumes.clear(); // those of earlier replicas are kept
                end(site, &apps, Data::Deleted).await?;
                format!(
                    "{name} has ended, and its data stays in PostgreSQL. To continue with it and a new token, deploy \
                     with --store='{url}'"
                )
            }
            Plan::KeepReplicas => {
                site.remember(&apps).await?;
                end(site, &apps, Data::Kept).await?;
                format!(
                    "{name} has ended. Its data is kept for the next `tepui actors deploy`, which creates a new token"
                )
            }
            Plan::DeleteReplicas => Box::pin(delete(site, &apps, recorded.as_ref())).await?,
        };
        site.here.line(&outcome)
    })
}

/// Deletes the replicas of a program after a confirmation. Returns the outcome for the user.
async fn delete(site: Site<'_>, apps: &Apps, recorded: Option<&Place>) -> Result<String> {
    let name = &apps.name;
    if !site.here.confirm(&format!("This deletes all entities of {name} for good."))? {
        bail!("nothing was removed: --keep-data keeps the data for the next `tepui actors deploy`");
    }
    match recorded {
        // The replicas are older than the database, or belong to a move that has not finished.
        Some(Place::Database(_)) if apps.hosts.is_none() => site.here.note(&format!(
            "tepui: the earlier data of {name} stays in PostgreSQL, and the next `deploy` continues with it"
        )),
        Some(_) => site.forget(name).await?,
        None => {}
    }
    end(site, apps, Data::Deleted).await?;
    // Not a failure: an abandoned volume is often on a machine that never returns.
    Ok(match apps.check_no_copies() {
        Ok(()) => format!("{name} has ended, and its data is deleted"),
        Err(copies) => copies.to_string(),
    })
}

/// Ends the hosts, which need the store until they have stopped, and then the store. Other apps of the group continue.
pub(super) async fn end(site: Site<'_>, apps: &Apps, data: Data) -> Result<()> {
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
        let change = site.services.ask(remove).await?;
        if !site.await_end(change, ENDING).await? {
            bail!(
                "{path} has not ended after {} s: see `tepui services deployments`, and run this command again",
                ENDING.as_secs()
            );
        }
    }
    let removed = programs::remove(&site.master.sdk(), site.role, &apps.name).await;
    removed.map_err(|error| site.key_error(&apps.name, error))?;
    if data == Data::Deleted {
        compose::await_deletion(site.services, site.master, site.here, &apps.group, &apps.volumes)
            .await?;
    }
    Ok(())
}
