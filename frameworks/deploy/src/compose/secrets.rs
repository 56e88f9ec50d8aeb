//! Files of a project that services receive as secrets of the cluster.

use std::collections::BTreeSet;

use anyhow::{Context as _, Error, Result};
use api::master::{GetSecrets, RemoveSecret};
use api::secrets::SecretName;
use client::ClusterClient;
use services::compose::{Converted, StoredFile, is_stored_by, is_stored_in};
use small_code::{Collect as _, SortedSet};
use types::Role;

use crate::Workstation;
use crate::uploading::store_secret;

/// Stores files that the cluster does not have. A name contains a hash of the content, so existing ones are the same.
pub(super) async fn store(cluster: &ClusterClient, files: &[StoredFile]) -> Result<()> {
    if files.is_empty() {
        return Ok(());
    }
    let known = names(cluster).await?;
    for StoredFile { name, content } in files.iter().filter(|file| !known.contains(&file.name)) {
        let stored = store_secret(cluster, name, content).await;
        stored.with_context(|| format!("could not store the file {name} in the cluster"))?;
    }
    Ok(())
}

/// Returns the external secrets that the client does not find for a role. The tasks report other problems.
pub(super) async fn missing(
    cluster: &ClusterClient,
    role: &Role,
    converted: &Converted,
) -> Vec<String> {
    let secrets = converted.apps.iter().flat_map(|app| app.secrets.values());
    let mut wanted = secrets.map(|secret| secret.source.clone()).collect::<SortedSet<_>>();
    converted.files.iter().for_each(|file| _ = wanted.remove(&file.name));
    if wanted.is_empty() {
        return Vec::new();
    }
    let Ok(known) = names(cluster).await else { return Vec::new() };
    let exists =
        |name: SecretName| name.meanings(role).iter().any(|it| known.contains(it.as_str()));
    wanted.into_iter().filter(|name| !name.parse().is_ok_and(exists)).collect()
}

/// Removes all files of a project in a role, also those that earlier versions have stored without a role.
pub(super) async fn remove(
    cluster: &ClusterClient,
    here: &dyn Workstation,
    role: &Role,
    project: &str,
) -> Result<()> {
    // The master returns an error only if it has no secrets and cannot store any. Then there is nothing to remove.
    for secret in cluster.ask(GetSecrets {}).await?.unwrap_or_default() {
        let name = secret.name;
        if is_stored_in(role, project, &name) {
            cluster.ask(RemoveSecret { name }).await?.map_err(Error::msg)?;
        } else if is_stored_by(project, &name) && secret.used_by.is_empty() {
            // The name does not tell the role. Tasks that still use it belong to another one.
            let removed = cluster.ask(RemoveSecret { name: name.clone() }).await;
            if !matches!(removed, Ok(Ok(()))) {
                here.note(&format!(
                    "warning: the secret {name} has no role, and was kept. If it belongs to this project, an operator \
                     can run `tepui secrets remove {name}`"
                ));
            }
        }
    }
    Ok(())
}

async fn names(cluster: &ClusterClient) -> Result<BTreeSet<String>> {
    let secrets = cluster.ask(GetSecrets {}).await?.map_err(Error::msg)?;
    Ok(secrets.into_iter().map(|secret| secret.name).collect_set())
}
