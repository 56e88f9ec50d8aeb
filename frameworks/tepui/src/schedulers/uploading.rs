//! What tasks of a scheduler need from its master: uploads and named volumes.

use anyhow::{Context as _, Result, bail};
use client::{ClusterClient, SchedulerClient};
use deploy::uploading::{explained, send};
use sdk::server::{KEEPS_UPLOADS, Served};
use sdk::uploads::{Content, Uploads};
use types::{FrameworkInfo, Role};

/// Uploads a file for the tasks of a scheduler. `role`: chooses the role of the tasks among those of the scheduler.
///
/// # Errors
/// Fails before anything is sent if the master or the scheduler has an earlier version.
pub(crate) async fn upload<F: Served>(
    scheduler: &SchedulerClient<F>,
    content: &Content,
    role: impl FnOnce(&[Role]) -> Option<&Role>,
) -> Result<()> {
    let (master, info) = Box::pin(at_master(scheduler, "the files are uploaded")).await?;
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

/// Places tasks of a scheduler on the machines of their named volumes. Each has its role, or `None` for the first one
/// of the scheduler.
///
/// # Errors
/// Fails if the master does not answer, or a task cannot mount its volumes.
pub(crate) async fn place_with_volumes<F: Served>(
    scheduler: &SchedulerClient<F>,
    mut tasks: Vec<(&mut sdk::TaskSpec, Option<&Role>)>,
) -> Result<()> {
    tasks.retain(|(task, _)| !task.options.volumes.is_empty());
    if tasks.is_empty() {
        return Ok(());
    }
    let (master, info) = Box::pin(at_master(scheduler, "named volumes are known")).await?;
    let volumes = crate::named_volumes::required(&master).await?;
    let first = info.roles.first().cloned().unwrap_or_default();
    for (task, role) in tasks {
        crate::named_volumes::place(
            task,
            (role.unwrap_or(&first), info.user.as_deref()),
            &volumes,
        )?;
    }
    Ok(())
}

/// Fails if a scheduler has an earlier version, which would leave the tasks of programs waiting.
pub(crate) async fn check_launchers<F: Served>(scheduler: &SchedulerClient<F>) -> Result<()> {
    let (_, info) = Box::pin(at_master(scheduler, "tasks are sent")).await?;
    if info.labels.get(launcher::LABEL).is_none() {
        bail!(
            "the {} has an earlier version, which cannot run the tasks of programs: upgrade it",
            F::WHAT
        );
    }
    Ok(())
}

/// Returns the master of a scheduler, and its framework there. `why` begins the sentence that explains the need for it.
async fn at_master<F: Served>(
    scheduler: &SchedulerClient<F>,
    why: &str,
) -> Result<(ClusterClient, FrameworkInfo)> {
    let needs_master = || format!("{why} to the master of the {}", F::WHAT);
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
