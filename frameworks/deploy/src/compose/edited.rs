//! Finds the mounts at which the copy of an edited directory hides the files that services have written.

use std::path::PathBuf;

use anyhow::Result;
use futures_util::future::LocalBoxFuture;
use services::app::{App, Flaws};
use services::compose::Project;

use super::facts::{Facts, Site, target, unsupported};
use super::state::{State, role_and_user};
use crate::{Scheduler, Workstation};

/// Returns the paths at which a service has a copy in place of a volume with data. `is_running`: in its deployed
/// containers, and not in a new one. [`RunOptions::ignores_edits`](super::RunOptions::ignores_edits) mounts the
/// volumes.
pub fn edited_mounts<'a>(
    scheduler: &'a Scheduler,
    here: &'a dyn Workstation,
    project: &'a Project,
    service: &'a str,
    is_running: bool,
) -> LocalBoxFuture<'a, Result<Vec<PathBuf>>> {
    Box::pin(async move {
        let (cluster, mut selected) = (&scheduler.cluster().await?, project.clone());
        selected.select(&[service.to_owned()], true).map_err(|flaw| Flaws(vec![flaw]))?;
        let mut state = State::read(scheduler, project).await?;
        state.add_named(cluster, &role_and_user(scheduler, cluster).await?.0).await?;
        let names = state.named.iter().map(|volume| volume.name().to_owned()).collect();
        let target = target(here, &cluster.agents().await?);
        let unedited = here.convert(&selected, target, &names).map_err(unsupported)?;
        let actual = if is_running {
            state.view(&project.app_of(service)).map(|view| view.app.clone())
        } else {
            let site = Site { cluster, scheduler: Some(scheduler), here };
            Facts::read(site, selected).await?.converted.apps.pop()
        };
        let mounts = actual.iter().flat_map(|app| &app.container).flat_map(|it| &it.volumes);
        let is_copy = |path: &String| {
            mounts.clone().any(|mount| mount.container_path == *path && mount.host_path.is_some())
        };
        let written = unedited.apps.iter().flat_map(App::externals).filter(|(mount, volume)| {
            project.is_volume_of_path(&volume.name)
                && state.written.get(&volume.name).is_some()
                && is_copy(&mount.container_path)
        });
        Ok(written.map(|(mount, _)| mount.container_path.clone().into()).collect())
    })
}
