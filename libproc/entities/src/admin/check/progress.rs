//! Lets the hosts of a deployment share one check, and continue it after a restart.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use state::StorageError;

use crate::forms::lost_values::Accepted;
use crate::storage::builds::PROGRESS;
use crate::storage::entity_store::EntityStore;

/// Progress of the check of one deployment. Returned by [`Store::check_progress`](crate::Store::check_progress).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CheckProgress {
    /// Number of entities and posts that were read.
    pub read: u64,
    /// True if everything was read, and fits the program.
    pub is_complete: bool,
    /// Name of the last variable that was read.
    pub(super) after: String,
    /// The further changes that were accepted so far, by kind.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) added: BTreeMap<String, Accepted>,
}

/// The content of [`PROGRESS`], by deployment. The latest one is last.
pub(super) type Deployments = Vec<(String, CheckProgress)>;

impl EntityStore {
    /// Stores the progress of a deployment, or takes over that of another host which is ahead.
    pub(super) async fn share(
        &self,
        deployment: Option<&str>,
        own: &mut CheckProgress,
    ) -> Result<(), StorageError> {
        let Some(deployment) = deployment else { return Ok(()) };
        loop {
            let (mut all, was): (Deployments, _) = self.list(PROGRESS).await?;
            if let Some(position) = all.iter().position(|(name, _)| name == deployment) {
                let (_, stored) = all.remove(position);
                if (stored.is_complete, &stored.after) >= (own.is_complete, &own.after) {
                    *own = stored;
                    return Ok(());
                }
            }
            all.push((deployment.to_owned(), own.clone()));
            match self.set_list(PROGRESS, &all, was).await {
                // Hosts must start with a full store, too. Each of them then reads everything.
                Ok(true) | Err(StorageError::Full) => return Ok(()),
                Ok(false) => {}
                Err(error) => return Err(error),
            }
        }
    }
}
