//! Uploads files for the tasks of a scheduler.

use anyhow::{Context as _, Result, bail};
use client::{ClusterClient, SchedulerClient};
use sdk::server::{KEEPS_UPLOADS, Served};
use sdk::uploads::{Content, Uploads};
use types::{FrameworkInfo, Role};

use crate::uploading::{explained, send};

/// Uploads a file for the tasks of a scheduler. `role`: chooses the role of the tasks among those of the scheduler.
///
/// # Errors
/// Fails before anything is sent if the master or the scheduler has an earlier version.
pub(crate) async fn upload<F: Served>(
    scheduler: &SchedulerClient<F>,
    content: &Content,
    role: impl FnOnce(&[Role]) -> Option<&Role>,
) -> Result<()> {
    let (master, info) = Box::pin(at_master(scheduler)).await?;
    let role = role(&info.roles).cloned().unwrap_or_default();
    let uploads = Uploads::new(&master.sdk());
    uploads.missing(&role, &[]).await?; // checks the version of the master, which is upgraded first
    if info.labels.get(KEEPS_UPLOADS).is_none() {
        bail!(
            "the {} has an earlier version, which does not keep uploads: upgrade it, or pass the files as URLs",
            F::WHAT
        );
    }
    let sent = Box::pin(send(&uploads, &role, content)).await;
    sent.map_err(explained)
}

/// Returns the master of a scheduler, and its framework there.
async fn at_master<F: Served>(
    scheduler: &SchedulerClient<F>,
) -> Result<(ClusterClient, FrameworkInfo)> {
    let needs_master = || format!("the files are uploaded to the master of the {}", F::WHAT);
    let master = scheduler.cluster().await.with_context(needs_master)?;
    master.settled().await.with_context(needs_master)?;
    let id = scheduler.framework().await;
    let mut frameworks = master.frameworks().await?.into_iter();
    let Some(found) = frameworks.find(|it| id.is_some() && it.info.id == id) else {
        bail!(
            "{}, but it is not connected to {}: name its master with --master",
            needs_master(),
            master.name()
        );
    };
    Ok((master, found.info))
}
