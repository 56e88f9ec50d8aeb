//! Files of a project that services receive as secrets of the cluster.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, anyhow};
use api::master::{GetSecrets, RemoveSecret};
use api::secrets::{SecretName, SecretValue};
use services::app::App;
use services::compose::{StoredFile, is_stored_by, is_stored_in};
use types::Role;
use types::small_code::Collect;

use crate::client::Client;
use crate::commands::secrets;
use crate::output;

/// Stores files that the cluster does not have. A name contains a hash of the content, so existing ones are the same.
///
/// # Errors
/// Fails if the master does not answer, or refuses.
pub(super) async fn store(client: &Client, files: &[StoredFile]) -> Result<()> {
    if files.is_empty() {
        return Ok(());
    }
    let known = names(client).await?;
    for file in files.iter().filter(|file| !known.contains(&file.name)) {
        let value = SecretValue::new(file.content.as_slice());
        let stored = secrets::store(client, &file.name, &value).await;
        stored.with_context(|| format!("could not store the file {} in the cluster", file.name))?;
    }
    Ok(())
}

/// Warns about external secrets of apps that the client does not find for a role. `files`: those that the project stores. Returns
/// whether there are any.
pub(super) async fn warn_about_missing(
    (client, role): (&Client, &Role),
    apps: &[App],
    files: &[StoredFile],
) -> bool {
    let secrets = apps.iter().flat_map(|app| app.secrets.values());
    let mut wanted = secrets.map(|it| it.source.as_str()).collect_set();
    files.iter().for_each(|file| _ = wanted.remove(file.name.as_str()));
    if wanted.is_empty() {
        return false;
    }
    // The tasks report other problems with secrets.
    let Ok(known) = names(client).await else {
        return false;
    };
    let exists =
        |name: SecretName| name.meanings(role).iter().any(|it| known.contains(it.as_str()));
    wanted.retain(|name| !name.parse().is_ok_and(exists));
    for name in &wanted {
        output::note(&format!(
            "warning: the external secret {name} does not exist, or you may not list it. `tepui secrets set {name}` creates it, \
             which needs the right `manage`. Without that right, ask somebody who has it, or use `file` in place of `external`"
        ));
    }
    !wanted.is_empty()
}

/// Removes all files of a project in a role, also those that earlier versions have stored without a role.
///
/// # Errors
/// Fails if the master does not answer, or refuses.
pub(super) async fn remove(client: &Client, role: &Role, project: &str) -> Result<()> {
    // The master returns an error only if it has no secrets and cannot store any. Then there is nothing to remove.
    let secrets = client.ask(GetSecrets {}).await?.unwrap_or_default();
    for secret in secrets {
        let name = secret.name;
        if is_stored_in(role, project, &name) {
            let removed = client.ask(RemoveSecret { name }).await?;
            removed.map_err(|why| anyhow!(why))?;
        } else if is_stored_by(project, &name) && secret.used_by.is_empty() {
            // The name does not tell the role. Tasks that still use it belong to another one.
            let removed = client.ask(RemoveSecret { name: name.clone() }).await;
            if !matches!(removed, Ok(Ok(()))) {
                output::note(&format!(
                    "warning: the secret {name} has no role, and was kept. If it belongs to this project, an operator can \
                     run `tepui secrets remove {name}`"
                ));
            }
        }
    }
    Ok(())
}

async fn names(client: &Client) -> Result<BTreeSet<String>> {
    let secrets = client.ask(GetSecrets {}).await?.map_err(|why| anyhow!(why))?;
    Ok(secrets.into_iter().map(|secret| secret.name).collect_set())
}
